/** Tests that clients which were generated from a released OpenAPI document still fit the gateway. */
import { readFileSync } from 'node:fs';
import { expect } from 'chai';
import { startTestCluster } from '../../tui/testing.js';
import { GatewayProcess } from '../support/processes/gateway.js';
import { fixturePath } from '../support/released/clusters.js';
import { findBreakingChanges } from '../support/released/openapi-changes.js';

describe("the gateway's OpenAPI document", () => {
  it('keeps the operations, parameters, fields and statuses of release 0.5.0, and requires no new input', async () => {
    const released = JSON.parse(readFileSync(fixturePath('5c185bb0.openapi.json'), 'utf8'));
    await using cluster = await startTestCluster({ nodes: 1 });
    const gateway = new GatewayProcess(cluster.addresses);
    try {
      await gateway.ready();
      expect(findBreakingChanges(released, await gateway.json('GET /../openapi.json'))).to.deep.equal([]);
    } finally {
      await gateway.stop();
    }
  });
});
