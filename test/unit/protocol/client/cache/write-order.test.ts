/** Tests that a write waits for the previous write of its key while that one changes its path. */
import { expect } from 'chai';
import { WriteOrder } from '../../../../../protocol/client/cache/write-order.js';
import type { Link } from '../../../../../protocol/client/links/link.js';
import type { TimerHeap } from '../../../../../protocol/platform/timer-heap.js';
import { stub } from '../../../../support/stub.js';

describe('WriteOrder', () => {
  it('keeps a write that was never flushed from a substitute while the previous write waits for a relay', () => {
    const order = new WriteOrder(stub<TimerHeap>({ now: () => 0 }), () => true);
    const home = stub<Link>({ isUp: true, isRerouting: false });
    let target = home;
    const writes = [1, 2].map(() => order.wrap('count', { chooseLink: () => target, onRejected: () => {} }));
    for (const write of writes) {
      write.onStart?.(10);
      expect(write.chooseLink(new Set(), () => {})).to.equal(home);
    }
    Object.assign(home, { isUp: false, isRerouting: true });
    target = stub<Link>({ isUp: true });
    for (let attempt = 0; attempt < 2; attempt++)
      expect(writes[1]?.chooseLink(new Set([home]), () => {}) === undefined).to.equal(true);
  });
});
