/** Helpers for the soak tests: number formatting, percentiles, and running tasks concurrently. */

export const MIB = 1 << 20;

/** Formats a size in bytes, for example as "2.3 MiB". */
export function formatMib(bytes: number): string {
  return `${(bytes / MIB).toFixed(bytes < 10 * MIB ? 1 : 0)} MiB`;
}

/** Formats a duration in ms, for example as "1.23 s". */
export function formatSeconds(ms: number): string {
  return `${(ms / 1000).toFixed(2)} s`;
}

/** Rounds a number and formats it with thousands separators, for example as "12,345". */
export function formatCount(count: number): string {
  return Math.round(count).toLocaleString('en-US');
}

/** Returns the given percentile (0 to 100) of `values`, or NaN if there are no values. */
export function percentile(values: readonly number[], percent: number): number {
  const sorted = values.toSorted((a, b) => a - b);
  return sorted[Math.min(sorted.length - 1, Math.floor((sorted.length * percent) / 100))] ?? Number.NaN;
}

/** Formats latencies, for example as "p50 1.2 p90 2.3 p99 4.5 max 6.7 ms". */
export function formatPercentiles(values: readonly number[]): string {
  const parts = [50, 90, 99].map((percent) => `p${percent} ${percentile(values, percent).toFixed(1)}`);
  return `${parts.join(' ')} max ${Math.max(...values).toFixed(1)} ms`;
}

/** Runs `task` for each index from 0 to `count` - 1, with at most `concurrency` calls in flight. */
export async function runConcurrently(
  count: number,
  concurrency: number,
  task: (i: number) => Promise<void>,
): Promise<void> {
  let next = 0;
  const worker = async () => {
    while (next < count) await task(next++);
  };
  await Promise.all(Array.from({ length: Math.min(concurrency, count) }, worker));
}
