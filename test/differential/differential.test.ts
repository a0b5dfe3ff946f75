import { expect } from 'chai';
import { COMMANDS, DECLARED, Finding, runBulk, runSequence } from './run.js';

/** Each command is the focus of one seed. Further seeds run only while an operation has not succeeded. */
const SEEDS = { min: COMMANDS.length, max: 10 * COMMANDS.length };

/** Adds the trace to the message of a finding. */
function reported<T>(run: () => T): T {
  try {
    return run();
  } catch (error) {
    throw error instanceof Finding ? new Error(`${error.message}\n\n${error.report}`) : error;
  }
}

describe('a replica that is rebuilt from its rows', function () {
  this.timeout(300_000);

  it('equals one that replays random sequences, in which every declared operation succeeds', () => {
    const missing = new Set<string>(DECLARED.map(({ name }) => name));
    for (let seed = 1; seed <= (missing.size === 0 ? SEEDS.min : SEEDS.max); seed++)
      for (const name of reported(() => runSequence(seed))) missing.delete(name);
    expect([...missing], 'operations that never succeeded').to.eql([]);
  });

  it('equals one that replays, and responds within the limits, if the state exceeds one response', () => {
    for (let seed = 0; seed < 2 * COMMANDS.length; seed++) reported(() => runBulk(seed));
  });
});
