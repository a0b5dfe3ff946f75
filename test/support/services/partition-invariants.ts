/** Compares what a shard reports about each partition with the states of the partition's jobs. */
import type { ResultOf } from '../../../protocol/schema/operations.js';
import { fromPairs } from '../../../protocol/schema/primitives/named-values.js';
import { getOrInsert } from '../../../protocol/util/maps.js';
import type { JobLedger, TrackedJob } from './job-ledger.js';
import type { TestReplica } from './test-replica.js';

/** Records a violation in `ledger` if a partition has wrong counts, or more than `concurrency` jobs in flight. */
export function checkPartitions(replica: TestReplica, ledger: JobLedger, concurrency: number): void {
  const jobsByPartition = new Map<string, TrackedJob[]>();
  for (const job of ledger.unfinished)
    if (job.options.partition !== undefined)
      getOrInsert(jobsByPartition, `${job.queue} ${job.options.partition}`, () => []).push(job);
  for (const jobs of jobsByPartition.values()) {
    const first = jobs[0] as TrackedJob;
    const states = jobs.map((job) => ledger.inspect(job).state);
    const [ready, taken = 0] = ['ready', 'taken'].map((state) => states.filter((other) => other === state).length);
    const fields = replica.query('queue.partition', [[['partition', first.options.partition ?? '']]], first.queue);
    const status = fromPairs(fields as ResultOf<'queue.partition'>);
    if (taken > concurrency) ledger.violate('partition', first, `is in a partition with ${taken} jobs in flight`);
    if (status.ready !== ready || status.taken !== taken)
      ledger.violate('partition', first, `is in a partition that reports ${JSON.stringify(status)}`);
  }
}
