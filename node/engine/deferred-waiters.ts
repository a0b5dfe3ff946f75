/** Records the queues, locks, semaphores or keys that can serve a waiter, but must do so in a later log entry. */
import { EntryBudget, withinBudget } from './entry-budget.js';
import type { CommandId, Effects, Instant } from './service.js';
import { numberRow } from './tables/stored-table.js';
import type { Table } from './tables/table.js';
import { stringKey } from './tables/table-keys.js';
import type { Tables } from './tables/tables.js';

export class DeferredWaiters {
  readonly #names: Table<string, number>;
  readonly #budget = new EntryBudget();

  constructor(tables: Tables, tableName: string) {
    this.#names = tables.open(tableName, stringKey, { ...numberRow, since: 7 });
  }

  get size(): number {
    return this.#names.size;
  }

  has(name: string): boolean {
    return this.#names.size > 0 && this.#names.get(name) !== undefined;
  }

  /**
   * Must be called before a waiter of `name` is served. If the work budget is spent or the wait may be ending, defers
   * `name` and returns false. The caller must then leave this waiter and the later ones in the wait queue.
   */
  admit(name: string, waiter: CommandId, at: Instant, effects: Effects): boolean {
    if (at.work === undefined) return true;
    const isAdmitted = this.#budget.isAvailable(at) && !effects.isWaitSuspended(waiter);
    if (isAdmitted) this.#budget.spend(1);
    else this.add(name);
    return isAdmitted;
  }

  add(name: string): void {
    if (!this.has(name)) this.#names.put(name, 0);
  }

  /** Serves each deferred name at most once. The service's deadline must be 0 while a name is deferred. */
  resume(at: Instant, serveWaiters: (name: string) => void): void {
    if (this.#names.size === 0) return;
    for (const [name] of withinBudget(at, this.#names.scan())) {
      this.#names.delete(name);
      serveWaiters(name);
    }
  }
}
