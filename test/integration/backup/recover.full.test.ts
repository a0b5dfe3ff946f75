/** Tests `concord-node recover` on the data directories of real nodes that were killed. */
import { createHash } from 'node:crypto';
import { existsSync, lstatSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { expect } from 'chai';
import { realFileSystem } from '../../../node/environment/real-file-system.js';
import { fromCallback } from '../../../node/process/startup/join.js';
import { createRealEnvironment } from '../../../node/process/startup/real-environment.js';
import { type Identity, readIdentity, writeIdentity } from '../../../node/storage/identity.js';
import { SECTOR_BYTES } from '../../../node/storage/log-format.js';
import type { Cluster } from '../../../protocol/client/index.js';
import type { ResultOf } from '../../../protocol/schema/operations.js';
import { type TestCluster, useClusters } from '../../support/processes/cluster.js';
import { expectRejection } from '../../support/processes/local-cluster.js';
import { queuesByShard, withRestoredNode } from '../../support/processes/restored-node.js';
import { runBash } from '../../support/processes/shell.js';
import { alterRow } from '../../support/storage/stored-rows.js';
import { until } from '../../support/until.js';

const peekBodies = async (client: Cluster, queue: string) =>
  (await client.queue(queue).peek({ n: 100 })).map(({ body }) => body);

/** Waits until the given nodes have applied everything that the leaders of `groups` have applied. */
async function waitForReplication(
  cluster: TestCluster,
  groups: readonly string[],
  ...ids: readonly string[]
): Promise<void> {
  for (const group of groups) {
    const { applied } = await cluster.replica(group, await cluster.leader(group));
    for (const id of ids)
      await until(`${id} has ${group}`, async () => (await cluster.replica(group, id)).applied >= applied);
  }
}

/** Calls `change` for each occurrence of `text` in the directory's files, and writes the changed files back. */
function corruptFiles(directory: string, text: string, change: (bytes: Buffer, at: number) => void): void {
  let occurrences = 0;
  for (const name of readdirSync(directory)) {
    const bytes = readFileSync(join(directory, name));
    for (let at = bytes.indexOf(text); at >= 0; at = bytes.indexOf(text, at + 1), occurrences++) change(bytes, at);
    writeFileSync(join(directory, name), bytes);
  }
  expect(occurrences, `${text} in ${directory}`).to.be.above(0);
}

const flipBit = (bytes: Buffer, at: number) => void bytes.writeUInt8(bytes.readUInt8(at) ^ 1, at);

describe('recovery from a lost majority', function () {
  this.timeout(120_000);
  const createCluster = useClusters();

  it('restores the data of one surviving node, leaves its directory unchanged, and rejects fencing tokens issued after that node died', async () => {
    const cluster = await createCluster({ shards: 2 });
    const { directory } = cluster;
    await cluster.start();
    const client = await cluster.client();
    const large = Buffer.alloc(1_500_000, 'large file');
    await client.queue('jobs').enqueue('kept');
    await client.cache().set('key', 'value', { durability: 'quorum' });
    await client.files.put('large', large);
    await until('n3 has the file', async () => (await client.files.stat('large'))?.on.includes('n3') === true);
    await waitForReplication(cluster, client.groups, 'n3');
    const whileRunning = await runBash(directory, 'concord-node recover --output r.backup n3');
    expect([whileRunning.code, whileRunning.err]).to.deep.equal([
      2,
      whileRunning.err.match(/.*in use by a running node.*\n/)?.[0],
    ]);
    await cluster.kill('n3');
    const later = await client.lock('leader').acquire();
    await cluster.kill();

    await runBash(directory, 'chmod -R a-w n3');
    const before = fingerprintTree(join(directory, 'n3'));
    const { code, out, err } = await runBash(directory, 'concord-node recover --output - n3 | cat > r.backup');
    expect([code, out], err).to.deep.equal([0, '']);
    expect(err).to.match(/from n3 .*: c s0 s1\n.*may be missing.*may appear.*setup --from/s);
    await runBash(directory, 'chmod -R u+w n3');
    expect(fingerprintTree(join(directory, 'n3'))).to.deep.equal(before);
    await withRestoredNode(directory, 'r.backup', async (restored) => {
      expect(await peekBodies(restored, 'jobs')).to.deep.equal(['kept']);
      expect(await restored.cache().get('key')).to.equal('value');
      expect((await buffer(restored.files.get('large'))).equals(large)).to.equal(true);
      await expectRejection(restored.queue('jobs').enqueue('stale', { fence: later.fence }), 'FENCED');
      expect((await restored.lock('leader').acquire()).token).to.be.above(later.token);
    });
  });

  it('uses the most recent intact replica, and takes file chunks from any surviving node', async () => {
    const cluster = await createCluster();
    const { directory } = cluster;
    await cluster.start();
    const client = await cluster.client();
    for (const name of ['first', 'second']) await client.files.put(name, Buffer.from(`the ${name} file`));
    await until('all nodes have the files', async () => {
      const files = await Promise.all([client.files.stat('first'), client.files.stat('second')]);
      return files.every((file) => file?.on.length === 3);
    });
    await client.queue().enqueue('on all nodes');
    await waitForReplication(cluster, client.groups, 'n1', 'n2', 'n3');
    await cluster.kill('n3');
    await client.queue().enqueue('in the checkpoint');
    await client.admin('backup', { group: 's0' }, { node: await cluster.leader('s0') });
    const mostRecent = await cluster.leader('s0');
    await client.queue().enqueue('in the log');
    await client.queue().enqueue('torn '.repeat(1000));
    await cluster.kill();
    corruptFiles(join(directory, mostRecent, 'files'), 'the first file', flipBit);
    corruptFiles(join(directory, 'n3', 'files'), 'the second file', flipBit);

    /** Recovers from n3 and from a modified copy of the most up-to-date data directory. */
    const recover = async (change: (copy: string) => unknown) => {
      await runBash(directory, `rm -rf copy; cp -a ${mostRecent} copy`);
      await change(join(directory, 'copy'));
      const result = await runBash(directory, 'concord-node recover --output r.backup n3 copy');
      expect(result.code, result.err).to.equal(0);
      const { messages, missing_chunks } = JSON.parse(
        (await runBash(directory, 'concord backup --verify r.backup --json')).out,
      ).result as { messages: number; missing_chunks: number };
      expect(missing_chunks).to.equal(0);
      return { messages, source: /from (\w+) .* s0\n/.exec(result.out)?.[1], warnings: result.err };
    };
    expect(await recover(() => {})).to.deep.equal({ messages: 4, source: mostRecent, warnings: '' });

    const tear = (bytes: Buffer, at: number) => bytes.fill(0, at + 2 * SECTOR_BYTES - (at % SECTOR_BYTES));
    const torn = await recover((copy) => corruptFiles(join(copy, 'log'), 'torn '.repeat(1000), tear));
    expect(torn).to.deep.equal({ messages: 3, source: mostRecent, warnings: '' });

    const corruptions: Record<string, (copy: string) => unknown> = {
      'the log is corrupt': (copy) => corruptFiles(join(copy, 'log'), 'in the log', flipBit),
      's0 is corrupt': (copy) => corruptFiles(join(copy, 'base'), 'in the checkpoint', flipBit),
      'the replica of s0 is corrupt': (copy) =>
        alterRow(createRealEnvironment().stores, copy, { group: 's0', table: 'queues.ids' }, () => Buffer.of(0xc1)),
      's0 is under repair': async (copy) => {
        const identity = (await fromCallback<Identity | null>((done) =>
          readIdentity(realFileSystem, copy, done),
        )) as Identity;
        await fromCallback<void>((done) =>
          writeIdentity(realFileSystem, copy, { ...identity, repairing: ['s0'] }, done),
        );
      },
    };
    for (const [warning, change] of Object.entries(corruptions)) {
      const { warnings, ...result } = await recover(change);
      expect(result, warning).to.deep.equal({ messages: 1, source: 'n3' });
      expect(warnings).to.include(warning);
    }
    const withoutLog = await runBash(
      directory,
      'rm -r copy/log; concord-node recover --output x --allow-missing-shards copy',
    );
    expect([withoutLog.code, existsSync(join(directory, 'x'))]).to.deep.equal([1, false]);
    expect(withoutLog.err).to.include('no directory has an intact replica of Raft group c');
  });

  it('requires --allow-missing-shards if shards have moved away from the surviving node, and restores those shards empty', async () => {
    const cluster = await createCluster({ shards: 6 });
    const { directory } = cluster;
    await cluster.start();
    const client = await cluster.client();
    const queues = queuesByShard(client);
    for (const queue of queues.values()) await client.queue(queue).enqueue('before the move');
    for (const id of ['n4', 'n5']) await cluster.join(id);
    let lost: string[] = [];
    let survivor = '';
    await until('shards have moved', async () => {
      const map = (await client.read('shard.map', [])).value as ResultOf<'shard.map'>;
      const groupsWithout = (id: string) =>
        map.filter(([, replicas]) => !replicas.includes(id)).map(([group]) => group);
      survivor = ['n1', 'n2', 'n3'].find((id) => groupsWithout(id).length > 0) ?? '';
      lost = groupsWithout(survivor);
      return survivor !== '' && map.every(([, , , , settled]) => settled) && groupsWithout('n4').length < 6;
    });
    await waitForReplication(cluster, ['c'], survivor);
    const { fence } = await client.lock('leader').acquire();
    await cluster.kill();

    const rejected = await runBash(directory, `concord-node recover --output r.backup ${survivor}`);
    expect([rejected.code, existsSync(join(directory, 'r.backup'))]).to.deep.equal([1, false]);
    for (const shard of [...lost, '--allow-missing-shards']) expect(rejected.err).to.include(shard);
    const allowed = await runBash(
      directory,
      `concord-node recover --output r.backup --allow-missing-shards ${survivor}`,
    );
    const missing = /will be empty: (.*)/.exec(allowed.out)?.[1]?.split(' ') ?? [];
    expect(missing).to.include.members(lost);
    await withRestoredNode(directory, 'r.backup', async (restored) => {
      for (const [shard, queue] of queues) {
        expect(await peekBodies(restored, queue), shard).to.deep.equal(
          missing.includes(shard) ? [] : ['before the move'],
        );
        await expectRejection(restored.queue(queue).enqueue('stale', { fence }), 'FENCED');
        await restored.queue(queue).enqueue('new');
        expect((await restored.queue(queue).peek({ n: 2 })).at(-1)?.id).to.be.above(2 ** 40);
      }
    });
    const all = await runBash(
      directory,
      'concord-node recover --output all.backup n? && concord backup --verify all.backup',
    );
    expect(all.out, all.err).to.match(/messages 6 .*missing_shards -/);
  });

  it('omits a log entry that an operator has skipped', async () => {
    const cluster = await createCluster({ flags: ['--faults'] });
    await cluster.start();
    const client = await cluster.client();
    const concord = `concord --connect ${cluster.addresses.join()}`;
    const stopAt = async (body: string) => {
      await client
        .queue()
        .enqueue(body, { timeout_ms: 500 })
        .catch(() => {});
      await until('s0 has stopped', async () => (await cluster.replica('s0', 'n1')).stopped != null);
      return (await cluster.replica('s0', 'n1')).stopped?.index;
    };
    await client.queue().enqueue('first');
    await runBash(cluster.directory, `${concord} throw queue.enqueue`);
    const index = await stopAt('skipped');
    await until(
      'the entry is skipped',
      async () => (await runBash(cluster.directory, `${concord} skip s0 ${index} --yes`)).code === 0,
    );
    await cluster.kill();
    const { code, err } = await runBash(cluster.directory, 'concord-node recover --output r.backup n1');
    expect(code, err).to.equal(0);
    await withRestoredNode(cluster.directory, 'r.backup', async (restored) => {
      expect(await peekBodies(restored, 'default')).to.deep.equal(['first']);
    });
  });

  it('replays a log that is larger than its memory limit, also without the state store', async () => {
    const cluster = await createCluster({ nodes: 1 });
    await cluster.start();
    const queue = (await cluster.client()).queue<Buffer>();
    for (let n = 0; n < 100; n++) await queue.enqueue(Buffer.alloc(500_000, n));
    for (let n = 0; n < 40; n++) await queue.dequeue();
    await cluster.kill();
    const { code, err } = await runBash(cluster.directory, 'rm -r n1/base; concord-node recover --output r.backup n1');
    expect(code, err).to.equal(0);
    await withRestoredNode(cluster.directory, 'r.backup', async (restored) => {
      // The last dequeue may be unconfirmed, in which case its message is redelivered.
      const remaining: number[] = [];
      while (remaining.length < 60) {
        const body = (await restored.queue<Buffer>().dequeue())?.body ?? Buffer.of(0);
        if (body[0] !== 39) remaining.push(body.length === 500_000 ? (body.at(-1) as number) : -1);
      }
      expect(remaining).to.deep.equal(Array.from({ length: 60 }, (_, i) => 40 + i));
    });
  });

  it('rejects directories of different clusters, and an output path that would overwrite data', async () => {
    const clusters = [await createCluster({ nodes: 1 }), await createCluster({ nodes: 1 })] as const;
    for (const cluster of clusters) {
      await cluster.start();
      await (await cluster.client()).queue().enqueue(1);
      await cluster.kill();
    }
    const rejections = {
      [`r.backup n1 ${clusters[1].directory}/n1`]: 'different clusters',
      'r.backup .': 'has no identity.json',
      'r.backup n9': 'is not a directory',
      'n1/r.backup n1': 'does not write to the data directory',
      'notes n1': 'exists and is not a backup',
    };
    for (const [args, reason] of Object.entries(rejections)) {
      const { code, err } = await runBash(
        clusters[0].directory,
        `echo text > notes; concord-node recover --output ${args}`,
      );
      expect(code, args).to.equal(2);
      expect(err).to.include(reason);
    }
    expect(readdirSync(clusters[0].directory)).to.deep.equal(['n1', 'notes']);
  });
});

/** Returns the modification time of `root` and of each entry below it, and the hash of each file. */
function fingerprintTree(root: string): string[] {
  return ['.', ...readdirSync(root, { encoding: 'utf8', recursive: true })].sort().map((name) => {
    const stats = lstatSync(join(root, name), { bigint: true });
    const content = stats.isFile() ? readFileSync(join(root, name)) : '';
    return `${name} ${stats.mtimeNs} ${createHash('sha256').update(content).digest('hex')}`;
  });
}
