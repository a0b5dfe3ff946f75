/** Promises about ends that are no results: each call ends in time, and says truly whether the command may have run. */
import { expect } from 'chai';
import { afterEach, beforeEach, describe, it } from 'mocha';
import { type Cluster, type ConcordError, type ConnectOptions, connect } from '../../protocol/client/index.js';
import type { Network } from '../../protocol/env.js';
import { decodeEnvelope } from '../../protocol/envelope.js';
import { OPERATIONS } from '../../protocol/operations.js';
import { FakeCluster } from './fake-cluster.js';
import { FakeWorld } from './fake-world.js';

describe('client errors', () => {
  let world: FakeWorld;
  let fake: FakeCluster;
  let cluster: Cluster;

  async function start(options: Partial<ConnectOptions> = {}): Promise<void> {
    cluster = await world.result(connect({ nodes: fake.addresses, env: world, ...options }));
    await world.until(() => cluster.members.every((member) => member.connected));
  }

  const enqueue = (value: unknown, timeout_ms = 1000) => cluster.queue().enqueue(value, { timeout_ms });
  const failure = (promise: Promise<unknown>) => world.failure<ConcordError>(promise);

  beforeEach(() => {
    world = new FakeWorld(11);
    fake = new FakeCluster(world);
  });

  afterEach(async () => {
    await world.result(cluster.close());
  });

  it('fails with a definite DEADLINE, NO_LEADER or UNREACHABLE if the command was never sent', async () => {
    await start();
    await world.result(enqueue(0));
    fake.elect('s0', '');
    await world.pass(100);
    // Nobody may be asked either: then no attempt is made at all.
    for (const node of fake.nodes) node.intercept = () => true;
    const before = world.scheduler.now();
    const waiting = failure(enqueue('behind', 500));
    for (const node of fake.nodes) node.intercept = () => false;
    expect(await waiting).to.include({ code: 'NO_LEADER', definite: true });
    expect(world.scheduler.now() - before).to.be.within(500, 510);
    for (const node of fake.nodes) node.kill();
    expect(await failure(enqueue('nobody there'))).to.include({ code: 'UNREACHABLE', definite: true });
    expect(fake.groups.s0.enqueued).to.deep.equal([0]);
  });

  it('fails with a definite error if every attempt was rejected without being proposed', async () => {
    await start();
    await world.result(enqueue(0));
    const leader = fake.node('n1');
    leader.intercept = (message, connection) => {
      if (message.kind === 'command') leader.fail(connection, message.correlation, 'OVERLOADED');
      return message.kind === 'command';
    };
    expect(await failure(enqueue(1))).to.include({ code: 'DEADLINE', definite: true });
    leader.intercept = () => false;
    expect(await world.result(enqueue(2))).to.equal(2);
    expect(fake.groups.s0.enqueued).to.deep.equal([0, 2]);
  });

  it('names the resource and the possible effect in the message of a call that got no response', async () => {
    await start();
    await world.result(enqueue(0));
    await world.result(cluster.withLock('any', () => {}));
    for (const node of fake.nodes) node.intercept = (message) => message.kind === 'command';
    const told = async (promise: Promise<unknown>) => (await failure(promise)).message;
    const jobs = cluster.queue('jobs');
    const timeout_ms = 100;
    expect(await told(jobs.enqueue(1, { timeout_ms }))).to.equal(
      'queue jobs: no response within 100 ms; it may have taken effect',
    );
    expect(await told(jobs.dequeue({ timeout_ms }))).to.equal(
      'queue jobs: no response within 100 ms; any message, lock or permit that arrives later is released',
    );
    expect(await told(cluster.lock('deploy').acquire({ wait_ms: 0, timeout_ms }))).to.equal(
      'lock deploy: no response within 100 ms; any message, lock or permit that arrives later is released',
    );
    expect(await told(cluster.command('lock.revoke', ['deploy', 0], { timeout_ms }))).to.equal(
      'lock deploy: no response within 100 ms; it may have taken effect',
    );
    const { id } = cluster.session;
    fake.expire(id);
    expect(await told(jobs.enqueue(2, { timeout_ms: 60_000 }))).to.equal(
      `queue jobs: session ${id} has ended; it may have taken effect`,
    );
    for (const node of fake.nodes) node.intercept = () => true;
    expect(await told(jobs.size({ timeout_ms }))).to.equal('queue jobs: no response within 100 ms');
    expect(await told(cluster.files.stat('a/b', { timeout_ms }))).to.equal('file a/b: no response within 100 ms');
    expect(await told(cluster.cache().get('user:7', { timeout_ms }))).to.equal('key user:7: no response within 100 ms');
    expect(await told(cluster.cache().set('user:7', 1, { timeout_ms }))).to.equal(
      'key user:7: no response within 100 ms; it may have taken effect',
    );
    for (const node of fake.nodes) node.intercept = () => false;
  });

  it('names the unresponsive node if the call was sent to one specific node', async () => {
    await start();
    fake.node('n3').intercept = () => true;
    const asked = cluster.cache().get('city', { node: 'n3', timeout_ms: 100 });
    expect((await failure(asked)).message).to.equal('key city: no response from n3 within 100 ms');
  });

  it('fails with an indefinite TIMEOUT if the command may have run, whether or not it did', async () => {
    await start();
    await world.result(enqueue(0));
    fake.node('n1').mute = true;
    expect(await failure(enqueue('ran'))).to.include({ code: 'TIMEOUT', definite: false });
    fake.node('n1').mute = false;
    fake.stuck = true;
    expect(await failure(enqueue('hangs'))).to.include({ code: 'TIMEOUT', definite: false });
    expect(fake.groups.s0.enqueued).to.deep.equal([0, 'ran']);
  });

  it('voids the sequence number of a timed-out command, so that later commands are not blocked', async () => {
    await start();
    await world.result(enqueue(0));
    // The leader loses what it gets and the connection with it, so nothing has run when the deadline passes.
    const leader = fake.node('n1');
    leader.intercept = (message) => message.kind === 'command';
    const abandoned = failure(enqueue('abandoned', 500));
    const kept = cluster.queue().enqueue('kept', { timeout_ms: 20_000 });
    expect(await abandoned).to.include({ code: 'TIMEOUT', definite: false });
    leader.intercept = () => false;
    leader.cut();
    await world.result(kept);
    expect(fake.groups.s0.enqueued).to.deep.equal([0, 'kept']);
    expect(fake.groups.s0.ran.map(([name]) => name)).to.deep.equal(['queue.enqueue', 'lane.void', 'queue.enqueue']);
  });

  it('returns a non-retryable rejection as a definite error, and continues with the next command', async () => {
    await start();
    await world.result(enqueue(0));
    const leader = fake.node('n1');
    let refusals = 1;
    leader.intercept = (message, connection) => {
      if (message.kind !== 'command' || refusals-- <= 0) return false;
      leader.fail(connection, message.correlation, 'NO_SPACE');
      return true;
    };
    const refused = failure(enqueue('no room'));
    const next = enqueue('next');
    expect(await refused).to.include({ code: 'NO_SPACE', definite: true });
    await world.result(next);
    expect(fake.groups.s0.enqueued).to.deep.equal([0, 'next']);
  });

  for (const code of ['FORBIDDEN', 'INVALID', 'TOO_BIG'] as const)
    it(`fails an acknowledgement that is rejected with ${code}, and runs the next command`, async () => {
      await start();
      await world.result(cluster.queue('jobs').produce(1));
      const [message] = await world.result(cluster.queue('jobs').consume());
      const leader = fake.node('n1');
      leader.intercept = (request, connection) => {
        if (request.kind !== 'command') return false;
        if (decodeEnvelope(request.envelope).operation !== OPERATIONS['queue.ack'].number) return false;
        leader.fail(connection, request.correlation, code);
        return true;
      };
      expect(await failure(Promise.resolve(message?.ack()))).to.include({ code, definite: true });
      await world.result(enqueue('next'));
    });

  it('resolves the outcome of an earlier attempt before it reports the rejection of a retry', async () => {
    for (const ran of [true, false]) {
      world = new FakeWorld(11);
      fake = new FakeCluster(world);
      await start();
      await world.result(enqueue(0));
      const old = fake.node('n1');
      old.mute = true;
      if (!ran) old.intercept = (message) => message.kind === 'command';
      const call = enqueue(1);
      await world.pass(20);
      // The new leader refuses the repeat at first: alone that would say nothing about the first attempt.
      const leader = fake.node('n2');
      let refusals = 1;
      leader.intercept = (message, connection) => {
        if (message.kind !== 'command' || refusals-- <= 0) return false;
        leader.fail(connection, message.correlation, 'NO_SPACE');
        return true;
      };
      fake.elect('s0', 'n2');
      if (ran) expect(await world.result(call)).to.equal(2);
      else expect(await failure(call)).to.include({ code: 'NO_SPACE', definite: true });
      expect(fake.groups.s0.enqueued).to.deep.equal(ran ? [0, 1] : [0]);
      await world.result(cluster.close());
    }
  });

  it('cancels a call when its signal aborts, with a definite error before sending and an indefinite error afterwards', async () => {
    await start();
    await world.result(enqueue(0));
    const early = new AbortController();
    early.abort();
    expect(await failure(cluster.queue().enqueue(1, { signal: early.signal }))).to.include({
      code: 'CANCELLED',
      definite: true,
    });
    fake.stuck = true;
    const late = new AbortController();
    const call = failure(cluster.queue().enqueue(2, { signal: late.signal }));
    await world.until(() => fake.proposals.length === 1);
    late.abort();
    expect(await call).to.include({ code: 'CANCELLED', definite: false });
    fake.stuck = false;
    fake.commit();
    await world.result(enqueue(3));
    expect(fake.groups.s0.enqueued).to.deep.equal([0, 2, 3]);
  });

  it('returns the result of a read that is aborted just as its response arrives', async () => {
    // In the step in which it has come, before anybody could hear of it.
    let arrived = () => {};
    const network: Network = {
      ...world.network,
      connect: (address, handlers) =>
        world.network.connect(address, {
          ...handlers,
          data(bytes) {
            handlers.data(bytes);
            arrived();
          },
        }),
    };
    await start({ env: { scheduler: world.scheduler, random: world.random, network } });
    const gone = new AbortController();
    const size = cluster.queue().size({ signal: gone.signal });
    arrived = () => gone.abort();
    expect(await world.result(size)).to.equal(0);
  });

  it('rejects immediately a call that can never be sent', async () => {
    await start();
    const at = world.scheduler.now();
    expect(await failure(cluster.queue().enqueue(undefined))).to.include({ code: 'INVALID', definite: true });
    expect(await failure(cluster.queue().enqueue(new Map()))).to.include({ code: 'INVALID', definite: true });
    expect(await failure(cluster.queue().enqueue(Buffer.alloc(1_000_001)))).to.include({ definite: true });
    expect(await failure(cluster.queue().enqueue(1, { timeout_ms: 0 }))).to.include({
      code: 'INVALID',
      definite: true,
    });
    expect(await failure(cluster.queue().enqueue(1, { node: 'n9' }))).to.include({
      code: 'UNKNOWN_NODE',
      definite: true,
    });
    expect(await failure(cluster.command('queue.size', []))).to.include({ code: 'INVALID', definite: true });
    expect(await failure(cluster.command('lane.void', []))).to.include({ code: 'INVALID', definite: true });
    expect(world.scheduler.now()).to.equal(at);
  });

  describe('with `follow: false`', () => {
    it('returns NOT_LEADER with the address of the leader, and NO_LEADER, without retrying', async () => {
      await start({ follow: false });
      await world.result(enqueue(0));
      const refused = await failure(cluster.queue().enqueue(1, { node: 'n2' }));
      expect(refused).to.include({ code: 'NOT_LEADER', definite: true });
      expect(refused.details).to.deep.equal({ leader: 'n1', address: fake.node('n1').address });
      expect(await world.result(enqueue(2))).to.equal(2);
      fake.elect('s0', '');
      await world.pass(20);
      expect(await failure(enqueue(3))).to.include({ code: 'NO_LEADER', definite: true });
      fake.elect('s0', 'n1');
      await world.pass(20);
      expect(await world.result(enqueue(4))).to.equal(3);
      expect(fake.groups.s0.enqueued).to.deep.equal([0, 2, 4]);
      // The number of a command that was surely not run goes to the next one.
      expect(fake.groups.s0.ran.map(([name]) => name)).not.to.include('lane.void');
    });

    it('fails with UNREACHABLE immediately if all nodes are down', async () => {
      await start({ follow: false });
      await world.result(enqueue(0));
      for (const node of fake.nodes) node.kill();
      await world.pass(5);
      const before = world.scheduler.now();
      expect(await failure(enqueue(1))).to.include({ code: 'UNREACHABLE', definite: true });
      expect(world.scheduler.now()).to.equal(before);
    });

    it('fails with NO_LEADER if no session can be opened', async () => {
      fake.elect('c', '');
      await start({ follow: false });
      expect(await failure(enqueue(1))).to.include({ code: 'NO_LEADER', definite: true });
    });
  });
});
