/**
 * A queue of values that are added and removed in log index order, such as the clients that wait for entries. It is a
 * ring buffer, because a Map that is constantly filled and emptied leaves behind old hash tables that reference each
 * other and their contents, all of which the garbage collector copies.
 */

/** The initial capacity of the ring buffer. Must be a power of 2. */
const SLOTS_MIN = 64;

/** The queue is unbounded, so its owner must limit its size. */
export class IndexQueue<T> {
  #values: (T | undefined)[] = new Array<T | undefined>(SLOTS_MIN).fill(undefined);
  #indexes = new Float64Array(SLOTS_MIN);
  #firstSlot = 0;
  #size = 0;
  #lastIndex = Number.NEGATIVE_INFINITY;

  get size(): number {
    return this.#size;
  }

  /** Adds a value. `index` must be higher than every index added since the last `clear`. */
  add(index: number, value: T): void {
    if (index <= this.#lastIndex)
      throw new Error(`log indexes must be added in increasing order, but ${index} came after ${this.#lastIndex}`);
    this.#lastIndex = index;
    if (this.#size === this.#values.length) this.#grow();
    const slot = this.#slotAt(this.#size);
    this.#values[slot] = value;
    this.#indexes[slot] = index;
    this.#size++;
  }

  /** Removes and returns the value at `index`, or undefined if there is none. Discards all values at lower indexes. */
  take(index: number): T | undefined {
    while (this.#size > 0 && (this.#indexes[this.#firstSlot] ?? 0) <= index) {
      const value = this.#values[this.#firstSlot];
      const valueIndex = this.#indexes[this.#firstSlot];
      this.#values[this.#firstSlot] = undefined;
      this.#firstSlot = this.#slotAt(1);
      this.#size--;
      if (valueIndex === index) return value;
    }
    return undefined;
  }

  /** Removes all values and returns them in index order. */
  clear(): T[] {
    const values: T[] = [];
    for (let i = 0; i < this.#size; i++) {
      const value = this.#values[this.#slotAt(i)];
      if (value !== undefined) values.push(value);
    }
    this.#values = new Array<T | undefined>(SLOTS_MIN).fill(undefined);
    this.#indexes = new Float64Array(SLOTS_MIN);
    this.#firstSlot = 0;
    this.#size = 0;
    this.#lastIndex = Number.NEGATIVE_INFINITY;
    return values;
  }

  #slotAt(position: number): number {
    return (this.#firstSlot + position) & (this.#values.length - 1);
  }

  #grow(): void {
    const values = new Array<T | undefined>(2 * this.#size).fill(undefined);
    const indexes = new Float64Array(2 * this.#size);
    for (let i = 0; i < this.#size; i++) {
      const slot = this.#slotAt(i);
      values[i] = this.#values[slot];
      indexes[i] = this.#indexes[slot] ?? 0;
    }
    this.#values = values;
    this.#indexes = indexes;
    this.#firstSlot = 0;
  }
}
