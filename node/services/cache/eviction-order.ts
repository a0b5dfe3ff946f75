/** A shard's evictable keys, oldest first. A key's *rank* is its number in that order, and is never reused. */
import { text, u53 } from '../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../protocol/limits.js';
import type { PagedIndex } from '../../engine/tables/paged-table.js';
import { openPagedV5 } from '../../engine/tables/paged-v5.js';
import { numberRow, recordRow } from '../../engine/tables/stored-table.js';
import type { Table } from '../../engine/tables/table.js';
import { numberKey, stringKey } from '../../engine/tables/table-keys.js';
import type { Tables } from '../../engine/tables/tables.js';
import { ReadRecency } from './read-recency.js';

/** A key is stored with its value, in its own row, in this order and in the expiry index. */
const KEY_COPIES = 4;
/** The approximate disk space of a key's rows, excluding the key and the value. */
const EVICTABLE_KEY_OVERHEAD_BYTES = 200;

export interface RankedKey {
  readonly key: string;
  /** What the key counts towards the budget. */
  readonly bytes: number;
}

export class EvictionOrder {
  readonly #keysByRank: PagedIndex<number, RankedKey>;
  /** `bytes`: the total of all keys. `last`: the newest rank. `due`: the highest rank that must be evicted. */
  readonly #numbers: Table<string, number>;
  #reads: ReadRecency | undefined;

  constructor(tables: Tables) {
    this.#keysByRank = openPagedV5<number, RankedKey>(tables, 'cache.evictable', numberKey, {
      ...recordRow({ key: text(LIMITS.name_length_max), bytes: u53 }),
      since: 9,
      bytesOf: (_, { key }) => key.length,
    });
    this.#numbers = tables.open('cache.evictable.numbers', stringKey, { ...numberRow, since: 9, isSummary: true });
  }

  get size(): number {
    return this.#keysByRank.size;
  }

  get bytes(): number {
    return this.#numbers.get('bytes') ?? 0;
  }

  get lastRank(): number {
    return this.#numbers.get('last') ?? 0;
  }

  has(rank: number): boolean {
    return this.#keysByRank.get(rank) !== undefined;
  }

  scan(): Iterable<[rank: number, RankedKey]> {
    return this.#keysByRank.scan();
  }

  /** Returns the key's rank. */
  append(ranked: RankedKey): number {
    const rank = this.lastRank + 1;
    this.#numbers.put('last', rank);
    this.#numbers.put('bytes', this.bytes + ranked.bytes);
    this.#keysByRank.put(rank, ranked, true);
    return rank;
  }

  remove(rank: number): RankedKey | undefined {
    const ranked = this.#keysByRank.get(rank);
    if (ranked === undefined) return undefined;
    this.#numbers.put('bytes', this.bytes - ranked.bytes);
    this.#keysByRank.delete(rank, ranked);
    return ranked;
  }

  /** Makes the keys up to a rank due for eviction. Keys that get their rank later are never included. */
  markDue(through: number): void {
    const rank = Math.min(through, this.lastRank);
    if (rank > this.#dueRank) this.#numbers.put('due', rank);
  }

  firstDue(): [rank: number, RankedKey] | undefined {
    const first = this.#keysByRank.first();
    return first !== undefined && first[0] <= this.#dueRank ? first : undefined;
  }

  /** Changes no replicated state. */
  recordRead(key: string): void {
    if (this.size === 0) return;
    this.#reads ??= new ReadRecency();
    this.#reads.record(key, this.lastRank);
  }

  /** Returns the number of ranks since the last read of the key that this replica has seen, or Infinity. */
  readAgeOf(key: string): number {
    return this.#reads?.ageOf(key, this.lastRank) ?? Number.POSITIVE_INFINITY;
  }

  get #dueRank(): number {
    return this.#numbers.get('due') ?? 0;
  }
}

export function toRankedKey(key: string, value: Buffer): RankedKey {
  return { key, bytes: value.length + KEY_COPIES * Buffer.byteLength(key) + EVICTABLE_KEY_OVERHEAD_BYTES };
}
