/**
 * Remembers the keys that a cache has read without taking their cache lines. It has the limits of that cache, so a scan
 * that would not fit into the cache is forgotten before it repeats.
 */
import { LINE_OVERHEAD_BYTES } from './capacity.js';

/** Reads of a key count as repeated for this long after the first one. */
const REPEAT_WINDOW_MS = 60_000;
/** An absent key gets a cache line after this many lookups. Most such keys are read a few times and never again. */
export const ABSENT_LOOKUPS_MAX = 32;

export interface CacheLimits {
  readonly lines_max: number;
  readonly bytes_max: number;
}

export interface RecentRead {
  count: number;
  firstRead_ms: number;
  bytes: number;
}

/** `T` can add optional fields to what is remembered of a key. */
export class RecentReads<T extends RecentRead = RecentRead> {
  readonly #limits: CacheLimits;
  /** The least recently read key comes first. */
  readonly #readByKey = new Map<string, T>();
  /** Kept between calls, because a new iterator must skip all deleted slots of the map. */
  #oldestKeys = this.#readByKey.keys();
  #iteratorAge = 0;
  #bytes = 0;

  constructor(limits: CacheLimits) {
    this.#limits = limits;
  }

  countOf(key: string, now_ms: number): number {
    const read = this.#readByKey.get(key);
    return read !== undefined && now_ms < read.firstRead_ms + REPEAT_WINDOW_MS ? read.count : 0;
  }

  get(key: string): T | undefined {
    return this.#readByKey.get(key);
  }

  add(key: string, valueBytes: number, now_ms: number): T {
    const read = this.touch(key, valueBytes);
    read.count = this.countOf(key, now_ms) + 1;
    if (read.count === 1) read.firstRead_ms = now_ms;
    return read;
  }

  /** Makes the key the most recent one, without counting a read. */
  touch(key: string, valueBytes: number): T {
    const read = this.#readByKey.get(key) ?? ({ count: 0, firstRead_ms: 0, bytes: 0 } as T);
    this.delete(key);
    read.bytes = LINE_OVERHEAD_BYTES + key.length + valueBytes;
    this.#readByKey.set(key, read);
    this.#bytes += read.bytes;
    this.#forgetExcess();
    return read;
  }

  delete(key: string): void {
    this.#bytes -= this.#readByKey.get(key)?.bytes ?? 0;
    this.#readByKey.delete(key);
  }

  entries(): Iterable<readonly [string, T]> {
    return this.#readByKey;
  }

  #forgetExcess(): void {
    // An idle iterator retains every table that the map has replaced.
    if (++this.#iteratorAge > this.#readByKey.size) {
      this.#iteratorAge = 0;
      this.#oldestKeys = this.#readByKey.keys();
    }
    while (this.#readByKey.size > this.#limits.lines_max || this.#bytes > this.#limits.bytes_max)
      this.delete(this.#oldestKeys.next().value as string);
  }
}
