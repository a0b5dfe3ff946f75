/** Ends deliveries: by acknowledgement, failure, release or rejection, by the end of a session, or by a timer. */
import { encode } from '../../../protocol/codec.js';
import { ACK_STATUS } from '../../../protocol/services/queues.js';
import type { Instant } from '../machine.js';
import { counterOf } from '../message-ids.js';
import type { MessageLocation } from '../messages/backlog.js';
import type { StateRecord } from '../messages/chunk.js';
import type { MessageQueue } from '../messages/message-queue.js';
import type { DueMessage } from '../messages/messages.js';
import { failuresOf, incrementFailures, isUnconfirmed, STATES, stateOf, withExpiryFlag } from '../messages/states.js';
import { RULES_V4 } from '../rules.js';
import type { FailureCause } from './counts.js';
import type { End } from './ends.js';
import { dueAfter, type Stock } from './stock.js';

export interface ReceiptStatus {
  /** One of ACKED. */
  readonly how: number;
  /** The number of the message's last delivery, or the receipt's number if the message is gone. */
  readonly delivery: number;
  /** The message's location. Absent if the message is gone, or if the receipt is stale or unknown. */
  readonly spot?: MessageLocation;
}

const BACKOFF_MIN_MS = 1000;
const BACKOFF_MAX_MS = 300_000;

/** The reasons of dead letters for which no worker has reported one. */
const DEFAULT_REASONS: Readonly<Record<FailureCause, End>> = {
  nack: { reason: '', stack: '' },
  timeout: { reason: 'the visibility timeout expired before the worker acknowledged the message', stack: '' },
  lost: { reason: "the worker's session ended while this was its only message in flight", stack: '' },
};

/** The wording of release 0.2.0. Reasons are replicated state, so they may change only with the rules. */
const DEFAULT_REASONS_V3: typeof DEFAULT_REASONS = {
  nack: DEFAULT_REASONS.nack,
  timeout: { reason: 'its worker did not say in time what became of it', stack: '' },
  lost: { reason: 'the session of its worker ended, which had nothing else', stack: '' },
};

export function checkReceipt(stock: Stock, queue: string, id: number, delivery: number): ReceiptStatus {
  const spot = stock.messages.find(queue)?.find(id);
  if (spot === undefined) {
    const hasExisted = id > 0 && delivery > 0 && id <= stock.ids.last(queue);
    return { how: hasExisted ? ACK_STATUS.late : ACK_STATUS.unknown, delivery };
  }
  const { bits } = spot.page.recordAt(spot.slot);
  const current = stock.deliveries.of(queue, id, bits);
  if (delivery === 0 || delivery > current) return { how: ACK_STATUS.unknown, delivery: current };
  if (delivery < current || stateOf(bits) === STATES.reserved) return { how: ACK_STATUS.stale, delivery: current };
  return { how: stateOf(bits) === STATES.taken ? ACK_STATUS.done : ACK_STATUS.late, delivery, spot };
}

/** `value`: the job's result. */
export function completeJob(
  stock: Stock,
  queue: string,
  spot: MessageLocation,
  at: Instant,
  value: Buffer | null = null,
): void {
  const { times } = stock.counts;
  stock.events.note(queue, spot.id, 'completed', value, at);
  if (spot.page.stateAt(spot.slot) === STATES.taken) times.end(queue, spot.id, stock.messages.time, times.works);
  stock.drop(queue, spot);
  stock.counts.acknowledged++;
}

/** Retries the message after `delay_ms` (null: exponential backoff), or makes it a dead letter with the reason `end`. */
export function failJob(
  stock: Stock,
  queue: string,
  spot: MessageLocation,
  cause: FailureCause,
  delay_ms: number | null,
  at: Instant,
  end: End = (at.rules >= RULES_V4 ? DEFAULT_REASONS : DEFAULT_REASONS_V3)[cause],
): void {
  const of = stock.messages.getOrCreate(queue);
  const word = withoutExpiry(incrementFailures(spot.page.recordAt(spot.slot).bits));
  stock.counts.failures[cause]++;
  // A worker that reports a failure has survived the message, so it is not a poison message.
  if (cause === 'nack') stock.returned.forget(queue, spot.id);
  const { max_deliver } = stock.settings.of(queue);
  const failures = failuresOf(word);
  // While the dead-letter queue is full, the message is retried instead.
  const canDie = !at.hasTimestamp || stock.room.takesDead(queue, spot.page.lengthAt(spot.slot));
  const isDead = max_deliver > 0 && failures >= max_deliver && canDie;
  if (stock.events.keptBy(queue) > 0)
    stock.events.note(queue, spot.id, isDead ? 'dead' : 'failed', encode(end.reason), at);
  if (isDead) {
    stock.moveToDeadLetters(of, spot, word);
    if (at.hasTimestamp) stock.ends.keep(queue, spot.id, end);
  } else stock.requeue(of, spot, word, at, delay_ms ?? backOff(queue, spot.id, failures));
}

/**
 * Handles a message whose worker's session has ended. If it was the worker's only message (`alone`), that counts as a
 * failure, so that a poison message becomes a dead letter. One of several, or one that never arrived, is not blamed.
 */
export function recoverJob(stock: Stock, queue: string, spot: MessageLocation, alone: boolean, at: Instant): void {
  const of = stock.messages.getOrCreate(queue);
  const { bits } = spot.page.recordAt(spot.slot);
  if (isUnconfirmed(bits) && !stock.returned.unconfirmed(queue, spot.id)) {
    stock.requeue(of, spot, bits, at);
    return;
  }
  stock.returned.lost(queue, { priority: of.priorityOf(spot), id: spot.id }, alone);
  // Shards do not coordinate, so jitter keeps the messages of one worker from being redelivered together.
  const delay_ms = jitterDelay(queue, spot.id, stock.deliveries.of(queue, spot.id, bits));
  if (!alone) stock.events.noteV4(queue, spot.id, 'released', at);
  if (alone) failJob(stock, queue, spot, 'lost', delay_ms, at);
  else stock.requeue(of, spot, withoutExpiry(bits), at, delay_ms);
}

/** Requeues a message without counting a failure. */
export function releaseJob(stock: Stock, queue: string, spot: MessageLocation, delay_ms: number, at: Instant): void {
  stock.returned.forget(queue, spot.id);
  stock.events.noteV4(queue, spot.id, 'released', at);
  stock.requeue(
    stock.messages.getOrCreate(queue),
    spot,
    withoutExpiry(spot.page.recordAt(spot.slot).bits),
    at,
    delay_ms,
  );
}

/** Makes a message a dead letter without a retry. */
export function rejectJob(stock: Stock, queue: string, spot: MessageLocation, reason: string, at: Instant): void {
  const { bits } = spot.page.recordAt(spot.slot);
  if (stateOf(bits) !== STATES.dead) {
    if (stock.events.keptBy(queue) > 0) stock.events.note(queue, spot.id, 'dead', encode(reason), at);
    stock.moveToDeadLetters(stock.messages.getOrCreate(queue), spot, bits);
  }
  stock.ends.keep(queue, spot.id, { reason, stack: '' });
}

/** Handles the end of a message's visibility timeout, delay or expiry period. */
export function fireTimer(stock: Stock, { queue, id, overdue_ms }: DueMessage, at: Instant): void {
  const of = stock.messages.getOrCreate(queue);
  const spot = of.find(id);
  if (spot === undefined) return;
  const fate = spot.page.recordAt(spot.slot);
  switch (stateOf(fate.bits)) {
    case STATES.taken:
      if (isUnconfirmed(fate.bits)) stock.requeue(of, spot, fate.bits, at, 0, true);
      else failJob(stock, queue, spot, 'timeout', 0, at);
      break;
    case STATES.delayed:
      if (fate.holder > 0) recur(stock, of, spot, fate, overdue_ms, at);
      else stock.requeue(of, spot, fate.bits, at, stock.returned.wait(queue, id));
      break;
    default:
      stock.expire(queue, spot, at);
  }
}

/** A recurring message stays delayed and adds a copy of itself, unless the queue is full. Missed runs are skipped. */
function recur(
  stock: Stock,
  of: MessageQueue,
  spot: MessageLocation,
  fate: StateRecord,
  late: number,
  at: Instant,
): void {
  const every_ms = fate.holder;
  of.setState(spot, { ...fate, due: dueAfter(at, every_ms - (late % every_ms)) });
  const body = spot.backlog.bodyOf(spot.page, spot.slot);
  if (stock.room.whyNot(of.name, { messages: 1, bytes: body.length }, at) !== undefined) return;
  stock.produce(of.name, { body, delay_ms: 0, priority: of.priorityOf(spot), expire_ms: fate.expiry, every_ms: 0 }, at);
}

/** A message that a worker has received in time no longer expires. */
function withoutExpiry(word: number): number {
  return withExpiryFlag(word, false);
}

/** The retry delay in ms: exponential in `failures`, and up to half shorter so that retries do not arrive together. */
export function backOff(queue: string, id: number, failures: number): number {
  const longest = Math.min(BACKOFF_MAX_MS, BACKOFF_MIN_MS * 2 ** Math.min(failures - 1, 30));
  return Math.ceil(longest * (1 - jitter(queue, id, failures) / 2));
}

/** A pseudo-random delay of 1 to 1,000 ms. */
export function jitterDelay(queue: string, id: number, delivery: number): number {
  return 1 + Math.floor(BACKOFF_MIN_MS * jitter(queue, id, delivery));
}

/** A number from 0 to below 1. It is a hash of the arguments, so that all replicas agree. */
function jitter(queue: string, id: number, attempt: number): number {
  let hash = Math.imul(id ^ counterOf(queue), 0x9e3779b1) ^ Math.imul(attempt, 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 15), 0x2c1b3c6d);
  hash = Math.imul(hash ^ (hash >>> 12), 0x297a2d39);
  return ((hash ^ (hash >>> 15)) >>> 0) / 2 ** 32;
}
