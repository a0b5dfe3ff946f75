/** Tests the storage of unique jobs across the switch to the rules that store them in blocks. */
import { expect } from 'chai';
import { RULES_V10 } from '../../../../../../node/engine/rules.js';
import { encode } from '../../../../../../protocol/encoding/codec.js';
import type { JobOptionEntry } from '../../../../../../protocol/schema/services/queues/job-options.js';
import { createQueueShard, PRODUCER, WORKER_A } from '../../../../../support/services/queue-shard-fixture.js';

function createShard(version?: number) {
  const shard = createQueueShard({}, version);
  const add = (unique: string) => {
    const options: JobOptionEntry[] = [
      ['unique', unique],
      ['on_duplicate', 'replace'],
    ];
    shard.ask(PRODUCER, 'queue.add', [[[encode(unique), options]]]);
  };
  const countRows = (table: string) =>
    [...shard.tables.rows()].filter(([key]) => key.toString('utf8', 0, key.indexOf(0)) === table).length;
  return {
    ...shard,
    add,
    take: () => (shard.consume(WORKER_A, 100) as unknown[][]).map(([id]) => id),
    countRows: () => ({ single: countRows('queues.unique'), blocks: countRows('queues.unique.blocks') }),
  };
}

describe('the rows of unique jobs', () => {
  it('share one stored row for 16 consecutive jobs', () => {
    const shard = createShard();
    for (let i = 1; i < 64; i++) shard.add(`key ${i}`);
    expect(shard.countRows()).to.eql({ single: 0, blocks: 4 });
  });

  it('keep a list in order whose first job was added under rules 10, and leave no row behind', () => {
    const shard = createShard(RULES_V10);
    shard.add('key');
    expect(shard.take()).to.eql([1]);
    expect(shard.countRows()).to.eql({ single: 1, blocks: 0 });
    shard.switchRules();
    shard.add('key');
    expect(shard.countRows()).to.eql({ single: 1, blocks: 1 });
    expect(shard.take()).to.eql([]);
    shard.ack(WORKER_A, 1, 1);
    expect(shard.take()).to.eql([2]);
    shard.ack(WORKER_A, 2, 1);
    expect(shard.countRows()).to.eql({ single: 0, blocks: 0 });
  });
});
