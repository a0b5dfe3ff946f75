/** What is shared out costs the least, whatever it costs: held against all ways that there are. */
import { expect } from 'chai';
import fc from 'fast-check';
import { assignReplicas, type NodeOption } from '../../node/shards/assignment.js';

const nodes = ['a', 'b', 'c', 'd'];

/** All ways to choose so many of `items`. */
function choices<T>(items: readonly T[], count: number): T[][] {
  if (count === 0) return [[]];
  return items.flatMap((item, i) => choices(items.slice(i + 1), count - 1).map((rest) => [item, ...rest]));
}

/** What a way costs, with burdens that grow by what `burdens` says; Infinity when a node has more than there are burdens. */
function costOf(way: readonly (readonly NodeOption[])[], burdens: readonly number[]): number {
  const loads = new Map<string, number>();
  let sum = 0;
  for (const { node, cost } of way.flat()) {
    const load = loads.get(node) ?? 0;
    sum += cost + (burdens[load] ?? Number.POSITIVE_INFINITY);
    loads.set(node, load + 1);
  }
  return sum;
}

describe('assignment of shard replicas to nodes', () => {
  const options = fc.uniqueArray(
    fc.record({ node: fc.constantFrom(...nodes), cost: fc.integer({ min: -9, max: 9 }) }),
    {
      selector: ({ node }) => node,
      minLength: 2,
    },
  );
  const cases = fc.record({
    shards: fc.array(options, { minLength: 1, maxLength: 4 }),
    copies: fc.constantFrom(1, 2),
    burdens: fc.array(fc.integer({ min: -9, max: 9 }), { minLength: 1, maxLength: 4 }),
  });

  it('finds the cheapest assignment, and throws if none exists', () => {
    fc.assert(
      fc.property(cases, ({ shards, copies, burdens: drawn }) => {
        const burdens = drawn.toSorted((a, b) => a - b);
        let ways: NodeOption[][][] = [[]];
        for (const shard of shards)
          ways = ways.flatMap((way) => choices(shard, copies).map((chosen) => [...way, chosen]));
        const least = Math.min(...ways.map((way) => costOf(way, burdens)));
        const find = () => assignReplicas(shards, copies, (load) => burdens[load] ?? Number.POSITIVE_INFINITY);
        if (least === Number.POSITIVE_INFINITY) {
          expect(find).to.throw('no node can take another replica');
          return;
        }
        const found = find().map((chosen, shard) => shards[shard]?.filter(({ node }) => chosen.includes(node)) ?? []);
        expect(found.map(({ length }) => length)).to.deep.equal(shards.map(() => copies));
        expect(costOf(found, burdens)).to.equal(least);
      }),
      { numRuns: 500 },
    );
  });
});
