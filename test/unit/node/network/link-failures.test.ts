/** Tests which failures of a peer link are logged, and which are suppressed as repeats. */
import { expect } from 'chai';
import { LinkFailures } from '../../../../node/network/link-failures.js';
import type { Scheduler } from '../../../../protocol/platform/env.js';
import type { LinkFailure } from '../../../../protocol/schema/node-state.js';

describe('logging of peer link failures', () => {
  /** Records failures at the given times, and returns the causes that were logged. */
  function loggedCauses(
    ...events: readonly (readonly [at_ms: number, cause: LinkFailure['cause'] | 'up'])[]
  ): string[] {
    let now = 0;
    const causes: string[] = [];
    const failures = new LinkFailures({ now: () => now } as Scheduler, {
      onLinkFailureChanged() {},
      onUnreachable: (_, { cause }) => causes.push(cause),
    });
    for (const [at_ms, cause] of events) {
      now = at_ms;
      if (cause === 'up') failures.clear('n2');
      else failures.record('n2', { cause, address: 'n2:7101', message: `at ${at_ms}` });
    }
    return causes;
  }

  it('logs a repeated cause once', () => {
    expect(loggedCauses([0, 'dns'], [1000, 'dns'], [60_000, 'dns'])).to.deep.equal(['dns']);
  });

  it('delays logging a new failure cause until a later attempt if the previous cause was just logged', () => {
    expect(loggedCauses([0, 'dns'], [100, 'timeout'], [200, 'refused'], [6000, 'refused'])).to.deep.equal([
      'dns',
      'refused',
    ]);
  });

  it('logs the same cause again after the link was up', () => {
    expect(loggedCauses([0, 'dns'], [1000, 'up'], [6000, 'dns'])).to.deep.equal(['dns', 'dns']);
  });
});
