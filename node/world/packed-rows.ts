/**
 * Packs rows for a state store into one buffer, so that one transfer to another thread carries many. The format of a row: key length, value length (both u32,
 * big-endian; a value length of 0xffffffff deletes the row), key, value.
 */

/** Most bytes of a key. LMDB allows 1,978, of which the state store needs some itself. */
export const ROW_KEY_BYTES_MAX = 1_900;

const HEADER_BYTES = 8;

/** Additional room for the last row, which may exceed `bytes_full`: rows with many messages have 64 KB and a little more. */
const SLACK_BYTES = 72 << 10;
/** Most bytes that are allocated at first. */
const INITIAL_BYTES_MAX = 1 << 20;
const DELETED = 0xffffffff;
const EMPTY = Buffer.alloc(0);

/** Packs rows. It is full once it has `bytes_full` bytes, but still accepts further rows. */
export class RowPacker {
  /** Stands before the keys of the rows that come next. */
  prefix: Buffer = EMPTY;
  readonly #target_bytes: number;
  #packed: Buffer;
  #length = 0;

  /** `memory`: an ArrayBuffer of its own for the first rows, whatever it holds. */
  constructor(target_bytes: number, memory: Buffer = EMPTY) {
    this.#packed = memory;
    this.#target_bytes = target_bytes;
  }

  get isFull(): boolean {
    return this.#length >= this.#target_bytes;
  }

  get length(): number {
    return this.#length;
  }

  /** @throws RangeError when the key is too long */
  put(key: Buffer, value: Buffer): void {
    value.copy(this.reserve(key, value.length));
  }

  /** Packs a row whose value is still to be written: into the returned memory, before the next call. @throws RangeError when the key is too long */
  reserve(key: Buffer, bytes: number): Buffer {
    const offset = this.#writeHeader(key, bytes, bytes);
    return this.#packed.subarray(offset, offset + bytes);
  }

  /** @throws RangeError when the key is too long */
  delete(key: Buffer): void {
    this.#writeHeader(key, DELETED, 0);
  }

  /** The packed rows, in an ArrayBuffer of their own. The packer begins anew. */
  take(): Buffer {
    const taken = this.#packed.subarray(0, this.#length);
    this.#packed = EMPTY;
    this.#length = 0;
    return taken;
  }

  /** Packs the lengths and the key, and returns the place of the value. */
  #writeHeader(key: Buffer, value_length: number, value_bytes: number): number {
    const key_length = this.prefix.length + key.length;
    if (key_length > ROW_KEY_BYTES_MAX)
      throw new RangeError(`a row key of ${key_length} bytes is too long (maximum: ${ROW_KEY_BYTES_MAX})`);
    const start = this.#length;
    const value_offset = start + HEADER_BYTES + key_length;
    this.#length = value_offset + value_bytes;
    if (this.#length > this.#packed.length) this.#grow(start);
    this.#packed.writeUInt32BE(key_length, start);
    this.#packed.writeUInt32BE(value_length, start + 4);
    this.prefix.copy(this.#packed, start + HEADER_BYTES);
    key.copy(this.#packed, value_offset - key.length);
    return value_offset;
  }

  /** `used`: bytes of the rows that are there. */
  #grow(used_bytes: number): void {
    const initial_bytes = Math.min(this.#target_bytes + SLACK_BYTES, INITIAL_BYTES_MAX);
    const grown = Buffer.allocUnsafeSlow(Math.max(this.#length, 2 * this.#packed.length, initial_bytes));
    this.#packed.copy(grown, 0, 0, used_bytes);
    this.#packed = grown;
  }
}

/**
 * Calls `visit` with every row of a packed buffer, in order; null stands for a deletion. Keys and values are views of the buffer.
 * @throws RangeError when the buffer does not come from a packer
 */
export function forEachPackedRow(packed: Buffer, visit: (key: Buffer, value: Buffer | null) => void): void {
  let offset = 0;
  while (offset < packed.length) {
    if (offset + HEADER_BYTES > packed.length) throw new RangeError('the packed rows are truncated');
    const key_length = packed.readUInt32BE(offset);
    const value_length = packed.readUInt32BE(offset + 4);
    const key_end = offset + HEADER_BYTES + key_length;
    const end = key_end + (value_length === DELETED ? 0 : value_length);
    if (key_length > ROW_KEY_BYTES_MAX || end > packed.length) throw new RangeError('the packed rows are truncated');
    const key = packed.subarray(offset + HEADER_BYTES, key_end);
    visit(key, value_length === DELETED ? null : packed.subarray(key_end, end));
    offset = end;
  }
}

/** Number of bytes at the beginning of `packed` that are complete rows. */
export function completeRowsLength(packed: Buffer): number {
  let offset = 0;
  for (let end = rowLengthAt(packed); end <= packed.length; end = offset + rowLengthAt(packed, offset)) offset = end;
  return offset;
}

/** Length of the row that begins at `at`, even if it is not complete. */
export function rowLengthAt(packed: Buffer, offset = 0): number {
  if (offset + HEADER_BYTES > packed.length) return HEADER_BYTES;
  const value_length = packed.readUInt32BE(offset + 4);
  return HEADER_BYTES + packed.readUInt32BE(offset) + (value_length === DELETED ? 0 : value_length);
}
