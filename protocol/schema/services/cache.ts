/**
 * Declares the shards' part of the coherent cache: which cache holds each key, and its newest flushed value. A *cache
 * line* is one cache's copy of one key, and a cache is a client with a session.
 */

import { between, either, flag, list, named, oneOf, orNull, text, tuple, u32, u53 } from '../../encoding/fields.js';
import { LIMITS } from '../../limits.js';
import { isPrintable } from '../../util/printable.js';
import { clamped, identifier, opaqueBytes, quantity, ranged } from '../primitives/bounds.js';
import { counter, gauge, limitedGauge } from '../primitives/metric.js';
import { param, params, soleParam } from '../primitives/params.js';
import { NO_PERMISSION, OPERATE_ACCESS, READ_ALL_ACCESS, readAccess, writeAccess } from '../primitives/permissions.js';
import { formatCounted, formatMsFlag, formatMsgpack } from './command-format.js';
import { scopedListing } from './scoped.js';
import { accessByName, command, limit, type NamingRule, read, scaledLimit } from './service.js';

const limits = {
  value_bytes_max: limit(900_000, 'Encoded size of the value of a key, including its MessagePack header.'),
  key_version_max: limit(
    2 ** 52 + 2 ** 40,
    'Highest version in a cache `record`. Leaves room to increment the version.',
  ),
  writers_max: limit(64, 'Items in the list at the end of a cache `record`.'),
  lines_per_command_max: limit(
    1000,
    'Cache lines in one `line.give` or `line.recover`, and rows in one `line.list` response.',
  ),
  cache_keys_max: scaledLimit(
    250_000,
    'Keys in a shard that have a value or are held by a cache. At the limit: `KEY_LIMIT`. The keys of BullMQ queues can exceed it by an eighth.',
  ),
  cache_holds_max: limit(
    500_000,
    'Cache lines of a shard that caches hold, counted once per cache. At the limit, readers get the value but cannot cache it, and writers get `KEY_LIMIT`.',
  ),
  cache_waiting_bytes_max: limit(
    64 << 20,
    'Total size of the commands that wait for keys of a shard. At the limit: `WAIT_LIMIT`.',
  ),
  key_waiters_max: limit(10_000, 'Commands that wait for one key. At the limit: `WAIT_LIMIT`.'),
  sharers_max: limit(1000, 'Caches that share one cache line. Further readers get the value but cannot cache it.'),
};

/** Zero-width joiners in emoji or Persian text. Keys reject any others, which make equal-looking keys differ. */
const ALLOWED_JOINERS = /(?<=[^\p{ASCII}\p{Cf}])[\u200c\u200d](?=[^\p{ASCII}\p{Cf}])/gu;

/** Unlike keys, queue and lock names cannot allow joiners: replicas of older releases reject them and must agree. */
export const KEY_NAMING: NamingRule = {
  isValid: (name) => name !== '' && isPrintable(name.replace(ALLOWED_JOINERS, '')),
  rule: 'a key must have 1 to 255 characters, and no control or invisible characters',
};

export const READS_KEY = accessByName(KEY_NAMING, (name) => readAccess('key', name));
export const WRITES_KEY = accessByName(KEY_NAMING, (name) => writeAccess('key', name));

/** The modes of `line.take`. S: shared. E: exclusive if no other cache holds the line, else shared. X: exclusive. */
export const TAKE_MODE = { S: 1, E: 2, X: 3 } as const;

/** The state in which a cache holds or keeps a cache line: not at all (I), shared (S) or exclusive (E). */
export const HELD_LINE_STATE = { I: 0, S: 1, E: 2 } as const;

/**
 * The state of a cache line, which is a cache's copy of a key. `M` (modified): the only copy, and newer than the
 * shard's value. `E` (exclusive): the only copy. `S` (shared): other caches may have copies. `I` (invalid): not cached.
 */
export type LineState = 'M' | 'E' | 'S' | 'I';

/** A row of the admin request `lines`. If `hasLease` is false, the copy is not served. */
export type ReportedCacheLine = readonly [
  key: string,
  state: LineState,
  version: number,
  backup: number,
  hasLease?: boolean,
  isEvictable?: boolean,
];

/** An event on a cache line. `share`: another cache wants to read the key. `invalidate`: it wants to write it. */
export type LineEvent = 'read' | 'write' | 'share' | 'invalidate' | 'flush' | 'evict';

/**
 * Why a cache line changed its state. `read`, `write`: this cache accessed the key. `share`, `invalidate`: another
 * cache wants to read or write the key. `flush`: the value was written back to its shard. `evict`: the copy was
 * dropped. `expire`: the copy had expired and was requested again. `end`: the cache's session ended.
 */
export type LineChangeCause = LineEvent | 'expire' | 'end';

/** A shard's view of who holds a cache line. `orphan`: the owner's session ended, so the line needs recovery. */
export const LINE_OWNERSHIP = { free: 0, shared: 1, owned: 2, orphan: 3 } as const;

/** Client name prefixes of node caches and near caches. Closed by another client, their sessions end only by TTL. */
export const CACHE_CLIENT_PREFIX = { node: 'cache:', near: 'near:' } as const;

/**
 * How long a crashed cache blocks its cache lines. An election in `c` restarts the TTL; the total is under 5 s. A
 * session with a longer TTL is granted no cache line.
 */
export const CACHE_SESSION_TTL_MS = 2500;

export function isCacheClient(name: string): boolean {
  return Object.values(CACHE_CLIENT_PREFIX).some((prefix) => name.startsWith(prefix));
}

/** The ID of the node whose cache has this client name, or undefined if the client is not a node's cache. */
export function nodeOfCache(name: string): string | undefined {
  return name.startsWith(CACHE_CLIENT_PREFIX.node) ? name.slice(CACHE_CLIENT_PREFIX.node.length) : undefined;
}

/** The bits of `flags` in `cache_read`. */
export const READ_FLAGS = {
  /** If the key has a value, the reply has empty bytes instead of the value. */
  noValue: 1,
  /** If the node does not hold the cache line, it replies with nil and does not request the line. */
  heldOnly: 2,
  /** A miss takes a cache line only if the key is read repeatedly. */
  lookup: 4,
  // 8 is reserved, because clients up to 0.9.0 send it.
  /**
   * The reply has the remaining TTL in ms (0: none) as its fifth item, or is nil if only `line.ttl` can determine it.
   * The node takes no cache line, and ignores `heldOnly`. Implies `noValue`.
   */
  ttl: 16,
  /**
   * The read is part of a write, so it counts as neither a hit nor a miss. With `lookup`, it also does not count towards
   * taking a cache line.
   */
  forWrite: 32,
} as const;

/**
 * As the only item in a record's list, apart from `EVICTABLE_MARKERS`: the value keeps the expiry with which the cache line was granted, so the shard
 * keeps its stored expiry time.
 */
export const KEEP_EXPIRY_MARKER = [0, 0, 0] as const;

/**
 * As the last item in a record's list: the value is evictable. Shards send `granted`, and caches `written`, so that a
 * cache that returns the list unchanged cannot make a new value evictable.
 */
export const EVICTABLE_MARKERS = { granted: [0, 0, 1], written: [0, 0, 2] } as const;

export function endsWithMarker(writers: readonly (readonly number[])[], marker: readonly number[]): boolean {
  return writers.at(-1)?.every((number, i) => number === marker[i]) ?? false;
}

const session = identifier('session', u53);
const key = text(LIMITS.name_length_max);
const valueBytes = opaqueBytes('value', limits.value_bytes_max.value);
const value = orNull(valueBytes);
const { lines_per_command_max, sharers_max } = limits;
const version = identifier('version', u53);
const takeMode = named('u32', identifier('mode', between(TAKE_MODE.S, TAKE_MODE.X)));
// Cache writes are acknowledged before they are flushed, so a flushed record must accept any TTL that a write does.
export const EXPIRY = param('expire_ms', quantity('expire_ms', u53), 'the time until the key expires, or 0 for never');
export const VALUE = param('value', value, 'the new value, or nil to delete the key');
export const NEW_VALUE = param('value', valueBytes, 'the new value');
export const EVICTABLE = param('evictable', flag, 'let the shard delete the key to make room', {
  since: 8,
  default: false,
});
const evictableOrKept = (byDefault: false | null) =>
  param('evictable', orNull(flag), 'whether the shard can delete the key to make room, or nil for no change', {
    since: EVICTABLE.since,
    default: byDefault,
  });
export const KEY = param('key', key, 'the cache key');
const BACKUP = param(
  'backup',
  session,
  "the session of the backup replica, the second cache that keeps the owner's unflushed writes",
);
const PAGE = [
  param('after', key, 'the key after which to start'),
  param('limit', clamped('limit', u32, lines_per_command_max.value), 'the maximum number of rows'),
] as const;

const lastWrites = list(tuple(session, identifier('number', u53), version), limits.writers_max.value);
/** `writers` was meant for the last writes of clients. Caches send it empty or with markers. */
export const CACHE_RECORD = params(
  param('value', value, 'the value of the key, or nil if it has none'),
  param('version', ranged('version', u53, 0, limits.key_version_max.value), 'the version of the value'),
  EXPIRY,
  param('writers', lastWrites, 'a list that shards store unchanged'),
);
const record = named('record', CACHE_RECORD);
const OWNER = param('owner', session, 'the session of the cache that made the writes');
const RECORDS = param('records', list(tuple(key, record), lines_per_command_max.value), 'the writes, by key');

export const GIVEN_LINE = params(
  KEY,
  param('grant', identifier('grant', u53), 'the grant from `line.take`; the item fails if it is not the current one'),
  param('keep', ranged('state', u32, HELD_LINE_STATE.I, HELD_LINE_STATE.E), '0 (none), 1 (shared) or 2 (exclusive)'),
  BACKUP,
  param('record', orNull(record), 'the value and its version, or nil if the shard already has the value'),
);

/** An expected version (0: the key does not exist), or an expected value. */
export const KEY_CONDITION = either(tuple(oneOf('version'), version), tuple(oneOf('value'), value));
export const CONDITION = param('condition', orNull(KEY_CONDITION), 'the expected version or value, or nil');

const LIST_LINES = read(87, {
  since: 2,
  needs: READ_ALL_ACCESS,
  argument: params(param('glob', key, 'the pattern that the keys must match'), ...PAGE),
  result: list(tuple(key, u53, u32, session, u32, u32), lines_per_command_max.value),
  description:
    'Lists the cache lines (cached keys) of one shard in key order. Result: one row per key, `[key, version, ownership, owner, sharers, waiting requests]`. Ownership is 0 (free), 1 (shared), 2 (owned by one cache) or 3 (owned by a cache whose session has ended).',
  text: ({ glob }) => `lines ${glob}`,
});

const LIST_KEYS = read(89, {
  since: 3,
  needs: READ_ALL_ACCESS,
  argument: params(
    param('prefix', key, 'the prefix of the keys'),
    ...PAGE,
    param('loading', flag, 'also list the keys that have a load lease, with nil', { default: false, since: 9 }),
  ),
  result: list(tuple(key, orNull(flag)), lines_per_command_max.value),
  description:
    'Lists the cache keys of one shard in order, one page at a time. Result: one row `[key, whether it has a value]` per key. The second item is nil if a cache holds the key exclusively, because only that cache knows. A page can be short, so continue until a page is empty.',
  text: ({ prefix }) => `keys ${prefix}`,
});

export const LINE_STATUS = params(
  param('version', u53, 'the version of the key'),
  param('ownership', u32, '0 (free), 1 (shared), 2 (owned) or 3 (owned by an ended session)'),
  param('owner', session, 'the session of the owner'),
  param('backup', session, "the session of the owner's backup replica"),
  param('sharers', list(session, sharers_max.value), 'the sessions with a shared copy'),
  param('waiting', u53, 'the number of waiting requests'),
  param('bytes', u53, 'the size of the value'),
  param('ttl_ms', u53, 'the remaining TTL'),
);

export const CACHE_SERVICE = {
  home: 'shard',
  limits,
  metrics: {
    cache_hits_total: counter('reads', [], "Reads that this node's cache served from memory."),
    cache_misses_total: counter('reads', [], "Reads for which this node's cache had to query a shard or wait."),
    cache_writes_total: counter('writes', [], "Write requests received by this node's cache."),
    cache_invalidations_total: counter(
      'lines',
      [],
      "Cache lines that this node's cache invalidated because another cache wrote the key.",
    ),
    cache_write_backs_total: counter(
      'records',
      [],
      "Modified values that this node's cache wrote back to their shards.",
    ),
    cache_evictions_total: counter(
      'lines',
      [],
      "Copies dropped from this node's cache, to free space or on request. No key is deleted.",
    ),
    cache_transitions_total: counter(
      'changes',
      ['from', 'to', 'cause'],
      "State transitions of cache lines in this node's cache, by cause. States: M (modified), E (exclusive), S (shared), I (invalid).",
    ),
    cache_lines: gauge('lines', ['state'], "Cache lines (cached keys) in this node's cache, by state."),
    cache_keys: limitedGauge('keys', ['group'], 'Keys in the shard that have a value or are held by a cache.'),
    cache_holds: limitedGauge(
      'holds',
      ['group'],
      'Cache lines of the shard that caches hold, counted once per cache. At the limit, readers get values but cannot cache them.',
    ),
    cache_orphans: limitedGauge(
      'lines',
      ['group'],
      "Cache lines of the shard whose owner's session has ended, and that wait for recovery from the backup replica.",
    ),
    cache_waiting_bytes: limitedGauge(
      'bytes',
      ['group'],
      'Total size of the commands that wait for a key in the shard.',
    ),
    cache_waited_for: gauge(
      'requests',
      ['cache'],
      'Requests that wait for a cache line, by the cache that must relinquish it. Covers the shards that this node leads.',
    ),
    cache_recalls_total: counter(
      'recalls',
      [],
      'Requests to caches to relinquish a cache line, in all shards that have a replica on this node.',
    ),
    cache_losses_total: counter(
      'lines',
      [],
      'Cache lines reset to their last flushed value because both the owner and the backup replica were lost. Writes acknowledged in the preceding second may be lost.',
    ),
    cache_last_loss_time_seconds: gauge(
      'seconds',
      [],
      "Unix time at which keys of this node's shards last reverted because their owner and its backup replica failed, or 0 if none has.",
    ),
  },
  operations: {
    // An exclusive cache line blocks all other readers, so every mode that can grant one needs write permission.
    'line.take': command(80, {
      lasting: ['wait', 'hold'],
      since: 2,
      needs: ({ mode }, name) => [mode === TAKE_MODE.S ? readAccess('key', name) : writeAccess('key', name)],
      nameRule: KEY_NAMING,
      argument: params(param('mode', takeMode, 'the kind of hold to request'), BACKUP),
      result: tuple(u53, u32, record, session),
      description:
        "Acquires a cache line: the right of the sending cache to keep a copy of a key. Mode 1 requests a shared copy, and mode 3 exclusive ownership. Mode 2 requests ownership if no other cache holds the line, and otherwise a shared copy. Result: `[grant, state, record, backup]`. `grant` is a number that identifies this hold, `state` is 1 (shared) or 2 (exclusive), and `record` has the value and its version. If `grant` is 0, the cache holds nothing and must not keep the value. `grant` is 0 in every mode if the session's TTL is above 2,500 ms or the key is that of a BullMQ scheduler or deduplication id, and in mode 3 if the key is watched or bound to a session. The cache must then send its writes through the log. If other caches must first relinquish the line, the leader responds with `pending` and sends the result later.",
      text: ({ mode }, name) => `take ${name} ${stateLetterOf(TAKE_MODE, mode)}`,
      summary: ({ mode }, name) =>
        `cache requests ${name} ${mode === TAKE_MODE.X ? 'to write it (exclusive)' : 'to read it'}`,
    }),
    'line.peek': command(90, {
      lasting: ['wait'],
      since: 7,
      ...READS_KEY,
      argument: params(),
      result: tuple(u53, u32, record, session),
      description:
        'Reads a cache key like `line.take` in mode 1, but grants no cache line. The leader logs it in place of a `line.take` whose session has a TTL above 2,500 ms, or whose key is that of a BullMQ scheduler or deduplication id. Result: `[0, 1, record, 0]`. If the command has to wait, the leader responds with `pending` and sends the result later.',
      text: (_, name) => `peek ${name}`,
      summary: (_, name) => `read ${name} without caching it`,
    }),
    'line.give': command(81, {
      releasesHold: true,
      isHousekeeping: true,
      since: 2,
      // Relinquishing a cache line affects and reveals only a hold of the caller's own session.
      needs: ({ lines }) =>
        lines
          .map(GIVEN_LINE.toFields)
          .flatMap(({ key, keep, record }) =>
            record === null && keep !== HELD_LINE_STATE.E ? NO_PERMISSION : writeAccess('key', key),
          ),
      argument: soleParam('lines', list(GIVEN_LINE, lines_per_command_max.value)),
      result: list(flag, lines_per_command_max.value),
      description:
        "Relinquishes or downgrades the sender's cache lines (its copies of keys), and writes their values back to the shard. The argument has one item per key, all of the same shard. `keep` is the state in which the sender keeps the line. Result: a success flag per item. A record whose last item is `[[0, 0, 0]]` keeps the stored expiry. If that list ends with a further `[0, 0, 2]`, the value is evictable; a grant reports this with `[0, 0, 1]`.",
      text: ({ lines }) => {
        const line = lines.length === 1 && lines[0] && GIVEN_LINE.toFields(lines[0]);
        return line
          ? `give ${line.key}, keep ${stateLetterOf(HELD_LINE_STATE, line.keep)}`
          : `give ${lines.length} lines`;
      },
      summary: ({ lines }) => summarizeGive(lines.map(GIVEN_LINE.toFields)),
    }),
    'line.release': command(153, {
      releasesHold: true,
      isHousekeeping: true,
      since: 8,
      needs: NO_PERMISSION,
      argument: params(),
      result: tuple(),
      description:
        "Relinquishes all of the sender's cache lines (its copies of keys) in one shard, without writing any value back. The sender must have flushed its writes, and must never again use a cache line of this shard in this session. The shard frees the lines in the following log entries, starting with those for which requests wait.",
      text: () => 'release lines',
      summary: () => 'cache drops all its clean copies',
    }),
    'line.recall_absent': command(111, {
      isHousekeeping: true,
      // The audit log records the `compact` request that follows.
      audit: 'if forbidden',
      since: 11,
      needs: OPERATE_ACCESS,
      argument: params(param('from', key, 'the key at which to start, or `""` for the first')),
      result: orNull(key),
      description:
        'Recalls the cache lines of all keys without a value in a shard, because they can name deleted keys. `compact --purge` sends this command. Result: the `from` of the next command, or nil at the end.',
      text: () => 'recall the copies of keys without a value',
    }),
    'line.recover': command(82, {
      isHousekeeping: true,
      since: 2,
      needs: ({ records }) => records.map(([key]) => writeAccess('key', key)),
      argument: params(OWNER, param('last', flag, 'end the recovery'), RECORDS),
      result: u53,
      description:
        "Stores the unflushed writes of a cache whose session has ended. The sender is that cache's backup replica, which has copies of those writes. Result: the number of records that were newer than the stored ones. If `last` is true, the shard also frees the ended cache's lines for which the sender is the backup replica.",
      text: ({ owner, records }) => `recover ${records.length} lines of ${owner}`,
      summary: ({ owner, records }) =>
        `backup replica writes back ${formatCounted(records.length, 'key')} of ended cache session ${owner}`,
    }),
    'line.save': command(88, {
      isHousekeeping: true,
      since: 3,
      needs: ({ records }) => records.map(([key]) => writeAccess('key', key)),
      argument: params(OWNER, RECORDS),
      result: u53,
      description:
        "Stores the unflushed writes of a cache that has become unreachable. That cache's backup replica, which has copies of the writes, sends them in case it fails too. Result: the number of records that were newer than the stored ones. The unreachable cache keeps its cache lines, but from then on the shard accepts its records only if they are newer.",
      text: ({ owner, records }) => `save ${records.length} lines of ${owner}`,
      summary: ({ owner, records }) =>
        `backup replica writes back ${formatCounted(records.length, 'key')} of unreachable cache session ${owner}`,
    }),
    'line.reclaim': command(154, {
      isHousekeeping: true,
      since: 4,
      needs: OPERATE_ACCESS,
      argument: params(
        param('session', session, 'the session of the cache'),
        param(
          'as_backup',
          flag,
          'free the lines whose owner has ended and whose backup replica is the session instead',
        ),
      ),
      result: u53,
      description:
        'Takes up to 1,000 cache lines (copies of keys) away from a session, as far as the work budget allows, starting with those that it was asked to relinquish. A cache that still serves those lines then returns stale values, so do not send it without `as_backup`. Result: the number of cache lines. The leader of a shard sets `as_backup` if the backup replica is a client.',
      text: ({ session, as_backup }) => `reclaim lines ${as_backup ? 'with backup' : 'of'} ${session}`,
      summary: ({ session, as_backup }) =>
        `free the cached keys ${as_backup ? 'whose backup replica is' : 'of'} session ${session}`,
    }),
    'line.write': command(83, {
      lasting: ['wait'],
      since: 2,
      ...WRITES_KEY,
      grows: writesValue,
      argument: params(VALUE, EXPIRY, CONDITION, evictableOrKept(false)),
      result: tuple(u53),
      description:
        "Writes a cache key through the Raft log. Result: `[new version]`. If the condition on the key's version or value does not hold, the command fails with `CONFLICT` and the details `version` and `value`. If the command has to wait, the leader responds with `pending` and sends the result later.",
      text: ({ value, expire_ms, condition, evictable }, name) => {
        const [kind, expected] = condition ?? [];
        const versionFlag = kind === 'version' ? ` --if-version ${expected}` : '';
        const from = kind === 'value' ? ` ${formatExpected(expected)}` : '';
        const to = value === null ? '' : ` ${formatMsgpack(value)}`;
        const verb = kind === 'value' ? 'cas' : value === null ? 'del' : 'write';
        return `${verb} ${name}${from}${to}${versionFlag}${formatMsFlag('expire', expire_ms)}${formatEvictable(evictable)}`;
      },
    }),
    'line.update': command(147, {
      lasting: ['wait'],
      since: 4,
      ...WRITES_KEY,
      grows: true,
      argument: params(
        NEW_VALUE,
        param('version', version, 'the expected version, or 0 if the key must not exist'),
        evictableOrKept(null),
      ),
      result: tuple(u53),
      description:
        'Replaces the value of a cache key if the key has the expected version, and keeps its expiry. Result: `[new version]`. For any other version, the command fails with `CONFLICT` and the details `version` and `value`. If the command has to wait, the leader responds with `pending` and sends the result later.',
      text: ({ value, version, evictable }, name) =>
        `update ${name} ${formatMsgpack(value)} --if-version ${version}${formatEvictable(evictable)}`,
      summary: ({ value, version, evictable }, name) =>
        `write ${name} ${formatMsgpack(value)} --if-version ${version}${formatEvictable(evictable)}, keeping its expiry`,
    }),
    'line.read': command(84, {
      isOrdered: true,
      readsValue: true,
      lasting: ['wait'],
      since: 2,
      ...READS_KEY,
      argument: params(),
      result: tuple(value, u53),
      description:
        'Reads a cache key through the Raft log, which is required for a read with a fencing token. Result: `[value, version]`. If the command has to wait, the leader responds with `pending` and sends the result later.',
      text: (_, name) => `read ${name}`,
    }),
    'line.watch': read(85, {
      isHousekeeping: true,
      since: 2,
      needs: ({ session }) => [{ session }],
      argument: params(param('session', session, 'the session of the cache')),
      result: tuple(list(tuple(key, u53, u32), LIMITS.items_max), list(tuple(session, key), LIMITS.items_max)),
      description:
        "Subscribes a cache to a shard's requests to relinquish or recover cache lines (copies of keys). Send it to the shard's leader, and again after a leader change or a reconnect. Result: two lists of open requests. The first has `[key, grant, state to keep]` for each line that the cache must relinquish. The second has `[owner, key]` for each line that the cache must recover, as the backup replica of an owner whose session has ended. Later requests arrive as `recalls` messages on the same connection.",
      text: ({ session }) => `watch lines of ${session}`,
    }),
    'line.find': read(86, {
      since: 2,
      needs: READS_KEY.needs,
      argument: params(),
      ignoresArgument: true,
      result: orNull(named('[u53, u32, session, session, list of session, u53, u53, u53]', LINE_STATUS)),
      description:
        'Returns which caches hold a key, according to its shard. Result: nil if the shard has neither the key nor a cache line of it.',
      text: (_, name) => `line ${name}`,
    }),
    'line.list': LIST_LINES,
    'line.list_scoped': scopedListing(158, 'key', 'line.list', LIST_LINES),
    'line.keys': LIST_KEYS,
    'line.keys_scoped': scopedListing(159, 'key', 'line.keys', LIST_KEYS),
  },
} as const;

const NIL_TAG = 0xc0;

/** True if the encoded argument of a `line.write` sets a value, and false if it deletes the key. */
function writesValue(argument: Buffer): boolean {
  return argument[1] !== NIL_TAG;
}

function summarizeGive(lines: readonly { key: string; keep: number; record: unknown }[]): string {
  const [line] = lines;
  if (line === undefined || lines.length > 1) {
    const modified = lines.filter(({ record }) => record !== null).length;
    const dropped = lines.filter(({ keep }) => keep === HELD_LINE_STATE.I).length;
    return `cache writes back ${modified} and drops ${dropped} of ${lines.length} keys`;
  }
  const { key, keep, record } = line;
  const copy =
    keep === HELD_LINE_STATE.I ? 'drops its copy' : `keeps it ${keep === HELD_LINE_STATE.S ? 'shared' : 'exclusive'}`;
  if (record !== null) return `cache writes back ${key} and ${copy}`;
  return keep === HELD_LINE_STATE.I
    ? `cache drops its clean copy of ${key}`
    : `cache has ${key} unmodified and ${copy}`;
}

function stateLetterOf(letters: Readonly<Record<string, number>>, number: number): string {
  return Object.keys(letters).find((letter) => letters[letter] === number) ?? '?';
}

export function formatEvictable(evictable: boolean | null): string {
  return evictable ? ' --evictable' : '';
}

function formatExpected(expected: Buffer | null): string {
  return expected === null ? 'null' : formatMsgpack(expected);
}
