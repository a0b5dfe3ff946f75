/** Tests the operations with which an imported BullMQ job keeps its id. */
import { expect } from 'chai';
import { encode } from '../../../../../../protocol/encoding/codec.js';
import { fromPairs } from '../../../../../../protocol/schema/primitives/named-values.js';
import type { BullMQJobFields } from '../../../../../../protocol/schema/services/queues/bullmq.js';
import { bullMQJob } from '../../../../../support/services/bullmq-jobs.js';
import { BullMQShard, NOW } from '../../../../../support/services/bullmq-shard.js';

const history: BullMQJobFields['history'] = [[['attemptsMade', encode(1)]], ['line'], 1000, 2000, NOW - 5000];
const inventoryOf = (shard: BullMQShard) => fromPairs(shard.send('bullmq.inventory', [])[0]);

describe('the ids of imported BullMQ jobs', () => {
  it('generates ids above the highest reservation, and finds an imported job by its numeric id', () => {
    const shard = new BullMQShard();
    for (const last_id of [51, 7]) expect(shard.send('bullmq.reserve', [['last_id', last_id]])).to.equal(51);
    expect(shard.add(bullMQJob('51', { history }), bullMQJob(''))).to.deep.equal(['51', '53']);
    expect(['50', '51', '52'].map((id) => shard.stateOf(id))).to.deep.equal([undefined, 'waiting', undefined]);
  });

  it('adds no imported job with an id that the queue has generated', () => {
    const shard = new BullMQShard();
    shard.add(bullMQJob(''), bullMQJob('1', { history }));
    expect(shard.list('waiting')).to.deep.equal(['1']);
  });

  it('does not count the native ID of a job with a custom id as issued', () => {
    const shard = new BullMQShard();
    shard.add(bullMQJob(''), bullMQJob('own'));
    expect(inventoryOf(shard)).to.include({ last_id: 2, issued_id: 1 });
  });

  it('retains full commands of completed jobs within the work budget, and records no events for them', () => {
    const shard = new BullMQShard();
    shard.send('queue.configure', [
      [
        ['keep_ms', 60_000],
        ['lifecycle_events', true],
      ],
    ]);
    const jobs = Array.from({ length: 250 }, (_, i) => bullMQJob(`done ${i}`, { history, result: encode('1') }));
    for (let start = 0; start < jobs.length;) start += shard.add(...jobs.slice(start)).length;
    expect(shard.pass().list('completed')).to.have.length(250);
    expect(shard.send('bullmq.manage', ['trim_events', []])[0]).to.equal(0);
  });
});
