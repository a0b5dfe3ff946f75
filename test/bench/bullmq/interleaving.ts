/** Measures the systems in turns, so that a slow period of the machine affects all of them. */
import { measureInTurns } from '../comparisons.js';

/** Concord on three nodes and on one; BullMQ on a Redis that syncs every write and on one without persistence. */
export const SYSTEM_IDS = ['threeNodes', 'oneNode', 'syncedRedis', 'memoryRedis'] as const;
export type SystemId = (typeof SYSTEM_IDS)[number];
export type BySystem<T> = Readonly<Record<SystemId, T>>;

export function measureInterleaved<T>(
  runs: number,
  measure: (system: SystemId, run: number) => Promise<T>,
): Promise<BySystem<T[]>> {
  return measureInTurns(SYSTEM_IDS, runs, measure);
}
