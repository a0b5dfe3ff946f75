/** Merges the cache reports of all nodes into the state of each key on each node. Pure. */
import type { CacheLine } from '../../../protocol/schema/node-state.js';
import { type LoadField, toLoadField } from '../../format/cache-text.js';
import { isShardAvailable } from './group-summaries.js';
import type { NodeView, ScreenState } from './screen-state.js';
import { isLive, sortedNodes, staleDuration } from './selectors.js';

export const NO_LEASE_TEXT = 'no lease';

/** The accesses, other than a read, that leave a cache line in state E. The write can be durable, or rejected. */
const CLEAN_ACCESSES: Partial<Record<CacheLine['cause'], string>> = { flush: 'written back', write: 'write' };

export interface CacheKeyView {
  readonly key: string;
  /** The key's cache line state by node ID. A node is absent if it has not used the key recently. */
  readonly copies: ReadonlyMap<string, { readonly state: CacheLine['state']; readonly at: number }>;
  /** The nodes that still have a copy in memory, but do not serve it because their cache has no lease. */
  readonly withoutLease: readonly string[];
  readonly at: number;
  readonly last: string;
  readonly isEvictable: boolean;
  /** Set while a client is loading the key in `getOrSet()`. */
  readonly load?: LoadField;
}

interface CacheLineChange extends CacheLine {
  readonly node: string;
  readonly changedAt: number;
  readonly isSuspended: boolean;
}

export function selectCacheKeys(state: ScreenState): CacheKeyView[] {
  return mergeReports(
    state,
    sortedNodes(state).filter((node) => isLive(state, node)),
  );
}

/** Returns the keys of unavailable shards that absent nodes last reported. Those nodes serve no copies. */
function selectLastKnownKeys(state: ScreenState): CacheKeyView[] {
  return mergeReports(
    state,
    sortedNodes(state).filter((node) => !isLive(state, node)),
  )
    .filter(({ key }) => !isShardAvailable(state, key))
    .map((view) => ({ ...view, copies: new Map(), withoutLease: [] }));
}

function mergeReports(state: ScreenState, nodes: readonly NodeView[]): CacheKeyView[] {
  const keys = new Map<string, CacheLineChange[]>();
  for (const node of nodes) {
    const { cache } = node.told;
    if (!cache) continue;
    for (const line of cache.changes) {
      const changedAt = (node.cacheTold ?? state.now) - line.since_ms;
      const change = {
        ...line,
        node: node.id,
        changedAt,
        isSuspended: cache.has_lease === false && line.state !== 'I',
      };
      keys.set(line.key, [...(keys.get(line.key) ?? []), change]);
    }
  }
  return [...keys].map(([key, changes]) => toKeyView(key, changes)).sort((a, b) => b.at - a.at);
}

/** Returns the keys that are being loaded, longest load first, and then the other recently changed keys. */
export function selectKeysWithLoads(state: ScreenState): CacheKeyView[] {
  const views = new Map(selectCacheKeys(state).map((view) => [view.key, view]));
  for (const view of selectLastKnownKeys(state)) if (!views.has(view.key)) views.set(view.key, view);
  const loads = sortedNodes(state).flatMap((node) => {
    const elapsed_ms = Math.max(0, state.now - (staleDuration(state, node) ?? 0) - (node.cacheTold ?? state.now));
    const { longest = [] } = node.told.cache?.loads ?? {};
    const reported = longest.filter(({ key }) => isLive(state, node) || !isShardAvailable(state, key));
    return reported.map((load) => ({ ...load, since_ms: load.since_ms === null ? null : load.since_ms + elapsed_ms }));
  });
  loads.sort((a, b) => (b.since_ms ?? 0) - (a.since_ms ?? 0));
  // During a failover, two leaders can report one load.
  const loading = new Map(
    loads.map(({ key, ...load }) => [key, { ...(views.get(key) ?? toKeyView(key, [])), load: toLoadField(load) }]),
  );
  return [...loading.values(), ...[...views.values()].filter(({ key }) => !loading.has(key))];
}

function toKeyView(key: string, reported: readonly CacheLineChange[]): CacheKeyView {
  const withoutLease = reported.filter(({ isSuspended }) => isSuspended).map(({ node }) => node);
  const changes = reported.filter(
    (change) => !change.isSuspended && !reported.some((other) => supersedes(other, change)),
  );
  const copies = new Map(
    changes.filter(isShownAsCopy).map(({ node, state, changedAt }) => [node, { state, at: changedAt }]),
  );
  const at = Math.max(...reported.map(({ changedAt }) => changedAt));
  const notes = withoutLease.length === 0 ? [] : [`${NO_LEASE_TEXT} on ${withoutLease.join(' ')}`];
  if (notes.length === 0 || changes.some(({ state }) => state !== 'I')) notes.push(describeLastAccess(changes));
  return {
    key,
    copies,
    withoutLease,
    at,
    last: notes.join('; '),
    isEvictable: changes.some(({ evictable }) => evictable),
  };
}

/**
 * True if the two copies cannot exist together, which proves that the report of the earlier one is outdated. Its node
 * may have just hung, or run a release that does not report its lease.
 */
function supersedes(later: CacheLineChange, earlier: CacheLineChange): boolean {
  const states = [later.state, earlier.state];
  return later.changedAt > earlier.changedAt && !states.includes('I') && states.some((state) => state !== 'S');
}

/** True if a cache line is shown: it is valid, or another node invalidated it. A relinquished line is hidden. */
function isShownAsCopy({ state, cause }: CacheLineChange): boolean {
  return state !== 'I' || cause === 'invalidate';
}

/** Describes which node last read or wrote the key, which copies that invalidated, and any write-back. */
function describeLastAccess(changes: readonly CacheLineChange[]): string {
  const newest = changes.toSorted((a, b) => b.version - a.version || b.changedAt - a.changedAt);
  const invalidated = changes.filter((change) => change.state === 'I' && isShownAsCopy(change)).map(({ node }) => node);
  const writer = newest.find(({ state }) => state === 'M' || state === 'E');
  if (writer !== undefined) {
    const access = writer.state === 'M' ? 'written' : (CLEAN_ACCESSES[writer.cause] ?? 'read');
    const description = `${access} by ${writer.node}`;
    return invalidated.length === 0 ? description : `${description}, invalid on ${invalidated.join(' ')}`;
  }
  const [latest] = newest;
  if (latest?.cause === 'evict' && latest.previous !== undefined)
    return latest.previous === 'M'
      ? `written back and dropped by ${latest.node}`
      : `dropped by ${latest.node}, no write-back`;
  const reader = newest.find(({ cause }) => cause === 'read');
  const formerOwner = newest.find(({ cause, previous }) => cause === 'share' && previous === 'M');
  if (reader !== undefined)
    return `read by ${reader.node}${formerOwner === undefined ? '' : `, written back by ${formerOwner.node}`}`;
  const holder = newest.find(({ state }) => state === 'S');
  return holder === undefined ? 'no longer cached' : `cached on ${holder.node}`;
}
