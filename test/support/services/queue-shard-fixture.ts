/** A shard with the queue `jobs`, and helpers for the commands of producers and workers. */
import { encodeSweepEntry, encodeTimestampEntry } from '../../../node/engine/log-entries.js';
import type { Outcome } from '../../../node/engine/service.js';
import { Tables } from '../../../node/engine/tables/tables.js';
import { NEWEST_ENTRY_VERSION } from '../../../node/raft/entry-batch.js';
import { QUEUE_LIMITS, type QueueLimits } from '../../../node/services/queues/core/limits.js';
import { createShardMachine, ServiceCounts } from '../../../node/state-machine/create-machines.js';
import type { ApplyResult } from '../../../node/state-machine/group-machine.js';
import { decode, encode } from '../../../protocol/encoding/codec.js';
import { type ArgumentOf, OPERATIONS, type OperationName } from '../../../protocol/schema/operations.js';
import { fromPairs, toPairs } from '../../../protocol/schema/primitives/named-values.js';
import { EVENT_ROW } from '../../../protocol/schema/services/queues/queue-events.js';
import { responseOf, TestReplica, VERSION_OF_0_1_0 } from './test-replica.js';

/** Session IDs of one producer and two workers. */
export const PRODUCER = 11;
export const WORKER_A = 12;
export const WORKER_B = 13;

/** The default wall-clock time in the shard's first timestamp entry. */
const START_WALL_TIME = 1_700_000_000_000;

export interface ProduceOptions {
  readonly delay_ms?: number;
  readonly priority?: number;
  readonly dedup?: string;
  readonly expire_ms?: number;
  readonly every_ms?: number;
}

export function createQueueShard(
  limits: Partial<QueueLimits> = {},
  version = NEWEST_ENTRY_VERSION,
  wall = START_WALL_TIME,
) {
  const tables = new Tables();
  const counts = new ServiceCounts();
  const serviceLimits = { queue: { ...QUEUE_LIMITS, ...limits } };
  const replica = new TestReplica(
    createShardMachine('s0', tables, serviceLimits, undefined, undefined, counts),
    version,
  );
  replica.time = 1000;
  if (version > VERSION_OF_0_1_0) replica.apply(encodeTimestampEntry(wall, false));
  const lanes = new Map<number, number>();
  const run = <N extends OperationName>(session: number, operation: N, argument: ArgumentOf<N>, name = 'jobs') => {
    const lane = (lanes.get(session) ?? 0) + 1;
    lanes.set(session, lane);
    return replica.run(session, lane, operation, argument, { name, confirmed: lane - 1 });
  };
  const ask = <N extends OperationName>(session: number, operation: N, argument: ArgumentOf<N>, name = 'jobs') =>
    responseOf(run(session, operation, argument, name).outcome);
  const consumeUnconfirmed = (session: number, count = 1, visibility_ms = 0) =>
    decodeDeliveries(run(session, 'queue.consume', [count, 0, visibility_ms, false]).outcome);
  const confirm = (session: number, ...lanes: number[]) => ask(session, 'lane.confirm', [lanes]);
  return {
    tables,
    replica,
    counts: counts.queues,
    run,
    ask,
    produce: (
      value: unknown,
      { delay_ms = 0, priority = 4, dedup = '', expire_ms = 0, every_ms = 0 }: ProduceOptions = {},
    ) => ask(PRODUCER, 'queue.produce', [[[encode(value), delay_ms, priority, dedup, expire_ms]], every_ms]),
    /**
     * `consumeUnconfirmed` returns `[id, value, delivery, failures]` per message. The session's next command confirms
     * them.
     */
    ...{ consumeUnconfirmed, confirm },
    /** Consumes messages and confirms their delivery, as the client library does. */
    consume: (session: number, count = 1, visibility_ms = 0) => {
      const deliveries = consumeUnconfirmed(session, count, visibility_ms);
      confirm(session);
      return deliveries;
    },
    ack: (session: number, id: number, delivery: number) => ask(session, 'queue.ack', [[[id, delivery]], []]),
    nack: (session: number, id: number, delivery: number, delay_ms: number | null = null, release = false) =>
      ask(session, 'queue.nack', [id, delivery, delay_ms, release]),
    /** Returns the message counts `[ready, delayed, taken, dead]`. */
    states: (name = 'jobs') => {
      const [row] = replica.query('queue.list', [name, '', 1]) as unknown[][];
      return row?.slice(1, 5) ?? [0, 0, 0, 0];
    },
    /** Purges with as many commands as the work budget requires, and returns the number of jobs that each removed. */
    purge(state: ArgumentOf<'queue.clear'>[0] = '', name = 'jobs') {
      const counts: number[] = [];
      for (let cursor = 0; cursor > 0 || counts.length === 0;) {
        const [count, next] = OPERATIONS['queue.clear'].result.check(
          ask(PRODUCER, 'queue.clear', [state, cursor], name),
        );
        counts.push(count);
        cursor = next;
      }
      return counts;
    },
    end: (...sessions: number[]) => replica.apply(encodeSweepEntry(1000, sessions)),
    /** Returns the names of the tables that have rows. */
    tableNames: () => [...new Set([...tables.rows()].map(([key]) => key.toString('utf8', 0, key.indexOf(0))))],
    switchRules: (newVersion?: number) => replica.switchRules(newVersion),
    /** Simulates cluster downtime of `ms`, in which only the wall clock advances. */
    stop: (ms: number) =>
      replica.apply(encodeTimestampEntry(wall + replica.machine.timeline.dateAt(replica.time) - 1000 + ms, false)),
  };
}

/** Reads one page of job events, as `[last event number, missed events, [job ID, event, age in ms, value][]]`. */
export function readEvents(replica: TestReplica, after?: number, name = 'jobs') {
  const page = OPERATIONS['queue.follow'].result.check(replica.query('queue.follow', toPairs({ after }), name));
  const { last = 0, missed = 0, events = [] } = fromPairs(page);
  const rows = events
    .map(EVENT_ROW.toFields)
    .map(({ id, event, age_ms, value }) => [id, event, age_ms, value] as const);
  return [last, missed, rows] as const;
}

export function decodeDeliveries(outcome: Outcome | undefined): unknown {
  const list = responseOf(outcome);
  return Array.isArray(list) ? list.map(([id, body, ...rest]) => [id, decode(body as Buffer), ...rest]) : list;
}

/** Returns `[session, messages]` for each waiting command that an entry has completed. */
export function servedWaiters({ settled }: ApplyResult): unknown[] {
  return settled.map(({ session, outcome }) => [session, decodeDeliveries(outcome)]);
}
