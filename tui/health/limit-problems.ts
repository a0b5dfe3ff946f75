/** Describes the limits that nodes report as nearly reached. Pure. */
import type { LimitWarning, NodeState } from '../../protocol/schema/node-state.js';
import { formatCount, formatSize } from '../format/format.js';
import { escapeHidden } from '../syntax/format-value.js';
import type { HealthProblem } from './integrity-problems.js';

type Reports = readonly (Pick<NodeState, 'near_limits'> | null)[];

/** Returns each warning once, fullest first. During a leader change, two nodes can report the same limit. */
export function collectLimitWarnings(reports: Reports): LimitWarning[] {
  const warnings = reports.flatMap((state) => state?.near_limits ?? []);
  const byLimit = new Map(warnings.map((warning) => [`${warning.group} ${warning.metric} ${warning.queue}`, warning]));
  return [...byLimit.values()].sort((a, b) => b.held / b.limit - a.held / a.limit);
}

/** Returns, for example, `queue mail is at 85% of its limit`. */
export function summarizeLimit({ queue, group, held, limit }: LimitWarning): string {
  const owner = queue === undefined ? `Raft group ${group}` : `queue ${escapeHidden(queue)}`;
  return `${owner} is at ${Math.floor((100 * held) / limit)}% of its limit`;
}

export function limitProblems(reports: Reports): HealthProblem[] {
  return collectLimitWarnings(reports).map((warning) => {
    const { metric, subject, held, limit } = warning;
    const format = metric.endsWith('bytes') ? formatSize : formatCount;
    const remedy = escapeHidden(warning.remedy);
    return {
      description: `${summarizeLimit(warning)} of ${subject} (${format(held)} of ${format(limit)}): ${remedy}`,
      remedy,
    };
  });
}
