/** All commands to queues except those that ask for messages. */
import { encode } from '../../../protocol/codec.js';
import type { ArgumentOf } from '../../../protocol/operations.js';
import { fromPositional, type QueueSettingsChange, toPositional } from '../../../protocol/services/queue-settings.js';
import { ACK_STATUS, DEFAULT_QUEUE, QUEUE_NAMING, QUEUE_SERVICE } from '../../../protocol/services/queues.js';
import { type Instant, type Outcome, rejection, result } from '../machine.js';
import type { MessageLocation } from '../messages/backlog.js';
import { NEW_RECORD } from '../messages/chunk.js';
import { STATES } from '../messages/states.js';
import type { MessageVolume } from '../messages/tally.js';
import { RULES_V4 } from '../rules.js';
import { writeInteger } from '../values.js';
import { extendDelivery, freeConcurrency } from './dispatch.js';
import type { QueueLimits } from './limits.js';
import { firstIds, purgeMessages, redriveDeadLetters, removeMessage } from './maintenance.js';
import { loadOf, Producing } from './producing.js';
import { full, NO_LOAD, sum } from './room.js';
import { checkReceipt, completeJob, failJob, type ReceiptStatus, rejectJob, releaseJob } from './settlement.js';
import { BASIC, SHOWN, shownState, stateAt } from './state-names.js';
import type { Stock } from './stock.js';
import { writeAcked, writeIds } from './wire.js';

/** An order, and when it is carried out. */
export interface Order {
  readonly queue: string;
  readonly session: number;
  readonly at: Instant;
  /** Serves the commands that wait for messages of a queue, because it may have more. */
  serve(queue: string): void;
}

const { moves_per_command_max, visibility_ms_max } = QUEUE_SERVICE.limits;
export const BAD_VISIBILITY = rejection(
  'INVALID',
  `the visibility timeout must be 1 ms to ${visibility_ms_max.value / 3_600_000} hours`,
);
/** The states that a purge without a state removes. */
const NOT_TAKEN = SHOWN.ready | SHOWN.delayed | SHOWN.blocked | SHOWN.dead;
/**
 * A client whose `queue.extend` fails with NOT_FOUND may never settle the delivery. If that delivery holds a message
 * group, its handler has this long to end, ms.
 */
const HOLD_GRACE_MS = 30_000;

export class Orders {
  readonly #stock: Stock;
  readonly #producing: Producing;

  constructor(stock: Stock, limits: QueueLimits) {
    this.#stock = stock;
    this.#producing = new Producing(stock, limits);
  }

  produce(argument: ArgumentOf<'queue.produce'>, { queue, at, serve }: Order): Outcome {
    const outcome = this.#producing.run(queue, argument, at);
    serve(queue);
    return outcome;
  }

  /** Enqueues each message that fits, so that a client never has to retry part of a batch behind its later commands. */
  batch([bodies]: ArgumentOf<'queue.batch'>, { queue, at, serve }: Order): Outcome {
    for (const body of bodies) {
      const tooBig = this.#stock.room.whyTooBig(body);
      if (tooBig !== undefined) return tooBig;
    }
    const ids: number[] = [];
    let accepted = 0;
    let first: Outcome | undefined;
    for (const body of bodies) {
      const refused = this.#stock.room.whyNot(queue, loadOf(body), at);
      // The queue cannot be created. That holds for every message, and is expensive to find out.
      if (refused?.form === 'refusal' && refused.code !== 'QUEUE_FULL') return refused;
      first ??= refused;
      if (refused === undefined) accepted++;
      ids.push(refused === undefined ? this.#stock.add(queue, body) : 0);
    }
    if (accepted === 0 && first !== undefined) return first;
    serve(queue);
    return result(writeIds(ids));
  }

  /** Produces messages that come one after the other. */
  line([group, products]: ArgumentOf<'queue.line'>, { queue, at, serve }: Order): Outcome {
    if (group === '' || products.some(([, delay_ms]) => delay_ms > 0))
      return rejection('INVALID', 'messages in a message group need a group name and cannot have a delay');
    const outcome = this.#producing.run(queue, [products, 0], at, group);
    serve(queue);
    return outcome;
  }

  /** Acknowledges messages and produces others in the same entry: all of it or nothing. */
  acknowledge([receipts, products]: ArgumentOf<'queue.ack'>, { queue, at, serve }: Order): Outcome {
    if (products.length > 0) {
      const refused = this.#whyNoReceipts(queue, receipts) ?? this.#whyNoEffects(products, at);
      if (refused !== undefined) return refused;
    }
    const answer = receipts.map(([id, delivery]): [number, number] => {
      const { how, delivery: present, spot } = this.#judge(queue, id, delivery);
      if (spot !== undefined) completeJob(this.#stock, queue, spot, at);
      else this.#stock.endRemovedDelivery(queue, id, delivery);
      return [how, present];
    });
    serve(queue);
    for (const [to, body, delay_ms, priority] of products) {
      const name = to || DEFAULT_QUEUE;
      this.#stock.produce(name, { body, delay_ms, priority, expire_ms: 0, every_ms: 0 }, at);
      serve(name);
    }
    return result(writeAcked(answer));
  }

  /** One message is done, and has a result. */
  finish([id, delivery, value]: ArgumentOf<'queue.finish'>, { queue, at, serve }: Order): Outcome {
    const { how, delivery: present, spot } = this.#judge(queue, id, delivery);
    if (spot !== undefined) completeJob(this.#stock, queue, spot, at, value);
    else this.#stock.endRemovedDelivery(queue, id, delivery);
    serve(queue);
    return done([how, present]);
  }

  progress([id, delivery, value]: ArgumentOf<'queue.progress'>, { queue, at }: Order): Outcome {
    const { events } = this.#stock;
    const receipt = this.#receipt(queue, id, delivery);
    if ('form' in receipt) return receipt;
    events.note(queue, id, 'progress', value, at);
    return done(events.keptBy(queue) > 0);
  }

  configure([changes]: ArgumentOf<'queue.configure'>, order: Order): Outcome {
    return this.#change(Object.fromEntries(changes), order) ?? done(this.#stock.settings.list(order.queue, order.at));
  }

  /** Released behaviour: `queue.set` applies the deduplication window again even if the argument omits it. */
  set(argument: ArgumentOf<'queue.set'>, order: Order): Outcome {
    const { settings } = this.#stock;
    const change = { dedup_window_ms: settings.of(order.queue).dedup_window_ms, ...fromPositional(argument) };
    return this.#change(change, order) ?? done(toPositional(settings.of(order.queue)));
  }

  /** Released behaviour: `queue.keep` does not serve waiters. */
  keep([keep_ms]: ArgumentOf<'queue.keep'>, { queue, at }: Order): Outcome {
    return this.#stock.settings.change(queue, { keep_ms }, at) ?? done(keep_ms);
  }

  rate([rate]: ArgumentOf<'queue.rate'>, order: Order): Outcome {
    return this.#change({ rate }, order) ?? done(rate);
  }

  #change(change: QueueSettingsChange, { queue, at, serve }: Order): Outcome | undefined {
    const refused = this.#stock.settings.change(queue, change, at);
    if (refused === undefined) serve(queue);
    return refused;
  }

  nack([id, delivery, delay_ms, release]: ArgumentOf<'queue.nack'>, order: Order): Outcome {
    const { queue, at } = order;
    return this.#giveBack(order, id, delivery, (spot) => {
      if (release) releaseJob(this.#stock, queue, spot, delay_ms ?? 0, at);
      else failJob(this.#stock, queue, spot, 'nack', delay_ms, at);
    });
  }

  fail([id, delivery, delay_ms, reason, stack]: ArgumentOf<'queue.fail'>, order: Order): Outcome {
    return this.#giveBack(order, id, delivery, (spot) =>
      failJob(this.#stock, order.queue, spot, 'nack', delay_ms, order.at, { reason, stack }),
    );
  }

  extend([id, delivery, given_ms]: ArgumentOf<'queue.extend'>, { queue, session, at }: Order): Outcome {
    const visibility_ms = given_ms || this.#stock.settings.of(queue).visibility_ms;
    if (visibility_ms > visibility_ms_max.value) return BAD_VISIBILITY;
    if (this.#stock.holds.has(queue, id, delivery)) this.#stock.holds.shorten(queue, id, at.time + HOLD_GRACE_MS);
    const receipt = this.#receipt(queue, id, delivery);
    if ('form' in receipt) return receipt;
    const { spot } = receipt;
    if (spot.page.stateAt(spot.slot) === STATES.dead)
      return rejection('NOT_FOUND', `message ${id} of queue ${queue} is in the dead-letter queue: redrive it first`, {
        queue,
        id,
      });
    // A redriven job that is blocked must not run next to the job whose turn it is.
    const isBlocked = at.rules >= RULES_V4 && stateAt(spot) === 'blocked';
    if (receipt.how === ACK_STATUS.late && (isBlocked || freeConcurrency(this.#stock, queue) <= 0))
      return rejection(
        'STALE_RECEIPT',
        `stale receipt: message ${id} of queue ${queue} was requeued, and cannot be in flight again now`,
        {
          queue,
          id,
          delivery,
        },
      );
    extendDelivery(this.#stock, queue, spot, session, at.time + visibility_ms);
    return result(writeInteger(visibility_ms));
  }

  reject([id, delivery, reason]: ArgumentOf<'queue.reject'>, { queue, at, serve }: Order): Outcome {
    if (this.#stock.endRemovedDelivery(queue, id, delivery)) serve(queue);
    const receipt = this.#receipt(queue, id, delivery);
    if ('form' in receipt) return receipt;
    const { page, slot } = receipt.spot;
    if (
      at.hasTimestamp &&
      page.stateAt(slot) !== STATES.dead &&
      !this.#stock.room.takesDead(queue, page.lengthAt(slot))
    )
      return full(queue, `the dead-letter queue of ${queue} is full: redrive or purge its messages first`);
    rejectJob(this.#stock, queue, receipt.spot, reason, at);
    serve(queue);
    return done('dead');
  }

  redrive([most]: ArgumentOf<'queue.redrive'>, { queue, at, serve }: Order): Outcome {
    const { value: most_max } = moves_per_command_max;
    const count = redriveDeadLetters(this.#stock, queue, Math.min(most || most_max, most_max), at);
    const left = this.#stock.count(queue, SHOWN.dead);
    if (count === 0 && left > 0) return full(queue, `cannot redrive dead letters: queue ${queue} is full`);
    serve(queue);
    return done([count, left]);
  }

  purge([state]: ArgumentOf<'queue.purge'>, { queue, at, serve }: Order): Outcome {
    const states = state === '' ? NOT_TAKEN : BASIC[state] & ~(1 << STATES.reserved);
    const before = this.#stock.count(queue, states);
    const ids = firstIds(this.#stock.messages.find(queue), states, moves_per_command_max.value);
    const count = ids.length;
    purgeMessages(this.#stock, queue, ids, at);
    // Counted before `serve`, which may give out messages in place of those that were taken. After the switch, jobs that
    // the purge has unblocked do not count as left either, or the client would go on and purge their whole group.
    const left = at.rules >= RULES_V4 ? before - count : this.#stock.count(queue, states);
    serve(queue);
    return done([count, left]);
  }

  /** Purges from the highest id down, so that later commands of the same purge skip the jobs that it has unblocked. */
  clear([state, below]: ArgumentOf<'queue.clear'>, { queue, at, serve }: Order): Outcome {
    const { value: most } = moves_per_command_max;
    const states = state === '' ? NOT_TAKEN : SHOWN[state];
    const ids = this.#stock.messages.find(queue)?.idsBelow(below || Number.POSITIVE_INFINITY, states, most) ?? [];
    purgeMessages(this.#stock, queue, ids, at);
    serve(queue);
    return done([ids.length, ids[most - 1] ?? 0]);
  }

  /** `allStates`: false for `queue.remove`, whose clients do not know the state `blocked`. */
  remove([id]: ArgumentOf<'queue.remove'>, { queue, at, serve }: Order, allStates: boolean): Outcome {
    const state = removeMessage(this.#stock, queue, id, at);
    if (state === undefined) return notFound(queue, id);
    serve(queue);
    return done(state === 'blocked' && !allStates ? 'delayed' : state);
  }

  /** A worker gives a message back: what has become of it, and in how many ms it is ready. */
  #giveBack({ queue, at, serve }: Order, id: number, delivery: number, how: (spot: MessageLocation) => void): Outcome {
    if (this.#stock.endRemovedDelivery(queue, id, delivery)) serve(queue);
    const receipt = this.#receipt(queue, id, delivery);
    if ('form' in receipt) return receipt;
    // When the time of the worker was up, the message has failed already and is back in its queue.
    if (receipt.how === ACK_STATUS.done) how(receipt.spot);
    const spot = this.#stock.messages.find(queue)?.find(id);
    const { bits, due } = spot?.page.recordAt(spot.slot) ?? NEW_RECORD;
    serve(queue);
    const state = shownState(bits);
    return done([state, state === 'delayed' ? due - at.date : 0]);
  }

  #judge(queue: string, id: number, delivery: number): ReceiptStatus {
    const judged = checkReceipt(this.#stock, queue, id, delivery);
    if (judged.how === ACK_STATUS.stale) this.#stock.counts.stale++;
    return judged;
  }

  /** The message of a receipt, or why the receipt is not valid any more. */
  #receipt(
    queue: string,
    id: number,
    delivery: number,
  ): (ReceiptStatus & { readonly spot: MessageLocation }) | Outcome {
    const judged = this.#judge(queue, id, delivery);
    const { spot } = judged;
    return spot === undefined ? (whyNotDone(queue, id, judged) ?? notFound(queue, id)) : { ...judged, spot };
  }

  /** Why these cannot all be acknowledged, or undefined. */
  #whyNoReceipts(queue: string, receipts: readonly (readonly [number, number])[]): Outcome | undefined {
    for (const [id, delivery] of receipts) {
      const judged = this.#judge(queue, id, delivery);
      const refused = whyNotDone(queue, id, judged);
      if (refused !== undefined) return refused;
      // The message is gone, so somebody has acknowledged it, and produced what was to come of it.
      if (judged.spot === undefined) return notFound(queue, id);
    }
    return undefined;
  }

  /** Why messages for several queues cannot all be produced, or undefined. */
  #whyNoEffects(products: readonly (readonly [string, Buffer, number, number])[], at: Instant): Outcome | undefined {
    const loads = new Map<string, MessageVolume>();
    for (const [to, body, , priority] of products) {
      const refused = QUEUE_NAMING.isValid(to)
        ? this.#producing.whyNot(body, priority)
        : rejection('INVALID', QUEUE_NAMING.rule);
      if (refused !== undefined) return refused;
      const queue = to || DEFAULT_QUEUE;
      loads.set(queue, sum(loads.get(queue) ?? NO_LOAD, loadOf(body)));
    }
    return this.#stock.room.whyNotAll(loads, at);
  }
}

function done(value: unknown): Outcome {
  return result(encode(value));
}

/** Why a message cannot be acknowledged, or undefined. */
function whyNotDone(queue: string, id: number, { how, delivery }: ReceiptStatus): Outcome | undefined {
  const details = { queue, id, delivery };
  if (how === ACK_STATUS.unknown)
    return rejection(
      'NOT_FOUND',
      `invalid receipt: message ${id} of queue ${queue} has no delivery with that number`,
      details,
    );
  if (how !== ACK_STATUS.stale) return undefined;
  return rejection(
    'STALE_RECEIPT',
    `stale receipt: message ${id} of queue ${queue} was redelivered (current delivery: ${delivery})`,
    details,
  );
}

function notFound(queue: string, id: number): Outcome {
  return rejection('NOT_FOUND', `queue ${queue} has no message ${id}`, { queue, id });
}
