/**
 * Tests removal, purge, expiry and redrive of jobs in the state machine: events, message groups, deduplication and
 * counts.
 */
import { expect } from 'chai';
import { RULES_V3, RULES_V4, RULES_V5 } from '../../../../../../node/engine/rules.js';
import { NEWEST_ENTRY_VERSION } from '../../../../../../node/raft/entry-batch.js';
import { QUEUE_LIMITS, type QueueLimits } from '../../../../../../node/services/queues/core/limits.js';
import { createShardMachine } from '../../../../../../node/state-machine/create-machines.js';
import { encode } from '../../../../../../protocol/encoding/codec.js';
import { decodeIdBitmap } from '../../../../../../protocol/schema/job-ids.js';
import type { ResultOf } from '../../../../../../protocol/schema/operations.js';
import { MESSAGE_STATES } from '../../../../../../protocol/schema/services/queues/queue-model.js';
import {
  createQueueShard,
  PRODUCER,
  readEvents,
  servedWaiters,
  WORKER_A,
  WORKER_B,
} from '../../../../../support/services/queue-shard-fixture.js';
import { loadRows, rowsOf } from '../../../../../support/services/strict-tables.js';
import { responseOf, TestReplica } from '../../../../../support/services/test-replica.js';
import { patch } from '../../../../../support/stub.js';

const LISTENER_SESSION = 100;
const HOUR_MS = 3_600_000;

function setUpShard(limits: Partial<QueueLimits> = {}, version = NEWEST_ENTRY_VERSION) {
  const jobs = createQueueShard(limits, version);
  const { ask, replica } = jobs;
  // A log of release 0.2.0 has the operations that are now retired.
  const isOld = version < RULES_V4;
  const retain = (name = 'jobs') =>
    isOld
      ? ask(PRODUCER, 'queue.keep', [HOUR_MS], name)
      : ask(PRODUCER, 'queue.configure', [[['keep_ms', HOUR_MS]]], name);
  retain();
  const page = (name = 'jobs') => readEvents(replica, 0, name);
  return {
    ...jobs,
    page,
    remove: (id: number) => ask(PRODUCER, isOld ? 'queue.remove' : 'queue.discard', [id]),
    redrive: () => (isOld ? ask(PRODUCER, 'queue.redrive', [0]) : ask(PRODUCER, 'queue.redrive_page', [0, null])),
    purgeReady: () => (isOld ? ask(PRODUCER, 'queue.purge', ['ready']) : jobs.purge('ready')),
    events: () => page()[2].map(([id, kind]) => `${id} ${kind}`),
    lastEventOf: (id: number) => (replica.query('queue.report', [id], 'jobs') as ResultOf<'queue.report'>)[1]?.[0],
    produceToGroup: (group: string, count: number, priority = 4) =>
      ask(PRODUCER, 'queue.line', [group, new Array(count).fill([encode(0), 0, priority, '', 0])]),
    idsIn: (state: (typeof MESSAGE_STATES)[number]) =>
      (replica.query('queue.peek', [state, 9, 0, 1000], 'jobs') as number[][]).map(([id]) => id),
    /** Completes `count` jobs, each with a result of `bytes` bytes, in a queue that retains events. */
    complete(name: string, count: number, bytes = 0) {
      retain(name);
      for (let i = 0; i < count; i++) {
        const id = ask(PRODUCER, 'queue.enqueue', [encode(0)], name) as number;
        ask(WORKER_A, 'queue.consume', [1, 0, 0, false], name);
        ask(WORKER_A, 'queue.finish', [id, 1, bytes === 0 ? null : Buffer.alloc(bytes)], name);
      }
    },
    restore() {
      const copy = new TestReplica(createShardMachine('s0', undefined, { queue: { ...QUEUE_LIMITS, ...limits } }));
      loadRows(rowsOf(jobs.tables), copy.machine);
      copy.machine.onRestored(replica.time);
      return patch(copy, { time: replica.time, index: replica.index });
    },
  };
}

describe('full job event store', () => {
  it('evicts from the queue with the most events', () => {
    const { complete, page } = setUpShard({ job_events_max: 10 });
    complete('large', 1, 5000);
    complete('busy', 9);
    complete('quiet', 3);
    expect(['large', 'busy', 'quiet'].map((name) => page(name)[2].length)).to.deep.equal([1, 6, 3]);
  });

  it('evicts from the queue with the most bytes, over several log entries if one large result displaces many events', () => {
    const { complete, page, replica } = setUpShard({ job_events_bytes_max: 1000 });
    complete('many', 200);
    complete('busy', 100, 10);
    complete('quiet', 1, 300);
    expect(replica.machine.deadline()).to.equal(0);
    replica.advance(0);
    expect(['many', 'busy', 'quiet'].map((name) => page(name)[2].length)).to.deep.equal([200, 70, 1]);
  });

  it('breaks a tie between queues in the same way on a restored replica', () => {
    const { complete, produce, restore, replica, page } = setUpShard({ job_events_max: 6 });
    for (const name of ['c', 'a', 'b']) complete(name, 2);
    produce(0, { expire_ms: 10 });
    const copy = restore();
    for (const target of [replica, copy]) target.advance(10);
    expect(copy.machine.fingerprint()).to.equal(replica.machine.fingerprint());
    expect(page('a')[2]).to.have.length(1);
  });

  it('evicts from the queue that records the new event under rules 3', () => {
    const { complete, page } = setUpShard({ job_events_max: 5 }, RULES_V3);
    complete('busy', 5);
    complete('quiet', 1);
    expect(page('quiet')[2]).to.have.length(0);
  });
});

describe('job lifecycle events', () => {
  function endJobsInEveryWay(jobs: ReturnType<typeof setUpShard>): void {
    const { ask, produce, consume, confirm, nack, end, replica } = jobs;
    for (let i = 0; i < 6; i++) produce(i);
    jobs.remove(1);
    ask(WORKER_A, 'queue.dequeue', [0]);
    ask(WORKER_A, 'queue.take', [0]);
    confirm(WORKER_A);
    consume(WORKER_A);
    ask(WORKER_A, 'queue.reject', [4, 1, 'bad']);
    jobs.redrive();
    consume(WORKER_A);
    nack(WORKER_A, 4, 2, null, true);
    consume(WORKER_B, 2);
    end(WORKER_B);
    jobs.purgeReady();
    produce(0, { expire_ms: 5 });
    replica.advance(5);
  }

  it('records an event for every way in which a job ends or restarts', () => {
    const jobs = setUpShard();
    endJobsInEveryWay(jobs);
    expect(jobs.events()).to.deep.equal([
      ...['1 removed', '2 completed', '3 completed', '4 dead', '4 redriven', '4 released'],
      ...['4 released', '5 released', '6 purged', '7 expired'],
    ]);
  });

  it('records only the event kinds of release 0.2.0 before the switch to rules 4', () => {
    const jobs = setUpShard({}, RULES_V3);
    endJobsInEveryWay(jobs);
    expect(jobs.events()).to.deep.equal(['4 dead']);
  });

  it('hides newer event kinds from the operations of release 0.2.0', () => {
    const jobs = setUpShard();
    endJobsInEveryWay(jobs);
    const [last, missed, events] = jobs.ask(LISTENER_SESSION, 'queue.listen', [0, 100, 0]) as ResultOf<'queue.listen'>;
    expect([last, missed, events.map(([, kind]) => kind)]).to.deep.equal([10, 0, ['completed', 'completed', 'dead']]);
    for (const id of [1, 4, 6, 7]) expect(jobs.replica.query('queue.recall', [id], 'jobs')).to.equal(null);
  });

  it('records a large purge as one event per command and 1,024 IDs, listing only the purged jobs', () => {
    const { ask, purge, page, lastEventOf, restore } = setUpShard();
    const messages = Array.from({ length: 1000 }, (_, i) => [encode(0), i % 2 === 0 ? 0 : HOUR_MS, 4, '', 0] as const);
    for (let i = 0; i < 3; i++) ask(PRODUCER, 'queue.produce', [messages, 0]);
    const commands = purge('delayed').length;
    const [, , events] = page();
    expect(events).to.have.length.within(commands, commands + 2);
    const ids = events.flatMap(([id, , , bitmap]) => (bitmap ? [...decodeIdBitmap(id, bitmap as Buffer)] : [id]));
    ids.sort((a, b) => a - b);
    expect(ids).to.deep.equal(Array.from({ length: 1500 }, (_, i) => 2 * i + 2));
    expect([1, 1024, 2999, 3000].map(lastEventOf)).to.deep.equal([undefined, 'purged', undefined, 'purged']);
    expect(restore().query('queue.report', [2048], 'jobs')).to.deep.equal([true, ['purged', 0, null]]);
  });

  it('records a large purge as one event per 1,024 IDs, listing only the purged jobs, under rules 5', () => {
    const { ask, page, lastEventOf, restore } = setUpShard({}, RULES_V5);
    const messages = Array.from({ length: 1000 }, (_, i) => [encode(0), i % 2 === 0 ? 0 : HOUR_MS, 4, '', 0] as const);
    for (let i = 0; i < 3; i++) ask(PRODUCER, 'queue.produce', [messages, 0]);
    expect(ask(PRODUCER, 'queue.clear', ['delayed', 0])).to.deep.equal([1500, 0]);
    const [, , events] = page();
    expect(events).to.have.length(3);
    const ids = events.flatMap(([id, , , bitmap]) => [...decodeIdBitmap(id, bitmap as Buffer)]);
    expect(ids).to.deep.equal(Array.from({ length: 1500 }, (_, i) => 2 * i + 2));
    expect([1, 1024, 2999, 3000].map(lastEventOf)).to.deep.equal([undefined, 'purged', undefined, 'purged']);
    expect(restore().query('queue.report', [2048], 'jobs')).to.deep.equal([true, ['purged', 0, null]]);
  });

  it('reports the latest event of a job that is repeatedly dead-lettered and redriven, then purged', () => {
    const { ask, produce, consume, lastEventOf, replica } = setUpShard();
    for (const value of [1, 2]) produce(value);
    for (const delivery of [1, 2]) {
      consume(WORKER_A, 2);
      for (const id of [1, 2]) ask(WORKER_A, 'queue.reject', [id, delivery, '']);
      expect(lastEventOf(2)).to.equal('dead');
      ask(PRODUCER, 'queue.redrive_page', [0, null]);
      expect(lastEventOf(2)).to.equal('redriven');
    }
    ask(PRODUCER, 'queue.clear', ['', 0]);
    expect(lastEventOf(2)).to.equal('purged');
    replica.advance(HOUR_MS);
    expect(replica.query('queue.report', [2], 'jobs')).to.deep.equal([true, null]);
  });

  it('omits the dead-letter event of a job that was redriven before the switch to rules 4', () => {
    const { ask, produce, consume, lastEventOf, redrive, switchRules } = setUpShard({}, RULES_V3);
    produce(0);
    consume(WORKER_A);
    ask(WORKER_A, 'queue.reject', [1, 1, '']);
    redrive();
    switchRules();
    expect(lastEventOf(1)).to.equal(undefined);
  });

  it("responds to a waiting listener of release 0.2.0 when the queue's retention is disabled", () => {
    const { ask, run } = setUpShard();
    expect(ask(LISTENER_SESSION, 'queue.listen', [0, 10, HOUR_MS])).to.equal('PENDING');
    expect(
      run(PRODUCER, 'queue.configure', [[['keep_ms', 0]]]).settled.map(({ outcome }) => responseOf(outcome)),
    ).to.deep.equal([[1, 0, []]]);
  });
});

describe('message group of a job that is removed while in flight', () => {
  function setUpRemovedJob(limits = {}, version = NEWEST_ENTRY_VERSION) {
    const jobs = setUpShard(limits, version);
    jobs.produceToGroup('g', 2);
    jobs.consume(WORKER_A, 1, 60_000);
    jobs.remove(1);
    return jobs;
  }
  type Jobs = ReturnType<typeof setUpRemovedJob>;

  for (const [trigger, end] of Object.entries({
    'an acknowledgement': ({ run }: Jobs) => run(WORKER_A, 'queue.ack', [[[1, 1]], []]),
    'a result': ({ run }: Jobs) => run(WORKER_A, 'queue.finish', [1, 1, null]),
    'a failure': ({ run }: Jobs) => run(WORKER_A, 'queue.fail', [1, 1, null, '', '']),
    'a rejection': ({ run }: Jobs) => run(WORKER_A, 'queue.reject', [1, 1, '']),
    'the visibility timeout': ({ replica }: Jobs) => replica.advance(1),
    'the end of the session': ({ end }: Jobs) => end(WORKER_A),
  }))
    it(`stays blocked until ${trigger}`, () => {
      const jobs = setUpRemovedJob();
      expect(jobs.ask(WORKER_B, 'queue.consume', [1, HOUR_MS, 0, false])).to.equal('PENDING');
      expect(servedWaiters(jobs.replica.advance(59_999))).to.deep.equal([]);
      expect(servedWaiters(jobs.run(PRODUCER, 'queue.ack', [[[1, 2]], []])), 'another receipt').to.deep.equal([]);
      expect(servedWaiters(end(jobs))).to.deep.equal([[WORKER_B, [[2, 0, 1, 0]]]]);
    });

  it('unblocks 30 s after a rejected visibility extension, because the worker may never acknowledge the job', () => {
    const { ask, replica, idsIn } = setUpRemovedJob();
    expect(ask(WORKER_A, 'queue.extend', [1, 1, HOUR_MS])).to.equal('NOT_FOUND');
    replica.advance(29_999);
    expect(idsIn('blocked')).to.deep.equal([2]);
    replica.advance(1);
    expect(idsIn('ready')).to.deep.equal([2]);
  });

  it('blocks a job that is produced after the in-flight job was purged', () => {
    const { produceToGroup, consume, ask, idsIn } = setUpShard();
    produceToGroup('g', 1);
    consume(WORKER_A);
    ask(PRODUCER, 'queue.clear', ['taken', 0]);
    produceToGroup('g', 1);
    expect(idsIn('blocked')).to.deep.equal([2]);
  });

  it('unblocks after the visibility timeout on a restored replica', () => {
    const copy = setUpRemovedJob().restore();
    expect(copy.machine.deadline()).to.equal(copy.time + 60_000);
    copy.advance(60_000);
    expect(copy.query('queue.size', [], 'jobs')).to.equal(1);
  });

  it('unblocks immediately if the shard is at its limit of held message groups', () => {
    expect(setUpRemovedJob({ group_holds_max: 0 }).states()).to.deep.equal([1, 0, 0, 0]);
  });

  it('unblocks immediately under rules 3', () => {
    expect(setUpRemovedJob({}, RULES_V3).states()).to.deep.equal([1, 0, 0, 0]);
  });
});

describe('deduplication ID of a job', () => {
  type Jobs = ReturnType<typeof setUpShard>;
  const deadLetter = ({ consume, ask }: Jobs) => [consume(WORKER_A), ask(WORKER_A, 'queue.reject', [1, 1, ''])];
  const cases: [label: string, isFree: boolean, act: (jobs: Jobs) => unknown][] = [
    ['removed', true, ({ remove }) => remove(1)],
    ['purged', true, ({ ask }) => ask(PRODUCER, 'queue.clear', ['', 0])],
    ['expired', true, ({ replica }) => replica.advance(100)],
    ['dead and purged', true, (jobs) => [deadLetter(jobs), jobs.ask(PRODUCER, 'queue.clear', ['dead', 0])]],
    ['dead', false, deadLetter],
    ['completed', false, ({ consume, ack }) => [consume(WORKER_A), ack(WORKER_A, 1, 1)]],
  ];
  for (const [label, isFree, act] of cases)
    it(`${isFree ? 'is free' : 'stays in use'} once the job is ${label}`, () => {
      const jobs = setUpShard();
      jobs.produce(0, { dedup: 'a', expire_ms: 100 });
      act(jobs);
      expect(jobs.produce(0, { dedup: 'a' })).to.deep.equal(isFree ? [[2, false]] : [[1, true]]);
    });

  it('is freed only for the jobs that are removed, including a recurring job', () => {
    const { produce, ask } = setUpShard();
    const produceAll = () => [
      ...['a', 'b', 'c'].map((dedup) => produce(0, { dedup })),
      produce(0, { dedup: 'r', every_ms: 9 }),
    ];
    produceAll();
    for (const id of [2, 4]) ask(PRODUCER, 'queue.discard', [id]);
    expect(produceAll().flat()).to.deep.equal([
      [1, true],
      [5, false],
      [3, true],
      [6, false],
    ]);
  });

  it('stays in use if the job is removed before the switch to rules 4', () => {
    const { produce, remove } = setUpShard({}, RULES_V3);
    produce(0, { dedup: 'a' });
    remove(1);
    expect(produce(0, { dedup: 'a' })).to.deep.equal([[1, true]]);
  });
});

describe('job states', () => {
  function setUpAllStates() {
    const jobs = setUpShard();
    jobs.produce(0);
    jobs.produceToGroup('a', 2);
    jobs.consume(WORKER_A, 2);
    jobs.ask(WORKER_A, 'queue.reject', [1, 1, '']);
    jobs.produceToGroup('b', 3);
    jobs.produce(0, { delay_ms: Number.MAX_SAFE_INTEGER });
    return jobs;
  }
  const JOB_IDS_BY_STATE = { dead: [1], taken: [2], blocked: [3, 5, 6], ready: [4], delayed: [7] };

  for (const state of MESSAGE_STATES)
    it(`purges exactly the ${state} jobs that peek lists`, () => {
      const { ask, idsIn, replica } = setUpAllStates();
      expect(idsIn(state)).to.deep.equal(JOB_IDS_BY_STATE[state]);
      expect(ask(PRODUCER, 'queue.clear', [state, 0])).to.deep.equal([JOB_IDS_BY_STATE[state].length, 0]);
      expect(replica.query('queue.missing', [[1, 2, 3, 4, 5, 6, 7]], 'jobs')).to.deep.equal(JOB_IDS_BY_STATE[state]);
    });

  it('counts blocked jobs as `delayed` for clients of release 0.2.0', () => {
    const { ask, states, restore } = setUpAllStates();
    expect(states()).to.deep.equal([1, 4, 1, 1]);
    expect((restore().query('queue.find', [], 'jobs') as unknown[]).at(-1)).to.equal(3);
    expect([ask(PRODUCER, 'queue.remove', [3]), ask(PRODUCER, 'queue.discard', [6])]).to.deep.equal([
      'delayed',
      'blocked',
    ]);
    expect(ask(PRODUCER, 'queue.purge', ['delayed'])).to.deep.equal([2, 0]);
  });

  it('excludes newly unblocked jobs from a purge of ready jobs by a client of release 0.2.0', () => {
    expect(setUpAllStates().ask(PRODUCER, 'queue.purge', ['ready'])).to.deep.equal([1, 0]);
  });

  for (const [condition, version] of [
    ['', NEWEST_ENTRY_VERSION],
    [' under rules 5', RULES_V5],
  ] as const)
    it(`does not purge jobs that an earlier command of the same multi-command purge has unblocked${condition}`, () => {
      const { ask, purge, produceToGroup, idsIn } = setUpShard({}, version);
      produceToGroup('a', 2, 0);
      for (let i = 0; i < 10; i++) ask(PRODUCER, 'queue.enqueue_many', [new Array(1000).fill(encode(0))]);
      produceToGroup('b', 2, 9);
      const counts = purge('ready');
      expect(counts).to.have.length.above(1);
      expect(counts.reduce((sum, count) => sum + count)).to.equal(10_002);
      expect(idsIn('ready')).to.deep.equal([10_004, 2]);
    });

  it('rejects an extension with the old receipt of a job that was redriven and is now blocked', () => {
    const { ask, produceToGroup, consume } = setUpShard();
    produceToGroup('g', 2);
    consume(WORKER_A);
    ask(WORKER_A, 'queue.reject', [1, 1, '']);
    ask(PRODUCER, 'queue.redrive_page', [0, null]);
    expect(ask(WORKER_A, 'queue.extend', [1, 1, 0])).to.equal('STALE_RECEIPT');
  });
});
