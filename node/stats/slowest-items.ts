/** Tracks the slowest items of the last hour in time buckets, so recent items surface as older, slower ones expire. */

/** The number of slowest items that are reported, and that each time bucket holds. */
export const SLOWEST_ITEMS_MAX = 20;
const BUCKETS_PER_HOUR = 12;
const BUCKET_MS = 3_600_000 / BUCKETS_PER_HOUR;

interface TimedItem<T> {
  readonly ms: number;
  readonly item: T;
}

export class SlowestItems<T> {
  #bucketsNewestFirst: TimedItem<T>[][] = [[]];
  #bucketEndsAt = 0;
  /** An item must be slower than this to enter the current time bucket. */
  #threshold_ms = 0;

  /** True if an item of this duration would be kept. Lets the caller skip building items that would be dropped. */
  isSlowEnough(ms: number, now: number): boolean {
    return ms > this.#threshold_ms || now >= this.#bucketEndsAt;
  }

  add(ms: number, item: T, now: number): void {
    this.#rotateBuckets(now);
    const bucket = this.#bucketsNewestFirst[0] ?? [];
    bucket.push({ ms, item });
    bucket.sort((a, b) => b.ms - a.ms);
    bucket.splice(SLOWEST_ITEMS_MAX);
    this.#threshold_ms = bucket.length === SLOWEST_ITEMS_MAX ? (bucket.at(-1)?.ms ?? 0) : 0;
  }

  /** Returns the slowest items of the last hour, slowest first. */
  list(now: number): T[] {
    this.#rotateBuckets(now);
    const all = this.#bucketsNewestFirst.flat().sort((a, b) => b.ms - a.ms);
    return all.slice(0, SLOWEST_ITEMS_MAX).map(({ item }) => item);
  }

  clear(): void {
    this.#bucketsNewestFirst = [[]];
    this.#threshold_ms = 0;
  }

  #rotateBuckets(now: number): void {
    if (now < this.#bucketEndsAt) return;
    const elapsedBuckets = this.#bucketEndsAt === 0 ? 1 : Math.floor((now - this.#bucketEndsAt) / BUCKET_MS) + 1;
    const newBuckets = Array.from({ length: Math.min(elapsedBuckets, BUCKETS_PER_HOUR) }, (): TimedItem<T>[] => []);
    this.#bucketsNewestFirst = [...newBuckets, ...this.#bucketsNewestFirst].slice(0, BUCKETS_PER_HOUR);
    this.#bucketEndsAt = this.#bucketEndsAt === 0 ? now + BUCKET_MS : this.#bucketEndsAt + elapsedBuckets * BUCKET_MS;
    this.#threshold_ms = 0;
  }
}
