/**
 * Holds new jobs back while a shard is slower than its producers. The library sends a shard's commands in order, so
 * every job in its send queue would delay the fetches, acks and extensions that end the overload.
 */
import { HttpError } from './problems.js';

/** New jobs are refused at once while the oldest one has waited this long. */
const DELAY_MS_MAX = 1000;
const POLL_MS = 5;

interface Waiter {
  readonly started_ms: number;
  /** The other half of the request's timeout is left for the command. */
  readonly refusedAt_ms: number;
  admit(waited_ms: number): void;
  refuse(error: Error): void;
}

/** The requests that add jobs to one shard. The gateway's limit on the requests of a route bounds their number. */
export class JobAdmission {
  readonly #isBacklogged: () => boolean;
  readonly #now: () => number;
  readonly #waiters = new Set<Waiter>();

  constructor(isBacklogged: () => boolean, now = () => performance.now()) {
    this.#isBacklogged = isBacklogged;
    this.#now = now;
  }

  /** Calls `add` with the rest of `timeout_ms` once the shard can take more. @throws HttpError 429 */
  async run<T>(timeout_ms: number, add: (timeout_ms: number) => Promise<T>): Promise<T> {
    const [oldest] = this.#waiters;
    if (oldest === undefined && !this.#isBacklogged()) return await add(timeout_ms);
    const started_ms = this.#now();
    if (oldest === undefined) setTimeout(this.#advance, POLL_MS);
    else if (started_ms - oldest.started_ms >= DELAY_MS_MAX) throw backlogged();
    const waited_ms = await new Promise<number>((admit, refuse) =>
      this.#waiters.add({ started_ms, refusedAt_ms: started_ms + timeout_ms / 2, admit, refuse }),
    );
    return await add(Math.ceil(timeout_ms - waited_ms));
  }

  /** Admits one request per event loop iteration, because the backlog includes its command only afterwards. */
  readonly #advance = (): void => {
    const now_ms = this.#now();
    for (const waiter of this.#waiters) {
      if (now_ms < waiter.refusedAt_ms) continue;
      this.#waiters.delete(waiter);
      waiter.refuse(backlogged());
    }
    const [oldest] = this.#waiters;
    if (oldest === undefined) return;
    if (this.#isBacklogged()) return void setTimeout(this.#advance, POLL_MS);
    this.#waiters.delete(oldest);
    oldest.admit(now_ms - oldest.started_ms);
    if (this.#waiters.size > 0) setImmediate(this.#advance);
  };
}

const backlogged = () =>
  new HttpError(
    429,
    'OVERLOADED',
    'the cluster stores jobs more slowly than they arrive at this gateway; nothing was added',
    'Retry with backoff. If the error persists, run `concord doctor` to find a slow disk or link.',
  );
