/** Tests schedules that catch up on runs from before their shard's timeline began. */
import { expect } from 'chai';
import type { PagedIndex } from '../../../../../node/engine/tables/paged-table.js';
import { encode } from '../../../../../protocol/encoding/codec.js';
import { createQueueShard, PRODUCER } from '../../../../support/services/queue-shard-fixture.js';

describe('an interval schedule that started before the cluster did', () => {
  it('produces each overdue run, and never has a negative due time, which no index key can hold', () => {
    const { ask, replica, states, tables } = createQueueShard();
    const { store, codec } = tables.lookUp('queues.schedules.due');
    (store as typeof store & PagedIndex<unknown, number>).observe((key) => codec?.key.encode(key));
    const start = replica.machine.timeline.wallAt(replica.time) - 4500;
    ask(PRODUCER, 'schedule.set', [['tick', encode(0), 4, '', '', 1000, false], false, start, 0]);
    replica.advance(1);
    expect(states()[0]).to.equal(5);
    replica.advance(499);
    expect(states()[0]).to.equal(6);
  });
});
