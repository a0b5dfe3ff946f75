/** CLI commands for keys and the cache. Each node caches the keys that clients request, and no copy is ever stale. */
import type { CallOptions, Cluster } from '../../../../protocol/client/index.js';
import { ConcordError } from '../../../../protocol/errors.js';
import type { CacheState, KeyLoadsState, NodeState } from '../../../../protocol/schema/node-state.js';
import { routeOperation } from '../../../../protocol/schema/routing.js';
import {
  LINE_STATUS,
  type LineState,
  nodeOfCache,
  type ReportedCacheLine,
} from '../../../../protocol/schema/services/cache.js';
import { type CommandOutcome, outcomeOf, runWithReceipt } from '../../../connection/command-call.js';
import { inspectKey } from '../../../connection/key-inspection.js';
import { describeLoad, describeLoader, type LoadField, toLoadField } from '../../../format/cache-text.js';
import { describeEvictableUsage } from '../../../format/evictable-usage.js';
import { pluralize } from '../../../format/format.js';
import { adminQuery, type MemberResponse, queryMembers } from '../../../health/cluster-status.js';
import { AdviceError, advice, suggest } from '../../../syntax/advice.js';
import { formatList } from '../../../syntax/names.js';
import { fetchClientNames } from '../cluster/list-sessions.js';
import { incompleteListingError } from '../complete-listing.js';
import { defineCommand } from '../define-command.js';
import { markFailedNodes, PARTIAL_HELP } from '../partial-results.js';
import { describeEviction, describeRead, runWrite, UNNAMED_COPIES_TEXT } from './cache-summaries.js';
import { DURABILITY_FLAG, EVICTABLE_FLAG, EVICTABLE_HELP, KEY_ARGUMENT, VALUE_ARGUMENT } from './key-parameters.js';
import { readForWrite } from './line-fetch.js';

const IF_VERSION_FLAG = {
  name: 'if-version',
  kind: 'version',
  help: 'change the key only if it has this version; 0: only if the key does not exist',
} as const;

const MESI_STATES = {
  M: { help: 'modified: the newest value is in the memory of two nodes, not yet in the Raft log', effect: 'reads' },
  E: { help: 'exclusive: only this node has a cached copy of the key', effect: 'reads' },
  S: { help: 'shared: other nodes may also have a cached copy of the key', effect: 'reads' },
  I: { help: 'invalid: the key was written elsewhere, so the next read fetches it', effect: 'reads' },
} as const;
type MesiState = keyof typeof MESI_STATES;

const MESI_HELP = Object.entries(MESI_STATES)
  .map(([mesiState, { help }]) => `${mesiState}: ${help}.`)
  .join(' ');

const WRITE_STATE_PATTERN = /(?<=now in state )([MES])(?= on )/;

const LOAD_HELP =
  '`load`: null, or `{client, session, age_ms, waiters}` while a client loads the key in `getOrSet()`: the time since the load began, and the number of requests that wait for the load.';

/** Maximum number of cache lines that `lines` requests from each node. Nodes return them sorted by key. */
const LISTED_LINES_MAX = 500;

export const CACHE_COMMANDS = {
  read: defineCommand({
    section: 'cache',
    arguments: [KEY_ARGUMENT],
    flags: [
      {
        name: 'full',
        kind: 'switch',
        help: "also return the key's version, its cache state, whether the read was a cache hit or miss, and whether the key is evictable",
      },
    ],
    supportsFence: true,
    effect: 'reads',
    returns: 'the value; with --full {value, version, state, source, evictable}',
    help: 'get the value of a key',
    details: `On a cache hit, the node replies from its own copy. On a miss, it fetches the value and caches it. If the key does not exist, the result is null and the JSON reply has "found": false. With --full, a note then names the client that is loading the key, if any.\n\`state\`: the cache state of the key on the node: M (modified), E (exclusive), S (shared) or I (invalid).\n\`source\`: whether the read was a cache \`hit\` or \`miss\`.\n${EVICTABLE_HELP}`,
    examples: ['read city', 'read city @n2', 'read city --full'],
    format: 'value',
    async run({ arguments: { key }, flags }, call) {
      const { entry, toOutcome } = await runWithReceipt(call, (options, cluster) =>
        cluster.cache().entry(key, options),
      );
      const facts = flags.full ? await inspectKey(await call.cluster(), key, call.callOptions(undefined)) : undefined;
      if (entry === undefined)
        return {
          ...toOutcome(null),
          found: false,
          ...(facts?.load && { notes: [describeLoad(key, facts.load)] }),
        };
      const { value, version, state, source } = entry;
      const summary = describeRead(entry, (await call.groups()).groupOf(key));
      return { ...toOutcome(facts ? { value, version, state, source, evictable: facts.evictable } : value), summary };
    },
    cacheStatePattern: /(?<= in state )([MESI])$/,
    rawValues: (result, { full }) => [full ? (result as { readonly value: unknown }).value : result],
    notFoundText: ({ arguments: { key } }) => `key ${key} does not exist`,
  }),
  write: defineCommand({
    section: 'cache',
    arguments: [KEY_ARGUMENT, VALUE_ARGUMENT],
    flags: [
      IF_VERSION_FLAG,
      DURABILITY_FLAG,
      { name: 'expire', kind: 'lifetime', help: 'delete the key after this time (default: never)' },
      {
        name: 'ephemeral',
        kind: 'switch',
        help: 'bind the key to this session, and delete the key when the session ends; the durability is always quorum',
      },
      EVICTABLE_FLAG,
    ],
    supportsFence: true,
    effect: 'changes',
    returns: '{key, version, state, durability}',
    help: 'set the value of a key',
    details:
      'The write invalidates the cached copies on all other nodes, so no node returns the old value afterwards. By default, the value is on disk when the command replies, and the addressed node then caches it in state E. With --durability memory, the key is in state M until its write-back.\nA key that is written with --ephemeral ends with the session, so a single `concord write --ephemeral` in a shell fails. To keep such a key until Ctrl-C, use `register`.\n`version`: the new version of the key, for use with --if-version.\n`state`: the cache state of the key on the node: M (modified), E (exclusive), S (shared) or I (invalid).',
    examples: [
      'write city Oslo',
      'write(city, "Oslo") @n2',
      'write city Oslo --durability memory @n1',
      'write stock {a: 5} --if-version 3',
      'write seat 12 --expire 5m',
      'write services/web-1 {port: 8080} --ephemeral',
    ],
    tooManyArgumentsMessage:
      '`write` takes one key and one value. Quote a string that contains spaces. To set an expiry, add --expire 60s',
    format: 'record',
    async run({ arguments: { key, value }, flags }, call) {
      const write = (options: CallOptions, cluster: Cluster) =>
        cluster.cache().set(key, value, {
          ...options,
          ...(flags['if-version'] === undefined ? {} : { ifVersion: flags['if-version'] }),
          ...(flags.durability && { durability: flags.durability }),
          ...(flags.expire === undefined ? {} : { expire_ms: flags.expire }),
          ...(flags.ephemeral && { ephemeral: true }),
          ...(flags.evictable && { evictable: true }),
        });
      if (!flags.ephemeral) {
        const outcome = await runWrite(key, call, write);
        return { ...outcome, result: { key, ...outcome.result } };
      }
      // No cache can own an ephemeral key, which has a summary of its own.
      const { entry, toOutcome } = await runWithReceipt(call, write);
      const isInShell = call.printLine !== undefined;
      const note = `key ${key} is deleted when this process exits: to keep it until Ctrl-C, use \`register\``;
      return { ...toOutcome({ key, ...entry }), ...(isInShell && { notes: [note] }) };
    },
    describeSessionEffect: ({ flags }) =>
      flags.ephemeral &&
      advice`an ephemeral key is deleted when its session ends. To keep it until Ctrl-C, use ${suggest('register <key> <value>')}`,
    cacheStatePattern: WRITE_STATE_PATTERN,
    successText: (result, command, node) =>
      command.flags.ephemeral
        ? 'written; the key is deleted when this session ends'
        : describeWrite(result, command, node),
  }),
  cas: defineCommand({
    section: 'cache',
    arguments: [
      KEY_ARGUMENT,
      {
        name: 'old',
        kind: 'value',
        help: 'the value that the key must currently have; null if the key must not exist',
      },
      { name: 'new', kind: 'value', help: 'the value to store under the key' },
    ],
    flags: [DURABILITY_FLAG, EVICTABLE_FLAG],
    supportsFence: true,
    effect: 'changes',
    returns: '{key, version}',
    help: 'compare and swap: set a key if it has the expected value',
    details:
      'If the key has a different value, nothing is written, and the command fails with CONFLICT and reports the current value.\n`version`: the new version of the key.',
    examples: ['cas seat null 11', 'cas seat 11 12'],
    format: 'record',
    async run({ arguments: { key, old, new: next }, flags: { durability, evictable } }, call) {
      const settings = { ...(durability && { durability }), ...(evictable && { evictable }) };
      const outcome = await runWrite(key, call, (options, cluster) =>
        cluster.cache().cas(key, old ?? undefined, next, { ...options, ...settings }),
      );
      return { ...outcome, result: { key, version: outcome.result.version } };
    },
    cacheStatePattern: WRITE_STATE_PATTERN,
    successText: describeWrite,
  }),
  del: defineCommand({
    section: 'cache',
    arguments: [KEY_ARGUMENT],
    flags: [IF_VERSION_FLAG, DURABILITY_FLAG],
    supportsFence: true,
    effect: 'changes',
    returns: '{key, version}',
    help: 'delete a key',
    details: 'If the key does not exist, nothing changes and the JSON reply has "found": false.',
    examples: ['del city', 'del city --if-version 3'],
    tooManyArgumentsMessage: '`del` deletes one key: run it once for each key',
    format: 'record',
    async run({ arguments: { key }, flags }, call) {
      const read = flags['if-version']
        ? undefined
        : await runWithReceipt(call, (options, cluster) => readForWrite(cluster, key, options));
      // A missing key is deleted too, which cancels a `getOrSet()` that is loading it.
      const { entry, toOutcome } = await runWithReceipt(call, (options, cluster) =>
        cluster.cache().delete(key, {
          ...options,
          ...(flags['if-version'] === undefined ? {} : { ifVersion: flags['if-version'] }),
          ...(flags.durability && { durability: flags.durability }),
        }),
      );
      if (read !== undefined && read.entry === undefined) return { ...toOutcome({ key, version: 0 }), found: false };
      return toOutcome({ key, version: entry.version });
    },
    successText: ({ key }) => `deleted key ${key}`,
    notFoundText: ({ arguments: { key } }) => `key ${key} does not exist: nothing was deleted`,
  }),
  evict: defineCommand({
    section: 'cache',
    arguments: [KEY_ARGUMENT],
    effect: 'changes',
    returns: '{key, state}',
    help: "drop a key's copy from one node's cache; the key is not deleted",
    details:
      'Unlike the eviction of an evictable key, this loses no data: a value that is only in memory is first written to the Raft log.\n`state`: the cache state of the key on the node: M (modified), E (exclusive), S (shared) or I (invalid).',
    examples: ['evict city @n1'],
    format: 'record',
    async run({ arguments: { key } }, call) {
      const cluster = await call.cluster();
      const receipt = await cluster.admin('evict', { key, previous: true }, call.callOptions(call.node));
      const { state, previous } = receipt.value as Record<'state' | 'previous', LineState>;
      return { ...outcomeOf(receipt, { key, state }), summary: describeEviction(key, receipt.node, previous) };
    },
    cacheStatePattern: /([MES])(?=\) from the cache of [^()]*$)/,
    successText: ({ key }, _, node) => `dropped the copy of ${key} from the cache of ${node}`,
  }),
  lines: defineCommand({
    section: 'cache',
    arguments: [
      {
        name: 'state',
        kind: 'choice',
        help: 'list only keys that a node has cached in this state (default: all)',
        optional: true,
        choices: MESI_STATES,
      },
    ],
    flags: [
      {
        name: 'n',
        kind: 'count',
        help: `list only the first keys of each node, up to ${LISTED_LINES_MAX} (default: all)`,
      },
    ],
    effect: 'reads',
    returns: '[{key, group, version, states: {n1: "M", n2: "I"}, load}]',
    help: 'list cached keys with their state on each node, and running loads',
    details: `Each node reports at most ${LISTED_LINES_MAX} keys, in alphabetical order. If that omits any, the command fails without --n, except in the TUI.\n\`group\`: the shard that stores the key.\n\`states\`: the cache state of the key on each node whose cache has a lease.\n${LOAD_HELP}`,
    failsIf: PARTIAL_HELP,
    examples: ['lines', 'lines M'],
    format: 'rows',
    async run({ arguments: { state }, flags: { n } }, call) {
      const limit = n ?? LISTED_LINES_MAX;
      const responses = await queryMembers(
        call,
        adminQuery('lines', { limit, ...(state === undefined ? { loads: true } : { state }) }),
      );
      const cluster = await call.cluster();
      const outcome = toCacheLineListing(responses, cluster.groups.length - 1, limit);
      if (outcome.truncated && n === undefined && !call.isOnScreen)
        throw incompleteListingError(
          'the nodes have more cached or loading keys than they can list',
          `List the first keys with --n ${LISTED_LINES_MAX}, or look one up with \`line <key>\`.`,
        );
      return markFailedNodes(noteOmittedCopies(outcome, responses), responses);
    },
    plainResult: (rows) => rows.map(withLoadText),
    screenResult: (rows) =>
      rows.some(({ load }) => load)
        ? rows.map(({ load, ...row }) => ({ ...row, 'loaded by': load && describeLoader(load) }))
        : rows.map(({ load: _, ...row }) => row),
    cacheStatePattern: /(?<=^ +\{.*")([MESI])(?=")/,
  }),
  line: defineCommand({
    section: 'cache',
    arguments: [KEY_ARGUMENT],
    effect: 'reads',
    returns: '{key, group, owner, backup, sharers, version, waiting, states, evictable, load}',
    help: 'show which nodes cache a key, and which client is loading it',
    details: `A client with a near cache is listed as near:<client name>. The cache states are: ${MESI_HELP}\n\`owner\`: the cache that has the key exclusively.\n\`backup\`: the node that keeps a second copy of the owner's unflushed writes.\n\`sharers\`: the caches that have a shared copy.\n\`waiting\`: the number of requests that are waiting for a cache to relinquish the key.\n\`group\`: the shard that stores the key.\n${EVICTABLE_HELP}\n${LOAD_HELP}`,
    examples: ['line city'],
    format: 'record',
    async run({ arguments: { key } }, call) {
      const cluster = await call.cluster();
      const [receipt, responses] = await Promise.all([
        cluster.read('line.find', [], { ...call.callOptions(undefined), queue: key }),
        queryMembers(call, adminQuery('lines', { key, limit: 1 })),
      ]);
      const states = mergeCacheLines(responses).get(key)?.states ?? {};
      const facts = await inspectKey(cluster, key, call.callOptions(undefined));
      const line = receipt.value;
      const shown = { evictable: facts.evictable, load: facts.load };
      if (line === null && facts.load === null)
        return noteOmittedCopies(
          {
            ...outcomeOf(receipt, { key, version: 0, states, ...shown }),
            found: false,
          },
          responses,
        );
      const {
        version = 0,
        owner = 0,
        backup = 0,
        sharers = [],
        waiting = 0,
      } = line === null ? {} : LINE_STATUS.toFields(line);
      const clients = await fetchClientNames(call);
      const cacheNameOf = (session: number) => {
        const client = clients.get(session) ?? `session ${session}`;
        return nodeOfCache(client) ?? client;
      };
      const outcome = outcomeOf(receipt, {
        key,
        group: receipt.group,
        owner: owner === 0 ? null : cacheNameOf(owner),
        backup: backup === 0 ? null : cacheNameOf(backup),
        sharers: sharers.map(cacheNameOf).sort(),
        version,
        waiting,
        states,
        ...shown,
      });
      return noteOmittedCopies(outcome, responses);
    },
    plainResult: withLoadText,
    cacheStatePattern: /(?<=^cache state of .* )([MESI])(?= on [^:]*$)/,
    successText({ key, states, evictable, load }) {
      if (load) return describeLoad(key, load);
      const name = evictable ? `${key} (evictable)` : key;
      const copies = Object.entries(states).map(([node, mesiState]) => `${mesiState} on ${node}`);
      return copies.length === 0 ? `no node has ${name} in its cache` : `cache state of ${name}: ${formatList(copies)}`;
    },
    notFoundText: ({ arguments: { key } }) => `key ${key} does not exist`,
  }),
  cache: defineCommand({
    section: 'cache',
    arguments: [
      {
        name: 'action',
        kind: 'choice',
        help: 'the action to apply to the cache of every node, or of the node given as @node (default: only show statistics)',
        optional: true,
        choices: {
          flush: { help: 'persist one key, or all values that are only in memory, to the Raft log', effect: 'changes' },
          policy: {
            help: 'set which copies a full cache drops: lru (least recently used) or sieve (the SIEVE algorithm)',
            effect: 'changes',
          },
          capacity: { help: 'set the maximum number of keys in each cache', effect: 'changes' },
        },
      },
      {
        name: 'value',
        kind: 'text',
        help: 'for `flush`, a key; for `policy`, lru or sieve; for `capacity`, the maximum number of cached keys',
        optional: true,
      },
    ],
    effect: 'reads',
    returns:
      '[{node, hits, misses, invalidations, lines, dirty, backup, lease, evictable_bytes, budget_bytes, evicted, loading, load_waiters}]',
    help: 'show cache statistics for each node, or tune the caches',
    details:
      'A change of policy or capacity lasts until the node restarts.\n`lines`: the number of cached keys.\n`dirty`: keys whose newest value is not yet in the Raft log.\n`backup`: the node that keeps a second in-memory copy of the dirty keys.\n`lease`: false while the cache cannot renew its session, and therefore serves none of its keys.\n`evictable_bytes`: the size of the evictable keys in the shards of the node.\n`budget_bytes`: the size above which evictable keys are deleted.\n`evicted`: the number of keys deleted for that reason since the node started.\n`loading`: the number of keys that clients are loading in `getOrSet()`, in the shards that the node leads.\n`load_waiters`: the number of requests that wait for those loads.',
    failsIf: PARTIAL_HELP,
    examples: ['cache', 'cache flush', 'cache capacity 1000 @n1'],
    format: 'rows',
    async run({ arguments: { action, value } }, call) {
      const request = toCacheRequest(action, value);
      if (call.namedNode !== undefined) {
        const cluster = await call.cluster();
        const receipt = await cluster.admin('cache', request, call.callOptions(call.namedNode));
        return outcomeOf(receipt, [toCacheStatsRow(receipt.node, receipt.value)]);
      }
      const responses = await queryMembers(call, adminQuery('cache', request));
      const result = responses.flatMap(({ id, response }) =>
        response instanceof ConcordError ? [] : [toCacheStatsRow(id, response)],
      );
      return markFailedNodes({ result }, responses);
    },
    successText: (rows, { arguments: { action, value } }) =>
      action === 'capacity' || action === 'policy'
        ? `set the cache ${action} to ${value} on ${formatList(rows.map(({ node }) => node))}`
        : describeCacheStats(rows),
    showsResultRows: true,
    screenResult: (rows) =>
      rows.map(({ evictable_bytes: _b, budget_bytes: _m, evicted: _e, loading: _l, load_waiters: _w, ...row }) => row),
  }),
} as const;

function withLoadText<R extends { readonly load: LoadField | null }>(row: R) {
  return { ...row, load: row.load && `by ${describeLoader(row.load)} for the load` };
}

function describeWrite(_: unknown, __: unknown, node: string | null): string {
  return `written on ${node}; ${UNNAMED_COPIES_TEXT}`;
}

function describeCacheStats(rows: readonly ReturnType<typeof toCacheStatsRow>[]): string {
  const usages = rows.map(({ node, evictable_bytes, budget_bytes, evicted }) => ({
    node,
    bytes: evictable_bytes ?? 0,
    bytes_max: budget_bytes ?? 0,
    evictions: evicted ?? 0,
  }));
  const sumOf = (column: 'loading' | 'load_waiters') => rows.reduce((sum, row) => sum + (row[column] ?? 0), 0);
  const loads = `loading ${pluralize(sumOf('loading'), 'key')}, ${sumOf('load_waiters')} waiting`;
  return [sumOf('loading') > 0 ? loads : '', describeEvictableUsage(usages)].filter((text) => text !== '').join('; ');
}

function toCacheStatsRow(node: string, stats: unknown) {
  const { hits, misses, invalidations, lines, dirty, backup, has_lease } = stats as Readonly<Record<string, unknown>>;
  const { evictable, loads } = stats as Pick<NodeState, 'evictable'> & Pick<CacheState, 'loads'>;
  return {
    node,
    hits,
    misses,
    invalidations,
    lines,
    dirty,
    backup: backup || null,
    lease: has_lease ?? null,
    evictable_bytes: evictable?.bytes ?? null,
    budget_bytes: evictable?.bytes_max ?? null,
    evicted: evictable?.evictions ?? null,
    loading: loads?.keys ?? null,
    load_waiters: loads?.waiting ?? null,
  };
}

function toCacheRequest(action: string | undefined, value: string | undefined): Readonly<Record<string, unknown>> {
  switch (action) {
    case 'flush':
      return { flush: value ?? true };
    case 'policy':
      if (value !== 'lru' && value !== 'sieve')
        throw new AdviceError(
          'USAGE',
          advice`the cache policy must be lru or sieve, as in ${suggest('cache policy lru')}`,
        );
      return { policy: value };
    case 'capacity':
      if (!/^[1-9]\d{0,8}$/.test(value ?? ''))
        throw new ConcordError('USAGE', 'cache capacity n: expected a number of keys from 1 to 999999999');
      return { capacity: Number(value) };
    default:
      return {};
  }
}

interface MergedCacheLine {
  version: number;
  readonly states: Record<string, MesiState>;
  load: LoadField | null;
}

/** Without the argument `loads`, a node responds with the cache lines alone. */
function toLinesReport({ response }: MemberResponse): { lines: readonly ReportedCacheLine[]; loads?: KeyLoadsState } {
  if (response instanceof ConcordError) return { lines: [] };
  return Array.isArray(response) ? { lines: response } : (response as ReturnType<typeof toLinesReport>);
}

function reportedLinesOf(response: MemberResponse) {
  return toLinesReport(response).lines.map(([name, mesiState, version, _backup, hasLease = true]) => ({
    name,
    mesiState,
    version,
    hasLease,
  }));
}

function noteOmittedCopies<R>(outcome: CommandOutcome<R>, responses: readonly MemberResponse[]): CommandOutcome<R> {
  const notes = responses
    .filter((response) => reportedLinesOf(response).some(({ hasLease }) => !hasLease))
    .map(
      ({ id }) =>
        advice`the cache of ${id} has no lease, so its copies are neither served nor listed; see ${suggest('health')}`,
    );
  return notes.length === 0 ? outcome : { ...outcome, notes: [...notes, ...(outcome.notes ?? [])] };
}

function mergeCacheLines(responses: readonly MemberResponse[]): Map<string, MergedCacheLine> {
  const lines = new Map<string, MergedCacheLine>();
  for (const response of responses) {
    for (const { name, mesiState, version, hasLease } of reportedLinesOf(response)) {
      if (!hasLease) continue;
      const line = lines.get(name) ?? { version, states: {}, load: null };
      line.version = Math.max(line.version, version);
      line.states[response.id] = mesiState;
      lines.set(name, line);
    }
    for (const load of toLinesReport(response).loads?.longest ?? [])
      lines.set(load.key, { version: 0, states: {}, ...lines.get(load.key), load: toLoadField(load) });
  }
  return lines;
}

function toCacheLineListing(
  responses: readonly MemberResponse[],
  shards: number,
  limit: number,
): CommandOutcome<(MergedCacheLine & { key: string; group: string })[]> {
  // A node that returned a full page may have more keys, so results after the page's last key are incomplete.
  const [lastCompleteKey] = responses
    .flatMap((response) => {
      const lines = reportedLinesOf(response).filter(({ hasLease }) => hasLease);
      return lines.length < limit ? [] : lines.slice(-1).map(({ name }) => name);
    })
    .sort();
  const result = [...mergeCacheLines(responses)]
    .filter(([name, { load }]) => load !== null || lastCompleteKey === undefined || name <= lastCompleteKey)
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([name, line]) => ({ key: name, group: routeOperation('line.find', name, shards).group, ...line }));
  const omitsLoads = responses.map(toLinesReport).some(({ loads }) => loads && loads.keys > loads.longest.length);
  const loadNotes = omitsLoads ? [advice`more keys are being loaded: count them with ${suggest('cache')}`] : [];
  if (lastCompleteKey === undefined) return { result, truncated: omitsLoads, ...(omitsLoads && { notes: loadNotes }) };
  const note = advice`a node lists at most ${String(limit)} keys, so more can be cached: look one up with ${suggest('line <key>')}`;
  return { result, truncated: true, notes: [note, ...loadNotes] };
}
