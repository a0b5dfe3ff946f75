import { expect } from 'chai';
import { omitStackTraces } from '../../../support/stack-traces.js';
import { runOutageSeed, SITUATIONS } from './outage-seed.js';

const SEEDS_MAX = 20;
/** Only the full tier waits for the seeds that reach these. */
const RARE_SITUATIONS = [
  'withLock() that succeeds, whose function ends during the outage',
  'ack that arrives after the time limit',
];

describe('an outage of all nodes under locks, elections and jobs', () => {
  omitStackTraces();

  it('fails no job, and lets no call succeed whose lock had another holder', async () => {
    let missing = SITUATIONS.filter((name) => !RARE_SITUATIONS.includes(name));
    for (let seed = 1; seed <= SEEDS_MAX && missing.length > 0; seed++) {
      const counts = await runOutageSeed(seed);
      missing = missing.filter((name) => !counts.get(name));
    }
    expect(missing, 'situations that no seed reached').to.deep.equal([]);
  });
});
