/** Tests how the node that receives a chunk replicates it to other nodes. */
import { expect } from 'chai';
import { describe, it } from 'mocha';
import { ChunkHolders } from '../../../../node/files/chunk-holders.js';
import { ChunkReplicator } from '../../../../node/files/chunk-replicator.js';
import { stub } from '../../../support/stub.js';

describe('chunk replication', () => {
  it('fails with TOO_FEW_COPIES on a node that has just started and knows no members', () => {
    const host = {
      self: 'n1',
      members: () => [],
      quorumOf: () => ({ nodes: 0, zones: 1, isMetBy: () => true }),
      clusterTime: () => 0,
      onUploadRefused() {},
    };
    const errorCodes: (string | undefined)[] = [];
    new ChunkReplicator(host, stub(), stub(), stub(), stub()).write(
      'a',
      Buffer.alloc(1),
      (error) => errorCodes.push(error?.code),
      () => {},
    );
    expect(errorCodes).to.deep.equal(['TOO_FEW_COPIES']);
  });

  it("trusts a peer's report that it has a chunk for only a fraction of the garbage collection grace period", () => {
    const keep_ms = 3000;
    const holders = new ChunkHolders(keep_ms, () => 0);
    holders.add('a', 'n1', 0);
    const since = (now: number) => holders.confirmedAt('a', 'n1', holders.validFrom(now));
    expect([since(keep_ms * 0.1), since(keep_ms * 0.4)]).to.deep.equal([0, undefined]);
  });
});
