/** Tests `FollowerProgress`, a Raft leader's replication state for one follower. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { FollowerProgress } from '../../../../node/raft/progress.js';

const probingProgress = (next = 1) => new FollowerProgress(next, 0, true);
const replicatingProgress = (match: number) => {
  const progress = probingProgress(match + 1);
  progress.onAcknowledged(match, 0);
  return progress;
};

describe('Raft replication progress of a follower', () => {
  it('allows one append at a time while probing for the match index', () => {
    const progress = probingProgress(5);
    expect(progress.canSend(8, 1000)).to.equal(true);
    progress.onSent(7, 10, 0);
    expect(progress.canSend(8, 1000)).to.equal(false);
    expect(progress.next, 'the entries may have to be resent').to.equal(5);
  });

  it('pipelines appends once the logs match, up to a count and byte limit', () => {
    const progress = replicatingProgress(4);
    for (let i = 0; i < 3; i++) {
      expect(progress.canSend(3, 1000)).to.equal(true);
      progress.onSent(5 + i, 10, 0);
    }
    expect(progress.canSend(3, 1000), 'number').to.equal(false);
    expect(progress.canSend(4, 30), 'bytes').to.equal(false);
    expect(progress.canSend(4, 31)).to.equal(true);
    progress.onAcknowledged(6, 0);
    expect(progress.appendsInFlight).to.equal(1);
    expect(progress.canSend(2, 11)).to.equal(true);
  });

  it('sends nothing while the follower is disconnected or its entries are being loaded from disk', () => {
    const progress = replicatingProgress(4);
    progress.isConnected = false;
    expect(progress.canSend(8, 1000)).to.equal(false);
    progress.isConnected = true;
    progress.isLoading = true;
    expect(progress.canSend(8, 1000)).to.equal(false);
  });

  it('ignores stale and duplicate acknowledgements', () => {
    const progress = replicatingProgress(4);
    progress.onSent(6, 10, 0);
    expect(progress.onAcknowledged(6, 0)).to.equal(true);
    expect(progress.onAcknowledged(5, 0)).to.equal(false);
    expect(progress.onAcknowledged(6, 0)).to.equal(false);
    expect(progress.match).to.equal(6);
  });

  it('never probes below the match index', () => {
    const progress = replicatingProgress(4);
    progress.onSent(9, 10, 0);
    progress.becomeProbe(2);
    expect(progress.next).to.equal(5);
    expect(progress.state).to.equal('probe');
    expect(progress.appendsInFlight, 'appends in flight are forgotten').to.equal(0);
  });

  it('distinguishes a stale rejection from a rejection of the current append', () => {
    const probe = probingProgress(9);
    expect(probe.isStaleRejection(8)).to.equal(false);
    expect(probe.isStaleRejection(7)).to.equal(true);
    const replicate = replicatingProgress(4);
    replicate.onSent(9, 10, 0);
    expect(replicate.isStaleRejection(4)).to.equal(true);
    expect(replicate.isStaleRejection(9)).to.equal(false);
    replicate.becomeProbe(5);
    expect(replicate.isStaleRejection(4), 'a matched index cannot be rejected').to.equal(true);
  });

  it('never resends acknowledged entries or lowers the match index, in any order of events', async () => {
    const event = fc.oneof(
      fc.record({ do: fc.constant('send' as const), count: fc.nat(4) }),
      fc.record({ do: fc.constant('ack' as const), match: fc.nat(20) }),
      fc.record({ do: fc.constant('probe' as const), next: fc.nat(20) }),
    );
    await fc.assert(
      fc.property(fc.array(event), (events) => {
        const progress = probingProgress(3);
        let highestAcked = 0;
        for (const step of events) {
          if (step.do === 'send' && progress.canSend(3, 1000)) progress.onSent(progress.next + step.count, 10, 0);
          else if (step.do === 'ack') progress.onAcknowledged(step.match, 0);
          else if (step.do === 'probe') progress.becomeProbe(step.next);
          if (step.do === 'ack') highestAcked = Math.max(highestAcked, step.match);
          expect(progress.match).to.equal(highestAcked);
          expect(progress.next).to.be.greaterThan(progress.match);
          expect(progress.appendsInFlight).to.be.at.most(3);
        }
      }),
    );
  });
});
