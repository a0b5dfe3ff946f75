/**
 * Soak test `locks`: client processes use locks on a real cluster during all kinds of faults, and their history is
 * checked.
 */
import { writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster } from '../../../protocol/client/index.js';
import { TestCluster } from '../../support/processes/cluster.js';
import { type FaultCounts, SoakFaultInjector } from '../fault-injector.js';
import { now, readJournal } from '../journal.js';
import { type ConfigOf, type CriterionResult, integer } from '../scenario.js';
import { SoakRandom } from '../soak-random.js';
import { WorkerProcesses } from '../worker-processes.js';
import { checkLockHistory, formatExcerpt, type LockViolation } from './lock-checker.js';
import { type LockHistory, mergeJournals } from './lock-history.js';

export const LOCK_SOAK_OPTIONS = {
  runs: integer(5, 'number of runs'),
  seconds: integer(120, 'duration of each run'),
  seed: integer(1, 'seed of the first run; incremented for each further run'),
};

/** The TTL of the clients' sessions. */
export const SESSION_TTL_MS = 2000;
const LOCK_NAMES = ['alpha', 'beta', 'gamma', 'delta'];
const PROCESS_COUNT = 4;
const CLIENTS_PER_PROCESS = 2;
/** The time, in addition to the session TTL, after which a lock that is still held counts as leaked. */
const LEAK_GRACE_MS = 2000;
/** Maximum wait for the clients to finish. It is longer than any call can take. */
const STOP_TIMEOUT_MS = 60_000;
const POLL_INTERVAL_MS = 50;
const LISTED_LOCKS_MAX = 100;

export interface LockSoakResult {
  readonly operationCount: number;
  /** The number of acquires by error code. The empty string counts the granted ones. */
  readonly acquires: ReadonlyMap<string, number>;
  readonly faultCounts: FaultCounts;
  readonly longestGrantGap_ms: number;
  /** The writes, rejections and lost updates of the counters that check fencing tokens. */
  readonly fencedCounters: { readonly writes: number; readonly rejections: number; readonly lostUpdates: number };
  /** The writes and lost updates of the counters that ignore fencing tokens. */
  readonly unfencedCounters: { readonly writes: number; readonly lostUpdates: number };
  /** The time from the clients' last release until the cluster listed no locks. */
  readonly allFree_ms: number;
  readonly violations: readonly LockViolation[];
  /** The path of a file with the history around each violation. Empty if there are no violations. */
  readonly evidencePath: string;
}

/** Returns one result for each run, and reports each violated guarantee. */
export async function runRandomLockFaults(
  { runs, seconds, seed: firstSeed }: ConfigOf<typeof LOCK_SOAK_OPTIONS>,
  report: (line: string) => void,
): Promise<CriterionResult[]> {
  const results: CriterionResult[] = [];
  for (let seed = firstSeed; seed < firstSeed + runs; seed++) {
    const run = await runLockSoak(seed, (nemesis) =>
      nemesis.injectRandomFaults(new SoakRandom(seed), SESSION_TTL_MS, AbortSignal.timeout(seconds * 1000)),
    );
    report(`seed ${seed}: ${describeRun(run)}`);
    for (const { guarantee, description } of run.violations) report(`${guarantee}: ${description}`);
    const passed = run.violations.length === 0;
    const observed = passed ? `${run.operationCount} operations` : `see ${run.evidencePath}`;
    results.push({ criterion: `seed ${seed}: the history violates no guarantee of locks`, observed, passed });
  }
  return results;
}

function describeRun({ acquires, faultCounts, fencedCounters, unfencedCounters, ...run }: LockSoakResult): string {
  const outcomes = [...acquires].sort(([, a], [, b]) => b - a).map(([code, count]) => `${code || 'granted'} ${count}`);
  return [
    `acquires ${outcomes.join(' ')}`,
    `${faultCounts.kills} kills ${faultCounts.pauses} pauses ${faultCounts.networkFaults} network faults`,
    `longest gap ${(run.longestGrantGap_ms / 1000).toFixed(1)} s`,
    `fenced updates ${fencedCounters.writes} (rejected ${fencedCounters.rejections}, lost ${fencedCounters.lostUpdates})`,
    `unfenced ${unfencedCounters.writes} (lost ${unfencedCounters.lostUpdates})`,
    `all locks free after ${run.allFree_ms.toFixed(0)} ms`,
  ].join(' | ');
}

/** Runs the lock clients until `injectFaults` resolves, then checks their history and returns the result. */
export async function runLockSoak(
  seed: number,
  injectFaults: (nemesis: SoakFaultInjector, cluster: TestCluster, workers: WorkerProcesses) => Promise<void>,
  leakGrace_ms = LEAK_GRACE_MS,
): Promise<LockSoakResult> {
  const violations: LockViolation[] = [];
  const onProcessFailure = (description: string) =>
    violations.push({ guarantee: 'process', description, lock: '', at: null });
  await using cluster = await TestCluster.make({ election_ms: null, flags: ['--faults'], name: 'soak' });
  await cluster.start();
  await cluster.leader('c');
  const control = await cluster.client({ clientId: 'control' });
  await using workers = new WorkerProcesses(
    { nodes: cluster.addresses, ttl_ms: SESSION_TTL_MS, locks: LOCK_NAMES, seed: seed * 1000 },
    cluster.directory,
    CLIENTS_PER_PROCESS,
    onProcessFailure,
  );
  await workers.start(PROCESS_COUNT);
  const nemesis = new SoakFaultInjector(cluster, control, workers);
  await injectFaults(nemesis, cluster, workers);
  await cluster.leader('c');
  const isIdle = await Promise.race([workers.stop().then(() => true), sleep(STOP_TIMEOUT_MS, false, { ref: false })]);
  if (!isIdle) onProcessFailure(`a call is still pending ${STOP_TIMEOUT_MS} ms after all faults were removed`);
  const allFree_ms = await waitUntilAllFree(control, leakGrace_ms, violations);
  const history = mergeJournals(workers.journals.map(readJournal));
  violations.push(...checkLockHistory(history));
  const counterTotals = sumCounters(workers, violations);
  const evidencePath = saveFailureReport(seed, history, nemesis, cluster, violations);
  return {
    ...summarizeHistory(history),
    faultCounts: nemesis.faultCounts,
    ...counterTotals,
    allFree_ms,
    violations,
    evidencePath,
  };
}

/** Waits until no lock is held or requested, and returns the elapsed time in ms. Records a leak on timeout. */
async function waitUntilAllFree(control: Cluster, grace_ms: number, violations: LockViolation[]): Promise<number> {
  const startedAt = now();
  for (;;) {
    const { value } = await control.read('lock.list', ['*', 0, LISTED_LOCKS_MAX], { timeout_ms: 30_000 });
    const waited = now() - startedAt;
    const rows = value as readonly (readonly [string, ...unknown[]])[];
    const [first] = rows;
    if (first === undefined) return waited;
    if (waited > SESSION_TTL_MS + grace_ms) {
      const details = await control.read('lock.find', [first[0]]);
      const description = `${waited.toFixed(0)} ms after all locks were released: ${JSON.stringify(rows)}, ${JSON.stringify(details.value)}`;
      violations.push({ guarantee: 'leak', description, lock: first[0], at: null });
      return waited;
    }
    await sleep(POLL_INTERVAL_MS);
  }
}

function sumCounters(
  { counters }: WorkerProcesses,
  violations: LockViolation[],
): Pick<LockSoakResult, 'fencedCounters' | 'unfencedCounters'> {
  const fencedCounters = { writes: 0, rejections: 0, lostUpdates: 0 };
  const unfencedCounters = { writes: 0, lostUpdates: 0 };
  for (const lock of LOCK_NAMES) {
    const [fencedCounter, unfencedCounter] = [counters.get(`${lock} fenced`), counters.get(`${lock} plain`)];
    if (fencedCounter === undefined || unfencedCounter === undefined) continue;
    fencedCounters.writes += fencedCounter.writes;
    fencedCounters.rejections += fencedCounter.rejections;
    fencedCounters.lostUpdates += fencedCounter.lostUpdates;
    unfencedCounters.writes += unfencedCounter.writes;
    unfencedCounters.lostUpdates += unfencedCounter.lostUpdates;
    const description = `${fencedCounter.lostUpdates} of ${fencedCounter.writes} updates under ${lock} were lost despite fencing`;
    if (fencedCounter.lostUpdates !== 0) violations.push({ guarantee: 'lost update', description, lock, at: null });
  }
  return { fencedCounters, unfencedCounters };
}

function summarizeHistory({
  operations,
}: LockHistory): Pick<LockSoakResult, 'operationCount' | 'acquires' | 'longestGrantGap_ms'> {
  const acquires = new Map<string, number>();
  for (const { verb, code } of operations) if (verb === 'acquire') acquires.set(code, (acquires.get(code) ?? 0) + 1);
  const grants = operations
    .filter(({ verb, ending }) => verb === 'acquire' && ending === 'ok')
    .map(({ respondedAt }) => respondedAt);
  grants.sort((a, b) => a - b);
  const longestGrantGap_ms = grants.reduce((gap, at, i) => Math.max(gap, at - (grants[i - 1] ?? at)), 0);
  return { operationCount: operations.length, acquires, longestGrantGap_ms };
}

/** Writes the history around each violation to a file, and returns its path. */
function saveFailureReport(
  seed: number,
  history: LockHistory,
  { faultLog }: SoakFaultInjector,
  cluster: TestCluster,
  violations: readonly LockViolation[],
): string {
  if (violations.length === 0) return '';
  const path = join(tmpdir(), `concord-soak-${seed}-${process.pid}.txt`);
  const excerpts = violations.map((violation) => formatExcerpt(history, violation));
  writeFileSync(path, [...excerpts, 'Injected faults:', ...faultLog, '', cluster.tail(), ''].join('\n'));
  return path;
}
