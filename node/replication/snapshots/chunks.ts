/** Splits state store rows into snapshot chunks and reassembles them. A row can span several chunks. */

import { completeRowsLength, RowPacker, rowLengthAt } from '../../environment/packed-rows.js';

const CHUNK_BYTES = 128 << 10;

/** A row, or its deletion if `value` is null. */
export interface ChangedRow {
  readonly key: Buffer;
  readonly value: Buffer | null;
}

interface RowSource {
  next(bytes_max: number): readonly ChangedRow[];
  close?(): void;
}

/** Reads rows as snapshot chunks. If its source is a reader of the state store, it must be closed exactly once. */
export class SnapshotChunker {
  readonly #reader: RowSource;
  readonly #packer = new RowPacker(CHUNK_BYTES);
  /** The buffer of packed rows. `next` has already returned the bytes before `#offset`. */
  #packedRows: Buffer = Buffer.alloc(0);
  #offset = 0;

  constructor(reader: RowSource) {
    this.#reader = reader;
  }

  /** Returns the next snapshot chunk, or null if the source returns no rows. @throws StorageError ROT */
  next(): Buffer | null {
    if (this.#offset === this.#packedRows.length) {
      for (const { key, value } of this.#reader.next(CHUNK_BYTES))
        if (value === null) this.#packer.delete(key);
        else this.#packer.put(key, value);
      if (this.#packer.length === 0) return null;
      this.#packedRows = this.#packer.take();
      this.#offset = 0;
    }
    const chunk = this.#packedRows.subarray(this.#offset, this.#offset + CHUNK_BYTES);
    this.#offset += chunk.length;
    return chunk;
  }

  close(): void {
    this.#reader.close?.();
  }
}

export class RowAssembler {
  #partialRow: Buffer[] = [];
  #bufferedBytes = 0;
  #nextRowBytes = 0;

  /** The size of the incomplete row that a later chunk will complete. */
  get bufferedBytes(): number {
    return this.#bufferedBytes;
  }

  /** Adds a snapshot chunk, and returns the rows that it completes in a new buffer, which can be empty. */
  add(chunk: Buffer): Buffer {
    // Copy the chunk, because the connection reuses the frame's memory.
    this.#partialRow.push(Buffer.from(chunk));
    this.#bufferedBytes += chunk.length;
    if (this.#bufferedBytes < this.#nextRowBytes) return EMPTY;
    const bytes = Buffer.concat(this.#partialRow);
    const completeBytes = completeRowsLength(bytes);
    const rest = Buffer.from(bytes.subarray(completeBytes));
    this.#partialRow = [rest];
    this.#bufferedBytes = rest.length;
    this.#nextRowBytes = rowLengthAt(rest);
    const rows = Buffer.allocUnsafeSlow(completeBytes);
    bytes.copy(rows, 0, 0, completeBytes);
    return rows;
  }

  get isAtRowBoundary(): boolean {
    return this.#bufferedBytes === 0;
  }
}

const EMPTY = Buffer.alloc(0);
