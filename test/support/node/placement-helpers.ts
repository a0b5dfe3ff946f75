/** Helpers for tests of the placement planner: shard layouts, membership changes and measurements. */
import * as fc from 'fast-check';
import { planPlacements, type ShardPlacement } from '../../../node/replication/shards/plan.js';

export type ShardLayout = readonly ShardPlacement[];

export const REPLICA_COUNT = 3;
export const NINE_NODES = ['n1', 'n2', 'n3', 'n4', 'n5', 'n6', 'n7', 'n8', 'n9'];

/** Plans placements with the default replica count. */
export function planLayout(state: ShardLayout, nodes: readonly string[]): ShardPlacement[] {
  return planPlacements(state, nodes, REPLICA_COUNT);
}

/** Returns the layout after bootstrap: every node hosts every shard, and no shard has a preferred leader. */
export function bootstrapLayout(shards: number, nodes: readonly string[]): ShardLayout {
  return Array.from({ length: shards }, () => ({ replicas: nodes, leader: null }));
}

/** Returns the replicas that are in `to` but not in `from`. */
export function replicaMoves(from: ShardLayout, to: ShardLayout): { shard: number; node: string }[] {
  return to.flatMap(({ replicas }, shard) =>
    replicas.filter((node) => !from[shard]?.replicas.includes(node)).map((node) => ({ shard, node })),
  );
}

/** Counts the shards whose preferred leader differs between `from` and `to`. */
export function countLeaderChanges(from: ShardLayout, to: ShardLayout): number {
  return to.filter(({ leader }, shard) => leader !== from[shard]?.leader).length;
}

/** Returns, for each node, how many replicas it hosts (`held`) and how many shards it should lead (`led`). */
export function nodeLoads(state: ShardLayout, nodes: readonly string[]): { held: number[]; led: number[] } {
  const count = (has: (placement: ShardPlacement, node: string) => boolean) =>
    nodes.map((node) => state.filter((placement) => has(placement, node)).length);
  return {
    held: count(({ replicas }, node) => replicas.includes(node)),
    led: count(({ leader }, node) => leader === node),
  };
}

/** Generates a non-empty subset of the node IDs, in random order. */
export const anyNodes = fc.shuffledSubarray(NINE_NODES, { minLength: 1 });

/** Generates shard layouts, including shards with no replicas or with replicas on removed nodes. */
export function anyLayout(shards: number): fc.Arbitrary<ShardLayout> {
  const ids = [...NINE_NODES, 'gone'];
  const placement = fc.record({ replicas: fc.subarray(ids), leader: fc.constantFrom(null, ...ids) });
  return fc.array(placement, { minLength: shards, maxLength: shards });
}

/**
 * One node joining or leaving the cluster. `state` and `nodes` are the shard layout and members before the change, and
 * `next` the members after it.
 */
export interface MembershipChange {
  readonly layoutBefore: ShardLayout;
  readonly nodesBefore: readonly string[];
  readonly nodesAfter: readonly string[];
  readonly changedNode: string;
}

/**
 * Returns the membership changes of a cluster that starts with `initialMembers`. Each of `toggledNodes` joins if it is
 * absent and leaves if it is present, unless it is the last node.
 */
export function membershipChanges(
  shards: number,
  initialMembers: readonly string[],
  toggledNodes: readonly string[],
): MembershipChange[] {
  let nodesBefore = initialMembers;
  let layoutBefore: ShardLayout = planLayout(bootstrapLayout(shards, nodesBefore), nodesBefore);
  const history: MembershipChange[] = [];
  for (const changedNode of toggledNodes) {
    const nodesAfter = nodesBefore.includes(changedNode)
      ? nodesBefore.filter((other) => other !== changedNode)
      : [...nodesBefore, changedNode];
    if (nodesAfter.length === 0) continue;
    history.push({ layoutBefore, nodesBefore, nodesAfter, changedNode });
    layoutBefore = planLayout(layoutBefore, nodesAfter);
    nodesBefore = nodesAfter;
  }
  return history;
}
