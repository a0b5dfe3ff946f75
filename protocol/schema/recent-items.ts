/** The bounded lists in which a node's status reports recurring events. */
import type { RecentItems } from './node-state.js';

export const RECENT_ITEMS_MAX = 8;

/**
 * Returns the items that a node has added since its count was `knownCount`. `omitted` is the number of items before an
 * item that did not fit into the report.
 */
export function itemsSince<T>(knownCount: number, { count, latest }: RecentItems<T>): (T & { omitted: number })[] {
  // A count starts again if the node has restarted.
  const addedCount = count < knownCount ? count : count - knownCount;
  const added = latest.slice(Math.max(0, latest.length - addedCount));
  const omitted = added.length === RECENT_ITEMS_MAX ? addedCount - added.length : 0;
  return added.map((item, i) => ({ ...item, omitted: i === 0 ? omitted : 0 }));
}
