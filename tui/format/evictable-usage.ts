/** Describes how much of their budget the evictable keys use. Pure. */
import { formatCompactCount, formatSize } from './format.js';

export interface NodeEvictableUsage {
  readonly node: string;
  readonly bytes: number;
  readonly bytes_max: number;
  readonly evictions: number;
}

/** Describes the node whose budget is fullest, within `width` if possible. Returns '' if no node has had such keys. */
export function describeEvictableUsage(
  usages: readonly NodeEvictableUsage[],
  width = Number.POSITIVE_INFINITY,
): string {
  const fractionOf = ({ bytes, bytes_max }: NodeEvictableUsage) => bytes / Math.max(1, bytes_max);
  const [fullest] = usages
    .filter(({ bytes, evictions }) => bytes + evictions > 0)
    .sort((a, b) => fractionOf(b) - fractionOf(a));
  if (fullest === undefined) return '';
  const [used, budget] = [fullest.bytes, fullest.bytes_max].map((bytes) => formatSize(bytes));
  const evicted = `${formatCompactCount(fullest.evictions)} evicted`;
  const text = `evictable on ${fullest.node}: ${used} of ${budget}, ${evicted}`;
  return text.length <= width ? text : `${evicted}, ${used} of ${budget}`;
}
