/**
 * Runs simulator seeds or a directed test from a compiled copy of the source, in child processes, until a check fails.
 */
import { spawn } from 'node:child_process';
import { join } from 'node:path';
import type { DirectedTest, Mutation } from './mutation.js';

/**
 * Number of seeds for the first child process, and the maximum for later child processes. Small batches let a hang be
 * detected early.
 */
const SEEDS_PER_CHILD = { first: 10, max: 50 };
/** A child process counts as hung after this multiple of the unmutated run time, plus `HANG_MARGIN_MS`. */
const HANG_TIMEOUT_FACTOR = 10;
/** Added to every child process's timeout, to tolerate a busy machine. */
const HANG_MARGIN_MS = 60_000;
/**
 * Timeout for the unmutated run. It is generous because the time per seed is not known yet and the machine may be busy.
 */
const BASELINE_TIMEOUT_MS = 600_000;
/** Timeout for a directed test. The differential test takes more than a minute on a busy machine. */
const TEST_TIMEOUT_MS = 300_000;
/** A mutation can leak memory. The heap limit makes the child fail before it exhausts the machine's memory. */
const CHILD_HEAP_MB = 1024;
/** Maximum number of characters to keep from the end of a child's output. */
const OUTPUT_LENGTH_MAX = 1 << 20;

/** The result of running seeds or a directed test on one build. */
export interface DetectionResult {
  /** How the bug was caught: the violated guarantee, or how the process ended. Empty if all checks passed. */
  readonly caughtBy: string;
  /** The number of seeds run, including the failing seed. An upper bound if the process crashed or hung. */
  readonly seeds: number;
  /** The number of seeds that had too little activity to be conclusive. */
  readonly inconclusiveSeeds: number;
  readonly duration_ms: number;
}

/** The fields that this tool uses from the simulator's last output line. */
interface SimulatorSummary {
  readonly seeds: number;
  readonly void: number;
  readonly failed: readonly { readonly seed: number; readonly promise: string }[];
}

/** Runs seeds 1 to `seeds_max` in order. `seed_ms` is the time per seed of the unmutated build, or null if unknown. */
export async function runSeeds(
  main: string,
  seeds_max: number,
  seed_ms: number | null,
  work?: Mutation['workload'],
): Promise<DetectionResult> {
  const startedAt = performance.now();
  let seeds = 0;
  let inconclusiveSeeds = 0;
  let caughtBy = '';
  while (caughtBy === '' && seeds < seeds_max) {
    const count = Math.min(SEEDS_PER_CHILD.first + seeds, SEEDS_PER_CHILD.max, seeds_max - seeds);
    const timeout_ms = seed_ms === null ? BASELINE_TIMEOUT_MS : HANG_MARGIN_MS + HANG_TIMEOUT_FACTOR * seed_ms * count;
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
    if (failed !== undefined) caughtBy = toSingleLine(failed.promise);
    else if (exit.code !== 0 || summary === null) caughtBy = exit.description;
    seeds += failed === undefined ? count : failed.seed - seeds;
    inconclusiveSeeds += summary?.void ?? 0;
  }
  return { caughtBy, seeds, inconclusiveSeeds, duration_ms: performance.now() - startedAt };
}

interface ChildExit {
  readonly code: number | null;
  /** A description of the crash or hang, to report if the process failed. */
  readonly description: string;
  readonly output: string;
}

/** Runs a directed test from its compiled copy, using the mocha installation of the project in `root`. */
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
  const caughtBy = failed === undefined ? (code === 0 ? '' : description) : toSingleLine(failed.err.message);
  return { caughtBy, seeds: 0, inconclusiveSeeds: 0, duration_ms: performance.now() - startedAt };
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

/** Parses the failures from mocha's JSON report. Returns null if the output is not JSON. */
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
