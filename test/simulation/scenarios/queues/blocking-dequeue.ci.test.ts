/**
 * Tests blocking dequeues: a waiter keeps its position across leader changes and crashes, gets its result exactly once,
 * and can be aborted.
 */
import { expect } from 'chai';
import type { Cluster } from '../../../../protocol/client/types.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import {
  expectFailure,
  makeLeader,
  STEP_TIMEOUT_MS,
  startCluster,
  waitForConvergence,
  waitForLeader,
} from '../scenario-helpers.js';

const WAIT_MS = 60_000;

describe('a blocking dequeue', () => {
  let cluster: SimulatedCluster;
  let consumer: Cluster;
  let producer: Cluster;

  beforeEach(async () => {
    cluster = await startCluster();
    consumer = await cluster.result(cluster.client('consumer'));
    producer = await cluster.result(cluster.client('producer'));
    await cluster.result(producer.queue().size());
  });

  const hasWaitingDequeue = () => {
    const leader = cluster.leaders('s0')[0];
    // In these tests, the state machine has a deadline only while a dequeue is waiting.
    return leader !== undefined && Number.isFinite(cluster.replica(leader, 's0')?.machine.deadline() ?? Infinity);
  };

  /** Starts a blocking dequeue, and resolves once it is in the wait queue. */
  async function startWaiting(
    options: { wait_ms?: number; signal?: AbortSignal } = {},
  ): Promise<{ call: Promise<unknown> }> {
    const call = consumer
      .queue()
      .dequeue({ wait_ms: WAIT_MS, ...options })
      .then((message) => message?.body);
    call.catch(() => {});
    await cluster.until(hasWaitingDequeue, STEP_TIMEOUT_MS);
    return { call };
  }

  const enqueue = (body: unknown) => cluster.result(producer.queue().enqueue(body));
  const size = () => cluster.result(producer.queue().size());

  it('receives the next message that is enqueued', async () => {
    const { call } = await startWaiting();
    await enqueue('first');
    expect(await cluster.result(call)).to.equal('first');
    expect(await size()).to.equal(0);
  });

  it('keeps waiting across a leadership transfer', async () => {
    const { call } = await startWaiting();
    await makeLeader(cluster, 'n2', 's0');
    await enqueue('after');
    expect(await cluster.result(call)).to.equal('after');
    expect(await size()).to.equal(0);
  });

  it('keeps waiting when the leader is killed', async () => {
    const { call } = await startWaiting();
    cluster.kill('n1');
    await waitForLeader(cluster, 's0', 'n1');
    await enqueue('after');
    expect(await cluster.result(call)).to.equal('after');
  });

  it('keeps waiting across a power cut of all nodes', async () => {
    const { call } = await startWaiting();
    for (const id of cluster.ids) cluster.cutPower(id);
    await cluster.advance(1000);
    cluster.start(...cluster.ids);
    await enqueue('after');
    expect(await cluster.result(call)).to.equal('after');
    expect(await size()).to.equal(0);
  });

  it('receives its message exactly once even if the first response is lost', async () => {
    const { call } = await startWaiting();
    cluster.network.block('n1', 'consumer');
    await enqueue('once');
    await cluster.advance(200);
    // Data in flight to the consumer is lost with the connection.
    cluster.network.reset('n1', 'consumer');
    cluster.heal();
    expect(await cluster.result(call)).to.equal('once');
    expect(await size()).to.equal(0);
  });

  it('receives its message from the new leader if the old leader died before responding', async () => {
    const { call } = await startWaiting();
    cluster.network.block('n1', 'consumer');
    await enqueue('once');
    cluster.kill('n1');
    cluster.heal();
    expect(await cluster.result(call)).to.equal('once');
    expect(await size()).to.equal(0);
  });

  it('keeps its response cached on the replicas only until the client confirms it', async () => {
    const { call } = await startWaiting();
    const { id } = consumer.session;
    const outcome = (node: string) => cluster.replica(node, 's0')?.machine.cachedResponse(id, 1)?.form;
    cluster.network.block('n1', 'consumer');
    await enqueue('once');
    await cluster.advance(3000);
    expect(outcome('n1'), 'cached in case the client retries').to.equal('result');
    cluster.heal();
    expect(await cluster.result(call)).to.equal('once');
    const isForgotten = () => cluster.ids.every((node) => outcome(node) === 'rejection');
    await cluster.until(isForgotten, STEP_TIMEOUT_MS);
  });

  it('returns undefined at its timeout and not earlier, even after a failover', async () => {
    const { call } = await startWaiting({ wait_ms: 3000 });
    const startedAt = cluster.time.now();
    await cluster.advance(1000);
    cluster.kill('n1');
    expect(await cluster.result(call)).to.equal(undefined);
    expect(cluster.time.now() - startedAt).to.be.within(2900, 8000);
    await enqueue('kept');
    expect(await size()).to.equal(1);
  });

  it('leaves the wait queue when aborted, so that later messages stay available', async () => {
    const stop = new AbortController();
    const { call } = await startWaiting({ signal: stop.signal });
    stop.abort();
    expect(await expectFailure(cluster, call)).to.include({ code: 'CANCELLED', definite: false });
    await cluster.until(() => !hasWaitingDequeue(), STEP_TIMEOUT_MS);
    await enqueue('kept');
    expect(await size()).to.equal(1);
    expect((await cluster.result(consumer.queue().dequeue()))?.body).to.equal('kept');
  });

  it('leaves the wait queue if it is aborted while the shard has no leader', async () => {
    const stop = new AbortController();
    const { call } = await startWaiting({ signal: stop.signal });
    cluster.kill('n1');
    cluster.kill('n2');
    await cluster.advance(100);
    stop.abort();
    expect(await expectFailure(cluster, call)).to.include({ code: 'CANCELLED', definite: false });
    cluster.start('n1', 'n2');
    await waitForLeader(cluster);
    await cluster.until(() => !hasWaitingDequeue(), STEP_TIMEOUT_MS);
    await enqueue('kept');
    expect(await size()).to.equal(1);
  });

  it('leaves the wait queue when its session expires', async () => {
    await cluster.result(consumer.close());
    consumer = await cluster.result(cluster.client('brief', { ttl_ms: 1000 }));
    const { call } = await startWaiting();
    cluster.processOf('brief').pause();
    await cluster.until(() => !hasWaitingDequeue(), STEP_TIMEOUT_MS);
    await enqueue('kept');
    expect(await size()).to.equal(1);
    cluster.processOf('brief').resume();
    expect(await expectFailure(cluster, call)).to.include({ code: 'SESSION_EXPIRED' });
    expect(await waitForConvergence(cluster)).to.equal(true);
  });
});
