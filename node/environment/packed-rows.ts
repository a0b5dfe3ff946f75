/**
 * Packs state store rows into one buffer, so that one transfer to another thread carries many rows. Row format: key
 * length, value length (both u32, big-endian), key, value. A value length of 0xffffffff deletes the row.
 */

/** LMDB allows keys of 1,978 bytes, of which the state store needs some for itself. */
export const ROW_KEY_BYTES_MAX = 1_900;

const HEADER_BYTES = 8;

/** Extra capacity for the last row, which can exceed `target_bytes`. A message page row is slightly over 64 KB. */
const LAST_ROW_SLACK_BYTES = 72 << 10;
const INITIAL_BYTES_MAX = 1 << 20;
const DELETION_MARKER = 0xffffffff;
const EMPTY = Buffer.alloc(0);

/** Packs rows into a buffer. It reports that it is full at `target_bytes`, but still accepts more rows. */
export class RowPacker {
  /** Prepended to the key of each row that is added from now on. */
  prefix: Buffer = EMPTY;
  readonly #target_bytes: number;
  #packed: Buffer;
  #length = 0;

  /** `memory` is an optional initial buffer, which must have its own ArrayBuffer. Its contents are overwritten. */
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

  /** @throws RangeError if the key is too long */
  put(key: Buffer, value: Buffer): void {
    value.copy(this.reserve(key, value.length));
  }

  /** Adds a row and returns its value's memory, to be filled before the next call. @throws RangeError on a long key */
  reserve(key: Buffer, bytes: number): Buffer {
    const offset = this.#writeHeader(key, bytes, bytes);
    return this.#packed.subarray(offset, offset + bytes);
  }

  /** @throws RangeError if the key is too long */
  delete(key: Buffer): void {
    this.#writeHeader(key, DELETION_MARKER, 0);
  }

  /** Returns the packed rows in their own ArrayBuffer, and resets the packer. */
  take(): Buffer {
    // A transfer of the shared empty buffer would detach it for all packers.
    const taken = this.#packed === EMPTY ? Buffer.alloc(0) : this.#packed.subarray(0, this.#length);
    this.#packed = EMPTY;
    this.#length = 0;
    return taken;
  }

  /** Writes a row's lengths and key, and returns the offset of its value. */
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

  #grow(used_bytes: number): void {
    const initial_bytes = Math.min(this.#target_bytes + LAST_ROW_SLACK_BYTES, INITIAL_BYTES_MAX);
    const grown = Buffer.allocUnsafeSlow(Math.max(this.#length, 2 * this.#packed.length, initial_bytes));
    this.#packed.copy(grown, 0, 0, used_bytes);
    this.#packed = grown;
  }
}

/** Visits each row in order, as views of `packed`. A null value is a deletion. @throws RangeError if malformed */
export function forEachPackedRow(packed: Buffer, visit: (key: Buffer, value: Buffer | null) => void): void {
  let offset = 0;
  while (offset < packed.length) {
    if (offset + HEADER_BYTES > packed.length) throw new RangeError('the packed rows are truncated');
    const key_length = packed.readUInt32BE(offset);
    const value_length = packed.readUInt32BE(offset + 4);
    const key_end = offset + HEADER_BYTES + key_length;
    const end = key_end + (value_length === DELETION_MARKER ? 0 : value_length);
    if (key_length > ROW_KEY_BYTES_MAX || end > packed.length) throw new RangeError('the packed rows are truncated');
    const key = packed.subarray(offset + HEADER_BYTES, key_end);
    visit(key, value_length === DELETION_MARKER ? null : packed.subarray(key_end, end));
    offset = end;
  }
}

/** Returns the number of leading bytes of `packed` that form complete rows. */
export function completeRowsLength(packed: Buffer): number {
  let offset = 0;
  for (let end = rowLengthAt(packed); end <= packed.length; end = offset + rowLengthAt(packed, offset)) offset = end;
  return offset;
}

/** Returns the full length of the row that starts at `offset`, even if the row is incomplete. */
export function rowLengthAt(packed: Buffer, offset = 0): number {
  if (offset + HEADER_BYTES > packed.length) return HEADER_BYTES;
  const value_length = packed.readUInt32BE(offset + 4);
  return HEADER_BYTES + packed.readUInt32BE(offset) + (value_length === DELETION_MARKER ? 0 : value_length);
}
