/**
 * Translates operations for a cluster that does not support them yet. Each entry gets the argument of the newest
 * operation, and returns its result as well as the operations of earlier releases allow.
 */

import { ConcordError } from '../../errors.js';
import type { ArgumentOf, OperationName, ResultOf } from '../../schema/operations.js';
import { fromPairs, toPairs } from '../../schema/primitives/named-values.js';
import { JOB_ROW, JOB_STANDING } from '../../schema/services/queues/job-admin.js';
import {
  LISTED_QUEUE,
  PEEKED_MESSAGE,
  QUEUE_STATUS,
  REDRIVE_POSITION,
} from '../../schema/services/queues/queue-core.js';
import { PRIORITY } from '../../schema/services/queues/queue-model.js';
import {
  fromPositional,
  QUEUE_DEFAULTS,
  type QueueSettingsChange,
  SETTING_ENTRIES,
  toPositional,
} from '../../schema/services/queues/queue-settings.js';
import { QUEUE_SERVICE } from '../../schema/services/queues/queues.js';

/** The queue of the call that is being translated. */
export interface FallbackQueue {
  readonly name: string;
  /** False if the cluster cannot contain a flow, because a node runs a release before 0.3.0. */
  readonly mayHaveFlows: boolean;
  /** Sends an operation, which can be translated in turn, within the time that the original call has left. */
  send<N extends OperationName>(name: N, argument: ArgumentOf<N>): Promise<ResultOf<N>>;
}

export type Fallback<N extends OperationName> = (argument: ArgumentOf<N>, queue: FallbackQueue) => Promise<ResultOf<N>>;

type JobRow = NonNullable<ResultOf<'queue.get'>>;

/** The log entry version of release 0.2.0, which is the last version without `queue.configure`. */
const POSITIONAL_SETTINGS_VERSION = 3;
const PAGE_SIZE = QUEUE_SERVICE.limits.messages_per_command_max.value;
/** Ends the deletion of a queue that producers keep refilling. */
const EMPTYING_ROUNDS_MAX = 20;

export const FALLBACKS: { readonly [N in OperationName]?: Fallback<N> } = {
  // For release 0.8.0, which keeps a command waiting until it gets the lease or the key has a value.
  'line.load': async ([ttl_ms, waits], { send }) => (waits ? await send('line.lease', [ttl_ms]) : ['bypass', 0]),
  // For release 0.8.0, whose files have no dates.
  async 'file.stat'(lookup, { send }) {
    const found = await send('file.look', lookup);
    return found && [...found, [0, null]];
  },
  async 'file.scan'([prefix, after, limit, removed], { send }) {
    if (removed) throw upgradeError('list removed files', '0.9.0');
    return (await send('file.list', [prefix, after, limit])).map((row) => [row, [0, null]]);
  },

  // For release 0.3.0 and earlier.
  async 'queue.return'([receipts], { send }) {
    await Promise.allSettled(receipts.map(([id, delivery]) => send('queue.nack', [id, delivery, null, true])));
    return null;
  },
  async 'queue.counts'(argument, { send }) {
    if (argument.length > 0) throw upgradeError('count jobs by priority', '0.4.0');
    // The `delayed` count of the response includes the blocked messages.
    const status = QUEUE_STATUS.toFields(await send('queue.find', []));
    const { ready, delayed, taken, dead, oldest_ms, workers, blocked } = status;
    return toPairs({ ready, delayed: delayed - blocked, blocked, taken, dead, completed: 0, oldest_ms, workers });
  },
  async 'queue.jobs'(argument, { send }) {
    const { state = '', most = PAGE_SIZE, cursor = [], brief: _, ...newer } = fromPairs(argument);
    if (Object.keys(newer).length > 0) throw upgradeError('list jobs by offset, in reverse or by priority', '0.4.0');
    if (state === 'completed') {
      const [afterId = 0, eventNumber = 0] = cursor;
      const [jobs, next] = await send('queue.completed', [afterId, eventNumber, most]);
      return toPairs({ jobs, cursor: next === 0 ? undefined : [afterId, next] });
    }
    const [fromPriority = PRIORITY.highest, afterId = 0] = cursor;
    const rows = await send('queue.peek', [state, fromPriority, afterId, most]);
    const jobs = rows.map(([id, jobState, body, deliveries, failures, until_ms, reason, priority]): JobRow => {
      return [
        id,
        jobState,
        body,
        [priority, '', deliveries, failures, until_ms],
        [reason, '', null],
        null,
        null,
        [null, null, null],
        [],
      ];
    });
    const [last] = rows.slice(-1).map(PEEKED_MESSAGE.toFields);
    return toPairs({ jobs, cursor: last && [last.priority, last.id] });
  },
  async 'queue.lookup'(argument, { send }) {
    const { id } = fromPairs(argument);
    if (id === undefined) throw upgradeError('find a job by its key', '0.4.0');
    const row = await send('queue.get', [id]);
    const job = row && JOB_ROW.toFields(row);
    if (job === null || job.state === 'completed') return [];
    const { priority } = JOB_STANDING.toFields(job.standing);
    const [found] = (await send('queue.peek', ['', priority, id - 1, 1])).map(PEEKED_MESSAGE.toFields);
    return found?.id === id ? toPairs({ id, body: found.body }) : [];
  },
  async 'queue.redrive_page'([limit, cursor], { send }) {
    // `queue.redrive` also moves jobs that have failed again, so stop at the number of the original dead letters.
    const allowed = remainderOf(cursor === null ? 0 : REDRIVE_POSITION.toFields(cursor).highestId);
    const [moved, left] = await send('queue.redrive', [cursor === null ? limit : Math.min(limit || allowed, allowed)]);
    const next = moved === 0 ? 0 : toCursor(Math.min(left, allowed - moved));
    return [moved, next === 0 ? null : [PRIORITY.highest, 0, next]];
  },
  async 'queue.empty'([cursor], { send }) {
    // A job can change its state between the two purges, so only the counts show whether the queue is empty.
    const [[waiting, next], [inFlight]] = await Promise.all([
      send('queue.clear', ['', 0]),
      send('queue.clear', ['taken', 0]),
    ]);
    const [ready, delayed, taken, dead] = await send('queue.find', []);
    const rounds = Math.min(remainderOf(cursor), EMPTYING_ROUNDS_MAX) - (next === 0 ? 1 : 0);
    return [waiting + inFlight, ready + delayed + taken + dead === 0 ? 0 : toCursor(rounds)];
  },

  // For release 0.2.0 and earlier.
  async 'queue.work'([acks, limit, wait_ms, visibility_ms, prefetches], { send, mayHaveFlows }) {
    if (acks.length > 0 || prefetches) throw upgradeError('combine acks with a request for jobs, or prefetch jobs');
    // `queue.consume` cannot request 0 jobs, and does not mark the children of flows.
    if (limit === 0) return await send('queue.ack', [[], []]).then(() => []);
    const messages = await send('queue.consume', [limit, wait_ms, visibility_ms, false]);
    if (!mayHaveFlows) return messages;
    // Nor does it deliver saved state, which a handler must then read.
    return messages.map((message) => [
      ...message,
      [
        ['needs_result', true],
        ['state', null],
      ],
    ]);
  },
  async 'queue.clear'([state, cursor], { send }) {
    if (state === 'blocked') return [0, 0];
    const [removed, left] = await send('queue.purge', [state]);
    return [removed, removed === 0 ? 0 : toCursor(Math.min(left, remainderOf(cursor) - removed))];
  },
  'queue.discard': (argument, { send }) => send('queue.remove', argument),
  'queue.missing': async () => [],
  'queue.peek': async ([state, ...page], { send }) =>
    state === 'blocked' ? [] : await send('queue.look', [state, ...page]),
  async 'queue.report'(argument, { send }) {
    const event = await send('queue.recall', argument);
    const [kind] = event ?? [];
    return [kind === 'completed' || kind === 'dead', event];
  },
  async 'queue.settings'(_, { send }) {
    const { settings, keep_ms, rate } = QUEUE_STATUS.toFields(await send('queue.find', []));
    return Object.entries({ ...fromPositional(settings), keep_ms, rate }) as ResultOf<'queue.settings'>;
  },
  async 'queue.configure'([changes], { send }) {
    const change: QueueSettingsChange = Object.fromEntries(changes);
    for (const [name, setting] of SETTING_ENTRIES)
      if (setting.since > POSITIONAL_SETTINGS_VERSION && (change[name] ?? setting.default) !== setting.default)
        throw new ConcordError('UNKNOWN_COMMAND', `cannot set \`${name}\` until all nodes are upgraded`);
    if (change.keep_ms !== undefined) await send('queue.keep', [change.keep_ms]);
    if (change.rate !== undefined) await send('queue.rate', [change.rate]);
    const positional = toPositional(change);
    if (positional.some((value) => value !== null)) await send('queue.set', positional);
    return await send('queue.settings', []);
  },
  'queue.pause': rejectTimedPause,
  'queue.resume_group': rejectTimedPause,
  'queue.throttle': rejectTimedPause,
  'queue.throttling': rejectTimedPause,
  async 'schedule.set'([schedule, skipsOverlap, startAt, endAt], { send }) {
    if (skipsOverlap || startAt + endAt > 0) throw upgradeError('give a schedule a start, an end or an overlap policy');
    return await send('queue.schedule', schedule);
  },
  async 'schedule.list'(argument, { send }) {
    const rows = await send('queue.schedules', argument);
    return rows.map(([name, body, priority, cron, zone, every_ms, skips, next_ms, problem = '']) => {
      return [name, body, priority, cron, zone, every_ms, skips, next_ms, problem, 'active', false, 0, 0, 0, 0];
    });
  },

  // For release 0.1.0, which stores no errors, retains no job events and has no rate limits.
  'queue.fail': ([id, delivery, delay_ms], { send }) => send('queue.nack', [id, delivery, delay_ms, false]),
  'queue.stacks': async ([ids]) => ids.map(() => ''),
  'queue.keep': async ([keep_ms]) => acceptOnlyOff('keep_ms', keep_ms),
  'queue.rate': async ([rate]) => acceptOnlyOff('rate', rate),
  async 'queue.find'(_, { send, name }) {
    const row = (await send('queue.list', [name, '', PAGE_SIZE])).find(([queue]) => queue === name);
    if (row === undefined) return [0, 0, 0, 0, 0, 0, toPositional(QUEUE_DEFAULTS) as ResultOf<'queue.set'>, 0, 0];
    const { ready, delayed, taken, dead, oldest_ms, workers, settings } = LISTED_QUEUE.toFields(row);
    return [ready, delayed, taken, dead, oldest_ms, workers, settings, 0, 0];
  },

  // For release 0.1.0, whose files have no content type or metadata.
  async 'file.look'(lookup, { send }) {
    const row = await send('file.find', lookup);
    return row && [row, ['', []]];
  },

  // For the first release, which removes a message without waiting for the client's confirmation.
  'queue.take': (argument, { send }) => send('queue.dequeue', argument),
};

/**
 * Returns a cursor that stores how much work remains, or 0 if none does. If the cluster is upgraded before the next
 * page, the shard reads the cursor as an ID above all jobs.
 */
function toCursor(remainder: number): number {
  return remainder > 0 ? Number.MAX_SAFE_INTEGER - remainder : 0;
}

/** The inverse of `toCursor`. The first cursor, 0, stands for an unlimited remainder. */
function remainderOf(cursor: number): number {
  return Math.min(Number.MAX_SAFE_INTEGER - cursor, 2 ** 32 - 1);
}

function acceptOnlyOff(setting: string, value: number): number {
  if (value > 0) throw upgradeError(`set \`${setting}\``);
  return 0;
}

function rejectTimedPause(): Promise<never> {
  return Promise.reject(upgradeError('use a timed pause'));
}

function upgradeError(action: string, release = '0.3.0'): ConcordError {
  return new ConcordError('UNKNOWN_COMMAND', `cannot ${action} until all nodes are upgraded to ${release}`);
}
