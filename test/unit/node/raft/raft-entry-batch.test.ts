/** Tests the binary encoding of entry batches, which is the same in the Raft log on disk and in append messages. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import {
  decodeEntryBatch,
  type EntryBatch,
  EntryBatchError,
  encodeEntryBatch,
  findSolePayload,
  forEachEntry,
  lastIndexOf,
  NEWEST_ENTRY_VERSION,
  retainBatch,
  sliceBatch,
} from '../../../../node/raft/entry-batch.js';
import type { Proposal } from '../../../../node/raft/types.js';

const anyUint48 = fc.integer({ min: 1, max: 2 ** 48 - 1 });
const anyEntry: fc.Arbitrary<Proposal> = fc.record({
  kind: fc.nat(255),
  payload: fc.uint8Array({ maxLength: 30 }).map((bytes) => Buffer.from(bytes)),
});
const anyBatch = fc
  .tuple(
    fc.constantFrom('c', 's0', 's31', ''),
    anyUint48,
    fc.integer({ min: 1, max: 2 ** 40 }),
    anyUint48,
    fc.array(anyEntry, { minLength: 1, maxLength: 20 }),
  )
  .map(([group, term, first, time, entries]) => ({
    run: encodeEntryBatch(group, term, first, time, entries),
    entries,
  }));

function bytesOf(batch: EntryBatch): Buffer {
  if (batch.bytes === null) throw new Error('no bytes');
  return batch.bytes;
}

function entriesOf(batch: EntryBatch, from = batch.first, to = lastIndexOf(batch)): [number, number, string][] {
  const found: [number, number, string][] = [];
  forEachEntry(bytesOf(batch), from, to, (index, item, time) => found.push([index, time, item.toString('hex')]));
  return found;
}

const entryToHex = ({ kind, payload }: Proposal) => Buffer.concat([Buffer.from([kind]), payload]).toString('hex');

describe('memory of Raft entry batches', () => {
  it('is shared only within one Raft group, because each log frees its oldest entries first', () => {
    const memoryOf = (group: string) =>
      encodeEntryBatch(group, 1, 1, 0, [{ kind: 1, payload: Buffer.alloc(9) }]).bytes?.buffer;
    // No other test uses these groups, so their slabs start empty.
    const [item, other] = [memoryOf('x1'), memoryOf('x2')];
    expect([memoryOf('x1') === item, memoryOf('x2') === other, item === other]).to.deep.equal([true, true, false]);
  });
});

describe('Raft entry batch', () => {
  it('round-trips through encoding and decoding', async () => {
    await fc.assert(
      fc.property(anyBatch, ({ run: batch, entries }) => {
        expect(decodeEntryBatch(bytesOf(batch))).to.deep.equal(batch);
        expect(entriesOf(batch)).to.deep.equal(
          entries.map((item, i) => [batch.first + i, batch.time, entryToHex(item)]),
        );
        const { kind, payload } = entries[0] as Proposal;
        expect(findSolePayload(batch, kind)).to.deep.equal(entries.length === 1 ? payload : undefined);
        expect(findSolePayload(batch, kind + 1)).to.equal(undefined);
      }),
    );
  });

  it('iterates over exactly the entries in an index range', async () => {
    await fc.assert(
      fc.property(anyBatch, fc.nat(25), fc.nat(25), ({ run: batch, entries }, skip, count) => {
        const from = batch.first + skip;
        const expected = entries
          .map((item, i) => [batch.first + i, batch.time, entryToHex(item)])
          .slice(skip, skip + count);
        expect(entriesOf(batch, from, from + count - 1)).to.deep.equal(expected);
      }),
    );
  });

  it('slices into a valid batch with its own bytes, the same time and no disk location', async () => {
    await fc.assert(
      fc.property(anyBatch, fc.nat(), fc.nat(), ({ run: batch }, a, b) => {
        const from = batch.first + (a % batch.count);
        const to = from + (b % (lastIndexOf(batch) - from + 1));
        batch.location = 'on disk';
        const slice = sliceBatch(batch, from, to);
        expect(entriesOf(slice)).to.deep.equal(entriesOf(batch, from, to));
        if (from === batch.first && to === lastIndexOf(batch)) expect(slice).to.equal(batch);
        else expect(decodeEntryBatch(bytesOf(slice))).to.deep.equal(slice);
      }),
    );
  });

  it('keeps its entry version when sliced', () => {
    const batch = encodeEntryBatch('g', 1, 1, 0, [
      { kind: 16, payload: Buffer.from('a') },
      { kind: 16, payload: Buffer.from('b') },
    ]);
    bytesOf(batch).writeUInt16BE(NEWEST_ENTRY_VERSION - 1, 2 + 1 + 18);
    expect(bytesOf(sliceBatch(batch, 2, 2)).readUInt16BE(2 + 1 + 18)).to.equal(NEWEST_ENTRY_VERSION - 1);
  });

  it('cannot be sliced while it is evicted from memory', () => {
    const batch = encodeEntryBatch('g', 1, 1, 0, [
      { kind: 16, payload: Buffer.from('a') },
      { kind: 16, payload: Buffer.from('b') },
    ]);
    expect(() => sliceBatch({ ...batch, bytes: null }, 2, 2)).to.throw(EntryBatchError);
  });

  it('throws no other error type than its own when decoding random bytes', async () => {
    const garbage = fc.uint8Array({ maxLength: 200 }).map((bytes) => Buffer.from(bytes));
    await fc.assert(fc.property(garbage, expectDecodesOrRejects), { numRuns: 2000 });
  });

  it('either decodes or throws its own error type if some bytes are corrupt', async () => {
    const changes = fc.array(fc.tuple(fc.nat(), fc.nat(255)), { minLength: 1, maxLength: 4 });
    const changed = fc.tuple(anyBatch, changes, fc.nat(3)).map(([{ run: batch }, bytes, cut]) => {
      const copy = Buffer.from(bytesOf(batch));
      for (const [at, value] of bytes) copy[at % copy.length] = value;
      return copy.subarray(0, copy.length - cut);
    });
    await fc.assert(fc.property(changed, expectDecodesOrRejects), { numRuns: 2000 });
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
      ['version', (bytes) => bytes.writeUInt16BE(NEWEST_ENTRY_VERSION + 1, headerOffset + 18)],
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
    const batch = decodeEntryBatch(bytes);
    expect(entriesOf(batch)).to.have.length(batch.count);
  } catch (error) {
    if (!(error instanceof EntryBatchError)) throw error;
  }
}
