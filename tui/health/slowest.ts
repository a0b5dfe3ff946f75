/** Merges and formats the slowest commands of the last hour that the nodes report. */

import { describeWait } from '../../protocol/schema/latency-breakdown.js';
import type { SlowCommand } from '../../protocol/schema/node-state.js';
import { formatLatency } from '../format/format.js';

/** Length of the merged list of slowest commands. Each node keeps the same number. */
const SLOWEST_COMMANDS_MAX = 20;

export function takeSlowest<T extends SlowCommand>(rows: readonly T[]): T[] {
  return [...rows].sort((a, b) => b.ms - a.ms).slice(0, SLOWEST_COMMANDS_MAX);
}

export function describeWaits({ waits }: Pick<SlowCommand, 'waits'>): string {
  return waits.map((wait) => `${describeWait(wait)} ${formatLatency(wait.ms)}`).join(', ');
}
