/**
 * Tests a rolling upgrade: a member of the previous release holds back the newest rules, and an older one is refused.
 */
import { expect } from 'chai';
import { NEWEST_ENTRY_VERSION } from '../../../../node/raft/entry-batch.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import { OLDEST_PEER_ENTRY_VERSION } from '../../../../protocol/wire/version-floor.js';
import { SimulatedCluster } from '../../cluster/cluster.js';
import { makeLeader, STEP_TIMEOUT_MS, waitForLeader } from '../scenario-helpers.js';

describe('a rolling upgrade', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;

  async function start(olderNode: string): Promise<void> {
    cluster = new SimulatedCluster(1);
    cluster.machine(olderNode).entriesVersion = OLDEST_PEER_ENTRY_VERSION;
    cluster.start(...cluster.ids);
    await makeLeader(cluster, 'n2', 'c', 's0');
    client = await cluster.result(cluster.client('worker', { nodes: [cluster.address('n2')] }));
  }

  async function restart(id: string, entriesVersion: number): Promise<void> {
    cluster.kill(id);
    cluster.machine(id).entriesVersion = entriesVersion;
    cluster.start(id);
    await cluster.advance(STEP_TIMEOUT_MS);
  }

  async function restartWithoutN3(): Promise<void> {
    for (const id of cluster.ids) cluster.cutPower(id);
    cluster.start('n1', 'n2');
    await waitForLeader(cluster);
    await cluster.result(client.queue('jobs').enqueue('job'));
  }

  const rulesOf = (id: string) => cluster.replica(id, 's0')?.machine.rules.version;
  const memberAt = (reporter: string, id: string) =>
    cluster
      .node(reporter)
      .state()
      .members.find((member) => member.id === id);

  it('keeps the previous rules while a member that is down may still run the previous release', async () => {
    await start('n3');
    await restartWithoutN3();
    expect(rulesOf('n2')).to.equal(OLDEST_PEER_ENTRY_VERSION);
  });

  it('switches to the newest rules once the last member is upgraded, and keeps them while that member is down', async () => {
    await start('n3');
    await restart('n3', NEWEST_ENTRY_VERSION);
    await restartWithoutN3();
    expect(rulesOf('n2')).to.equal(NEWEST_ENTRY_VERSION);
  });

  // The member with the smaller ID dials, so n2 judges the hello of n1 and the welcome of n3.
  for (const id of ['n1', 'n3'])
    it(`refuses ${id} with the upgrade step while it is below the version floor, and accepts it afterwards`, async () => {
      await start(id);
      await restart(id, OLDEST_PEER_ENTRY_VERSION - 1);
      await cluster.result(client.queue('jobs').enqueue('job'));
      expect(memberAt('n2', id)).to.nested.include({ connected: false, 'unreachable.cause': 'rejected' });
      expect(memberAt('n2', id)?.unreachable?.message).to.equal(
        `${id} runs a release before 0.10.0, which is too old for n2: first upgrade every older node to 0.10.0, or stop all nodes and upgrade them together`,
      );
      expect(rulesOf('n2')).to.equal(OLDEST_PEER_ENTRY_VERSION);

      await restart(id, OLDEST_PEER_ENTRY_VERSION);
      expect(await cluster.result(client.queue('jobs').size({ node: id }))).to.equal(1);
    });
});
