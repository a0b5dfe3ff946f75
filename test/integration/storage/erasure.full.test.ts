/** Tests that real nodes erase a purged file by themselves, with a short grace period. */
import { randomBytes } from 'node:crypto';
import { expect } from 'chai';
import type { MetricRow } from '../../../protocol/schema/metrics.js';
import { COORDINATION_GROUP } from '../../../protocol/schema/routing.js';
import { TestCluster } from '../../support/processes/cluster.js';
import { findInData } from '../../support/processes/search-data.js';
import { until } from '../../support/until.js';

const GRACE_PERIOD_MS = 10_000;
const SHORT_GRACE = `${import.meta.resolve('../../support/processes/short-grace-period.js')}?keep_ms=${GRACE_PERIOD_MS}`;

describe('the purge of a path', () => {
  it('leaves no bytes in any data directory once no node reports a pending erasure, although a node was down', async () => {
    await using cluster = await TestCluster.make({ election_ms: null, runtimeFlags: () => ['--import', SHORT_GRACE] });
    await cluster.start();
    await cluster.leader(COORDINATION_GROUP);
    const client = await cluster.client();
    const { files } = client;
    const secret = randomBytes(32);
    const contents = Array.from({ length: 64 }, (_, i) => (i === 5 ? secret : randomBytes(4000)));
    await Promise.all(contents.map((data, i) => files.put(`f${i}`, data, { copies: 'all' })));
    await cluster.kill('n3');
    await files.remove('f5', { purge: true });
    expect(findInData(cluster, secret)).to.have.length.of.at.least(3);
    await cluster.start('n3');
    for (const node of cluster.nodes.keys()) {
      const isErased = async () => {
        const rows = (await client.admin('metrics', {}, { node })).value as MetricRow[];
        return rows.some(([name, , value]) => name.endsWith('file_erasure_pending_seconds') && value === 0);
      };
      // A read through the node makes it apply the purge first.
      await files.stat('f5', { node });
      await until(`${node} has erased the file`, isErased, () => cluster.tail(), 10 * GRACE_PERIOD_MS);
    }
    expect(findInData(cluster, secret)).to.deep.equal([]);
    expect(Buffer.concat(await files.get('f6', { node: 'n3' }).toArray())).to.deep.equal(contents[6]);
  });
});
