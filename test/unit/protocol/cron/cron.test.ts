/** Tests the accepted cron syntax, time zones and daylight-saving changes. */
import { expect } from 'chai';
import { findScheduleProblem } from '../../../../protocol/cron/dialect.js';
import { nextCronTime } from '../../../../protocol/cron/search.js';
import { previewCronRuns } from '../../../../tui/commands/definitions/queues/next-runs.js';

/** The current time for all tests, which falls on a Monday. */
const NOW_MS = Date.parse('2027-01-04T20:00:00Z');

describe('cron syntax', () => {
  const acceptedCases = [
    ['0/15 * * * *', '01-04T20:15 01-04T20:30 01-04T20:45'],
    ['0 5/20 * 1/1 * ? *', '01-04T20:05 01-04T20:25 01-04T20:45'],
    ['@weekly', '01-10T00:00 01-17T00:00 01-24T00:00'],
    ['0 0 * * 7', '01-10T00:00 01-17T00:00 01-24T00:00'],
    ['0 0 * * FRI-SUN', '01-08T00:00 01-09T00:00 01-10T00:00'],
    ['0 0 12 * 1', '01-11T00:00 01-12T00:00 01-18T00:00'],
    ['0 0 */2 * +1', '01-11T00:00 01-25T00:00 02-01T00:00'],
    ['0 0 */2 * *', '01-05T00:00 01-07T00:00 01-09T00:00'],
    ['0 12 ? * 2', '01-05T12:00 01-12T12:00 01-19T12:00'],
    ['0 0 12 ? * MON#2', '01-11T12:00 02-08T12:00 03-08T12:00'],
    ['0 0 12 ? * FRIL', '01-29T12:00 02-26T12:00 03-26T12:00'],
    ['0 0 12 ? * 0', '01-10T12:00 01-17T12:00 01-24T12:00'],
    ['0 0 12 ? * 1-7', '01-05T12:00 01-06T12:00 01-07T12:00'],
    ['0 0 12 L * ?', '01-31T12:00 02-28T12:00 03-31T12:00'],
    ['0 0 12 LW * ? 2027', '01-29T12:00 02-26T12:00 03-31T12:00'],
    ['0 0 12 6W * ?', '01-06T12:00 02-05T12:00 03-05T12:00'],
    ['2027-03-01T08:00', '03-01T08:00'],
    ['2027-03-01 08:00:00.000+0200', '03-01T06:00'],
    ['0 0 0 1 2 * 2027', '02-01T00:00'],
  ] as const;
  for (const [cron, runs] of acceptedCases)
    it(`runs \`${cron}\` at ${runs}`, () => {
      expect(findScheduleProblem(cron, '', NOW_MS)).to.equal(undefined);
      expect(previewCronRuns(cron, '', NOW_MS)).to.deep.equal(runs.split(' ').map((run) => `2027-${run}:00Z`));
    });

  const foreignSyntaxCases = [
    ['0 12 * * ? *', '0 12 * * *'],
    ['0 12 ? * 2-6 *', '0 12 * * MON-FRI'],
    ['0/15 8-17 ? * 6#3 2028', '0 0/15 8-17 * * FRI#3 2028'],
    ['cron(0 12 ? * 1 *)', '0 12 * * SUN'],
    ['0 12 * * * 2028', '0 0 12 * * * 2028'],
    ['0 0 12 ? * 2', '0 0 12 ? * MON', '0 0 12 ? * TUE'],
    ['0 0 12 ? * 6L 2028', '0 0 12 ? * FRIL 2028', '0 0 12 ? * SATL 2028'],
    ['0 0 12 ? * 6-2', '0 0 12 ? * FRI-SAT,SUN-MON', '0 0 12 ? * SAT,SUN-TUE'],
    ['0 0 */2 * 1', '0 0 */2 * +1', '0 0 1-31/2 * 1'],
    ['0 0 1-7 * */7', '0 0 1-7 * +*/7', '0 0 1-7 * 0-6/7'],
    ['CRON_TZ=Europe/Berlin 0 3 * * *', '0 3 * * *'],
    ['TZ=+02:00 0 3 * * *', '0 3 * * *'],
    ['0 22-2 * NOV-FEB *', '0 22-23,0-2 * NOV-DEC,JAN-FEB *'],
    ['2030-01-31', '2030-01-31T00:00'],
    ['at(2030-01-01T08:00:00)', '2030-01-01T08:00:00'],
  ] as const;
  for (const [cron, ...equivalents] of foreignSyntaxCases)
    it(`rejects \`${cron}\` and suggests an accepted equivalent`, () => {
      for (const equivalent of equivalents) {
        expect(findScheduleProblem(cron, '', NOW_MS)).to.contain(` \`${equivalent}\``);
        expect(findScheduleProblem(equivalent, '', NOW_MS)).to.equal(undefined);
      }
    });

  const rejectedCases = [
    ['rate(5 minutes)', 'interval of 300000 ms'],
    ['@every 1h30m', 'interval of 5400000 ms'],
    ['@reboot', 'when your application starts'],
    ['@minutely', '@hourly'],
    ['0 0 * January,September Monday', '`0 0 * JAN,SEP MON`'],
    ['H(0-29)/10 * * * *', 'Jenkins'],
    ['0 0 30 2 *', 'no future time'],
    ['0 0 0 1 1 * 2020', 'no future time'],
    ['0 0 12 L-3 * ?', 'L-3'],
    ['01.02.2037 08:00', 'ISO 8601'],
    ['Sun, 01 Feb 2037 08:00:00 GMT', 'ISO 8601'],
    ['2037-02-01 08:00 UTC', 'ISO 8601'],
    ['2037-02-30T08:00', 'does not exist'],
    ['2020-02-01T08:00', 'no future time'],
    ['every day', 'minute hour day month weekday'],
  ] as const;
  for (const [cron, reason] of rejectedCases)
    it(`rejects \`${cron}\` and reports the reason`, () =>
      expect(findScheduleProblem(cron, '', NOW_MS)).to.contain(reason));
});

describe('time zone of a schedule', () => {
  it('rejects an unknown zone or an ambiguous abbreviation', () => {
    expect(findScheduleProblem('0 3 * * *', 'bst', NOW_MS))
      .to.contain('Asia/Dhaka')
      .and.to.contain('Europe/London');
    for (const zone of ['IST', 'CST', 'EST', 'MST', 'AST'])
      expect(findScheduleProblem('@daily', zone, NOW_MS)).to.contain('ambig');
    for (const zone of ['Mars/Base', 'UTC+2'])
      expect(findScheduleProblem('@daily', zone, NOW_MS)).to.contain(`${zone} is unknown`);
  });

  it('accepts UTC offsets, and reads `Etc/GMT+2` as UTC-2, like POSIX', () => {
    const zones = { '+02:00': '+02:00', '-0530': '-05:30', 'Etc/GMT+2': '-02:00', CET: '+02:00', UTC: 'Z' };
    for (const [zone, offset] of Object.entries(zones))
      for (const cron of ['0 3 1 7 *', '2027-07-01T03:00']) {
        expect(findScheduleProblem(cron, zone, NOW_MS)).to.equal(undefined);
        expect(previewCronRuns(cron, zone, NOW_MS)[0]).to.equal(`2027-07-01T03:00:00${offset}`);
      }
  });
});

describe('a schedule that release 0.10.0 has stored', () => {
  it('runs in a time zone that only Intl knows', () => {
    const zones = { JST: '+09', bst: '+06', 'SystemV/PST8': '-08', 'SystemV/EST5EDT': '-04', 'SystemV/AST4ADT': '-03' };
    for (const [zone, offset] of Object.entries(zones))
      expect(previewCronRuns('0 3 1 7 *', zone, NOW_MS)[0]).to.equal(`2027-07-01T03:00:00${offset}:00`);
  });

  it('does not repeat a single run with milliseconds, which only a named zone drops', () => {
    const run = Date.parse('2037-01-02T08:00:00Z');
    const next = (zone: string) => nextCronTime('2037-01-02T08:00:00.537Z', zone, run);
    expect(['Europe/Berlin', 'UTC', '', '+01:00'].map(next)).to.deep.equal([null, null, run + 537, run + 537]);
  });

  it('keeps the time of a single run whose date is not in the ISO format', () => {
    for (const zone of ['Europe/Berlin', '+01:00'])
      expect(previewCronRuns('01.02.2037 08:00', zone, NOW_MS)).to.deep.equal(['2037-01-02T08:00:00+01:00']);
  });
});

describe('cron schedule at a daylight-saving change', () => {
  const runs = (cron: string, after: string) =>
    previewCronRuns(cron, 'Europe/Berlin', Date.parse(after))
      .map((run) => run.slice(8, 16) + run.slice(19, 22))
      .join(' ');
  const [SPRING, AUTUMN] = ['2027-03-28T01:15+01:00', '2027-10-31T01:45+02:00'];

  it('runs a once-a-day schedule at the moment of the change if its time is skipped', () => {
    expect(runs('30 2 * * *', SPRING)).to.equal('28T03:00+02 29T02:30+02 30T02:30+02');
  });

  it('runs a once-a-day schedule only at the first occurrence if its time repeats', () => {
    expect(runs('30 2 * * *', AUTUMN)).to.equal('31T02:30+02 01T02:30+01 02T02:30+01');
  });

  it('runs each of several fixed times once, and merges those that are skipped together', () => {
    expect(runs('30 2,14 * * *', AUTUMN)).to.equal('31T02:30+02 31T14:30+01 01T02:30+01');
    expect(runs('0,30 2 * * SUN', SPRING)).to.equal('28T03:00+02 04T02:00+02 04T02:30+02');
  });

  it('omits runs in the skipped hour if the hour or minute has a wildcard', () => {
    expect(runs('30 * * * *', SPRING)).to.equal('28T01:30+01 28T03:30+02 28T04:30+02');
  });

  it('runs in both occurrences of the repeated hour if the hour or minute has a wildcard', () => {
    for (const cron of ['30 * * * *', '0 30 ? * * *'])
      expect(runs(cron, AUTUMN)).to.equal('31T02:30+02 31T02:30+01 31T03:30+01');
    expect(runs('@hourly', AUTUMN)).to.equal('31T02:00+02 31T02:00+01 31T03:00+01');
  });
});
