/** Runs a Node.js program as a child process and captures its output. */
import { type ChildProcess, spawn } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { until } from '../until.js';

/** Path of the client library's entry point, for test programs to import. */
export const LIBRARY_PATH = fileURLToPath(new URL('../../../protocol/client/index.js', import.meta.url));

/** A time in ms after which a session with the default TTL of 10 s has expired, unless it is kept alive. */
export const BEYOND_SESSION_TTL_MS = 15_000;

/** Running child processes, which are killed when this process exits. */
const runningChildren = new Set<ChildProcess>();
process.on('exit', () => {
  for (const child of runningChildren) child.kill('SIGKILL');
});

export class ChildProgram {
  readonly process: ChildProcess;
  /** Resolves to the exit code, or to null if a signal ended the process. */
  readonly ended: Promise<number | null>;
  /** Everything that the process has written to stdout so far. */
  stdout = '';
  stderr = '';

  /** `args` are the arguments for the `node` executable. */
  constructor(...args: readonly string[]) {
    const child = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'pipe'] });
    runningChildren.add(child);
    this.process = child;
    child.stdout?.setEncoding('utf8').on('data', (text) => {
      this.stdout += text;
    });
    child.stderr?.setEncoding('utf8').on('data', (text) => {
      this.stderr += text;
    });
    this.ended = new Promise((resolve) => {
      child.once('close', (code) => {
        runningChildren.delete(child);
        resolve(code);
      });
    });
  }

  /**
   * Runs JavaScript source text as a program. The text can call the client library's `connect`, and `compute(ms)` to
   * block the event loop.
   */
  static fromSource(text: string): ChildProgram {
    return new ChildProgram('--input-type=module', '--eval', `${createPrelude(LIBRARY_PATH)}\n${text}`);
  }

  get lines(): string[] {
    return this.stdout.split('\n').filter((line) => line !== '');
  }

  /** Waits until stdout contains `expected`. */
  async waitForOutput(expected: string): Promise<void> {
    const describeOutput = () => JSON.stringify([this.stdout, this.stderr]);
    await until(`the program prints ${expected}`, () => this.stdout.includes(expected), describeOutput);
  }
}

/** Blocks the event loop like CPU-bound code would, but sleeps, so that other tests can use the CPU. */
const blockEventLoop = (ms: number): void => {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
};

/** Returns source text that imports `connect` and defines `compute`, for the start of a test program. */
export function createPrelude(library: string): string {
  return `import { connect } from ${JSON.stringify(library)};
const compute = ${blockEventLoop.toString()};`;
}
