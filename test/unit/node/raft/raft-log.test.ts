/** Tests `RaftLog`, partly by comparing it with a plain array of entries under random operations. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import {
  decodeEntryBatch,
  type EntryBatch,
  EntryBatchError,
  encodeEntryBatch,
} from '../../../../node/raft/entry-batch.js';
import { RaftLog } from '../../../../node/raft/raft-log.js';
import { InvariantError } from '../../../../node/raft/types.js';
import {
  append,
  createFollower,
  entryBatch,
  logOf,
  settledLeader,
  textEntry,
} from '../../../support/raft/raft-harness.js';
import { anyLogCommand, decodePayloads, type LogCommand, LogWithModel } from '../../../support/raft/raft-log-model.js';

/** Regression example: compaction ends inside an entry batch, and a truncation then removes the rest of that batch. */
const TRUNCATE_TO_START_COMMANDS: LogCommand[] = [
  { do: 'append', term: 0, sizes: [0, 0] },
  { do: 'save' },
  { do: 'begin', at: 0, agrees: true },
  { do: 'truncate', at: 0 },
];

describe('RaftLog', () => {
  it('matches a plain array under random appends, truncations, writes, evictions and loads', async () => {
    await fc.assert(
      fc.property(
        fc.array(anyLogCommand, { minLength: 1, maxLength: 60 }),
        fc.constantFrom(0, 150, 1 << 20),
        (commands, cacheMax) => {
          const subject = new LogWithModel(cacheMax);
          for (const item of commands) subject.execute(item);
        },
      ),
      { numRuns: 500, examples: [[TRUNCATE_TO_START_COMMANDS, 0]] },
    );
  });

  it('counts only the remaining bytes after it loads a batch that was truncated while evicted', () => {
    const subject = new LogWithModel(0);
    subject.execute({ do: 'append', term: 0, sizes: [9, 9] });
    subject.execute({ do: 'save' });
    subject.execute({ do: 'saved' });
    subject.log.evict(Infinity);
    subject.execute({ do: 'truncate', at: 1 });
    subject.execute({ do: 'append', term: 1, sizes: [0] });
    subject.execute({ do: 'load', at: 1 });
    expect(subject.log.bytesFrom(1)).to.equal(subject.log.cachedBytes);
  });

  it('retains little more memory than it accounts for, even if other small buffers are allocated in between', () => {
    const leaderCore = settledLeader();
    const followerCore = createFollower('n2');
    const logs = [leaderCore, followerCore].map(({ raft }) => raft.log);
    const otherBuffers: Buffer[] = [];
    for (let i = 0; i < 2000; i++) {
      leaderCore.raft.propose([textEntry('some words')], leaderCore.now);
      const { bytes } = entryBatch(1, i + 1, ['some words']);
      otherBuffers.push(Buffer.allocUnsafe(3000));
      followerCore.receive('n2', { ...append(1, i, Math.min(i, 1)), runs: [Buffer.from(bytes ?? [])] });
    }
    const arrayBuffers = new Set<ArrayBufferLike>();
    for (const log of logs)
      for (let at = log.batchAt(log.last); at !== undefined; at = log.batchAt(at.first - 1))
        if (at.bytes !== null) arrayBuffers.add(at.bytes.buffer);
    const held = [...arrayBuffers].reduce((sum, { byteLength }) => sum + byteLength, 0);
    expect(held).to.be.below(2 * logs.reduce((sum, { cachedBytes }) => sum + cachedBytes, 0) + 100_000);
  });

  it('finds the highest index up to a limit whose term is at most a given term', async () => {
    const term = fc.array(fc.nat(2), { maxLength: 12 });
    await fc.assert(
      fc.property(term, fc.nat(15), fc.nat(30), (steps, index, limit) => {
        let sum = 1;
        const terms = steps.map((step) => (sum += step));
        const log = new RaftLog(logOf(terms), 0, 0);
        let expected = Math.min(index, terms.length);
        while (expected > 0 && (terms[expected - 1] ?? 0) > limit) expected--;
        expect(log.lastPossibleMatch(index, limit)).to.equal(expected);
      }),
    );
  });

  it('returns an index in the compacted range from lastPossibleMatch if no retained entry can match', () => {
    const log = new RaftLog(logOf([1, 1, 2, 4, 4, 6]), 0, 0);
    log.compact(3);
    expect(log.lastPossibleMatch(6, 4)).to.equal(5);
    expect(log.lastPossibleMatch(6, 3), 'the start itself').to.equal(3);
    expect(log.lastPossibleMatch(6, 1), 'before the start').to.equal(2);
    expect(log.lastPossibleMatch(2, 9), 'before the start').to.equal(2);
  });

  it('starts at its checkpoint, or at the earliest older entry whose preceding term is known', () => {
    const begin = (runs: EntryBatch[], index: number, term: number) => {
      const log = new RaftLog(runs, 0, 0, { index, term });
      return [log.start.index, log.start.term, log.last, log.durable];
    };
    expect(begin([], 7, 3)).to.deep.equal([7, 3, 7, 7]);
    expect(begin(logOf([3, 3], 8), 7, 2)).to.deep.equal([7, 2, 9, 9]);
    expect(begin(logOf([1, 1, 2]), 2, 1), 'the whole log').to.deep.equal([0, 0, 3, 3]);
    expect(begin(logOf([1, 2, 2, 3], 4), 6, 2), 'the term before the first batch is unknown').to.deep.equal([
      4, 1, 7, 7,
    ]);
    expect(begin([entryBatch(2, 4, ['a', 'b', 'c', 'd'])], 6, 2)).to.deep.equal([6, 2, 7, 7]);
    expect(() => begin(logOf([1], 4), 2, 1), 'a gap').to.throw(InvariantError);
    expect(() => begin(logOf([1, 1]), 2, 2), 'a conflicting entry').to.throw(InvariantError);
    expect(() => begin(logOf([1, 1]), 3, 1), 'the log ends before the checkpoint').to.throw(InvariantError);
  });

  it('keeps an entry batch that the checkpoint covers only partly, and reloads it from disk', () => {
    const whole = entryBatch(2, 4, ['a', 'b', 'c', 'd']);
    const log = new RaftLog([{ ...whole, bytes: null, location: 'somewhere' }], 0, 1 << 20, { index: 5, term: 2 });
    expect([log.termAt(4), log.termAt(5), log.termAt(6)]).to.deep.equal([undefined, 2, 2]);
    const { batchesToLoad } = log.slice(6, 1000, 1);
    expect(log.load(batchesToLoad[0] as EntryBatch, whole.bytes as Buffer)).to.equal(true);
    expect(log.slice(6, 1000, 1).batches.map((bytes) => decodePayloads(decodeEntryBatch(bytes)))).to.deep.equal([
      ['c', 'd'],
    ]);
  });

  it('compacts only whole, durable entry batches', () => {
    const log = new RaftLog([], 1 << 20, 0);
    for (const item of [entryBatch(1, 1, ['a', 'b']), entryBatch(1, 3, ['c', 'd']), entryBatch(2, 5, ['e'])])
      log.append(item);
    log.compact(5);
    expect(log.start.index, 'nothing is durable').to.equal(0);
    log.markDurable(4);
    log.compact(3);
    expect(log.start).to.deep.equal({ index: 2, term: 1 });
    log.compact(5);
    expect(log.start).to.deep.equal({ index: 4, term: 1 });
    expect(log.batchCount).to.equal(1);
    expect(() => log.truncate(4)).to.throw(InvariantError, 'purged');
  });

  it('evicts durable but unapplied entries from memory while applying is paused', () => {
    const log = new RaftLog([], 100, 0);
    for (let index = 1; index <= 6; index++) {
      const item = entryBatch(1, index, ['0123456789']);
      item.location = item.bytes;
      log.append(item);
    }
    log.markDurable(5);
    log.evict(Number.POSITIVE_INFINITY);
    expect([1, 2, 3, 4, 5, 6].filter((index) => log.batchAt(index)?.bytes != null)).to.deep.equal([5, 6]);
  });

  it('rejects an append with a gap, an overlap or a lower term', () => {
    const log = new RaftLog([], 1 << 20, 1 << 20);
    log.append(entryBatch(2, 1, ['a', 'b']));
    for (const invalid of [entryBatch(2, 2, ['x']), entryBatch(2, 4, ['x']), entryBatch(1, 3, ['x'])])
      expect(() => log.append(invalid)).to.throw('cannot append');
  });

  it('rejects data from disk that is not the requested entry batch', () => {
    const [first, second] = logOf([1, 1]) as [EntryBatch, EntryBatch];
    const log = new RaftLog(
      [
        { ...first, bytes: null },
        { ...second, bytes: null },
      ],
      0,
      0,
    );
    const requested = log.batchAt(1) as EntryBatch;
    expect(() => log.load(requested, second.bytes as Buffer)).to.throw(EntryBatchError);
    expect(() =>
      log.load(requested, encodeEntryBatch('other', 1, 1, 0, [{ kind: 0, payload: Buffer.alloc(0) }]).bytes as Buffer),
    ).to.throw(EntryBatchError);
    expect(log.load(requested, first.bytes as Buffer)).to.equal(true);
  });

  it('ignores data from disk for an entry batch that has since been truncated', () => {
    const first = entryBatch(1, 1, ['a']);
    const log = new RaftLog([{ ...first, bytes: null, location: 'somewhere' }], 0, 0);
    const requested = log.batchAt(1) as EntryBatch;
    log.truncate(1);
    log.append(entryBatch(2, 1, ['b']));
    expect(log.load(requested, first.bytes as Buffer)).to.equal(false);
    expect(log.termAt(1)).to.equal(2);
  });

  it('reloads only the entries of a partly truncated batch that are still in the log', () => {
    const whole = entryBatch(1, 1, ['a', 'b', 'c']);
    const log = new RaftLog([{ ...whole, bytes: null, location: 'somewhere' }], 0, 0);
    log.truncate(3);
    log.append(entryBatch(2, 3, ['d']));
    const truncated = log.batchAt(1) as EntryBatch;
    expect(log.load(truncated, whole.bytes as Buffer)).to.equal(true);
    expect(decodePayloads(truncated)).to.deep.equal(['a', 'b']);
  });

  it('can evict an entry batch that was partly truncated while it was being written', () => {
    const log = new RaftLog([], 0, 0);
    const written = entryBatch(1, 1, ['a', 'b', 'c']);
    log.append(written);
    log.truncate(3);
    written.location = 'somewhere';
    log.markDurable(2);
    log.evict(2);
    expect(log.batchAt(1)?.bytes).to.equal(null);
    expect(log.batchAt(1)?.location).to.equal('somewhere');
  });

  it('evicts only entries that are durable, applied and above the cache limit', () => {
    const log = new RaftLog([], 100, 0);
    for (let index = 1; index <= 6; index++) {
      const item = entryBatch(1, index, ['0123456789']);
      item.location = 'somewhere';
      log.append(item);
    }
    const inMemory = () => [1, 2, 3, 4, 5, 6].filter((index) => log.batchAt(index)?.bytes != null);
    log.evict(6);
    expect(inMemory(), 'nothing is durable').to.deep.equal([1, 2, 3, 4, 5, 6]);
    log.markDurable(6);
    log.evict(2);
    expect(inMemory(), 'two are applied').to.deep.equal([3, 4, 5, 6]);
    log.evict(6);
    expect(inMemory(), 'two fit').to.deep.equal([5, 6]);
    expect(log.cachedBytes).to.be.at.most(100);
  });

  it('bounds the memory of reloaded entries, and does not evict recent entries for them', () => {
    const log = new RaftLog([], 150, 100);
    for (let index = 1; index <= 20; index++) {
      const item = entryBatch(1, index, ['0123456789']);
      item.location = item.bytes;
      log.append(item);
    }
    log.markDurable(20);
    log.evict(20);
    for (let index = 1; index <= 15; index++) {
      const item = log.batchAt(index) as EntryBatch;
      log.load(item, item.location as Buffer);
      log.evict(20);
      expect(item.bytes, 'the last loaded batch is in memory').not.to.equal(null);
      expect(log.batchAt(20)?.bytes, 'the newest batch is in memory').not.to.equal(null);
      expect(log.cachedBytes).to.be.at.most(250);
    }
  });

  it('reports several entry batches to load from disk in one call', () => {
    const log = new RaftLog(
      logOf([1, 1, 1, 1, 1]).map((item) => ({ ...item, bytes: null })),
      0,
      0,
    );
    const size = log.batchAt(1)?.size ?? 0;
    expect(log.slice(2, 3 * size, 10).batchesToLoad.map(({ first }) => first)).to.deep.equal([2, 3, 4]);
    expect(
      log.slice(2, 1, 10).batchesToLoad.map(({ first }) => first),
      'at least one',
    ).to.deep.equal([2]);
  });
});
