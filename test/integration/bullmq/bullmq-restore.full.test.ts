/** Tests running BullMQ applications whose cluster is restored from a backup, or refuses their secret. */
import { join } from 'node:path';
import * as library from 'bullmq';
import { expect } from 'chai';
import { createBullMQBackend } from '../../../protocol/client/adapters/bullmq.js';
import { errorOf, HOUR_MS, ScenarioApp } from '../../support/client/bullmq/scenario.js';
import { captureWarnings } from '../../support/client/warnings.js';
import { CertifiedCluster } from '../../support/processes/certified-cluster.js';
import { TestCluster } from '../../support/processes/cluster.js';
import { ChildProgram } from '../../support/processes/program.js';
import { CLI_PROGRAM } from '../../support/processes/programs.js';
import { until } from '../../support/until.js';

/** No call ends by its timeout during a test. */
const PATIENT = { timeout_ms: HOUR_MS };

const createApp = (factory: library.BackendFactory, name?: string) =>
  new ScenarioApp({ library, factory, connection: {} }, name);

/** Starts an idle worker, and a wait for a job that does not end. */
async function startWaiting(app: ScenarioApp) {
  const { events } = await app.listen([]);
  const worker = app.worker(async () => {});
  const job = await app.add('later', { delay: HOUR_MS });
  return { app, worker, job, events, outcome: errorOf(job.waitUntilFinished(events)) };
}

async function expectRefusal(waiting: Awaited<ReturnType<typeof startWaiting>>, reason: string): Promise<void> {
  const { app, worker, job, events, outcome } = waiting;
  expect(await outcome).to.include(reason);
  for (const call of [app.add('a'), app.queue.count(), worker.waitUntilReady(), job.waitUntilFinished(events)].map(
    errorOf,
  ))
    expect(await call).to.include(reason);
  expect((await new Promise<Error>((resolve) => worker.once('error', resolve))).message).to.include(reason);
}

describe('a BullMQ application whose cluster is restored', function () {
  this.timeout(120_000);
  let cluster: TestCluster;
  let app: ScenarioApp;
  let other: ScenarioApp;
  let borrowing: Awaited<ReturnType<typeof startWaiting>>;
  let events: ReturnType<ScenarioApp['queueEvents']>;
  let warnings: string[];
  let workerId: string;
  let outcomes: Record<'kept' | 'lost' | 'added', Promise<unknown>>;
  /** Each ends one run of a job, with that result. */
  const runs: ((result: string) => void)[] = [];

  before(async () => {
    cluster = await TestCluster.make({ nodes: 1, shards: 1 });
    await cluster.start('n1');
    const createOwningApp = (name?: string) =>
      createApp(createBullMQBackend({ nodes: cluster.addresses, ...PATIENT }), name);
    app = createOwningApp();
    other = createOwningApp(app.name);
    borrowing = await startWaiting(createApp(createBullMQBackend(await cluster.client(), PATIENT)));
    ({ events } = await app.listen([]));
    // The job waits in the backup, so its next delivery has the same number in both clusters.
    const kept = await app.add('kept');
    const backup = join(cluster.directory, 'backup');
    const flags = ['--connect', cluster.addresses.join(), '--timeout', '30s'];
    expect(await new ChildProgram(CLI_PROGRAM, ...flags, 'backup', backup).ended).to.equal(0);
    const lost = await app.add('lost', { delay: HOUR_MS });
    const hold = () => new Promise((resolve) => runs.push(resolve));
    const first = app.worker(({ name }) => (name === 'kept' ? hold() : Promise.resolve(name)), {
      lockDuration: HOUR_MS,
    });
    workerId = first.id;
    await until('the job runs', () => runs.length === 1);
    other.worker(hold, { lockDuration: HOUR_MS, runRetryDelay: 100 });
    const waits = { kept: kept.waitUntilFinished(events), lost: errorOf(lost.waitUntilFinished(events)) };
    await until('both workers are listed', async () => (await app.queue.getWorkersCount()) === 2);
    warnings = await captureWarnings(async () => {
      await cluster.kill('n1');
      await cluster.node('n1').start({ data: join(cluster.directory, 'restored'), flags: ['--from', backup] });
      outcomes = { ...waits, added: errorOf(app.add('added', { delay: HOUR_MS })) };
      await until('the other worker runs the job again', () => runs.length === 2);
      await outcomes.added;
    });
  });

  after(async () => {
    await Promise.all([app?.close(), other?.close(), borrowing?.app.close()]);
    await cluster?.[Symbol.asyncDispose]();
  });

  it('warns once per backend that it uses the new cluster', () => {
    expect(warnings.map((text) => text.includes('now uses the new cluster'))).to.eql([true, true]);
  });

  it('completes a call that was made before the backend noticed the restore', async () => {
    expect(await outcomes.added).to.equal('no error');
  });

  it('rejects waitUntilFinished() for a job that is not in the backup', async () => {
    expect(await outcomes.lost).to.include('Missing key for job');
  });

  it('does not finish a job with a lock of the old cluster, and resolves its wait with the new result', async () => {
    runs[0]?.('old');
    const isRefused = () =>
      app.errors.some((text) => text.includes('lock for job kept') || text.includes('Lock mismatch'));
    await until('the old run has ended', async () => isRefused() || (await app.queue.getJobState('kept')) !== 'active');
    runs[1]?.('new');
    expect(await outcomes.kept).to.equal('new');
  });

  it("publishes its workers' ids again, which makes their tokens valid in other processes", async () => {
    const cache = (await cluster.client()).cache();
    await until('the id is published', async () => (await cache.get(`{bull}${app.name}:worker:${workerId}`)) === true);
  });

  it('lists its workers again, and runs new jobs', async () => {
    await until('both workers are listed', async () => (await app.queue.getWorkersCount()) === 2);
    await other.close();
    expect(await (await app.add('next')).waitUntilFinished(events)).to.equal('next');
  });

  it("fails each call and wait with the remedy if the client is the application's", async () => {
    await expectRefusal(borrowing, 'restart the application');
  });
});

describe('a BullMQ application whose secret is revoked', function () {
  this.timeout(120_000);

  it('fails each call and wait with the reason', async () => {
    await using certified = await CertifiedCluster.make({ nodes: 1 });
    const secret = await certified.createUser('app', 'write all');
    const app = createApp(createBullMQBackend({ nodes: certified.cluster.addresses, secret, ...PATIENT }));
    try {
      const waiting = await startWaiting(app);
      await waiting.worker.waitUntilReady();
      await certified.createUser('app', 'write all');
      await expectRefusal(waiting, 'its user was removed or its secret has changed');
    } finally {
      await app.close();
    }
  });
});
