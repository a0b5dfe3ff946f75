/** Merges the cache reports of all nodes into the state of each key on each node. Pure. */
import type { CacheLine } from '../../../protocol/schema/node-state.js';
import type { ScreenState } from './screen-state.js';
import { isLive, sortedNodes } from './selectors.js';

export interface CacheKeyView {
  readonly key: string;
  /** The key's cache line state by node ID. A node is absent if it has not used the key recently. */
  readonly copies: ReadonlyMap<string, { readonly state: CacheLine['state']; readonly at: number }>;
  readonly at: number;
  readonly last: string;
}

interface CacheLineChange extends CacheLine {
  readonly node: string;
  readonly changedAt: number;
}

export function selectCacheKeys(state: ScreenState): CacheKeyView[] {
  const keys = new Map<string, CacheLineChange[]>();
  for (const node of sortedNodes(state)) {
    const { cache } = node.told;
    if (!cache || !isLive(state, node)) continue;
    for (const line of cache.changes) {
      const change = { ...line, node: node.id, changedAt: (node.cacheTold ?? state.now) - line.since_ms };
      keys.set(line.key, [...(keys.get(line.key) ?? []), change]);
    }
  }
  return [...keys].map(([key, changes]) => toKeyView(key, changes)).sort((a, b) => b.at - a.at);
}

function toKeyView(key: string, changes: readonly CacheLineChange[]): CacheKeyView {
  const copies = new Map(
    changes.filter(isShownAsCopy).map(({ node, state, changedAt }) => [node, { state, at: changedAt }]),
  );
  return { key, copies, at: Math.max(...changes.map(({ changedAt }) => changedAt)), last: describeLastAccess(changes) };
}

/** True if a cache line is shown: it is valid, or another node invalidated it. A relinquished line is hidden. */
function isShownAsCopy({ state, cause }: CacheLineChange): boolean {
  return state !== 'I' || cause === 'invalidate';
}

/** Describes which node last read or wrote the key, and which copies that invalidated. */
function describeLastAccess(changes: readonly CacheLineChange[]): string {
  const newest = changes.toSorted((a, b) => b.version - a.version || b.changedAt - a.changedAt);
  const invalidated = changes.filter((change) => change.state === 'I' && isShownAsCopy(change)).map(({ node }) => node);
  const writer = newest.find(({ state }) => state === 'M' || state === 'E');
  if (writer !== undefined) {
    // State M, or E after a flush, means that the node wrote the key. Any other E means a read or a rejected write.
    const hasWritten = writer.state === 'M' || writer.cause === 'flush';
    const description = `${hasWritten ? 'written' : 'read'} by ${writer.node}`;
    return invalidated.length === 0 ? description : `${description}, invalid on ${invalidated.join(' ')}`;
  }
  const reader = newest.find(({ cause }) => cause === 'read');
  if (reader !== undefined) return `read by ${reader.node}`;
  const holder = newest.find(({ state }) => state === 'S');
  return holder === undefined ? 'no longer cached' : `cached on ${holder.node}`;
}
