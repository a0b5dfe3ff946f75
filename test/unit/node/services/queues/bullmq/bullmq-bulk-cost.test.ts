/** Tests the work that BullMQ's bulk calls do for each job, which determines their number of log entries. */
import { expect } from 'chai';
import { ShardQueueService } from '../../../../../../node/services/queues/queues.js';
import type { BullMQJobState } from '../../../../../../protocol/schema/services/queues/bullmq.js';
import { bullMQJob, settlement } from '../../../../../support/services/bullmq-jobs.js';
import { BullMQShard, NOW } from '../../../../../support/services/bullmq-shard.js';
import { patch } from '../../../../../support/stub.js';

const IDS = Array.from({ length: 150 }, (_, i) => `j${i}`);

function createShard(state: BullMQJobState): BullMQShard {
  const shard = new BullMQShard();
  shard.add(...IDS.map((id) => bullMQJob(id, state === 'delayed' ? { due: NOW + 60_000 } : {})));
  while (shard.pass().list('waiting').length > 0)
    shard.settle(...shard.fetch(50).map(([id]) => settlement(id, state === 'failed' ? 'fail' : 'complete')));
  expect(shard.list(state)).to.eql(IDS);
  return shard;
}

/** Returns the work per job, in rows. */
function runBulkCall(shard: BullMQShard, action: 'promote' | 'retry' | 'clean', state: BullMQJobState): number {
  let rows = 0;
  let cursor: readonly number[] = [];
  do {
    [, cursor] = shard.send('bullmq.manage', [
      action,
      [
        ['state', state],
        ['cursor', [...cursor]],
      ],
    ]);
    rows += shard.pair.machine.work.spent;
  } while (cursor.length > 0);
  return rows / IDS.length;
}

describe('the cost of BullMQ bulk calls', () => {
  for (const [action, state, rows_max] of [
    ['promote', 'delayed', 8],
    ['retry', 'failed', 10],
    ['clean', 'completed', 9],
  ] as const)
    it(`counts at most ${rows_max} rows to ${action} a ${state} job`, () => {
      const shard = createShard(state);
      expect(runBulkCall(shard, action, state)).to.be.at.most(rows_max);
      expect([shard.pass().list(state), shard.list('waiting')]).to.eql([[], action === 'clean' ? [] : IDS]);
    });

  it('counts the delayed jobs without visiting their blocks when it promotes them', () => {
    const shard = createShard('delayed');
    const { lifecycle } = shard.pair.machine.service(ShardQueueService) as ShardQueueService;
    patch(lifecycle.positions.index, { count: () => expect.fail('visited all blocks') });
    runBulkCall(shard, 'promote', 'delayed');
  });
});
