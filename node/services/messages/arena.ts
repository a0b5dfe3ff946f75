/** An append-only buffer for the bodies of a message page. No byte is written twice, so slices never change. */
import { toOwned } from '../../../protocol/encoding/owned-bytes.js';

/** Maximum size of an arena, unless a single message body is larger. */
export const ARENA_BYTES_MAX = 65_536;

const ARENA_BYTES_MIN = 64;

const EMPTY_BUFFER = Buffer.alloc(0);

export class BodyArena {
  usedBytes = 0;
  readonly #memoryUsage: { residentBytes: number };
  readonly #bytes_min: number;
  #memory: Buffer = EMPTY_BUFFER;

  /** The arena adds its allocated size to `usage`. `expectedBytes` is a hint for the first allocation. */
  constructor(usage: { residentBytes: number }, expectedBytes = 0) {
    this.#memoryUsage = usage;
    this.#bytes_min = Math.max(ARENA_BYTES_MIN, 2 ** Math.ceil(Math.log2(expectedBytes + 1)));
  }

  get allocatedBytes(): number {
    return this.#memory.length;
  }

  /** Copies one or more message bodies into the arena, and returns their byte offset. */
  append(bodies: Buffer): number {
    const offset = this.usedBytes;
    const end = offset + bodies.length;
    if (end > this.#memory.length) this.#grow(end);
    bodies.copy(this.#memory, offset);
    this.usedBytes = end;
    return offset;
  }

  /** Like `append` for an empty arena, but shares the memory of `body`, which must never change. */
  adopt(body: Buffer): number {
    this.clear();
    this.#memory = toOwned(body);
    this.usedBytes = body.length;
    this.#memoryUsage.residentBytes += body.length;
    return 0;
  }

  slice(offset: number, length: number): Buffer {
    return this.#memory.subarray(offset, offset + length);
  }

  /** Frees the arena's memory, which invalidates all offsets. */
  clear(): void {
    this.#memoryUsage.residentBytes -= this.#memory.length;
    this.#memory = EMPTY_BUFFER;
    this.usedBytes = 0;
  }

  #grow(needed: number): void {
    // A large allocation gets no spare capacity: it holds a page loaded from the state store, which rarely grows.
    const doubled = Math.min(Math.max(2 * this.#memory.length, this.#bytes_min), ARENA_BYTES_MAX);
    const memory = Buffer.allocUnsafeSlow(Math.max(needed, doubled));
    this.#memory.copy(memory, 0, 0, this.usedBytes);
    this.#memoryUsage.residentBytes += memory.length - this.#memory.length;
    this.#memory = memory;
  }
}
