/** Soak test `full-disk`: BullMQ producers fill small disks, and workers with default options then drain the queue. */
import { statfsSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Job, Queue, Worker } from 'bullmq';
import { createBullMQBackend } from '../../protocol/client/adapters/bullmq.js';
import type { Cluster } from '../../protocol/client/index.js';
import type { ConcordError } from '../../protocol/errors.js';
import { TestCluster } from '../support/processes/cluster.js';
import { SmallDisk } from '../support/processes/small-disk.js';
import { formatCount, formatMib } from './measurements.js';
import { type ConfigOf, type CriterionResult, integer, mebibytes } from './scenario.js';

export const FULL_DISK_OPTIONS = {
  nodes: integer(3, 'number of nodes'),
  disk: mebibytes(64, 'size of the disk of each node'),
  bytes: integer(2000, 'size of the data of a job'),
  result: integer(4, 'size of the result of a job'),
};
type FullDiskConfig = ConfigOf<typeof FULL_DISK_OPTIONS>;

const BULK_BYTES = 200_000;
const BULK_JOBS_MAX = 500;
const CONCURRENCY = 80;
const JOBS_PER_FAILURE = 10;
const POLL_MS = 500;
const POLLS_PER_REPORT = 20;
/** A phase is abandoned after this many polls without progress. */
const IDLE_POLLS_MAX = 120;
const OPTIONS = { connection: {} };

export async function runFullDisk(config: FullDiskConfig, report: (line: string) => void): Promise<CriterionResult[]> {
  const disks = await Promise.all(Array.from({ length: config.nodes }, () => SmallDisk.mount(config.disk)));
  try {
    await using cluster = await TestCluster.make({ nodes: config.nodes, shards: 2, election_ms: null, name: 'soak' });
    await Promise.all([...cluster.nodes.values()].map((node, i) => node.start({ data: `${disks[i]?.path}/data` })));
    const freeSpace = () =>
      disks.map(({ path }) => statfsSync(path)).map(({ bavail, bsize }) => formatMib(bavail * bsize));
    const lock = await (await cluster.client({ clientId: 'holder' })).lock('deploy').acquire();
    const results = await fillAndDrain(await cluster.client(), config, (line) =>
      report(`${line}; free: ${freeSpace().join(', ')}`),
    );
    const isHeld = !lock.signal.aborted;
    if (isHeld) await lock.release();
    return [...results, { criterion: 'a lock is held throughout', observed: isHeld ? 'held' : 'lost', passed: isHeld }];
  } finally {
    for (const disk of disks) disk.remove();
  }
}

async function fillAndDrain(
  client: Cluster,
  config: FullDiskConfig,
  report: (line: string) => void,
): Promise<CriterionResult[]> {
  const backend = createBullMQBackend(client);
  const queue = new Queue('mail', OPTIONS, backend);
  await queue.upsertJobScheduler('hourly', { every: 3_600_000 });
  const acknowledged = 1 + (await fill(queue, config.bytes));
  // A refused `addBulk` can have added some of its jobs.
  const total = Math.max(acknowledged, await queue.count());
  report(`${formatCount(total)} jobs fill the disks`);

  const finishedIds = new Set<string | undefined>();
  const errors: string[] = [];
  let [runs, failures] = [0, 0];
  const handle = async (job: Job) => {
    const mustFail = ++runs % JOBS_PER_FAILURE === 0;
    await Promise.all([job.log(`sending mail ${job.id}`), job.updateProgress(50)]);
    if (!mustFail) return 'r'.repeat(config.result);
    failures++;
    throw new Error('the mailbox does not exist');
  };
  const worker = new Worker('mail', handle, { ...OPTIONS, concurrency: CONCURRENCY }, backend);
  const onFinished = (job: Job | undefined) => finishedIds.add(job?.id);
  worker.on('completed', onFinished).on('failed', onFinished);
  worker.on('error', ({ message }) => errors.push(message));
  for (let polls = 1, idlePolls = 0; finishedIds.size < total && idlePolls < IDLE_POLLS_MAX; polls++) {
    const before = finishedIds.size;
    await sleep(POLL_MS);
    idlePolls = finishedIds.size > before ? 0 : idlePolls + 1;
    if (polls % POLLS_PER_REPORT === 0)
      report(`${formatCount(finishedIds.size)} finished, ${formatCount(await queue.getCompletedCount())} retained`);
  }
  await worker.close(true);
  const { completed = 0, failed = 0, delayed = 0 } = await queue.getJobCounts();
  report(`${formatCount(completed)} completed and ${formatCount(failed)} failed jobs are retained`);

  await client.queue('{bull}mail').purge({ state: 'completed', timeout_ms: IDLE_POLLS_MAX * POLL_MS });
  report('purged the completed jobs');
  await queue.clean(0, 0, 'failed');
  let isWritable = false;
  for (let polls = 0; !isWritable && polls < IDLE_POLLS_MAX; polls++)
    isWritable = (await addBulk(queue, config.bytes)) > 0;
  await queue.close();
  return [
    {
      criterion: 'every job runs once and finishes',
      observed: `${formatCount(finishedIds.size)} of ${formatCount(total)} in ${formatCount(runs)} runs`,
      passed: finishedIds.size === total && runs === total,
    },
    { criterion: 'every failed job is kept', observed: `${failed} of ${failures}`, passed: failed === failures },
    { criterion: 'some completed jobs are kept', observed: formatCount(completed), passed: completed > 0 },
    { criterion: 'the scheduler has its next job', observed: `${delayed} delayed`, passed: delayed === 1 },
    { criterion: 'the worker reports no error', observed: errors[0] ?? 'none', passed: errors.length === 0 },
    {
      criterion: 'removing the finished jobs restores writes',
      observed: isWritable ? 'accepted' : 'refused',
      passed: isWritable,
    },
  ];
}

/** Returns the number of accepted jobs. A first refusal can be temporary. */
async function fill(queue: Pick<Queue, 'addBulk'>, bytes: number): Promise<number> {
  let total = 0;
  for (let refusals = 0; refusals < 3;) {
    const count = await addBulk(queue, bytes);
    total += count;
    if (count === 0) refusals++;
  }
  return total;
}

/** Returns the number of added jobs, or waits briefly and returns 0 if the disks are full. */
async function addBulk(queue: Pick<Queue, 'addBulk'>, bytes: number): Promise<number> {
  const length = Math.min(BULK_JOBS_MAX, Math.ceil(BULK_BYTES / bytes));
  try {
    return (await queue.addBulk(Array.from({ length }, () => ({ name: 'send', data: 'x'.repeat(bytes) })))).length;
  } catch (error) {
    if ((error as ConcordError).code !== 'NO_SPACE') throw error;
    return await sleep(POLL_MS, 0);
  }
}
