/** What the clients of a bench do: enqueues that are dequeued again in between, or reads over a queue that stays as it is; locks: lock-load.ts. */
import type { Cluster } from '../../protocol/client/types.js';
import { BenchQueues } from './bench-queues.js';
import { LockWorkload } from './lock-load.js';
import type { LoadKind, Workload } from './workload.js';

/** Enqueued before the queues are emptied: half of what one may hold, in number and in bytes. */
const MESSAGES_MAX = 500_000;
const BYTES_MAX = 512 << 20;
/** Messages in the queue while its size is read. */
export const READ_BENCH_QUEUE_LENGTH = 100;

/** What a load is made of. */
export interface LoadParameters {
  /** Bytes of a message. */
  readonly size: number;
  /** Locks shared by all; 0: none is. */
  readonly names: number;
  /** Queues that share the enqueues. */
  readonly queues: number;
}

/** Messages of this size that are enqueued before a queue is emptied. */
export function messagesBeforeDrain(size: number): number {
  return Math.min(MESSAGES_MAX, Math.ceil(BYTES_MAX / Math.max(1, size)));
}

/** The load of a kind, by these clients. */
export function createWorkload(
  kind: LoadKind,
  clients: readonly Cluster[],
  { size, names, queues }: LoadParameters,
): Workload {
  switch (kind) {
    case 'lock':
      return new LockWorkload(clients, names);
    case 'queue':
      return createEnqueueLoad(new BenchQueues(clients, queues, size), size);
    case 'read':
      return createSizeReadLoad(new BenchQueues(clients, 1, size), clients);
  }
}

/** Durable enqueues. */
function createEnqueueLoad(queues: BenchQueues, size: number): Workload {
  return {
    group: queues.group,
    calls_max: messagesBeforeDrain(size),
    createCalls: () => queues.enqueues,
    prepare: () => queues.assertEmpty(),
    recordFailures: (calls) => queues.recordFailures(calls),
    check: () => queues.check(),
    drain: () => queues.drain(),
    cleanUp: () => queues.drain(),
  };
}

/** Linearizable reads of the queue's size. */
function createSizeReadLoad(queues: BenchQueues, clients: readonly Cluster[]): Workload {
  const calls = clients.map((client) => client.queue()).map((queue) => () => queue.size());
  return {
    group: queues.group,
    createCalls: () => calls,
    prepare: () => queues.assertEmpty().then(() => queues.fill(READ_BENCH_QUEUE_LENGTH)),
    check: () => queues.check(),
    cleanUp: () => queues.drain(),
  };
}
