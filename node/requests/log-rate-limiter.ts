/** Rate-limits log lines that clients can trigger, so that a flood neither fills the disk nor hides other sources. */
import type { Scheduler } from '../../protocol/platform/env.js';

export interface LogRateLimits {
  readonly perSource: number;
  /** The limit for all sources together, which also bounds the number of tracked sources. */
  readonly total: number;
}

export class LogRateLimiter {
  readonly #scheduler: Scheduler;
  readonly #window_ms: number;
  readonly #limits: LogRateLimits;
  readonly #report: (suppressed: number) => void;
  readonly #countBySource = new Map<string, number>();
  #admitted = 0;
  #suppressed = 0;
  /** End of the current time window, in monotonic ms. */
  #windowEnd = Number.NEGATIVE_INFINITY;
  #timer: { cancel(): void } | undefined;

  /** `report` is called at the end of each window in which lines were suppressed. */
  constructor(scheduler: Scheduler, window_ms: number, limits: LogRateLimits, report: (suppressed: number) => void) {
    this.#scheduler = scheduler;
    this.#window_ms = window_ms;
    this.#limits = limits;
    this.#report = report;
  }

  tryAdmit(source: string): boolean {
    const now = this.#scheduler.now();
    if (now >= this.#windowEnd) {
      this.flush();
      this.#windowEnd = now + this.#window_ms;
      this.#countBySource.clear();
      this.#admitted = 0;
    }
    const count = this.#countBySource.get(source) ?? 0;
    if (count < this.#limits.perSource && this.#admitted < this.#limits.total) {
      this.#countBySource.set(source, count + 1);
      this.#admitted++;
      return true;
    }
    this.#suppressed++;
    this.#timer ??= this.#scheduler.after(this.#windowEnd - now, () => this.flush());
    return false;
  }

  /** Reports the number of suppressed log lines without waiting for the end of the window. */
  flush(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    if (this.#suppressed > 0) this.#report(this.#suppressed);
    this.#suppressed = 0;
  }
}
