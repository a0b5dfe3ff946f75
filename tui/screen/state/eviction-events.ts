/** Derives the events of a node's cache evictions from two consecutive reports of the node. Pure. */
import type { CacheEviction, NodeStateDelta } from '../../../protocol/schema/node-state.js';
import type { NewEvent } from './screen-state.js';

type EvictionReport = Pick<NodeStateDelta, 'evictions'>;

/**
 * Returns at most two events: the node's latest new eviction with a write-back, and its latest without. A node's first
 * report yields none. The text omits the node, as in `wrote back and evicted city (M): cache full`.
 */
export function deriveEvictions(previous: EvictionReport, next: EvictionReport): NewEvent[] {
  const known = previous.evictions;
  if (known === undefined) return [];
  return (next.evictions ?? []).flatMap((eviction) => {
    const cause = causeOf(eviction);
    const knownCount = known.find((other) => causeOf(other) === cause)?.count ?? 0;
    // The count starts again if the node has restarted.
    const occurrences = eviction.count - (eviction.count < knownCount ? 0 : knownCount);
    return occurrences === 0 ? [] : { kind: 'process', text: describeEviction(eviction), cause, occurrences };
  });
}

function causeOf({ state }: CacheEviction): string {
  return state === 'M' ? 'eviction with write-back' : 'eviction';
}

/** A key can be so long that the rest of the text is truncated, so the words before it already imply the outcome. */
function describeEviction({ key, state, reason }: CacheEviction): string {
  const action =
    state === 'M' ? `wrote back and evicted ${key} (M)` : `evicted clean key ${key} (${state}), no write-back`;
  return `${action}${reason === 'capacity' ? ': cache full' : ''}`;
}
