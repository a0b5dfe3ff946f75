/** Delivers messages within a queue's limits, and tracks each delivery until its session confirms or cancels it. */
import type { Instant } from '../machine.js';
import type { LocatedMessage, MessageLocation } from '../messages/backlog.js';
import type { MessageQueue } from '../messages/message-queue.js';
import {
  failuresOf,
  isUnconfirmed,
  markDelivered,
  markUnconfirmed,
  STATES,
  stateOf,
  withState,
} from '../messages/states.js';
import { RULES_V4 } from '../rules.js';
import type { Stock } from './stock.js';

/** The recipient of a message that must be acknowledged. */
interface Worker {
  readonly session: number;
  readonly visibility_ms: number;
}

/** The longest time that a delivery stays unconfirmed. A worker that blocks its event loop cannot receive it. */
const UNCONFIRMED_MS = 30_000;

/** True if a queue has messages that some worker may be able to receive. */
export function hasDeliverable({ messages, returned }: Stock, queue: string): boolean {
  return (messages.find(queue)?.readyCount ?? 0) > 0 || returned.waitingIn(queue) > 0;
}

/** How many deliveries the concurrency limit and the rate limit of a queue allow now. */
export function allowedDeliveries(stock: Stock, queue: string, at: Instant): number {
  return Math.min(freeConcurrency(stock, queue), stock.rates.free(queue, rateTime(stock, at)));
}

/** How many more messages of a queue can be in flight. */
export function freeConcurrency({ settings, messages }: Stock, queue: string): number {
  const { concurrency, paused } = settings.of(queue);
  return paused ? 0 : concurrency - (messages.find(queue)?.countInState(STATES.taken) ?? 0);
}

/**
 * The time by which the rate limiter decides. Release 0.2.0 used the time of the last queue command or timer, which
 * is in no row. Entries before the switch keep that meaning, or replaying them would deliver other messages.
 */
function rateTime({ messages }: Stock, { rules, time }: Instant): number {
  return rules >= RULES_V4 ? time : messages.time;
}

/** Delivers a message that needs no confirmation and no acknowledgement. */
export function deliverAndDelete(stock: Stock, queue: MessageQueue, message: LocatedMessage, at: Instant): void {
  const { counts } = stock;
  stock.rates.take(queue.name, rateTime(stock, at), at.rules);
  counts.deliveries++;
  counts.acknowledged++;
  counts.times.end(queue.name, message.id, stock.messages.time, counts.times.waits);
  stock.events.noteV4(queue.name, message.id, 'completed', at);
  const next = stock.forget(queue.name, message.id);
  queue.removeAt(message);
  stock.unblock(queue.name, next);
}

/** Delivers a message. Without a `worker`, the session's confirmation deletes the message. */
export function deliver(
  stock: Stock,
  queue: MessageQueue,
  message: LocatedMessage,
  worker: Worker | undefined,
  at: Instant,
): readonly [delivery: number, failures: number] {
  const { counts, deliveries } = stock;
  const { name } = queue;
  const { id } = message;
  stock.rates.take(name, at.time, at.rules);
  const fate = message.page.recordAt(message.slot);
  const before = at.hasTimestamp ? deliveries.makeRoom(name, id, fate.bits) : fate.bits;
  const word = markDelivered(before, worker === undefined ? STATES.reserved : STATES.taken);
  const { session = 0, visibility_ms = 0 } = worker ?? {};
  const mustConfirm = at.hasTimestamp && worker !== undefined;
  queue.setState(message, {
    bits: mustConfirm ? markUnconfirmed(word) : word,
    due: worker === undefined ? 0 : at.time + (mustConfirm ? Math.min(visibility_ms, UNCONFIRMED_MS) : visibility_ms),
    holder: session,
    expiry: fate.expiry,
  });
  counts.deliveries++;
  counts.times.end(name, id, at.time, counts.times.waits);
  if (worker !== undefined) counts.times.begin(name, id, at.time);
  // A message that needs no acknowledgement unblocks its message group on delivery.
  else stock.unblock(name, stock.groups.leave(name, id, true));
  const delivery = deliveries.of(name, id, word);
  if (delivery > 1) counts.redeliveries++;
  return [delivery, failuresOf(word)];
}

/** Deletes a message that needs no acknowledgement, because its session has received it. */
export function confirmAndDelete(stock: Stock, queue: string, id: number, at: Instant): void {
  if (!stock.messages.find(queue)?.remove(id)) return;
  stock.events.noteV4(queue, id, 'completed', at);
  stock.unblock(queue, stock.forget(queue, id));
  stock.counts.acknowledged++;
}

/** True if the worker of `delivery` holds the message, or will hold it once it confirms the delivery. */
export function isCurrentDelivery(stock: Stock, queue: string, spot: MessageLocation, delivery: number): boolean {
  const { bits } = spot.page.recordAt(spot.slot);
  const isOpen = stateOf(bits) === STATES.taken || isUnconfirmed(bits);
  return isOpen && stock.deliveries.of(queue, spot.id, bits) === delivery;
}

/** Starts the visibility timeout. If the message was requeued but not yet redelivered, the worker gets it back. */
export function confirmDelivery(
  stock: Stock,
  queue: string,
  id: number,
  delivery: number,
  { session, visibility_ms }: Worker,
  { time }: Instant,
): void {
  const of = stock.messages.find(queue);
  const spot = of?.find(id);
  if (of === undefined || spot === undefined) return;
  const fate = spot.page.recordAt(spot.slot);
  const { bits } = fate;
  if (!isUnconfirmed(bits) || stock.deliveries.of(queue, id, bits) !== delivery) return;
  const until = time + visibility_ms;
  if (stateOf(bits) === STATES.taken) of.setState(spot, { ...fate, bits: withState(bits, STATES.taken), due: until });
  else if (freeConcurrency(stock, queue) > 0) extendDelivery(stock, queue, spot, session, until);
}

/** Requeues a message that its session never received, without counting a failure. */
export function cancelDelivery(stock: Stock, queue: string, id: number, delivery: number, at: Instant): void {
  stock.endRemovedDelivery(queue, id, delivery);
  const of = stock.messages.find(queue);
  const spot = of?.find(id);
  if (of === undefined || spot === undefined) return;
  const { bits } = spot.page.recordAt(spot.slot);
  const isOut = stateOf(bits) === STATES.reserved || stateOf(bits) === STATES.taken;
  if (isOut && stock.deliveries.of(queue, id, bits) === delivery) stock.requeue(of, spot, bits, at);
}

/** Keeps a message in flight until the cluster time `until`. `session` becomes its holder if it has none. */
export function extendDelivery(
  stock: Stock,
  queue: string,
  spot: MessageLocation,
  session: number,
  until: number,
): void {
  const { bits, holder, expiry } = spot.page.recordAt(spot.slot);
  stock.returned.regain(queue, spot.id);
  const fate = { bits: withState(bits, STATES.taken), due: until, holder: holder || session, expiry };
  stock.messages.getOrCreate(queue).setState(spot, fate);
}
