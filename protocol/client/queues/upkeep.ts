/** A queue as people care for it: what is in it, what has failed, what is set for it. */

import { decodeBody } from '../../body-value.js';
import { ConcordError, isUnknownCommand } from '../../errors.js';
import type { Destination } from '../../groups.js';
import type { ArgumentOf, OperationName, ResultOf } from '../../operations.js';
import {
  fromPositional,
  isOff,
  mapSettings,
  QUEUE_DEFAULTS,
  SETTING_ENTRIES,
  type Setting,
  type SettingsChange,
  type SettingValue,
  type SettingValues,
  toPositional,
} from '../../services/queue-settings.js';
import { MESSAGE_STATES, type MessageState, PRIORITY, QUEUES } from '../../services/queues.js';
import { invalid, optionsOf, shown, spanOf } from '../session/arguments.js';
import type { ClusterConnection } from '../session/connection.js';
import { valueIn } from '../session/receipts.js';
import type { CallOptions, CallResponse } from '../session/types.js';
import { idOf, wholeOf } from './arguments.js';
import { QUEUE_OPTIONS } from './options.js';
import type { DeadLetter, PeekOptions, QueueAdmin, QueueCounts, QueuedMessage, QueueSettings } from './types.js';

type Listed = ResultOf<'queue.list'>[number];
type Found = ResultOf<'queue.find'>;
type Looked = ResultOf<'queue.peek'>[number];
type NamedSettings = ResultOf<'queue.settings'>;
type Moved = ResultOf<'queue.purge'>;

/** Messages that are shown when nobody says how many. */
const SHOWN = 20;
const PAGE = QUEUES.limits.messages_per_command_max.value;
/** The last version of log entries without `queue.configure`: that of release 0.2.0. */
const BASIC_VERSION = 3;
const U32_MAX = 2 ** 32 - 1;

export class Upkeep<Job> implements QueueAdmin<Job> {
  readonly #connection: Pick<ClusterConnection, 'runAt' | 'askAt'>;
  readonly #place: () => Destination;

  /** `place`: returns where the queue is. @throws ConcordError INVALID */
  constructor(connection: Pick<ClusterConnection, 'runAt' | 'askAt'>, place: () => Destination) {
    this.#connection = connection;
    this.#place = place;
  }

  readonly counts = async (options?: CallOptions): Promise<QueueCounts> =>
    decodeSummary(await this.#find(QUEUE_OPTIONS.counts.check(options))).counts;

  readonly peek = async (given?: PeekOptions): Promise<QueuedMessage<Job>[]> =>
    (await this.#look(QUEUE_OPTIONS.peek.check(given))).map(messageOf<Job>);

  readonly dead = async (given?: Omit<PeekOptions, 'state'>): Promise<DeadLetter<Job>[]> => {
    const options = optionsOf(QUEUE_OPTIONS.dead.check(given));
    const rows = await this.#look({ ...options, state: 'dead' });
    const stacks = await stacksOf(
      rows.map(([id]) => id),
      (ids) => this.#connection.askAt(this.#place(), 'queue.stacks', ids, options, valueIn<string[]>),
    );
    return rows.map((row, i) => ({ ...messageOf<Job>(row), stack: stacks[i] ?? '' }));
  };

  readonly redrive = async (given?: CallOptions & { readonly n?: number }): Promise<number> => {
    const { n, ...options } = optionsOf(QUEUE_OPTIONS.redrive.check(given));
    const most = n === undefined || n === null ? Number.POSITIVE_INFINITY : wholeOf('`n`', n, 1, U32_MAX);
    for (let count = 0; ; ) {
      const some = most === Number.POSITIVE_INFINITY ? 0 : most - count;
      const [moved, left] = await this.#run('queue.redrive', [some], options, valueIn<Moved>);
      count += moved;
      if (moved === 0 || left === 0 || count >= most) return count;
    }
  };

  readonly purge = async (given?: CallOptions & { readonly state?: MessageState }): Promise<number> => {
    const { state, ...options } = optionsOf(given);
    // Under whatever key a state is given, ignoring it would purge live jobs.
    const [key] = Object.entries(options).find(([, value]) => MESSAGE_STATES.includes(value as MessageState)) ?? [];
    if (key !== undefined && !state) invalid(`queue.purge has no option ${shown(key)}: use state`);
    QUEUE_OPTIONS.purge.check(given);
    const which = stateOf(state);
    return await withFallback(this.#clear(which, options), () => this.#purgeBasic(which, options));
  };

  readonly remove = async (id: number, options?: CallOptions): Promise<MessageState> =>
    await withFallback(
      this.#run('queue.discard', [idOf(id)], QUEUE_OPTIONS.remove.check(options), valueIn<MessageState>),
      () => this.#run('queue.remove', [id], options, valueIn<MessageState>),
    );

  readonly pause = async (options?: CallOptions): Promise<void> =>
    await this.#run('queue.set', toPositional({ paused: true }), QUEUE_OPTIONS.pause.check(options), () => {});

  readonly resume = async (options?: CallOptions): Promise<void> =>
    await this.#run('queue.set', toPositional({ paused: false }), QUEUE_OPTIONS.resume.check(options), () => {});

  readonly settings = async (given?: Partial<QueueSettings>, options?: CallOptions): Promise<QueueSettings> => {
    const wanted = optionsOf(QUEUE_OPTIONS.settingsChange.check(given));
    QUEUE_OPTIONS.settings.check(options);
    const changes: ArgumentOf<'queue.configure'>[0] = SETTING_ENTRIES.flatMap(([name, setting]) => {
      const value = wanted[name];
      return value === undefined || value === null ? [] : [[name, encodeSetting(name, setting, value)]];
    });
    const request =
      changes.length === 0
        ? this.#connection.askAt(this.#place(), 'queue.settings', [], options, valueIn<NamedSettings>)
        : this.#run('queue.configure', [changes], options, valueIn<NamedSettings>);
    const stored = await withFallback<SettingsChange>(request.then(Object.fromEntries), () =>
      this.#settingsBasic(Object.fromEntries(changes), options),
    );
    return mapSettings((setting, name) => {
      const value = stored[name] ?? setting.default;
      return isOff(setting, value) ? 0 : value;
    }) as SettingValues;
  };

  /** Changes and reads settings on releases up to 0.2.0, which need up to three commands. */
  async #settingsBasic(change: SettingsChange, options: CallOptions | undefined): Promise<SettingsChange> {
    for (const [name, setting] of SETTING_ENTRIES)
      if (setting.since > BASIC_VERSION && (change[name] ?? setting.default) !== setting.default)
        throw new ConcordError('UNKNOWN_COMMAND', `cannot set \`${name}\` until all nodes are upgraded`);
    if (change.keep_ms !== undefined) await this.#newer('queue.keep', change.keep_ms, options);
    if (change.rate !== undefined) await this.#newer('queue.rate', change.rate, options);
    const argument = toPositional(change);
    if (argument.some((value) => value !== null)) await this.#run('queue.set', argument, options, () => {});
    return decodeSummary(await this.#find(options)).settings;
  }

  async #clear(state: MessageState | '', options: CallOptions): Promise<number> {
    for (let count = 0, below = 0; ; ) {
      const [removed, next] = await this.#run('queue.clear', [state, below], options, valueIn<Moved>);
      count += removed;
      if (next === 0) return count;
      below = next;
    }
  }

  /** Purges on release 0.2.0, which counts no message as blocked. */
  async #purgeBasic(state: MessageState | '', options: CallOptions): Promise<number> {
    if (state === 'blocked') return 0;
    for (let count = 0; ; ) {
      const [moved, left] = await this.#run('queue.purge', [state], options, valueIn<Moved>);
      count += moved;
      if (moved === 0 || left === 0) return count;
    }
  }

  /** Sets what nodes of an earlier release do not know. 0 is what they do anyway. */
  async #newer(name: 'queue.keep' | 'queue.rate', value: number, options: CallOptions | undefined): Promise<void> {
    await this.#run(name, [value], options, () => {}).catch((error: unknown) => {
      if (value > 0 || !isUnknownCommand(error)) throw error;
    });
  }

  #run<T, N extends OperationName>(
    name: N,
    argument: ArgumentOf<N>,
    options: CallOptions | undefined,
    take: (receipt: CallResponse) => T,
  ): Promise<T> {
    return this.#connection.runAt(this.#place(), name, argument, options, take);
  }

  #find(options: CallOptions | undefined): Promise<Found> {
    const { group, name } = this.#place();
    return withFallback(
      this.#connection.askAt({ group, name }, 'queue.find', [], options, valueIn<Found>),
      async () => {
        const shard = { group, name: '' };
        const rows = await this.#connection.askAt(shard, 'queue.list', [name, '', PAGE], options, valueIn<Listed[]>);
        const [, ...found] = rows.find(([queue]) => queue === name) ?? [name, 0, 0, 0, 0, 0, 0, DEFAULTS];
        return [...found, 0, 0];
      },
    );
  }

  /** Large messages come one by one: an answer may hold fewer than there are. */
  async #look(given: PeekOptions | undefined): Promise<Looked[]> {
    const { state, n, after, ...options } = optionsOf(given);
    const most = wholeOf('`n`', n ?? SHOWN, 1, U32_MAX);
    const rows: Looked[] = [];
    let [priority, id] = after === undefined || after === null ? [PRIORITY.highest, 0] : [after.priority, after.id];
    for (;;) {
      const argument: ArgumentOf<'queue.peek'> = [stateOf(state), priority, id, most - rows.length];
      const more = await peekPage(argument, (name) =>
        this.#connection.askAt(this.#place(), name, argument, options, valueIn<Looked[]>),
      );
      rows.push(...more);
      const last = more.at(-1);
      if (last === undefined || rows.length >= most) return rows;
      [id, , , , , , , priority] = last;
    }
  }
}

/** The result of `request`, or that of `fallback` if the cluster runs a release that does not know the operation. */
export async function withFallback<T>(request: Promise<T>, fallback: () => Promise<T>): Promise<T> {
  try {
    return await request;
  } catch (error) {
    if (!isUnknownCommand(error)) throw error;
    return await fallback();
  }
}

/** Decodes the response to `queue.find`, in which `delayed` includes the blocked messages. */
export function decodeSummary(found: Found) {
  const [ready, delayed, taken, dead, oldest_ms, workers, positional, keep_ms, rate, blocked = 0] = found;
  return {
    counts: { ready, delayed: delayed - blocked, blocked, taken, dead, oldest_ms, workers },
    settings: { ...fromPositional(positional), keep_ms, rate },
  };
}

/** Reads one page of messages with the operation that the state needs and the cluster knows. */
export function peekPage(
  [state]: ArgumentOf<'queue.peek'>,
  read: (name: 'queue.peek' | 'queue.look') => Promise<Looked[]>,
): Promise<Looked[]> {
  if (state === 'ready' || state === 'taken' || state === 'dead') return read('queue.look');
  // Release 0.2.0 counts no message as blocked.
  return withFallback(read('queue.peek'), async () => (state === 'blocked' ? [] : await read('queue.look')));
}

/** This many stacks of the maximum length fit one response. */
const STACKS_PAGE = 170;

/** Where the errors arose after which these messages were dead, '' where nobody has said so. `read` asks for some of them. */
export async function stacksOf(
  ids: readonly number[],
  read: (argument: ArgumentOf<'queue.stacks'>) => Promise<string[]>,
): Promise<string[]> {
  const stacks: string[] = [];
  try {
    for (let at = 0; at < ids.length; at += STACKS_PAGE)
      stacks.push(...(await read([ids.slice(at, at + STACKS_PAGE)])));
  } catch (error) {
    if (!isUnknownCommand(error)) throw error;
  }
  return ids.map((_, i) => stacks[i] ?? '');
}

const DEFAULTS = toPositional(QUEUE_DEFAULTS) as ResultOf<'queue.set'>;

function messageOf<Job>([
  id,
  state,
  body,
  deliveries,
  failures,
  until_ms,
  reason,
  priority,
]: Looked): QueuedMessage<Job> {
  return { id, state, body: decodeBody(body) as Job, deliveries, failures, priority, until_ms, reason };
}

/** Converts a caller's value to the one that a shard stores. @throws ConcordError INVALID */
function encodeSetting(name: string, setting: Setting, value: SettingValue): SettingValue {
  if (setting.type === 'flag')
    return typeof value === 'boolean' ? value : invalid(`\`${name}\` must be a boolean, got ${shown(value)}`);
  const { type, min, max, off } = setting;
  const number = type === 'duration' ? spanOf(name, value as number, max) : (value as number);
  return number === 0 && off !== undefined ? off.value : wholeOf(`\`${name}\``, number, min, max);
}

/** @throws ConcordError INVALID */
function stateOf(state: MessageState | null | undefined): MessageState | '' {
  if (state === undefined || state === null || MESSAGE_STATES.includes(state)) return state ?? '';
  return invalid(`\`state\` must be one of ${MESSAGE_STATES.join(', ')}, got ${shown(state)}`);
}
