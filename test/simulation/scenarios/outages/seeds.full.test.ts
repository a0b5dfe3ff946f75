import { expect } from 'chai';
import { omitStackTraces } from '../../../support/stack-traces.js';
import { runOutageSeed, SITUATIONS } from './outage-seed.js';

const SEEDS = 100;
const SEEDS_PER_SITUATION_MIN = 5;

describe('an outage of all nodes under locks, elections and jobs', () => {
  omitStackTraces();

  it(`fails no job, and lets no call succeed whose lock had another holder, in ${SEEDS} seeds`, async () => {
    const runs: ReadonlyMap<string, number>[] = [];
    for (let seed = 1; seed <= SEEDS; seed++) runs.push(await runOutageSeed(seed));
    for (const name of SITUATIONS)
      expect(runs.filter((counts) => counts.get(name)).length, name).to.be.at.least(SEEDS_PER_SITUATION_MIN);
  });
});
