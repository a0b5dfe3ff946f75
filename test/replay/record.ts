/** `npm run record:replay`: records the golden replay's fixture for the version in `package.json`. */
import { existsSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';

import { NEWEST_ENTRY_VERSION } from '../../node/raft/entry-batch.js';
import { runJobMix } from '../differential/job-mix.js';
import { ALL_OPERATIONS, FOCUS_COMMANDS, focusCommandOf, runBoundaries, runSequence } from '../differential/run.js';
import { projectRoot } from '../mutations/project-files.js';
import { captureDirectedTests, captureSeed } from './capture.js';
import { fixturePathOf, type Run, writeFixture } from './fixture.js';
import { DEFAULT_LIMITS } from './limits.js';
import { findMissingSuccesses, hashRun, listSuccesses } from './replayer.js';
import { RunSelector } from './selection.js';

/** Each round has one seed for each command. Later rounds run only the seeds for operations that have not succeeded. */
const SEQUENCE_ROUNDS = { complete: 3, max: 60 };
const JOB_MIX_SEEDS = 160;
/** These job mixes are recorded even if they execute no new code, because a result also depends on the data. */
const REQUIRED_JOB_MIXES = 64;
/** `npm test` replays the leading runs up to about this many steps, or until every operation has succeeded. */
const QUICK_STEPS = 22_000;

/** The fixtures of earlier releases cover the earlier rules. */
const rulesVersions = [NEWEST_ENTRY_VERSION];
const operations = ALL_OPERATIONS.map(({ name, operation: { number, since = 1 } }) => ({ name, number, since }));

function reachesNewestRules({ steps }: Run): boolean {
  return steps.some((step) => step.kind === 'entry' && step.version === NEWEST_ENTRY_VERSION);
}

function captureSeeds(mode: string, runSeed: (seed: number) => unknown, count: number): Run[] {
  return Array.from({ length: count }, (_, seed) => captureSeed(mode, runSeed, seed))
    .flat()
    .filter(reachesNewestRules);
}

/** Adds random sequences to `runs`, at least until each operation has succeeded under each rules version. */
function addSequences(runs: Run[]): void {
  const successes = new Set(runs.flatMap(listSuccesses));
  const findMissing = (wanted = operations) => findMissingSuccesses(wanted, rulesVersions, successes);
  for (let seed = 0; seed < SEQUENCE_ROUNDS.max * FOCUS_COMMANDS.length; seed++) {
    const { name: focus, service } = focusCommandOf(seed);
    const wanted = operations.filter(({ name }) => name === focus || service.operations[name]?.kind === 'read');
    if (seed >= SEQUENCE_ROUNDS.complete * FOCUS_COMMANDS.length && findMissing(wanted).length === 0) continue;
    for (const run of captureSeed('sequence', runSequence, seed).filter(reachesNewestRules)) {
      runs.push(run);
      for (const success of listSuccesses(run)) successes.add(success);
    }
  }
  if (findMissing().length > 0)
    fail(`no run has a success of ${findMissing().join(', ')}: add a directed differential test`);
}

function countQuickRuns(runs: readonly Run[]): number {
  const successes = new Set<string>();
  let stepCount = 0;
  for (const [i, run] of runs.entries()) {
    if (stepCount >= QUICK_STEPS && findMissingSuccesses(operations, rulesVersions, successes).length === 0) return i;
    for (const success of listSuccesses(run)) successes.add(success);
    stepCount += run.steps.length;
  }
  return runs.length;
}

function fail(message: string): never {
  console.error(message);
  process.exit(1);
}

const { version: release }: { version: string } = JSON.parse(readFileSync(join(projectRoot(), 'package.json'), 'utf8'));
const path = fixturePathOf(release);
if (existsSync(path))
  fail(`${path} exists, and a release's fixture never changes: set the new version in package.json first`);

// Rejected values throw thousands of errors, whose stacks are slow to collect.
Error.stackTraceLimit = 0;
const selector = new RunSelector();
await selector.start();
const jobMixes = captureSeeds('job-mix', runJobMix, JOB_MIX_SEEDS);
const candidates = [...(await captureDirectedTests()).filter(reachesNewestRules), ...jobMixes];
addSequences(candidates);
candidates.push(...captureSeeds('boundaries', runBoundaries, FOCUS_COMMANDS.length));
const selected = [...new Set([...(await selector.select(candidates)), ...jobMixes.slice(0, REQUIRED_JOB_MIXES)])];
const runs = selected.map((run) => ({ ...run, expected: hashRun(run) }));
writeFixture(release, {
  rulesVersions,
  operations,
  defaultLimits: DEFAULT_LIMITS,
  runs,
  quickRunCount: countQuickRuns(runs),
});
const stepCount = runs.reduce((sum, { steps }) => sum + steps.length, 0);
console.log(`wrote ${runs.length} runs with ${stepCount} steps to ${path} (${statSync(path).size} bytes)`);
