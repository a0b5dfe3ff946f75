/** Repair: a node whose disk has lost some of its data refills from the others. Until that is complete, it has no vote, and says so. */
import { basename } from 'node:path';
import { expect } from 'chai';
import type { LogLocation } from '../../node/storage/log.js';
import type { Cluster } from '../../protocol/client/types.js';
import type { SimulatedCluster } from './cluster.js';
import { agreed, drained, Load, lead, running, SMALL, SOON_MS } from './words.js';

/** Bytes of a segment's header. */
const HEADER_BYTES = 512;

describe('repair of a node with a corrupt disk', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let load: Load;

  beforeEach(async () => {
    cluster = await running(SMALL);
    client = await cluster.result(cluster.client('a'));
    load = new Load(cluster, client, { pause_ms: 5 });
    await load.flows(400);
  });

  const used = (path: string) =>
    cluster
      .disk('n3')
      .contents(path)
      .findLastIndex((byte) => byte !== 0);
  const full = () =>
    cluster
      .machine('n3')
      .segments()
      .filter((path) => used(path) > HEADER_BYTES);
  const flip = (path: string, byte: number) => cluster.disk('n3').flip(path, 8 * byte);
  const count = (what: string) => cluster.faults.get(what) ?? 0;
  const repairing = () => ['c', 's0'].filter((group) => cluster.replica('n3', group)?.raft.isRepairing);

  /** Kinds of damage, each with a function that causes it. */
  const DAMAGES: Record<string, () => void> = {
    'a corrupt record in the middle of its log': () => flip(full()[0] ?? '', 4000),
    'a corrupt last write batch': () => flip(full().at(-1) ?? '', used(full().at(-1) ?? '')),
    'a corrupt row in its state store': () => expect(cluster.machine('n3').rotRow(cluster.random)).to.equal(true),
    'a missing log segment': () => cluster.machine('n3').lose(full()[1] ?? ''),
    'no log': () => cluster.machine('n3').lose('/n3/log'),
    'no state store': () => cluster.machine('n3').lose('/n3/base'),
    'neither log nor state store': () => {
      cluster.machine('n3').lose('/n3/log');
      cluster.machine('n3').lose('/n3/base');
    },
  };

  function damage(what: string): void {
    cluster.kill('n3');
    cluster.machine('n3').damaged();
    DAMAGES[what]?.();
  }

  /** Starts the node, and again if it ends because it finds the damage. */
  function start(): void {
    cluster.died = (id) => {
      if (id === 'n3') cluster.time.add(100, () => cluster.start(id), null);
    };
    cluster.start('n3');
  }

  async function kept(): Promise<void> {
    await load.stop();
    for (const group of ['c', 's0']) expect(await agreed(cluster, group), group).to.equal(true);
    const bodies = await drained(cluster, client.queue());
    expect(bodies).to.include.members(load.acknowledged);
    expect(new Set(bodies).size, 'nothing twice').to.equal(bodies.length);
  }

  for (const what of Object.keys(DAMAGES))
    it(`reports the repair, resyncs and rejoins as a full member if it has ${what}`, async () => {
      damage(what);
      start();
      await cluster.until(() => repairing().length === 2, SOON_MS);
      const { value } = await cluster.result(client.admin('status', {}, { node: 'n3' }));
      expect((value as { groups: Record<string, object> }).groups['s0']).to.include({ repairing: true });
      await load.flows(20);
      await cluster.until(() => count('repaired') === 1 && repairing().length === 0, SOON_MS);
      expect(load.failures).to.deep.equal([]);
      await load.flows(20);
      await kept();
      await lead(cluster, 'n3', 's0');
      cluster.kill('n2');
      await cluster.result(client.queue().enqueue('served'));
    });

  it('needs no repair if a checkpoint covers the missing log segment', async () => {
    // The checkpoints of both groups replace the oldest segment once the next one has all entries behind them.
    const oldest = () => full()[0] ?? '';
    const isWritten = (group: string) => {
      const log = cluster.replica('n3', group)?.raft.log;
      const next = log?.batchAt((cluster.machine('n3').checkpoint(group)?.index ?? 0) + 1);
      return (
        next === undefined || (next.location as LogLocation | null)?.segment !== Number.parseInt(basename(oldest()), 10)
      );
    };
    while (!isWritten('c') || !isWritten('s0')) await load.flows(5);
    cluster.kill('n3');
    cluster.machine('n3').lose(oldest());
    cluster.start('n3');
    await load.flows(20);
    await kept();
    expect(count('damaged')).to.equal(0);
  });

  it('acknowledges nothing while a second member is down, and completes the repair when that member returns', async () => {
    damage('neither log nor state store');
    cluster.kill('n2');
    start();
    await cluster.pass(5000);
    expect(repairing()).to.deep.equal(['c', 's0']);
    for (const group of ['c', 's0']) expect(cluster.leaders(group), 'there is no majority').to.deep.equal([]);
    const before = load.acknowledged.length;
    await cluster.pass(2000);
    expect(load.acknowledged.length).to.equal(before);
    cluster.start('n2');
    await cluster.until(() => count('repaired') === 1, SOON_MS);
    await load.flows(20);
    await kept();
  });

  it('finds the leader even if that node lost power after reporting its term', async () => {
    // n1 opens the links, and believes that the one to n3 still works.
    cluster.kill('n1');
    cluster.machine('n1').damaged();
    cluster.machine('n1').lose('/n1/log');
    cluster.kill('n2');
    cluster.start('n1');
    await cluster.pass(2000);
    cluster.cutPower('n3');
    cluster.start('n2', 'n3');
    await lead(cluster, 'n3', 'c', 's0');
    await cluster.until(() => count('repaired') === 1, SOON_MS);
    await kept();
  });

  it('resumes the repair after repeated power cuts during it', async () => {
    damage('neither log nor state store');
    for (let ms = 20; ms < 400; ms += 40) {
      cluster.start('n3');
      await cluster.pass(ms);
      cluster.cutPower('n3');
    }
    start();
    await cluster.until(() => count('repaired') > 0 && repairing().length === 0, SOON_MS);
    await kept();
  });

  it('repairs again after each further corruption', async () => {
    for (const what of ['no log', 'no state store', 'a corrupt record in the middle of its log']) {
      const before = count('repaired');
      damage(what);
      start();
      await cluster.until(() => count('repaired') > before && repairing().length === 0, SOON_MS);
      await load.flows(200);
    }
    await kept();
  });

  it('does not lose entries that only the corrupt node and one other node had acknowledged', async () => {
    // n2 hears nothing, so acknowledged entries are on n1 and n3.
    cluster.isolate('n2');
    await load.flows(50);
    cluster.kill('n1');
    damage('neither log nor state store');
    start();
    cluster.heal();
    await cluster.pass(5000);
    expect(cluster.leaders('s0'), 'n2 must not lead with the vote of n3').to.deep.equal([]);
    cluster.start('n1');
    await cluster.until(() => count('repaired') === 1, SOON_MS);
    await kept();
  });
});
