/** Tests lock grants, wait order, fencing tokens, release and limits. */
import { expect } from 'chai';
import { RULES_V5 } from '../../../../../node/engine/rules.js';
import { NEWEST_ENTRY_VERSION } from '../../../../../node/raft/entry-batch.js';
import { LIMITS } from '../../../../../protocol/limits.js';
import { createThreeSessions, LockGroup } from '../../../../support/services/lock-fixture.js';

describe('lock service', () => {
  let { group, a, b, c } = createThreeSessions();

  beforeEach(() => {
    ({ group, a, b, c } = createThreeSessions());
  });

  describe('grants', () => {
    for (const [held, asked, given] of [
      ['s', 's', true],
      ['s', 'u', true],
      ['u', 's', true],
      ['u', 'u', false],
      ['s', 'x', false],
      ['u', 'x', false],
      ['x', 's', false],
      ['x', 'u', false],
      ['x', 'x', false],
    ] as const) {
      it(`${given ? 'grants' : 'does not grant'} mode ${asked} while another owner holds mode ${held}`, () => {
        a.acquire(`k:${held}`);
        const request = b.acquire(`k:${asked}`);
        if (given) expect(request.status).to.be.an('array');
        else expect(request.status).to.equal('WOULD_BLOCK');
      });
    }

    it('uses the log index of the grant as the fencing token', () => {
      expect(a.acquire('k').status).to.deep.equal([['k', 3, group.replica.index]]);
    });

    it('treats two owners in one session as separate holders', () => {
      a.acquire('k', { owner: 1 });
      expect(a.acquire('k', { owner: 2 }).status).to.equal('WOULD_BLOCK');
    });

    it('does not let a shared request overtake a conflicting waiter', () => {
      a.acquire('k:s');
      b.acquire('k', { wait: 1000 });
      expect(c.acquire('k:s').status).to.equal('WOULD_BLOCK');
      expect(c.acquire('k:s', { wait: 1000 }).status).to.equal('PENDING');
      expect(group.findLock('k')?.queue).to.deep.equal([`${b.session}/1 x`, `${c.session}/1 s`]);
    });

    it('lets a request overtake a waiter that it does not conflict with', () => {
      a.acquire('k:u');
      b.acquire('k:u', { wait: 1000 });
      expect(c.acquire('k:s').status).to.be.an('array');
    });

    it("grants a request that was queued behind its own owner's request", () => {
      b.acquire('busy');
      const both = a.acquire('k:s', 'busy:s', { wait: 1000 });
      const behind = a.acquire('k', { wait: 1000 });
      expect(behind.status).to.equal('PENDING');
      b.release('busy');
      expect([both.status, behind.status].map(Array.isArray)).to.deep.equal([true, true]);
      expect(group.findLock('k')).to.deep.include({ holders: [`${a.session}/1 x`], queue: [] });
    });

    it('grants waiters in arrival order, as many together as are compatible', () => {
      a.acquire('k');
      const waits = ['k:s', 'k:u', 'k:s', 'k:u', 'k', 'k:s'].map((spec, i) =>
        b.acquire(spec, { owner: i, wait: 1000 }),
      );
      a.release('k');
      expect(waits.map(({ status }) => Array.isArray(status))).to.deep.equal([true, true, true, false, false, false]);
      expect(group.settleOrder).to.deep.equal([0, 1, 2].map((i) => waits[i]?.key));
    });
  });

  describe('lock held by another owner', () => {
    it('rejects a non-waiting request with WOULD_BLOCK and lists the holders', () => {
      a.acquire('k:s');
      b.acquire('k:s', { owner: 7 });
      const rejected = c.acquire('k');
      expect(rejected.status).to.equal('WOULD_BLOCK');
      expect(rejected.message).to.equal(`k is held by anna (session ${a.session}) in shared mode`);
      expect(rejected.details).to.deep.equal({
        lock: 'k',
        holders: [
          { session: a.session, client: 'anna', owner: 1, lock: 'k', mode: 1 },
          { session: b.session, client: 'bert', owner: 7, lock: 'k', mode: 1 },
        ],
        position: 1,
      });
    });

    it('fails a waiter with LOCK_TIMEOUT at its deadline, and reports the holder and the queue position', () => {
      a.acquire('k');
      b.acquire('k', { wait: 1000 });
      const late = c.acquire('k', { wait: 500 });
      group.wait(499);
      expect(late.status).to.equal('PENDING');
      group.wait(1);
      expect(late.status).to.equal('LOCK_TIMEOUT');
      expect(late.message).to.match(/^k is held by anna \(session \d+\) in exclusive mode; timed out after 500 ms$/);
      expect(late.details).to.deep.include({ lock: 'k', position: 2 });
    });

    it('grants the next waiter when an earlier waiter cancels or times out', () => {
      a.acquire('k:s');
      const first = b.acquire('k', { wait: 100 });
      const second = c.acquire('k:s', { wait: 1000 });
      group.wait(100);
      expect([first.status, second.status]).to.deep.equal(['LOCK_TIMEOUT', [['k', 1, group.findLock('k')?.token]]]);
      const third = b.acquire('k', { wait: 1000 });
      const fourth = b.acquire('k:s', { owner: 2, wait: 1000 });
      expect(b.cancel(third)).to.equal('VOID');
      expect([third.status, Array.isArray(fourth.status)], 'the cancelled request is never granted').to.deep.equal([
        'PENDING',
        true,
      ]);
    });

    it('never grants a request that has timed out or was cancelled', () => {
      a.acquire('k');
      const late = b.acquire('k', { wait: 100 });
      const cancelled = b.acquire('k', { wait: 1000 });
      b.cancel(cancelled);
      group.wait(100);
      a.release('k');
      expect([late.status, cancelled.status, group.findLock('k')]).to.deep.equal(['LOCK_TIMEOUT', 'PENDING', null]);
    });
  });

  describe('reentrant acquire', () => {
    it('increments the hold count immediately, with the same token and ahead of waiters', () => {
      const { token } = a.acquire('k');
      b.acquire('k', { wait: 1000 });
      expect(a.acquire('k:s').status, 'a request for a weaker mode returns the held mode').to.deep.equal([
        ['k', 3, token],
      ]);
      expect(a.release('k', { count: 1 }).status).to.deep.equal([3, 1, token]);
      expect(a.release('k', { count: 1 }).status).to.deep.equal([3, 0, token]);
      expect(group.findLock('k')?.holders).to.deep.equal([`${b.session}/1 x`]);
    });

    it('releases all nested holds if no count is specified', () => {
      const { token } = a.acquire('k');
      a.acquire('k');
      expect(a.release('k').status).to.deep.equal([3, 0, token]);
      expect(group.findLock('k')).to.equal(null);
    });

    it('fails with REENTRANCY_LIMIT above the maximum hold count', () => {
      const limited = new LockGroup({ reentrancy_max: 2 });
      const session = limited.openSession();
      session.acquire('k');
      session.acquire('k');
      expect(session.acquire('k').status).to.equal('REENTRANCY_LIMIT');
      expect(session.acquire('k', 'other').status).to.equal('REENTRANCY_LIMIT');
      expect(limited.findLock('other'), 'all or nothing').to.equal(null);
    });
  });

  describe('release', () => {
    it('rejects a release by a non-holder, with a stale token, or with a count above the hold count', () => {
      const { token } = a.acquire('k');
      expect(b.release('k').status).to.equal('NOT_HOLDER');
      expect(a.release('k', { owner: 2 }).status).to.equal('NOT_HOLDER');
      expect(a.release('other').status).to.equal('NOT_HOLDER');
      expect(a.release('k', { token: token - 1 }).status).to.equal('STALE_TOKEN');
      expect(a.release('k', { count: 2 }).status).to.equal('INVALID');
      expect(a.release('k', { token }).status).to.deep.equal([3, 0, token]);
      expect(a.release('k', { token }).status).to.equal('NOT_HOLDER');
    });
  });

  describe('fencing tokens', () => {
    it('gives sharers the same token, and raises it when the lock enters or leaves exclusive mode', () => {
      const shared = a.acquire('k:s').token;
      expect(b.acquire('k:u').token).to.equal(shared);
      a.release('k');
      const [, , exclusiveToken] = b.convert('k').status as [string, number, number];
      expect(exclusiveToken).to.equal(group.replica.index);
      const [, , sharedToken] = b.convert('k:s').status as [string, number, number];
      expect(sharedToken).to.equal(group.replica.index);
      expect(a.acquire('k:s').token).to.equal(sharedToken);
    });

    it('raises the token for each new holder, even if the lock was unused in between', () => {
      const tokens = [a, b, c].map((session) => {
        const { token } = session.acquire('k');
        session.release('k');
        return token;
      });
      expect(tokens).to.deep.equal([...tokens].sort((x, y) => x - y));
      expect(new Set(tokens).size).to.equal(3);
    });

    it('issues a new token to a shared holder if the lock had no holder in between', () => {
      const { token } = a.acquire('k:s');
      const both = c.acquire('k:s', 'other', { wait: 0 });
      expect(both.token).to.equal(token);
      b.acquire('other', { wait: 10_000 });
      const waiting = b.acquire('k', 'other', { owner: 2, wait: 10_000 });
      a.release('k');
      c.release('k');
      expect(waiting.status).to.equal('PENDING');
      expect(a.acquire('k:s', { wait: 10_000 }).status, 'queued behind the exclusive waiter').to.equal('PENDING');
      b.cancel(waiting);
      expect(group.findLock('k')?.token).to.be.above(token);
    });

    it('never gives successive holders the same token, even if a grant and a revocation occur in one log entry', () => {
      a.acquire('k', { hold: 100 });
      const second = b.acquire('k', { wait: 1000 });
      const third = c.acquire('k', { wait: 1000 });
      // The next log entry first expires the hold of `a` and grants the lock to `b`. Its command then revokes the lock
      // from `b`.
      group.replica.time += 100;
      a.revoke('k');
      expect(second.status).to.be.an('array');
      expect(third.status, 'a grant in this entry could not have a higher token').to.equal('PENDING');
      group.wait(1);
      expect(third.token).to.be.above(second.token);
    });

    it('never gives successive holders the same token, even if several revocations are due at the same time', () => {
      a.acquire('k:s');
      b.acquire('k:s');
      const upgrade = b.convert('k', { wait: 1000 });
      const third = c.acquire('k:s', { wait: 1000 });
      a.revoke('k', 100);
      // The revocation removes holder `a`, which lets the upgrade of `b` through, and then removes `b` too.
      group.wait(100);
      expect(upgrade.status).to.deep.equal(['k', 3, group.replica.index]);
      expect(third.status, 'a grant in this entry could not have a higher token').to.equal('PENDING');
      group.wait(1);
      expect(third.token).to.be.above(group.replica.index - 1);
    });
  });

  describe('validation and limits', () => {
    it('rejects an invalid mode or name, an empty lock list, and a duplicate lock', () => {
      expect(a.run('lock.acquire', [1, [['k', 4]], 0, 0, 0, 0, '']).status).to.equal('INVALID');
      expect(a.run('lock.acquire', [1, [], 0, 0, 0, 0, '']).status).to.equal('INVALID');
      expect(a.acquire('k', 'k:s').status).to.equal('INVALID');
      for (const name of ['', 'a\nb', '\u202e'])
        expect(a.run('lock.acquire', [1, [[name, 3]], 0, 0, 0, 0, '']).status).to.equal('INVALID');
      expect(a.run('lock.acquire', [1, [['ü'.repeat(LIMITS.name_length_max), 3]], 0, 0, 0, 0, '']).status).to.be.an(
        'array',
      );
    });

    it('limits the number of locks, and the number of holds in total and per session', () => {
      const limited = new LockGroup({ locks_max: 3, lock_holds_max: 5, session_holds_max: 4 });
      const firstSession = limited.openSession();
      const secondSession = limited.openSession();
      expect(firstSession.acquire('a:s', 'b:s', 'c:s').status).to.be.an('array');
      expect(firstSession.acquire('d').status, 'locks').to.equal('LOCK_LIMIT');
      expect(firstSession.acquire('a:s', { owner: 2 }).status).to.be.an('array');
      expect(firstSession.acquire('b:s', { owner: 2 }).status, 'holds per session').to.equal('LOCK_LIMIT');
      expect(secondSession.acquire('a:s').status).to.be.an('array');
      expect(secondSession.acquire('b:s').status, 'holds in total').to.equal('LOCK_LIMIT');
      expect(firstSession.acquire('a:s').status, 'a reentrant acquire adds no hold').to.be.an('array');
    });

    it('limits the number of waiters per lock and in total', () => {
      const limited = new LockGroup({ lock_queue_max: 2, lock_waiters_max: 3 });
      const firstSession = limited.openSession();
      firstSession.acquire('a', 'b');
      for (const owner of [2, 3]) expect(firstSession.acquire('a', { owner, wait: 100 }).status).to.equal('PENDING');
      expect(firstSession.acquire('a', { owner: 4, wait: 100 }).status).to.equal('WAIT_LIMIT');
      expect(firstSession.acquire('b', { owner: 4, wait: 100 }).status).to.equal('PENDING');
      expect(firstSession.acquire('b', { owner: 5, wait: 100 }).status).to.equal('WAIT_LIMIT');
    });

    for (const [title, rules, waiters_max] of [
      ['limits a session to 8,192 waiters', NEWEST_ENTRY_VERSION, 8192],
      ['limits a session to 1,024 waiters under rules 5', RULES_V5, 1024],
    ] as const)
      it(title, () => {
        const { a, b } = createThreeSessions(rules);
        a.acquire('k');
        for (let owner = 1; owner < waiters_max; owner++) b.acquire('k', { owner, wait: 1000 });
        const statuses = [10_000, 10_001].map((owner) => b.acquire('k', { owner, wait: 1000 }).status);
        expect(statuses).to.deep.equal(['PENDING', 'WAIT_LIMIT']);
      });
  });
});
