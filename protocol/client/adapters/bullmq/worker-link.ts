/**
 * Gives each backend its `Worker`. BullMQ makes the same backend call for `getNextJob()` as for a processor, and an
 * application's tokens can look like BullMQ's own, so only the worker knows whether it fetches manually.
 */
export interface LinkedWorker {
  isRunning(): boolean;
  /** Set from the call of `close()` on. */
  readonly closing?: unknown;
}

interface WorkerInternals extends LinkedWorker {
  readonly backend?: { linkWorker?(worker: LinkedWorker): void };
  createBackend?(...args: unknown[]): unknown;
}

/** Has no effect on the workers of other backends. */
export function linkWorkers(Worker: { readonly prototype: LinkedWorker } | undefined): void {
  // An application's tests can replace BullMQ with a mock.
  const prototype: WorkerInternals = Object(Worker?.prototype);
  const { createBackend } = prototype;
  if (createBackend === undefined) return;
  prototype.createBackend = function (...args) {
    const result = createBackend.apply(this, args);
    this.backend?.linkWorker?.(this);
    return result;
  };
}
