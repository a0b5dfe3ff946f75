/** Promises about the session: opened when needed, kept alive, suspended by its own clock, ended by the cluster alone. */
import { expect } from 'chai';
import { afterEach, beforeEach, describe, it } from 'mocha';
import { type Cluster, type ConcordError, type ConnectOptions, connect } from '../../protocol/client/index.js';
import { FakeCluster } from './fake-cluster.js';
import { FakeWorld } from './fake-world.js';

describe('the client session', () => {
  let world: FakeWorld;
  let fake: FakeCluster;
  let cluster: Cluster;

  async function start(options: Partial<ConnectOptions> = {}): Promise<void> {
    cluster = await world.result(connect({ nodes: fake.addresses, env: world, clientId: 'tester', ...options }));
  }

  // With options, each is a command of its own.
  const enqueue = (value: unknown) => cluster.queue().enqueue(value, {});
  const keepalives = () =>
    fake.nodes.flatMap(({ received }) => received.filter(({ kind }) => kind === 'keepalive')).length;

  beforeEach(() => {
    world = new FakeWorld(17);
    fake = new FakeCluster(world);
  });

  afterEach(async () => {
    await world.result(cluster.close());
  });

  it('opens on the first command, under the client ID', async () => {
    await start();
    expect(cluster.session).to.deep.equal({ id: 0, state: 'none' });
    const call = enqueue(1);
    expect(cluster.session.state).to.equal('opening');
    await world.result(call);
    expect(cluster.session).to.deep.equal({ id: 1, state: 'open' });
    expect([...fake.groups.c.sessions]).to.deep.equal([[1, 'tester']]);
  });

  it('ends when the client is closed', async () => {
    await start();
    await world.result(enqueue(1));
    await world.result(cluster.close());
    expect(cluster.session.state).to.equal('ended');
  });

  it('opens once for concurrent commands, and opens again if the first response is lost', async () => {
    await start();
    fake.node('n1').mute = true;
    const calls = Promise.all([1, 2, 3].map(enqueue));
    await world.until(() => fake.groups.c.sessions.size === 1);
    fake.node('n1').cut();
    fake.node('n1').mute = false;
    await world.result(calls);
    expect(fake.groups.c.sessions.size).to.equal(2);
    expect(cluster.session.id).to.equal(2);
    expect(fake.groups.s0.enqueued).to.deep.equal([1, 2, 3]);
  });

  for (const code of ['NOT_LEADER', 'STOPPING', 'OVERLOADED'] as const)
    it(`retries opening after transient ${code} errors until the command times out`, async () => {
      await start();
      const until = world.scheduler.now() + 12_000;
      for (const node of fake.nodes)
        node.intercept = (message, connection) => {
          if (message.kind !== 'command' || world.scheduler.now() > until) return false;
          node.fail(connection, message.correlation, code, {}, true);
          return true;
        };
      const call = cluster.queue().enqueue(1, { timeout_ms: 30_000 });
      expect(await world.result(call)).to.equal(1);
    });

  it('sends three keepalives per TTL to the leader of the coordination group, across leader changes', async () => {
    await start({ ttl_ms: 9000 });
    await world.result(enqueue(1));
    await world.pass(30_000);
    expect(keepalives()).to.be.within(9, 11);
    fake.elect('c', 'n2');
    await world.pass(30_000);
    fake.node('n2').stop();
    fake.elect('c', 'n3');
    await world.pass(30_000);
    expect(cluster.session.state).to.equal('open');
  });

  it('is suspended if no keepalive succeeds within the TTL minus clock drift, and resumes after the next one', async () => {
    await start({ ttl_ms: 10_000 });
    await world.result(enqueue(1));
    await world.pass(10_000);
    expect(cluster.session.state).to.equal('open');
    // The last keepalive that is answered is sent within the next third of a TTL.
    fake.elect('c', '');
    const cut = world.scheduler.now();
    await world.until(() => cluster.session.state === 'suspended');
    const sure_ms = (10_000 * 0.95) / 1.05;
    expect(world.scheduler.now() - cut).to.be.within(sure_ms - 10_000 / 3 - 1, sure_ms + 1);
    // Queue commands need no session deadline.
    expect(await world.result(enqueue(2))).to.equal(2);
    expect(cluster.session.state).to.equal('suspended');
    fake.elect('c', 'n2');
    await world.until(() => cluster.session.state === 'open', 10_000 / 3 + 10);
  });

  it('measures its lease from when a keepalive was sent, not from when the response arrived', async () => {
    await start({ ttl_ms: 10_000 });
    await world.result(enqueue(1));
    world.latency_ms = 1000;
    await world.pass(20_000);
    const leader = fake.node('n1');
    let last_ms = 0;
    leader.intercept = (message) => {
      if (message.kind === 'keepalive') last_ms = world.scheduler.now() - world.latency_ms;
      return false;
    };
    await world.until(() => last_ms > 0);
    await world.pass(1100);
    leader.intercept = (message) => message.kind === 'keepalive';
    await world.until(() => cluster.session.state === 'suspended');
    expect(world.scheduler.now() - last_ms).to.be.closeTo((10_000 * 0.95) / 1.05, 1);
  });

  it('ends when a keepalive reports its expiry, and is replaced on the next command', async () => {
    await start();
    await world.result(enqueue(1));
    fake.expire(1);
    await world.until(() => cluster.session.state === 'ended');
    expect(cluster.session.id).to.equal(1);
    await world.result(enqueue(2));
    expect(cluster.session.state).to.equal('open');
    expect(cluster.session.id).to.be.above(1);
    expect(fake.groups.s0.enqueued).to.deep.equal([1, 2]);
  });

  describe('after it expired without the client noticing', () => {
    /** The program computes for twice a TTL, and the cluster ends its session meanwhile. */
    async function compute(): Promise<void> {
      world.sleep();
      await world.pass(20_000);
      fake.expire(1);
      await world.pass(100);
      world.wake();
    }

    beforeEach(async () => {
      await start();
      await world.result(enqueue('first'));
    });

    it('opens a new session for all subsequent calls', async () => {
      await compute();
      const calls = [enqueue('a'), enqueue('b'), cluster.lock('k').acquire(), cluster.queue().dequeue(), enqueue('c')];
      await world.result(Promise.all(calls));
      expect(fake.groups.s0.enqueued).to.deep.equal(['first', 'a', 'b', 'c']);
      expect(fake.groups.c.sessions.size).to.equal(1);
    });

    it('retries the command that discovers the expiry in a new session', async () => {
      fake.expire(1);
      expect(await world.result(enqueue('next'))).to.equal(2);
    });

    it('fails only the calls that were in flight with SESSION_EXPIRED', async () => {
      const open = cluster.queue('other').dequeue({ wait_ms: 60_000 });
      const ended = open.catch((error: ConcordError) => error);
      await world.pass(100);
      await compute();
      expect(await world.result(enqueue('next'))).to.equal(2);
      expect(await world.result(ended)).to.include({ code: 'SESSION_EXPIRED', definite: false });
    });

    it('marks the locks of the old session as lost, without failing new commands', async () => {
      const lock = await world.result(cluster.lock('k').acquire());
      await compute();
      expect(await world.result(enqueue('next'))).to.equal(2);
      expect(lock.signal.aborted).to.equal(true);
      expect(await world.failure(lock.release())).to.include({ code: 'LOCK_LOST' });
    });

    it('does not block commands while the leader of the coordination group ignores keepalives', async () => {
      fake.elect('s0', 'n2');
      fake.node('n1').intercept = ({ kind }) => kind === 'keepalive';
      await world.until(() => cluster.session.state === 'suspended');
      const before = world.scheduler.now();
      expect(await world.result(enqueue('next'))).to.equal(2);
      expect(await world.result(enqueue('and next'))).to.equal(3);
      expect(world.scheduler.now() - before).to.be.below(600);
    });
  });

  it('fails commands on expiry, with a definite error if they were never sent and an indefinite error otherwise', async () => {
    await start();
    await world.result(enqueue(0));
    fake.stuck = true;
    const sent = Promise.allSettled(Array.from({ length: 1030 }, (_, i) => enqueue(i)));
    await world.until(() => fake.proposals.length === 1024);
    fake.proposals.length = 0;
    fake.expire(1);
    fake.node('n1').cut();
    fake.stuck = false;
    const ends = await world.result(sent);
    const errors = ends.map((end) => (end.status === 'rejected' ? (end.reason as ConcordError) : undefined));
    expect(new Set(errors.map((error) => error?.code))).to.deep.equal(new Set(['SESSION_EXPIRED']));
    expect(errors.map((error) => error?.definite)).to.deep.equal(Array.from({ length: 1030 }, (_, i) => i >= 1024));
    expect(fake.groups.s0.enqueued).to.deep.equal([0]);
  });

  it('fails a waiting command with an indefinite error when it expires', async () => {
    await start();
    const call = world.failure<ConcordError>(cluster.queue().dequeue({ wait_ms: 60_000 }));
    await world.until(() => fake.groups.s0.ran.length === 1);
    await world.pass(20);
    fake.expire(cluster.session.id);
    expect(await call).to.include({ code: 'SESSION_EXPIRED', definite: false });
  });

  it('waits to open while the coordination group has no leader, until the command times out', async () => {
    await start();
    fake.elect('c', '');
    await world.pass(20);
    expect(await world.failure(cluster.queue().enqueue(1, { timeout_ms: 3000 }))).to.include({
      code: 'NO_LEADER',
      definite: true,
    });
    const call = cluster.queue().enqueue(2, { timeout_ms: 30_000 });
    await world.pass(12_000);
    fake.elect('c', 'n3');
    expect(await world.result(call)).to.equal(1);
  });

  it('opens immediately on a new leader if the old leader of the coordination group is unresponsive', async () => {
    await start();
    await world.until(() => cluster.members.every(({ connected }) => connected));
    fake.node('n1').stop();
    const call = enqueue(1);
    await world.pass(100);
    const before = world.scheduler.now();
    for (const name of ['c', 's0']) fake.elect(name, 'n2');
    await world.result(call);
    expect(world.scheduler.now() - before).to.be.below(50);
  });

  it('stops trying to open once no command is waiting for it', async () => {
    await start();
    fake.elect('c', '');
    await world.failure(cluster.queue().enqueue(1, { timeout_ms: 100 }));
    await world.until(() => cluster.session.state === 'none');
  });
});
