/** Tests unique jobs in a shard's state machine. */
import { expect } from 'chai';
import { RULES_V4 } from '../../../../../node/engine/rules.js';
import { NEWEST_ENTRY_VERSION } from '../../../../../node/raft/entry-batch.js';
import type { QueueLimits } from '../../../../../node/services/queues/core/limits.js';
import { decode, encode } from '../../../../../protocol/encoding/codec.js';
import type { JobOptionEntry, JobOptionValues } from '../../../../../protocol/schema/services/queues/job-options.js';
import {
  createQueueShard,
  PRODUCER,
  servedWaiters,
  WORKER_A,
  WORKER_B,
} from '../../../../support/services/queue-shard-fixture.js';

const IGNORE = { unique: 'k' } as const;
const REPLACE = { unique: 'k', on_duplicate: 'replace' } as const;
const DEBOUNCE = { unique: 'k', on_duplicate: 'debounce', delay_ms: 1000 } as const;

type TestJob = readonly [value: unknown, options: JobOptionValues];

function createShard(limits: Partial<QueueLimits> = {}, version = NEWEST_ENTRY_VERSION) {
  const shard = createQueueShard(limits, version);
  const encodeJob = ([value, options]: TestJob): [Buffer, JobOptionEntry[]] => [
    encode(value),
    Object.entries(options) as JobOptionEntry[],
  ];
  const addAll = (...jobs: TestJob[]) => shard.ask(PRODUCER, 'queue.add', [jobs.map(encodeJob)]);
  return {
    ...shard,
    addAll,
    add(value: unknown, options: JobOptionValues) {
      const response = addAll([value, options]);
      return Array.isArray(response) ? response[0] : response;
    },
    ackAndAdd: (id: number, ...jobs: TestJob[]) =>
      shard.ask(WORKER_A, 'queue.commit', [
        [[id, 1, null]],
        jobs.map((job): [string, Buffer, JobOptionEntry[]] => ['jobs', ...encodeJob(job)]),
      ]),
    /** Consumes all ready jobs, and returns their values. */
    take: (session = WORKER_A) => (shard.consume(session, 100) as unknown[][]).map(([, value]) => value),
    dataBytes: () => shard.replica.machine.resourceUsage()['queue_job_data_bytes']?.held,
  };
}

type TestShard = ReturnType<typeof createShard>;

/** Returns a shard in which job 1 holds the key and is in flight. */
function createShardWithRunningJob(limits: Partial<QueueLimits> = {}, version?: number): TestShard {
  const shard = createShard(limits, version);
  shard.add('a', IGNORE);
  shard.take();
  return shard;
}

describe('unique jobs', () => {
  it('ignores a duplicate while the job waits, runs and waits for a retry', () => {
    const shard = createShard();
    expect(shard.add('a', IGNORE)).to.eql([1, 'added']);
    expect(shard.add('b', IGNORE)).to.eql([1, 'duplicate']);
    expect(shard.take()).to.eql(['a']);
    expect(shard.add('c', IGNORE)).to.eql([1, 'duplicate']);
    shard.nack(WORKER_A, 1, 1, 5000);
    expect(shard.add('d', IGNORE)).to.eql([1, 'duplicate']);
    expect(shard.counts.duplicates).to.equal(3);
  });

  it('keeps the keys of different queues and message groups apart', () => {
    const shard = createShard();
    shard.addAll(['a', IGNORE], ['b', { ...IGNORE, group: 'g' }], ['c', { ...IGNORE, group: 'h' }]);
    expect(shard.ask(PRODUCER, 'queue.add', [[[encode(0), [['unique', 'k']]]]], 'other')).to.eql([[1, 'added']]);
    expect(shard.take()).to.eql(['a', 'b', 'c']);
  });

  const ENDINGS: Record<string, (shard: TestShard) => unknown> = {
    'is acknowledged': (shard) => [shard.take(), shard.ack(WORKER_A, 1, 1)],
    'is dequeued': (shard) => shard.ask(WORKER_A, 'queue.dequeue', [0]),
    'is taken and confirmed': (shard) => [shard.ask(WORKER_A, 'queue.take', [0]), shard.confirm(WORKER_A)],
    'is rejected': (shard) => [shard.take(), shard.ask(WORKER_A, 'queue.reject', [1, 1, 'no'])],
    'fails for the last time': (shard) => {
      shard.ask(PRODUCER, 'queue.configure', [[['max_deliver', 1]]]);
      return [shard.take(), shard.nack(WORKER_A, 1, 1)];
    },
    'is removed': (shard) => shard.ask(PRODUCER, 'queue.discard', [1]),
    'is purged': (shard) => shard.ask(PRODUCER, 'queue.clear', ['', 0]),
    expires: (shard) => shard.replica.advance(500),
  };
  for (const [ending, end] of Object.entries(ENDINGS))
    it(`frees the key and its rows if the job ${ending}`, () => {
      const shard = createShard();
      shard.add('a', { ...IGNORE, expire_ms: 500 });
      expect(shard.dataBytes()).to.be.above(0);
      end(shard);
      expect(shard.add('b', IGNORE)).to.eql([2, 'added']);
      shard.ask(PRODUCER, 'queue.clear', ['', 0]);
      expect(shard.dataBytes()).to.equal(0);
    });

  it('frees the key of a job that has expired while its message group blocks it', () => {
    const shard = createShard();
    shard.addAll(['first', { group: 'g' }], ['stale', { ...IGNORE, group: 'g', expire_ms: 200 }]);
    shard.replica.advance(200);
    expect(shard.add('fresh', { ...IGNORE, group: 'g' })).to.eql([3, 'added']);
    expect(shard.take()).to.eql(['first']);
    shard.ack(WORKER_A, 1, 1);
    expect(shard.take()).to.eql(['fresh']);
  });

  it('does not treat a successor that has expired as the job to replace', () => {
    const shard = createShardWithRunningJob();
    shard.add('stale', { ...REPLACE, expire_ms: 200 });
    shard.replica.advance(200);
    expect(shard.add('fresh', REPLACE)).to.eql([3, 'added', 0, 1]);
  });

  it('replaces the body and options of a waiting job, and records which job replaced it', () => {
    const shard = createShard();
    shard.ask(PRODUCER, 'queue.configure', [[['keep_ms', 60_000]]]);
    shard.addAll(['a', IGNORE], ['other', {}]);
    expect(shard.add('b', { ...REPLACE, priority: 9, delay_ms: 5000 })).to.eql([3, 'added', 1, 0]);
    const [hasEnded, [event, , value]] = shard.replica.query('queue.report', [1], 'jobs') as [
      boolean,
      [string, number, Buffer],
    ];
    expect([hasEnded, event, decode(value)]).to.eql([true, 'replaced', 3]);
    expect(shard.take()).to.eql(['b', 'other']);
  });

  for (const [options, due_ms] of [
    [{ ...REPLACE, delay_ms: 1000 }, 400],
    [DEBOUNCE, 1000],
  ] as const) {
    const expectDue = (shard: TestShard, ms: number = due_ms) => {
      shard.replica.advance(ms - 1);
      expect(shard.take()).to.eql([]);
      shard.replica.advance(1);
      expect(shard.consume(WORKER_A, 100)).to.have.nested.property('[0][1]', 'latest');
    };
    const effect = options === DEBOUNCE ? 'restarts' : 'keeps';

    it(`${effect} the delay of a waiting job with '${options.on_duplicate}'`, () => {
      const shard = createShard();
      shard.add('a', options);
      shard.replica.advance(600);
      shard.add('latest', options);
      expectDue(shard);
    });

    it(`uses the new delay for a job that waits for a retry with '${options.on_duplicate}'`, () => {
      const shard = createShardWithRunningJob();
      shard.nack(WORKER_A, 1, 1, 400);
      expect(shard.add('latest', options)).to.eql([2, 'added', 1, 0]);
      expectDue(shard, 1000);
    });

    it(`${effect} the delay of a job that waits for a retry with '${options.on_duplicate}' under rules 4`, () => {
      const shard = createShardWithRunningJob({}, RULES_V4);
      shard.nack(WORKER_A, 1, 1, 400);
      expect(shard.add('latest', options)).to.eql([2, 'added', 1, 0]);
      expectDue(shard);
    });

    it(`${effect} the delay of a successor with '${options.on_duplicate}'`, () => {
      const shard = createShardWithRunningJob();
      shard.add('b', options);
      shard.replica.advance(600);
      shard.add('latest', options);
      shard.ack(WORKER_A, 1, 1);
      expectDue(shard);
    });
  }

  it('keeps one successor with the latest value, which runs instead of a retry of the running job', () => {
    const shard = createShardWithRunningJob();
    expect(shard.add('b', REPLACE)).to.eql([2, 'added', 0, 1]);
    expect(shard.add('c', REPLACE)).to.eql([3, 'added', 2, 1]);
    expect(shard.add('d', IGNORE)).to.eql([3, 'duplicate']);
    shard.nack(WORKER_A, 1, 1, 0);
    expect([shard.take(), shard.states()]).to.eql([['c'], [0, 0, 1, 0]]);
  });

  it('keeps one successor with the latest value, which is blocked during retries under rules 4', () => {
    const shard = createShardWithRunningJob({}, RULES_V4);
    expect(shard.add('b', REPLACE)).to.eql([2, 'added', 0, 1]);
    expect(shard.add('c', REPLACE)).to.eql([3, 'added', 2, 1]);
    expect(shard.add('d', IGNORE)).to.eql([3, 'duplicate']);
    shard.nack(WORKER_A, 1, 1, 0);
    expect(shard.take()).to.eql(['a']);
    shard.run(WORKER_B, 'queue.consume', [5, 5000, 0, false]);
    expect(servedWaiters(shard.run(WORKER_A, 'queue.ack', [[[1, 2]], []]))).to.eql([[WORKER_B, [[3, 'c', 1, 0]]]]);
  });

  it('delivers the successor of a dequeued job to a waiting worker', () => {
    const shard = createShard();
    shard.add('a', IGNORE);
    shard.ask(WORKER_A, 'queue.take', [0]);
    expect(shard.add('b', REPLACE)).to.eql([2, 'added', 0, 1]);
    expect(shard.ask(WORKER_B, 'queue.consume', [5, 5000, 0, false])).to.equal('PENDING');
    const entries = [shard.run(WORKER_A, 'lane.confirm', [[]]), shard.replica.advance(0)];
    expect(entries.flatMap(servedWaiters)).to.eql([[WORKER_B, [[2, 'b', 1, 0]]]]);
  });

  it('leaves the key with the running job if its successor is removed', () => {
    const shard = createShardWithRunningJob();
    shard.add('b', REPLACE);
    expect(shard.ask(PRODUCER, 'queue.discard', [2])).to.equal('blocked');
    expect(shard.add('c', IGNORE)).to.eql([1, 'duplicate']);
  });

  const DELIVERY_ENDINGS: Record<string, (shard: TestShard) => unknown> = {
    'its worker settles it': (shard) => shard.ack(WORKER_A, 1, 1),
    'its visibility timeout expires': (shard) => shard.replica.advance(30_000),
    "its worker's session ends": (shard) => shard.end(WORKER_A),
  };
  for (const [ending, end] of Object.entries(DELIVERY_ENDINGS))
    it(`frees the key of a job that is removed in flight, but blocks the next job until ${ending}`, () => {
      const shard = createShardWithRunningJob();
      shard.ask(PRODUCER, 'queue.discard', [1]);
      expect(shard.add('b', IGNORE)).to.eql([2, 'added', 0, 1]);
      expect(shard.take(WORKER_B)).to.eql([]);
      end(shard);
      expect(shard.take(WORKER_B)).to.eql(['b']);
      shard.ack(WORKER_B, 2, 1);
      expect(shard.dataBytes()).to.equal(0);
    });

  it('gives a redriven dead letter its key back', () => {
    const shard = createShardWithRunningJob();
    shard.ask(WORKER_A, 'queue.reject', [1, 1, 'no']);
    shard.ask(PRODUCER, 'queue.redrive_page', [0, null]);
    expect(shard.add('b', IGNORE)).to.eql([1, 'duplicate']);
  });

  it('runs redriven dead letters one at a time, after the job that holds their key', () => {
    const shard = createShard();
    for (const id of [1, 2, 3]) {
      shard.add(id, IGNORE);
      shard.take();
      shard.ask(WORKER_A, 'queue.reject', [id, 1, 'no']);
    }
    shard.add(4, IGNORE);
    expect(shard.ask(PRODUCER, 'queue.redrive_page', [0, null])).to.eql([3, null]);
    shard.ask(PRODUCER, 'queue.discard', [2]);
    for (const id of [4, 1, 3]) {
      expect(shard.take()).to.eql([id]);
      shard.ack(WORKER_A, id, id === 4 ? 1 : 2);
    }
    expect(shard.dataBytes()).to.equal(0);
  });

  it('runs the successor of a job in a message group in the order of the message group', () => {
    const shard = createShard();
    shard.addAll(['a', { ...IGNORE, group: 'g' }], ['other', { group: 'g' }]);
    shard.take();
    shard.addAll(['b', { ...REPLACE, group: 'g' }], ['c', { ...REPLACE, group: 'g' }]);
    shard.ack(WORKER_A, 1, 1);
    expect(shard.take()).to.eql(['other']);
    shard.ack(WORKER_A, 2, 1);
    expect(shard.take()).to.eql(['c']);
  });

  it('applies the jobs of one command in order', () => {
    const shard = createShard({ messages_max: 1 });
    expect(shard.addAll(['a', IGNORE], ['b', IGNORE], ['c', REPLACE], ['d', IGNORE])).to.eql([
      [1, 'added'],
      [1, 'duplicate'],
      [2, 'added', 1, 0],
      [2, 'duplicate'],
    ]);
    expect(shard.take()).to.eql(['c']);
    shard.ack(WORKER_A, 2, 1);
    expect(shard.dataBytes()).to.equal(0);
  });

  it('lets an acknowledgement add the next job with the same key', () => {
    const shard = createShardWithRunningJob();
    expect(shard.ackAndAdd(1, ['b', IGNORE])).to.have.deep.property('1', [[2, 'added']]);
    expect(shard.take()).to.eql(['b']);
  });

  it('checks the capacity for a job whose key the same command frees', () => {
    const shard = createShardWithRunningJob({ bytes_max: 20 });
    expect(shard.ackAndAdd(1, ['x'.repeat(30), IGNORE])).to.equal('QUEUE_FULL');
    expect(shard.states()).to.eql([0, 0, 1, 0]);
  });

  it('ignores and replaces in a full queue, but keeps the waiting job if its replacement does not fit', () => {
    const shard = createShard({ messages_max: 1, bytes_max: 2 });
    shard.add('a', IGNORE);
    expect(shard.add('too long', IGNORE)).to.eql([1, 'duplicate']);
    expect(shard.add('b', REPLACE)).to.eql([2, 'added', 1, 0]);
    expect(shard.add('too long', REPLACE)).to.equal('QUEUE_FULL');
    expect(shard.addAll(['c', REPLACE], ['d', {}])).to.equal('QUEUE_FULL');
    expect(shard.take()).to.eql(['b']);
    expect(shard.add('e', REPLACE)).to.equal('QUEUE_FULL');
  });

  it("rejects a new key at the shard's limit of per-job data, and still ignores duplicates", () => {
    const shard = createShard({ job_data_bytes_max: 200 });
    shard.add('a', IGNORE);
    expect(shard.add('b', { unique: 'other' })).to.equal('QUEUE_FULL');
    expect(shard.add('c', IGNORE)).to.eql([1, 'duplicate']);
  });

  for (const [problem, options] of Object.entries<JobOptionValues>({
    'an empty key': { unique: '' },
    'a policy without a key': { on_duplicate: 'replace' },
    'a key with a deduplication ID': { ...REPLACE, dedup: 'd' },
    'debouncing without a delay': { unique: 'k', on_duplicate: 'debounce' },
    'debouncing in a message group': { ...DEBOUNCE, group: 'g' },
  }))
    it(`rejects ${problem}, and applies no job of the command`, () => {
      const shard = createShard();
      shard.add('a', IGNORE);
      expect(shard.addAll(['b', REPLACE], ['c', options])).to.equal('INVALID');
      expect(shard.take()).to.eql(['a']);
    });
});
