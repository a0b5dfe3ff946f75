/**
 * Keeps the client's session for a worker's started jobs. The cluster requeues the jobs of a closed session at once, so
 * closing the client would otherwise run a job beside its own processor.
 */
import { performance } from 'node:perf_hooks';
import type { Client } from '../../cluster.js';
import type { EndOfCode } from '../../session/session-keeper.js';

// An application's tests may replace the globals with fakes.
const { setTimeout, clearTimeout } = globalThis;

export interface KeptJob {
  /** Keeps the session until the job's lock expires in `lock_ms`. As on Redis, a hung processor then loses its job. */
  renew(lock_ms: number): void;
  end(): void;
}

interface TimedJob extends KeptJob {
  /** When the job's lock expires, in monotonic ms. Infinity while the job does not keep the session. */
  expiresAt_ms: number;
  release(): void;
}

export class KeptJobs {
  /** BullMQ runs one job at a time with each token. */
  readonly #byToken = new Map<string, TimedJob>();
  /** Most jobs end long before their lock expires, so all of them share one timer. */
  #timer: NodeJS.Timeout | undefined;
  #timerDueAt_ms = Number.POSITIVE_INFINITY;

  keep(client: Pick<Client, 'keepSession'>, token: string, lock_ms: number): KeptJob {
    let onEnded: EndOfCode | undefined;
    const job: TimedJob = {
      expiresAt_ms: Number.POSITIVE_INFINITY,
      renew: (left_ms) => {
        if (this.#byToken.get(token) !== job) return;
        // A lock outlasts an outage of the cluster, so a renewal can succeed after the timer has fired.
        onEnded ??= client.keepSession();
        job.expiresAt_ms = performance.now() + left_ms;
        this.#wakeAt(job.expiresAt_ms);
      },
      release: () => {
        job.expiresAt_ms = Number.POSITIVE_INFINITY;
        void onEnded?.();
        onEnded = undefined;
      },
      end: () => {
        if (this.#byToken.get(token) === job) this.#byToken.delete(token);
        job.release();
      },
    };
    this.find(token)?.end();
    this.#byToken.set(token, job);
    job.renew(lock_ms);
    return job;
  }

  #wakeAt(dueAt_ms: number): void {
    if (dueAt_ms >= this.#timerDueAt_ms) return;
    clearTimeout(this.#timer);
    this.#timerDueAt_ms = dueAt_ms;
    // Node.js warns about a negative delay.
    this.#timer = setTimeout(() => this.#releaseExpired(), Math.max(1, dueAt_ms - performance.now())).unref();
  }

  #releaseExpired(): void {
    this.#timerDueAt_ms = Number.POSITIVE_INFINITY;
    const now_ms = performance.now();
    for (const job of this.#byToken.values())
      if (job.expiresAt_ms <= now_ms) job.release();
      else this.#wakeAt(job.expiresAt_ms);
  }

  find(token: string): KeptJob | undefined {
    return this.#byToken.get(token);
  }

  endAll(): void {
    for (const job of this.#byToken.values()) job.end();
  }
}
