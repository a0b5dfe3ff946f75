/** Tests that the simulator's retry check accepts correct histories and rejects each kind of violation. */
import { expect } from 'chai';
import { QUEUE_DEFAULTS } from '../../../../protocol/schema/services/queues/queue-settings.js';
import type { CompletedCommand } from './command-replay.js';
import { type ObservedJob, RetryChecker } from './retry-check.js';

const CORRECT = {
  delay_ms: 100,
  retryAt: 100,
  reason: 'busy',
  lastState: 'dead' as ObservedJob['state'],
  max_deliver: 2,
};

/** Checks a job that fails at time 0, is retried, and then exceeds its visibility timeout. */
function checkHistory(change: Partial<typeof CORRECT>): void {
  const { delay_ms, retryAt, reason, lastState, max_deliver } = { ...CORRECT, ...change };
  const checker = new RetryChecker('jobs', { ...QUEUE_DEFAULTS, backoff_ms: 100, jitter_percent: 0 });
  const observe = (
    time: number,
    state: ObservedJob['state'],
    deliveries: number,
    failures: number,
    commands: object[] = [],
  ) =>
    checker.checkEntry({ index: 1, time, wallTime: time, createdAt: undefined }, commands as CompletedCommand[], [
      { id: 1, state, options: { max_deliver }, deliveries, failures, until_ms: 500, reason },
    ]);
  observe(0, 'taken', 1, 0);
  observe(0, 'delayed', 1, 1, [
    { operation: 'queue.fail', argument: [1, 1, null, 'busy'], result: ['delayed', delay_ms] },
  ]);
  observe(retryAt, 'taken', 2, 1);
  observe(retryAt + 500, lastState, 2, 2);
}

describe('the retry check', () => {
  it('accepts a job that follows its policy', () => checkHistory({}));

  const violations: [string, Partial<typeof CORRECT>, string][] = [
    ['a delay that is too short', { delay_ms: 99 }, 'is delayed by 99 ms'],
    ['a delay that is too long', { delay_ms: 101 }, 'is delayed by 101 ms'],
    ['an early retry', { retryAt: 99 }, 'is retried 1 ms before'],
    ['a missing error', { reason: '' }, 'shows the error ""'],
    ['an attempt too many', { lastState: 'ready' }, 'is ready after 2 failures'],
    ['an attempt too few', { max_deliver: 3 }, 'is dead after 2 failures'],
  ];
  for (const [title, change, message] of violations)
    it(`rejects ${title}`, () => expect(() => checkHistory(change)).to.throw(message));
});
