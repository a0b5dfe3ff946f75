import { omitStackTraces } from '../../support/stack-traces.js';
import { checkScreenSeed } from './scenario.js';

describe('the claims of the TUI under random faults', () => {
  omitStackTraces();

  for (let seed = 1; seed <= 200; seed++) it(`equal the truth (seed ${seed})`, () => checkScreenSeed(seed));
});
