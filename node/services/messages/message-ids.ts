/**
 * Allocates message IDs. Within a queue they increase from 1 and are never reused, although an empty queue stores
 * nothing. This works because all queues share a fixed set of counters, selected by the hash of the queue's name.
 */

import { numberRow } from '../../engine/tables/stored-table.js';
import type { Table } from '../../engine/tables/table.js';
import { numberKey, stringKey } from '../../engine/tables/table-keys.js';
import type { Tables } from '../../engine/tables/tables.js';

/** Hash bits that select a counter. The few queues that share a counter have gaps in their message IDs. */
const COUNTER_HASH_BITS = 12;

/** The starting value of ID and version counters. 0, except after a restore, to skip the old cluster's values. */
export class CounterFloor {
  readonly #table: Table<string, number>;

  constructor(tables: Tables) {
    this.#table = tables.open('floor', stringKey, { ...numberRow, since: 4 });
  }

  get value(): number {
    return this.#table.get('floor') ?? 0;
  }

  /** True if the restore has asked for new receipts for the backup's jobs. A restore by 0.10.0 or earlier has not. */
  get renewsReceipts(): boolean {
    return this.#table.get('receipts') !== undefined;
  }

  /** The message ID up to which all queues of the shard skip, after a restore from another cluster's backup. */
  get skippedIds(): number {
    return this.#table.get('ids') ?? 0;
  }

  skipIds(lastId: number): void {
    if (lastId > this.skippedIds) this.#table.put('ids', lastId);
  }
}

export class MessageIds {
  readonly #lastIdByCounter: Table<number, number>;
  readonly floor: CounterFloor;

  constructor(tables: Tables) {
    this.#lastIdByCounter = tables.open('queues.ids', numberKey, numberRow);
    this.floor = new CounterFloor(tables);
  }

  /** Returns the highest ID that a message of the queue can have had. */
  last(queue: string): number {
    return this.#lastOf(counterIndexOf(queue));
  }

  next(queue: string): number {
    const counter = counterIndexOf(queue);
    const id = this.#lastOf(counter) + 1;
    this.#lastIdByCounter.put(counter, id);
    return id;
  }

  /** Skips the IDs up to `id`. */
  reserve(queue: string, id: number): void {
    if (id > this.last(queue)) this.#lastIdByCounter.put(counterIndexOf(queue), id);
  }

  #lastOf(counter: number): number {
    return Math.max(this.#lastIdByCounter.get(counter) ?? this.floor.value, this.floor.skippedIds);
  }
}

/** Hashes a name to a counter number. FNV-1a plus one mixing step, so that similar names get unrelated counters. */
export function counterIndexOf(queue: string): number {
  let hash = 0x811c9dc5;
  for (let i = 0; i < queue.length; i++) hash = Math.imul(hash ^ queue.charCodeAt(i), 0x01000193);
  return Math.imul(hash ^ (hash >>> 15), 0x2c1b3c6d) >>> (32 - COUNTER_HASH_BITS);
}
