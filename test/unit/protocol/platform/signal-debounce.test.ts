/** Tests that duplicate signals in quick succession count as one interrupt, and that later signals count separately. */
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'chai';
import { onInterrupt } from '../../../../tui/line-mode/line-mode.js';
import { DebounceClock } from '../../../support/processes/debounce-clock.js';

describe('interrupt signal handler', () => {
  let interrupts = 0;
  let stop = () => {};

  beforeEach(() => {
    interrupts = 0;
    stop = onInterrupt(() => interrupts++);
  });
  afterEach(() => stop());

  it('counts one interrupt if npm forwards a signal that the process has already received', async () => {
    using clock = new DebounceClock();
    process.emit('SIGTERM', 'SIGTERM');
    await sleep(0);
    process.emit('SIGTERM', 'SIGTERM');
    expect(interrupts).to.equal(1);
    await clock.expire();
    process.emit('SIGTERM', 'SIGTERM');
    expect(interrupts, 'a later signal is a second interrupt').to.equal(2);
  });

  it('counts one interrupt if the event loop is blocked between two duplicate signals', async () => {
    using clock = new DebounceClock();
    // Resume the test from a timer callback, so that the event loop must poll again before it sees the second signal.
    const firstSignal = new Promise((resolve) => process.once('SIGTERM', () => setTimeout(resolve, 0)));
    process.kill(process.pid, 'SIGTERM');
    await firstSignal;
    process.kill(process.pid, 'SIGTERM');
    // As after a blocked event loop, the timer fires while the second signal is still pending.
    await Promise.all([once(process, 'SIGTERM'), clock.expire()]);
    expect(interrupts).to.equal(1);
  });
});
