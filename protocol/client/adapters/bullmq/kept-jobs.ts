/**
 * Keeps the client's session for a worker's started jobs. The cluster requeues the jobs of a closed session at once, so
 * closing the client would otherwise run a job beside its own processor.
 */
import type { Client } from '../../cluster.js';
import type { EndOfCode } from '../../session/session-keeper.js';

// An application's tests may replace the globals with fakes.
const { setTimeout, clearTimeout } = globalThis;

export interface KeptJob {
  /** Keeps the session until the job's lock expires in `lock_ms`. As on Redis, a hung processor then loses its job. */
  renew(lock_ms: number): void;
  end(): void;
}

export class KeptJobs {
  /** BullMQ runs one job at a time with each token. */
  readonly #byToken = new Map<string, KeptJob>();

  keep(client: Pick<Client, 'keepSession'>, token: string, lock_ms: number): KeptJob {
    let onEnded: EndOfCode | undefined;
    let timer: NodeJS.Timeout | undefined;
    const release = () => {
      clearTimeout(timer);
      void onEnded?.();
      onEnded = undefined;
    };
    const job: KeptJob = {
      renew: (left_ms) => {
        if (this.#byToken.get(token) !== job) return;
        // A lock outlasts an outage of the cluster, so a renewal can succeed after the timer has fired.
        onEnded ??= client.keepSession();
        clearTimeout(timer);
        timer = setTimeout(release, left_ms).unref();
      },
      end: () => {
        if (this.#byToken.get(token) === job) this.#byToken.delete(token);
        release();
      },
    };
    this.find(token)?.end();
    this.#byToken.set(token, job);
    job.renew(lock_ms);
    return job;
  }

  find(token: string): KeptJob | undefined {
    return this.#byToken.get(token);
  }

  endAll(): void {
    for (const job of this.#byToken.values()) job.end();
  }
}
