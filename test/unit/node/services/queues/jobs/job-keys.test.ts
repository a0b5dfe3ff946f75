/** Tests the names and keys of jobs. */
import { expect } from 'chai';
import { encode } from '../../../../../../protocol/encoding/codec.js';
import { fromPairs } from '../../../../../../protocol/schema/primitives/named-values.js';
import type { JobOptionEntry } from '../../../../../../protocol/schema/services/queues/job-options.js';
import type { AddressedJob } from '../../../../../../protocol/schema/services/queues/jobs.js';
import { createKeyedShard } from '../../../../../support/services/keyed-shard.js';
import { WORKER_A } from '../../../../../support/services/queue-shard-fixture.js';

const flowJob = (key: string, parent?: number): AddressedJob => {
  const options: JobOptionEntry[] = parent === undefined ? [] : [['parent', [parent, 'fail']]];
  return ['jobs', encode(key), [['key', key], ...options]];
};

describe('a job key', () => {
  it('returns the existing job while that job waits, runs or is dead', () => {
    const shard = createKeyedShard();
    const [id] = shard.add({ key: 'k' });
    const duplicates = [shard.add({ key: 'k' })];
    const receipt = shard.take();
    duplicates.push(shard.add({ key: 'k' }));
    shard.ask(WORKER_A, 'queue.reject', [...receipt, '']);
    duplicates.push(shard.add({ key: 'k' }));
    expect(duplicates).to.deep.equal(Array(3).fill([id, 'duplicate']));
  });

  it('is free once its job has completed, unless the job is retained', () => {
    const shard = createKeyedShard();
    shard.complete({ key: 'dropped' });
    const retained = shard.complete({ key: 'retained', keep_completed: 1 });
    expect([shard.idOfKey('dropped'), shard.add({ key: 'retained' })]).to.deep.equal([
      undefined,
      [retained, 'duplicate'],
    ]);
  });

  it('is free once retention has dropped its job', () => {
    const shard = createKeyedShard({ keep_completed: 1 });
    shard.complete({ key: 'a' });
    shard.complete({ key: 'b' });
    expect(shard.add({ key: 'a' })[1]).to.equal('added');
  });

  it('makes a later job of the same command a duplicate', () => {
    const job = [encode(1), [['key', 'k']]] as [Buffer, JobOptionEntry[]];
    expect(createKeyedShard().send('queue.add', [[job, job]])).to.deep.equal([
      [1, 'added'],
      [1, 'duplicate'],
    ]);
  });

  it('takes precedence over a unique key, so that the existing job is not replaced', () => {
    const shard = createKeyedShard();
    const options = { key: 'k', unique: 'u', on_duplicate: 'replace' } as const;
    expect([shard.add(options), shard.add(options)]).to.deep.equal([
      [1, 'added'],
      [1, 'duplicate'],
    ]);
  });

  it('finds its job even if the queue is full', () => {
    const shard = createKeyedShard({}, { messages_max: 1 });
    expect([shard.add({ key: 'k' }), shard.add({ key: 'k' })]).to.deep.equal([
      [1, 'added'],
      [1, 'duplicate'],
    ]);
  });

  it('can have 1,024 bytes of any characters, and no more', () => {
    const shard = createKeyedShard();
    const keys = ['\0'.repeat(1024), `${'\0'.repeat(1023)}x`, '😀'.repeat(256)];
    for (const key of keys) shard.add({ key });
    expect(keys.map(shard.idOfKey)).to.deep.equal([1, 2, 3]);
    expect(shard.send('queue.add', [[[encode(1), [['key', 'é'.repeat(513)]]]]])).to.equal('INVALID');
  });

  it('is delivered with the name, the creation time and a custom attempt limit', () => {
    const shard = createKeyedShard({ max_deliver: 2 });
    shard.add({ name: 'welcome', key: 'k' });
    const [[, , , , properties]] = shard.ask(WORKER_A, 'queue.work', [[], 1, 0, 0, false]) as [unknown[]];
    expect(Object.fromEntries(properties as [])).to.deep.equal({
      name: 'welcome',
      key: 'k',
      created: 1_700_000_000_000,
      max_deliver: 2,
    });
  });

  describe('in a flow', () => {
    it('adds nothing if the key of the root is taken', () => {
      const shard = createKeyedShard();
      const flow = [flowJob('root'), flowJob('child', 0), flowJob('leaf', 1)];
      shard.send('queue.commit', [[], flow]);
      const [, results] = shard.send('queue.commit', [
        [],
        [...flow, flowJob('other'), flowJob('its child', 3)],
      ]) as unknown[][];
      expect(results).to.deep.equal([
        [1, 'duplicate'],
        [0, 'duplicate'],
        [0, 'duplicate'],
        [4, 'added'],
        [5, 'added'],
      ]);
      expect(shard.stateOf(4)).to.equal('blocked');
    });

    it('rejects the whole flow if the key of a child is taken, also by the same flow', () => {
      const shard = createKeyedShard();
      shard.add({ key: 'taken' });
      for (const key of ['taken', 'root'])
        expect(shard.send('queue.commit', [[], [flowJob('root'), flowJob(key, 0)]])).to.equal('KEY_TAKEN');
      expect(shard.counts()).to.include({ ready: 1, blocked: 0 });
    });
  });
});

describe('a lookup by unique key', () => {
  it('finds the successor of a job in flight, and only in the given message group', () => {
    const shard = createKeyedShard();
    shard.add({ unique: 'u' });
    shard.take();
    const [successor] = shard.add({ unique: 'u', on_duplicate: 'replace' });
    const find = (group: string) =>
      fromPairs(
        shard.read('queue.lookup', [
          ['unique', 'u'],
          ['group', group],
        ]),
      ).id;
    expect([find(''), find('g')]).to.deep.equal([successor, undefined]);
  });
});
