/** Packs rows of a state store into messages that fit frames. A row may be larger than a frame, so the packed bytes are cut wherever a message is full. */

import { completeRowsLength, RowPacker, rowLengthAt } from '../world/packed-rows.js';
import type { RowReader } from '../world/state-store.js';

/** Bytes of rows in one message. */
const CHUNK_BYTES = 128 << 10;

/** Cuts rows into chunks. Close it exactly once. */
export class SnapshotChunker {
  readonly #reader: RowReader;
  readonly #packer = new RowPacker(CHUNK_BYTES);
  /** Packed rows, handed out up to `#at`. */
  #packed: Buffer = Buffer.alloc(0);
  #offset = 0;

  constructor(reader: RowReader) {
    this.#reader = reader;
  }

  /** The next chunk; null when there is none left. @throws StorageError ROT */
  next(): Buffer | null {
    if (this.#offset === this.#packed.length) {
      for (const { key, value } of this.#reader.next(CHUNK_BYTES)) this.#packer.put(key, value);
      if (this.#packer.length === 0) return null;
      this.#packed = this.#packer.take();
      this.#offset = 0;
    }
    const chunk = this.#packed.subarray(this.#offset, this.#offset + CHUNK_BYTES);
    this.#offset += chunk.length;
    return chunk;
  }

  close(): void {
    this.#reader.close();
  }
}

/** Joins chunks to rows again. */
export class RowAssembler {
  /** The bytes of a row whose end has not arrived. */
  #fragments: Buffer[] = [];
  #bufferedBytes = 0;
  /** Bytes that are needed for the first row to be complete. */
  #nextRowBytes = 0;

  /** Adds a chunk. Returns the rows that are complete now, in memory of their own; empty when there are none. */
  add(chunk: Buffer): Buffer {
    // The memory of a frame belongs to its connection.
    this.#fragments.push(Buffer.from(chunk));
    this.#bufferedBytes += chunk.length;
    if (this.#bufferedBytes < this.#nextRowBytes) return EMPTY;
    const bytes = Buffer.concat(this.#fragments);
    const completeBytes = completeRowsLength(bytes);
    const rest = Buffer.from(bytes.subarray(completeBytes));
    this.#fragments = [rest];
    this.#bufferedBytes = rest.length;
    this.#nextRowBytes = rowLengthAt(rest);
    const rows = Buffer.allocUnsafeSlow(completeBytes);
    bytes.copy(rows, 0, 0, completeBytes);
    return rows;
  }

  /** False while the end of a row is missing. */
  get isAtRowBoundary(): boolean {
    return this.#bufferedBytes === 0;
  }
}

const EMPTY = Buffer.alloc(0);
