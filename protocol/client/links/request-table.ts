/** A link's requests by correlation id, in a ring buffer, because a growing `Map` slows garbage collection. */

/** Keeps correlation ids within V8's small-integer range. */
const CORRELATION_ID_MAX = 2 ** 30 - 1;
/** The initial size of the ring buffer, which must be a power of 2. */
const SLOTS_MIN = 64;

/** The table has no size limit, so its users must limit the number of entries. */
export class RequestTable<T> {
  /** Each value is stored at its id modulo the array's length. At most half of the slots are in use. */
  #values: (T | undefined)[] = new Array<T | undefined>(SLOTS_MIN).fill(undefined);
  #ids = new Uint32Array(SLOTS_MIN);
  #lastId = 0;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** Stores `value` and returns an unused id from 1 to 2^30 - 1. */
  add(value: T): number {
    if (2 * this.#size >= this.#values.length) this.#grow();
    do this.#lastId = this.#lastId === CORRELATION_ID_MAX ? 1 : this.#lastId + 1;
    while (this.#values[this.#slotOf(this.#lastId)] !== undefined);
    this.#put(this.#lastId, value);
    this.#size++;
    return this.#lastId;
  }

  get(id: number): T | undefined {
    const slot = this.#slotOf(id);
    return this.#ids[slot] === id ? this.#values[slot] : undefined;
  }

  every(predicate: (value: T) => boolean): boolean {
    return this.#values.every((value) => value === undefined || predicate(value));
  }

  take(id: number): T | undefined {
    const value = this.get(id);
    if (value === undefined) return undefined;
    this.#values[this.#slotOf(id)] = undefined;
    this.#size--;
    return value;
  }

  /** Removes the values that match `predicate`, and returns them in id order. */
  takeWhere(predicate: (value: T) => boolean): T[] {
    const entries = this.#entries().filter(([, value]) => predicate(value));
    for (const [id] of entries) this.take(id);
    return entries.map(([, value]) => value);
  }

  /** Removes all values and returns them in id order. */
  clear(): T[] {
    const values = this.#entries().map(([, value]) => value);
    this.#values = new Array<T | undefined>(SLOTS_MIN).fill(undefined);
    this.#ids = new Uint32Array(SLOTS_MIN);
    this.#size = 0;
    return values;
  }

  #slotOf(id: number): number {
    return id & (this.#values.length - 1);
  }

  #put(id: number, value: T): void {
    const slot = this.#slotOf(id);
    this.#values[slot] = value;
    this.#ids[slot] = id;
  }

  #grow(): void {
    const entries = this.#entries();
    this.#values = new Array<T | undefined>(2 * this.#values.length).fill(undefined);
    this.#ids = new Uint32Array(this.#values.length);
    for (const [id, value] of entries) this.#put(id, value);
  }

  #entries(): [number, T][] {
    const entries: [number, T][] = [];
    for (const [slot, value] of this.#values.entries())
      if (value !== undefined) entries.push([this.#ids[slot] ?? 0, value]);
    return entries.sort(([a], [b]) => a - b);
  }
}
