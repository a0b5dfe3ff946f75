/** A model test of `RaftLog`: applies each command to both the log and a plain array, and checks that they agree. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { decodeEntryBatch, type EntryBatch, forEachEntry, lastIndexOf } from '../../../node/raft/entry-batch.js';
import { RaftLog } from '../../../node/raft/raft-log.js';
import { entryBatch } from './raft-harness.js';

/** An operation that is applied to both the log and the reference array. */
export type LogCommand =
  | { readonly do: 'append'; readonly term: number; readonly sizes: readonly number[] }
  | { readonly do: 'truncate'; readonly at: number }
  | { readonly do: 'compact'; readonly at: number }
  | { readonly do: 'begin'; readonly at: number; readonly agrees: boolean }
  | { readonly do: 'save' }
  | { readonly do: 'saved' }
  | { readonly do: 'apply' }
  | { readonly do: 'load'; readonly at: number }
  | { readonly do: 'slice'; readonly at: number; readonly bytes: number; readonly runs: number };

export const anyLogCommand: fc.Arbitrary<LogCommand> = fc.oneof(
  {
    weight: 4,
    arbitrary: fc.record({
      do: fc.constant('append' as const),
      term: fc.nat(2),
      sizes: fc.array(fc.nat(9), { minLength: 1, maxLength: 4 }),
    }),
  },
  { weight: 1, arbitrary: fc.record({ do: fc.constant('truncate' as const), at: fc.nat(40) }) },
  { weight: 1, arbitrary: fc.record({ do: fc.constant('compact' as const), at: fc.nat(40) }) },
  {
    weight: 1,
    arbitrary: fc.record({ do: fc.constant('begin' as const), at: fc.nat(20), agrees: fc.boolean() }),
  },
  { weight: 2, arbitrary: fc.record({ do: fc.constant('save' as const) }) },
  { weight: 2, arbitrary: fc.record({ do: fc.constant('saved' as const) }) },
  { weight: 2, arbitrary: fc.record({ do: fc.constant('apply' as const) }) },
  { weight: 2, arbitrary: fc.record({ do: fc.constant('load' as const), at: fc.nat(40) }) },
  {
    weight: 4,
    arbitrary: fc.record({
      do: fc.constant('slice' as const),
      at: fc.nat(40),
      bytes: fc.nat(300),
      runs: fc.integer({ min: 1, max: 5 }),
    }),
  },
);

/** A `RaftLog` with its reference array and a simulated disk. */
export class LogWithModel {
  readonly log: RaftLog;
  /** The reference array. Element 0 is the entry at log index 1. */
  readonly model: { term: number; payload: string }[] = [];
  durableIndex = 0;
  appliedIndex = 0;
  /** Entries at or below this index are compacted. */
  startIndex = 0;
  #unwrittenBatches: EntryBatch[] = [];
  /** The write in progress: its entry batches, and the last index that it makes durable. */
  #pendingWrite: { runs: { run: EntryBatch; bytes: Buffer }[]; last: number } | null = null;
  #entryCount = 0;

  constructor(cacheMax: number) {
    this.log = new RaftLog([], cacheMax, 200);
  }

  execute(command: LogCommand): void {
    const { log, model } = this;
    switch (command.do) {
      case 'append': {
        const term = log.lastTerm + command.term + (log.last === 0 ? 1 : 0);
        const payloads = command.sizes.map((size) => `${++this.#entryCount}${'.'.repeat(size)}`);
        const appended = entryBatch(term, log.last + 1, payloads, this.#entryCount);
        log.append(appended);
        this.#unwrittenBatches.push(appended);
        for (const payload of payloads) model.push({ term, payload });
        break;
      }
      case 'truncate': {
        const index = this.appliedIndex + 1 + command.at;
        if (index > log.last || index <= this.startIndex) return;
        log.truncate(index);
        model.length = index - 1;
        this.durableIndex = Math.min(this.durableIndex, index - 1);
        if (this.#pendingWrite !== null) this.#pendingWrite.last = Math.min(this.#pendingWrite.last, index - 1);
        this.#unwrittenBatches = this.#unwrittenBatches.filter((unsaved) => unsaved.first < index);
        break;
      }
      case 'compact': {
        log.compact(Math.min(command.at, this.appliedIndex));
        expect(log.start.index, 'compaction does not exceed the requested or applied index').to.be.at.most(
          Math.max(this.startIndex, Math.min(command.at, this.appliedIndex)),
        );
        this.startIndex = log.start.index;
        break;
      }
      case 'begin':
        this.#installSnapshot(this.appliedIndex + 1 + command.at, command.agrees);
        break;
      case 'save':
        if (this.#pendingWrite !== null) return;
        this.#pendingWrite = {
          runs: this.#unwrittenBatches.map((unsaved) => ({ run: unsaved, bytes: Buffer.from(unsaved.bytes ?? '') })),
          last: log.last,
        };
        this.#unwrittenBatches = [];
        break;
      case 'saved':
        if (this.#pendingWrite === null) return;
        for (const { run: written, bytes } of this.#pendingWrite.runs) written.location = bytes;
        log.markDurable(this.#pendingWrite.last);
        this.durableIndex = Math.max(this.durableIndex, this.#pendingWrite.last);
        this.#pendingWrite = null;
        break;
      case 'apply':
        this.appliedIndex = this.durableIndex;
        log.evict(this.appliedIndex);
        break;
      case 'load': {
        const found = log.batchAt(command.at);
        if (found?.bytes === null) expect(log.load(found, found.location as Buffer)).to.equal(true);
        break;
      }
      case 'slice':
        this.#checkSlice(1 + (command.at % (log.last + 1)), command.bytes, command.runs);
        break;
    }
    this.#compareWithModel();
  }

  // Installs a snapshot at `index`. Its term matches the local entry if `agrees`, and is otherwise higher.
  #installSnapshot(index: number, agrees: boolean): void {
    const { log, model } = this;
    const localTerm = log.termAt(index);
    const term = agrees && localTerm !== undefined ? localTerm : log.lastTerm + 1;
    expect(log.moveStart({ index, term }), 'later entries are kept only if the terms match').to.equal(
      term === localTerm,
    );
    this.startIndex = index;
    this.appliedIndex = index;
    this.durableIndex = Math.max(index, term === localTerm ? this.durableIndex : 0);
    while (model.length < index) model.push({ term, payload: '' });
    if (term !== localTerm) {
      model.length = index;
      model[index - 1] = { term, payload: '' };
      if (this.#pendingWrite !== null) this.#pendingWrite.last = Math.min(this.#pendingWrite.last, index);
    }
    this.#unwrittenBatches = this.#unwrittenBatches.filter((unsaved) => log.contains(unsaved));
    const [first] = this.#unwrittenBatches;
    if (first !== undefined && first.first <= index) this.#unwrittenBatches[0] = log.trimFirstBatch();
  }

  #checkSlice(from: number, bytes_max: number, runs_max: number): void {
    if (from > this.log.last || from <= this.startIndex) return;
    const { batches, bytes, last, batchesToLoad } = this.log.slice(from, bytes_max, runs_max);
    expect(batches.length === 0, 'returns either entry batches or missing batches').to.equal(batchesToLoad.length > 0);
    if (batchesToLoad.length > 0) {
      expect(this.log.batchAt(from)).to.equal(batchesToLoad[0]);
      for (const batch of batchesToLoad) expect(batch.bytes).to.equal(null);
      return;
    }
    expect(batches.length).to.be.at.most(runs_max);
    if (batches.length > 1) expect(bytes).to.be.at.most(bytes_max);
    expect(bytes).to.equal(batches.reduce((sum, batch) => sum + batch.length, 0));
    let next = from;
    for (const batch of batches) {
      expect(
        decodeEntryBatch(batch).first,
        'a slice from the middle of a batch starts at the requested index',
      ).to.equal(next);
      for (const payload of decodePayloads(decodeEntryBatch(batch)))
        expect(payload).to.equal(this.model[next++ - 1]?.payload);
    }
    expect(last).to.equal(next - 1);
  }

  #compareWithModel(): void {
    const { log, model } = this;
    expect(log.last).to.equal(model.length);
    expect(log.lastTerm).to.equal(model.at(-1)?.term ?? 0);
    expect(log.durable).to.equal(this.durableIndex);
    expect(log.start).to.deep.equal({
      index: this.startIndex,
      term: this.startIndex === 0 ? 0 : model[this.startIndex - 1]?.term,
    });
    for (let index = 0; index <= model.length + 1; index++) {
      const term = index === 0 ? 0 : model[index - 1]?.term;
      expect(log.termAt(index), `term at ${index}`).to.equal(index < this.startIndex ? undefined : term);
    }
    let cached = 0;
    for (let index = log.first; index <= log.last;) {
      const batch = log.batchAt(index);
      if (batch === undefined) throw new Error(`no entry batch at ${index}`);
      if (index > log.first) expect(batch.first).to.equal(index);
      expect(log.contains(batch)).to.equal(true);
      if (batch.bytes === null) expect(batch.location, 'an evicted batch must be on disk').not.to.equal(null);
      else {
        const payloads = decodePayloads(batch).slice(index - batch.first);
        expect(payloads).to.deep.equal(model.slice(index - 1, lastIndexOf(batch)).map(({ payload }) => payload));
        cached += batch.bytes.length;
      }
      expect(log.bytesFrom(index) - log.bytesFrom(lastIndexOf(batch) + 1)).to.equal(batch.size);
      index = lastIndexOf(batch) + 1;
    }
    expect(log.cachedBytes, 'bytes in memory').to.equal(cached);
  }
}

/** Returns the payloads of an entry batch as strings. */
export function decodePayloads(batch: EntryBatch): string[] {
  const payloads: string[] = [];
  forEachEntry(batch.bytes ?? Buffer.alloc(0), batch.first, lastIndexOf(batch), (_, entry) =>
    payloads.push(entry.toString('utf8', 1)),
  );
  return payloads;
}
