/** Tests that a client prefers the nodes that are neither slow nor drained. */
import { expect } from 'chai';
import { Link } from '../../../../protocol/client/links/link.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { leaderOf, makeLeader, STEP_TIMEOUT_MS, startCluster } from '../scenario-helpers.js';

describe('a client whose first node is avoided', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let links: Link[];
  const { send } = Link.prototype;
  const run = <T>(call: Promise<T>) => cluster.result(call);
  const setDrained = async (node: string, isDrained: boolean) => {
    await run(client.command('member.drain', [node, isDrained]));
    await cluster.advance(1000);
  };

  /** Returns the links on which `call` sends its requests. */
  async function linksUsedBy(call: () => Promise<unknown>): Promise<Link[]> {
    links = [];
    await run(call());
    return [...new Set(links)];
  }

  async function nodesUsedForFiles(data: Buffer): Promise<{ writes: string[]; reads: string[] }> {
    const writes = await linksUsedBy(() => client.files.put('logo', data));
    const reads = await linksUsedBy(async () => {
      for (let i = 0; i < 6; i++) await client.files.get('logo').toArray();
    });
    const nodesOf = (used: Link[]) => [...new Set(used.map(({ node }) => node))].sort();
    return { writes: nodesOf(writes), reads: nodesOf(reads) };
  }

  async function relayToLeader(): Promise<string | undefined> {
    const [link] = await linksUsedBy(() => client.cache().get('key', { node: 'n3', timeout_ms: STEP_TIMEOUT_MS }));
    return link?.dialRoute.address;
  }

  beforeEach(async () => {
    cluster = await startCluster();
    await cluster.advance(4000);
    await makeLeader(cluster, 'n3', ...cluster.groups);
    links = [];
    Link.prototype.send = function (message, bytes) {
      const isAtNode = cluster.time.recentlyRunProcesses.some(({ name }) => cluster.ids.includes(name));
      if (!isAtNode && /^(read|cache_read|chunk_read|chunk_write|chunks_spread|file_stage)$/.test(message.kind))
        links.push(this);
      send.call(this, message, bytes);
    };
    client = await run(cluster.client('client'));
    await nodesUsedForFiles(Buffer.from('image'));
    await setDrained('n1', true);
  });

  afterEach(() => {
    Link.prototype.send = send;
  });

  for (const size of [5, 70_000])
    it(`transfers files of ${size} bytes at the other nodes, until the node is usable again`, async () => {
      // The first chunk goes to the node whose data connection opens first.
      await nodesUsedForFiles(Buffer.alloc(size, 3));
      expect(await nodesUsedForFiles(Buffer.alloc(size, 1))).to.deep.equal({ writes: ['n2'], reads: ['n2', 'n3'] });
      await setDrained('n1', false);
      expect(await nodesUsedForFiles(Buffer.alloc(size, 2))).to.deep.equal({
        writes: ['n1'],
        reads: ['n1', 'n2', 'n3'],
      });
    });

  it('uses the node if it can reach no other', async () => {
    for (const id of ['n2', 'n3']) cluster.kill(id);
    await cluster.advance(100);
    const used = await linksUsedBy(() => client.files.stat('logo', { timeout_ms: 100 }).catch(() => {}));
    expect(used.map(({ node }) => node)).to.deep.equal(['n1']);
  });

  it('chooses another substitute for a home that it cannot reach', async () => {
    await cluster.advance(STEP_TIMEOUT_MS);
    await run(client.cache().set('key', 1, { durability: 'quorum' }));
    const home = leaderOf(cluster);
    cluster.network.block('client', home);
    cluster.network.reset('client', home);
    await cluster.advance(10);
    expect((await run(client.cache().entry('key')))?.node).to.equal(home === 'n2' ? 'n3' : 'n2');
  });

  it('returns to the same relay after a reset', async () => {
    cluster.network.block('client', 'n3');
    await cluster.advance(STEP_TIMEOUT_MS);
    cluster.network.reset('client', 'n2');
    await cluster.advance(STEP_TIMEOUT_MS);
    expect(await relayToLeader()).to.equal(cluster.address('n2'));
  });

  it('relays through another node, and leaves a relay that becomes avoided', async () => {
    cluster.network.block('client', 'n3');
    await cluster.advance(STEP_TIMEOUT_MS);
    expect(await relayToLeader()).to.equal(cluster.address('n2'));
    await setDrained('n1', false);
    await setDrained('n2', true);
    expect(await relayToLeader()).to.equal(cluster.address('n1'));
  });
});
