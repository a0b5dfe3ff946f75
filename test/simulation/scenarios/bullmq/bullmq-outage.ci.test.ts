/** Tests the calls of a BullMQ worker during outages that last longer than the default timeout. */
import type { IQueueBackend, JobJson, MinimalJob, WorkerOptions } from 'bullmq';
import { expect } from 'chai';
import { WORKER_CALLS_MAX } from '../../../../protocol/client/adapters/bullmq/connection.js';
import type { BullMQBackendOptions } from '../../../../protocol/client/adapters/bullmq/factory.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import { stub } from '../../../support/stub.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { loadBackend } from '../../workloads/features/bullmq-backend-loader.js';
import type { FeatureContext } from '../../workloads/features/context.js';
import { startCluster } from '../scenario-helpers.js';

const OUTAGE_MS = 70_000;
const LOCK_MS = 600_000;
const TOKEN = `${'0'.repeat(36)}:1`;
const JOB = stub<MinimalJob>({ id: 'a', parentKey: undefined });

describe('a BullMQ worker in an outage', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let queue: IQueueBackend;
  let worker: IQueueBackend;
  let errors: string[];

  /** Leaves the worker with the active job `a`. */
  async function startJob(options: BullMQBackendOptions = {}, ttl_ms = 10_000): Promise<void> {
    cluster = await startCluster();
    client = await cluster.result(cluster.client('a', { ttl_ms }));
    const factory = loadBackend(stub<FeatureContext>({ cluster }), client, options);
    const settings: WorkerOptions = { connection: {}, lockDuration: LOCK_MS, metrics: { maxDataPoints: 10 } };
    queue = factory('videos', settings);
    worker = factory('videos', settings, { withBlockingConnection: true });
    errors = [];
    worker.on('error', ({ message }: Error) => errors.push(message));
    await cluster.result(queue.addJob({ name: 'job', data: '{}', opts: {}, timestamp: 0 } as JobJson, 'a'));
    await cluster.result(worker.moveToActive(TOKEN));
    await cluster.advance(100);
  }

  function cutOffClient(): void {
    for (const node of cluster.ids) {
      cluster.network.block('a', node);
      cluster.network.block(node, 'a');
    }
  }

  const outcomeOf = (call: Promise<unknown>) =>
    call.then(
      () => 'ok',
      ({ message }: Error) => message,
    );
  const readLog = async () => (await cluster.result(queue.getJobLogs('a', 0, -1, true))).logs;
  const complete = () => worker.moveToCompleted(JOB, 'done', false, TOKEN, false);

  /** Makes each kind of call, without awaiting any. */
  const makeCalls = (step: number) =>
    [
      worker.addLog('a', `${step} begins`),
      worker.updateProgress('a', step),
      worker.getState('a'),
      worker.updateData(JOB, { step }),
      worker.getProcessedChildrenValues('a'),
      worker.extendLocks(['a'], [TOKEN], LOCK_MS),
      worker.addLog('a', `${step} ends`),
    ].map(outcomeOf);

  /** Makes calls before the client has noticed the outage, during it, and in the first moments after it. */
  async function expectCallsToOutlast(endOutage: () => void): Promise<void> {
    const calls = makeCalls(0);
    await cluster.advance(OUTAGE_MS / 2);
    calls.push(...makeCalls(1));
    await cluster.advance(OUTAGE_MS / 2);
    endOutage();
    await cluster.until(() => client.connection.state === 'connected', 10_000);
    for (let step = 2; step < 40; step++) {
      calls.push(...makeCalls(step));
      await cluster.advance(step);
    }
    expect(new Set(await cluster.result(Promise.all(calls)))).to.deep.equal(new Set(['ok']));
    expect(await readLog()).to.deep.equal(Array.from({ length: 40 }, (_, i) => [`${i} begins`, `${i} ends`]).flat());
    expect(await cluster.result(queue.getJobData('a'))).to.include({ data: '{"step":39}' });
  }

  it('names a lost quorum in its errors, as does its queue', async () => {
    await startJob();
    for (const node of ['n1', 'n2']) cluster.kill(node);
    await cluster.advance(15_000);
    for (const message of [errors[0], await cluster.result(outcomeOf(queue.getState('a')))])
      expect(message).to.match(/has no quorum: .* n1 and n2 are unreachable/);
  });

  it('runs each call once and in order after all nodes were down, and completes its job', async () => {
    await startJob();
    for (const node of cluster.ids) cluster.kill(node);
    await expectCallsToOutlast(() => cluster.start(...cluster.ids));
    await cluster.result(complete());
    expect(await cluster.result(queue.getState('a'))).to.equal('completed');
    expect(errors).not.to.be.empty;
  });

  it('runs each call once and in order after its session has expired with calls in flight', async () => {
    await startJob();
    const { id } = client.session;
    cutOffClient();
    for (const node of cluster.ids) cluster.network.blackhole('a', node);
    await expectCallsToOutlast(() => cluster.network.heal());
    expect(client.session.id).to.be.above(id);
  });

  it('does not repeat calls whose responses were lost, if its session survives', async () => {
    await startJob({}, 600_000);
    for (const node of cluster.ids) cluster.network.block(node, 'a');
    const calls = Promise.all([worker.addLog('a', 'once'), complete()].map(outcomeOf));
    await cluster.advance(OUTAGE_MS);
    cluster.network.heal();
    expect(await cluster.result(calls)).to.deep.equal(['ok', 'ok']);
    expect(await readLog()).to.deep.equal(['once']);
  });

  it('fails a call after `timeout_ms` if that is set', async () => {
    await startJob({ timeout_ms: 5000 });
    cutOffClient();
    expect(await cluster.result(outcomeOf(worker.updateProgress('a', 1)))).to.include('cluster is unavailable');
  });

  for (const [when, delay_ms] of Object.entries({ before: 0, after: 10_000 }))
    it(`lets a Queue's call time out if the worker made 600 calls ${when} it noticed the outage`, async () => {
      await startJob();
      cutOffClient();
      await cluster.advance(delay_ms);
      // More calls than a shard runs concurrently.
      const logs = Promise.all(Array.from({ length: 600 }, () => outcomeOf(worker.addLog('a', 'line'))));
      expect(await cluster.result(outcomeOf(queue.pause(true)))).to.include('cluster is unavailable');
      cluster.network.heal();
      expect(new Set(await cluster.result(logs))).to.deep.equal(new Set(['ok']));
    });

  for (const [effect, delay_ms] of Object.entries({ 'may have taken effect': 0, 'had no effect': 10_000 }))
    it(`reports only once that a Queue's call ${effect}`, async () => {
      await startJob({ timeout_ms: 2000 });
      cutOffClient();
      await cluster.advance(delay_ms);
      const message = await cluster.result(outcomeOf(queue.pause(true)));
      expect(message).to.include(`the call ${effect}`);
      expect(message.match(/effect/g)).to.have.length(1);
    });

  it('rejects a call if the maximum number of calls is waiting', async () => {
    await startJob();
    cutOffClient();
    await cluster.advance(10_000);
    let endedCount = 0;
    for (let i = 0; i < WORKER_CALLS_MAX; i++) void outcomeOf(worker.updateProgress('a', i)).then(() => endedCount++);
    expect(await cluster.result(outcomeOf(worker.addLog('a', 'line')))).to.include('calls are already waiting');
    expect(endedCount).to.equal(0);
  });

  it('reports that it cannot open a session, although its shard has a leader', async () => {
    await startJob();
    Object.defineProperties(client, {
      session: { value: { id: 0, state: 'opening' } },
      findSendBlocker: { value: (group: string) => (group === 'c' ? new Error('no leader in c') : undefined) },
    });
    await cluster.until(() => errors.includes('no leader in c'), OUTAGE_MS);
  });

  it('closes without a job, even if it has not noticed the outage yet and has requests in flight', async () => {
    await startJob();
    await cluster.result(complete());
    cutOffClient();
    void outcomeOf(worker.moveStalledJobsToWait());
    void outcomeOf(worker.moveToActive(TOKEN));
    await cluster.advance(10);
    await cluster.result(worker.close());
  });

  it('reports a cluster that seems available but does not respond, and can still be closed by force', async () => {
    await startJob();
    Object.defineProperty(client, 'findSendBlocker', { value: () => undefined });
    for (const node of ['n2', 'n3']) cluster.kill(node);
    const logged = outcomeOf(worker.addLog('a', 'line'));
    await cluster.until(() => errors.some((text) => text.includes('the worker keeps waiting')), OUTAGE_MS);
    await cluster.result(worker.close(true));
    expect(await cluster.result(logged)).to.include('cluster is unavailable');
  });

  it('waits in close() for a call of the application, and runs that call in a new session', async () => {
    await startJob();
    cutOffClient();
    const logged = outcomeOf(worker.addLog('a', 'last'));
    const closed = worker.close();
    await cluster.advance(OUTAGE_MS);
    for (const node of cluster.ids) cluster.network.blackhole('a', node);
    cluster.network.heal();
    expect(await cluster.result(closed.then(() => logged))).to.equal('ok');
  });

  it('ends its waiting calls if it is closed by force', async () => {
    await startJob();
    cutOffClient();
    const calls = makeCalls(0);
    await cluster.advance(10_000);
    calls.push(...makeCalls(1));
    await cluster.result(worker.close(true));
    expect(await cluster.result(Promise.all(calls))).not.to.include('ok');
  });

  it('ends its waiting calls if the application closes the client', async () => {
    await startJob();
    cutOffClient();
    const calls = makeCalls(0);
    await cluster.advance(10_000);
    calls.push(...makeCalls(1));
    await cluster.result(client.close());
    expect(await cluster.result(Promise.all(calls))).not.to.include('ok');
  });
});
