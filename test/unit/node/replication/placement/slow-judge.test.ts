/** Tests the judge of slow members on generated latency reports. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { EMPTY_REPORT } from '../../../../../node/network/latency-report.js';
import { type JudgedMember, SlowJudge } from '../../../../../node/replication/placement/slow-judge.js';
import type { Slowness } from '../../../../../protocol/schema/node-state.js';

/** A member's state in one round. Its delays add to those of the peer on each link. */
interface Condition {
  readonly median_ms?: number;
  readonly tail_ms?: number;
  readonly cpu_percent?: number;
  readonly bytes_per_s?: number;
  readonly isBehind?: boolean;
  readonly isDead?: boolean;
}

const FAST: Condition = {};
const DISTANT: Condition = { median_ms: 200 };
const DEAD: Condition = { isDead: true };
const SEEDED = { seed: 17, numRuns: 100 };

/** Applies the judge's verdicts as the cluster map does. The members are named by their position. */
class Trial {
  readonly slow = new Map<string, Slowness>();
  readonly verdicts: string[] = [];
  readonly #judge = new SlowJudge();

  run(rounds: number, ...conditions: Condition[]): string[] {
    for (let round = 0; round < rounds; round++) {
      const change = this.#judge.judge(conditions.map((_, index) => this.#describe(index, conditions)));
      if (change?.slow === null) this.slow.delete(change.id);
      else if (change !== undefined) {
        this.slow.set(change.id, change.slow);
        this.verdicts.push(change.id);
      }
    }
    return [...this.slow.keys()].sort();
  }

  #describe(index: number, conditions: readonly Condition[]): JudgedMember {
    const id = `n${index + 1}`;
    const own = conditions[index] ?? FAST;
    const { cpu_percent = 5, bytes_per_s = 1000, isBehind = false } = own;
    const roundTrips = conditions.flatMap((peer, at) => {
      const median_ms = 1 + (own.median_ms ?? 0) + (peer.median_ms ?? 0);
      const tail_ms = median_ms + (own.tail_ms ?? 0) + (peer.tail_ms ?? 0);
      return at === index || peer.isDead ? [] : [[`n${at + 1}`, { median_ms, tail_ms }] as const];
    });
    return {
      id,
      report: own.isDead ? undefined : { roundTrips: new Map(roundTrips), cpu_percent, bytes_per_s },
      isBehind,
      slow: this.slow.get(id) ?? null,
      relapses: Math.max(0, this.verdicts.filter((other) => other === id).length - 1),
    };
  }
}

const anyCondition = fc.oneof(
  fc.constantFrom(FAST, FAST, DISTANT, DEAD),
  fc.record({ median_ms: fc.nat(300), tail_ms: fc.nat(900), cpu_percent: fc.nat(100) }, { requiredKeys: [] }),
);
const anyConditions = (size: number) => fc.array(anyCondition, { minLength: size, maxLength: size });
const anySize = fc.integer({ min: 1, max: 7 });
const anyEpisodes = anySize.chain((size) =>
  fc.array(fc.tuple(fc.integer({ min: 1, max: 25 }), anyConditions(size)), { minLength: 1, maxLength: 8 }),
);

describe('judge of slow members', () => {
  it('finds a distant member in the tenth round, and reports the measurements', () => {
    const trial = new Trial();
    expect(trial.run(9, DISTANT, FAST, FAST)).to.deep.equal([]);
    expect(trial.run(1, DISTANT, FAST, FAST)).to.deep.equal(['n1']);
    expect(trial.slow.get('n1')).to.deep.equal({ median_ms: 201, tail_ms: 201, others_ms: 1 });
  });

  it('finds a member that is slow only in the tail, and not in every round', () => {
    const trial = new Trial();
    for (let i = 0; i < 3; i++) {
      trial.run(1, FAST, FAST, FAST);
      trial.run(4, FAST, { tail_ms: 200 }, FAST);
    }
    expect(trial.verdicts).to.deep.equal(['n2']);
  });

  it('ignores a member that is many times slower than the others, but below the floors', () => {
    expect(new Trial().run(30, { median_ms: 15, tail_ms: 30 }, FAST, FAST)).to.deep.equal([]);
  });

  for (const [cause, load] of Object.entries({
    'CPU use': { cpu_percent: 40, tail_ms: 100 },
    'saturated CPU': { cpu_percent: 90 },
    traffic: { bytes_per_s: 5e6, tail_ms: 100 },
    'catching up': { isBehind: true },
  }))
    it(`ignores delays that the member's own ${cause} can explain`, () => {
      expect(new Trial().run(30, { ...DISTANT, ...load }, FAST, FAST)).to.deep.equal([]);
    });

  for (const [load, rounds] of [
    [{ cpu_percent: 40 }, 10],
    [{ bytes_per_s: 5e6 }, 30],
  ] as const)
    it(`gives a trial verdict after ${rounds} rounds of steady delay if ${Object.keys(load)} stands out`, () => {
      const trial = new Trial();
      expect(trial.run(rounds - 1, { ...DISTANT, ...load }, FAST, FAST)).to.deep.equal([]);
      expect(trial.run(1, { ...DISTANT, ...load }, FAST, FAST)).to.deep.equal(['n1']);
    });

  it('gives a further trial verdict at once if the delay has remained without the work', () => {
    const trial = new Trial();
    const hot = { ...DISTANT, cpu_percent: 40 };
    trial.run(10, hot, FAST, FAST);
    trial.run(15, DISTANT, FAST, FAST);
    trial.run(15, FAST, FAST, FAST);
    expect(trial.run(10, FAST, hot, FAST)).to.deep.equal(['n2']);
  });

  it('gives no further trial verdict if the delay has followed the work, until the work has long ended', () => {
    const trial = new Trial();
    const hot = { ...DISTANT, cpu_percent: 40 };
    trial.run(10, hot, FAST, FAST);
    trial.run(1000, FAST, hot, FAST);
    expect(trial.verdicts).to.deep.equal(['n1']);
    trial.run(600, FAST, FAST, FAST);
    expect(trial.run(10, FAST, hot, FAST)).to.deep.equal(['n2']);
  });

  it('finds a distant member whose load is high, but no higher than that of the others', () => {
    const load = { cpu_percent: 40, bytes_per_s: 5e6 };
    expect(new Trial().run(10, { ...DISTANT, ...load }, load, load)).to.deep.equal(['n1']);
  });

  it('finds a member once that becomes slow under traffic which it has carried without delays', () => {
    const trial = new Trial();
    const hot = { bytes_per_s: 5e6 };
    trial.run(20, hot, FAST, FAST);
    expect(trial.run(15, { ...hot, ...DISTANT }, FAST, FAST)).to.deep.equal(['n1']);
    trial.run(15, FAST, hot, FAST);
    expect(trial.run(25, { ...hot, ...DISTANT }, FAST, FAST)).to.deep.equal([]);
  });

  it('doubles the quiet period with each relapse, up to a limit', () => {
    const trial = new Trial();
    const periods = Array.from({ length: 7 }, () => {
      trial.run(15, DISTANT, FAST, FAST);
      let rounds = 1;
      while (trial.run(1, FAST, FAST, FAST).length > 0) rounds++;
      return rounds;
    });
    expect(periods).to.deep.equal([10, 20, 40, 80, 160, 320, 320]);
  });

  it('keeps a verdict while the member is dead, and while dead members leave nothing to compare with', () => {
    const trial = new Trial();
    trial.run(15, DISTANT, DISTANT, FAST, FAST, FAST);
    expect(trial.run(30, DISTANT, DISTANT, DEAD, FAST, FAST)).to.deep.equal(['n1', 'n2']);
    expect(trial.run(30, DEAD, FAST, DEAD, FAST, FAST)).to.deep.equal(['n1']);
  });

  it('ends a long quiet period early if another member of three becomes slow', () => {
    const trial = new Trial();
    trial.verdicts.push('n1', 'n1', 'n1');
    trial.run(10, DISTANT, FAST, FAST);
    expect(trial.run(16, FAST, DISTANT, FAST)).to.deep.equal(['n2']);
  });

  it('ends a verdict if the cluster becomes too small for a slow minority', () => {
    const trial = new Trial();
    trial.run(10, DISTANT, FAST, FAST);
    expect(trial.run(1, DISTANT, FAST)).to.deep.equal([]);
  });

  it('never finds more than a minority slow, and ends all verdicts once all members are fast', async () => {
    const property = fc.property(anyEpisodes, (episodes) => {
      const trial = new Trial();
      for (const [rounds, conditions] of episodes)
        expect(2 * trial.run(rounds, ...conditions).length).to.be.below(conditions.length);
      const allFast = episodes[0]?.[1].map(() => FAST) ?? [];
      expect(trial.run(10 * 2 ** Math.min(5, trial.verdicts.length), ...allFast)).to.deep.equal([]);
    });
    await fc.assert(property, SEEDED);
  });

  it('finds no member slow if all living members are equally slow', async () => {
    const property = fc.property(anyCondition, fc.array(fc.boolean(), { maxLength: 7 }), (condition, deaths) => {
      expect(new Trial().run(15, ...deaths.map((isDead) => (isDead ? DEAD : condition)))).to.deep.equal([]);
    });
    await fc.assert(property, SEEDED);
  });

  it('ignores any disturbance of fewer than ten rounds', async () => {
    const property = fc.property(anySize.chain(anyConditions), (conditions) => {
      const trial = new Trial();
      trial.run(9, ...conditions);
      trial.run(15, ...conditions.map(() => FAST));
      expect(trial.verdicts).to.deep.equal([]);
    });
    await fc.assert(property, SEEDED);
  });

  it('asks for samples of both ends of a single slow link for 14 rounds, and gives no verdict', () => {
    const judge = new SlowJudge();
    const member = (id: string, tails: Record<string, number>): JudgedMember => {
      const roundTrips = new Map(Object.entries(tails).map(([peer, tail_ms]) => [peer, { median_ms: 1, tail_ms }]));
      return { id, report: { ...EMPTY_REPORT, roundTrips }, isBehind: false, slow: null, relapses: 0 };
    };
    const members = [member('n1', { n2: 1, n3: 200 }), member('n2', { n3: 1 }), member('n3', {})];
    const sampled = Array.from({ length: 20 }, () => {
      expect(judge.judge(members)).to.equal(undefined);
      return members.flatMap(({ id }) => (judge.needsSamples(id) ? id : [])).join();
    });
    expect(sampled).to.deep.equal([...Array(14).fill('n1,n3'), ...Array(6).fill('')]);
  });

  it('finds exactly the members of any distant minority', async () => {
    const anyMinority = fc
      .array(fc.option(fc.integer({ min: 50, max: 1000 }), { freq: 2 }), { minLength: 3, maxLength: 7 })
      .filter((delays) => 2 * delays.filter((ms) => ms !== null).length < delays.length);
    const property = fc.property(anyMinority, (delays) => {
      const slow = new Trial().run(13, ...delays.map((ms) => ({ median_ms: ms ?? 0 })));
      expect(slow).to.deep.equal(delays.flatMap((ms, index) => (ms === null ? [] : `n${index + 1}`)));
    });
    await fc.assert(property, SEEDED);
  });
});
