/** Counts the bytes of each queue's chunked values, by the limit that they count towards. */
import { u53 } from '../../../../protocol/encoding/fields.js';
import { recordRow } from '../../../engine/tables/stored-table.js';
import type { Table } from '../../../engine/tables/table.js';
import { stringKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';

/**
 * `unfinished`: bodies of jobs that can still run. `leased`: values that sessions are uploading. `dead`: bodies of
 * dead letters. `completed`: bodies and results of retained jobs. `children`: results that the queue's parent jobs have.
 * These five count a value once for each holder. `stored` counts it once, until its last chunk is deleted.
 */
export const ACCOUNTS = ['unfinished', 'leased', 'dead', 'completed', 'children', 'stored'] as const;
export type Account = (typeof ACCOUNTS)[number];
export type ChunkBytes = Readonly<Record<Account, number>>;

const NO_BYTES: ChunkBytes = { unfinished: 0, leased: 0, dead: 0, completed: 0, children: 0, stored: 0 };
const USAGE_ROW = recordRow({ unfinished: u53, leased: u53, dead: u53, completed: u53, children: u53, stored: u53 });

export class ChunkUsage {
  readonly total = { ...NO_BYTES };
  readonly #byQueue: Table<string, ChunkBytes>;

  constructor(tables: Tables) {
    this.#byQueue = tables.open('queues.chunks.usage', stringKey, { ...USAGE_ROW, since: 9, isSummary: true });
    this.#byQueue.observe((_, previous = NO_BYTES, bytes = NO_BYTES) => {
      for (const account of ACCOUNTS) this.total[account] += bytes[account] - previous[account];
    });
  }

  get queueCount(): number {
    return this.#byQueue.size;
  }

  has(queue: string): boolean {
    return this.of(queue) !== NO_BYTES;
  }

  of(queue: string): ChunkBytes {
    return this.#byQueue.size === 0 ? NO_BYTES : (this.#byQueue.get(queue) ?? NO_BYTES);
  }

  /** Calls `listener` after each change of `of`. */
  observe(listener: (queue: string) => void): void {
    this.#byQueue.observe((queue) => listener(queue));
  }

  add(queue: string, account: Account, delta: number): void {
    const bytes = { ...this.of(queue) };
    bytes[account] += delta;
    if (ACCOUNTS.some((name) => bytes[name] > 0)) this.#byQueue.put(queue, bytes);
    else this.#byQueue.delete(queue);
  }
}
