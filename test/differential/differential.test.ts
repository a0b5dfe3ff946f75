/** A sample of the differential test. `differential.ci.test.ts` covers every operation, boundaries and bulk data. */
import { omitStackTraces } from '../support/stack-traces.js';
import { FOCUS_COMMANDS, runSequence, withTrace } from './run.js';

describe('a replica that is rebuilt from its stored rows', () => {
  omitStackTraces();

  it('matches a replica that only replays the log, for random sequences that focus on every 15th command', () => {
    for (let seed = 0; seed < FOCUS_COMMANDS.length; seed += 15) withTrace(() => runSequence(seed));
  });
});
