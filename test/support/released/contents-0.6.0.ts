/** The expected contents of the data directories and the backup of release 0.6.0. */
import * as bullmq from 'bullmq';
import { expect } from 'chai';
import { createBullMQBackend } from '../../../protocol/client/adapters/bullmq.js';
import type { Client } from '../../../protocol/client/cluster.js';
import { Leases } from '../../../tui/gateway/leases.js';
import type { Route } from '../../../tui/gateway/route.js';
import { WORKER_ROUTES } from '../../../tui/gateway/routes/worker-routes.js';
import { HOUR_MS, ScenarioApp } from '../client/bullmq/scenario.js';
import { expectRejection } from '../processes/local-cluster.js';
import type { ReleasedCluster } from './clusters.js';

/** Returns the lease of the lock `deploy` and the receipt of a job of `video`, as a gateway of 0.6.0 issued them. */
async function readHandles({ cluster }: ReleasedCluster) {
  return (await cluster.cache().get('handles')) as { lease: string; receipt: string };
}

async function renewLease(released: ReleasedCluster) {
  const { lease } = await readHandles(released);
  return new Leases(released.cluster as Client).renew('deploy', lease, {});
}

/** Runs a route without a gateway, which would connect to the archived addresses instead of the remapped ones. */
async function sendReceipt(released: ReleasedCluster, routeId: 'extendJob' | 'ackJob'): Promise<unknown> {
  const { receipt } = await readHandles(released);
  const call: unknown = { cluster: released.cluster, name: 'video', body: { receipt }, options: {} };
  return WORKER_ROUTES.find(({ id }) => id === routeId)?.run(call as Parameters<Route['run']>[0]);
}

/** Registers the tests of release 0.6.0's data directories. Downtime counts towards no lease or visibility timeout. */
export function testArchiveOfRelease060(released: ReleasedCluster): void {
  testCommonContents(released);

  it('keeps a lock for its HTTP lease, and renews the lease', async () => {
    await expectRejection(released.cluster.lock('deploy').acquire({ wait_ms: 0 }), 'WOULD_BLOCK');
    expect(await renewLease(released)).to.include({ ttl_ms: HOUR_MS });
  });

  it("extends and acknowledges an in-flight job with an HTTP worker's receipt", async () => {
    expect(await sendReceipt(released, 'extendJob')).to.deep.equal({ visibility_ms: HOUR_MS });
    expect(await sendReceipt(released, 'ackJob')).to.deep.equal({ late: false });
  });
}

/** Registers the tests of a cluster that was restored from the data of release 0.6.0. */
export function testBackupOfRelease060(released: ReleasedCluster): void {
  testCommonContents(released);

  it('ends an HTTP lease', async () => {
    expect(await renewLease(released).catch((error: unknown) => error)).to.include({ code: 'LOCK_LOST' });
  });
}

function testCommonContents(released: ReleasedCluster): void {
  it('preserves keys and a file', async () => {
    for (const n of [0, 3000, 5999]) expect(await released.cluster.cache().get(`k{t}:${n}`)).to.equal(n);
    expect(await released.cluster.files.stat('notes/a.txt')).to.include({ size: 6 });
  });

  it('preserves the job of an HTTP worker', async () => {
    expect(await released.cluster.queue('video').get(1)).to.include({ body: 'encode' });
  });

  describe('through BullMQ', () => testBullMQContents(released));
}

function testBullMQContents(released: ReleasedCluster): void {
  let app: ScenarioApp;

  before(() => {
    app = new ScenarioApp({ library: bullmq, factory: createBullMQBackend(released.cluster), connection: {} });
  });
  after(() => app.close());

  it('preserves the ids of imported jobs', async () => {
    const jobs = await app.openQueue('mail').getWaiting();
    expect(jobs.map(({ id }) => id)).to.deep.equal(['301', '302', '303']);
  });

  it('lists a page of imported completed jobs, newest first', async () => {
    const jobs = await app.openQueue('mail').getCompleted(150, 151);
    expect(jobs.map(({ returnvalue }) => returnvalue)).to.deep.equal(['sent 150', 'sent 149']);
  });

  it('gives a new job an id above those that the import has reserved', async () => {
    const { id } = await app.openQueue('mail').add('new', {});
    expect(Number(id)).to.be.above(10_000_000);
  });
}
