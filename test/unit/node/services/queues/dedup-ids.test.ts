/**
 * Tests deduplication IDs: a resent message is not added twice, and a recurring message follows its latest definition.
 */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { RULES_V3 } from '../../../../../node/engine/rules.js';
import { HashIndex } from '../../../../../node/services/queues/deduplication/hash-index.js';
import { encode } from '../../../../../protocol/encoding/codec.js';
import type { ArgumentOf } from '../../../../../protocol/schema/operations.js';
import { createQueueShard, PRODUCER, WORKER_A } from '../../../../support/services/queue-shard-fixture.js';
import { VERSION_OF_0_1_0 } from '../../../../support/services/test-replica.js';

const DEDUP_WINDOW_MS = 300_000;

describe('message deduplication by ID', () => {
  it("drops a duplicate within the queue's deduplication window, even after the original is acknowledged", () => {
    const { replica, produce, consume, ack, ask } = createQueueShard();
    expect(produce('a', { dedup: 'order-7' })).to.deep.equal([[1, false]]);
    expect(produce('b', { dedup: 'order-7' })).to.deep.equal([[1, true]]);
    consume(WORKER_A);
    ack(WORKER_A, 1, 1);
    replica.advance(DEDUP_WINDOW_MS - 1);
    expect(produce('c', { dedup: 'order-7' })).to.deep.equal([[1, true]]);
    replica.advance(1);
    expect(produce('d', { dedup: 'order-7' })).to.deep.equal([[2, false]]);
    const duplicatePair: ArgumentOf<'queue.produce'> = [[0, 1].map(() => [encode('e'), 0, 4, 'order-8', 0]), 0];
    expect(ask(PRODUCER, 'queue.produce', duplicatePair)).to.deep.equal([
      [3, false],
      [3, true],
    ]);
  });

  it('does not count cluster downtime towards the window, because producers could not retry during it', () => {
    const { produce, stop } = createQueueShard();
    produce('a', { dedup: 'order-7' });
    stop(100 * DEDUP_WINDOW_MS);
    expect(produce('a', { dedup: 'order-7' })).to.deep.equal([[1, true]]);
  });

  it("rejects a new ID with QUEUE_FULL once the queue's ID storage is full, without affecting other queues", () => {
    const { replica, ask, produce } = createQueueShard({ dedup_bytes_max: 140 });
    const produceToOtherQueue = () => ask(PRODUCER, 'queue.produce', [[[encode('x'), 0, 4, 'order-1', 0]], 0], 'mail');
    for (const i of [1, 2]) expect(produce(i, { dedup: `order-${i}` })).to.deep.equal([[i, false]]);
    expect(produce(3, { dedup: 'order-3' })).to.equal('QUEUE_FULL');
    expect(produce(3), 'without an id').to.deep.equal([[3, false]]);
    expect(produceToOtherQueue()).to.deep.equal([[1, false]]);
    replica.advance(DEDUP_WINDOW_MS);
    expect(produce(4, { dedup: 'order-3' })).to.deep.equal([[4, false]]);
  });

  it('frees ID storage immediately when the window is shortened', () => {
    const { replica, ask, produce } = createQueueShard({ dedup_bytes_max: 140 });
    for (const i of [1, 2]) produce(i, { dedup: `order-${i}` });
    replica.advance(1000);
    ask(PRODUCER, 'queue.configure', [[['dedup_window_ms', 1000]]]);
    expect(produce(3, { dedup: 'a longer id than that of the two together' })).to.deep.equal([[3, false]]);
    expect(produce(1, { dedup: 'order-1' })).to.equal('QUEUE_FULL');
  });

  it('keeps the IDs of completed jobs when the queue is purged, and forgets them when the window is set to 0', () => {
    const { ask, produce, consume, ack, purge, tables } = createQueueShard();
    produce('a', { dedup: 'order-7' });
    consume(WORKER_A);
    ack(WORKER_A, 1, 1);
    purge();
    expect(produce('a', { dedup: 'order-7' }), 'a purge keeps the IDs').to.deep.equal([[1, true]]);
    for (const window of [0, DEDUP_WINDOW_MS]) ask(PRODUCER, 'queue.configure', [[['dedup_window_ms', window]]]);
    expect(produce('a', { dedup: 'order-7' })).to.deep.equal([[2, false]]);
    expect(produce('a', { dedup: 'order-7' })).to.deep.equal([[2, true]]);
    expect([...tables.rows()].filter(([key]) => key.includes('queues.forgotten'))).to.have.length(0);
  });

  it('keeps the IDs of purged jobs under the rules of release 0.2.0', () => {
    const { ask, produce } = createQueueShard({}, RULES_V3);
    produce('a', { dedup: 'order-7' });
    ask(PRODUCER, 'queue.purge', ['']);
    expect(produce('a', { dedup: 'order-7' })).to.deep.equal([[1, true]]);
  });

  it('applies a shard-wide ID limit under the rules of release 0.1.0', () => {
    const { ask, produce, tables } = createQueueShard({ dedup_ids_max: 1 }, VERSION_OF_0_1_0);
    produce('a', { dedup: 'order-7' });
    expect([produce('a', { dedup: 'order-7' }), tables.version]).to.deep.equal([[[1, true]], 3]);
    expect(ask(PRODUCER, 'queue.produce', [[[encode('x'), 0, 4, 'order-1', 0]], 0], 'mail')).to.equal('QUEUE_FULL');
  });
});

describe('recurring message with a deduplication ID', () => {
  const HOUR_MS = 3_600_000;

  it('is replaced if its body or interval changes, and is unchanged by an identical produce', () => {
    const { replica, produce, consume, states } = createQueueShard();
    const produceRecurring = (value: string, every_ms: number) => produce(value, { every_ms, dedup: 'report' });
    expect(produceRecurring('old', HOUR_MS)).to.deep.equal([[1, false]]);
    replica.advance(HOUR_MS / 2);
    expect(produceRecurring('old', HOUR_MS), 'a restarted producer sends the same definition').to.deep.equal([
      [1, true],
    ]);
    replica.advance(HOUR_MS / 2);
    expect(consume(WORKER_A, 9), 'the duplicate did not postpone the delivery').to.deep.equal([[2, 'old', 1, 0]]);
    expect(produceRecurring('new', HOUR_MS)).to.deep.equal([[3, false]]);
    expect(produceRecurring('new', 1000)).to.deep.equal([[4, false]]);
    expect(states()).to.deep.equal([0, 1, 1, 0]);
    replica.advance(1000);
    expect(consume(WORKER_A, 9)).to.deep.equal([[5, 'new', 1, 0]]);
  });

  it('is not treated as a duplicate of a one-time message with the same ID', () => {
    const { replica, produce, states } = createQueueShard();
    produce('once', { dedup: 'report' });
    expect(produce('hourly', { every_ms: HOUR_MS, dedup: 'report' })).to.deep.equal([[2, false]]);
    expect(produce('once more', { dedup: 'report' })).to.deep.equal([[2, true]]);
    replica.advance(HOUR_MS);
    expect(states()).to.deep.equal([2, 1, 0, 0]);
  });

  it('is delivered once for all occurrences missed during downtime, then resumes its schedule', () => {
    const { replica, produce, consume, stop } = createQueueShard();
    produce('tick', { every_ms: HOUR_MS });
    replica.advance(HOUR_MS / 2);
    stop(10 * HOUR_MS);
    expect(consume(WORKER_A, 9, HOUR_MS)).to.deep.equal([[2, 'tick', 1, 0]]);
    replica.advance(HOUR_MS / 2 - 1);
    expect(consume(WORKER_A, 9, HOUR_MS)).to.deep.equal([]);
    replica.advance(1);
    expect(consume(WORKER_A, 9, HOUR_MS)).to.deep.equal([[3, 'tick', 1, 0]]);
  });

  it('keeps its first definition under the rules of release 0.1.0, and can be replaced after the upgrade', () => {
    const { produce, switchRules, states } = createQueueShard({}, VERSION_OF_0_1_0);
    produce('old', { every_ms: HOUR_MS, dedup: 'report' });
    produce('once', { dedup: 'other' });
    expect(produce('new', { every_ms: 1000, dedup: 'report' })).to.deep.equal([[1, true]]);
    switchRules();
    expect(produce('new', { every_ms: 1000, dedup: 'report' })).to.deep.equal([[3, false]]);
    expect(produce('often', { every_ms: 1000, dedup: 'other' }), 'added alongside the one-time message').to.deep.equal([
      [4, false],
    ]);
    expect(states()).to.deep.equal([1, 2, 0, 0]);
  });
});

describe('hash index of numbers', () => {
  it('finds the same values as a Set after random adds and deletes, even with hash collisions', async () => {
    const step = fc.record({ value: fc.integer({ min: 1, max: 300 }), goes: fc.boolean() });
    const hashOf = (value: number, distinctHashes: number) => Math.imul(value % distinctHashes, 0x9e3779b1) >>> 0;
    await fc.assert(
      fc.property(
        fc.array(step, { maxLength: 500, size: 'max' }),
        fc.constantFrom(1, 7, 1000),
        (steps, distinctHashes) => {
          const index = new HashIndex();
          const model = new Set<number>();
          for (const { value, goes } of steps) {
            const hash = hashOf(value, distinctHashes);
            if (goes && model.delete(value)) index.delete(hash, value);
            else if (!goes && !model.has(value)) index.add(hash, value);
            if (!goes) model.add(value);
          }
          expect(index.size).to.equal(model.size);
          for (let value = 1; value <= 300; value++)
            expect(index.find(hashOf(value, distinctHashes), (candidate) => candidate === value)).to.equal(
              model.has(value) ? value : 0,
            );
        },
      ),
    );
  });
});
