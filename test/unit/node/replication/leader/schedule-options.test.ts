/** Tests the overlap policy and the start and end times of schedules, on a shard with its leader. */
import { expect } from 'chai';
import { readCronSchedule } from '../../../../../node/requests/cron-check.js';
import { encode } from '../../../../../protocol/encoding/codec.js';
import { type ArgumentOf, OPERATIONS, type ResultOf } from '../../../../../protocol/schema/operations.js';
import { SCHEDULE } from '../../../../../protocol/schema/services/queues/queue-fields.js';
import { PRODUCER, WORKER_A } from '../../../../support/services/queue-shard-fixture.js';
import { createShardWithLeader, MIDNIGHT_MS } from '../../../../support/services/schedule-fixture.js';

const MINUTE_MS = 60_000;

/** The times are in minutes after midnight. */
interface Options {
  readonly skipsOverlap?: boolean;
  readonly start?: number;
  readonly end?: number;
}

function argumentOf(when: string | number, { skipsOverlap = false, start, end }: Options): ArgumentOf<'schedule.set'> {
  const [cron, every_ms] = typeof when === 'string' ? [when, 0] : ['', when];
  const toTime = (minutes?: number) => (minutes === undefined ? 0 : MIDNIGHT_MS + minutes * MINUTE_MS);
  return [['s', encode(0), 4, cron, '', every_ms, false], skipsOverlap, toTime(start), toTime(end)];
}

function createSchedule(when: string | number, initial: Options) {
  const shard = createShardWithLeader(0);
  const set = (options = initial) => {
    const response = shard.ask(PRODUCER, 'schedule.set', argumentOf(when, options));
    shard.settle();
    return response;
  };
  set();
  return {
    ...shard,
    set,
    passMinutes(count: number) {
      for (let i = 0; i < count; i++) shard.pass(MINUTE_MS);
    },
    listed() {
      const [row] = shard.replica.query('schedule.list', ['', 1], 'jobs') as ResultOf<'schedule.list'>;
      const [, , , , , , , next_ms, , state, , , , lastJobId, skipped] = row ?? [];
      return { state, next_ms, lastJobId, skipped };
    },
    take() {
      const [[id = 0] = []] = shard.ask(WORKER_A, 'queue.consume', [1, 0, 3_600_000, false]) as number[][];
      shard.ask(WORKER_A, 'lane.confirm', [[]]);
      return id;
    },
  };
}

for (const when of ['* * * * *', MINUTE_MS]) {
  describe(`a schedule that skips overlapping runs (${when})`, () => {
    it('leaves one job after a night without workers, and counts the skipped runs', () => {
      const { passMinutes, jobs, listed } = createSchedule(when, { skipsOverlap: true });
      passMinutes(480);
      expect(jobs()).to.equal(1);
      expect(listed()).to.deep.equal({ state: 'active', next_ms: MINUTE_MS, lastJobId: 1, skipped: 479 });
    });

    it('skips while its job is running or waits for a retry', () => {
      const { passMinutes, take, ask, jobs, listed } = createSchedule(when, { skipsOverlap: true });
      passMinutes(1);
      const id = take();
      passMinutes(1);
      ask(WORKER_A, 'queue.nack', [id, 1, 10 * MINUTE_MS, false]);
      passMinutes(1);
      expect([jobs(), listed().skipped]).to.deep.equal([0, 2]);
    });

    it('runs again once its job has completed, is dead or was removed', () => {
      const { passMinutes, take, ask, listed } = createSchedule(when, { skipsOverlap: true });
      passMinutes(1);
      ask(WORKER_A, 'queue.ack', [[[take(), 1]], []]);
      passMinutes(1);
      ask(WORKER_A, 'queue.reject', [take(), 1, '']);
      passMinutes(1);
      ask(WORKER_A, 'queue.discard', [take()]);
      passMinutes(1);
      expect(listed()).to.include({ lastJobId: 4, skipped: 0 });
    });

    it('keeps its previous job and its next run when it is set again', () => {
      const { pass, set, jobs, listed } = createSchedule(when, { skipsOverlap: true });
      pass(MINUTE_MS + 1000);
      set();
      expect(listed().next_ms).to.equal(MINUTE_MS - 1000);
      pass(MINUTE_MS);
      expect(jobs()).to.equal(1);
    });

    it('adds a job at every run once it is set without the option', () => {
      const { passMinutes, set, jobs } = createSchedule(when, { skipsOverlap: true });
      passMinutes(2);
      set({});
      passMinutes(2);
      expect(jobs()).to.equal(3);
    });
  });

  describe(`a schedule with a start and an end (${when})`, () => {
    it('runs from its start to its end inclusively, also across leader changes', () => {
      const { passMinutes, elect, jobs, listed } = createSchedule(when, { start: 10, end: 12 });
      passMinutes(9);
      elect();
      expect([jobs(), listed().state, listed().next_ms]).to.deep.equal([0, 'pending', MINUTE_MS]);
      passMinutes(1);
      expect([jobs(), listed().state]).to.deep.equal([1, 'active']);
      passMinutes(2);
      expect([jobs(), listed().state, listed().next_ms]).to.deep.equal([3, 'ended', null]);
      elect();
      passMinutes(5);
      expect([jobs(), listed().state]).to.deep.equal([3, 'ended']);
    });

    it('stays ended when it is set again, and resumes without missed runs if its end moves', () => {
      const { passMinutes, set, jobs, listed } = createSchedule(when, { start: 1, end: 2 });
      passMinutes(10);
      set();
      expect([jobs(), listed().state]).to.deep.equal([2, 'ended']);
      set({ start: 1, end: 11 });
      expect([jobs(), listed().state]).to.deep.equal([2, 'active']);
      passMinutes(5);
      expect(jobs()).to.equal(3);
    });

    it('starts by the wall clock after a clock correction', () => {
      const { jump, passMinutes, jobs } = createSchedule(when, { start: 600 });
      jump(599 * MINUTE_MS);
      expect(jobs()).to.equal(0);
      passMinutes(1);
      expect(jobs()).to.equal(1);
    });

    it('does not make up for the runs since a past start', () => {
      const { jobs, listed } = createSchedule(when, { start: -100 });
      expect([jobs(), listed().next_ms]).to.deep.equal([0, MINUTE_MS]);
    });

    it('never runs if its end has passed', () => {
      const { passMinutes, jobs, listed } = createSchedule(when, { end: -1 });
      expect(listed().state).to.equal('ended');
      passMinutes(3);
      expect(jobs()).to.equal(0);
    });

    it('rejects an end before the start, and keeps the stored schedule', () => {
      const { set, listed } = createSchedule(when, { start: 10 });
      expect(set({ start: 5, end: 4 })).to.equal('INVALID');
      expect(listed().next_ms).to.equal(10 * MINUTE_MS);
    });
  });
}

describe('schedule.set', () => {
  it('runs an interval schedule immediately, and only once, if its start has just passed', () => {
    const { set, jobs } = createSchedule(MINUTE_MS, { start: -1 / 60 });
    set();
    expect(jobs()).to.equal(1);
  });

  it('has its cron expression checked by the leader', () => {
    const argument = argumentOf('61 * * * *', { skipsOverlap: true });
    expect(readCronSchedule(OPERATIONS['schedule.set'].number, encode(argument))).to.deep.equal(
      SCHEDULE.toFields(argument[0]),
    );
  });
});
