/** Paces the large responses of one client connection, so that a slow reader costs the node little memory. */
import { LIMITS } from '../../protocol/limits.js';
import type { Connection } from '../../protocol/wire/connection.js';
import { isLargeValue, type ResponseKind } from './client.js';
import type { LargeValueBudget } from './large-value-budget.js';
import type { OutputBudget } from './output-budget.js';

const CONCURRENT_LARGE_RESPONSES_MAX = 8;

type Producer = (done: () => void) => void;

export interface ResponseBudgets {
  readonly values: LargeValueBudget;
  readonly output: OutputBudget;
}

/** Implements the methods of `Requester` that have the same names. */
export class LargeResponses {
  readonly #connection: Connection;
  readonly #budgets: ResponseBudgets;
  #producingCount = 0;
  readonly #responseQueues: Record<ResponseKind, Producer[]> = { read: [], delivery: [], lookup: [] };
  /** Separate from `#responseQueues`, whose responses can wait for a slow disk or for another node. */
  readonly #valueQueue: { readonly value: Buffer; readonly send: () => void }[] = [];
  /** Each serves one response of its queue if it can. The one that has waited longest is first. */
  readonly #servers = new Set([
    () => this.#sendValue(),
    () => this.#start('delivery'),
    () => this.#start('read'),
    () => this.#start('lookup'),
  ]);
  #isResuming = false;
  #isClosed = false;

  constructor(connection: Connection, budgets: ResponseBudgets) {
    this.#connection = connection;
    this.#budgets = budgets;
  }

  mustDefer(result: Buffer, kind: ResponseKind = 'read'): boolean {
    return (
      this.#responseQueues[kind].length > 0 ||
      (isLargeValue(result) && !this.#budgets.output.hasCapacity(this.#connection))
    );
  }

  queueLargeResponse(produce: Producer, kind: ResponseKind = 'read'): void {
    if (this.#isClosed) return;
    this.#responseQueues[kind].push(produce);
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
      while (this.#serveNext());
    } finally {
      this.#isResuming = false;
    }
  };

  close(): void {
    this.#isClosed = true;
    for (const queue of Object.values(this.#responseQueues)) queue.length = 0;
    this.resume();
  }

  #serveNext(): boolean {
    for (const serve of this.#servers) {
      if (!serve()) continue;
      this.#servers.delete(serve);
      this.#servers.add(serve);
      return true;
    }
    return false;
  }

  /** A closed connection finishes this queue too, because a cache write's outcome must be recorded for its retry. */
  #sendValue(): boolean {
    const { values } = this.#budgets;
    const next = this.#valueQueue[0];
    if (next === undefined || !(this.#isClosed || this.#hasTurn()) || !values.hasTime(this.resume)) return false;
    this.#valueQueue.shift();
    values.release(next.value);
    values.spend(next.send);
    return true;
  }

  #start(kind: ResponseKind): boolean {
    const queue = this.#responseQueues[kind];
    if (queue.length === 0 || this.#producingCount >= CONCURRENT_LARGE_RESPONSES_MAX || !this.#hasTurn()) return false;
    this.#producingCount++;
    this.countOutput();
    queue.shift()?.(() => {
      this.#producingCount--;
      this.resume();
    });
    return true;
  }

  /** Returns true if a large response can be sent now. Otherwise `resume` is called later. */
  #hasTurn(): boolean {
    const { output } = this.#budgets;
    if (output.hasCapacity(this.#connection)) return true;
    output.wait(this.#connection, this.resume);
    return false;
  }
}
