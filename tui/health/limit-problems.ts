/** Describes the limits that nodes report as nearly reached. Pure. */
import type { LimitWarning, NodeState } from '../../protocol/schema/node-state.js';
import { EARLY_DROP_METRIC } from '../../protocol/schema/services/queues/queue-metrics.js';
import { formatCount, formatSize } from '../format/format.js';
import { advice, markRemedy, type Text } from '../syntax/advice.js';
import { escapeHidden, formatName } from '../syntax/format-value.js';
import type { HealthProblem } from './integrity-problems.js';

type Reports = readonly (Pick<NodeState, 'near_limits' | 'connection_warnings'> | null)[];

/** Returns each warning once, fullest first and dropped jobs last. Two leaders can briefly report the same limit. */
export function collectLimitWarnings(reports: Reports): LimitWarning[] {
  const warnings = reports.flatMap((state) => state?.near_limits ?? []);
  const keyOf = ({ group, metric, queue }: LimitWarning) => `${group} ${metric} ${queue}`;
  const byLimit = new Map(warnings.map((warning) => [keyOf(warning), warning]));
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

export function collectConnectionWarnings(reports: Reports): LimitWarning[] {
  return reports.flatMap((state) => state?.connection_warnings ?? []).sort((a, b) => urgencyOf(b) - urgencyOf(a));
}

/** Not problems, because the rolling restart that raises the limit waits for `health` to pass. */
export function connectionNotes({ members }: { readonly members: readonly { state: Reports[number] }[] }): Text[] {
  return collectConnectionWarnings(members.map(({ state }) => state)).map((each) => describeLimit(each).description);
}

function urgencyOf({ metric, held, limit }: LimitWarning): number {
  return metric === EARLY_DROP_METRIC ? 0 : held / limit;
}

export function describeLimit(warning: LimitWarning): HealthProblem {
  const { metric, subject, held, limit, queue } = warning;
  const format = metric.endsWith('bytes') ? formatSize : formatCount;
  const remedy = markRemedy(escapeHidden(warning.remedy), queue && formatName(queue));
  const amount =
    metric === EARLY_DROP_METRIC
      ? `${format(held)} dropped before their retention ended`
      : `${format(held)} of ${format(limit)}`;
  return { description: advice`${summarizeLimit(warning)} of ${subject} (${amount}): ${remedy}`, remedy };
}
