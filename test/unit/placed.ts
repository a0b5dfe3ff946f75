/** Words for tests of the planner: states that shards can be in, what is carried out between them, and what they have in common. */
import fc from 'fast-check';
import { planPlacements, type ShardPlacement } from '../../node/shards/plan.js';

export type ShardLayout = readonly ShardPlacement[];

export const REPLICA_COUNT = 3;
export const NINE_NODES = ['n1', 'n2', 'n3', 'n4', 'n5', 'n6', 'n7', 'n8', 'n9'];

/** The plan for the usual number of copies. */
export function plan(state: ShardLayout, nodes: readonly string[]): ShardPlacement[] {
  return planPlacements(state, nodes, REPLICA_COUNT);
}

/** A first start: every node holds every shard, and nobody was named to lead. */
export function bootstrapLayout(shards: number, nodes: readonly string[]): ShardLayout {
  return Array.from({ length: shards }, () => ({ replicas: nodes, leader: null }));
}

/** Replicas of `to` that `from` does not have. */
export function replicaMoves(from: ShardLayout, to: ShardLayout): { shard: number; node: string }[] {
  return to.flatMap(({ replicas }, shard) =>
    replicas.filter((node) => !from[shard]?.replicas.includes(node)).map((node) => ({ shard, node })),
  );
}

/** Shards that another node should lead than before. */
export function countLeaderChanges(from: ShardLayout, to: ShardLayout): number {
  return to.filter(({ leader }, shard) => leader !== from[shard]?.leader).length;
}

/** How many replicas each node holds, and how many shards it should lead. */
export function nodeLoads(state: ShardLayout, nodes: readonly string[]): { held: number[]; led: number[] } {
  const count = (has: (placement: ShardPlacement, node: string) => boolean) =>
    nodes.map((node) => state.filter((placement) => has(placement, node)).length);
  return {
    held: count(({ replicas }, node) => replicas.includes(node)),
    led: count(({ leader }, node) => leader === node),
  };
}

/** Any nodes, in any order. */
export const anyNodes = fc.shuffledSubarray(NINE_NODES, { minLength: 1 });

/** Shards anywhere, on nodes that are gone too, or nowhere. */
export function anyLayout(shards: number): fc.Arbitrary<ShardLayout> {
  const ids = [...NINE_NODES, 'gone'];
  const placement = fc.record({ replicas: fc.subarray(ids), leader: fc.constantFrom(null, ...ids) });
  return fc.array(placement, { minLength: shards, maxLength: shards });
}

/** A cluster as it was, as it is after one node joined or was lost, and that node. All before it was planned and carried out. */
export interface MembershipChange {
  readonly state: ShardLayout;
  readonly nodes: readonly string[];
  readonly next: readonly string[];
  readonly node: string;
}

/** What befalls a cluster that begins with `firstMembers`: each of `nodes` joins when it is not there, else it is lost, but for the last one. */
export function membershipChanges(
  shards: number,
  initialMembers: readonly string[],
  toggledNodes: readonly string[],
): MembershipChange[] {
  let nodes = initialMembers;
  let state: ShardLayout = plan(bootstrapLayout(shards, nodes), nodes);
  const history: MembershipChange[] = [];
  for (const node of toggledNodes) {
    const next = nodes.includes(node) ? nodes.filter((other) => other !== node) : [...nodes, node];
    if (next.length === 0) continue;
    history.push({ state, nodes, next, node });
    state = plan(state, next);
    nodes = next;
  }
  return history;
}
