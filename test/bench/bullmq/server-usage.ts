/** Reads what the servers of a system have spent since their start. */
import type { Cluster, NodeState } from '../../../protocol/client/index.js';
import { readProcessCpu, totalCpu_us } from '../../../tui/tools/bench/measurement/proc.js';
import type { ServerUsage } from './job-system.js';

export function readProcessUsage(pids: readonly number[]): ServerUsage {
  const times = pids.map(readProcessCpu);
  if (times.includes(null)) return {};
  return { cpu_ms: times.reduce((sum, time) => sum + totalCpu_us(time ?? undefined), 0) / 1000 };
}

/** Counts each log entry once, however many replicas it has. */
export async function readConcordUsage(client: Cluster): Promise<ServerUsage> {
  const nodes = await Promise.all(
    client.members.map(async ({ id }) => (await client.admin('status', null, { node: id })).value as NodeState),
  );
  const commitOf = (group: string) => Math.max(...nodes.map(({ groups }) => groups[group]?.commit ?? 0));
  return {
    ...readProcessUsage(nodes.map(({ pid }) => pid)),
    entries: client.groups.reduce((sum, group) => sum + commitOf(group), 0),
  };
}
