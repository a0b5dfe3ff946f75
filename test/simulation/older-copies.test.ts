/** An older copy of a data folder is put back. What its node has promised since then must not be lost. */
import { expect } from 'chai';
import type { Cluster } from '../../protocol/client/types.js';
import type { SimulatedCluster } from './cluster.js';
import { agreed, drained, Load, running, SOON_MS } from './words.js';

describe('a node restored from an older copy of its data directory', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let load: Load;
  let putBack: () => void;

  beforeEach(async () => {
    cluster = await running();
    client = await cluster.result(cluster.client('a'));
    load = new Load(cluster, client);
    await load.flows(20);
    cluster.kill('n1');
    putBack = cluster.machine('n1').copy();
    cluster.start('n1');
    await load.flows(50);
    // Starts every node that has ended again, as a supervisor does.
    cluster.died = (id, error) => {
      if (error !== null) cluster.time.add(100, () => cluster.start(id), null);
    };
  });

  const repaired = () => (cluster.faults.get('repaired') ?? 0) > 0;

  async function kept(): Promise<void> {
    await cluster.until(repaired, SOON_MS);
    await load.flows(20);
    await load.stop();
    expect(await drained(cluster, client.queue())).to.include.members(load.acknowledged);
    for (const group of ['c', 's0']) expect(await agreed(cluster, group), group).to.equal(true);
  }

  it('resyncs from its peers under load without a failed command', async () => {
    cluster.kill('n1');
    putBack();
    cluster.start('n1');
    await kept();
    expect(load.failures).to.deep.equal([]);
  });

  it('does not elect another lagging node, and waits for the up-to-date node', async () => {
    cluster.kill('n3');
    await load.flows(50);
    cluster.kill('n2');
    cluster.kill('n1');
    putBack();
    cluster.start('n1', 'n3');
    await cluster.pass(5000);
    expect(cluster.leaders('s0')).to.deep.equal([]);
    cluster.start('n2');
    await kept();
  });

  it('detects the rollback even after several starts without any peer', async () => {
    cluster.kill('n3');
    await load.flows(50);
    cluster.kill('n2');
    cluster.kill('n1');
    putBack();
    for (let i = 0; i < 5; i++) {
      cluster.start('n1');
      await cluster.pass(500);
      cluster.kill('n1');
    }
    cluster.start('n1', 'n3');
    await cluster.pass(3000);
    cluster.start('n2');
    await kept();
  });

  it('resyncs only once, even if a peer still reports a boot ID from before the rollback', async () => {
    const five = await running({ ids: ['n1', 'n2', 'n3', 'n4', 'n5'] });
    let ends = 0;
    five.died = (id, error) => {
      if (error === null) return;
      ends++;
      five.time.add(100, () => five.start(id), null);
    };
    five.kill('n1');
    const copied = five.machine('n1').copy();
    five.start('n1');
    await five.pass(2000);
    five.kill('n1');
    copied();
    // n5 cannot save the start of n1 that it has met, so it still tells the one before.
    five.disk('n5').faults.slow({ operation: 'sync', path: 'identity', ms: 60_000 });
    five.start('n1');
    await five.until(() => (five.faults.get('repaired') ?? 0) > 0, SOON_MS);
    five.network.cut('n1', 'n5');
    await five.pass(5000);
    expect(ends).to.equal(1);
  });
});
