/** What time it is, by clocks of which some are wrong. */
import { expect } from 'chai';
import fc from 'fast-check';
import { MemberClocks } from '../../node/network/clocks.js';
import { quorumTime } from '../../node/raft/quorum.js';
import type { Configuration } from '../../node/raft/types.js';

const NOON = 1_700_000_000_000;
const HOUR = 3_600_000;
const YEAR = 365 * 24 * HOUR;

const among = (voters: readonly string[], outgoing: readonly string[] = []): Configuration => ({
  voters,
  outgoing,
  learners: [],
});

describe('the wall-clock time agreed by a majority', () => {
  const time = (clocks: Readonly<Record<string, number>>, configuration = among(['n1', 'n2', 'n3'])) =>
    quorumTime(configuration, (id) => clocks[id]);

  it('returns the latest time that a majority of clocks has reached', () => {
    expect(time({ n1: NOON + 9, n2: NOON + 5, n3: NOON })).to.equal(NOON + 5);
    expect(time({ n1: NOON })).to.equal(undefined);
    expect(time({ n1: NOON }, among(['n1']))).to.equal(NOON);
  });

  it('returns undefined if the known clocks do not agree within one minute', () => {
    expect(time({ n1: NOON + 60_000, n2: NOON })).to.equal(NOON);
    expect(time({ n1: NOON + 60_001, n2: NOON })).to.equal(undefined);
    expect(time({ n1: NOON + YEAR, n2: NOON }, among(['n1', 'n2']))).to.equal(undefined);
  });

  it('returns the earlier time of the two configurations during joint consensus', () => {
    const clocks = { n1: NOON, n2: NOON, n3: NOON + YEAR, n4: NOON + 7, n5: NOON + 8, n6: NOON + 9 };
    const joint = among(['n4', 'n5', 'n6'], ['n1', 'n2', 'n3']);
    expect(time(clocks, joint)).to.equal(NOON);
    expect(time({ n4: NOON, n5: NOON, n6: NOON }, joint)).to.equal(undefined);
  });

  it('stays within the correct clocks despite a wrong minority, and is never ahead of them if some clocks are unknown', () => {
    const odd = fc.oneof(
      fc.nat(2 ** 45),
      fc.integer({ min: -100_000, max: 100_000 }).map((off) => NOON + off),
    );
    fc.assert(
      fc.property(
        fc.integer({ min: 1, max: 4 }),
        fc.func(odd),
        fc.func(fc.nat(1000)),
        fc.nat(4),
        (f, lie, off, away) => {
          const ids = Array.from({ length: 2 * f + 1 }, (_, i) => `n${i}`);
          const rights = ids.slice(f).map((id) => NOON + off(id));
          const clocks = Object.fromEntries(ids.map((id, i) => [id, i < f ? lie(id) : NOON + off(id)]));
          expect(time(clocks, among(ids))).to.be.within(Math.min(...rights), Math.max(...rights));
          const known = Object.fromEntries(Object.entries(clocks).slice(0, ids.length - Math.min(away, f)));
          expect(time(known, among(ids)) ?? 0).to.be.at.most(Math.max(...rights));
        },
      ),
    );
  });
});

describe('tracking of member clocks', () => {
  let now: number;
  /** How much the clock of this machine was set. */
  let set: number;
  let asked: [string, number][];
  let moved: number;
  let clocks: MemberClocks;
  const all = among(['n1', 'n2', 'n3']);

  beforeEach(() => {
    now = 1000.5;
    set = 0;
    asked = [];
    moved = 0;
    clocks = new MemberClocks('n1', {
      now: () => now,
      wall: () => NOON + Math.floor(now - 1000.5) + set,
      requestTime: (member, sent) => asked.push([member, sent]),
      onClockJump: () => moved++,
    });
    clocks.onIterationEnd(now);
  });

  const pass = (ms: number) => {
    for (const end = now + ms; now < end; clocks.onIterationEnd(now)) {
      now = Math.min(end, Math.max(now + 1, clocks.deadline()));
    }
  };

  it('queries a member when its link comes up, and then every five seconds', () => {
    clocks.onLinkUp('n2');
    expect(asked).to.deep.equal([['n2', 1000]]);
    now += 100;
    clocks.onTimeResponse('n2', 1000, NOON + 100);
    expect(clocks.time(all)).to.equal(NOON + 100);
    pass(4999);
    expect(asked).to.have.length(1);
    pass(1);
    expect(asked).to.have.length(2);
    expect(moved, 'one change for each clock when it was first read').to.equal(2);
  });

  it('extrapolates a clock between queries and while its link is down', () => {
    clocks.onLinkUp('n2');
    clocks.onTimeResponse('n2', 1000, NOON);
    clocks.onLinkDown('n2');
    pass(HOUR);
    expect(clocks.time(all)).to.equal(NOON + HOUR);
    expect(asked).to.have.length(1);
  });

  it('waits briefly after startup for unknown clocks if the known clocks disagree', () => {
    expect(clocks.time(all)).to.equal(undefined);
    clocks.onLinkUp('n2');
    clocks.onTimeResponse('n2', 1000, NOON + YEAR);
    expect(clocks.time(all)).to.equal(undefined);
    expect(clocks.time(among(['n1', 'n2'])), 'no other voter can break the tie').to.equal(0);
    pass(3000);
    expect(clocks.time(all)).to.equal(0);
  });

  for (const wrong of [-50_000, -1000, 1000, 50_000])
    it(`reports a spread until a third clock outvotes a clock that is wrong by ${wrong} ms`, () => {
      for (const id of ['n2', 'n3']) clocks.onLinkUp(id);
      clocks.onTimeResponse('n2', 1000, NOON + wrong);
      expect(clocks.time(all), 'the third clock may still be reported').to.equal(undefined);
      pass(3000);
      expect([clocks.time(all), clocks.spread(all)]).to.deep.equal([NOON + 3000 + Math.min(0, wrong), Math.abs(wrong)]);
      clocks.onTimeResponse('n3', 4000, NOON + 3000);
      expect([clocks.time(all), clocks.spread(all)]).to.deep.equal([NOON + 3000, 0]);
    });

  it('reports no spread if four of five clocks are known and one is wrong', () => {
    const five = among(['n1', 'n2', 'n3', 'n4', 'n5']);
    clocks.onTimeResponse('n2', 1000, NOON - 50_000);
    clocks.onTimeResponse('n3', 1000, NOON);
    expect(clocks.spread(five)).to.equal(50_000);
    clocks.onTimeResponse('n4', 1000, NOON);
    expect([clocks.time(five), clocks.spread(five)]).to.deep.equal([NOON, 0]);
  });

  it('discards a late response as stale, and queries the member again', () => {
    clocks.onLinkUp('n2');
    pass(600);
    clocks.onTimeResponse('n2', 1000, NOON);
    expect(clocks.time(all), 'one clock is not a majority').to.equal(undefined);
    expect(asked).to.have.length(2);
    clocks.onTimeResponse('n2', asked[1]?.[1] ?? 0, NOON + 600);
    expect(clocks.time(all)).to.equal(NOON + 600);
  });

  it('detects a change of the local wall clock', () => {
    set = HOUR;
    pass(5000);
    expect([clocks.time(among(['n1'])), moved]).to.deep.equal([NOON + 5000 + HOUR, 2]);
  });

  it('reports wrong clocks relative to the majority, or to the local clock if there is no majority', () => {
    const ids = ['n1', 'n2', 'n3'];
    for (const id of ['n2', 'n3']) clocks.onLinkUp(id);
    clocks.onTimeResponse('n2', 1000, NOON + 59_000);
    expect(clocks.findWrongClocks(ids)).to.equal(null);
    clocks.onTimeResponse('n2', 1000, NOON + HOUR + 500);
    expect(clocks.findWrongClocks(ids)).to.deep.equal({ agreed: false, ahead_ms: { n2: HOUR } });
    clocks.onTimeResponse('n3', 1000, NOON + HOUR);
    expect(clocks.findWrongClocks(ids)).to.deep.equal({ agreed: true, ahead_ms: { n1: -HOUR } });
  });

  it('changes the agreed time only after a majority of clocks has changed', () => {
    for (const id of ['n2', 'n3']) clocks.onLinkUp(id);
    for (const id of ['n2', 'n3']) clocks.onTimeResponse(id, 1000, NOON);
    moved = 0;
    clocks.onTimeResponse('n2', 1000, NOON + YEAR);
    expect([clocks.time(all), moved]).to.deep.equal([NOON, 1]);
    clocks.onTimeResponse('n3', 1000, NOON + YEAR);
    expect([clocks.time(all), moved]).to.deep.equal([NOON + YEAR, 2]);
  });
});
