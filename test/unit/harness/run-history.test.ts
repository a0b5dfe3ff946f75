/** Tests how the simulator's recorded runs are summed. */
import { expect } from 'chai';
import { sumRecordedRuns } from '../../simulation/run-history.js';
import { hasTooManyInconclusive } from '../../simulation/tally.js';

describe("totals of the simulator's recorded runs", () => {
  const run = (release: string | undefined, first: number, seeds: number, failedSeeds: number[] = []) => {
    const failed = failedSeeds.map((seed) => ({ seed, promise: 'an invariant' }));
    const counts = { void: 0, simulated_hours: 0, commands: 0, succeeded: 0, faults: {} };
    return JSON.stringify({ release, first, seeds, failed, ...counts });
  };

  it('include only the runs of the given release', () => {
    const history = [run(undefined, 1, 1000, [5]), run('0.3.0', 2001, 100), run('0.4.0', 3001, 10)].join('\n');
    expect(sumRecordedRuns(history, '0.3.0')).to.deep.include({ seeds: 100, failed: [] });
  });

  it('count a failed seed once, and as passed, after a later run has passed it', () => {
    const totals = sumRecordedRuns([run('0.3.0', 1, 100, [5, 6]), run('0.3.0', 5, 1)].join('\n'), '0.3.0');
    expect(totals).to.deep.include({ seeds: 100, failed: [{ seed: 6, promise: 'an invariant' }] });
  });
});

describe('a run of the simulator', () => {
  it('tolerates up to a fifth of inconclusive seeds', () => {
    expect([4, 5].map((count) => hasTooManyInconclusive({ seeds: 20, void: count }))).to.deep.equal([false, true]);
  });
});
