/**
 * Compares the write-ahead log with a model under random appends, checkpoints, snapshots, releases, crashes and power
 * failures.
 */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { parseSegmentName } from '../../../../node/storage/segment.js';
import type { LogStartRecord } from '../../../../node/storage/write-ahead-log.js';
import { entryBatch, LogFixture, parseBatchHeader, type TestEntryBatch } from '../../../support/storage/log-fixture.js';
import { GroupLogModel } from '../../../support/storage/log-model.js';

const GROUPS = ['c', 's0', 's1'] as const;
const anyGroup = fc.constantFrom(...GROUPS);
const anyFraction = fc.integer({ min: 0, max: 4 }).map((fourths) => fourths / 4);

/** Generates an append that extends the log, or overwrites up to `back` of its last entries after the checkpoint. */
const anyAppend = fc.record({
  group: anyGroup,
  count: fc.integer({ min: 1, max: 4 }),
  fill: fc.nat(3000),
  back: fc.oneof({ weight: 4, arbitrary: fc.constant(0) }, { weight: 1, arbitrary: fc.nat(5) }),
});
/**
 * Generates a snapshot `ahead` entries after the checkpoint. If `same` is true, its term matches the log at that index.
 */
const anySnapshot = fc.record({ group: anyGroup, ahead: fc.integer({ min: 1, max: 12 }), same: fc.boolean() });
const anyLogStep = fc.oneof(
  { weight: 10, arbitrary: fc.record({ kind: fc.constant('append' as const), append: anyAppend }) },
  {
    weight: 3,
    arbitrary: fc.record({ kind: fc.constant('checkpoint' as const), group: anyGroup, share: anyFraction }),
  },
  {
    weight: 4,
    arbitrary: fc.record({
      kind: fc.constant('release' as const),
      group: anyGroup,
      share: anyFraction,
      settle: fc.boolean(),
    }),
  },
  {
    weight: 2,
    arbitrary: fc.record({ kind: fc.constant('snapshot' as const), snapshot: anySnapshot, append: anyAppend }),
  },
  {
    weight: 3,
    arbitrary: fc.record({
      kind: fc.constant('crash' as const),
      append: anyAppend,
      snapshot: fc.option(anySnapshot),
      steps: fc.nat(20),
      // Seed 0 means a process crash without a power failure.
      seed: fc.nat(9999),
    }),
  },
);
type LogStep = typeof anyLogStep extends fc.Arbitrary<infer T> ? T : never;
type AppendSpec = typeof anyAppend extends fc.Arbitrary<infer T> ? T : never;
type SnapshotSpec = typeof anySnapshot extends fc.Arbitrary<infer T> ? T : never;

class LogModelHarness {
  readonly fixture = new LogFixture(4096).open();
  readonly #modelByGroup = new Map<string, GroupLogModel>(GROUPS.map((name) => [name, new GroupLogModel()]));
  #lastTerm = 1;

  applyStep(action: LogStep): void {
    switch (action.kind) {
      case 'append': {
        const entry = this.#nextBatch(action.append);
        this.#recordBatch(entry, this.fixture.append([entry])[0] ?? null);
        break;
      }
      case 'checkpoint': {
        const model = this.#modelOf(action.group);
        const { index } = model.checkpoint;
        this.#setCheckpoint(
          action.group,
          index + Math.floor((model.last - index) * action.share),
          model.termAt.bind(model),
        );
        break;
      }
      case 'release': {
        const model = this.#modelOf(action.group);
        const { index } = model.checkpoint;
        model.releasedIndex = Math.max(model.releasedIndex, Math.floor(index * action.share));
        this.fixture.log.release(action.group, model.releasedIndex);
        if (!action.settle) return;
        this.fixture.time.runAllDeferred();
        this.#checkSegments();
        break;
      }
      case 'snapshot': {
        const start = this.#installSnapshot(action.snapshot);
        this.#modelOf(start.group).applyStart(start);
        const entry = this.#nextBatch({ ...action.append, group: action.snapshot.group, back: 0 });
        this.#recordBatch(entry, this.fixture.append([entry], [], [start])[0] ?? null);
        break;
      }
      case 'crash':
        this.#crash(action);
    }
    this.#checkReads();
  }

  /** Crashes with an append in flight, and optionally with a snapshot that is already stored as the checkpoint. */
  #crash(action: Extract<LogStep, { kind: 'crash' }>): void {
    const { fixture } = this;
    const starts = action.snapshot === null ? [] : [this.#installSnapshot(action.snapshot)];
    const before = new Map([...this.#modelByGroup].map(([name, model]) => [name, model.copy()]));
    for (const start of starts) this.#modelOf(start.group).applyStart(start);
    const entry = this.#nextBatch(
      action.snapshot === null ? action.append : { ...action.append, group: action.snapshot.group, back: 0 },
    );
    this.#recordBatch(entry, null);
    let isAcknowledged = false;
    fixture.log.append({ hardStates: [], starts, entryBatches: [entry] }, () => {
      isAcknowledged = true;
    });
    for (let i = 0; i < action.steps; i++) fixture.time.runOneDeferred();
    if (action.seed === 0) fixture.kill();
    else fixture.crash({ seed: action.seed });
    fixture.open();
    const isRecovered = this.#recoveredTerms(entry.group).includes(entry.term);
    if (isAcknowledged) expect(isRecovered, 'an acknowledged append survives').to.equal(true);
    if (!isRecovered) for (const [name, model] of before) this.#modelByGroup.set(name, model);
    for (const [name, model] of this.#modelByGroup) {
      model.recover();
      const { checkpoint } = model;
      expect(this.#recoveredTerms(name), `terms of ${name} after index ${checkpoint.index}`).to.deep.equal(
        model.termsAfterCheckpoint(),
      );
      const batches = fixture.recovered.get(name)?.batches ?? [];
      if (batches[0] !== undefined) expect(batches[0].first).to.equal(checkpoint.index + 1);
      for (const { first, count, term, location } of batches)
        for (let at = first; at < first + count; at++) model.entries.set(at, { term, location });
      // The log does not persist which entries were released for compaction, so release them again after recovery.
      fixture.log.release(name, model.releasedIndex);
    }
    fixture.time.runAllDeferred();
  }

  /** Asserts that the segments are consecutive and that only the needed segments remain. */
  #checkSegments(): void {
    const { fixture } = this;
    const ids = fixture.fileNames().flatMap((name) => parseSegmentName(name)?.id ?? []);
    const newest = (ids.at(-1) ?? 0) - 1;
    const needed = [...this.#modelByGroup.values()].map((model) => model.oldestSegment());
    const [oldest = 0] = ids;
    expect(oldest).to.equal(Math.min(newest, ...needed));
    expect(ids).to.deep.equal(ids.map((_, i) => oldest + i));
    expect(fixture.log.findSegmentPin() === null).to.equal(oldest === newest);
  }

  /** Asserts that every unreleased entry is still readable. */
  #checkReads(): void {
    const { fixture } = this;
    for (const [name, model] of this.#modelByGroup)
      for (const [at, { term, location }] of model.entries) {
        if (location === null || at <= model.releasedIndex) continue;
        const bytes = fixture.read(location);
        if (!(bytes instanceof Buffer)) throw new Error(`entry ${at} of ${name}: ${bytes}`);
        const header = parseBatchHeader(bytes);
        expect(header).to.include({ group: name, term });
        expect(at).to.be.within(header.first, header.first + header.count - 1);
      }
  }

  /** Stores a snapshot as the Raft group's checkpoint, and returns the matching start record. */
  #installSnapshot({ group, ahead, same }: SnapshotSpec): LogStartRecord {
    const model = this.#modelOf(group);
    const index = model.checkpoint.index + ahead;
    const existingTerm = model.entries.get(index)?.term;
    if (!same || existingTerm === undefined) this.#lastTerm++;
    const term = same && existingTerm !== undefined ? existingTerm : this.#lastTerm;
    this.#setCheckpoint(group, index, () => term);
    return { group, index, term };
  }

  #setCheckpoint(name: string, index: number, termAt: (index: number) => number): void {
    const checkpoint = { index, term: termAt(index) };
    this.#modelOf(name).checkpoint = checkpoint;
    this.fixture.checkpoints.set(name, checkpoint);
  }

  /** Builds an entry batch with a unique term, so that the term identifies the batch after recovery. */
  #nextBatch({ group, count, fill, back }: AppendSpec): TestEntryBatch {
    const { checkpoint, last } = this.#modelOf(group);
    const first = Math.max(checkpoint.index, last - back) + 1;
    return entryBatch(group, first, count, { term: ++this.#lastTerm, fill });
  }

  #recordBatch(entry: TestEntryBatch, place: Parameters<GroupLogModel['appendBatch']>[1]): void {
    for (const model of this.#modelByGroup.values()) model.discarded.clear();
    this.#modelOf(entry.group).appendBatch(entry, place);
  }

  #recoveredTerms(group: string): number[] {
    const batches = this.fixture.recovered.get(group)?.batches ?? [];
    return batches.flatMap(({ term, count }) => Array.from({ length: count }, () => term));
  }

  #modelOf(group: string): GroupLogModel {
    const model = this.#modelByGroup.get(group);
    if (model === undefined) throw new Error(`no model of ${group}`);
    return model;
  }
}

describe('write-ahead log under random operations', () => {
  it('keeps every entry not released for compaction, recovers from each checkpoint, and deletes unneeded segments', async () => {
    await fc.assert(
      fc.property(fc.array(anyLogStep, { maxLength: 50 }), (steps) => {
        const harness = new LogModelHarness();
        for (const action of steps) harness.applyStep(action);
        expect(harness.fixture.fatalErrors).to.deep.equal([]);
      }),
      { numRuns: Number(process.env['LOG_RUNS'] ?? 200) },
    );
  });
});
