/** The loads whose result is a number of jobs per second. */
import { randomBytes } from 'node:crypto';
import { setImmediate as nextCallback } from 'node:timers/promises';
import { withTimeout } from '../../../tui/platform/control-flow.js';
import type { BenchJob, ResultMode, WorkerSettings } from './job-system.js';
import { JOB, JOB_RESULT, type Load, type LoadRun } from './load.js';

const CONCURRENT_REQUESTS = 64;
const PRIORITY = 5;
const FLOW_CHILDREN = [JOB, JOB, JOB];
const BACKLOG_BATCH_SIZE = 1000;
const LARGE_JOB_BYTES = 5_000_000;

export interface ThroughputLoad extends Load<number> {
  /** True if the load handles one job at a time, on BullMQ at least. */
  readonly isSequential?: true;
}

export const THROUGHPUT_LOADS: readonly ThroughputLoad[] = [
  { title: 'Add, one at a time', isSequential: true, measure: addSequentially },
  { title: 'Add, 64 concurrent requests', measure: (run) => addConcurrently(run, 1) },
  { title: 'Add with ID and priority, 64 concurrent requests', measure: addWithOptions },
  { title: 'Add to 16 queues, 64 concurrent requests', measure: (run) => addConcurrently(run, 16) },
  { title: 'Add flows of 4 jobs, 64 concurrent requests', measure: addFlows },
  { title: 'Work, concurrency 1', isSequential: true, measure: (run) => drainBacklog(run, 2000, { concurrency: 1 }) },
  {
    title: 'Work, concurrency 1 with prefetch',
    isSequential: true,
    measure: (run) => drainBacklog(run, 5000, { concurrency: 1, prefetch: 64 }),
  },
  { title: 'Work, concurrency 10', measure: (run) => drainBacklog(run, 5000, { concurrency: 10 }) },
  { title: 'Work, concurrency 64', measure: (run) => drainBacklog(run, 10_000, { concurrency: 64 }) },
  {
    title: 'Work, concurrency 64, results kept',
    measure: (run) => drainBacklog(run, 10_000, { concurrency: 64 }, 'kept'),
  },
  { title: 'Add and wait for the result, one at a time', isSequential: true, measure: (run) => addAndWait(run, 1) },
  {
    title: 'Add and wait for the result, 64 at a time',
    // Some calls of `waitUntilFinished()` time out on that backend.
    excludes: 'bullmq-postgres',
    measure: (run) => addAndWait(run, CONCURRENT_REQUESTS),
  },
  { title: 'Jobs of 5 MB: add and work, one at a time', measure: (run) => passLargeJobs(run, 1) },
  { title: 'Jobs of 5 MB: add and work, 4 at a time', measure: (run) => passLargeJobs(run, 4) },
];

async function addSequentially(run: LoadRun): Promise<number> {
  const queue = await run.openQueue('dropped');
  return await repeatCalls(run, [() => queue.add(JOB)]);
}

async function addConcurrently(run: LoadRun, queueCount: number): Promise<number> {
  const queues = await Promise.all(Array.from({ length: queueCount }, () => run.openQueue('dropped')));
  const requests = queues.flatMap((queue) => createRequests(CONCURRENT_REQUESTS / queueCount, () => queue.add(JOB)));
  return await repeatCalls(run, requests);
}

async function addWithOptions(run: LoadRun): Promise<number> {
  const queue = await run.openQueue('dropped');
  let nextId = 0;
  const add = () => queue.addWithOptions(JOB, `order-${nextId++}`, PRIORITY);
  return await repeatCalls(run, createRequests(CONCURRENT_REQUESTS, add));
}

async function addFlows(run: LoadRun): Promise<number> {
  const queue = await run.openQueue('dropped');
  const add = () => queue.addFlow(JOB, FLOW_CHILDREN);
  // The first flow is not measured, because it opens a connection.
  await add();
  return (1 + FLOW_CHILDREN.length) * (await repeatCalls(run, createRequests(CONCURRENT_REQUESTS, add)));
}

async function addAndWait(run: LoadRun, requestCount: number): Promise<number> {
  const queue = await run.openQueue('awaited');
  queue.startWorker(() => JOB_RESULT, { concurrency: CONCURRENT_REQUESTS });
  // The first job is not measured, because it waits for the worker to start.
  await queue.addAndWait(JOB);
  return await repeatCalls(
    run,
    createRequests(requestCount, () => queue.addAndWait(JOB)),
  );
}

/** Each request adds its next job once the worker has received one, which bounds the memory of the servers. */
async function passLargeJobs(run: LoadRun, requestCount: number): Promise<number> {
  const queue = await run.openQueue('dropped');
  // The text is random, because some systems compress what they store.
  const job = { text: randomBytes((LARGE_JOB_BYTES * 3) / 4).toString('base64') };
  const waiters: (() => void)[] = [];
  const handle = () => {
    waiters.shift()?.();
    return JOB_RESULT;
  };
  queue.startWorker(handle, { concurrency: requestCount });
  const pass = (body: BenchJob) =>
    Promise.all([new Promise<void>((resolve) => waiters.push(resolve)), queue.add(body)]);
  // The first job is not measured, because it waits for the worker to start.
  await pass(JOB);
  return await repeatCalls(
    run,
    createRequests(requestCount, () => pass(job)),
  );
}

/**
 * Fills a queue with `backlogPerSecond` jobs for each second of the run. Then measures one worker from its first job
 * until the queue is empty or the time is over.
 */
async function drainBacklog(
  run: LoadRun,
  backlogPerSecond: number,
  settings: WorkerSettings,
  results: ResultMode = 'dropped',
): Promise<number> {
  const queue = await run.openQueue(results);
  const backlog = Math.ceil((backlogPerSecond * run.duration_ms) / 1000);
  for (let left = backlog; left > 0; left -= BACKLOG_BATCH_SIZE)
    await queue.addMany(Array.from({ length: Math.min(left, BACKLOG_BATCH_SIZE) }, () => JOB));

  const started = Promise.withResolvers<number>();
  const drained = Promise.withResolvers<void>();
  let handled = 0;
  queue.startWorker(() => {
    if (++handled === 1) started.resolve(performance.now());
    if (handled === backlog) drained.resolve();
    return JOB_RESULT;
  }, settings);
  const startedAt = await started.promise;
  await withTimeout(drained.promise, run.duration_ms, () => {});
  return perSecondSince(startedAt, handled);
}

/** Each request starts its call in an event-loop callback of its own, as the requests of an HTTP server do. */
function createRequests(count: number, call: () => Promise<unknown>): (() => Promise<unknown>)[] {
  return Array.from({ length: count }, () => () => nextCallback().then(call));
}

/** Repeats each call in a loop of its own until the time is over. Returns the completed calls per second. */
async function repeatCalls({ duration_ms }: LoadRun, calls: readonly (() => Promise<unknown>)[]): Promise<number> {
  const startedAt = performance.now();
  let completed = 0;
  const repeat = async (call: () => Promise<unknown>) => {
    do {
      await call();
      completed++;
    } while (performance.now() - startedAt < duration_ms);
  };
  await Promise.all(calls.map(repeat));
  return perSecondSince(startedAt, completed);
}

function perSecondSince(startedAt: number, count: number): number {
  return (count * 1000) / (performance.now() - startedAt);
}
