/**
 * Has V8 optimize code only once a node has worked for a while. What a start runs is hot for a moment and then never again, but V8 cannot know, and optimizing
 * it took more processor time than the start. V8 looks at the option whenever a function may have become hot, so it may be set at any time.
 */
import { performance } from 'node:perf_hooks';
import { setFlagsFromString } from 'node:v8';

/** Time between two looks, ms. */
const POLL_INTERVAL_MS = 250;
/** What is still hot after this much work, ms, is what the node does all the time. */
const STARTUP_ACTIVE_MS = 800;

/** Say it before anything is compiled: what V8 has kept of a program holds for the same options only (compiled.ts). */
export function disableOptimizer(): void {
  setFlagsFromString('--no-opt');
}

/** Looks until the start is over. */
export function optimizeAfterStart(): void {
  transferDummyBuffer();
  const timer = setInterval(() => {
    if (performance.eventLoopUtilization().active < STARTUP_ACTIVE_MS) return;
    clearInterval(timer);
    setFlagsFromString('--opt');
  }, POLL_INTERVAL_MS).unref();
}

/**
 * V8 takes it that no memory is ever given to another thread, until some is. Then it throws away all code that reads or writes Buffers, a hundred functions that
 * had just been optimized for a node under load. The first checkpoint gives memory to its thread, so a node does it once before anything is optimized.
 */
function transferDummyBuffer(): void {
  const buffer = new ArrayBuffer(1);
  structuredClone(buffer, { transfer: [buffer] });
}
