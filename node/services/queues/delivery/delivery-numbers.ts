/**
 * Keeps a message's delivery numbers, and so its receipts, unique. The delivery counter in the state bits can wrap, so
 * a table counts the wraps. A backup does not know the deliveries that followed it, so the numbers of a restored job
 * continue in a new generation. node/docs/design/restore.md has the details.
 */

import { u53 } from '../../../../protocol/encoding/fields.js';
import { deliveryCountOf, generationOfDelivery, toDeliveryNumber } from '../../../../protocol/schema/receipt.js';
import { GENERATION_COUNT } from '../../../../protocol/schema/services/queues/queue-model.js';
import { RULES_V11 } from '../../../engine/rules.js';
import type { Instant } from '../../../engine/service.js';
import { numberRow, recordRow } from '../../../engine/tables/stored-table.js';
import type { Table } from '../../../engine/tables/table.js';
import { numberKey, type TupleKey, tupleKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import { type CounterFloor, counterIndexOf } from '../../messages/message-ids.js';
import {
  deliveriesMaxOf,
  deliveriesOf,
  generationOf,
  withDeliveries,
  withGeneration,
} from '../../messages/state-bits.js';

/** The generations that this cluster has begun, before they are reduced modulo `GENERATION_COUNT`. */
interface Generations {
  /** A row with another `CounterFloor` comes from the cluster whose backup this cluster was created from. */
  readonly floor: number;
  readonly first: number;
  readonly last: number;
}

export class DeliveryNumbers {
  readonly #wrapCounts: Table<TupleKey<readonly ['string', 'number']>, number>;
  /** By ID counter, because a deleted queue must leave no row. Rows are never deleted. */
  readonly #generations: Table<number, Generations>;
  readonly #floor: CounterFloor;

  constructor(tables: Tables, floor: CounterFloor) {
    this.#wrapCounts = tables.open('queues.deliveries', tupleKey('string', 'number'), { ...numberRow, since: 4 });
    const row = recordRow({ floor: u53, first: u53, last: u53 });
    this.#generations = tables.open('queues.generations', numberKey, { ...row, since: 12 });
    this.#floor = floor;
  }

  /** Returns the total delivery count of a message. */
  countOf(queue: string, id: number, bits: number): number {
    return deliveriesOf(bits) + deliveriesMaxOf(bits) * this.#wrapCountOf(queue, id);
  }

  /** Returns the number of a message's last delivery, which is its delivery count unless the message was restored. */
  lastNumber(queue: string, id: number, bits: number): number {
    return toDeliveryNumber(generationOf(bits), this.countOf(queue, id, bits));
  }

  /** Splits a stored `lastNumber`. A shard without generations has only counts, however high. */
  split(number: number): { readonly count: number; readonly generation: number | undefined } {
    return this.#generations.size === 0
      ? { count: number, generation: undefined }
      : { count: deliveryCountOf(number), generation: generationOfDelivery(number) };
  }

  /** Call before a delivery. Returns state bits whose delivery counter can be incremented. */
  prepareDelivery(queue: string, id: number, storedBits: number, at: Instant): number {
    const isFromBackup = id <= this.#floor.value && at.rulesVersion >= RULES_V11 && this.#floor.renewsReceipts;
    const bits = isFromBackup ? this.#withOwnGeneration(queue, id, storedBits, at) : storedBits;
    if (deliveriesOf(bits) < deliveriesMaxOf(bits)) return bits;
    this.#wrapCounts.put([queue, id], this.#wrapCountOf(queue, id) + 1);
    return withDeliveries(bits, 0);
  }

  /** Returns the state bits for a message that has had `count` deliveries, and whose next ones are in `generation`. */
  restore(queue: string, id: number, stateBits: number, count: number, generation: number | undefined): number {
    const bits = generation === undefined ? stateBits : withGeneration(stateBits, generation);
    const wraps = Math.max(0, Math.ceil(count / deliveriesMaxOf(bits)) - 1);
    if (wraps > 0) this.#wrapCounts.put([queue, id], wraps);
    return withDeliveries(bits, count - wraps * deliveriesMaxOf(bits));
  }

  /** Returns a generation in which the queue has delivered no job. */
  beginGeneration(queue: string, { wall = 0 }: Instant): number {
    const [counter, floor] = [counterIndexOf(queue), this.#floor.value];
    const previous = this.#generations.get(counter);
    const isOwn = previous?.floor === floor;
    // Clusters that restore the same backup know nothing of each other, so the time chooses where each one starts.
    const last = (previous?.last ?? 0) + 1 + (isOwn ? 0 : wall % (GENERATION_COUNT / 2));
    this.#generations.put(counter, { floor, first: isOwn ? previous.first : last, last });
    return last % GENERATION_COUNT;
  }

  lastGenerationOf(queue: string): number | undefined {
    const row = this.#generations.get(counterIndexOf(queue));
    return row && row.last % GENERATION_COUNT;
  }

  remove(queue: string, id: number): void {
    if (this.#wrapCounts.size > 0) this.#wrapCounts.delete([queue, id]);
  }

  /** The restore of a whole cluster copies rows, so each of its jobs gets a generation with its first delivery. */
  #withOwnGeneration(queue: string, id: number, bits: number, at: Instant): number {
    const counter = counterIndexOf(queue);
    if (this.#generations.get(counter)?.floor !== this.#floor.value) this.beginGeneration(queue, at);
    const { first, last } = this.#generations.get(counter) as Generations;
    const own = first % GENERATION_COUNT;
    const generation = generationOf(bits);
    const isOwn = generation !== undefined && (generation - own + GENERATION_COUNT) % GENERATION_COUNT <= last - first;
    return isOwn ? bits : this.restore(queue, id, bits, this.countOf(queue, id, bits), own);
  }

  #wrapCountOf(queue: string, id: number): number {
    return this.#wrapCounts.size === 0 ? 0 : (this.#wrapCounts.get([queue, id]) ?? 0);
  }
}
