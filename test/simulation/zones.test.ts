/** The replication factor and zones in a simulated cluster: it survives the failures that they promise. */
import { expect } from 'chai';
import type { Cluster } from '../../protocol/client/types.js';
import type { SimulatedCluster } from './cluster.js';
import type { SimulationOptions } from './nodes.js';
import { explore, swarmOf } from './scenario.js';
import { misplaced } from './whereabouts.js';
import { drained, failure, Load, running, SOON_MS } from './words.js';

const FIVE = ['n1', 'n2', 'n3', 'n4', 'n5'];
/** A majority of the members is in one zone. */
const UNEVEN = { n1: 'a', n2: 'a', n3: 'a', n4: 'b', n5: 'c' };
const MOVED_MS = 120_000;
const PATIENT = { timeout_ms: 30_000 };

async function settled(cluster: SimulatedCluster, replicas: number): Promise<void> {
  const why = () => misplaced(cluster, replicas);
  await cluster.until(() => why() === '', MOVED_MS, why);
}

async function placed(options: SimulationOptions) {
  const cluster = await running({ ids: FIVE, shards: 2, ...options });
  await settled(cluster, options.copies ?? 3);
  return { cluster, client: await cluster.result(cluster.client('a', PATIENT)) };
}

/** Runs a durable command of each service. The two queues are in different shards. */
async function useEverything(cluster: SimulatedCluster, client: Cluster): Promise<void> {
  for (const name of ['default', 'd']) await cluster.result(client.queue(name).enqueue(1));
  await cluster.result(client.cache().set('city', 'Bern', { durability: 'quorum' }));
  await cluster.result(client.lock('door').acquire());
  await cluster.result(client.files.put('after', Buffer.from('after')));
}

describe('replication factor', () => {
  it('lets five nodes survive two failures once it is raised to five @long', async () => {
    const { cluster, client } = await placed({});
    expect((await cluster.result(client.command('shard.replicas', [5]))).value).to.equal(3);
    await settled(cluster, 5);
    await cluster.result(client.files.put('before', Buffer.from('before')));
    for (const id of ['n1', 'n2']) cluster.retire(id);
    await useEverything(cluster, client);
    expect(String(await cluster.result(client.files.get('before').toArray()))).to.equal('before');
  });

  it('can be lowered while two of five nodes are down, without losing a message @long', async () => {
    const { cluster, client } = await placed({ copies: 5, shards: 4 });
    for (const id of ['n2', 'n3']) cluster.kill(id);
    await cluster.pass(SOON_MS);
    const load = new Load(cluster, client, { pause_ms: 50 });
    await cluster.result(client.command('shard.replicas', [3]));
    const shards = cluster.groups.slice(1);
    await cluster.until(() => shards.every((group) => cluster.partners(group).join() === 'n1,n4,n5'), MOVED_MS);
    await load.stop();
    expect(load.failures).to.deep.equal([]);
    expect(await drained(cluster, client.queue())).to.have.members(load.acknowledged);
  });

  it('is reached as nodes join a single node @long', async () => {
    const { cluster } = await placed({ ids: ['n1'], copies: 5 });
    for (const id of FIVE.slice(1)) cluster.join(id);
    await cluster.until(() => cluster.partners('s1').length === 5, MOVED_MS);
    await settled(cluster, 5);
  });

  it('is kept across a restart of all nodes, although their settings still have the initial factor @long', async () => {
    const { cluster, client } = await placed({ zones: UNEVEN });
    await cluster.result(client.command('shard.replicas', [5]));
    for (const id of FIVE) cluster.cutPower(id);
    cluster.start(...FIVE);
    await settled(cluster, 5);
  });
});

describe('availability zones', () => {
  it('survives the loss of the zone with most nodes, keeping a recent file and an in-memory cache write', async () => {
    const { cluster, client } = await placed({ zones: UNEVEN });
    await cluster.pass(2000);
    for (const id of ['n1', 'n2', 'n3']) expect(cluster.node(id).cache.backupNode).to.be.oneOf(['n4', 'n5']);
    await cluster.result(client.files.put('before', Buffer.from('before')));
    await cluster.result(client.cache().set('recent', 1, { durability: 'memory' }));
    for (const id of ['n1', 'n2', 'n3']) cluster.retire(id);
    await useEverything(cluster, client);
    expect(String(await cluster.result(client.files.get('before').toArray()))).to.equal('before');
    expect(await cluster.result(client.cache().get('recent'))).to.equal(1);
  });

  it('rejects a file whose copies would all be in one zone', async () => {
    const { cluster, client } = await placed({ zones: UNEVEN });
    const put = client.command('file.put', ['f', Buffer.alloc(32), 0, null, null, 0, ['n1', 'n2', 'n3'], null]);
    expect((await failure(cluster, put)).message).to.contain('are on only 3 of 5 members');
  });

  it('moves existing replicas when a rolling restart sets zones, and forgets a zone that is unset @long', async () => {
    const { cluster } = await placed({ shards: 4 });
    for (const zones of [UNEVEN, { n1: '', n4: 'a' }]) {
      for (const [id, zone] of Object.entries(zones)) {
        cluster.kill(id);
        cluster.zones.set(id, zone);
        cluster.start(id);
        await cluster.pass(3000);
      }
      await settled(cluster, 3);
    }
    expect(FIVE.map((id) => cluster.map?.zoneOf(id))).to.deep.equal(['', 'a', 'a', 'a', 'c']);
  });

  it('holds all invariants under random faults @long', async function () {
    this.timeout(300_000);
    const seeds = Array.from({ length: 200 }, (_, i) => i + 1).filter((seed) => swarmOf(seed).zones !== undefined);
    expect(seeds).to.have.length.above(3);
    for (const seed of seeds.slice(0, 4)) await explore(seed);
  });
});
