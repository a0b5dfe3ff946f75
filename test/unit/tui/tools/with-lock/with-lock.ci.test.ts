/**
 * Tests a program run by `with-lock`: its environment, its exit, and its termination on lock loss. Uses real processes
 * and a fake lock.
 */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'chai';
import { parsePs, selectProcessTree } from '../../../../../tui/tools/with-lock/process-tree.js';
import { type GuardOptions, runGuarded } from '../../../../../tui/tools/with-lock/run-guarded.js';
import { findProcesses } from '../../../../support/processes/process-table.js';
import { GrantedLock, GrantedLocks } from '../../../../support/tui/granted-locks.js';

/** A shell loop that runs much longer than a test, but not forever. */
const LONG_SHELL_LOOP = 'i=0; while [ $i -lt 1500 ]; do sleep 0.01; i=$((i+1)); done';

describe('program run by `with-lock`', () => {
  let directory = '';
  let lock: GrantedLock;

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'concord-with-lock-'));
    lock = new GrantedLock('build', 'x', 118, new GrantedLocks());
  });
  afterEach(() => rmSync(directory, { recursive: true }));

  /** Runs a shell script under the lock. `$OUT` is the path of an output file. */
  function run(script: string, overrides: Partial<GuardOptions> = {}) {
    return runGuarded(lock, ['sh', '-c', script], {
      environment: { ...process.env, OUT: outputPath() },
      killAfter_ms: 60_000,
      outlivesTerminal: false,
      onSignal: () => () => {},
      ...overrides,
    });
  }
  const outputPath = () => join(directory, 'out');
  const readOutput = () => {
    try {
      return readFileSync(outputPath(), 'utf8');
    } catch {
      return '';
    }
  };
  async function waitForOutput(text: string): Promise<void> {
    while (!readOutput().includes(text)) await sleep(5);
  }

  it('receives the lock name and fencing token as environment variables, in addition to the existing variables', async () => {
    await run('echo "$CONCORD_FENCE $CONCORD_LOCK $CONCORD_TOKEN $HERE" > "$OUT"', {
      environment: { ...process.env, OUT: outputPath(), HERE: 'too' },
    });
    expect(readOutput()).to.equal('build:118 build 118 too\n');
  });

  it('determines the exit code of `with-lock`, which is 128 plus the signal number if the program is killed', async () => {
    expect(await run('exit 0')).to.deep.equal({ code: 0, failure: null });
    expect(await run('exit 42')).to.deep.equal({ code: 42, failure: null });
    expect(await run('kill -KILL $$')).to.deep.equal({ code: 137, failure: null });
    expect(await run('kill -TERM $$')).to.deep.equal({ code: 143, failure: null });
  });

  it('yields exit code 127 if it is not found and 126 if it is not executable', async () => {
    const options = { environment: process.env, killAfter_ms: 1000, outlivesTerminal: false, onSignal: () => () => {} };
    expect(await runGuarded(lock, [join(directory, 'none')], options)).to.deep.equal({
      code: 127,
      failure: `program not found: ${join(directory, 'none')}`,
    });
    expect((await runGuarded(lock, [directory], options)).code).to.equal(126);
  });

  it('states that with-lock takes one lock if a second name was taken for the program', async () => {
    const options = { environment: process.env, killAfter_ms: 1000, outlivesTerminal: false, onSignal: () => () => {} };
    const { failure } = await runGuarded(lock, ['second-lock', '--', 'true'], options);
    expect(failure).to.include('with-lock takes one lock name');
  });

  it('receives forwarded signals until it exits', async () => {
    let forwardSignal = (_signal: NodeJS.Signals) => {};
    let listening = false;
    const running = run(`trap "echo int > \\"$OUT\\"; exit 5" INT; echo ready > "$OUT"; ${LONG_SHELL_LOOP}`, {
      onSignal: (listener) => {
        forwardSignal = listener;
        listening = true;
        return () => {
          listening = false;
        };
      },
    });
    await waitForOutput('ready');
    forwardSignal('SIGINT');
    expect(await running).to.deep.equal({ code: 5, failure: null });
    expect(readOutput()).to.equal('int\n');
    expect(listening).to.equal(false);
  });

  it('receives SIGTERM when the lock is lost', async () => {
    const running = run(`trap "exit 7" TERM; echo ready > "$OUT"; ${LONG_SHELL_LOOP}`);
    await waitForOutput('ready');
    lock.lose();
    expect(await running).to.deep.equal({ code: 7, failure: null });
  });

  it('receives SIGKILL after the grace period if it ignores SIGTERM', async () => {
    const running = run(`trap "echo term >> \\"$OUT\\"" TERM; echo ready > "$OUT"; ${LONG_SHELL_LOOP}`, {
      killAfter_ms: 700,
    });
    await waitForOutput('ready');
    lock.lose();
    expect(await running).to.deep.equal({ code: 137, failure: null });
    expect(readOutput()).to.equal('ready\nterm\n');
  });

  it('receives SIGKILL within the grace period if the lock can go to another holder', async () => {
    const running = run(`trap "" TERM; echo ready > "$OUT"; ${LONG_SHELL_LOOP}`, { safeFor_ms: () => 500 });
    await waitForOutput('ready');
    lock.lose();
    expect((await running).code).to.equal(137);
  });

  it('is terminated if the lock was lost before it started', async () => {
    lock.lose();
    expect((await run(LONG_SHELL_LOOP)).code).to.equal(143);
  });

  it('is terminated with all its descendants, including background processes, when the lock is lost', async () => {
    const script = `(${LONG_SHELL_LOOP}) & (echo $$ >> "$OUT"; ${LONG_SHELL_LOOP} &); echo ready >> "$OUT"; ${LONG_SHELL_LOOP}`;
    // Each subshell inherits the comment in its command line, and the separate shell gets the path as an argument.
    const running = run(`sh -c '${LONG_SHELL_LOOP}' "$OUT" & ${script} # ${outputPath()}`);
    await waitForOutput('ready');
    expect(findProcesses(outputPath())).to.have.length.above(3);
    lock.lose();
    expect((await running).code).to.equal(143);
    expect(findProcesses(outputPath())).to.deep.equal([]);
  });

  it('keeps its background processes running after a normal exit', async () => {
    expect(await run('sleep 60 & echo $! > "$OUT"')).to.deep.equal({ code: 0, failure: null });
    expect(process.kill(Number(readOutput()), 'SIGKILL')).to.equal(true);
  });
});

describe("detection of a program's descendant processes", () => {
  const row = (pid: number, parent: number, hasEnvMarker = false) => ({ pid, parent, hasEnvMarker, start: '7' });
  const pidsOf = (...args: Parameters<typeof selectProcessTree>) => selectProcessTree(...args).map(({ pid }) => pid);

  it("includes descendants, parents first, and processes with the program's environment marker", () => {
    const listed = [row(1, 0), row(9, 30, true), row(30, 20), row(20, 1), row(21, 1), row(50, 1, true), row(51, 50)];
    expect(pidsOf([row(20, 1)], listed)).to.deep.equal([20, 50, 30, 51, 9]);
    expect(pidsOf([], listed)).to.deep.equal([9, 50, 51]);
  });

  it('excludes a process that has reused the pid of the program', () => {
    expect(pidsOf([{ pid: 20, start: '6' }], [row(20, 1), row(30, 20)])).to.deep.equal([]);
  });

  it('parses the output of ps on macOS', () => {
    const text =
      '  20     1 Ss   Sat Dec  5 09:01:02 2026     make A=mark\n  21    20 Z+   Sat Dec  5 09:01:03 2026     (cc)\n';
    expect(parsePs(text, 'mark')).to.deep.equal([
      { pid: 20, parent: 1, start: 'Sat Dec  5 09:01:02 2026', hasEnvMarker: true },
    ]);
  });
});
