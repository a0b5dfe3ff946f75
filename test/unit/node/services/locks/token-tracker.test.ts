/** Tests that the list of held fencing tokens forgets released locks. */
import { expect } from 'chai';
import type { LockRecord } from '../../../../../node/services/locks/model.js';
import { TokenTracker } from '../../../../../node/services/locks/token-tracker.js';
import { stub } from '../../../../support/stub.js';

describe('TokenTracker', () => {
  it('keeps a bounded number of released locks if holds always overlap', () => {
    const tracker = new TokenTracker();
    let heldToken = 0;
    let examinedCount = 0;
    for (let token = 1; token <= 10_000; token++) {
      const lock = stub<LockRecord>({ name: `order:${token}`, token });
      const readHolds = () => {
        examinedCount++;
        return token >= heldToken ? [{}] : [];
      };
      tracker.add(Object.defineProperty(lock, 'holds', { get: readHolds }), 2);
      heldToken = token;
      expect(tracker.lowestHeldToken()).to.equal(token);
    }
    examinedCount = 0;
    expect([...tracker.heldTokensFrom(0)]).to.deep.equal([{ lock: 'order:10000', token: 10_000 }]);
    expect(examinedCount).to.be.below(2000);
  });
});
