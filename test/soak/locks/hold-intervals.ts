/** Derives from lock handles the intervals in which clients could rely on a lock, and finds intervals that conflict. */
import { groupByKey } from '../../simulation/checkers/history/history.js';
import type { HoldMode } from '../../simulation/checkers/history/holds.js';
import { areModesCompatible } from '../../simulation/checkers/history/lock-modes.js';
import type { LockOperation } from './lock-history.js';

/**
 * The maximum relative clock drift. A client relies on a time-limited lock for only `1 - CLOCK_DRIFT_MAX` of its
 * duration.
 */
const CLOCK_DRIFT_MAX = 0.05;

/** An interval between two observations, at both of which the owner's handle reported the lock as held. */
export interface HoldInterval {
  readonly owner: string;
  readonly lock: string;
  /** The weaker of the lock modes observed at the start and at the end of the interval. */
  readonly mode: HoldMode;
  readonly token: number;
  readonly from: number;
  readonly to: number;
}

/** One check of a lock handle by its owner that found the lock held. */
export interface HoldObservation {
  readonly at: number;
  readonly owner: string;
  readonly lock: string;
  readonly mode: HoldMode;
  readonly token: number;
}

const MODE_STRENGTH = { s: 1, u: 2, x: 3 } satisfies Record<HoldMode, number>;

/**
 * Returns the time until which an owner can rely on a lock, given the time limits of its acquires. Infinity if there is
 * no limit.
 */
export function holdValidUntil(operations: readonly LockOperation[]): number {
  const ends = operations.map(({ verb, hold_ms, requestedAt }) =>
    verb === 'acquire' && hold_ms > 0 ? requestedAt + hold_ms * (1 - CLOCK_DRIFT_MAX) : Number.POSITIVE_INFINITY,
  );
  return Math.min(...ends);
}

/**
 * Returns the intervals between consecutive observations of one lock by one owner. The input must be sorted by time.
 */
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

/** Returns the pairs of overlapping intervals that have different owners and incompatible modes. */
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
