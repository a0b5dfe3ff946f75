/**
 * Memory in which rows went to the writing thread, kept for the next checkpoint while they follow each other closely. The first touch of new memory takes
 * several times as long as the copy into it, and commands wait while rows are packed.
 */
import { MessageChannel } from 'node:worker_threads';

/** A little more than the rows that make a checkpoint due, with the default memory budget. */
const POOL_BYTES_MAX = 32 << 20;
/** Memory that was not taken within this time is freed, ms. */
const POOL_IDLE_MS = 3000;

export class RowBufferPool {
  readonly #buffers: ArrayBuffer[] = [];
  readonly #idle_ms: number;
  #bytes = 0;
  #timer: NodeJS.Timeout | undefined;

  constructor(idle_ms = POOL_IDLE_MS) {
    this.#idle_ms = idle_ms;
  }

  /** Takes memory that nobody uses any more, in place of what was kept: the next checkpoint is likely to be as large as the last one. */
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

  /** A piece of any size, with old bytes in it; undefined when there is none. */
  take(): Buffer | undefined {
    const buffer = this.#buffers.pop();
    if (buffer === undefined) return undefined;
    this.#bytes -= buffer.byteLength;
    return Buffer.from(buffer);
  }

  /** Frees all of it. */
  close(): void {
    clearTimeout(this.#timer);
    this.#shrink(0);
  }

  // Memory that is transferred to a port whose other end is closed is freed at once. The garbage collector would not hurry, least of all in a node at rest.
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
