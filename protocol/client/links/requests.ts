/**
 * The requests on a link by their correlation ids, in a ring. A Map would be simpler, but it leaves its old table behind each time it grows. Under load the
 * garbage collector then copies all of these tables, with everything that they refer to.
 */

/** Greatest correlation id: JavaScript handles it as a small integer. */
const ID_MAX = 2 ** 30 - 1;
/** Slots to begin with: a power of 2. */
const SLOTS_MIN = 64;

/** Values by ids that the ring hands out. Its users bound how many there are. */
export class RequestTable<T> {
  /** The value of an id stands at the id modulo the length. At most half of the slots are in use. */
  #values: (T | undefined)[] = new Array<T | undefined>(SLOTS_MIN).fill(undefined);
  #ids = new Uint32Array(SLOTS_MIN);
  #lastId = 0;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** Keeps `value`. Returns its id, 1 to 2^30 - 1, which no other value has. */
  add(value: T): number {
    if (2 * this.#size >= this.#values.length) this.#grow();
    do this.#lastId = this.#lastId === ID_MAX ? 1 : this.#lastId + 1;
    while (this.#values[this.#slotOf(this.#lastId)] !== undefined);
    this.#put(this.#lastId, value);
    this.#size++;
    return this.#lastId;
  }

  /** Takes out the value with this id; undefined when there is none. */
  take(id: number): T | undefined {
    const slot = this.#slotOf(id);
    const value = this.#values[slot];
    if (value === undefined || this.#ids[slot] !== id) return undefined;
    this.#values[slot] = undefined;
    this.#size--;
    return value;
  }

  /** Takes everything out, in the order of ids. */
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
