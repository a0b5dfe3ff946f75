/**
 * Tests that a delivery stays unconfirmed until the client has it. No message is lost if a client aborts, dies or loses
 * its session, and no client gets a message that belongs to another.
 */
import { expect } from 'chai';
import type { Cluster } from '../../../../protocol/client/types.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { drainQueue, expectFailure, leaderOf, makeLeader, STEP_TIMEOUT_MS, startCluster } from '../scenario-helpers.js';

const SESSION_TTL_MS = 2000;

describe('message delivery before the client confirms receipt', () => {
  let cluster: SimulatedCluster;
  let worker: Cluster;
  let other: Cluster;

  beforeEach(async () => {
    cluster = await startCluster();
    worker = await cluster.result(cluster.client('worker', { ttl_ms: SESSION_TTL_MS }));
    other = await cluster.result(cluster.client('other'));
    await cluster.result(worker.queue('warm').enqueue(0));
  });

  const backlog = () => cluster.machine('n1').node?.groups.messageStoresOf('s0')[0]?.find('jobs');
  const countUnconfirmed = () => (backlog()?.size ?? 0) - (backlog()?.readyCount ?? 0);

  it('never loses a message if its dequeue is aborted, whatever the timing', async () => {
    for (let ms = 0; ms < 8; ms += 0.5) {
      await cluster.result(other.queue('jobs').enqueue(ms));
      const stop = new AbortController();
      const call = worker
        .queue('jobs')
        .dequeue({ signal: stop.signal })
        .catch(() => undefined);
      await cluster.advance(ms);
      stop.abort();
      const message = await cluster.result(call);
      const remaining = await drainQueue(cluster, other.queue('jobs'));
      await cluster.until(() => countUnconfirmed() === 0, STEP_TIMEOUT_MS);
      remaining.push(...(await drainQueue(cluster, other.queue('jobs'))));
      expect([...remaining, ...(message === undefined ? [] : [message.body])], `after ${ms} ms`).to.deep.equal([ms]);
    }
  });

  it('requeues a message that arrives for an aborted waiting dequeue, even if the cancellation is lost', async () => {
    const stop = new AbortController();
    const dequeue = worker.queue('jobs').dequeue({ wait_ms: 60_000, signal: stop.signal });
    await cluster.advance(100);
    cluster.network.block('worker', 'n1');
    stop.abort();
    await expectFailure(cluster, dequeue);
    await cluster.result(other.queue('jobs').enqueue('job'));
    await cluster.advance(10);
    expect(countUnconfirmed()).to.equal(1);
    cluster.network.reset('worker', 'n1');
    cluster.heal();
    await cluster.advance(STEP_TIMEOUT_MS);
    expect(await drainQueue(cluster, other.queue('jobs'))).to.deep.equal(['job']);
  });

  it('redelivers a message if the consumer is killed before it receives the response', async () => {
    await cluster.result(other.queue('jobs').enqueue('job'));
    void worker.queue('jobs').dequeue();
    await cluster.until(() => countUnconfirmed() === 1, STEP_TIMEOUT_MS);
    cluster.killClient('worker');
    expect(await cluster.result(other.queue('jobs').dequeue({ wait_ms: 20_000 }))).to.have.property('body', 'job');
  });

  it('redelivers a message that was assigned to a waiting consumer which had been killed', async () => {
    void worker.queue('jobs').dequeue({ wait_ms: 60_000 });
    await cluster.advance(100);
    cluster.killClient('worker');
    await cluster.result(other.queue('jobs').enqueue('job'));
    expect(countUnconfirmed()).to.equal(1);
    expect(await cluster.result(other.queue('jobs').dequeue({ wait_ms: 20_000 }))).to.have.property('body', 'job');
  });

  it('keeps a sessionless job across the death of its client and a failover, but requeues an unconfirmed one', async () => {
    const options = { queue: 'jobs' };
    await cluster.result(other.queue('jobs').produceMany(['kept', 'unconfirmed']));
    await cluster.result(worker.command('queue.work', [[], 2, 0, 3000, true, true], options));
    await cluster.result(worker.command('queue.extend', [1, 1, 60_000, true], options));
    cluster.killClient('worker');
    await makeLeader(cluster, leaderOf(cluster) === 'n2' ? 'n3' : 'n2', 's0');
    await cluster.advance(3 * SESSION_TTL_MS);
    const messages = await cluster.result(other.queue('jobs').consume({ n: 2 }));
    expect(messages.map(({ body, failures }) => [body, failures])).to.deep.equal([['unconfirmed', 0]]);
    expect(await cluster.result(other.command('queue.extend', [1, 1, 0, true], options))).to.include({ value: 60_000 });
  });

  it('does not redeliver a received message if the client closes immediately', async () => {
    await cluster.result(other.queue('jobs').enqueue('job'));
    expect(await cluster.result(worker.queue('jobs').dequeue())).to.have.property('body', 'job');
    await cluster.result(worker.close());
    expect(await cluster.result(other.queue('jobs').dequeue({ wait_ms: 3 * SESSION_TTL_MS }))).to.equal(undefined);
  });

  it("fails a paused consumer's dequeue with SESSION_EXPIRED if the message has gone to another client", async () => {
    const pausedDequeue = worker.queue('jobs').dequeue({ wait_ms: 60_000 });
    await cluster.advance(100);
    cluster.processOf('worker').pause();
    await cluster.result(other.queue('jobs').enqueue('job'));
    expect(await cluster.result(other.queue('jobs').dequeue({ wait_ms: 20_000 }))).to.have.property('body', 'job');
    cluster.processOf('worker').resume();
    const error = await expectFailure(cluster, pausedDequeue);
    expect(error).to.include({ code: 'SESSION_EXPIRED', definite: false });
    expect(error.details).to.deep.equal({ message: { id: 1, body: 'job' } });
  });

  it('returns the message to a briefly paused consumer once its session is confirmed to be open', async () => {
    const call = worker.queue('jobs').dequeue({ wait_ms: 60_000 });
    await cluster.advance(100);
    cluster.processOf('worker').pause();
    await cluster.result(other.queue('jobs').enqueue('job'));
    // By the client's clock the session may have expired, but the cluster allows extra time for clock drift.
    await cluster.advance(0.95 * SESSION_TTL_MS);
    cluster.processOf('worker').resume();
    expect(await cluster.result(call)).to.have.property('body', 'job');
    expect(await cluster.result(other.queue('jobs').dequeue({ wait_ms: 3 * SESSION_TTL_MS }))).to.equal(undefined);
  });

  it('does not redeliver a dequeued message if the consumer blocks its event loop before confirming it', async () => {
    await cluster.result(other.queue('jobs').enqueue('job'));
    expect(await cluster.result(worker.queue('jobs').dequeue())).to.have.property('body', 'job');
    cluster.processOf('worker').blockEventLoop();
    expect(countUnconfirmed()).to.equal(1);
    expect(await cluster.result(other.queue('jobs').dequeue({ wait_ms: 10 * SESSION_TTL_MS }))).to.equal(undefined);
    cluster.processOf('worker').resume();
    await cluster.until(() => backlog()?.size === 0, STEP_TIMEOUT_MS);
  });

  it('does not redeliver a consumed message if the worker blocks its event loop right after receiving it', async () => {
    await cluster.result(other.queue('jobs').produce('job'));
    const consumed = worker.queue('jobs').consume({ visibility_ms: 60_000 });
    // Block the event loop before any deferred work of the client can run.
    const blocked = consumed.then(() => cluster.processOf('worker').blockEventLoop());
    await cluster.result(blocked);
    const [message] = await consumed;
    expect(await cluster.result(other.queue('jobs').consume({ wait_ms: 20 * SESSION_TTL_MS }))).to.deep.equal([]);
    cluster.processOf('worker').resume();
    expect(await cluster.result(message?.ack() ?? Promise.reject())).to.deep.equal({ late: false });
  });

  it('completes a pending dequeue with its original message after a leader change and a restart of all nodes', async () => {
    await cluster.result(other.queue('jobs').enqueue('job'));
    for (const id of ['n1', 'n2', 'n3']) cluster.network.block(id, 'worker');
    const call = worker.queue('jobs').dequeue({ timeout_ms: 30_000 });
    await cluster.until(() => countUnconfirmed() === 1, STEP_TIMEOUT_MS);
    await makeLeader(cluster, 'n2', 's0');
    for (const id of cluster.ids) cluster.cutPower(id);
    cluster.start(...cluster.ids);
    for (const id of ['n1', 'n2', 'n3']) cluster.network.unblock(id, 'worker');
    expect(await cluster.result(call)).to.have.property('body', 'job');
    await cluster.until(() => backlog()?.size === 0, STEP_TIMEOUT_MS);
  });

  it('puts the message of an aborted dequeue back in its original position', async () => {
    for (const body of [1, 2, 3]) await cluster.result(other.queue('jobs').enqueue(body));
    const stop = new AbortController();
    const call = expectFailure(cluster, worker.queue('jobs').dequeue({ signal: stop.signal }));
    await cluster.until(() => countUnconfirmed() === 1, STEP_TIMEOUT_MS);
    stop.abort();
    expect((await call).code).to.equal('CANCELLED');
    await cluster.until(() => countUnconfirmed() === 0, STEP_TIMEOUT_MS);
    expect(await drainQueue(cluster, other.queue('jobs'))).to.deep.equal([1, 2, 3]);
  });
});
