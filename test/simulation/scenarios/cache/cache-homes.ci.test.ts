/** Tests the routing of cache calls to their keys' home nodes, while leaders change and nodes fail. */
import { expect } from 'chai';
import type { Cluster, ConnectOptions } from '../../../../protocol/client/types.js';
import { shardGroupNames, shardOf } from '../../../../protocol/schema/shards.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { leaderOf, makeLeader, STEP_TIMEOUT_MS, startCluster } from '../scenario-helpers.js';

const NODES = ['n1', 'n2', 'n3'];
const SHARDS = shardGroupNames(4);
const KEYS = SHARDS.map((_, shard) => [...'abcdefgh'].find((key) => shardOf(key, SHARDS.length) === shard) ?? '');

describe('the home nodes of keys', () => {
  let cluster: SimulatedCluster;
  let clients: Cluster[];
  const run = <T>(call: Promise<T>) => cluster.result(call);
  const leaders = () => SHARDS.map((shard) => leaderOf(cluster, shard));
  const connect = (name: string, options?: Partial<ConnectOptions>) => run(cluster.client(name, options));
  const homesOf = (client: Cluster) =>
    run(Promise.all(KEYS.map(async (key) => (await client.cache().entry(key))?.node)));

  async function expectHomesAtLeaders(): Promise<void> {
    for (const client of clients) expect(await homesOf(client)).to.deep.equal(leaders());
  }

  beforeEach(async () => {
    cluster = await startCluster({ shards: SHARDS.length });
    await cluster.advance(4000);
    const writer = await connect('writer');
    clients = [];
    for (const { id, address } of writer.members) clients.push(await connect(`via-${id}`, { nodes: [address] }));
    await run(writer.cache({ durability: 'memory' }).setMany(KEYS.map((key) => [key, 0])));
  });

  it('are the leaders of their shards, whichever node a client lists', expectHomesAtLeaders);

  it('follow a manual transfer, which stays although it leaves a node without a shard', async () => {
    await cluster.advance(4000);
    await makeLeader(cluster, 'n1', 's0', 's2');
    await makeLeader(cluster, 'n2', 's1', 's3');
    await cluster.advance(4000);
    expect(leaders()).to.deep.equal(['n1', 'n2', 'n1', 'n2']);
    await expectHomesAtLeaders();
  });

  it('leave an isolated node, and return to it afterwards', async () => {
    for (const peer of ['n2', 'n3']) {
      cluster.network.block('n1', peer);
      cluster.network.block(peer, 'n1');
    }
    await cluster.advance(STEP_TIMEOUT_MS);
    await expectHomesAtLeaders();
    cluster.network.heal();
    await cluster.advance(STEP_TIMEOUT_MS);
    expect(leaders()).to.include('n1');
    await expectHomesAtLeaders();
  });

  it('return to a node that keeps crashing only after it has been stable', async () => {
    const ledAfterRestart: boolean[] = [];
    // Each of the other two nodes counts the outages separately, and keeps a new leadership for 2 s.
    for (let i = 0; i < 8; i++) {
      cluster.kill('n3');
      await cluster.advance(2000);
      cluster.start('n3');
      await cluster.advance(6000);
      ledAfterRestart.push(leaders().includes('n3'));
    }
    expect([ledAfterRestart[0], ledAfterRestart.at(-1)]).to.deep.equal([true, false]);
    await cluster.until(() => leaders().includes('n3'), 4 * STEP_TIMEOUT_MS);
  });

  it('take over the reads in flight to a frozen node before its connection times out', async () => {
    const client = clients[0] as Cluster;
    const tag = KEYS[leaders().indexOf('n3')];
    cluster.pause('n3');
    await run(Promise.all([client.cache().get(`{${tag}}absent`), client.nearCache().get(`{${tag}}absent`)]));
    expect(client.members.filter(({ connected }) => connected)).to.have.length(NODES.length);
  });

  it('apply each write once during a rolling restart, and spread over all nodes after each restart', async () => {
    let isRunning = true;
    const counts = Promise.all(
      KEYS.map(async (key) => {
        let count = 0;
        for (; isRunning; count++) {
          await clients[count % clients.length]?.cache({ durability: 'memory' }).increment(key);
          await new Promise<void>((resolve) => cluster.processOf('writer').after(50, resolve));
        }
        return count;
      }),
    );
    for (const node of NODES) {
      await run(new Promise<void>((resolve) => cluster.stop(node, resolve)));
      await cluster.advance(2500);
      cluster.start(node);
      await cluster.until(() => NODES.every((id) => leaders().includes(id)), STEP_TIMEOUT_MS);
    }
    isRunning = false;
    expect(await run(counts)).to.deep.equal(await run(Promise.all(KEYS.map((key) => clients[0]?.cache().get(key)))));
    await expectHomesAtLeaders();
  });
});
