/** The stores that hold the state of a shard's queues. Only `MessageLifecycle` changes the state of a message. */

import { StateMachineRules } from '../../../engine/rules.js';
import type { Instant, Rejection } from '../../../engine/service.js';
import { numberRow } from '../../../engine/tables/stored-table.js';
import type { Table } from '../../../engine/tables/table.js';
import { stringKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import type { MessageLocation } from '../../messages/backlog.js';
import { MessageIds } from '../../messages/message-ids.js';
import type { MessageStore } from '../../messages/message-store.js';
import { JobChunks } from '../chunks/job-chunks.js';
import type { QueueCapacity } from '../core/capacity.js';
import type { ShardQueueCounts } from '../core/counts.js';
import { type BlockReason, JobFeatures } from '../core/job-feature.js';
import { JobIdentities } from '../core/job-identities.js';
import { JOB_NUMBER_ROW, type JobTable, JobTables } from '../core/job-table.js';
import type { QueueLimits } from '../core/limits.js';
import { RestoreMarks } from '../core/restore-marks.js';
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
import { SessionlessDeliveries } from '../delivery/sessionless-deliveries.js';
import { JobEvents } from '../events/events.js';
import { LifecycleEvents } from '../events/lifecycle-events.js';
import { JobPositions } from '../order/job-positions.js';
import { Partitions } from '../partitions/partitions.js';
import { DiskPressure } from '../retention/disk-pressure.js';
import { JobRetention } from '../retention/job-retention.js';
import { GroupThrottles } from '../throttling/group-throttles.js';
import { QueueThrottles } from '../throttling/queue-throttles.js';
import { RateLimiter } from '../throttling/rate-limiter.js';
import { ChangedQueues } from './changed-queues.js';
import { LoggedSkips } from './logged-skips.js';
import { QueueSettingsStore } from './settings.js';

export abstract class QueueStores {
  readonly messages: MessageStore;
  readonly limits: QueueLimits;
  readonly capacity: QueueCapacity;
  readonly counts: ShardQueueCounts;
  readonly chunks: JobChunks;
  readonly settings: QueueSettingsStore;
  /** The deduplication IDs of recurring messages, and of all messages until the shard has wall-clock time. */
  readonly recurringDedupIds: RecurringDedupIds;
  readonly skips: LoggedSkips;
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
  readonly partitions: Partitions;
  readonly positions: JobPositions;
  readonly ids: MessageIds;
  readonly deliveryNumbers: DeliveryNumbers;
  /** The delivery that completed each job that was retried afterwards. Its receipt is used up. */
  readonly completingDeliveries: JobTable<number>;
  readonly sessionless: SessionlessDeliveries;
  readonly jobTables: JobTables;
  readonly features: JobFeatures;
  readonly retryPolicies: RetryPolicies;
  readonly identities: JobIdentities;
  readonly retention: JobRetention;
  readonly pressure: DiskPressure;
  readonly restores: RestoreMarks;
  readonly lifecycleEvents: LifecycleEvents;
  /** For the few reads that have no `Instant`. */
  readonly rules: StateMachineRules;
  /** The queues whose waiters must be served. They are stored, because some entries cannot serve waiters. */
  readonly wokenQueues: Table<string, number>;
  readonly changedQueues = new ChangedQueues((queue) => this.wake(queue));

  constructor(
    tables: Tables,
    messages: MessageStore,
    capacity: QueueCapacity,
    limits: QueueLimits,
    counts: ShardQueueCounts,
    waitingQueues: () => Iterable<string>,
  ) {
    this.messages = messages;
    this.limits = limits;
    this.capacity = capacity;
    this.counts = counts;
    this.restores = new RestoreMarks(tables, messages);
    this.chunks = new JobChunks(tables, limits);
    this.recurringDedupIds = new RecurringDedupIds(tables);
    this.skips = new LoggedSkips(tables);
    this.dedupWindow = new DedupWindow(
      tables,
      (queue) => this.settings.get(queue).dedup_window_ms,
      () => this.rules.version,
      this.skips,
    );
    this.quarantine = new PoisonQuarantine(tables);
    this.ids = new MessageIds(tables);
    this.deliveryNumbers = new DeliveryNumbers(tables, this.ids.floor);
    this.deadLetterReasons = new DeadLetterReasons(tables, limits);
    this.events = new JobEvents(tables, limits, this);
    this.inFlightRemovals = new InFlightRemovals(tables, this.events.changes);
    this.rates = new RateLimiter(tables);
    this.queueThrottles = new QueueThrottles(tables, limits, (queue) => ({
      rate: this.rates.rateOf(queue),
      period_ms: this.settings.get(queue).rate_period_ms,
    }));
    this.groupThrottles = new GroupThrottles(tables, limits, this, (queue) => {
      const { group_rate, group_rate_period_ms } = this.settings.get(queue);
      return { rate: group_rate, period_ms: group_rate_period_ms };
    });
    this.groups = new MessageGroups(tables);
    this.groupHolds = new GroupHolds(tables, limits, (queue, id) => this.endGroupHold(queue, id));
    this.settings = new QueueSettingsStore(tables, limits, this);
    this.jobTables = new JobTables(tables, limits);
    this.features = new JobFeatures(this.jobTables);
    this.completingDeliveries = this.jobTables.open('queues.reruns', JOB_NUMBER_ROW, { since: 6 });
    this.sessionless = new SessionlessDeliveries(this.jobTables);
    this.retryPolicies = new RetryPolicies(this.jobTables, this.settings);
    this.uniqueJobs = new UniqueJobs(tables, this);
    this.identities = new JobIdentities(tables, this.jobTables);
    this.retention = new JobRetention(tables, this);
    this.pressure = new DiskPressure(tables, this, waitingQueues);
    this.lifecycleEvents = new LifecycleEvents(tables, this);
    this.rules = new StateMachineRules(tables);
    this.partitions = new Partitions(tables, limits, this);
    this.positions = new JobPositions(tables, this);
    this.wokenQueues = tables.open('queues.woken', stringKey, { ...numberRow, since: 5 });
  }

  // The transitions that these stores cause. They are abstract because the stores cannot import `MessageLifecycle`.
  abstract block(queue: string, location: MessageLocation): void;
  abstract unblock(queue: string, id: number, reason: BlockReason, due?: number): void;
  abstract cancel(queue: string, location: MessageLocation, at: Instant): void;
  abstract endGroupHold(queue: string, id: number): void;
  abstract reschedule(queue: string, location: MessageLocation, due: number): void;

  /** Has the queue's waiting consumers served at the end of this command, or else by the next log entry. */
  wake(queue: string): void {
    this.wokenQueues.put(queue, 0);
  }

  /** Applies a `skipped` entry at the cluster time `time`. */
  skipTime(total_ms: number, time: number): void {
    for (const queue of this.rates.skip(this.skips.record(total_ms), time)) this.wake(queue);
  }

  /** A deduplication window of 0 discards all deduplication IDs of the queue. */
  onDedupWindowChanged(queue: string): void {
    if (this.settings.get(queue).dedup_window_ms === 0) this.dedupWindow.invalidateUpTo(queue, this.ids.last(queue));
    else this.dedupWindow.updateExpiry(queue);
  }

  /** Returns an error response unless a job of the queue can have this body. */
  checkBody(queue: string, body: Buffer): Rejection | undefined {
    return this.capacity.checkBodySize(body) ?? this.chunks.check(queue, body);
  }

  /** What a job's body counts towards the size of its queue. */
  bodyBytesAt(queue: string, { id, page, slot }: MessageLocation): number {
    return page.lengthAt(slot) + this.chunks.bodyBytesOf(queue, id);
  }

  countInStates(queue: string, stateMask: number): number {
    return this.messages.find(queue)?.countInStates(stateMask) ?? 0;
  }

  /** True if the job is in its queue, or has completed and is retained. */
  hasJob(queue: string, id: number): boolean {
    return this.locate(queue, id) !== undefined || this.retention.lists.get(queue, id) !== undefined;
  }

  locate(queue: string, id: number): MessageLocation | undefined {
    return this.messages.find(queue)?.find(id);
  }
}
