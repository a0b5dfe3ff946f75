/**
 * The replies that a lane still remembers: a ring of offsets in a typed array, and one buffer with all bytes. So a full lane of 1,024 small replies is two
 * objects on the heap instead of 1,024, and a lane whose replies are all confirmed takes hardly any memory.
 */

import { bytes, FieldError, list, tuple, u32, u53 } from '../../protocol/fields.js';
import { LIMITS } from '../../protocol/limits.js';

/** Length of the ring at first, and after all replies were confirmed. */
const RING_LENGTH_MIN = 8;
/** Length of the first buffer. */
const BUFFER_BYTES_MIN = 64;
/** When all replies are confirmed, a ring or buffer that is longer than this is given back. */
const IDLE_RING_LENGTH_MAX = 64;
const IDLE_BUFFER_BYTES_MAX = 4096;
/** Up to this many bytes, a loop copies faster than a call. */
const LOOP_BYTES_MAX = 24;

const EMPTY_BUFFER: Buffer = Buffer.alloc(0);

const PACKED = tuple(u53, u53, list(u32, LIMITS.window_max), bytes(Number.POSITIVE_INFINITY));

/** The records of the lane numbers `confirmed` + 1 to `last`: a kind byte and bytes each. */
export class ResponseCache {
  /** The number of the last command that has run here, or was closed. */
  last = 0;
  /** Records up to this number are forgotten. */
  confirmed = 0;
  /** The end of record n is at n modulo the length, which is a power of 2. Offsets count all bytes since the lane began. */
  #ends = new Float64Array(RING_LENGTH_MIN);
  /** The bytes from offset `base` on. Those before offset `start` are no longer used. */
  #arena: Buffer = EMPTY_BUFFER;
  #base = 0;
  #start = 0;
  #end = 0;

  /** Number of records. */
  get size(): number {
    return this.last - this.confirmed;
  }

  /** Bytes of all records. */
  get bytes(): number {
    return this.#end - this.#start;
  }

  /** Adds the record with the number `last` + 1. The bytes are copied. */
  append(kind: number, bytes: Buffer): void {
    if (this.size === this.#ends.length) this.#growRing();
    this.#ensureCapacity(1 + bytes.length);
    let position = this.#end - this.#base;
    this.#arena[position++] = kind;
    if (bytes.length > LOOP_BYTES_MAX) bytes.copy(this.#arena, position);
    else for (let i = 0; i < bytes.length; i++) this.#arena[position + i] = bytes[i] as number;
    this.#end += 1 + bytes.length;
    this.last++;
    this.#ends[this.#slotOf(this.last)] = this.#end;
  }

  /** Forgets the records up to `number`. */
  dropUpTo(sequence: number): void {
    const upTo = Math.min(sequence, this.last);
    if (upTo <= this.confirmed) return;
    this.#start = this.#ends[this.#slotOf(upTo)] as number;
    this.confirmed = upTo;
    if (this.size > 0) return;
    this.#base = this.#end;
    if (this.#arena.length > IDLE_BUFFER_BYTES_MAX) this.#arena = EMPTY_BUFFER;
    if (this.#ends.length > IDLE_RING_LENGTH_MAX) this.#ends = new Float64Array(RING_LENGTH_MIN);
  }

  /** True while the record with that number is remembered. */
  has(sequence: number): boolean {
    return sequence > this.confirmed && sequence <= this.last;
  }

  /** The kind of a remembered record. */
  kindOf(sequence: number): number {
    return this.#arena[this.#startOf(sequence) - this.#base] as number;
  }

  /** One byte of a remembered record, without a copy. */
  byteAt(sequence: number, offset: number): number {
    return this.#arena[this.#startOf(sequence) + 1 + offset - this.#base] as number;
  }

  /** The bytes of a remembered record, as a copy. */
  bytesOf(sequence: number): Buffer {
    return Buffer.from(
      this.#arena.subarray(this.#startOf(sequence) + 1 - this.#base, this.#endOf(sequence) - this.#base),
    );
  }

  /** All records as a MessagePack value: [last, confirmed, lengths, bytes]. */
  pack(): unknown[] {
    const lengths: number[] = [];
    for (let n = this.confirmed + 1; n <= this.last; n++) lengths.push(this.#endOf(n) - this.#startOf(n));
    return [this.last, this.confirmed, lengths, this.#arena.subarray(this.#start - this.#base, this.#end - this.#base)];
  }

  /** Reads what `pack` returned. @throws FieldError when the value is invalid */
  static unpack(packed: unknown): ResponseCache {
    const [last, confirmed, lengths, records] = PACKED.check(packed);
    const cache = new ResponseCache();
    cache.confirmed = confirmed;
    cache.last = last;
    while (cache.#ends.length < lengths.length) cache.#ends = new Float64Array(cache.#ends.length * 2);
    for (const [i, length] of lengths.entries()) {
      cache.#end += length;
      cache.#ends[cache.#slotOf(confirmed + 1 + i)] = cache.#end;
    }
    if (last - confirmed !== lengths.length || cache.#end !== records.length || lengths.includes(0))
      throw new FieldError('the cached responses do not match their sequence numbers or lengths');
    cache.#arena = records;
    return cache;
  }

  #startOf(sequence: number): number {
    return sequence === this.confirmed + 1 ? this.#start : this.#endOf(sequence - 1);
  }

  #endOf(sequence: number): number {
    return this.#ends[this.#slotOf(sequence)] as number;
  }

  /** Lane numbers may exceed 2^32, but only the low bits matter here. */
  #slotOf(sequence: number): number {
    return sequence & (this.#ends.length - 1);
  }

  #growRing(): void {
    const wider = new Float64Array(this.#ends.length * 2);
    for (let n = this.confirmed + 1; n <= this.last; n++) wider[n & (wider.length - 1)] = this.#endOf(n);
    this.#ends = wider;
  }

  /** Makes room for `size` bytes behind the last record: moves the used bytes to the front when they are the smaller part, else takes a larger buffer. */
  #ensureCapacity(size: number): void {
    if (this.#end - this.#base + size <= this.#arena.length) return;
    const live = this.#arena.subarray(this.#start - this.#base, this.#end - this.#base);
    const capacity = 2 * (live.length + size);
    const target =
      capacity <= this.#arena.length ? this.#arena : Buffer.allocUnsafeSlow(Math.max(BUFFER_BYTES_MIN, capacity));
    live.copy(target);
    this.#arena = target;
    this.#base = this.#start;
  }
}
