/** Tests the operations that read and change one job by its ID, and the retention of completed jobs. */
import { expect } from 'chai';
import { RULES_V4 } from '../../../../../../node/engine/rules.js';
import { NEWEST_ENTRY_VERSION } from '../../../../../../node/raft/entry-batch.js';
import type { QueueLimits } from '../../../../../../node/services/queues/core/limits.js';
import { createShardMachine } from '../../../../../../node/state-machine/create-machines.js';
import { decode, encode } from '../../../../../../protocol/encoding/codec.js';
import { OPERATIONS } from '../../../../../../protocol/schema/operations.js';
import { createKeyedShard } from '../../../../../support/services/keyed-shard.js';
import {
  createQueueShard,
  PRODUCER,
  servedWaiters,
  WORKER_A,
  WORKER_B,
} from '../../../../../support/services/queue-shard-fixture.js';
import { loadRows, rowsOf } from '../../../../../support/services/strict-tables.js';
import { TestReplica } from '../../../../../support/services/test-replica.js';
import { patch } from '../../../../../support/stub.js';

const HOUR_MS = 3_600_000;
const START_WALL_TIME = 1_700_000_000_000;

function readJob(replica: TestReplica, id: number) {
  const row = OPERATIONS['queue.get'].result.check(replica.query('queue.get', [id], 'jobs'));
  if (row === null) return undefined;
  const [, state, body, [priority, group, deliveries, failures, until_ms], error, progress, result, times, attributes] =
    row;
  const [reason, stack, failed] = error ?? [];
  return {
    ...{ state, priority, group, deliveries, failures, until_ms, reason, stack },
    failed: failed && failed - START_WALL_TIME,
    body: body && decode(body),
    progress: progress && decode(progress),
    result: result && decode(result),
    times: times.map((time) => time && time - START_WALL_TIME),
    attributes: Object.fromEntries(attributes),
  };
}

function setUpShard(keep_ms = HOUR_MS, limits: Partial<QueueLimits> = {}, version = NEWEST_ENTRY_VERSION) {
  const shard = createQueueShard(limits, version);
  const { ask, replica, run } = shard;
  ask(PRODUCER, 'queue.configure', [[['keep_ms', keep_ms]]]);
  const page = (afterId: number, cursor: number, n: number) => {
    const response = replica.query('queue.completed', [afterId, cursor, n], 'jobs');
    const [rows, next] = OPERATIONS['queue.completed'].result.check(response);
    return { ids: rows.map(([id]) => id), next };
  };
  return {
    ...shard,
    page,
    get: (id: number) => readJob(replica, id),
    produceToGroup: (count: number) =>
      ask(PRODUCER, 'queue.line', ['g', new Array(count).fill([encode(0), 0, 4, '', 0])]),
    complete(body: unknown) {
      const id = ask(PRODUCER, 'queue.enqueue', [encode(body)]) as number;
      shard.consume(WORKER_A);
      ask(WORKER_A, 'queue.finish', [id, 1, encode(id)]);
      return id;
    },
    /** Returns the code and message of a command's rejection. */
    errorOf(...command: Parameters<typeof run>) {
      const { outcome } = run(...command);
      return outcome?.form === 'rejection' ? `${outcome.code}: ${outcome.message}` : 'accepted';
    },
    countRows: (table: string) => [...(shard.tables.lookUp(table).store?.rows() ?? [])].length,
  };
}

describe('queue.get', () => {
  it('follows a job from its delay to its result, with the time of each step', () => {
    const { get, produce, replica, consume, ask, nack } = setUpShard();
    produce('report', { delay_ms: 100, priority: 7 });
    expect(get(1)).to.deep.include({ state: 'delayed', body: 'report', until_ms: 100, times: [0, null, null] });
    replica.advance(100);
    consume(WORKER_A, 1, 5000);
    nack(WORKER_A, 1, 1, 0);
    replica.advance(20);
    consume(WORKER_A, 1, 5000);
    ask(WORKER_A, 'queue.progress', [1, 2, encode(50)]);
    expect(get(1)).to.deep.include({ state: 'taken', progress: 50, until_ms: 5000, times: [0, 120, null] });
    replica.advance(3);
    ask(WORKER_A, 'queue.finish', [1, 2, encode('done')]);
    expect(get(1)).to.deep.include({
      ...{ state: 'completed', body: 'report', priority: 7, deliveries: 2, failures: 1 },
      ...{ progress: 50, result: 'done', times: [0, 120, 123] },
    });
  });

  it('returns the error and the end time of a dead letter, and neither after a retry', () => {
    const { get, produceToGroup, consume, ask, replica } = setUpShard();
    ask(PRODUCER, 'queue.configure', [[['max_deliver', 1]]]);
    produceToGroup(1);
    consume(WORKER_A);
    replica.advance(7);
    ask(WORKER_A, 'queue.fail', [1, 1, null, 'broken', 'at handler']);
    expect(get(1)).to.deep.include({ state: 'dead', group: 'g', reason: 'broken', stack: 'at handler' });
    expect(get(1)?.times).to.deep.equal([0, 0, 7]);
    ask(PRODUCER, 'queue.retry', [1]);
    expect(get(1)).to.deep.include({ state: 'ready', failures: 0, reason: undefined, times: [0, 0, null] });
  });

  it('returns the last error and its time for a job that waits for a retry, even without keep_ms', () => {
    const { get, produce, consume, ask, replica } = setUpShard(0);
    produce('a');
    consume(WORKER_A);
    replica.advance(7);
    ask(WORKER_A, 'queue.fail', [1, 1, HOUR_MS, 'busy', 'at handler']);
    replica.advance(50);
    expect(get(1)).to.include({ state: 'delayed', reason: 'busy', stack: 'at handler', failed: 7 });
  });

  it('includes the attributes of job features', () => {
    const { get, ask } = setUpShard(0);
    ask(PRODUCER, 'queue.add', [[[encode('a'), [['max_deliver', 9]]]]]);
    expect(JSON.stringify(get(1)?.attributes)).to.contain('"max_deliver":9');
  });

  it('returns no times and no completed jobs for a queue without keep_ms', () => {
    const { get, produce, complete, countRows, replica } = setUpShard(0);
    complete('first');
    produce('second');
    expect([get(1), get(2)?.times, get(3)]).to.deep.equal([undefined, [null, null, null], undefined]);
    expect(countRows('queues.times')).to.equal(0);
    expect(replica.query('queue.jobs', [['state', 'completed']], 'jobs')).to.equal('INVALID');
  });

  it('retains a job that was dequeued without an acknowledgement', () => {
    const { get, produce, ask, confirm } = setUpShard();
    produce('a');
    produce('b');
    ask(WORKER_A, 'queue.dequeue', [0]);
    ask(WORKER_A, 'queue.take', [0]);
    confirm(WORKER_A);
    for (const [i, body] of ['a', 'b'].entries())
      expect(get(i + 1)).to.deep.include({ state: 'completed', body, times: [0, 0, 0] });
  });

  it('deletes the times of jobs that leave the queue, even after keep_ms was disabled', () => {
    const { produce, ask, countRows, replica, complete } = setUpShard();
    complete(0);
    produce(0, { expire_ms: 10 });
    produce(0);
    ask(PRODUCER, 'queue.configure', [[['keep_ms', 0]]]);
    replica.advance(10);
    expect(countRows('queues.times')).to.equal(1);
    ask(PRODUCER, 'queue.discard', [3]);
    expect(countRows('queues.times')).to.equal(0);
  });

  it('accepts jobs without recording their times while the table of times is full', () => {
    const { get, produce } = setUpShard(HOUR_MS, { job_time_rows_max: 1 });
    for (let i = 0; i < 16; i++) produce(i);
    expect([get(15)?.times[0], get(16)?.times[0], get(16)?.state]).to.deep.equal([0, null, 'ready']);
  });

  it('returns the same jobs from a replica that was restored from its rows', () => {
    const { get, produce, complete, tables, replica } = setUpShard();
    const ids = [complete('small'), complete('x'.repeat(600)), 3];
    produce('waiting');
    const copy = new TestReplica(createShardMachine('s0'));
    loadRows(rowsOf(tables), copy.machine);
    copy.machine.onRestored(replica.time);
    patch(copy, { time: replica.time, index: replica.index });
    expect(ids.map((id) => readJob(copy, id)?.body)).to.deep.equal(['small', 'x'.repeat(600), 'waiting']);
    expect(ids.map((id) => readJob(copy, id))).to.deep.equal(ids.map(get));
  });
});

describe('the completed jobs of a queue', () => {
  function createRetainingShard(keep_ms = HOUR_MS, limits: Partial<QueueLimits> = {}) {
    const shard = createKeyedShard({ keep_ms }, limits);
    return { ...shard, firstPage: () => shard.listPage({ state: 'completed', by_finish: true, most: 100 }).jobs ?? [] };
  }

  it('are listed by completion, newest first', () => {
    const { produce, consume, ack, list } = createRetainingShard();
    for (let i = 0; i < 4; i++) produce(i);
    consume(WORKER_A, 4);
    for (const id of [2, 4, 1]) ack(WORKER_A, id, 1);
    expect(list({ state: 'completed', by_finish: true, most: 2 })).to.deep.equal([1, 4, 2]);
  });

  it('are on the first page even after a long run of other events', () => {
    const { produce, consume, ask, firstPage, complete } = createRetainingShard();
    complete();
    produce(0);
    consume(WORKER_A);
    for (let i = 0; i < 2001; i++) ask(WORKER_A, 'queue.progress', [2, 1, null]);
    expect(firstPage().map(([id]) => id)).to.deep.equal([1]);
  });

  it('are split into pages that fit a frame if their bodies are large', () => {
    const { complete, firstPage, list } = createRetainingShard();
    const ids = Array.from({ length: 20 }, () => complete({}, 'x'.repeat(65_000)));
    expect(firstPage()).to.have.length(15);
    expect(list({ state: 'completed', by_finish: true, most: 100 })).to.deep.equal(ids.reverse());
  });

  it('are deleted with their bodies after keep_ms', () => {
    const { complete, replica, stateOf, firstPage, tables } = createRetainingShard(100);
    const body = 'x'.repeat(600);
    const isStored = () => [...tables.rows()].some(([, value]) => value.includes(body));
    complete({}, body);
    expect(isStored()).to.equal(true);
    replica.advance(100);
    expect([stateOf(1), firstPage(), isStored()]).to.deep.equal([undefined, [], false]);
  });

  it('keep bodies of any size', () => {
    const { complete, get } = setUpShard(HOUR_MS, { completed_bodies_bytes_max: 2500 });
    const bodies = [10, 1000, 1000, 1000, 70_000].map((length) => 'x'.repeat(length));
    expect(bodies.map(complete).map((id) => get(id)?.body)).to.deep.equal(bodies);
  });
});

describe('queue.completed under the rules of release 0.3.0', () => {
  const setUpOldShard = (keep_ms = HOUR_MS, limits: Partial<QueueLimits> = {}) => setUpShard(keep_ms, limits, RULES_V4);

  it('lists jobs by completion, newest first, and continues after a given job', () => {
    const { produce, consume, ack, page } = setUpOldShard();
    for (let i = 0; i < 4; i++) produce(i);
    consume(WORKER_A, 4);
    for (const id of [2, 4, 1]) ack(WORKER_A, id, 1);
    expect([page(0, 0, 2).ids, page(4, 0, 2)]).to.deep.equal([[1, 4], { ids: [2], next: 0 }]);
  });

  it('returns a cursor instead of scanning a long run of other events', () => {
    const { produce, consume, ask, page, complete } = setUpOldShard();
    complete(0);
    produce(0);
    consume(WORKER_A);
    for (let i = 0; i < 2001; i++) ask(WORKER_A, 'queue.progress', [2, 1, null]);
    const first = page(0, 0, 10);
    expect([first.ids, page(0, first.next, 10)]).to.deep.equal([[], { ids: [1], next: 0 }]);
  });

  it('splits jobs with large bodies into pages that fit a frame, and lists each job once', () => {
    const { complete, page } = setUpOldShard();
    const ids = Array.from({ length: 20 }, () => complete('x'.repeat(65_000)));
    const first = page(0, 0, 100);
    expect(first.ids).to.have.length(15);
    expect([...first.ids, ...page(0, first.next, 100).ids]).to.deep.equal(ids.reverse());
  });

  it('forgets a job and its body after keep_ms', () => {
    const { complete, replica, get, page, countRows } = setUpOldShard(100);
    complete('x'.repeat(600));
    expect(countRows('queues.completed.bodies')).to.equal(1);
    replica.advance(100);
    expect([get(1), page(0, 0, 5).ids, page(1, 0, 5).ids]).to.deep.equal([undefined, [], []]);
    expect(countRows('queues.completed.bodies')).to.equal(0);
  });

  it('drops the oldest large bodies at their limit, but keeps small bodies and all results', () => {
    const { complete, get } = setUpOldShard(HOUR_MS, { completed_bodies_bytes_max: 2500 });
    const jobs = [10, 1000, 1000, 1000, 70_000].map((length) => complete('x'.repeat(length))).map(get);
    expect(jobs.map((job) => job?.body !== null)).to.deep.equal([true, false, true, true, false]);
    expect(jobs.map((job) => job?.result)).to.deep.equal([1, 2, 3, 4, 5]);
  });
});

describe('queue.retry', () => {
  it('requeues only the given dead letter, and serves a waiting worker', () => {
    const { produce, consume, ask, run, states } = setUpShard();
    for (const body of ['a', 'b']) produce(body);
    consume(WORKER_A, 2);
    for (const id of [1, 2]) ask(WORKER_A, 'queue.reject', [id, 1, 'no']);
    run(WORKER_B, 'queue.consume', [5, 1000, 0, false]);
    expect(servedWaiters(run(PRODUCER, 'queue.retry', [2]))).to.deep.equal([[WORKER_B, [[2, 'b', 2, 0]]]]);
    expect(states()).to.deep.equal([0, 0, 1, 1]);
  });

  it('blocks the job if its message group has an active job', () => {
    const { produceToGroup, consume, ask } = setUpShard();
    produceToGroup(2);
    consume(WORKER_A);
    ask(WORKER_A, 'queue.reject', [1, 1, 'no']);
    expect(ask(PRODUCER, 'queue.retry', [1])).to.equal('blocked');
  });

  it('leaves the job dead if the queue is full', () => {
    const { produce, consume, ask, get } = setUpShard(HOUR_MS, { messages_max: 1 });
    produce('a');
    consume(WORKER_A);
    ask(WORKER_A, 'queue.reject', [1, 1, 'no']);
    produce('b');
    expect(ask(PRODUCER, 'queue.retry', [1])).to.equal('QUEUE_FULL');
    expect(get(1)).to.include({ state: 'dead', reason: 'no' });
  });

  it('explains why a job that is not dead cannot be retried', () => {
    const { produce, complete, ask, errorOf } = setUpShard();
    complete(0);
    produce(0, { delay_ms: 50 });
    produce(0);
    ask(PRODUCER, 'queue.discard', [3]);
    expect(errorOf(PRODUCER, 'queue.retry', [1])).to.match(/^WRONG_STATE: .* has completed/);
    expect(errorOf(PRODUCER, 'queue.retry', [2])).to.match(/^WRONG_STATE: .* is delayed.*promote/);
    expect(errorOf(PRODUCER, 'queue.retry', [3])).to.match(/^NOT_FOUND: .* was removed/);
    expect(errorOf(PRODUCER, 'queue.retry', [4])).to.match(/^NOT_FOUND: .* no job with this ID/);
  });
});

describe('queue.reschedule', () => {
  it('delivers a job that waits for a retry to a waiting worker, with its failure count', () => {
    const { produce, consume, nack, run } = setUpShard();
    produce('a');
    consume(WORKER_A);
    nack(WORKER_A, 1, 1, HOUR_MS);
    run(WORKER_B, 'queue.consume', [1, 1000, 0, false]);
    expect(servedWaiters(run(PRODUCER, 'queue.reschedule', [1, 0]))).to.deep.equal([[WORKER_B, [[1, 'a', 2, 1]]]]);
  });

  for (const delay_ms of [40, 500])
    it(`makes a job with a delay of 100 ms ready after a new delay of ${delay_ms} ms`, () => {
      const { produce, ask, replica, get } = setUpShard();
      produce('a', { delay_ms: 100 });
      ask(PRODUCER, 'queue.reschedule', [1, delay_ms]);
      replica.advance(delay_ms - 1);
      expect(get(1)?.state).to.equal('delayed');
      replica.advance(1);
      expect(get(1)?.state).to.equal('ready');
    });

  it('counts the expiry period from the end of the new delay', () => {
    for (const delay_ms of [0, 500]) {
      const { produce, ask, replica, get } = setUpShard();
      produce('a', { delay_ms: 100, expire_ms: 30 });
      ask(PRODUCER, 'queue.reschedule', [1, delay_ms]);
      replica.advance(delay_ms + 29);
      expect(get(1)).to.deep.include({ state: 'ready', attributes: { expires_in_ms: 1 } });
      replica.advance(1);
      expect(get(1)).to.equal(undefined);
    }
  });

  it('does not turn a job into a blocked one with the longest delay', () => {
    const { produce, ask, get } = setUpShard();
    produce('a', { delay_ms: 100, expire_ms: 30 });
    ask(PRODUCER, 'queue.reschedule', [1, Number.MAX_SAFE_INTEGER]);
    expect(get(1)?.state).to.equal('delayed');
  });

  it('moves the next copy of a recurring job, which keeps its interval', () => {
    const { produce, ask, replica, get } = setUpShard(HOUR_MS, { messages_max: 3 });
    produce('tick', { every_ms: 1000 });
    ask(PRODUCER, 'queue.reschedule', [1, 0]);
    expect(get(2)).to.include({ state: 'ready', body: 'tick' });
    ask(PRODUCER, 'queue.reschedule', [1, 10]);
    replica.advance(10);
    expect(get(3)?.state).to.equal('ready');
    expect(get(1)).to.deep.include({ state: 'delayed', until_ms: 1000, attributes: { every_ms: 1000 } });
    expect(ask(PRODUCER, 'queue.reschedule', [1, 0])).to.equal('QUEUE_FULL');
  });

  it('withholds a postponed quarantined job from idle workers, and gives a promoted one to a busy worker', () => {
    const { produce, consume, end, replica, ask, get } = setUpShard();
    for (const body of ['a', 'b']) produce(body);
    consume(WORKER_A, 2);
    end(WORKER_A);
    replica.advance(1000);
    ask(PRODUCER, 'queue.discard', [2]);
    ask(PRODUCER, 'queue.reschedule', [1, HOUR_MS]);
    expect(get(1)).to.deep.include({ state: 'delayed', attributes: { quarantined: true } });
    produce('c');
    expect(consume(WORKER_B)).to.deep.equal([[3, 'c', 1, 0]]);
    ask(PRODUCER, 'queue.reschedule', [1, 0]);
    expect(consume(WORKER_B)).to.deep.equal([[1, 'a', 2, 0]]);
  });

  it('rejects a job in any other state, names the state, and changes nothing', () => {
    const { produce, produceToGroup, consume, ask, get, errorOf } = setUpShard();
    produce(0);
    produceToGroup(2);
    consume(WORKER_A, 2);
    ask(WORKER_A, 'queue.reject', [1, 1, 'no']);
    produce(0);
    for (const [i, state] of ['dead', 'taken', 'blocked', 'ready'].entries()) {
      const before = get(i + 1);
      expect(errorOf(PRODUCER, 'queue.reschedule', [i + 1, 0])).to.contain(
        `WRONG_STATE: cannot promote job ${i + 1} of queue jobs: it is ${state}`,
      );
      expect(errorOf(PRODUCER, 'queue.reschedule', [i + 1, 5])).to.contain('WRONG_STATE: cannot reschedule');
      expect(get(i + 1)).to.deep.equal(before);
    }
  });
});

describe('queue.removals', () => {
  it('counts only the jobs that were removed while in flight', () => {
    const { produce, consume, ask, replica } = setUpShard(0);
    for (let i = 0; i < 3; i++) produce(i);
    consume(WORKER_A, 2);
    ask(PRODUCER, 'queue.discard', [3]);
    ask(PRODUCER, 'queue.clear', ['taken', 0]);
    expect(replica.query('queue.removals', [null], 'jobs')).to.equal(2);
  });
});
