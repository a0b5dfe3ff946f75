/** Tests that the explanation of where a name is placed matches the actual placement decision. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { explainPlacement } from '../../../../../node/replication/shards/explain.js';
import { createHashRing, nodesAfter } from '../../../../../node/replication/shards/hash-ring.js';
import { anyNodes, bootstrapLayout, NINE_NODES, planLayout } from '../../../../support/node/placement-helpers.js';

describe('placement explanation', () => {
  it('traces a name through its hash, its shard and the hash ring to its nodes', () => {
    const nodes = NINE_NODES.slice(0, 5);
    const placements = planLayout(bootstrapLayout(32, nodes), nodes);
    expect(explainPlacement('images', placements, nodes)).to.deep.equal({
      hashedPart: 'images',
      hash: 0xe01fbe6a,
      group: 's10',
      replicaVerdicts: [
        { node: 'n1', load: 19, verdict: 'chosen' },
        { node: 'n3', load: 19, verdict: 'chosen' },
        { node: 'n4', load: 20, verdict: 'full' },
        { node: 'n2', load: 19, verdict: 'chosen' },
      ],
      leaderVerdicts: [{ node: 'n1', load: 6, verdict: 'chosen' }],
    });
  });

  it('gives every examined node the verdict `chosen` or `full` directly after bootstrap', async () => {
    await fc.assert(
      fc.property(anyNodes, fc.constantFrom(1, 32, 64), fc.string(), (nodes, shards, name) => {
        const placements = planLayout(bootstrapLayout(shards, nodes), nodes);
        const { group, replicaVerdicts, leaderVerdicts } = explainPlacement(name, placements, nodes);
        const { replicas: actualReplicas = [], leader: actualLeader } = placements[Number(group.slice(1))] ?? {};
        const chosen = (verdicts: typeof replicaVerdicts) => verdicts.filter(({ verdict }) => verdict === 'chosen');
        expect(
          chosen(replicaVerdicts)
            .map(({ node }) => node)
            .toSorted(),
        ).to.deep.equal(actualReplicas);
        expect(chosen(leaderVerdicts).map(({ node }) => node)).to.deep.equal([actualLeader]);
        expect(replicaVerdicts.map(({ node }) => node)).to.deep.equal(
          nodesAfter(createHashRing(nodes), group).slice(0, replicaVerdicts.length),
        );
        expect([...replicaVerdicts, ...leaderVerdicts].filter(({ verdict }) => verdict === 'room')).to.deep.equal([]);
      }),
    );
  });

  it('gives the verdict `room` to a node with free capacity that was skipped to avoid moving a replica', () => {
    const placements = [
      { replicas: ['gone', 'n1'], leader: null },
      { replicas: ['n1'], leader: 'n1' },
    ];
    const { replicaVerdicts, leaderVerdicts } = explainPlacement('images', placements, ['n1', 'n2']);
    expect(replicaVerdicts).to.deep.equal([
      { node: 'n2', load: 0, verdict: 'room' },
      { node: 'n1', load: 2, verdict: 'chosen' },
    ]);
    expect(leaderVerdicts).to.deep.equal([]);
  });
});
