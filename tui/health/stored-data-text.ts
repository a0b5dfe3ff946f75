/** Describes what fills the disk of a node that lacks space. Pure. */
import { formatSize } from '../format/format.js';
import { escapeHidden } from '../syntax/format-value.js';
import type { MemberStatus } from './cluster-status.js';

/** Returns a clause to append to the node's disk problem, or '' if the node has not reported its data. */
export function describeStoredData({ id, state }: MemberStatus): string {
  if (state?.stored === undefined) return '';
  const { queue_bytes, key_bytes, file_bytes, largest_queues } = state.stored;
  const total = queue_bytes + key_bytes + file_bytes;
  if (total === 0) return '';
  const formatShare = (bytes: number) => `${Math.round((100 * bytes) / total)}%`;
  const queues = largest_queues.map(({ name, bytes }) => `${escapeHidden(name)} ${formatSize(bytes)}`);
  const largest = queues.length === 0 ? '' : ` (largest: ${queues.join(', ')})`;
  const shares = `queues ${formatShare(queue_bytes)}${largest}, keys ${formatShare(key_bytes)}, files ${formatShare(file_bytes)}`;
  return `; ${id} stores ${formatSize(total)}: ${shares}`;
}
