/** Tests that a majority of a shard's replicas decides its budget for evictable keys. */
import { expect } from 'chai';
import { DEFAULT_CACHE_SETTINGS } from '../../../../node/cache/node-cache.js';
import type { Cache } from '../../../../protocol/client/cache/types.js';
import { SimulatedCluster } from '../../cluster/cluster.js';
import type { SimulationOptions } from '../../cluster/nodes.js';
import { makeLeader } from '../scenario-helpers.js';
import { collectKeys } from './cache-fixture.js';

const PAGES = 60;
const PAGE = Buffer.alloc(10_000);
/** Has room for 20 pages. */
const SMALL_BUDGET = { ...DEFAULT_CACHE_SETTINGS, evictable_bytes: 210_000 };
const FIVE_NODES = ['n1', 'n2', 'n3', 'n4', 'n5'];

describe('the eviction budget of a shard', () => {
  let cluster: SimulatedCluster;
  let cache: Cache;

  /** Starts a cluster that n1 leads, and writes all pages. The nodes `small` have the small setting. */
  async function start(small: readonly string[], options: SimulationOptions = {}) {
    const cacheByNode = Object.fromEntries(small.map((id) => [id, SMALL_BUDGET]));
    cluster = new SimulatedCluster(1, { cacheByNode, ...options });
    cluster.start(...cluster.ids);
    if (options.shards === undefined) await makeLeader(cluster, 'n1', 'c', 's0');
    cache = (await cluster.result(cluster.client('a'))).cache();
    for (let i = 0; i < PAGES; i++)
      await cluster.result(cache.set(`page${i}`, PAGE, { evictable: true, durability: 'quorum' }));
  }

  async function countPages(after_ms = 1000): Promise<number> {
    await cluster.advance(after_ms);
    return (await cluster.result(collectKeys(cache.keys()))).length;
  }

  const warnedNodes = () =>
    cluster.ids.flatMap((id) => Array(cluster.faultCounts.get(`${id} eviction budget overruled`) ?? 0).fill(id));

  /** Leaves the node enough space for jobs, but none for keys. */
  async function fillDisk(id: string): Promise<void> {
    const { faults } = cluster.disk(id);
    faults.total_bytes = 64 << 20;
    faults.setFreeSpace(18 << 20);
    await cluster.until(() => cluster.node(id).state().evictable?.bytes_max === 0, 15_000);
  }

  for (const [role, id] of Object.entries({ leader: 'n1', follower: 'n3' })) {
    it(`ignores the low disk of a ${role}`, async () => {
      await start([]);
      await fillDisk(id);
      expect(await countPages()).to.equal(PAGES);
      expect(cluster.node(id).state().space).to.equal('low');
    });

    it(`ignores the small setting of a ${role}, which logs one warning`, async () => {
      await start([id]);
      expect(await countPages()).to.equal(PAGES);
      expect(warnedNodes()).to.deep.equal([id]);
    });

    it(`follows a low ${role} while another replica is dead`, async () => {
      await start([id]);
      cluster.kill('n2');
      expect(await countPages(8000)).to.be.within(19, 20);
    });

    it(`ignores a low ${role} while another replica restarts quickly`, async () => {
      await start([id]);
      cluster.kill('n2');
      await cluster.advance(1000);
      cluster.start('n2');
      expect(await countPages(8000)).to.equal(PAGES);
    });
  }

  it('ignores a low leader that is alone for a while', async () => {
    await start(['n1']);
    for (const id of ['n2', 'n3']) cluster.kill(id);
    await cluster.advance(8000);
    cluster.start('n2');
    await cluster.advance(1000);
    cluster.start('n3');
    expect(await countPages(8000)).to.equal(PAGES);
  });

  for (const [small, nodeIds, min, max] of [
    [['n1'], ['n1'], 19, 20],
    [['n2', 'n3'], ['n1', 'n2', 'n3'], 19, 20],
    [['n1', 'n2'], FIVE_NODES, PAGES, PAGES],
    [['n3', 'n4', 'n5'], FIVE_NODES, 19, 20],
  ] as const)
    it(`keeps ${max} pages if ${small.length} of ${nodeIds.length} replicas have a small setting`, async () => {
      await start(small, { nodeIds, copies: nodeIds.length });
      expect(await countPages()).to.be.within(min, max);
    });

  it('ignores one small setting among five nodes with several shards', async () => {
    await start(['n1'], { nodeIds: FIVE_NODES, shards: 4 });
    expect(await countPages()).to.equal(PAGES);
  });

  it('causes no warning if nodes with equal settings have unequal numbers of shards', async () => {
    await start(FIVE_NODES, { nodeIds: FIVE_NODES, shards: 4 });
    expect(await countPages()).to.be.below(PAGES);
    expect(warnedNodes()).to.deep.equal([]);
  });
});
