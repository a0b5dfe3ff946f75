import { expect } from 'chai';
import { ChunkReplicator } from '../../../../node/files/chunk-replicator.js';
import type { PeerChunks, PeerResponseCallback } from '../../../../node/files/peer-chunks.js';
import { stub } from '../../../support/stub.js';

describe("the check that a file's chunks exist", () => {
  it('ends once, as soon as the nodes that have responded have all chunks', () => {
    const respondAs = new Map<string, PeerResponseCallback>();
    const request: PeerChunks['request'] = (node, _, done) => void respondAs.set(node, done);
    const replicator = new ChunkReplicator(stub({ self: 'n1' }), stub({}), stub({ request }), stub({}), stub({}));
    const results: boolean[] = [];
    replicator.checkAllExist(['a', 'b'], ['n2', 'n3', 'n4'], (allExist) => results.push(allExist));
    respondAs.get('n2')?.(null, [0, [true, false]]);
    expect(results).to.deep.equal([]);
    respondAs.get('n3')?.(null, [0, [false, true]]);
    expect(results).to.deep.equal([true]);
    respondAs.get('n4')?.(null, [0, [true, true]]);
    expect(results).to.deep.equal([true]);
  });
});
