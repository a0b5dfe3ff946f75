/** Handles the queue commands that produce, settle, configure and purge, but not those that consume messages. */

import type { FieldsOf } from '../../../../protocol/schema/operations.js';
import { deliveryCountOf, generationOfDelivery } from '../../../../protocol/schema/receipt.js';
import { FOLLOW_UP } from '../../../../protocol/schema/services/queues/queue-delivery.js';
import { NEW_MESSAGE } from '../../../../protocol/schema/services/queues/queue-fields.js';
import { ACK_STATUS, DEFAULT_QUEUE, QUEUE_NAMING } from '../../../../protocol/schema/services/queues/queue-model.js';
import type { QueueSettingsChange } from '../../../../protocol/schema/services/queues/queue-settings.js';
import { QUEUE_SERVICE } from '../../../../protocol/schema/services/queues/queues.js';
import { encodeTyped } from '../../../engine/encoded.js';
import { NULL_VALUE, writeInteger } from '../../../engine/fast-codec.js';
import { RULES_V4, RULES_V5, RULES_V6 } from '../../../engine/rules.js';
import {
  type Command,
  changeResult,
  encodeResult,
  type Instant,
  type Outcome,
  type OutcomeOf,
  type Rejection,
  rejection,
  result,
} from '../../../engine/service.js';
import type { MessageLocation } from '../../messages/backlog.js';
import type { MessageVolume } from '../../messages/counts.js';
import { NEW_RECORD } from '../../messages/message-page.js';
import { isUnconfirmed, STATES } from '../../messages/state-bits.js';
import { canRegain } from '../consumers/dispatch.js';
import {
  checkReceipt,
  checkResults,
  failJob,
  type ReceiptStatus,
  rejectJob,
  releaseJob,
} from '../consumers/settlement.js';
import { addVolumes, queueFullError, ZERO_VOLUME } from '../core/capacity.js';
import { NO_OPTIONS } from '../core/job-feature.js';
import type { QueueLimits } from '../core/limits.js';
import { legacyStateName, stateNameAt } from '../core/state-names.js';
import { encodeAckResults, encodeMessageIds } from '../core/wire.js';
import { NO_SESSION } from '../delivery/sessionless-deliveries.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';
import { ProduceHandler, volumeOf } from './produce-handler.js';

/**
 * The queues whose consumers a command serves. The choice is replicated behaviour: never change it after a release.
 * - `marked`: the queues that its transitions have marked, in name order, after the features' `afterCommand`.
 * - `ownFirst`: as `marked`, but its own queue comes before `afterCommand`, and needs no mark if the command succeeds.
 */
export type ServingOrder = 'marked' | 'ownFirst';

export interface QueueCommandContext {
  readonly queue: string;
  readonly session: number;
  readonly at: Instant;
  /** Serves a queue's consumers in the middle of the command. Only for the delivery order of released entries. */
  serveWaiters(queue: string): void;
}

const { visibility_ms_max } = QUEUE_SERVICE.limits;
export const INVALID_VISIBILITY_TIMEOUT = rejection(
  'INVALID',
  `the visibility timeout must be 1 ms to ${visibility_ms_max.value / 3_600_000} hours`,
);
/** How long a removed job can block its message group after `queue.extend` fails, in case it is never settled. */
const GROUP_HOLD_GRACE_MS = 30_000;

export class QueueCommands {
  readonly #lifecycle: MessageLifecycle;
  readonly #produceHandler: ProduceHandler;

  constructor(lifecycle: MessageLifecycle, limits: QueueLimits) {
    this.#lifecycle = lifecycle;
    this.#produceHandler = new ProduceHandler(lifecycle, limits);
  }

  produce(argument: FieldsOf<'queue.produce'>, { queue, at }: QueueCommandContext): OutcomeOf<'queue.produce'> {
    // Released entries serve the queue even if they are rejected.
    this.#lifecycle.changedQueues.mark(queue);
    return this.#produceHandler.produce(queue, argument, at);
  }

  /** Enqueues each message that fits. Failing the whole batch would make the client retry it out of order. */
  enqueueMany(
    { bodies }: FieldsOf<'queue.enqueue_many'>,
    { queue, at }: QueueCommandContext,
  ): OutcomeOf<'queue.enqueue_many'> {
    for (const body of bodies) {
      const tooBig = this.#lifecycle.checkBody(queue, body);
      if (tooBig !== undefined) return tooBig;
    }
    const ids: number[] = [];
    let accepted = 0;
    let firstRejection: Rejection | undefined;
    for (const body of bodies) {
      const rejection = this.#lifecycle.capacity.checkAdd(queue, volumeOf(body), at);
      // Stop if the queue cannot be created: that applies to every message, and the check is expensive.
      if (rejection?.form === 'rejection' && rejection.code !== 'QUEUE_FULL') return rejection;
      firstRejection ??= rejection;
      if (rejection === undefined) accepted++;
      ids.push(rejection === undefined ? this.#lifecycle.add(queue, body, NO_OPTIONS, at) : 0);
    }
    if (accepted === 0 && firstRejection !== undefined) return firstRejection;
    return result(encodeMessageIds(ids));
  }

  produceToGroup(
    { group, messages }: FieldsOf<'queue.line'>,
    { queue, at }: QueueCommandContext,
  ): OutcomeOf<'queue.line'> {
    if (group === '' || messages.some((message) => NEW_MESSAGE.toFields(message).delay_ms > 0))
      return rejection('INVALID', 'messages in a message group need a group name and cannot have a delay');
    // Released entries serve the queue even if they are rejected.
    this.#lifecycle.changedQueues.mark(queue);
    return this.#produceHandler.produce(queue, { messages, every_ms: 0 }, at, group);
  }

  /** Acknowledges messages and produces follow-up messages. With follow-up messages, the command is all or nothing. */
  acknowledge(
    { receipts, follow_ups: followUps }: FieldsOf<'queue.ack'>,
    { queue, at, serveWaiters }: QueueCommandContext,
  ): OutcomeOf<'queue.ack'> {
    if (followUps.length > 0) {
      const acks = receipts.map(([id, delivery]) => [queue, id, delivery] as const);
      const rejection =
        checkAckedJobsExist(this.#lifecycle, acks, at) ??
        this.#checkFollowUps(followUps, volumesFreedBy(this.#lifecycle, acks, at), at);
      if (rejection !== undefined) return rejection;
    }
    const results = receipts.map(([id, delivery]): [number, number] => {
      const { code, delivery: currentDelivery, location } = checkAndCountReceipt(this.#lifecycle, queue, id, delivery);
      if (location !== undefined) this.#lifecycle.complete(queue, location, null, at);
      else this.#lifecycle.endHoldOfRemovedJob(queue, id, delivery);
      return [code, currentDelivery];
    });
    // Released entries deliver after the acks and after each follow-up message, which decides who receives which job.
    serveWaiters(queue);
    for (const [target, body, delay_ms, priority] of followUps) {
      const name = target || DEFAULT_QUEUE;
      this.#lifecycle.add(name, body, { delay_ms, priority }, at);
      serveWaiters(name);
    }
    return result(encodeAckResults(results));
  }

  acknowledgeWithResult(
    { id, delivery, result: value }: FieldsOf<'queue.finish'>,
    { queue, at }: QueueCommandContext,
  ): OutcomeOf<'queue.finish'> {
    const { code, delivery: currentDelivery, location } = checkAndCountReceipt(this.#lifecycle, queue, id, delivery);
    const refusal = location && checkResults(this.#lifecycle, [{ queue, id, result: value }]);
    if (refusal !== undefined) return refusal;
    if (location !== undefined) this.#lifecycle.complete(queue, location, value, at);
    else this.#lifecycle.endHoldOfRemovedJob(queue, id, delivery);
    return encodeResult([code, currentDelivery]);
  }

  reportProgress(
    { id, delivery, value }: FieldsOf<'queue.progress'>,
    { queue, at }: QueueCommandContext,
  ): OutcomeOf<'queue.progress'> {
    const { events, pressure, sessionless } = this.#lifecycle;
    const receipt = this.#resolveReceipt(queue, id, delivery);
    if ('form' in receipt) return receipt;
    events.record(queue, id, 'progress', value, at);
    if (pressure.isStopped) return encodeResult(false);
    return encodeResult(sessionless.setProgress(queue, id, delivery, value) || events.retentionOf(queue) > 0);
  }

  configure({ changes }: FieldsOf<'queue.configure'>, context: QueueCommandContext): OutcomeOf<'queue.configure'> {
    const encodeSettings = () => encodeTyped(this.#lifecycle.settings.list(context.queue, context.at));
    const previous = encodeSettings();
    const refusal = this.changeSettings(Object.fromEntries(changes), context);
    if (refusal !== undefined) return refusal;
    const current = encodeSettings();
    return changeResult(current, !current.equals(previous));
  }

  /** Applies all of `change`, or returns an error response and changes nothing. */
  changeSettings(change: QueueSettingsChange, { queue, at }: QueueCommandContext): Rejection | undefined {
    return this.#lifecycle.settings.update(queue, change, at);
  }

  nack(
    { id, delivery, delay_ms, release }: FieldsOf<'queue.nack'>,
    context: QueueCommandContext,
  ): OutcomeOf<'queue.nack'> {
    const { queue, at } = context;
    return this.#returnMessage(context, id, delivery, (location) => {
      if (release) releaseJob(this.#lifecycle, queue, location, delay_ms ?? 0, at);
      else failJob(this.#lifecycle, queue, location, 'nack', delay_ms, at);
    });
  }

  fail(
    { id, delivery, delay_ms, reason, stack }: FieldsOf<'queue.fail'>,
    context: QueueCommandContext,
  ): OutcomeOf<'queue.fail'> {
    return this.#returnMessage(context, id, delivery, (location) =>
      failJob(this.#lifecycle, context.queue, location, 'nack', delay_ms, context.at, { reason, stack }),
    );
  }

  extend(
    { id, delivery, visibility_ms: requested_ms, sessionless }: FieldsOf<'queue.extend'>,
    { queue, session, at }: QueueCommandContext,
  ): OutcomeOf<'queue.extend'> {
    const chosen_ms = this.#lifecycle.sessionless.find(queue, id, delivery)?.visibility_ms;
    let visibility_ms = requested_ms || chosen_ms || this.#lifecycle.settings.get(queue).visibility_ms;
    if (visibility_ms > visibility_ms_max.value) return INVALID_VISIBILITY_TIMEOUT;
    if (this.#lifecycle.groupHolds.has(queue, id, delivery))
      this.#lifecycle.groupHolds.shorten(queue, id, at.time + GROUP_HOLD_GRACE_MS);
    const receipt = this.#resolveReceipt(queue, id, delivery);
    if ('form' in receipt) return receipt;
    const { location } = receipt;
    if (location.page.stateAt(location.slot) === STATES.dead)
      return rejection('NOT_FOUND', `message ${id} of queue ${queue} is in the dead-letter queue: redrive it first`, {
        queue,
        id,
      });
    // A redriven job that is blocked must not run concurrently with the active job of its message group.
    const isBlocked = at.rulesVersion >= RULES_V4 && stateNameAt(location) === 'blocked';
    const { bits, due } = location.page.recordAt(location.slot);
    // Unless the job is in flight, such a delivery was settled, or had a session and so cannot prove that it was not.
    const isUnrecorded = sessionless && chosen_ms === undefined && !isUnconfirmed(bits);
    if (receipt.code === ACK_STATUS.late && (isBlocked || isUnrecorded || !canRegain(this.#lifecycle, queue, id)))
      return rejection(
        'STALE_RECEIPT',
        `stale receipt: message ${id} of queue ${queue} was requeued, and cannot be in flight again now`,
        {
          queue,
          id,
          delivery,
        },
      );
    // A delivery to a session does not store the timeout that its worker chose, but that was at least the time left.
    if (isUnrecorded && requested_ms === 0) visibility_ms = Math.max(visibility_ms, due - at.time);
    const holder = sessionless || chosen_ms !== undefined ? NO_SESSION : session;
    if (holder === NO_SESSION) this.#lifecycle.sessionless.setVisibility(queue, id, delivery, visibility_ms);
    this.#lifecycle.extendDelivery(queue, location, holder, at.time + visibility_ms, at);
    return result(writeInteger(visibility_ms));
  }

  reject(
    { id, delivery, reason }: FieldsOf<'queue.reject'>,
    { queue, at }: QueueCommandContext,
  ): OutcomeOf<'queue.reject'> {
    this.#lifecycle.endHoldOfRemovedJob(queue, id, delivery);
    const receipt = this.#resolveReceipt(queue, id, delivery);
    if ('form' in receipt) return receipt;
    const { page, slot } = receipt.location;
    if (
      at.hasTimestamp &&
      page.stateAt(slot) !== STATES.dead &&
      !this.#lifecycle.capacity.canDeadLetter(queue, page.lengthAt(slot), at)
    )
      return queueFullError(queue, `the dead-letter queue of ${queue} is full: redrive or purge its messages first`);
    rejectJob(this.#lifecycle, queue, receipt.location, reason, at);
    return encodeResult('dead');
  }

  /** Requeues jobs that no handler has started. */
  returnUnstarted(
    { receipts }: FieldsOf<'queue.return'>,
    { queue, at }: QueueCommandContext,
  ): OutcomeOf<'queue.return'> {
    for (const [id, delivery] of receipts) {
      this.#lifecycle.endHoldOfRemovedJob(queue, id, delivery);
      const { code, location } = checkReceipt(this.#lifecycle, queue, id, delivery);
      if (code === ACK_STATUS.done && location !== undefined)
        releaseJob(this.#lifecycle, queue, location, 0, at, { wasStarted: false });
    }
    return result(NULL_VALUE);
  }

  /** Handles a nack or a failure. Responds with [the message's new state, ms until it is ready]. */
  #returnMessage(
    { queue, at }: QueueCommandContext,
    id: number,
    delivery: number,
    settle: (location: MessageLocation) => void,
  ): OutcomeOf<'queue.nack'> {
    this.#lifecycle.endHoldOfRemovedJob(queue, id, delivery);
    const receipt = this.#resolveReceipt(queue, id, delivery);
    if ('form' in receipt) return receipt;
    this.#lifecycle.sessionless.end(queue, id);
    // If the visibility timeout has expired, the message has already been failed and requeued.
    if (receipt.code === ACK_STATUS.done) settle(receipt.location);
    const location = this.#lifecycle.messages.find(queue)?.find(id);
    const { bits, due } = location?.page.recordAt(location.slot) ?? NEW_RECORD;
    const state = legacyStateName(bits);
    return encodeResult([state, state === 'delayed' ? due - at.date : 0]);
  }

  /** Returns the location of a receipt's message, or an error response if the receipt is no longer valid. */
  #resolveReceipt(
    queue: string,
    id: number,
    delivery: number,
  ): (ReceiptStatus & { readonly location: MessageLocation }) | Rejection {
    const status = checkAndCountReceipt(this.#lifecycle, queue, id, delivery);
    const { location } = status;
    return location === undefined
      ? (receiptError(queue, id, status) ?? messageNotFound(queue, id))
      : { ...status, location };
  }

  #checkFollowUps(
    followUps: FieldsOf<'queue.ack'>['follow_ups'],
    freed: ReadonlyMap<string, MessageVolume>,
    at: Instant,
  ): Rejection | undefined {
    const volumes = new Map(freed);
    for (const { queue: target, body, priority } of followUps.map(FOLLOW_UP.toFields)) {
      const invalid = QUEUE_NAMING.isValid(target)
        ? this.#produceHandler.validateMessage(target || DEFAULT_QUEUE, body, priority)
        : rejection('INVALID', QUEUE_NAMING.rule);
      if (invalid !== undefined) return invalid;
      const queue = target || DEFAULT_QUEUE;
      volumes.set(queue, addVolumes(volumes.get(queue) ?? ZERO_VOLUME, volumeOf(body)));
    }
    return this.#lifecycle.capacity.checkAddAll(volumes, at);
  }
}

/** The negative growth of each queue from valid acknowledgements, so that a follow-up job can take its predecessor's place. */
export function volumesFreedBy(
  lifecycle: MessageLifecycle,
  acks: readonly (readonly [queue: string, id: number, ...unknown[]])[],
  { rulesVersion }: Instant,
): Map<string, MessageVolume> {
  const volumes = new Map<string, MessageVolume>();
  if (rulesVersion < RULES_V6) return volumes;
  const counted = new Set<string>();
  for (const [queue, id] of acks) {
    const location = lifecycle.locate(queue, id);
    if (location?.page.stateAt(location.slot) !== STATES.taken || counted.has(`${id} ${queue}`)) continue;
    counted.add(`${id} ${queue}`);
    const freed = { messages: -1, bytes: -lifecycle.bodyBytesAt(queue, location) };
    volumes.set(queue, addVolumes(volumes.get(queue) ?? ZERO_VOLUME, freed));
  }
  return volumes;
}

/**
 * Returns an error response unless all receipts can be acknowledged, and none of them has been acknowledged before.
 * A worker sends nothing more for a removed job after this error, so `RULES_V5` also ends the holds of such jobs.
 */
export function checkAckedJobsExist(
  lifecycle: MessageLifecycle,
  receipts: readonly (readonly [queue: string, id: number, delivery: number, ...unknown[]])[],
  at: Instant,
): Rejection | undefined {
  let error: Rejection | undefined;
  for (const [queue, id, delivery] of receipts) {
    const status = checkAndCountReceipt(lifecycle, queue, id, delivery);
    // A missing message was acknowledged before, so its follow-up messages have already been produced.
    error ??= receiptError(queue, id, status) ?? (status.location ? undefined : messageNotFound(queue, id));
    if (at.rulesVersion >= RULES_V5) lifecycle.endHoldOfRemovedJob(queue, id, delivery);
  }
  return error;
}

export function checkAndCountReceipt(
  lifecycle: MessageLifecycle,
  queue: string,
  id: number,
  delivery: number,
): ReceiptStatus {
  const status = checkReceipt(lifecycle, queue, id, delivery);
  if (status.code === ACK_STATUS.stale) lifecycle.counts.staleReceipts++;
  return status;
}

export function receiptError(queue: string, id: number, { code, delivery }: ReceiptStatus): Rejection | undefined {
  const details = { queue, id, delivery };
  if (code === ACK_STATUS.unknown)
    return rejection(
      'NOT_FOUND',
      `invalid receipt: message ${id} of queue ${queue} has no delivery with that number`,
      details,
    );
  if (code !== ACK_STATUS.stale) return undefined;
  const cause = generationOfDelivery(delivery) === undefined ? 'redelivered' : 'restored from a backup or redelivered';
  return rejection(
    'STALE_RECEIPT',
    `stale receipt: message ${id} of queue ${queue} was ${cause} (current delivery: ${deliveryCountOf(delivery)})`,
    details,
  );
}

function messageNotFound(queue: string, id: number): Rejection {
  return rejection('NOT_FOUND', `queue ${queue} has no message ${id}`, { queue, id });
}

/** Wraps a handler so that it receives the queue name, or the default queue's name if the command has none. */
export function withQueueName<A, O extends Outcome>(handle: (argument: A, queue: string, now: Instant) => O) {
  return (argument: A, { name }: Pick<Command, 'name'>, now: Instant): O =>
    handle(argument, name || DEFAULT_QUEUE, now);
}
