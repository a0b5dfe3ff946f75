/** The methods that inspect and administer a queue: counts, peeking, dead letters, purging, settings, deletion. */

import { decodeBody } from '../../encoding/body-value.js';
import { ConcordError } from '../../errors.js';
import type { ArgumentOf, FieldsOf, OperationName, ResultOf } from '../../schema/operations.js';
import { fromPairs, toPairs } from '../../schema/primitives/named-values.js';
import type { RequestDestination } from '../../schema/routing.js';
import { JOB_STATES } from '../../schema/services/queues/job-admin.js';
import { MESSAGE_STATES } from '../../schema/services/queues/queue-model.js';
import {
  isSettingDisabled,
  mapSettings,
  QUEUE_DEFAULTS,
  type QueueSettingsChange,
  type QueueSettingValues,
  SETTING_ENTRIES,
} from '../../schema/services/queues/queue-settings.js';
import {
  checkDuration,
  checkInteger,
  checkName,
  checkOptions,
  describeValue,
  throwInvalid,
} from '../session/arguments.js';
import { problemOf } from '../session/calls/call-errors.js';
import type { ClusterConnection } from '../session/connection.js';
import type { CallOptions } from '../session/types.js';
import { checkAfter, checkOptionalPriority, DEFAULT_LISTING_COUNT, parseCompleteListing } from './arguments.js';
import { RemoteJobAdmin } from './job-admin.js';
import { JobResolver } from './job-references.js';
import { QUEUE_OPTION_NAMES } from './options.js';
import { QueueInspector } from './queue-inspector.js';
import { deleteSchedules } from './schedules.js';
import { encodeSetting } from './setting-values.js';
import type { MessageGroupOptions, PartitionStatus, PauseOptions, Throttling } from './throttle-types.js';
import { checkOptionalGroup, checkPauseDuration } from './throttling.js';
import type {
  CountsOptions,
  DeadLetter,
  JobCounts,
  PeekedMessages,
  PeekOptions,
  QueueAdmin,
  QueueDeletion,
  QueuedMessage,
  QueueSettings,
} from './types.js';

const U32_MAX = 2 ** 32 - 1;

export class RemoteQueueAdmin<Job> extends RemoteJobAdmin<Job> implements QueueAdmin<Job> {
  readonly #connection: ClusterConnection;
  readonly #destination: () => RequestDestination;

  /** `target` returns the queue's shard and name, or throws INVALID if the name is invalid. */
  constructor(connection: ClusterConnection, target: () => RequestDestination) {
    super(connection, target);
    this.#connection = connection;
    this.#destination = target;
  }

  /** Returns the inspector of a handle from `cluster.queue()`. Used by the CLI, and not part of the public `Queue`. */
  static inspectorOf(queue: object): QueueInspector {
    const admin = queue as RemoteQueueAdmin<unknown>;
    return new QueueInspector(admin.#connection, admin.#destination());
  }

  /** Like `inspectorOf`, for finding the id of a job. */
  static resolverOf(queue: object): JobResolver {
    const admin = queue as RemoteQueueAdmin<unknown>;
    return new JobResolver(admin.#connection, admin.#destination);
  }

  readonly counts = async (rawOptions?: CountsOptions, ...surplus: unknown[]): Promise<JobCounts> => {
    const { priority, ...options } = checkOptions(QUEUE_OPTION_NAMES.counts.check(rawOptions, surplus));
    const argument = toPairs<ArgumentOf<'queue.counts'>[number]>({ priority: checkOptionalPriority(priority) });
    const { ready, delayed, blocked, taken, dead, completed, oldest_ms, workers } = fromPairs(
      await this.#request('queue.counts', argument, options),
    );
    return { ready, delayed, blocked, taken, dead, completed, oldest_ms, workers } as JobCounts;
  };

  readonly peek = async (rawOptions?: PeekOptions, ...surplus: unknown[]): Promise<PeekedMessages<Job>> => {
    const options = checkOptions(QUEUE_OPTION_NAMES.peek.check(rawOptions, surplus));
    if (options.n !== undefined && options.n !== null) return await this.#peek(options);
    const messages = await this.#peek({ ...options, n: DEFAULT_LISTING_COUNT + 1 });
    return messages.length > DEFAULT_LISTING_COUNT ? Object.assign(messages.slice(0, -1), { hasMore: true }) : messages;
  };

  readonly dead = async (
    rawOptions?: Omit<PeekOptions, 'state'>,
    ...surplus: unknown[]
  ): Promise<DeadLetter<Job>[]> => {
    const options = checkOptions(QUEUE_OPTION_NAMES.dead.check(rawOptions, surplus));
    const letters = await this.#peek({ ...options, state: 'dead' });
    const stacks = await RemoteQueueAdmin.inspectorOf(this).stackTraces(letters, options);
    return letters.map((letter, i) => ({ ...letter, stack: stacks[i] ?? '' }));
  };

  readonly redrive = async (
    rawOptions?: CallOptions & { readonly n?: number },
    ...surplus: unknown[]
  ): Promise<number> => {
    const { n, ...options } = checkOptions(QUEUE_OPTION_NAMES.redrive.check(rawOptions, surplus));
    const limit = n === undefined || n === null ? Number.POSITIVE_INFINITY : checkInteger('`n`', n, 1, U32_MAX);
    let count = 0;
    let cursor: ArgumentOf<'queue.redrive_page'>[1] = null;
    do {
      const pageLimit = limit === Number.POSITIVE_INFINITY ? 0 : limit - count;
      const [moved, next]: ResultOf<'queue.redrive_page'> = await this.#request(
        'queue.redrive_page',
        [pageLimit, cursor],
        options,
      ).catch((error) => rethrowWithCount(error, count));
      count += moved;
      cursor = next;
    } while (cursor !== null && count < limit);
    return count;
  };

  readonly purge = async (rawOptions?: Parameters<QueueAdmin['purge']>[0], ...surplus: unknown[]): Promise<number> => {
    const {
      state: rawState,
      older_than_ms: rawAge,
      ...options
    } = checkOptions(QUEUE_OPTION_NAMES.purge.check(rawOptions, surplus));
    const state = checkState(rawState, JOB_STATES);
    const older_than_ms = checkDuration('older_than_ms', rawAge);
    if (state !== 'completed' && older_than_ms === 0)
      return await removeInPages((cursor) => this.#request('queue.clear', [state ?? '', cursor], options));
    return await cleanInPages({ state, older_than_ms }, (argument) => this.#request('queue.clean', argument, options));
  };

  readonly delete = async (rawOptions?: CallOptions, ...surplus: unknown[]): Promise<QueueDeletion> => {
    const options = QUEUE_OPTION_NAMES.delete.check(rawOptions, surplus);
    // Delete the schedules first, or they would refill the queue.
    const schedules = await deleteSchedules(this.#connection, this.#destination(), options);
    let pageCount = 0;
    const empty = () =>
      removeInPages((cursor) => {
        pageCount++;
        return this.#request('queue.empty', [cursor], options);
      });
    let jobs = await empty();
    // Between two pages, recurring jobs and follow-ups can add jobs, which the first pass skips.
    if (pageCount > 1) jobs += await empty();
    // Setting the deduplication window to 0 discards the stored deduplication IDs. Resuming ends timed pauses.
    const current = await this.settings({ dedup_window_ms: 0, paused: false }, options);
    // Reset only changed settings: nodes of the previous release reject a new setting, even with its default value.
    const custom = SETTING_ENTRIES.filter(([name]) => current[name] !== QUEUE_DEFAULTS[name]);
    await this.settings(Object.fromEntries(custom.map(([name]) => [name, QUEUE_DEFAULTS[name]])), options);
    return { jobs, schedules };
  };

  readonly pause = async (rawOptions?: PauseOptions, ...surplus: unknown[]): Promise<void> => {
    const { for_ms, group, ...options } = checkOptions(QUEUE_OPTION_NAMES.pause.check(rawOptions, surplus));
    if ((for_ms ?? group ?? null) === null) await this.#request('queue.configure', [[['paused', true]]], options);
    else await this.#request('queue.pause', [checkOptionalGroup(group), checkPauseDuration('for_ms', for_ms)], options);
  };

  readonly resume = async (rawOptions?: MessageGroupOptions, ...surplus: unknown[]): Promise<void> => {
    const { group: rawGroup, ...options } = checkOptions(QUEUE_OPTION_NAMES.resume.check(rawOptions, surplus));
    const group = checkOptionalGroup(rawGroup);
    if (group === '') await this.#request('queue.configure', [[['paused', false]]], options);
    else await this.#request('queue.resume_group', [group], options);
  };

  readonly throttling = async (rawOptions?: MessageGroupOptions, ...surplus: unknown[]): Promise<Throttling> => {
    const { group, ...options } = checkOptions(QUEUE_OPTION_NAMES.throttling.check(rawOptions, surplus));
    const [paused_ms, rate_limited_ms] = await this.#request('queue.throttling', [checkOptionalGroup(group)], options);
    return { paused_ms, rate_limited_ms };
  };

  readonly partition = async (
    name: string,
    rawOptions?: CallOptions,
    ...surplus: unknown[]
  ): Promise<PartitionStatus> => {
    const options = QUEUE_OPTION_NAMES.partition.check(rawOptions, surplus);
    const fields = await this.#request('queue.partition', [[['partition', checkName('the partition', name)]]], options);
    const { ready = 0, taken = 0, limit = null, rate_limited_ms = 0 } = fromPairs(fields);
    return { ready, taken, limit, rate_limited_ms };
  };

  readonly settings = async (
    change?: Partial<QueueSettings>,
    rawOptions?: CallOptions,
    ...surplus: unknown[]
  ): Promise<QueueSettings> => {
    const requested = checkOptions(QUEUE_OPTION_NAMES.settingsChange.check(change));
    const options = QUEUE_OPTION_NAMES.settings.check(rawOptions, surplus);
    const changes: ArgumentOf<'queue.configure'>[0] = SETTING_ENTRIES.flatMap(([name, setting]) => {
      const value = requested[name];
      return value === undefined || value === null ? [] : [[name, encodeSetting(name, setting, value)]];
    });
    const stored: QueueSettingsChange = Object.fromEntries(
      await (changes.length === 0
        ? this.#request('queue.settings', [], options)
        : this.#request('queue.configure', [changes], options)),
    );
    return mapSettings((setting, name) => {
      const value = stored[name] ?? setting.default;
      return isSettingDisabled(setting, value) ? 0 : value;
    }) as QueueSettingValues;
  };

  #request<N extends OperationName>(name: N, argument: ArgumentOf<N>, options?: CallOptions): Promise<ResultOf<N>> {
    return this.#connection.request(this.#destination(), name, argument, options);
  }

  async #peek({ state, after, ...listing }: Partial<PeekOptions>): Promise<QueuedMessage<Job>[]> {
    const [selection, options] = parseCompleteListing(listing);
    const messages = await RemoteQueueAdmin.inspectorOf(this).messages(
      {
        ...selection,
        downloads: ['body'],
        state: checkState(state, MESSAGE_STATES),
        after: checkAfter(after ?? null) ?? undefined,
      },
      options,
    );
    return messages.map((message) => ({ ...message, body: decodeBody(message.body) as Job }));
  }
}

/** The error of a later page must not claim that the whole call had no effect. */
export function rethrowWithCount(error: unknown, count: number): never {
  if (count === 0 || !(error instanceof ConcordError)) throw error;
  const message = `the call stopped after it had changed ${count} of the jobs: ${problemOf(error)}`;
  throw new ConcordError(error.code, message, { definite: false, details: { ...error.details, count } });
}

/** Repeats `queue.clean` until it is complete, and returns the number of removed jobs. @throws ConcordError WRONG_STATE */
export async function cleanInPages(
  fields: FieldsOf<'queue.clean'>,
  clean: (argument: ArgumentOf<'queue.clean'>) => Promise<ResultOf<'queue.clean'>>,
): Promise<number> {
  for (let total = 0, cursor: number[] | undefined, undated: number | undefined; ;) {
    const page = fromPairs(
      await clean(toPairs({ ...fields, cursor })).catch((error) => rethrowWithCount(error, total)),
    );
    total += page.count ?? 0;
    undated ??= page.undated;
    ({ cursor } = page);
    if (cursor !== undefined) continue;
    if (undated === undefined) return total;
    throw undatedJobError(undated, total);
  }
}

/** A purge by age has kept job `id`, and has removed `count` other jobs. */
export function undatedJobError(id: number, count: number): ConcordError {
  const message = `the purge kept the jobs whose creation time was not recorded, such as job ${id}, and removed ${count} of the others: purge without an age, or select the state \`dead\` or \`completed\`. To record the time of new jobs, give them a name`;
  return new ConcordError('WRONG_STATE', message, { definite: count === 0, details: { id, count } });
}

/** Follows the cursor of a bulk removal, and returns the number of removed jobs. */
async function removeInPages(removePage: (cursor: number) => Promise<ResultOf<'queue.clear'>>): Promise<number> {
  for (let count = 0, cursor = 0; ;) {
    const [removed, next] = await removePage(cursor).catch((error) => rethrowWithCount(error, count));
    count += removed;
    if (next === 0) return count;
    cursor = next;
  }
}

function checkState<State extends string>(
  state: State | null | undefined,
  states: readonly State[],
): State | undefined {
  if (state === undefined || state === null || states.includes(state)) return state ?? undefined;
  const advice = state === 'completed' ? ': use completed() to list completed jobs' : '';
  return throwInvalid(`\`state\` must be one of ${states.join(', ')}, got ${describeValue(state)}${advice}`);
}
