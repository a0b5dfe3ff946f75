/** Tests how idle BullMQ workers are notified, and how they return jobs that they have not started. */
import { expect } from 'chai';
import { NOTIFICATION_TIMEOUT_MS } from '../../../../../../node/services/queues/consumers/notified-workers.js';
import { LIMITS } from '../../../../../../protocol/limits.js';
import { fromPairs } from '../../../../../../protocol/schema/primitives/named-values.js';
import { bullMQJob, settlement } from '../../../../../support/services/bullmq-jobs.js';
import { BullMQShard, NOW, QUEUE } from '../../../../../support/services/bullmq-shard.js';

function withIdleWorkers(count: number): BullMQShard {
  const shard = new BullMQShard();
  for (let i = 0; i < count; i++)
    shard.send('bullmq.work', [
      NOW,
      [],
      [
        ['most', 1],
        ['wait_ms', 60_000],
        ['token', ''],
      ],
    ]);
  return shard;
}
const waiterCountOf = (shard: BullMQShard) => fromPairs(shard.send('queue.why', [])).waiters;

describe('idle BullMQ workers', () => {
  it('wake once per ready job, and hold none of the jobs', () => {
    const shard = withIdleWorkers(5);
    shard.add(bullMQJob('a'), bullMQJob('b'));
    expect([waiterCountOf(shard), shard.list('waiting')]).to.eql([3, ['a', 'b']]);
    for (const _ of 'ab') shard.fetch();
    expect(waiterCountOf(shard.pass(NOTIFICATION_TIMEOUT_MS))).to.equal(3);
  });

  it('wake one after another while the notified workers do not fetch', () => {
    const shard = withIdleWorkers(5);
    shard.add(bullMQJob('a'));
    expect([0, 1, 1].map((periods) => waiterCountOf(shard.pass(periods * NOTIFICATION_TIMEOUT_MS)))).to.eql([4, 3, 2]);
  });

  it("can outnumber the window of their session's commands", () => {
    expect(waiterCountOf(withIdleWorkers(LIMITS.window_max + 1))).to.equal(LIMITS.window_max + 1);
  });
});

describe('a returned BullMQ job', () => {
  it('keeps its position and does not count against the rate limit, and a stale return is ignored', () => {
    const shard = new BullMQShard();
    shard.add(...[...'abcd'].map((id) => bullMQJob(id)));
    shard.send('bullmq.work', [
      NOW,
      [],
      [
        ['most', 3],
        ['limiter', [3, 1000]],
      ],
    ]);
    const returns = [...'bcd?'].map((id) => settlement(id, 'return', { delivery: 1 }));
    shard.send('bullmq.work', [NOW, returns, [['limiter', [3, 1000]]]]);
    expect(shard.pass().list('waiting')).to.eql(['b', 'c', 'd']);
    expect(fromPairs(shard.send('bullmq.status', [])).window?.[0]).to.equal(1);
  });
});

describe('the read of expiring locks', () => {
  const LOCK_MS = 1000;
  function withActiveJobs(batches: number): BullMQShard {
    const shard = new BullMQShard();
    for (let i = 0; i < batches; i++) {
      shard.add(...Array.from({ length: 250 }, () => bullMQJob('')));
      shard.send('bullmq.work', [
        NOW,
        [],
        [
          ['most', 250],
          ['lock_ms', LOCK_MS],
        ],
      ]);
    }
    // The next command confirms the last delivery, which starts its locks.
    shard.settle();
    return shard;
  }
  const read = (shard: BullMQShard, within_ms: number) => shard.send('bullmq.expiring', [[QUEUE, 'other'], within_ms]);

  it('reports a queue only if a lock ends within the given time', () => {
    const shard = withActiveJobs(1);
    expect([read(shard, LOCK_MS / 2), read(shard, LOCK_MS)]).to.eql([
      [false, false],
      [true, false],
    ]);
    expect(read(shard.pass(LOCK_MS), 0)).to.eql([true, false]);
  });

  it('reports a queue with more active jobs than it examines', () => {
    expect([8, 9].map((batches) => read(withActiveJobs(batches), 0)[0])).to.eql([false, true]);
  });
});
