/** The ledger: which seeds kept their promises at which commit. It has a line for each run, and is part of the sources. */
import { execFileSync } from 'node:child_process';
import { appendFileSync, existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { WorkloadName } from './swarm.js';
import { type SeedTotals, sumTotals } from './tally.js';

/** A run of many seeds. */
interface RunRecord extends SeedTotals {
  /** The commit that was played; '+' means that there were uncommitted changes. */
  readonly commit: string;
  readonly first: number;
  /** What clients did, if the seeds did not choose it. */
  readonly work?: WorkloadName | undefined;
}

/** Relative to the folder in which npm runs scripts. */
const HISTORY_PATH = join('test', 'simulation', 'ledger.jsonl');

/** Adds a run. */
export function recordRun(first: number, totals: SeedTotals, work?: WorkloadName): void {
  const line: RunRecord = { commit: currentCommit(), first, work, ...totals };
  appendFileSync(HISTORY_PATH, `${JSON.stringify(line)}\n`);
}

/** The sum of all runs. A seed that broke a promise and kept it in a later run counts as kept. */
export function readRecordedTotals(): SeedTotals {
  const text = existsSync(HISTORY_PATH) ? readFileSync(HISTORY_PATH, 'utf8') : '';
  const lines = text
    .split('\n')
    .filter((line) => line !== '')
    .map((line) => JSON.parse(line) as RunRecord);
  const hasPassed = (seed: number, { first, seeds, failed }: RunRecord) =>
    seed >= first && seed < first + seeds && failed.every((other) => other.seed !== seed);
  return sumTotals(
    lines.map((line, i) => {
      const failed = line.failed.filter(
        ({ seed }) => !lines.slice(i + 1).some((later) => later.work === line.work && hasPassed(seed, later)),
      );
      // A seed that was played again counts once.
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
