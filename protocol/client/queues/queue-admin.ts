/** The methods that inspect and administer a queue: counts, peeking, dead letters, purging and settings. */

import { decodeBody } from '../../encoding/body-value.js';
import { ConcordError, isUnknownCommand } from '../../errors.js';
import type { ArgumentOf, OperationName, ResultOf } from '../../schema/operations.js';
import type { RequestDestination } from '../../schema/routing.js';
import { MESSAGE_STATES, type MessageState, PRIORITY } from '../../schema/services/queue-model.js';
import {
  fromPositional,
  isSettingDisabled,
  mapSettings,
  QUEUE_DEFAULTS,
  type QueueSettingsChange,
  type QueueSettingValues,
  SETTING_ENTRIES,
  toPositional,
} from '../../schema/services/queue-settings.js';
import { QUEUE_SERVICE } from '../../schema/services/queues.js';
import { checkOptions, describeValue, throwInvalid } from '../session/arguments.js';
import type { ClusterConnection } from '../session/connection.js';
import { responseValue } from '../session/results.js';
import type { CallOptions, CallResponse } from '../session/types.js';
import { checkInteger, checkMessageId } from './arguments.js';
import { RemoteJobAdmin } from './job-admin.js';
import { QUEUE_OPTION_NAMES } from './options.js';
import { encodeSetting } from './setting-values.js';
import type { MessageGroupOptions, PauseOptions, Throttling } from './throttle-types.js';
import { checkOptionalGroup, checkPauseDuration, withUpgradeHint } from './throttling.js';
import type { DeadLetter, PeekOptions, QueueAdmin, QueueCounts, QueuedMessage, QueueSettings } from './types.js';

/** A row of `queue.list` in release 0.1.0, which has no `queue.find`. */
type QueueListRow = Extract<ResultOf<'queue.list'>[number], { length: 8 }>;
type WireQueueSummary = ResultOf<'queue.find'>;
type PeekedRow = ResultOf<'queue.peek'>[number];
type NamedSettings = ResultOf<'queue.settings'>;
type BulkResult = ResultOf<'queue.purge'>;

const DEFAULT_PEEK_COUNT = 20;
const PAGE_SIZE = QUEUE_SERVICE.limits.messages_per_command_max.value;
/** The log entry format version of release 0.2.0, which is the last version without `queue.configure`. */
const LEGACY_ENTRY_VERSION = 3;
const U32_MAX = 2 ** 32 - 1;

export class RemoteQueueAdmin<Job> extends RemoteJobAdmin<Job> implements QueueAdmin<Job> {
  readonly #connection: Pick<ClusterConnection, 'runAt' | 'readAt'>;
  readonly #destination: () => RequestDestination;

  /** `target` returns the queue's shard and name, or throws INVALID if the name is invalid. */
  constructor(connection: Pick<ClusterConnection, 'runAt' | 'readAt'>, target: () => RequestDestination) {
    super(connection, target);
    this.#connection = connection;
    this.#destination = target;
  }

  readonly counts = async (options?: CallOptions): Promise<QueueCounts> =>
    decodeSummary(await this.#fetchSummary(QUEUE_OPTION_NAMES.counts.check(options))).counts;

  readonly peek = async (rawOptions?: PeekOptions): Promise<QueuedMessage<Job>[]> =>
    (await this.#peekRows(QUEUE_OPTION_NAMES.peek.check(rawOptions))).map(toQueuedMessage<Job>);

  readonly dead = async (rawOptions?: Omit<PeekOptions, 'state'>): Promise<DeadLetter<Job>[]> => {
    const options = checkOptions(QUEUE_OPTION_NAMES.dead.check(rawOptions));
    const rows = await this.#peekRows({ ...options, state: 'dead' });
    const stacks = await fetchStackTraces(
      rows.map(([id]) => id),
      (ids) => this.#connection.readAt(this.#destination(), 'queue.stacks', ids, options, responseValue<string[]>),
    );
    return rows.map((row, i) => ({ ...toQueuedMessage<Job>(row), stack: stacks[i] ?? '' }));
  };

  readonly redrive = async (rawOptions?: CallOptions & { readonly n?: number }): Promise<number> => {
    const { n, ...options } = checkOptions(QUEUE_OPTION_NAMES.redrive.check(rawOptions));
    const limit = n === undefined || n === null ? Number.POSITIVE_INFINITY : checkInteger('`n`', n, 1, U32_MAX);
    for (let count = 0; ; ) {
      const batchLimit = limit === Number.POSITIVE_INFINITY ? 0 : limit - count;
      const [moved, left] = await this.#runCommand('queue.redrive', [batchLimit], options, responseValue<BulkResult>);
      count += moved;
      if (moved === 0 || left === 0 || count >= limit) return count;
    }
  };

  readonly purge = async (rawOptions?: CallOptions & { readonly state?: MessageState }): Promise<number> => {
    const { state, ...options } = checkOptions(rawOptions);
    // Reject a state that is passed under any other option name, because ignoring it would purge live jobs.
    const [key] = Object.entries(options).find(([, value]) => MESSAGE_STATES.includes(value as MessageState)) ?? [];
    if (key !== undefined && !state) throwInvalid(`queue.purge has no option ${describeValue(key)}: use state`);
    QUEUE_OPTION_NAMES.purge.check(rawOptions);
    const checkedState = checkState(state);
    return await withLegacyFallback(this.#purgeInBatches(checkedState, options), () =>
      this.#purgeLegacy(checkedState, options),
    );
  };

  readonly cancel = async (id: number, options?: CallOptions): Promise<MessageState> =>
    await this.#remove(checkMessageId(id), QUEUE_OPTION_NAMES.cancel.check(options));

  readonly remove = async (id: number, options?: CallOptions): Promise<MessageState> =>
    await this.#remove(checkMessageId(id), QUEUE_OPTION_NAMES.remove.check(options));

  readonly pause = async (rawOptions?: PauseOptions): Promise<void> => {
    const { for_ms, group, ...options } = checkOptions(QUEUE_OPTION_NAMES.pause.check(rawOptions));
    if ((for_ms ?? group ?? null) === null)
      return await this.#runCommand('queue.set', toPositional({ paused: true }), options, () => {});
    const argument: ArgumentOf<'queue.pause'> = [checkOptionalGroup(group), checkPauseDuration('for_ms', for_ms)];
    await withUpgradeHint(this.#runCommand('queue.pause', argument, options, () => {}));
  };

  readonly resume = async (rawOptions?: MessageGroupOptions): Promise<void> => {
    const { group: rawGroup, ...options } = checkOptions(QUEUE_OPTION_NAMES.resume.check(rawOptions));
    const group = checkOptionalGroup(rawGroup);
    if (group === '') await this.#runCommand('queue.set', toPositional({ paused: false }), options, () => {});
    else await withUpgradeHint(this.#runCommand('queue.resume_group', [group], options, () => {}));
  };

  readonly throttling = async (rawOptions?: MessageGroupOptions): Promise<Throttling> => {
    const { group, ...options } = checkOptions(QUEUE_OPTION_NAMES.throttling.check(rawOptions));
    const decode = responseValue<ResultOf<'queue.throttling'>>;
    const [paused_ms, rate_limited_ms] = await withUpgradeHint(
      this.#connection.readAt(this.#destination(), 'queue.throttling', [checkOptionalGroup(group)], options, decode),
    );
    return { paused_ms, rate_limited_ms };
  };

  readonly settings = async (rawOptions?: Partial<QueueSettings>, options?: CallOptions): Promise<QueueSettings> => {
    const requested = checkOptions(QUEUE_OPTION_NAMES.settingsChange.check(rawOptions));
    QUEUE_OPTION_NAMES.settings.check(options);
    const changes: ArgumentOf<'queue.configure'>[0] = SETTING_ENTRIES.flatMap(([name, setting]) => {
      const value = requested[name];
      return value === undefined || value === null ? [] : [[name, encodeSetting(name, setting, value)]];
    });
    const request =
      changes.length === 0
        ? this.#connection.readAt(this.#destination(), 'queue.settings', [], options, responseValue<NamedSettings>)
        : this.#runCommand('queue.configure', [changes], options, responseValue<NamedSettings>);
    const stored = await withLegacyFallback<QueueSettingsChange>(request.then(Object.fromEntries), () =>
      this.#setLegacySettings(Object.fromEntries(changes), options),
    );
    return mapSettings((setting, name) => {
      const value = stored[name] ?? setting.default;
      return isSettingDisabled(setting, value) ? 0 : value;
    }) as QueueSettingValues;
  };

  /** Changes and reads settings on releases up to 0.2.0, which need up to three commands. */
  async #setLegacySettings(patch: QueueSettingsChange, options: CallOptions | undefined): Promise<QueueSettingsChange> {
    for (const [name, setting] of SETTING_ENTRIES)
      if (setting.since > LEGACY_ENTRY_VERSION && (patch[name] ?? setting.default) !== setting.default)
        throw new ConcordError('UNKNOWN_COMMAND', `cannot set \`${name}\` until all nodes are upgraded`);
    if (patch.keep_ms !== undefined) await this.#setIfSupported('queue.keep', patch.keep_ms, options);
    if (patch.rate !== undefined) await this.#setIfSupported('queue.rate', patch.rate, options);
    const argument = toPositional(patch);
    if (argument.some((value) => value !== null)) await this.#runCommand('queue.set', argument, options, () => {});
    return decodeSummary(await this.#fetchSummary(options)).settings;
  }

  #remove(id: number, options: CallOptions | undefined): Promise<MessageState> {
    return withLegacyFallback(this.#runCommand('queue.discard', [id], options, responseValue<MessageState>), () =>
      this.#runCommand('queue.remove', [id], options, responseValue<MessageState>),
    );
  }

  async #purgeInBatches(state: MessageState | '', options: CallOptions): Promise<number> {
    for (let count = 0, below = 0; ; ) {
      const [removed, next] = await this.#runCommand('queue.clear', [state, below], options, responseValue<BulkResult>);
      count += removed;
      if (next === 0) return count;
      below = next;
    }
  }

  async #purgeLegacy(state: MessageState | '', options: CallOptions): Promise<number> {
    if (state === 'blocked') return 0;
    for (let count = 0; ; ) {
      const [moved, remaining] = await this.#runCommand('queue.purge', [state], options, responseValue<BulkResult>);
      count += moved;
      if (moved === 0 || remaining === 0) return count;
    }
  }

  /** Changes a setting that an earlier release may lack. A value of 0 succeeds there, because it means "off". */
  async #setIfSupported(
    name: 'queue.keep' | 'queue.rate',
    value: number,
    options: CallOptions | undefined,
  ): Promise<void> {
    await this.#runCommand(name, [value], options, () => {}).catch((error: unknown) => {
      if (value > 0 || !isUnknownCommand(error)) throw error;
    });
  }

  #runCommand<T, N extends OperationName>(
    name: N,
    argument: ArgumentOf<N>,
    options: CallOptions | undefined,
    decode: (response: CallResponse) => T,
  ): Promise<T> {
    return this.#connection.runAt(this.#destination(), name, argument, options, decode);
  }

  #fetchSummary(options: CallOptions | undefined): Promise<WireQueueSummary> {
    const { group, name } = this.#destination();
    return withLegacyFallback(
      this.#connection.readAt({ group, name }, 'queue.find', [], options, responseValue<WireQueueSummary>),
      async () => {
        const shard = { group, name: '' };
        const rows = await this.#connection.readAt(
          shard,
          'queue.list',
          [name, '', PAGE_SIZE],
          options,
          responseValue<QueueListRow[]>,
        );
        const [, ...fields] = rows.find(([queue]) => queue === name) ?? [name, 0, 0, 0, 0, 0, 0, DEFAULT_WIRE_SETTINGS];
        return [...fields, 0, 0];
      },
    );
  }

  /** Peeks at messages page by page, because a response can hold fewer than requested if they are large. */
  async #peekRows(rawOptions: PeekOptions | undefined): Promise<PeekedRow[]> {
    const { state, n, after, ...options } = checkOptions(rawOptions);
    const limit = checkInteger('`n`', n ?? DEFAULT_PEEK_COUNT, 1, U32_MAX);
    const rows: PeekedRow[] = [];
    let [priority, id] = after === undefined || after === null ? [PRIORITY.highest, 0] : [after.priority, after.id];
    for (;;) {
      const argument: ArgumentOf<'queue.peek'> = [checkState(state), priority, id, limit - rows.length];
      const page = await peekPage(argument, (name) =>
        this.#connection.readAt(this.#destination(), name, argument, options, responseValue<PeekedRow[]>),
      );
      rows.push(...page);
      const last = page.at(-1);
      if (last === undefined || rows.length >= limit) return rows;
      [id, , , , , , , priority] = last;
    }
  }
}

/** The result of `request`, or that of `fallback` if the cluster runs a release that does not know the operation. */
export async function withLegacyFallback<T>(request: Promise<T>, fallback: () => Promise<T>): Promise<T> {
  try {
    return await request;
  } catch (error) {
    if (!isUnknownCommand(error)) throw error;
    return await fallback();
  }
}

/** Decodes the response to `queue.find`, whose `delayed` count includes the blocked messages. */
export function decodeSummary(summary: WireQueueSummary) {
  const [ready, delayed, taken, dead, oldest_ms, workers, positional, keep_ms, rate, blocked = 0] = summary;
  return {
    counts: { ready, delayed: delayed - blocked, blocked, taken, dead, oldest_ms, workers },
    settings: { ...fromPositional(positional), keep_ms, rate },
  };
}

/** Reads one page of a queue's messages, with an operation that supports `state` in the cluster's release. */
export function peekPage(
  [state]: ArgumentOf<'queue.peek'>,
  read: (name: 'queue.peek' | 'queue.look') => Promise<PeekedRow[]>,
): Promise<PeekedRow[]> {
  if (state === 'ready' || state === 'taken' || state === 'dead') return read('queue.look');
  // Release 0.2.0 has no `blocked` state.
  return withLegacyFallback(read('queue.peek'), async () => (state === 'blocked' ? [] : await read('queue.look')));
}

/** The number of maximum-length stack traces that fit in one response. */
const STACK_TRACES_PER_PAGE = 170;

/** Returns the stack trace of each dead letter's last error, or '' if it has none. `read` fetches one page. */
export async function fetchStackTraces(
  ids: readonly number[],
  read: (argument: ArgumentOf<'queue.stacks'>) => Promise<string[]>,
): Promise<string[]> {
  const stacks: string[] = [];
  try {
    for (let offset = 0; offset < ids.length; offset += STACK_TRACES_PER_PAGE)
      stacks.push(...(await read([ids.slice(offset, offset + STACK_TRACES_PER_PAGE)])));
  } catch (error) {
    if (!isUnknownCommand(error)) throw error;
  }
  return ids.map((_, i) => stacks[i] ?? '');
}

const DEFAULT_WIRE_SETTINGS = toPositional(QUEUE_DEFAULTS) as ResultOf<'queue.set'>;

function toQueuedMessage<Job>([
  id,
  state,
  body,
  deliveries,
  failures,
  until_ms,
  reason,
  priority,
]: PeekedRow): QueuedMessage<Job> {
  return { id, state, body: decodeBody(body) as Job, deliveries, failures, priority, until_ms, reason };
}

function checkState(state: MessageState | null | undefined): MessageState | '' {
  if (state === undefined || state === null || MESSAGE_STATES.includes(state)) return state ?? '';
  return throwInvalid(`\`state\` must be one of ${MESSAGE_STATES.join(', ')}, got ${describeValue(state)}`);
}
