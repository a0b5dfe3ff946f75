/** Tests that a replica that is rebuilt from its stored rows matches a replica that only replays the log. */
import { expect } from 'chai';
import { omitStackTraces } from '../support/stack-traces.js';
import { canGrowState } from './bulk.js';
import {
  ALL_OPERATIONS,
  FOCUS_COMMANDS,
  focusCommandOf,
  runBoundaries,
  runBulk,
  runSequence,
  withTrace,
} from './run.js';

/** Each round has one seed for each command. Later rounds run only the seeds for operations that have not succeeded. */
const SEED_ROUNDS_MAX = 90;

describe('a replica that is rebuilt from its stored rows', function () {
  this.timeout(300_000);

  // Rejected values throw thousands of errors, and source-mapping their stacks is slow. To see the stack of a failure,
  // run the command in its message.
  omitStackTraces();

  it('matches a replica that only replays the log, for random sequences in which every operation succeeds', () => {
    const notSucceeded = new Set<string>(ALL_OPERATIONS.map(({ name }) => name));
    for (let seed = 0; seed < SEED_ROUNDS_MAX * FOCUS_COMMANDS.length; seed++) {
      const { name: focus, service } = focusCommandOf(seed);
      const isWanted = (name: string) => name === focus || service.operations[name]?.kind === 'read';
      if (seed >= FOCUS_COMMANDS.length && ![...notSucceeded].some(isWanted)) continue;
      for (const name of withTrace(() => runSequence(seed))) notSucceeded.delete(name);
    }
    expect([...notSucceeded], 'operations that never succeeded').to.eql([]);
  });

  it('loads after any command that has a numeric argument at a boundary value', () => {
    for (let seed = 0; seed < 3 * FOCUS_COMMANDS.length; seed++) withTrace(() => runBoundaries(seed));
  });

  it('matches a replica that only replays the log, and keeps responses within limits, if the state exceeds one response', () => {
    // Test the row limit for all commands, and the byte limit for those that store data. `npm run differential` covers
    // the other cases.
    for (let seed = 0; seed < 2 * FOCUS_COMMANDS.length; seed++)
      if (seed < FOCUS_COMMANDS.length || canGrowState(focusCommandOf(seed))) withTrace(() => runBulk(seed));
  });
});
