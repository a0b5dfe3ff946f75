/**
 * The ids of messages. Within a queue they rise from 1 and are never used twice, although nothing is stored for an empty queue. That works because a fixed
 * number of counters is shared by all queues: the hash of a queue's name selects its counter.
 */
import { numberKey, stringKey } from './keys.js';
import { numberRow } from './stored-table.js';
import type { Table } from './table.js';
import type { Tables } from './tables.js';

/** Bits of the hash that select a counter. Few queues of a shard share one; when two do, each lacks the ids that the other has used. */
const COUNTER_BITS = 12;

/** Where counters begin that have no row. It is 0, but in a cluster that began with a backup: there the old cluster may have used them since. */
export class CounterFloor {
  readonly #table: Table<string, number>;

  constructor(tables: Tables) {
    this.#table = tables.open('floor', stringKey, { ...numberRow, since: 4 });
  }

  get value(): number {
    return this.#table.get('floor') ?? 0;
  }
}

export class MessageIds {
  /** counter -> the last id that it gave. */
  readonly #counters: Table<number, number>;
  readonly #floor: CounterFloor;

  constructor(tables: Tables) {
    this.#counters = tables.open('queues.ids', numberKey, numberRow);
    this.#floor = new CounterFloor(tables);
  }

  /** The greatest id that a message of the queue can have had. */
  last(queue: string): number {
    return this.#counters.get(counterOf(queue)) ?? this.#floor.value;
  }

  /** The id of the next message of a queue. */
  next(queue: string): number {
    const counter = counterOf(queue);
    const id = (this.#counters.get(counter) ?? this.#floor.value) + 1;
    this.#counters.put(counter, id);
    return id;
  }
}

/** The counter of a name. FNV-1a with one more step of mixing, so that names which differ in one character get unrelated counters. */
export function counterOf(queue: string): number {
  let hash = 0x811c9dc5;
  for (let i = 0; i < queue.length; i++) hash = Math.imul(hash ^ queue.charCodeAt(i), 0x01000193);
  return Math.imul(hash ^ (hash >>> 15), 0x2c1b3c6d) >>> (32 - COUNTER_BITS);
}
