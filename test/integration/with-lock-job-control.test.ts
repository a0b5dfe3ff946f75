/** Tests that keyboard signals and shell job control work for a program under `with-lock` as for any other program. */
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import pty from '@lydell/node-pty';
import { expect } from 'chai';
import { SIGNAL_DEBOUNCE_MS } from '../../protocol/platform/signal-debounce.js';
import { until } from '../support/until.js';

const WITH_LOCK_STUB = fileURLToPath(new URL('../support/processes/stub-with-lock.js', import.meta.url));

/** Script that prints a line for each SIGINT, and exits after it has read and printed one input line. */
const READER_SCRIPT = 'trap "echo caught INT" INT; echo ready; while ! read x; do :; done; echo "read: $x"';

function childrenOf(pid: number): string[] {
  return readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').trim().split(' ');
}

/** Returns true if any process in `pids` is stopped by a signal. */
function isStopped(pids: readonly string[]): boolean {
  return pids.some((pid) => / T /.test(readFileSync(`/proc/${pid}/stat`, 'utf8')));
}

describe('with-lock in an interactive shell', () => {
  let shell: pty.IPty;
  let output = '';

  beforeEach(() => {
    output = '';
    shell = pty.spawn('sh', ['-i'], { env: { ...process.env, PS1: '$ ', ENV: '' } });
    shell.onData((text) => {
      output += text;
    });
  });
  afterEach(() => {
    try {
      shell.kill('SIGKILL');
    } catch {
      // The shell has already exited.
    }
  });

  const count = (text: string) => output.split(text).length - 1;
  const waitForOutput = (text: string, times = 1) =>
    until(
      `${times} × ${text}`,
      () => count(text) === times,
      () => output,
    );
  const waitForPrompt = () => {
    const isAtPrompt = () => output.includes('Stopped') && output.endsWith('$ ');
    return until('the shell prompt is back', isAtPrompt, () => output);
  };
  const startProgram = async () => {
    shell.write(`'${process.execPath}' '${WITH_LOCK_STUB}' sh -c '${READER_SCRIPT}'\r`);
    // Match the start of a line, because the shell also echoes the command.
    await waitForOutput('\nready');
    return Number(/with-lock (\d+)/.exec(output)?.[1]);
  };

  it('delivers one SIGINT per Ctrl-C, and forwards a SIGINT that is sent only to with-lock', async () => {
    const pid = await startProgram();
    shell.write('\u0003');
    await waitForOutput('caught INT\r');
    await sleep(2 * SIGNAL_DEBOUNCE_MS);
    process.kill(pid, 'SIGINT');
    await waitForOutput('caught INT\r', 2);
    process.kill(pid, 'SIGINT');
    await waitForOutput('caught INT\r', 3);
    shell.write('done\r');
    await waitForOutput('\nread: done');
    expect(count('caught INT\r')).to.equal(3);
  });

  it('delivers one SIGINT per Ctrl-C even if npm also forwards the signal to with-lock', async () => {
    const pid = await startProgram();
    shell.write('\u0003');
    process.kill(pid, 'SIGINT');
    await waitForOutput('caught INT\r');
    await sleep(2 * SIGNAL_DEBOUNCE_MS);
    shell.write('done\r');
    await waitForOutput('\nread: done');
    expect(count('caught INT\r')).to.equal(1);
  });

  it('keeps the program running after a hangup if with-lock was started with nohup', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'concord-nohup-'));
    const exists = (name: string) => existsSync(join(directory, name));
    const script = 'touch begun; while [ ! -e closed ]; do sleep 0.02; done; sleep 0.3; touch finished';
    shell.write(`cd '${directory}' && nohup '${process.execPath}' '${WITH_LOCK_STUB}' sh -c '${script}'\r`);
    await until(
      'the program runs',
      () => exists('begun'),
      () => output,
    );
    shell.kill('SIGHUP');
    writeFileSync(join(directory, 'closed'), '');
    await until('the program has finished', () => exists('finished'));
    rmSync(directory, { recursive: true });
  });

  it('stops the program on Ctrl-Z, resumes it with fg, and lets it read from the keyboard', async () => {
    await startProgram();
    shell.write('\u001a');
    await waitForPrompt();
    shell.write('echo "in the ""shell"\r');
    await waitForOutput('\nin the shell');
    shell.write('fg\r');
    shell.write('line\r');
    await waitForOutput('\nread: line');
  });

  it('stops and resumes the program if only with-lock receives SIGTSTP', async () => {
    const pid = await startProgram();
    process.kill(pid, 'SIGTSTP');
    await waitForPrompt();
    // The program stops shortly after with-lock, and would consume any input typed until then.
    await until('the program is stopped', () => isStopped(childrenOf(pid)));
    shell.write('fg\r');
    shell.write('line\r');
    await waitForOutput('\nread: line');
  });
});
