/** Tests the BullMQ operations on native jobs, at the shard's limits, and with staged flows. */
import { expect } from 'chai';
import { CACHE_LINE_LIMITS } from '../../../../../../node/services/cache/limits.js';
import { QUEUE_LIMITS } from '../../../../../../node/services/queues/core/limits.js';
import { encode } from '../../../../../../protocol/encoding/codec.js';
import { fromPairs } from '../../../../../../protocol/schema/primitives/named-values.js';
import { HELD_LINE_STATE, TAKE_MODE } from '../../../../../../protocol/schema/services/cache.js';
import { bullMQKeyOf } from '../../../../../../protocol/schema/services/queues/bullmq-format.js';
import { bullMQJob, childOf, settlement } from '../../../../../support/services/bullmq-jobs.js';
import { BullMQShard, CLIENT, NOW, OTHER_CLIENT, QUEUE } from '../../../../../support/services/bullmq-shard.js';

const BODY = encode('native');

describe('BullMQ operations on native jobs', () => {
  it('gives no position to a job with a partition that a paused message group delays', () => {
    const shard = new BullMQShard();
    shard.add(bullMQJob('first'));
    shard.send('queue.pause', ['g', 100]);
    shard.send('queue.add', [
      [
        [
          BODY,
          [
            ['group', 'g'],
            ['partition', 'p'],
          ],
        ],
      ],
    ]);
    expect(shard.pass(100).fetch(5)).to.have.lengthOf(2);
  });

  it('keeps a recurring job when it is promoted', () => {
    const shard = new BullMQShard();
    shard.send('queue.produce', [[[BODY, 0, 9, '', 0]], 5000]);
    shard.send('bullmq.change', [1, 'promote', []]);
    expect([shard.pass().list('delayed'), shard.list('waiting')]).to.eql([['1'], ['2']]);
  });

  it('keeps waiting for a dead child with the policy `wait` after the parent gets a BullMQ child', () => {
    const shard = new BullMQShard();
    shard.send('queue.add', [
      [
        [BODY, []],
        [BODY, [['parent', [0, 'wait']]]],
      ],
    ]);
    shard.fetch();
    shard.settle(settlement(2, 'fail'));
    shard.add(bullMQJob('late', childOf(QUEUE, '1')));
    shard.fetch();
    shard.settle(settlement('late', 'complete'));
    expect(shard.pass().stateOf(1)).to.equal('waiting-children');
  });

  /** Job 1 is in flight. Its ignored child 2 died, and was removed after the child records had become final. */
  function createShardWithStaleRecord(parentBody: Buffer): BullMQShard {
    const shard = new BullMQShard();
    shard.send('queue.add', [
      [
        [parentBody, []],
        [BODY, [['parent', [0, 'ignore']]]],
      ],
    ]);
    shard.fetch();
    shard.settle(settlement(2, 'fail', { keep: 0 }));
    shard.fetch();
    return shard;
  }

  it("does not wait for a removed child, whatever policy the parent's body declares", () => {
    const shard = createShardWithStaleRecord(encode({ data: '', opts: '', timestamp: 1, children: [['2', 'wait']] }));
    shard.add(bullMQJob('late', childOf(QUEUE, '1')));
    shard.fetch();
    shard.settle(settlement('late', 'complete'));
    shard.settle(settlement(1, 'complete'));
    expect(shard.stateOf(1)).to.equal('completed');
  });

  it('does not mistake a removed child for a pending one after the parent spawns another', () => {
    const shard = createShardWithStaleRecord(BODY);
    shard.send('queue.spawn', [1, 1, [['call', 1]], [[QUEUE, BODY, [['parent', [0, 'fail']]]]]]);
    const { blocker } = fromPairs(shard.send('queue.why', [['id', 1]]) ?? []);
    shard.send('queue.discard', [3]);
    shard.send('queue.retry', [1]);
    expect([blocker, shard.pass().stateOf(1)]).to.eql([[QUEUE, 3], 'failed']);
  });
});

describe('the lock of a BullMQ job', () => {
  it('refuses the delivery and the token of a worker whose job has stalled', () => {
    const shard = new BullMQShard();
    shard.add(bullMQJob('job'));
    shard.send('bullmq.work', [
      NOW,
      [],
      [
        ['most', 1],
        ['lock_ms', 10],
        ['token', 'old'],
      ],
    ]);
    shard.send('lane.confirm', [[]]);
    shard.pass(10).send('bullmq.manage', ['stalled', [['state', 'active']]]);
    shard.fetch();
    const locks = [{ delivery: 1 }, { token: 'old' }, { delivery: 2 }];
    expect(locks.map((lock) => shard.settle(settlement('job', 'complete', lock)))).to.eql([
      'WRONG_STATE',
      'WRONG_STATE',
      0,
    ]);
  });
});

describe('a BullMQ job scheduler', () => {
  it('adds one next job if a redelivered job advances it again', () => {
    const shard = new BullMQShard();
    const [producer = ''] = shard.send('bullmq.schedule', ['id', 'upsert', [['every', 1000]]]) ?? [];
    for (const _ of [1, 2]) shard.send('bullmq.schedule', ['id', 'advance', [['producer', producer]]]);
    expect(shard.list('delayed')).to.eql(['repeat:id:1000']);
  });
});

describe('the successor of an active BullMQ job', () => {
  it('is rejected once failed predecessors have filled the queue', () => {
    const shard = new BullMQShard({ queue: { ...QUEUE_LIMITS, messages_max: 2 } });
    const job = bullMQJob('', { dedup: 'id', keep_last: true });
    shard.add(job);
    const verdicts = [1, 2, 3, 4].map(() => {
      const [[id = 0] = []] = shard.fetch();
      const verdict = shard.add(job);
      shard.settle(settlement(id, 'fail'));
      return verdict;
    });
    expect(verdicts).to.eql([['1'], ['3'], ['5'], 'QUEUE_FULL']);
  });
});

describe('a BullMQ flow that takes several log entries', () => {
  const PARENT = bullMQJob('parent', { children: 2 });
  const CHILDREN = ['a', 'b'].map((jobId) => bullMQJob(jobId, childOf(QUEUE, 'parent')));
  const commit = (shard: BullMQShard) => shard.send('bullmq.add', [NOW, [PARENT], [['staged', [7, 2]]]]);
  const uploadTablesOf = ({ pair }: BullMQShard) => pair.tableNames.filter((name) => name.startsWith('bullmq'));

  it('is completed after a restore from a backup if it was committed, and is otherwise discarded with its session', () => {
    const shard = new BullMQShard({ work_rows_max: 1 });
    shard.send('bullmq.stage', [6, [bullMQJob('uncommitted')]]);
    shard.send('bullmq.stage', [7, CHILDREN]);
    commit(shard);
    shard.pair.restoreBackup();
    shard.endSession(CLIENT);
    expect([shard.pass().list('waiting'), uploadTablesOf(shard)]).to.eql([['a', 'b'], []]);
  });

  it('adds nothing if a staged part is missing', () => {
    const shard = new BullMQShard();
    shard.send('bullmq.stage', [7, CHILDREN.slice(1)]);
    expect([commit(shard), shard.pass().stateOf('parent')]).to.eql(['INVALID', undefined]);
  });

  it('releases the parent if its last child is refused after the others have completed', () => {
    const shard = new BullMQShard();
    shard.add(bullMQJob('a'), bullMQJob('other', { children: 1 }), bullMQJob('b', childOf(QUEUE, 'other')));
    shard.fetch();
    shard.settle(settlement('a', 'complete'));
    shard.send('bullmq.stage', [7, CHILDREN]);
    commit(shard);
    expect(shard.pass().stateOf('parent')).to.equal('waiting');
  });

  it('loses no job if its deduplication ids reach the limit of cache keys', () => {
    const shard = new BullMQShard({ cacheLines: { ...CACHE_LINE_LIMITS, cache_keys_max: 1 } });
    shard.addFlow(...['a', 'b'].map((dedup) => bullMQJob(dedup, { dedup, ttl_ms: 1000 })));
    expect(shard.pass().list('waiting')).to.eql(['a', 'b']);
  });

  /** Returns the start of a flow, which uses up the work of a command by attaching two jobs with large results. */
  function prepareCostlyJobs(shard: BullMQShard, parent: string) {
    const children = [1, 2].map((i) => {
      shard.add(bullMQJob(parent + i));
      shard.fetch();
      shard.settle(settlement(parent + i, 'complete', { result: encode('r'.repeat(800_000)) }));
      return bullMQJob(parent + i, childOf(QUEUE, parent));
    });
    return [bullMQJob(parent, { children: 2 }), ...children];
  }

  it('loses no job if two flows have waited for one key, which a cache takes again before they continue', () => {
    const shard = new BullMQShard({ work_rows_max: 1000 });
    const key = bullMQKeyOf(QUEUE, 'deduplication', 'id');
    const flows = ['p', 'q'].map((parent) => [
      ...prepareCostlyJobs(shard, parent),
      bullMQJob(`${parent}-last`, { dedup: 'id', ttl_ms: 1000 }),
    ]);
    const [grant = 0] = shard.send('line.take', [TAKE_MODE.S, 0], key, OTHER_CLIENT) as readonly number[];
    for (const jobs of flows) expect(shard.addFlow(...jobs)).to.equal('PENDING');
    shard.send('line.take', [TAKE_MODE.S, 0], key);
    shard.send('line.give', [[key, grant, HELD_LINE_STATE.I, 0, null]], '', OTHER_CLIENT);
    expect(shard.pass().list('waiting')).to.include('p-last');
    expect(uploadTablesOf(shard)).to.eql([]);
  });
});
