/** Describes a slow command, and attributes its latency to what the leader was waiting for. */

import { breakDownLatency } from '../../../protocol/schema/latency-breakdown.js';
import type { SlowWait } from '../../../protocol/schema/node-state.js';
import { traitsOf } from '../../../protocol/schema/operations.js';
import type { EntryTimes } from '../../raft/view.js';

export interface SlowCommandRecord {
  /** The description of the slow command, in the format of the `log` command's output. */
  readonly command: string;
  readonly summary: string;
  readonly group: string;
  readonly index: number;
  readonly session: number;
  /** When the response was sent, in monotonic ms. `ms` is the command's latency. */
  readonly at: number;
  readonly ms: number;
  /** What the command waited for, longest wait first. */
  readonly waits: readonly SlowWait[];
}

const REPORTED_WAITS_MAX = 3;

export function isForegroundOperation(operation: number): boolean {
  return !traitsOf(operation).isHousekeeping;
}

/**
 * Breaks down a command's latency on the leader. `roundTrip` returns a member's heartbeat round-trip time. Any
 * additional time that a member took to acknowledge the entry is attributed to its disk.
 */
export function longestWaits(
  leader: string,
  { arrivedAt, respondedAt }: { readonly arrivedAt: number; readonly respondedAt: number },
  times: EntryTimes,
  roundTrip: (member: string) => number,
): SlowWait[] {
  const diskTime = (member: string) => {
    const [, sentAt = null, ackedAt = null] = times.members.find(([id]) => id === member) ?? [];
    return sentAt === null || ackedAt === null ? undefined : Math.max(0, ackedAt - sentAt - roundTrip(member));
  };
  const sums = new Map<string, SlowWait>();
  for (const { what, where, who, from, to } of breakDownLatency(leader, arrivedAt, respondedAt, times, diskTime)) {
    const key = `${what} ${where} ${who}`;
    sums.set(key, { what, where, who, ms: (sums.get(key)?.ms ?? 0) + to - from });
  }
  return [...sums.values()]
    .filter(({ ms }) => ms > 0)
    .sort((a, b) => b.ms - a.ms)
    .slice(0, REPORTED_WAITS_MAX);
}
