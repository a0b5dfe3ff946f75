/**
 * Bounds the holds of one kind that a log entry releases before `RULES_V6`. A service reports the holders as its
 * `watchedSessions`, so the leader sweeps an ended session again until it has no holds.
 */
import { addCount } from '../../protocol/util/maps.js';
import type { Table } from './tables/table.js';

/** Counts the rows of each session, in no fixed order. `sessionOf` returns undefined for a row without a session. */
export function countBySession<K, V>(
  table: Table<K, V>,
  sessionOf: (key: K, row: V) => number | undefined,
): ReadonlyMap<number, number> {
  const counts = new Map<number, number>();
  const count = (key: K, row: V | undefined, delta: number) => {
    const session = row === undefined ? undefined : sessionOf(key, row);
    if (session !== undefined) addCount(counts, session, delta);
  };
  table.observe((key, previous, row) => {
    count(key, row, 1);
    count(key, previous, -1);
  });
  return counts;
}

/**
 * Yields the first holds of ended sessions. `count_max` must be at least the shard's unscaled limit of such holds,
 * because the log entries of release 0.3.0 release all of them.
 */
export function* firstHoldsOf<H>(
  sessions: readonly number[],
  count_max: number,
  holdsOf: (session: number) => Iterable<H>,
): Iterable<H> {
  let count = 0;
  for (const session of sessions)
    for (const hold of holdsOf(session)) {
      if (count++ === count_max) return;
      yield hold;
    }
}
