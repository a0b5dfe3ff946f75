/** Tests the effects of `pressure` entries, and which commands can use the reserve of a full disk. */
import { expect } from 'chai';
import { encodePressureEntry } from '../../../../../node/engine/log-entries.js';
import { spaceUseOf } from '../../../../../node/requests/space-use.js';
import { encode } from '../../../../../protocol/encoding/codec.js';
import { type ArgumentOf, OPERATIONS, type OperationName } from '../../../../../protocol/schema/operations.js';
import { toPairs } from '../../../../../protocol/schema/primitives/named-values.js';
import type { JobUpdate, JobUpdateField } from '../../../../../protocol/schema/services/queues/job-updates.js';
import {
  createQueueShard,
  PRODUCER,
  servedWaiters,
  WORKER_A,
  WORKER_B,
} from '../../../../support/services/queue-shard-fixture.js';

const LARGE = Buffer.alloc(5000);

describe('a shard that lacks disk space', () => {
  let shard: ReturnType<typeof createQueueShard>;

  function press(jobs_max: number | null, dropTarget = 0) {
    shard.replica.apply(encodePressureEntry({ jobs_max, dropTarget }));
    return shard.replica.advance(0);
  }
  const retain = () => shard.ask(PRODUCER, 'queue.configure', [[['keep_ms', 60_000]]]);
  const update = (fields: JobUpdate) => shard.ask(WORKER_A, 'queue.update', toPairs<JobUpdateField>(fields));

  beforeEach(() => {
    shard = createQueueShard();
    for (const value of 'abc') shard.produce(value);
  });

  it('drops events, then completed jobs, then logs if deliveries are stopped, but no other job', () => {
    retain();
    shard.consume(WORKER_A, 2);
    shard.ack(WORKER_A, 1, 1);
    update({ id: 2, delivery: 1, log: ['line'], reject: ['failed', ''] });
    shard.replica.advance(5000);
    press(8, 1);
    press(8, 1);
    expect(shard.counts.droppedHistory).to.eql({ event: 1, completed: 0, log: 0 });
    press(8, 1e6);
    expect(shard.counts.droppedHistory).to.eql({ event: 2, completed: 1, log: 0 });
    press(0, 1e6);
    expect(shard.counts.droppedHistory).to.eql({ event: 2, completed: 1, log: 1 });
    expect(shard.states()).to.eql([1, 0, 0, 1]);
  });

  it('limits the jobs in flight of a queue that retains jobs, and serves its waiters when the limit ends', () => {
    retain();
    press(2);
    expect(shard.consume(WORKER_A, 3)).to.have.lengthOf(2);
    shard.run(WORKER_B, 'queue.consume', [1, 1000, 0, false]);
    expect(servedWaiters(press(null))).to.eql([[WORKER_B, [[3, 'c', 1, 0]]]]);
  });

  it('stops a queue that retains nothing only once one of its jobs fails', () => {
    press(0);
    expect(shard.consume(WORKER_A)).to.have.lengthOf(1);
    shard.nack(WORKER_A, 1, 1);
    expect(shard.consume(WORKER_A)).to.eql([]);
    press(null);
    expect(shard.consume(WORKER_A)).to.have.lengthOf(1);
  });

  it('postpones the run of a schedule, and skips that of a recurring message', () => {
    shard.ask(PRODUCER, 'schedule.set', [['tick', encode(1), 4, '', '', 1000, false], false, 0, 0]);
    shard.produce('recurring', { every_ms: 1000 });
    press(8);
    shard.replica.advance(1500);
    expect(shard.states()).to.eql([3, 1, 0, 0]);
    press(null);
    expect(shard.states()).to.eql([4, 1, 0, 0]);
  });

  describe('classifies', () => {
    const classify = <N extends OperationName>(operation: N, argument: ArgumentOf<N>, name = 'jobs') =>
      spaceUseOf(
        { operation: OPERATIONS[operation].number, name, body: encode(argument) },
        { machine: shard.replica.machine, suspended: false },
      );
    const classifyUpdate = (fields: JobUpdate) => classify('queue.update', toPairs<JobUpdateField>(fields));

    beforeEach(() => void shard.consume(WORKER_A));

    it('a result by whether the queue stores it', () => {
      expect(classify('queue.finish', [1, 1, LARGE])).to.equal('none');
      retain();
      expect(classify('queue.finish', [1, 1, LARGE])).to.equal('finishing');
      expect(classify('queue.work', [Array(1000).fill([1, 1, null]), 1, 0, 0, false])).to.equal('essential');
    });

    it("an update by its growth and by the job's state", () => {
      expect(classifyUpdate({ id: 1, steps: [['step', LARGE]] })).to.equal('finishing');
      expect(classifyUpdate({ id: 1, log: ['line'] })).to.equal('essential');
      expect(classifyUpdate({ id: 2, log: ['line'] })).to.equal('new');
      expect(classifyUpdate({ id: 2, body: LARGE })).to.equal('new');
      update({ id: 2, body: LARGE });
      expect(classifyUpdate({ id: 2, body: LARGE })).to.equal('none');
    });

    it('a BullMQ settlement by the size of its result', () => {
      const classifyWith = (result: Buffer) =>
        classify('bullmq.work', [0, [[1, 'complete', [['result', result]]]], []]);
      expect([encode(1), LARGE].map(classifyWith)).to.eql(['essential', 'finishing']);
    });

    it('the other BullMQ commands by whether they add work, continue it or remove it', () => {
      expect([
        classify('bullmq.add', [0, [[LARGE, '', '', []]], []]),
        classify('bullmq.stage', [1, [[LARGE, '', '', []]]]),
        classify('bullmq.schedule', ['id', 'upsert', []]),
        classify('bullmq.change', ['2', 'log', [['text', 'line']]]),
      ]).to.eql(Array(4).fill('new'));
      expect([
        classify('bullmq.schedule', ['id', 'advance', []]),
        classify('bullmq.change', ['1', 'data', [['text', 'x'.repeat(2000)]]]),
        classify('bullmq.manage', ['retry', []]),
      ]).to.eql(Array(3).fill('finishing'));
      expect([
        classify('bullmq.stage', [1, null]),
        classify('bullmq.schedule', ['id', 'remove', []]),
        classify('bullmq.change', ['2', 'remove', []]),
        classify('bullmq.manage', ['obliterate', []]),
      ]).to.eql(Array(4).fill('none'));
    });

    it('follow-up jobs as new work if they outnumber the jobs that end', () => {
      const classifyWith = (count: number) =>
        classify('queue.ack', [[[1, 1]], Array(count).fill(['next', LARGE, 0, 4])]);
      expect([1, 2].map(classifyWith)).to.eql(['finishing', 'new']);
    });

    it('cache keys as new data, except for those that the BullMQ workers of an existing queue write', () => {
      shard.ask(PRODUCER, 'queue.configure', [[['max_deliver', 0]]], '{bull}mail');
      const keys = ['{bull}mail:meta:', '{bull}mail:client:1', '{bull}mail:worker:1', '{bull}other:meta:', 'key'];
      expect(keys.map((key) => classify('line.update', [encode(1), 0], key))).to.eql([
        'essential',
        'finishing',
        'finishing',
        'new',
        'new',
      ]);
    });
  });
});
