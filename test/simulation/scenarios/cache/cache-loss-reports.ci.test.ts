/** Tests that a shard reports lost `memory` writes if an owner fails with its backup replica, and not otherwise. */
import { expect } from 'chai';
import { DEFAULT_CACHE_SETTINGS } from '../../../../node/cache/node-cache.js';
import type { Cache } from '../../../../protocol/client/types.js';
import { findCacheLosses } from '../../checkers/cache-losses.js';
import { SimulatedCluster } from '../../cluster/cluster.js';
import { makeLeader, STEP_TIMEOUT_MS } from '../scenario-helpers.js';

describe('the failure of an owner whose first backup replica failed earlier', () => {
  let cluster: SimulatedCluster;
  let cache: Cache<number>;
  let backup: string;

  const write = (key: string, value: number) => cluster.result(cache.set(key, value, { node: 'n1' }));
  const read = (key: string, node: string) => cluster.result(cache.get(key, { node }));
  const lostKeys = () => findCacheLosses('s0', cluster.raftChecker.entries('s0')).map(({ key }) => key);

  beforeEach(async () => {
    cluster = new SimulatedCluster(1, { shards: 1, cache: { ...DEFAULT_CACHE_SETTINGS, flush_ms: 2000 } });
    cluster.start(...cluster.ids);
    await makeLeader(cluster, 'n3', 'c', 's0');
    const client = await cluster.result(cluster.client('app'));
    cache = client.cache({ durability: 'memory' });
    await cluster.until(() => client.members.every(({ connected }) => connected), STEP_TIMEOUT_MS);
    await cluster.until(() => cluster.node('n1').cache.backupNode !== '', STEP_TIMEOUT_MS);
    backup = cluster.node('n1').cache.backupNode;
    await write('written', 1);
    await read('missing', 'n1');
    await cluster.advance(3000);
  });

  async function restartBackup(end = () => cluster.kill(backup)): Promise<void> {
    end();
    await cluster.advance(5000);
    cluster.start(backup);
    await cluster.advance(5000);
  }

  async function restart(...ids: string[]): Promise<void> {
    for (const id of ids) cluster.kill(id);
    cluster.start(...ids);
    await cluster.advance(10_000);
  }

  for (const how of ['kill', 'stop'] as const)
    it(`is no loss if the owner has flushed everything, after a ${how} of the backup replica`, async () => {
      await restartBackup(() => (how === 'kill' ? cluster.kill(backup) : cluster.stop(backup, () => {})));
      expect(cluster.node('n1').cache.host.controller.stateOf('written')).to.equal('E');
      await restart('n1');
      expect(lostKeys()).to.eql([]);
      expect(await cluster.result(cache.entry('written'))).to.include({ value: 1, version: 1 });
    });

  it('is no loss if the owner was paused while the cluster had no quorum', async () => {
    cluster.kill(backup);
    await cluster.advance(4000);
    cluster.pause('n1');
    await cluster.advance(5000);
    cluster.resume('n1');
    await restartBackup(() => {});
    await restart('n1');
    expect(lostKeys()).to.eql([]);
  });

  it('keeps a later unflushed write, which the new backup replica has', async () => {
    await restartBackup();
    expect(await write('written', 2)).to.include({ durability: 'memory' });
    await restart('n1');
    expect([await read('written', 'n2'), lostKeys()]).to.eql([2, []]);
  });

  it('is a loss if the new backup replica fails at the same time', async () => {
    await restartBackup();
    await write('written', 2);
    await restart('n1', cluster.node('n1').cache.backupNode);
    expect(await read('written', 'n2')).to.equal(1);
    expect(lostKeys()).to.include('written');
  });
});
