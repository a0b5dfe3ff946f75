/** Tests that no sequence of valid-looking records can corrupt a shard, or make its replicas differ. */
import { expect } from 'chai';
import { ConcordError } from '../../../protocol/errors.js';
import type { RestoreRecord } from '../../../protocol/schema/services/queues/queue-restore.js';
import { QUEUES } from '../job-mix.js';
import { RandomChoices } from '../random-choices.js';
import { ReplicaPair } from '../replica-pair.js';
import { describeQueue, drain } from './queue-views.js';
import { buildRandomQueues } from './restore-mix.js';
import { createExporter, ShardDriver } from './shard-driver.js';

const SEEDS = Number(process.env['RESTORE_SEEDS'] ?? 4);
const IDS = 12;

/** Maps all IDs to a few, so that the records of unrelated jobs meet. */
function renumber([kind, fields]: RestoreRecord, random: RandomChoices): RestoreRecord {
  const isId = (i: number) => (i === 0 && !/pause|turn|schedule/.test(kind)) || (i === 2 && kind === 'child');
  return [kind, fields.map((field, i) => (isId(i) ? 1 + random.below(IDS) : field))] as never;
}

describe('the records of random queues, in a random order and with random IDs', function () {
  this.timeout(600_000);

  it('leave queues that keep their invariants, can be drained, and leave no job data behind', () => {
    let appliedCount = 0;
    for (let seed = 0; seed < SEEDS; seed++) {
      const random = new RandomChoices(seed);
      const records = buildRandomQueues(12 * seed).flatMap(({ pair }) =>
        QUEUES.flatMap((queue) =>
          [...createExporter(pair).steps(queue, 'jobs'), ...createExporter(pair).steps(queue, 'links')].flatMap(
            (step) => (step[0] === 'record' ? [step[2]] : []),
          ),
        ),
      );
      const shard = new ShardDriver(new ReplicaPair('s0', {}));
      shard.setClock(1_800_000_000_000);
      for (const queue of QUEUES)
        shard.send('queue.restore_begin', ['a', [['reposition', random.chance(0.5)]], IDS], queue);
      const cursors = new Map<string, number>();
      for (let position = 1; position <= 300; position++) {
        const queue = random.pick(QUEUES);
        try {
          cursors.set(
            queue,
            shard.send('queue.restore', ['a', 0, [[position, renumber(random.pick(records), random)]]], queue),
          );
          appliedCount++;
        } catch (error) {
          if (!(error instanceof ConcordError)) throw error;
        }
        shard.pair.checkInvariants();
      }
      for (const queue of QUEUES) describeQueue(shard, queue);
      if (random.chance(0.7)) {
        for (const queue of QUEUES) shard.send('queue.restore_end', ['a', cursors.get(queue) ?? 0, true], queue);
        drain(shard, QUEUES);
      }
      for (const queue of [...QUEUES, ...QUEUES]) shard.deleteQueue(queue);
      shard.pass(3_600_000);
      const remaining = shard.pair.tableNames.filter((name) => /^(messages|queues\.)/.test(name));
      expect(
        remaining.filter((name) => !/ids|generations|settings|counter|sequences|readers|removals/.test(name)),
        `seed ${seed}`,
      ).to.deep.equal([]);
      shard.pair.restartRebuiltReplica(true);
      shard.pair.compare();
    }
    expect(appliedCount).to.be.above(100 * SEEDS);
  });
});
