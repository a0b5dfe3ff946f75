/**
 * Tests a real node whose data is corrupted while it is down: it quarantines the data, resyncs from its peers, and only
 * then votes again.
 */
import { closeSync, cpSync, openSync, readdirSync, readSync, renameSync, rmSync, statSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import type { Cluster, DataCorruption, NodeState } from '../../../protocol/client/index.js';
import { findFreeAddresses } from '../../../tui/supervisor/ports.js';
import { type TestCluster, useClusters } from '../../support/processes/cluster.js';
import { RealNode } from '../../support/processes/real-node.js';
import { until } from '../../support/until.js';

/** Flags for small log and memory budgets, so that checkpoints and log compaction happen early. */
const SMALL_BUDGET_FLAGS = ['--segment-bytes', '262144', '--log-budget', '1048576', '--memory-budget', '1048576'];
const MESSAGE_BODY = 'x'.repeat(10_000);
/** Enough messages to exceed the node's log budget. */
const MESSAGE_COUNT = 200;

interface LogListingRow {
  readonly index: number;
  readonly kind: string;
  readonly command: string;
}

/** Enqueues more data than the log retains. */
async function fillQueue(client: Cluster): Promise<void> {
  const queue = client.queue();
  for (let i = 0; i < MESSAGE_COUNT; i += 20)
    await Promise.all(Array.from({ length: 20 }, (_, nth) => queue.enqueue(`${i + nth} ${MESSAGE_BODY}`)));
}

/** Waits for the checkpoint that follows a new shard's rules switch. Returns an index that precedes all messages. */
async function waitForEmptyCheckpoint(cluster: TestCluster, id: string): Promise<number> {
  await until(`${id} has written its first checkpoint`, async () => (await cluster.replica('s0', id)).checkpoint > 0);
  return (await cluster.replica('s0', id)).last;
}

describe('repair of a real node with corrupt data', () => {
  const createCluster = useClusters();
  let cluster: TestCluster;
  let client: Cluster;
  let emptyIndex: number;

  beforeEach(async () => {
    cluster = await createCluster({ flags: SMALL_BUDGET_FLAGS });
    await cluster.start();
    client = await cluster.client();
    emptyIndex = await waitForEmptyCheckpoint(cluster, 'n3');
    await fillQueue(client);
  });

  async function state(id: string): Promise<NodeState> {
    return (await client.admin('status', {}, { node: id })).value as NodeState;
  }

  /** Lists the directories that the node has quarantined. */
  const listQuarantined = (id: string) =>
    readdirSync(cluster.node(id).plan.data)
      .filter((name) => name.includes('.damaged-'))
      .sort();

  async function waitForCheckpoint(id: string): Promise<void> {
    await until(
      `${id} has checkpointed messages`,
      async () => ((await state(id)).groups['s0']?.checkpoint ?? 0) > emptyIndex,
    );
  }

  /**
   * Waits until the node is repaired, then checks that the cluster keeps working with it when another node is killed.
   */
  async function expectRecovery(id: string): Promise<void> {
    await until(`${id} is repaired`, async () => {
      const { repair, groups } = await state(id);
      return repair === null && Object.values(groups).every(({ repairing }) => !repairing);
    });
    const other = cluster.node(await cluster.leader('s0')).id;
    await cluster.kill(other === id ? 'n1' : other);
    expect(await client.queue().enqueue('the last')).to.equal(MESSAGE_COUNT + 1);
    expect(await client.queue().size()).to.equal(MESSAGE_COUNT + 1);
    const first = await client.queue().dequeue();
    expect(first?.body).to.match(/^\d+ x/);
  }

  /**
   * Starts the stopped node `id` while n2 is down, asserts that it reports the corruption and waits for n2, then starts
   * n2.
   */
  async function expectWaitingForRepair(id: string, ...corruptions: readonly DataCorruption[]): Promise<void> {
    await cluster.kill('n2');
    await cluster.node(id).start();
    // A node that detects corruption after starting closes its connections and restarts within the same process.
    const awaitedPeers = async () => (await state(id).catch(() => undefined))?.repair?.unheard.join();
    await until(`${id} waits for n2`, async () => (await awaitedPeers()) === 'n2');
    const { repair, groups } = await state(id);
    expect(repair?.damaged).to.deep.equal(corruptions);
    for (const group of Object.values(groups))
      expect(group).to.deep.include({ repairing: true, role: 'follower', leader: '' });
    await cluster.start('n2');
  }

  it('recovers from a bit flip in the middle of its log', async () => {
    await cluster.kill('n3');
    const [first] = listSegments(cluster.node('n3'));
    flipBitAt(first ?? '', 0.5);
    await expectWaitingForRepair('n3', { part: 'log', aside: 'log.damaged-1' });
    await expectRecovery('n3');
  });

  it('recovers from a deleted log, twice in a row', async () => {
    for (let times = 0; times < 2; times++) {
      await cluster.kill('n3');
      rmSync(join(cluster.node('n3').plan.data, 'log'), { recursive: true });
      await expectWaitingForRepair('n3', { part: 'log', aside: '' });
      await until('n3 is repaired', async () => (await state('n3')).repair === null);
    }
    await expectRecovery('n3');
  });

  it('recovers from a corrupt row in its state store automatically, within the same process', async () => {
    const node = cluster.node('n3');
    await waitForCheckpoint('n3');
    await until('n3 has deleted its first log segment', () => !/\/0+1\.log$/.test(listSegments(node)[0] ?? ''));
    await cluster.kill('n3');
    // Corrupt a message body, so that the row stays well-formed but its content is wrong.
    expect(corruptPages(join(node.plan.data, 'base', 'data.mdb'), Buffer.from('xxxxxxxx'))).to.be.above(0);
    // The log is quarantined too, because it is useless without the checkpoint that replaced its first entries.
    await expectWaitingForRepair(
      'n3',
      { part: 'base', aside: 'base.damaged-1' },
      { part: 'log', aside: 'log.damaged-1' },
    );
    const logEvents = node.log().map(({ msg }) => msg);
    expect(logEvents.slice(logEvents.lastIndexOf('starting'))).to.include.members([
      'damaged',
      'restarting to repair data',
    ]);
    await expectRecovery('n3');
  });

  it('recovers from many bit flips in its state store within a few restarts', async () => {
    await waitForCheckpoint('n3');
    await cluster.kill('n3');
    const node = cluster.node('n3');
    const path = join(node.plan.data, 'base', 'data.mdb');
    for (let at = 0.02; at < 1; at += 0.02) flipBitAt(path, at);
    let starts = 0;
    // A node rejoins its cluster before it has read its rows, so it may detect the corruption only after starting.
    await until('n3 has quarantined its state store', async () => {
      if (node.pid === 0) {
        expect(++starts, 'starts').to.be.at.most(10);
        await node.start().catch(() => {});
      }
      return listQuarantined('n3').includes('base.damaged-1');
    });
    await expectRecovery('n3');
  });

  it('recovers from the deletion of both its log and its state store', async () => {
    await waitForCheckpoint('n3');
    await cluster.kill('n3');
    const { data } = cluster.node('n3').plan;
    for (const part of ['log', 'base']) rmSync(join(data, part), { recursive: true });
    await cluster.node('n3').start();
    const { groups } = await state('n3');
    expect(Object.keys(groups)).to.have.members(['c', 's0']);
    await expectRecovery('n3');
  });
});

describe('a single node with corrupt data', () => {
  const createCluster = useClusters();

  it('exits promptly, reports the corrupt file, and quarantines nothing', async () => {
    const cluster = await createCluster({ nodes: 1, flags: SMALL_BUDGET_FLAGS });
    await cluster.start();
    const client = await cluster.client();
    const emptyIndex = await waitForEmptyCheckpoint(cluster, 'n1');
    const enqueued = Array.from({ length: 50 }, () => client.queue().enqueue(MESSAGE_BODY));
    await Promise.all(enqueued);
    const replica = async () => cluster.replica('s0', 'n1');
    await until('a checkpoint has messages', async () => (await replica()).checkpoint > emptyIndex);
    const node = cluster.node('n1');
    await node.kill();
    const { data } = node.plan;
    corruptPages(join(data, 'base', 'data.mdb'), Buffer.from('xxxxxxxx'));
    const { code, stderr } = await node.startExpectingExit();
    expect(code).to.equal(1);
    expect(stderr)
      .to.contain(join(data, 'base', 'data.mdb'))
      .and.contain('fails its checksum');
    expect(readdirSync(data)).to.include.members(['base', 'log']).and.not.include('base.damaged-1');
    const restarts = node.log().filter(({ msg }) => msg === 'restarting to repair data');
    expect(restarts).to.have.length.of.at.most(3);
  });
});

/** Lists the paths of a node's log segments, oldest first. */
function listSegments({ plan }: RealNode): string[] {
  const directory = join(plan.data, 'log');
  return readdirSync(directory)
    .filter((name) => name.endsWith('.log'))
    .sort()
    .map((name) => join(directory, name));
}

/** Flips one bit at the given fraction of a file's length. */
function flipBitAt(path: string, fraction: number): void {
  modifyByte(path, Math.floor(statSync(path).size * fraction), (byte) => byte ^ 4);
}

/** Flips a bit in the first occurrence of `pattern` in each page of a file. Returns the number of pages changed. */
function corruptPages(path: string, pattern: Buffer): number {
  const page = 4096;
  const fd = openSync(path, 'r+');
  const bytes = Buffer.alloc(page);
  let changedPages = 0;
  for (let offset = 0; readSync(fd, bytes, 0, page, offset) > 0; offset += page) {
    const at = bytes.indexOf(pattern);
    if (at < 0) continue;
    changedPages++;
    writeSync(fd, Buffer.from([(bytes[at + 3] ?? 0) ^ 1]), 0, 1, offset + at + 3);
  }
  closeSync(fd);
  return changedPages;
}

function modifyByte(path: string, offset: number, transform: (byte: number) => number): void {
  const fd = openSync(path, 'r+');
  const byte = Buffer.alloc(1);
  readSync(fd, byte, 0, 1, offset);
  writeSync(fd, Buffer.from([transform(byte[0] ?? 0)]), 0, 1, offset);
  closeSync(fd);
}

describe('a member whose missing log entries were compacted', () => {
  const createCluster = useClusters();

  it('receives a snapshot, and both the member and the leader report the transfer', async () => {
    // Use a long election timeout, because a leader that is replaced on a busy machine would not report the snapshot.
    const cluster = await createCluster({ flags: SMALL_BUDGET_FLAGS, election_ms: 60_000 });
    await cluster.start();
    const client = await cluster.client();
    const leaders = [await cluster.leader('c'), await cluster.leader('s0')];
    const [, sender = ''] = leaders;
    const laggingNode = [...cluster.nodes.keys()].find((id) => !leaders.includes(id)) ?? '';
    const state = (id: string) => cluster.replica('s0', id);
    await cluster.kill(laggingNode);
    await fillQueue(client);
    await until('the leader has compacted its log', async () => (await state(sender)).first > 1);
    const rows = (await client.admin('log', { group: 's0', count: 5, from: 1 }, { node: sender }))
      .value as LogListingRow[];
    // This may be the only row, because a checkpoint of the newest entry leaves no entries after it.
    expect(rows[0]?.kind).to.equal('released');
    expect(rows[0]?.command).to.match(
      new RegExp(`^entries up to ${rows[0]?.index} were compacted; the checkpoint at \\d+ replaces them$`),
    );
    await cluster.start(laggingNode);
    await until(`${laggingNode} has a snapshot`, async () => (await state(laggingNode)).installed != null);
    const { installed, installing } = await state(laggingNode);
    expect(installing).to.equal(false);
    expect(installed?.bytes).to.be.above((MESSAGE_COUNT * MESSAGE_BODY.length) / 2);
    const sent = () =>
      cluster
        .node(sender)
        .log()
        .find(({ msg, group }) => msg === 'snapshot sent' && group === 's0');
    await until('the leader has logged the snapshot', () => sent() !== undefined);
    expect(sent()).to.include({ to: laggingNode, bytes: installed?.bytes, index: installed?.index });
  });
});

describe('a member whose data directory was copied while it ran', () => {
  const createCluster = useClusters();

  /** Copies a node's data directory as of one instant, like a snapshot of its machine. */
  function copyDataDirectory(node: RealNode, target: string): void {
    node.pause();
    // Skip the lock file, which is a socket while the node runs.
    cpSync(node.plan.data, target, { recursive: true, filter: (path) => !path.endsWith('.lock') });
    node.resume();
  }

  it('resyncs if its data directory is rolled back to the copy, because the leader knows what the member has acknowledged since', async () => {
    // Use a long election timeout, because a new leader would not know what the node had acknowledged.
    const cluster = await createCluster({ election_ms: 60_000 });
    await cluster.start();
    const client = await cluster.client();
    const leader = await cluster.leader('s0');
    const node = cluster.node([...cluster.nodes.keys()].find((id) => id !== leader) ?? '');
    await client.queue().enqueue(1);
    const { data } = node.plan;
    const copy = join(cluster.directory, 'copy');
    copyDataDirectory(node, copy);
    await client.queue().enqueue(2);
    const { commit: newest } = await cluster.replica('s0', leader);
    const acknowledged = async () => (await cluster.replica('s0', leader)).match[node.id] ?? 0;
    await until('the follower has acknowledged the entry', async () => (await acknowledged()) >= newest);
    await node.kill();
    rmSync(data, { recursive: true });
    renameSync(copy, data);
    await node.start();
    await until('the node has detected the rollback', () =>
      node.log().some(({ msg, part }) => msg === 'damaged' && part === 'folder'),
    );
    await until('the node is repaired', async () => {
      const { repairing, commit } = await cluster.replica('s0', node.id);
      return !repairing && commit >= newest;
    });
  });

  it('detects that another process is running on the copy', async () => {
    const cluster = await createCluster();
    await cluster.start();
    const client = await cluster.client();
    await client.queue().enqueue(1);
    const node = cluster.node('n1');
    const data = join(cluster.directory, 'copy');
    copyDataDirectory(node, data);
    const [listen = ''] = await findFreeAddresses(1);
    const twin = new RealNode({ ...node.plan, data, listen });
    cluster.nodes.set('its twin', twin);
    await twin.start();
    const findCorruptionLine = () => node.log().find(({ msg, part }) => msg === 'damaged' && part === 'folder');
    await until(
      'the node has detected its twin',
      async () => (await client.queue().enqueue(2)) > 0 && findCorruptionLine() !== undefined,
    );
    expect(findCorruptionLine()?.['error']).to.contain('another process is running on a copy of it');
  });
});
