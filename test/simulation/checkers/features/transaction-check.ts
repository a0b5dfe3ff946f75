/** Checks transfers against the jobs that they produced, and counters against the increments that clients sent. */
import { InvariantViolation } from '../invariant-violation.js';

export interface Transfer {
  readonly id: number;
  readonly from: string;
  readonly to: string;
  readonly amount: number;
}

/** What a client knows about a call. The calls of a killed client stay `unknown`. */
export type CallFate = 'succeeded' | 'rejected' | 'unknown';

export interface TrackedIncrement {
  readonly by: number;
  /** True if the increment went through the log, so that it survives the loss of a cache line. */
  readonly isDurable: boolean;
  fate: CallFate;
  /** The value that a successful increment returned. */
  value: number;
}

export function fateOf({ code, isRejected }: { readonly code: string; readonly isRejected: boolean }): CallFate {
  if (code === 'ok') return 'succeeded';
  return isRejected ? 'rejected' : 'unknown';
}

/**
 * `fates` is indexed by transfer ID. `ledger` has one item for each job that a worker has booked.
 * `changeByAccount` is each account's final balance minus its initial balance.
 * @throws InvariantViolation
 */
export function checkLedger(
  fates: readonly CallFate[],
  ledger: readonly Transfer[],
  changeByAccount: ReadonlyMap<string, number>,
): void {
  const bookings = fates.map(() => 0);
  for (const { id } of ledger) bookings[id] = (bookings[id] ?? 0) + 1;
  for (const [id, fate] of fates.entries()) {
    const count = bookings[id] ?? 0;
    if (count > (fate === 'rejected' ? 0 : 1) || (fate === 'succeeded' && count === 0))
      throw new InvariantViolation(`Transactions: transfer ${id} (${fate}) was booked ${count} times`);
  }
  for (const [account, change] of changeByAccount) {
    const booked = sumOf(ledger.map(({ from, to, amount }) => amount * (+(to === account) - +(from === account))));
    if (booked !== change)
      throw new InvariantViolation(`Transactions: ${account} has changed by ${change}, but its jobs sum to ${booked}`);
  }
}

/** If `wasLost`, the log records a loss of the key's cache line, which can undo increments. @throws InvariantViolation */
export function checkCounter(
  key: string,
  increments: readonly TrackedIncrement[],
  finalValue: number,
  wasLost: boolean,
): void {
  const kept = increments.filter(({ fate, isDurable }) => fate === 'succeeded' && (isDurable || !wasLost));
  let reached = 0;
  for (const { by, value } of kept.sort((a, b) => a.value - b.value)) {
    if (value - by < reached)
      throw new InvariantViolation(`Counters: ${key} had reached ${reached}, but adding ${by} returned ${value}`);
    reached = value;
  }
  const value_max = sumOf(increments.filter(({ fate }) => fate !== 'rejected').map(({ by }) => by));
  if (finalValue < reached || finalValue > value_max)
    throw new InvariantViolation(`Counters: ${key} ended at ${finalValue}, expected ${reached} to ${value_max}`);
}

export function sumOf(numbers: readonly number[]): number {
  return numbers.reduce((sum, number) => sum + number, 0);
}
