/** Tests client errors: every call ends within its timeout, and correctly reports whether the command may have run. */
import { expect } from 'chai';
import { afterEach, beforeEach, describe, it } from 'mocha';
import { type Cluster, type ConcordError, type ConnectOptions, connect } from '../../../../protocol/client/index.js';
import type { Network } from '../../../../protocol/platform/env.js';
import { OPERATIONS } from '../../../../protocol/schema/operations.js';
import { JOB_CHUNK_SERVICE } from '../../../../protocol/schema/services/queues/job-chunks.js';
import { decodeEnvelope } from '../../../../protocol/wire/envelope.js';
import { FakeCluster } from '../../../support/client/fake-cluster.js';
import { FakeEnv } from '../../../support/client/fake-env.js';
import { queuedValues } from '../../../support/client/queue-state.js';

describe('client errors', () => {
  let env: FakeEnv;
  let fake: FakeCluster;
  let cluster: Cluster;

  async function connectClient(options: Partial<ConnectOptions> = {}): Promise<void> {
    cluster = await env.result(connect({ nodes: fake.addresses, env, ...options }));
    await env.until(() => cluster.members.every((member) => member.connected));
  }

  const enqueue = (value: unknown, timeout_ms = 1000) => cluster.queue().enqueue(value, { timeout_ms });
  const errorOf = (promise: Promise<unknown>) => env.failure<ConcordError>(promise);

  beforeEach(() => {
    env = new FakeEnv(11);
    fake = new FakeCluster(env);
  });

  afterEach(async () => {
    await env.result(cluster.close());
  });

  it('fails with a definite DEADLINE, NO_LEADER or UNREACHABLE if the command was never sent', async () => {
    await connectClient();
    await env.result(enqueue(0));
    fake.elect('s0', '');
    await env.pass(100);
    // The nodes also ignore queries for the leader, so the client makes no attempt to send the command.
    for (const node of fake.nodes) node.intercept = () => true;
    const before = env.scheduler.now();
    const waiting = errorOf(enqueue('behind', 500));
    for (const node of fake.nodes) node.intercept = () => false;
    expect(await waiting).to.include({ code: 'NO_LEADER', definite: true });
    expect(env.scheduler.now() - before).to.be.within(500, 510);
    for (const node of fake.nodes) node.kill();
    expect(await errorOf(enqueue('nobody there'))).to.include({ code: 'UNREACHABLE', definite: true });
    expect(queuedValues(fake.groups.s0)).to.deep.equal([0]);
  });

  it('fails with a definite error if every attempt was rejected without being proposed', async () => {
    await connectClient();
    await env.result(enqueue(0));
    const leader = fake.node('n1');
    leader.intercept = (message, connection) => {
      if (message.kind === 'command') leader.fail(connection, message.correlation, 'OVERLOADED');
      return message.kind === 'command';
    };
    expect(await errorOf(enqueue(1))).to.include({ code: 'DEADLINE', definite: true });
    leader.intercept = () => false;
    expect(await env.result(enqueue(2))).to.equal(2);
    expect(queuedValues(fake.groups.s0)).to.deep.equal([0, 2]);
  });

  it('names the resource and the possible effect in the message of a call that got no response', async () => {
    await connectClient();
    await env.result(enqueue(0));
    await env.result(cluster.withLock('any', () => {}));
    for (const node of fake.nodes) node.intercept = (message) => message.kind === 'command';
    const errorMessageOf = async (promise: Promise<unknown>) => (await errorOf(promise)).message;
    const jobs = cluster.queue('jobs');
    const timeout_ms = 100;
    expect(await errorMessageOf(jobs.enqueue(1, { timeout_ms }))).to.equal(
      'queue jobs: no response within 100 ms; it may have taken effect',
    );
    expect(await errorMessageOf(jobs.dequeue({ timeout_ms }))).to.equal(
      'queue jobs: no response within 100 ms; any message, lock or permit that arrives later is released',
    );
    expect(await errorMessageOf(cluster.lock('deploy').acquire({ wait_ms: 0, timeout_ms }))).to.equal(
      'lock deploy: no response within 100 ms; any message, lock or permit that arrives later is released',
    );
    expect(await errorMessageOf(cluster.command('lock.revoke', ['deploy', 0], { timeout_ms }))).to.equal(
      'lock deploy: no response within 100 ms; it may have taken effect',
    );
    const { id } = cluster.session;
    fake.expireSession(id);
    expect(await errorMessageOf(jobs.enqueue(2, { timeout_ms: 60_000 }))).to.equal(
      `queue jobs: session ${id} has ended; it may have taken effect`,
    );
    for (const node of fake.nodes) node.intercept = () => true;
    expect(await errorMessageOf(jobs.size({ timeout_ms }))).to.equal('queue jobs: no response within 100 ms');
    expect(await errorMessageOf(cluster.files.stat('a/b', { timeout_ms }))).to.equal(
      'file a/b: no response within 100 ms',
    );
    expect(await errorMessageOf(cluster.cache().get('user:7', { timeout_ms }))).to.equal(
      'key user:7: no response within 100 ms',
    );
    expect(await errorMessageOf(cluster.cache({ durability: 'memory' }).set('user:7', 1, { timeout_ms }))).to.equal(
      'key user:7: no response within 100 ms; it may have taken effect',
    );
    for (const node of fake.nodes) node.intercept = () => false;
  });

  it('names the unresponsive node if the call was sent to one specific node', async () => {
    await connectClient();
    fake.node('n3').intercept = () => true;
    const call = cluster.cache().get('city', { node: 'n3', timeout_ms: 100 });
    expect((await errorOf(call)).message).to.equal('key city: no response from n3 within 100 ms');
  });

  it('fails with an indefinite TIMEOUT if the command may have run, whether or not it did', async () => {
    await connectClient();
    await env.result(enqueue(0));
    fake.node('n1').dropsResponses = true;
    expect(await errorOf(enqueue('ran'))).to.include({ code: 'TIMEOUT', definite: false });
    fake.node('n1').dropsResponses = false;
    fake.commitsBlocked = true;
    expect(await errorOf(enqueue('hangs'))).to.include({ code: 'TIMEOUT', definite: false });
    expect(queuedValues(fake.groups.s0)).to.deep.equal([0, 'ran']);
  });

  it('cancels the sequence number of a timed-out command, so that later commands are not blocked', async () => {
    await connectClient();
    await env.result(enqueue(0));
    // The leader drops the commands and later the connection, so nothing has run when the deadline passes.
    const leader = fake.node('n1');
    leader.intercept = (message) => message.kind === 'command';
    const abandoned = errorOf(enqueue('abandoned', 500));
    // Calls of one iteration would share a batch.
    await env.pass(1);
    const laterCall = cluster.queue().enqueue('kept', { timeout_ms: 20_000 });
    expect(await abandoned).to.include({ code: 'TIMEOUT', definite: false });
    leader.intercept = () => false;
    leader.resetConnections();
    await env.result(laterCall);
    expect(queuedValues(fake.groups.s0)).to.deep.equal([0, 'kept']);
    expect(fake.groups.s0.executedNames).to.deep.equal(['queue.enqueue', 'lane.void', 'queue.enqueue']);
  });

  it('returns a non-retryable rejection as a definite error, and continues with the next command', async () => {
    await connectClient();
    await env.result(enqueue(0));
    const leader = fake.node('n1');
    let rejectionsLeft = 1;
    leader.intercept = (message, connection) => {
      if (message.kind !== 'command' || rejectionsLeft-- <= 0) return false;
      leader.fail(connection, message.correlation, 'NO_SPACE');
      return true;
    };
    const rejection = errorOf(enqueue('no room'));
    await env.pass(0);
    const next = enqueue('next');
    expect(await rejection).to.include({ code: 'NO_SPACE', definite: true });
    await env.result(next);
    expect(queuedValues(fake.groups.s0)).to.deep.equal([0, 'next']);
  });

  for (const code of ['FORBIDDEN', 'INVALID', 'TOO_BIG'] as const)
    it(`fails an acknowledgement that is rejected with ${code}, and runs the next command`, async () => {
      await connectClient();
      await env.result(cluster.queue('jobs').produce(1));
      const [message] = await env.result(cluster.queue('jobs').consume());
      const leader = fake.node('n1');
      leader.intercept = (request, connection) => {
        if (request.kind !== 'command') return false;
        if (decodeEnvelope(request.envelope).operation !== OPERATIONS['queue.ack'].number) return false;
        leader.fail(connection, request.correlation, code);
        return true;
      };
      expect(await errorOf(Promise.resolve(message?.ack()))).to.include({ code, definite: true });
      await env.result(enqueue('next'));
    });

  it("reports a retry's rejection only if the first attempt did not run, and otherwise returns that attempt's result", async () => {
    for (const ran of [true, false]) {
      env = new FakeEnv(11);
      fake = new FakeCluster(env);
      await connectClient();
      await env.result(enqueue(0));
      const oldLeader = fake.node('n1');
      oldLeader.dropsResponses = true;
      if (!ran) oldLeader.intercept = (message) => message.kind === 'command';
      const call = enqueue(1);
      await env.pass(20);
      // The new leader rejects the first retry. That rejection does not show whether the first attempt ran.
      const leader = fake.node('n2');
      let rejectionsLeft = 1;
      leader.intercept = (message, connection) => {
        if (message.kind !== 'command' || rejectionsLeft-- <= 0) return false;
        leader.fail(connection, message.correlation, 'NO_SPACE');
        return true;
      };
      fake.elect('s0', 'n2');
      if (ran) expect(await env.result(call)).to.equal(2);
      else expect(await errorOf(call)).to.include({ code: 'NO_SPACE', definite: true });
      expect(queuedValues(fake.groups.s0)).to.deep.equal(ran ? [0, 1] : [0]);
      await env.result(cluster.close());
    }
  });

  it('cancels a call when its signal aborts, with a definite error before sending and an indefinite error afterwards', async () => {
    await connectClient();
    await env.result(enqueue(0));
    const early = new AbortController();
    early.abort();
    expect(await errorOf(cluster.queue().enqueue(1, { signal: early.signal }))).to.include({
      code: 'CANCELLED',
      definite: true,
    });
    fake.commitsBlocked = true;
    const late = new AbortController();
    const call = errorOf(cluster.queue().enqueue(2, { signal: late.signal }));
    await env.until(() => fake.proposals.length === 1);
    late.abort();
    expect(await call).to.include({ code: 'CANCELLED', definite: false });
    fake.commitsBlocked = false;
    fake.commit();
    await env.result(enqueue(3));
    expect(queuedValues(fake.groups.s0)).to.deep.equal([0, 2, 3]);
  });

  it('returns the result of a read that is aborted just as its response arrives', async () => {
    // Abort in the same tick in which the response arrives, before the caller can observe it.
    let onData = () => {};
    const network: Network = {
      ...env.network,
      connect: (address, handlers) =>
        env.network.connect(address, {
          ...handlers,
          data(bytes) {
            handlers.data(bytes);
            onData();
          },
        }),
    };
    await connectClient({ env: { scheduler: env.scheduler, random: env.random, network } });
    const controller = new AbortController();
    const size = cluster.queue().size({ signal: controller.signal });
    onData = () => controller.abort();
    expect(await env.result(size)).to.equal(0);
  });

  it('rejects immediately a call that can never be sent', async () => {
    await connectClient();
    const start_ms = env.scheduler.now();
    expect(await errorOf(cluster.queue().enqueue(undefined))).to.include({ code: 'INVALID', definite: true });
    expect(await errorOf(cluster.queue().enqueue(new Map()))).to.include({ code: 'INVALID', definite: true });
    expect(
      await errorOf(cluster.queue().enqueue(Buffer.alloc(JOB_CHUNK_SERVICE.limits.chunked_value_bytes_max.value + 1))),
    ).to.include({ definite: true });
    expect(await errorOf(cluster.queue().enqueue(1, { timeout_ms: 0 }))).to.include({
      code: 'INVALID',
      definite: true,
    });
    expect(await errorOf(cluster.queue().enqueue(1, { node: 'n9' }))).to.include({
      code: 'UNKNOWN_NODE',
      definite: true,
    });
    expect(await errorOf(cluster.command('queue.size', []))).to.include({ code: 'INVALID', definite: true });
    expect(await errorOf(cluster.command('lane.void', []))).to.include({ code: 'INVALID', definite: true });
    expect(env.scheduler.now()).to.equal(start_ms);
  });

  describe('with redirects disabled (`follow: false`)', () => {
    it('returns NOT_LEADER with the address of the leader, and NO_LEADER, without retrying', async () => {
      await connectClient({ follow: false });
      await env.result(enqueue(0));
      const rejection = await errorOf(cluster.queue().enqueue(1, { node: 'n2' }));
      expect(rejection).to.include({ code: 'NOT_LEADER', definite: true });
      expect(rejection.details).to.deep.equal({ leader: 'n1', address: fake.node('n1').address });
      expect(await env.result(enqueue(2))).to.equal(2);
      fake.elect('s0', '');
      await env.pass(20);
      expect(await errorOf(enqueue(3))).to.include({ code: 'NO_LEADER', definite: true });
      fake.elect('s0', 'n1');
      await env.pass(20);
      expect(await env.result(enqueue(4))).to.equal(3);
      expect(queuedValues(fake.groups.s0)).to.deep.equal([0, 2, 4]);
      // The next command reuses the sequence number of a command that definitely did not run.
      expect(fake.groups.s0.executedNames).not.to.include('lane.void');
    });

    it('fails with UNREACHABLE immediately if all nodes are down', async () => {
      await connectClient({ follow: false });
      await env.result(enqueue(0));
      for (const node of fake.nodes) node.kill();
      await env.pass(5);
      const before = env.scheduler.now();
      expect(await errorOf(enqueue(1))).to.include({ code: 'UNREACHABLE', definite: true });
      expect(env.scheduler.now()).to.equal(before);
    });

    /** Connects through a follower, and returns before the client has connected to the other nodes. */
    async function connectToFollower(): Promise<void> {
      cluster = await env.result(connect({ nodes: [fake.node('n2').address], env, follow: false }));
      expect(cluster.members.filter(({ connected }) => connected).map(({ id }) => id)).to.deep.equal(['n2']);
    }

    it('returns NOT_LEADER instead of UNREACHABLE while it is still connecting to the leader', async () => {
      await connectToFollower();
      const rejection = await errorOf(enqueue(1));
      expect(rejection).to.include({ code: 'NOT_LEADER', definite: true });
      expect(rejection.details).to.deep.equal({ leader: 'n1', address: fake.node('n1').address });
    });

    it('sends a read to a named node to which it is still connecting', async () => {
      await connectToFollower();
      expect(await env.result(cluster.queue().size({ node: 'n1' }))).to.equal(0);
    });

    it('sends a command to a named node to which it is still reconnecting', async () => {
      await connectClient({ follow: false });
      await env.result(enqueue(0));
      fake.node('n2').kill();
      await env.pass(5000);
      fake.node('n2').listen();
      fake.elect('s0', 'n2');
      await env.until(() => cluster.leaderOf('s0') === 'n2');
      expect(await env.result(cluster.queue().enqueue(1, { node: 'n2' }))).to.equal(2);
    });

    it('fails with UNREACHABLE before its timeout once the attempt to connect to the leader has failed', async () => {
      fake.node('n1').kill();
      await connectToFollower();
      const before = env.scheduler.now();
      expect(await errorOf(enqueue(1, 60_000))).to.include({ code: 'UNREACHABLE', definite: true });
      expect(env.scheduler.now() - before).to.be.below(1000);
    });

    it('fails with NO_LEADER if no session can be opened', async () => {
      fake.elect('c', '');
      await connectClient({ follow: false });
      expect(await errorOf(enqueue(1))).to.include({ code: 'NO_LEADER', definite: true });
    });
  });
});
