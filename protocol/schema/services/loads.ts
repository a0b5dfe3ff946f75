/** Declares load leases, with which one client computes the value of a missing key while the others wait. */

import { either, type FieldValue, flag, list, oneOf, orNull, tuple, u32, u53 } from '../../encoding/fields.js';
import { identifier, ranged } from '../primitives/bounds.js';
import { limitedGauge } from '../primitives/metric.js';
import { param, params } from '../primitives/params.js';
import { NO_PERMISSION, readAccess } from '../primitives/permissions.js';
import { EVICTABLE, EXPIRY, formatEvictable, KEY, KEY_NAMING, NEW_VALUE, WRITES_KEY } from './cache.js';
import { formatCounted, formatExactMs, formatMsFlag, formatMsgpack } from './command-format.js';
import { command, limit, read } from './service.js';

const limits = {
  loads_max: limit(100_000, 'Load leases of a shard, plus the commands that wait for one. At the limit: `WAIT_LIMIT`.'),
  load_ms_max: limit(3_600_000, 'Duration of a load lease.'),
  inspected_keys_max: limit(256, 'Keys in one `line.inspect`.'),
};

const LEASE = param('lease', identifier('lease', u53), 'the ID from `line.load`');
const LEASE_TTL = param(
  'ttl_ms',
  ranged('ttl_ms', u32, 1, limits.load_ms_max.value),
  'the duration of the lease, from its grant',
);
const VERDICT = oneOf('granted', 'retry', 'bypass', 'passed');
const AWAITED_LOAD = oneOf('ended', 'failed');

export const KEY_INSPECTION = params(
  param('evictable', orNull(flag), 'whether the key is evictable, or nil if only the cache that owns it knows'),
  param('loader', u53, 'the session that has the load lease, or 0'),
  param('since_ms', orNull(u53), 'the age of the lease, or nil if it is unknown'),
  param('waiting', u53, 'the number of commands that wait for the lease'),
);

export type LoadVerdict = FieldValue<typeof VERDICT>;
/** How the load ended for which a `line.load` has waited. */
export type AwaitedLoad = FieldValue<typeof AWAITED_LOAD>;

export const LOAD_SERVICE = {
  home: 'shard',
  limits,
  metrics: {
    cache_loads: limitedGauge(
      'loads',
      ['group'],
      'Keys of the shard that a client is loading in getOrSet(), plus the requests that wait for those loads.',
    ),
  },
  operations: {
    'line.lease': command(149, {
      needsKeepalive: true,
      lasting: ['wait', 'hold'],
      since: 8,
      ...WRITES_KEY,
      supersededBy: 'line.load',
      argument: params(LEASE_TTL),
      result: tuple(oneOf('granted', 'retry', 'bypass'), u53),
      description: 'Like `line.load`, but waits until it gets the lease or the key has a value.',
      text: ({ ttl_ms }, name) => `lease ${name} to load it within ${formatExactMs(ttl_ms)}`,
    }),
    'line.load': command(254, {
      needsKeepalive: true,
      lasting: ['wait', 'hold'],
      since: 9,
      ...WRITES_KEY,
      argument: params(LEASE_TTL, param('waits', flag, 'wait for the end of a lease that the key has')),
      result: either(tuple(VERDICT, u53), tuple(VERDICT, u53, AWAITED_LOAD)),
      description:
        "Requests the load lease of a cache key that does not exist: the right to store its value with `line.fill`. The lease ends with any write or deletion of the key, after `ttl_ms`, or with the sender's session. Result: `[verdict, lease ID or 0]`. After `granted`, compute the value. After `retry`, read the key again. After `bypass`, compute the value and do not store it. While the key has another lease or an owner, the leader responds with `pending` and sends the result later. A command waits for at most one other lease, so that the client can bound its wait. If the next lease goes to another command, the verdict is `passed`: repeat the command. After a wait, a third item says whether the other load has `failed`, or has `ended` in any other way. Without `waits`, the verdict is `bypass` if the key has a lease.",
      text: ({ ttl_ms }, name) => `lease ${name} to load it within ${formatExactMs(ttl_ms)}`,
    }),
    'line.fill': command(150, {
      lasting: ['wait'],
      since: 8,
      ...WRITES_KEY,
      grows: true,
      argument: params(LEASE, NEW_VALUE, EXPIRY, EVICTABLE),
      result: tuple(u53),
      description:
        "Writes a cache key if the sender's session still has its load lease, and ends the lease. Result: `[new version, or 0 if the lease had ended]`. If the command has to wait, the leader responds with `pending` and sends the result later.",
      text: ({ value, expire_ms, evictable }, name) =>
        `fill ${name} ${formatMsgpack(value)}${formatMsFlag('expire', expire_ms)}${formatEvictable(evictable)}`,
    }),
    'line.abandon': command(151, {
      releasesHold: true,
      since: 8,
      // The command affects and reveals only a lease of the caller's own session.
      needs: NO_PERMISSION,
      nameRule: KEY_NAMING,
      argument: params(
        LEASE,
        param('bypass', flag, 'the value cannot be stored, so a further lease would be useless'),
        param('failed', flag, 'the source of the value has reported an error', { default: false, since: 9 }),
      ),
      result: flag,
      description:
        "Ends a load lease of the sender's session without a write. The first waiting request for the lease is granted, or with `bypass`, all of them get that verdict. Result: false if the lease had already ended.",
      text: (_, name) => `abandon the load of ${name}`,
    }),
    'line.inspect': read(243, {
      since: 9,
      isUnlogged: true,
      needs: ({ keys }) => keys.map((key) => readAccess('key', key)),
      argument: params(param('keys', list(KEY, limits.inspected_keys_max.value), 'keys of one shard')),
      result: list(KEY_INSPECTION, limits.inspected_keys_max.value),
      description:
        'Returns whether cache keys are evictable, and their load leases. Result: one row `[evictable, loader, since_ms, waiting]` per key. `evictable` is nil if a cache owns the key, because only that cache knows. `loader` is the session that has the lease, or 0. `since_ms` is the age of the lease, or nil if a release before 0.9.0 granted it. `waiting` counts the commands that wait for the lease. A request with a fencing token fails with `UNKNOWN_COMMAND`.',
      text: ({ keys }) => `inspect ${formatCounted(keys.length, 'key')}`,
    }),
  },
} as const;
