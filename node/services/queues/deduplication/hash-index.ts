/** A compact multimap from 32-bit hashes to numbers. Uses open addressing with linear probing, at 12 bytes a slot. */

const SLOTS_MIN = 16;
const LOAD_FACTOR_MAX = 2 / 3;
const LOAD_FACTOR_MIN = 1 / 8;

export class HashIndex {
  size = 0;
  #hashes = new Uint32Array(SLOTS_MIN);
  /** A value of 0 marks an empty slot. */
  #values = new Float64Array(SLOTS_MIN);

  /** Returns the lowest matching value with this hash, or 0. Not the first: slot order differs between replicas. */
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

  /** `value` must be greater than 0, and must not be in the index yet. */
  add(hash: number, value: number): void {
    if (++this.size > this.#values.length * LOAD_FACTOR_MAX) this.#resize(this.#values.length * 2);
    this.#insert(hash, value);
  }

  /** `value` must be in the index. */
  delete(hash: number, value: number): void {
    const hashes = this.#hashes;
    const values = this.#values;
    const mask = values.length - 1;
    let freeSlot = hash & mask;
    while (values[freeSlot] !== value || hashes[freeSlot] !== hash) freeSlot = (freeSlot + 1) & mask;
    // Backward-shift deletion: move each later item into the free slot, unless that would put it before its home slot.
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
