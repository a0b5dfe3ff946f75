/** Tests backups, recoveries and restores when the contents of files are missing. */
import { randomBytes } from 'node:crypto';
import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { expect } from 'chai';
import type { Cluster } from '../../../protocol/client/index.js';
import { projectRoot } from '../../mutations/project-files.js';
import { type TestCluster, useClusters, useSharedCluster } from '../../support/processes/cluster.js';
import { queuesByShard, withRestoredNode } from '../../support/processes/restored-node.js';
import { runBash } from '../../support/processes/shell.js';
import { until } from '../../support/until.js';

const runIn = ({ directory, addresses }: TestCluster, line: string) =>
  runBash(directory, line.replaceAll('CONNECT', `--connect ${addresses.join()}`));

async function lastBackupTime(client: Cluster): Promise<number | undefined> {
  const { value } = await client.admin('metrics', { pattern: 'concord_last_backup_time_seconds' });
  return (value as [string, unknown, number][])[0]?.[2];
}

async function loseContents(cluster: TestCluster, id: string): Promise<void> {
  await cluster.node(id).stop();
  rmSync(join(cluster.directory, id, 'files'), { recursive: true });
}

describe('a backup of a cluster that has lost the contents of two files', function () {
  this.timeout(120_000);
  const shared = useSharedCluster({ nodes: 1 });
  const run = (line: string) => runIn(shared().cluster, line);
  const pathOf = (name: string) => join(shared().cluster.directory, name);
  let complete: Buffer;
  let completedAt: number | undefined;

  before(async () => {
    const { cluster, client } = shared();
    await client.files.put('small', Buffer.from('small'));
    await client.files.put('large', randomBytes(600_000));
    await run('concord CONNECT backup complete');
    complete = readFileSync(pathOf('complete'));
    completedAt = await lastBackupTime(client);
    await client.queue('jobs').enqueue('after the complete backup');
    await loseContents(cluster, 'n1');
    await run('cp -a n1 stopped');
    await cluster.start();
    await run('concord CONNECT backup partial');
  });

  for (const flags of ['', '--force', '--allow-missing-shards'])
    it(`fails \`backup ${flags}\`, keeps the existing backup, and saves the rest under one other name`, async () => {
      await run('mkdir -p nightly; cp complete nightly/concord.backup');
      const { code, out } = await run(`concord CONNECT --json backup nightly ${flags}`);
      const { error } = JSON.parse(out);
      expect([code, error.code]).to.deep.equal([1, 'NO_COPY']);
      expect(error.details).to.include({ file: 'nightly/concord.backup.incomplete', missing_files: 2 });
      expect(error.message).to.match(/contents of 2 files.* nightly\/concord.backup is unchanged/);
      expect(error.hint).to.include('concord lost');
      expect(readdirSync(pathOf('nightly'))).to.deep.equal(['concord.backup', 'concord.backup.incomplete']);
      expect(readFileSync(pathOf('nightly/concord.backup')).equals(complete)).to.equal(true);
    });

  it('does not use the requested name even if no file has it', () => {
    expect(['partial', 'partial.incomplete'].map((name) => existsSync(pathOf(name)))).to.deep.equal([false, true]);
  });

  it('does not count as the last backup', async () => {
    expect(completedAt).to.be.above(0);
    expect(await lastBackupTime(shared().client)).to.equal(completedAt);
  });

  it('writes the rest to a pipe, and fails', async () => {
    const { code, err } = await run('concord CONNECT backup - | cat > piped');
    expect(code).to.equal(1);
    expect(err).to.include('the backup is incomplete');
    const verified = await run('concord --json backup --verify --allow-missing-files piped');
    expect(JSON.parse(verified.out).result).to.include({ messages: 1, missing_files: 2 });
  });

  it('fails its verification', async () => {
    const { code, err } = await run('concord backup --verify partial.incomplete');
    expect(code).to.equal(1);
    expect(err).to.include('partial.incomplete is incomplete: the backup lacks the contents of 2 files');
  });

  it('is restored with a warning', async () => {
    await withRestoredNode(pathOf(''), 'partial.incomplete', async (restored) => {
      expect(await restored.queue('jobs').size()).to.equal(1);
    });
    // The address is in use, so the node exits after the restore.
    const [address] = shared().cluster.addresses;
    const node = `concord-node --id m1 --listen ${address} --peers m1=${address}`;
    const warning = 'warning: the backup is incomplete: it lacks the contents of 2 files';
    expect((await run(`${node} --data warned --from partial.incomplete`)).err).to.include(warning);
    expect((await run(`${node} --data silent --from complete`)).err).to.match(/was restored(?!.*warning)/s);
  });

  it("is recovered and verified by the manual's commands", async () => {
    const manual = readFileSync(join(projectRoot(), 'node/docs/backup.md'), 'utf8');
    const printed = /^sudo (concord-node recover .*)\nsudo (concord backup --verify .*)$/m.exec(manual)?.slice(1) ?? [];
    const line = printed.join(' && ').replaceAll('/root/', '').replace('/var/lib/concord', 'stopped');
    const { code, out, err } = await run(line);
    expect(code, err).to.equal(0);
    for (const text of [out, err]) expect(text).to.include('lacks the contents of 2 files');
    await withRestoredNode(pathOf(''), 'recovered.backup', async (restored) => {
      expect(await restored.queue('jobs').size()).to.equal(1);
    });
  });

  it('fails `recover`, and saves the rest under another name, if a backup is at --output', async () => {
    const { code, out } = await run('concord-node recover --output complete stopped');
    expect(code).to.equal(1);
    expect(out).to.include(`setup --from ${pathOf('complete.incomplete')}`);
    expect(readFileSync(pathOf('complete')).equals(complete)).to.equal(true);
    expect((await run('concord backup --verify --allow-missing-files complete.incomplete')).code).to.equal(0);
  });

  it('does not save the rest over a file that is not a backup', async () => {
    writeFileSync(pathOf('complete.incomplete'), 'notes');
    for (const line of ['concord CONNECT backup complete', 'concord-node recover --output complete stopped'])
      expect((await run(line)).err, line).to.include('complete.incomplete exists and is not a backup');
    expect(readFileSync(pathOf('complete.incomplete'), 'utf8')).to.equal('notes');
  });

  it('is complete again once one lost file is replaced and the other is removed', async () => {
    const { client } = shared();
    await client.files.put('small', Buffer.from('other'));
    await client.files.remove('large');
    const { code, err } = await run('concord CONNECT backup again && concord backup --verify again');
    expect(code, err).to.equal(0);
    expect(err).to.include('lacks chunks of earlier versions or removed files (2)');
    expect(await lastBackupTime(client)).to.be.above(completedAt ?? 0);
  });
});

describe('the restore of a file whose contents the cluster has lost', function () {
  this.timeout(120_000);
  const shared = useSharedCluster({ nodes: 1 });

  it('makes the file readable again, and writes it only once', async () => {
    const { cluster, client } = shared();
    const contents = { small: Buffer.from('small'), large: randomBytes(1_500_000), empty: Buffer.alloc(0) };
    for (const [path, data] of Object.entries(contents)) await client.files.put(path, data);
    await runIn(cluster, 'concord CONNECT backup complete');
    await loseContents(cluster, 'n1');
    await cluster.start();
    await until(
      'the node reports the loss',
      async () =>
        (await client.files.stat('large'))?.on.length === 0 && (await client.files.stat('small'))?.on.length === 0,
    );
    for (const counts of [
      { files: 2, present: 1 },
      { files: 0, present: 3 },
    ]) {
      const { out } = await runIn(cluster, 'concord CONNECT --json restore complete --file "*"');
      expect(JSON.parse(out).result, out).to.include(counts);
    }
    for (const [path, data] of Object.entries(contents))
      expect((await buffer(client.files.get(path))).equals(data), path).to.equal(true);
  });
});

describe('a backup of a cluster with a half-restored queue', function () {
  this.timeout(120_000);
  const shared = useSharedCluster({ nodes: 1 });
  const run = (line: string) => runIn(shared().cluster, line);
  const pathOf = (name: string) => join(shared().cluster.directory, name);
  let complete: Buffer;
  let completedAt: number | undefined;

  before(async () => {
    const { cluster, client } = shared();
    await client.queue('other').enqueue('kept');
    await client.queue('done').enqueue('restored');
    await run('concord CONNECT backup nightly');
    await client.queue('done').delete();
    expect(await run('concord CONNECT restore nightly --queue done')).to.include({ code: 0 });
    complete = readFileSync(pathOf('nightly'));
    completedAt = await lastBackupTime(client);
    await client.command('queue.restore_begin', ['archive', [], 10], { queue: 'mail' });
    await cluster.node('n1').stop();
    await run('cp -a n1 stopped');
    await cluster.start();
  });

  afterEach(() => expect(readFileSync(pathOf('nightly')).equals(complete), 'the backup is kept').to.equal(true));

  it('fails, and saves the other data under another name', async () => {
    const { code, out } = await run('concord CONNECT --json backup nightly');
    const { error } = JSON.parse(out);
    expect([code, error.code]).to.deep.equal([1, 'WRONG_STATE']);
    expect(error.details).to.deep.include({ file: 'nightly.incomplete', half_restored_queues: ['mail'] });
    await withRestoredNode(pathOf(''), 'nightly.incomplete', async (restored) => {
      expect(await restored.queue('other').size()).to.equal(1);
    });
  });

  it('exits with 0 with --allow-missing-shards, but does not count as the last backup', async () => {
    const { code, err } = await run('concord CONNECT backup nightly --allow-missing-shards');
    expect([code, err.includes('had not finished: mail')], err).to.deep.equal([0, true]);
    expect(await lastBackupTime(shared().client)).to.equal(completedAt);
  });

  it('fails through a pipe, and fails a verification without a flag', async () => {
    expect(await run('concord CONNECT backup - | cat > piped')).to.include({ code: 1 });
    const { code, err } = await run('concord backup --verify piped');
    expect([code, err.includes('had not finished: mail')], err).to.deep.equal([1, true]);
    for (const flag of ['--allow-missing-shards', '--allow-missing-files'])
      expect(await run(`concord backup --verify piped ${flag}`), flag).to.include({ code: 0 });
  });

  it('fails `recover` if a backup is at --output', async () => {
    const { code, err } = await run('concord-node recover --output nightly stopped');
    expect([code, err.includes('had not finished: mail')], err).to.deep.equal([1, true]);
  });

  it('is complete again once the queue is deleted', async () => {
    await shared().client.queue('mail').delete();
    expect(await run('concord CONNECT backup again && concord backup --verify again')).to.include({ code: 0 });
  });
});

describe('a backup that lacks the contents of more files than one frame can name', function () {
  this.timeout(120_000);
  const shared = useSharedCluster({ nodes: 1 });

  it('lets `restore` copy the other data, and fail with the number of those files and their first paths', async () => {
    const { cluster, client } = shared();
    const paths = Array.from({ length: 1100 }, (_, i) => `${1000 + i}`.padEnd(1000, 'x'));
    for (let first = 0; first < paths.length; first += 50)
      await Promise.all(paths.slice(first, first + 50).map((path) => client.files.put(path, Buffer.from('lost'))));
    await client.files.put('readable', Buffer.alloc(0));
    await loseContents(cluster, 'n1');
    await cluster.start();
    await runIn(cluster, 'concord CONNECT backup many');
    await client.files.remove('readable');
    const { code, out, err } = await runIn(cluster, 'concord CONNECT --json restore many.incomplete --file "*"');
    const { error } = JSON.parse(out);
    expect([code, error?.code], out + err).to.deep.equal([1, 'NO_COPY']);
    const { files, left_out } = error.details;
    expect(files).to.equal(1);
    expect(left_out).to.deep.include({ unreadable_files: 1100, unreadable_paths: paths.slice(0, 100) });
    expect(out + err).to.include('and 1090 more');
  });
});

describe('a backup whose file contents are unavailable at first', function () {
  this.timeout(120_000);
  const createCluster = useClusters();

  it('is complete if files are replaced and purged while it runs', async () => {
    const cluster = await createCluster({ nodes: 1 });
    await cluster.start();
    const client = await cluster.client();
    // The first file exceeds what the backup reads ahead of its stalled pipe.
    await client.files.put('a', randomBytes(12 << 20));
    for (const path of ['purged', 'replaced']) await client.files.put(path, randomBytes(1 << 20));
    const reader = 'head -c 1000000; touch stalled; until [ -e resume ]; do sleep 0.05; done; cat';
    const backup = runIn(cluster, `concord CONNECT backup - | (${reader}) > busy`);
    await until('the backup has stalled', () => existsSync(join(cluster.directory, 'stalled')));
    for (const path of ['purged', 'replaced']) await client.files.remove(path);
    const purge = await runIn(cluster, 'concord CONNECT compact --purge --yes');
    await client.files.put('replaced', Buffer.from('new'));
    writeFileSync(join(cluster.directory, 'resume'), '');
    const { code, err } = await backup;
    expect([purge.code, code], purge.err + err).to.deep.equal([0, 0]);
    await withRestoredNode(cluster.directory, 'busy', async (restored) => {
      expect(await restored.files.stat('purged')).to.equal(undefined);
      expect(String(await buffer(restored.files.get('replaced')))).to.equal('new');
      expect(await buffer(restored.files.get('a'))).to.have.length(12 << 20);
    });
  });

  /** Returns a cluster with a file whose only copy is on n3, which is stopped. */
  async function startWithoutOnlyCopy(): Promise<TestCluster> {
    const cluster = await createCluster({ shards: 2, flags: ['--faults'] });
    await cluster.start();
    const { files } = await cluster.client();
    await files.put('photo', Buffer.from('pixels'));
    await until('all nodes have the file', async () => (await files.stat('photo'))?.on.length === 3);
    await cluster.node('n3').stop();
    for (const id of ['n1', 'n2']) await loseContents(cluster, id);
    await Promise.all(['n1', 'n2'].map((id) => cluster.node(id).start()));
    return cluster;
  }

  it('waits for a node that has the only copy and is briefly unreachable', async () => {
    const cluster = await startWithoutOnlyCopy();
    const log = join(cluster.directory, 'progress');
    const backup = runIn(cluster, 'concord CONNECT --timeout 15s backup waited 2> progress');
    const isWaiting = () => existsSync(log) && readFileSync(log, 'utf8').includes('waiting for the unreachable nodes');
    await until('the backup waits', isWaiting);
    await cluster.node('n3').start();
    expect((await backup).code, readFileSync(log, 'utf8')).to.equal(0);
    expect((await runIn(cluster, 'concord backup --verify waited')).code).to.equal(0);
  });

  it('exits with 0 if shards are left out on request, but replaces no backup', async () => {
    const cluster = await startWithoutOnlyCopy();
    const client = await cluster.client();
    for (const queue of queuesByShard(client).values()) await client.queue(queue).enqueue('job');
    const concord = 'concord CONNECT --timeout 2s';
    await runIn(cluster, `${concord} throw queue.produce; ${concord} produce ${queuesByShard(client).get('s1')} 1`);
    const earlier = await runIn(cluster, 'touch partial; ls -i partial');
    const first = await runIn(cluster, `${concord} backup --allow-missing-shards partial`);
    expect(first.code, first.err).to.equal(0);
    expect(first.err).to.include('restored empty: s1').and.include('lacks the contents of 1 file,');
    expect((await runIn(cluster, 'ls -i partial')).out).to.equal(earlier.out);
  });
});
