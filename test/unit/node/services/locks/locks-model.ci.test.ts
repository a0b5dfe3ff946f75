/**
 * Compares the lock service with a reference model under random operations, and checks its invariants after every step.
 */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { RULES_V9 } from '../../../../../node/engine/rules.js';
import { NEWEST_ENTRY_VERSION } from '../../../../../node/raft/entry-batch.js';
import { LOCK_EVENT_KINDS } from '../../../../../protocol/schema/services/locks.js';
import {
  type CommandHandle,
  LockGroup,
  type LockSession,
  modeLetter,
} from '../../../../support/services/lock-fixture.js';
import { LockModel } from '../../../../support/services/lock-model.js';

type LockStep =
  | {
      readonly do: 'ask';
      readonly party: number;
      readonly owner: number;
      readonly locks: [string, number][];
      readonly wait: number;
      readonly hold: number;
      readonly delay: number;
      readonly minHold: number;
      readonly birth: number;
      readonly convert: boolean;
    }
  | {
      readonly do: 'release';
      readonly party: number;
      readonly owner: number;
      readonly lock: string;
      readonly count: number;
      readonly stale: boolean;
      readonly unused: boolean;
    }
  | { readonly do: 'revoke'; readonly lock: string; readonly after: number; readonly ignoreDelay: boolean }
  | { readonly do: 'cancel'; readonly which: number }
  | { readonly do: 'end'; readonly parties: number[] }
  | { readonly do: 'outage'; readonly ms: number }
  | { readonly do: 'nothing' };

const LOCK_NAMES = ['a', 'b', 'c', 'd', 'e', 'f', 'g'];
const anySessionIndex = fc.nat(3);
const anyOwner = fc.constantFrom(1, 1, 2);
const anyLockName = fc.constantFrom(...LOCK_NAMES.slice(0, 3));
const anyLockMode = fc.constantFrom(1, 1, 2, 3, 3);
const anyRequestedLocks = fc.uniqueArray(fc.tuple(anyLockName, anyLockMode), {
  minLength: 1,
  maxLength: 3,
  selector: ([name]) => name,
});
const anyAcquireStep = fc.record({
  do: fc.constant('ask' as const),
  party: anySessionIndex,
  owner: anyOwner,
  locks: anyRequestedLocks,
  wait: fc.constantFrom(0, 5, 30, 30, 100),
  hold: fc.constantFrom(0, 0, 0, 8),
  delay: fc.constantFrom(0, 0, 6),
  minHold: fc.constantFrom(0, 0, 4, 20),
  birth: fc.constantFrom(0, 0, 0, 5, 1000),
  convert: fc.constantFrom(false, false, false, true),
});
const anyLockStep: fc.Arbitrary<LockStep> = fc.oneof(
  { weight: 12, arbitrary: anyAcquireStep },
  {
    weight: 6,
    arbitrary: fc.record({
      do: fc.constant('release' as const),
      party: anySessionIndex,
      owner: anyOwner,
      lock: anyLockName,
      count: fc.constantFrom(0, 0, 1, 2),
      unused: fc.constantFrom(false, false, true),
      stale: fc.constantFrom(false, false, false, true),
    }),
  },
  {
    weight: 1,
    arbitrary: fc.record({
      do: fc.constant('revoke' as const),
      lock: anyLockName,
      after: fc.constantFrom(0, 4),
      ignoreDelay: fc.boolean(),
    }),
  },
  { weight: 1, arbitrary: fc.record({ do: fc.constant('cancel' as const), which: fc.nat(5) }) },
  {
    weight: 1,
    arbitrary: fc.record({
      do: fc.constant('end' as const),
      parties: fc.uniqueArray(anySessionIndex, { minLength: 1, maxLength: 2 }),
    }),
  },
  { weight: 2, arbitrary: fc.record({ do: fc.constant('outage' as const), ms: fc.constantFrom(2, 10, 30) }) },
  { weight: 1, arbitrary: fc.constant<LockStep>({ do: 'nothing' }) },
);
/** Generates steps in which many owners only acquire and wait, which produces dense wait-for graphs. */
const anyContendedSteps = fc.array(
  fc.record({
    do: fc.constant('ask' as const),
    party: anySessionIndex,
    owner: fc.integer({ min: 1, max: 5 }),
    locks: fc.uniqueArray(fc.tuple(fc.constantFrom(...LOCK_NAMES), anyLockMode), {
      minLength: 1,
      maxLength: 3,
      selector: ([name]) => name,
    }),
    wait: fc.constant(1000),
    hold: fc.constant(0),
    delay: fc.constant(0),
    minHold: fc.constant(0),
    birth: fc.constant(0),
    convert: fc.constantFrom(false, false, false, true),
  }),
  { maxLength: 100, size: 'max' },
);
/** Generates a list of steps, each paired with the delay before it, in ms. */
const anyTimedSteps = fc.array(fc.tuple(anyLockStep, fc.constantFrom(0, 0, 0, 1, 3, 7)), {
  maxLength: 120,
  size: 'max',
});

/** Applies each step to both the real lock service and the model, and compares the results. */
class ServiceAndModel {
  readonly group = new LockGroup();
  readonly model: LockModel;
  readonly sessions: LockSession[] = [];
  /** Commands that returned PENDING and have not settled yet. */
  readonly pendingCommands = new Map<string, CommandHandle>();
  readonly #highestTokenByLock = new Map<string, number>();

  constructor(rulesVersion = NEWEST_ENTRY_VERSION) {
    this.model = new LockModel(rulesVersion);
    this.group.replica.version = rulesVersion;
    // The model subtracts downtime from cluster times, which must stay positive.
    this.group.replica.time = 1_000_000;
    this.group.addDowntime(0);
    for (let i = 0; i < 4; i++) this.sessions.push(this.group.openSession());
  }

  applyStep([step, ms]: [LockStep, number]): void {
    const { group, model, sessions } = this;
    group.replica.time += ms;
    if (step.do === 'outage') model.addDowntime(step.ms);
    model.beginEntry(group.replica.index + 1, group.replica.time);
    group.waiterOutcomes.clear();
    switch (step.do) {
      case 'ask': {
        const client = this.#sessionAt(step.party);
        const [first = ['a', 1]] = step.locks;
        const real = step.convert
          ? client.run('lock.convert', [step.owner, ...first, step.wait, step.birth])
          : client.run('lock.acquire', [
              step.owner,
              step.locks,
              step.wait,
              step.hold,
              step.delay,
              step.birth,
              '',
              step.minHold,
            ]);
        const overrides = step.convert ? { hold: 0, delay: 0, minHold: 0, locks: [first] } : {};
        const reported = model.acquire({ ...step, session: client.session, lane: client.lane, ...overrides });
        expect(toModelOutcome(real)).to.deep.equal(reported);
        if (reported === 'PENDING') this.pendingCommands.set(real.key, real);
        break;
      }
      case 'release': {
        const client = this.#sessionAt(step.party);
        const found = group.findLock(step.lock);
        const token = step.stale ? (found?.token ?? 7) - 1 : 0;
        const real = client.release(step.lock, { owner: step.owner, token, count: step.count, unused: step.unused });
        expect(real.status).to.deep.equal(
          model.release(client.session, step.owner, step.lock, token, step.count, step.unused),
        );
        break;
      }
      case 'revoke':
        expect(this.#sessionAt(0).revoke(step.lock, step.after, step).status).to.deep.equal(
          model.revoke(step.lock, step.after, step.ignoreDelay),
        );
        break;
      case 'cancel': {
        const request = [...this.pendingCommands.values()][step.which];
        const client = sessions.find(({ session }) => request?.key.startsWith(`${session}/`));
        if (request === undefined || client === undefined) {
          group.wait(0);
          break;
        }
        // Deadlines are processed first, so the request may have settled already.
        const alreadySettled = model.settledWaiters.find(([key]) => key === request.key);
        const outcome = client.cancel(request);
        if (alreadySettled === undefined) {
          expect(outcome).to.equal('VOID');
          model.cancel(request.key);
          this.pendingCommands.delete(request.key);
        }
        break;
      }
      case 'end': {
        const ended = step.parties.map((i) => this.#sessionAt(i));
        group.expire(...ended);
        model.endSessions(ended.map(({ session }) => session));
        for (const [key] of this.pendingCommands)
          if (ended.some(({ session }) => key.startsWith(`${session}/`))) this.pendingCommands.delete(key);
        this.#expectMatchesModel();
        for (const item of ended) {
          model.beginEntry(group.replica.index + 1, group.replica.time);
          group.waiterOutcomes.clear();
          sessions[sessions.indexOf(item)] = group.openSession();
          this.#expectMatchesModel();
        }
        return;
      }
      case 'outage':
        group.addDowntime(step.ms);
        break;
      case 'nothing':
        group.wait(0);
        break;
    }
    this.#expectMatchesModel();
  }

  /** Compares the lock events, ends all sessions, and checks that no lock state remains. */
  expectCleanEnd(): void {
    for (const { session } of this.sessions) {
      const reported = this.sessions.find((item) => item.session === session)?.pollEvents().status as unknown[][];
      expect(reported.map(([, ...row]) => row)).to.deep.equal(this.model.eventsBySession.get(session) ?? []);
    }
    this.group.expire(...this.sessions);
    this.group.wait(1000);
    expect(this.group.resourceUsage()).to.deep.equal({});
    expect(this.group.coordination.machine.deadline()).to.equal(Number.POSITIVE_INFINITY);
    expect(this.group.locks.lowestHeldToken(500)).to.equal(501);
  }

  #sessionAt(i: number): LockSession {
    return this.sessions[i] as LockSession;
  }

  #expectMatchesModel(): void {
    const { group, model } = this;
    const real = [...group.waiterOutcomes.keys()].filter((key) => this.pendingCommands.has(key));
    for (const [key, outcome] of model.settledWaiters) {
      const request = this.pendingCommands.get(key);
      if (request === undefined) continue;
      expect(toModelOutcome(request), key).to.deep.equal(outcome);
      this.pendingCommands.delete(key);
    }
    expect(
      real.filter((key) => this.pendingCommands.has(key)),
      'settled only by the real service',
    ).to.deep.equal([]);
    let lowest = group.replica.index + 1;
    for (const name of LOCK_NAMES) {
      const found = group.findLock(name);
      expect(found, name).to.deep.equal(model.describeLock(name));
      if (found === null) continue;
      expect(found.token).to.be.at.least(this.#highestTokenByLock.get(name) ?? 0);
      this.#highestTokenByLock.set(name, found.token);
      if (found.holders.length > 0) lowest = Math.min(lowest, found.token);
      const modes = found.holders.map((holder) => holder.slice(-1)).join('');
      expect(modes, "the holders' modes are compatible").to.match(/^(x|s*u?s*)$/);
    }
    expect(group.locks.lowestHeldToken(group.replica.index), 'the low-water mark is the lowest held token').to.equal(
      lowest,
    );
    expect(model.hasCycle(), 'no deadlock remains').to.equal(false);
    expect(model.hasGrantableWaiter(), 'no waiting request is grantable').to.equal(false);
  }
}

/** Converts an outcome to the format of the model. */
function toModelOutcome(request: CommandHandle): unknown {
  if (request.status !== 'DEADLOCK') return request.status;
  const cycle = request.details['cycle'] as { session: number; owner: number }[];
  return ['DEADLOCK', request.details['reason'], cycle.map(({ session, owner: number }) => `${session}/${number}`)];
}

describe('lock service under random operations', () => {
  for (const [condition, rulesVersion] of [
    ['', NEWEST_ENTRY_VERSION],
    [' under rules 9', RULES_V9],
  ] as const)
    it(`matches the reference model and maintains its invariants${condition}`, async () => {
      expect(LOCK_EVENT_KINDS).to.deep.equal({ held_too_long: 1, revoked: 2, asked: 3 });
      expect(modeLetter(3)).to.equal('x');
      await fc.assert(
        fc.property(anyTimedSteps, (list) => {
          const pair = new ServiceAndModel(rulesVersion);
          for (const item of list) pair.applyStep(item);
          pair.expectCleanEnd();
        }),
        { numRuns: 100 },
      );
    });

  it('detects exactly the real deadlocks among many owners', async () => {
    await fc.assert(
      fc.property(anyContendedSteps, (list) => {
        const pair = new ServiceAndModel();
        for (const item of list) pair.applyStep([item, 0]);
      }),
      { numRuns: 60 },
    );
  });
});
