/** Tests `watchHeap` in a process of its own, because it changes the flags of V8. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect } from 'chai';
import { FAST_GROWTH_GARBAGE_BYTES } from '../../../../../node/process/runtime/heap.js';

const HEAP_MODULE = new URL('../../../../../node/process/runtime/heap.js', import.meta.url).href;

/** Keeps a process busy with large buffers. Returns the number of collections that `watchHeap` has requested. */
async function countCollections(spareBytes: number): Promise<number> {
  const program = `
    import { watchHeap } from ${JSON.stringify(HEAP_MODULE)};
    let collections = 0;
    globalThis.gc = () => collections++;
    const { setInterval } = globalThis;
    globalThis.setInterval = (callback, interval_ms) => setInterval(callback, Math.min(interval_ms, 20));
    watchHeap(256 << 20, ${spareBytes});
    const buffers = [];
    for (let step = 0; step < 30; step++) {
      buffers.push(Buffer.allocUnsafeSlow(4 << 20));
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20);
      await new Promise(setImmediate);
    }
    process.stdout.write(String(collections));`;
  const { stdout } = await promisify(execFile)(process.execPath, ['--input-type=module', '--eval', program]);
  return Number.parseInt(stdout, 10);
}

describe('watchHeap', () => {
  it('collects the buffers of a busy node that has spare memory', async () => {
    expect(await countCollections(FAST_GROWTH_GARBAGE_BYTES)).to.be.within(4, 10);
  });

  it('leaves the buffers of a busy node to V8 if the memory limit allows no fast growth', async () => {
    expect(await countCollections(FAST_GROWTH_GARBAGE_BYTES - 1)).to.equal(0);
  });
});
