/**
 * The watchdog terminates the program if `with-lock` cannot, because it was killed, has crashed or is stopped. It is a
 * separate process that reads reports from a pipe, which the kernel closes however `with-lock` exits.
 */
import { type ChildProcessByStdio, spawn } from 'node:child_process';
import type { Readable, Writable } from 'node:stream';
import { fileURLToPath } from 'node:url';
import { machineUptimeMs } from '../../../protocol/platform/clock.js';
import type { ProcessIdentity } from './process-tree.js';

const WATCHDOG_PROGRAM = fileURLToPath(new URL('./watchdog-main.js', import.meta.url));
const REPORT_INTERVAL_MS = 200;
/**
 * A killed watchdog is restarted, unless it has died this many times in a row, each within `EARLY_EXIT_THRESHOLD_MS`.
 */
const EARLY_EXITS_MAX = 10;
const EARLY_EXIT_THRESHOLD_MS = 1000;

/** One JSON line to the watchdog. Each report is complete, so a restarted watchdog needs no earlier one. */
export interface WatchdogReport {
  readonly mark: string;
  /** The program's process; null until it has been spawned. Until then, the watchdog finds it by its marker. */
  readonly root: ProcessIdentity | null;
  readonly killAfter_ms: number;
  /** The lock cannot go to another holder before this `machineUptimeMs`. Null if there is no limit. */
  readonly safeUntil_ms: number | null;
}

export interface WatchdogOptions extends Pick<WatchdogReport, 'mark' | 'killAfter_ms'> {
  safeFor_ms(): number;
  /** Called if the program must be terminated: the watchdog cannot run, or has begun to terminate it. */
  onFailure(message: string): void;
}

export class Watchdog {
  readonly #options: WatchdogOptions;
  readonly #timer: NodeJS.Timeout;
  #child: ChildProcessByStdio<Writable, Readable, null> | null = null;
  #programProcess: ProcessIdentity | null = null;
  #earlyExits = 0;

  /** Does not wait for the watchdog process to start, because the pipe buffers the reports and the end of input. */
  constructor(options: WatchdogOptions) {
    this.#options = options;
    this.#timer = setInterval(() => this.#sendReport(), REPORT_INTERVAL_MS);
    this.#start();
  }

  watch(root: ProcessIdentity): void {
    this.#programProcess = root;
    this.#sendReport();
  }

  /** Must be called once the program has exited. Processes that the program has left behind keep running. */
  dismiss(): void {
    clearInterval(this.#timer);
    this.#child?.kill('SIGKILL');
    this.#child = null;
  }

  #start(): void {
    const { NODE_OPTIONS: _options, NODE_EXTRA_CA_CERTS: _ca, CONCORD_SECRET: _secret, ...env } = process.env;
    const started_ms = performance.now();
    try {
      // In its own session, the watchdog gets no signal from the terminal or to the process group. It inherits no
      // stream, so it does not keep a shell pipeline open.
      const child = spawn(process.execPath, [WATCHDOG_PROGRAM], {
        cwd: '/',
        env,
        detached: true,
        windowsHide: true,
        stdio: ['pipe', 'pipe', 'ignore'],
      });
      child.on('error', (error) => this.#fail(error.message));
      if (child.pid === undefined) return;
      this.#child = child;
      child.stdin.on('error', () => {});
      child.stdout.once('data', () =>
        this.#options.onFailure(
          'the program was terminated because with-lock was suspended until its lock was about to expire',
        ),
      );
      child.once('exit', (code, signal) => {
        if (this.#child !== child) return;
        this.#child = null;
        this.#earlyExits = performance.now() - started_ms < EARLY_EXIT_THRESHOLD_MS ? this.#earlyExits + 1 : 0;
        if (this.#earlyExits < EARLY_EXITS_MAX) this.#start();
        else this.#fail(`it keeps exiting with ${signal ?? `code ${code}`}`);
      });
      this.#sendReport();
    } catch (error) {
      this.#fail((error as Error).message);
    }
  }

  #fail(cause: string): void {
    this.#options.onFailure(`the program was terminated because the with-lock watchdog cannot run: ${cause}`);
  }

  #sendReport(): void {
    const { mark, killAfter_ms, safeFor_ms } = this.#options;
    // Read the clock first, so that a pause between the two calls makes the deadline earlier and never later.
    const until_ms = machineUptimeMs() + safeFor_ms();
    const safeUntil_ms = Number.isFinite(until_ms) ? until_ms : null;
    const report: WatchdogReport = { mark, root: this.#programProcess, killAfter_ms, safeUntil_ms };
    this.#child?.stdin.write(`${JSON.stringify(report)}\n`);
  }
}
