/** What a node remembers of the writes that clients ask of its cache: enough to do none twice, and no more than it has room for. */
import { expect } from 'chai';
import { describe, it } from 'mocha';
import { type CacheWriteOutcome, type DeduplicatorLimits, WriteDeduplicator } from '../../node/cache/writers.js';

const ROOMY: DeduplicatorLimits = { writers_max: 10, writes_max: 10, bytes_max: 1000, idle_max: 10 };

describe('deduplication of cache writes', () => {
  const done = (bytes = 1): CacheWriteOutcome => ({
    ...{ kind: 'reply', correlation: 1, group: '', term: 0, index: 0, ok: true },
    result: Buffer.alloc(bytes),
  });
  const begin = (writers: WriteDeduplicator<object>, number: number, { session = 1, confirmed = 0, now_ms = 0 } = {}) =>
    writers.begin({ session, number, confirmed }, {}, now_ms);

  it('applies a write once, and returns the cached response to a retry', () => {
    const writers = new WriteDeduplicator<object>(ROOMY);
    const outcome = done();
    expect(begin(writers, 1)).to.equal(undefined);
    expect(writers.complete(1, 1, outcome)).to.deep.equal({});
    expect(begin(writers, 1)).to.equal(outcome);
  });

  it('discards a response once the client confirms it, and does not apply a late duplicate', () => {
    const writers = new WriteDeduplicator<object>({ ...ROOMY, writes_max: 2 });
    for (let number = 1; number <= 100; number++) {
      expect(begin(writers, number, { confirmed: number - 1 }), `${number}`).to.equal(undefined);
      writers.complete(1, number, done(900));
    }
    expect(begin(writers, 99)).to.equal(null);
  });

  it('reports `full` at the limit of writes per client or the limit of clients', () => {
    const writers = new WriteDeduplicator<object>({ ...ROOMY, writers_max: 2, writes_max: 2 });
    expect([1, 2, 3].map((number) => begin(writers, number))).to.deep.equal([undefined, undefined, 'full']);
    expect([2, 3].map((session) => begin(writers, 1, { session }))).to.deep.equal([undefined, 'full']);
    for (const number of [1, 2]) writers.complete(1, number, done());
    expect(begin(writers, 3, { confirmed: 2 })).to.equal(undefined);
  });

  it('still detects a duplicate if there was no space to cache its response', () => {
    const writers = new WriteDeduplicator<object>(ROOMY);
    for (const number of [1, 2]) begin(writers, number);
    expect(writers.complete(1, 1, done(900))).to.deep.equal({});
    expect(writers.complete(1, 2, done(900)), 'the waiting request gets the response').to.deep.equal({});
    expect(begin(writers, 2)).to.equal(null);
  });

  it('does not reapply the write of a client that was evicted after a minute of inactivity', () => {
    const writers = new WriteDeduplicator<object>({ ...ROOMY, writers_max: 1 });
    begin(writers, 1);
    writers.complete(1, 1, done());
    expect(begin(writers, 1, { session: 2, now_ms: 60_000 })).to.equal(undefined);
    writers.complete(2, 1, done());
    expect(begin(writers, 1, { now_ms: 120_000 }), 'a long-delayed duplicate').to.equal(null);
    expect(begin(writers, 2, { now_ms: 120_000 }), 'a new write').to.equal(undefined);
  });

  it('keeps a cached response indefinitely while no other client needs the space', () => {
    const writers = new WriteDeduplicator<object>(ROOMY);
    const outcome = done();
    begin(writers, 1);
    writers.complete(1, 1, outcome);
    expect(begin(writers, 1, { now_ms: 120_000 })).to.equal(outcome);
  });

  it('evicts a client after a minute of inactivity, unless it has a write in flight', () => {
    const writers = new WriteDeduplicator<object>({ ...ROOMY, writers_max: 1 });
    begin(writers, 1);
    expect(begin(writers, 1, { session: 2, now_ms: 60_000 })).to.equal('full');
    writers.complete(1, 1, done());
    expect(begin(writers, 1, { session: 2, now_ms: 60_000 })).to.equal(undefined);
  });
});
