import { constants, type PerformanceEntry, PerformanceObserver } from 'node:perf_hooks';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'chai';
import { BufferCollector } from '../../../../../node/process/runtime/buffer-collector.js';

const STEPS = 30;
/** Longer than the collector's interval, so that it checks after every step. */
const STEP_MS = 15;

/** Discards a buffer of `bytes` in each step. Returns the number of collections that V8 did not start itself. */
async function countForcedCollections(bytes: number): Promise<number> {
  const entries: (PerformanceEntry & { readonly detail?: { readonly flags: number } })[] = [];
  const observer = new PerformanceObserver((list) => entries.push(...list.getEntries()));
  observer.observe({ entryTypes: ['gc'] });
  for (let step = 0; step < STEPS; step++) {
    Buffer.allocUnsafeSlow(bytes);
    await sleep(STEP_MS);
  }
  observer.disconnect();
  return entries.filter(({ detail }) => (detail?.flags ?? 0) & constants.NODE_PERFORMANCE_GC_FLAGS_FORCED).length;
}

describe('BufferCollector', () => {
  let collector: BufferCollector;
  beforeEach(() => {
    collector = new BufferCollector();
    collector.setEnabled(true);
  });
  afterEach(() => collector.setEnabled(false));

  it('collects once per several steps while large buffers are discarded', async () => {
    expect(await countForcedCollections(4 << 20)).to.be.within(4, STEPS / 3);
  });

  it('does not collect while few buffers are allocated', async () => {
    expect(await countForcedCollections(4 << 10)).to.equal(0);
  });

  it('does not collect after it is disabled, even if it was enabled twice', async () => {
    collector.setEnabled(true);
    collector.setEnabled(false);
    expect(await countForcedCollections(4 << 20)).to.equal(0);
  });
});
