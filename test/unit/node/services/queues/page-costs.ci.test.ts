/** Tests that one request finds a page, however many jobs or schedulers precede it. */
import { expect } from 'chai';
import { encode } from '../../../../../protocol/encoding/codec.js';
import { type ArgumentOf, OPERATIONS } from '../../../../../protocol/schema/operations.js';
import { fromPairs, toPairs, type ValuesByName } from '../../../../../protocol/schema/primitives/named-values.js';
import { bullMQKeyOf } from '../../../../../protocol/schema/services/queues/bullmq-format.js';
import { bullMQJob, childOf, settlement } from '../../../../support/services/bullmq-jobs.js';
import { BullMQShard, QUEUE } from '../../../../support/services/bullmq-shard.js';

type Field = ArgumentOf<'queue.jobs'>[number];

describe('one request for a page of jobs', () => {
  const [COMPLETED, TOTAL] = [2100, 23_000];
  let shard: BullMQShard;
  const list = (selection: ValuesByName<Field>) =>
    fromPairs(shard.send('queue.jobs', toPairs<Field>({ most: 3, ...selection }))).jobs?.map(([id]) => id);

  before(() => {
    shard = new BullMQShard();
    shard.pair.withoutComparing(() => {
      for (let i = 0; i < TOTAL; i += 100)
        shard.send('queue.produce', [new Array(100).fill([encode(0), 0, 9, '', 0]), 0]);
      for (let i = 0; i < COMPLETED; i += 20)
        shard.settle(...shard.fetch(20).map(([id]) => settlement(id, 'complete', { delivery: 1 })));
      shard.add(bullMQJob('', { delay_ms: 60_000, children: 1 }));
    });
  });

  it('returns the last ready jobs in either order', () => {
    const offset = TOTAL - COMPLETED - 2;
    expect(list({ state: 'ready', offset })).to.eql([TOTAL - 1, TOTAL]);
    expect(list({ state: 'ready', offset, reverse: true })).to.eql([COMPLETED + 2, COMPLETED + 1]);
  });

  it('returns the last completed jobs in either order', () => {
    expect(list({ state: 'completed', offset: COMPLETED - 4 })).to.eql([4, 3, 2]);
    expect(list({ state: 'completed', offset: COMPLETED - 1, reverse: true })).to.eql([COMPLETED]);
  });

  it('ends a listing whose offset exceeds the number of jobs', () => {
    expect(shard.send('queue.jobs', [['offset', TOTAL]])).to.eql([['jobs', []]]);
  });

  it('returns a job that follows a backlog in another state', () => {
    expect(list({ state: 'blocked' })).to.eql([TOTAL + 1]);
  });

  it('ends a listing of children at the last selected child', () => {
    const flow = new BullMQShard();
    flow.add(bullMQJob('parent', { children: 1001 }));
    for (let i = 0; i < 1001; i++) flow.add(bullMQJob('', childOf(QUEUE, 'parent')));
    flow.settle(...flow.fetch().map(([id]) => settlement(id, 'complete', { delivery: 1 })));
    const [, rows, next] = flow.send('bullmq.children', ['parent', ['processed'], 0, 10]);
    expect([rows.length, next]).to.eql([1, 0]);
  });
});

describe('a page of job schedulers', () => {
  it('takes several steps only the first time, and follows plain writes of keys during and after those steps', () => {
    const shard = new BullMQShard();
    const write = (id: string, next?: number) =>
      shard.send(
        'line.write',
        [next === undefined ? null : encode({ id, next }), 0, null],
        bullMQKeyOf(QUEUE, 'scheduler', id),
      );
    const needsNextStep = () =>
      'resume' in
      shard.pair.machine.read(OPERATIONS['bullmq.schedulers'].number, encode([0, 0, false]), QUEUE, shard.pair.time);
    shard.pair.withoutComparing(() => {
      for (let i = 100; i < 700; i++) write(`s${i}`, i);
      expect(needsNextStep()).to.equal(true);
      write('s100');
      write('s699', 1);
      expect([needsNextStep(), needsNextStep()]).to.eql([true, false]);
      write('a:scheduler:b', 900);
      expect(needsNextStep()).to.equal(false);
      expect(shard.send('bullmq.schedulers', [0, 1, true])).to.eql([600, [['a:scheduler:b', 900]]]);
      expect(shard.send('bullmq.schedulers', [598, 5, true])[1].flat()).to.eql(['s101', 101, 's699', 1]);
      expect(shard.send('bullmq.schedulers', [601, 5, true])).to.eql([600, []]);
    });
  });
});
