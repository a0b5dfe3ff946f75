/** Tests all job features together, with seeded random options and operations. */
import { expect } from 'chai';
import { RULES_V4 } from '../../../../../../node/engine/rules.js';
import { JOB_OPTIONS } from '../../../../../../protocol/schema/services/queues/job-options.js';
import { runJobScenario } from '../../../../../support/services/job-scenario.js';

const SEEDS = Array.from({ length: 15 }, (_, i) => i + 1);

describe('jobs with random combinations of all options', function () {
  this.timeout(600_000);

  it('never run after their expiry, never block forever, end exactly once and leave no rows', () => {
    const covered = new Set<string>();
    for (const seed of SEEDS) {
      const { violations, coverage } = runJobScenario(seed);
      expect(violations, `seed ${seed}`).to.deep.equal([]);
      for (const name of coverage) covered.add(name);
    }
    expect([...covered], 'add a new option to OPTION_VALUES').to.include.members(Object.keys(JOB_OPTIONS));
    expect([...covered]).to.include.members(['completed', 'removed', 'purged', 'expired', 'replaced']);
    expect([...covered]).to.include.members(['queue.clear', 'queue.empty', 'queue.redrive_page', 'queue.retry_many']);
    expect([...covered]).to.include('queue.update');
    expect([...covered]).to.include.members(['queue.clean', 'queue.rerun', 'dead']);
  });

  it('keep their guarantees in 20 more seeds', () => {
    for (let seed = 16; seed <= 35; seed++) expect(runJobScenario(seed).violations, `seed ${seed}`).to.deep.equal([]);
  });

  it('break these guarantees under the rules of 0.3.0', () => {
    const unseen = new Set(['expiry', 'flow', 'replacement', 'hold']);
    for (let seed = 1; unseen.size > 0 && seed <= 100; seed++)
      for (const violation of runJobScenario(seed, RULES_V4).violations) unseen.delete(violation.split(':')[0] ?? '');
    expect([...unseen]).to.deep.equal([]);
  });
});
