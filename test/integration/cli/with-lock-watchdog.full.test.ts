/** Tests that the watchdog kills the program if `with-lock` cannot. Uses real processes and a stub lock. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { expect } from 'chai';
import { readProcFile } from '../../../tui/platform/procfs.js';
import { describeIf, LINUX } from '../../support/conditional-tests.js';
import { until } from '../../support/until.js';

const WITH_LOCK_STUB = fileURLToPath(new URL('../../support/processes/stub-with-lock.js', import.meta.url));
/**
 * Script that prints its process IDs and starts two hard-to-kill descendants: one ignores SIGTERM and has an empty
 * environment, the other is orphaned in another session.
 */
const HARD_TO_KILL_SCRIPT = [
  `env -i /bin/sh -c 'trap "" TERM; exec /bin/sleep 100' & a=$!`,
  'b=$(setsid sleep 100 >/dev/null 2>&1 & echo $!)',
  'echo "pids $$ $a $b."',
  'wait',
].join('\n');

describeIf(LINUX, 'the with-lock watchdog', () => {
  let child: ChildProcess;
  let pids: number[] = [];
  let output = '';
  const isRunning = (pid: number) => /\) [^ZX]/.test(readProcFile(`${pid}/stat`));
  const waitUntilAllExited = () => until('the program has ended', () => !pids.some(isRunning));
  const findWatchdogs = () =>
    readProcFile(`${child.pid}/task/${child.pid}/children`)
      .split(' ')
      .filter((pid) => readProcFile(`${pid}/comm`) === 'lock-watchdog\n')
      .map(Number);

  /**
   * Runs a script under the stub, whose `--kill-after` is 5 s. `safeFor_ms` is how long the stub claims that its lock
   * cannot expire.
   */
  async function startScript(script: string, safeFor_ms: number): Promise<void> {
    const env = { ...process.env, SAFE_FOR_MS: `${safeFor_ms}` };
    child = spawn(process.execPath, [WITH_LOCK_STUB, 'sh', '-c', script], { env, detached: true });
    output = '';
    child.stdout?.on('data', (text) => (output += text));
    await until('the program runs', () => /pids .*\./.test(output));
    pids = (/pids (.*)\./.exec(output)?.[1] ?? '').split(' ').map(Number);
  }

  afterEach(() => {
    child.kill('SIGKILL');
    for (const pid of pids.filter(isRunning)) process.kill(pid, 'SIGKILL');
  });

  it('kills the program and its descendants if with-lock gets SIGKILL, and leaves no stream open', async () => {
    await startScript(HARD_TO_KILL_SCRIPT, 300);
    const closed = once(child, 'close');
    child.kill('SIGKILL');
    await waitUntilAllExited();
    await closed;
  });

  it('sends the program SIGTERM before SIGKILL if with-lock dies and the lock is not about to expire', async () => {
    await startScript('trap "echo cleaned; exit" TERM; echo "pids $$."; sleep 100 & wait', 60_000);
    const closed = once(child, 'close');
    child.kill('SIGKILL');
    await closed;
    expect(output).to.contain('cleaned');
  });

  it('kills a program that kills with-lock as its first action', async () => {
    await startScript('kill -KILL $PPID; echo "pids $$."; exec sleep 100', 300);
    await waitUntilAllExited();
  });

  it("kills the program's descendants in another process session if with-lock's process group is killed", async () => {
    await startScript(HARD_TO_KILL_SCRIPT, 300);
    process.kill(-Number(child.pid), 'SIGKILL');
    await waitUntilAllExited();
  });

  it('restarts the watchdog if it is killed, and keeps the program running', async () => {
    await startScript(HARD_TO_KILL_SCRIPT, 60_000);
    await until('the watchdog runs', () => findWatchdogs().length === 1);
    const [first = Number.NaN] = findWatchdogs();
    process.kill(first, 'SIGKILL');
    await until('another watchdog runs', () => findWatchdogs().some((pid) => pid !== first));
    expect(pids.every(isRunning)).to.equal(true);
    child.kill('SIGKILL');
    await waitUntilAllExited();
  });

  it('kills the program if with-lock is stopped until its lock may expire', async () => {
    await startScript(HARD_TO_KILL_SCRIPT, 1500);
    child.kill('SIGSTOP');
    await waitUntilAllExited();
    child.kill('SIGCONT');
    expect(await once(child, 'exit')).to.deep.equal([143, null]);
  });
});
