/** Tests the entry versions that a node states to clients, from which a gateway decides whether it can start. */
import { expect } from 'chai';
import { MemberFeatures } from '../../../../node/network/features.js';
import { NEWEST_ENTRY_VERSION } from '../../../../node/raft/entry-batch.js';
import { LIMITS } from '../../../../protocol/limits.js';
import { dial } from '../../../../protocol/wire/connection.js';
import { FEATURE_VERSIONS } from '../../../../protocol/wire/messages.js';
import { ANONYMOUS_HELLO } from '../../../../tui/supervisor/port-owner.js';
import { SimulatedCluster } from '../../cluster/cluster.js';
import { makeLeader, startCluster } from '../scenario-helpers.js';

describe('the entry versions in the welcome of a node', () => {
  it('include that of an older member only while the member is connected', async () => {
    const cluster = new SimulatedCluster(1);
    cluster.machine('n3').entriesVersion = 9;
    cluster.start(...cluster.ids);
    await makeLeader(cluster, 'n1', 'c');
    const scheduler = cluster.time.createProcess('gateway');
    const env = { scheduler, random: cluster.random, network: cluster.network.forProcess(scheduler) };
    async function askN1(): Promise<string[]> {
      let versions: string[] = [];
      dial(
        env,
        cluster.address('n1'),
        { ...ANONYMOUS_HELLO, features: [FEATURE_VERSIONS] },
        {
          onReady(_, { features }) {
            versions = features.filter((feature) => feature.startsWith('entries'));
          },
          onMessage() {},
          onClose() {},
        },
      );
      await cluster.advance(100);
      return versions;
    }

    expect(await askN1()).to.deep.equal([`entries:${NEWEST_ENTRY_VERSION}`, 'entries_of_n3:9']);
    cluster.kill('n3');
    await cluster.advance(1000);
    expect(await askN1()).to.deep.equal([`entries:${NEWEST_ENTRY_VERSION}`]);
  });

  it('fit into the welcome during the upgrade of the largest cluster, and include the oldest', async () => {
    const features = new MemberFeatures(() => expect.fail('the identity is not needed'), 1000);
    const peers = Array.from({ length: LIMITS.members_max - 1 }, (_, i) => `p${i}`);
    for (const peer of peers) features.record(peer, [peer === peers.at(-1) ? 'entries:6' : 'entries:7']);
    const versions = features.versionsForClients(peers);
    const cluster = await startCluster();
    const { versionsForClients } = MemberFeatures.prototype;
    MemberFeatures.prototype.versionsForClients = () => versions;
    try {
      await cluster.result(cluster.client('app'));
    } finally {
      MemberFeatures.prototype.versionsForClients = versionsForClients;
    }
    expect(versions).to.include(`entries_of_${peers.at(-1)}:6`);
  });
});
