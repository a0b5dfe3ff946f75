/** Tests that the consistent-hash ring is deterministic, balanced, and stable when nodes join or leave. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { createHashRing, nodesAfter, ringPositionOf } from '../../../../../node/replication/shards/hash-ring.js';
import { anyNodes, NINE_NODES } from '../../../../support/node/placement-helpers.js';

const SAMPLE_KEYS = Array.from({ length: 2000 }, (_, i) => `key ${i}`);

describe('hash ring', () => {
  it('lists every node once for any key, regardless of the order in which the nodes were added', async () => {
    await fc.assert(
      fc.property(anyNodes, fc.string(), (nodes, key) => {
        const order = nodesAfter(createHashRing(nodes), key);
        expect(order.toSorted()).to.deep.equal(nodes.toSorted());
        expect(nodesAfter(createHashRing([...nodes, ...nodes].toSorted()), key)).to.deep.equal(order);
      }),
    );
  });

  it("starts with the node at the key's position, and breaks ties by node name", () => {
    const ring = createHashRing(NINE_NODES);
    for (const node of NINE_NODES) expect(nodesAfter(ring, `${node}#0`)[0]).to.equal(node);
    for (const nodes of [
      ['austin8', 'saturn36'],
      ['saturn36', 'austin8'],
    ]) {
      expect(ringPositionOf('saturn36#240')).to.equal(ringPositionOf('austin8#84'));
      expect(nodesAfter(createHashRing(nodes), 'saturn36#240')).to.deep.equal(['austin8', 'saturn36']);
    }
  });

  it('preserves the order of the remaining nodes when a node is removed', async () => {
    await fc.assert(
      fc.property(anyNodes, fc.constantFrom(...NINE_NODES), fc.string(), (nodes, removed, key) => {
        const remaining = nodes.filter((node) => node !== removed);
        expect(nodesAfter(createHashRing(remaining), key)).to.deep.equal(
          nodesAfter(createHashRing(nodes), key).filter((node) => node !== removed),
        );
      }),
    );
  });

  it('assigns each of nine nodes an equal share of the keys, within 25 %', () => {
    const ring = createHashRing(NINE_NODES);
    const first = SAMPLE_KEYS.map((key) => nodesAfter(ring, key)[0]);
    for (const node of NINE_NODES)
      expect(first.filter((other) => other === node).length).to.be.within(
        (0.75 * SAMPLE_KEYS.length) / 9,
        (1.25 * SAMPLE_KEYS.length) / 9,
      );
  });

  it('produces a fixed order, so that leaders of different versions compute the same placement', () => {
    const ring = createHashRing(['n1', 'n2', 'n3', 'n4', 'n5']);
    expect(['s0', 's1', 's7', 's31'].map((key) => nodesAfter(ring, key).join(' '))).to.deep.equal([
      'n2 n5 n1 n4 n3',
      'n5 n4 n2 n1 n3',
      'n1 n4 n5 n3 n2',
      'n4 n3 n1 n2 n5',
    ]);
  });

  it('returns no nodes if the ring is empty', () => {
    expect(nodesAfter(createHashRing([]), 'key')).to.deep.equal([]);
  });
});
