/**
 * In BullMQ 6.0.0, `QueueEvents` duplicates the application's Redis client, and its backend must end the duplicate, or
 * the process never exits. Newer releases pass the application's own client, which must stay open.
 */
import type { QueueEvents } from 'bullmq';

interface ListenerInternals {
  readonly backend?: { ownClientIf?(isDuplicate: boolean): void };
  createBackend?(...args: unknown[]): unknown;
}

/** Has no effect on the listeners of other backends. */
export function linkListeners(Listener: typeof QueueEvents): void {
  // An application's tests can replace BullMQ with a mock.
  const prototype: ListenerInternals = Object(Listener?.prototype);
  const { createBackend } = prototype;
  if (createBackend === undefined) return;
  prototype.createBackend = function (...args) {
    const result = createBackend.apply(this, args);
    this.backend?.ownClientIf?.(duplicatesClient(Listener));
    return result;
  };
}

function duplicatesClient(Listener: typeof QueueEvents): boolean {
  let hasDuplicated = false;
  const duplicate = () => {
    hasDuplicated = true;
  };
  try {
    new Listener('', { connection: Object({ connect() {}, disconnect() {}, duplicate }) });
  } catch {
    // The constructor rejects the empty name before it creates a backend.
  }
  return hasDuplicated;
}
