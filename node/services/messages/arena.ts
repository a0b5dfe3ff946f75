/** Memory for the bodies of a chunk, one behind the other. A slice that was handed out never changes, because no byte is written twice. */

/** Size of an arena, unless a single body is longer. */
export const ARENA_BYTES_MAX = 65_536;

/** The least size with the first body; after that the size doubles. */
const ARENA_BYTES_MIN = 64;

const NOTHING = Buffer.alloc(0);

/** The bodies of a chunk that are in memory. */
export class Arena {
  /** Bytes of the bodies that were stored. */
  used = 0;
  readonly #books: { resident: number };
  readonly #bytes_min: number;
  #memory = NOTHING;

  /** `books` counts the memory. `expected`: bytes that are likely to come. */
  constructor(books: { resident: number }, expected = 0) {
    this.#books = books;
    this.#bytes_min = Math.max(ARENA_BYTES_MIN, 2 ** Math.ceil(Math.log2(expected + 1)));
  }

  /** Bytes of memory that the arena takes. */
  get size(): number {
    return this.#memory.length;
  }

  /** Copies one body or several, and returns their place. */
  keep(bodies: Buffer): number {
    const place = this.used;
    const end = place + bodies.length;
    if (end > this.#memory.length) this.#grow(end);
    bodies.copy(this.#memory, place);
    this.used = end;
    return place;
  }

  /** The bytes at a place: not to be changed. */
  at(place: number, length: number): Buffer {
    return this.#memory.subarray(place, place + length);
  }

  /** Gives the memory back. All places become invalid. */
  clear(): void {
    this.#books.resident -= this.#memory.length;
    this.#memory = NOTHING;
    this.used = 0;
  }

  #grow(needed: number): void {
    // Bodies that are read back from the state store arrive all at once, and hardly any follow.
    const doubled = Math.min(Math.max(2 * this.#memory.length, this.#bytes_min), ARENA_BYTES_MAX);
    const memory = Buffer.allocUnsafeSlow(Math.max(needed, doubled));
    this.#memory.copy(memory, 0, 0, this.used);
    this.#books.resident += memory.length - this.#memory.length;
    this.#memory = memory;
  }
}
