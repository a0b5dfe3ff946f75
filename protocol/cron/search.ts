/**
 * Computes the next run time of a cron expression. Nodes can have different time zone data, so only a shard's leader
 * computes it, and replicates the result in a log entry. The CLI uses it for a preview.
 *
 * Croner parses the expression and matches it against the calendar. Its own search is not used, because it visits each
 * matching second of each skipped hour for up to 8,000 years. This search takes at most a few steps per year, in at
 * most 17 years, and returns the same times.
 */
import { Cron, CronDate, type CronPattern } from 'croner';
import { getSearchPattern, isSingleDate } from './pattern.js';
import { TimeZone } from './time-zone.js';

const SECOND_MS = 1000;
const DAY_MS = 86_400_000;
const CLOCK_SETBACK_MS_MAX = 3 * 3_600_000;

/** The first run after `wall_ms`, both in Unix ms; null if none. @throws Error for an invalid expression or zone */
export function nextCronTime(expression: string, timezone: string, wall_ms: number): number | null {
  const zone = TimeZone.fromName(timezone);
  if (isSingleDate(expression)) {
    const zoneOptions =
      zone.fixed_offset_ms === undefined
        ? { timezone: timezone.toLowerCase() }
        : { utcOffset: zone.fixed_offset_ms / 60_000 };
    return new Cron(expression, { ...zoneOptions, paused: true }).nextRun(new Date(wall_ms))?.getTime() ?? null;
  }
  const pattern = getSearchPattern(expression, new Date(wall_ms).getUTCFullYear());
  return findNextRun(pattern, zone, (Math.floor(wall_ms / SECOND_MS) + 1) * SECOND_MS);
}

/**
 * The first run at or after `start`. A pattern with one time of day runs once on a day on which the offset changes: at
 * the transition if its time is skipped, and at the first occurrence if its time repeats. Other patterns follow the
 * local clock. Assumes that the offset changes at most once in 24 hours.
 */
function findNextRun(pattern: CronPattern, zone: TimeZone, start: number): number | null {
  // Start a second early, to find a UTC offset change that happens exactly at `start`.
  let offset = zone.offsetAt(start - SECOND_MS);
  for (let from = start; ;) {
    const local = findLocalTime(pattern, from + offset);
    const run = local - offset;
    const horizon = Math.min(run, from + DAY_MS);
    if (zone.offsetAt(horizon) !== offset) {
      from = zone.findTransition(from - SECOND_MS, horizon);
      offset = zone.offsetAt(from);
      const localAfterChange = from + offset;
      if (pattern.isFixedTime && local < localAfterChange && dayOf(local) === dayOf(localAfterChange)) return from;
    } else if (run === horizon) {
      if (!pattern.isFixedTime || !isRepeatedLocalTime(zone, run, offset)) return run;
      from = run + SECOND_MS;
    } else if (run === Number.POSITIVE_INFINITY) return null;
    else {
      // Skip ahead: only UTC offset changes within a day of the search's start or of the run can matter.
      from = Math.max(horizon, run - DAY_MS);
      offset = zone.offsetAt(from - SECOND_MS);
    }
  }
}

/** The first matching time at or after `from`, or Infinity. Local times are represented as if they were UTC. */
function findLocalTime(pattern: CronPattern, from: number): number {
  const match = new CronDate(new Date(from - SECOND_MS), 0).increment(pattern, {}, false);
  return match?.getTime() ?? Number.POSITIVE_INFINITY;
}

/** True if the local time at `instant` has already occurred, before the clocks were set back. */
function isRepeatedLocalTime(zone: TimeZone, instant: number, offset: number): boolean {
  const earlier = zone.offsetAt(instant - CLOCK_SETBACK_MS_MAX);
  return earlier > offset && zone.offsetAt(instant - (earlier - offset)) === earlier;
}

function dayOf(local: number): number {
  return Math.floor(local / DAY_MS);
}
