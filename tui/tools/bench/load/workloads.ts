/** Creates the workloads of `bench queue`, `bench read` and `bench lock`. */
import type { Cluster } from '../../../../protocol/client/types.js';
import type { LoadKind, Workload } from '../measurement/workload.js';
import { BenchQueues } from './bench-queues.js';
import { LockWorkload } from './lock-load.js';

/** The benchmark drains its queues when they reach half of a queue's capacity, in messages or in bytes. */
const QUEUED_MESSAGES_MAX = 500_000;
const QUEUED_BYTES_MAX = 512 << 20;
export const READ_BENCH_QUEUE_LENGTH = 100;

export interface LoadParameters {
  readonly size: number;
  /** Number of locks that the clients compete for; 0 for no contention. */
  readonly names: number;
  readonly queues: number;
}

function messagesBeforeDrain(size: number): number {
  return Math.min(QUEUED_MESSAGES_MAX, Math.ceil(QUEUED_BYTES_MAX / Math.max(1, size)));
}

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

function createEnqueueLoad(queues: BenchQueues, size: number): Workload {
  return {
    group: queues.group,
    calls_max: messagesBeforeDrain(size),
    createCalls: () => queues.enqueueCalls,
    prepare: () => queues.assertEmpty(),
    recordFailures: (calls) => queues.recordFailures(calls),
    checkNoDataLoss: () => queues.check(),
    drain: () => queues.drain(),
    cleanUp: () => queues.drain(),
  };
}

function createSizeReadLoad(queues: BenchQueues, clients: readonly Cluster[]): Workload {
  const calls = clients.map((client) => client.queue()).map((queue) => () => queue.size());
  return {
    group: queues.group,
    createCalls: () => calls,
    prepare: () => queues.assertEmpty().then(() => queues.fill(READ_BENCH_QUEUE_LENGTH)),
    checkNoDataLoss: () => queues.check(),
    cleanUp: () => queues.drain(),
  };
}
