/** Tests that duplicate signals in quick succession count as one interrupt, and that later signals count separately. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'chai';
import { SIGNAL_DEBOUNCE_MS } from '../../../../protocol/platform/signal-debounce.js';
import { onInterrupt } from '../../../../tui/line-mode/line-mode.js';

describe('interrupt signal handler', () => {
  let interrupts = 0;
  let stop = () => {};

  beforeEach(() => {
    interrupts = 0;
    stop = onInterrupt(() => interrupts++);
  });
  afterEach(() => stop());

  it('counts one interrupt if npm forwards a signal that the process has already received', async () => {
    process.emit('SIGTERM', 'SIGTERM');
    await sleep(20);
    process.emit('SIGTERM', 'SIGTERM');
    expect(interrupts).to.equal(1);
    await sleep(SIGNAL_DEBOUNCE_MS + 50);
    process.emit('SIGTERM', 'SIGTERM');
    expect(interrupts, 'a later signal is a second interrupt').to.equal(2);
  });

  it('counts one interrupt if the event loop is blocked between two duplicate signals', async () => {
    // Resume the test from a timer callback, so that the event loop must poll again before it sees the second signal.
    const firstSignal = new Promise((resolve) => process.once('SIGTERM', () => setTimeout(resolve, 0)));
    process.kill(process.pid, 'SIGTERM');
    await firstSignal;
    process.kill(process.pid, 'SIGTERM');
    for (const end = performance.now() + 2 * SIGNAL_DEBOUNCE_MS; performance.now() < end; );
    await sleep(50);
    expect(interrupts).to.equal(1);
  });
});
