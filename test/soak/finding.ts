/** What was asked of a cluster and what was found: one line each, as rows of a table in Markdown. */

/** A promise, and what became of it. */
export interface CriterionResult {
  readonly criterion: string;
  readonly observed: string;
  readonly passed: boolean;
}

/** The rows of a table. */
export function formatResultTable(results: readonly CriterionResult[]): string {
  const rows = results.map(
    ({ criterion, observed, passed }) => `| ${criterion} | ${observed} | ${passed ? 'yes' : '**NO**'} |`,
  );
  return ['| Criterion | Observed | Passed |', '|---|---|---|', ...rows].join('\n');
}

/** Says something of how a run goes on, with the time since it began. */
export function createProgressReporter(): (line: string) => void {
  const startedAt = performance.now();
  return (line) => console.log(`${((performance.now() - startedAt) / 1000).toFixed(0).padStart(5)} s  ${line}`);
}
