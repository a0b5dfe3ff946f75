/** Tests that clients which were generated from a released OpenAPI document still fit the gateway. */
import { readFileSync } from 'node:fs';
import { expect } from 'chai';
import { startTestCluster } from '../../../tui/testing.js';
import { GatewayProcess } from '../../support/processes/gateway.js';
import { fixturePath } from '../../support/released/clusters.js';
import { findBreakingChanges } from '../../support/released/openapi-changes.js';

describe("the gateway's OpenAPI document", () => {
  let current: Parameters<typeof findBreakingChanges>[1];

  before(async () => {
    await using cluster = await startTestCluster({ nodes: 1 });
    const gateway = new GatewayProcess(cluster.addresses);
    try {
      await gateway.ready();
      current = await gateway.json('GET /../openapi.json');
    } finally {
      await gateway.stop();
    }
  });

  for (const { version, commit } of [
    { version: '0.5.0', commit: '5c185bb0' },
    { version: '0.6.0', commit: '49d5bfd0' },
    { version: '0.7.0', commit: 'dd4cb750' },
    { version: '0.8.0', commit: '7f0f4a0f' },
    { version: '0.9.0', commit: '0d57e965' },
    { version: '0.10.0', commit: '69a19e04' },
  ])
    it(`keeps the operations, parameters, fields and statuses of release ${version}, and requires no new input`, () => {
      const released = JSON.parse(readFileSync(fixturePath(`${commit}.openapi.json`), 'utf8'));
      expect(findBreakingChanges(released, current)).to.deep.equal([]);
    });
});
