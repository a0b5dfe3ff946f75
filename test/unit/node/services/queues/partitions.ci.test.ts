/** Tests the turns and limits of partitions in a shard's state machine. */
import { expect } from 'chai';
import { RULES_V4 } from '../../../../../node/engine/rules.js';
import { createPartitionShard } from '../../../../support/services/partition-fixture.js';
import { PRODUCER, servedWaiters, WORKER_A, WORKER_B } from '../../../../support/services/queue-shard-fixture.js';

const MINUTE_MS = 60_000;
/** A window is this much longer than a period of one second or more. */
const MARGIN_MS = 40;
const ONE_IN_FLIGHT = { partition_concurrency: 1 };
const ONE_PER_MINUTE = { partition_rate: 1, partition_rate_period_ms: MINUTE_MS };

describe('turns of partitions', () => {
  it('alternates between partitions and the jobs without one, in FIFO order within each', () => {
    const { add, take } = createPartitionShard();
    add('a', 3);
    add('b', 2);
    add('', 2);
    expect(take(10).map(([id, partition]) => `${partition}${id}`)).to.deep.equal('6 a1 b4 7 a2 b5 a3'.split(' '));
  });

  it('delivers higher priorities first, with or without a partition', () => {
    const { add, workAll } = createPartitionShard();
    add('a', 2);
    add('', 1, { priority: 1 });
    add('b', 2, { priority: 7 });
    add('', 1, { priority: 9 });
    add('a', 1, { priority: 7 });
    expect(workAll()).to.deep.equal(['', 'b', 'a', 'b', 'a', 'a', '']);
  });

  it('returns retried and delayed jobs to their position in a long backlog', () => {
    const { add, take, nack, replica } = createPartitionShard();
    add('a', 1, { delay_ms: 100 });
    add('a', 99);
    for (const [id, , delivery] of take(40).reverse()) nack(WORKER_A, id, delivery, 0);
    replica.advance(100);
    expect(take(200).map(([id]) => id)).to.deep.equal(Array.from({ length: 100 }, (_, i) => i + 1));
  });

  it('lets neither a limited partition nor the jobs without a partition starve the other', () => {
    const { add, take, ack } = createPartitionShard(ONE_IN_FLIGHT);
    add('', 3);
    add('a', 3);
    const order = Array.from({ length: 6 }, () => {
      const [[id, partition, delivery] = [0, 'none', 0]] = take();
      ack(WORKER_A, id, delivery);
      return partition;
    });
    expect(order).to.deep.equal(['', 'a', '', 'a', '', 'a']);
  });

  it('follows a job whose priority is rewritten', () => {
    const { add, take, lifecycle } = createPartitionShard();
    add('a', 3);
    const location = lifecycle.locate('jobs', 3);
    if (location !== undefined) lifecycle.rewrite('jobs', location, { priority: 9 });
    expect(take(5).map(([id]) => id)).to.deep.equal([3, 1, 2]);
  });
});

describe('concurrency limit per partition', () => {
  it('limits each partition, but not the jobs without one, and serves a waiting worker after an ack', () => {
    const { add, take, run, status, attributes, states } = createPartitionShard({ partition_concurrency: 2 });
    add('a', 3);
    add('', 3);
    expect(take(10).map(([, partition]) => partition)).to.deep.equal(['', 'a', '', 'a', '']);
    expect(states()).to.deep.equal([1, 0, 5, 0]);
    expect(status('a')).to.deep.equal({ ready: 1, taken: 2, limit: 'concurrency', rate_limited_ms: 0 });
    expect(attributes(3)).to.deep.equal({ partition: 'a', partition_limit: 'concurrency' });
    expect(attributes(1)).to.deep.equal({ partition: 'a', running_ms: 0 });
    run(WORKER_B, 'queue.consume', [5, 1000, 0, false]);
    expect(servedWaiters(run(WORKER_A, 'queue.ack', [[[1, 1]], []]))).to.deep.equal([[WORKER_B, [[3, 'a', 1, 0]]]]);
  });

  it('holds back a job from every operation that delivers', () => {
    const { add, take, ask } = createPartitionShard(ONE_IN_FLIGHT);
    add('a', 2);
    take();
    expect(ask(WORKER_B, 'queue.dequeue', [0])).to.equal(null);
    expect(ask(WORKER_B, 'queue.take', [0])).to.equal(null);
    for (const flag of [false, true]) {
      expect(ask(WORKER_B, 'queue.consume', [5, 0, 0, flag])).to.deep.equal([]);
      expect(ask(WORKER_B, 'queue.work', [[], 5, 0, 0, flag])).to.deep.equal([]);
    }
  });

  it('counts a job that needs no ack until its arrival is confirmed, and then serves a waiting worker', () => {
    const { add, ask, run, confirm, replica } = createPartitionShard(ONE_IN_FLIGHT);
    add('a', 2);
    expect(ask(WORKER_A, 'queue.consume', [5, 0, 0, true])).to.have.length(1);
    expect(run(WORKER_B, 'queue.consume', [5, 1000, 0, false]).outcome?.form).to.equal('pending');
    confirm(WORKER_A);
    expect(servedWaiters(replica.advance(0))).to.deep.equal([[WORKER_B, [[2, 'a', 1, 0]]]]);
  });

  it('rejects a late extend while another job has the place', () => {
    const { add, take, ask, replica, status } = createPartitionShard(ONE_IN_FLIGHT);
    add('a');
    take(1, 100);
    replica.advance(100);
    add('a', 1, { priority: 9 });
    take();
    expect(ask(WORKER_A, 'queue.extend', [1, 1, 0])).to.equal('STALE_RECEIPT');
    expect(status('a')).to.include({ ready: 1, taken: 1 });
  });

  it('ignores a late confirmation while another job has the place', () => {
    const { add, consumeUnconfirmed, consume, confirm, replica, status } = createPartitionShard(ONE_IN_FLIGHT);
    add('a');
    consumeUnconfirmed(WORKER_A, 1, 100);
    replica.advance(100);
    add('a', 1, { priority: 9 });
    consume(WORKER_B);
    confirm(WORKER_A);
    expect(status('a')).to.include({ ready: 1, taken: 1 });
  });

  it('holds back a quarantined job until its partition has a free place', () => {
    const { add, take, consume, end, run, replica, configure } = createPartitionShard({ partition_concurrency: 3 });
    add('a', 3);
    consume(WORKER_B, 2);
    take();
    configure(ONE_IN_FLIGHT);
    end(WORKER_B);
    replica.advance(1000);
    add('b');
    expect(take()).to.deep.equal([[4, 'b', 1, 0]]);
    const idleWorker = WORKER_B + 1;
    expect(run(idleWorker, 'queue.consume', [5, 1000, 0, false]).outcome?.form).to.equal('pending');
    expect(servedWaiters(run(WORKER_A, 'queue.ack', [[[3, 1]], []]))).to.deep.equal([[idleWorker, [[1, 'a', 2, 0]]]]);
  });

  it('expires the jobs that it holds back, also if their timers are late', () => {
    const { add, take, replica, stop, ack, workAll, states } = createPartitionShard(ONE_IN_FLIGHT);
    add('a');
    add('a', 3000, { expire_ms: 500 });
    add('a');
    take();
    replica.advance(400);
    expect(replica.query('queue.find', [], 'jobs')).to.have.property('4', 400);
    ack(WORKER_A, 1, 1);
    stop(100);
    expect(Array.from({ length: 20 }, () => workAll()).flat()).to.deep.equal(['a']);
    expect(states()).to.deep.equal([0, 0, 0, 0]);
  });
});

describe('rate limit per partition', () => {
  it('limits each partition, and serves a waiting worker when the period ends', () => {
    const { add, workAll, run, replica, status, attributes } = createPartitionShard(ONE_PER_MINUTE);
    for (const partition of ['a', 'b', '']) add(partition, partition === 'b' ? 1 : 2);
    expect(workAll()).to.deep.equal(['', 'a', 'b', '']);
    expect(status('a')).to.deep.equal({ ready: 1, taken: 0, limit: 'rate', rate_limited_ms: MINUTE_MS + MARGIN_MS });
    expect(attributes(2)).to.deep.equal({ partition: 'a', partition_limit: 'rate' });
    run(WORKER_B, 'queue.consume', [5, 2 * MINUTE_MS, 0, false]);
    expect(servedWaiters(replica.advance(MINUTE_MS + MARGIN_MS - 1))).to.deep.equal([]);
    expect(servedWaiters(replica.advance(1))).to.deep.equal([[WORKER_B, [[2, 'a', 1, 0]]]]);
  });

  it('remembers the dequeued jobs of an empty partition for one period, and then has no rows', () => {
    const { add, ask, replica, tableNames } = createPartitionShard(ONE_PER_MINUTE);
    add('a');
    expect(ask(WORKER_A, 'queue.dequeue', [0])).to.not.equal(null);
    add('a');
    expect(ask(WORKER_A, 'queue.dequeue', [0])).to.equal(null);
    ask(PRODUCER, 'queue.discard', [2]);
    replica.advance(MINUTE_MS + MARGIN_MS);
    expect(tableNames().filter((name) => name.includes('partitions'))).to.deep.equal([]);
  });

  it("does not limit further partitions at the shard's maximum", () => {
    const { add, workAll } = createPartitionShard(ONE_PER_MINUTE, { throttled_partitions_max: 1 });
    add('a', 2);
    add('b', 2);
    expect(workAll()).to.deep.equal(['a', 'b', 'b']);
  });
});

describe('a change of the limits per partition', () => {
  const PARTITIONS = Array.from({ length: 2500 }, (_, i) => `tenant ${9999 - i}`);

  for (const [limit, lowered] of Object.entries({
    partition_concurrency: ONE_IN_FLIGHT,
    partition_rate: ONE_PER_MINUTE,
  }))
    it(`applies a lower ${limit} immediately, and a higher one over several entries`, () => {
      const { addEach, take, configure, runTimers } = createPartitionShard({ ...lowered, [limit]: 2 });
      addEach([...PARTITIONS, ...PARTITIONS]);
      expect([1000, 1000, 500].flatMap((count) => take(count))).to.have.length(2500);
      configure(lowered);
      expect(take(1000)).to.deep.equal([]);
      runTimers();
      configure({ [limit]: 0 });
      expect(runTimers()).to.equal(limit === 'partition_rate' ? 33 : 22);
      expect([1000, 1000, 1000].flatMap((count) => take(count))).to.have.length(2500);
    });

  it('starts no sweep if the values stay the same', () => {
    const { add, configure, runTimers } = createPartitionShard(ONE_IN_FLIGHT);
    add('a');
    configure(ONE_IN_FLIGHT);
    expect(runTimers()).to.equal(0);
  });
});

describe('partitions under the rules of release 0.3.0', () => {
  it('rejects the settings', () => {
    expect(createPartitionShard({}, {}, RULES_V4).configure(ONE_IN_FLIGHT)).to.equal('INVALID');
  });
});
