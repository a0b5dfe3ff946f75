/** Tests that a node applies each client cache write at most once, within its memory limits. */
import { expect } from 'chai';
import { describe, it } from 'mocha';
import {
  type CacheWriteOutcome,
  type DeduplicatorLimits,
  WriteDeduplicator,
} from '../../../../node/cache/write-deduplicator.js';

const GENEROUS_LIMITS: DeduplicatorLimits = {
  writers_max: 10,
  writes_per_writer_max: 10,
  bytes_max: 1000,
  idle_writers_max: 10,
};

describe('deduplication of cache writes', () => {
  const createOutcome = (bytes = 1): CacheWriteOutcome => ({
    ...{ kind: 'reply', correlation: 1, group: '', term: 0, index: 0, ok: true },
    result: Buffer.alloc(bytes),
  });
  const beginWrite = (
    deduplicator: WriteDeduplicator<object>,
    number: number,
    { session = 1, confirmed = 0, now_ms = 0 } = {},
  ) => deduplicator.begin({ session, number, confirmed }, {}, now_ms);

  it('applies a write once, and returns the cached response to a retry', () => {
    const deduplicator = new WriteDeduplicator<object>(GENEROUS_LIMITS);
    const outcome = createOutcome();
    expect(beginWrite(deduplicator, 1)).to.equal(undefined);
    expect(deduplicator.complete(1, 1, outcome)).to.deep.equal({});
    expect(beginWrite(deduplicator, 1)).to.deep.equal(outcome);
  });

  it('discards a response once the client confirms it, and does not apply a late duplicate', () => {
    const deduplicator = new WriteDeduplicator<object>({ ...GENEROUS_LIMITS, writes_per_writer_max: 2 });
    for (let number = 1; number <= 100; number++) {
      expect(beginWrite(deduplicator, number, { confirmed: number - 1 }), `${number}`).to.equal(undefined);
      deduplicator.complete(1, number, createOutcome(900));
    }
    expect(beginWrite(deduplicator, 99)).to.equal(null);
  });

  it('reports `full` at the limit of writes per client or the limit of clients', () => {
    const deduplicator = new WriteDeduplicator<object>({
      ...GENEROUS_LIMITS,
      writers_max: 2,
      writes_per_writer_max: 2,
    });
    expect([1, 2, 3].map((number) => beginWrite(deduplicator, number))).to.deep.equal([undefined, undefined, 'full']);
    expect([2, 3].map((session) => beginWrite(deduplicator, 1, { session }))).to.deep.equal([undefined, 'full']);
    for (const number of [1, 2]) deduplicator.complete(1, number, createOutcome());
    expect(beginWrite(deduplicator, 3, { confirmed: 2 })).to.equal(undefined);
  });

  it('still detects a duplicate if there was no space to cache its response', () => {
    const deduplicator = new WriteDeduplicator<object>(GENEROUS_LIMITS);
    for (const number of [1, 2]) beginWrite(deduplicator, number);
    expect(deduplicator.complete(1, 1, createOutcome(900))).to.deep.equal({});
    expect(deduplicator.complete(1, 2, createOutcome(900)), 'the waiting request gets the response').to.deep.equal({});
    expect(beginWrite(deduplicator, 2)).to.equal(null);
  });

  it('does not reapply the write of a client that was evicted after a minute of inactivity', () => {
    const deduplicator = new WriteDeduplicator<object>({ ...GENEROUS_LIMITS, writers_max: 1 });
    beginWrite(deduplicator, 1);
    deduplicator.complete(1, 1, createOutcome());
    expect(beginWrite(deduplicator, 1, { session: 2, now_ms: 60_000 })).to.equal(undefined);
    deduplicator.complete(2, 1, createOutcome());
    expect(beginWrite(deduplicator, 1, { now_ms: 120_000 }), 'a long-delayed duplicate').to.equal(null);
    expect(beginWrite(deduplicator, 2, { now_ms: 120_000 }), 'a new write').to.equal(undefined);
  });

  it('keeps a cached response indefinitely while no other client needs the space', () => {
    const deduplicator = new WriteDeduplicator<object>(GENEROUS_LIMITS);
    const outcome = createOutcome();
    beginWrite(deduplicator, 1);
    deduplicator.complete(1, 1, outcome);
    expect(beginWrite(deduplicator, 1, { now_ms: 120_000 })).to.deep.equal(outcome);
  });

  it('evicts a client after a minute of inactivity, unless it has a write in flight', () => {
    const deduplicator = new WriteDeduplicator<object>({ ...GENEROUS_LIMITS, writers_max: 1 });
    beginWrite(deduplicator, 1);
    expect(beginWrite(deduplicator, 1, { session: 2, now_ms: 60_000 })).to.equal('full');
    deduplicator.complete(1, 1, createOutcome());
    expect(beginWrite(deduplicator, 1, { session: 2, now_ms: 60_000 })).to.equal(undefined);
  });
});
