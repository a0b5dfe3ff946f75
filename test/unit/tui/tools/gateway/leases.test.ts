/** Tests the limit on the gateway's leases. */
import { expect } from 'chai';
import { LOCK_MODES } from '../../../../../protocol/schema/services/locks.js';
import { Leases } from '../../../../../tui/tools/gateway/leases.js';
import { GATEWAY_LIMITS } from '../../../../../tui/tools/gateway/limits.js';
import { stub } from '../../../../support/stub.js';

describe('the leases of one secret', () => {
  it('count requests in flight towards their limit, and accept a request after a release', async () => {
    const leases = new Leases(stub({ request: async () => [] as never }));
    const acquire = () =>
      leases.acquire({ name: 'a', mode: LOCK_MODES.s, ttl_ms: 3_600_000, wait_ms: 0, note: '' }, {});
    const granted = Array.from({ length: GATEWAY_LIMITS.leases_max }, acquire);
    expect(await acquire().catch(({ status }) => status)).to.equal(429);
    for (const { lease } of await Promise.all(granted)) await leases.release('a', lease, {});
    expect(await acquire()).to.have.property('lease');
  });
});
