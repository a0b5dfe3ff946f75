/** The numbers of deliveries, of which no two of a message are the same: its word counts up to 65,535, and here stands how often it has begun anew. */
import { type TupleKey, tupleKey } from '../keys.js';
import { DELIVERIES_MAX, deliveriesOf, resetDeliveries } from '../messages/states.js';
import { numberRow } from '../stored-table.js';
import type { Table } from '../table.js';
import type { Tables } from '../tables.js';

export class Deliveries {
  /** (queue, id) -> how often its word was full. */
  readonly #rounds: Table<TupleKey<readonly ['string', 'number']>, number>;

  constructor(tables: Tables) {
    this.#rounds = tables.open('queues.deliveries', tupleKey('string', 'number'), { ...numberRow, since: 4 });
  }

  /** How often a message was given to somebody, which is the number of its last delivery. */
  of(queue: string, id: number, word: number): number {
    return deliveriesOf(word) + DELIVERIES_MAX * this.#roundsOf(queue, id);
  }

  /** The word of a message that is about to be given to somebody: it has room for one more. */
  makeRoom(queue: string, id: number, word: number): number {
    if (deliveriesOf(word) < DELIVERIES_MAX) return word;
    this.#rounds.put([queue, id], this.#roundsOf(queue, id) + 1);
    return resetDeliveries(word);
  }

  /** The message is gone. */
  forget(queue: string, id: number): void {
    if (this.#rounds.size > 0) this.#rounds.delete([queue, id]);
  }

  #roundsOf(queue: string, id: number): number {
    return this.#rounds.size === 0 ? 0 : (this.#rounds.get([queue, id]) ?? 0);
  }
}
