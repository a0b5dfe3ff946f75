/** Compares a year of run times with a model of Debian's cron, which wakes up each minute and reads the local clock. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { nextCronTime } from '../../../../protocol/cron/search.js';

const MINUTE_MS = 60_000;
const DAY_MINUTES = 1440;
const [FIRST_MINUTE, END_MINUTE] = [Date.UTC(2027, 0) / MINUTE_MS, Date.UTC(2028, 0) / MINUTE_MS];

const ZONES = {
  'at 2:00': ['Europe/Berlin', 'America/New_York'],
  'at midnight': ['America/Santiago', 'America/Nuuk', 'America/Havana'],
  'by 30 minutes': ['Australia/Lord_Howe'],
};

interface Field {
  readonly text: string;
  readonly has: (value: number) => boolean;
}

/** Generates a field from 0 to `max`. Lists use `values`, which are near the changes. */
function fieldOf(max: number, values: number[], steps: number[]): fc.Arbitrary<Field> {
  const range = fc.tuple(fc.nat(max), fc.nat(max), fc.constantFrom(...steps)).map(([a, b, step]) => {
    const [first, last] = [Math.min(a, b), Math.max(a, b)];
    return {
      text: `${first}-${last}/${step}`,
      has: (n: number) => n >= first && n <= last && (n - first) % step === 0,
    };
  });
  const list = fc
    .subarray(values, { minLength: 1 })
    .map((all) => ({ text: all.join(), has: (n: number) => all.includes(n) }));
  const wildcard = fc
    .constantFrom(...steps)
    .map((step) => ({ text: step === 1 ? '*' : `*/${step}`, has: (n: number) => n % step === 0 }));
  return fc.oneof(list, list, range, wildcard);
}

/** Returns the local clock for each minute of the year, in minutes since 1970. It does not use Temporal. */
function readLocalClock(timeZone: string): number[] {
  const format = new Intl.DateTimeFormat('sv', { timeZone, dateStyle: 'short', timeStyle: 'short' });
  const offsetAt = (minute: number) => Date.parse(`${format.format(minute * MINUTE_MS)}Z`) / MINUTE_MS - minute;
  const clock: number[] = [];
  for (let day = FIRST_MINUTE; day < END_MINUTE; day += DAY_MINUTES) {
    const offset = offsetAt(day);
    const isSteady = offsetAt(day + DAY_MINUTES) === offset;
    for (let minute = day; minute < day + DAY_MINUTES; minute++)
      clock.push(minute + (isSteady ? offset : offsetAt(minute)));
  }
  return clock;
}

function runModel(clock: readonly number[], minute: Field, hour: Field, weekday: Field): number[] {
  const matches = (local: number) =>
    minute.has(local % 60) &&
    hour.has(Math.floor(local / 60) % 24) &&
    weekday.has((Math.floor(local / DAY_MINUTES) + 4) % 7);
  const isWild = `${minute.text}${hour.text}`.includes('*');
  const runs: number[] = [];
  let handled = (clock[0] as number) - 1;
  clock.forEach((local, i) => {
    let isDue = isWild && matches(local);
    // A fixed time is due once the clock has passed it for the first time.
    while (!isWild && handled < local) isDue = matches(++handled) || isDue;
    if (isDue) runs.push((FIRST_MINUTE + i) * MINUTE_MS);
  });
  return runs;
}

describe("the next runs of a schedule, compared with Debian's cron over a year", () => {
  const schedules = fc.tuple(
    fieldOf(59, [0, 30, 45], [30, 45]),
    fieldOf(23, [0, 1, 2, 3, 23], [1, 2, 7]),
    fieldOf(6, [0, 3, 6], [6]),
  );
  for (const [shift, zones] of Object.entries(ZONES))
    for (const zone of zones)
      it(`are the same in ${zone}, whose clocks shift ${shift}`, async () => {
        const clock = readLocalClock(zone);
        const changes = clock.flatMap((local, i) => (i > 0 && local !== (clock[i - 1] as number) + 1 ? [i] : []));
        expect(changes).to.have.length(2);
        // A leader can also begin a search between two runs.
        const starts = changes.flatMap((i) =>
          [-3000, -61, -1, -1 / 60, 0, 29, 61].map((n) => (FIRST_MINUTE + i + n) * MINUTE_MS),
        );
        const isSame = ([minute, hour, weekday]: [Field, Field, Field]) => {
          const cron = `${minute.text} ${hour.text} * * ${weekday.text}`;
          const runs = runModel(clock, minute, hour, weekday);
          const afters = [FIRST_MINUTE * MINUTE_MS - 1, ...runs.slice(0, -1), ...starts];
          const expected = [...runs, ...starts.map((start) => runs.find((run) => run > start))];
          expect(
            afters.map((after) => nextCronTime(cron, zone, after)),
            cron,
          ).to.deep.equal(expected);
        };
        await fc.assert(fc.property(schedules, isSame), { numRuns: 12 });
      });
});
