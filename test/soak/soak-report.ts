/** Reports the progress of a soak test, and formats its results as a Markdown table. */

/** One pass criterion of a soak test, the observed result, and whether the criterion was met. */
export interface CriterionResult {
  readonly criterion: string;
  readonly observed: string;
  readonly passed: boolean;
}

/** Formats the results as a Markdown table. */
export function formatResultTable(results: readonly CriterionResult[]): string {
  const rows = results.map(
    ({ criterion, observed, passed }) => `| ${criterion} | ${observed} | ${passed ? 'yes' : '**NO**'} |`,
  );
  return ['| Criterion | Observed | Passed |', '|---|---|---|', ...rows].join('\n');
}

/** Returns a function that prints a progress line, prefixed with the seconds since this call. */
export function createProgressReporter(): (line: string) => void {
  const startedAt = performance.now();
  return (line) => console.log(`${((performance.now() - startedAt) / 1000).toFixed(0).padStart(5)} s  ${line}`);
}
