/**
 * Makes a process collect its garbage whenever its memory has grown by a fixed amount: start it with
 * `--expose-gc --import <this file>`. V8 otherwise lets tens of megabytes of dead buffers accumulate, by an amount that
 * depends on timing.
 */
import { getHeapSpaceStatistics, getHeapStatistics } from 'node:v8';

const GROWTH_BYTES_MAX = 16 << 20;
const POLL_INTERVAL_MS = 5;

const { gc } = globalThis;
if (gc === undefined) throw new Error('start the process with --expose-gc');

/** Returns the size of the buffers and the heap, without the young generation, whose size is limited. */
function measureBytes(): number {
  return getHeapSpaceStatistics()
    .filter(({ space_name }) => space_name !== 'new_space')
    .reduce((sum, { space_used_size }) => sum + space_used_size, getHeapStatistics().external_memory);
}

let lowest_bytes = measureBytes();
setInterval(() => {
  const bytes = measureBytes();
  // V8 frees buffers in the background, so the size can still fall after a collection.
  lowest_bytes = Math.min(lowest_bytes, bytes);
  if (bytes - lowest_bytes < GROWTH_BYTES_MAX) return;
  gc();
  lowest_bytes = measureBytes();
}, POLL_INTERVAL_MS).unref();
