/** Runs a sample of the seeds of `job-combinations.full.test.ts`. */
import { expect } from 'chai';
import { runJobScenario } from '../../../../../support/services/job-scenario.js';

describe('jobs with random combinations of all options', () => {
  it('keep their guarantees in two seeds', () => {
    for (let seed = 1; seed <= 2; seed++) expect(runJobScenario(seed).violations, `seed ${seed}`).to.deep.equal([]);
  });
});
