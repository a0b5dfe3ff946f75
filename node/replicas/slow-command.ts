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
const WAITS_MAX = 3;

/** Commands by which clients and caches keep order: nobody waits for them. */
const UPKEEP = /^(?:session|lane)\.|^lock\.news$|^line\.(?:watch|give|recover|save)$/;
const AWAITED: ReadonlySet<number> = new Set(
  Object.entries(OPERATIONS).flatMap(([name, { number }]) => (UPKEEP.test(name) ? [] : [number])),
);

/** True for a command whose answer somebody waits for. */
export function isAwaited(operation: number): boolean {
  return AWAITED.has(operation);
}

/**
 * What a leader waited for between the arrival of a command and its answer. `trip`: how long a heartbeat takes to a member and back. What a member took longer
 * than that for its answer was its disk.
 */
export function slowWaits(
  leader: string,
  { arrived, answered }: { readonly arrived: number; readonly answered: number },
  times: EntryTimes,
  trip: (member: string) => number,
): SlowWait[] {
  const stay = (member: string) => {
    const [, left = null, back = null] = times.members.find(([id]) => id === member) ?? [];
    return left === null || back === null ? undefined : Math.max(0, back - left - trip(member));
  };
  const sums = new Map<string, SlowWait>();
  for (const { what, where, who, from, to } of breakDownEntry(leader, arrived, answered, times, stay)) {
    const key = `${what} ${where} ${who}`;
    sums.set(key, { what, where, who, ms: (sums.get(key)?.ms ?? 0) + to - from });
  }
  return [...sums.values()]
    .filter(({ ms }) => ms > 0)
    .sort((a, b) => b.ms - a.ms)
    .slice(0, WAITS_MAX);
}
