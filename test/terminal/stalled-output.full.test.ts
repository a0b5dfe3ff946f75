/**
 * Tests the CLI on a real cluster while nothing reads its output. A process that handles a signal and releases its lock
 * during the stall has a running event loop, so the tests need not wait for a session's TTL.
 *
 * A test needs Linux if the terminal's session leader exits during the stall, because macOS delays that exit until the
 * output has drained.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'chai';
import type { Cluster } from '../../protocol/client/types.js';
import { pollUntil } from '../../tui/platform/control-flow.js';
import { startTestCluster, type TestCluster } from '../../tui/testing.js';
import { itIf, LINUX } from '../support/conditional-tests.js';
import { CLI_PROGRAM } from '../support/processes/programs.js';
import { PseudoTerminal, type PseudoTerminalOptions } from '../support/tui/pseudo-terminal.js';

const O_NONBLOCK = 0o4000;

describe('the CLI on a terminal or pipe', function () {
  this.timeout(120_000);
  let cluster: TestCluster;
  let other: Cluster;
  const cleanups: (() => unknown)[] = [];

  before(async () => {
    cluster = await startTestCluster({ nodes: 1 });
    other = await cluster.connect({ timeout_ms: 30_000 });
  });
  afterEach(() => Promise.all(cleanups.splice(0).map((cleanUp) => cleanUp())));
  after(() => cluster.close());

  function open(file: string, args: readonly string[], options: PseudoTerminalOptions = {}): PseudoTerminal {
    const terminal = new PseudoTerminal(file, args, options);
    cleanups.push(() => terminal.close());
    return terminal;
  }

  const openCli = (args: readonly string[], options?: PseudoTerminalOptions) =>
    open(CLI_PROGRAM, ['--data', cluster.folder, ...args], options);

  async function waitFor(isMet: () => boolean | Promise<boolean>): Promise<void> {
    expect(await pollUntil(isMet, 45_000, 20), String(isMet)).to.equal(true);
  }

  /** Announces the revocation of a lock, so that its holder prints a notice. */
  async function askFor(lock: string): Promise<void> {
    expect(await openCli(['revoke', lock, '--after', '5m', '--yes']).exited).to.equal(0);
    // The stalled notice cannot be observed. If it comes later than this, the test only checks less.
    await sleep(500);
  }

  it('ends the TUI on SIGTERM during a stall, and restores the terminal when it reads again', async () => {
    const terminal = open('-i', [], { program: 'sh', env: { PS1: 'READY> ', ENV: '' } });
    const [pidFile, codeFile] = [join(cluster.folder, 'tui-pid'), join(cluster.folder, 'tui-code')];
    const tui = `"${process.execPath}" "${CLI_PROGRAM}" --data "${cluster.folder}"`;
    terminal.sendKeys(`sh -c 'echo $$ >"${pidFile}"; exec ${tui}'; echo $? >"${codeFile}"\r`);
    await terminal.waitForText(' AVAILABLE');
    terminal.stallOutput();
    terminal.sendKeys('write tui-stalled 1\r');
    await waitFor(async () => (await other.cache().get('tui-stalled')) === 1);
    process.kill(Number(readFileSync(pidFile, 'utf8')), 'SIGTERM');
    await waitFor(() => existsSync(codeFile) && readFileSync(codeFile, 'utf8') === '143\n');
    expect(terminal.isAlternateScreen).to.equal(true);
    terminal.resumeOutput();
    await terminal.until('the main screen', (screen) => !screen.isAlternateScreen);
  });

  itIf(LINUX, 'ends line mode on SIGTERM during a stall', async () => {
    const terminal = openCli(['--plain']);
    terminal.sendKeys('acquire plain\r');
    await terminal.until('the next prompt', (screen) => /token[\s\S]*concord>/.test(screen.text()));
    terminal.stallOutput();
    await askFor('plain');
    terminal.signal('SIGTERM');
    expect(await terminal.exited).to.equal(130);
  });

  itIf(LINUX, 'ends line mode on SIGTERM while a command is following a key', async () => {
    const terminal = openCli(['--plain']);
    await other.cache().set('followed', 1);
    terminal.sendKeys('watch followed\r');
    await terminal.waitForText('"key":"followed"');
    terminal.stallOutput();
    await other.cache().set('followed', 2);
    terminal.signal('SIGTERM');
    expect(await terminal.exited).to.equal(130);
  });

  it('prints all replies in order after a stall, before it exits', async () => {
    const terminal = openCli(['--plain']);
    await terminal.waitForText('concord>');
    terminal.stallOutput();
    terminal.sendKeys('write ordered 1\rread ordered\rexit\r');
    await waitFor(async () => (await other.cache().get('ordered')) === 1);
    terminal.resumeOutput();
    expect(await terminal.exited).to.equal(0);
    expect(terminal.rawOutput).to.match(
      / ms {2}written to disk.*\r\nconcord> 1\r\n.* ms {2}cache (hit|miss): .*\r\nconcord> /,
    );
  });

  it('ends a command on SIGTERM while its pipe is full', async () => {
    await other.cache().set('large', 'x'.repeat(800_000));
    const input = 'read large\n'.repeat(3);
    const child = spawn(process.execPath, [CLI_PROGRAM, '--data', cluster.folder]);
    cleanups.push(() => child.kill('SIGKILL'));
    child.stdin.write(input);
    await once(child.stdout, 'readable');
    child.kill('SIGTERM');
    expect(await once(child, 'exit')).to.deep.equal([130, null]);
  });

  itIf(LINUX, 'keeps with-lock running during a stall, and gives its program blocking descriptors', async () => {
    const terminal = openCli(['with-lock', 'tty', '--', 'sh', '-c', 'cat /proc/$$/fdinfo/[12]; exec sleep 100']);
    const flags = () => [...terminal.text().matchAll(/^flags:\s*(\d+)\n/gm)].map(([, octal]) => Number(`0o${octal}`));
    await terminal.until('the flags', () => flags().length === 2);
    expect(flags().map((bits) => bits & O_NONBLOCK)).to.deep.equal([0, 0]);
    terminal.stallOutput();
    await askFor('tty');
    terminal.signal('SIGTERM');
    expect(await terminal.exited).to.equal(143);
  });

  it('keeps with-lock running while its program fills standard error', async () => {
    // The second writer fills the room that this process's first read makes, which is too little to wake the first.
    const program = ['sh', '-c', 'yes >&2 & sleep 0.3; exec yes >&2'];
    const child = spawn(process.execPath, [
      CLI_PROGRAM,
      '--data',
      cluster.folder,
      'with-lock',
      'pipe',
      '--',
      ...program,
    ]);
    cleanups.push(() => {
      child.kill('SIGKILL');
      child.stderr.destroy();
    });
    await once(child.stderr, 'readable');
    await askFor('pipe');
    child.kill('SIGTERM');
    expect(await once(child, 'exit')).to.deep.equal([143, null]);
  });

  it('prints a report without colours with NO_COLOR, and in ASCII in a non-Unicode locale', async () => {
    const batch = join(cluster.folder, 'report.txt');
    writeFileSync(batch, `write long ${'y'.repeat(200)}\nread long\n`);
    const terminal = openCli(['run', batch], { env: { NO_COLOR: '1', LANG: 'C' } });
    expect(await terminal.exited).to.equal(0);
    expect(terminal.rawOutput).to.match(/read long {2}> y+~/);
    expect(terminal.rawOutput).not.to.match(/[^\r\n -~]/);
  });
});
