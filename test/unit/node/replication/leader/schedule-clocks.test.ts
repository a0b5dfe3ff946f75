/**
 * Tests schedules under the rules of release 0.3.0: late runs, clock corrections, and leaders that lack a time zone.
 */
import { mock } from 'node:test';
import { expect } from 'chai';
import { encodeTimestampEntry } from '../../../../../node/engine/log-entries.js';
import { RULES_V3 } from '../../../../../node/engine/rules.js';
import { NEWEST_ENTRY_VERSION } from '../../../../../node/raft/entry-batch.js';
import { ShardQueueService } from '../../../../../node/services/queues/queues.js';
import type { ResultOf } from '../../../../../protocol/schema/operations.js';
import { PRODUCER } from '../../../../support/services/queue-shard-fixture.js';
import { encodePlanEntry } from '../../../../support/services/released-entries.js';
import { createShardWithLeader, MIDNIGHT_MS } from '../../../../support/services/schedule-fixture.js';

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const DAY_MS = 24 * HOUR_MS;
const NIGHTLY_CRON = '0 3 * * *';

describe('late runs of a schedule', () => {
  for (const when of ['* * * * * *', 1000]) {
    it(`are all produced after a delay of up to 5 s (${when})`, () => {
      const { set, pass, jobs, next } = createShardWithLeader(0);
      set(when);
      pass(4200);
      expect([jobs(), next()]).to.deep.equal([4, 800]);
    });

    it(`are coalesced into one run after a delay of over 5 s (${when})`, () => {
      const { set, pass, jobs, next } = createShardWithLeader(0);
      set(when);
      pass(30_200);
      expect([jobs(), next()]).to.deep.equal([1, 800]);
    });
  }

  it('are coalesced into one run if the interval is shorter than a second', () => {
    const { set, pass, jobs } = createShardWithLeader(0);
    set(10);
    pass(1000);
    expect(jobs()).to.equal(1);
  });

  it('are not lost if the cluster stops between a run and the planning of the next run', () => {
    const { set, apply, pass, jobs } = createShardWithLeader(2 * HOUR_MS);
    set(NIGHTLY_CRON);
    apply(encodeTimestampEntry(MIDNIGHT_MS + 3 * HOUR_MS, false));
    pass(DAY_MS + 2 * HOUR_MS);
    expect(jobs()).to.equal(2);
  });
});

describe('a schedule that runs every second', () => {
  it('is planned before other schedules that have no next run time yet', () => {
    const { set, store, apply, planOnce } = createShardWithLeader(0);
    set('* * * * * *', '', false, 'pulse');
    for (const name of ['a', 'z']) store(NIGHTLY_CRON, '', false, name);
    apply(encodeTimestampEntry(MIDNIGHT_MS + 1000, false));
    expect(planOnce()).to.deep.equal(['pulse', 'z', 'a']);
  });
});

describe('a cron schedule when the wall clock jumps', () => {
  it('runs at its time of day after a jump forward, while an interval schedule is unaffected', () => {
    const { set, jump, pass, jobs } = createShardWithLeader(-4 * HOUR_MS);
    set(NIGHTLY_CRON);
    set(HOUR_MS, '', false, 'interval');
    jump(7 * HOUR_MS - 1000);
    expect(jobs()).to.equal(0);
    pass(1000);
    expect(jobs()).to.equal(1);
  });

  it('runs once for all runs missed in a forward jump, unless skipMissed is set and they are over a minute late', () => {
    for (const [skipMissed, late, expected] of [
      [false, 10 * DAY_MS, 1],
      [true, MINUTE_MS + 1, 0],
      [true, MINUTE_MS, 1],
    ] as const) {
      const { set, jump, jobs, next } = createShardWithLeader(0);
      set(NIGHTLY_CRON, '', skipMissed);
      jump(3 * HOUR_MS + late);
      expect([jobs(), next()]).to.deep.equal([expected, DAY_MS - (late % DAY_MS)]);
    }
  });

  it('does not run early after a jump back', () => {
    for (const back of [30_000, HOUR_MS]) {
      const { set, jump, pass, jobs } = createShardWithLeader(3 * HOUR_MS - 1000);
      set(NIGHTLY_CRON);
      jump(-back);
      pass(back + 999);
      expect(jobs()).to.equal(0);
      pass(1);
      expect(jobs()).to.equal(1);
    }
  });

  it('runs at a time that recurs after a jump back, if it has not yet run at that time', () => {
    const { set, jump, next } = createShardWithLeader(4 * HOUR_MS);
    set(NIGHTLY_CRON);
    jump(-2 * HOUR_MS);
    expect(next()).to.equal(HOUR_MS);
  });

  for (const [title, cron, back, expected] of [
    ['repeats no run after a jump back of up to a minute', '* * * * * *', MINUTE_MS, MINUTE_MS + 1000],
    [
      'does not repeat a nightly run after a jump back of up to 3 hours',
      NIGHTLY_CRON,
      3 * HOUR_MS,
      DAY_MS + 3 * HOUR_MS,
    ],
    ['does not repeat an hourly run after a jump back of minutes', '@hourly', 5 * MINUTE_MS, HOUR_MS + 5 * MINUTE_MS],
    ['does not pause an every-minute schedule after a jump back of an hour', '* * * * *', HOUR_MS, MINUTE_MS],
    ['runs again after a jump back of more than 3 hours', NIGHTLY_CRON, 7 * HOUR_MS, 7 * HOUR_MS],
    ['resumes after the correction of a clock that was years ahead', NIGHTLY_CRON, 1000 * DAY_MS + HOUR_MS, HOUR_MS],
  ] as const)
    it(title, () => {
      const { set, jump, pass, elect, jobs, next } = createShardWithLeader(3 * HOUR_MS - 1000);
      set(cron);
      pass(1000);
      jump(-back);
      expect([jobs(), next()]).to.deep.equal([1, expected]);
      pass(expected - 500);
      elect();
      expect([jobs(), next()], 'after a leader change').to.deep.equal([1, 500]);
      pass(500);
      expect(jobs()).to.equal(2);
    });

  it('still runs at its planned time while the wall-clock time is unknown', () => {
    const { set, apply, replica, jobs } = createShardWithLeader(2 * HOUR_MS);
    set(NIGHTLY_CRON);
    apply(encodeTimestampEntry(0, false));
    expect(replica.machine.deadline()).to.equal(replica.time + HOUR_MS);
    replica.advance(HOUR_MS);
    expect(jobs()).to.equal(1);
  });
});

describe('a cron schedule created by release 0.2.0', () => {
  it('follows the wall clock after the cluster switches to the newest rules', () => {
    const { set, elect, jump, jobs, next } = createShardWithLeader(0, RULES_V3);
    set(NIGHTLY_CRON);
    elect(NEWEST_ENTRY_VERSION);
    expect(next()).to.equal(3 * HOUR_MS);
    jump(3 * HOUR_MS);
    expect(jobs()).to.equal(1);
  });

  it('is reactivated after the upgrade if a leader that lacked its time zone had ended it', () => {
    const { store, apply, replica, elect, next } = createShardWithLeader(0, RULES_V3);
    store(NIGHTLY_CRON, 'Europe/Berlin');
    apply(encodePlanEntry(MIDNIGHT_MS, [['jobs', 's', replica.index, 0]]));
    expect(next()).to.equal(null);
    elect(NEWEST_ENTRY_VERSION);
    expect(next()).to.equal(2 * HOUR_MS);
  });

  it('keeps its run times if 0.2.0 misparsed its expression, reports the problem, and can be set again unchanged', () => {
    const { set, elect, check, next, problem, problems } = createShardWithLeader(0, RULES_V3);
    set('0 12 * * ? *');
    elect(NEWEST_ENTRY_VERSION);
    expect(next()).to.equal(12 * MINUTE_MS);
    expect(problem()).to.contain('AWS').and.to.equal(problems.at(-1));
    expect(check('0 12 * * ? *')).to.equal(undefined);
    expect(check('0 13 * * ? *')).to.contain('AWS');
  });
});

describe('a leader that does not know the time zone of a schedule', () => {
  const hideTimeZones = () =>
    mock.method(Temporal.Instant.prototype, 'toZonedDateTimeISO', () => {
      throw new RangeError('unknown time zone');
    });
  const restoreTimeZones = () => mock.reset();
  afterEach(restoreTimeZones);

  it('produces the planned run, logs the problem once, and leaves planning to a later leader', () => {
    const { set, elect, pass, jobs, next, problem, problems } = createShardWithLeader(0);
    set(NIGHTLY_CRON, 'Africa/Dakar');
    hideTimeZones();
    elect();
    pass(3 * HOUR_MS);
    pass(DAY_MS + HOUR_MS);
    expect([jobs(), next(), problems.length]).to.deep.equal([1, null, 1]);
    expect(problems[0]).to.contain('Africa/Dakar is unknown');
    expect(problem()).to.equal(problems[0]);
    restoreTimeZones();
    elect();
    expect([jobs(), next(), problem()]).to.deep.equal([2, 23 * HOUR_MS, '']);
  });
});

describe('queue listing', () => {
  const names = ({ replica }: ReturnType<typeof createShardWithLeader>) =>
    (replica.query('queue.list', ['', '', 10]) as ResultOf<'queue.list'>).map(([name]) => name);

  it('includes an empty queue until its last schedule is removed', () => {
    const leader = createShardWithLeader(0);
    for (const name of ['a', 'b', 'a']) leader.set(NIGHTLY_CRON, '', false, name);
    leader.ask(PRODUCER, 'queue.unschedule', ['a']);
    expect(names(leader)).to.deep.equal(['jobs']);
    leader.ask(PRODUCER, 'queue.unschedule', ['b']);
    expect(names(leader)).to.deep.equal([]);
    expect(leader.replica.machine.service(ShardQueueService)?.schedules.hasPlannedCrons).to.equal(false);
  });

  it('includes a queue whose only setting is `keep_ms`', () => {
    const leader = createShardWithLeader(0);
    leader.ask(PRODUCER, 'queue.configure', [[['keep_ms', HOUR_MS]]]);
    expect(names(leader)).to.deep.equal(['jobs']);
    leader.ask(PRODUCER, 'queue.configure', [[['keep_ms', 0]]]);
    expect(names(leader)).to.deep.equal([]);
  });
});
