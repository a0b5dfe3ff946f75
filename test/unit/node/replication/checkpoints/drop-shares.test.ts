import { expect } from 'chai';
import { divideDrops } from '../../../../../node/replication/checkpoints/drop-shares.js';

const shard = (largestSizes: number[], pendingBytes = 0, bytes = largestSizes.reduce((a, b) => a + b, 0)) => ({
  bytes,
  largestSizes,
  pendingBytes,
});

describe('dividing the history to drop among shards', () => {
  it('spares a shard whose queues are small, even if it stores more in total', () => {
    expect(divideDrops([shard([10, 10], 0, 5000), shard([1000, 10])], 500)).to.eql([0, 500]);
  });

  it('cuts the largest queues to a common size', () => {
    expect(divideDrops([shard([600]), shard([1000]), shard([10])], 600)).to.eql([100, 500, 0]);
  });

  it('asks for nothing more while dropped history only waits for a checkpoint', () => {
    expect(divideDrops([shard([10]), shard([20], 980)], 980)).to.eql([0, 980]);
  });

  it('takes everything if the history is too small, also from a shard whose queues are not counted yet', () => {
    expect(divideDrops([shard([10], 0, 30), shard([], 0, 20), shard([])], 100)).to.eql([30, 20, 0]);
  });
});
