/**
 * Tests that searches with client-controlled input take a bounded number of steps, and return what a naive search
 * would.
 */
import { mock } from 'node:test';
import { expect } from 'chai';
import * as fc from 'fast-check';
import { matchesGlob } from '../../../../../node/engine/glob.js';
import { decodeEntry, encodeTimestampEntry } from '../../../../../node/engine/log-entries.js';
import { CronPlanner } from '../../../../../node/replication/leader/cron-planner.js';
import { WorkBudget } from '../../../../../node/requests/work-budget.js';
import { createShardMachine } from '../../../../../node/state-machine/create-machines.js';
import { nextCronTime } from '../../../../../protocol/cron/search.js';
import { TestReplica } from '../../../../support/services/test-replica.js';
import { stub } from '../../../../support/stub.js';

const WALL_TIME_MS = Date.parse('2026-12-01T00:00:00Z');

describe('the cron search', () => {
  afterEach(() => mock.reset());

  it('stops after a few dozen steps if every matching time is in an hour skipped by daylight saving time', () => {
    const steps = mock.method(Temporal.ZonedDateTime.prototype, 'getTimeZoneTransition').mock;
    expect(nextCronTime('* * 2 * 3 0#L 1-9999', 'Europe/Berlin', WALL_TIME_MS)).to.equal(null);
    expect(steps.callCount()).to.be.within(1, 100);
  });
});

describe('the cron planner', () => {
  it('yields when its time slice is used up, and plans schedules round-robin even if earlier ones are due again', () => {
    const replica = new TestReplica(createShardMachine('s0'));
    replica.apply(encodeTimestampEntry(WALL_TIME_MS, false));
    for (const [i, name] of ['a', 'b', 'c'].entries())
      replica.run(1, i + 1, 'schedule.set', [[name, Buffer.from([1]), 4, '0 * * * * *', '', 0, false], false, 0, 0]);
    const proposals: Buffer[] = [];
    let clock = 0;
    const planner = new CronPlanner(
      stub({
        raft: stub({ isEstablishedLeader: true, term: 1 }),
        machine: replica.machine,
        suspended: false,
        get wall() {
          return WALL_TIME_MS + replica.time;
        },
        get applied() {
          return replica.index;
        },
        get time() {
          clock += 10;
          return clock;
        },
        propose: ({ kind, payload }: { kind: number; payload: Buffer }) =>
          proposals.push(Buffer.concat([Buffer.from([kind]), payload])),
      }),
    );
    const planned: string[] = [];
    for (let round = 0; round < 4; round++) {
      planner.onIterationEnd(0);
      replica.advance(0);
      planner.onIterationEnd(0);
      expect(proposals, 'one entry in flight').to.have.length(1);
      const entry = proposals.pop() as Buffer;
      const decoded = decodeEntry(entry);
      if (decoded?.kind === 'wallPlan') planned.push(decoded.plans.map(([, name]) => name).join());
      replica.apply(entry);
      replica.advance(60_000);
    }
    expect(planned).to.deep.equal(['a', 'b', 'c', 'a']);
  });
});

describe('glob matching', () => {
  afterEach(() => mock.reset());

  const textOf = (...units: string[]) => fc.array(fc.constantFrom(...units)).map((parts) => parts.join(''));

  it('agrees with a regular expression, including for segments of more than 32 characters', async () => {
    const longRun = 'a'.repeat(20);
    const matchesRegExp = (name: string, pattern: string) =>
      matchesGlob(name, pattern) === new RegExp(`^${pattern.replaceAll('?', '.').replace(/\*+/g, '.*')}$`).test(name);
    await fc.assert(fc.property(textOf('a', 'b', longRun), textOf('a', 'b', '?', '*', '*', longRun), matchesRegExp), {
      numRuns: 3000,
    });
    expect(matchesGlob(`b${longRun}b${longRun}${longRun}cb`, `*${longRun}?${longRun}${longRun}c*`)).to.equal(true);
    expect(matchesGlob(`b${longRun}b${longRun}${longRun}bc`, `*${longRun}?${longRun}${longRun}c*`)).to.equal(false);
  });

  it('compiles only the patterns whose start and end match, however many patterns users have', () => {
    const patterns = Array.from({ length: 500 }, (_, i) => [`team${i}-*`, `*-mail${i}`]).flat();
    const compilations = mock.method(String.prototype, 'split').mock;
    const matching = patterns.filter((pattern) => matchesGlob('team7-mail9', pattern));
    expect([compilations.callCount(), matching]).to.deep.equal([2, ['team7-*', '*-mail9']]);
  });
});

describe('a work budget', () => {
  it('is exhausted after a burst, and then allows work for half of the time', () => {
    let now = 0;
    let worked = 0;
    const budget = new WorkBudget(() => now, 50);
    const work = () => budget.spend(() => [now++, worked++]);
    while (!budget.isExhausted) work();
    expect(worked).to.equal(51);
    while (now < 1051)
      if (budget.isExhausted) now++;
      else work();
    expect(worked).to.be.closeTo(551, 2);
  });
});
