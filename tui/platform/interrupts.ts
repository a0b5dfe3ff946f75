/** Limits the wait for stalled output after an interrupt, so that a signal ends the process even if nothing reads. */
import { shouldOutliveTerminal } from './nohup.js';

const INTERRUPT_SIGNALS: ReadonlySet<NodeJS.Signals> = new Set(['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT']);

/**
 * How long an interrupt applies to new writes: longer than a shutdown. It must expire, because the process can go on,
 * as it does after Ctrl-C has cancelled one command.
 */
const INTERRUPT_WINDOW_MS = 15_000;
/** After an interrupt, a write counts as stalled if it takes this long. */
export const STALL_TIMEOUT_MS = 1000;

let interruptedAt = Number.NEGATIVE_INFINITY;
const waitingWrites = new Set<() => void>();

/** Records that this process has handled `signal` instead of being terminated by it. */
export function recordSignal(signal: NodeJS.Signals): void {
  if (!INTERRUPT_SIGNALS.has(signal)) return;
  if (signal === 'SIGHUP' && shouldOutliveTerminal()) return;
  recordInterrupt();
}

export function recordInterrupt(): void {
  interruptedAt = performance.now();
  for (const startTimer of waitingWrites) startTimer();
}

/** Resolves with true when `write` does, or with false if it is still pending `timeout_ms` after an interrupt. */
export function waitUnlessInterrupted(write: Promise<void>, timeout_ms: number): Promise<boolean> {
  return new Promise((resolve) => {
    let timer: NodeJS.Timeout | undefined;
    const startTimer = () => {
      waitingWrites.delete(startTimer);
      timer = setTimeout(resolve, timeout_ms, false);
    };
    if (performance.now() - interruptedAt < INTERRUPT_WINDOW_MS) startTimer();
    else waitingWrites.add(startTimer);
    void write.then(() => {
      waitingWrites.delete(startTimer);
      clearTimeout(timer);
      resolve(true);
    });
  });
}
