/** Tests what long-running commands and clients report when their real node is replaced by another cluster. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { findLock } from '../../../tui/commands/definitions/locks/lock-pages.js';
import { CertifiedCluster } from '../../support/processes/certified-cluster.js';
import { TestCluster } from '../../support/processes/cluster.js';
import { ChildProgram } from '../../support/processes/program.js';
import { CLI_PROGRAM } from '../../support/processes/programs.js';
import { until } from '../../support/until.js';

describe('long-running calls against a real node that is restored', function () {
  this.timeout(120_000);

  it('make commands warn on standard error during the outage, and then fail with WRONG_CLUSTER', async () => {
    await using cluster = await TestCluster.make({ nodes: 1, shards: 2 });
    await cluster.start('n1');
    const client = await cluster.client({ timeout_ms: 30_000 });
    await Promise.all([client.queue('jobs').settings({ keep_ms: 60_000 }), client.lock('deploy').acquire()]);
    const programs: ChildProgram[] = [];
    const concord = (...args: string[]) => {
      const program = new ChildProgram(CLI_PROGRAM, '--connect', cluster.addresses.join(), '--timeout', '30s', ...args);
      programs.push(program);
      return program;
    };
    try {
      const backup = join(cluster.directory, 'backup');
      expect(await concord('backup', backup).ended).to.equal(0);
      const watch = concord('watch', 'none/', '--prefix', '--synced');
      const events = concord('--json', 'events', 'jobs', '--wait', '5m');
      const reporting = [watch, events, concord('register', 'web', '1'), concord('observe', 'boss')];
      const withLock = concord('with-lock', 'deploy', '--wait', '5m', '--', 'true');
      const commands = [...reporting, withLock];
      await until('the commands have started', () => reporting.every(({ stderr }) => stderr !== ''));
      await until('with-lock waits', async () => (await findLock(client, 'deploy', {})).value?.waiterCount === 1);
      await cluster.kill('n1');
      await until('the commands warn', () => commands.every(({ stderr }) => stderr.includes('warning UNREACHABLE')));
      await cluster.node('n1').start({ data: join(cluster.directory, 'restored'), flags: ['--from', backup] });
      expect(await Promise.all(commands.map(({ ended }) => ended))).to.deep.equal([1, 1, 1, 1, 1]);
      for (const { stdout, stderr } of commands) expect(stdout + stderr).to.contain('was restored from a backup');
      expect(watch.lines.map((line) => JSON.parse(line).kind)).to.deep.equal(['synced']);
      expect(JSON.parse(events.stdout).error.code).to.equal('WRONG_CLUSTER');
    } finally {
      for (const program of programs) program.process.kill('SIGKILL');
    }
  });

  it('end a watch with WRONG_CLUSTER if the new cluster has another CA', async () => {
    await using certified = await CertifiedCluster.make({ nodes: 1 });
    const { cluster } = certified;
    const client = await cluster.client({ secret: await certified.createUser('ann', 'read all'), timeout_ms: 30_000 });
    const watch = client.cache().watch('config', { onError() {} });
    await watch.ready;
    const code = watch.next().catch((error) => error.code);
    const certs = join(cluster.directory, 'certs');
    expect(await new ChildProgram(CLI_PROGRAM, 'certs', certs).ended).to.equal(0);
    await cluster.kill('n1');
    const flags = ['cert', 'key', 'ca'].flatMap((name) => [`--${name}`, join(certs, `${name}.pem`)]);
    await cluster.node('n1').start({ data: join(cluster.directory, 'restored'), flags });
    expect(await code).to.equal('WRONG_CLUSTER');
  });
});

describe('with-lock as a user', function () {
  this.timeout(120_000);

  it('fails with LOCK_LOST if the permission is revoked, although the program then exits with 0', async () => {
    await using certified = await CertifiedCluster.make({ nodes: 1 });
    const { addresses, directory } = certified.cluster;
    const secretFile = join(directory, 'secret');
    writeFileSync(secretFile, await certified.createUser('ann', 'write all'), { mode: 0o600 });
    const script = 'trap "exit 0" TERM; echo up; sleep 60 & wait';
    const flags = ['--connect', addresses.join(), '--secret-file', secretFile];
    const withLock = new ChildProgram(CLI_PROGRAM, ...flags, 'with-lock', 'deploy', '--', 'sh', '-c', script);
    await withLock.waitForOutput('up');
    // Keep the secret, because replacing it closes the connection, which can precede the lock's event.
    await certified.operator.command('user.set', ['ann', [['read', 'lock', 'deploy']], 1, null, 0]);
    expect(await withLock.ended).to.equal(1);
    expect(withLock.stderr).to.contain("error LOCK_LOST: lock deploy is lost: the user's permission was revoked");
  });
});
