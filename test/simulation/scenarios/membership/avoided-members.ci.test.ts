/** Tests that leaderships, cache lines and file chunks avoid a drained or slow member. */
import { expect } from 'chai';
import type { Cluster } from '../../../../protocol/client/types.js';
import { encode } from '../../../../protocol/encoding/codec.js';
import { SimulatedCluster } from '../../cluster/cluster.js';
import { FileClient, pseudoRandomBytes, sha256 } from '../files/file-client.js';
import { EnqueueLoad, leaderOf, makeLeader, STEP_TIMEOUT_MS, startCluster } from '../scenario-helpers.js';

const SMALL_DISK_BYTES = 8 << 20;

describe('an avoided member', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  const run = <T>(call: Promise<T>) => cluster.result(call);
  const groupsOf = (id: string) => cluster.groups.filter((group) => leaderOf(cluster, group) === id);
  const shardCounts = () => cluster.ids.map((id) => groupsOf(id).filter((group) => group !== 'c').length);
  const transfers = () => cluster.faultCounts.get('leadership transfer') ?? 0;

  async function start(shards: number, nodeIds = ['n1', 'n2', 'n3']): Promise<void> {
    cluster = await startCluster({ shards, nodeIds });
    client = await run(cluster.client('a'));
    await cluster.advance(STEP_TIMEOUT_MS);
  }

  async function drain(id: string, isDrained = true): Promise<void> {
    await run(client.command('member.drain', [id, isDrained]));
    await cluster.advance(STEP_TIMEOUT_MS);
  }

  for (const nodeIds of [
    ['n1', 'n2', 'n3'],
    ['n1', 'n2', 'n3', 'n4', 'n5'],
  ])
    it(`spreads its leaderships evenly with one transfer each, and regains its share, among ${nodeIds.length}`, async () => {
      await start(12, nodeIds);
      const [before, led] = [transfers(), groupsOf('n1')];
      expect(led).to.include('c');
      await drain('n1');
      expect(groupsOf('n1')).to.deep.equal([]);
      expect(transfers() - before).to.equal(led.length);
      expect(Math.max(...shardCounts())).to.be.at.most(12 / (nodeIds.length - 1) + (nodeIds.length > 3 ? 1 : 0));
      await drain('n1', false);
      expect(shardCounts()[0]).to.be.at.least(nodeIds.length > 3 ? 2 : 3);
    });

  for (const shards of [4, 8])
    it(`leaves ${shards} shards balanced over three nodes after its recovery`, async () => {
      await start(shards);
      const before = shardCounts();
      cluster.network.delayPackets('n1', () => 100);
      await cluster.until(() => groupsOf('n1').length === 0, 20_000);
      cluster.network.delayPackets('n1', null);
      await cluster.advance(30_000);
      expect(shardCounts()).to.have.members(before);
    });

  it('hands over although all its links are slow', async () => {
    await start(3);
    cluster.network.delayPackets('n1', () => 200);
    await cluster.advance(2000);
    expect(groupsOf('n1')).to.include('c');
    await run(client.command('member.slow', ['n1', true, 400, 400, 1]));
    await cluster.advance(5000);
    expect(groupsOf('n1')).to.deep.equal([]);
  });

  it('gets no leadership after its restart, and returns one that it wins', async () => {
    await start(3);
    await drain('n1');
    const before = transfers();
    cluster.kill('n1');
    cluster.start('n1');
    await cluster.advance(STEP_TIMEOUT_MS);
    expect(transfers()).to.equal(before);
    const leader = leaderOf(cluster);
    cluster.replica(leader, 's0')?.raft.transferLeadership('n1', cluster.machine(leader).now);
    await cluster.advance(STEP_TIMEOUT_MS);
    expect([groupsOf('n1'), transfers() - before]).to.deep.equal([[], 2]);
  });

  it('gets no leadership from a stopping node', async () => {
    await start(3);
    await drain('n1');
    const [before, led] = [transfers(), groupsOf('n2')];
    cluster.stop('n2');
    await cluster.advance(STEP_TIMEOUT_MS);
    expect([groupsOf('n3'), transfers() - before]).to.deep.equal([cluster.groups, led.length]);
  });

  it('keeps a leadership from the only usable node for as long as the disk of that node is slow', async () => {
    await start(1);
    await drain('n1');
    await drain('n3');
    cluster.disk('n2').faults.slow({ operation: 'sync', ms: 1800 });
    const load = new EnqueueLoad(cluster, client, { depth: 1, pause_ms: 7000 });
    const term = () => cluster.replica('n1', 's0')?.raft.term;
    await cluster.advance(30_000);
    const settledTerm = term();
    await cluster.advance(70_000);
    expect(leaderOf(cluster)).to.be.oneOf(['n1', 'n3']);
    expect(term()).to.equal(settledTerm);
    await load.stop();
    cluster.disk('n2').faults.clearDelays();
    await cluster.until(() => leaderOf(cluster) === 'n2', 60_000);
  });

  it('delays no commands if it lags and the disk limits the log, unlike a usable member', async () => {
    async function countDelayedCommands(isDrained: boolean): Promise<number> {
      cluster = new SimulatedCluster(1, { shards: 1, segment_bytes: 256 << 10 });
      for (const id of cluster.ids) {
        cluster.disk(id).faults.total_bytes = SMALL_DISK_BYTES;
        cluster.disk(id).faults.setFreeSpace(SMALL_DISK_BYTES);
      }
      cluster.start(...cluster.ids);
      await makeLeader(cluster, 'n1', 'c', 's0');
      client = await run(cluster.client('a'));
      await drain('n3', isDrained);
      cluster.network.throttle('n1', 'n3', 200);
      let delayed = 0;
      for (let i = 0; i < 80; i++) {
        const startedAt = cluster.time.now();
        await run(client.command('queue.enqueue', [encode(pseudoRandomBytes(50_000, i))]));
        if (cluster.time.now() - startedAt > 500) delayed++;
        await run(client.queue().purge());
      }
      return delayed;
    }
    expect(await countDelayedCommands(false)).to.be.above(0);
    expect(await countDelayedCommands(true)).to.equal(0);
  });

  it('is a backup replica only while a majority needs it', async () => {
    await start(1);
    const backups = () => ['n2', 'n3'].map((id) => cluster.node(id).cache.backupNode);
    expect(backups()).to.include('n1');
    await drain('n1');
    expect(backups()).to.deep.equal(['n3', 'n2']);
    cluster.kill('n2');
    await cluster.advance(1000);
    expect(cluster.node('n3').cache.backupNode).to.equal('n1');
    await run(client.cache({ durability: 'memory' }).set('key', 1));
  });

  it('relinquishes its cache lines, also those that it acquires later', async () => {
    await start(1);
    const heldLines = () => cluster.node('n1').cache.host.controller.heldLineCount;
    await run(client.cache({ durability: 'memory' }).set('early', 1));
    expect(heldLines()).to.equal(1);
    await drain('n1');
    expect(heldLines()).to.equal(0);
    await run(client.cache({ durability: 'memory' }).set('late', 2, { node: 'n1' }));
    await cluster.advance(2000);
    expect(heldLines()).to.equal(0);
    expect([...(await run(client.cache().getMany(['early', 'late']))).values()]).to.deep.equal([1, 2]);
  });

  it('is asked for a file chunk only if no other node has it', async () => {
    await start(1);
    await drain('n1');
    const files = await FileClient.connect(cluster);
    const store = (data: Buffer, node: string) =>
      files.requestValue(node, { kind: 'chunk_write', hash: sha256(data), data, spread: false });
    const chunks = Array.from({ length: 8 }, (_, i) => pseudoRandomBytes(100, i));
    for (const data of chunks) for (const node of ['n1', 'n2']) await store(data, node);
    let reads = 0;
    const { store: avoidedStore } = cluster.node('n1').files;
    const read = avoidedStore.read.bind(avoidedStore);
    avoidedStore.read = (...args) => {
      reads++;
      read(...args);
    };
    for (const data of chunks) expect(await files.readChunk(sha256(data), 'n3')).to.deep.equal(data);
    expect(reads).to.equal(0);
    const onlyCopy = pseudoRandomBytes(100, 99);
    await store(onlyCopy, 'n1');
    expect(await files.readChunk(sha256(onlyCopy), 'n3')).to.deep.equal(onlyCopy);
    expect(reads).to.be.above(0);
  });
});
