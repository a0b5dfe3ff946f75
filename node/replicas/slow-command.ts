/** A command that took long, and whom its leader waited for meanwhile. */
import type { SlowWait } from '../../protocol/node-state.js';
import { OPERATIONS } from '../../protocol/operations.js';
import { breakDownEntry } from '../../protocol/waits.js';
import type { EntryTimes } from '../raft/view.js';

export interface SlowCommand {
  /** As `log` explains it. */
  readonly command: string;
  readonly group: string;
  readonly index: number;
  readonly session: number;
  /** When it was answered, monotonic ms, and how long that took. */
  readonly at: number;
  readonly ms: number;
  /** What it waited for, the longest first; `ms` of each. */
  readonly waits: readonly SlowWait[];
}

/** Parts that are told of one command. */
const REPORTED_WAITS_MAX = 3;

/** Commands by which clients and caches keep order: nobody waits for them. */
const HOUSEKEEPING = /^(?:session|lane)\.|^lock\.news$|^line\.(?:watch|give|recover|save)$/;
const FOREGROUND_OPERATIONS: ReadonlySet<number> = new Set(
  Object.entries(OPERATIONS).flatMap(([name, { number }]) => (HOUSEKEEPING.test(name) ? [] : [number])),
);

/** True for a command whose answer somebody waits for. */
export function isForegroundOperation(operation: number): boolean {
  return FOREGROUND_OPERATIONS.has(operation);
}

/**
 * What a leader waited for between the arrival of a command and its answer. `trip`: how long a heartbeat takes to a member and back. What a member took longer
 * than that for its answer was its disk.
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
  for (const { what, where, who, from, to } of breakDownEntry(leader, arrivedAt, respondedAt, times, diskTime)) {
    const key = `${what} ${where} ${who}`;
    sums.set(key, { what, where, who, ms: (sums.get(key)?.ms ?? 0) + to - from });
  }
  return [...sums.values()]
    .filter(({ ms }) => ms > 0)
    .sort((a, b) => b.ms - a.ms)
    .slice(0, REPORTED_WAITS_MAX);
}
