/** Which node has which key of the cache, and how: put together from what the caches of all nodes tell. Pure. */
import type { CacheLine } from '../../protocol/node-state.js';
import { isLive, sortedNodes } from './selectors.js';
import type { ScreenState } from './state.js';

/** A key as the caches of the nodes have it. */
export interface CacheKeyView {
  readonly key: string;
  /** By node; a node that is not there had no part in it lately. */
  readonly copies: ReadonlyMap<string, { readonly state: CacheLine['state']; readonly at: number }>;
  /** When it changed last, and what did that. */
  readonly at: number;
  readonly last: string;
}

interface CacheLineChange extends CacheLine {
  readonly node: string;
  readonly at: number;
}

/** The keys that changed lately, newest first. */
export function selectCacheKeys(state: ScreenState): CacheKeyView[] {
  const keys = new Map<string, CacheLineChange[]>();
  for (const node of sortedNodes(state)) {
    const { cache } = node.told;
    if (!cache || !isLive(state, node)) continue;
    for (const line of cache.changes) {
      const change = { ...line, node: node.id, at: (node.cacheTold ?? state.now) - line.since_ms };
      keys.set(line.key, [...(keys.get(line.key) ?? []), change]);
    }
  }
  return [...keys].map(([key, changes]) => toKeyView(key, changes)).sort((a, b) => b.at - a.at);
}

function toKeyView(key: string, changes: readonly CacheLineChange[]): CacheKeyView {
  const copies = new Map(changes.filter(isCopy).map(({ node, state, at }) => [node, { state, at }]));
  return { key, copies, at: Math.max(...changes.map(({ at }) => at)), last: describeLastAccess(changes) };
}

/** I is only what another node has made stale: one that gave its copy back by itself has no part in the key any more. */
function isCopy({ state, cause }: CacheLineChange): boolean {
  return state !== 'I' || cause === 'invalidate';
}

/** Who read or wrote it last, and what that means for the others. */
function describeLastAccess(changes: readonly CacheLineChange[]): string {
  const newest = changes.toSorted((a, b) => b.version - a.version || b.at - a.at);
  const invalidated = changes.filter((change) => change.state === 'I' && isCopy(change)).map(({ node }) => node);
  const writer = newest.find(({ state }) => state === 'M' || state === 'E');
  if (writer !== undefined) {
    // What is written is M, and E only once the log has it: a node that has got E to write has written nothing, its write was refused.
    const hasWritten = writer.state === 'M' || writer.cause === 'flush';
    const description = `${hasWritten ? 'written' : 'read'} by ${writer.node}`;
    return invalidated.length === 0 ? description : `${description}, invalid on ${invalidated.join(' ')}`;
  }
  const reader = newest.find(({ cause }) => cause === 'read');
  if (reader !== undefined) return `read by ${reader.node}`;
  const holder = newest.find(({ state }) => state === 'S');
  return holder === undefined ? 'no longer cached' : `cached on ${holder.node}`;
}
