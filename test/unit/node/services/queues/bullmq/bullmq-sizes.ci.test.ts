/** Tests large BullMQ flows and values. The shard throws if an entry exceeds the work budget, or a response a frame. */
import { expect } from 'chai';
import { QUEUE_LIMITS } from '../../../../../../node/services/queues/core/limits.js';
import { ShardQueueService } from '../../../../../../node/services/queues/queues.js';
import { encode } from '../../../../../../protocol/encoding/codec.js';
import { fromPairs } from '../../../../../../protocol/schema/primitives/named-values.js';
import { bullMQKeyOf } from '../../../../../../protocol/schema/services/queues/bullmq-format.js';
import type { JobOptionEntry } from '../../../../../../protocol/schema/services/queues/job-options.js';
import { bullMQJob, childOf, settlement } from '../../../../../support/services/bullmq-jobs.js';
import { BullMQShard, NOW, QUEUE } from '../../../../../support/services/bullmq-shard.js';
import { patch } from '../../../../../support/stub.js';

const LARGE_TEXT = 'x'.repeat(999_000);
const times = <T>(length: number, create: (i: number) => T) => Array.from({ length }, (_, i) => create(i));

describe('large BullMQ flows and values', function () {
  this.timeout(120_000);

  it('drains a chain of 250 parents in several commands, and releases none of them', () => {
    const shard = new BullMQShard({ work_rows_max: 300 });
    shard.addFlow(
      ...times(250, (i) =>
        bullMQJob(`j${i}`, { children: Number(i < 249), ...(i > 0 && childOf(QUEUE, `j${i - 1}`)) }),
      ),
    );
    shard.pass();
    let cursor: readonly number[] = [];
    do {
      expect(shard.list('waiting')).to.eql(['j249']);
      [, cursor] = shard.send('bullmq.manage', [
        'drain',
        [
          ['state', 'waiting'],
          ['cursor', [...cursor]],
        ],
      ]);
    } while (cursor.length > 0);
    expect([shard.pass().list('waiting'), shard.list('waiting-children')]).to.eql([[], []]);
  });

  it('adds a child to a native parent that has 999 children', () => {
    const shard = new BullMQShard();
    shard.send('queue.add', [
      times(1000, (i): [Buffer, JobOptionEntry[]] => [encode(i), i === 0 ? [] : [['parent', [0, 'wait']]]]),
    ]);
    expect(shard.pass().add(bullMQJob('late', childOf(QUEUE, '1')))).to.eql(['late']);
    shard.pass();
  });

  it("fails the children of 100 parents in one command although the queue's metadata is large", () => {
    const shard = new BullMQShard();
    shard.addFlow(
      ...times(100, (i) => [
        bullMQJob(`p${i}`, { children: 1 }),
        bullMQJob(`c${i}`, childOf(QUEUE, `p${i}`, 'fail')),
      ]).flat(),
    );
    shard.send('line.update', [encode({ padding: LARGE_TEXT }), 0], bullMQKeyOf(QUEUE, 'meta'));
    shard.settle(
      ...shard
        .pass()
        .fetch(100)
        .map(([id]) => settlement(id, 'fail')),
    );
    expect(shard.pair.machine.work.spent).to.be.below(100 * 60);
    expect(shard.list('waiting')).to.have.lengthOf(100);
  });

  it('reads a bounded part of the results when it diagnoses a parent', () => {
    const shard = new BullMQShard({ queue: { ...QUEUE_LIMITS, parent_result_bytes_max: 1500 } });
    shard.addFlow(bullMQJob('parent', { children: 20 }), ...times(20, () => bullMQJob('', childOf(QUEUE, 'parent'))));
    shard.settle(
      ...shard
        .fetch(20)
        .slice(1, -1)
        .map(([id]) => settlement(id, 'complete', { result: encode('r'.repeat(1000)) })),
    );
    const { children } = (shard.pair.machine.service(ShardQueueService) as ShardQueueService).flows;
    const get = children.get.bind(children);
    let readCount = 0;
    patch(children, { get: (...key) => (++readCount > 3 ? expect.fail('too many records were read') : get(...key)) });
    const facts = fromPairs(shard.send('queue.why', [['id', 1]]) ?? []);
    expect(facts)
      .to.deep.include({ blocker: [QUEUE, 21] })
      .and.not.have.property('child_removed');
  });

  it('pages jobs, children and events with the largest bodies and results, also after a restart', () => {
    const shard = new BullMQShard();
    shard.send('queue.configure', [[['keep_ms', 60_000]]]);
    shard.add(bullMQJob('parent', { children: 2 }));
    for (const jobId of ['a', 'b']) shard.add(bullMQJob(jobId, childOf(QUEUE, 'parent'), LARGE_TEXT));
    for (const jobId of ['a', 'b']) {
      expect(shard.fetch(250)).to.have.lengthOf(1);
      shard.send('bullmq.change', [jobId, 'progress', [['text', 'p'.repeat(65_000)]]]);
      shard.settle(settlement(jobId, 'complete', { result: encode(LARGE_TEXT) }));
    }
    shard.pair.restartRebuiltReplica(true);
    expect(fromPairs(shard.send('bullmq.job', ['a', ['body', 'result', 'saved']])).parts).to.have.lengthOf(1);
    expect(shard.send('bullmq.children', ['parent', ['processed'], 0, 10])[2]).to.equal(1);
    expect(shard.send('queue.children', [1, 0, 10])?.[1]).to.have.lengthOf(1);
    shard.send('queue.get', [2]);
    shard.send('queue.recall', [2]);
    shard.send('queue.report', [2]);
    shard.send('queue.result', [2, true]);
    shard.send('queue.jobs', [['state', 'completed']]);
    shard.send('queue.completed', [0, 0, 10]);
    shard.send('queue.events', [0]);
    shard.send('queue.listen', [0, 10, 0]);
    shard.send('queue.follow', [['job', 2]]);
  });

  it('ends a command early if its deduplication ids are costly to escape', () => {
    const jobs = times(25, (i) => bullMQJob('', { dedup: String(i).padEnd(16_384, '%') }));
    expect(new BullMQShard().add(...jobs))
      .to.be.an('array')
      .with.lengthOf.below(10);
  });

  it('loads the rows of the longest queue name, deduplication id, token and failure again', () => {
    const shard = new BullMQShard();
    const [queue, text] = [`{t}${'€'.repeat(250)}`, '€'.repeat(16_384)];
    const child = bullMQJob('child', { ...childOf(queue, 'parent', 'ignore'), dedup: text, priority: 2 ** 21 });
    shard.send('bullmq.add', [NOW, [bullMQJob('parent', { children: 1 }), child], []], queue);
    shard.send(
      'bullmq.work',
      [
        NOW,
        [],
        [
          ['most', 1],
          ['token', text],
          ['limiter', [1, Number.MAX_SAFE_INTEGER]],
        ],
      ],
      queue,
    );
    shard.pair.restartRebuiltReplica(true);
    const failure = settlement('child', 'fail', { token: text, error: [text, ''] });
    expect(shard.send('bullmq.work', [NOW, [failure], []], queue)).to.be.a('number');
    shard.pair.restartRebuiltReplica(true);
    shard.pair.compare();
  });
});
