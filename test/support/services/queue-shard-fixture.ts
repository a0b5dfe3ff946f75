/** A shard with the queue `jobs`, and helpers for the commands of producers and workers. */
import { encodeSweepEntry, encodeTickEntry, encodeTimestampEntry } from '../../../node/engine/log-entries.js';
import type { Outcome } from '../../../node/engine/service.js';
import { Tables } from '../../../node/engine/tables/tables.js';
import { QUEUE_LIMITS, type QueueLimits } from '../../../node/services/queues/core/limits.js';
import { createShardMachine, ServiceCounts } from '../../../node/state-machine/create-machines.js';
import type { ApplyResult } from '../../../node/state-machine/group-machine.js';
import { decode, encode } from '../../../protocol/encoding/codec.js';
import type { ArgumentOf, OperationName } from '../../../protocol/schema/operations.js';
import { responseOf, TestReplica } from './test-replica.js';

/** Session IDs of one producer and two workers. */
export const PRODUCER = 11;
export const WORKER_A = 12;
export const WORKER_B = 13;

/** The wall-clock time in the shard's first timestamp entry. */
const START_WALL_TIME = 1_700_000_000_000;

export interface ProduceOptions {
  readonly delay_ms?: number;
  readonly priority?: number;
  readonly dedup?: string;
  readonly expire_ms?: number;
  readonly every_ms?: number;
}

/** If `useOldRules` is true, the shard gets no timestamp entry, as when a member runs an earlier release. */
export function createQueueShard(limits: Partial<QueueLimits> = {}, useOldRules = false) {
  const tables = new Tables();
  const counts = new ServiceCounts();
  const serviceLimits = { queue: { ...QUEUE_LIMITS, ...limits } };
  const replica = new TestReplica(createShardMachine('s0', tables, serviceLimits, undefined, undefined, counts));
  replica.time = 1000;
  if (!useOldRules) replica.apply(encodeTimestampEntry(START_WALL_TIME, false));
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
    end: (...sessions: number[]) => replica.apply(encodeSweepEntry(1000, sessions)),
    /** Returns the names of the tables that have rows. */
    tableNames: () => [...new Set([...tables.rows()].map(([key]) => key.toString('utf8', 0, key.indexOf(0))))],
    switchRules: (version: number) =>
      replica.machine.applyEntry(encodeTickEntry(), { index: ++replica.index, term: 1, time: replica.time, version }),
    /** Simulates cluster downtime of `ms`, in which only the wall clock advances. */
    stop: (ms: number) =>
      replica.apply(
        encodeTimestampEntry(START_WALL_TIME + replica.machine.timeline.dateAt(replica.time) - 1000 + ms, false),
      ),
  };
}

export function decodeDeliveries(outcome: Outcome | undefined): unknown {
  const list = responseOf(outcome);
  return Array.isArray(list) ? list.map(([id, body, ...rest]) => [id, decode(body as Buffer), ...rest]) : list;
}

/** Returns `[session, messages]` for each waiting command that an entry has completed. */
export function servedWaiters({ settled }: ApplyResult): unknown[] {
  return settled.map(({ session, outcome }) => [session, decodeDeliveries(outcome)]);
}
