/**
 * Frees dead buffers with collections of the young generation. V8 runs one when that generation is full of objects, or
 * holds about 64 MiB of buffers. By then it has usually begun a full collection, so a node that mostly allocates large
 * buffers would need several of those per second.
 */
import { getHeapStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

const CHECK_INTERVAL_MS = 10;
/** Must be below the growth at which V8 starts a full collection, which is about the size of the heap. */
const BUFFER_GROWTH_BYTES_MAX = 12 << 20;

export class BufferCollector {
  readonly #heapBytes_max: number;
  #collect = globalThis.gc;
  #timer: NodeJS.Timeout | undefined;
  /** The lowest size of all buffers since the last collection, in bytes. */
  #lowestBytes = Number.POSITIVE_INFINITY;

  /** A heap above `heapBytes_max` is left alone: V8 would finish a full collection in progress in one long pause. */
  constructor(heapBytes_max: number) {
    this.#heapBytes_max = heapBytes_max;
  }

  setEnabled(isEnabled: boolean): void {
    if (isEnabled) this.#timer ??= setInterval(() => this.#check(), CHECK_INTERVAL_MS).unref();
    else {
      clearInterval(this.#timer);
      this.#timer = undefined;
    }
  }

  #check(): void {
    const { external_memory: bytes, total_heap_size } = getHeapStatistics();
    this.#lowestBytes = Math.min(this.#lowestBytes, bytes);
    if (bytes - this.#lowestBytes < BUFFER_GROWTH_BYTES_MAX || total_heap_size > this.#heapBytes_max) return;
    this.#collect ??= obtainCollector();
    this.#collect({ type: 'minor' });
    this.#lowestBytes = getHeapStatistics().external_memory;
  }
}

/** The flag defines `gc` only in contexts that are created later. The code cache needs it to be reset. */
function obtainCollector(): NodeJS.GCFunction {
  setFlagsFromString('--expose-gc');
  const collect: NodeJS.GCFunction = runInNewContext('gc');
  setFlagsFromString('--no-expose-gc');
  return collect;
}
