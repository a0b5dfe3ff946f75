/** Decides how many jobs a worker fetches per command. BullMQ itself asks for one job at a time, with one token per slot. */

const RATE_WINDOW_MS = 50;

export class WorkerSlots {
  /** BullMQ does not report a change of `worker.concurrency`, so this follows what the worker takes. */
  #concurrency: number;
  readonly #busyTokens = new Set<string>();
  /** The jobs that were started since the queue was last empty. */
  #burst = 0;
  /** The number of ended jobs, which decays within `RATE_WINDOW_MS`. */
  #ended = { count: 0, at_ms: 0 };

  constructor(concurrency = 1) {
    this.#concurrency = Math.ceil(concurrency);
  }

  /**
   * Unless its jobs end quickly, a worker takes a burst in growing steps, so that other workers get their share. It
   * starts with two jobs, because getting only one shows that the queue is empty.
   */
  countToFetch(now_ms: number): number {
    const share = Math.max(2, this.#burst / 2, this.#endedCountAt(now_ms));
    return Math.max(1, Math.min(this.#concurrency - this.#busyTokens.size, Math.floor(share)));
  }

  onStarted(token: string): void {
    this.#burst++;
    this.#concurrency = Math.max(this.#concurrency, this.#busyTokens.add(token).size);
  }

  onEnded(token: string, now_ms: number): void {
    if (this.#busyTokens.delete(token)) this.#ended = { count: this.#endedCountAt(now_ms) + 1, at_ms: now_ms };
  }

  onQueueEmpty(): void {
    this.#burst = 0;
  }

  /** Call if the worker has left fetched jobs untaken. */
  onFull(): void {
    this.#concurrency = Math.max(1, this.#busyTokens.size);
  }

  #endedCountAt(now_ms: number): number {
    return this.#ended.count * Math.exp((this.#ended.at_ms - now_ms) / RATE_WINDOW_MS);
  }
}
