/** The numbers of deliveries, of which no two of a message are the same: its word counts up to 65,535, and here stands how often it has begun anew. */
import { type TupleKey, tupleKey } from '../keys.js';
import { DELIVERIES_MAX, deliveriesOf, resetDeliveries } from '../messages/states.js';
import { numberRow } from '../stored-table.js';
import type { Table } from '../table.js';
import type { Tables } from '../tables.js';

export class DeliveryNumbers {
  /** (queue, id) -> how often its word was full. */
  readonly #wraps: Table<TupleKey<readonly ['string', 'number']>, number>;

  constructor(tables: Tables) {
    this.#wraps = tables.open('queues.deliveries', tupleKey('string', 'number'), { ...numberRow, since: 4 });
  }

  /** How often a message was given to somebody, which is the number of its last delivery. */
  lastNumber(queue: string, id: number, bits: number): number {
    return deliveriesOf(bits) + DELIVERIES_MAX * this.#wrapCountOf(queue, id);
  }

  /** The word of a message that is about to be given to somebody: it has room for one more. */
  wrapIfFull(queue: string, id: number, bits: number): number {
    if (deliveriesOf(bits) < DELIVERIES_MAX) return bits;
    this.#wraps.put([queue, id], this.#wrapCountOf(queue, id) + 1);
    return resetDeliveries(bits);
  }

  /** The message is gone. */
  remove(queue: string, id: number): void {
    if (this.#wraps.size > 0) this.#wraps.delete([queue, id]);
  }

  #wrapCountOf(queue: string, id: number): number {
    return this.#wraps.size === 0 ? 0 : (this.#wraps.get([queue, id]) ?? 0);
  }
}
