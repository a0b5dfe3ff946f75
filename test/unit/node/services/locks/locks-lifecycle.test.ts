/** Tests multi-lock requests, conversions, hold time limits, revocation, session expiry and lock events. */
import { expect } from 'chai';
import { LANE_LIMITS } from '../../../../../node/engine/lanes.js';
import { LOCK_LIMITS } from '../../../../../node/services/locks/model.js';
import { LOCK_EVENT_KINDS } from '../../../../../protocol/schema/services/locks.js';
import { createThreeSessions, LockGroup } from '../../../../support/services/lock-fixture.js';

describe('lock lifecycle', () => {
  let { group, a, b, c } = createThreeSessions();

  beforeEach(() => {
    ({ group, a, b, c } = createThreeSessions());
  });

  const holders = (name: string): string[] => group.findLock(name)?.holders ?? [];

  describe('multi-lock request', () => {
    it('grants all locks atomically, and lists them in request order', () => {
      b.acquire('two');
      const multi = a.acquire('three:s', 'two', 'one', { wait: 1000 });
      expect([multi.status, holders('one'), holders('three')]).to.deep.equal(['PENDING', [], []]);
      b.release('two');
      const { index } = group.replica;
      expect(multi.status).to.deep.equal([
        ['three', 1, index],
        ['two', 3, index],
        ['one', 3, index],
      ]);
    });

    it('waits in the queue of every requested lock, so that conflicting requests cannot overtake it', () => {
      b.acquire('two');
      a.acquire('one', 'two', { wait: 1000 });
      expect(c.acquire('one').status).to.equal('WOULD_BLOCK');
      group.wait(1000);
      expect(c.acquire('one').status).to.be.an('array');
    });

    it('increments the count of locks already held, and upgrades locks held in a weaker mode', () => {
      a.acquire('one:s');
      a.acquire('two:x');
      const { token } = a.acquire('two:s', 'one:x');
      expect(holders('one')).to.deep.equal([`${a.session}/1 x`]);
      expect(a.release('two', { count: 1 }).status).to.deep.equal([3, 1, token]);
      expect(a.release('one', { count: 1 }).status).to.have.ordered.members([3, 1, group.replica.index - 2]);
    });
  });

  describe('mode conversion', () => {
    it('queues an upgrade ahead of earlier waiters that do not hold the lock', () => {
      a.acquire('k:s');
      b.acquire('k:s');
      const nonHolder = c.acquire('k', { wait: 1000 });
      const upgrade = a.convert('k', { wait: 1000 });
      expect(group.findLock('k')?.queue).to.deep.equal([`${a.session}/1 x`, `${c.session}/1 x`]);
      b.release('k');
      expect(upgrade.status).to.deep.equal(['k', 3, group.replica.index]);
      a.release('k');
      expect(nonHolder.status).to.be.an('array');
    });

    it('grants compatible waiters immediately after a downgrade', () => {
      a.acquire('k');
      const waiting = b.acquire('k:s', { wait: 1000 });
      expect(a.convert('k:u').status).to.deep.equal(['k', 2, group.replica.index]);
      expect(waiting.status).to.deep.equal([['k', 1, group.replica.index]]);
    });

    it('does not increment the hold count, unlike an acquire that upgrades', () => {
      const { token } = a.acquire('k:s');
      a.convert('k:u');
      expect(a.convert('k:u').status, 'conversion to the current mode').to.deep.equal(['k', 2, token]);
      expect(a.release('k', { count: 1 }).status).to.deep.equal([2, 0, token]);
    });

    it('fails with NOT_HOLDER, WOULD_BLOCK or LOCK_TIMEOUT as appropriate', () => {
      expect(a.convert('k').status).to.equal('NOT_HOLDER');
      a.acquire('k:s');
      b.acquire('k:s');
      expect(a.convert('k').status).to.equal('WOULD_BLOCK');
      const late = a.convert('k', { wait: 100 });
      group.wait(100);
      expect([late.status, holders('k')[0]]).to.deep.equal(['LOCK_TIMEOUT', `${a.session}/1 s`]);
    });

    it('fails a pending upgrade if the underlying hold is lost', () => {
      a.acquire('k:s', { hold: 100 });
      b.acquire('k:s');
      const upgrade = a.convert('k', { wait: 1000 });
      const other = a.acquire('k', 'more', { wait: 1000 });
      group.wait(100);
      expect([upgrade.status, other.status]).to.deep.equal(['NOT_HOLDER', 'NOT_HOLDER']);
      b.release('k');
      expect(group.resourceUsage()).to.deep.equal({ lock_news: 1 });
    });
  });

  describe('hold time limit', () => {
    it('ends the hold at the limit, invalidates its token, and grants the next waiter in the same log entry', () => {
      const { token } = a.acquire('k', { hold: 100 });
      const next = b.acquire('k', { wait: 1000 });
      group.wait(99);
      expect(next.status).to.equal('PENDING');
      group.wait(1);
      expect(next.token).to.equal(group.replica.index);
      expect(a.release('k', { token }).status).to.equal('NOT_HOLDER');
      expect(a.pollEvents().status).to.deep.equal([[1, LOCK_EVENT_KINDS.held_too_long, 1, 'k', token, 100]]);
    });

    it('does not extend the limit on a reentrant acquire', () => {
      a.acquire('k', { hold: 100 });
      group.wait(50);
      a.acquire('k', { hold: 1000 });
      group.wait(50);
      expect(group.findLock('k')).to.equal(null);
    });

    it('measures the limit from the grant, not from the request', () => {
      a.acquire('k');
      b.acquire('k', { wait: 1000, hold: 100 });
      group.wait(500);
      a.release('k');
      group.wait(99);
      expect(holders('k')).to.deep.equal([`${b.session}/1 x`]);
      group.wait(1);
      expect(group.findLock('k')).to.equal(null);
    });
  });

  describe('revocation', () => {
    it('removes all holders immediately and invalidates their token', () => {
      const { token } = a.acquire('k:s');
      b.acquire('k:s');
      const next = c.acquire('k', { wait: 1000 });
      expect(c.revoke('k').status).to.deep.equal([token, 2]);
      expect(next.token).to.equal(group.replica.index);
      expect(a.pollEvents().status).to.deep.equal([[1, LOCK_EVENT_KINDS.revoked, 1, 'k', token, 0]]);
      expect(group.replica.query('lock.fence', ['k', token])).to.deep.equal([false, next.token]);
      expect(c.revoke('nobody’s').status).to.deep.equal([0, 0]);
    });

    it('notifies the holder of a delayed revocation, and revokes after the delay unless the holder has released the lock', () => {
      const { token } = a.acquire('k');
      expect(c.revoke('k', 100).status).to.deep.equal([0, 1]);
      expect(a.pollEvents().status).to.deep.equal([[1, LOCK_EVENT_KINDS.asked, 1, 'k', token, 100]]);
      group.wait(60);
      a.release('k');
      b.acquire('k');
      group.wait(100);
      expect(holders('k'), 'the revocation applied to the previous holder').to.deep.equal([`${b.session}/1 x`]);
      c.revoke('k', 100);
      group.wait(100);
      expect(group.findLock('k')).to.equal(null);
      expect((b.pollEvents(2).status as unknown[][]).map(([, kind]) => kind)).to.deep.equal([LOCK_EVENT_KINDS.revoked]);
    });

    it('does not let a delayed revocation extend the hold time limit', () => {
      a.acquire('k', { hold: 50 });
      c.revoke('k', 100);
      expect((a.pollEvents().status as unknown[][])[0]).to.have.property('5', 50);
      group.wait(50);
      expect((a.pollEvents(1).status as unknown[][]).map(([, kind]) => kind)).to.deep.equal([
        LOCK_EVENT_KINDS.held_too_long,
      ]);
    });
  });

  describe("end of the holder's session", () => {
    it("releases the session's locks and drops its waiting requests in the same log entry", () => {
      a.acquire('one', 'two');
      const own = b.acquire('one', { wait: 1000 });
      const next = c.acquire('one', { wait: 1000 });
      group.expire(a, b);
      expect([own.status, next.token]).to.deep.equal(['PENDING', group.replica.index]);
      expect(holders('one')).to.deep.equal([`${c.session}/1 x`]);
      expect(group.findLock('two')).to.equal(null);
      expect(group.locks.counts.holdsLostWithSession).to.equal(2);
    });

    it('releases the locks if the client closes the session', () => {
      a.acquire('k');
      const next = b.acquire('k', { wait: 1000 });
      a.close();
      expect(next.status).to.be.an('array');
    });

    it('keeps the lock unavailable for the lock delay that was specified at acquisition', () => {
      a.acquire('k', { delay: 100 });
      const next = b.acquire('k', { wait: 1000 });
      group.expire(a);
      expect(next.status).to.equal('PENDING');
      const rejected = c.acquire('k:s');
      expect(rejected.status).to.equal('WOULD_BLOCK');
      expect(c.acquire('k:s').message).to.match(/earlier requests waiting|lock delay/);
      group.wait(99);
      expect(next.status).to.equal('PENDING');
      group.wait(1);
      expect(next.token).to.equal(group.replica.index);
    });

    it('applies no lock delay if the lock was already released', () => {
      a.acquire('k', { delay: 100 });
      a.release('k');
      group.expire(a);
      expect(b.acquire('k').status).to.be.an('array');
    });
  });

  describe('lock events', () => {
    it('delivers an event to a waiting poll, and drops the event once it is confirmed', () => {
      const poll = a.pollEvents(0, 10_000);
      expect(poll.status).to.equal('PENDING');
      const { token } = a.acquire('k', 'l');
      b.revoke('k');
      expect(poll.status).to.deep.equal([[1, LOCK_EVENT_KINDS.revoked, 1, 'k', token, 0]]);
      b.revoke('l');
      expect((a.pollEvents().status as unknown[][]).map(([seq]) => seq)).to.deep.equal([1, 2]);
      expect((a.pollEvents(1).status as unknown[][]).map(([seq]) => seq)).to.deep.equal([2]);
      expect(a.pollEvents(2).status).to.deep.equal([]);
    });

    it('delivers the events of one log entry together', () => {
      a.acquire('k', { hold: 100 });
      a.acquire('l', { hold: 100 });
      const poll = a.pollEvents(0, 10_000);
      group.wait(100);
      expect(poll.status).to.have.length(2);
    });

    it('ends a waiting poll at its deadline, on cancellation, or when the session starts another poll', () => {
      const first = a.pollEvents(0, 100);
      const second = a.pollEvents(0, 100);
      expect([first.status, second.status]).to.deep.equal([[], 'PENDING']);
      group.wait(100);
      expect(second.status).to.deep.equal([]);
      const third = a.pollEvents(0, 100);
      expect(a.cancel(third)).to.equal('VOID');
      expect(group.coordination.machine.deadline()).to.equal(Number.POSITIVE_INFINITY);
    });

    it('drops the oldest event at the per-session limit', () => {
      const limited = new LockGroup({ session_news_max: 2 });
      const session = limited.openSession();
      for (const name of ['a', 'b', 'c']) {
        session.acquire(name);
        session.revoke(name);
      }
      expect((session.pollEvents().status as unknown[][]).map(([, , , lock]) => lock)).to.deep.equal(['b', 'c']);
      limited.expire(session);
      expect(limited.resourceUsage()).to.deep.equal({});
    });
  });

  it('fails a waiter with WAIT_LIMIT if its session has no space for the response, and grants the next waiter', () => {
    const limitedGroup = new LockGroup(LOCK_LIMITS, { lanes: { ...LANE_LIMITS, session_bytes_max: 200 } });
    const [holder, full, next] = [limitedGroup.openSession(), limitedGroup.openSession(), limitedGroup.openSession()];
    holder.acquire('k');
    const waiting = full.acquire('k', { wait: 1000 });
    const behind = next.acquire('k', { wait: 1000 });
    // Leave two unconfirmed outcomes in the session.
    for (const owner of [7, 8]) full.acquire('k', { owner, wait: 10 });
    limitedGroup.wait(10);
    holder.release('k');
    expect([waiting.status, Array.isArray(behind.status)]).to.deep.equal(['WAIT_LIMIT', true]);
  });
});
