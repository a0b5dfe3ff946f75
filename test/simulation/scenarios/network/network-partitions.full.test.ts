/** Tests every service during network partitions, made both by the simulated network and by fault injection. */
import { buffer } from 'node:stream/consumers';
import { expect } from 'chai';
import type { Cluster } from '../../../../protocol/client/types.js';
import { shardGroupName, shardOf } from '../../../../protocol/schema/shards.js';
import { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, STEP_TIMEOUT_MS } from '../scenario-helpers.js';

const PARTITIONS = [
  { title: 'an isolated node', nodes: 3, left: ['n1'], right: ['n2', 'n3'] },
  { title: 'one cut link', nodes: 3, left: ['n1'], right: ['n2'] },
  { title: 'a split of five nodes', nodes: 5, left: ['n1', 'n2'], right: ['n3', 'n4', 'n5'] },
];

for (const isInjected of [false, true])
  for (const { title, nodes, left, right } of PARTITIONS)
    describe(`${title}, ${isInjected ? 'by fault injection' : 'in the simulated network'}`, () => {
      const shards = Array.from({ length: nodes }, (_, shard) => shard);
      let cluster: SimulatedCluster;
      let client: Cluster;
      const run = <T>(call: Promise<T>) => cluster.result(call);

      function nameIn(shard: number, prefix: string): string {
        for (let i = 0; ; i++) if (shardOf(prefix + i, shards.length) === shard) return prefix + i;
      }

      /** True if the shard's majority is on another side than the coordination group's. */
      function isSeparated(shard: number): boolean {
        return cluster.groupMembers(shardGroupName(shard)).filter((id) => left.includes(id)).length > 1;
      }

      async function cut(node: string, peers: readonly string[]): Promise<void> {
        if (isInjected) await run(client.admin('partition', { peers, way: 'both' }, { node }));
        else for (const peer of peers) cluster.network.block(node, peer);
      }

      before(async () => {
        const nodeIds = shards.map((i) => `n${i + 1}`);
        cluster = new SimulatedCluster(1, { nodeIds, shards: shards.length, allowsFaultInjection: isInjected });
        cluster.start(...nodeIds);
        await cluster.advance(3000);
        client = await run(cluster.client('a'));
        await run(client.files.put('old', Buffer.from('old')));
        await run(client.cache({ durability: 'memory' }).set(nameIn(1, 'owned'), 'old', { node: 'n1' }));
        await cluster.advance(1000);
        expect([shards.some(isSeparated), isSeparated(1)]).to.deep.equal([nodes === 5, false]);
        for (const node of left) await cut(node, right);
        for (const node of right) await cut(node, left);
        await cluster.advance(STEP_TIMEOUT_MS);
      });

      it('serves locks, and queues in every shard', async () => {
        await run((await run(client.lock('lock').acquire())).release());
        for (const queue of shards.map((shard) => client.queue(nameIn(shard, 'queue')))) {
          await run(queue.enqueue('job'));
          expect((await run(queue.dequeue()))?.body).to.equal('job');
        }
      });

      for (const durability of ['memory', 'quorum'] as const)
        it(`writes and reads keys in every shard with ${durability} durability`, async () => {
          for (const key of shards.map((shard) => nameIn(shard, durability))) {
            await run(client.cache().set(key, 1, { durability }));
            await run(client.cache().increment(key, 1, { durability }));
            expect(await run(client.cache().get(key))).to.equal(2);
          }
        });

      it('reports changes to watches in every shard', async () => {
        for (const key of shards.map((shard) => nameIn(shard, 'watched'))) {
          const watch = client.cache().watch(key);
          await run(watch.ready);
          await run(client.cache({ durability: 'memory' }).set(key, 'new'));
          expect((await run(watch.next())).value).to.include({ value: 'new' });
          watch.close();
        }
      });

      it('keeps a near cache coherent for a key that n1 owned', async () => {
        const key = nameIn(1, 'owned');
        expect(await run(client.nearCache().get(key))).to.equal('old');
        await run(client.cache({ durability: 'memory' }).set(key, 'new'));
        expect(await run(client.nearCache().get(key))).to.equal('new');
      });

      it('stores and returns a file, even if its upload begins at n1', async () => {
        await run(client.files.put('new', Buffer.alloc(600_000, 'a'), { node: 'n1' }));
        await run(client.files.append('new', Buffer.from('b')));
        expect((await run(buffer(client.files.get('new')))).length).to.equal(600_001);
      });

      if (left.length + right.length === nodes) {
        it('rejects cache calls that name n1, with the reason', async () => {
          const key = nameIn(1, 'owned');
          const options = { node: 'n1', timeout_ms: 1000 };
          const cache = client.cache({ durability: 'memory' });
          for (const call of [() => cache.get(key, options), () => cache.set(key, 'lost', options)]) {
            const error = await expectFailure(cluster, call());
            expect(error).to.include({ code: 'NO_LEADER', definite: true });
            expect(error.message).to.include('the cache of n1 has lost contact with the cluster');
          }
        });

        it('sends no other cache call to n1', async () => {
          const { servedCount } = cluster.node('n1').cache;
          await run(client.cache().get(nameIn(1, 'other')));
          expect(cluster.node('n1').cache.servedCount).to.equal(servedCount);
        });

        it('copies no file chunk across the partition', async () => {
          const put = client.files.put('all', Buffer.from('all'), { copies: 'all', timeout_ms: 1000 });
          expect((await expectFailure(cluster, put)).details['nodes']).to.have.members(right);
        });
      }

      if (left.length + right.length < nodes)
        it('serves keys on both ends of the link, whose caches connect through the third node', async () => {
          for (const node of [...left, ...right])
            for (const key of shards.map((shard) => nameIn(shard, node)))
              expect(
                await run(client.cache({ durability: 'memory' }).increment(key, 1, { node, timeout_ms: 10_000 })),
              ).to.equal(1);
        });

      if (nodes === 5)
        it('fails a read with a definite error if its shard cannot learn of the new session', async () => {
          const late = await run(cluster.client('late'));
          const key = nameIn(shards.findIndex(isSeparated), 'late');
          for (let i = 0; i < 4; i++) {
            const error = await expectFailure(cluster, late.cache().get(key, { timeout_ms: 500 }));
            expect(error).to.include({ code: 'DEADLINE', definite: true });
          }
        });

      it('serves keys and files on every node after the partition heals', async () => {
        cluster.heal();
        if (isInjected) for (const node of cluster.ids) await run(client.admin('heal', {}, { node }));
        await cluster.advance(STEP_TIMEOUT_MS);
        await run(client.files.put('healed', Buffer.from('healed'), { copies: 'all' }));
        for (const key of shards.map((shard) => nameIn(shard, 'healed')))
          for (const [i, node] of cluster.ids.entries())
            expect(await run(client.cache({ durability: 'memory' }).increment(key, 1, { node }))).to.equal(i + 1);
      });
    });

describe('an election in the coordination group', () => {
  for (const seed of [1, 2])
    it(`diverts no cache write to the unresponsive former leader (seed ${seed})`, async () => {
      const cluster = new SimulatedCluster(seed);
      cluster.start(...cluster.ids);
      await cluster.advance(3000);
      const client = await cluster.result(cluster.client('a'));
      const homes = cluster.leaders('s0');
      cluster.usesTextbookCache = () => true;
      const cli = await cluster.result(cluster.client('cli'));
      const [node = ''] = cluster.leaders('c');
      if (node !== 'n3') await cluster.result(client.admin('transfer', { group: 'c', to: 'n3' }, { node }));
      await cluster.advance(500);
      const writers = Object.entries({ client, cli });
      for (const [key, writer] of writers) await cluster.result(writer.cache({ durability: 'memory' }).set(key, 0));
      cluster.pause('n3');
      const servers = new Set<string>();
      while (cluster.leaders('c').every((id) => id === 'n3'))
        for (const [key, writer] of writers)
          await cluster.result(
            writer
              .cache({ durability: 'memory' })
              .set(key, 1, { onReceipt: (receipt) => servers.add(`${key} ${receipt.node}`) }),
          );
      expect([...servers]).to.deep.equal([`client ${homes}`, 'cli n1']);
    });
});
