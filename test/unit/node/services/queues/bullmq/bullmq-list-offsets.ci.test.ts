/** Tests that a listing of BullMQ jobs reaches a large offset without visiting the jobs before it. */
import { expect } from 'chai';
import { RULES_V6 } from '../../../../../../node/engine/rules.js';
import { NEWEST_ENTRY_VERSION } from '../../../../../../node/raft/entry-batch.js';
import type { MessageStore } from '../../../../../../node/services/messages/message-store.js';
import { seekOffset } from '../../../../../../node/services/queues/bullmq/list-offsets.js';
import { ShardQueueService } from '../../../../../../node/services/queues/queues.js';
import { SEGMENT_JOBS } from '../../../../../../node/services/queues/retention/list-segments.js';
import type { BullMQJobFields, BullMQJobState } from '../../../../../../protocol/schema/services/queues/bullmq.js';
import { bullMQJob, settlement } from '../../../../../support/services/bullmq-jobs.js';
import { BullMQShard, NOW, QUEUE } from '../../../../../support/services/bullmq-shard.js';
import { listIds } from '../../../../../support/services/queue-invariants.js';
import { stub } from '../../../../../support/stub.js';

const JOB_COUNT = 1500;
const BATCH = 250;
/** The most jobs that a listing may visit before its offset. */
const VISITED_MAX = 700;

const lifecycleOf = ({ pair }: BullMQShard) => (pair.machine.service(ShardQueueService) as ShardQueueService).lifecycle;

function add(shard: BullMQShard, count: number, fieldsOf: (i: number) => BullMQJobFields = () => ({})): void {
  for (let first = 0; first < count; first += BATCH) {
    const jobs = Array.from({ length: Math.min(BATCH, count - first) }, (_, i) => bullMQJob('', fieldsOf(first + i)));
    while (jobs.length > 0) jobs.splice(0, shard.add(...jobs).length);
  }
}

function finishAll(shard: BullMQShard, action: 'complete' | 'fail'): void {
  for (let jobs = shard.fetch(50); jobs.length > 0; jobs = shard.fetch(50))
    shard.settle(...jobs.reverse().map(([id]) => settlement(id, action)));
  shard.pass();
}

/** Checks pages from both ends against the whole list. Returns the most jobs that one of them visited first. */
function checkPages(shard: BullMQShard, state: BullMQJobState, size: number): number {
  let visited_max = 0;
  for (const reverse of [false, true]) {
    const ids = listIds(lifecycleOf(shard), QUEUE, state, reverse).map(String);
    expect(ids).to.have.length(size);
    for (const offset of [255, 256, 257, 511, 512, 513, 700, 833, 1024, 1201, size - 1, size].filter(
      (n) => n <= size,
    )) {
      const [page] = shard.send('bullmq.list', [
        state,
        [
          ['offset', offset],
          ['most', 3],
          ['reverse', reverse],
        ],
      ]);
      expect(page, `offset ${offset}, reverse: ${reverse}`).to.eql(ids.slice(offset, offset + 3));
      visited_max = Math.max(visited_max, offset - seekOffset(lifecycleOf(shard), QUEUE, state, offset, reverse)[1]);
    }
  }
  return visited_max;
}

describe('a page of BullMQ jobs at a large offset', () => {
  const FILLS: Record<string, readonly [BullMQJobState, (shard: BullMQShard) => void]> = {
    'waiting jobs': ['waiting', (shard) => add(shard, JOB_COUNT)],
    'waiting jobs, of which some are in the position index': [
      'waiting',
      (shard) => {
        add(shard, 100, (i) => (i % 2 === 0 ? { priority: 30 } : { due: NOW + 60_000 }));
        add(shard, JOB_COUNT, (i) => (i % 3 === 0 ? { front: true } : i % 3 === 1 ? { due: NOW + 10 } : {}));
        shard.pass(10);
      },
    ],
    'prioritized jobs': [
      'prioritized',
      (shard) => {
        add(shard, 100, (i) => (i % 2 === 0 ? { front: true } : { due: NOW + 60_000 }));
        add(shard, JOB_COUNT, (i) => ({ priority: 1 + (i % 15) }));
      },
    ],
    'delayed jobs': [
      'delayed',
      (shard) => {
        add(shard, 100, () => ({ priority: 30 }));
        add(shard, JOB_COUNT, (i) => ({ due: NOW + 60_000 + (i % 7) }));
      },
    ],
    'active jobs': [
      'active',
      (shard) => {
        add(shard, JOB_COUNT + 100, (i) => ({ priority: i % 3 }));
        for (let count = 0; count < JOB_COUNT;) count += shard.fetch(Math.min(BATCH, JOB_COUNT - count)).length;
      },
    ],
    'failed jobs': [
      'failed',
      (shard) => {
        add(shard, JOB_COUNT);
        finishAll(shard, 'fail');
      },
    ],
  };
  for (const [title, [state, fill]] of Object.entries(FILLS))
    it(`skips most earlier ${title}`, () => {
      const shard = new BullMQShard();
      shard.pair.withoutComparing(() => fill(shard));
      expect(checkPages(shard, state, JOB_COUNT)).to.be.at.most(VISITED_MAX);
    });

  it('skips most earlier completed jobs after removals and a restart, and equally on all replicas', () => {
    const shard = new BullMQShard();
    shard.pair.withoutComparing(() => {
      add(shard, JOB_COUNT);
      finishAll(shard, 'complete');
    });
    // Empties the second segment from its newest job on, thins out the fourth, and takes the last job of the fifth.
    const ids = listIds(lifecycleOf(shard), QUEUE, 'completed');
    const removed = [
      ...ids.slice(SEGMENT_JOBS, 2 * SEGMENT_JOBS).reverse(),
      ...ids.slice(3 * SEGMENT_JOBS, 4 * SEGMENT_JOBS).filter((_, i) => i % 8 > 0),
      ids[5 * SEGMENT_JOBS - 1] as number,
    ];
    shard.pair.withoutComparing(() => {
      for (const id of removed) shard.send('bullmq.change', [id, 'remove', []]);
    });
    shard.pair.restartRebuiltReplica(true);
    add(shard, removed.length);
    finishAll(shard, 'complete');
    shard.pair.compare();
    expect(checkPages(shard, 'completed', JOB_COUNT)).to.be.at.most(2 * SEGMENT_JOBS);
  });

  it('does not search a queue of over 2,000,000 unfinished jobs, which would block the event loop', () => {
    const messages = stub<MessageStore>({ find: () => stub({ size: 2_000_001 }) });
    expect(seekOffset(stub({ messages }), QUEUE, 'waiting', 1000, false)).to.eql([[], 0]);
  });

  it('stores no segments under rules 6, and lists the earlier jobs correctly after the rules switch', () => {
    const shard = new BullMQShard({}, RULES_V6);
    add(shard, 600);
    finishAll(shard, 'complete');
    expect(seekOffset(lifecycleOf(shard), QUEUE, 'completed', 600, false)).to.eql([[], 0]);
    shard.pair.rulesVersion = NEWEST_ENTRY_VERSION;
    add(shard, 600);
    finishAll(shard, 'complete');
    expect(checkPages(shard, 'completed', 1200)).to.be.at.most(600);
  });
});
