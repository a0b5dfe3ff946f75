/** Memory for the bodies of a chunk, one behind the other. A slice that was handed out never changes, because no byte is written twice. */

/** Size of an arena, unless a single body is longer. */
export const ARENA_BYTES_MAX = 65_536;

/** The least size with the first body; after that the size doubles. */
const ARENA_BYTES_MIN = 64;

const EMPTY_BUFFER = Buffer.alloc(0);

/** The bodies of a chunk that are in memory. */
export class BodyArena {
  /** Bytes of the bodies that were stored. */
  usedBytes = 0;
  readonly #usage: { residentBytes: number };
  readonly #bytes_min: number;
  #memory = EMPTY_BUFFER;

  /** `books` counts the memory. `expected`: bytes that are likely to come. */
  constructor(usage: { residentBytes: number }, expectedBytes = 0) {
    this.#usage = usage;
    this.#bytes_min = Math.max(ARENA_BYTES_MIN, 2 ** Math.ceil(Math.log2(expectedBytes + 1)));
  }

  /** Bytes of memory that the arena takes. */
  get allocatedBytes(): number {
    return this.#memory.length;
  }

  /** Copies one body or several, and returns their place. */
  append(bodies: Buffer): number {
    const offset = this.usedBytes;
    const end = offset + bodies.length;
    if (end > this.#memory.length) this.#grow(end);
    bodies.copy(this.#memory, offset);
    this.usedBytes = end;
    return offset;
  }

  /** The bytes at a place: not to be changed. */
  slice(offset: number, length: number): Buffer {
    return this.#memory.subarray(offset, offset + length);
  }

  /** Gives the memory back. All places become invalid. */
  clear(): void {
    this.#usage.residentBytes -= this.#memory.length;
    this.#memory = EMPTY_BUFFER;
    this.usedBytes = 0;
  }

  #grow(needed: number): void {
    // Bodies that are read back from the state store arrive all at once, and hardly any follow.
    const doubled = Math.min(Math.max(2 * this.#memory.length, this.#bytes_min), ARENA_BYTES_MAX);
    const memory = Buffer.allocUnsafeSlow(Math.max(needed, doubled));
    this.#memory.copy(memory, 0, 0, this.usedBytes);
    this.#usage.residentBytes += memory.length - this.#memory.length;
    this.#memory = memory;
  }
}
