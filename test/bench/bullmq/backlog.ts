/** Measures the memory of one Redis server and of one Concord node while a BullMQ backlog grows. Needs Linux. */
import { randomBytes } from 'node:crypto';
import { type BackendFactory, type ConnectionOptions, createRedisBackend, Queue } from 'bullmq';
import { createBullMQBackend } from '../../../protocol/client/adapters/bullmq.js';
import { readRssAnon } from '../../../tui/tools/bench/measurement/proc.js';
import { formatCount, formatMib, MIB } from '../../soak/measurements.js';
import { TestCluster } from '../../support/processes/cluster.js';
import { startRedis } from '../../support/processes/redis.js';
import { ServerProcesses } from '../../support/processes/server-processes.js';
import { formatMarkdownTable } from '../../support/report.js';
import { reportOutcome, watchForInterruption } from '../comparisons.js';

const QUEUE = 'backlog';
const JOB_BYTES = 10_000;
const BACKLOGS = [50_000, 100_000];
const BATCH_JOBS = 100;
const SAMPLE_INTERVAL_MS = 25;

/** Stops the running server, and deletes its data. */
let stopServer: () => unknown = () => {};

/** Returns the peak of the server's RssAnon until each size of the backlog. */
async function fill(pid: number, connection: ConnectionOptions, backend: BackendFactory): Promise<string[]> {
  const queue = new Queue(QUEUE, { connection }, backend);
  const data = randomBytes(JOB_BYTES).toString('base64').slice(0, JOB_BYTES);
  const batch = Array.from({ length: BATCH_JOBS }, () => ({ name: 'job', data }));
  let peak = 0;
  const sampler = setInterval(() => {
    peak = Math.max(peak, readRssAnon(pid) ?? 0);
  }, SAMPLE_INTERVAL_MS);
  const peaks: string[] = [];
  let added = 0;
  for (const backlog of BACKLOGS) {
    for (; added < backlog; added += BATCH_JOBS) await queue.addBulk(batch);
    peaks.push(formatMib(peak));
  }
  clearInterval(sampler);
  await queue.close();
  return peaks;
}

async function fillRedis(): Promise<string[]> {
  const processes = new ServerProcesses();
  stopServer = () => processes.stopAndDeleteData();
  const { pid, address } = await startRedis(processes, 'redis', ['--appendonly', 'no']);
  return await fill(pid, address, createRedisBackend as BackendFactory);
}

async function fillConcord(): Promise<string[]> {
  const cluster = await TestCluster.make({
    nodes: 1,
    shards: null,
    flags: ['--segment-bytes', `${16 * MIB}`],
  });
  stopServer = () => cluster[Symbol.asyncDispose]();
  await cluster.start();
  const client = await cluster.client({ timeout_ms: 120_000 });
  await client.queue(`{bull}${QUEUE}`).settings({ max_bytes: 2 ** 33 });
  const [node] = cluster.nodes.values();
  return await fill(node?.pid ?? 0, {}, createBullMQBackend(client));
}

const SYSTEMS: Readonly<Record<string, () => Promise<string[]>>> = {
  Redis: fillRedis,
  Concord: fillConcord,
};

async function measure(): Promise<string[]> {
  const rows: string[][] = [];
  for (const [title, fillSystem] of Object.entries(SYSTEMS)) {
    console.error(`Measuring: ${title}`);
    rows.push([title, ...(await fillSystem())]);
    await stopServer();
  }
  return [formatMarkdownTable(['Peak memory', ...BACKLOGS.map((jobs) => `${formatCount(jobs)} jobs`)], rows)];
}

const outcome = await Promise.race([watchForInterruption().promise, measure()]).catch((error: Error) => error);
await stopServer();
process.exit(reportOutcome(`One run with jobs of ${formatCount(JOB_BYTES)} bytes.`, outcome));
