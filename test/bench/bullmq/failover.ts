/** Measures how long a BullMQ worker runs no new job after the failure of Concord's leader or of Redis's primary. */
import { setTimeout as delay } from 'node:timers/promises';
import { type BackendFactory, type ConnectionOptions, createRedisBackend, Queue, Worker } from 'bullmq';
import { createBullMQBackend } from '../../../protocol/client/adapters/bullmq.js';
import { pollUntil } from '../../../tui/platform/control-flow.js';
import { startTestCluster } from '../../../tui/testing.js';
import { median } from '../../../tui/tools/bench/measurement/results.js';
import { PRIMARY_NAME, SYNC_EVERY_WRITE, startRedis, startSentinels } from '../../support/processes/redis.js';
import { ServerProcesses } from '../../support/processes/server-processes.js';
import { formatMarkdownTable } from '../../support/report.js';
import { reportOutcome, watchForInterruption } from '../comparisons.js';

const QUEUE = 'jobs';
const TRIALS = 3;
const ADD_INTERVAL_MS = 20;
const JOBS_BEFORE_FAILURE = 100;
const WAIT_MAX_MS = 60_000;
const CLOSE_TIMEOUT_MS = 10_000;
const FAILURES = ['kill', 'pause'] as const;
type Failure = (typeof FAILURES)[number];

interface Deployment {
  /** Returns the arguments after the name of a `Queue` or the processor of a `Worker`, with new connections. */
  connect(role: 'producer' | 'worker'): Promise<[{ connection: ConnectionOptions }, BackendFactory]>;
  fail(failure: Failure): Promise<unknown>;
}

/** The functions that stop the running trial's clients and servers, in the order in which these were started. */
const cleanups: (() => unknown)[] = [];

async function cleanUp(): Promise<void> {
  for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
}

async function startConcord(): Promise<Deployment> {
  const cluster = await startTestCluster();
  cleanups.push(() => cluster.close());
  return {
    connect: async () => [{ connection: {} }, createBullMQBackend(await cluster.connect())],
    async fail(failure) {
      const client = await cluster.connect();
      const queue = `{bull}${QUEUE}`;
      await client.queue(queue).counts();
      await cluster[failure](client.leaderOf(client.groupOf(queue)));
    },
  };
}

async function startSentinelDeployment(downAfter_ms?: number, failoverDetector = false): Promise<Deployment> {
  const processes = new ServerProcesses();
  cleanups.push(() => processes.stopAndDeleteData());
  const primary = await startRedis(processes, 'redis', SYNC_EVERY_WRITE, 2);
  const sentinels = await startSentinels(processes, primary, downAfter_ms);
  return {
    // The producer always follows a failover, because otherwise its delay would count as the worker's.
    connect: async (role) => [
      { connection: { sentinels, name: PRIMARY_NAME, failoverDetector: failoverDetector || role === 'producer' } },
      createRedisBackend as BackendFactory,
    ],
    async fail(failure) {
      process.kill(primary.pid, failure === 'kill' ? 'SIGKILL' : 'SIGSTOP');
      // Clients that wait for a paused server cannot close.
      if (failure === 'pause') cleanups.push(() => process.kill(primary.pid, 'SIGKILL'));
    },
  };
}

const SYSTEMS: Readonly<Record<string, () => Promise<Deployment>>> = {
  'Concord, default settings': startConcord,
  'Sentinel, default settings': () => startSentinelDeployment(),
  'Sentinel, `down-after-milliseconds 1000`': () => startSentinelDeployment(1000),
  'Sentinel, `down-after-milliseconds 1000`, ioredis with `failoverDetector`': () =>
    startSentinelDeployment(1000, true),
};

/** Returns the time in ms until the worker runs a job that was added after the failure, or Infinity. */
async function runTrial({ connect, fail }: Deployment, failure: Failure): Promise<number> {
  const ignore = () => {};
  let failedAt = Number.POSITIVE_INFINITY;
  let recoveredAt = Number.POSITIVE_INFINITY;
  let handled = 0;
  const queue = new Queue(QUEUE, ...(await connect('producer'))).on('error', ignore);
  const worker = new Worker(
    QUEUE,
    async ({ data: addedAt }: { data: number }) => {
      handled++;
      if (addedAt > failedAt) recoveredAt = Math.min(recoveredAt, performance.now());
    },
    ...(await connect('worker')),
  ).on('error', ignore);
  const producer = setInterval(() => queue.add('job', performance.now()).catch(ignore), ADD_INTERVAL_MS);
  cleanups.push(() => {
    clearInterval(producer);
    // Closing waits for the server, which may never respond.
    return Promise.race([Promise.allSettled([worker.close(true), queue.disconnect()]), delay(CLOSE_TIMEOUT_MS)]);
  });
  if (!(await pollUntil(() => handled >= JOBS_BEFORE_FAILURE, WAIT_MAX_MS, ADD_INTERVAL_MS)))
    throw new Error(`the worker ran only ${handled} jobs before the failure`);
  await fail(failure);
  failedAt = performance.now();
  await pollUntil(() => Number.isFinite(recoveredAt), WAIT_MAX_MS, ADD_INTERVAL_MS);
  return recoveredAt - failedAt;
}

async function measure(): Promise<string[]> {
  const format = (ms: number) => (Number.isFinite(ms) ? (ms / 1000).toFixed(1) : `over ${WAIT_MAX_MS / 1000}`);
  const rows: string[][] = [];
  for (const [title, start] of Object.entries(SYSTEMS)) {
    if (!title.includes(process.argv[2] ?? '')) continue;
    const row = [title];
    for (const failure of FAILURES) {
      const times: number[] = [];
      while (times.length < TRIALS) {
        times.push(await runTrial(await start(), failure));
        console.error(`${title}, ${failure}: ${format(times.at(-1) as number)} s`);
        await cleanUp();
      }
      row.push(format(median(times)));
    }
    rows.push(row);
  }
  return [formatMarkdownTable(['Seconds until the worker runs a new job', 'Killed', 'Paused'], rows)];
}

const outcome = await Promise.race([watchForInterruption().promise, measure()]).catch((error: Error) => error);
await cleanUp();
// Exits explicitly, because BullMQ's connections keep reconnecting.
process.exit(reportOutcome(`Medians of ${TRIALS} trials.`, outcome));
