/**
 * Debounces signals, because one user action can deliver several. Ctrl-C reaches every foreground process, and npm also
 * forwards the signal to its child. `timeout` signals a program and then its whole process group.
 */
import timers from 'node:timers';

/** A signal within this time is a duplicate: users do not repeat a key this fast, and npm needs 20 ms under load. */
export const SIGNAL_DEBOUNCE_MS = 200;

/** Calls `task` after all duplicates of the latest signal have been handled, even if the event loop was blocked. */
export function afterDuplicateSignals(task: () => void): void {
  // Signals that are pending when the timeout fires are handled before the `setImmediate` callback.
  timers.setTimeout(() => timers.setImmediate(task), SIGNAL_DEBOUNCE_MS).unref();
}

/** Wraps a signal listener so that duplicates of a signal do not call it again. */
export function debounceSignal(listener: () => void): () => void {
  let isDebouncing = false;
  return () => {
    if (isDebouncing) return;
    isDebouncing = true;
    afterDuplicateSignals(() => {
      isDebouncing = false;
    });
    listener();
  };
}
