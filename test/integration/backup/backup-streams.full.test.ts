/** Tests backups through pipes, backup verification, and backups of a cluster with an unavailable shard. */
import { existsSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { RowPacker } from '../../../node/environment/packed-rows.js';
import { createRealEnvironment } from '../../../node/process/startup/real-environment.js';
import { restoreBackup } from '../../../node/process/startup/restore-backup.js';
import {
  BackupWriter,
  decodeClusterRecord,
  RECORD_KIND,
  readBackupRecords,
} from '../../../protocol/backup/backup-format.js';
import type { Cluster } from '../../../protocol/client/index.js';
import { projectRoot } from '../../mutations/project-files.js';
import { useClusters, useSharedCluster } from '../../support/processes/cluster.js';
import { expectRejection } from '../../support/processes/local-cluster.js';
import { queuesByShard, withRestoredNode } from '../../support/processes/restored-node.js';
import { runBash } from '../../support/processes/shell.js';
import { PseudoTerminal } from '../../support/tui/pseudo-terminal.js';
import { until } from '../../support/until.js';

async function lastBackupTime(client: Cluster, node: string): Promise<number> {
  const { value } = await client.admin('metrics', { pattern: 'concord_last_backup_time_seconds' }, { node });
  return (value as [string, unknown, number][])[0]?.[2] ?? Number.NaN;
}

describe('a backup through a pipe', function () {
  this.timeout(120_000);
  const shared = useSharedCluster({ shards: 2 });
  const runShell = (line: string) => {
    const { directory, addresses } = shared().cluster;
    return runBash(directory, line.replace('CONNECT', `--connect ${addresses.join()}`), { TMPDIR: directory });
  };
  const pathOf = (name: string) => join(shared().cluster.directory, name);

  before(async () => {
    await shared().client.queue('jobs').enqueue('precious');
    // The file is larger than the buffer of a pipe.
    await shared().client.files.put('large', Buffer.alloc(400_000, 'large'));
  });

  it('fails on a broken pipe without updating the last backup time', async () => {
    for (const line of ['concord CONNECT backup - | head -c 100', 'concord CONNECT backup >(head -c 100)']) {
      const { code, err } = await runShell(line);
      expect(code, line).to.equal(1);
      expect(err).to.include('LOCAL_FILE');
    }
    expect(await lastBackupTime(shared().client, 'n1')).to.equal(0);
  });

  for (const line of [
    'concord CONNECT backup - | cat > piped',
    'concord CONNECT --json backup - > piped',
    'concord CONNECT backup /dev/stdout --json | cat > piped',
    'concord CONNECT backup /dev/fd/3 3>&1 | cat > piped',
    'printf "backup -\\nsize jobs\\n" | concord CONNECT > piped',
    'mkfifo fifo; cat fifo > piped & concord CONNECT backup fifo > /dev/null; wait',
  ])
    it(`produces a verifiable backup with \`${line}\``, async () => {
      const { out, err } = await runShell(`rm -f piped; ${line} && cat piped | concord backup --verify - --json`);
      const { result } = JSON.parse(out || `"${err}"`);
      expect(result, err).to.deep.include({ shards: 2, queues: 1, messages: 1, files: 1, missing_shards: [] });
      expect(result.bytes).to.equal(readFileSync(pathOf('piped')).length);
      expect(Date.parse(result.date)).to.be.above(0);
    });

  for (const redirection of ['- >', '/dev/fd/3 3>']) {
    it(`makes the file of \`backup ${redirection} FILE\` private`, async () => {
      const { code, err } = await runShell(`rm -f open; umask 022; concord CONNECT backup ${redirection} open`);
      expect([code, statSync(pathOf('open')).mode & 0o777], err).to.deep.equal([0, 0o600]);
    });

    it(`keeps the contents of the file of \`backup ${redirection}> FILE\``, async () => {
      const { code } = await runShell(`echo earlier > used; concord CONNECT backup ${redirection}> used`);
      expect([code, readFileSync(pathOf('used'), 'utf8')]).to.deep.equal([1, 'earlier\n']);
    });
  }

  it('refuses to write to stdout after other output, or to a terminal', async () => {
    const mixed = await runShell('printf "size jobs\\nbackup -\\n" | concord CONNECT');
    expect([mixed.code, mixed.out]).to.deep.equal([2, '1\n']);
    for (const target of ['-', '/dev/tty']) {
      const args = ['--connect', shared().cluster.addresses.join(), 'backup', target];
      const terminal = new PseudoTerminal(join(projectRoot(), 'dist/tui/main.js'), args, { columns: 200, rows: 10 });
      await terminal.waitForText('is a terminal');
      expect(await terminal.exited).to.equal(2);
      await terminal.close();
    }
  });

  it('leaves the data directory empty if the archive is truncated, so that the restore can be repeated', async () => {
    const node = 'concord-node --id m1 --listen 127.0.0.1:1 --peers m1=127.0.0.1:1 --data cut';
    await runShell('concord CONNECT backup whole');
    const truncate = `head -c ${readFileSync(pathOf('whole')).length - 1} whole`;
    for (const line of [`${truncate} | ${node} --from -`, `${node} --from <(${truncate})`]) {
      const { code, err } = await runShell(line);
      expect(code, line).to.be.above(0);
      expect(err).to.include('its end is missing');
      expect(readdirSync(pathOf('cut')).filter((name) => !name.startsWith('node.'))).to.deep.equal([]);
    }
    const writing = runShell('mkfifo whole.fifo; cat whole > whole.fifo');
    await until('the FIFO exists', () => existsSync(pathOf('whole.fifo')));
    await withRestoredNode(pathOf(''), 'whole.fifo', async (client) => {
      expect(await client.queue('jobs').size()).to.equal(1);
    });
    await writing;
  });

  it('discards the partial data of an interrupted restore, so that the restore can be repeated', async () => {
    await runShell('concord CONNECT backup whole');
    mkdirSync(pathOf('interrupted'));
    const options = {
      id: 'm1',
      cluster: 'test',
      advertisedAddress: '127.0.0.1:1',
      data: pathOf('interrupted'),
      from: pathOf('whole'),
    };
    const env = createRealEnvironment();
    const fail = (_: string, done: (error: Error) => void) => done(new Error('power cut'));
    // The restore's first file removal is of a temporary log segment, after all rows are written.
    const failing = { ...env, files: { ...env.files, remove: fail } };
    expect(await restoreBackup(failing, options).catch((error: Error) => error.message)).to.equal('power cut');
    const started = await runShell(
      'concord-node --id m1 --listen 127.0.0.1:1 --peers m1=127.0.0.1:1 --data interrupted',
    );
    expect(started.code).to.be.above(0);
    expect(existsSync(pathOf('interrupted/identity.json'))).to.equal(false);
    expect(await restoreBackup(env, options)).to.include({ bytes: readFileSync(pathOf('whole')).length });
  });

  it('fails verification if the checksums are valid but a row does not load', async () => {
    await runShell('concord CONNECT backup whole');
    const writer = new BackupWriter();
    const packer = new RowPacker(1);
    packer.put(Buffer.from('no such table\0key'), Buffer.of(1));
    const pieces: Buffer[] = [];
    for await (const record of readBackupRecords(asStream(readFileSync(pathOf('whole'))))) {
      const { kind, body } = record;
      pieces.push(
        kind === RECORD_KIND.cluster
          ? writer.begin('concord', decodeClusterRecord(record).shards)
          : writer.add(kind, body),
      );
      if (kind === RECORD_KIND.group && packer.length > 0) pieces.push(writer.add(RECORD_KIND.rows, packer.take()));
    }
    writeFileSync(pathOf('wrong'), Buffer.concat([...pieces, writer.end()]));
    const { code, err } = await runShell('concord backup --verify wrong');
    expect(code).to.equal(1);
    expect(err).to.include('the state of s0 in the backup does not load');
    expect(readdirSync(pathOf('')).filter((name) => name.startsWith('concord-verify'))).to.deep.equal([]);
  });

  it('rejects a request for a part of the backup that is out of sequence', async () => {
    const { cluster, client } = shared();
    const node = await cluster.leader('s0');
    const { reading } = (await client.admin('backup', { group: 's0' }, { node })).value as { reading: number };
    await expectRejection(client.admin('backup', { reading, part: 1 }, { node }), 'INVALID');
  });

  it('sets the time of the last backup on every node, also after a restart of all nodes', async () => {
    const { cluster, client } = shared();
    await runShell('concord CONNECT backup whole');
    const time = await lastBackupTime(client, await cluster.leader('c'));
    expect(time).to.be.above(0);
    await cluster.kill();
    await cluster.start();
    const after = await cluster.client();
    for (const id of cluster.nodes.keys())
      await until(`${id} has the time`, async () => (await lastBackupTime(after, id).catch(() => 0)) === time);
  });
});

describe('a backup with an unavailable shard', function () {
  this.timeout(120_000);
  const createCluster = useClusters();

  it('fails and names the shard, unless missing shards are allowed', async () => {
    const cluster = await createCluster({ shards: 2, flags: ['--faults'] });
    await cluster.start();
    const client = await cluster.client();
    const queues = queuesByShard(client);
    for (const queue of queues.values()) await client.queue(queue).enqueue('job');
    const concord = `concord --connect ${cluster.addresses.join()} --timeout 2s`;
    await runBash(cluster.directory, `${concord} throw queue.produce; ${concord} produce ${queues.get('s1')} 1`);

    const rejected = await runBash(cluster.directory, `${concord} backup -`);
    expect([rejected.code > 0, rejected.out]).to.deep.equal([true, '']);
    expect(rejected.err).to.match(/unavailable: s1\..*--allow-missing-shards/);
    const fifo = await runBash(cluster.directory, `mkfifo fifo; ${concord} backup fifo & wc -c < fifo; wait $!`);
    expect([fifo.code, fifo.out.trim()], 'the reader of a FIFO gets an end of file').to.deep.equal([
      rejected.code,
      '0',
    ]);
    const named = await runBash(cluster.directory, `${concord} --json backup named`);
    const { error } = JSON.parse(named.out);
    expect([named.code, error.code]).to.deep.equal([rejected.code, 'NO_LEADER']);
    expect(error.details).to.deep.include({ file: 'named.incomplete', groups: ['s1'] });
    const allowed = await runBash(cluster.directory, `${concord} backup --allow-missing-shards partial`);
    expect(allowed.code, allowed.err).to.equal(0);
    expect(['named', 'partial'].filter((name) => existsSync(join(cluster.directory, name)))).to.deep.equal([]);
    const verify = (flags: string) => runBash(cluster.directory, `concord backup --verify partial.incomplete ${flags}`);
    expect(await verify('')).to.include({ code: 1 });
    const verified = await verify('--allow-missing-shards');
    expect(verified.out).to.match(/messages 1 .*missing_shards s1/);
    for (const { err } of [allowed, verified]) expect(err).to.include('restored empty: s1');
    expect(await lastBackupTime(client, await cluster.leader('c'))).to.equal(0);

    const [data, from] = [`${cluster.directory}/split`, `${cluster.directory}/partial.incomplete`];
    mkdirSync(data);
    const options = { id: 'm1', cluster: 'test', advertisedAddress: '127.0.0.1:1', data, from, shards: 4 };
    const restored = await restoreBackup(createRealEnvironment(), options);
    expect(restored?.missingShards).to.deep.equal(['s1', 's3']);
  });
});

async function* asStream(bytes: Buffer): AsyncGenerator<Buffer> {
  yield bytes;
}
