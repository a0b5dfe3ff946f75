/** Tests that clients learn it when a leader drops their waits. */
import { expect } from 'chai';
import { CACHE_SESSION_TTL_MS } from '../../../../protocol/schema/services/cache.js';
import { SEEDED_VERIFY_WAITS_MS } from '../../cluster/cluster.js';
import { takeNearCopy } from '../cache/near-copy.js';
import { makeLeader, startCluster } from '../scenario-helpers.js';
import { SoftwareFaults } from '../storage/software-faults.js';
import { WAIT_CASES } from '../users/lasting-cases.js';
import { collectWarnings, ErrorLog, REPORT_LIMIT_MS } from './long-running-fixture.js';

const SETTLE_MS = 1500;

async function start(nodeIds: string[]): Promise<SoftwareFaults> {
  const cluster = await startCluster({ nodeIds, injectsBugs: true, verifyWaits_ms: SEEDED_VERIFY_WAITS_MS });
  return new SoftwareFaults(cluster, await cluster.result(cluster.client('culprit')));
}

async function stopGroup(faults: SoftwareFaults, group: 'c' | 's0', ids = faults.cluster.ids): Promise<void> {
  const { client } = faults;
  faults.makeOperationThrow(group === 'c' ? 'lock.acquire' : 'queue.produce', ...ids);
  (group === 'c' ? client.lock('poison').acquire() : client.queue('poison').produce(1)).catch(() => {});
  await faults.waitUntilStopped(group, ...ids);
  faults.fixBug();
}

const skipEntryOf = (group: 'c' | 's0') => async (faults: SoftwareFaults) => {
  await stopGroup(faults, group);
  await faults.skipFailedEntry(group, 'n1');
};

async function rebuildLeader(faults: SoftwareFaults): Promise<void> {
  await stopGroup(faults, 's0', ['n1']);
  await faults.waitUntilStopped('s0');
  await makeLeader(faults.cluster, 'n1', 's0');
}

const NODES = ['n1', 'n2', 'n3'];

for (const [title, nodeIds, disrupt] of [
  ["a shard's entry is skipped", NODES, skipEntryOf('s0')],
  ["a shard's entry is skipped on a single node", ['n1'], skipEntryOf('s0')],
  ["the coordination group's entry is skipped", NODES, skipEntryOf('c')],
  ['the leader is rebuilt and elected again', NODES, rebuildLeader],
] as const)
  describe(`after ${title}`, () => {
    collectWarnings();

    it('every kind of waiting command gets its outcome', async () => {
      const faults = await start([...nodeIds]);
      const { cluster } = faults;
      const connect = (name: string, ttl_ms = 60_000) => cluster.result(cluster.client(name, { ttl_ms }));
      const [otherClient, lineOwner] = [await connect('other'), await connect('owner', CACHE_SESSION_TTL_MS)];
      const waiting = new Set<string>();
      const unblocks: (() => Promise<unknown>)[] = [];
      for (const [name, item] of Object.entries(WAIT_CASES)) {
        // Any other command of the session would make the leader remember its connection.
        const userClient = await connect(name);
        const context = { resourceName: name, userClient, userCacheClient: userClient, otherClient, lineOwner };
        const blocked = await cluster.result(Promise.resolve(item.block?.(context)));
        waiting.add(name);
        void item.wait(context).then(() => waiting.delete(name));
        unblocks.push(() => item.unblock(context, blocked));
      }
      await cluster.advance(100);
      await disrupt(faults);
      await cluster.result(Promise.allSettled(unblocks.map((unblock) => unblock())));
      await cluster.advance(2 * SETTLE_MS);
      expect([...waiting]).to.deep.equal([]);
    });

    it('a near cache gets its recalls, and a watch its changes', async () => {
      const faults = await start([...nodeIds]);
      const { cluster, client } = faults;
      const reader = await cluster.result(cluster.client('reader'));
      const near = reader.nearCache();
      const seen: unknown[] = [];
      void (async () => {
        for await (const change of reader.cache().watch('watched')) if ('value' in change) seen.push(change.value);
      })();
      await cluster.result(takeNearCopy(reader, 'key'));
      await cluster.advance(SETTLE_MS);
      await disrupt(faults);
      await cluster.advance(SETTLE_MS);
      const { expiredCount } = cluster.node('n1').groups.sessionExpirer;
      await cluster.result(
        Promise.all([
          client.cache({ durability: 'memory' }).set('key', 1),
          client.cache({ durability: 'memory' }).set('watched', 2),
        ]),
      );
      await cluster.advance(SETTLE_MS);
      expect([await cluster.result(near.get('key')), seen]).to.deep.equal([1, [2]]);
      // A cache that misses a recall loses its session.
      expect(cluster.node('n1').groups.sessionExpirer.expiredCount).to.equal(expiredCount);
    });
  });

describe('a stopped shard', () => {
  it('is reported to a call that was already waiting', async () => {
    const faults = await start(NODES);
    const { cluster } = faults;
    const errors = new ErrorLog();
    const client = await cluster.result(cluster.client('idle'));
    void client.queue('jobs').consume({ wait_ms: 600_000, onError: errors.onError });
    await cluster.advance(SETTLE_MS);
    await stopGroup(faults, 's0');
    await cluster.advance(REPORT_LIMIT_MS);
    expect(errors.distinctCodes).to.deep.equal(['NO_LEADER']);
  });
});
