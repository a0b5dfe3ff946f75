/**
 * Tunes V8's garbage collector to the node's load. V8 rereads these flags after each collection.
 *
 * Heap growth between collections also counts the buffers of messages, the log and checkpoints. With little growth
 * allowed, a fully loaded node collects several times per second (a fifth of a follower's work). With more, the node
 * keeps the memory while idle.
 *
 * Compaction removes fragmentation (50 % of live data in a node with many keys), but costs a sixth of peak throughput.
 * Its flag also makes V8 run up to three full collections in a row, as it otherwise does only in an idle process.
 */
import { type EventLoopUtilization, performance } from 'node:perf_hooks';
import { getHeapStatistics, setFlagsFromString } from 'node:v8';
import { BufferCollector } from './buffer-collector.js';

const HEAP_CHECK_INTERVAL_MS = 4000;
/** The heap counts as large above this fraction of the memory budget, until it falls below `SMALL_HEAP_FRACTION`. */
const LARGE_HEAP_FRACTION = 5 / 8;
const SMALL_HEAP_FRACTION = 1 / 2;
/** A node counts as busy while its event loop utilization exceeds this fraction. */
const BUSY_LOOP_UTILIZATION = 1 / 5;
/** Allowed heap growth between garbage collections, as a percentage of live data. */
const HEAP_GROWTH_PERCENT = { idle: 30, busy: 100 } as const;
/** A busy node allows faster heap growth only while its heap is smaller than this. */
const FAST_GROWTH_HEAP_BYTES_MAX = 64 << 20;
/** Buffers that a collection has freed leave gaps in malloc's memory, which stay resident. */
const FRAGMENTATION_BYTES = 64 << 20;
/** An allowance for the buffers that die while V8 marks the heap for a full collection, when it frees nothing. */
const MARKING_GARBAGE_BYTES = 64 << 20;
/** The most memory that the garbage of the faster growth can occupy. */
export const FAST_GROWTH_GARBAGE_BYTES =
  (FAST_GROWTH_HEAP_BYTES_MAX * HEAP_GROWTH_PERCENT.busy) / 100 + MARKING_GARBAGE_BYTES + FRAGMENTATION_BYTES;
/**
 * V8 collects the young generation when it is this full, in percent. On a large machine, the generation occupies about
 * 20 MiB at 25 %. At V8's default of 80 % it occupies 51 MiB, and the node is slower. A fixed `--max-semi-space-size`
 * is no alternative, because it would override the smaller size that V8 chooses under a memory limit.
 */
const YOUNG_COLLECTION_PERCENT = 25;

/** Must be called before compiling any code, because the V8 code cache is valid only for identical flags. */
export function limitHeapGrowth(): void {
  setFlagsFromString(`${growthFlag(HEAP_GROWTH_PERCENT.idle)} --minor-gc-task-trigger=${YOUNG_COLLECTION_PERCENT}`);
}

/** `spareBytes` is the part of the memory limit that the node's settings leave unused; Infinity without a limit. */
export function watchHeap(memory_budget: number, spareBytes: number): void {
  let isLarge = false;
  let currentGrowth: number = HEAP_GROWTH_PERCENT.idle;
  let previous: EventLoopUtilization = performance.eventLoopUtilization();
  const buffers = new BufferCollector(FAST_GROWTH_HEAP_BYTES_MAX);
  const check = () => {
    const { total_heap_size } = getHeapStatistics();
    const now = performance.eventLoopUtilization();
    const isBusy = performance.eventLoopUtilization(now, previous).utilization > BUSY_LOOP_UTILIZATION;
    previous = now;
    const targetGrowth = heapGrowthPercent(isBusy, total_heap_size, spareBytes);
    if (targetGrowth !== currentGrowth) setFlagsFromString(growthFlag(targetGrowth));
    currentGrowth = targetGrowth;
    buffers.setEnabled(currentGrowth === HEAP_GROWTH_PERCENT.busy);
    if (total_heap_size > compactionThreshold({ memory_budget, spareBytes, isBusy, isLarge }) === isLarge) return;
    isLarge = !isLarge;
    setFlagsFromString(isLarge ? '--optimize-for-size' : '--no-optimize-for-size');
  };
  setInterval(check, HEAP_CHECK_INTERVAL_MS).unref();
}

export function heapGrowthPercent(isBusy: boolean, heapBytes: number, spareBytes: number): number {
  const canGrowFast = heapBytes < FAST_GROWTH_HEAP_BYTES_MAX && spareBytes >= FAST_GROWTH_GARBAGE_BYTES;
  return isBusy && canGrowFast ? HEAP_GROWTH_PERCENT.busy : HEAP_GROWTH_PERCENT.idle;
}

/** Returns the heap size above which V8 must compact, in bytes. A busy node with spare memory can fill its budget. */
export function compactionThreshold(node: {
  readonly memory_budget: number;
  readonly spareBytes: number;
  readonly isBusy: boolean;
  readonly isLarge: boolean;
}): number {
  const { memory_budget, spareBytes, isBusy, isLarge } = node;
  const threshold = memory_budget * (isLarge ? SMALL_HEAP_FRACTION : LARGE_HEAP_FRACTION);
  if (!isBusy || spareBytes < FAST_GROWTH_GARBAGE_BYTES) return threshold;
  // A large heap does not grow fast, so the memory for that garbage is free.
  return threshold + Math.min(memory_budget * (1 - LARGE_HEAP_FRACTION), FAST_GROWTH_GARBAGE_BYTES);
}

function growthFlag(percent: number): string {
  return `--heap-growing-percent=${percent}`;
}
