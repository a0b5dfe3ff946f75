/** What clients in lock seeds believe to hold: no more than they can rely on, and no less. */
import { expect } from 'chai';
import type { Cluster } from '../../protocol/client/types.js';
import type { SimulatedCluster } from './cluster.js';
import { type How, LockCalls, type Owner } from './lock-calls.js';
import { running, SOON_MS } from './words.js';

const LOCK = 'lock';
const PATIENT: How = { timeout_ms: SOON_MS, wait_ms: SOON_MS };
/** Duration after which holds and sessions of these tests end by themselves, ms: long enough for the owner to send a command before. */
const SHORT_MS = 300;

describe('tracking of the locks that a simulated client assumes it holds', () => {
  let cluster: SimulatedCluster;
  let calls: LockCalls;
  let client: Cluster;
  let other: Cluster;
  let owner: Owner;

  beforeEach(async () => {
    cluster = await running();
    calls = new LockCalls(cluster);
    client = await cluster.result(cluster.client('a'));
    other = await cluster.result(cluster.client('b'));
    owner = calls.owner(client, client.lockContext());
  });

  const acquire = (how: Partial<How> = {}) => calls.acquire(owner, [[LOCK, 'x']], { ...PATIENT, ...how });
  const acquireByOther = () => cluster.result(calls.acquire(calls.owner(other, null), [[LOCK, 'x']], PATIENT));
  const revoke = (after_ms: number) => cluster.result(calls.revoke(other, LOCK, after_ms, SOON_MS));

  /** From now on the client receives nothing, but what it sends arrives. */
  const deafen = () => {
    for (const id of cluster.ids) cluster.network.block(id, 'a');
  };

  /** Delivers at once everything that has waited for the client. */
  const listen = () => {
    for (const id of cluster.ids) cluster.network.unblock(id, 'a');
  };

  it('reports an exclusion violation if two clients assume that they hold the same exclusive lock', async () => {
    await cluster.result(acquire());
    deafen();
    // The checks do not know who revoked the lock, so to them the cluster seems to have lost the hold.
    await cluster.result(other.command('lock.revoke', [LOCK, 0]));
    let broken = '';
    await acquireByOther().catch((error: Error) => {
      broken = error.message;
    });
    expect(broken).to.match(/^Exclusion: lock is held by b\.\d+ .* and by a\.\d+ /);
  });

  it('allows another client to acquire a revoked lock, even if the owner re-entered it after the revocation', async () => {
    await cluster.result(acquire());
    await revoke(SHORT_MS);
    await cluster.pass(1);
    expect(await cluster.result(acquire())).to.equal('ok');
    const tokens = owner.beliefs.map(({ held }) => 'token' in held && held.token);
    expect(tokens, 'both acquisitions belong to one hold')
      .to.have.length(2)
      .and.satisfy(([one, two]: number[]) => one === two);
    deafen();
    expect(await acquireByOther()).to.equal('ok');
    const released = calls.releaseAll(owner, () => 0);
    listen();
    await cluster.result(released);
  });

  it('allows another client to acquire an expired lock, even if a re-entrant grant reaches the owner with the expiry event', async () => {
    await cluster.result(acquire({ hold_ms: SHORT_MS }));
    deafen();
    const again = acquire();
    expect(await acquireByOther()).to.equal('ok');
    // The news of the end was sent to both clients at the same time, and may not have reached this one yet.
    await cluster.pass(1);
    listen();
    expect(await cluster.result(again)).to.equal('ok');
    expect(owner.beliefs.map(({ held }) => held.state)).to.deep.equal(['lost', 'lost']);
    await cluster.result(calls.releaseAll(owner, () => 0));
  });
});
