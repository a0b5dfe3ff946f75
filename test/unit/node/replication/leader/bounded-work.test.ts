/**
 * Tests that searches with client-controlled input take a bounded number of steps, and return what a naive search
 * would.
 */
import { expect } from 'chai';
import { Cron } from 'croner';
import * as fc from 'fast-check';
import { matchesGlob } from '../../../../../node/engine/glob.js';
import { decodeEntry, encodeTimestampEntry } from '../../../../../node/engine/log-entries.js';
import { CronPlanner } from '../../../../../node/replication/leader/cron-planner.js';
import { WorkBudget } from '../../../../../node/requests/work-budget.js';
import { createShardMachine } from '../../../../../node/state-machine/create-machines.js';
import { nextCronTime } from '../../../../../protocol/cron/search.js';
import { TimeZone } from '../../../../../protocol/cron/time-zone.js';
import { TestReplica } from '../../../../support/services/test-replica.js';
import { stub } from '../../../../support/stub.js';

const WALL_TIME_MS = Date.parse('2026-12-01T00:00:00Z');

describe('the cron search', () => {
  it('returns the same times as the Croner library around changes of the UTC offset', () => {
    const transitions = [
      ['Europe/Berlin', '2027-03-28T01:00:00Z'],
      ['Europe/Berlin', '2027-10-31T01:00:00Z'],
      ['Australia/Lord_Howe', '2027-04-03T15:00:00Z'],
      ['America/Santiago', '2027-09-05T04:00:00Z'],
      ['America/Nuuk', '2027-03-28T01:00:00Z'],
    ] as const;
    const expressions = ['30 2 * * *', '*/20 2 * * *', '45 1 * * *', '15 0 * * *', '30 23 * * *', '0,45 * * * *'];
    for (const [timezone, transition] of transitions)
      for (const expression of [...expressions, '0 0 29 2 +1', '0 0 0 1 1 * 2400', '2027-10-31T02:30'])
        for (const minutes of [-3000, -61, -1, -1 / 60, 0, 29, 61]) {
          const wall = Date.parse(transition) + minutes * 60_000;
          const expected = new Cron(expression, { timezone, paused: true }).nextRun(new Date(wall))?.getTime() ?? null;
          expect(nextCronTime(expression, timezone, wall), `${expression} ${timezone} ${minutes}`).to.equal(expected);
        }
  });

  it('stops after a few hundred steps if every matching time is in an hour skipped by daylight saving time', () => {
    const zone = TimeZone.fromName('Europe/Berlin');
    let steps = 0;
    zone.offsetAt = (instant) => {
      if (++steps > 1000) throw new Error('too many steps');
      return TimeZone.prototype.offsetAt.call(zone, instant);
    };
    try {
      expect(nextCronTime('* * 2 * 3 0#L 1-9999', 'Europe/Berlin', WALL_TIME_MS)).to.equal(null);
      expect(steps).to.be.above(0);
    } finally {
      Reflect.deleteProperty(zone, 'offsetAt');
    }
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
