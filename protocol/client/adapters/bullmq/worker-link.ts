/**
 * Gives each backend its `Worker`. BullMQ makes the same backend call for `getNextJob()` as for a processor, and an
 * application's tokens can look like BullMQ's own, so only the worker knows whether it fetches manually.
 * After `close(true)`, BullMQ makes no backend call when a processor ends, so the link also reports that.
 */
import { VISIBILITY_MS_MAX } from '../../../schema/services/queues/queue-model.js';
import type { KeptJob } from './kept-jobs.js';

export interface LinkedWorker {
  isRunning(): boolean;
  /** Set from the call of `close()` on. */
  readonly closing?: unknown;
}

interface WorkerInternals extends LinkedWorker {
  readonly backend?: { linkWorker?(worker: LinkedWorker): void; findKeptJob?(token: string): KeptJob | undefined };
  readonly opts: { readonly lockDuration: number; lockRenewTime?: number };
  createBackend?(...args: unknown[]): unknown;
  callProcessJob?(job: unknown, token: string, ...rest: unknown[]): unknown;
}

/** Has no effect on the workers of other backends. */
export function linkWorkers(Worker: { readonly prototype: LinkedWorker } | undefined): void {
  // An application's tests can replace BullMQ with a mock.
  const prototype: WorkerInternals = Object(Worker?.prototype);
  const { createBackend, callProcessJob } = prototype;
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
