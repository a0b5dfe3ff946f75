/**
 * Tests deadlock detection. The log entry that closes a cycle fails the youngest owner's request with a description of
 * the cycle.
 */
import { expect } from 'chai';
import * as fc from 'fast-check';
import type { LockMode } from '../../../../../protocol/schema/services/locks.js';
import {
  type CommandHandle,
  createThreeSessions,
  LockGroup,
  type LockSession,
} from '../../../../support/services/lock-fixture.js';

/** The reason why one owner in a cycle waits for the next owner. */
type WaitForEdge =
  /** The next owner holds the requested lock. */
  | { readonly by: 'hold'; readonly held: LockMode; readonly asked: LockMode }
  /** This owner and the next owner both hold the lock, and this owner requests exclusive mode. */
  | { readonly by: 'conversion'; readonly held: 's' | 'u' }
  /**
   * The lock is free, but the next owner is ahead in its wait queue, with a request that also includes an unavailable
   * lock.
   */
  | { readonly by: 'line'; readonly front: LockMode; readonly asked: LockMode };

const anyConflictingModes = fc.constantFrom<[LockMode, LockMode][]>(
  ['x', 's'],
  ['x', 'u'],
  ['x', 'x'],
  ['u', 'u'],
  ['u', 'x'],
  ['s', 'x'],
);
const anyHoldEdge = anyConflictingModes.map(([held, asked]): WaitForEdge => ({ by: 'hold', held, asked }));
const anyConversionEdge = fc
  .constantFrom('s' as const, 'u' as const)
  .map((held): WaitForEdge => ({ by: 'conversion', held }));
const anyWaitQueueEdge = anyConflictingModes.map(([front, asked]): WaitForEdge => ({ by: 'line', front, asked }));
/**
 * Generates a cycle of waiting lock owners. The last link is a hold or a conversion, because the owner that it waits
 * for has no queued request yet.
 */
const anyWaitCycle = fc.integer({ min: 2, max: 6 }).chain((length) =>
  fc.record({
    links: fc.tuple(
      fc.array(fc.oneof(anyHoldEdge, anyConversionEdge, anyWaitQueueEdge), {
        minLength: length - 1,
        maxLength: length - 1,
      }),
      fc.oneof(anyHoldEdge, anyConversionEdge),
    ),
    /** The order in which the owners take their initial locks. The last owner is the youngest. */
    ages: fc.shuffledSubarray([...Array(length).keys()], { minLength: length }),
    /** Number of sessions that the owners are distributed over. */
    sessions: fc.integer({ min: 1, max: length }),
    converts: fc.boolean(),
    spare: fc.boolean(),
  }),
);

describe('deadlock detection', () => {
  it('fails exactly one request in any cycle of 2 to 6 owners through holds, wait queues, conversions or multi-lock requests', async () => {
    let deadlockCount = 0;
    await fc.assert(
      fc.property(anyWaitCycle, ({ links: [first, last], ages, sessions, converts, spare }) => {
        const links = [...first, last];
        const { length } = links;
        const group = new LockGroup();
        const openSessions = Array.from({ length: sessions }, () => group.openSession());
        const sessionOf = (i: number): LockSession => openSessions[i % sessions] as LockSession;
        const births = new Map<number, number>();
        const acquireAs = (i: number, locks: string[], wait = 0): CommandHandle => {
          if (!births.has(i)) births.set(i, group.replica.index + 1);
          return sessionOf(i).acquire(...locks, { owner: 10 + i, wait });
        };
        for (const i of ages) {
          const before = links[(i + length - 1) % length];
          const own = links[i];
          const held = [
            ...(before?.by === 'hold' ? [`lock${(i + length - 1) % length}:${before.held}`] : []),
            ...(before?.by === 'conversion' ? [`lock${(i + length - 1) % length}:s`] : []),
            ...(own?.by === 'conversion' ? [`lock${i}:${own.held}`] : []),
          ];
          if (held.length > 0) expect(acquireAs(i, held).status).to.be.an('array');
        }
        const asked: CommandHandle[] = [];
        for (let i = length - 1; i >= 0; i--) {
          const before = i > 0 ? links[i - 1] : undefined;
          const own = links[i] as WaitForEdge;
          const front = before?.by === 'line' ? [`lock${i - 1}:${before.front}`] : [];
          const next = `lock${i}:${own.by === 'conversion' ? 'x' : own.asked}`;
          const single = own.by === 'conversion' && front.length === 0 && converts;
          asked[i] = single
            ? sessionOf(i).convert(next, { owner: 10 + i, wait: 1000 })
            : acquireAs(i, [...front, next, ...(spare ? [`spare${i}`] : [])], 1000);
          if (i > 0)
            expect(asked.slice(i).map(({ status }) => status)).to.deep.equal(Array(length - i).fill('PENDING'));
        }
        const youngest = [...births].reduce((a, b) => (b[1] > a[1] ? b : a))[0];
        const victims = asked.flatMap(({ status }, i) => (status === 'DEADLOCK' ? [i] : []));
        expect(victims, 'one victim, in the entry that closes the cycle').to.deep.equal([youngest]);
        const { reason, birth, cycle } = (asked[youngest] as CommandHandle).details;
        const expectedCycle = links.map((_, k) => {
          const i = (youngest + k) % length;
          return [sessionOf(i).session, 10 + i, `lock${i}`];
        });
        expect(
          (cycle as { session: number; owner: number; lock: string }[]).map((edge) => [
            edge.session,
            edge.owner,
            edge.lock,
          ]),
        ).to.deep.equal(expectedCycle);
        expect([reason, birth]).to.deep.equal(['cycle', births.get(youngest)]);
        // The victim releases all its locks. Each other owner does so once its request is granted.
        const done = new Set([youngest]);
        const releaseAll = (i: number): void => {
          for (const lock of [...links.keys()].flatMap((k) => [`lock${k}`, `spare${k}`])) {
            const { status } = sessionOf(i).release(lock, { owner: 10 + i });
            if (!Array.isArray(status)) expect(status).to.equal('NOT_HOLDER');
          }
        };
        releaseAll(youngest);
        while (done.size < length) {
          const next = asked.findIndex(({ status }, i) => !done.has(i) && Array.isArray(status));
          expect(next, 'some waiting request has been granted').to.be.at.least(0);
          done.add(next);
          releaseAll(next);
        }
        expect(group.resourceUsage()).to.deep.equal({});
        deadlockCount += group.locks.counts.deadlocks;
      }),
      { numRuns: 1000 },
    );
    expect(deadlockCount).to.equal(1000);
  });

  describe('in specific scenarios', () => {
    let { group, a, b, c } = createThreeSessions();

    beforeEach(() => {
      ({ group, a, b, c } = createThreeSessions());
    });

    it('describes the cycle in both the error message and the error details', () => {
      const first = a.acquire('red');
      b.acquire('blue');
      a.acquire('blue:s', { wait: 1000 });
      const closing = b.acquire('red:u', { wait: 1000 });
      expect(closing.status).to.equal('DEADLOCK');
      expect(closing.message).to.equal(
        `this request is the victim of a deadlock: bert (${b.session}/1) waits for red (update) held by anna (${a.session}/1); anna (${a.session}/1) waits for blue (shared) held by bert (${b.session}/1)`,
      );
      expect(closing.details).to.deep.equal({
        reason: 'cycle',
        birth: first.token + 1,
        cycle: [
          { session: b.session, owner: 1, lock: 'red', mode: 2, holds: 3 },
          { session: a.session, owner: 1, lock: 'blue', mode: 1, holds: 3 },
        ],
        length: 2,
      });
    });

    it('fails the youngest owner even if another owner closes the cycle', () => {
      a.acquire('red');
      b.acquire('blue');
      const younger = b.acquire('red', { wait: 1000 });
      const older = a.acquire('blue', { wait: 1000 });
      expect([younger.status, older.status]).to.deep.equal(['DEADLOCK', 'PENDING']);
      b.release('blue');
      expect(older.status).to.deep.equal([['blue', 3, group.findLock('blue')?.token]]);
    });

    it('immediately grants a request that was queued only behind the victim', () => {
      a.acquire('red');
      const victim = b.acquire('green', 'red', { wait: 1000 });
      const closing = a.acquire('green:s', { wait: 1000 });
      expect(victim.status).to.equal('DEADLOCK');
      expect(closing.outcome, 'not pending first').to.have.property('form', 'result');
      expect(group.findLock('green')?.holders).to.deep.equal([`${a.session}/1 s`]);
    });

    it('does not report a deadlock if an owner waits behind its own request', () => {
      a.acquire('red');
      b.acquire('red', { wait: 1000 });
      expect(a.acquire('red').status).to.be.an('array');
      a.acquire('blue:s');
      c.acquire('blue:s');
      expect(a.acquire('blue', { wait: 1000 }).status).to.equal('PENDING');
      expect(a.acquire('blue', { wait: 1000 }).status, 'a second request behind the first').to.equal('PENDING');
      expect(group.locks.counts.deadlocks).to.equal(0);
    });

    it('does not fail a retrying owner that passes its original start index (`birth`) to keep its age', () => {
      a.acquire('red');
      b.acquire('blue');
      a.acquire('blue', { wait: 1000 });
      const victimRequest = b.acquire('red', { wait: 1000 });
      const birth = victimRequest.details['birth'] as number;
      b.release('blue');
      a.release('red');
      a.release('blue');
      // Session `a` has released all its locks and acquires again, so it is now a younger owner than `b`.
      a.acquire('red');
      b.acquire('blue', { birth });
      const young = a.acquire('blue', { wait: 1000 });
      expect([b.acquire('red', { wait: 1000 }).status, young.status]).to.deep.equal(['PENDING', 'DEADLOCK']);
    });

    it('fails one request per cycle if one command closes two cycles', () => {
      a.acquire('red');
      b.acquire('blue:s');
      c.acquire('blue:s');
      const first = b.acquire('red', { wait: 1000 });
      const second = c.acquire('red', { wait: 1000 });
      expect(a.acquire('blue', { wait: 1000 }).status).to.equal('PENDING');
      expect([first.status, second.status]).to.deep.equal(['DEADLOCK', 'DEADLOCK']);
      expect(group.locks.counts.deadlocks).to.equal(2);
    });

    it('detects a cycle caused by an immediately granted conversion that overtakes waiters', () => {
      a.acquire('shared:s');
      b.acquire('own');
      c.acquire('busy');
      const overtaken = b.acquire('shared:u', 'busy', { wait: 1000 });
      a.acquire('own', { wait: 1000 });
      expect(overtaken.status, 'it waits for c only').to.equal('PENDING');
      expect(a.convert('shared:u').status).to.be.an('array');
      expect(overtaken.status).to.equal('DEADLOCK');
    });

    it('returns WOULD_BLOCK instead of DEADLOCK for a request that does not wait', () => {
      a.acquire('red');
      b.acquire('blue');
      a.acquire('blue', { wait: 1000 });
      expect(b.acquire('red').status).to.equal('WOULD_BLOCK');
    });

    it('immediately fails the second of two shared holders that both request an upgrade', () => {
      a.acquire('red:s');
      b.acquire('red:s');
      const first = b.convert('red', { wait: 1000 });
      const second = a.convert('red', { wait: 1000 });
      expect([first.status, second.status]).to.deep.equal(['PENDING', 'DEADLOCK']);
      expect(second.details).to.deep.include({ reason: 'upgrade' });
      expect(second.details['cycle']).to.deep.equal([
        { session: a.session, owner: 1, lock: 'red', mode: 3, holds: 1 },
        { session: b.session, owner: 1, lock: 'red', mode: 3, holds: 1 },
      ]);
      expect(a.acquire('red').status, 'also for an acquire that does not wait').to.equal('DEADLOCK');
      a.release('red');
      expect(first.status).to.deep.equal(['red', 3, group.findLock('red')?.token]);
    });

    it('avoids an upgrade deadlock if the future writer first acquires the lock in update mode (u)', () => {
      a.acquire('red:s');
      b.acquire('red:u');
      expect(c.acquire('red:u').status, 'one at a time').to.equal('WOULD_BLOCK');
      const upgrade = b.convert('red', { wait: 1000 });
      a.release('red');
      expect(upgrade.status).to.be.an('array');
    });
  });
});
