/**
 * The browser's list of keys, and the value of each. An ordinary read would move a key's cache line to the node that
 * serves the read. The list therefore queries only the shards, and a value is read where that changes no cache.
 */

import { decodeCacheValue } from '../../../protocol/coherence/wire.js';
import { LINE_OWNERSHIP, LINE_STATUS, type ReportedCacheLine } from '../../../protocol/schema/services/cache.js';
import { inspectKeys, type KeyFacts, UNKNOWN_KEY_FACTS } from '../../connection/key-inspection.js';
import { describeLoader } from '../../format/cache-text.js';
import { formatAge, formatSize, pluralize } from '../../format/format.js';
import type { ClusterRequest, Collection, ItemDetails, ListItem } from './collection.js';
import { createClientLookup } from './optional-reads.js';
import { matchingShardPages } from './paged-rows.js';
import { valueBlock } from './value-text.js';

type StoredKey = NonNullable<Awaited<ReturnType<typeof findKey>>>;

/** A node that does not report its copy of a key within this time is skipped. */
const COPY_QUERY_TIMEOUT_MS = 500;
const UNFLUSHED_TEXT = 'unknown until the latest write is flushed';

export const KEY_COLLECTION: Collection = {
  noun: 'key',
  columns: [
    { header: 'KEY', kind: 'text' },
    { header: 'VERSION', kind: 'number' },
    { header: 'SIZE', kind: 'number' },
    { header: 'EXPIRES' },
    { header: 'CACHED', isOptional: true },
    { header: 'EVICTABLE', isOptional: true },
  ],
  emptyText: 'No keys that you can read.',
  example: 'write city Oslo',
  orders: [{ label: 'largest first', rank: 'bytes' }],
  async *list(request) {
    const { cluster, options, pageRows } = request;
    const readPage = async (group: string, after: string) => {
      const { value } = await cluster.read('line.keys', ['', after, pageRows, true], { ...options, group });
      return value;
    };
    for await (const rows of matchingShardPages(request, readPage)) {
      const names = rows.flatMap(([key, hasValue]) => (hasValue === false ? [] : [key]));
      const [keys, factsByKey] = await Promise.all([
        Promise.all(names.map((key) => findKey(request, key))),
        inspectKeys(cluster, names, options),
      ]);
      yield names.flatMap((key, i) => {
        const [stored, facts = UNKNOWN_KEY_FACTS] = [keys[i], factsByKey.get(key)];
        // A cache can hold the line of a key that has no value.
        if (stored != null && stored.bytes > 0) return toItem(stored, facts);
        return facts.load === null
          ? []
          : { id: key, cursor: key, cells: [key, '', '', 'loading', '', ''], ranks: { bytes: 0 } };
      });
    }
  },
  async describe(request, key, previous) {
    const [stored, reported, facts] = await Promise.all([
      findKey(request, key),
      findCopies(request, key),
      inspectKeys(request.cluster, [key], request.options),
    ]);
    const { evictable, load } = facts.get(key) ?? UNKNOWN_KEY_FACTS;
    if (load !== null)
      return {
        blocks: [],
        fields: [
          ['loaded by', describeLoader(load)],
          ['session', String(load.session)],
        ],
      };
    const copies = reported.filter(({ hasLease }) => hasLease);
    const withoutLease = reported.flatMap(({ node, hasLease }) => (hasLease ? [] : node)).join(', ');
    if (stored === null || (stored.bytes === 0 && copies.length === 0)) return null;
    const node = copies[0]?.node;
    const isUnchanged = stored.bytes > 0 && previous?.version === (copies[0]?.version ?? stored.version);
    const content = isUnchanged ? previous : await readValue(request, key, node);
    if (content === null) return null;
    const places = copies.map((copy) => `${copy.state} on ${copy.node}`).join(', ');
    const { session } = stored;
    const isFlushed = content.version === stored.version;
    return {
      ...content,
      fields: [
        ['version', String(content.version)],
        ['size', isFlushed ? formatSize(stored.bytes) : UNFLUSHED_TEXT],
        ['expires', isFlushed ? expiryText(stored) : UNFLUSHED_TEXT],
        ['evictable', evictable ? 'yes: the cluster can delete it to make room' : ''],
        ['ephemeral', session ? `bound to session ${session} ${await createClientLookup(request)(session)}` : ''],
        [
          'cached',
          copies[0] ? { text: `${ownershipText(stored)}: ${places}`, tone: copies[0].state } : ownershipText(stored),
        ],
        ['no lease', withoutLease && { text: `not served by ${withoutLease}`, tone: 'warn' }],
        ['shard', stored.shard],
      ],
    };
  },
};

/** Returns what the key's shard stores, which lags behind a modified cache line until the line is flushed. */
async function findKey({ cluster, options }: ClusterRequest, key: string) {
  const { value, group: shard } = await cluster.read('line.find', [], { ...options, key });
  if (value === null) return null;
  const { version, ownership, sharers, bytes, ttl_ms } = LINE_STATUS.toFields(value);
  const binding = await cluster.read('line.binding', [], { ...options, key });
  const session = binding.value;
  return { key, shard, session, version, ownership, sharers: sharers.length, bytes, ttl_ms };
}

/** Returns the copies of a key in the nodes' caches. A node that fails to respond counts as having none. */
async function findCopies({ cluster, options }: ClusterRequest, key: string) {
  const queryNode = async (node: string) => {
    const lines = await cluster
      .admin('lines', { key, limit: 1 }, { ...options, node, timeout_ms: COPY_QUERY_TIMEOUT_MS })
      .then(({ value }) => value as ReportedCacheLine[])
      .catch(() => []);
    return lines.flatMap(([name, state, version, _backup, hasLease = true]) =>
      name === key && state !== 'I' ? [{ node, state, version, hasLease }] : [],
    );
  };
  const nodes = cluster.members.filter(({ connected }) => connected).map(({ id }) => id);
  return (await Promise.all(nodes.sort().map(queryNode))).flat();
}

/**
 * Reads a value from a node that already has a copy, or else through the Raft log. That creates no copy, but makes an
 * exclusive owner flush.
 */
async function readValue(
  request: ClusterRequest,
  key: string,
  node: string | undefined,
): Promise<Pick<ItemDetails, 'blocks' | 'version'> | null> {
  const { cluster, options } = request;
  const entry =
    node === undefined ? await readThroughLog(request, key) : await cluster.cache().entry(key, { ...options, node });
  return entry === undefined ? null : { version: entry.version, blocks: [valueBlock('Value', entry.value)] };
}

async function readThroughLog({ cluster, options }: ClusterRequest, key: string) {
  const [bytes, version] = (await cluster.command('line.read', [], { ...options, key })).value;
  return bytes === null ? undefined : { value: decodeCacheValue(bytes), version };
}

function toItem(stored: StoredKey, { evictable }: KeyFacts): ListItem {
  const { key, version, bytes } = stored;
  const cells = [
    key,
    String(version),
    formatSize(bytes),
    expiryText(stored),
    ownershipText(stored),
    evictable ? 'yes' : '',
  ];
  return { id: key, cursor: key, cells, ranks: { bytes } };
}

/** `session` is undefined if the node's release does not report whether a key is ephemeral. */
function expiryText({ ttl_ms, session }: StoredKey): string {
  if (typeof session === 'number')
    return ttl_ms === 0 ? 'with its session' : `in ${formatAge(ttl_ms)} or with its session`;
  if (ttl_ms > 0) return `in ${formatAge(ttl_ms)}`;
  return session === null ? 'never' : 'no TTL';
}

function ownershipText({ ownership, sharers }: StoredKey): string {
  if (ownership === LINE_OWNERSHIP.free) return 'no';
  if (ownership === LINE_OWNERSHIP.shared) return `in ${pluralize(sharers, 'cache')}`;
  return ownership === LINE_OWNERSHIP.owned ? 'exclusively' : 'being recovered';
}
