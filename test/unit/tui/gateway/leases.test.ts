import { expect } from 'chai';
import type { Client } from '../../../../protocol/client/cluster.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { Leases } from '../../../../tui/gateway/leases.js';
import { stub } from '../../../support/stub.js';

describe('an acquire that a stopping gateway cancels before the cluster has responded', () => {
  function cancel({ isRetryable = true, isWaiting = false }) {
    const request = async (_name: string, _argument: unknown, _options: unknown, policy: { onPending(): void }) => {
      if (isWaiting) policy.onPending();
      throw new ConcordError('CANCELLED', 'cancelled', { definite: false });
    };
    const fields = { name: 'deploy', mode: 2, ttl_ms: 1000, wait_ms: 1000, note: '', key: 'run-7', isRetryable };
    return new Leases(stub<Client>({ request: request as Client['request'] }))
      .acquire(fields, { timeout_ms: 1000 })
      .catch((error) => error);
  }

  it("is indefinite, because a lease can remain for the caller's retry", async () => {
    expect(await cancel({})).to.include({ code: 'STOPPING', definite: false });
  });

  it('is a plain cancellation if it was waiting or has no idempotency key, because no lease remains', async () => {
    expect(await cancel({ isWaiting: true })).to.include({ code: 'CANCELLED' });
    expect(await cancel({ isRetryable: false })).to.include({ code: 'CANCELLED' });
  });
});
