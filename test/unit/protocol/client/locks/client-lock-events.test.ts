/** Tests that a lock event, such as a revocation, reaches the holder's lock handle and listeners exactly once. */
import { expect } from 'chai';
import { afterEach, beforeEach, describe, it } from 'mocha';
import {
  type Cluster,
  type ConcordError,
  connect,
  type Lock,
  type LockEvent,
} from '../../../../../protocol/client/index.js';
import { DirectSession } from '../../../../support/client/direct-session.js';
import { FakeCluster } from '../../../../support/client/fake-cluster.js';
import { FakeEnv } from '../../../../support/client/fake-env.js';
import { LockState } from '../../../../support/client/lock-state.js';

/** A grace period that does not end during any test. */
const GRACE_MS = 600_000;

describe('client lock events', () => {
  let env: FakeEnv;
  let fake: FakeCluster;
  let service: LockState;
  let operator: DirectSession;
  let cluster: Cluster;
  let events: LockEvent[];

  const errorOf = (promise: Promise<unknown>) => env.failure<ConcordError>(promise);
  const pollCount = () => fake.groups.c.executedNames.filter((name) => name === 'lock.news').length;
  const acquire = (name: string): Promise<Lock> => env.result(cluster.lock(name).acquire());
  const revoke = (name: string) => operator.run(fake.groups.c, 'lock.revoke', [name, 0]);
  /** Asks the holder to release a lock. A later request can shorten the grace period, but not extend it. */
  const askToRelease = (name: string, grace_ms = GRACE_MS) =>
    operator.run(fake.groups.c, 'lock.revoke', [name, grace_ms]);

  beforeEach(async () => {
    env = new FakeEnv(31);
    fake = new FakeCluster(env);
    service = new LockState(fake.groups.c);
    operator = new DirectSession(fake);
    cluster = await env.result(connect({ nodes: fake.addresses, env }));
    events = [];
    cluster.onLockNews((event) => events.push(event));
  });

  afterEach(async () => {
    await env.result(cluster.close());
  });

  for (const kind of ['held_too_long', 'revoked'] as const)
    it(`marks the lock as lost on a ${kind} event`, async () => {
      const lock = await env.result(cluster.lock('k').acquire(kind === 'held_too_long' ? { hold_ms: 100 } : {}));
      const { token } = lock;
      const grantedAt = fake.groups.c.machine.time;
      await env.pass(grantedAt + 100 - fake.groups.c.time);
      if (kind === 'revoked') revoke('k');
      await env.until(() => lock.signal.aborted);
      expect(await errorOf(lock.release())).to.include({ code: 'LOCK_LOST' });
      expect(events).to.deep.equal([{ kind, lock: 'k', token, owner: 1, ms: 100 }]);
      expect(cluster.session.state).to.equal('open');
    });

  it('keeps the lock held if another owner only requests it', async () => {
    const lock = await acquire('k');
    await env.pass(100);
    askToRelease('k', 4000);
    await env.until(() => events.length === 1);
    expect(events[0]).to.include({ kind: 'asked', lock: 'k', ms: 4000 });
    expect(lock.state).to.equal('held');
  });

  it('marks only the affected lock as lost if several are held', async () => {
    const locks = [await acquire('a'), await acquire('b'), await acquire('c')];
    await env.pass(100);
    revoke('b');
    await env.until(() => events.length === 1);
    expect(locks.map(({ state }) => state)).to.deep.equal(['held', 'lost', 'held']);
  });

  it('long-polls with one command while any lock is held, and stops polling when none is', async () => {
    await env.result(cluster.queue().size());
    expect(pollCount()).to.equal(0);
    const locks = [await acquire('a'), await acquire('b')];
    await env.pass(10 * 60_000);
    expect(pollCount()).to.equal(1);
    await env.result(Promise.all(locks.map((lock) => lock.release())));
    // An event ends the poll in flight, which would otherwise wait for a day.
    await acquire('c');
    revoke('c');
    await env.until(() => events.length === 1);
    await env.pass(10 * 60_000);
    expect(pollCount()).to.equal(1);
    const reacquired = await acquire('a');
    await env.pass(100);
    revoke('a');
    await env.until(() => reacquired.state === 'lost');
  });

  it('delivers each event once despite a lost connection and a leader change', async () => {
    await acquire('a');
    await acquire('b');
    await env.pass(100);
    fake.node('n1').dropsResponses = true;
    askToRelease('a', 500_000);
    askToRelease('b', 400_000);
    await env.pass(100);
    fake.elect('c', 'n2');
    fake.node('n1').kill();
    await env.until(() => events.length === 2);
    askToRelease('a', 300_000);
    await env.until(() => events.length === 3);
    await env.pass(2 * 60_000);
    expect(events.map(({ ms }) => ms)).to.deep.equal([500_000, 400_000, 300_000]);
    expect(pollCount(), 'received events are confirmed and not resent').to.be.below(8);
  });

  it('keeps delivering events in the next session', async () => {
    await acquire('k');
    askToRelease('k');
    await env.until(() => events.length === 1);
    fake.expireSession(cluster.session.id);
    await env.until(() => cluster.session.state === 'ended');
    await acquire('k');
    askToRelease('k');
    await env.until(() => events.length === 3);
    expect(events.map(({ kind }) => kind)).to.deep.equal(['asked', 'lost', 'asked']);
  });

  it('polls again after a rejected poll', async () => {
    await acquire('warm');
    await env.until(() => pollCount() === 1);
    let rejectionsLeft = 2;
    fake.groups.c.rejectWith = (name) => (name === 'lock.news' && rejectionsLeft-- > 0 ? 'UNKNOWN_COMMAND' : undefined);
    askToRelease('warm');
    await env.until(() => events.length === 1);
    askToRelease('warm');
    await env.until(() => events.length === 2, 10_000);
    expect(rejectionsLeft, 'a third poll followed the two rejected polls').to.be.below(0);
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
      revoke('k');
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
    const [lock] = await env.result(cluster.lockContext().acquire('k', { mode: 's', hold_ms: 100 }));
    await env.until(() => lock?.state === 'lost');
    await env.until(() => service.operations.at(-1) === 'lock.release k');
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
    revoke('k');
    await env.until(() => events.length === 1);
    leader.reply = reply;
    for (const send of delayedSends) send();
    expect(await call).to.include({ code: 'LOCK_LOST' });
    await env.until(() => service.holdCount('j') === 0);
    // Shared holders have the same token, so the grant may be newer than the revocation. The client must therefore
    // release the lock.
    await env.until(() => service.operations.includes('lock.release k'));
    expect(context.held.map(({ name }) => name)).to.deep.equal(['other']);
  });

  it('delivers events to every listener until it unsubscribes', async () => {
    await acquire('k');
    const otherEvents: LockEvent[] = [];
    const unsubscribe = cluster.onLockNews((event) => otherEvents.push(event));
    await env.pass(100);
    askToRelease('k');
    await env.until(() => otherEvents.length === 1);
    unsubscribe();
    askToRelease('k');
    await env.until(() => events.length === 2);
    expect(otherEvents).to.have.length(1);
  });
});
