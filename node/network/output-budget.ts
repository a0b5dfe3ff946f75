/**
 * Limits the unsent output of all client connections together. As the budget fills, large responses wait: first those
 * of connections that have unsent output, then all. Only a reader that keeps the budget exhausted is disconnected.
 */

import { ConcordError } from '../../protocol/errors.js';
import { LIMITS } from '../../protocol/limits.js';
import type { Scheduler, Timer } from '../../protocol/platform/env.js';
import type { BudgetVisitor } from '../../protocol/util/budget-visitor.js';
import type { Connection } from '../../protocol/wire/connection.js';

/** Less unsent output is not counted, because it is below a socket's high-water mark and no drain event follows. */
const COUNTED_BYTES_MIN = 64 << 10;
/** The fraction of the budget at which the large responses of one connection wait. */
const CONNECTION_FRACTION = 1 / 32;
const STALL_CHECK_INTERVAL_MS = 1000;
/** If other connections wait for the budget, a connection is closed once its output has not shrunk for this long. */
export const STALL_MS_MAX = 15_000;
/** Small responses never wait, so they can exceed the budget. Above this factor, a stall of one check is too long. */
const OVERDRAFT_FACTOR_MAX = 2;
/** Connections whose last output made no progress for this long can together use only a fraction of the budget. */
const SLOW_READER_MS = 1000;
const SLOW_READERS_FRACTION = 3 / 4;

interface OutputUsage {
  bytes: number;
  /** When the connection's output began to be counted or last shrank, in monotonic ms. */
  progressAt: number;
}

export class OutputBudget {
  readonly max: number;
  readonly #scheduler: Scheduler;
  readonly #connectionBytes_max: number;
  #used = 0;
  readonly #slowReaders = new WeakSet<Connection>();
  #usedBySlowReaders = 0;
  readonly #usageByConnection = new Map<Connection, OutputUsage>();
  /** The connections that have no output and wait for the budget, in the order of their turns. */
  readonly #waiters = new Map<Connection, () => void>();
  #isWakeScheduled = false;
  #stallTimer: Timer | null = null;

  constructor(scheduler: Scheduler, max: number) {
    this.max = max;
    this.#scheduler = scheduler;
    this.#connectionBytes_max = Math.min(LIMITS.outgoing_bytes_pause, max * CONNECTION_FRACTION);
  }

  get used(): number {
    return this.#used;
  }

  visitBudgets(visit: BudgetVisitor): void {
    visit('output bytes', this.#used);
    visit('output bytes of slow readers', this.#usedBySlowReaders);
  }

  /** Sets a connection's usage: its unsent bytes, and those reserved for the responses that are being produced. */
  update(connection: Connection, totalBytes: number): void {
    const bytes = totalBytes < COUNTED_BYTES_MIN ? 0 : totalBytes;
    const usage = this.#usageByConnection.get(connection);
    const growth = bytes - (usage?.bytes ?? 0);
    if (growth === 0) return;
    this.#used += growth;
    if (this.#slowReaders.has(connection)) this.#usedBySlowReaders += growth;
    if (usage !== undefined && bytes === 0) {
      this.#usageByConnection.delete(connection);
      if (this.#scheduler.now() - usage.progressAt >= SLOW_READER_MS) this.#slowReaders.add(connection);
      else this.#slowReaders.delete(connection);
    } else if (usage !== undefined && growth > 0) usage.bytes = bytes;
    else this.#usageByConnection.set(connection, { bytes, progressAt: this.#scheduler.now() });
    if (this.#isFull) this.#watchStalls();
    if (this.#used < this.max && this.#waiters.size > 0 && growth < 0) this.#scheduleWake();
  }

  /** Returns true if the connection can get another large response now. */
  hasCapacity(connection: Connection): boolean {
    // A scheduled wake means that other connections have waited longer.
    if (this.#used >= this.max || this.#isWakeScheduled) return false;
    if (this.#isFull && this.#slowReaders.has(connection)) return false;
    if (!this.#usageByConnection.has(connection)) return true;
    return this.#used < this.max / 2 && connection.pendingBytes < this.#connectionBytes_max;
  }

  /** Calls `wake` once the budget has capacity, unless the connection has output, whose drain is its next turn. */
  wait(connection: Connection, wake: () => void): void {
    if (!this.#usageByConnection.has(connection)) this.#waiters.set(connection, wake);
  }

  /** True if at least the slow readers must wait. */
  get #isFull(): boolean {
    return this.#used >= this.max || this.#usedBySlowReaders >= this.max * SLOW_READERS_FRACTION;
  }

  #scheduleWake(): void {
    if (this.#isWakeScheduled) return;
    this.#isWakeScheduled = true;
    this.#scheduler.defer(() => {
      this.#isWakeScheduled = false;
      for (const [connection, wake] of [...this.#waiters]) {
        if (this.#used >= this.max) return;
        if (this.#isFull && this.#slowReaders.has(connection)) continue;
        this.#waiters.delete(connection);
        wake();
      }
    });
  }

  #watchStalls(): void {
    this.#stallTimer ??= this.#scheduler.after(STALL_CHECK_INTERVAL_MS, () => {
      this.#stallTimer = null;
      if (this.#used >= this.max * OVERDRAFT_FACTOR_MAX) this.#disconnectStalled(STALL_CHECK_INTERVAL_MS);
      else if (this.#waiters.size > 0) this.#disconnectStalled(STALL_MS_MAX);
      if (this.#isFull) this.#watchStalls();
    });
  }

  /** Closes the connections that have stalled longest, until the budget has capacity. */
  #disconnectStalled(stall_ms: number): void {
    const stalledSince = this.#scheduler.now() - stall_ms;
    const stalled = [...this.#usageByConnection]
      .filter(([{ pendingBytes }, { progressAt }]) => pendingBytes >= COUNTED_BYTES_MIN && progressAt <= stalledSince)
      .sort(([, a], [, b]) => a.progressAt - b.progressAt);
    for (const [connection] of stalled) {
      if (!this.#isFull) return;
      const message = `the receiver reads too slowly: this node's limit of ${this.max} unsent bytes is reached`;
      connection.destroy(new ConcordError('TOO_SLOW', message));
      this.update(connection, 0);
    }
  }
}
