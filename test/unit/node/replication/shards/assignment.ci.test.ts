/**
 * Tests that `assignReplicas` finds the cheapest assignment of shard replicas to nodes, by comparing it with a
 * brute-force search.
 */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { assignReplicas, type CandidateNode } from '../../../../../node/replication/shards/assignment.js';

const NODE_IDS = ['a', 'b', 'c', 'd'];

/** Returns every combination of `count` elements of `items`. */
function combinations<T>(items: readonly T[], count: number): T[][] {
  if (count === 0) return [[]];
  return items.flatMap((item, i) => combinations(items.slice(i + 1), count - 1).map((rest) => [item, ...rest]));
}

/**
 * Returns the total cost of an assignment. A node's nth replica adds the nth element of `loadCosts`, or Infinity if
 * there is none.
 */
function assignmentCost(assignment: readonly (readonly CandidateNode[])[], loadCosts: readonly number[]): number {
  const loads = new Map<string, number>();
  let sum = 0;
  for (const { node, cost } of assignment.flat()) {
    const load = loads.get(node) ?? 0;
    sum += cost + (loadCosts[load] ?? Number.POSITIVE_INFINITY);
    loads.set(node, load + 1);
  }
  return sum;
}

describe('assignment of shard replicas to nodes', () => {
  const anyNodeOptions = fc.uniqueArray(
    fc.record({ node: fc.constantFrom(...NODE_IDS), cost: fc.integer({ min: -9, max: 9 }) }),
    {
      selector: ({ node }) => node,
      minLength: 2,
    },
  );
  const anyAssignmentCase = fc.record({
    shards: fc.array(anyNodeOptions, { minLength: 1, maxLength: 4 }),
    copies: fc.constantFrom(1, 2),
    burdens: fc.array(fc.integer({ min: -9, max: 9 }), { minLength: 1, maxLength: 4 }),
  });

  it('finds the cheapest assignment, and throws if none exists', async () => {
    await fc.assert(
      fc.property(anyAssignmentCase, ({ shards, copies, burdens: unsortedCosts }) => {
        const loadCosts = unsortedCosts.toSorted((a, b) => a - b);
        let assignments: CandidateNode[][][] = [[]];
        for (const shard of shards)
          assignments = assignments.flatMap((assignment) =>
            combinations(shard, copies).map((chosen) => [...assignment, chosen]),
          );
        const minCost = Math.min(...assignments.map((assignment) => assignmentCost(assignment, loadCosts)));
        const runAssign = () => assignReplicas(shards, copies, (load) => loadCosts[load] ?? Number.POSITIVE_INFINITY);
        if (minCost === Number.POSITIVE_INFINITY) {
          expect(runAssign).to.throw('no node can take another replica');
          return;
        }
        const result = runAssign().map(
          (chosen, shard) => shards[shard]?.filter(({ node }) => chosen.includes(node)) ?? [],
        );
        expect(result.map(({ length }) => length)).to.deep.equal(shards.map(() => copies));
        expect(assignmentCost(result, loadCosts)).to.equal(minCost);
      }),
      { numRuns: 500 },
    );
  });
});
