/** What time it is, by clocks of which some are wrong. */
import { expect } from 'chai';
import fc from 'fast-check';
import { Clocks } from '../../node/network/clocks.js';
import { agreedTime } from '../../node/raft/quorum.js';
import type { Configuration } from '../../node/raft/types.js';

const NOON = 1_700_000_000_000;
const HOUR = 3_600_000;
const YEAR = 365 * 24 * HOUR;

const among = (voters: readonly string[], outgoing: readonly string[] = []): Configuration => ({
  voters,
  outgoing,
  learners: [],
});

describe('the time by a majority of clocks', () => {
  const time = (clocks: Readonly<Record<string, number>>, configuration = among(['n1', 'n2', 'n3'])) =>
    agreedTime(configuration, (id) => clocks[id]);

  it('is the latest that a majority has reached', () => {
    expect(time({ n1: NOON + 9, n2: NOON + 5, n3: NOON })).to.equal(NOON + 5);
    expect(time({ n1: NOON })).to.equal(undefined);
    expect(time({ n1: NOON }, among(['n1']))).to.equal(NOON);
  });

  it('is unknown where those that are known do not agree within a minute', () => {
    expect(time({ n1: NOON + 60_000, n2: NOON })).to.equal(NOON);
    expect(time({ n1: NOON + 60_001, n2: NOON })).to.equal(undefined);
    expect(time({ n1: NOON + YEAR, n2: NOON }, among(['n1', 'n2']))).to.equal(undefined);
  });

  it('is the earlier one of both halves while a group changes its members', () => {
    const clocks = { n1: NOON, n2: NOON, n3: NOON + YEAR, n4: NOON + 7, n5: NOON + 8, n6: NOON + 9 };
    const joint = among(['n4', 'n5', 'n6'], ['n1', 'n2', 'n3']);
    expect(time(clocks, joint)).to.equal(NOON);
    expect(time({ n4: NOON, n5: NOON, n6: NOON }, joint)).to.equal(undefined);
  });

  it('is what the others say, whatever a minority does, and never ahead of them where some are not known', () => {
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

describe('the clocks of members', () => {
  let now: number;
  /** How much the clock of this machine was set. */
  let set: number;
  let asked: [string, number][];
  let moved: number;
  let clocks: Clocks;
  const all = among(['n1', 'n2', 'n3']);

  beforeEach(() => {
    now = 1000.5;
    set = 0;
    asked = [];
    moved = 0;
    clocks = new Clocks('n1', {
      now: () => now,
      wall: () => NOON + Math.floor(now - 1000.5) + set,
      ask: (member, sent) => asked.push([member, sent]),
      moved: () => moved++,
    });
    clocks.turn(now);
  });

  const pass = (ms: number) => {
    for (const end = now + ms; now < end; clocks.turn(now)) {
      now = Math.min(end, Math.max(now + 1, clocks.deadline()));
    }
  };

  it('are asked when a link comes up, and every five seconds', () => {
    clocks.up('n2');
    expect(asked).to.deep.equal([['n2', 1000]]);
    now += 100;
    clocks.heard('n2', 1000, NOON + 100);
    expect(clocks.time(all)).to.equal(NOON + 100);
    pass(4999);
    expect(asked).to.have.length(1);
    pass(1);
    expect(asked).to.have.length(2);
    expect(moved, 'it was news once').to.equal(2);
  });

  it('go on evenly in between, and while there is no link', () => {
    clocks.up('n2');
    clocks.heard('n2', 1000, NOON);
    clocks.down('n2');
    pass(HOUR);
    expect(clocks.time(all)).to.equal(NOON + HOUR);
    expect(asked).to.have.length(1);
  });

  it('that have not been heard are worth a moment of waiting after a start, unless the others agree', () => {
    expect(clocks.time(all)).to.equal(undefined);
    clocks.up('n2');
    clocks.heard('n2', 1000, NOON + YEAR);
    expect(clocks.time(all)).to.equal(undefined);
    expect(clocks.time(among(['n1', 'n2'])), 'nobody else will tell').to.equal(0);
    pass(3000);
    expect(clocks.time(all)).to.equal(0);
  });

  for (const wrong of [-50_000, -1000, 1000, 50_000])
    it(`have a spread until the third clock outvotes one that is wrong by ${wrong} ms`, () => {
      for (const id of ['n2', 'n3']) clocks.up(id);
      clocks.heard('n2', 1000, NOON + wrong);
      expect(clocks.time(all), 'the third clock may be known in a moment').to.equal(undefined);
      pass(3000);
      expect([clocks.time(all), clocks.spread(all)]).to.deep.equal([NOON + 3000 + Math.min(0, wrong), Math.abs(wrong)]);
      clocks.heard('n3', 4000, NOON + 3000);
      expect([clocks.time(all), clocks.spread(all)]).to.deep.equal([NOON + 3000, 0]);
    });

  it('have no spread if four clocks of five are known and one of them is wrong', () => {
    const five = among(['n1', 'n2', 'n3', 'n4', 'n5']);
    clocks.heard('n2', 1000, NOON - 50_000);
    clocks.heard('n3', 1000, NOON);
    expect(clocks.spread(five)).to.equal(50_000);
    clocks.heard('n4', 1000, NOON);
    expect([clocks.time(five), clocks.spread(five)]).to.deep.equal([NOON, 0]);
  });

  it('are asked again where the answer came late, which tells of a time long past', () => {
    clocks.up('n2');
    pass(600);
    clocks.heard('n2', 1000, NOON);
    expect(clocks.time(all), 'one clock alone says nothing').to.equal(undefined);
    expect(asked).to.have.length(2);
    clocks.heard('n2', asked[1]?.[1] ?? 0, NOON + 600);
    expect(clocks.time(all)).to.equal(NOON + 600);
  });

  it('of this machine is looked at as well', () => {
    set = HOUR;
    pass(5000);
    expect([clocks.time(among(['n1'])), moved]).to.deep.equal([NOON + 5000 + HOUR, 2]);
  });

  it('are told when they are wrong: against a majority, or else against the one of this machine', () => {
    const ids = ['n1', 'n2', 'n3'];
    for (const id of ['n2', 'n3']) clocks.up(id);
    clocks.heard('n2', 1000, NOON + 59_000);
    expect(clocks.wrong(ids)).to.equal(null);
    clocks.heard('n2', 1000, NOON + HOUR + 500);
    expect(clocks.wrong(ids)).to.deep.equal({ agreed: false, ahead_ms: { n2: HOUR } });
    clocks.heard('n3', 1000, NOON + HOUR);
    expect(clocks.wrong(ids)).to.deep.equal({ agreed: true, ahead_ms: { n1: -HOUR } });
  });

  it('make it another time once a majority was set', () => {
    for (const id of ['n2', 'n3']) clocks.up(id);
    for (const id of ['n2', 'n3']) clocks.heard(id, 1000, NOON);
    moved = 0;
    clocks.heard('n2', 1000, NOON + YEAR);
    expect([clocks.time(all), moved]).to.deep.equal([NOON, 1]);
    clocks.heard('n3', 1000, NOON + YEAR);
    expect([clocks.time(all), moved]).to.deep.equal([NOON + YEAR, 2]);
  });
});
