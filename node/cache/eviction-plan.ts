/** Chooses the keys that a shard evicts: the oldest, except that keys in use get a second chance. */
import type { FieldsOf } from '../../protocol/schema/operations.js';
import { EVICTION_SERVICE } from '../../protocol/schema/services/evictions.js';
import type { EvictionOrder } from '../services/cache/eviction-order.js';

/** An eviction frees this fraction of the budget beyond the excess, so that one command serves many writes. */
const BATCH_FRACTION = 1 / 32;
/** Bounds the time for which a plan blocks the event loop. */
const SCANNED_KEYS_MAX = 2000;
/** A read in this first fraction of a key's time in the order earns no second chance, which would last far longer. */
const EARLY_READ_FRACTION = 1 / 8;
const SPARED_KEYS_MAX = EVICTION_SERVICE.limits.spared_keys_max.value;

export interface EvictionBudget {
  readonly keys_max: number;
  readonly bytes_max: number;
}

/**
 * `readAgeOf` returns the number of ranks since a key's last read. If `isUrgent`, keys in use are evicted too: the plan
 * spares at most half of the keys that it covers, the most recently read first.
 */
export function planEviction(
  order: Pick<EvictionOrder, 'size' | 'bytes' | 'lastRank' | 'scan'>,
  { keys_max, bytes_max }: EvictionBudget,
  readAgeOf: (key: string) => number,
  isUrgent: boolean,
): FieldsOf<'line.evict'> {
  const { lastRank } = order;
  let excessKeys = order.size - keys_max * (1 - BATCH_FRACTION);
  let excessBytes = order.bytes - bytes_max * (1 - BATCH_FRACTION);
  const used: { readonly rank: number; readonly age: number }[] = [];
  const used_max = isUrgent ? SCANNED_KEYS_MAX : Math.min(SPARED_KEYS_MAX, order.size / 2);
  let scanned = 0;
  let through = 0;
  for (const [rank, { key, bytes }] of order.scan()) {
    through = rank;
    const age = readAgeOf(key);
    const isUsed = age <= (lastRank - rank) * (1 - EARLY_READ_FRACTION);
    if (isUsed) used.push({ rank, age });
    const freedShare = isUsed ? (isUrgent ? 1 / 2 : 0) : 1;
    excessKeys -= freedShare;
    excessBytes -= freedShare * bytes;
    scanned++;
    // A single key in use needs another to be compared with.
    const isEnough = excessKeys <= 0 && excessBytes <= 0 && !(isUsed && scanned === 1);
    if (isEnough || scanned === SCANNED_KEYS_MAX || used.length >= used_max) break;
  }
  const spared = used
    .sort((a, b) => a.age - b.age)
    .slice(0, Math.min(SPARED_KEYS_MAX, isUrgent ? scanned / 2 : scanned));
  return { through, spared: spared.map(({ rank }) => rank).reverse() };
}
