/** Tests listings by offset and in reverse, and counts by state and priority. */
import { expect } from 'chai';
import { encode } from '../../../../../../protocol/encoding/codec.js';
import { createKeyedShard } from '../../../../../support/services/keyed-shard.js';

describe('a listing of jobs', () => {
  /** The IDs 1 to 6 in the delivery order 2, 5, 1, 4, 3, 6. The jobs 4 and 5 are delayed. */
  function createMixedQueue() {
    const shard = createKeyedShard();
    for (const [i, priority] of [4, 9, 0, 4, 9, 0].entries())
      shard.add({ priority, delay_ms: i === 3 || i === 4 ? 1000 : 0 });
    return shard;
  }

  it('skips `offset` jobs in either direction, across priorities and pages', () => {
    const { list } = createMixedQueue();
    expect(list({ offset: 1, most: 2 })).to.deep.equal([5, 1, 4, 3, 6]);
    expect(list({ offset: 1, most: 2, reverse: true })).to.deep.equal([3, 4, 1, 5, 2]);
    expect(list({ offset: 6 })).to.deep.equal([]);
  });

  it('counts only the selected state and priority towards the offset', () => {
    const { list } = createMixedQueue();
    expect([list({ state: 'ready', offset: 2 }), list({ priority: 0, offset: 1 })]).to.deep.equal([[3, 6], [6]]);
  });

  it('has counts for each state and priority', () => {
    const shard = createMixedQueue();
    shard.configure({ keep_completed: 5 });
    shard.ack(12, ...shard.take());
    expect(shard.counts()).to.include({ ready: 3, delayed: 2, completed: 1 });
    expect(shard.counts(9)).to.include({ ready: 0, delayed: 1, completed: 1 });
    expect(shard.counts(0)).to.include({ ready: 2, delayed: 0, completed: 0 });
  });

  it('examines at most 20,000 jobs per request, and returns the remaining offset', () => {
    const shard = createKeyedShard();
    for (let i = 0; i < 46; i++) shard.send('queue.enqueue_many', [Array(1000).fill(encode(1))]);
    expect(shard.listPage({ offset: 24_999 })).to.deep.equal({ jobs: [], cursor: [4, 20_000], offset: 4999 });
    expect(shard.listPage({ cursor: [4, 20_000], offset: 4999, most: 1 }).jobs?.[0]?.[0]).to.equal(25_000);
  });

  for (const reverse of [false, true])
    it(`continues ${reverse ? 'oldest' : 'newest'} first after the job of its cursor was removed`, () => {
      const shard = createKeyedShard({ keep_completed: 10 });
      for (let i = 0; i < 5; i++) shard.complete();
      const { jobs = [], cursor } = shard.listPage({ state: 'completed', most: 2, reverse });
      shard.clean({ id: jobs[1]?.[0] });
      expect(shard.list({ state: 'completed', cursor, reverse })).to.deep.equal(reverse ? [3, 4, 5] : [3, 2, 1]);
    });

  it('ends a page at a completed job whose body was read but is too large to return', () => {
    const shard = createKeyedShard({ keep_completed: 10 });
    for (let i = 0; i < 3; i++) shard.complete({}, 'x'.repeat(600_000));
    expect(shard.listPage({ state: 'completed' }).jobs).to.have.length(1);
    expect(shard.list({ state: 'completed' })).to.deep.equal([3, 2, 1]);
  });

  it('ends a page of the operation of 0.3.0 at a body that is too large to return', () => {
    const shard = createKeyedShard({ keep_completed: 10 });
    for (let i = 0; i < 3; i++) shard.complete({}, 'x'.repeat(600_000));
    const [first, cursor] = shard.read('queue.completed', [0, 0, 10]);
    const [second] = shard.read('queue.completed', [0, cursor, 10]);
    expect([first, second].map((jobs) => jobs.map(([id]) => id))).to.deep.equal([[3], [2]]);
  });

  it('serves the operation of 0.3.0 from the retained jobs', () => {
    const shard = createKeyedShard({ keep_completed: 10 });
    for (let i = 0; i < 4; i++) shard.complete();
    const [first, cursor] = shard.read('queue.completed', [4, 0, 2]);
    const [second, end] = shard.read('queue.completed', [4, cursor, 2]);
    expect([[...first, ...second].map(([id]) => id), end]).to.deep.equal([[3, 2, 1], 0]);
  });
});
