/**
 * Tests the client session: it is opened on demand, kept alive, suspended by the client's clock, and expired only by
 * the cluster.
 */
import { expect } from 'chai';
import { afterEach, beforeEach, describe, it } from 'mocha';
import { type Cluster, type ConcordError, type ConnectOptions, connect } from '../../../../../protocol/client/index.js';
import { encode } from '../../../../../protocol/encoding/codec.js';
import { FakeCluster } from '../../../../support/client/fake-cluster.js';
import { FakeEnv } from '../../../../support/client/fake-env.js';
import { acceptedValues, queuedValues } from '../../../../support/client/queue-state.js';

describe('the client session', () => {
  let env: FakeEnv;
  let fake: FakeCluster;
  let cluster: Cluster;

  async function connectClient(options: Partial<ConnectOptions> = {}): Promise<void> {
    cluster = await env.result(connect({ nodes: fake.addresses, env, clientId: 'tester', ...options }));
  }

  // `command` never batches, so each enqueue is a separate command.
  const enqueue = async (body: unknown) => (await cluster.command('queue.enqueue', [encode(body)])).value;
  const keepaliveCount = () =>
    fake.nodes.flatMap(({ received }) => received.filter(({ kind }) => kind === 'keepalive')).length;

  beforeEach(() => {
    env = new FakeEnv(17);
    fake = new FakeCluster(env);
  });

  afterEach(async () => {
    await env.result(cluster.close());
  });

  it('opens on the first command, under the client ID', async () => {
    await connectClient();
    expect(cluster.session).to.deep.equal({ id: 0, state: 'none' });
    // A session's ID is the index of the log entry that opens it.
    const id = fake.groups.c.index + 1;
    const call = enqueue(1);
    expect(cluster.session.state).to.equal('opening');
    await env.result(call);
    expect(cluster.session).to.deep.equal({ id, state: 'open' });
    expect(fake.sessions).to.deep.equal([[id, 'tester']]);
  });

  it('ends when the client is closed', async () => {
    await connectClient();
    await env.result(enqueue(1));
    await env.result(cluster.close());
    expect(cluster.session.state).to.equal('ended');
  });

  it('opens once for concurrent commands, and opens again if the first response is lost', async () => {
    await connectClient();
    fake.node('n1').dropsResponses = true;
    const calls = Promise.all([1, 2, 3].map(enqueue));
    await env.until(() => fake.sessions.length === 1);
    fake.node('n1').resetConnections();
    fake.node('n1').dropsResponses = false;
    await env.result(calls);
    expect(fake.sessions.length).to.equal(2);
    expect(cluster.session.id).to.equal(fake.sessions.map(([id]) => id).at(1));
    expect(queuedValues(fake.groups.s0)).to.deep.equal([1, 2, 3]);
  });

  for (const code of ['NOT_LEADER', 'STOPPING', 'OVERLOADED'] as const)
    it(`retries opening after transient ${code} errors until the command times out`, async () => {
      await connectClient();
      const until_ms = env.scheduler.now() + 12_000;
      for (const node of fake.nodes)
        node.intercept = (message, connection) => {
          if (message.kind !== 'command' || env.scheduler.now() > until_ms) return false;
          node.fail(connection, message.correlation, code, {}, true);
          return true;
        };
      const call = cluster.queue().enqueue(1, { timeout_ms: 30_000 });
      expect(await env.result(call)).to.equal(1);
    });

  it('sends three keepalives per TTL to the leader of the coordination group, across leader changes', async () => {
    await connectClient({ ttl_ms: 9000 });
    await env.result(enqueue(1));
    await env.pass(30_000);
    expect(keepaliveCount()).to.be.within(9, 11);
    fake.elect('c', 'n2');
    await env.pass(30_000);
    fake.node('n2').stop();
    fake.elect('c', 'n3');
    await env.pass(30_000);
    expect(cluster.session.state).to.equal('open');
  });

  it('is suspended if no keepalive succeeds within the TTL minus clock drift, and resumes after the next one', async () => {
    await connectClient({ ttl_ms: 10_000 });
    await env.result(enqueue(1));
    await env.pass(10_000);
    expect(cluster.session.state).to.equal('open');
    // The last successful keepalive was sent within a third of the TTL of this moment.
    fake.elect('c', '');
    const leaderLost_ms = env.scheduler.now();
    await env.until(() => cluster.session.state === 'suspended');
    const lease_ms = (10_000 * 0.95) / 1.05;
    expect(env.scheduler.now() - leaderLost_ms).to.be.within(lease_ms - 10_000 / 3 - 1, lease_ms + 1);
    // Queue commands do not need a valid session lease.
    expect(await env.result(enqueue(2))).to.equal(2);
    expect(cluster.session.state).to.equal('suspended');
    fake.elect('c', 'n2');
    await env.until(() => cluster.session.state === 'open', 10_000 / 3 + 10);
  });

  it('measures its lease from when a keepalive was sent, not from when the response arrived', async () => {
    await connectClient({ ttl_ms: 10_000 });
    await env.result(enqueue(1));
    env.latency_ms = 1000;
    await env.pass(20_000);
    const leader = fake.node('n1');
    let last_ms = 0;
    leader.intercept = (message) => {
      if (message.kind === 'keepalive') last_ms = env.scheduler.now() - env.latency_ms;
      return false;
    };
    await env.until(() => last_ms > 0);
    await env.pass(1100);
    leader.intercept = (message) => message.kind === 'keepalive';
    await env.until(() => cluster.session.state === 'suspended');
    expect(env.scheduler.now() - last_ms).to.be.closeTo((10_000 * 0.95) / 1.05, 1);
  });

  it('ends when a keepalive reports its expiry, and is replaced on the next command', async () => {
    await connectClient();
    await env.result(enqueue(1));
    const { id } = cluster.session;
    fake.expireSession(id);
    await env.until(() => cluster.session.state === 'ended');
    expect(cluster.session.id).to.equal(id);
    await env.result(enqueue(2));
    expect(cluster.session.state).to.equal('open');
    expect(cluster.session.id).to.be.above(id);
    expect(queuedValues(fake.groups.s0)).to.deep.equal([1, 2]);
  });

  describe('after it expired without the client noticing', () => {
    /** Blocks the event loop for twice the TTL, during which the cluster expires the session. */
    async function blockUntilExpired(): Promise<void> {
      const { id } = cluster.session;
      env.pauseClient();
      await env.pass(20_000);
      fake.expireSession(id);
      await env.pass(100);
      env.resumeClient();
    }

    beforeEach(async () => {
      await connectClient();
      await env.result(enqueue('first'));
    });

    it('opens a new session for all subsequent calls', async () => {
      await blockUntilExpired();
      const calls = [enqueue('a'), enqueue('b'), cluster.lock('k').acquire(), cluster.queue().dequeue(), enqueue('c')];
      await env.result(Promise.all(calls));
      expect(acceptedValues(fake.groups.s0)).to.deep.equal(['first', 'a', 'b', 'c']);
      expect(fake.sessions.length).to.equal(1);
    });

    it('retries the command that discovers the expiry in a new session', async () => {
      fake.expireSession(cluster.session.id);
      expect(await env.result(enqueue('next'))).to.equal(2);
    });

    it('fails only the calls that were in flight with SESSION_EXPIRED', async () => {
      const waitingCall = cluster.queue('other').dequeue({ wait_ms: 60_000 });
      const outcome = waitingCall.catch((error: ConcordError) => error);
      await env.pass(100);
      await blockUntilExpired();
      expect(await env.result(enqueue('next'))).to.equal(2);
      expect(await env.result(outcome)).to.include({ code: 'SESSION_EXPIRED', definite: false });
    });

    it('marks the locks of the old session as lost, without failing new commands', async () => {
      const lock = await env.result(cluster.lock('k').acquire());
      await blockUntilExpired();
      expect(await env.result(enqueue('next'))).to.equal(2);
      expect(lock.signal.aborted).to.equal(true);
      expect(await env.failure(lock.release())).to.include({ code: 'LOCK_LOST' });
    });

    it('does not block commands while the leader of the coordination group ignores keepalives', async () => {
      fake.elect('s0', 'n2');
      fake.node('n1').intercept = ({ kind }) => kind === 'keepalive';
      await env.until(() => cluster.session.state === 'suspended');
      const before = env.scheduler.now();
      expect(await env.result(enqueue('next'))).to.equal(2);
      expect(await env.result(enqueue('and next'))).to.equal(3);
      expect(env.scheduler.now() - before).to.be.below(600);
    });
  });

  it('fails commands on expiry, with a definite error if they were never sent and an indefinite error otherwise', async () => {
    await connectClient();
    await env.result(enqueue(0));
    fake.commitsBlocked = true;
    const sent = Promise.allSettled(Array.from({ length: 1030 }, (_, i) => enqueue(i)));
    await env.until(() => fake.proposals.length === 1024);
    fake.proposals.length = 0;
    fake.expireSession(cluster.session.id);
    fake.node('n1').resetConnections();
    fake.commitsBlocked = false;
    const results = await env.result(sent);
    const errors = results.map((result) =>
      result.status === 'rejected' ? (result.reason as ConcordError) : undefined,
    );
    expect(new Set(errors.map((error) => error?.code))).to.deep.equal(new Set(['SESSION_EXPIRED']));
    expect(errors.map((error) => error?.definite)).to.deep.equal(Array.from({ length: 1030 }, (_, i) => i >= 1024));
    expect(queuedValues(fake.groups.s0)).to.deep.equal([0]);
  });

  it('fails a waiting command with an indefinite error when it expires', async () => {
    await connectClient();
    const call = env.failure<ConcordError>(cluster.queue().dequeue({ wait_ms: 60_000 }));
    await env.until(() => fake.groups.s0.executedCommands.length === 1);
    await env.pass(20);
    fake.expireSession(cluster.session.id);
    expect(await call).to.include({ code: 'SESSION_EXPIRED', definite: false });
  });

  it('waits to open while the coordination group has no leader, until the command times out', async () => {
    await connectClient();
    fake.elect('c', '');
    await env.pass(20);
    expect(await env.failure(cluster.queue().enqueue(1, { timeout_ms: 3000 }))).to.include({
      code: 'NO_LEADER',
      definite: true,
    });
    const call = cluster.queue().enqueue(2, { timeout_ms: 30_000 });
    await env.pass(12_000);
    fake.elect('c', 'n3');
    expect(await env.result(call)).to.equal(1);
  });

  it('opens immediately on a new leader if the old leader of the coordination group is unresponsive', async () => {
    await connectClient();
    await env.until(() => cluster.members.every(({ connected }) => connected));
    fake.node('n1').stop();
    const call = enqueue(1);
    await env.pass(100);
    const before = env.scheduler.now();
    for (const name of ['c', 's0']) fake.elect(name, 'n2');
    await env.result(call);
    expect(env.scheduler.now() - before).to.be.below(50);
  });

  it('stops trying to open once no command is waiting for it', async () => {
    await connectClient();
    fake.elect('c', '');
    await env.failure(cluster.queue().enqueue(1, { timeout_ms: 100 }));
    await env.until(() => cluster.session.state === 'none');
  });
});
