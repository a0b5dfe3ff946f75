/** Tests subscriptions, which serve job event listeners and `result()` from the leader's applied state. */
import { expect } from 'chai';
import type { Replica } from '../../../../node/replication/replicas/replica.js';
import type { Cluster, JobEvent, Queue } from '../../../../protocol/client/types.js';
import { encode } from '../../../../protocol/encoding/codec.js';
import { LIMITS } from '../../../../protocol/limits.js';
import { OPERATIONS, type OperationName } from '../../../../protocol/schema/operations.js';
import type { MessageOf } from '../../../../protocol/wire/messages.js';
import { SimulatedCluster } from '../../cluster/cluster.js';
import type { SimulationOptions } from '../../cluster/nodes.js';
import { expectFailure, makeLeader, RawClient, STEP_TIMEOUT_MS, waitForLeader } from '../scenario-helpers.js';

const HOUR_MS = 3_600_000;
const LONG_WAIT = { wait_ms: HOUR_MS };

function openMessage(
  correlation: number,
  operation: OperationName,
  argument: unknown,
  cluster = '',
): MessageOf<'subscription_open'> {
  const { number } = OPERATIONS[operation];
  const target = { group: 's0', name: 'jobs' };
  return { kind: 'subscription_open', correlation, cluster, ...target, operation: number, body: encode(argument) };
}

describe('subscriptions', () => {
  let cluster: SimulatedCluster;
  let subscriber: Cluster;
  /** The queue as the subscribing client sees it, and as the client that runs the jobs sees it. */
  let watched: Queue;
  let jobs: Queue;
  let events: JobEvent[];

  async function start(options: SimulationOptions = {}, prepare = () => {}): Promise<void> {
    cluster = new SimulatedCluster(1, options);
    prepare();
    cluster.start(...cluster.ids);
    await makeLeader(cluster, 'n1', 'c', 's0');
    jobs = (await cluster.result(cluster.client('worker', { timeout_ms: 20_000 }))).queue('jobs');
    subscriber = await cluster.result(cluster.client('subscriber'));
    watched = subscriber.queue('jobs');
    events = [];
    await cluster.result(jobs.settings({ keep_ms: HOUR_MS }));
  }
  afterEach(() => cluster.closeWorkers());

  const listen = () => cluster.result(watched.listen((event) => void events.push(event)));
  const metric = (id: string, name: string) => cluster.node(id).metrics.rows(`concord_${name}`)[0]?.[2];
  const openCount = (id = 'n1') => metric(id, 'subscriptions');
  const waitUntil = (condition: () => boolean) => cluster.until(condition, STEP_TIMEOUT_MS);
  const eventIds = () => events.map((event) => ('id' in event ? event.id : event.kind));
  const range = (count: number) => Array.from({ length: count }, (_, i) => i + 1);
  const connectRaw = (id = 'n1') => new RawClient(cluster, id).waitUntilConnected();

  async function completeJobs(count: number, result: unknown = 'done'): Promise<void> {
    await cluster.result(jobs.produceMany(range(count)));
    const messages = await cluster.result(jobs.consume({ n: count }));
    await cluster.result(Promise.all(messages.map((message) => message.ack({ result }))));
  }

  function blockBetween(a: string, ...others: readonly string[]): void {
    for (const b of others) {
      cluster.network.block(a, b);
      cluster.network.block(b, a);
    }
  }

  describe('in a cluster of the current release', () => {
    beforeEach(() => start());

    it('add no log entry for a listener or a waiting result(), from their start to their end', async () => {
      await cluster.result(jobs.produce(1));
      const [message] = await cluster.result(jobs.consume());
      await cluster.advance(1000);
      const lastIndex = () => cluster.replica('n1', 's0')?.raft.log.last ?? 0;
      const before = lastIndex();
      const stop = await listen();
      const result = watched.result(1, LONG_WAIT);
      expect(await cluster.result(watched.result(1, { wait_ms: 100 }))).to.equal(undefined);
      expect(lastIndex()).to.equal(before);
      await cluster.result(message?.ack({ result: 5 }) ?? Promise.reject());
      const afterAck = lastIndex();
      expect(await cluster.result(result)).to.include({ kind: 'completed', value: 5 });
      stop();
      await waitUntil(() => openCount() === 0);
      expect([eventIds(), lastIndex()]).to.deep.equal([[1], afterAck]);
      expect(cluster.replica('n1', 's0')?.machine.hasLane(subscriber.session.id)).to.equal(false);
    });

    it("send a waiting result() only its own job's status, without requesting a read index", async () => {
      const raw = await connectRaw();
      const replica = cluster.replica('n1', 's0') as Replica;
      const confirmRead = replica.confirmRead.bind(replica);
      let readIndexRequests = 0;
      replica.confirmRead = (...args) => {
        readIndexRequests++;
        confirmRead(...args);
      };
      raw.send(openMessage(1, 'queue.result', [7, false]));
      await waitUntil(() => openCount() === 1);
      await completeJobs(10);
      await cluster.advance(100);
      expect(raw.received.map(({ kind }) => kind)).to.deep.equal(['leaders', 'reply']);
      expect(readIndexRequests).to.equal(0);
    });

    it('deliver each event once and in order across lost connections and a failover', async () => {
      await listen();
      const result = watched.result(40, LONG_WAIT);
      for (const fault of [
        () => cluster.network.resetMidTransfer('subscriber', 'n1'),
        () => cluster.network.reset('subscriber', 'n1'),
        () => cluster.kill('n1'),
        () => {},
      ]) {
        fault();
        await completeJobs(10);
      }
      expect(await cluster.result(result)).to.include({ id: 40, value: 'done' });
      await waitUntil(() => events.length >= 40);
      expect(eventIds()).to.deep.equal(range(40));
    });

    it('report the events that expired while the listener was disconnected', async () => {
      await listen();
      await cluster.result(jobs.settings({ keep_ms: 200 }));
      cluster.processOf('subscriber').pause();
      cluster.network.reset('subscriber', 'n1');
      await completeJobs(3);
      await cluster.advance(1000);
      cluster.processOf('subscriber').resume();
      await waitUntil(() => events.length > 0);
      expect(events).to.deep.equal([{ kind: 'missed', count: 3, number: 3 }]);
    });

    it('are not served by a partitioned leader, which ends them when it steps down', async () => {
      await completeJobs(1);
      const raw = await connectRaw();
      blockBetween('n1', 'n2', 'n3');
      raw.send(openMessage(1, 'queue.result', [1, false]));
      raw.send(openMessage(2, 'queue.follow', [['after', 0]]));
      raw.send(openMessage(3, 'queue.result', [2, false]));
      const responses = () => raw.received.filter(({ kind }) => kind !== 'leaders');
      await waitUntil(() => responses().length === 3);
      expect(responses().map(({ kind }) => kind)).to.deep.equal(['failure', 'failure', 'failure']);
      expect(openCount()).to.equal(0);
    });

    it('move to the new leader after a partition', async () => {
      await listen();
      const result = watched.result(1, LONG_WAIT);
      blockBetween('n1', 'n2', 'n3');
      await waitForLeader(cluster, 's0', 'n1');
      await completeJobs(1);
      expect(await cluster.result(result)).to.include({ value: 'done' });
      await waitUntil(() => events.length === 1);
    });

    it('work through a proxy', async () => {
      blockBetween('proxied', 'n1');
      watched = (await cluster.result(cluster.client('proxied', { timeout_ms: 20_000 }))).queue('jobs');
      await listen();
      const result = watched.result(2, LONG_WAIT);
      await completeJobs(2);
      expect(await cluster.result(result)).to.include({ value: 'done' });
      await waitUntil(() => events.length === 2);
    });

    it('buffer a limited amount for a slow subscriber, which later receives every event', async () => {
      await listen();
      cluster.network.throttle('n1', 'subscriber', 1);
      const value = Buffer.alloc(60_000);
      for (let i = 0; i < 8; i++) await completeJobs(5, value);
      expect(metric('n1', 'client_outgoing_bytes')).to.be.within(1, LIMITS.subscription_bytes_pause + 600_000);
      cluster.heal();
      cluster.network.reset('subscriber', 'n1');
      await waitUntil(() => events.length >= 40);
      expect(eventIds()).to.deep.equal(range(40));
    });

    it('continue after the output has drained, if a backlog exceeds the send limit', async () => {
      await completeJobs(20, Buffer.alloc(60_000));
      const raw = await connectRaw();
      raw.send(openMessage(1, 'queue.follow', [['after', 0]]));
      await waitUntil(() => raw.received.filter(({ kind }) => kind === 'subscription_page').length === 3);
    });

    it('reject a cursor from another cluster, as after a restore, and one that is ahead of the queue', async () => {
      await completeJobs(1);
      const raw = await connectRaw();
      const name = cluster.machine('n1').identity()?.cluster ?? '';
      expect(await raw.request(openMessage(1, 'queue.follow', [['after', 0]], name))).to.include({
        kind: 'subscription_page',
      });
      expect(await raw.request(openMessage(2, 'queue.follow', [['after', 0]], `${name}0`))).to.include({
        code: 'WRONG_CLUSTER',
      });
      expect(await raw.request(openMessage(3, 'queue.follow', [['after', 2]], name))).to.include({
        kind: 'reply',
        ok: false,
      });
    });

    it('are rejected by a follower, for other operations, and with a malformed argument', async () => {
      const [raw, follower] = [await connectRaw(), await connectRaw('n2')];
      expect(await follower.request(openMessage(1, 'queue.follow', [['after', 0]]))).to.include({ code: 'NOT_LEADER' });
      expect(await raw.request(openMessage(4, 'queue.events', [0]))).to.include({ code: 'UNKNOWN_COMMAND' });
      expect(await raw.request(openMessage(1, 'queue.size', []))).to.include({ code: 'INVALID' });
      expect(await raw.request(openMessage(2, 'queue.follow', [['after', 'x']]))).to.include({ code: 'INVALID' });
      expect(await raw.request({ ...openMessage(3, 'queue.follow', [['after', 0]]), group: 'c' })).to.include({
        code: 'INVALID',
      });
      expect(openCount()).to.equal(0);
    });

    it('are limited per connection, and removed when the connection closes', async () => {
      const raw = await connectRaw();
      for (const id of range(LIMITS.subscriptions_max)) raw.send(openMessage(id, 'queue.result', [id, false]));
      expect(await raw.request(openMessage(0, 'queue.follow', [['after', 0]]))).to.include({ code: 'WAIT_LIMIT' });
      expect(openCount()).to.equal(LIMITS.subscriptions_max);
      cluster.network.reset('raw client of n1', 'n1');
      await waitUntil(() => openCount() === 0);
    });

    it('are shared by the result() calls of a client that has many waiting', async () => {
      for (const count of [1000, 100]) await cluster.result(jobs.produceMany(range(count)));
      const results = Promise.all(range(1100).map((id) => watched.result(id, LONG_WAIT)));
      await cluster.advance(200);
      expect(openCount()).to.equal(1025);
      await cluster.result(jobs.purge());
      expect((await cluster.result(results)).map((status) => status?.kind)).to.deep.equal(Array(1100).fill('purged'));
      await waitUntil(() => openCount() === 0);
    });

    it('end when the call is aborted or the client closes', async () => {
      await listen();
      const abort = new AbortController();
      const codeOf = (signal?: AbortSignal) =>
        watched.result(1, { ...LONG_WAIT, ...(signal && { signal }) }).catch(({ code }) => code);
      const codes = Promise.all([codeOf(abort.signal), codeOf()]);
      await waitUntil(() => openCount() === 3);
      abort.abort();
      await waitUntil(() => openCount() === 2);
      await cluster.result(subscriber.close());
      expect(await codes).to.deep.equal(['CANCELLED', 'CLOSED']);
      expect(events).to.have.nested.property('[0].error.code', 'CLOSED');
    });

    it('end with INVALID when the queue stops retaining events, and cannot be opened afterwards', async () => {
      await listen();
      const code = watched.result(1, LONG_WAIT).catch(({ code }) => code);
      await cluster.result(jobs.settings({ keep_ms: 0 }));
      expect(await cluster.result(code)).to.equal('INVALID');
      expect(events).to.have.nested.property('[0].error.code', 'INVALID');
      const error = await expectFailure(cluster, watched.listen(Boolean));
      expect(error.code).to.equal('INVALID');
    });

    it('make listen() fail at its timeout if the shard has no leader', async () => {
      for (const id of ['n1', 'n2']) cluster.kill(id);
      await cluster.advance(100);
      const code = await cluster.result(watched.listen(Boolean).catch(({ code }) => code));
      expect(code).to.be.oneOf(['NO_LEADER', 'UNREACHABLE']);
    });
  });

  for (const [cause, disrupt] of Object.entries({
    stops: (replica: Replica) => replica.fail('state', new Error('a bug')),
    'discards its state to load another': (replica: Replica) => cluster.node('n1').groups.discardState(replica),
  }))
    it(`end when the leader's replica ${cause}`, async () => {
      await start({ injectsBugs: true });
      const raw = await connectRaw();
      await raw.request(openMessage(1, 'queue.follow', []));
      disrupt(cluster.replica('n1', 's0') as Replica);
      await waitUntil(() => raw.received.some(({ kind }) => kind === 'failure'));
      expect(openCount()).to.equal(0);
    });
});
