/** Derives the events of dropped copies and evicted keys from two consecutive reports of a node. Pure. */
import type { CacheEviction, NodeStateDelta } from '../../../protocol/schema/node-state.js';
import type { NewEvent } from './screen-state.js';

type EvictionReport = Pick<NodeStateDelta, 'evictions' | 'evictable'>;

/**
 * Returns at most three events: the latest copy that the node has dropped with a write-back, the latest without, and
 * the latest key that it has evicted. A node's first report yields none. The text omits the node.
 */
export function deriveEvictions(previous: EvictionReport, next: EvictionReport): NewEvent[] {
  const known = previous.evictions;
  if (known === undefined) return [];
  const drops = (next.evictions ?? []).flatMap((eviction): NewEvent | [] => {
    const cause = causeOf(eviction);
    const occurrences = countSince(known.find((other) => causeOf(other) === cause)?.count, eviction.count);
    return occurrences === 0 ? [] : { kind: 'process', text: describeEviction(eviction), cause, occurrences };
  });
  const { key, count = 0 } = next.evictable?.latest ?? {};
  const occurrences = countSince(previous.evictable?.latest?.count, count);
  if (occurrences === 0) return drops;
  return [
    ...drops,
    { kind: 'process', text: `evicted (deleted) key ${key}: over budget`, cause: 'evicted key', occurrences },
  ];
}

/** A count starts again if the node has restarted. */
function countSince(known: number | undefined, count: number): number {
  return known === undefined || count < known ? count : count - known;
}

function causeOf({ state }: CacheEviction): string {
  return state === 'M' ? 'eviction with write-back' : 'eviction';
}

/** A key can be so long that the rest of the text is truncated, so the words before it already imply the outcome. */
function describeEviction({ key, state, reason }: CacheEviction): string {
  const action =
    state === 'M'
      ? `wrote back and dropped its copy of ${key} (M)`
      : `dropped its clean copy of ${key} (${state}), no write-back`;
  return `${action}${reason === 'capacity' ? ': cache full' : ''}`;
}
