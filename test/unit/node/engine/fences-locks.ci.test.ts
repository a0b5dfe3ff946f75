/** Tests fencing with real locks: a holder's token is never rejected, and a request with a stale token gets no lock. */

import { expect } from 'chai';
import * as fc from 'fast-check';
import { encodeExpireEntry, encodeTokenFloorEntry } from '../../../../node/engine/log-entries.js';
import { type HeldTokenView, PrunePlanner } from '../../../../node/replication/leader/fence-pruner.js';
import {
  type CoordinationMachine,
  createCoordinationMachine,
  createShardMachine,
} from '../../../../node/state-machine/create-machines.js';
import type { Fence } from '../../../../protocol/schema/fence.js';
import type { ArgumentOf } from '../../../../protocol/schema/operations.js';
import { LOCK_MODES } from '../../../../protocol/schema/services/locks.js';
import { openSessionEntry } from '../../../support/services/entry-arbitraries.js';
import { responseOf, TestReplica } from '../../../support/services/test-replica.js';

const { s: S, x: X } = LOCK_MODES;

interface FencedAcquireOptions {
  readonly wait_ms?: number;
  readonly hold_ms?: number;
  readonly delay_ms?: number;
  readonly fence?: string;
}

/** The coordination group `c` with a few open sessions. Tracks each session's sequence number. */
class LockFixture {
  readonly group: CoordinationMachine = createCoordinationMachine();
  readonly replica = new TestReplica(this.group.machine);
  /** IDs of the open sessions. */
  readonly sessions: number[];
  readonly #sequenceBySession = new Map<number, number>();

  constructor(count: number) {
    this.sessions = Array.from({ length: count }, () => this.#openSession());
  }

  /** Requests locks in `mode`, as owner 1 of a session. */
  acquire(session: number, locks: readonly string[], mode: number, options: FencedAcquireOptions = {}) {
    const { wait_ms = 0, hold_ms = 0, delay_ms = 0, fence = '' } = options;
    const requested = locks.map((name): [string, number] => [name, mode]);
    const argument: ArgumentOf<'lock.acquire'> = [1, requested, wait_ms, hold_ms, delay_ms, 0, ''];
    return this.replica.run(session, this.#nextSequence(session), 'lock.acquire', argument, { fence });
  }

  release(session: number, lock: string) {
    return this.replica.run(session, this.#nextSequence(session), 'lock.release', [1, lock, 0, 0]);
  }

  convert(session: number, lock: string, mode: number, wait_ms = 0) {
    return this.replica.run(session, this.#nextSequence(session), 'lock.convert', [1, lock, mode, wait_ms, 0]);
  }

  findLock(session: number, lock: string, fence: string) {
    return this.replica.run(session, this.#nextSequence(session), 'lock.find', [lock], { fence });
  }

  /** Expires a session and opens a new session in its slot. */
  replaceSession(session: number): void {
    this.replica.apply(encodeExpireEntry([session]));
    this.sessions[this.sessions.indexOf(session)] = this.#openSession();
  }

  /** Returns [session, lock, token] for every current hold. */
  currentHolds(): [number, string, number][] {
    const rows = this.replica.query('lock.list', ['*', 0, 500]) as [string, number, number, number, number, number[]][];
    return rows.flatMap(([name, token, , , , sessions]) =>
      sessions.map((session): [number, string, number] => [session, name, token]),
    );
  }

  #openSession(): number {
    return responseOf(this.replica.apply(openSessionEntry('cli', 10_000)).outcome) as number;
  }

  #nextSequence(session: number): number {
    const lane = (this.#sequenceBySession.get(session) ?? 0) + 1;
    this.#sequenceBySession.set(session, lane);
    return lane;
  }
}

const grantedTokenOf = (outcome: unknown) => (outcome as [[string, number, number]])[0][2];

describe('fencing in the coordination group', () => {
  let fixture: LockFixture;
  let a: number;
  let b: number;
  let other: number;

  beforeEach(() => {
    fixture = new LockFixture(3);
    [a = 0, b = 0, other = 0] = fixture.sessions;
  });

  const acquireExclusive = (session: number, lock: string, fence = '') =>
    responseOf(fixture.acquire(session, [lock], X, { fence }).outcome);

  it("accepts the current holder's token, and rejects a previous holder's token", () => {
    const first = grantedTokenOf(acquireExclusive(a, 'guard'));
    expect(acquireExclusive(a, 'data', `guard:${first}`)).to.be.an('array');
    fixture.release(a, 'guard');
    const second = grantedTokenOf(acquireExclusive(b, 'guard'));
    expect(responseOf(fixture.findLock(b, 'data', `guard:${second}`).outcome), 'a fenced read').to.be.an('array');
    expect(responseOf(fixture.findLock(a, 'data', `guard:${first}`).outcome)).to.equal('FENCED');
    expect(acquireExclusive(a, 'more', `guard:${first}`)).to.equal('FENCED');
  });

  it('rejects a token that is lower than all held tokens, even if no newer token of its lock was seen', () => {
    const first = grantedTokenOf(acquireExclusive(a, 'guard'));
    fixture.release(a, 'guard');
    acquireExclusive(b, 'data');
    expect(acquireExclusive(a, 'more', `guard:${first}`)).to.equal('FENCED');
  });

  it('rejects all waiters with a stale token together, so that removing one does not grant the lock to another', () => {
    const fenced = { wait_ms: 1000, fence: `guard:${grantedTokenOf(acquireExclusive(a, 'guard'))}` };
    fixture.acquire(other, ['data'], S);
    // Both sessions wait for `data` with the same fence. Session b waits only because it must not overtake session a.
    expect(responseOf(fixture.acquire(a, ['data'], X, fenced).outcome)).to.equal('PENDING');
    expect(responseOf(fixture.acquire(b, ['data'], S, fenced).outcome)).to.equal('PENDING');
    fixture.release(a, 'guard');
    const next = grantedTokenOf(acquireExclusive(other, 'guard'));
    const { settled } = fixture.findLock(other, 'data', `guard:${next}`);
    expect(settled.map(({ session, outcome }) => [session, responseOf(outcome)])).to.deep.equal([
      [a, 'FENCED'],
      [b, 'FENCED'],
    ]);
    expect(fixture.currentHolds().filter(([, lock]) => lock === 'data')).to.have.length(1);
  });

  it('grants the lock to the next waiter when a waiter with a stale token is rejected', () => {
    const fenced = { wait_ms: 1000, fence: `guard:${grantedTokenOf(acquireExclusive(a, 'guard'))}` };
    fixture.acquire(other, ['data'], S);
    fixture.acquire(a, ['data'], X, fenced);
    expect(responseOf(fixture.acquire(b, ['data'], S, { wait_ms: 1000 }).outcome)).to.equal('PENDING');
    fixture.release(a, 'guard');
    const next = grantedTokenOf(acquireExclusive(other, 'guard'));
    const { settled } = fixture.findLock(other, 'data', `guard:${next}`);
    const outcomes = new Map(settled.map(({ session, outcome }) => [session, responseOf(outcome)]));
    expect(outcomes.get(a)).to.equal('FENCED');
    expect(outcomes.get(b)).to.be.an('array');
  });
});

/** One step of a random history: acquire, release or convert a lock, end a session, or advance time. */
type LockAction = {
  readonly do: 'acquire' | 'release' | 'convert' | 'end' | 'wait';
  readonly who: number;
  readonly lock: number;
  readonly mode: number;
};

const LOCK_NAMES = ['k1', 'k2', 'k3', 'k4'];
const SESSION_COUNT = 5;

const anyLockActions = fc.array(
  fc.record({
    do: fc.constantFrom<LockAction['do'][]>(
      'acquire',
      'acquire',
      'acquire',
      'release',
      'release',
      'convert',
      'wait',
      'end',
    ),
    who: fc.nat(SESSION_COUNT - 1),
    lock: fc.nat(LOCK_NAMES.length - 1),
    mode: fc.constantFrom(1, 2, 3),
  }),
  { maxLength: 60, size: 'max' },
);

function runAction(fixture: LockFixture, { do: action, who, lock: lockIndex, mode }: LockAction): void {
  const session = fixture.sessions[who] ?? 0;
  const lock = LOCK_NAMES[lockIndex] ?? '';
  // Locks that are acquired together have the same token.
  const locks = lockIndex === 0 ? [lock, 'k2'] : [lock];
  if (action === 'acquire')
    fixture.acquire(session, locks, mode, { wait_ms: 50, hold_ms: mode === 2 ? 100 : 0, delay_ms: 40 });
  else if (action === 'release') fixture.release(session, lock);
  else if (action === 'convert') fixture.convert(session, lock, mode, 50);
  else if (action === 'wait') fixture.replica.advance(30);
  else fixture.replaceSession(session);
}

describe('token low-water mark computed by the lock service', () => {
  it("never causes a shard to reject a current holder's token, however late the shard receives the mark", async () => {
    let checked = 0;
    await fc.assert(
      fc.property(anyLockActions, fc.array(fc.nat(8), { minLength: 60, maxLength: 60 }), (list, delays) => {
        const fixture = new LockFixture(SESSION_COUNT);
        const s0 = new TestReplica(createShardMachine('s0'));
        const floors: number[] = [];
        let lane = 0;
        list.forEach((action, i) => {
          runAction(fixture, action);
          floors.push(fixture.group.locks.lowestHeldToken(fixture.replica.index));
          // The shard receives a recent low-water mark, not always the newest.
          s0.apply(encodeTokenFloorEntry(floors[Math.max(0, i - (delays[i] ?? 0))] ?? 0));
          for (const [, name, token] of fixture.currentHolds()) {
            lane++;
            const outcome = s0.execute(1, lane, 'queue.size', [], { fence: `${name}:${token}`, confirmed: lane - 1 });
            expect(outcome, `${name}:${token} is held`).to.equal(0);
            checked++;
          }
        });
      }),
      { numRuns: 150 },
    );
    expect(checked).to.be.above(1000);
  });
});

describe('exemption of held tokens from the low-water mark', () => {
  /** Per step: the age of the planner's view of `c`, the most exemptions, the entry to apply, and the token to send. */
  const anyPruningSteps = fc.array(
    fc.record({ lag: fc.nat(4), added_max: fc.nat(3), entry: fc.nat(2), sent: fc.nat(5), forgery: fc.nat(8) }),
    { minLength: 60, maxLength: 60 },
  );

  function snapshotOf({ group, replica }: LockFixture): HeldTokenView {
    const all = [...group.locks.heldTokens.from(0)];
    const has = ({ lock, token }: Fence) => all.some((fence) => fence.lock === lock && fence.token === token);
    const from = (lowest: number) => all.filter(({ token }) => token >= lowest);
    return { index: replica.index, held: { count: all.length, from, has } };
  }

  for (const group of ['s0', 'c'])
    it(`lets group ${group} accept held tokens and reject superseded ones, with lagging views and late entries`, async () => {
      let exemptCount = 0;
      let supersededCount = 0;
      await fc.assert(
        fc.property(anyLockActions, anyPruningSteps, (list, steps) => {
          const fixture = new LockFixture(SESSION_COUNT);
          const replica = group === 'c' ? fixture.replica : new TestReplica(createShardMachine(group));
          const { fences } = replica.machine;
          const planner = new PrunePlanner();
          const views: HeldTokenView[] = [];
          const entries: Buffer[] = [];
          const issued: Fence[] = [];
          const highestAccepted = new Map<string, number>();
          const send = (fence: Fence) => {
            const isAccepted = fences.checkAndRecord(fence, replica.index + 1) === undefined;
            const isSuperseded = fence.token < (highestAccepted.get(fence.lock) ?? 0);
            if (isSuperseded) supersededCount++;
            expect(isAccepted && isSuperseded, `${fence.lock}:${fence.token} is superseded`).to.equal(false);
            if (isAccepted) highestAccepted.set(fence.lock, fence.token);
            return isAccepted || isSuperseded;
          };
          list.forEach((action, i) => {
            const { lag, added_max, entry, sent, forgery } = steps[i] as (typeof steps)[number];
            runAction(fixture, action);
            views.unshift(snapshotOf(fixture));
            const plan = planner.plan(fences, replica.index + 1, (views[lag] ?? views[0]) as HeldTokenView, added_max);
            entries.unshift(encodeTokenFloorEntry(plan.floor, plan));
            replica.apply((entries[entry] ?? entries[0]) as Buffer);
            const holds = fixture.currentHolds().map(([, lock, token]) => ({ lock, token }));
            issued.unshift(...holds);
            // Most held tokens are not sent before the mark passes them.
            for (const fence of holds.filter((_, at) => (at + sent) % 3 === 0)) {
              expect(send(fence), `${fence.lock}:${fence.token} is held`).to.equal(true);
              if (fence.token < fences.floor(replica.index + 1)) exemptCount++;
            }
            const earlier = issued[sent * 3];
            if (earlier !== undefined) send(earlier);
            if (forgery === 0) send({ lock: 'k1', token: fixture.replica.index });
          });
        }),
        { numRuns: 300 },
      );
      expect(exemptCount).to.be.above(500);
      expect(supersededCount).to.be.above(100);
    });
});
