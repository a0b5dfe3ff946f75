/** Lists the `getOrSet()` loads in the shards that this node leads, for its status and its admin requests. */
import type { KeyLoad, KeyLoadsState } from '../../../protocol/schema/node-state.js';
import { firstItems } from '../../engine/entry-budget.js';
import type { Groups } from '../../replication/groups/groups.js';
import { CoherenceService } from '../../services/cache/coherence-service.js';

/** Returns the totals, and at most `count_max` loads, longest first. Its work does not grow with the totals. */
export function reportLoads(groups: Groups, count_max: number): KeyLoadsState {
  const listed: KeyLoad[] = [];
  let [keys, waiting] = [0, 0];
  for (const replica of groups.shards()) {
    if (!replica.raft.isLeader || replica.suspended) continue;
    const loads = replica.machine.service(CoherenceService)?.arbiter.directory.loads;
    if (loads === undefined || loads.size === 0) continue;
    keys += loads.leaseCount;
    waiting += loads.size - loads.leaseCount;
    for (const [[, key]] of firstItems(loads.byDeadline.scan(), count_max)) {
      const load = loads.describe(key, replica.time);
      if (load !== undefined) listed.push({ key, client: groups.sessions.clientOf(load.session), ...load });
    }
  }
  listed.sort((a, b) => (b.since_ms ?? 0) - (a.since_ms ?? 0));
  return { keys, waiting, longest: listed.slice(0, count_max) };
}
