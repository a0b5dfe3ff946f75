/** What took longest within the last hour. It is kept by slices of time, so that what is slow now is found again when worse things are forgotten. */

/** What is told; each slice keeps as many. */
export const SLOWEST_MAX = 20;
const BUCKET_COUNT = 12;
const BUCKET_MS = 3_600_000 / BUCKET_COUNT;

interface TimedItem<T> {
  readonly ms: number;
  readonly item: T;
}

export class SlowestItems<T> {
  /** The present slice comes first. */
  #buckets: TimedItem<T>[][] = [[]];
  #bucketEndsAt = 0;
  /** What takes no longer is none of the slowest of the present slice. */
  #threshold_ms = 0;

  /** Asked for everything that is done, so that only what is kept has to be described. */
  isSlowEnough(ms: number, now: number): boolean {
    return ms > this.#threshold_ms || now >= this.#bucketEndsAt;
  }

  add(ms: number, item: T, now: number): void {
    this.#rotateBuckets(now);
    const bucket = this.#buckets[0] ?? [];
    bucket.push({ ms, item });
    bucket.sort((a, b) => b.ms - a.ms);
    bucket.splice(SLOWEST_MAX);
    this.#threshold_ms = bucket.length === SLOWEST_MAX ? (bucket.at(-1)?.ms ?? 0) : 0;
  }

  /** The slowest first. */
  list(now: number): T[] {
    this.#rotateBuckets(now);
    const all = this.#buckets.flat().sort((a, b) => b.ms - a.ms);
    return all.slice(0, SLOWEST_MAX).map(({ item }) => item);
  }

  #rotateBuckets(now: number): void {
    if (now < this.#bucketEndsAt) return;
    const elapsedBuckets = this.#bucketEndsAt === 0 ? 1 : Math.floor((now - this.#bucketEndsAt) / BUCKET_MS) + 1;
    const newBuckets = Array.from({ length: Math.min(elapsedBuckets, BUCKET_COUNT) }, (): TimedItem<T>[] => []);
    this.#buckets = [...newBuckets, ...this.#buckets].slice(0, BUCKET_COUNT);
    this.#bucketEndsAt = this.#bucketEndsAt === 0 ? now + BUCKET_MS : this.#bucketEndsAt + elapsedBuckets * BUCKET_MS;
    this.#threshold_ms = 0;
  }
}
