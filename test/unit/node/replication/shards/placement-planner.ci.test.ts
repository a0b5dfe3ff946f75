/** Tests the shard placement planner: enough replicas, an even distribution, and no unnecessary moves. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { planPlacements } from '../../../../../node/replication/shards/plan.js';
import {
  anyLayout,
  anyNodes,
  bootstrapLayout,
  countLeaderChanges,
  type MembershipChange,
  membershipChanges,
  NINE_NODES,
  nodeLoads,
  planLayout,
  REPLICA_COUNT,
  replicaMoves,
  type ShardLayout,
} from '../../../../support/node/placement-helpers.js';

const anyJoinsAndLeaves = fc.array(fc.constantFrom(...NINE_NODES), { maxLength: 12 });
const PROPERTY_OPTIONS = { numRuns: 30 };

/** Returns the maximum share of `total` for one node: 1.25 times the mean, rounded up. */
function maxLoadPerNode(total: number, nodes: readonly string[]): number {
  return Math.ceil((1.25 * total) / nodes.length);
}

for (const shardCount of [1, 32, 64])
  describe(`placement plan for ${shardCount} shards`, () => {
    const forEachChange = (check: (change: MembershipChange) => void) =>
      fc.assert(
        fc.property(anyNodes, anyJoinsAndLeaves, (initialMembers, otherNodes) =>
          membershipChanges(shardCount, initialMembers, otherNodes).forEach(check),
        ),
        PROPERTY_OPTIONS,
      );

    it('gives each shard the requested replicas (at most one per node) and a leader among them, from any layout', async () => {
      await fc.assert(
        fc.property(anyLayout(shardCount), anyNodes, fc.integer({ min: 1, max: 5 }), (state, nodes, copies) => {
          const planned = planPlacements(state, nodes, copies);
          expect(planned).to.have.length(shardCount);
          for (const { replicas, leader } of planned) {
            expect(new Set(replicas).size).to.equal(Math.min(copies, nodes.length));
            expect(nodes).to.include.members([...replicas]);
            expect(replicas).to.include(leader);
          }
        }),
        PROPERTY_OPTIONS,
      );
    });

    it('gives no node more than 1.25 times the mean of replicas or leaders, from any layout', async () => {
      await fc.assert(
        fc.property(anyLayout(shardCount), anyNodes, (state, nodes) => {
          const { held, led } = nodeLoads(planLayout(state, nodes), nodes);
          expect(Math.max(...held)).to.be.at.most(
            maxLoadPerNode(shardCount * Math.min(REPLICA_COUNT, nodes.length), nodes),
          );
          expect(Math.max(...led)).to.be.at.most(maxLoadPerNode(shardCount, nodes));
        }),
        PROPERTY_OPTIONS,
      );
    });

    it('keeps the replica counts of any two nodes within two of each other', async () => {
      await forEachChange(({ layoutBefore, nodesAfter }) => {
        const { held } = nodeLoads(planLayout(layoutBefore, nodesAfter), nodesAfter);
        expect(Math.max(...held) - Math.min(...held)).to.be.at.most(2);
      });
    });

    it('moves replicas only to a joining node, and no more than its share', async () => {
      await forEachChange(({ layoutBefore, nodesBefore, nodesAfter, changedNode }) => {
        if (nodesAfter.length < nodesBefore.length) return;
        const moved = replicaMoves(layoutBefore, planLayout(layoutBefore, nodesAfter));
        expect(moved.filter((move) => move.node !== changedNode)).to.deep.equal([]);
        expect(moved.length).to.be.at.most(
          Math.ceil((shardCount * Math.min(REPLICA_COUNT, nodesAfter.length)) / nodesAfter.length),
        );
      });
    });

    it("moves only the lost node's replicas when a node leaves", async () => {
      await forEachChange(({ layoutBefore, nodesBefore, nodesAfter }) => {
        if (nodesAfter.length > nodesBefore.length) return;
        const left = layoutBefore.flatMap(({ replicas }) => replicas.filter((id) => nodesAfter.includes(id)));
        const missing = shardCount * Math.min(REPLICA_COUNT, nodesAfter.length) - left.length;
        expect(replicaMoves(layoutBefore, planLayout(layoutBefore, nodesAfter))).to.have.length(missing);
      });
    });

    it('changes only as many leaders as a joining node should get, or as a departing node had', () => {
      const names = [...NINE_NODES.slice(1), ...NINE_NODES];
      for (const { layoutBefore, nodesBefore, nodesAfter, changedNode } of membershipChanges(
        shardCount,
        ['n1'],
        names,
      )) {
        const joins = nodesAfter.length > nodesBefore.length;
        const most = joins
          ? Math.ceil(shardCount / nodesAfter.length)
          : layoutBefore.filter(({ leader }) => leader === changedNode).length;
        expect(
          countLeaderChanges(layoutBefore, planLayout(layoutBefore, nodesAfter)),
          `${nodesBefore} to ${nodesAfter}`,
        ).to.be.at.most(most);
      }
    });

    it('adds no replicas when planning from the bootstrap layout, in which every member hosts every shard', () => {
      for (let count = 1; count <= NINE_NODES.length; count++) {
        const nodes = NINE_NODES.slice(0, count);
        const start = bootstrapLayout(shardCount, nodes);
        const planned = planLayout(start, nodes);
        expect(replicaMoves(start, planned)).to.deep.equal([]);
        const { held } = nodeLoads(planned, nodes);
        expect(Math.max(...held) - Math.min(...held)).to.be.at.most(1);
      }
    });

    it('returns the same plan from any partially applied state of that plan', async () => {
      // Each shard is unchanged, has its new replicas added, or also has its old replicas removed.
      const progress = fc.array(fc.constantFrom('before', 'added', 'done'), {
        minLength: shardCount,
        maxLength: shardCount,
      });
      await fc.assert(
        fc.property(anyLayout(shardCount), anyNodes, progress, (state, nodes, steps) => {
          const planned = planLayout(state, nodes);
          const between: ShardLayout = state.map((before, shard) => {
            const after = planned[shard] ?? before;
            if (steps[shard] === 'before') return before;
            if (steps[shard] === 'done') return after;
            return { replicas: [...before.replicas, ...after.replicas], leader: before.leader };
          });
          expect(planLayout(between, nodes)).to.deep.equal(planned);
        }),
        PROPERTY_OPTIONS,
      );
    });

    it("moves no more replicas if it replans after each shard's move than if it plans once, even as members change", async () => {
      const order = fc.iterator(fc.nat(), { minLength: Number.POSITIVE_INFINITY });
      await fc.assert(
        fc.property(
          anyLayout(shardCount),
          fc.array(anyNodes, { minLength: 1, maxLength: 3 }),
          order,
          (start, memberships, picks) => {
            let state = start;
            for (const [phase, nodes] of memberships.entries()) {
              const directMoves = replicaMoves(state, planLayout(state, nodes)).length;
              let moved = 0;
              // Only the plan for the last membership is applied completely. Earlier plans stop after five shards.
              for (let left = phase === memberships.length - 1 ? shardCount + 1 : 5; left > 0; left--) {
                const planned = planLayout(state, nodes);
                const todo = planned.flatMap((placement, shard) =>
                  JSON.stringify(placement) === JSON.stringify(state[shard]) ? [] : [shard],
                );
                const next = todo[(picks.next().value ?? 0) % todo.length];
                if (next === undefined) break;
                const after = state.map((placement, shard) =>
                  shard === next ? (planned[shard] ?? placement) : placement,
                );
                moved += replicaMoves(state, after).length;
                state = after;
              }
              expect(moved + replicaMoves(state, planLayout(state, nodes)).length).to.equal(directMoves);
            }
            expect(planLayout(state, memberships.at(-1) ?? [])).to.deep.equal(state);
          },
        ),
        { numRuns: 5 },
      );
    });

    it('keeps the replicas of a node that is down, and adds none to it if there are enough other nodes', async () => {
      await fc.assert(
        fc.property(anyLayout(shardCount), anyNodes, fc.subarray(NINE_NODES), (state, nodes, down) => {
          const planned = planPlacements(state, nodes, REPLICA_COUNT, down);
          const isAvailable = (node: string) => nodes.includes(node) && !down.includes(node);
          planned.forEach(({ replicas }, shard) => {
            const held = state[shard]?.replicas ?? [];
            const otherNodes = nodes.filter((node) => isAvailable(node) || held.includes(node));
            const waiting = replicas.filter((node) => !otherNodes.includes(node));
            expect(waiting).to.have.length(Math.max(0, Math.min(REPLICA_COUNT, nodes.length) - otherNodes.length));
          });
          // A fully applied plan does not change when nodes go down or recover.
          const settled = planLayout(state, nodes);
          expect(planPlacements(settled, nodes, REPLICA_COUNT, down)).to.deep.equal(settled);
        }),
        PROPERTY_OPTIONS,
      );
    });

    it('does not depend on the order of the node list', async () => {
      await fc.assert(
        fc.property(anyLayout(shardCount), anyNodes, (state, nodes) => {
          expect(planLayout(state, nodes)).to.deep.equal(planLayout(state, nodes.toSorted()));
        }),
        PROPERTY_OPTIONS,
      );
    });
  });

describe('placement plan for 4 shards', () => {
  it('leaves no node without a replica while another has two', () => {
    for (const { layoutBefore, nodesAfter } of membershipChanges(4, ['n1'], NINE_NODES.slice(1))) {
      const { held } = nodeLoads(planLayout(layoutBefore, nodesAfter), nodesAfter);
      expect(held).to.not.include(0);
    }
  });

  it('moves a replica off a node that has more than 1.25 times the mean number of replicas', () => {
    // With 4, 2, 2, 2 and 2 replicas, a difference of two alone causes no move, but the maximum per node is ceil(1.25 *
    // 12 / 5) = 3.
    const state = ['abc', 'abd', 'ace', 'ade'].map((ids) => ({ replicas: [...ids], leader: null }));
    const nodes = ['a', 'b', 'c', 'd', 'e'];
    expect(nodeLoads(state, nodes).held).to.deep.equal([4, 2, 2, 2, 2]);
    expect(replicaMoves(state, planLayout(state, nodes))).to.have.length(1);
  });
});
