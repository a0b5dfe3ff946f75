/**
 * Delays V8's optimizing compiler until startup is over. Startup code is hot only briefly, and optimizing it cost more
 * CPU time than the startup itself. V8 rereads the flag whenever a function may have become hot.
 */
import { performance } from 'node:perf_hooks';
import { setFlagsFromString } from 'node:v8';

const STARTUP_POLL_INTERVAL_MS = 250;
/** Startup counts as finished once the event loop has been active for this long. */
const STARTUP_ACTIVE_MS = 800;

/** Must be called before compiling any code, because the V8 code cache is valid only for identical flags. */
export function disableOptimizer(): void {
  setFlagsFromString('--no-opt');
}

export function optimizeAfterStart(): void {
  transferDummyBuffer();
  const timer = setInterval(() => {
    if (performance.eventLoopUtilization().active < STARTUP_ACTIVE_MS) return;
    clearInterval(timer);
    setFlagsFromString('--opt');
  }, STARTUP_POLL_INTERVAL_MS).unref();
}

/**
 * On the first transfer of an ArrayBuffer, V8 deoptimizes all code that accesses Buffers (about 100 functions under
 * load). The first checkpoint would cause that, so the node does one transfer before any code is optimized.
 */
function transferDummyBuffer(): void {
  const buffer = new ArrayBuffer(1);
  structuredClone(buffer, { transfer: [buffer] });
}
