/** Tests that a large entry batch leaves memory as soon as no reader is expected. */
import { expect } from 'chai';
import { LARGE_BATCH_BYTES_MIN } from '../../../../node/raft/raft-log.js';
import { ack, type RaftHarness, settledLeader } from '../../../support/raft/raft-harness.js';

describe('a large entry batch on the leader', () => {
  let core: RaftHarness;
  let large: number;
  const isInMemory = (index: number) => core.raft.log.batchAt(index)?.bytes !== null;
  const acknowledge = (...peers: string[]) => {
    for (const peer of peers) core.receive(peer, ack(core.raft.term, large + 1));
  };

  beforeEach(() => {
    core = settledLeader();
    large = core.propose('x'.repeat(LARGE_BATCH_BYTES_MIN)) as number;
    core.propose('small');
    core.completeAllWrites();
  });

  it('is evicted once it is applied and every follower has it, unlike a small batch', () => {
    acknowledge('n2', 'n3');
    core.apply();
    expect([isInMemory(large), isInMemory(large + 1)]).to.deep.equal([false, true]);
    expect(core.raft.log.cachedBytes).to.be.within(1, 1000);
  });

  it('stays in memory for a follower that lacks it', () => {
    acknowledge('n2');
    core.apply();
    expect(isInMemory(large)).to.equal(true);
  });

  it('stays in memory while applying is paused', () => {
    acknowledge('n2', 'n3');
    core.raft.evictUnapplied();
    expect(isInMemory(large)).to.equal(true);
  });
});
