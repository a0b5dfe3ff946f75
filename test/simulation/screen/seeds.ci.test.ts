import { expect } from 'chai';
import { omitStackTraces } from '../../support/stack-traces.js';
import { checkScreenSeed, SITUATION_NAMES } from './scenario.js';

const SEEDS_MAX = 40;

describe('the claims of the TUI under random faults', () => {
  omitStackTraces();

  it('equal the truth in every kind of situation', async () => {
    const missing = new Set(SITUATION_NAMES);
    for (let seed = 1; seed <= SEEDS_MAX && missing.size > 0; seed++)
      for (const name of await checkScreenSeed(seed)) missing.delete(name);
    expect([...missing], 'situations that no seed reached').to.deep.equal([]);
  });
});
