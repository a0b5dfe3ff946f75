/** Tests that a semaphore grants permits in FIFO order and never exceeds its limit. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { SEMAPHORE_LIMITS } from '../../../../../node/services/semaphores/semaphores.js';
import {
  type CommandHandle,
  createThreeSessions,
  LockGroup,
  type LockSession,
} from '../../../../support/services/lock-fixture.js';

describe('semaphore service', () => {
  let { group, a, b } = createThreeSessions();

  beforeEach(() => {
    ({ group, a, b } = createThreeSessions());
    a.run('sem.set', ['pool', 3]);
  });

  const acquire = (client: LockSession, permits: number, wait = 0, owner = 1): CommandHandle =>
    client.run('sem.acquire', [owner, 'pool', permits, wait]);
  const release = (client: LockSession, permits: number, owner = 1): CommandHandle =>
    client.run('sem.release', [owner, 'pool', permits]);
  const findSemaphore = (): unknown => group.replica.query('sem.find', ['pool']);

  it('grants permits while enough are free, and lists their holders', () => {
    expect(acquire(a, 2).status).to.deep.equal([3, 1, 2]);
    expect(acquire(b, 1, 0, 9).status).to.deep.equal([3, 0, 1]);
    expect(acquire(b, 1).status).to.equal('WOULD_BLOCK');
    expect(findSemaphore()).to.deep.equal([
      3,
      0,
      [
        [a.session, 'anna', 1, 2],
        [b.session, 'bert', 9, 1],
      ],
      0,
    ]);
    expect(release(a, 1).status).to.deep.equal([3, 1, 1]);
    expect(acquire(a, 1).status, 'a second acquire by the same owner').to.deep.equal([3, 0, 2]);
  });

  it('does not let a small request overtake an earlier, larger request', () => {
    acquire(a, 2);
    const many = acquire(b, 2, 1000);
    const few = acquire(b, 1, 1000, 2);
    expect([many.status, few.status, acquire(a, 1).status]).to.deep.equal(['PENDING', 'PENDING', 'WOULD_BLOCK']);
    release(a, 1);
    expect([many.status, few.status]).to.deep.equal([[3, 0, 2], 'PENDING']);
    release(a, 1);
    expect(few.status).to.deep.equal([3, 0, 1]);
  });

  it('reports the free permits and the holders or earlier waiters when a request fails', () => {
    acquire(a, 2);
    const unserved = acquire(b, 2, 100);
    const heldMessage = `semaphore pool has 1 of 3 permits free: anna (session ${a.session}) holds 2`;
    expect(acquire(b, 2).message).to.equal(heldMessage);
    const queued = acquire(b, 1, 50);
    const queuedMessage = 'semaphore pool has 1 of 3 permits free, but an earlier request is waiting for them';
    expect(acquire(b, 1).message).to.equal(queuedMessage);
    group.wait(50);
    expect(queued.message).to.equal(`${queuedMessage}; timed out waiting for 1`);
    group.wait(50);
    expect(unserved.message).to.equal(`${heldMessage}; timed out waiting for 2`);
  });

  it('names only the first two holders in an error message', () => {
    for (const owner of [1, 2, 3]) acquire(a, 1, 0, owner);
    const holderText = `anna (session ${a.session}) holds 1`;
    expect(acquire(b, 1).message).to.equal(
      `semaphore pool has 0 of 3 permits free: ${holderText}, ${holderText}, other clients hold the rest`,
    );
  });

  it('serves the next waiter when the first waiter cancels, times out or loses its session', () => {
    acquire(a, 2);
    for (const reason of ['cancels', 'times out', 'ends']) {
      const requester = group.openSession();
      const many = acquire(requester, 3, 100);
      const few = acquire(b, 1, 1000);
      if (reason === 'cancels') requester.cancel(many);
      else if (reason === 'ends') group.expire(requester);
      else group.wait(100);
      expect(many.status, reason).to.equal(reason === 'times out' ? 'LOCK_TIMEOUT' : 'PENDING');
      expect(few.status, reason).to.deep.equal([3, 0, 1]);
      release(b, 1);
    }
  });

  it('releases the permits of an expired session in the same log entry', () => {
    acquire(a, 3);
    const waiting = acquire(b, 2, 1000);
    group.expire(a);
    expect(waiting.status).to.deep.equal([3, 1, 2]);
  });

  it('serves waiters when the limit is raised, and revokes no permits when it is lowered', () => {
    acquire(a, 3);
    const waiting = acquire(b, 2, 1000);
    expect(b.run('sem.set', ['pool', 5]).status).to.deep.equal([5, 0, 5]);
    expect(waiting.status).to.deep.equal([5, 0, 2]);
    const largeRequest = acquire(b, 4, 1000);
    const smallRequest = acquire(b, 1, 1000, 2);
    expect(b.run('sem.set', ['pool', 2]).status).to.deep.equal([2, 0, 5]);
    expect([largeRequest.status, smallRequest.status], 'a request above the new limit is rejected').to.deep.equal([
      'INVALID',
      'PENDING',
    ]);
    release(a, 3);
    expect(smallRequest.status).to.equal('PENDING');
    release(b, 1);
    expect(smallRequest.status).to.deep.equal([2, 0, 1]);
  });

  it('deletes a semaphore once its limit is 0 and it has no holders or waiters', () => {
    acquire(a, 1);
    expect(b.run('sem.set', ['pool', 0]).status).to.deep.equal([0, 0, 1]);
    expect(acquire(b, 1).status).to.equal('INVALID');
    expect(release(a, 1).status).to.deep.equal([0, 0, 0]);
    expect(findSemaphore()).to.equal(null);
    expect(b.run('sem.set', ['never', 0]).status).to.deep.equal([0, 0, 0]);
    expect(group.resourceUsage()).to.deep.equal({});
  });

  it('rejects invalid arguments, unknown semaphores and a release by a non-holder', () => {
    expect(acquire(a, 4, 1000).status, 'more permits than the limit').to.equal('INVALID');
    expect(acquire(a, 0).status).to.equal('INVALID');
    expect(release(a, 0).status).to.equal('INVALID');
    expect(release(a, 1).status).to.equal('NOT_HOLDER');
    expect(a.run('sem.acquire', [1, 'other', 1, 0]).status).to.equal('NO_SUCH_SEMAPHORE');
    expect(a.run('sem.release', [1, 'other', 1]).status).to.equal('NO_SUCH_SEMAPHORE');
    expect(a.run('sem.set', ['', 1]).status).to.equal('INVALID');
    expect(a.run('sem.find', ['pool']).status).to.equal('INVALID');
    for (const name of ['sem.set', 'sem.acquire', 'sem.release'] as const)
      expect(a.run(name, ['?'] as never).status, name).to.equal('INVALID');
  });

  it('enforces the limits on semaphores, holders and waiters', () => {
    const semaphores = { ...SEMAPHORE_LIMITS, semaphores_max: 1, semaphore_holders_max: 2, semaphore_waiters_max: 1 };
    const few = new LockGroup({}, { semaphores });
    const requester = few.openSession();
    requester.run('sem.set', ['pool', 2]);
    expect(requester.run('sem.set', ['more', 2]).status).to.equal('LOCK_LIMIT');
    expect(requester.run('sem.set', ['pool', 3]).status).to.deep.equal([3, 3, 0]);
    for (const owner of [1, 2]) requester.run('sem.acquire', [owner, 'pool', 1, 0]);
    expect(requester.run('sem.acquire', [3, 'pool', 1, 0]).status).to.equal('LOCK_LIMIT');
    requester.run('sem.acquire', [1, 'pool', 1, 0]);
    expect(requester.run('sem.acquire', [1, 'pool', 1, 100]).status).to.equal('PENDING');
    expect(requester.run('sem.acquire', [2, 'pool', 1, 100]).status).to.equal('WAIT_LIMIT');
  });

  it('never exceeds the limit under random operations, and holds no permits after all sessions end', async () => {
    const step = fc.record({
      what: fc.constantFrom('acquire', 'acquire', 'acquire', 'release', 'release', 'size', 'wait', 'end', 'void'),
      party: fc.nat(2),
      owner: fc.nat(1),
      permits: fc.integer({ min: 1, max: 3 }),
      wait: fc.constantFrom(0, 10, 100),
    });
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 100, size: 'max' }), (list) => {
        const lockGroup = new LockGroup();
        const parties = [lockGroup.openSession(), lockGroup.openSession(), lockGroup.openSession()];
        const pending: [LockSession, CommandHandle][] = [];
        let held_max = 3;
        parties[0]?.run('sem.set', ['pool', 3]);
        for (const { what: action, party, owner, permits, wait } of list) {
          const client = parties[party] as LockSession;
          if (action === 'acquire') pending.push([client, client.run('sem.acquire', [owner, 'pool', permits, wait])]);
          else if (action === 'release') client.run('sem.release', [owner, 'pool', permits]);
          else if (action === 'size') client.run('sem.set', ['pool', permits]);
          else if (action === 'wait') lockGroup.wait(wait);
          else if (action === 'void') {
            const [requester] = pending.splice(permits, 1);
            if (requester?.[1].status === 'PENDING' && parties.includes(requester[0]))
              requester[0].cancel(requester[1]);
          } else {
            lockGroup.expire(client);
            parties[party] = lockGroup.openSession();
          }
          const [limit, free, holders, waiting] = lockGroup.replica.query('sem.find', ['pool']) as [
            number,
            number,
            number[][],
            number,
          ];
          const held = holders.reduce((sum, [, , , count]) => sum + (count ?? 0), 0);
          // Lowering the limit revokes no permits, so more than the new limit can stay held.
          held_max = Math.max(limit, Math.min(held_max, held));
          expect(held).to.be.at.most(held_max);
          expect(free).to.equal(Math.max(0, limit - held));
          expect(waiting).to.equal(lockGroup.coordination.machine.resourceUsage().semaphore_waiters?.held);
          if (free >= 3) expect(waiting, 'no request waits while enough permits are free').to.equal(0);
        }
        lockGroup.expire(...parties);
        expect(lockGroup.resourceUsage()).to.deep.equal({ semaphores: 1 });
        // Waiters of an ending session can have deferred the semaphore to the next entry.
        lockGroup.wait(0);
        expect(lockGroup.coordination.machine.deadline()).to.equal(Number.POSITIVE_INFINITY);
      }),
      { numRuns: 200 },
    );
  });
});
