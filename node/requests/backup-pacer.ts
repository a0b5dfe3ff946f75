/**
 * Lets backups use the time that clients leave. While a node has no client requests, it serves backups at full speed.
 * Otherwise they share a fixed rate in arrival order, so they never starve.
 */
import { ConcordError } from '../../protocol/errors.js';
import type { Scheduler } from '../../protocol/platform/env.js';

/** The total rate of all backups on a node that has client requests. */
export const BUSY_BACKUP_BYTES_PER_S = 24 << 20;
/**
 * A node counts as busy for this long after a client request. A client that waits for a response sends no request, so
 * this must exceed the delay that a backup at full speed causes.
 */
export const BUSY_AFTER_REQUEST_MS = 50;
/** The time that a backup can make up for, after a late timer or a slow round trip. */
const CATCH_UP_MS_MAX = 10;
/** A backup has at most 32 requests in flight. */
export const WAITING_STEPS_MAX = 1024;

export interface BackupPacerHost {
  readonly scheduler: Pick<Scheduler, 'now' | 'defer'> & { after(delay_ms: number, task: () => void): void };
  /** Returns a number that changes with each client request that this node serves or replicates. */
  countClientRequests(): number;
}

/** Starts to read a piece of a backup, and returns its size in bytes. Must not throw. */
type BackupStep = () => number;

export class BackupPacer {
  readonly #host: BackupPacerHost;
  readonly #steps: BackupStep[] = [];
  #requestCount = 0;
  #busyUntil = Number.NEGATIVE_INFINITY;
  /** The monotonic time until which the last steps have used up the rate of a busy node. */
  #pausedUntil = Number.NEGATIVE_INFINITY;

  constructor(host: BackupPacerHost) {
    this.#host = host;
  }

  /** Runs `step` in its turn, never synchronously. @throws ConcordError OVERLOADED */
  schedule(step: BackupStep): void {
    if (this.#steps.length === WAITING_STEPS_MAX)
      throw new ConcordError(
        'OVERLOADED',
        `${WAITING_STEPS_MAX} backup requests are waiting on this node: retry shortly`,
      );
    if (this.#steps.push(step) === 1) this.#host.scheduler.defer(this.#runNext);
  }

  /** Runs one step per loop iteration, so that a client request waits for at most one. */
  readonly #runNext = (): void => {
    const { scheduler } = this.#host;
    const now = scheduler.now();
    const requestCount = this.#host.countClientRequests();
    if (requestCount !== this.#requestCount) this.#busyUntil = now + BUSY_AFTER_REQUEST_MS;
    this.#requestCount = requestCount;
    const isBusy = now < this.#busyUntil;
    if (isBusy && now < this.#pausedUntil) {
      scheduler.after(Math.ceil(this.#pausedUntil - now), this.#runNext);
      return;
    }
    const cost_ms = (1000 * (this.#steps[0] as BackupStep)()) / BUSY_BACKUP_BYTES_PER_S;
    this.#pausedUntil = (isBusy ? Math.max(this.#pausedUntil, now - CATCH_UP_MS_MAX) : now) + cost_ms;
    this.#steps.shift();
    if (this.#steps.length > 0) scheduler.defer(this.#runNext);
  };
}
