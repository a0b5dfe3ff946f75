/**
 * Tests secrets against a real node: reconnecting while the secret is unreadable, every CLI mode, and a killed
 * `with-lock`.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { inspect } from 'node:util';
import { expect } from 'chai';
import { CertifiedCluster } from '../../support/processes/certified-cluster.js';
import { expectRejection } from '../../support/processes/local-cluster.js';
import { inspectProcess } from '../../support/processes/process-table.js';
import { CLI_PROGRAM } from '../../support/processes/programs.js';
import { until } from '../../support/until.js';

describe('secrets with a real node', () => {
  let tlsCluster: CertifiedCluster;
  let secret = '';
  const path = (name: string) => join(tlsCluster.cluster.directory, name);

  before(async () => {
    tlsCluster = await CertifiedCluster.make({ nodes: 1, election_ms: null });
    secret = await tlsCluster.createUser('ann', 'operate');
  });
  after(() => tlsCluster[Symbol.asyncDispose]());

  function startCli(args: readonly string[], secretVariable = secret, input = '') {
    const { directory, addresses } = tlsCluster.cluster;
    const env = { ...process.env, HOME: directory, CONCORD_SECRET: secretVariable };
    const child = spawn(process.execPath, [CLI_PROGRAM, '--connect', addresses.join(), ...args], {
      env,
      cwd: directory,
    });
    const run = { child, out: '', err: '', ended: once(child, 'close').then(([code]) => code as number | null) };
    child.stdout.on('data', (text) => (run.out += text));
    child.stderr.on('data', (text) => (run.err += text));
    child.stdin.on('error', () => {}).end(input);
    return run;
  }
  async function run(...params: Parameters<typeof startCli>) {
    const started = startCli(...params);
    return { code: await started.ended, out: started.out.trim(), err: started.err.trim() };
  }

  it('reports why an async secret function fails on reconnect, and recovers', async () => {
    let source = async (): Promise<Uint8Array> => Buffer.from(secret);
    const validSource = source;
    const client = await tlsCluster.cluster.client({ secret: () => source(), ca: Buffer.from(tlsCluster.ca) });
    await client.queue('jobs').produce(1);
    expect(inspect(client, { depth: null, showHidden: true, getters: true })).to.not.contain(secret.slice(12));
    source = () => Promise.reject(new Error('the vault is sealed'));
    const warned = once(process, 'warning');
    await tlsCluster.cluster.kill('n1');
    await tlsCluster.cluster.start('n1');
    expect(String(await warned)).to.contain('the vault is sealed');
    const error = await expectRejection(client.queue('jobs').produce(2, { timeout_ms: 300 }), 'UNREACHABLE');
    expect(error.message).to.contain('the vault is sealed');
    source = validSource;
    await client.queue('jobs').produce(3, { timeout_ms: 30_000 });
  });

  it('prints BAD_CONFIG as one line or one JSON object in every CLI mode if CONCORD_SECRET is in quotes', async () => {
    writeFileSync(path('batch.yaml'), 'version: 1\nsteps:\n  - size\n');
    const modes = ['', 'size', 'exec size', 'with-lock k -- true', 'run batch.yaml', 'drill batch.yaml', 'bench queue'];
    for (const mode of [...modes, 'doctor', 'backup file', 'invite', 'certs renew']) {
      const args = mode.split(' ').filter((arg) => arg !== '');
      const text = await run(args, `"${secret}"`);
      expect([text.code, text.out], mode).to.deep.equal([2, '']);
      expect(text.err, mode).to.match(/^error BAD_CONFIG: CONCORD_SECRET [^\n]*in quotes[^\n]*$/);
      const json = await run(['--json', ...args], `"${secret}"`);
      expect(JSON.parse(json.out + json.err), mode).to.nested.include({ ok: false, 'error.code': 'BAD_CONFIG' });
    }
  });

  it('reads the secret from standard input', async () => {
    expect(await run(['--secret-file', '/dev/stdin', 'size', 'none'], '', `${secret}\n`)).to.include({ code: 0 });
  });

  it('does not print a secret that is passed in the wrong argument', async () => {
    for (const args of [[secret], [`--secret=${secret}`], ['--connect', `h:1/${secret}`], ['--json', 'user', secret]])
      expect(JSON.stringify(await run(args))).to.not.contain(secret.slice(12, 24));
  });

  it('keeps secrets out of the report of a batch', async () => {
    writeFileSync(
      path('users.yaml'),
      `version: 1\nsteps:\n  - user bob read all\n  - write k "${secret}"\n  - read k\n`,
    );
    const { code, out, err } = await run(['run', 'users.yaml']);
    expect(code, err).to.equal(0);
    expect(out + err).to.not.match(/@concord\/(?!REDACTED)[\w-]{9}/);
  });

  it('writes a backup that only its owner can read, and replaces an unrelated file only with --force', async () => {
    writeFileSync(path('notes'), 'text');
    expect((await run(['backup', 'notes'])).err).to.contain('notes exists and is not a backup');
    expect(readFileSync(path('notes'), 'utf8')).to.equal('text');
    expect(await run(['backup', 'notes', '--force'])).to.include({ code: 0 });
    expect(await run(['backup', 'notes'])).to.include({ code: 0 });
    expect(statSync(path('notes')).mode & 0o777).to.equal(0o600);
  });

  for (const signal of ['SIGKILL', 'SIGSTOP'] as const)
    it(`kills a program that ignores SIGTERM before its lock is granted to another client, if with-lock gets ${signal}`, async () => {
      const script = 'trap "" TERM; echo $$; exec sleep 50';
      const holder = startCli(['with-lock', signal, '--kill-after', '1m', '--delay', '0', '--', 'sh', '-c', script]);
      await until('the program runs', () => holder.out.endsWith('\n'));
      holder.child.kill(signal);
      const lock = await tlsCluster.operator.lock(signal).acquire();
      const program = inspectProcess(Number(holder.out));
      holder.child.kill('SIGCONT');
      await Promise.all([holder.ended, lock.release()]);
      expect(program).to.equal(undefined);
      if (signal === 'SIGSTOP') expect(holder.err).to.contain('LOCK_LOST').and.to.contain('was suspended');
    });
});
