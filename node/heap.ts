/**
 * Has V8 collect garbage as often as a node can afford. V8 looks at these options whenever it has collected some, so they may be set at any time.
 *
 * How far memory may grow until then: what messages, the log and checkpoints take counts as well. At full load a node that keeps its memory tight collects several
 * times a second, a fifth of a follower's work. One that was allowed more keeps it when it is quiet.
 *
 * Whether gaps are closed where objects were: in a node with many keys they take half as much as what is in use. But then a node at full load answers a sixth
 * fewer commands.
 */
import { type EventLoopUtilization, performance } from 'node:perf_hooks';
import { getHeapStatistics, setFlagsFromString } from 'node:v8';

/** Time between two looks, ms. */
const CHECK_INTERVAL_MS = 4000;
/** A heap is large from this share of the memory budget on, and small again below SMALL_SHARE. */
const LARGE_HEAP_FRACTION = 5 / 8;
const SMALL_HEAP_FRACTION = 1 / 2;
/** A node is busy while its thread works more than this share of the time. */
const BUSY_UTILIZATION = 1 / 5;
/** By how much of what is alive memory may grow, %. */
const HEAP_GROWTH_PERCENT = { idle: 30, busy: 300 } as const;
/** The greatest heap that may grow so much. */
const FAST_GROWTH_BYTES_MAX = 64 << 20;

/** Said before anything is compiled: what V8 has kept of a program holds for the same options only (compiled.ts). */
export function limitHeapGrowth(): void {
  setFlagsFromString(growthFlag(HEAP_GROWTH_PERCENT.idle));
}

export function watchHeap(memory_budget: number): void {
  let isLarge = false;
  let currentGrowth: number = HEAP_GROWTH_PERCENT.idle;
  let previous: EventLoopUtilization = performance.eventLoopUtilization();
  const check = () => {
    const { total_heap_size } = getHeapStatistics();
    const now = performance.eventLoopUtilization();
    const isBusy = performance.eventLoopUtilization(now, previous).utilization > BUSY_UTILIZATION;
    previous = now;
    const targetGrowth =
      isBusy && total_heap_size < FAST_GROWTH_BYTES_MAX ? HEAP_GROWTH_PERCENT.busy : HEAP_GROWTH_PERCENT.idle;
    if (targetGrowth !== currentGrowth) setFlagsFromString(growthFlag(targetGrowth));
    currentGrowth = targetGrowth;
    const fraction = isLarge ? SMALL_HEAP_FRACTION : LARGE_HEAP_FRACTION;
    if (total_heap_size > memory_budget * fraction === isLarge) return;
    isLarge = !isLarge;
    setFlagsFromString(isLarge ? '--optimize-for-size' : '--no-optimize-for-size');
  };
  setInterval(check, CHECK_INTERVAL_MS).unref();
}

function growthFlag(percent: number): string {
  return `--heap-growing-percent=${percent}`;
}
