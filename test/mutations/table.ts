/** The table of what became of each mutation. */

/** One mutation. */
export interface MutationResult {
  readonly name: string;
  /** In how many seeds it was caught, or how many it outlived. */
  readonly seeds: number;
  /** How it was caught; '' when it was not. */
  readonly caught: string;
  /** Why it could not be tried, or ''. */
  readonly trouble: string;
  readonly seconds: number;
}

/** How it was caught is cut to this length. */
const OUTCOME_LENGTH_MAX = 96;

/** One line of the table. */
export function formatResultRow({ name, seeds, caught, trouble, seconds }: MutationResult, width: number): string {
  const outcome = trouble !== '' ? `NOT RUN: ${trouble}` : caught !== '' ? caught : 'NOT CAUGHT';
  const truncated = outcome.length > OUTCOME_LENGTH_MAX ? `${outcome.slice(0, OUTCOME_LENGTH_MAX - 1)}…` : outcome;
  return `${name.padEnd(width)}  ${String(seeds).padStart(5)}  ${seconds.toFixed(1).padStart(7)}  ${truncated}`;
}

/** The head above such lines. */
export function formatHeader(width: number): string {
  return `${'mutation'.padEnd(width)}  ${'seeds'.padStart(5)}  ${'seconds'.padStart(7)}  caught by`;
}

/** How many were caught, and which were not. */
export function formatSummary(rows: readonly MutationResult[]): string {
  const survivors = rows.filter(({ caught: summary }) => summary === '').map(({ name }) => name);
  const summary = `${rows.length - survivors.length} of ${rows.length} mutations caught`;
  return survivors.length === 0 ? summary : `${summary}; survived: ${survivors.join(', ')}`;
}
