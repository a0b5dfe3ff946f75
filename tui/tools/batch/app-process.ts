/** Controls the processes of one copy of an app: the command of the batch file, and all that it starts. */
import { spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { constants } from 'node:os';
import type { ProcessCondition } from '../../commands/runtime/process-targets.js';
import { tryOr, withTimeout } from '../../platform/control-flow.js';
import { identifyProcess, ProcessTree } from '../with-lock/process-tree.js';
import { Watchdog } from '../with-lock/watchdog.js';
import { MARKER_VARIABLE } from './app-environment.js';
import type { AppOutput } from './app-output.js';
import type { BatchApp } from './batch.js';

/** Time between SIGTERM and SIGKILL, unless a step stops the app. */
export const APP_END_GRACE_MS = 2000;
/** A process that has escaped the tree could keep the output open forever. */
const OUTPUT_TIMEOUT_MS = 1000;
/**
 * One stream keeps the order of the lines. With the trap, the shell outlives SIGTERM until its current command has
 * ended, and exits with that command's code.
 */
const SHELL_PRELUDE = "exec 2>&1; trap 'exit $?' TERM";
/** Shells and launchers exit with this code if SIGTERM has ended their child. */
const SIGTERM_EXIT_CODE = 128 + constants.signals.SIGTERM;

/** `stop` and `kill` come from steps. `close` ends an app with the run, and does not judge its shutdown. */
type AppEnding = 'stop' | 'kill' | 'close';

/** One run of an app, from its start until none of its processes is left. */
interface AppRun {
  readonly pid: number;
  readonly tree: ProcessTree;
  condition: ProcessCondition;
  /** How the runner is ending the app; null while an exit is the app's own. */
  ending: AppEnding | null;
}

export class AppProcess {
  readonly app: BatchApp;
  readonly output: AppOutput;
  /** Resolves when the latest run has left no process, and its output is complete. */
  ended = Promise.resolve();
  readonly #onFailure: (problem: string) => void;
  #run: AppRun | null = null;

  constructor(app: BatchApp, output: AppOutput, onFailure: (problem: string) => void) {
    this.app = app;
    this.output = output;
    this.#onFailure = onFailure;
  }

  get condition(): ProcessCondition {
    return this.#run?.condition ?? 'down';
  }

  get pid(): number | null {
    return this.#run?.pid ?? null;
  }

  /** Has no effect until the previous run has `ended`. */
  start(environment: NodeJS.ProcessEnv): void {
    if (this.#run !== null) return;
    this.ended = this.#supervise(environment).catch((error: Error) => this.#onFailure(`cannot run: ${error.message}`));
  }

  /** Sends SIGTERM to all processes, and SIGKILL after `grace_ms`. With 0, it sends only SIGKILL. */
  async end(ending: AppEnding, grace_ms: number): Promise<void> {
    const run = this.#run;
    if (run !== null) {
      run.ending ??= ending;
      await run.tree.terminate(grace_ms);
    }
    await this.ended;
  }

  setPaused(isPaused: boolean): void {
    const run = this.#run;
    if (run === null || run.condition === 'down') return;
    run.tree.signal(isPaused ? 'SIGSTOP' : 'SIGCONT');
    run.condition = isPaused ? 'paused' : 'running';
  }

  async #supervise(environment: NodeJS.ProcessEnv): Promise<void> {
    const { command, directory, exits } = this.app;
    const mark = randomUUID();
    // The watchdog ends the app if this process is killed. It starts first, so that the app never runs without it.
    const watchdog = new Watchdog({
      mark,
      killAfter_ms: APP_END_GRACE_MS,
      safeFor_ms: () => Number.POSITIVE_INFINITY,
      onFailure: () => this.#onFailure('has no watchdog process, so it could outlive a killed runner'),
    });
    try {
      // Detached, so that Ctrl-C leaves the app to the `finally` steps.
      const child = spawn('/bin/sh', ['-c', `${SHELL_PRELUDE}; ${command}`], {
        cwd: directory,
        env: { ...environment, [MARKER_VARIABLE]: mark },
        detached: true,
        stdio: ['ignore', 'pipe', 'pipe'],
      });
      const { pid } = child;
      if (pid === undefined) throw (await once(child, 'error'))[0];
      const root = identifyProcess(pid);
      watchdog.watch(root);
      const run: AppRun = { pid, tree: new ProcessTree(root, mark), condition: 'running', ending: null };
      this.#run = run;
      const streams = [child.stdout, child.stderr];
      for (const stream of streams) this.output.follow(stream);
      const closed = new Promise((resolve) => child.once('close', resolve));
      const [code, signal] = await once(child, 'exit');
      run.tree.onRootExit();
      run.condition = 'down';
      // An exit code shows that the app had ended before the SIGKILL.
      const isOwnExit = run.ending === null || (run.ending === 'kill' && signal === null);
      if (isOwnExit && !(exits && code === 0)) this.#onFailure(describeExit(code, signal));
      if (run.ending === 'stop' && hasCrashedInShutdown(code, signal))
        this.#onFailure(`failed to shut down after SIGTERM: it ${describeExit(code, signal)}`);
      await run.tree.terminate(isOwnExit ? APP_END_GRACE_MS : Number.POSITIVE_INFINITY);
      // An orphan that has cleared its environment is still in the app's process group.
      tryOr(() => process.kill(-pid, 'SIGKILL'), false);
      await withTimeout(closed, OUTPUT_TIMEOUT_MS, () => {});
      for (const stream of streams) stream.destroy();
      await closed;
    } finally {
      watchdog.dismiss();
      this.#run = null;
    }
  }
}

function hasCrashedInShutdown(code: number | null, signal: NodeJS.Signals | null): boolean {
  return signal === null ? code !== 0 && code !== SIGTERM_EXIT_CODE : signal !== 'SIGTERM' && signal !== 'SIGKILL';
}

function describeExit(code: number | null, signal: NodeJS.Signals | null): string {
  if (signal !== null) return `was terminated by ${signal}, which no step sent`;
  return code === 0 ? 'exited with code 0, but does not have `exits: true`' : `exited with code ${code}`;
}
