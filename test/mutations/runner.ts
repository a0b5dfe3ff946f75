/** Runs simulator seeds or a directed test in a child process, with a mutation injected. */
import { fork } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { WorkloadName } from '../simulation/seeds/seed-config.js';
import { type Detector, type DirectedTest, isSeed, type SourceEdit } from './mutation.js';
import { compiledPathOf, projectRoot } from './project-files.js';

/** Default timeout of one seed or test, in ms. It only ends a hang, because a simulation is limited by its events. */
const TIMEOUT_MS = 900_000;
/** A mutation can leak memory. The heap limit makes the child fail before it exhausts the machine's memory. */
const CHILD_HEAP_MB = 1024;
/** Maximum number of characters to keep from the end of a child's error output. */
const STDERR_LENGTH_MAX = 1 << 16;

/**
 * The result of a seed or a test. Only `failed` catches a mutation: a check of the seed or test has failed. `aborted`
 * is a timeout in real time or a crash of the process, which a busy machine or a broken harness could also cause.
 */
export type Verdict = { readonly kind: 'passed' } | { readonly kind: 'failed' | 'aborted'; readonly reason: string };

/** The fields that this tool uses from mocha's JSON report. */
interface MochaReport {
  readonly passes: readonly unknown[];
  readonly failures: readonly { readonly err: { readonly message?: string; readonly code?: string } }[];
}

const root = projectRoot();

export async function runDetector(
  detector: Detector,
  edits: readonly SourceEdit[],
  timeout_ms = TIMEOUT_MS,
): Promise<Verdict> {
  if (!isSeed(detector)) return runTest(detector, edits, timeout_ms);
  return (await runSeeds(detector.workload, [detector.seed], edits, timeout_ms)).verdict;
}

/** Runs seeds in one process until one does not pass. Returns the last verdict and the number of seeds that passed. */
export async function runSeeds(
  workload: WorkloadName,
  seeds: readonly number[],
  edits: readonly SourceEdit[],
  timeout_ms = TIMEOUT_MS,
): Promise<{ readonly verdict: Verdict; readonly passedCount: number }> {
  const violations: (string | null)[] = [];
  const ending = await runChild(
    join(import.meta.dirname, 'seed-process.js'),
    [workload, ...seeds.map(String)],
    edits,
    timeout_ms,
    (message) => violations.push((message as { readonly violation: string | null }).violation),
  );
  const passedCount = violations.filter((violation) => violation === null).length;
  const reason = violations[passedCount];
  if (typeof reason === 'string') return { verdict: { kind: 'failed', reason }, passedCount };
  return {
    verdict: passedCount === seeds.length ? { kind: 'passed' } : { kind: 'aborted', reason: ending },
    passedCount,
  };
}

async function runTest(
  { file, title }: DirectedTest,
  edits: readonly SourceEdit[],
  timeout_ms: number,
): Promise<Verdict> {
  const directory = mkdtempSync(join(tmpdir(), 'concord-mutation-'));
  const reportPath = join(directory, 'report.json');
  const options = [
    ...['--no-config', '--exit', '--timeout', `${timeout_ms}`, '--require', `./${compiledPathOf('test/setup.ts')}`],
    ...['--reporter', 'json', '--reporter-option', `output=${reportPath}`, '--fgrep', title, compiledPathOf(file)],
  ];
  const ending = await runChild(join(root, 'node_modules/mocha/bin/mocha.js'), options, edits, timeout_ms);
  try {
    return toVerdict(JSON.parse(readFileSync(reportPath, 'utf8')));
  } catch {
    return { kind: 'aborted', reason: ending };
  } finally {
    rmSync(directory, { recursive: true });
  }
}

function toVerdict({ passes, failures: [failure] }: MochaReport): Verdict {
  if (failure === undefined)
    return passes.length > 0 ? { kind: 'passed' } : { kind: 'aborted', reason: 'no test has this title' };
  const { code, message = '' } = failure.err;
  return { kind: code === 'ERR_MOCHA_TIMEOUT' ? 'aborted' : 'failed', reason: message };
}

/** Returns a description of how the process ended. Each message from the process restarts its timeout. */
function runChild(
  main: string,
  args: readonly string[],
  edits: readonly SourceEdit[],
  timeout_ms: number,
  onMessage: (message: unknown) => void = () => {},
): Promise<string> {
  return new Promise((resolve, reject) => {
    const inject = edits.length === 0 ? [] : ['--import', import.meta.resolve('./inject.js')];
    const child = fork(main, args, {
      cwd: root,
      execArgv: [`--max-old-space-size=${CHILD_HEAP_MB}`, '--max-semi-space-size=64', ...inject],
      env: { ...process.env, MUTATION_EDITS: JSON.stringify(edits) },
      stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
    });
    let stderr = '';
    const timer = setTimeout(() => child.kill('SIGKILL'), timeout_ms);
    child.stderr?.setEncoding('utf8').on('data', (text: string) => {
      stderr = (stderr + text).slice(-STDERR_LENGTH_MAX);
    });
    child.on('message', (message) => {
      timer.refresh();
      onMessage(message);
    });
    child.on('error', reject);
    child.on('close', (code, signal) => {
      clearTimeout(timer);
      if (child.killed) resolve(`timeout after ${timeout_ms / 1000} s`);
      else resolve(`the process ended with ${signal ?? `exit code ${code}`}: ${findErrorLine(stderr)}`);
    });
  });
}

function findErrorLine(stderr: string): string {
  const lines = stderr.split('\n').filter((line) => line.trim() !== '');
  return lines.find((line) => /error/i.test(line)) ?? lines[0] ?? 'no error output';
}
