/** Paces the large responses of one client connection, so that a slow reader costs the node little memory. */
import { LIMITS } from '../../protocol/limits.js';
import type { Connection } from '../../protocol/wire/connection.js';
import { isLargeValue } from './client.js';
import type { LargeValueBudget } from './large-value-budget.js';
import type { OutputBudget } from './output-budget.js';

const CONCURRENT_LARGE_RESPONSES_MAX = 8;

export interface ResponseBudgets {
  readonly values: LargeValueBudget;
  readonly output: OutputBudget;
}

/** Implements the methods of `Requester` that have the same names. */
export class LargeResponses {
  readonly #connection: Connection;
  readonly #budgets: ResponseBudgets;
  #producingCount = 0;
  readonly #responseQueue: ((done: () => void) => void)[] = [];
  /** Separate from `#responseQueue`, whose responses can wait for a slow disk or for another node. */
  readonly #valueQueue: { readonly value: Buffer; readonly send: () => void }[] = [];
  #isResuming = false;
  #isClosed = false;

  constructor(connection: Connection, budgets: ResponseBudgets) {
    this.#connection = connection;
    this.#budgets = budgets;
  }

  mustDefer(result: Buffer): boolean {
    return (
      this.#responseQueue.length > 0 || (isLargeValue(result) && !this.#budgets.output.hasCapacity(this.#connection))
    );
  }

  queueLargeResponse(produce: (done: () => void) => void): void {
    if (this.#isClosed) return;
    this.#responseQueue.push(produce);
    this.resume();
  }

  queueLargeValue(value: Buffer, send: () => void, onMemoryFull = send): void {
    if (this.#budgets.values.tryRetain(value)) {
      this.#valueQueue.push({ value, send });
      this.resume();
    } else if (this.mustDefer(value)) onMemoryFull();
    else send();
  }

  /** Must be called whenever the connection's unsent output has grown. */
  countOutput(): void {
    const bytes = this.#connection.pendingBytes + this.#producingCount * LIMITS.frame_bytes_max;
    this.#budgets.output.update(this.#connection, this.#isClosed ? 0 : bytes);
  }

  /** Sends or starts queued responses, as far as the budgets allow. */
  readonly resume = (): void => {
    this.countOutput();
    // A response that is produced synchronously calls this method again.
    if (this.#isResuming) return;
    this.#isResuming = true;
    try {
      this.#sendValues();
      this.#startResponses();
    } finally {
      this.#isResuming = false;
    }
  };

  close(): void {
    this.#isClosed = true;
    this.#responseQueue.length = 0;
    this.resume();
  }

  /** A closed connection finishes this queue too, because a cache write's outcome must be recorded for its retry. */
  #sendValues(): void {
    const { values } = this.#budgets;
    for (let next = this.#valueQueue[0]; next !== undefined; next = this.#valueQueue[0]) {
      if (!(this.#isClosed || this.#hasTurn()) || !values.hasTime(this.resume)) return;
      this.#valueQueue.shift();
      values.release(next.value);
      values.spend(next.send);
    }
  }

  #startResponses(): void {
    while (this.#responseQueue.length > 0 && this.#producingCount < CONCURRENT_LARGE_RESPONSES_MAX && this.#hasTurn()) {
      this.#producingCount++;
      this.countOutput();
      this.#responseQueue.shift()?.(() => {
        this.#producingCount--;
        this.resume();
      });
    }
  }

  /** Returns true if a large response can be sent now. Otherwise `resume` is called later. */
  #hasTurn(): boolean {
    const { output } = this.#budgets;
    if (output.hasCapacity(this.#connection)) return true;
    output.wait(this.#connection, this.resume);
    return false;
  }
}
