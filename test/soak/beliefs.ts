/** When clients rightly believed that they held a lock, by their handles; and that no two believed what cannot be at one time. */
import { groupByKey } from '../simulation/history/history.js';
import type { HoldMode } from '../simulation/history/holds.js';
import { areModesCompatible } from '../simulation/history/modes.js';
import type { LockOperation } from './story.js';

/** Clocks differ by as much: a lock that is taken away after a time is relied on for a little less. */
const CLOCK_DRIFT_MAX = 0.05;

/** From one moment to another its handle said that the lock is held. */
export interface HoldInterval {
  readonly owner: string;
  readonly lock: string;
  /** The weaker one of both moments. */
  readonly mode: HoldMode;
  readonly token: number;
  readonly from: number;
  readonly to: number;
}

/** What an owner saw of a lock: a look at its handle. */
export interface HoldObservation {
  readonly at: number;
  readonly owner: string;
  readonly lock: string;
  readonly mode: HoldMode;
  readonly token: number;
}

const MODE_STRENGTH = { s: 1, u: 2, x: 3 } satisfies Record<HoldMode, number>;

/** Until when, at most, an owner may rely on a lock that it asked for in these acts. */
export function reliableUntil(operations: readonly LockOperation[]): number {
  const ends = operations.map(({ verb, hold_ms, requestedAt }) =>
    verb === 'acquire' && hold_ms > 0 ? requestedAt + hold_ms * (1 - CLOCK_DRIFT_MAX) : Number.POSITIVE_INFINITY,
  );
  return Math.min(...ends);
}

/** The beliefs between the looks of one owner at one lock, which come in order of time. */
export function toHoldIntervals(observations: readonly HoldObservation[], until: number): HoldInterval[] {
  const intervals: HoldInterval[] = [];
  observations.forEach((observation, i) => {
    const previous = observations[i - 1];
    if (previous === undefined || observation.at > until) return;
    const mode = MODE_STRENGTH[previous.mode] < MODE_STRENGTH[observation.mode] ? previous.mode : observation.mode;
    const { owner, lock, token } = observation;
    intervals.push({ owner, lock, mode, token, from: previous.at, to: observation.at });
  });
  return intervals;
}

/** Pairs of beliefs of different owners that exclude each other and were held at one time. */
export function findConflicts(intervals: readonly HoldInterval[]): [HoldInterval, HoldInterval][] {
  const pairs: [HoldInterval, HoldInterval][] = [];
  for (const lockIntervals of groupByKey(intervals, ({ lock }) => lock).values()) {
    let open: HoldInterval[] = [];
    for (const interval of lockIntervals.toSorted((a, b) => a.from - b.from)) {
      open = open.filter(({ to }) => to > interval.from);
      for (const other of open)
        if (other.owner !== interval.owner && !areModesCompatible(other.mode, interval.mode))
          pairs.push([other, interval]);
      open.push(interval);
    }
  }
  return pairs;
}
