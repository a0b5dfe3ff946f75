/** A shard whose queue `jobs` has partitions. The body of each job is the name of its partition, or '' for none. */

import { NEWEST_ENTRY_VERSION } from '../../../node/raft/entry-batch.js';
import type { QueueLimits } from '../../../node/services/queues/core/limits.js';
import { ShardQueueService } from '../../../node/services/queues/queues.js';
import { encode } from '../../../protocol/encoding/codec.js';
import type { ResultOf } from '../../../protocol/schema/operations.js';
import { fromPairs } from '../../../protocol/schema/primitives/named-values.js';
import type { JobOptionEntry, JobOptionValues } from '../../../protocol/schema/services/queues/job-options.js';
import type { QueueSettingsChange } from '../../../protocol/schema/services/queues/queue-settings.js';
import { createQueueShard, PRODUCER, WORKER_A } from './queue-shard-fixture.js';

type Delivered = [id: number, partition: string, delivery: number, failures: number];

const JOBS_PER_COMMAND = 1000;

export function createPartitionShard(
  settings: QueueSettingsChange = {},
  limits: Partial<QueueLimits> = {},
  rulesVersion = NEWEST_ENTRY_VERSION,
) {
  const shard = createQueueShard(limits, rulesVersion);
  const { ask, replica } = shard;
  const configure = (change: QueueSettingsChange) =>
    ask(PRODUCER, 'queue.configure', [Object.entries(change)] as never);
  const take = (count = 1, visibility_ms = 0) => shard.consume(WORKER_A, count, visibility_ms) as Delivered[];
  /** Adds one job for each name, and returns the response to the last command. */
  const addEach = (partitions: readonly string[], options: JobOptionValues = {}) => {
    const jobs = partitions.map(
      (partition) =>
        [
          encode(partition),
          Object.entries({ ...options, ...(partition && { partition }) }) as JobOptionEntry[],
        ] as const,
    );
    let response: unknown;
    while (jobs.length > 0) response = ask(PRODUCER, 'queue.add', [jobs.splice(0, JOBS_PER_COMMAND)]);
    return response;
  };
  configure(settings);
  return {
    ...shard,
    ...{ configure, take, addEach },
    lifecycle: (replica.machine.service(ShardQueueService) as ShardQueueService).lifecycle,
    add: (partition: string, count = 1, options: JobOptionValues = {}) =>
      addEach(new Array<string>(count).fill(partition), options),
    /** Completes every job that the limits allow now, and returns their partitions. */
    workAll() {
      const partitions: string[] = [];
      for (let jobs = take(JOBS_PER_COMMAND); jobs.length > 0; jobs = take(JOBS_PER_COMMAND)) {
        ask(WORKER_A, 'queue.ack', [jobs.map(([id, , delivery]) => [id, delivery] as const), []]);
        partitions.push(...jobs.map(([, partition]) => partition));
      }
      return partitions;
    },
    /** Applies the entries that a leader would propose for due timers, and returns their number. */
    runTimers() {
      let entries = 0;
      for (; replica.machine.deadline() <= replica.time; entries++) replica.advance(0);
      return entries;
    },
    status: (partition: string) =>
      fromPairs(replica.query('queue.partition', [[['partition', partition]]], 'jobs') as ResultOf<'queue.partition'>),
    attributes: (id: number) =>
      Object.fromEntries((replica.query('queue.get', [id], 'jobs') as ResultOf<'queue.get'>)?.[8] ?? []),
  };
}
