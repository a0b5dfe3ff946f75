/**
 * `npm run bench:bulk`: runs each bulk operation on three nodes that have just restarted, so that all rows come from the
 * state store. Reports the slowest log entry of any node, and the elections. The argument is the number of jobs.
 */
import { randomUUID } from 'node:crypto';
import { cpSync, readFileSync, rmSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import type { Cluster } from '../../protocol/client/index.js';
import { encode } from '../../protocol/encoding/codec.js';
import type { NodeState } from '../../protocol/schema/node-state.js';
import type { ArgumentOf, ResultOf } from '../../protocol/schema/operations.js';
import { toPairs } from '../../protocol/schema/primitives/named-values.js';
import type { JobOptionEntry, JobOptionValues } from '../../protocol/schema/services/job-options.js';
import { TestCluster } from '../support/processes/cluster.js';

const JOBS = Number(process.argv[2] ?? 100_000);
const BATCH = 500;
const QUEUE = 'jobs';
const BODY = encode('x'.repeat(200));
const STACK = `Error: refused\n${'    at send (/app/mail/transport.js:120:11)\n'.repeat(20)}`;
const TIMED_NODE = fileURLToPath(new URL('timed-node.js', import.meta.url));
/** After a restart, the nodes balance their leaderships, which must not count as elections. */
const SETTLE_MS = 5000;

await using cluster = await TestCluster.make({ flags: ['--segment-bytes', `${16 << 20}`] });
const nodes = [...cluster.nodes.values()];
await cluster.start();
let client = await cluster.client();
const queue = () => client.queue(QUEUE);

async function addJobs(optionsOf: (position: number) => JobOptionValues = () => ({})): Promise<void> {
  const createJob = (_: unknown, i: number) =>
    [BODY, toPairs<JobOptionEntry>({ key: randomUUID(), ...optionsOf(i) })] as const;
  for (let added = 0; added < JOBS; added += BATCH)
    await client.command('queue.add', [Array.from({ length: BATCH }, createJob)], { queue: QUEUE });
}

async function takeJobs(worker: Cluster, settle: (receipts: [number, number][]) => unknown = () => {}): Promise<void> {
  for (let taken = 0; taken < JOBS; ) {
    const { value } = await worker.command('queue.consume', [BATCH, 1000, 3_600_000, false], { queue: QUEUE });
    const jobs = value as ResultOf<'queue.consume'>;
    await settle(jobs.map(([id, , delivery]) => [id, delivery]));
    taken += jobs.length;
  }
}

function failJob([id, delivery]: [number, number]): Promise<unknown> {
  const update = { id, delivery, log: ['connecting', 'sending'], reject: ['refused', STACK] as const };
  return client.command('queue.update', toPairs<ArgumentOf<'queue.update'>[number]>(update), { queue: QUEUE });
}

/** `prepare` receives the data directory of each stopped node. */
async function restart(prepare: (data: string) => void = () => {}): Promise<void> {
  await client.close();
  await Promise.all(nodes.map((node) => node.stop()));
  for (const { plan } of nodes) prepare(plan.data);
  await Promise.all(nodes.map((node) => node.start({ main: TIMED_NODE })));
  client = await cluster.client();
  await queue().counts();
  await sleep(SETTLE_MS);
}

function restoreFailedJobs(data: string): void {
  rmSync(data, { recursive: true });
  cpSync(`${data}.failed`, data, { recursive: true });
}

async function sumTerms(): Promise<number> {
  const { groups } = (await client.admin('status', {}, { node: 'n1' })).value as NodeState;
  return Object.values(groups).reduce((sum, { term }) => sum + term, 0);
}

/** Prints one row. The operation has ended when no job is in the state `emptied`. */
async function measure(title: string, emptied: 'ready' | 'taken' | 'dead' | 'completed', run: () => Promise<unknown>) {
  const count = async () => (await queue().counts())[emptied];
  const [jobs, terms, start] = [await count(), await sumTerms(), Date.now()];
  await run();
  while (await count()) await sleep(100);
  const seconds = (Date.now() - start) / 1000;
  const times = nodes
    .flatMap(({ plan }) => readFileSync(`${plan.data}.entries`, 'utf8').split('\n').slice(0, -1))
    .map((line): [at: number, ms: number] => JSON.parse(line))
    .flatMap(([at, ms]) => (at >= start ? ms : []))
    .sort((a, b) => b - a);
  const figures = [seconds, times[times.length >> 1], times[0]].map((value) => value?.toFixed(1));
  console.log(`| ${title} | ${jobs} | ${figures.join(' | ')} | ${(await sumTerms()) - terms} |`);
}

console.log('| Operation | Jobs | Duration, s | Median entry, ms | Slowest entry, ms | Elections |');
console.log('|---|---|---|---|---|---|');
await queue().settings({ keep_completed: JOBS, quarantine: false });
await addJobs();
await takeJobs(client, (receipts) => Promise.all(receipts.map(failJob)));
await restart((data) => cpSync(data, `${data}.failed`, { recursive: true }));
await measure('Delete the queue', 'dead', () => queue().delete());
await restart(restoreFailedJobs);
await measure('Purge by age', 'dead', () => queue().purge({ state: 'dead', older_than_ms: 1 }));
await restart(restoreFailedJobs);
await measure('Lower the retention', 'dead', () => queue().settings({ keep_dead_ms: 1 }));
await restart(restoreFailedJobs);
await measure('Redrive', 'dead', () => queue().redrive());

await restart();
const worker = await cluster.client();
await takeJobs(worker);
await measure("End a worker's session", 'taken', () => worker.close());

await takeJobs(client, (receipts) => client.command('queue.ack', [receipts, []], { queue: QUEUE }));
await restart();
await measure('Purge completed jobs', 'completed', () => queue().purge({ state: 'completed' }));

await addJobs((position) => (position === 0 ? {} : { parent: [0, 'fail'] }));
await restart();
await measure(`Purge flows of ${BATCH} jobs`, 'ready', () => queue().purge());
