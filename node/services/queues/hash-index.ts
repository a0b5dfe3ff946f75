/** Numbers by hashes of 32 bits, many of them in little memory: 12 bytes a place, of which two thirds are taken at most (open addressing, linear probing). */

const SLOTS_MIN = 16;
const LOAD_FACTOR_MAX = 2 / 3;
/** Of a table that was larger only so much may be empty. */
const LOAD_FACTOR_MIN = 1 / 8;

export class HashIndex {
  size = 0;
  #hashes = new Uint32Array(SLOTS_MIN);
  /** 0: nothing is there. */
  #values = new Float64Array(SLOTS_MIN);

  /** The least value with that hash that fits, or 0. The order of places depends on history and must not decide. */
  find(hash: number, matches: (value: number) => boolean): number {
    const hashes = this.#hashes;
    const values = this.#values;
    const mask = values.length - 1;
    let lowest = 0;
    for (let slot = hash & mask; values[slot] !== 0; slot = (slot + 1) & mask) {
      const value = values[slot] as number;
      if (hashes[slot] === hash && (lowest === 0 || value < lowest) && matches(value)) lowest = value;
    }
    return lowest;
  }

  /** Adds a value above 0, which is not there yet. */
  add(hash: number, value: number): void {
    if (++this.size > this.#values.length * LOAD_FACTOR_MAX) this.#resize(this.#values.length * 2);
    this.#insert(hash, value);
  }

  /** Takes out a value that is there. */
  delete(hash: number, value: number): void {
    const hashes = this.#hashes;
    const values = this.#values;
    const mask = values.length - 1;
    let freeSlot = hash & mask;
    while (values[freeSlot] !== value || hashes[freeSlot] !== hash) freeSlot = (freeSlot + 1) & mask;
    // What stands behind it moves up, unless it stands nearer to where it belongs than the free place is.
    for (let slot = (freeSlot + 1) & mask; values[slot] !== 0; slot = (slot + 1) & mask) {
      const homeSlot = (hashes[slot] as number) & mask;
      if (((slot - homeSlot) & mask) < ((slot - freeSlot) & mask)) continue;
      hashes[freeSlot] = hashes[slot] as number;
      values[freeSlot] = values[slot] as number;
      freeSlot = slot;
    }
    values[freeSlot] = 0;
    if (--this.size < values.length * LOAD_FACTOR_MIN && values.length > SLOTS_MIN) this.#resize(values.length / 2);
  }

  #insert(hash: number, value: number): void {
    const hashes = this.#hashes;
    const values = this.#values;
    const mask = values.length - 1;
    let slot = hash & mask;
    while (values[slot] !== 0) slot = (slot + 1) & mask;
    hashes[slot] = hash;
    values[slot] = value;
  }

  #resize(slotCount: number): void {
    const hashes = this.#hashes;
    const values = this.#values;
    this.#hashes = new Uint32Array(slotCount);
    this.#values = new Float64Array(slotCount);
    for (let slot = 0; slot < values.length; slot++)
      if (values[slot] !== 0) this.#insert(hashes[slot] as number, values[slot] as number);
  }
}
