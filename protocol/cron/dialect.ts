/**
 * Recognizes cron expressions and time zones that come from another dialect. Stored schedules keep their meaning, so an
 * expression that Concord would misread is rejected, never reinterpreted. Each reason names the equivalent, if any.
 */
import type { CronPattern } from 'croner';
import { isSingleDate, matchIsoDate, parsePattern } from './pattern.js';
import { nextCronTime } from './search.js';
import { UnknownTimeZoneError } from './zone-names.js';

const WEEKDAYS = ['SUN', 'MON', 'TUE', 'WED', 'THU', 'FRI', 'SAT'];
const MONTHS = ['JAN', 'FEB', 'MAR', 'APR', 'MAY', 'JUN', 'JUL', 'AUG', 'SEP', 'OCT', 'NOV', 'DEC'];
/** The ranges of the cron fields, from second to weekday. The first of `names` has the value `min`. */
const FIELD_RANGES: readonly { readonly min: number; readonly max: number; readonly names?: readonly string[] }[] = [
  { min: 0, max: 59 },
  { min: 0, max: 59 },
  { min: 0, max: 23 },
  { min: 1, max: 31 },
  { min: 1, max: 12, names: MONTHS },
  { min: 0, max: 6, names: WEEKDAYS },
];
/** Matches a month or weekday with more than three letters, as node-cron accepts, but not `FRIL` (last Friday). */
const LONG_MONTH_OR_WEEKDAY = new RegExp(`\\b(${[...WEEKDAYS, ...MONTHS].join('|')})(?!L\\b)[a-z]+`, 'gi');
const DAY_FIELD = 3;
const WEEKDAY_FIELD = 5;
const SYNTAX_HINT =
  'the fields are `[second] minute hour day month weekday [year]`, and a year requires the seconds field';
const UNIT_MS: Readonly<Record<string, number>> = { s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 };

/** Abbreviations that Intl resolves to a zone that many users do not mean: [resolved zone, alternatives]. */
const AMBIGUOUS_ZONES: ReadonlyMap<string, readonly [string, string]> = new Map([
  ['ACT', ['Australia/Darwin', 'America/Rio_Branco or Australia/Sydney']],
  ['ART', ['Africa/Cairo', 'America/Argentina/Buenos_Aires']],
  ['AST', ['America/Anchorage', 'America/Halifax or Asia/Riyadh']],
  ['BST', ['Asia/Dhaka', 'Europe/London']],
  ['CST', ['America/Chicago', 'Asia/Shanghai']],
  ['ECT', ['Europe/Paris', 'America/Guayaquil']],
  ['EST', ['America/Panama', 'America/New_York']],
  ['IST', ['Asia/Kolkata', 'Europe/Dublin or Asia/Jerusalem']],
  ['MST', ['America/Phoenix', 'America/Denver']],
  ['NST', ['Pacific/Auckland', 'America/St_Johns']],
  ['SST', ['Pacific/Guadalcanal', 'Pacific/Pago_Pago or Asia/Singapore']],
]);

/** Why a new schedule cannot use this expression and time zone at `wall_ms` (Unix time); undefined if it can. */
export function findScheduleProblem(expression: string, timezone: string, wall_ms: number): string | undefined {
  const ambiguity = findScheduleAmbiguity(expression, timezone);
  if (ambiguity !== undefined) return ambiguity;
  try {
    if (nextCronTime(expression, timezone, wall_ms) !== null) return undefined;
    return `cron expression \`${expression}\` matches no future time: check its day, month and year`;
  } catch (error) {
    return describeCronError(expression, error);
  }
}

/** Why a schedule may run at other times than its author intended; undefined if it is unambiguous. */
export function findScheduleAmbiguity(expression: string, timezone: string): string | undefined {
  const [resolved, alternatives] = AMBIGUOUS_ZONES.get(timezone.toUpperCase()) ?? [];
  if (resolved !== undefined)
    return `time zone ${timezone} is ambiguous and would be read as ${resolved}: write ${resolved} if you mean that zone, or another full name such as ${alternatives}`;
  const reason = isSingleDate(expression) ? findDateAmbiguity(expression) : findFieldAmbiguity(splitFields(expression));
  return reason && `cron expression \`${expression}\` ${reason}`;
}

/** Converts an exception from `nextCronTime` to a message for the user. */
export function describeCronError(expression: string, error: unknown): string {
  const { message } = error as Error;
  if (error instanceof UnknownTimeZoneError) return message;
  if (isSingleDate(expression)) return `the date \`${expression}\` does not exist: check its day and month`;
  const detail = message.replace(/^.*Original error: |^Cron\w+: /s, '').replace(/\.$/, '');
  return `cron expression \`${expression}\` ${describeOtherDialect(expression.trim()) ?? `is invalid (${detail}): ${SYNTAX_HINT}`}`;
}

function findDateAmbiguity(expression: string): string | undefined {
  if (matchIsoDate(expression) !== undefined) return undefined;
  const [, date] = /^at\((.*)\)$/i.exec(expression.trim()) ?? [];
  if (date !== undefined) return `is wrapped in the AWS syntax at(...), which is not supported: use \`${date}\``;
  return 'is not an ISO 8601 date, so its day, month or time zone could be misread: for a single run, write `2030-01-31T08:00` for that time in the time zone of the schedule, or `2030-01-31T08:00Z` for UTC';
}

function findFieldAmbiguity(fields: readonly string[]): string | undefined {
  // AWS requires `?` as the day or weekday. Concord, which starts with seconds, would read it as the hour or month.
  if (fields.length === 6 && (fields[2] === '?' || fields[4] === '?'))
    return `is in the AWS format, which starts with the minute, but Concord reads the first of six fields as seconds: use \`${translateAws(fields)}\``;
  if (fields.length < 5 || fields.length > 7) return undefined;
  const fieldOffset = fields.length === 5 ? 1 : 0;
  const [day = '', weekday = ''] = [fields[DAY_FIELD - fieldOffset], fields[WEEKDAY_FIELD - fieldOffset]];
  if (fields.length > 5 && day === '?' && isQuartzWeekdayDifferent(weekday)) {
    const [quartz, spring] = [1, 0].map((sunday) =>
      splitWrappedRanges(fields.with(WEEKDAY_FIELD, nameWeekdays(weekday, sunday))).join(' '),
    );
    return `has an ambiguous weekday number: use \`${quartz}\` (Quartz, 1 is Sunday) or \`${spring}\` (Spring, 1 is Monday)`;
  }
  const isDayStepped = day.startsWith('*/');
  if (!isDayStepped && !weekday.startsWith('*/')) return undefined;
  const pattern = tryParsePattern(fields.join(' '));
  if (pattern === undefined || pattern.starDOM || pattern.starDOW || pattern.useAndLogic) return undefined;
  if (pattern.day.every(Boolean) && pattern.dayOfWeek.every(Boolean) && !/[#L]/i.test(weekday)) return undefined;
  const matchBoth = fields.with(WEEKDAY_FIELD - fieldOffset, `+${weekday}`);
  const matchEither = fields
    .with(DAY_FIELD - fieldOffset, day.replace(/^\*/, '1-31'))
    .with(WEEKDAY_FIELD - fieldOffset, weekday.replace(/^\*/, '0-6'));
  return `is ambiguous, because it restricts both the day and the weekday and uses a step (*/n): use \`${matchBoth.join(' ')}\` if both fields must match, as in Vixie cron, or \`${matchEither.join(' ')}\` if one match is enough`;
}

/** Advice for an expression that cannot be parsed, if its dialect is recognizable. */
function describeOtherDialect(expression: string): string | undefined {
  const [, zone, rest] = /^(?:CRON_)?TZ=(\S+)\s+(.*)$/i.exec(expression) ?? [];
  if (zone !== undefined) return `has a time zone prefix: use \`${rest}\` with the time zone ${zone}`;
  const [, inner] = /^cron\((.*)\)$/i.exec(expression) ?? [];
  if (inner !== undefined) {
    const fields = splitFields(inner);
    return `is wrapped in the AWS syntax cron(...), which is not supported: use \`${fields.length === 6 ? translateAws(fields) : inner}\``;
  }
  if (/^\d{4}-\d\d-\d\d$/.test(expression)) return `is a date without a time: use \`${expression}T00:00\``;
  if (/^(rate\(|@every\b)/i.test(expression)) {
    const parts = [...expression.matchAll(/([\d.]+)\s*(ms|[smhd])/g)];
    const ms = parts.reduce((sum, [, count, unit = '']) => sum + Number(count) * (UNIT_MS[unit] ?? 1), 0);
    return `is an interval: use a schedule with an interval${ms > 0 ? ` of ${ms} ms` : ''} instead of a cron expression`;
  }
  if (/^@reboot$/i.test(expression)) return 'is not supported: produce the job when your application starts';
  if (expression.startsWith('@'))
    return 'is unknown: use @yearly, @annually, @monthly, @weekly, @daily, @midnight or @hourly';
  if (/(^|[\s,])H(?![a-z])|~/i.test(expression))
    return 'has a hashed or random value (`H` of Jenkins, `~` of OpenBSD): choose a number, such as `7` or `7/15`';
  const fields = splitFields(expression);
  if (fields.length === 6 && /^\d{4}/.test(fields[5] ?? ''))
    return `has a year but no seconds field: use \`0 ${fields.join(' ')}\``;
  const abbreviated = fields.join(' ').replace(LONG_MONTH_OR_WEEKDAY, (_, start: string) => start.toUpperCase());
  if (tryParsePattern(abbreviated) !== undefined) return `spells out a month or weekday: use \`${abbreviated}\``;
  const split = splitWrappedRanges(fields).join(' ');
  return tryParsePattern(split) && `has a range that wraps around: use \`${split}\``;
}

/** Translates a six-field AWS expression. AWS numbers weekdays like Quartz, with 1 for Sunday. */
function translateAws(fields: readonly string[]): string {
  const mainFields = fields
    .slice(0, 5)
    .map((field, i) => (field === '?' ? '*' : i === 4 ? nameWeekdays(field.replace(/^L$/i, '7'), 1) : field));
  return splitWrappedRanges(fields[5] === '*' ? mainFields : ['0', ...mainFields, fields[5] ?? '']).join(' ');
}

/** True if the weekday field is valid in Quartz, which has no weekday 0, but selects different days there. */
function isQuartzWeekdayDifferent(weekday: string): boolean {
  if (/(^|[,-])0|^\+/.test(weekday) || !/(^|[,-])[1-7]/.test(weekday)) return false;
  const [concordDays, quartzDays] = [weekday, nameWeekdays(weekday, 1)].map(
    (field) => tryParsePattern(`0 0 * * ${field}`)?.dayOfWeek,
  );
  return concordDays === undefined || `${concordDays}` !== `${quartzDays}`;
}

/** Replaces weekday numbers with names, except in a step or after `#`. `sunday` is the number of Sunday. */
function nameWeekdays(field: string, sunday: number): string {
  return field.replace(/(?<![/#\d])[1-7](?!\d)/g, (digit) => WEEKDAYS[(Number(digit) - sunday) % 7] ?? digit);
}

/** Splits each range that wraps around, such as `22-2`, into two ranges. */
function splitWrappedRanges(fields: readonly string[]): string[] {
  return fields.map((field, i) => {
    const { min, max, names = [] } = FIELD_RANGES[fields.length === 5 ? i + 1 : i] ?? { min: 0, max: 0 };
    const numberOf = (text: string) => (/^\d+$/.test(text) ? Number(text) : min + names.indexOf(text.toUpperCase()));
    const formatRange = (from: number, to: number) => {
      const [first, last] = [from, to].map((value) => names[value - min] ?? value);
      return from === to ? `${first}` : `${first}-${last}`;
    };
    return field.replace(/(?<=^|,)(\w+)-(\w+)(?=,|$)/g, (range, first: string, last: string) => {
      const [from, to] = [numberOf(first), numberOf(last)];
      return to >= min && from > to && from <= max ? `${formatRange(from, max)},${formatRange(min, to)}` : range;
    });
  });
}

function splitFields(expression: string): string[] {
  // An expression with a wrapper such as `cron(...)` or a `TZ=` prefix has no plain fields.
  return expression.includes('(') || expression.includes('=') ? [] : expression.trim().split(/\s+/);
}

function tryParsePattern(expression: string): CronPattern | undefined {
  try {
    return parsePattern(expression);
  } catch {
    return undefined;
  }
}
