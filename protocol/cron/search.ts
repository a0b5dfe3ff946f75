/**
 * Computes the next run time of a cron expression. Nodes can have different time zone data, so only a shard's leader
 * computes it, and replicates the result in a log entry. The CLI uses it for a preview.
 *
 * Croner parses the expression and matches it against the calendar. Its own search is not used, because it visits each
 * matching second of each skipped hour for up to 8,000 years. This search takes at most a few steps per year, in at
 * most 17 years.
 */
import { Cron, CronDate, type CronPattern } from 'croner';
import { getSearchPattern, isSingleDate, matchIsoDate } from './pattern.js';
import { toZonedTime } from './zone-names.js';

const SECOND_MS = 1000;
const DAY_MS = 86_400_000;
const NEVER = Number.POSITIVE_INFINITY;

/** The first run after `wall_ms`, both in Unix ms; null if none. @throws Error for an invalid expression or zone */
export function nextCronTime(expression: string, timezone: string, wall_ms: number): number | null {
  const start = toZonedTime((Math.floor(wall_ms / SECOND_MS) + 1) * SECOND_MS, timezone);
  const run = isSingleDate(expression)
    ? roundForZone(parseSingleDate(expression, start.timeZoneId), timezone)
    : findNextRun(getSearchPattern(expression, new Date(wall_ms).getUTCFullYear()), start);
  return run > wall_ms && run !== NEVER ? run : null;
}

function parseSingleDate(expression: string, timezone: string): number {
  const iso = matchIsoDate(expression);
  // Only a schedule that a release before 0.11.0 has stored can have another format.
  if (iso === undefined) return new Cron(expression, { timezone, paused: true }).getOnce()?.getTime() ?? NEVER;
  const { text, hasOffset } = iso;
  return (hasOffset ? Temporal.Instant.from(text) : Temporal.ZonedDateTime.from(`${text}[${timezone}]`))
    .epochMilliseconds;
}

/** In a named zone, stored schedules have run at the whole second. A later time would repeat such a run. */
function roundForZone(run: number, timezone: string): number {
  return /^[a-z]/i.test(timezone) ? Math.floor(run / SECOND_MS) * SECOND_MS : run;
}

/**
 * The first run at or after `start`, by the rule of Debian's cron. A fixed time runs at the change of the UTC offset if
 * that skips it, and only at its first occurrence if it repeats. Other patterns follow the local clock.
 */
function findNextRun(pattern: CronPattern, start: Temporal.ZonedDateTime): number {
  for (let from = start; ;) {
    const [from_ms, offset] = [from.epochMilliseconds, offsetOf(from)];
    let earliestLocal = from_ms + offset;
    const change = pattern.isFixedTime ? from.add({ seconds: 1 }).getTimeZoneTransition('previous') : null;
    if (change !== null) {
      const localBefore = change.epochMilliseconds + offsetOf(change.subtract({ seconds: 1 }));
      if (change.epochMilliseconds === from_ms && findLocalTime(pattern, localBefore) < earliestLocal) return from_ms;
      earliestLocal = Math.max(earliestLocal, localBefore);
    }
    const run = findLocalTime(pattern, earliestLocal) - offset;
    const nextChange = from.getTimeZoneTransition('next')?.epochMilliseconds ?? NEVER;
    // Only changes within a day of the search's start or of the run can matter.
    const resume_ms = nextChange <= from_ms + DAY_MS ? nextChange : Math.max(nextChange, run - DAY_MS);
    if (run < nextChange || resume_ms === NEVER) return run;
    from = from.add({ milliseconds: resume_ms - from_ms });
  }
}

/** The first matching time at or after `from`, or Infinity. Local times are represented as if they were UTC. */
function findLocalTime(pattern: CronPattern, from: number): number {
  const match = new CronDate(new Date(from - SECOND_MS), 0).increment(pattern, {}, false);
  return match?.getTime() ?? NEVER;
}

function offsetOf({ offsetNanoseconds }: Temporal.ZonedDateTime): number {
  return offsetNanoseconds / 1e6;
}
