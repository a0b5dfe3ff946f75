/** Tests the work that three nodes with 32 shards do per command and while idle. Time is simulated, so counts are exact. */
import { expect } from 'chai';
import { Groups } from '../../../../node/replication/groups/groups.js';
import { Replica } from '../../../../node/replication/replicas/replica.js';
import { JobFeatures } from '../../../../node/services/queues/core/job-feature.js';
import { WriteAheadLog } from '../../../../node/storage/write-ahead-log.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import { Connection } from '../../../../protocol/wire/connection.js';
import { startCluster } from '../scenario-helpers.js';

const IN_FLIGHT = 64;
const CLIENT_COUNT = 8;

/** Calls `observe` before each call of a method, until the returned function is called. */
function observeCalls<K extends string, T extends Record<K, (...args: never[]) => unknown>>(
  prototype: T,
  name: K,
  observe: (target: T, args: Parameters<T[K]>) => void,
): () => void {
  const original = prototype[name];
  Reflect.set(prototype, name, function (this: T, ...args: Parameters<T[K]>) {
    observe(this, args);
    return Reflect.apply(original, this, args);
  });
  return () => Reflect.set(prototype, name, original);
}

/** Returns the work of all nodes and clients during `run`, divided by `units`. */
async function countWork(units: number, run: () => Promise<unknown>) {
  const work = { iterations: 0, groupVisits: 0, machineVisits: 0, deadlineReads: 0, frames: 0, writes: 0, records: 0 };
  const add = (name: keyof typeof work, count = 1) => {
    work[name] += count / units;
  };
  const restorers = [
    observeCalls(Groups.prototype, 'propose', () => add('iterations')),
    observeCalls(Replica.prototype, 'flush', () => add('groupVisits')),
    observeCalls(Replica.prototype, 'apply', ({ applied, raft }) =>
      add('machineVisits', Number(applied < raft.commit)),
    ),
    observeCalls(JobFeatures.prototype, 'deadline', () => add('deadlineReads')),
    observeCalls(Connection.prototype, 'send', () => add('frames')),
    observeCalls(Connection.prototype, 'flush', ({ pendingBytes }) => add('writes', Number(pendingBytes > 0))),
    observeCalls(WriteAheadLog.prototype, 'append', (_, [{ entryBatches }]) => add('records', entryBatches.length)),
  ];
  try {
    await run();
  } finally {
    for (const restore of restorers) restore();
  }
  return work;
}

describe('three nodes with 32 shards', () => {
  let cluster: Awaited<ReturnType<typeof startCluster>>;
  const clients: Cluster[] = [];
  const clientAt = (i: number) => clients[i % CLIENT_COUNT] as Cluster;
  const sleep = (ms: number) =>
    cluster.result(new Promise<void>((resolve) => cluster.time.schedule(ms, resolve, cluster.testProcess)));
  const produce = async (count: number) => {
    for (let i = 0; i < count; i++) await cluster.result(clientAt(0).queue('jobs').produce(i));
  };
  const putRandomKeys = (rounds: number) => {
    const loops = Array.from({ length: IN_FLIGHT }, async (_, i) => {
      const cache = clientAt(i).cache();
      for (let j = 0; j < rounds; j++)
        await cache.set(`k${cluster.random.uint32() % 1000}`, j, { durability: 'quorum' });
    });
    return cluster.result(Promise.all(loops));
  };
  const hasUnapplied = (id: string) =>
    [...cluster.node(id).groups.shards()].some(({ applied, raft }) => applied < raft.commit);

  before(async () => {
    cluster = await startCluster({ shards: 32 });
    for (let i = 0; i < CLIENT_COUNT; i++) clients.push(await cluster.result(cluster.client(`c${i}`)));
  });
  beforeEach(() => sleep(5000));

  it('run fewer than 9 loop iterations per node and second while idle', async () => {
    expect((await countWork(3 * 10, () => sleep(10_000))).iterations).to.be.within(1, 9);
  });

  it('share frames, socket writes, log records and visits among puts to random keys', async () => {
    await putRandomKeys(10);
    const work = await countWork(IN_FLIGHT * 20, () => putRandomKeys(20));
    const bounds = { groupVisits: 5, machineVisits: 0.9, deadlineReads: 3.5, frames: 3.75, writes: 2.2, records: 2.3 };
    for (const [name, max] of Object.entries(bounds)) expect(work).to.have.property(name).within(0.1, max);
  });

  it("visit little more than the leader's state machine for one command at a time", async () => {
    await produce(20);
    const { machineVisits, deadlineReads } = await countWork(200, () => produce(200));
    expect(machineVisits).to.be.within(1, 1.3);
    expect(deadlineReads).to.be.within(1, 3.4);
  });

  it('stay ready while a follower postpones entries, and apply those without further commands', async () => {
    await produce(5);
    expect(cluster.ids.some(hasUnapplied)).to.equal(true);
    expect(cluster.ids.map((id) => cluster.node(id).notReadyReason())).to.deep.equal([null, null, null]);
    await sleep(250);
    expect(cluster.ids.some(hasUnapplied)).to.equal(false);
  });

  it('apply postponed entries at once if a read waits for them', async () => {
    await produce(5);
    const node = cluster.ids.find(hasUnapplied) as string;
    const startedAt = cluster.time.now();
    await cluster.result(clientAt(0).queue('jobs').size({ node }));
    expect(hasUnapplied(node)).to.equal(false);
    expect(cluster.time.now() - startedAt).to.be.below(20);
  });
});
