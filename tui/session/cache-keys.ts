/** Which node has which key of the cache, and how: put together from what the caches of all nodes tell. Pure. */
import type { CacheLine } from '../../protocol/node-state.js';
import { isLive, nodesInOrder } from './selectors.js';
import type { ScreenState } from './state.js';

/** A key as the caches of the nodes have it. */
export interface KeyView {
  readonly key: string;
  /** By node; a node that is not there had no part in it lately. */
  readonly copies: ReadonlyMap<string, { readonly state: CacheLine['state']; readonly at: number }>;
  /** When it changed last, and what did that. */
  readonly at: number;
  readonly last: string;
}

interface Change extends CacheLine {
  readonly node: string;
  readonly at: number;
}

/** The keys that changed lately, newest first. */
export function keysOf(state: ScreenState): KeyView[] {
  const keys = new Map<string, Change[]>();
  for (const node of nodesInOrder(state)) {
    const { cache } = node.told;
    if (!cache || !isLive(state, node)) continue;
    for (const line of cache.changes) {
      const change = { ...line, node: node.id, at: (node.cacheTold ?? state.now) - line.since_ms };
      keys.set(line.key, [...(keys.get(line.key) ?? []), change]);
    }
  }
  return [...keys].map(([key, changes]) => viewOf(key, changes)).sort((a, b) => b.at - a.at);
}

function viewOf(key: string, changes: readonly Change[]): KeyView {
  const copies = new Map(changes.filter(isCopy).map(({ node, state, at }) => [node, { state, at }]));
  return { key, copies, at: Math.max(...changes.map(({ at }) => at)), last: lastOf(changes) };
}

/** I is only what another node has made stale: one that gave its copy back by itself has no part in the key any more. */
function isCopy({ state, cause }: Change): boolean {
  return state !== 'I' || cause === 'invalidate';
}

/** Who read or wrote it last, and what that means for the others. */
function lastOf(changes: readonly Change[]): string {
  const newest = changes.toSorted((a, b) => b.version - a.version || b.at - a.at);
  const stale = changes.filter((one) => one.state === 'I' && isCopy(one)).map(({ node }) => node);
  const writer = newest.find(({ state }) => state === 'M' || state === 'E');
  if (writer !== undefined) {
    // What is written is M, and E only once the log has it: a node that has got E to write has written nothing, its write was refused.
    const hasWritten = writer.state === 'M' || writer.cause === 'flush';
    const wrote = `${hasWritten ? 'written' : 'read'} by ${writer.node}`;
    return stale.length === 0 ? wrote : `${wrote}, invalid on ${stale.join(' ')}`;
  }
  const reader = newest.find(({ cause }) => cause === 'read');
  if (reader !== undefined) return `read by ${reader.node}`;
  const holder = newest.find(({ state }) => state === 'S');
  return holder === undefined ? 'no longer cached' : `cached on ${holder.node}`;
}
