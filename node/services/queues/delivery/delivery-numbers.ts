/** Keeps a message's delivery numbers unique by counting how often its 16-bit delivery counter has wrapped. */

import { numberRow } from '../../../engine/tables/stored-table.js';
import type { Table } from '../../../engine/tables/table.js';
import { type TupleKey, tupleKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import { DELIVERIES_MAX, deliveriesOf, withDeliveries } from '../../messages/state-bits.js';

export class DeliveryNumbers {
  readonly #wrapCounts: Table<TupleKey<readonly ['string', 'number']>, number>;

  constructor(tables: Tables) {
    this.#wrapCounts = tables.open('queues.deliveries', tupleKey('string', 'number'), { ...numberRow, since: 4 });
  }

  /** Returns the total delivery count of a message, which is also the number of its last delivery. */
  lastNumber(queue: string, id: number, bits: number): number {
    return deliveriesOf(bits) + DELIVERIES_MAX * this.#wrapCountOf(queue, id);
  }

  /** Call before a delivery. If the delivery counter is full, records a wrap and returns bits with the counter at 0. */
  wrapCounterIfFull(queue: string, id: number, bits: number): number {
    if (deliveriesOf(bits) < DELIVERIES_MAX) return bits;
    this.#wrapCounts.put([queue, id], this.#wrapCountOf(queue, id) + 1);
    return withDeliveries(bits, 0);
  }

  /** Returns the state bits for a message that has had `count` deliveries. */
  restore(queue: string, id: number, bits: number, count: number): number {
    const wraps = Math.max(0, Math.ceil(count / DELIVERIES_MAX) - 1);
    if (wraps > 0) this.#wrapCounts.put([queue, id], wraps);
    return withDeliveries(bits, count - wraps * DELIVERIES_MAX);
  }

  remove(queue: string, id: number): void {
    if (this.#wrapCounts.size > 0) this.#wrapCounts.delete([queue, id]);
  }

  #wrapCountOf(queue: string, id: number): number {
    return this.#wrapCounts.size === 0 ? 0 : (this.#wrapCounts.get([queue, id]) ?? 0);
  }
}
