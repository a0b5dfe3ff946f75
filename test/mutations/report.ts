/** Formats the table of mutation results. */

export interface MutationResult {
  readonly name: string;
  /** The seed or test that ran. */
  readonly detector: string;
  readonly isCaught: boolean;
  /** The check that failed, or the reason why the mutation does not count as caught. */
  readonly reason: string;
  readonly seconds: number;
}

const REASON_LENGTH_MAX = 96;

export function formatResultRow({ name, detector, isCaught, reason, seconds }: MutationResult, width: number): string {
  const line = reason.trim().replaceAll(/\s+/g, ' ');
  const shortened = line.length > REASON_LENGTH_MAX ? `${line.slice(0, REASON_LENGTH_MAX - 1)}…` : line;
  const outcome = isCaught ? `${detector.split(':', 1)[0]}: ${shortened}` : `NOT CAUGHT by ${detector}: ${line}`;
  return `${name.padEnd(width)}  ${seconds.toFixed(1).padStart(7)}  ${outcome}`;
}

export function formatHeader(width: number): string {
  return `${'mutation'.padEnd(width)}  ${'seconds'.padStart(7)}  caught by`;
}

/** Formats the number of caught mutations and the names of the others. */
export function formatSummary(rows: readonly MutationResult[]): string {
  const survivors = rows.filter(({ isCaught }) => !isCaught).map(({ name }) => name);
  const summary = `${rows.length - survivors.length} of ${rows.length} mutations caught`;
  return survivors.length === 0 ? summary : `${summary}; not caught: ${survivors.join(' ')}`;
}
