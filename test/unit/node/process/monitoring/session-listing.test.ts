/** Tests the response to the `sessions` admin request on a simulated cluster. */
import { expect } from 'chai';
import type { SessionListingRow } from '../../../../../node/process/monitoring/node-status.js';
import { SimulatedCluster } from '../../../../simulation/cluster/cluster.js';
import { makeLeader } from '../../../../simulation/scenarios/scenario-helpers.js';

describe('session listing', () => {
  it("counts each session's held locks and waiting commands", async () => {
    const cluster = new SimulatedCluster(1);
    cluster.start(...cluster.ids);
    await makeLeader(cluster, 'n1', 'c', 's0');
    const a = await cluster.result(cluster.client('a'));
    const b = await cluster.result(cluster.client('b'));
    const context = a.lockContext();
    await cluster.result(context.acquire(['k', 'm']));
    await cluster.result(context.acquire('k'));
    await cluster.result(a.lock('n').acquire());
    void Promise.allSettled([b.lock('k').acquire(), b.queue().dequeue({ wait_ms: 60_000 })]);
    await cluster.advance(500);
    const rows = (await cluster.result(a.admin('sessions', null))).value as readonly SessionListingRow[];
    const clientRows = rows.filter(({ client }) => !client.startsWith('cache:'));
    expect(clientRows.map(({ client, locks, inflight }) => [client, locks, inflight])).to.deep.equal([
      ['a', 3, 0],
      ['b', 0, 2],
    ]);
  });
});
