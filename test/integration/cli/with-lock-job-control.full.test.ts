/** Tests that keyboard signals and shell job control work for a program under `with-lock` as for any other program. */
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import pty from '@lydell/node-pty';
import { expect } from 'chai';
import { kernelState } from '../../support/processes/process-table.js';
import { until } from '../../support/until.js';

const WITH_LOCK_STUB = fileURLToPath(new URL('../../support/processes/stub-with-lock.js', import.meta.url));
const MANUAL_DEBOUNCE = import.meta.resolve('../../support/processes/manual-debounce.js');

/** Script that prints a line for each SIGINT or SIGUSR2, and exits after it has read and printed one input line. */
const READER_SCRIPT =
  'trap "echo caught INT" INT; trap "echo caught USR2" USR2; echo ready $$.; while ! read x; do :; done; echo "read: $x"';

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
  const programPid = () => Number(/ready (\d+)\./.exec(output)?.[1]);
  const waitUntilStopped = () => until('the program is stopped', () => kernelState(programPid()) === 'T');
  /** If a signal arrives just before `read` blocks, `sh` does not run the trap until it has read a line. */
  const waitUntilReading = () => until('the program waits for input', () => kernelState(programPid()) === 'S');
  const waitForTrap = async (signal: string, times = 1) => {
    await waitForOutput(`caught ${signal}\r`, times);
    await waitUntilReading();
  };
  /** Waits until with-lock has forwarded or dropped all earlier signals, which it handles in order. */
  const flushSignals = async (pid: number) => {
    const caught = count('caught USR2\r');
    process.kill(pid, 'SIGUSR2');
    await waitForTrap('USR2', caught + 1);
  };
  const startProgram = async () => {
    shell.write(`'${process.execPath}' --import '${MANUAL_DEBOUNCE}' '${WITH_LOCK_STUB}' sh -c '${READER_SCRIPT}'\r`);
    await until(
      'the program is ready',
      () => programPid() > 0,
      () => output,
    );
    await waitUntilReading();
    return Number(/with-lock (\d+)/.exec(output)?.[1]);
  };
  const pressControlC = async () => {
    shell.write('\u0003');
    await waitForOutput('received SIGINT');
    await waitForTrap('INT');
  };

  it('delivers one SIGINT per Ctrl-C, and forwards a SIGINT that is sent only to with-lock', async () => {
    const pid = await startProgram();
    await pressControlC();
    process.kill(pid, 'SIGURG');
    await waitForOutput('debounce ended');
    process.kill(pid, 'SIGINT');
    await waitForTrap('INT', 2);
    process.kill(pid, 'SIGINT');
    await waitForTrap('INT', 3);
    await flushSignals(pid);
    shell.write('done\r');
    await waitForOutput('\nread: done');
    expect(count('caught INT\r')).to.equal(3);
  });

  it('delivers one SIGINT per Ctrl-C even if npm also forwards the signal to with-lock', async () => {
    const pid = await startProgram();
    await pressControlC();
    process.kill(pid, 'SIGINT');
    await waitForOutput('received SIGINT', 2);
    await flushSignals(pid);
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
    await waitUntilStopped();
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
    await waitUntilStopped();
    shell.write('fg\r');
    shell.write('line\r');
    await waitForOutput('\nread: line');
  });
});
