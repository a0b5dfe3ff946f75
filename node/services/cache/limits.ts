/** The limits of a shard's keys, cache lines, watches and transactions, as numbers that a test can lower. */

import { CACHE_SERVICE } from '../../../protocol/schema/services/cache.js';
import { KEY_SERVICE } from '../../../protocol/schema/services/key-operations.js';
import { LOAD_SERVICE } from '../../../protocol/schema/services/loads.js';
import { type LimitValues, toLimitValues } from '../../../protocol/schema/services/service.js';
import { TRANSACTION_SERVICE } from '../../../protocol/schema/services/transactions.js';
import { WATCH_SERVICE } from '../../../protocol/schema/services/watches.js';
import { RULES_V8 } from '../../engine/rules.js';

const QUEUE_KEYS_FRACTION = 1 / 8;

const DECLARED_LIMITS = {
  ...CACHE_SERVICE.limits,
  ...KEY_SERVICE.limits,
  ...LOAD_SERVICE.limits,
  ...WATCH_SERVICE.limits,
  ...TRANSACTION_SERVICE.limits,
};

export type CacheLineLimits = LimitValues<typeof DECLARED_LIMITS>;

export const CACHE_LINE_LIMITS: CacheLineLimits = toLimitValues(DECLARED_LIMITS);

/** Returns the number of keys up to which a shard accepts the keys of queues, so that other keys cannot stop a queue. */
export function queueKeyLimitOf({ cache_keys_max }: CacheLineLimits, rulesVersion: number): number {
  return cache_keys_max + (rulesVersion >= RULES_V8 ? Math.floor(cache_keys_max * QUEUE_KEYS_FRACTION) : 0);
}
