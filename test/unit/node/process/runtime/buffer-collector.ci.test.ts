import { constants, PerformanceObserver } from 'node:perf_hooks';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'chai';
import { BufferCollector } from '../../../../../node/process/runtime/buffer-collector.js';

const STEPS = 30;
/** Longer than the collector's interval, so that it checks after every step. */
const STEP_MS = 15;
const LARGE_BYTES = 4 << 20;

/** Discards a buffer of `bytes` in each step. Returns the kinds of the collections that V8 did not start itself. */
async function listForcedCollections(bytes: number): Promise<number[]> {
  const details: { readonly flags: number; readonly kind: number }[] = [];
  const observer = new PerformanceObserver((list) => {
    for (const entry of list.getEntries()) details.push(entry.toJSON().detail);
  });
  observer.observe({ entryTypes: ['gc'] });
  for (let step = 0; step < STEPS; step++) {
    Buffer.allocUnsafeSlow(bytes);
    await sleep(STEP_MS);
  }
  observer.disconnect();
  return details.filter(({ flags }) => flags & constants.NODE_PERFORMANCE_GC_FLAGS_FORCED).map(({ kind }) => kind);
}

describe('BufferCollector', () => {
  let collector: BufferCollector;
  const enable = (heapBytes_max = Number.POSITIVE_INFINITY) => {
    collector = new BufferCollector(heapBytes_max);
    collector.setEnabled(true);
  };
  afterEach(() => collector.setEnabled(false));

  it('collects the young generation after buffers have grown by 12 MiB', async () => {
    enable();
    const kinds = await listForcedCollections(LARGE_BYTES);
    expect(kinds.filter((kind) => kind === constants.NODE_PERFORMANCE_GC_MINOR).length).to.be.within(4, STEPS / 3);
  });

  it('does not collect while few buffers are allocated', async () => {
    enable();
    expect(await listForcedCollections(4 << 10)).to.deep.equal([]);
  });

  it('does not collect a large heap', async () => {
    enable(1 << 20);
    expect(await listForcedCollections(LARGE_BYTES)).to.deep.equal([]);
  });

  it('does not collect after it is disabled, even if it was enabled twice', async () => {
    enable();
    collector.setEnabled(true);
    collector.setEnabled(false);
    expect(await listForcedCollections(LARGE_BYTES)).to.deep.equal([]);
  });
});
