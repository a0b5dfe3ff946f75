/** Combines the shards' reports of lost `memory` writes, for the node's log, the TUI and `doctor`. Pure. */
import type { CacheLoss } from './node-state.js';

/** Keys that revert within this time are attributed to one failure. */
export const LOSS_BURST_MS = 10_000;
export const LOSS_KEYS_MAX = 3;
/** For this long, a node's status has a loss, and `doctor` warns of it. */
export const LOSS_REPORTED_MS = 24 * 3_600_000;

export const LOSS_REMEDY = 'write the keys again if needed, and use `quorum` durability for data that must not be lost';

export type LossSummary = Pick<CacheLoss, 'at' | 'count' | 'keys'>;

/** Sums the shards' losses in the latest failure. Several replicas can report one shard, and some of them can lag. */
export function summarizeLatestLoss(losses: readonly CacheLoss[]): LossSummary | undefined {
  if (losses.length === 0) return undefined;
  const at = losses.reduce((latest, loss) => Math.max(latest, loss.at), 0);
  const recent = losses.filter((loss) => at - loss.at < LOSS_BURST_MS).sort((a, b) => a.count - b.count);
  const shards = [...new Map(recent.map((loss) => [loss.group, loss])).values()];
  const keys = shards.flatMap((loss) => loss.keys).sort();
  return { at, count: shards.reduce((sum, { count }) => sum + count, 0), keys: keys.slice(0, LOSS_KEYS_MAX) };
}
