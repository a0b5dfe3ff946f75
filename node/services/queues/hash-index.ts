/** Numbers by hashes of 32 bits, many of them in little memory: 12 bytes a place, of which two thirds are taken at most (open addressing, linear probing). */

const PLACES_MIN = 16;
const FULL = 2 / 3;
/** Of a table that was larger only so much may be empty. */
const SPARE = 1 / 8;

export class HashIndex {
  size = 0;
  #hashes = new Uint32Array(PLACES_MIN);
  /** 0: nothing is there. */
  #values = new Float64Array(PLACES_MIN);

  /** The least value with that hash that fits, or 0. The order of places depends on history and must not decide. */
  find(hash: number, fits: (value: number) => boolean): number {
    const hashes = this.#hashes;
    const values = this.#values;
    const mask = values.length - 1;
    let least = 0;
    for (let at = hash & mask; values[at] !== 0; at = (at + 1) & mask) {
      const value = values[at] as number;
      if (hashes[at] === hash && (least === 0 || value < least) && fits(value)) least = value;
    }
    return least;
  }

  /** Adds a value above 0, which is not there yet. */
  add(hash: number, value: number): void {
    if (++this.size > this.#values.length * FULL) this.#resize(this.#values.length * 2);
    this.#put(hash, value);
  }

  /** Takes out a value that is there. */
  delete(hash: number, value: number): void {
    const hashes = this.#hashes;
    const values = this.#values;
    const mask = values.length - 1;
    let free = hash & mask;
    while (values[free] !== value || hashes[free] !== hash) free = (free + 1) & mask;
    // What stands behind it moves up, unless it stands nearer to where it belongs than the free place is.
    for (let at = (free + 1) & mask; values[at] !== 0; at = (at + 1) & mask) {
      const home = (hashes[at] as number) & mask;
      if (((at - home) & mask) < ((at - free) & mask)) continue;
      hashes[free] = hashes[at] as number;
      values[free] = values[at] as number;
      free = at;
    }
    values[free] = 0;
    if (--this.size < values.length * SPARE && values.length > PLACES_MIN) this.#resize(values.length / 2);
  }

  #put(hash: number, value: number): void {
    const hashes = this.#hashes;
    const values = this.#values;
    const mask = values.length - 1;
    let at = hash & mask;
    while (values[at] !== 0) at = (at + 1) & mask;
    hashes[at] = hash;
    values[at] = value;
  }

  #resize(places: number): void {
    const hashes = this.#hashes;
    const values = this.#values;
    this.#hashes = new Uint32Array(places);
    this.#values = new Float64Array(places);
    for (let at = 0; at < values.length; at++)
      if (values[at] !== 0) this.#put(hashes[at] as number, values[at] as number);
  }
}
