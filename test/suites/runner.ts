/** Selects and runs deep suites, each within its time limit. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { onSignals, pollUntil, tryOr } from '../../tui/platform/control-flow.js';
import { projectRoot } from '../mutations/project-files.js';
import { formatMarkdownTable, print } from '../support/report.js';

/** Returns the names of the programs or capabilities that this machine lacks. */
export type Requirement = () => readonly string[];

export interface Suite {
  /** `group:part` for one part of a group. */
  readonly name: string;
  /** A shell command, which runs in the project's directory. */
  readonly command: string;
  /** The command's arguments, unless the caller passes others. */
  readonly args?: readonly string[];
  readonly needs?: readonly Requirement[];
  /** The time limit, after which the suite fails. */
  readonly minutes: number;
}

export interface SuiteResult {
  readonly name: string;
  readonly outcome: 'passed' | 'failed' | 'omitted';
  /** The reason for a failure or an omission. */
  readonly reason: string;
  readonly seconds: number;
}

export interface RunOptions {
  /** If true, a suite fails if a requirement is missing. */
  readonly isStrict: boolean;
  /** Stops the running suite, and omits the remaining suites. */
  readonly signal: AbortSignal;
  /** How long processes can clean up between SIGTERM and SIGKILL. */
  readonly grace_ms: number;
  print(line: string): void;
}

const POLL_INTERVAL_MS = 20;
const CLEANUP_GRACE_MS = 20_000;

/** Returns the options for a run that prints to standard output, and stops when this process receives a signal. */
export function createRunOptions(isStrict: boolean): RunOptions {
  const interruption = new AbortController();
  onSignals(['SIGINT', 'SIGTERM', 'SIGHUP'], () => interruption.abort());
  return { isStrict, signal: interruption.signal, grace_ms: CLEANUP_GRACE_MS, print };
}

/**
 * Returns the suites with these names or group names, or all suites if there is no name. `args` replace the arguments
 * of the only selected suite. @throws Error if a name is unknown, or if there are `args` for several suites
 */
export function selectSuites(all: readonly Suite[], names: readonly string[], args: readonly string[] = []): Suite[] {
  const matches = (suite: Suite, name: string) => suite.name === name || suite.name.startsWith(`${name}:`);
  const listNames = (suites: readonly Suite[]) => suites.map(({ name }) => name).join(', ');
  const unknown = names.find((name) => !all.some((suite) => matches(suite, name)));
  if (unknown !== undefined) throw new Error(`unknown suite ${unknown}: use ${listNames(all)}`);
  const selected = all.filter((suite) => names.length === 0 || names.some((name) => matches(suite, name)));
  if (args.length === 0) return selected;
  if (selected.length > 1) throw new Error(`arguments are for one suite: select one of ${listNames(selected)}`);
  return selected.map((suite) => ({ ...suite, args }));
}

export function formatCommand({ command, args = [] }: Suite): string {
  return [command, ...args].join(' ');
}

/** Runs one suite at a time, because many of them assert latencies. */
export async function runSuites(suites: readonly Suite[], options: RunOptions): Promise<SuiteResult[]> {
  const results: SuiteResult[] = [];
  for (const suite of suites) results.push(await runSuite(suite, options));
  return results;
}

export async function runSuite(suite: Suite, options: RunOptions): Promise<SuiteResult> {
  const startedAt = performance.now();
  const [outcome, reason] = await runIfPossible(suite, options);
  return { name: suite.name, outcome, reason, seconds: (performance.now() - startedAt) / 1000 };
}

async function runIfPossible(suite: Suite, options: RunOptions): Promise<[SuiteResult['outcome'], string]> {
  if (options.signal.aborted) return ['omitted', 'interrupted'];
  const missing = suite.needs?.flatMap((findMissing) => findMissing()) ?? [];
  if (missing.length > 0) return [options.isStrict ? 'failed' : 'omitted', `needs ${missing.join('; ')}`];
  options.print(`\n== ${suite.name}: ${formatCommand(suite)}`);
  const failure = await runCommand(suite, options);
  return [failure === '' ? 'passed' : 'failed', failure];
}

/** Resolves with the reason for the suite's failure, or with '' if it passed. */
async function runCommand({ command, args = [], minutes }: Suite, { signal, grace_ms }: RunOptions): Promise<string> {
  // The suite gets its own process group, so that one signal reaches all its children.
  const child = spawn('sh', ['-c', `${command} "$@"`, 'sh', ...args], {
    cwd: projectRoot(),
    detached: true,
    stdio: ['ignore', 'inherit', 'inherit'],
  });
  const limit = AbortSignal.timeout(Math.ceil(minutes * 60_000));
  try {
    const [code, exitSignal] = await once(child, 'exit', { signal: AbortSignal.any([signal, limit]) });
    return code === 0 ? '' : `ended with ${exitSignal ?? `exit code ${code}`}`;
  } catch (error) {
    if (limit.aborted) return `exceeded its limit of ${minutes} min`;
    return signal.aborted ? 'interrupted' : (error as Error).message;
  } finally {
    if (child.pid !== undefined) await stopProcessGroup(child.pid, grace_ms);
  }
}

/** Supervisors and servers that a suite has started in other process groups stop when their client exits. */
async function stopProcessGroup(id: number, grace_ms: number): Promise<void> {
  const send = (signal: NodeJS.Signals | 0) => tryOr(() => process.kill(-id, signal), false);
  send('SIGTERM');
  if (!(await pollUntil(() => !send(0), grace_ms, POLL_INTERVAL_MS))) send('SIGKILL');
}

export function formatSummary(results: readonly SuiteResult[]): string {
  const rows = results.map(({ name, outcome, seconds, reason }) => [name, outcome, seconds.toFixed(0), reason]);
  const totals = ['passed', 'failed', 'omitted'].map(
    (kind) => `${results.filter(({ outcome }) => outcome === kind).length} ${kind}`,
  );
  return `${formatMarkdownTable(['Suite', 'Outcome', 'Seconds', 'Reason'], rows)}\n\n${totals.join(', ')}`;
}
