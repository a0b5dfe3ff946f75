/** Tests how a drill decides that the cluster has recovered from its faults. */
import { expect } from 'chai';
import type { NodeState } from '../../../../../protocol/schema/node-state.js';
import { awaitRecovery, type CleanupEnvironment } from '../../../../../tui/tools/drill/cleanup.js';
import type { ClusterObservation } from '../../../../../tui/tools/drill/drill-cluster.js';
import { stub } from '../../../../support/stub.js';

function createObservation(connected: boolean, awaited_clients = 0): ClusterObservation {
  const peer = stub<NodeState['members'][number]>({ id: 'n2', connected });
  const state = stub<NodeState>({
    node: 'n1',
    space: 'ok',
    faults: [],
    starting: false,
    awaited_clients,
    members: [peer],
    groups: {},
  });
  const member = stub<ClusterObservation['status']['members'][number]>({ id: 'n1', state });
  return { status: stub({ members: [member] }), processes: null };
}

describe("the recovery after a drill's faults", () => {
  it('waits for a link that a resumed node first reports as connected, and then as closed', async () => {
    const reports = [true, false, false, true, true];
    const env: Pick<CleanupEnvironment, 'cluster' | 'clock'> = {
      cluster: stub({ observe: async () => createObservation(reports.shift() ?? expect.fail('too many reads')) }),
      clock: stub({ now: () => 0, sleep: async () => {} }),
    };
    expect(await awaitRecovery(new Set(['n1']), env, new AbortController().signal)).to.equal(null);
    expect(reports).to.deep.equal([]);
  });

  it("waits for a restarted node's clients", async () => {
    const awaited = [2, 1, 0, 0];
    const env: Pick<CleanupEnvironment, 'cluster' | 'clock'> = {
      cluster: stub({ observe: async () => createObservation(true, awaited.shift()) }),
      clock: stub({ now: () => 0, sleep: async () => {} }),
    };
    expect(await awaitRecovery(new Set(['n1']), env, new AbortController().signal)).to.equal(null);
    expect(awaited).to.deep.equal([]);
  });
});
