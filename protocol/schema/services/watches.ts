/**
 * Declares watches of a key or of a key prefix. A *target* is what is watched. While a target has a registered watch,
 * no cache can own its keys, so the shard applies every write to them and can record the changes.
 */

import { type FieldValue, flag, list, named, orNull, text, tuple, u32, u53 } from '../../encoding/fields.js';
import { LIMITS } from '../../limits.js';
import { clamped, identifier, opaqueBytes } from '../primitives/bounds.js';
import { limitedGauge } from '../primitives/metric.js';
import { nil } from '../primitives/nil.js';
import { param, params } from '../primitives/params.js';
import {
  type AccessRequirement,
  NO_PERMISSION,
  OPERATE_ACCESS,
  READ_ALL_ACCESS,
  readAccess,
} from '../primitives/permissions.js';
import { CACHE_SERVICE } from './cache.js';
import { command, limit, read, scaledLimit } from './service.js';

const limits = {
  watches_max: scaledLimit(20_000, 'Watches of keys and prefixes in a shard. At the limit: `WAIT_LIMIT`.'),
  watch_prefix_lengths_max: limit(
    64,
    'Different lengths of the watched prefixes in a shard. At the limit, a prefix of another length gets `WAIT_LIMIT`.',
  ),
  watch_prefix_depth_max: limit(
    8,
    'Different watched prefixes in a shard that one key can match. At the limit, another such prefix gets `WAIT_LIMIT`.',
  ),
  prefix_changes_max: limit(
    10_000,
    'Recent changes that a shard retains for one watched prefix. A watcher that falls further behind lists the keys again.',
  ),
  watch_changes_max: scaledLimit(
    200_000,
    'Recent changes that a shard retains for all watches. At the limit, a new change displaces the oldest one of its key or prefix.',
  ),
  watch_rows_max: limit(1000, 'Rows in one response of `watch.changes` or `watch.list`.'),
};

const name = text(LIMITS.name_length_max);
const watchId = identifier('watch', u53);
export const WATCH_CURSOR = params(
  param('target', identifier('target', u53), 'the ID of the target'),
  param('change', identifier('change', u53), 'the number of the last change read'),
  param('lastListed', orNull(name), 'the last key listed, or nil once the listing is complete'),
);
const CURSOR = named('cursor', WATCH_CURSOR);
export const KEY_ROW = params(
  param('key', name, 'the key'),
  param('version', u53, 'the version of the key'),
  param('value', orNull(opaqueBytes('value', CACHE_SERVICE.limits.value_bytes_max.value)), 'the value, or nil'),
  param('hasExpired', flag, 'true if the key has expired'),
);
const WATCH_ID = param('id', watchId, 'the ID of the watch, which the client chooses to be unique in its session');
const TARGET = [param('target', name, 'the key or prefix'), param('prefix', flag, 'watch a prefix')] as const;

export type WatchCursor = FieldValue<typeof CURSOR>;
export type WatchedKeyRow = FieldValue<typeof KEY_ROW>;

export function watchAccess(target: string, isPrefix: boolean): AccessRequirement {
  return isPrefix ? { level: 'read', kind: 'key', name: target, isPrefix } : readAccess('key', target);
}

const formatTarget = (target: string, isPrefix: boolean) => (isPrefix ? `${target} --prefix`.trimStart() : target);

export const WATCH_SERVICE = {
  home: 'shard',
  limits,
  metrics: {
    cache_watches: limitedGauge('watches', ['group'], 'Watches of keys and prefixes that are registered in the shard.'),
  },
  operations: {
    'watch.open': command(234, {
      lasting: ['hold'],
      since: 4,
      needs: ({ target, prefix }) => [watchAccess(target, prefix)],
      argument: params(WATCH_ID, ...TARGET),
      result: nil,
      description:
        'Registers a watch of a cache key or of a key prefix, until `watch.close` or the end of the session. Result: nil. Send it to each shard that can have such keys. The shard recalls the matching cache lines that caches own, and from then on grants only shared copies. A second command with the same ID replaces the watch.',
      text: ({ id, target, prefix }) => `watch ${formatTarget(target, prefix)} (watch ${id})`,
    }),
    'watch.close': command(235, {
      since: 4,
      // The command affects only a watch of the caller's own session.
      needs: NO_PERMISSION,
      argument: params(WATCH_ID),
      result: nil,
      description: 'Ends a watch of the session, if it exists. Result: nil.',
      text: ({ id }) => `close watch ${id}`,
    }),
    'watch.trim': command(110, {
      isHousekeeping: true,
      // The audit log records the `compact` request that follows.
      audit: 'if forbidden',
      since: 11,
      needs: OPERATE_ACCESS,
      argument: params(param('from', name, 'the watched prefix at which to start, or `""` for the first')),
      result: orNull(name),
      description:
        'Drops the recent changes of the watched prefixes in a shard, because they can name deleted keys. A watcher that has not read them lists the keys again. `compact --purge` sends this command. Result: the `from` of the next command, or nil at the end.',
      text: () => 'drop the recent changes of watched prefixes',
    }),
    'watch.changes': read(236, {
      since: 4,
      needs: ({ target, prefix }) => [watchAccess(target, prefix)],
      argument: params(...TARGET, param('cursor', orNull(CURSOR), 'the cursor of the previous result, or nil')),
      result: orNull(tuple(CURSOR, flag, list(KEY_ROW, limits.watch_rows_max.value))),
      subscription: {
        topic: ({ target, prefix }) => (prefix ? { name: target, isPrefix: true } : { name: target }),
        next: (fields, page) => (page === null ? undefined : { ...fields, cursor: page[0] }),
        isEmpty: ({ cursor }, page) => page?.[0].every((item, i) => item === cursor?.[i]) === true,
      },
      description:
        'Lists the current values of a watched key or prefix in one shard, and then the keys that have changed. Result: nil if no session has registered such a watch with `watch.open`, and otherwise `[next cursor, whether a listing starts, [[key, version, value or nil, whether the key has expired]...]]`. Each row has the current state of its key, so a version can repeat. A listing starts if the cursor is nil or too old, and is complete once the last item of the cursor is nil. A key that the client knew before a listing, and that the listing did not return, was deleted. The listing waits at a key that a cache still owns.',
      text: ({ target, prefix }) => `changes of ${formatTarget(target, prefix)}`,
    }),
    'watch.list': read(251, {
      since: 5,
      needs: READ_ALL_ACCESS,
      argument: params(
        param('after_session', identifier('session', u53), 'the session of the watch after which to start, or 0'),
        param('after_id', watchId, 'the ID of the watch after which to start, or 0'),
        param('most', clamped('most', u32, limits.watch_rows_max.value), 'the page size'),
      ),
      result: list(tuple(u53, u53, name, flag), limits.watch_rows_max.value),
      description:
        'Lists the watches of a shard, ordered by session and watch ID. Result: `[[session ID, watch ID, key or prefix, whether it is a prefix]...]`. Only an empty page is the last.',
      text: () => 'watch.list',
    }),
  },
} as const;
