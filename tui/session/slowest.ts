/** The commands that took longest within the last hour, as all nodes tell of them. */
import type { SlowState } from '../../protocol/node-state.js';
import { describeWait } from '../../protocol/waits.js';
import { formatLatency } from '../spelling.js';

/** As many are told as each node keeps. */
const SLOWEST_MAX = 20;

/** The slowest of all, the slowest first. */
export function takeSlowest<T extends SlowState>(rows: readonly T[]): T[] {
  return [...rows].sort((a, b) => b.ms - a.ms).slice(0, SLOWEST_MAX);
}

/** What a command waited for: `the disk of n2 180ms, n1 4.2ms`. */
export function describeWaits({ waits }: Pick<SlowState, 'waits'>): string {
  return waits.map((wait) => `${describeWait(wait)} ${formatLatency(wait.ms)}`).join(', ');
}
