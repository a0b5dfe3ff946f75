/**
 * Tests locks with real client processes while the leader is killed and a client is paused for longer than its lease.
 */

import { expect } from 'chai';
import { runLockSoak, SESSION_TTL_MS } from '../../soak/locks/locks.js';
import { runStuckHolders } from '../../soak/locks/stuck-holders.js';
import { until } from '../../support/until.js';

/** Replaces the deadlines of the soak tests, which the nightly workflow checks. */
const WAIT_TIMEOUT_MS = 30_000;

describe('locks on real processes', function () {
  this.timeout(240_000);

  it('keeps mutual exclusion and increasing tokens, and leaks no lock, while the leader is killed and clients are paused', async () => {
    const run = await runLockSoak(
      1,
      async (nemesis, cluster, { counters }) => {
        const countFencedWrites = () =>
          [...counters].reduce((sum, [name, { writes }]) => sum + (name.endsWith('fenced') ? writes : 0), 0);
        await until('the clients write under their locks', () => countFencedWrites() > 0);
        const leader = await cluster.leader('c');
        await Promise.all([
          nemesis.inject({ kind: 'pause clients', place: 0 }, 1.5 * SESSION_TTL_MS),
          nemesis.inject({ kind: 'kill', nodes: [leader] }, SESSION_TTL_MS / 2),
        ]);
        await nemesis.inject({ kind: 'kill clients', place: 1 }, SESSION_TTL_MS / 2);
        const target = countFencedWrites() + 10;
        await until('the clients write again after the faults', () => countFencedWrites() > target);
      },
      WAIT_TIMEOUT_MS,
    );
    expect(run.violations).to.deep.equal([]);
    expect(run.fencedCounters.lostUpdates).to.equal(0);
    expect(run.acquires.get(''), 'too few locks were granted').to.be.above(10);
    expect(run.fencedCounters.writes, 'too few fenced writes succeeded').to.be.above(0);
  });

  it('revokes locks that exceed their hold limit, grants them to waiters, and notifies the holders', async () => {
    const { grantDelayLowerBounds_ms, abortedHolders, lossEvents } = await runStuckHolders(100, 300, WAIT_TIMEOUT_MS);
    expect(grantDelayLowerBounds_ms).to.have.length(100);
    expect({ aborted: abortedHolders, lossEvents }).to.deep.equal({ aborted: 100, lossEvents: 100 });
  });
});
