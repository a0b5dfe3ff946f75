/** Programs of users: what they write, as a process of its own. */
import { type ChildProcess, spawn } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { until } from './until.js';

/** The library, as a program imports it. */
export const LIBRARY_PATH = fileURLToPath(new URL('../../protocol/client/index.js', import.meta.url));

/** They must not outlive this process. */
const running = new Set<ChildProcess>();
process.on('exit', () => {
  for (const child of running) child.kill('SIGKILL');
});

export class ChildProgram {
  readonly process: ChildProcess;
  /** Its exit code; null when a signal has ended it. */
  readonly ended: Promise<number | null>;
  /** What it has written, and what it has complained about. */
  stdout = '';
  stderr = '';

  /** `words`: what Node is told to run. */
  constructor(...args: readonly string[]) {
    const child = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'pipe'] });
    running.add(child);
    this.process = child;
    child.stdout?.setEncoding('utf8').on('data', (text) => {
      this.stdout += text;
    });
    child.stderr?.setEncoding('utf8').on('data', (text) => {
      this.stderr += text;
    });
    this.ended = new Promise((resolve) => {
      child.once('close', (code) => {
        running.delete(child);
        resolve(code);
      });
    });
  }

  /** One that has the library's `connect`, and `compute(ms)`, during which its loop does nothing else. */
  static fromSource(text: string): ChildProgram {
    return new ChildProgram('--input-type=module', '--eval', `${createPrelude(LIBRARY_PATH)}\n${text}`);
  }

  get lines(): string[] {
    return this.stdout.split('\n').filter((line) => line !== '');
  }

  /** Waits until it has written that. */
  async waitForOutput(expected: string): Promise<void> {
    const describeOutput = () => JSON.stringify([this.stdout, this.stderr]);
    await until(`the program prints ${expected}`, () => this.stdout.includes(expected), describeOutput);
  }
}

/** Keeps the loop busy for so long. It sleeps where programs compute: the loop stands still alike, and other tests have the processor. */
export const blockEventLoop = (ms: number): void => {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
};

/** What programs begin with. */
export function createPrelude(library: string): string {
  return `import { connect } from ${JSON.stringify(library)};
const compute = ${blockEventLoop.toString()};`;
}
