/**
 * Gives each backend its `Worker`. BullMQ makes the same backend call for `getNextJob()` as for a processor, and an
 * application's tokens can look like BullMQ's own, so only the worker knows whether it fetches manually.
 * After `close(true)`, BullMQ makes no backend call when a processor ends, so the link also reports that.
 */
import { channel } from 'node:diagnostics_channel';
import { VISIBILITY_MS_MAX } from '../../../schema/services/queues/queue-model.js';
import type { KeptJob } from './kept-jobs.js';

/** Announces that a test cluster of this process has skipped time. Copies of the library share it by its name. */
export const TIME_SKIPS = channel('concord:time-skip');

export interface LinkedWorker {
  isRunning(): boolean;
  /** Set from the call of `close()` on. */
  readonly closing?: unknown;
}

interface WorkerInternals extends LinkedWorker {
  readonly backend?: { linkWorker?(worker: LinkedWorker): void; findKeptJob?(token: string): KeptJob | undefined };
  readonly opts: { readonly lockDuration: number; lockRenewTime?: number };
  /** The Unix time in ms until which the worker is rate limited, or 0. */
  readonly limitUntil?: number;
  readonly abortDelayController?: AbortController | null;
  waitForRateLimit?(): Promise<void>;
  createBackend?(...args: unknown[]): unknown;
  callProcessJob?(job: unknown, token: string, ...rest: unknown[]): unknown;
}

/** Has no effect on the workers of other backends. */
export function linkWorkers(Worker: { readonly prototype: LinkedWorker } | undefined): void {
  // An application's tests can replace BullMQ with a mock.
  const prototype: WorkerInternals = Object(Worker?.prototype);
  const { createBackend, callProcessJob, waitForRateLimit } = prototype;
  if (createBackend === undefined) return;
  prototype.createBackend = function (...args) {
    const result = createBackend.apply(this, args);
    if (this.backend?.linkWorker === undefined) return result;
    this.backend.linkWorker(this);
    // One extension lasts at most VISIBILITY_MS_MAX, so a longer lock must be renewed earlier than BullMQ would.
    if (this.opts.lockDuration > VISIBILITY_MS_MAX)
      this.opts.lockRenewTime = Math.min(this.opts.lockRenewTime || VISIBILITY_MS_MAX, VISIBILITY_MS_MAX / 2);
    return result;
  };
  if (waitForRateLimit !== undefined)
    prototype.waitForRateLimit = function () {
      const waiting = waitForRateLimit.call(this);
      if (!this.limitUntil || this.backend?.linkWorker === undefined) return waiting;
      // BullMQ waits on a timer of its own. A worker whose window has not ended gets the remaining time from its fetch.
      const endWait = () => this.abortDelayController?.abort();
      TIME_SKIPS.subscribe(endWait);
      return waiting.finally(() => TIME_SKIPS.unsubscribe(endWait));
    };
  if (callProcessJob === undefined) return;
  prototype.callProcessJob = function (job, token, ...rest) {
    const process = () => callProcessJob.call(this, job, token, ...rest);
    const kept = this.backend?.findKeptJob?.(token);
    return kept === undefined ? process() : endAfter(process, kept);
  };
}

async function endAfter(process: () => unknown, kept: KeptJob): Promise<unknown> {
  try {
    return await process();
  } finally {
    kept.end();
  }
}
