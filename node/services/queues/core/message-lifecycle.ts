/** Changes message states consistently across a shard's queue stores. Callers must then serve waiting consumers. */

import { RULES_V4 } from '../../../engine/rules.js';
import type { Instant } from '../../../engine/service.js';
import { numberRow } from '../../../engine/tables/stored-table.js';
import type { Table } from '../../../engine/tables/table.js';
import { stringKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import type { MessageLocation } from '../../messages/backlog.js';
import { MessageIds } from '../../messages/message-ids.js';
import { NEW_RECORD, type StateRecord } from '../../messages/message-page.js';
import type { MessageQueue } from '../../messages/message-queue.js';
import type { MessageStore } from '../../messages/message-store.js';
import {
  BLOCKED_DUE_TIME,
  failuresOf,
  hasExpiry,
  markUnconfirmed,
  NEW_MESSAGE_BITS,
  STATES,
  stateOf,
  withExpiryFlag,
  withState,
} from '../../messages/state-bits.js';
import { DedupWindow } from '../deduplication/dedup-window.js';
import { RecurringDedupIds } from '../deduplication/recurring-dedup-ids.js';
import { UniqueJobs } from '../deduplication/unique-jobs.js';
import { DeadLetterReasons } from '../delivery/dead-letter-reasons.js';
import { DeliveryNumbers } from '../delivery/delivery-numbers.js';
import { GroupHolds } from '../delivery/group-holds.js';
import { InFlightRemovals } from '../delivery/in-flight-removals.js';
import { MessageGroups } from '../delivery/message-groups.js';
import { PoisonQuarantine } from '../delivery/poison-quarantine.js';
import { RetryPolicies } from '../delivery/retry-policies.js';
import { RETAINED_BODY_BYTES_MAX } from '../events/completed-jobs.js';
import { JobEvents } from '../events/events.js';
import { GroupThrottles } from '../throttling/group-throttles.js';
import { QueueThrottles } from '../throttling/queue-throttles.js';
import { RateLimiter } from '../throttling/rate-limiter.js';
import type { QueueCapacity } from './capacity.js';
import type { ShardQueueCounts } from './counts.js';
import { JobFeatures } from './job-feature.js';
import { JobTables } from './job-table.js';
import type { QueueLimits } from './limits.js';
import { QueueSettingsStore } from './settings.js';

export interface NewMessage {
  readonly body: Buffer;
  readonly delay_ms: number;
  readonly priority: number;
  /** Time to live of the undelivered message. 0: the message never expires. */
  readonly expire_ms: number;
  /** The interval of a recurring message. 0: the message does not recur. */
  readonly every_ms: number;
  readonly group?: string;
}

export class MessageLifecycle {
  readonly messages: MessageStore;
  readonly capacity: QueueCapacity;
  readonly counts: ShardQueueCounts;
  readonly settings: QueueSettingsStore;
  /** The deduplication IDs of recurring messages, and of all messages until the shard has wall-clock time. */
  readonly recurringDedupIds: RecurringDedupIds;
  readonly dedupWindow: DedupWindow;
  readonly quarantine: PoisonQuarantine;
  readonly deadLetterReasons: DeadLetterReasons;
  readonly events: JobEvents;
  readonly inFlightRemovals: InFlightRemovals;
  readonly rates: RateLimiter;
  readonly queueThrottles: QueueThrottles;
  readonly groupThrottles: GroupThrottles;
  readonly groups: MessageGroups;
  readonly groupHolds: GroupHolds;
  readonly uniqueJobs: UniqueJobs;
  readonly ids: MessageIds;
  readonly deliveryNumbers: DeliveryNumbers;
  readonly jobTables: JobTables;
  readonly features: JobFeatures;
  readonly retryPolicies: RetryPolicies;
  /** The queues whose waiters must be served. They are stored, because some entries cannot serve waiters. */
  readonly wokenQueues: Table<string, number>;

  constructor(
    tables: Tables,
    messages: MessageStore,
    capacity: QueueCapacity,
    limits: QueueLimits,
    counts: ShardQueueCounts,
  ) {
    this.messages = messages;
    this.capacity = capacity;
    this.counts = counts;
    this.recurringDedupIds = new RecurringDedupIds(tables);
    this.dedupWindow = new DedupWindow(tables, (queue) => this.settings.get(queue).dedup_window_ms);
    this.quarantine = new PoisonQuarantine(tables);
    this.ids = new MessageIds(tables);
    this.deliveryNumbers = new DeliveryNumbers(tables);
    this.deadLetterReasons = new DeadLetterReasons(tables, limits);
    this.events = new JobEvents(tables, limits);
    this.inFlightRemovals = new InFlightRemovals(tables, this.events.changes);
    this.rates = new RateLimiter(tables);
    this.queueThrottles = new QueueThrottles(tables, limits.queues_max, (queue) => ({
      rate: this.rates.rateOf(queue),
      period_ms: this.settings.get(queue).rate_period_ms,
    }));
    this.groupThrottles = new GroupThrottles(tables, limits.throttled_groups_max, this, (queue) => {
      const { group_rate, group_rate_period_ms } = this.settings.get(queue);
      return { rate: group_rate, period_ms: group_rate_period_ms };
    });
    this.groups = new MessageGroups(tables);
    this.groupHolds = new GroupHolds(tables, limits.group_holds_max);
    this.settings = new QueueSettingsStore(tables, limits.queues_max, this);
    this.jobTables = new JobTables(tables, limits.job_data_bytes_max);
    this.features = new JobFeatures(this.jobTables);
    this.retryPolicies = this.features.add(new RetryPolicies(this.jobTables, this.settings));
    this.uniqueJobs = this.features.add(new UniqueJobs(tables, this));
    this.wokenQueues = tables.open('queues.woken', stringKey, { ...numberRow, since: 5 });
  }

  /** Has the queue's waiting consumers served at the end of this command, or else by the next log entry. */
  wake(queue: string): void {
    this.wokenQueues.put(queue, 0);
  }

  /** A deduplication window of 0 discards all deduplication IDs of the queue. */
  onDedupWindowChanged(queue: string): void {
    if (this.settings.get(queue).dedup_window_ms === 0) this.dedupWindow.invalidateUpTo(queue, this.ids.last(queue));
    else this.dedupWindow.updateExpiry(queue);
  }

  countInStates(queue: string, stateMask: number): number {
    return this.messages.find(queue)?.countInStates(stateMask) ?? 0;
  }

  /** Adds a message and returns its ID. The caller must have checked the queue's capacity. The body is copied. */
  add(queue: string, body: Buffer, at: Instant, priority?: number, record?: StateRecord): number {
    const id = this.ids.next(queue);
    this.messages.getOrCreate(queue).append(id, body, priority, record);
    this.events.recordTime(queue, id, 'created', at);
    this.counts.produced++;
    if (record === undefined || stateOf(record.bits) === STATES.ready)
      this.counts.latencies.startTiming(queue, id, this.messages.time);
    return id;
  }

  /** Adds a message with the initial state that the producer's options imply, and returns its ID. */
  produce(queue: string, message: NewMessage, at: Instant): number {
    const { date } = at;
    const { body, delay_ms, priority, expire_ms, every_ms, group = '' } = message;
    if (group !== '') return this.#addToGroup(queue, group, message, at);
    const due = delay_ms > 0 || every_ms > 0 ? dueTimeAfter(at, delay_ms || every_ms) : 0;
    // The expiry period starts when the delay ends.
    const expiry =
      expire_ms === 0 || every_ms > 0 ? expire_ms : saturatingAdd(saturatingAdd(date, delay_ms), expire_ms);
    if (due + expiry === 0) return this.add(queue, body, at, priority);
    const bits = withExpiryFlag(due > 0 ? withState(NEW_MESSAGE_BITS, STATES.delayed) : NEW_MESSAGE_BITS, expiry > 0);
    return this.add(queue, body, at, priority, { bits, due: due || expiry, holder: every_ms, expiry });
  }

  #addToGroup(queue: string, group: string, { body, priority, expire_ms }: NewMessage, at: Instant): number {
    const expiry = expire_ms === 0 ? 0 : saturatingAdd(at.date, expire_ms);
    const isBlocked = this.groups.hasActiveMessage(queue, group);
    const bits = withExpiryFlag(isBlocked ? withState(NEW_MESSAGE_BITS, STATES.delayed) : NEW_MESSAGE_BITS, expiry > 0);
    const id = this.add(queue, body, at, priority, {
      bits,
      due: isBlocked ? BLOCKED_DUE_TIME : expiry,
      holder: 0,
      expiry,
    });
    this.groups.join(queue, group, id, true);
    if (!isBlocked) this.groupThrottles.holdBack(queue, id, at.date);
    return id;
  }

  /** Makes a blocked message ready. If it has expired while blocked, its timer fires immediately. */
  unblock(queue: string, id: number | undefined): void {
    if (id === undefined) return;
    const messageQueue = this.messages.find(queue);
    const location = messageQueue?.find(id);
    if (messageQueue === undefined || location === undefined) return;
    const { bits, expiry } = location.page.recordAt(location.slot);
    messageQueue.setState(location, { bits: withState(bits, STATES.ready), due: expiry, holder: 0, expiry });
    this.counts.latencies.startTiming(queue, location.id, this.messages.time);
    this.groupThrottles.holdBack(queue, id);
  }

  /** Call when a worker settles the delivery of a removed job. Returns true if that unblocks a message group. */
  endHoldOfRemovedJob(queue: string, id: number, delivery: number): boolean {
    if (!this.groupHolds.has(queue, id, delivery)) return false;
    this.endGroupHold(queue, id);
    return true;
  }

  /** Ends a removed job's hold on its message group or unique key, and unblocks the next message. */
  endGroupHold(queue: string, id: number): void {
    this.groupHolds.delete(queue, id);
    this.uniqueJobs.release(queue, id);
    this.unblock(queue, this.groups.leave(queue, id, true));
  }

  /**
   * Returns a message to its position in the queue, immediately or after `delay_ms`, unless it has expired.
   * `canConfirm`: the message's last worker can still confirm that it has received the message.
   */
  requeue(
    messageQueue: MessageQueue,
    location: MessageLocation,
    bits: number,
    at: Instant,
    delay_ms = 0,
    canConfirm = false,
  ): void {
    const expiry = hasExpiry(bits) ? location.page.recordAt(location.slot).expiry : 0;
    const { latencies } = this.counts;
    this.quarantine.endIsolation(messageQueue.name, location.id);
    latencies.stopTiming(messageQueue.name, location.id, at.time);
    if (delay_ms > 0) {
      messageQueue.setState(location, {
        bits: withState(bits, STATES.delayed),
        due: dueTimeAfter(at, delay_ms),
        holder: 0,
        expiry,
      });
    } else if (expiry > 0 && expiry <= at.date) {
      this.expire(messageQueue.name, location, at);
    } else {
      const readyBits = withState(bits, STATES.ready);
      messageQueue.setState(location, {
        bits: canConfirm ? markUnconfirmed(readyBits) : readyBits,
        due: expiry,
        holder: 0,
        expiry,
      });
      latencies.startTiming(messageQueue.name, location.id, at.time);
    }
    this.groupThrottles.holdBack(messageQueue.name, location.id, at.date);
  }

  moveToDeadLetters(messageQueue: MessageQueue, location: MessageLocation, bits: number): void {
    this.quarantine.remove(messageQueue.name, location.id);
    messageQueue.setState(location, { ...NEW_RECORD, bits: withState(withExpiryFlag(bits, false), STATES.dead) });
    this.counts.deadLettered++;
    this.counts.latencies.stopTiming(messageQueue.name, location.id, this.messages.time);
    this.unblock(messageQueue.name, this.groups.leave(messageQueue.name, location.id, false));
  }

  /** Retains a job that is about to be deleted as completed. Returns false if its queue does not retain jobs. */
  retainCompleted(queue: string, location: MessageLocation, jobResult: Buffer | null, at: Instant): boolean {
    if (!this.events.retainsJobs(queue, at)) return false;
    const { id, page, slot, backlog } = location;
    const { bits } = page.recordAt(slot);
    const job = {
      body: page.lengthAt(slot) > RETAINED_BODY_BYTES_MAX ? null : backlog.bodyOf(page, slot),
      priority: this.messages.getOrCreate(queue).priorityOf(location),
      group: this.groups.groupOf(queue, id),
      deliveries: this.deliveryNumbers.lastNumber(queue, id, bits),
      failures: failuresOf(bits),
    };
    this.events.recordCompletedJob(queue, id, job, jobResult, at);
    return true;
  }

  expire(queue: string, location: MessageLocation, at: Instant): void {
    this.events.recordSinceV4(queue, location.id, 'expired', at);
    this.cancel(queue, location, at);
    this.counts.expired++;
  }

  /** Deletes a job that was not completed. Under `RULES_V4`, also frees its deduplication ID for immediate reuse. */
  cancel(queue: string, location: MessageLocation, at: Instant): void {
    const { rulesVersion } = at;
    if (rulesVersion >= RULES_V4) {
      this.dedupWindow.removeForMessage(queue, location.id);
      this.recurringDedupIds.removeForMessage(queue, location.id);
      if (location.page.stateAt(location.slot) === STATES.taken) this.inFlightRemovals.record(queue);
    }
    this.deleteMessage(queue, location, rulesVersion >= RULES_V4 && this.#holdGroup(queue, location));
    this.features.onDeleted(queue, location.id, at);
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
  deleteMessage(queue: string, location: MessageLocation, holdsGroup = false): void {
    const { bits, holder } = location.page.recordAt(location.slot);
    this.deadLetterReasons.onJobDeleted(queue, location.id, bits);
    if (stateOf(bits) === STATES.delayed && holder > 0) this.recurringDedupIds.removeForMessage(queue, location.id);
    this.counts.latencies.stopTiming(queue, location.id, this.messages.time);
    const unblockedId = this.clearDeliveryState(queue, location.id, holdsGroup);
    this.messages.getOrCreate(queue).removeAt(location);
    this.unblock(queue, unblockedId);
  }

  /** Deletes a message's delivery state. Returns the ID of the next message in its message group, if any. */
  clearDeliveryState(queue: string, id: number, holdsGroup = false): number | undefined {
    this.quarantine.remove(queue, id);
    this.deliveryNumbers.remove(queue, id);
    this.events.onJobDeleted(queue, id);
    return holdsGroup ? undefined : this.groups.leave(queue, id, true);
  }
}

/** The wall-clock time at which a delay ends. `RULES_V4` keeps it below the value that marks a blocked message. */
export function dueTimeAfter({ date, rulesVersion }: Pick<Instant, 'date' | 'rulesVersion'>, ms: number): number {
  return Math.min(date + ms, rulesVersion >= RULES_V4 ? BLOCKED_DUE_TIME - 1 : BLOCKED_DUE_TIME);
}

/** Adds a duration to a time, capped at 2^53 - 1 because times are stored and sent as safe integers. */
export function saturatingAdd(time: number, ms: number): number {
  return Math.min(time + ms, Number.MAX_SAFE_INTEGER);
}
