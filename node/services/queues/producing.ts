/** `queue.produce`: messages come into a queue, all or none, but for those that were produced before. */

import type { ArgumentOf } from '../../../protocol/operations.js';
import { PRIORITY } from '../../../protocol/services/queues.js';
import { type Instant, type Outcome, rejection, result } from '../machine.js';
import type { MessageVolume } from '../messages/tally.js';
import type { QueueLimits } from './limits.js';
import { removeMessage } from './maintenance.js';
import { FOREVER } from './produced.js';
import { ID_BYTES } from './recent-ids.js';
import { full, NO_LOAD, sum } from './room.js';
import type { Stock } from './stock.js';
import { writeProduced } from './wire.js';

type Argument = ArgumentOf<'queue.produce'>;
type Product = Argument[0][number];

const BAD_PRIORITY = rejection('INVALID', `a message priority must be ${PRIORITY.lowest} to ${PRIORITY.highest}`);

/** Before dates. */
const TOO_MANY_IDS = rejection(
  'QUEUE_FULL',
  'this shard has reached its limit of deduplication IDs: set a shorter dedup-window',
);

export class Producing {
  readonly #stock: Stock;
  readonly #limits: QueueLimits;

  constructor(stock: Stock, limits: QueueLimits) {
    this.#stock = stock;
    this.#limits = limits;
  }

  /** `group`: that of all of them; '' for none. */
  run(queue: string, [products, every_ms]: Argument, at: Instant, group = ''): Outcome {
    const { counts, settings } = this.#stock;
    const { dedup_window_ms } = settings.of(queue);
    const isNamed = (dedup: string) => dedup !== '' && (every_ms > 0 || dedup_window_ms > 0);
    const named = new Set<string>();
    let load = NO_LOAD;
    for (const product of products) {
      const [body, , priority, dedup] = product;
      const refused = this.whyNot(body, priority);
      if (refused !== undefined) return refused;
      if (named.has(dedup) || this.#known(queue, product, every_ms, at) !== undefined) continue;
      if (isNamed(dedup)) named.add(dedup);
      load = sum(load, loadOf(body));
    }
    const refused =
      (load.messages === 0 ? undefined : this.#stock.room.whyNot(queue, load, at)) ??
      this.#whyNoIds(queue, [...named], every_ms, at);
    if (refused !== undefined) return refused;
    const answer = products.map((product): [number, boolean] => {
      const [, , , dedup] = product;
      const before = this.#known(queue, product, every_ms, at);
      if (before === undefined) return [this.#add(queue, product, every_ms, at, isNamed(dedup), group), false];
      counts.duplicates++;
      return [before, true];
    });
    return result(writeProduced(answer));
  }

  /** Why a message cannot be produced, or undefined. */
  whyNot(body: Buffer, priority: number): Outcome | undefined {
    return priority > PRIORITY.highest ? BAD_PRIORITY : this.#stock.room.whyTooBig(body);
  }

  /** The message that stands for a product already. One that comes again and again is what was said of it last: another body or time is another message. */
  #known(queue: string, product: Product, every_ms: number, at: Instant): number | undefined {
    const [body, , priority, dedup, expire_ms] = product;
    if (dedup === '') return undefined;
    const known = this.#stock.produced.find(queue, dedup, at.time) ?? this.#stock.recent.find(queue, dedup, at.time);
    if (!at.hasTimestamp || every_ms === 0 || known === undefined) return known;
    const of = this.#stock.messages.find(queue);
    const message = of?.findMessage(known);
    if (of === undefined || message === undefined) return undefined;
    const { holder, expiry } = message.page.recordAt(message.slot);
    const isAlike = holder === every_ms && expiry === expire_ms && of.priorityOf(message) === priority;
    return isAlike && message.body.equals(body) ? known : undefined;
  }

  #add(queue: string, product: Product, every_ms: number, at: Instant, isNamed: boolean, group: string): number {
    const { produced, recent, settings } = this.#stock;
    const [body, delay_ms, priority, dedup, expire_ms] = product;
    if (every_ms > 0 && at.hasTimestamp) {
      const before = produced.repeating(queue, dedup);
      if (before !== undefined) removeMessage(this.#stock, queue, before, at);
    }
    const id = this.#stock.produce(queue, { body, delay_ms, priority, expire_ms, every_ms, group }, at);
    if (!isNamed) return id;
    // One that comes again and again is known by its id for as long as it does.
    if (every_ms > 0) produced.add(queue, dedup, id, FOREVER);
    else if (at.hasTimestamp) recent.add(queue, dedup, id, at.time);
    else produced.add(queue, dedup, id, at.time + settings.of(queue).dedup_window_ms);
    return id;
  }

  /** Why a queue cannot remember more ids, or undefined. Makes room first, of those that count no more. */
  #whyNoIds(
    queue: string,
    ids: readonly string[],
    every_ms: number,
    { time, hasTimestamp }: Instant,
  ): Outcome | undefined {
    const { produced, recent } = this.#stock;
    const { dedup_ids_max, dedup_bytes_max, full_max } = this.#limits;
    produced.tidy(time, ids.length);
    if (ids.length === 0) return undefined;
    if (!hasTimestamp || every_ms > 0) {
      if (produced.size + ids.length <= dedup_ids_max) return undefined;
      return hasTimestamp
        ? full(
            queue,
            `limit reached: at most ${dedup_ids_max} recurring messages per shard can have a deduplication ID`,
          )
        : TOO_MANY_IDS;
    }
    const bytes = ids.reduce((all, id) => all + ID_BYTES + Buffer.byteLength(id), 0);
    recent.tidy(queue, time, ids.length, dedup_bytes_max - bytes);
    if (recent.bytesOf(queue) + bytes > dedup_bytes_max)
      return full(
        queue,
        `queue ${queue} has reached its limit of deduplication IDs (${dedup_bytes_max >>> 20} MiB): set a shorter dedup-window, which drops older IDs immediately`,
      );
    if (recent.bytesOf() + bytes > full_max * dedup_bytes_max)
      return full(
        queue,
        'the queues of this shard have reached their combined limit of deduplication IDs: set a shorter dedup-window',
      );
    return undefined;
  }
}

/** What a message adds to its queue. */
export function loadOf({ length }: Buffer): MessageVolume {
  return { messages: 1, bytes: length };
}
