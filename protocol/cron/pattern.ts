/** Parses cron expressions. Parsing takes far longer than a search, so the results are cached. */
import { CronPattern } from 'croner';

const DAY_MS = 86_400_000;
const ISO_DATE = /^\d{4}-\d\d-\d\d[T ](?:[01]\d|2[0-3])(?::[0-5]\d){1,2}(?:\.\d{1,9})?(Z|[+-]\d\d(?::?\d\d)?)?$/i;
/** A cached pattern takes about 4 kB, or 14 kB if it lists years. */
const CACHED_PATTERNS_MAX = 1024;
const patternCache = new Map<string, CronPattern>();
/** The years to search if an expression lists none. All such patterns share this list. */
let defaultYears: { readonly startYear: number; readonly years: number[] } | undefined;

/** True for a single date such as 2030-01-01T08:00, which has no cron fields. */
export function isSingleDate(expression: string): boolean {
  return expression.indexOf(':') > 0 && !expression.includes('=');
}

/** Returns undefined unless a single date has the ISO 8601 format. The day can still be beyond the end of its month. */
export function matchIsoDate(expression: string): { readonly text: string; readonly hasOffset: boolean } | undefined {
  const [text, offset] = ISO_DATE.exec(expression.trim()) ?? [];
  return text === undefined ? undefined : { text, hasOffset: offset !== undefined };
}

/** Parses a cron expression. It can have steps such as `0/15`. @throws Error if `expression` is invalid */
export function parsePattern(expression: string): CronPattern {
  return new CronPattern(expression, undefined, { sloppyRanges: true });
}

/** The cached pattern for a search that starts in `startYear`. Do not modify it. @throws like `parsePattern` */
export function getSearchPattern(expression: string, startYear: number): CronPattern {
  const key = `${startYear} ${expression}`;
  let pattern = patternCache.get(key);
  if (pattern !== undefined) return pattern;
  pattern = parsePattern(expression);
  if (pattern.starYear && defaultYears?.startYear === startYear) pattern.year = defaultYears.years;
  else pattern.year = selectDistinctCalendarYears(pattern.year, startYear);
  if (pattern.starYear) defaultYears = { startYear, years: pattern.year };
  pattern.starYear = false;
  // Unlike Croner, Debian's cron also counts lists, ranges and steps as fixed times. Nicknames are already replaced.
  const fields = pattern.pattern.trim().split(/\s+/);
  pattern.isFixedTime = !/[*?]/.test((fields.length === 5 ? fields.slice(0, 2) : fields.slice(1, 3)).join());
  if (patternCache.size === CACHED_PATTERNS_MAX) patternCache.clear();
  patternCache.set(key, pattern);
  return pattern;
}

/**
 * There are only 14 calendars: a year begins on one of seven weekdays, and is a leap year or not. If a pattern does not
 * match in a year, it does not match in a later year with the same calendar, so such years are omitted.
 */
function selectDistinctCalendarYears(listed: readonly number[], startYear: number): number[] {
  const years = Uint8Array.from(listed);
  const calendars = new Set<number>();
  // The years around the start year are only partly searched, so they cannot represent other years.
  let year = startYear + 2;
  for (; year < years.length && calendars.size < 14; year++) {
    if (years[year] === 0) continue;
    const firstDay = Date.UTC(year, 0, 1) / DAY_MS;
    const calendar = 7 * (Date.UTC(year + 1, 0, 1) / DAY_MS - firstDay) + (firstDay % 7);
    if (calendars.has(calendar)) years[year] = 0;
    calendars.add(calendar);
  }
  // Return a typed array, because Croner only indexes it and a plain array would take eight times the memory.
  return years.fill(0, year) as unknown as number[];
}
