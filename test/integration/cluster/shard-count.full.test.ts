/** Tests that a new cluster gets the default number of shards, and that an existing cluster keeps its number. */
import { mkdirSync, readFileSync } from 'node:fs';
import { expect } from 'chai';
import { Bootstrap } from '../../../node/network/bootstrap.js';
import { fromCallback } from '../../../node/process/startup/join.js';
import { createRealEnvironment } from '../../../node/process/startup/real-environment.js';
import { newIdentity, writeIdentity } from '../../../node/storage/identity.js';
import { findFreeAddresses } from '../../../tui/supervisor/ports.js';
import { type TestCluster, useClusters } from '../../support/processes/cluster.js';
import { until } from '../../support/until.js';

/** Writes the data directories of a bootstrap with 32 shards that was interrupted after only n1 had met its peer. */
async function interruptBootstrap(cluster: TestCluster): Promise<void> {
  const first = new Bootstrap(newIdentity('test', 'n1', 'a1'), ['n1', 'n2'], 32);
  first.admitPeer({ id: 'n2', cluster: 'test', incarnation: 'a2', bootstrapped: false, recorded: '' });
  for (const identity of [first.identity, newIdentity('test', 'n2', 'a2')]) {
    const { data } = cluster.node(identity.node).plan;
    mkdirSync(data, { recursive: true });
    await fromCallback<void>((done) => writeIdentity(createRealEnvironment(null).files, data, identity, done));
  }
}

async function countShards(cluster: TestCluster): Promise<number> {
  const client = await cluster.client();
  await client.queue().enqueue(1, { timeout_ms: 30_000 });
  return client.groups.length - 1;
}

describe('the number of shards', () => {
  const createCluster = useClusters();

  it('is 4 in a new cluster, whose metrics report the scaled limits', async () => {
    const [http = ''] = await findFreeAddresses(1);
    const cluster = await createCluster({ nodes: 1, shards: null, flags: ['--http', http] });
    await cluster.start();
    expect(await countShards(cluster)).to.equal(4);
    await until('the key limit is scaled', async () =>
      /^concord_cache_keys_limit\{.*\} 2000000$/m.test(await (await fetch(`http://${http}/metrics`)).text()),
    );
  });

  it('stays 32 without a setting, through an interrupted bootstrap, a restart and a join', async () => {
    const cluster = await createCluster({ nodes: 2, shards: null, election_ms: null });
    await interruptBootstrap(cluster);
    await cluster.start('n2');
    const earlyClient = await cluster.client();
    expect(earlyClient.groups).to.have.length(5);
    await cluster.start('n1');
    await until('a client that connected early has corrected its number', () => earlyClient.groups.length === 33);
    expect(await countShards(cluster)).to.equal(32);
    await cluster.kill();
    await cluster.start();
    expect(await countShards(cluster)).to.equal(32);
    await cluster.join('n3');
    await until('n3 has a replica of s31', () => cluster.replica('s31', 'n3').then(Boolean, () => false));
  });

  it('is logged in a warning if it overrides the setting', async () => {
    const cluster = await createCluster({ nodes: 2, shards: 8 });
    await interruptBootstrap(cluster);
    await cluster.start('n1');
    const readLog = () => readFileSync(`${cluster.node('n1').plan.data}/node.log`, 'utf8');
    await until('n1 has warned', () => /"level":40.*"setting":8,"shards":32.*shards setting ignored/.test(readLog()));
  });

  it('stops a node whose setting conflicts with the number that a peer has persisted', async () => {
    const cluster = await createCluster({ nodes: 2, shards: 8 });
    await interruptBootstrap(cluster);
    await cluster.start('n2');
    await cluster.start('n1');
    const { code, stderr } = await cluster.node('n2').ended;
    expect(code).to.equal(2);
    expect(stderr).to.include('set `shards` to 32');
  });
});
