/**
 * Remembers when keys were last read, in a hash table of fixed size in which a new key replaces an older one. Time is
 * measured in ranks of the `EvictionOrder`. It differs between replicas, so applying an entry must not depend on it.
 */

const REMEMBERED_READS_MAX = 2 ** 17;

export class ReadRecency {
  readonly #hashes = new Uint32Array(REMEMBERED_READS_MAX);
  /** Modulo 2^32. */
  readonly #ranks = new Uint32Array(REMEMBERED_READS_MAX);

  record(key: string, lastRank: number): void {
    const hash = hashOf(key);
    const slot = this.#slotFor(hash, lastRank);
    this.#hashes[slot] = hash;
    this.#ranks[slot] = lastRank;
  }

  /** Returns the number of ranks since the key's last read, or Infinity if none is known. */
  ageOf(key: string, lastRank: number): number {
    const hash = hashOf(key);
    const slot = this.#slotFor(hash, lastRank);
    return this.#hashes[slot] === hash ? this.#ageAt(slot, lastRank) : Number.POSITIVE_INFINITY;
  }

  /** A key has two slots, so that two popular keys do not displace each other. Returns its own, or else the older. */
  #slotFor(hash: number, lastRank: number): number {
    const first = hash % REMEMBERED_READS_MAX;
    const second = first ^ 1;
    if (this.#hashes[first] === hash) return first;
    return this.#hashes[second] === hash || this.#ageAt(second, lastRank) > this.#ageAt(first, lastRank)
      ? second
      : first;
  }

  #ageAt(slot: number, lastRank: number): number {
    return (lastRank - (this.#ranks[slot] as number)) >>> 0;
  }
}

/** FNV-1a. The keys of one shard share the low bits of their CRC-32. */
function hashOf(key: string): number {
  let hash = 0x811c9dc5;
  for (let i = 0; i < key.length; i++) hash = Math.imul(hash ^ key.charCodeAt(i), 0x01000193);
  return hash >>> 0;
}
