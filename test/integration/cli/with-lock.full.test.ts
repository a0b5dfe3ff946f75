/** Tests `concord with-lock` against a real cluster: exit codes, the fencing token, signals and lock loss. */
import { type ChildProcess, spawn } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import type { Cluster } from '../../../protocol/client/types.js';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';
import { CLI_PROGRAM } from '../../support/processes/programs.js';
import { until } from '../../support/until.js';

interface WithLockResult {
  readonly code: number | null;
  readonly out: string;
  readonly err: string;
}

describe('concord with-lock', () => {
  let home = '';
  let nodes: TestCluster;
  let cluster: Cluster;

  before(async () => {
    home = realpathSync(mkdtempSync(join(tmpdir(), 'with-lock-test-')));
    nodes = await startTestCluster({ nodes: 1 });
    cluster = await nodes.connect();
  });

  after(async () => {
    await nodes?.close();
    rmSync(home, { recursive: true });
  });

  function startWithLock(...cliArgs: string[]): { child: ChildProcess; ended: Promise<WithLockResult> } {
    const args = [CLI_PROGRAM, 'with-lock', '--connect', nodes.addresses.join(), ...cliArgs];
    const child = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'pipe'] });
    let out = '';
    let err = '';
    child.stdout.on('data', (chunk) => {
      out += chunk;
    });
    child.stderr.on('data', (chunk) => {
      err += chunk;
    });
    const ended = new Promise<WithLockResult>((resolve) => child.on('close', (code) => resolve({ code, out, err })));
    return { child, ended };
  }

  const runWithLock = (...cliArgs: string[]) => startWithLock(...cliArgs).ended;
  const file = (name: string) => join(home, name);
  const exists = (name: string) => existsSync(file(name));
  /** Builds a script that creates a marker file and then runs until it is signalled, or for 30 s. */
  const longRunningScript = (name: string, prefix = '') =>
    `${prefix} echo up > '${file(name)}'; i=0; while [ $i -lt 1500 ]; do sleep 0.02; i=$((i+1)); done`;
  const countHolders = async (lock: string) => {
    const lockRow = (await cluster.read('lock.find', [lock])).value as readonly unknown[] | null;
    return lockRow === null ? 0 : (lockRow[4] as number);
  };

  it('runs the program with the fencing token in its environment, and passes on its output and exit code', async () => {
    const script = 'echo "$CONCORD_FENCE $CONCORD_LOCK $CONCORD_TOKEN $NODE_ENV"; echo said >&2; exit 3';
    const { code, out, err } = await runWithLock('build', '--note', 'nightly', '--', 'sh', '-c', script);
    const [, token, mode] = /^build:(\d+) build \1 (.*)\n$/.exec(out) ?? [];
    expect(mode, 'NODE_ENV is unchanged, because npm depends on it').to.equal(process.env['NODE_ENV'] ?? '');
    expect([code, err]).to.deep.equal([3, 'said\n']);
    const next = await runWithLock('build', '--', 'sh', '-c', 'echo $CONCORD_TOKEN');
    expect(Number(next.out)).to.be.above(Number(token));
    expect(await runWithLock('build', '--', 'sh', '-c', 'kill -TERM $$')).to.include({ code: 143 });
    expect(await runWithLock('build', '--', file('none'))).to.include({ code: 127 });
  });

  it('passes flags after -- to the program', async () => {
    const { out } = await runWithLock('build', '--wait', '5s', '--', 'echo', '--wait', '--', '-x');
    expect(out).to.equal('--wait -- -x\n');
  });

  it('holds the lock while the program runs, so that a second invocation waits or fails without starting its program', async () => {
    const first = startWithLock('one', '--', 'sh', '-c', longRunningScript('first'));
    await until('the first runs', () => exists('first'));
    const rejected = await runWithLock('one', '--wait', '0', '--', 'touch', file('never'));
    expect(rejected).to.include({ code: 1, out: '' });
    expect(rejected.err).to.match(/^error WOULD_BLOCK: /);
    expect((await runWithLock('one', '--wait', '100ms', '--json', '--', 'touch', file('never'))).err).to.contain(
      '"code":"LOCK_TIMEOUT"',
    );
    expect(exists('never')).to.equal(false);
    const second = startWithLock('one', '--', 'touch', file('second'));
    first.child.kill('SIGTERM');
    expect((await first.ended).code).to.equal(143);
    expect((await second.ended).code).to.equal(0);
    expect(exists('second')).to.equal(true);
  });

  it('forwards SIGINT, and releases the lock only after the program has exited', async () => {
    const script = longRunningScript('traps', `trap "echo int > '${file('int')}'; sleep 0.2; exit 9" INT;`);
    const { child, ended } = startWithLock('two', '--', 'sh', '-c', script);
    await until('it runs', () => exists('traps'));
    expect(await countHolders('two')).to.equal(1);
    child.kill('SIGINT');
    await until('the program has received the signal', () => exists('int'));
    expect(await countHolders('two')).to.equal(1);
    expect(await ended).to.deep.equal({ code: 9, out: '', err: '' });
    expect(await countHolders('two')).to.equal(0);
  });

  it('terminates the program with LOCK_LOST if the lock is revoked, after which its token is rejected', async () => {
    const note = `echo $CONCORD_FENCE > '${file('fence')}';`;
    const trap = `trap "touch '${file('term')}'; exit 0" TERM;`;
    const { ended } = startWithLock('three', '--', 'sh', '-c', longRunningScript('revoked', note + trap));
    await until('it runs', () => exists('revoked'));
    await cluster.command('lock.revoke', ['three', 0, true]);
    const { code, err } = await ended;
    expect(code).to.equal(1);
    // The program's children are terminated too, which the shell may report first.
    expect(err).to.match(/^(?:Terminated\n)?error LOCK_LOST: .+\n$/);
    expect(exists('term')).to.equal(true);
    const fence = readFileSync(file('fence'), 'utf8').trim();
    const lock = await cluster.lock('three').acquire();
    await cluster.queue().size({ fence: lock.fence });
    const rejected = await cluster
      .queue()
      .size({ fence })
      .catch((error: unknown) => error);
    expect(rejected).to.have.property('code', 'FENCED');
    await lock.release();
  });

  it('warns of a pending revocation, and kills a program that ignores SIGTERM', async () => {
    const script = longRunningScript('stubborn', 'trap "" TERM;');
    const { ended } = startWithLock('four', '--kill-after', '200ms', '--', 'sh', '-c', script);
    await until('it runs', () => exists('stubborn'));
    await cluster.command('lock.revoke', ['four', 300]);
    const { code, err } = await ended;
    expect(code).to.equal(1);
    expect(err).to.match(/the lock four is being revoked: release it within 1s.*\nerror LOCK_LOST: /);
    expect(await countHolders('four')).to.equal(0);
  });

  it('terminates the program when the --hold limit expires', async () => {
    const { code, err } = await runWithLock('five', '--hold', '300ms', '--', 'sh', '-c', longRunningScript('held'));
    expect(code).to.equal(1);
    expect(err).to.match(/^error LOCK_LOST: /);
  });

  /** Runs a program that outlives SIGTERM, and checks that its lock stays unavailable until the program has exited. */
  async function expectExclusionWhileStopping(
    name: string,
    flags: string[],
    cause: (terminated: string) => Promise<void>,
  ) {
    const script = `trap "touch '${file(`${name}.term`)}'" TERM; touch '${file(name)}'; until [ -e '${file(`${name}.end`)}' ]; do sleep 0.02; done`;
    const { ended } = startWithLock(name, '--kill-after', '40s', ...flags, '--', 'sh', '-c', script);
    await until('it runs', () => exists(name));
    await cause(`${name}.term`);
    const next = await runWithLock(name, '--wait', '2s', '-E', '75', '--', 'true');
    writeFileSync(file(`${name}.end`), '');
    const { code, err } = await ended;
    expect([next.code, code]).to.deep.equal([75, 1]);
    expect(err).to.contain('error LOCK_LOST: ');
  }
  const untilExists = (name: string) => until('the program has received SIGTERM', () => exists(name));

  it('keeps the lock while the program stops after --hold, and then frees it', async () => {
    await expectExclusionWhileStopping('limited', ['--hold', '1s'], untilExists);
    expect(await runWithLock('limited', '--wait', '0', '--', 'true')).to.include({ code: 0 });
  });

  it('keeps the lock unavailable while the program stops after its session has ended', async () => {
    await expectExclusionWhileStopping('expired', [], async (terminated) => {
      const [holder] = await cluster.lock('expired').holders();
      await cluster.command('session.close', [holder?.session ?? 0]);
      await untilExists(terminated);
    });
  });

  it('keeps the lock while the program stops after an outage that its session has survived', async function () {
    this.timeout(120_000);
    await expectExclusionWhileStopping('outage', [], async (terminated) => {
      await nodes.stop('n1');
      await untilExists(terminated).finally(() => nodes.start('n1'));
    });
    expect(await runWithLock('outage', '--wait', '5s', '--', 'true')).to.include({ code: 0 });
  });

  it('stops waiting for the lock on SIGINT without starting the program', async () => {
    const lock = await cluster.lock('six').acquire();
    const { child, ended } = startWithLock('six', '--', 'touch', file('never'));
    const isWaiting = async () => ((await cluster.read('lock.find', ['six'])).value as readonly unknown[])[5] === 1;
    await until('it waits', isWaiting);
    child.kill('SIGINT');
    expect((await ended).code).to.equal(130);
    await lock.release();
    await until('the lock is free', async () => (await countHolders('six')) === 0);
    expect(exists('never')).to.equal(false);
  });

  it('exits with code 3 without a cluster and 2 on misuse, and does not start the program', async () => {
    // No process can listen on port 0.
    const unreachable = await runWithLock(
      '--connect',
      '127.0.0.1:0',
      '--timeout',
      '300ms',
      'k',
      '--',
      'touch',
      file('never'),
    );
    expect(unreachable).to.include({ code: 3, out: '' });
    expect(unreachable.err).to.contain('UNREACHABLE');
    expect((await runWithLock('k')).code).to.equal(2);
    expect((await runWithLock('k', '--mode', 'y', '--', 'true')).code).to.equal(2);
    expect((await runWithLock('k', '--readonly', '--', 'touch', file('never'))).code).to.equal(1);
    expect(exists('never')).to.equal(false);
  });
});
