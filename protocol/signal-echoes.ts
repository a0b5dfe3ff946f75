/**
 * One wish of a person that comes as several signals: Ctrl-C reaches every process in the foreground, and npm, which is one of them, passes its own on
 * to what it runs. `timeout` signals a program, and then its whole group.
 */
import timers from 'node:timers';

/** What comes within this time says the same once more, ms: nobody presses a key again so soon, and npm needs 20 ms on a busy machine. */
export const SIGNAL_DEBOUNCE_MS = 200;

/** Calls `task` once all that repeats the signal of just now has been heard, also by a program that computes meanwhile. */
export function afterDuplicateSignals(task: () => void): void {
  // What came by then is heard between the two.
  timers.setTimeout(() => timers.setImmediate(task), SIGNAL_DEBOUNCE_MS).unref();
}

/** `listener`, which then is not called by a signal that only repeats another one. */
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
