/** Tests job events: queues with a retention period store them, and listeners receive each event once. */
import { expect } from 'chai';
import { Tables } from '../../../../../../node/engine/tables/tables.js';
import { ShardQueueService } from '../../../../../../node/services/queues/queues.js';
import { createShardMachine } from '../../../../../../node/state-machine/create-machines.js';
import { decode, encode } from '../../../../../../protocol/encoding/codec.js';
import { toPairs } from '../../../../../../protocol/schema/primitives/named-values.js';
import {
  createQueueShard,
  PRODUCER,
  readEvents,
  WORKER_A,
  WORKER_B,
} from '../../../../../support/services/queue-shard-fixture.js';
import { loadRows, rowsOf } from '../../../../../support/services/strict-tables.js';
import { responseOf, TestReplica } from '../../../../../support/services/test-replica.js';
import { patch } from '../../../../../support/stub.js';

const HOUR_MS = 3_600_000;
const LISTENER_SESSION = 14;

describe('job events and results', () => {
  function shardWithRetention(limits = {}) {
    const jobs = createQueueShard(limits);
    jobs.ask(PRODUCER, 'queue.configure', [[['keep_ms', HOUR_MS]]]);
    const listenedEvents = (after: number) => {
      const [last, missed, received] = readEvents(jobs.replica, after);
      return {
        last,
        missed,
        received: received.map(([id, event, , value]) => [id, event, value && decode(value as Buffer)]),
      };
    };
    return { ...jobs, listenedEvents };
  }

  it('reports progress, results and failure reasons in order', () => {
    const { produce, consume, ask, ack, nack, listenedEvents } = shardWithRetention();
    for (const value of ['a', 'b', 'c']) produce(value);
    consume(WORKER_A, 3);
    expect(ask(WORKER_A, 'queue.progress', [1, 1, encode(40)])).to.equal(true);
    expect(ask(WORKER_B, 'queue.progress', [1, 2, encode(50)]), 'the job had no second delivery').to.equal('NOT_FOUND');
    expect(ask(WORKER_A, 'queue.finish', [1, 1, encode({ bytes: 7 })])).to.deep.equal([0, 1]);
    ask(WORKER_A, 'queue.fail', [2, 1, null, 'no file', '']);
    ask(WORKER_A, 'queue.reject', [3, 1, 'no picture']);
    expect(listenedEvents(0)).to.deep.equal({
      last: 4,
      missed: 0,
      received: [
        [1, 'progress', 40],
        [1, 'completed', { bytes: 7 }],
        [2, 'failed', 'no file'],
        [3, 'dead', 'no picture'],
      ],
    });
    expect(listenedEvents(3)).to.deep.equal({ last: 4, missed: 0, received: [[3, 'dead', 'no picture']] });
    expect([ack(WORKER_A, 2, 1), nack(WORKER_A, 3, 1)]).to.have.length(2);
  });

  it('retains events only if the queue has a retention period, and only for that period', () => {
    const { produce, consume, ask, ack, replica, stop, listenedEvents } = shardWithRetention();
    ask(PRODUCER, 'queue.enqueue', [encode(1)], 'other');
    expect(replica.query('queue.follow', [['after', 0]], 'other')).to.equal('INVALID');
    produce('a');
    consume(WORKER_A);
    ack(WORKER_A, 1, 1);
    expect(replica.query('queue.report', [1], 'jobs')).to.deep.equal([true, ['completed', 0, null]]);
    stop(HOUR_MS);
    expect(replica.query('queue.report', [1], 'jobs')).to.deep.equal([true, null]);
    expect(listenedEvents(0), 'a late listener learns that it missed one event').to.deep.equal({
      last: 1,
      missed: 1,
      received: [],
    });
    ask(PRODUCER, 'queue.configure', [[['keep_ms', 0]]]);
    expect(replica.query('queue.follow', [['after', 1]], 'jobs')).to.equal('INVALID');
  });

  it('includes the numeric progress of in-flight jobs in the queue status', () => {
    const { produce, consume, ask, ack, replica } = shardWithRetention();
    const statusProgress = () => replica.machine.service(ShardQueueService)?.recentQueues()[0]?.progress;
    for (const value of ['a', 'b', 'c']) produce(value);
    consume(WORKER_A, 3);
    expect(statusProgress()).to.equal(undefined);
    for (const [id, progress] of [
      [1, 10],
      [2, 20],
      [1, 30],
      [3, 'half'],
    ] as const)
      ask(WORKER_A, 'queue.progress', [id, 1, encode(progress)]);
    expect(statusProgress()).to.deep.equal([30, 20]);
    ack(WORKER_A, 1, 1);
    expect(statusProgress()).to.deep.equal([20]);
  });

  it('restores events and waiting listeners of release 0.2.0 after a restart', () => {
    const { produce, consume, ask, replica, tables } = shardWithRetention();
    for (const value of ['a', 'b']) produce(value);
    consume(WORKER_A, 2);
    ask(WORKER_A, 'queue.finish', [1, 1, encode('done')]);
    expect(ask(LISTENER_SESSION, 'queue.listen', [1, 10, 5000])).to.equal('PENDING');
    const copies = new Tables();
    const copy = new TestReplica(createShardMachine('s0', copies));
    loadRows(rowsOf(tables), copies);
    copy.machine.onRestored(replica.time);
    patch(copy, { time: replica.time, index: replica.index });
    expect(copy.query('queue.report', [1], 'jobs')).to.deep.equal(replica.query('queue.report', [1], 'jobs'));
    expect([copy.machine.deadline(), copy.machine.fingerprint()]).to.deep.equal([
      replica.machine.deadline(),
      replica.machine.fingerprint(),
    ]);
    const [received] = copy.run(WORKER_A, 4, 'queue.ack', [[[2, 1]], []], { name: 'jobs' }).settled;
    expect(received).to.include({ session: LISTENER_SESSION });
    expect(responseOf(received?.outcome)).to.deep.equal([2, 0, [[2, 'completed', 0, null]]]);
  });

  it('evicts the oldest events at the limit, and reports how many a listener missed', () => {
    const { produce, consume, ack, listenedEvents } = shardWithRetention({ job_events_max: 3 });
    for (let id = 1; id <= 5; id++) {
      produce(id);
      consume(WORKER_A);
      ack(WORKER_A, id, 1);
    }
    expect(listenedEvents(1)).to.deep.equal({
      last: 5,
      missed: 1,
      received: [3, 4, 5].map((id) => [id, 'completed', null]),
    });
  });

  describe('read by a subscription', () => {
    function completeJobs(count: number) {
      const jobs = shardWithRetention();
      for (let id = 1; id <= count; id++) {
        jobs.produce(id);
        jobs.consume(WORKER_A);
        jobs.ask(WORKER_A, 'queue.finish', [id, 1, null]);
      }
      return {
        ...jobs,
        readAfter: (after?: number) => readEvents(jobs.replica, after),
        errorAfter: (after?: number) => jobs.replica.query('queue.follow', toPairs({ after }), 'jobs'),
      };
    }

    it('start at the current event number without a cursor, and otherwise follow the cursor', () => {
      const { readAfter } = completeJobs(2);
      expect(readAfter()).to.deep.equal([2, 0, []]);
      expect(readAfter(1)).to.deep.equal([2, 0, [[2, 'completed', 0, null]]]);
      expect(readAfter(2)).to.deep.equal([2, 0, []]);
    });

    it('reject a cursor that is ahead of the queue instead of lowering it', () => {
      expect(completeJobs(2).errorAfter(3)).to.equal('INVALID');
    });

    it('are delivered or reported as missed before the end of retention is reported', () => {
      const { readAfter, errorAfter, ask, produce } = completeJobs(2);
      ask(PRODUCER, 'queue.configure', [[['keep_ms', 0]]]);
      expect(readAfter(1)).to.deep.equal([2, 0, [[2, 'completed', 0, null]]]);
      produce(3);
      expect(readAfter(1)).to.deep.equal([2, 1, []]);
      expect([errorAfter(2), errorAfter()]).to.deep.equal(['INVALID', 'INVALID']);
    });

    it('report the end of a job in a queue without retention only to a caller that was waiting', () => {
      const { replica, ask } = completeJobs(1);
      ask(PRODUCER, 'queue.configure', [[['keep_ms', 0]]]);
      const read = (id: number, isWaiting: boolean) => replica.query('queue.result', [id, isWaiting], 'jobs');
      expect(read(1, true)).to.deep.equal([true, ['completed', 0, null]]);
      expect([read(1, false), read(2, true)]).to.deep.equal(['INVALID', 'INVALID']);
    });
  });
});
