/** Measures the systems in turns, so that a slow period of the machine affects all of them. */

/** Concord on three nodes and on one; BullMQ on a Redis that syncs every write and on one without persistence. */
export const SYSTEM_IDS = ['threeNodes', 'oneNode', 'syncedRedis', 'memoryRedis'] as const;
export type SystemId = (typeof SYSTEM_IDS)[number];
export type BySystem<T> = Readonly<Record<SystemId, T>>;

/**
 * Measures every system once per run, and returns each system's results. Each run starts with the next system,
 * so that no system is always measured first or last.
 */
export async function measureInterleaved<T>(
  runs: number,
  measure: (system: SystemId, run: number) => Promise<T>,
): Promise<BySystem<T[]>> {
  const results: BySystem<T[]> = { threeNodes: [], oneNode: [], syncedRedis: [], memoryRedis: [] };
  for (let run = 0; run < runs; run++) {
    const first = run % SYSTEM_IDS.length;
    for (const system of [...SYSTEM_IDS.slice(first), ...SYSTEM_IDS.slice(0, first)])
      results[system].push(await measure(system, run));
  }
  return results;
}
