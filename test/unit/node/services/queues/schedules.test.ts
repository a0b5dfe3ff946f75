/** Tests named interval and cron schedules, including across cluster downtime. */
import { expect } from 'chai';
import { decodeEntry, encodeTimestampEntry, type PlannedRun } from '../../../../../node/engine/log-entries.js';
import { Tables } from '../../../../../node/engine/tables/tables.js';
import { NEWEST_ENTRY_VERSION } from '../../../../../node/raft/entry-batch.js';
import { CronPlanner } from '../../../../../node/replication/leader/cron-planner.js';
import type { Replica } from '../../../../../node/replication/replicas/replica.js';
import { createShardMachine } from '../../../../../node/state-machine/create-machines.js';
import { listSchedules, setSchedule } from '../../../../../protocol/client/queues/schedules.js';
import type { ScheduleOptions } from '../../../../../protocol/client/types.js';
import { decode } from '../../../../../protocol/encoding/codec.js';
import { OPERATIONS } from '../../../../../protocol/schema/operations.js';
import { stubConnection } from '../../../../support/protocol/stub-connection.js';
import { createQueueShard, PRODUCER } from '../../../../support/services/queue-shard-fixture.js';
import { encodePlanEntry } from '../../../../support/services/released-entries.js';
import { loadRows, rowsOf } from '../../../../support/services/strict-tables.js';
import { TestReplica } from '../../../../support/services/test-replica.js';
import { stub } from '../../../../support/stub.js';

const HOUR_MS = 3_600_000;
const QUEUE_ADDRESS = { group: 's0', name: 'jobs' };

describe('queue scheduling', () => {
  /** Creates the queue `jobs` and a leader whose wall clock starts at `wall`. */
  function createScheduledQueue(wall = Date.parse('2026-03-28T12:00:00Z')) {
    const jobs = createQueueShard({}, NEWEST_ENTRY_VERSION, wall);
    const clock = { wall };
    const proposals: Buffer[] = [];
    const leader = stub<Replica>({
      raft: stub({ isEstablishedLeader: true, term: 1 }),
      get applied() {
        return jobs.replica.index;
      },
      get wall() {
        return clock.wall;
      },
      machine: jobs.replica.machine,
      suspended: false,
      time: 0,
      propose: ({ kind, payload }: { kind: number; payload: Buffer }) =>
        proposals.push(Buffer.concat([Buffer.of(kind), payload])),
    });
    const planner = new CronPlanner(leader);
    const connection = stubConnection((_, name, argument) =>
      stub({
        value:
          OPERATIONS[name].kind === 'read'
            ? jobs.replica.query(name, argument, 'jobs')
            : jobs.ask(PRODUCER, name, argument),
      }),
    );
    const plan = () => {
      // The planner alternates between reviewing and planning.
      for (let iteration = 0; iteration < 4; iteration++) {
        planner.onIterationEnd(clock.wall + iteration);
        for (const entry of proposals.splice(0)) jobs.replica.apply(entry);
      }
    };
    return {
      ...jobs,
      plan,
      set: async (name: string, body: unknown, options: ScheduleOptions) => {
        await setSchedule(connection, QUEUE_ADDRESS, name, body, options);
        plan();
      },
      all: () => listSchedules(connection, QUEUE_ADDRESS, undefined),
      /** Advances both cluster time and the wall clock. */
      pass(ms: number) {
        clock.wall += ms;
        jobs.replica.advance(ms);
        plan();
      },
      /** Simulates cluster downtime: the wall clock advances, but cluster time does not. */
      halt(ms: number) {
        clock.wall += ms;
        jobs.replica.apply(encodeTimestampEntry(clock.wall, false));
        plan();
      },
      /** Dequeues all produced messages and returns their bodies. */
      bodies() {
        const bodies: unknown[] = [];
        for (;;) {
          const message = jobs.ask(PRODUCER, 'queue.dequeue', [0]) as [number, Buffer] | null;
          if (message === null) return bodies;
          bodies.push(decode(message[1]));
        }
      },
    };
  }

  it('produces once per interval, and restarts the timer only if an update changes the interval', async () => {
    const { set, all, pass, bodies } = createScheduledQueue();
    await set('tick', 'a', { every_ms: HOUR_MS });
    pass(HOUR_MS / 2);
    await set('tick', 'b', { every_ms: HOUR_MS });
    pass(HOUR_MS / 2);
    expect(bodies()).to.deep.equal(['b']);
    await set('tick', 'c', { every_ms: 2 * HOUR_MS, priority: 9 });
    expect(await all()).to.deep.equal([
      {
        name: 'tick',
        body: 'c',
        priority: 9,
        every_ms: 2 * HOUR_MS,
        missed: 'once',
        overlap: 'allow',
        state: 'active',
        next_ms: 2 * HOUR_MS,
      },
    ]);
    pass(HOUR_MS);
    expect(bodies()).to.deep.equal([]);
  });

  it('produces on a cron schedule in its time zone, including on the day that daylight saving time starts', async () => {
    const { set, all, pass, bodies } = createScheduledQueue();
    await set('nightly', 'clean', { cron: '0 3 * * *', timezone: 'Europe/Berlin' });
    expect((await all())[0]).to.include({ cron: '0 3 * * *', timezone: 'Europe/Berlin', next_ms: 13 * HOUR_MS });
    pass(13 * HOUR_MS);
    expect(bodies()).to.deep.equal(['clean']);
    expect((await all())[0]?.next_ms).to.equal(24 * HOUR_MS);
    for (let day = 0; day < 3; day++) pass(24 * HOUR_MS);
    expect(bodies()).to.deep.equal(['clean', 'clean', 'clean']);
  });

  it('runs missed occurrences once or skips them, depending on `missed`', async () => {
    const { set, halt, pass, bodies } = createScheduledQueue();
    await set('once', 'a', { cron: '0 * * * *' });
    await set('skip', 'b', { cron: '0 * * * *', missed: 'skip' });
    await set('span', 'c', { every_ms: HOUR_MS, missed: 'skip' });
    halt(5.5 * HOUR_MS);
    expect(bodies()).to.deep.equal(['a']);
    pass(HOUR_MS / 2);
    expect(bodies().sort()).to.deep.equal(['a', 'b', 'c']);
  });

  it('restores schedules after a restart, and removes a schedule by name', async () => {
    const { set, ask, tables, replica, pass, bodies } = createScheduledQueue();
    await set('a', 1, { every_ms: HOUR_MS });
    await set('b', 2, { cron: '@hourly' });
    const copies = new Tables();
    const copy = new TestReplica(createShardMachine('s0', copies));
    loadRows(rowsOf(tables), copies);
    copy.machine.onRestored(replica.time);
    expect(copy.machine.deadline()).to.equal(replica.machine.deadline());
    expect(ask(PRODUCER, 'queue.unschedule', ['a'])).to.equal(true);
    expect(ask(PRODUCER, 'queue.unschedule', ['a'])).to.equal(false);
    pass(HOUR_MS);
    expect(bodies()).to.deep.equal([2]);
  });

  it('ignores next run times that the leader computed for an outdated, unknown or already planned schedule', async () => {
    const { replica, ask, all } = createScheduledQueue();
    ask(PRODUCER, 'schedule.set', [['a', Buffer.of(1), 4, '@hourly', '', 0, false], false, 0, 0]);
    const [{ timingIndex } = { timingIndex: 0 }] = replica.machine.unplannedSchedules();
    const plan = (...plans: PlannedRun[]) => replica.apply(encodePlanEntry(1000, plans));
    plan(['jobs', 'a', timingIndex - 1, 2000], ['jobs', 'b', timingIndex, 2000]);
    expect((await all())[0]?.next_ms).to.equal(null);
    plan(['jobs', 'a', timingIndex, 5000]);
    plan(['jobs', 'a', timingIndex, 9000]);
    expect((await all())[0]?.next_ms).to.equal(4000);
    expect(decodeEntry(encodePlanEntry(7, []))).to.deep.equal({ kind: 'plan', wall: 7, plans: [] });
  });

  it('rejects a schedule without exactly one of `cron` and `every_ms`, or with an unknown `missed`', async () => {
    const { set } = createScheduledQueue();
    for (const invalidOptions of [{}, { cron: '@daily', every_ms: 5 }, { every_ms: 5, missed: 'twice' as never }])
      expect(await set('a', 1, invalidOptions).catch(({ code }) => code)).to.equal('INVALID');
  });
});
