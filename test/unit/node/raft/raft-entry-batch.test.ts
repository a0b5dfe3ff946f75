/** Tests the encoding of entry batches, the bytes that the Raft log and appends share. */
import { expect } from 'chai';
import fc from 'fast-check';
import {
  decodeEntryBatch,
  ENTRIES_VERSION,
  type EntryBatch,
  EntryBatchError,
  encodeEntryBatch,
  firstEntry,
  forEachEntry,
  lastIndexOf,
  retainBatch,
  sliceBatch,
} from '../../../../node/raft/entry-batch.js';
import type { Proposal } from '../../../../node/raft/types.js';

const u48 = fc.integer({ min: 1, max: 2 ** 48 - 1 });
const entry: fc.Arbitrary<Proposal> = fc.record({
  kind: fc.nat(255),
  payload: fc.uint8Array({ maxLength: 30 }).map((bytes) => Buffer.from(bytes)),
});
const anyBatch = fc
  .tuple(
    fc.constantFrom('c', 's0', 's31', ''),
    u48,
    fc.integer({ min: 1, max: 2 ** 40 }),
    u48,
    fc.array(entry, { minLength: 1, maxLength: 20 }),
  )
  .map(([group, term, first, time, entries]) => ({
    run: encodeEntryBatch(group, term, first, time, entries),
    entries,
  }));

function bytesOf(run: EntryBatch): Buffer {
  if (run.bytes === null) throw new Error('no bytes');
  return run.bytes;
}

function entriesOf(run: EntryBatch, from = run.first, to = lastIndexOf(run)): [number, number, string][] {
  const found: [number, number, string][] = [];
  forEachEntry(bytesOf(run), from, to, (index, item, time) => found.push([index, time, item.toString('hex')]));
  return found;
}

const hex = ({ kind, payload }: Proposal) => Buffer.concat([Buffer.from([kind]), payload]).toString('hex');

describe('memory of Raft entry batches', () => {
  it('is shared only within one Raft group, because each log frees its oldest entries first', () => {
    const memoryOf = (group: string) =>
      encodeEntryBatch(group, 1, 1, 0, [{ kind: 1, payload: Buffer.alloc(9) }]).bytes?.buffer;
    const [item, other] = [memoryOf('s1'), memoryOf('s2')];
    expect([memoryOf('s1') === item, memoryOf('s2') === other, item === other]).to.deep.equal([true, true, false]);
  });
});

describe('Raft entry batch', () => {
  it('round-trips through encoding and decoding', () => {
    fc.assert(
      fc.property(anyBatch, ({ run, entries }) => {
        expect(decodeEntryBatch(bytesOf(run))).to.deep.equal(run);
        expect(entriesOf(run)).to.deep.equal(entries.map((item, i) => [run.first + i, run.time, hex(item)]));
        expect(firstEntry(bytesOf(run)).toString('hex')).to.equal(hex(entries[0] as Proposal));
      }),
    );
  });

  it('iterates over exactly the entries in an index range', () => {
    fc.assert(
      fc.property(anyBatch, fc.nat(25), fc.nat(25), ({ run, entries }, skip, count) => {
        const from = run.first + skip;
        const expected = entries.map((item, i) => [run.first + i, run.time, hex(item)]).slice(skip, skip + count);
        expect(entriesOf(run, from, from + count - 1)).to.deep.equal(expected);
      }),
    );
  });

  it('slices into a valid batch with its own bytes, the same time and no disk location', () => {
    fc.assert(
      fc.property(anyBatch, fc.nat(), fc.nat(), ({ run }, a, b) => {
        const from = run.first + (a % run.count);
        const to = from + (b % (lastIndexOf(run) - from + 1));
        run.location = 'on disk';
        const slice = sliceBatch(run, from, to);
        expect(entriesOf(slice)).to.deep.equal(entriesOf(run, from, to));
        if (from === run.first && to === lastIndexOf(run)) expect(slice).to.equal(run);
        else expect(decodeEntryBatch(bytesOf(slice))).to.deep.equal(slice);
      }),
    );
  });

  it('keeps its entry version when sliced', () => {
    const run = encodeEntryBatch('g', 1, 1, 0, [
      { kind: 16, payload: Buffer.from('a') },
      { kind: 16, payload: Buffer.from('b') },
    ]);
    bytesOf(run).writeUInt16BE(ENTRIES_VERSION - 1, 2 + 1 + 18);
    expect(bytesOf(sliceBatch(run, 2, 2)).readUInt16BE(2 + 1 + 18)).to.equal(ENTRIES_VERSION - 1);
  });

  it('cannot be sliced while it is evicted from memory', () => {
    const run = encodeEntryBatch('g', 1, 1, 0, [
      { kind: 16, payload: Buffer.from('a') },
      { kind: 16, payload: Buffer.from('b') },
    ]);
    expect(() => sliceBatch({ ...run, bytes: null }, 2, 2)).to.throw(EntryBatchError);
  });

  it('throws no other error type than its own when decoding random bytes', () => {
    const garbage = fc.uint8Array({ maxLength: 200 }).map((bytes) => Buffer.from(bytes));
    fc.assert(fc.property(garbage, expectDecodesOrRejects), { numRuns: 2000 });
  });

  it('either decodes or throws its own error type if some bytes are corrupt', () => {
    const changes = fc.array(fc.tuple(fc.nat(), fc.nat(255)), { minLength: 1, maxLength: 4 });
    const changed = fc.tuple(anyBatch, changes, fc.nat(3)).map(([{ run }, bytes, cut]) => {
      const copy = Buffer.from(bytesOf(run));
      for (const [at, value] of bytes) copy[at % copy.length] = value;
      return copy.subarray(0, copy.length - cut);
    });
    fc.assert(fc.property(changed, expectDecodesOrRejects), { numRuns: 2000 });
  });

  it("references the network frame's memory only if the batch is large and fills the frame, and is otherwise copied", () => {
    const isCopied = (payload_bytes: number, padding_bytes: number) => {
      const bytes = bytesOf(encodeEntryBatch('g', 1, 1, 0, [{ kind: 16, payload: Buffer.alloc(payload_bytes, 7) }]));
      const frame = Buffer.alloc(padding_bytes + bytes.length);
      bytes.copy(frame, padding_bytes);
      const kept = bytesOf(retainBatch(decodeEntryBatch(frame.subarray(padding_bytes))));
      expect(kept.equals(bytes)).to.equal(true);
      return kept.buffer !== frame.buffer;
    };
    expect([isCopied(20_000, 30), isCopied(20_000, 20_000), isCopied(300, 30)]).to.deep.equal([false, true, true]);
  });

  it('is rejected if it has a newer version, term 0, index 0, no entries or inconsistent lengths', () => {
    const validBytes = () => bytesOf(encodeEntryBatch('g', 1, 1, 0, [{ kind: 16, payload: Buffer.from('a') }]));
    const headerOffset = 2 + 1;
    const corruptions: [string, (bytes: Buffer) => void][] = [
      ['format', (bytes) => bytes.writeUInt8(2, 0)],
      ['term', (bytes) => bytes.writeUIntBE(0, headerOffset, 6)],
      ['index', (bytes) => bytes.writeUIntBE(0, headerOffset + 6, 6)],
      ['version', (bytes) => bytes.writeUInt16BE(ENTRIES_VERSION + 1, headerOffset + 18)],
      ['count', (bytes) => bytes.writeUInt32BE(0, headerOffset + 20)],
      ['more entries than bytes', (bytes) => bytes.writeUInt32BE(2 ** 32 - 1, headerOffset + 20)],
      ['an entry without a kind', (bytes) => bytes.writeUInt32BE(0, headerOffset + 24)],
      ['a longer entry', (bytes) => bytes.writeUInt32BE(3, headerOffset + 24)],
    ];
    expect(() => decodeEntryBatch(validBytes())).not.to.throw();
    for (const [label, change] of corruptions) {
      const bytes = validBytes();
      change(bytes);
      expect(() => decodeEntryBatch(bytes), label).to.throw(EntryBatchError);
    }
  });
});

function expectDecodesOrRejects(bytes: Buffer): void {
  try {
    const run = decodeEntryBatch(bytes);
    expect(entriesOf(run)).to.have.length(run.count);
  } catch (error) {
    if (!(error instanceof EntryBatchError)) throw error;
  }
}
