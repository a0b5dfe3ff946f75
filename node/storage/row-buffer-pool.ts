/**
 * Keeps the buffers that carried rows to the writer thread, for reuse if the next checkpoint follows soon. First
 * touching new memory takes several times as long as copying into it, and commands wait while rows are packed.
 */
import { MessageChannel } from 'node:worker_threads';

/** Slightly more than the size of the changes that trigger a checkpoint with the default memory budget. */
const POOL_BYTES_MAX = 32 << 20;
const POOL_IDLE_MS = 3000;

export class RowBufferPool {
  readonly #buffers: ArrayBuffer[] = [];
  readonly #idle_ms: number;
  #bytes = 0;
  #timer: NodeJS.Timeout | undefined;

  constructor(idle_ms = POOL_IDLE_MS) {
    this.#idle_ms = idle_ms;
  }

  /** Replaces the pool with these unused buffers, because the next checkpoint is likely to be as large as the last. */
  recycle(buffers: readonly ArrayBuffer[]): void {
    if (buffers.length === 0) return;
    this.#shrink(0);
    for (const buffer of buffers) {
      this.#buffers.push(buffer);
      this.#bytes += buffer.byteLength;
    }
    this.#shrink(POOL_BYTES_MAX);
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.#shrink(0), this.#idle_ms).unref();
  }

  /** Returns an uninitialized buffer of any size, or undefined if the pool is empty. */
  take(): Buffer | undefined {
    const buffer = this.#buffers.pop();
    if (buffer === undefined) return undefined;
    this.#bytes -= buffer.byteLength;
    return Buffer.from(buffer);
  }

  close(): void {
    clearTimeout(this.#timer);
    this.#shrink(0);
  }

  // Transferring memory to a closed port frees it immediately. Garbage collection is slow on an idle node.
  #shrink(bytes_max: number): void {
    const freed: ArrayBuffer[] = [];
    while (this.#bytes > bytes_max) {
      const buffer = this.#buffers.pop() as ArrayBuffer;
      this.#bytes -= buffer.byteLength;
      freed.push(buffer);
    }
    if (freed.length === 0) return;
    const { port1, port2 } = new MessageChannel();
    port2.close();
    port1.postMessage(null, freed);
  }
}
