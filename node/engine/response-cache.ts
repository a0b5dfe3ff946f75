/**
 * The cached responses of one session in one Raft group: a ring buffer of offsets, and one buffer for all bytes. 1,024
 * small responses are therefore two heap objects instead of 1,024, and an empty cache takes almost no memory.
 */

import { bytes, FieldError, list, tuple, u32, u53 } from '../../protocol/encoding/fields.js';
import { LIMITS } from '../../protocol/limits.js';

const RING_LENGTH_MIN = 8;
const ARENA_BYTES_MIN = 64;
/** Once all responses are confirmed, an offset ring or a byte buffer that is longer than these limits is freed. */
const IDLE_RING_LENGTH_MAX = 64;
const IDLE_BUFFER_BYTES_MAX = 4096;
/** A loop copies up to this many bytes faster than `Buffer.copy` does. */
const LOOP_COPY_BYTES_MAX = 24;

const EMPTY_BUFFER: Buffer = Buffer.alloc(0);

const PACKED_CACHE_SCHEMA = tuple(u53, u53, list(u32, LIMITS.window_max), bytes(Number.POSITIVE_INFINITY));

/** Holds the responses to the sequence numbers `confirmed + 1` to `last`, each as a kind byte and a payload. */
export class ResponseCache {
  /** The sequence number of the last command that has run or was cancelled. */
  last = 0;
  /** Responses up to this sequence number have been confirmed by the client and dropped. */
  confirmed = 0;
  /** End offset of response n, at index n modulo the length (a power of 2). Offsets count all bytes ever appended. */
  #endOffsets = new Float64Array(RING_LENGTH_MIN);
  /** Holds the response bytes from offset `base` on. Bytes before offset `start` are no longer used. */
  #arena: Buffer = EMPTY_BUFFER;
  #arenaBaseOffset = 0;
  #start = 0;
  #end = 0;

  get size(): number {
    return this.last - this.confirmed;
  }

  get bytes(): number {
    return this.#end - this.#start;
  }

  /** Copies `bytes` into the cache as the response to sequence number `last + 1`. */
  append(kind: number, bytes: Buffer): void {
    if (this.size === this.#endOffsets.length) this.#growRing();
    this.#ensureCapacity(1 + bytes.length);
    let position = this.#end - this.#arenaBaseOffset;
    this.#arena[position++] = kind;
    if (bytes.length > LOOP_COPY_BYTES_MAX) bytes.copy(this.#arena, position);
    else for (let i = 0; i < bytes.length; i++) this.#arena[position + i] = bytes[i] as number;
    this.#end += 1 + bytes.length;
    this.last++;
    this.#endOffsets[this.#slotOf(this.last)] = this.#end;
  }

  dropUpTo(sequence: number): void {
    const upTo = Math.min(sequence, this.last);
    if (upTo <= this.confirmed) return;
    this.#start = this.#endOffsets[this.#slotOf(upTo)] as number;
    this.confirmed = upTo;
    if (this.size > 0) return;
    this.#arenaBaseOffset = this.#end;
    if (this.#arena.length > IDLE_BUFFER_BYTES_MAX) this.#arena = EMPTY_BUFFER;
    if (this.#endOffsets.length > IDLE_RING_LENGTH_MAX) this.#endOffsets = new Float64Array(RING_LENGTH_MIN);
  }

  has(sequence: number): boolean {
    return sequence > this.confirmed && sequence <= this.last;
  }

  kindOf(sequence: number): number {
    return this.#arena[this.#startOf(sequence) - this.#arenaBaseOffset] as number;
  }

  byteAt(sequence: number, offset: number): number {
    return this.#arena[this.#startOf(sequence) + 1 + offset - this.#arenaBaseOffset] as number;
  }

  /** Returns a copy of the payload. */
  bytesOf(sequence: number): Buffer {
    return Buffer.from(
      this.#arena.subarray(
        this.#startOf(sequence) + 1 - this.#arenaBaseOffset,
        this.#endOf(sequence) - this.#arenaBaseOffset,
      ),
    );
  }

  pack(): unknown[] {
    const lengths: number[] = [];
    for (let n = this.confirmed + 1; n <= this.last; n++) lengths.push(this.#endOf(n) - this.#startOf(n));
    return [
      this.last,
      this.confirmed,
      lengths,
      this.#arena.subarray(this.#start - this.#arenaBaseOffset, this.#end - this.#arenaBaseOffset),
    ];
  }

  /** The inverse of `pack`. @throws FieldError if the value is invalid */
  static unpack(packed: unknown): ResponseCache {
    const [last, confirmed, lengths, records] = PACKED_CACHE_SCHEMA.check(packed);
    const cache = new ResponseCache();
    cache.confirmed = confirmed;
    cache.last = last;
    while (cache.#endOffsets.length < lengths.length)
      cache.#endOffsets = new Float64Array(cache.#endOffsets.length * 2);
    for (const [i, length] of lengths.entries()) {
      cache.#end += length;
      cache.#endOffsets[cache.#slotOf(confirmed + 1 + i)] = cache.#end;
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
    return this.#endOffsets[this.#slotOf(sequence)] as number;
  }

  /** Sequence numbers can exceed 2^32, but only their low bits select the slot. */
  #slotOf(sequence: number): number {
    return sequence & (this.#endOffsets.length - 1);
  }

  #growRing(): void {
    const wider = new Float64Array(this.#endOffsets.length * 2);
    for (let n = this.confirmed + 1; n <= this.last; n++) wider[n & (wider.length - 1)] = this.#endOf(n);
    this.#endOffsets = wider;
  }

  /** Ensures space for `size` more bytes. Compacts the buffer if that leaves enough of it free, or grows it. */
  #ensureCapacity(size: number): void {
    if (this.#end - this.#arenaBaseOffset + size <= this.#arena.length) return;
    const live = this.#arena.subarray(this.#start - this.#arenaBaseOffset, this.#end - this.#arenaBaseOffset);
    // A large response gets little spare capacity, because it is usually confirmed before the next one.
    const capacity = 2 * live.length + size + Math.min(size, IDLE_BUFFER_BYTES_MAX);
    const target =
      capacity <= this.#arena.length ? this.#arena : Buffer.allocUnsafeSlow(Math.max(ARENA_BYTES_MIN, capacity));
    live.copy(target);
    this.#arena = target;
    this.#arenaBaseOffset = this.#start;
  }
}
