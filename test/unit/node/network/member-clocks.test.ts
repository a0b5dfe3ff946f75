/** Tests how members agree on the wall-clock time if some of their clocks are wrong. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { MemberClocks } from '../../../../node/network/member-clocks.js';
import { quorumTime } from '../../../../node/raft/quorum.js';
import type { Configuration } from '../../../../node/raft/types.js';

const WALL_TIME_MS = 1_700_000_000_000;
const HOUR_MS = 3_600_000;
const YEAR_MS = 365 * 24 * HOUR_MS;

const configurationOf = (voters: readonly string[], outgoing: readonly string[] = []): Configuration => ({
  voters,
  outgoing,
  learners: [],
});

describe('the wall-clock time agreed by a majority', () => {
  const agreedTimeOf = (
    clocks: Readonly<Record<string, number>>,
    configuration = configurationOf(['n1', 'n2', 'n3']),
  ) => quorumTime(configuration, (id) => clocks[id]);

  it('returns the latest time that a majority of clocks has reached', () => {
    expect(agreedTimeOf({ n1: WALL_TIME_MS + 9, n2: WALL_TIME_MS + 5, n3: WALL_TIME_MS })).to.equal(WALL_TIME_MS + 5);
    expect(agreedTimeOf({ n1: WALL_TIME_MS })).to.equal(undefined);
    expect(agreedTimeOf({ n1: WALL_TIME_MS }, configurationOf(['n1']))).to.equal(WALL_TIME_MS);
  });

  it('returns undefined if the known clocks do not agree within one minute', () => {
    expect(agreedTimeOf({ n1: WALL_TIME_MS + 60_000, n2: WALL_TIME_MS })).to.equal(WALL_TIME_MS);
    expect(agreedTimeOf({ n1: WALL_TIME_MS + 60_001, n2: WALL_TIME_MS })).to.equal(undefined);
    expect(agreedTimeOf({ n1: WALL_TIME_MS + YEAR_MS, n2: WALL_TIME_MS }, configurationOf(['n1', 'n2']))).to.equal(
      undefined,
    );
  });

  it('returns the earlier time of the two configurations during joint consensus', () => {
    const clocks = {
      n1: WALL_TIME_MS,
      n2: WALL_TIME_MS,
      n3: WALL_TIME_MS + YEAR_MS,
      n4: WALL_TIME_MS + 7,
      n5: WALL_TIME_MS + 8,
      n6: WALL_TIME_MS + 9,
    };
    const joint = configurationOf(['n4', 'n5', 'n6'], ['n1', 'n2', 'n3']);
    expect(agreedTimeOf(clocks, joint)).to.equal(WALL_TIME_MS);
    expect(agreedTimeOf({ n4: WALL_TIME_MS, n5: WALL_TIME_MS, n6: WALL_TIME_MS }, joint)).to.equal(undefined);
  });

  it('stays within the range of the correct clocks if a minority is wrong, and never exceeds it if some clocks are unknown', async () => {
    const arbitraryTime = fc.oneof(
      fc.nat(2 ** 45),
      fc.integer({ min: -100_000, max: 100_000 }).map((offset) => WALL_TIME_MS + offset),
    );
    await fc.assert(
      fc.property(
        fc.integer({ min: 1, max: 4 }),
        fc.func(arbitraryTime),
        fc.func(fc.nat(1000)),
        fc.nat(4),
        (f, wrongTime, offset, unknownCount) => {
          const ids = Array.from({ length: 2 * f + 1 }, (_, i) => `n${i}`);
          const correctTimes = ids.slice(f).map((id) => WALL_TIME_MS + offset(id));
          const clocks = Object.fromEntries(
            ids.map((id, i) => [id, i < f ? wrongTime(id) : WALL_TIME_MS + offset(id)]),
          );
          expect(agreedTimeOf(clocks, configurationOf(ids))).to.be.within(
            Math.min(...correctTimes),
            Math.max(...correctTimes),
          );
          const known = Object.fromEntries(Object.entries(clocks).slice(0, ids.length - Math.min(unknownCount, f)));
          expect(agreedTimeOf(known, configurationOf(ids)) ?? 0).to.be.at.most(Math.max(...correctTimes));
        },
      ),
    );
  });
});

describe('tracking of member clocks', () => {
  let now: number;
  /** Offset that was applied to this machine's wall clock, in ms. */
  let wallOffset: number;
  let queries: [string, number][];
  let clockJumps: number;
  let clocks: MemberClocks;
  const threeVoters = configurationOf(['n1', 'n2', 'n3']);

  beforeEach(() => {
    now = 1000.5;
    wallOffset = 0;
    queries = [];
    clockJumps = 0;
    clocks = new MemberClocks('n1', {
      now: () => now,
      wall: () => WALL_TIME_MS + Math.floor(now - 1000.5) + wallOffset,
      requestTime: (member, sent) => queries.push([member, sent]),
      onClockJump: () => clockJumps++,
    });
    clocks.onIterationEnd(now);
  });

  const advance = (ms: number) => {
    for (const end = now + ms; now < end; clocks.onIterationEnd(now)) {
      now = Math.min(end, Math.max(now + 1, clocks.deadline()));
    }
  };

  it('queries a member when its link comes up, and then every five seconds', () => {
    clocks.onLinkUp('n2');
    expect(queries).to.deep.equal([['n2', 1000]]);
    now += 100;
    clocks.onTimeResponse('n2', 1000, WALL_TIME_MS + 100);
    expect(clocks.majorityWallTime(threeVoters)).to.equal(WALL_TIME_MS + 100);
    advance(4999);
    expect(queries).to.have.length(1);
    advance(1);
    expect(queries).to.have.length(2);
    expect(clockJumps, 'one change for each clock when it was first read').to.equal(2);
  });

  it('extrapolates a clock between queries and while its link is down', () => {
    clocks.onLinkUp('n2');
    clocks.onTimeResponse('n2', 1000, WALL_TIME_MS);
    clocks.onLinkDown('n2');
    advance(HOUR_MS);
    expect(clocks.majorityWallTime(threeVoters)).to.equal(WALL_TIME_MS + HOUR_MS);
    expect(queries).to.have.length(1);
  });

  it('waits briefly after startup for unknown clocks if the known clocks disagree', () => {
    expect(clocks.majorityWallTime(threeVoters)).to.equal(undefined);
    clocks.onLinkUp('n2');
    clocks.onTimeResponse('n2', 1000, WALL_TIME_MS + YEAR_MS);
    expect(clocks.majorityWallTime(threeVoters)).to.equal(undefined);
    expect(clocks.majorityWallTime(configurationOf(['n1', 'n2'])), 'no other voter can break the tie').to.equal(0);
    advance(3000);
    expect(clocks.majorityWallTime(threeVoters)).to.equal(0);
  });

  for (const error_ms of [-50_000, -1000, 1000, 50_000])
    it(`reports the clock difference as uncertainty until a third clock outvotes one that is wrong by ${error_ms} ms`, () => {
      for (const id of ['n2', 'n3']) clocks.onLinkUp(id);
      clocks.onTimeResponse('n2', 1000, WALL_TIME_MS + error_ms);
      expect(clocks.majorityWallTime(threeVoters), 'the third clock may still be reported').to.equal(undefined);
      advance(3000);
      expect([clocks.majorityWallTime(threeVoters), clocks.uncertainty_ms(threeVoters)]).to.deep.equal([
        WALL_TIME_MS + 3000 + Math.min(0, error_ms),
        Math.abs(error_ms),
      ]);
      clocks.onTimeResponse('n3', 4000, WALL_TIME_MS + 3000);
      expect([clocks.majorityWallTime(threeVoters), clocks.uncertainty_ms(threeVoters)]).to.deep.equal([
        WALL_TIME_MS + 3000,
        0,
      ]);
    });

  it('reports no uncertainty in the agreed time if four of five clocks are known and only one is wrong', () => {
    const five = configurationOf(['n1', 'n2', 'n3', 'n4', 'n5']);
    clocks.onTimeResponse('n2', 1000, WALL_TIME_MS - 50_000);
    clocks.onTimeResponse('n3', 1000, WALL_TIME_MS);
    expect(clocks.uncertainty_ms(five)).to.equal(50_000);
    clocks.onTimeResponse('n4', 1000, WALL_TIME_MS);
    expect([clocks.majorityWallTime(five), clocks.uncertainty_ms(five)]).to.deep.equal([WALL_TIME_MS, 0]);
  });

  it('discards a late response as stale, and queries the member again', () => {
    clocks.onLinkUp('n2');
    advance(600);
    clocks.onTimeResponse('n2', 1000, WALL_TIME_MS);
    expect(clocks.majorityWallTime(threeVoters), 'one clock is not a majority').to.equal(undefined);
    expect(queries).to.have.length(2);
    clocks.onTimeResponse('n2', queries[1]?.[1] ?? 0, WALL_TIME_MS + 600);
    expect(clocks.majorityWallTime(threeVoters)).to.equal(WALL_TIME_MS + 600);
  });

  it('follows the clocks of the other members although every response is late and the monotonic clock drifts', () => {
    for (const member of ['n2', 'n3']) {
      clocks.onLinkUp(member);
      clocks.onTimeResponse(member, 1000, WALL_TIME_MS);
    }
    // The true time advances by 5 s while the monotonic clock advances by 5.2 s.
    for (let round = 1; round <= 20; round++) {
      advance(5200);
      wallOffset -= 200;
      const sent = 1000 + round * 5200 - 2000;
      for (const member of ['n2', 'n3']) clocks.onTimeResponse(member, sent, WALL_TIME_MS + round * 5000 - 100);
    }
    expect(clocks.majorityWallTime(threeVoters)).to.equal(WALL_TIME_MS + 100_000);
  });

  it('detects a change of the local wall clock', () => {
    wallOffset = HOUR_MS;
    advance(5000);
    expect([clocks.majorityWallTime(configurationOf(['n1'])), clockJumps]).to.deep.equal([
      WALL_TIME_MS + 5000 + HOUR_MS,
      2,
    ]);
  });

  it('reports wrong clocks relative to the majority, or to the local clock if there is no majority', () => {
    const ids = ['n1', 'n2', 'n3'];
    for (const id of ['n2', 'n3']) clocks.onLinkUp(id);
    clocks.onTimeResponse('n2', 1000, WALL_TIME_MS + 59_000);
    expect(clocks.findWrongClocks(ids)).to.equal(null);
    clocks.onTimeResponse('n2', 1000, WALL_TIME_MS + HOUR_MS + 500);
    expect(clocks.findWrongClocks(ids)).to.deep.equal({ agreed: false, ahead_ms: { n2: HOUR_MS } });
    clocks.onTimeResponse('n3', 1000, WALL_TIME_MS + HOUR_MS);
    expect(clocks.findWrongClocks(ids)).to.deep.equal({ agreed: true, ahead_ms: { n1: -HOUR_MS } });
  });

  it('reports no wrong clock before it has sampled its own, as during a bootstrap', () => {
    const host = { now: () => now, wall: () => WALL_TIME_MS, requestTime() {}, onClockJump() {} };
    const starting = new MemberClocks('n1', host);
    starting.onTimeResponse('n2', 1000, WALL_TIME_MS);
    expect(starting.findWrongClocks(['n1', 'n2', 'n3'])).to.equal(null);
  });

  it('changes the agreed time only after a majority of clocks has changed', () => {
    for (const id of ['n2', 'n3']) clocks.onLinkUp(id);
    for (const id of ['n2', 'n3']) clocks.onTimeResponse(id, 1000, WALL_TIME_MS);
    clockJumps = 0;
    clocks.onTimeResponse('n2', 1000, WALL_TIME_MS + YEAR_MS);
    expect([clocks.majorityWallTime(threeVoters), clockJumps]).to.deep.equal([WALL_TIME_MS, 1]);
    clocks.onTimeResponse('n3', 1000, WALL_TIME_MS + YEAR_MS);
    expect([clocks.majorityWallTime(threeVoters), clockJumps]).to.deep.equal([WALL_TIME_MS + YEAR_MS, 2]);
  });
});
