/** Declares counters, expiry changes and ephemeral keys. Each command waits for its key as `line.write` does. */

import { between, flag, list, named, orNull, text, tuple, u53 } from '../../encoding/fields.js';
import { LIMITS } from '../../limits.js';
import { identifier, ranged } from '../primitives/bounds.js';
import { limitedGauge } from '../primitives/metric.js';
import { param, params } from '../primitives/params.js';
import { NO_PERMISSION, readAccess } from '../primitives/permissions.js';
import { CONDITION, EVICTABLE, EXPIRY, formatEvictable, NEW_VALUE, READS_KEY, VALUE, WRITES_KEY } from './cache.js';
import { formatExactMs, formatMsFlag, formatMsgpack } from './command-format.js';
import { command, limit, read, scaledLimit } from './service.js';

const SAFE_INTEGER = named('integer', between(Number.MIN_SAFE_INTEGER, Number.MAX_SAFE_INTEGER));
const increment = ranged('by', SAFE_INTEGER, Number.MIN_SAFE_INTEGER, Number.MAX_SAFE_INTEGER);
const checked_keys_max = limit(256, 'Keys in one `line.unbound`.');
const CHECKED_KEYS = list(text(LIMITS.name_length_max), checked_keys_max.value);

export const INCREMENT_RESULT = params(
  param('version', u53, 'the new version'),
  param('value', SAFE_INTEGER, 'the new value'),
  param('ttl_ms', u53, 'the remaining TTL, or 0 for none'),
);

export const KEY_SERVICE = {
  home: 'shard',
  limits: {
    ephemeral_keys_max: scaledLimit(20_000, 'Keys of a shard that are bound to a session. At the limit: `KEY_LIMIT`.'),
    checked_keys_max,
  },
  metrics: {
    cache_ephemeral_keys: limitedGauge('keys', ['group'], 'Keys of the shard that are bound to a session.'),
  },
  operations: {
    'line.increment': command(230, {
      lasting: ['wait'],
      since: 4,
      ...WRITES_KEY,
      grows: true,
      argument: params(param('by', increment, 'the number to add'), EXPIRY, EVICTABLE),
      result: INCREMENT_RESULT,
      description:
        'Adds a number to the integer in a cache key. A key that does not exist counts as 0. `expire_ms` and `evictable` apply only if the key does not exist. Fails with `INVALID` if the value or the sum is not an integer within ±(2^53 - 1). Result: if the command has to wait, the leader responds with `pending` and sends the result later.',
      text: ({ by, expire_ms, evictable }, name) =>
        `increment ${name} ${by}${formatMsFlag('expire', expire_ms)}${formatEvictable(evictable)}`,
    }),
    'line.expire': command(231, {
      lasting: ['wait'],
      since: 4,
      ...WRITES_KEY,
      argument: params(EXPIRY),
      result: tuple(u53),
      description:
        'Replaces the expiry of a cache key, and keeps its value. Result: `[new version, or 0 if the key does not exist]`. If the command has to wait, the leader responds with `pending` and sends the result later.',
      text: ({ expire_ms }, name) => `expire ${name} ${expire_ms === 0 ? 'never' : formatExactMs(expire_ms)}`,
    }),
    'line.ttl': command(232, {
      lasting: ['wait'],
      since: 4,
      ...READS_KEY,
      argument: params(),
      result: orNull(u53),
      description:
        'Returns the remaining TTL of a cache key in ms: 0 if the key has no expiry, and nil if it does not exist. This is a command because a cache that owns the key must flush it first. Result: if the command has to wait, the leader responds with `pending` and sends the result later.',
      text: (_, name) => `ttl ${name}`,
    }),
    'line.lookup': read(142, {
      since: 8,
      isUnlogged: true,
      ...READS_KEY,
      argument: params(
        param('no_value', flag, 'return empty bytes in place of a value'),
        param(
          'evicted_grant',
          identifier('grant', u53),
          'a grant of the key that the sender has dropped with all its writes flushed, or 0; it does not count as ownership',
        ),
      ),
      result: orNull(tuple({ ...VALUE, help: 'the value, or nil if the key does not exist' }, u53, u53)),
      description:
        'Reads a cache key without a log entry or a cache line. Result: `[value or nil, version, remaining TTL in ms or 0 for none]`. The result is nil if only a command can determine the value, for example because a cache owns the key or its deletion is due: then send `line.take`, `line.read` or `line.ttl`. A request with a fencing token fails with `UNKNOWN_COMMAND`.',
      text: (_, name) => `look up ${name}`,
    }),
    'line.bind': command(233, {
      needsKeepalive: true,
      lasting: ['wait', 'hold'],
      since: 4,
      ...WRITES_KEY,
      grows: true,
      argument: params(NEW_VALUE, EXPIRY, CONDITION),
      result: tuple(u53),
      description:
        "Writes a cache key, and binds it to the sender's session. The argument and the result are those of `line.write`, but the value cannot be nil or evictable. The shard deletes the key when the session ends. The binding lasts until the key is deleted, expires or is bound to another session. No cache can own a bound key.",
      text: ({ value, expire_ms, condition }, name) => {
        const versionFlag = condition?.[0] === 'version' ? ` --if-version ${condition[1]}` : '';
        return `write ${name} ${formatMsgpack(value)} --ephemeral${versionFlag}${formatMsFlag('expire', expire_ms)}`;
      },
    }),
    'line.unbind': command(255, {
      isHousekeeping: true,
      since: 10,
      // The command affects only the keys of the caller's own session, as the end of that session would.
      needs: NO_PERMISSION,
      argument: params(),
      result: flag,
      description:
        "Deletes the shard's ephemeral keys of the sender's session, which stays open. Result: true if keys are left, in which case the sender must repeat the command.",
      text: () => 'delete the ephemeral keys of the session',
    }),
    'line.binding': read(252, {
      since: 5,
      ...READS_KEY,
      argument: params(),
      result: orNull(u53),
      description:
        'Returns the session to which an ephemeral key is bound. Result: the session ID, 0 if the key is being deleted because its session has ended, or nil if the key is not ephemeral.',
      text: (_, name) => `binding of ${name}`,
    }),
    'line.unbound': read(253, {
      since: 7,
      isUnlogged: true,
      needs: ({ keys }) => keys.map((key) => readAccess('key', key)),
      argument: params(
        param('session', identifier('session', u53), 'the ID of the session'),
        param('keys', CHECKED_KEYS, 'keys of one shard'),
      ),
      result: CHECKED_KEYS,
      subscription: {
        topic: ({ session }) => ({ name: '', item: session }),
        next: (fields, unbound) => (unbound.length === 0 ? fields : undefined),
        isEmpty: () => true,
      },
      description:
        'Returns those of the given keys that are not bound to a session. As a subscription, it sends nothing until there is such a key, and then ends. A request with a fencing token fails with `UNKNOWN_COMMAND`. Result: `[key...]`.',
      text: ({ session, keys }) => `check ${keys.length} keys of session ${session}`,
    }),
  },
} as const;
