/** Detects transactions that are started by the function of another transaction, on any client of this process. */
import { AsyncLocalStorage } from 'node:async_hooks';

const enclosingCall = new AsyncLocalStorage<object>();
const runningCalls = new Set<object>();

/** Runs the function of `call`, so that `isInTransaction()` is true in everything that the function starts. */
export function runInTransaction<T>(call: object, run: () => T): T {
  runningCalls.add(call);
  return enclosingCall.run(call, run);
}

export function isInTransaction(): boolean {
  const call = enclosingCall.getStore();
  return call !== undefined && runningCalls.has(call);
}

export function leaveTransaction(call: object): void {
  runningCalls.delete(call);
}
