/**
 * Tests repair: a node whose disk has lost data resyncs from its peers. Until it is done, it does not vote and reports
 * that it is repairing.
 */
import { basename } from 'node:path';
import { expect } from 'chai';
import type { LogLocation } from '../../../../node/storage/write-ahead-log.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import {
  drainQueue,
  EnqueueLoad,
  makeLeader,
  SMALL_BUDGETS,
  STEP_TIMEOUT_MS,
  startCluster,
  waitForConvergence,
} from '../scenario-helpers.js';

const SEGMENT_HEADER_BYTES = 512;

describe('repair of a node with a corrupt disk', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let load: EnqueueLoad;

  beforeEach(async () => {
    cluster = await startCluster(SMALL_BUDGETS);
    client = await cluster.result(cluster.client('a'));
    load = new EnqueueLoad(cluster, client, { pause_ms: 5 });
    await load.waitForAcks(400);
  });

  const usedBytes = (path: string) =>
    cluster
      .disk('n3')
      .contents(path)
      .findLastIndex((byte) => byte !== 0);
  const nonEmptySegments = () =>
    cluster
      .machine('n3')
      .segments()
      .filter((path) => usedBytes(path) > SEGMENT_HEADER_BYTES);
  const flipBitAt = (path: string, byte: number) => cluster.disk('n3').flipBit(path, 8 * byte);
  const faultCount = (kind: string) => cluster.faultCounts.get(kind) ?? 0;
  const repairingGroups = () => ['c', 's0'].filter((group) => cluster.replica('n3', group)?.raft.isRepairing);

  /** Kinds of corruption, each with a function that injects it on n3. */
  const CORRUPTIONS: Record<string, () => void> = {
    'a corrupt record in the middle of its log': () => flipBitAt(nonEmptySegments()[0] ?? '', 4000),
    'a corrupt last write batch': () =>
      flipBitAt(nonEmptySegments().at(-1) ?? '', usedBytes(nonEmptySegments().at(-1) ?? '')),
    'a corrupt row in its state store': () => expect(cluster.machine('n3').corruptRow(cluster.random)).to.equal(true),
    'a missing log segment': () => cluster.machine('n3').erase(nonEmptySegments()[1] ?? ''),
    'no log': () => cluster.machine('n3').erase('/n3/log'),
    'no state store': () => cluster.machine('n3').erase('/n3/base'),
    'neither log nor state store': () => {
      cluster.machine('n3').erase('/n3/log');
      cluster.machine('n3').erase('/n3/base');
    },
  };

  function corrupt(kind: string): void {
    cluster.kill('n3');
    cluster.machine('n3').recordCorruption();
    CORRUPTIONS[kind]?.();
  }

  /** Starts n3, and restarts it if it exits on detecting the corruption. */
  function startWithRestarts(): void {
    cluster.onNodeExit = (id) => {
      if (id === 'n3') cluster.time.schedule(100, () => cluster.start(id), null);
    };
    cluster.start('n3');
  }

  async function expectNothingLost(): Promise<void> {
    await load.stop();
    for (const group of ['c', 's0']) expect(await waitForConvergence(cluster, group), group).to.equal(true);
    const bodies = await drainQueue(cluster, client.queue());
    expect(bodies).to.include.members(load.acknowledged);
    expect(new Set(bodies).size, 'nothing twice').to.equal(bodies.length);
  }

  for (const kind of Object.keys(CORRUPTIONS))
    it(`reports the repair, resyncs and rejoins as a full member if it has ${kind}`, async () => {
      corrupt(kind);
      startWithRestarts();
      await cluster.until(() => repairingGroups().length === 2, STEP_TIMEOUT_MS);
      const { value } = await cluster.result(client.admin('status', {}, { node: 'n3' }));
      expect((value as { groups: Record<string, object> }).groups['s0']).to.include({ repairing: true });
      await load.waitForAcks(20);
      await cluster.until(() => faultCount('repaired') === 1 && repairingGroups().length === 0, STEP_TIMEOUT_MS);
      expect(load.failures).to.deep.equal([]);
      await load.waitForAcks(20);
      await expectNothingLost();
      await makeLeader(cluster, 'n3', 's0');
      cluster.kill('n2');
      await cluster.result(client.queue().enqueue('served'));
    });

  it('needs no repair if a checkpoint covers the missing log segment', async () => {
    // The oldest segment is unnecessary once all entries after both groups' checkpoints are in later segments.
    const oldest = () => nonEmptySegments()[0] ?? '';
    const isCheckpointed = (group: string) => {
      const log = cluster.replica('n3', group)?.raft.log;
      const next = log?.batchAt((cluster.machine('n3').checkpoint(group)?.index ?? 0) + 1);
      return (
        next === undefined || (next.location as LogLocation | null)?.segment !== Number.parseInt(basename(oldest()), 10)
      );
    };
    while (!isCheckpointed('c') || !isCheckpointed('s0')) await load.waitForAcks(5);
    cluster.kill('n3');
    cluster.machine('n3').erase(oldest());
    cluster.start('n3');
    await load.waitForAcks(20);
    await expectNothingLost();
    expect(faultCount('damaged')).to.equal(0);
  });

  it('acknowledges nothing while a second member is down, and completes the repair when that member returns', async () => {
    corrupt('neither log nor state store');
    cluster.kill('n2');
    startWithRestarts();
    await cluster.advance(5000);
    expect(repairingGroups()).to.deep.equal(['c', 's0']);
    for (const group of ['c', 's0']) expect(cluster.leaders(group), 'there is no majority').to.deep.equal([]);
    const before = load.acknowledged.length;
    await cluster.advance(2000);
    expect(load.acknowledged.length).to.equal(before);
    cluster.start('n2');
    await cluster.until(() => faultCount('repaired') === 1, STEP_TIMEOUT_MS);
    await load.waitForAcks(20);
    await expectNothingLost();
  });

  it('completes the repair even if the leader lost power after reporting its term to the repairing node', async () => {
    // Repair n1, because it is the node that opens the links, and so does not notice that its link to n3 is dead after
    // the power cut.
    cluster.kill('n1');
    cluster.machine('n1').recordCorruption();
    cluster.machine('n1').erase('/n1/log');
    cluster.kill('n2');
    cluster.start('n1');
    await cluster.advance(2000);
    cluster.cutPower('n3');
    cluster.start('n2', 'n3');
    await makeLeader(cluster, 'n3', 'c', 's0');
    await cluster.until(() => faultCount('repaired') === 1, STEP_TIMEOUT_MS);
    await expectNothingLost();
  });

  it('resumes the repair after repeated power cuts during it', async () => {
    corrupt('neither log nor state store');
    for (let ms = 20; ms < 400; ms += 40) {
      cluster.start('n3');
      await cluster.advance(ms);
      cluster.cutPower('n3');
    }
    startWithRestarts();
    await cluster.until(() => faultCount('repaired') > 0 && repairingGroups().length === 0, STEP_TIMEOUT_MS);
    await expectNothingLost();
  });

  it('repairs again after each further corruption', async () => {
    for (const kind of ['no log', 'no state store', 'a corrupt record in the middle of its log']) {
      const before = faultCount('repaired');
      corrupt(kind);
      startWithRestarts();
      await cluster.until(() => faultCount('repaired') > before && repairingGroups().length === 0, STEP_TIMEOUT_MS);
      await load.waitForAcks(200);
    }
    await expectNothingLost();
  });

  it('does not lose entries that only the corrupt node and one other node had acknowledged', async () => {
    // n2 is partitioned, so acknowledged entries are only on n1 and n3.
    cluster.isolate('n2');
    await load.waitForAcks(50);
    cluster.kill('n1');
    corrupt('neither log nor state store');
    startWithRestarts();
    cluster.heal();
    await cluster.advance(5000);
    expect(cluster.leaders('s0'), 'n2 must not lead with the vote of n3').to.deep.equal([]);
    cluster.start('n1');
    await cluster.until(() => faultCount('repaired') === 1, STEP_TIMEOUT_MS);
    await expectNothingLost();
  });
});
