/** Counts values in fixed buckets that widen with the value. Recording a value allocates no memory. */

const RECORDED_VALUE_MAX = 2 ** 32 - 1;
const EXPORTED_BUCKET_BOUNDS = Array.from({ length: 16 }, (_, i) => 4 ** i);

export interface BucketLayout {
  /** Each power of two is divided into 2^stepBits buckets. */
  readonly stepBits: number;
  /** 1 if a power of two is the last value of its bucket, as `buckets` requires; 0 if it is the first. */
  readonly offset: 0 | 1;
}

const METRIC_LAYOUT: BucketLayout = { stepBits: 3, offset: 1 };

export interface Distribution {
  readonly count: number;
  readonly sum: number;
  /** The value that the fraction `q` (0 to 1) of all values does not exceed, or 0 if there are no values. */
  quantile(q: number): number;
}

/** A histogram of integers up to 2^32 - 1, which it can report in a larger unit. */
export class Histogram implements Distribution {
  readonly #scaleFactor: number;
  readonly #layout: BucketLayout;
  readonly #counts: Float64Array;
  #count = 0;
  #sum = 0;
  #max = 0;

  /** With a `perUnit` of 1,000,000, the histogram records microseconds and reports seconds. */
  constructor(perUnit = 1, layout = METRIC_LAYOUT) {
    this.#scaleFactor = perUnit;
    this.#layout = layout;
    this.#counts = new Float64Array(this.#bucketOf(RECORDED_VALUE_MAX) + 1);
  }

  get count(): number {
    return this.#count;
  }

  get sum(): number {
    return this.#sum / this.#scaleFactor;
  }

  /** Adds a value, rounded up to an integer. */
  record(value: number): void {
    const integer = Math.min(Math.max(Math.ceil(value), 0), RECORDED_VALUE_MAX);
    const bucket = this.#bucketOf(integer);
    this.#counts[bucket] = (this.#counts[bucket] ?? 0) + 1;
    this.#count++;
    this.#sum += integer;
    if (integer > this.#max) this.#max = integer;
  }

  clear(): void {
    this.#counts.fill(0);
    this.#count = 0;
    this.#sum = 0;
    this.#max = 0;
  }

  /** The estimate is never below the exact quantile, and above it by at most the width of one bucket. */
  quantile(q: number): number {
    const rank = Math.max(1, Math.ceil(q * this.#count));
    let cumulative = 0;
    for (let i = 0; i < this.#counts.length; i++) {
      cumulative += this.#counts[i] ?? 0;
      if (cumulative >= rank) return Math.min(this.#upperBoundOf(i), this.#max) / this.#scaleFactor;
    }
    return 0;
  }

  /** The cumulative count for each upper bound, in ascending order. The last bound is Infinity. */
  buckets(): [bound: number, count: number][] {
    const rows: [number, number][] = [];
    let cumulative = 0;
    let nextBucket = 0;
    for (const bound of EXPORTED_BUCKET_BOUNDS) {
      for (; this.#upperBoundOf(nextBucket) <= bound; nextBucket++) cumulative += this.#counts[nextBucket] ?? 0;
      rows.push([bound / this.#scaleFactor, cumulative]);
    }
    rows.push([Number.POSITIVE_INFINITY, this.count]);
    return rows;
  }

  #bucketOf(value: number): number {
    const { stepBits, offset } = this.#layout;
    const shifted = Math.max(0, value - offset);
    const shift = Math.max(0, 31 - Math.clz32(shifted) - stepBits);
    return (shift << stepBits) + (shifted >>> shift);
  }

  #upperBoundOf(bucket: number): number {
    const { stepBits, offset } = this.#layout;
    const shift = Math.max(0, (bucket >>> stepBits) - 1);
    return (bucket - (shift << stepBits) + 1) * 2 ** shift - 1 + offset;
  }
}

/** A histogram of durations, which it reports in seconds. */
export class DurationHistogram extends Histogram {
  constructor() {
    super(1_000_000);
  }

  recordMs(ms: number): void {
    this.record(ms * 1000);
  }
}
