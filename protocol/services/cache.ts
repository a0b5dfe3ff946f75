/**
 * The coherent cache, as far as shards have part in it: who holds which line, and the newest value that came back. A *line* is what a cache has of
 * one key; a cache is a client with a session. `state` is 1 for a copy (S), 2 for the line alone (E), 0 for nothing.
 */
import { clamped, identifier, opaque, quantity, ranged } from '../bounds.js';
import { between, either, flag, list, named, oneOf, orNull, text, tuple, u32, u53 } from '../fields.js';
import { LIMITS } from '../limits.js';
import { counter, gauge, limited } from '../metric.js';
import { isPrintable } from '../printable.js';
import { NOTHING, OPERATE, READ_ALL, reads, writes } from '../rights.js';
import { scoped } from './scoped.js';
import { command, limit, type Naming, read } from './service.js';
import { flagText, valueText } from './text.js';

const limits = {
  value_bytes_max: limit(900_000, 'Bytes of the value of a key.'),
  key_version_max: limit(2 ** 52 + 2 ** 40, 'Highest version in a `record`. Leaves room to increment the version.'),
  writers_max: limit(64, 'Items of the list at the end of a `record`.'),
  lines_per_command_max: limit(1000, 'Lines in one `line.give` or `line.recover`, and rows of one `line.list`.'),
  cache_keys_max: limit(250_000, 'Keys of a shard that have a value, or are held by a cache; then KEY_LIMIT.'),
  cache_holds_max: limit(
    500_000,
    'Holds of all lines of a shard. Further readers get values and no holds, writers KEY_LIMIT.',
  ),
  cache_waiting_bytes_max: limit(64 << 20, 'Bytes of the commands that wait for keys of a shard; then WAIT_LIMIT.'),
  key_waiters_max: limit(10_000, 'Commands in line for one key; then WAIT_LIMIT.'),
  sharers_max: limit(1000, 'Caches with a copy of one line. Further ones get the value, and no hold on it.'),
};

/** What joins two letters or emoji into one (👨‍👩‍👧), or keeps them apart (Persian). Elsewhere it would only make keys differ that look the same. */
const JOINERS = /(?<=[^\p{ASCII}\p{Cf}])[\u200c\u200d](?=[^\p{ASCII}\p{Cf}])/gu;

/**
 * What a key may be called. Queues and locks are not as free: their names with joiners have been refused since the first release, and replicas that
 * play the same log have to agree.
 */
export const KEY: Naming = {
  fits: (name) => name !== '' && isPrintable(name.replace(JOINERS, '')),
  rule: 'a key has 1 to 255 characters, and none of them is a control character or one that nobody sees',
};

/** What a line is asked for: a copy; the line alone if nobody else has it, else a copy; the line alone. */
export const TAKE = { S: 1, E: 2, X: 3 } as const;

/** What a cache has, or keeps, of a line: nothing, a copy, or the line alone. */
export const HELD = { I: 0, S: 1, E: 2 } as const;

/** How a line stands in a cache. M: the only copy, newer than the row in the shard. E: the only copy. S: others may have copies. I: not here. */
export type LineState = 'M' | 'E' | 'S' | 'I';

/** What can happen to a line in a cache. share, invalidate: another cache wants to read it, or to write it. */
export type LineEvent = 'read' | 'write' | 'share' | 'invalidate' | 'flush' | 'evict';

/** Why a line changed its state: an event, a copy that had expired and was asked for anew, or the end of the session. */
export type Cause = LineEvent | 'expire' | 'end';

/** How a line stands in its shard. An orphan was owned by a cache whose session has ended: its backup is asked for the newest record. */
export const OWNED = { free: 0, shared: 1, owned: 2, orphan: 3 } as const;

/** How the sessions of caches are called: one of a node, one of a program. What they hold in memory outlives no end that they do not expect. */
export const CACHE_CLIENT = { node: 'cache:', near: 'near:' } as const;

/**
 * TTL of the session of a cache, ms. When a cache has died, others wait for its lines until this time is over. If its
 * node led `c`, the next leader begins to count after its election, and both take less than 5 s.
 */
export const CACHE_TTL_MS = 2500;

/** True for the name of a client that is a cache. */
export function isCacheClient(name: string): boolean {
  return Object.values(CACHE_CLIENT).some((prefix) => name.startsWith(prefix));
}

/** The node whose cache has that name; undefined when it is none of a node. */
export function nodeOfCache(name: string): string | undefined {
  return name.startsWith(CACHE_CLIENT.node) ? name.slice(CACHE_CLIENT.node.length) : undefined;
}

/** Bits of `flags` in `cache_read`. Nodes of release 0.2.0 ignore them. */
export const READ_FLAGS = {
  /** If the key has a value, the reply has empty bytes in its place. */
  noValue: 1,
  /** If the node does not hold the line, it replies with nil and does not request the line. */
  heldOnly: 2,
} as const;

/**
 * As the only item of a record's list: the value has the expiry with which the line was granted, so the shard keeps its
 * stored date. Shards of release 0.2.0 ignore the item, and use the record's remaining time.
 */
export const SAME_EXPIRY = [0, 0, 0] as const;

const session = identifier('session', u53);
const key = text(LIMITS.name_length_max);
const value = orNull(opaque('value', limits.value_bytes_max.value));
const { lines_per_command_max, sharers_max } = limits;
const version = identifier('version', u53);
// A cache acknowledges a write before it flushes the record, so a record must accept every TTL that a write accepts.
const expire_ms = quantity('expire_ms', u53);
const rows = clamped('limit', u32, lines_per_command_max.value);

/** [value or null, version, time left in ms or 0 for ever, list]. The list was to name the last writes of clients: it is kept as it comes, and caches send it empty or with SAME_EXPIRY. */
const RECORD = tuple(
  value,
  ranged('version', u53, 0, limits.key_version_max.value),
  expire_ms,
  list(tuple(session, identifier('number', u53), version), limits.writers_max.value),
);
const record = named('record', RECORD);

/** When a write is done: always, if the version is so (0: no such key), or if the value is. */
const CONDITION = orNull(either(tuple(oneOf('version'), version), tuple(oneOf('value'), value)));

const LIST_LINES = read(87, {
  since: 2,
  needs: READ_ALL,
  argument: tuple(key, key, rows),
  takes: 'list takes a glob, a key and a limit',
  result: list(tuple(key, u53, u32, session, u32, u32), lines_per_command_max.value),
  meaning:
    '`[glob, key after which to begin, limit]` -> `[[key, version, how it is held, owner, sharers, requests that wait]...]` by key: those of one shard.',
  text: ([glob]) => `lines ${glob}`,
});

const LIST_KEYS = read(89, {
  since: 3,
  needs: READ_ALL,
  argument: tuple(key, key, rows),
  result: list(tuple(key, orNull(flag)), lines_per_command_max.value),
  meaning:
    '`[prefix, key after which to begin, limit]` -> `[[key, whether it has a value]...]` by key: those of one shard. Nil: a cache has the line alone, and only that one knows. There may be more behind any answer but an empty one.',
  text: ([prefix]) => `keys ${prefix}`,
});

export const CACHE = {
  home: 'shard',
  limits,
  metrics: {
    cache_hits_total: counter('reads', [], 'Reads that the cache of this node answered from memory.'),
    cache_misses_total: counter('reads', [], 'Reads for which it had to ask a shard, or wait.'),
    cache_writes_total: counter('writes', [], 'Writes that it was asked for.'),
    cache_invalidations_total: counter('lines', [], 'Lines that it gave away because another cache wrote.'),
    cache_write_backs_total: counter('records', [], 'Values that it brought to their shards.'),
    cache_evictions_total: counter('lines', [], 'Lines that it gave back to make room, or when told to.'),
    cache_transitions_total: counter(
      'changes',
      ['from', 'to', 'cause'],
      'Changes of lines from one state to another, M, E, S or I, and why.',
    ),
    cache_lines: gauge('lines', ['state'], 'Lines that it has, by state.'),
    cache_keys: limited('keys', ['group'], 'Keys that have a value, or are held by a cache.'),
    cache_holds: limited(
      'holds',
      ['group'],
      'Lines that caches have of them; at the limit readers get values and no line.',
    ),
    cache_orphans: limited('lines', ['group'], 'Lines whose owner is gone, and whose backup has not answered yet.'),
    cache_waiting_bytes: limited('bytes', ['group'], 'Commands in line for a key.'),
    cache_waited_for: gauge(
      'requests',
      ['cache'],
      'Who holds a line that others wait for: the requests in line, by the cache that has to give it. In the shards that this node leads.',
    ),
    cache_recalls_total: counter(
      'recalls',
      [],
      'Lines that caches were asked for, in all shards of which this node has a part.',
    ),
    cache_losses_total: counter(
      'lines',
      [],
      'Opened as of their last flush, because owner and backup were gone: acknowledged writes of the second before may be lost.',
    ),
  },
  operations: {
    // An exclusive line blocks all other readers, so every mode that can grant one needs write permission.
    'line.take': command(80, {
      lasting: ['wait', 'hold'],
      since: 2,
      needs: ([mode], name) => [mode === TAKE.S ? reads('key', name) : writes('key', name)],
      about: KEY,
      argument: tuple(named('u32', identifier('mode', between(TAKE.S, TAKE.X))), session),
      takes: 'the argument is none of this command',
      result: tuple(u53, u32, record, session),
      meaning:
        '`[mode, backup]` -> `[grant, state, record, backup]`. Mode 1 asks for a copy, 2 for the line alone if nobody else has it, 3 for the line alone. Answers PENDING first while others have to give it. Grant 0: the value, and no hold.',
      text: ([mode], name) => `take ${name} ${letterOf(TAKE, mode)}`,
    }),
    'line.give': command(81, {
      since: 2,
      // Returning a line affects and reveals only a hold of the caller's session.
      needs: (lines) =>
        lines.flatMap(([key, , keep, , record]) => (record === null && keep !== HELD.E ? NOTHING : writes('key', key))),
      argument: list(
        tuple(key, identifier('grant', u53), ranged('state', u32, HELD.I, HELD.E), session, orNull(record)),
        lines_per_command_max.value,
      ),
      takes: 'give takes lines with their grants',
      result: list(flag, lines_per_command_max.value),
      meaning:
        '`[[key, grant, state that is kept, backup, record]...]` -> whether each was done. The record is nil when the row has it. A record whose list is `[[0, 0, 0]]` keeps the stored expiry. What names another grant than the present one is not done. In the shard of all its keys.',
      text: (lines) =>
        lines.length === 1
          ? `give ${lines[0]?.[0]}, keep ${letterOf(HELD, lines[0]?.[2])}`
          : `give ${lines.length} lines`,
    }),
    'line.recover': command(82, {
      since: 2,
      needs: ([, , records]) => records.map(([key]) => writes('key', key)),
      argument: tuple(session, flag, list(tuple(key, record), lines_per_command_max.value)),
      takes: 'recover takes a session, a flag and records',
      result: u53,
      meaning:
        "`[owner, last, [[key, record]...]]` -> how many were newer than their rows. The sender answers as backup of a cache whose session has ended; `last` frees that owner's lines that name it.",
      text: ([owner, , lines]) => `recover ${lines.length} lines of ${owner}`,
    }),
    'line.save': command(88, {
      since: 3,
      needs: ([, records]) => records.map(([key]) => writes('key', key)),
      argument: tuple(session, list(tuple(key, record), lines_per_command_max.value)),
      takes: 'save takes a session and records',
      result: u53,
      meaning:
        "`[owner, [[key, record]...]]` -> how many were newer than their rows. The sender is the backup of a cache that it does not hear, and writes down what it has, should it be lost too. That owner's lines stay as they are; from now on a record of it counts only if it is newer.",
      text: ([owner, lines]) => `save ${lines.length} lines of ${owner}`,
    }),
    'line.reclaim': command(154, {
      since: 4,
      needs: OPERATE,
      argument: tuple(session, flag),
      result: u53,
      meaning:
        '`[session, as backup]` -> number of lines: takes up to 1,000 lines from a session, recalled lines first. With `as backup`, frees the lines of ended owners that name the session as their backup. The leader of a shard sends it for a holder that exceeds the recall time limit.',
      text: ([of, asBackup]) => `reclaim lines ${asBackup ? 'with backup' : 'of'} ${of}`,
    }),
    'line.write': command(83, {
      lasting: ['wait'],
      since: 2,
      needs: { ofName: (name) => writes('key', name) },
      grows: writesValue,
      about: KEY,
      argument: tuple(value, expire_ms, CONDITION),
      takes: 'the argument is none of this command',
      result: tuple(u53),
      meaning:
        '`[value, expire_ms, condition]` -> `[version]`. Nil deletes; 0 never expires. The condition is nil, `["version", n]` (0: there is no such key) or `["value", v]`; CONFLICT tells `version` and `value` when it does not hold. May answer PENDING first.',
      text: ([written, expire_ms, condition], name) => {
        const iff = condition?.[0] === 'version' ? ` --if-version ${condition[1]}` : '';
        const from = condition?.[0] === 'value' ? ` ${textOf(condition[1])}` : '';
        const to = written === null ? '' : ` ${valueText(written)}`;
        const word = condition?.[0] === 'value' ? 'cas' : written === null ? 'del' : 'write';
        return `${word} ${name}${from}${to}${iff}${flagText('expire', expire_ms)}`;
      },
    }),
    'line.update': command(147, {
      lasting: ['wait'],
      since: 4,
      needs: { ofName: (name) => writes('key', name) },
      grows: true,
      about: KEY,
      argument: tuple(opaque('value', limits.value_bytes_max.value), version),
      result: tuple(u53),
      meaning:
        '`[value, version]` -> `[version]`. Writes the value if the key has that version (0: there is no such key), and keeps the expiry of the key. Otherwise CONFLICT, with `version` and `value`. May answer PENDING first.',
      text: ([written, version], name) => `update ${name} ${valueText(written)} --if-version ${version}`,
    }),
    'line.read': command(84, {
      lasting: ['wait'],
      since: 2,
      about: KEY,
      needs: { ofName: (name) => reads('key', name) },
      argument: tuple(),
      takes: 'the argument is none of this command',
      result: tuple(value, u53),
      meaning: '`[]` -> `[value, version]`, at its place in the log: for fenced reads. May answer PENDING first.',
      text: (_, name) => `read ${name}`,
    }),
    'line.watch': read(85, {
      since: 2,
      needs: ([session]) => [{ session }],
      argument: tuple(session),
      takes: 'watch takes a session',
      result: tuple(list(tuple(key, u53, u32), LIMITS.items_max), list(tuple(session, key), LIMITS.items_max)),
      meaning:
        '`[session]` -> `[[[key, grant, state that may be kept]...], [[owner, key]...]]`: lines that this cache has to give, and lines of dead owners that name it as backup. Later ones come as `recalls` on this connection. Asked of the leader of the shard, again after another one and on every new connection.',
      text: ([of]) => `watch lines of ${of}`,
    }),
    'line.find': read(86, {
      since: 2,
      needs: { ofName: (name) => reads('key', name) },
      argument: tuple(),
      ignoresArgument: true,
      result: orNull(
        named(
          '[u53, u32, session, session, list of session, u53, u53, u53]',
          tuple(u53, u32, session, session, list(session, sharers_max.value), u53, u53, u53),
        ),
      ),
      meaning:
        '`[]` -> nil, or `[version, how it is held, owner, backup, [sharers], requests that wait, bytes, time left]`. Held: 0 free, 1 shared, 2 owned, 3 owned by a session that has ended.',
      text: (_, name) => `line ${name}`,
    }),
    'line.list': LIST_LINES,
    'line.list_scoped': scoped(158, 'key', 'line.list', LIST_LINES),
    'line.keys': LIST_KEYS,
    'line.keys_scoped': scoped(159, 'key', 'line.keys', LIST_KEYS),
  },
} as const;

/** MessagePack's nil. */
const NIL = 0xc0;

/** True when the argument of a `line.write` has a value, and deletes nothing. */
function writesValue(argument: Buffer): boolean {
  return argument[1] !== NIL;
}

function letterOf(letters: Readonly<Record<string, number>>, number: number | undefined): string {
  return Object.keys(letters).find((letter) => letters[letter] === number) ?? '?';
}

function textOf(expected: Buffer | null): string {
  return expected === null ? 'null' : valueText(expected);
}
