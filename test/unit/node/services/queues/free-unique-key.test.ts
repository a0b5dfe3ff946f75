/** Tests the field `free_unique` of `queue.update` in a shard's state machine. */
import { expect } from 'chai';
import { encode } from '../../../../../protocol/encoding/codec.js';
import { toPairs } from '../../../../../protocol/schema/primitives/named-values.js';
import type { JobOptionEntry, JobOptionValues } from '../../../../../protocol/schema/services/queues/job-options.js';
import type { JobUpdate, JobUpdateField } from '../../../../../protocol/schema/services/queues/job-updates.js';
import {
  createQueueShard,
  PRODUCER,
  servedWaiters,
  WORKER_A,
  WORKER_B,
} from '../../../../support/services/queue-shard-fixture.js';

const REPLACE = { on_duplicate: 'replace' } as const;

/** Returns a shard in which job 1, with the value `a`, holds the key. */
function createShard(first: JobOptionValues = {}) {
  const shard = createQueueShard();
  const add = (value: string, options: JobOptionValues = {}) => {
    const entries = Object.entries({ unique: 'k', ...options }) as JobOptionEntry[];
    return (shard.ask(PRODUCER, 'queue.add', [[[encode(value), entries]]]) as unknown[])[0];
  };
  add('a', first);
  return {
    ...shard,
    add,
    free: (id: number, update: JobUpdate = {}) =>
      shard.run(WORKER_A, 'queue.update', toPairs<JobUpdateField>({ id, free_unique: true, ...update })),
    take: () => (shard.consume(WORKER_A, 100) as unknown[][]).map(([, value]) => value),
    uniqueTables: () => shard.tableNames().filter((name) => name.startsWith('queues.unique')),
  };
}

/** Job 1 is in flight, and job 2, with the value `b`, waits for it. */
function createShardWithSuccessor(successor: JobOptionValues = {}, first: JobOptionValues = {}) {
  const shard = createShard(first);
  shard.take();
  shard.add('b', { ...REPLACE, ...successor });
  return shard;
}

describe('freeing the unique key of a job', () => {
  it('lets a new job take the key, which it keeps when the first job completes', () => {
    const shard = createShard();
    shard.free(1);
    expect(shard.add('b')).to.eql([2, 'added']);
    expect(shard.take()).to.eql(['a', 'b']);
    shard.ack(WORKER_A, 1, 1);
    expect(shard.add('c')).to.eql([2, 'duplicate']);
  });

  it('leaves no row of a debounced job, which stays delayed', () => {
    const shard = createShard({ on_duplicate: 'debounce', delay_ms: 100, max_wait_ms: 500 });
    expect(shard.uniqueTables()).to.include('queues.unique.latest');
    shard.free(1);
    expect([shard.uniqueTables(), shard.states()]).to.eql([[], [0, 1, 0, 0]]);
  });

  it('changes nothing if the flag is false, the receipt is stale, or the job has no key any more', () => {
    const shard = createShard();
    shard.free(1);
    shard.add('b');
    shard.take();
    shard.free(1);
    shard.free(2, { free_unique: false });
    shard.free(2, { delivery: 7 });
    expect(shard.add('c')).to.eql([2, 'duplicate']);
  });

  for (const [id, role] of [
    [1, 'the job in flight'],
    [2, 'the successor'],
  ] as const)
    it(`delivers a blocked successor to a waiting worker if ${role} is freed, and the other job keeps the key`, () => {
      const shard = createShardWithSuccessor();
      shard.run(WORKER_B, 'queue.consume', [1, 5000, 0, false]);
      expect(servedWaiters(shard.free(id))).to.eql([[WORKER_B, [[2, 'b', 1, 0]]]]);
      expect(shard.add('c')).to.eql([3 - id, 'duplicate']);
    });

  it('keeps the delay of a blocked successor', () => {
    const shard = createShardWithSuccessor({ delay_ms: 1000 });
    shard.free(2);
    shard.replica.advance(999);
    expect(shard.take()).to.eql([]);
    shard.replica.advance(1);
    expect(shard.take()).to.eql(['b']);
  });

  it('unblocks a successor whose body and priority change in the same command', () => {
    const shard = createShardWithSuccessor();
    shard.free(2, { body: encode('changed'), priority: 9 });
    expect(shard.take()).to.eql(['changed']);
  });

  it('does not replace a job that is released in the same command with its former successor', () => {
    const shard = createShardWithSuccessor();
    shard.free(1, { delivery: 1, release_ms: 0 });
    expect(shard.take()).to.eql(['a', 'b']);
  });

  it('redrives a freed dead letter without waiting for the new holder of the key', () => {
    const shard = createShardWithSuccessor();
    shard.ask(WORKER_A, 'queue.reject', [1, 1, 'broken']);
    shard.free(1);
    expect(shard.take()).to.eql(['b']);
    shard.ask(PRODUCER, 'queue.retry', [1]);
    expect([shard.take(), shard.add('c')]).to.eql([['a'], [2, 'duplicate']]);
  });

  it('keeps the order of a message group', () => {
    const shard = createShardWithSuccessor({ group: 'g' }, { group: 'g' });
    for (const id of [2, 1]) shard.free(id);
    expect([shard.take(), shard.uniqueTables()]).to.eql([[], []]);
    shard.ack(WORKER_A, 1, 1);
    expect(shard.take()).to.eql(['b']);
  });
});
