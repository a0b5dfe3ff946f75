/** Counts finished jobs per minute for `getMetrics()`. Each worker adds its counts to a cache key every few seconds. */
import type { IQueueBackend } from 'bullmq';
import { type NativeQueue, sliceRange } from './native-queue.js';

type Outcome = 'completed' | 'failed';

interface Series {
  readonly count: number;
  /** The time of the first job of the current minute, and the count before that job. */
  readonly prevTS: number;
  readonly prevCount: number;
  /** The counts of the earlier minutes, newest first. */
  readonly points: readonly number[];
}

const MINUTE_MS = 60_000;
const FLUSH_INTERVAL_MS = 2000;
/** One month, which keeps a series within the size limit of a cache value. */
const POINTS_MAX = 44_640;

export class JobMetrics {
  readonly #queue: NativeQueue;
  readonly #pointsMax: number;
  readonly #onError: (error: unknown) => void;
  #unsaved: [outcome: Outcome, timestamp: number, count: number][] = [];
  #timer: NodeJS.Timeout | undefined;
  #saving = Promise.resolve();

  /** With 0 data points, nothing is counted. */
  constructor(queue: NativeQueue, maxDataPoints: number, onError: (error: unknown) => void) {
    this.#queue = queue;
    this.#pointsMax = Math.min(maxDataPoints, POINTS_MAX);
    this.#onError = onError;
  }

  count(outcome: Outcome): void {
    if (!(this.#pointsMax > 0)) return;
    const now = Date.now();
    const entry = this.#unsaved.findLast(([other, time]) => other === outcome && minutesBetween(time, now) === 0);
    if (entry === undefined) this.#unsaved.push([outcome, now, 1]);
    else entry[2]++;
    this.#timer ??= setTimeout(() => void this.flush(), FLUSH_INTERVAL_MS).unref();
  }

  flush(): Promise<void> {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    const unsaved = this.#unsaved.splice(0);
    this.#saving = this.#saving.then(() => this.#save(unsaved)).catch(this.#onError);
    return this.#saving;
  }

  readonly getMetrics: IQueueBackend['getMetrics'] = async (outcome, start = 0, end = -1) => {
    const series = await this.#queue.cache.get<Series>(this.#queue.keyOf('metrics', outcome), this.#queue.options);
    const { count = 0, prevTS = 0, prevCount = 0, points = [] } = series ?? {};
    return [[count, prevTS, prevCount].map(String), sliceRange(points, start, end).map(String), points.length];
  };

  async #save(unsaved: readonly [Outcome, number, number][]): Promise<void> {
    if (unsaved.length === 0) return;
    const { cache, options } = this.#queue;
    for (const [outcome, timestamp, count] of unsaved) {
      const add = (series: Series | undefined) => addToSeries(series, timestamp, count, this.#pointsMax);
      await cache.update<Series>(this.#queue.keyOf('metrics', outcome), add, options);
    }
  }
}

function minutesBetween(earlier: number, later: number): number {
  return Math.floor(later / MINUTE_MS) - Math.floor(earlier / MINUTE_MS);
}

function addToSeries(series: Series | undefined, timestamp: number, added: number, pointsMax: number): Series {
  const { count = 0, prevTS = timestamp, prevCount = 0, points = [] } = series ?? {};
  const minutes = Math.min(minutesBetween(prevTS, timestamp), pointsMax);
  if (minutes <= 0) return { count: count + added, prevTS, prevCount, points };
  const closed = [...new Array<number>(minutes - 1).fill(0), count - prevCount, ...points];
  return { count: count + added, prevTS: timestamp, prevCount: count, points: closed.slice(0, pointsMax) };
}
