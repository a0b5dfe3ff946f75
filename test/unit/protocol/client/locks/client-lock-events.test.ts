/** Tests that a lock event, such as a revocation, reaches the holder's lock handle and listeners exactly once. */
import { expect } from 'chai';
import { afterEach, beforeEach, describe, it } from 'mocha';
import {
  type Cluster,
  type ConcordError,
  connect,
  type Lock,
  type LockNews,
} from '../../../../../protocol/client/index.js';
import { FakeCluster } from '../../../../support/client/fake-cluster.js';
import { FakeEnv } from '../../../../support/client/fake-env.js';
import type { FakeLockService } from '../../../../support/client/fake-lock-service.js';

describe('client lock events', () => {
  let env: FakeEnv;
  let fake: FakeCluster;
  let service: FakeLockService;
  let cluster: Cluster;
  let events: LockNews[];

  const errorOf = (promise: Promise<unknown>) => env.failure<ConcordError>(promise);
  const pollCount = () => fake.groups.c.executedCommands.filter(([name]) => name === 'lock.news').length;
  const acquire = (name: string): Promise<Lock> => env.result(cluster.lock(name).acquire());

  beforeEach(async () => {
    env = new FakeEnv(31);
    fake = new FakeCluster(env);
    service = fake.groups.c.locks;
    cluster = await env.result(connect({ nodes: fake.addresses, env }));
    events = [];
    cluster.onLockNews((event) => events.push(event));
  });

  afterEach(async () => {
    await env.result(cluster.close());
  });

  for (const kind of ['held_too_long', 'revoked'] as const)
    it(`marks the lock as lost on a ${kind} event`, async () => {
      const lock = await acquire('k');
      const { token } = lock;
      await env.pass(100);
      service.injectEvent(kind, 'k');
      await env.until(() => lock.signal.aborted);
      expect(await errorOf(lock.release())).to.include({ code: 'LOCK_LOST' });
      expect(events).to.deep.equal([{ kind, lock: 'k', token, owner: 1, ms: 0 }]);
      expect(cluster.session.state).to.equal('open');
    });

  it('keeps the lock held if another owner only requests it', async () => {
    const lock = await acquire('k');
    await env.pass(100);
    service.injectEvent('asked', 'k', 4000);
    await env.until(() => events.length === 1);
    expect(events[0]).to.include({ kind: 'asked', lock: 'k', ms: 4000 });
    expect(lock.state).to.equal('held');
  });

  it('marks only the affected lock as lost if several are held', async () => {
    const locks = [await acquire('a'), await acquire('b'), await acquire('c')];
    await env.pass(100);
    service.injectEvent('revoked', 'b');
    await env.until(() => events.length === 1);
    expect(locks.map(({ state }) => state)).to.deep.equal(['held', 'lost', 'held']);
  });

  it('long-polls with one command while any lock is held, and stops polling when none is', async () => {
    await env.result(cluster.queue().size());
    expect(pollCount()).to.equal(0);
    const locks = [await acquire('a'), await acquire('b')];
    await env.pass(10 * 60_000);
    expect(pollCount()).to.be.within(10, 11);
    await env.result(Promise.all(locks.map((lock) => lock.release())));
    await env.pass(60_000);
    const before = pollCount();
    await env.pass(10 * 60_000);
    expect(pollCount()).to.equal(before);
    const reacquired = await acquire('a');
    await env.pass(100);
    service.injectEvent('revoked', 'a');
    await env.until(() => reacquired.state === 'lost');
  });

  it('delivers each event once despite a lost connection and a leader change', async () => {
    await acquire('a');
    await acquire('b');
    await env.pass(100);
    fake.node('n1').dropsResponses = true;
    service.injectEvent('asked', 'a', 1);
    service.injectEvent('asked', 'b', 2);
    await env.pass(100);
    fake.elect('c', 'n2');
    fake.node('n1').kill();
    await env.until(() => events.length === 2);
    service.injectEvent('asked', 'a', 3);
    await env.until(() => events.length === 3);
    await env.pass(2 * 60_000);
    expect(events.map(({ ms }) => ms)).to.deep.equal([1, 2, 3]);
    expect(pollCount(), 'received events are confirmed and not resent').to.be.below(8);
  });

  it('keeps delivering events in the next session', async () => {
    await acquire('k');
    service.injectEvent('asked', 'k', 1);
    await env.until(() => events.length === 1);
    fake.expireSession(cluster.session.id);
    await env.until(() => cluster.session.state === 'ended');
    await acquire('k');
    service.injectEvent('asked', 'k', 2);
    await env.until(() => events.length === 3);
    expect(events.map(({ kind }) => kind)).to.deep.equal(['asked', 'lost', 'asked']);
  });

  it('polls again after a rejected poll', async () => {
    await acquire('warm');
    const apply = service.apply.bind(service);
    let rejectionsLeft = 2;
    service.apply = (name, session, lane, body) => {
      if (name !== 'lock.news' || rejectionsLeft === 0) return apply(name, session, lane, body);
      rejectionsLeft--;
      return undefined;
    };
    service.injectEvent('asked', 'warm', 1);
    await env.until(() => events.length === 1);
    service.injectEvent('asked', 'warm', 2);
    await env.until(() => events.length === 2, 10_000);
  });

  describe('a revoked lock that its owner re-acquires before the revocation event arrives', () => {
    /** Acquires a lock in mode `before`, revokes it while delaying the event, and re-acquires it in mode `after`. */
    async function revokeAndReacquire(before: 's' | 'x', after: 's' | 'x') {
      const context = cluster.lockContext();
      const [first] = await env.result(context.acquire('k', { mode: before }));
      await env.pass(100);
      const leader = fake.node('n1');
      const push = leader.pushOutcome.bind(leader);
      const delayedSends: (() => void)[] = [];
      leader.pushOutcome = (...sent) => {
        delayedSends.push(() => push(...sent));
      };
      service.injectEvent('revoked', 'k');
      const [second] = await env.result(context.acquire('k', { mode: after }));
      const deliverEvent = async () => {
        leader.pushOutcome = push;
        for (const send of delayedSends) send();
        await env.until(() => events.length === 1);
      };
      return { first, second, deliverEvent };
    }

    it('marks the old handle as lost immediately if the new fencing token cannot come from an upgrade', async () => {
      const { first, second, deliverEvent } = await revokeAndReacquire('x', 's');
      expect([first?.state, second?.state]).to.deep.equal(['lost', 'held']);
      await deliverEvent();
      expect(second?.state).to.equal('held');
    });

    it('marks the old handle as lost when the event arrives if the new fencing token could come from an upgrade', async () => {
      const { first, second, deliverEvent } = await revokeAndReacquire('s', 'x');
      await deliverEvent();
      expect([first?.state, second?.state]).to.deep.equal(['lost', 'held']);
      expect(second?.mode).to.equal('x');
    });
  });

  it('sends a release after a shared lock is lost, in case its owner was granted the lock again with the same token', async () => {
    const [lock] = await env.result(cluster.lockContext().acquire('k', { mode: 's' }));
    await env.pass(100);
    service.injectEvent('held_too_long', 'k');
    await env.until(() => lock?.state === 'lost');
    await env.until(() => service.executedCommands.at(-1)?.[0] === 'lock.release');
  });

  it("fails an acquire with LOCK_LOST if the lock's revocation event arrives before the grant response", async () => {
    const context = cluster.lockContext();
    await env.result(context.acquire('other'));
    await env.pass(100);
    const leader = fake.node('n1');
    const reply = leader.reply.bind(leader);
    const delayedSends: (() => void)[] = [];
    leader.reply = (...sent) => {
      delayedSends.push(() => reply(...sent));
    };
    const call = errorOf(context.acquire(['k', 'j']));
    await env.until(() => service.holdCount('k') === 1);
    service.injectEvent('revoked', 'k');
    await env.until(() => events.length === 1);
    leader.reply = reply;
    for (const send of delayedSends) send();
    expect(await call).to.include({ code: 'LOCK_LOST' });
    await env.until(() => service.holdCount('j') === 0);
    // Shared holders have the same token, so the grant may be newer than the revocation. The client must therefore
    // release the lock.
    await env.until(() =>
      service.executedCommands.some(([name, , lockName]) => name === 'lock.release' && lockName === 'k'),
    );
    expect(context.held.map(({ name }) => name)).to.deep.equal(['other']);
  });

  it('delivers events to every listener until it unsubscribes', async () => {
    await acquire('k');
    const otherEvents: LockNews[] = [];
    const unsubscribe = cluster.onLockNews((event) => otherEvents.push(event));
    await env.pass(100);
    service.injectEvent('asked', 'k', 1);
    await env.until(() => otherEvents.length === 1);
    unsubscribe();
    service.injectEvent('asked', 'k', 2);
    await env.until(() => events.length === 2);
    expect(otherEvents).to.have.length(1);
  });
});
