/** Tests locks in scripts that run without a terminal or shell profile, including the manual's crontab. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'chai';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';
import { projectRoot } from '../../mutations/project-files.js';
import { CLI_PROGRAM } from '../../support/processes/programs.js';

describe('locks in a cron job', function () {
  this.timeout(120_000);
  let home = '';
  let nodes: TestCluster;
  let addresses = '';

  const writeScript = (name: string, line: string) =>
    writeFileSync(join(home, name), `#!/bin/sh\n${line}\n`, { mode: 0o755 });

  before(async () => {
    home = mkdtempSync(join(tmpdir(), 'cron-test-'));
    writeScript('concord', `exec node '${CLI_PROGRAM}' "$@"`);
    nodes = await startTestCluster({ nodes: 1 });
    addresses = nodes.addresses.join();
  });

  after(async () => {
    await nodes?.close();
    rmSync(home, { recursive: true });
  });

  async function run(line: string, variables: object = { CONCORD_CONNECT: addresses }) {
    const env = { HOME: home, PATH: `${home}:${dirname(process.execPath)}:/usr/bin:/bin`, ...variables };
    const child = spawn('sh', ['-c', line], { cwd: home, env, stdio: ['ignore', 'pipe', 'pipe'] });
    const [out, err, [code]] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'close')]);
    return { code, out, err };
  }

  it("runs the job of the manual's crontab on only one host, until the lock is revoked", async () => {
    const page = readFileSync(join(projectRoot(), 'tui/docs/cli.md'), 'utf8');
    const [, variable = '', job = ''] = /```crontab\n(\w+)=.*\n(?:\S+ ){5}(.*)\n```/.exec(page) ?? [];
    writeScript('billing.sh', 'echo billed');
    const runJob = () => run(job, { [variable]: addresses });
    expect(await runJob()).to.deep.equal({ code: 0, out: 'billed\n', err: '' });
    expect(await runJob()).to.deep.equal({ code: 0, out: '', err: '' });
    await run(/`(concord revoke billing.*?)`/.exec(page)?.[1] ?? '');
    expect(await runJob()).to.include({ out: 'billed\n' });
  });

  it('runs the job after an outage that has outlasted its minimum hold', async () => {
    const line = (lock: string, minHold: string) =>
      `concord with-lock ${lock} --wait 0 --min-hold ${minHold} -E 0 -- echo ${lock}`;
    const runJobs = async () => (await run(`${line('hourly', '1h')}; ${line('frequent', '8s')}`)).out;
    expect(await runJobs()).to.equal('hourly\nfrequent\n');
    await nodes.stop('n1');
    await sleep(9000);
    await nodes.start('n1');
    expect(await runJobs()).to.equal('frequent\n');
  });

  it('exits with the conflict exit code only if the lock is unavailable', async () => {
    expect(await run('concord try busy --min-hold 1h')).to.include({ code: 0, err: '' });
    for (const wait of ['0', '50ms']) {
      const { code, err } = await run(`concord with-lock busy --wait ${wait} -E 75 -- true`);
      expect([code, err.includes('(minimum hold)')]).to.deep.equal([75, true]);
    }
    expect(await run('concord with-lock free -E 75 -- false')).to.include({ code: 1 });
    expect(await run('concord with-lock free -E 75 --cluster other -- true')).to.not.include({ code: 75 });
    expect(await run('concord with-lock free -E 256 -- true')).to.include({ code: 2 });
  });

  it('rejects a single command whose effect would end with it, and runs that command in a script', async () => {
    for (const [line, alternative] of [
      ['try a', 'with-lock a --wait 0 --'],
      ['acquire a --hold 10m --min-hold 0', 'with-lock a --'],
      ['trace acquire a', 'with-lock a --'],
      ['sem s acquire --limit 1', 'with-lock'],
      ['campaign e 1', 'with-lock e --note'],
      ['write k 1 --ephemeral', 'register'],
      ['consume q', '--auto-ack'],
      ['use n1', '@<node>'],
      ['focus c', 'Raft group'],
    ] as const) {
      // No cluster is selected, so a command that tried to connect would exit with 3.
      const { code, err } = await run(`concord ${line}`, {});
      expect(code, line).to.equal(2);
      expect(err).to.contain(alternative).and.contain('the prompt');
      expect(await run(`concord exec '${line}'`), line).to.include({ code: 0 });
    }
    expect(await run("concord 'try(a)'")).to.include({ code: 2 });
    expect(await run("echo 'try a' | concord && concord sem s set 1 && concord consume q --auto-ack")).to.include({
      code: 0,
    });
  });

  it('passes the selected cluster to a nested command', async () => {
    const nested = `sh -c 'test "$CONCORD_CONNECT" = "$CONCORD_NODES" && concord fence "$CONCORD_FENCE"'`;
    const inherited = { CONCORD_CONNECT: addresses, CONCORD_NODES: addresses };
    for (const [selection, variables] of [
      [`--connect ${addresses}`, {}],
      ['--temp', {}],
      ['--temp', inherited],
    ] as const)
      expect(await run(`concord with-lock k ${selection} -- ${nested}`, variables)).to.include({ code: 0, err: '' });
  });

  it('takes the lock on the cluster in CONCORD_NODES', async () => {
    await run('concord try taken --min-hold 1h');
    const line = 'concord with-lock taken --wait 0 -E 75 -- true';
    expect(await run(line, { CONCORD_NODES: addresses })).to.include({ code: 75 });
  });
});
