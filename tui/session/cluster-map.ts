/** The replication factor and the zones, as a survey found them. */
import { COORDINATION } from '../../protocol/groups.js';
import type { NodeState } from '../../protocol/node-state.js';
import type { ZoneOf } from '../../protocol/replication.js';
import type { Survey } from './survey.js';

/** Uses the node that has applied most of `c`. `replicas` is null if no node reports it. */
export function clusterMapIn({ members }: Survey): { readonly replicas: number | null; readonly zoneOf: ZoneOf } {
  const applied = (state: NodeState) => state.groups[COORDINATION]?.applied ?? 0;
  const [newest] = members
    .flatMap(({ state }) => (state?.replicas === undefined ? [] : [state]))
    .sort((a, b) => applied(b) - applied(a));
  const zones = new Map(newest?.members.map(({ id, zone }) => [id, zone]));
  return { replicas: newest?.replicas ?? null, zoneOf: (id) => zones.get(id) ?? '' };
}
