/** Tests that BullMQ's workers and listeners get their keys back after a permission was missing. */
// BullMQ's dependencies define globals, which must exist before the first test.
import 'bullmq';
import { expect } from 'chai';
import type { PackedPermission } from '../../../../protocol/schema/services/users.js';
import { loadBullMQ } from '../../workloads/features/bullmq-backend-loader.js';
import { ALL_PERMISSIONS, collectWarnings, DisruptedCluster } from '../sessions/long-running-fixture.js';

const OPTIONS = { connection: {} };
const REMAINING_PERMISSIONS: Record<string, PackedPermission[]> = {
  'all permissions': [],
  'the permission to write keys': [
    ['read', 'all', '*'],
    ['write', 'queue', '*'],
  ],
};

describe('a BullMQ worker and a QueueEvents', () => {
  collectWarnings();

  for (const [lost, remaining] of Object.entries(REMAINING_PERMISSIONS))
    for (const [when, before_ms, revoked_ms] of [
      ['at their start', 0, 5000],
      ['for a moment', 500, 100],
      ['for a long time', 10_000, 20_000],
    ] as const)
      it(`are listed and work after they have lacked ${lost} ${when}`, async () => {
        const cluster = await DisruptedCluster.open();
        const { Worker, QueueEvents } = loadBullMQ(cluster, await cluster.connectAsAnn());
        const queue = new (loadBullMQ(cluster, cluster.operator).Queue)('jobs', OPTIONS);
        const countListed = async () =>
          (await cluster.result(Promise.all([queue.getWorkers(), queue.getQueueEvents()]))).map(({ length }) => length);
        if (before_ms === 0) await cluster.grant(remaining);
        let completed = 0;
        const clients = [
          new Worker('jobs', async () => {}, OPTIONS).on('error', () => {}),
          new QueueEvents('jobs', OPTIONS).on('error', () => {}).on('completed', () => completed++),
        ];
        await cluster.advance(before_ms);
        await cluster.grant(remaining);
        await cluster.advance(revoked_ms);
        expect(await countListed()).to.deep.equal([0, 0]);
        await cluster.grant(ALL_PERMISSIONS);
        await cluster.advance(15_000);
        expect(await countListed()).to.deep.equal([1, 1]);
        await cluster.result(queue.add('job', {}));
        await cluster.until(() => completed === 1, 30_000);
        await cluster.result(Promise.all(clients.map((client) => client.close())));
        await cluster.advance(5000);
        expect(await countListed()).to.deep.equal([0, 0]);
      });
});
