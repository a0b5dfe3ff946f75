/** Tests how idle BullMQ workers are notified, and how they return jobs that they have not started. */
import { expect } from 'chai';
import { RULES_V9 } from '../../../../../../node/engine/rules.js';
import { NEWEST_ENTRY_VERSION } from '../../../../../../node/raft/entry-batch.js';
import { NOTIFICATION_TIMEOUT_MS } from '../../../../../../node/services/queues/consumers/notified-workers.js';
import { encode } from '../../../../../../protocol/encoding/codec.js';
import { LIMITS } from '../../../../../../protocol/limits.js';
import { type ArgumentOf, OPERATIONS } from '../../../../../../protocol/schema/operations.js';
import { fromPairs, toPairs } from '../../../../../../protocol/schema/primitives/named-values.js';
import type { FetchFields } from '../../../../../../protocol/schema/services/queues/bullmq.js';
import { bullMQJob, settlement } from '../../../../../support/services/bullmq-jobs.js';
import { BullMQShard, NOW, QUEUE } from '../../../../../support/services/bullmq-shard.js';

/** Returns the number of delivered jobs, or 'PENDING'. */
function work(shard: BullMQShard, fields: FetchFields) {
  const pairs = toPairs<ArgumentOf<'bullmq.work'>[2][number]>({ most: 1, wait_ms: 60_000, ...fields });
  const response = shard.send('bullmq.work', [NOW, [], pairs]);
  return Array.isArray(response) ? response.length : response;
}

function withIdleWorkers(count: number, rulesVersion?: number): BullMQShard {
  const shard = new BullMQShard({}, rulesVersion);
  for (let i = 0; i < count; i++) work(shard, { token: '' });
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

describe('a BullMQ worker that starts to wait while another one is notified of the only job', () => {
  function withNotifiedWorker(idleWorkers: number, rulesVersion = NEWEST_ENTRY_VERSION): BullMQShard {
    const shard = withIdleWorkers(idleWorkers, rulesVersion);
    shard.add(bullMQJob('a'));
    return shard;
  }

  it('waits behind the other idle workers, and is notified in its turn if no worker fetches', () => {
    const shard = withNotifiedWorker(2);
    expect(work(shard, { token: '' })).to.equal('PENDING');
    expect([0, 1, 1].map((periods) => waiterCountOf(shard.pass(periods * NOTIFICATION_TIMEOUT_MS)))).to.eql([2, 1, 0]);
  });

  for (const [condition, idleWorkers, rulesVersion, fields] of [
    ['under the rules of release 0.9.0', 2, RULES_V9, {}],
    ['if no other worker waits', 1, NEWEST_ENTRY_VERSION, {}],
    ['if it has a rate limit', 2, NEWEST_ENTRY_VERSION, { limiter: [5, 1000] }],
  ] satisfies [string, number, number, FetchFields][])
    it(`is notified immediately ${condition}`, () => {
      expect(work(withNotifiedWorker(idleWorkers, rulesVersion), { token: '', ...fields })).to.equal(0);
    });
});

describe('a BullMQ fetch that takes the jobs of several notified workers', () => {
  for (const [title, rulesVersion, woken] of [
    ['no further worker under rules 9', RULES_V9, 0],
    ['one further worker', NEWEST_ENTRY_VERSION, 1],
  ] as const)
    it(`makes the next job wake ${title}`, () => {
      const shard = withIdleWorkers(3, rulesVersion);
      shard.add(bullMQJob('a'), bullMQJob('b'));
      shard.fetch(2);
      shard.add(bullMQJob('c'));
      expect(waiterCountOf(shard.pass())).to.equal(1 - woken);
    });
});

describe('a BullMQ fetch with `notify`', () => {
  it('leaves one job for each other notified worker', () => {
    const shard = withIdleWorkers(3);
    shard.add(...[...'abcd'].map((id) => bullMQJob(id)));
    expect([1, 2, 3].map(() => work(shard, { most: 5, notify: true }))).to.eql([2, 1, 1]);
  });

  it('waits if no job is ready, and then ends without the next job', () => {
    const shard = withIdleWorkers(0);
    expect(work(shard, { notify: true })).to.equal('PENDING');
    shard.add(bullMQJob('a'));
    expect([waiterCountOf(shard.pass()), shard.list('waiting')]).to.eql([0, ['a']]);
  });

  it('counts its jobs against the rate limit', () => {
    const shard = withIdleWorkers(0);
    shard.add(bullMQJob('a'), bullMQJob('b'));
    expect([1, 2].map(() => work(shard, { notify: true, limiter: [1, 1000] }))).to.eql([1, 1000]);
  });
});

describe('the early wakeup of BullMQ workers', () => {
  const add = {
    operation: OPERATIONS['bullmq.add'].number,
    session: 1,
    name: QUEUE,
    body: encode([NOW, [bullMQJob('a')], []]),
  };

  it('goes to the next worker while an earlier add is in flight, and to the first one again after that add', () => {
    const { machine } = withIdleWorkers(3).pair;
    const wake = (applied: number, expected: number) => machine.predictWakeup(add, { applied, expected })?.lane ?? 0;
    const first = wake(10, 11);
    expect([wake(10, 12), wake(11, 13), wake(13, 14)]).to.deep.equal([first + 1, first, first]);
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
