/** The limits of a shard's keys, cache lines, watches and transactions, as numbers that a test can lower. */
import { CACHE_SERVICE } from '../../../protocol/schema/services/cache.js';
import { KEY_SERVICE } from '../../../protocol/schema/services/key-operations.js';
import { type LimitValues, toLimitValues } from '../../../protocol/schema/services/service.js';
import { TRANSACTION_SERVICE } from '../../../protocol/schema/services/transactions.js';
import { WATCH_SERVICE } from '../../../protocol/schema/services/watches.js';

const DECLARED_LIMITS = {
  ...CACHE_SERVICE.limits,
  ...KEY_SERVICE.limits,
  ...WATCH_SERVICE.limits,
  ...TRANSACTION_SERVICE.limits,
};

export type CacheLineLimits = LimitValues<typeof DECLARED_LIMITS>;

export const CACHE_LINE_LIMITS: CacheLineLimits = toLimitValues(DECLARED_LIMITS);
