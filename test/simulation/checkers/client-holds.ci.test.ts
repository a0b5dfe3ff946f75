/** Tests the simulator's record of which locks each client assumes it holds: exactly those that it can rely on. */
import { expect } from 'chai';
import type { Cluster } from '../../../protocol/client/types.js';
import type { SimulatedCluster } from '../cluster/cluster.js';
import { STEP_TIMEOUT_MS, startCluster } from '../scenarios/scenario-helpers.js';
import { LockCalls, type LockOwner, type LockRequestSettings } from '../workloads/lock-calls.js';

const LOCK_NAME = 'lock';
const LONG_WAIT_SETTINGS: LockRequestSettings = { timeout_ms: STEP_TIMEOUT_MS, wait_ms: STEP_TIMEOUT_MS };
/**
 * Used as both the maximum hold time and the revocation delay. Long enough for the lock owner to send a command first.
 */
const LOCK_LOSS_DELAY_MS = 300;

describe('tracking of the locks that a simulated client assumes it holds', () => {
  let cluster: SimulatedCluster;
  let calls: LockCalls;
  let client: Cluster;
  let other: Cluster;
  let owner: LockOwner;

  beforeEach(async () => {
    cluster = await startCluster();
    calls = new LockCalls(cluster);
    client = await cluster.result(cluster.client('a'));
    other = await cluster.result(cluster.client('b'));
    owner = calls.createOwner(client, client.lockContext());
  });

  const acquire = (overrides: Partial<LockRequestSettings> = {}) =>
    calls.acquire(owner, [[LOCK_NAME, 'x']], { ...LONG_WAIT_SETTINGS, ...overrides });
  const acquireByOther = () =>
    cluster.result(calls.acquire(calls.createOwner(other, null), [[LOCK_NAME, 'x']], LONG_WAIT_SETTINGS));
  const revoke = (after_ms: number) => cluster.result(calls.revoke(other, LOCK_NAME, after_ms, STEP_TIMEOUT_MS));

  /** Blocks all traffic to client `a`. The messages that the client sends still arrive. */
  const blockInbound = () => {
    for (const id of cluster.ids) cluster.network.block(id, 'a');
  };

  /** Unblocks traffic to client `a`, which immediately delivers all pending messages. */
  const unblockInbound = () => {
    for (const id of cluster.ids) cluster.network.unblock(id, 'a');
  };

  it('reports an exclusion violation if two clients assume that they hold the same exclusive lock', async () => {
    await cluster.result(acquire());
    blockInbound();
    // This revocation bypasses the checker, so it looks as if the cluster had lost the hold.
    await cluster.result(other.command('lock.revoke', [LOCK_NAME, 0]));
    let violation = '';
    await acquireByOther().catch((error: Error) => {
      violation = error.message;
    });
    expect(violation).to.match(/^Exclusion: lock is held by b\.\d+ .* and by a\.\d+ /);
  });

  it('allows another client to acquire a revoked lock, even if the owner re-entered it after the revocation', async () => {
    await cluster.result(acquire());
    await revoke(LOCK_LOSS_DELAY_MS);
    await cluster.advance(1);
    expect(await cluster.result(acquire())).to.equal('ok');
    const tokens = owner.holds.map(({ handle }) => 'token' in handle && handle.token);
    expect(tokens, 'both acquisitions belong to one hold')
      .to.have.length(2)
      .and.satisfy(([first, second]: number[]) => first === second);
    blockInbound();
    expect(await acquireByOther()).to.equal('ok');
    const released = calls.releaseAll(owner, () => 0);
    unblockInbound();
    await cluster.result(released);
  });

  it("reports no violation if another client acquires an expired lock while its former owner's re-entrant grant is delayed", async () => {
    await cluster.result(acquire({ hold_ms: LOCK_LOSS_DELAY_MS }));
    blockInbound();
    const reacquired = acquire();
    expect(await acquireByOther()).to.equal('ok');
    // The expiry was sent to both clients at the same time, and may not have reached client `a` yet.
    await cluster.advance(1);
    unblockInbound();
    expect(await cluster.result(reacquired)).to.equal('LOCK_LOST');
    expect(owner.holds.map(({ handle }) => handle.state)).to.deep.equal(['lost']);
    await cluster.result(calls.releaseAll(owner, () => 0));
  });

  it("reports no violation if another client acquires a revoked lock while its former owner's re-entrant grant is delayed", async () => {
    await cluster.result(acquire());
    blockInbound();
    const reacquired = acquire();
    await cluster.advance(LOCK_LOSS_DELAY_MS);
    await revoke(0);
    expect(await acquireByOther()).to.equal('ok');
    unblockInbound();
    expect(await cluster.result(reacquired)).to.equal('ok');
    await cluster.advance(LOCK_LOSS_DELAY_MS);
    expect(owner.holds.map(({ handle }) => handle.state)).to.deep.equal(['lost', 'lost']);
    await cluster.result(calls.releaseAll(owner, () => 0));
  });
});
