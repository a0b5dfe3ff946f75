import { expect } from 'chai';
import { canGrow } from './bulk.js';
import { ALL_OPERATIONS, COMMANDS, DifferentialFailure, focusOf, runBoundaries, runBulk, runSequence } from './run.js';

/** Each round has one seed that focuses on each command. After the first round only seeds for missing operations run. */
const ROUNDS_MAX = 30;

/** Adds the trace to the message of a finding. */
function withTrace<T>(run: () => T): T {
  try {
    return run();
  } catch (error) {
    throw error instanceof DifferentialFailure ? new Error([error.message, ...error.trace].join('\n')) : error;
  }
}

describe('a replica that is rebuilt from its stored rows', function () {
  this.timeout(300_000);

  // Rejected values throw by the thousand, and mapping their stacks is slow. The command in a finding shows its stack.
  const { stackTraceLimit } = Error;
  before(() => {
    Error.stackTraceLimit = 0;
  });
  after(() => {
    Error.stackTraceLimit = stackTraceLimit;
  });

  it('matches a replica that only replays the log, for random sequences in which every operation succeeds', () => {
    const notSucceeded = new Set<string>(ALL_OPERATIONS.map(({ name }) => name));
    for (let seed = 0; seed < ROUNDS_MAX * COMMANDS.length; seed++) {
      const { name: focus, service } = focusOf(seed);
      const isWanted = (name: string) => name === focus || service.operations[name]?.form === 'read';
      if (seed >= COMMANDS.length && ![...notSucceeded].some(isWanted)) continue;
      for (const name of withTrace(() => runSequence(seed))) notSucceeded.delete(name);
    }
    expect([...notSucceeded], 'operations that never succeeded').to.eql([]);
  });

  it('loads after any command that has a numeric argument at a boundary value', () => {
    for (let seed = 0; seed < 3 * COMMANDS.length; seed++) withTrace(() => runBoundaries(seed));
  });

  it('matches a replica that only replays the log, and keeps responses within limits, if the state exceeds one response', () => {
    // The row limit for all commands, and the byte limit for those that store data. Long runs do the other cases.
    for (let seed = 0; seed < 2 * COMMANDS.length; seed++)
      if (seed < COMMANDS.length || canGrow(focusOf(seed))) withTrace(() => runBulk(seed));
  });
});
