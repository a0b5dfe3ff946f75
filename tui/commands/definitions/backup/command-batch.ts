/** Collects the records of a restore or the entries of a merge, and sends them in commands of a bounded size. */
import { LIMITS } from '../../../../protocol/limits.js';
import { QUEUE_RESTORE_SERVICE } from '../../../../protocol/schema/services/queues/queue-restore.js';

const COUNT_MAX = QUEUE_RESTORE_SERVICE.limits.restore_records_max.value;
/** Leaves room for the items around the list. */
const ITEMS_MAX = LIMITS.items_max - 100;

export class CommandBatch<T> {
  /** Only a command with a single element can be larger. */
  static readonly BYTES_MAX = 500_000;
  readonly #send: (elements: T[]) => Promise<number>;
  readonly #pending: { readonly element: T; readonly bytes: number; readonly items: number }[] = [];
  #bytes = 0;
  #items = 0;
  /** Follows what the work budget of one log entry has allowed, because the other elements would be logged twice. */
  #count_max = 100;

  /** `send` returns the number of leading elements that are done. */
  constructor(send: (elements: T[]) => Promise<number>) {
    this.#send = send;
  }

  async add(element: T, bytes: number): Promise<void> {
    const items = countItems(element);
    while (
      this.#pending.length > 0 &&
      (this.#pending.length >= this.#count_max ||
        this.#bytes + bytes > CommandBatch.BYTES_MAX ||
        this.#items + items > ITEMS_MAX)
    )
      await this.#sendPending();
    this.#pending.push({ element, bytes, items });
    this.#bytes += bytes;
    this.#items += items;
  }

  async flush(): Promise<void> {
    while (this.#pending.length > 0) await this.#sendPending();
  }

  async #sendPending(): Promise<void> {
    const elements = this.#pending.slice(0, this.#count_max).map(({ element }) => element);
    const count = await this.#send(elements);
    for (const { bytes, items } of this.#pending.splice(0, count)) {
      this.#bytes -= bytes;
      this.#items -= items;
    }
    if (count < elements.length) this.#count_max = Math.max(1, count);
    else if (count === this.#count_max) this.#count_max = Math.min(Math.ceil(count * 1.1), COUNT_MAX);
  }
}

function countItems(value: unknown): number {
  return Array.isArray(value) ? value.reduce((count: number, item) => count + countItems(item), 1) : 1;
}
