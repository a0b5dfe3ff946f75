/**
 * The only transitions between the states of a message (node/docs/design/queues.md has the diagram). Each transition
 * updates the timers, throttles, quarantine and events, and calls the features. If it can make a job deliverable, it
 * marks its queue. Marks exist only in `runOnQueue`: any other caller must serve or wake the queue that it named.
 */

import { encode } from '../../../../protocol/encoding/codec.js';
import { encodeResultError, isLargeResult } from '../../../../protocol/schema/job-results.js';
import { CONFIRMATION_MS_MAX } from '../../../../protocol/schema/services/queues/queue-delivery.js';
import { type MessageState, PRIORITY } from '../../../../protocol/schema/services/queues/queue-model.js';
import { RATE_PERIOD_MS } from '../../../../protocol/schema/services/queues/queue-settings.js';
import { EntryBudget, hasBudget, TIMERS_PER_ENTRY_MAX } from '../../../engine/entry-budget.js';
import { RULES_V4, RULES_V5, RULES_V10 } from '../../../engine/rules.js';
import type { Instant } from '../../../engine/service.js';
import type { MessageLocation } from '../../messages/backlog.js';
import { NEW_RECORD, type StateRecord } from '../../messages/message-page.js';
import type { MessageQueue } from '../../messages/message-queue.js';
import {
  BLOCKED_DUE_TIME,
  failuresOf,
  hasExpired,
  hasExpiry,
  incrementFailures,
  isRunning,
  markDelivered,
  markUnconfirmed,
  NEW_MESSAGE_BITS,
  resetFailures,
  STATES,
  stateOf,
  withExpiryFlag,
  withState,
} from '../../messages/state-bits.js';
import { TIMER_CLOCKS } from '../../messages/store-context.js';
import {
  type AddOptions,
  type BlockReason,
  type JobKey,
  type NewJob,
  NO_JOBS,
  NO_OPTIONS,
  type RequeueCause,
} from '../core/job-feature.js';
import { stateNameAt } from '../core/state-names.js';
import type { FinalFailure } from '../delivery/dead-letter-reasons.js';
import { NO_SESSION } from '../delivery/sessionless-deliveries.js';
import { RETAINED_BODY_BYTES_MAX } from '../events/completed-jobs.js';
import { COMPLETED_STATE } from '../events/lifecycle-events.js';
import { hasRetentionOptions } from '../retention/retention-options.js';
import { QueueStores } from './queue-stores.js';

export interface ReceivingWorker {
  readonly session: number;
  readonly visibility_ms: number;
}

/** Reading this much of a body counts as much as firing one timer. */
const BODY_BYTES_PER_TIMER = 4096;

/** Takes the place of a result that `JobRecords` stores, because it does not fit into one response with its job. */
export const LARGE_RESULT = encodeResultError('only BullMQ can read a result of more than 64 KiB');

export class MessageLifecycle extends QueueStores {
  readonly #expiryBudget = new EntryBudget(TIMERS_PER_ENTRY_MAX);

  /**
   * Adds a job and returns its ID. The caller must have checked the queue's capacity. The body is copied.
   * `earlierJobs`: the jobs that the same command has added before, to which an option can refer by position.
   */
  add(queue: string, body: Buffer, options: AddOptions, at: Instant, earlierJobs: readonly JobKey[] = NO_JOBS): number {
    const { priority = PRIORITY.normal, group = '' } = options;
    const record = initialRecord(options, group !== '' && this.groups.hasActiveMessage(queue, group), at);
    const id = this.ids.next(queue);
    this.messages.getOrCreate(queue).append(id, body, priority, record);
    this.chunks.hold(queue, id, 'body', body, 'unfinished');
    this.events.recordCreation(queue, id, needsOwnTimes(options), at);
    this.counts.produced++;
    this.changedQueues.mark(queue);
    if (stateOf(record.bits) === STATES.ready) this.counts.latencies.startTiming(queue, id, this.messages.time);
    if (group !== '') {
      this.groups.join(queue, group, id, true);
      this.groupThrottles.holdBack(queue, id, at.date);
    }
    this.features.onAdded(queue, id, options, at, earlierJobs);
    this.lifecycleEvents.record(queue, id, 'added', at);
    this.lifecycleEvents.onWaiting(queue, id);
    return id;
  }

  /** Like `add`, for a job from a backup, which keeps its ID and state and causes no event. It is never in flight. */
  restore(
    queue: string,
    id: number,
    { body, options }: NewJob,
    record: StateRecord,
    { deliveries, generation }: { readonly deliveries: number; readonly generation: number | undefined },
    at: Instant,
  ): void {
    const { priority = PRIORITY.normal, group = '' } = options;
    const isDead = stateOf(record.bits) === STATES.dead;
    const bits = this.deliveryNumbers.restore(queue, id, record.bits, deliveries, generation);
    this.messages.getOrCreate(queue).insert(id, body, priority, { ...record, bits });
    this.chunks.hold(queue, id, 'body', body, isDead ? 'dead' : 'unfinished');
    if (group !== '') {
      if (!isDead && this.groups.hasActiveMessage(queue, group))
        this.block(queue, this.locate(queue, id) as MessageLocation);
      this.groups.join(queue, group, id, true);
      if (isDead) this.groups.leave(queue, id, false);
    }
    this.features.onAdded(queue, id, options, at, NO_JOBS);
  }

  /** Delivers a message. Without a `worker`, the caller must `complete` it when the session confirms its arrival. */
  deliver(
    queue: MessageQueue,
    location: MessageLocation,
    worker: ReceivingWorker | undefined,
    at: Instant,
  ): readonly [delivery: number, failures: number] {
    const { counts, deliveryNumbers } = this;
    const { name } = queue;
    const { id } = location;
    this.#recordDelivery(name, id, at.time, at);
    const record = location.page.recordAt(location.slot);
    const previousBits = at.hasTimestamp ? deliveryNumbers.prepareDelivery(name, id, record.bits, at) : record.bits;
    const bits = markDelivered(previousBits, worker === undefined ? STATES.reserved : STATES.taken);
    const { session = 0, visibility_ms = 0 } = worker ?? {};
    const mustConfirm = at.hasTimestamp && worker !== undefined;
    this.#setState(name, location, {
      bits: mustConfirm ? markUnconfirmed(bits) : bits,
      due:
        worker === undefined
          ? 0
          : at.time + (mustConfirm ? Math.min(visibility_ms, CONFIRMATION_MS_MAX) : visibility_ms),
      holder: session,
      expiry: record.expiry,
    });
    if (worker !== undefined) counts.latencies.startTiming(name, id, at.time);
    // A message that needs no acknowledgement unblocks its message group on delivery.
    else this.#advanceGroup(name, this.groups.leave(name, id, true));
    const delivery = deliveryNumbers.lastNumber(name, id, bits);
    if (deliveryNumbers.countOf(name, id, bits) > 1) counts.redeliveries++;
    return [delivery, failuresOf(bits)];
  }

  /** Delivers a message and completes it in the same step, as `queue.dequeue` does. */
  deliverAndComplete(queue: string, location: MessageLocation, at: Instant): void {
    this.#recordDelivery(queue, location.id, this.rateLimiterTime(at), at);
    this.complete(queue, location, null, at, { isAcked: false });
  }

  /**
   * Keeps a delivered message in flight until the cluster time `until`. `session` becomes its holder if it has none,
   * unless the delivery is sessionless. `NO_SESSION` takes the message from its holder.
   */
  extendDelivery(queue: string, location: MessageLocation, session: number, until: number, at: Instant): void {
    const { bits, holder, expiry } = location.page.recordAt(location.slot);
    // A worker confirms a delivery when it starts the handler, so the time in its prefetch buffer does not count.
    const isStart = !isRunning(bits) && at.rulesVersion >= RULES_V10;
    // A job that is returned unstarted can still expire, so its expiry must stay.
    if (isStart && hasExpiry(bits)) this.events.recordStart(queue, location.id, at);
    this.quarantine.cancelIdleSessionWait(queue, location.id);
    const delivery = this.deliveryNumbers.lastNumber(queue, location.id, bits);
    const isSessionless =
      session === NO_SESSION ||
      (holder === NO_SESSION && this.sessionless.find(queue, location.id, delivery) !== undefined);
    if (isSessionless) this.quarantine.endIsolation(queue, location.id);
    this.#setState(queue, location, {
      bits: withState(bits, STATES.taken),
      due: until,
      holder: isSessionless ? NO_SESSION : holder || session,
      expiry: isStart && !hasExpiry(bits) ? Math.min(at.wall ?? 0, Number.MAX_SAFE_INTEGER) : expiry,
    });
  }

  /** Returns the Unix time at which the handler of a job in flight started, or 0 if it has not or that is unknown. */
  startTimeOf(queue: string, { id, page, slot }: MessageLocation, { rulesVersion }: Instant): number {
    const { bits, expiry } = page.recordAt(slot);
    if (!isRunning(bits) || rulesVersion < RULES_V10) return 0;
    return hasExpiry(bits) ? this.events.timelineOf(queue, id).started : expiry;
  }

  /** Returns the ms since `startTimeOf`, including downtime, or undefined if there is no such time. */
  runningTimeOf(queue: string, location: MessageLocation, now: Instant): number | undefined {
    const started = this.startTimeOf(queue, location, now);
    return started === 0 ? undefined : Math.max(0, (now.wall ?? 0) - started);
  }

  /** Returns a message to its position in the queue, immediately or after `delay_ms`, unless it has expired. */
  requeue(queue: string, location: MessageLocation, cause: RequeueCause, delay_ms: number, at: Instant): void {
    const { id } = location;
    const record = location.page.recordAt(location.slot);
    const counted = cause === 'failed' ? incrementFailures(record.bits) : record.bits;
    // A job that a handler has started in time no longer expires.
    const bits = cause === 'failed' || cause === 'interrupted' ? withExpiryFlag(counted, false) : counted;
    const expiry = hasExpiry(bits) ? record.expiry : 0;
    const { latencies } = this.counts;
    if (cause === 'failed' || cause === 'interrupted') this.pressure.onJobKept(queue);
    this.quarantine.endIsolation(queue, id);
    this.changedQueues.mark(queue);
    latencies.stopTiming(queue, id, at.time);
    if (this.settings.get(queue).reposition) this.positions.track(queue, id);
    if (delay_ms > 0) {
      const due = dueTimeAfter(at, delay_ms);
      this.#setState(queue, location, { bits: withState(bits, STATES.delayed), due, holder: 0, expiry });
    } else if (expiry > 0 && expiry <= at.date) {
      this.expire(queue, location, at);
      return;
    } else {
      const readyBits = withState(bits, STATES.ready);
      const storedBits = cause === 'unconfirmed' ? markUnconfirmed(readyBits) : readyBits;
      this.#setState(queue, location, { bits: storedBits, due: expiry, holder: 0, expiry });
      latencies.startTiming(queue, id, at.time);
    }
    this.groupThrottles.holdBack(queue, id, at.date);
    this.features.onRequeued(queue, id, cause, at);
  }

  /**
   * Requeues dead letters in the given order, with a failure count of 0, while the queue has capacity and the work budget
   * lasts. Returns the count.
   */
  redrive(queue: string, deadIds: readonly number[], at: Instant): number {
    const ids: number[] = [];
    for (const id of deadIds) {
      if (!hasBudget(at, ids.length)) break;
      const location = this.locate(queue, id);
      if (location === undefined) continue;
      const volume = { messages: 1, bytes: this.bodyBytesAt(queue, location) };
      if (at.hasTimestamp && this.capacity.checkAdd(queue, volume, at, 'redrive') !== undefined) break;
      ids.push(id);
      this.deadLetterReasons.remove(queue, id);
      this.retention.remove(queue, id);
      this.#restart(queue, location, this.groups.groupOf(queue, id), at);
    }
    this.counts.redriven += ids.length;
    this.#reportRedriven(queue, ids, at, ids.length < deadIds.length && !hasBudget(at, ids.length));
    return ids.length;
  }

  /** Returns a retained completed job to its queue. The caller must have checked that it has a body, which fits. */
  rerun(queue: string, id: number, at: Instant): void {
    const { body, priority, group, deliveries, created } = this.retention.takeCompleted(queue, id);
    const messageQueue = this.messages.getOrCreate(queue);
    // The delivery numbers continue, so that no receipt of the first run is valid for the second.
    const { count, generation } = this.deliveryNumbers.split(deliveries);
    const bits = this.deliveryNumbers.restore(queue, id, NEW_MESSAGE_BITS, count, generation);
    this.completingDeliveries.put(queue, id, deliveries);
    messageQueue.insert(id, body as Buffer, priority, { ...NEW_RECORD, bits });
    this.chunks.release(queue, id, 'result');
    this.events.restoreCreation(queue, id, created);
    this.lifecycleEvents.onWaiting(queue, id, COMPLETED_STATE);
    this.#restart(queue, messageQueue.find(id) as MessageLocation, group, at);
    this.features.onRerun(queue, id, at);
    this.#reportRedriven(queue, [id], at);
  }

  /** Makes a finished job ready with a failure count of 0, or blocks it at the back of its message group. */
  #restart(queue: string, location: MessageLocation, group: string, at: Instant): void {
    const { id } = location;
    const { bits } = location.page.recordAt(location.slot);
    this.#setState(queue, location, { ...NEW_RECORD, bits: withState(resetFailures(bits), STATES.ready) });
    this.chunks.moveBody(queue, id, 'unfinished');
    this.changedQueues.mark(queue);
    this.counts.latencies.startTiming(queue, id, this.messages.time);
    if (group === '') return;
    if (this.groups.hasActiveMessage(queue, group)) this.block(queue, location);
    this.groups.join(queue, group, id, false);
    this.groupThrottles.holdBack(queue, id, at.date);
  }

  #reportRedriven(queue: string, ids: readonly number[], at: Instant, isPartial = false): void {
    this.events.recordMany(queue, ids, 'redriven', at);
    this.features.onRedriven(queue, ids, at, isPartial);
  }

  /** Makes the receipt of a job's delivery stale, so that no late acknowledgement can complete the job. */
  spendReceipt(queue: string, { id, page, slot }: MessageLocation): void {
    this.completingDeliveries.put(queue, id, this.deliveryNumbers.lastNumber(queue, id, page.recordAt(slot).bits));
  }

  /** Blocks a ready or delayed message. The calling feature must report its reason until it calls `unblock`. */
  block(queue: string, location: MessageLocation): void {
    const record = location.page.recordAt(location.slot);
    this.#setState(queue, location, {
      ...record,
      bits: withState(record.bits, STATES.delayed),
      due: BLOCKED_DUE_TIME,
    });
    this.counts.latencies.stopTiming(queue, location.id, this.messages.time);
  }

  /**
   * Call when `reason` no longer blocks the message. Unless another reason does, the message becomes ready, or delayed
   * until the wall-clock time `due`. If that time or the message's expiry has passed, its timer fires immediately.
   */
  unblock(queue: string, id: number, reason: BlockReason, due = 0): void {
    const location = this.locate(queue, id);
    if (location === undefined || this.features.blockReasonOf(queue, id) !== undefined) return;
    if (due > 0) {
      this.reschedule(queue, location, due);
      return;
    }
    const { bits, expiry: stored } = location.page.recordAt(location.slot);
    const expiry = hasExpiry(bits) ? stored : 0;
    this.#setState(queue, location, { bits: withState(bits, STATES.ready), due: expiry, holder: 0, expiry });
    this.counts.latencies.startTiming(queue, id, this.messages.time);
    this.groupThrottles.holdBack(queue, id);
    // The job that ends before the next one of its message group is in the same queue, which the caller serves.
    if (reason !== 'group') this.wake(queue);
  }

  /** Delays a waiting message until the wall-clock time `due`. `expiry` replaces the time at which it expires. */
  reschedule(queue: string, location: MessageLocation, due: number, expiry?: number): void {
    const record = location.page.recordAt(location.slot);
    // A quarantined job that waits for an idle worker is deliverable although it is delayed.
    this.quarantine.cancelIdleSessionWait(queue, location.id);
    this.counts.latencies.stopTiming(queue, location.id, this.messages.time);
    const bits = withState(record.bits, STATES.delayed);
    this.#setState(queue, location, { bits, due, holder: record.holder, expiry: expiry ?? record.expiry });
  }

  /**
   * Replaces the body or the priority of a job, which keeps its ID and state. The caller must have checked the queue's
   * capacity. The body is copied. Returns the job's new location, because the call moves other messages too.
   */
  rewrite(queue: string, location: MessageLocation, change: { body?: Buffer; priority?: number }): MessageLocation {
    const { id, page, slot, backlog } = location;
    const messageQueue = this.messages.getOrCreate(queue);
    const { body = backlog.bodyOf(page, slot), priority = messageQueue.priorityOf(location) } = change;
    const record = page.recordAt(slot);
    this.chunks.replace(queue, id, 'body', body, stateOf(record.bits) === STATES.dead ? 'dead' : 'unfinished');
    messageQueue.removeAt(location);
    messageQueue.insert(id, body, priority, record);
    this.quarantine.setPriority(queue, id, priority);
    this.changedQueues.mark(queue);
    const moved = messageQueue.find(id) as MessageLocation;
    this.features.onStateChanged(queue, moved);
    return moved;
  }

  /** Moves a message to the dead-letter queue. `hasFailed`: its delivery has failed, and was not rejected. */
  deadLetter(
    queue: string,
    location: MessageLocation,
    details: FinalFailure,
    at: Instant,
    { hasFailed = false } = {},
  ): void {
    const { id } = location;
    const record = location.page.recordAt(location.slot);
    const bits = withExpiryFlag(hasFailed ? incrementFailures(record.bits) : record.bits, false);
    if (this.events.retentionOf(queue) > 0)
      this.events.record(queue, id, 'dead', encode(details.fullReason ?? details.reason), at);
    this.events.recordTime(queue, id, 'finished', at);
    if (at.rulesVersion >= RULES_V5)
      this.retention.addDead(queue, id, this.messages.getOrCreate(queue).priorityOf(location), at.date);
    this.#reportEnd(queue, id);
    this.lifecycleEvents.onFinished(queue);
    this.quarantine.remove(queue, id);
    this.#setState(queue, location, { ...NEW_RECORD, bits: withState(bits, STATES.dead) });
    this.chunks.moveBody(queue, id, 'dead');
    this.counts.deadLettered++;
    this.changedQueues.mark(queue);
    this.pressure.onJobKept(queue);
    this.counts.latencies.stopTiming(queue, id, this.messages.time);
    this.#advanceGroup(queue, this.groups.leave(queue, id, false));
    if (at.hasTimestamp || !hasFailed) this.deadLetterReasons.record(queue, id, details, at);
    this.features.onDead(queue, id, at, details.fullReason ?? details.reason);
  }

  /** Deletes a job that has succeeded. `isAcked` is false for a message that needs no acknowledgement. */
  complete(
    queue: string,
    location: MessageLocation,
    jobResult: Buffer | null,
    at: Instant,
    { isAcked = true, canRetain = true } = {},
  ): void {
    const { id } = location;
    const { latencies } = this.counts;
    // A late acknowledgement can complete a dead letter, and a job must be in only one list of finished jobs.
    if (location.page.stateAt(location.slot) === STATES.dead) this.retention.remove(queue, id);
    const isRetained = this.#recordCompletion(queue, location, jobResult, isAcked, canRetain, at);
    this.lifecycleEvents.onFinished(queue);
    if (location.page.stateAt(location.slot) === STATES.taken)
      latencies.stopTiming(queue, id, this.messages.time, latencies.processingTimes);
    this.#delete(queue, location, false);
    this.chunks.onCompleted(queue, id, jobResult, isRetained, this.events.retentionOf(queue) > 0, at);
    this.counts.acknowledged++;
    this.features.onCompleted(queue, id, jobResult, at, isRetained);
  }

  /** Deletes a job that was not completed. Under `RULES_V4`, also frees its deduplication ID for immediate reuse. */
  cancel(queue: string, location: MessageLocation, at: Instant): void {
    const { rulesVersion } = at;
    if (rulesVersion >= RULES_V4) {
      this.dedupWindow.removeForMessage(queue, location.id);
      this.recurringDedupIds.removeForMessage(queue, location.id);
      if (location.page.stateAt(location.slot) === STATES.taken) this.inFlightRemovals.record(queue);
    }
    this.#reportEnd(queue, location.id);
    if (location.page.stateAt(location.slot) === STATES.dead) this.retention.remove(queue, location.id);
    this.#delete(queue, location, rulesVersion >= RULES_V4 && this.#holdGroup(queue, location));
    this.chunks.releaseJob(queue, location.id);
    this.features.onDeleted(queue, location.id, at);
  }

  /** Cancels a job by its ID. Returns its state, or undefined if it is missing or `reserved` (about to be deleted). */
  remove(queue: string, id: number, at: Instant): MessageState | undefined {
    const location = this.locate(queue, id);
    if (location === undefined || location.page.stateAt(location.slot) === STATES.reserved) return undefined;
    const state = stateNameAt(location);
    this.events.recordSinceV4(queue, id, 'removed', at);
    this.cancel(queue, location, at);
    return state;
  }

  /** Cancels a job whose `expire_ms` has passed. */
  expire(queue: string, location: MessageLocation, at: Instant): void {
    this.events.recordSinceV4(queue, location.id, 'expired', at);
    this.cancel(queue, location, at);
    this.counts.expired++;
  }

  /**
   * Call before each delivery. Expires the first ready jobs if their timers are late, as they are for a job that was
   * blocked until now. Returns false if an expired job is still first, and so must wait for the next log entry.
   */
  expireFirstReady(queue: string, at: Instant): boolean {
    if (this.messages.nextTimerTime(TIMER_CLOCKS.wall) > at.date || at.rulesVersion < RULES_V5) return true;
    if (this.restores.isRestoring(queue)) return true;
    for (;;) {
      const first = this.partitions.nextReady(queue);
      if (first === undefined || !hasExpired(first.page.recordAt(first.slot), at.date)) return true;
      if (!this.#expiryBudget.isAvailable(at)) return false;
      this.#expiryBudget.spend(1 + first.body.length / BODY_BYTES_PER_TIMER);
      this.expire(queue, first, at);
      // Waking the queue notifies the listeners of its job events.
      this.wake(queue);
    }
  }

  /** Call when a worker settles the delivery of a removed job. */
  endHoldOfRemovedJob(queue: string, id: number, delivery: number): void {
    if (this.groupHolds.has(queue, id, delivery)) this.endGroupHold(queue, id);
  }

  /** Ends a removed job's hold on its message group or unique key, and unblocks the next message. */
  endGroupHold(queue: string, id: number): void {
    this.groupHolds.delete(queue, id);
    this.changedQueues.mark(queue);
    this.uniqueJobs.release(queue, id);
    this.#advanceGroup(queue, this.groups.leave(queue, id, true));
  }

  /**
   * The time that the rate limiter uses. Release 0.2.0 used the time of the last queue command or timer, which is not
   * stored. Entries before `RULES_V4` must do the same, or replaying them would deliver different messages.
   */
  rateLimiterTime({ rulesVersion, time }: Instant): number {
    return rulesVersion >= RULES_V4 ? time : this.messages.time;
  }

  #setState(queue: string, location: MessageLocation, record: StateRecord): void {
    const previous = location.page.effectiveStateAt(location.slot);
    location.backlog.setState(location, record);
    this.features.onStateChanged(queue, location);
    const state = stateOf(record.bits);
    if (state === STATES.ready || state === STATES.delayed)
      this.lifecycleEvents.onWaiting(queue, location.id, previous);
  }

  /** Counts a delivery, also against the rate limits of its queue and message group. `time` is for the limit per second. */
  #recordDelivery(queue: string, id: number, time: number, at: Instant): void {
    const { rate_period_ms, group_rate } = this.settings.get(queue);
    if (rate_period_ms === RATE_PERIOD_MS.default) this.rates.recordDelivery(queue, time, at.rulesVersion);
    else this.queueThrottles.recordDelivery(queue, at.date);
    if (group_rate > 0) this.groupThrottles.recordDelivery(queue, id, at.date);
    this.partitions.recordDelivery(queue, id, at.date);
    this.counts.deliveries++;
    this.counts.latencies.stopTiming(queue, id, at.time, this.counts.latencies.waitTimes);
    this.events.recordTime(queue, id, 'started', at);
    this.lifecycleEvents.record(queue, id, 'taken', at);
  }

  /** `nextId` is the new first message of a message group, if there is one. */
  #advanceGroup(queue: string, nextId: number | undefined): void {
    if (nextId !== undefined) this.unblock(queue, nextId, 'group');
  }

  /** Records the `completed` event, and retains the job. Returns true if its rows in job tables must stay. */
  #recordCompletion(
    queue: string,
    location: MessageLocation,
    jobResult: Buffer | null,
    isAcked: boolean,
    canRetain: boolean,
    at: Instant,
  ): boolean {
    const { events, retention } = this;
    const { id, page, slot, backlog } = location;
    const isCurrent = at.rulesVersion >= RULES_V5;
    if (isCurrent || (isAcked && !events.retainsJobs(queue, at))) events.record(queue, id, 'completed', jobResult, at);
    if (!(isCurrent ? canRetain && retention.willRetain(queue, id) : events.retainsJobs(queue, at))) return false;
    const { bits } = page.recordAt(slot);
    const { created, started, progressEvent } = events.timelineOf(queue, id);
    const hasBody = isCurrent || page.lengthAt(slot) <= RETAINED_BODY_BYTES_MAX;
    const job = {
      body: hasBody ? backlog.bodyOf(page, slot) : null,
      result: jobResult && (isLargeResult(jobResult) ? LARGE_RESULT : jobResult),
      priority: this.messages.getOrCreate(queue).priorityOf(location),
      group: this.groups.groupOf(queue, id),
      deliveries: this.deliveryNumbers.lastNumber(queue, id, bits),
      failures: failuresOf(bits),
      created,
      started,
      finished: at.wall ?? 0,
      progressEvent,
    };
    if (isCurrent) retention.addCompleted(queue, id, job, at.date, at);
    else events.recordCompletedJob(queue, id, job, at);
    this.events.changes.report(queue, id);
    return isCurrent;
  }

  /** Ends the waits for the result of a job that would have been retained, which need no event. */
  #reportEnd(queue: string, id: number): void {
    if (this.retention.willRetain(queue, id)) this.events.changes.report(queue, id);
  }

  /** If the job is in flight, keeps its message group or unique key blocked for its delivery and returns true. */
  #holdGroup(queue: string, { id, page, slot }: MessageLocation): boolean {
    if (page.stateAt(slot) !== STATES.taken) return false;
    if (this.groups.groupOf(queue, id) === '' && !this.uniqueJobs.canBlockOthers(queue, id)) return false;
    const { bits, holder, due } = page.recordAt(slot);
    return this.groupHolds.add(queue, id, {
      session: holder,
      delivery: this.deliveryNumbers.lastNumber(queue, id, bits),
      expiresAt: due,
    });
  }

  /** Deletes a message and its rows in other tables. `holdsGroup`: the message keeps blocking its message group. */
  #delete(queue: string, location: MessageLocation, holdsGroup: boolean): void {
    const { id } = location;
    const { bits, holder } = location.page.recordAt(location.slot);
    this.deadLetterReasons.onJobDeleted(queue, id, bits);
    if (stateOf(bits) === STATES.delayed && holder > 0) this.recurringDedupIds.removeForMessage(queue, id);
    this.counts.latencies.stopTiming(queue, id, this.messages.time);
    this.quarantine.remove(queue, id);
    this.deliveryNumbers.remove(queue, id);
    this.events.onJobDeleted(queue, id);
    this.changedQueues.mark(queue);
    const nextId = holdsGroup ? undefined : this.groups.leave(queue, id, true);
    this.messages.getOrCreate(queue).removeAt(location);
    this.#advanceGroup(queue, nextId);
  }
}

/** True if a job has its times recorded even if its queue records none. Such a job has a row in a job table anyway. */
function needsOwnTimes(options: AddOptions): boolean {
  return (
    options !== NO_OPTIONS && (options.name !== undefined || options.key !== undefined || hasRetentionOptions(options))
  );
}

/** The state in which a job with these options starts. A job without a delay or an expiry allocates no record. */
function initialRecord(options: AddOptions, isBlocked: boolean, at: Instant): StateRecord {
  const { delay_ms = 0, expire_ms = 0, every_ms = 0 } = options;
  if (!isBlocked && delay_ms + expire_ms + every_ms === 0) return NEW_RECORD;
  const delayEnd = delay_ms > 0 || every_ms > 0 ? dueTimeAfter(at, delay_ms || every_ms) : 0;
  const due = isBlocked ? BLOCKED_DUE_TIME : delayEnd;
  // The expiry period starts when the delay ends. A recurring message stores the period itself.
  const expiry =
    expire_ms === 0 || every_ms > 0 ? expire_ms : saturatingAdd(saturatingAdd(at.date, delay_ms), expire_ms);
  const bits = withExpiryFlag(due > 0 ? withState(NEW_MESSAGE_BITS, STATES.delayed) : NEW_MESSAGE_BITS, expiry > 0);
  return { bits, due: due || expiry, holder: every_ms, expiry };
}

/** The wall-clock time at which a delay ends. `RULES_V4` keeps it below the value that marks a blocked message. */
export function dueTimeAfter({ date, rulesVersion }: Pick<Instant, 'date' | 'rulesVersion'>, ms: number): number {
  return Math.min(date + ms, rulesVersion >= RULES_V4 ? BLOCKED_DUE_TIME - 1 : BLOCKED_DUE_TIME);
}

/** Adds a duration to a time, capped at 2^53 - 1 because times are stored and sent as safe integers. */
export function saturatingAdd(time: number, ms: number): number {
  return Math.min(time + ms, Number.MAX_SAFE_INTEGER);
}
