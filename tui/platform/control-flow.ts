/** Shared functions for waiting, timeouts, process signals and fallbacks. */
import { setTimeout as sleep } from 'node:timers/promises';
import { recordSignal } from './interrupts.js';

/** Resolves after `ms`, or as soon as the signal is aborted. Never rejects. */
export function delay(ms: number, signal: AbortSignal): Promise<void> {
  return sleep(ms, undefined, { signal }).catch(() => {});
}

/** Checks the condition every `interval_ms`. Resolves with false if it is still not met after `timeout_ms`. */
export async function pollUntil(
  isMet: () => boolean | Promise<boolean>,
  timeout_ms: number,
  interval_ms: number,
): Promise<boolean> {
  const end = performance.now() + timeout_ms;
  while (!(await isMet())) {
    if (performance.now() > end) return false;
    await sleep(interval_ms);
  }
  return true;
}

const TIMEOUT_STEP_MS = 500;

/**
 * Settles like `promise`, or after `timeout_ms` with the result or exception of `onTimeout`. A stall of this process
 * counts as one step of the timeout, because timers run before the response that arrived meanwhile is read.
 */
export async function withTimeout<T>(promise: Promise<T>, timeout_ms: number, onTimeout: () => T): Promise<T> {
  const timer = new AbortController();
  const elapse = async () => {
    for (let left_ms = Math.max(timeout_ms, 1); left_ms > 0; left_ms -= TIMEOUT_STEP_MS)
      await sleep(Math.min(left_ms, TIMEOUT_STEP_MS), undefined, { signal: timer.signal });
  };
  try {
    return await Promise.race([promise, elapse().then(onTimeout)]);
  } finally {
    timer.abort();
  }
}

export function tryOr<T>(run: () => T, fallback: T): T {
  try {
    return run();
  } catch {
    return fallback;
  }
}

export function onSignals(signals: readonly NodeJS.Signals[], listener: (signal: NodeJS.Signals) => void): () => void {
  const handle = (signal: NodeJS.Signals) => {
    recordSignal(signal);
    listener(signal);
  };
  for (const signal of signals) process.on(signal, handle);
  return () => {
    for (const signal of signals) process.off(signal, handle);
  };
}
