/**
 * A set of chunks that stores 60 bits of each hash, in at most 16 bytes outside the JavaScript heap. It has no false
 * negatives. Among a million chunks, one lookup in 10^12 is a false positive, so callers can treat it as exact.
 */
import type { ChunkHash } from './chunks.js';

/** Each table grows by itself, so that no insertion rehashes more than a small part of the set. */
const TABLE_COUNT = 4096;
const TABLE_BYTES = 2;
const FINGERPRINT_BYTES = 6;
const SLOTS_MIN = 8;
const LOAD_MAX = 3 / 4;
const GROWTH = 3 / 2;
const EMPTY = 0;

export class FingerprintSet {
  /** Hash tables with linear probing. */
  readonly #tables = new Map<number, { slots: Float64Array; count: number }>();

  add(chunk: ChunkHash): void {
    const [key, fingerprint] = [tableOf(chunk), fingerprintOf(chunk)];
    const table = this.#tables.get(key) ?? { slots: new Float64Array(SLOTS_MIN), count: 0 };
    if (table.count === 0) this.#tables.set(key, table);
    const slot = findSlot(table.slots, fingerprint);
    if (table.slots[slot] === fingerprint) return;
    table.slots[slot] = fingerprint;
    if (++table.count <= LOAD_MAX * table.slots.length) return;
    const grown = new Float64Array(Math.floor(GROWTH * table.slots.length));
    for (const stored of table.slots) if (stored !== EMPTY) grown[findSlot(grown, stored)] = stored;
    table.slots = grown;
  }

  has(chunk: ChunkHash): boolean {
    const slots = this.#tables.get(tableOf(chunk))?.slots;
    return slots !== undefined && slots[findSlot(slots, fingerprintOf(chunk))] !== EMPTY;
  }
}

/** Returns the slot that has the fingerprint, or the empty slot where it belongs. */
function findSlot(slots: Float64Array, fingerprint: number): number {
  let slot = (fingerprint >>> 0) % slots.length;
  while (slots[slot] !== EMPTY && slots[slot] !== fingerprint) slot = (slot + 1) % slots.length;
  return slot;
}

function tableOf(chunk: ChunkHash): number {
  return readNumber(chunk, 0, TABLE_BYTES) % TABLE_COUNT;
}

function fingerprintOf(chunk: ChunkHash): number {
  return EMPTY + 1 + readNumber(chunk, TABLE_BYTES, FINGERPRINT_BYTES);
}

function readNumber(chunk: ChunkHash, offset: number, bytes: number): number {
  let number = 0;
  // A position beyond the end of the string gives NaN, which would match no slot.
  for (let i = offset; i < offset + bytes; i++) number = number * 256 + (chunk.charCodeAt(i) || 0);
  return number;
}
