/**
 * The history of simulator runs, in the checked-in file `ledger.jsonl`. Each line records which seeds passed at which
 * commit.
 */
import { execFileSync } from 'node:child_process';
import { appendFileSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { WorkloadName } from './seed-config.js';
import { type SeedTotals, sumTotals } from './tally.js';

/** One line of the run history: the totals of one run of many seeds. */
interface RunRecord extends SeedTotals {
  /** The commit that was tested. A trailing '+' means that there were uncommitted changes. */
  readonly commit: string;
  /** The version in package.json. Absent in runs before release 0.3.0. */
  readonly release?: string;
  readonly first: number;
  /** The workload, if it was forced for all seeds. */
  readonly work?: WorkloadName | undefined;
}

/** Path of the run history, relative to the directory in which npm runs scripts. */
const HISTORY_PATH = join('test', 'simulation', 'ledger.jsonl');

/** Appends a run to the run history. */
export function recordRun(first: number, totals: SeedTotals, work?: WorkloadName): void {
  const line: RunRecord = { commit: currentCommit(), release: currentRelease(), first, work, ...totals };
  appendFileSync(HISTORY_PATH, `${JSON.stringify(line)}\n`);
}

export function currentRelease(): string {
  return (JSON.parse(readFileSync('package.json', 'utf8')) as { readonly version: string }).version;
}

/** Returns the totals of one release's runs. Runs of other releases prove nothing about its code. */
export function readRecordedTotals(release = currentRelease()): SeedTotals {
  return sumRecordedRuns(readFileSync(HISTORY_PATH, 'utf8'), release);
}

/** The release of the last recorded run. */
export function lastSimulatedRelease(): string | undefined {
  return (JSON.parse(readFileSync(HISTORY_PATH, 'utf8').trimEnd().split('\n').at(-1) ?? '') as RunRecord).release;
}

/** Sums the runs of one release. A seed that failed and then passed in a later run counts as passed. */
export function sumRecordedRuns(history: string, release: string): SeedTotals {
  const lines = history
    .split('\n')
    .filter((line) => line !== '')
    .map((line) => JSON.parse(line) as RunRecord)
    .filter((line) => line.release === release);
  const hasPassed = (seed: number, { first, seeds, failed }: RunRecord) =>
    seed >= first && seed < first + seeds && failed.every((other) => other.seed !== seed);
  return sumTotals(
    lines.map((line, i) => {
      const failed = line.failed.filter(
        ({ seed }) => !lines.slice(i + 1).some((later) => later.work === line.work && hasPassed(seed, later)),
      );
      // A failed seed that was rerun counts only once.
      return { ...line, failed, seeds: line.seeds - line.failed.length + failed.length };
    }),
  );
}

function currentCommit(): string {
  const git = (...args: string[]) => execFileSync('git', args, { encoding: 'utf8' }).trim();
  const isDirty =
    git('status', '--porcelain', '--untracked-files=no', 'node', 'protocol', 'test/simulation', `:!${HISTORY_PATH}`) !==
    '';
  return `${git('rev-parse', '--short', 'HEAD')}${isDirty ? '+' : ''}`;
}
