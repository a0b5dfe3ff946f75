/** Formats the table of mutation results. */

export interface MutationResult {
  readonly name: string;
  /** The number of seeds until the mutation was caught, or the number of seeds that it survived. */
  readonly seeds: number;
  /** How the mutation was caught. Empty if it survived. */
  readonly caught: string;
  /** The error that prevented the mutation from being run. Empty if there was none. */
  readonly trouble: string;
  readonly seconds: number;
}

const OUTCOME_TEXT_LENGTH_MAX = 96;

export function formatResultRow({ name, seeds, caught, trouble, seconds }: MutationResult, width: number): string {
  const outcome = trouble !== '' ? `NOT RUN: ${trouble}` : caught !== '' ? caught : 'NOT CAUGHT';
  const truncated =
    outcome.length > OUTCOME_TEXT_LENGTH_MAX ? `${outcome.slice(0, OUTCOME_TEXT_LENGTH_MAX - 1)}…` : outcome;
  return `${name.padEnd(width)}  ${String(seeds).padStart(5)}  ${seconds.toFixed(1).padStart(7)}  ${truncated}`;
}

export function formatHeader(width: number): string {
  return `${'mutation'.padEnd(width)}  ${'seeds'.padStart(5)}  ${'seconds'.padStart(7)}  caught by`;
}

/** Formats the number of caught mutations and the names of those that survived. */
export function formatSummary(rows: readonly MutationResult[]): string {
  const survivors = rows.filter(({ caught }) => caught === '').map(({ name }) => name);
  const summary = `${rows.length - survivors.length} of ${rows.length} mutations caught`;
  return survivors.length === 0 ? summary : `${summary}; survived: ${survivors.join(', ')}`;
}
