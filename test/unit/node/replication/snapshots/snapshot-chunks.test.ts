/** Tests splitting a snapshot's rows into chunks for another member, and reassembling them. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { forEachPackedRow } from '../../../../../node/environment/packed-rows.js';
import type { RowReader, StoredRow } from '../../../../../node/environment/state-store.js';
import { RowAssembler, SnapshotChunker } from '../../../../../node/replication/snapshots/chunks.js';

const CHUNK_BYTES = 128 << 10;

/** Returns a reader that, like a state store, yields rows until they reach the requested number of bytes. */
function createReader(rows: readonly StoredRow[]): RowReader & { closed: number } {
  let position = 0;
  return {
    closed: 0,
    next(bytes_max) {
      const found: StoredRow[] = [];
      for (let bytes = 0; position < rows.length && bytes < bytes_max; position++) {
        const row = rows[position] as StoredRow;
        found.push(row);
        bytes += row.key.length + row.value.length;
      }
      return found;
    },
    close() {
      this.closed++;
    },
  };
}

/** Splits the rows into chunks and reassembles them, as the sender and the receiver do. */
function roundTrip(rows: readonly StoredRow[]): { received: StoredRow[]; sizes: number[]; complete: boolean } {
  const chunks = new SnapshotChunker(createReader(rows));
  const assembler = new RowAssembler();
  const received: StoredRow[] = [];
  const sizes: number[] = [];
  for (let chunk = chunks.next(); chunk !== null; chunk = chunks.next()) {
    sizes.push(chunk.length);
    forEachPackedRow(assembler.add(chunk), (key, value) =>
      received.push({ key, value: value ?? Buffer.from('deleted') }),
    );
  }
  return { received, sizes, complete: assembler.isAtRowBoundary };
}

describe('snapshot chunking', () => {
  it('reassembles rows of any size unchanged', async () => {
    const lengths = fc.array(fc.oneof(fc.nat(40), fc.nat(3 * CHUNK_BYTES)), { maxLength: 40 });
    await fc.assert(
      fc.property(lengths, (valueLengths) => {
        const rows = valueLengths.map((length, i) => ({
          key: Buffer.from(`row ${i}`),
          value: Buffer.alloc(length, i),
        }));
        const { received, sizes, complete } = roundTrip(rows);
        expect(received.length).to.equal(rows.length);
        expect(
          received.every(
            ({ key, value }, i) =>
              key.equals(rows[i]?.key ?? key.subarray(1)) && value.equals(rows[i]?.value ?? value.subarray(1)),
          ),
        ).to.equal(true);
        expect(Math.max(0, ...sizes)).to.be.at.most(CHUNK_BYTES);
        expect(complete).to.equal(true);
      }),
      { numRuns: 50 },
    );
  });

  it('packs small rows into one chunk', () => {
    const rows = Array.from({ length: 1000 }, (_, i) => ({ key: Buffer.from(`${i}`), value: Buffer.alloc(100) }));
    expect(roundTrip(rows).sizes.length).to.equal(1);
  });

  it('reports incomplete data while the end of a row is missing', () => {
    const chunks = new SnapshotChunker(createReader([{ key: Buffer.from('k'), value: Buffer.alloc(2 * CHUNK_BYTES) }]));
    const assembler = new RowAssembler();
    expect(assembler.isAtRowBoundary).to.equal(true);
    expect(assembler.add(chunks.next() ?? Buffer.alloc(0)).length).to.equal(0);
    expect(assembler.isAtRowBoundary).to.equal(false);
  });

  it('ends when the reader is exhausted, and closes the reader once', () => {
    const reader = createReader([]);
    const chunks = new SnapshotChunker(reader);
    expect(chunks.next()).to.equal(null);
    chunks.close();
    expect(reader.closed).to.equal(1);
  });
});
