/** Plays seeds in a child process, from the compiled copy of the simulator, until one of them breaks a promise. */
import { spawn } from 'node:child_process';
import { join } from 'node:path';
import type { DirectedTest, Mutation } from './mutation.js';

/** Seeds that the first child plays, and the greatest number for later ones: few, so that a hang is noticed before all of them should be over. */
const SEEDS_PER_CHILD = { first: 10, max: 50 };
/** A child hangs when it takes so many times as long as the unmutated program... */
const HANG_FACTOR = 10;
/** ...and this, ms. */
const HANG_MARGIN_MS = 60_000;
/** Nobody knows yet how long the unmutated program takes, on a machine that may be busy: it hangs after this, ms. */
const BASELINE_TIMEOUT_MS = 600_000;
/** A directed test hangs after this, ms. The differential test takes more than a minute on a busy machine. */
const TEST_TIMEOUT_MS = 300_000;
/** A mutation may hoard: it is to fail, not to take the machine with it. */
const CHILD_HEAP_MB = 1024;
/** Kept of what a child prints, characters. */
const OUTPUT_LENGTH_MAX = 1 << 20;

/** What playing came to. */
export interface DetectionResult {
  /** How it was caught: the broken promise, or how the program ended; '' when every seed kept its promises. */
  readonly caught: string;
  /** Seeds played, with the one that caught it. Of a program that crashed or hung, at most so many. */
  readonly seeds: number;
  /** Of these, with too little going on to count. */
  readonly inconclusive: number;
  readonly ms: number;
}

/** The last line that the simulator prints, as far as it matters here. */
interface SimulatorSummary {
  readonly seeds: number;
  readonly void: number;
  readonly failed: readonly { readonly seed: number; readonly promise: string }[];
}

/** Plays seeds 1 to `seeds_max` in order. `seed_ms`: what a seed takes in the unmutated program, or null while that is not known. */
export async function runSeeds(
  main: string,
  seeds_max: number,
  seed_ms: number | null,
  work?: Mutation['work'],
): Promise<DetectionResult> {
  const startedAt = performance.now();
  let seeds = 0;
  let inconclusive = 0;
  let caught = '';
  while (caught === '' && seeds < seeds_max) {
    const count = Math.min(SEEDS_PER_CHILD.first + seeds, SEEDS_PER_CHILD.max, seeds_max - seeds);
    const timeout_ms = seed_ms === null ? BASELINE_TIMEOUT_MS : HANG_MARGIN_MS + HANG_FACTOR * seed_ms * count;
    const exit = await runChild(
      main,
      [
        '--first',
        `${seeds + 1}`,
        '--seeds',
        `${count}`,
        '--jobs',
        '1',
        '--stop',
        '--json',
        ...(work === undefined ? [] : ['--work', work]),
      ],
      timeout_ms,
    );
    const summary = parseSummary(exit.output);
    const [failed] = summary?.failed ?? [];
    if (failed !== undefined) caught = toSingleLine(failed.promise);
    else if (exit.code !== 0 || summary === null) caught = exit.description;
    seeds += failed === undefined ? count : failed.seed - seeds;
    inconclusive += summary?.void ?? 0;
  }
  return { caught, seeds, inconclusive, ms: performance.now() - startedAt };
}

interface ChildExit {
  readonly code: number | null;
  /** In words: it crashed, or hung. */
  readonly description: string;
  readonly output: string;
}

/** Runs a directed test from its compiled copy, with the mocha of the project in `root`. */
export async function runDirectedTest(
  root: string,
  compiled: string,
  { title }: DirectedTest,
): Promise<DetectionResult> {
  const startedAt = performance.now();
  const options = ['--no-config', '--exit', '--fail-zero', '--reporter', 'json', '--fgrep', title, compiled];
  const mocha = join(root, 'node_modules', 'mocha', 'bin', 'mocha.js');
  const { code, description, output } = await runChild(mocha, options, TEST_TIMEOUT_MS);
  const [failed] = parseMochaReport(output)?.failures ?? [];
  const caught = failed === undefined ? (code === 0 ? '' : description) : toSingleLine(failed.err.message);
  return { caught, seeds: 0, inconclusive: 0, ms: performance.now() - startedAt };
}

function runChild(main: string, options: readonly string[], timeout_ms: number): Promise<ChildExit> {
  return new Promise((resolve, reject) => {
    const child = spawn(process.execPath, [`--max-old-space-size=${CHILD_HEAP_MB}`, main, ...options], {
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    let output = '';
    let stderr = '';
    let hasTimedOut = false;
    const timer = setTimeout(() => {
      hasTimedOut = true;
      child.kill('SIGKILL');
    }, timeout_ms);
    child.stdout.setEncoding('utf8').on('data', (text: string) => {
      output = (output + text).slice(-OUTPUT_LENGTH_MAX);
    });
    child.stderr.setEncoding('utf8').on('data', (text: string) => {
      stderr = (stderr + text).slice(-OUTPUT_LENGTH_MAX);
    });
    child.on('error', reject);
    child.on('close', (code, signal) => {
      clearTimeout(timer);
      const description = hasTimedOut
        ? `hangs: did not exit within ${Math.round(timeout_ms / 1000)} s`
        : `crashes (${signal ?? `exit ${code}`}): ${findErrorLine(stderr)}`;
      resolve({ code, description, output });
    });
  });
}

/** What mocha says of its tests, as far as it matters here. */
function parseMochaReport(
  output: string,
): { readonly failures: readonly { readonly err: { message: string } }[] } | null {
  try {
    return JSON.parse(output);
  } catch {
    return null;
  }
}

function parseSummary(output: string): SimulatorSummary | null {
  try {
    return JSON.parse(output.trim().split('\n').at(-1) ?? '') as SimulatorSummary;
  } catch {
    return null;
  }
}

function findErrorLine(stderr: string): string {
  const lines = stderr.split('\n').filter((line) => line.trim() !== '');
  return lines.find((line) => /error/i.test(line)) ?? lines[0] ?? 'no error output';
}

function toSingleLine(text: string): string {
  return text.trim().replaceAll(/\s+/g, ' ');
}
