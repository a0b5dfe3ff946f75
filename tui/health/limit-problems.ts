/** Describes the limits that nodes report as nearly reached. Pure. */
import type { LimitWarning, NodeState } from '../../protocol/schema/node-state.js';
import { EARLY_DROP_METRIC } from '../../protocol/schema/services/queues/queue-metrics.js';
import { formatCount, formatSize } from '../format/format.js';
import { advice, markRemedy } from '../syntax/advice.js';
import { escapeHidden, formatName } from '../syntax/format-value.js';
import type { HealthProblem } from './integrity-problems.js';

type Reports = readonly (Pick<NodeState, 'near_limits'> | null)[];

/** Returns each warning once, fullest first and dropped jobs last. Two leaders can briefly report the same limit. */
export function collectLimitWarnings(reports: Reports): LimitWarning[] {
  const warnings = reports.flatMap((state) => state?.near_limits ?? []);
  const keyOf = ({ node, group, metric, queue }: LimitWarning) => `${node} ${group} ${metric} ${queue}`;
  const byLimit = new Map(warnings.map((warning) => [keyOf(warning), warning]));
  const urgencyOf = ({ metric, held, limit }: LimitWarning) => (metric === EARLY_DROP_METRIC ? 0 : held / limit);
  return [...byLimit.values()].sort((a, b) => urgencyOf(b) - urgencyOf(a));
}

/** Returns, for example, `queue mail is at 85% of its limit`. */
export function summarizeLimit({ metric, node, queue, group, held, limit }: LimitWarning): string {
  const owner = queue === undefined ? (node ?? `Raft group ${group}`) : `queue ${escapeHidden(queue)}`;
  if (metric === EARLY_DROP_METRIC) return `${owner} has lost part of its history`;
  // The total of this metric is limited only per shard.
  if (metric === 'queue_chunk_bytes' && queue !== undefined) return `${owner} is blocked by the limit`;
  return `${owner} is at ${Math.floor((100 * held) / limit)}% of its limit`;
}

export function limitProblems(reports: Reports): HealthProblem[] {
  return collectLimitWarnings(reports).map((warning) => {
    const { metric, subject, held, limit } = warning;
    const format = metric.endsWith('bytes') ? formatSize : formatCount;
    const { queue } = warning;
    const remedy = markRemedy(escapeHidden(warning.remedy), queue && formatName(queue));
    const amount =
      metric === EARLY_DROP_METRIC
        ? `${format(held)} dropped before their retention ended`
        : `${format(held)} of ${format(limit)}`;
    return {
      description: advice`${summarizeLimit(warning)} of ${subject} (${amount}): ${remedy}`,
      remedy,
    };
  });
}
