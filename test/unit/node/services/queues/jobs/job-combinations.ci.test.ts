/** Runs a sample of the seeds of `job-combinations.full.test.ts`. */
import { expect } from 'chai';
import { RULES_V7 } from '../../../../../../node/engine/rules.js';
import { runJobScenario } from '../../../../../support/services/job-scenario.js';

describe('jobs with random combinations of all options', () => {
  it('keep their guarantees in two seeds', () => {
    for (let seed = 1; seed <= 2; seed++)
      expect(runJobScenario(seed, RULES_V7).violations, `seed ${seed}`).to.deep.equal([]);
  });
});
