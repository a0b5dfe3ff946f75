/** Runs more seeds of `job-combinations.test.ts`. */
import { expect } from 'chai';
import { RULES_V5 } from '../../../../../node/engine/rules.js';
import { runJobScenario } from '../../../../support/services/job-scenario.js';

describe('jobs with random combinations of all options', function () {
  this.timeout(600_000);

  it('keep their guarantees in 50 more seeds', () => {
    for (let seed = 16; seed <= 65; seed++)
      expect(runJobScenario(seed, RULES_V5).violations, `seed ${seed}`).to.deep.equal([]);
  });
});
