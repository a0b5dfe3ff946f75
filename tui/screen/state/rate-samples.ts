/** Samples, once a second, each node's request rate (commands and reads) and replication progress. Pure. */
import { ownValue } from '../../../protocol/util/records.js';
import type { CommitProgress, NodeView, RequestRateSample, ScreenState } from './screen-state.js';
import { isLive, sortedNodes } from './selectors.js';

export const SAMPLE_INTERVAL_MS = 900;
const RATE_SAMPLES_MAX = 30;

/** Samples the request rates of all nodes together, at most once per second. */
export function sampleRequestRates(state: ScreenState, at: number): Readonly<Record<string, RequestRateSample>> {
  const last = Object.values(state.work)[0];
  if (last !== undefined && at - last.at < SAMPLE_INTERVAL_MS) return state.work;
  return Object.fromEntries(
    sortedNodes(state).map((node) => {
      const before = ownValue(state.work, node.id);
      const served = isLive(state, node) ? (node.told.served ?? null) : null;
      // A counter that has decreased belongs to a restarted process.
      const delta = served === null || before?.served == null ? 0 : Math.max(0, served - before.served);
      const rate = before === undefined ? 0 : (1000 * delta) / (at - before.at);
      return [node.id, { at, served, rates: [...(before?.rates ?? []), rate].slice(-RATE_SAMPLES_MAX) }];
    }),
  );
}

export function totalRequestRates(state: ScreenState): number[] {
  const series = Object.values(state.work).map(({ rates }) => rates);
  const length = Math.max(0, ...series.map((rates) => rates.length));
  return Array.from({ length }, (_, index) => series.reduce((sum, rates) => sum + (rates.at(index - length) ?? 0), 0));
}

export function sampleCommitProgress(state: ScreenState, at: number): CommitProgress {
  const { progress } = state;
  if (at - progress.at < SAMPLE_INTERVAL_MS) return progress;
  const newest: Record<string, number> = {};
  for (const { groups } of Object.values(state.nodes))
    for (const id in groups) newest[id] = Math.max(newest[id] ?? 0, groups[id]?.commit ?? 0);
  return { at, newest, earlier: progress.newest };
}

/** Lists the Raft groups in which the node lacks committed entries, ignoring those of the last second. */
export function listLaggingGroups({ progress: { earlier } }: ScreenState, { groups }: NodeView): string[] {
  return Object.keys(groups).filter((id) => (groups[id]?.commit ?? 0) < (earlier[id] ?? 0));
}
