/** Formats the end of a test run: the slowest files, the outcome of each stage, and the failures. */
import { formatMarkdownTable } from '../support/report.js';
import type { StageResult } from './stage-runner.js';

const LISTED_FILES_MAX = 10;
const FAILURE_LENGTH_MAX = 300;

export function formatStageSummary(stages: readonly StageResult[]): string {
  const files = stages.flatMap((stage) => Object.entries(stage.files));
  const slowest = files
    .toSorted(([, a], [, b]) => b.duration_ms - a.duration_ms)
    .slice(0, LISTED_FILES_MAX)
    .map(([path, { duration_ms }]) => [path, (duration_ms / 1000).toFixed(1)]);
  const outcomes = stages.map(({ name, outcome, reason, seconds, files }) => [
    name,
    reason === '' ? outcome : `${outcome}: ${reason}`,
    `${Object.values(files).reduce((sum, { passed }) => sum + passed, 0)}`,
    seconds.toFixed(0),
  ]);
  const failures = files
    .filter(([, { failures }]) => failures.length > 0)
    .map(([path, { failures }]) =>
      [`FAILED ${path}`, ...failures.map((failure) => failure.slice(0, FAILURE_LENGTH_MAX))].join('\n  '),
    );
  const unreported = stages.flatMap((stage) => stage.unreported ?? []);
  if (unreported.length > 0)
    failures.unshift(
      [`Files without a result: ${unreported.length}`, ...unreported.slice(0, LISTED_FILES_MAX)].join('\n  '),
    );
  return [
    formatMarkdownTable(['Slowest files', 'Seconds'], slowest),
    formatMarkdownTable(['Stage', 'Outcome', 'Passed tests', 'Seconds'], outcomes),
    ...failures,
  ].join('\n\n');
}
