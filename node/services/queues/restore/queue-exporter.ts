/** Describes the queues of a shard from a backup as the records of `queue.restore`. It only reads the state. */

import type { QueueOutline, RestoreStep } from '../../../../protocol/backup/export-stream.js';
import { isSingleDate } from '../../../../protocol/cron/pattern.js';
import { decode } from '../../../../protocol/encoding/codec.js';
import { type ChunkedValue, encodeReference } from '../../../../protocol/schema/chunked-values.js';
import type { ArgumentOf } from '../../../../protocol/schema/operations.js';
import { toPairs } from '../../../../protocol/schema/primitives/named-values.js';
import type { BullMQJob } from '../../../../protocol/schema/services/queues/bullmq.js';
import { chunkCountOf } from '../../../../protocol/schema/services/queues/job-chunks.js';
import { PRIORITY } from '../../../../protocol/schema/services/queues/queue-model.js';
import {
  isLastingOption,
  type RecordOf,
  type RestoredJobFields,
  type RestoreRecord,
} from '../../../../protocol/schema/services/queues/queue-restore.js';
import {
  QUEUE_SETTINGS,
  type QueueSettingDeclaration,
} from '../../../../protocol/schema/services/queues/queue-settings.js';
import { getOrInsert } from '../../../../protocol/util/maps.js';
import { RULES_V5 } from '../../../engine/rules.js';
import type { Instant } from '../../../engine/service.js';
import type { MessageLocation } from '../../messages/backlog.js';
import type { StateRecord } from '../../messages/message-page.js';
import { parseBacklogName } from '../../messages/message-queue.js';
import { BLOCKED_DUE_TIME, failuresOf, hasExpiry, isUnconfirmed, STATES, stateOf } from '../../messages/state-bits.js';
import { storedQueueNames } from '../commands/queries.js';
import { isSameJob } from '../flows/open-flows.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';
import type { ShardQueueService } from '../queues.js';
import { type FinishedJob, type FinishedState, type ListEnd, NEWEST, OLDEST } from '../retention/finished-lists.js';
import type { RetainedJob } from '../retention/retained-jobs.js';
import type { StoredSchedule } from '../schedules/schedule-row.js';
import { DUE_UNPLANNED } from '../schedules/schedule-timing.js';

interface StoredMessage extends StateRecord {
  readonly id: number;
  readonly priority: number;
  readonly body: Buffer;
}

/** A record or an upload. `null` keeps the position of a record that has expired, which a repeated restore relies on. */
type Item = RestoreRecord | readonly ['upload', queue: string, ArgumentOf<'queue.upload'>] | null;
type Items<R = void> = Generator<Item, R, undefined>;

const CACHED_BODY_BYTES_MAX = 64 << 20;

export class QueueExporter {
  readonly #queues: ShardQueueService;
  readonly #lifecycle: MessageLifecycle;
  readonly #takenAt: Instant & { readonly wall: number };
  /** The present time as an `Instant.date` of the backup's shard. */
  readonly #today: number;
  readonly #createValueId: () => string;
  readonly #linkedQueues = new Map<string, Set<string>>();

  /** `takenAt` is the time of the backup, and `now` the present Unix time. */
  constructor(
    queues: ShardQueueService,
    takenAt: Instant & { wall: number },
    now: number,
    createValueId: () => string,
  ) {
    this.#queues = queues;
    this.#lifecycle = queues.lifecycle;
    this.#takenAt = takenAt;
    this.#today = takenAt.date + Math.max(0, now - takenAt.wall);
    this.#createValueId = createValueId;
    const link = (queue: string, other: string) => getOrInsert(this.#linkedQueues, queue, () => new Set()).add(other);
    for (const [[queue], { parent }] of queues.flows.links.scan(['', 0])) {
      if (parent[0] === queue || queues.flows.parents.get(...parent) === undefined) continue;
      link(queue, parent[0]);
      link(parent[0], queue);
    }
  }

  queueNames(): Set<string> {
    const stored = storedQueueNames(this.#lifecycle, this.#queues.schedules).flatMap((names) => [...names]);
    return new Set([...stored, ...this.#lifecycle.messages.suspendedQueues]);
  }

  /** True if the backup was taken during a restore of the queue. */
  isPartial(queue: string): boolean {
    return this.#lifecycle.restores.isRestoring(queue);
  }

  outline(queue: string): QueueOutline {
    const { ids, events, quarantine, dedupWindow } = this.#lifecycle;
    const counts = { jobs: 0, expired_jobs: 0, quarantines: 0, missed_runs: 0 };
    const count = (isExpired: boolean) => counts[isExpired ? 'expired_jobs' : 'jobs']++;
    for (const message of this.#messagesOf(queue)) {
      count(this.#hasExpired(queue, message));
      if (quarantine.has(queue, message.id)) counts.quarantines++;
    }
    for (const [, , expiry] of this.#completedJobsOf(queue)) count(expiry <= this.#today);
    for (const [, { cron, skipsMissed }, left_ms] of this.#queues.schedules.listForQueue(queue, '', this.#takenAt))
      if (left_ms !== null && this.#takenAt.date + left_ms < this.#today && (skipsMissed || !isSingleDate(cron)))
        counts.missed_runs++;
    const { firstEventNumber, lastEventNumber } = events.eventRangeOf(queue);
    return {
      queue,
      settings: this.#settingsOf(queue),
      last_id: ids.last(queue),
      linked_queues: [...(this.#linkedQueues.get(queue) ?? [])],
      schedules: this.#queues.schedules.countOf(queue),
      events: lastEventNumber + 1 - firstEventNumber,
      has_dedup_ids: dedupWindow.bytesOf(queue) > 0,
      ...counts,
    };
  }

  /** The first stage adds the jobs. The second links them, and needs the first stage of all linked queues. */
  *steps(queue: string, stage: 'jobs' | 'links'): Iterable<RestoreStep> {
    // The positions of the second stage follow any number of jobs.
    let position = stage === 'jobs' ? 1 : 2 ** 48;
    for (const item of stage === 'jobs' ? this.#exportJobs(queue) : this.#exportLinks(queue)) {
      if (item !== null) yield toStep(position, item);
      if (item?.[0] !== 'upload') position++;
    }
  }

  /** Yields the jobs that have not expired, in the order of `mergeSteps`. */
  *mergeCandidates(queue: string): Iterable<readonly [id: number, isInFlow: boolean]> {
    for (const [id] of this.#mergedJobsOf(queue)) yield [id, this.#isInFlow(queue, id)];
  }

  /** The position of a job's steps is its ID, and that of a schedule is 0. */
  *mergeSteps(queue: string): Iterable<RestoreStep> {
    for (const [id, items] of this.#mergedJobsOf(queue))
      if (!this.#isInFlow(queue, id)) for (const item of items) if (item !== null) yield toStep(id, item);
    for (const record of this.#exportSchedules(queue)) yield toStep(0, record);
  }

  /** A merge adds each finished job as the oldest one, so those go newest first. */
  *#mergedJobsOf(queue: string): Iterable<readonly [id: number, items: Items]> {
    const { retention } = this.#lifecycle;
    for (const message of this.#messagesInMergeOrder(queue))
      if (retention.lists.get(queue, message.id) === undefined && !this.#hasExpired(queue, message))
        yield [message.id, this.#exportWholeMessage(queue, message.id, message)];
    for (const [id, job] of this.#finishedJobsOf(queue, 'dead', NEWEST))
      if (retention.expiryOf(queue, job) > this.#today) yield [id, this.#exportWholeMessage(queue, id)];
    for (const [id, finishedAt, expiry, load] of this.#completedJobsOf(queue, NEWEST))
      if (expiry > this.#today) yield [id, this.#exportCompleted(queue, id, finishedAt, load)];
  }

  *#exportWholeMessage(queue: string, id: number, message = this.#loadMessage(queue, id)): Items {
    yield* this.#exportMessage(queue, message);
    const [key, latest] = this.#lifecycle.uniqueJobs.keyOf(queue, id) ?? [];
    if (key !== undefined) yield ['unique', [id, key, latest === undefined ? null : this.#toUnix(latest)]];
    if (stateOf(message.bits) === STATES.dead) yield this.#deadRecordOf(queue, id);
  }

  #loadMessage(queue: string, id: number): StoredMessage {
    const { messages } = this.#lifecycle;
    messages.evictBodies(CACHED_BODY_BYTES_MAX);
    const location = this.#lifecycle.locate(queue, id) as MessageLocation;
    const { backlog, page, slot } = location;
    const { priority } = parseBacklogName(backlog.name);
    return { ...page.recordAt(slot), id, priority, body: backlog.bodyOf(page, slot) };
  }

  #isInFlow(queue: string, id: number): boolean {
    const { links, parents } = this.#queues.flows;
    const link = links.get(queue, id);
    return (parents.get(queue, id) ?? (link && parents.get(...link.parent))) !== undefined;
  }

  /** An early release stored settings that are now out of range. */
  #settingsOf(queue: string): QueueOutline['settings'] {
    const { settings, events } = this.#lifecycle;
    return settings
      .customOf(queue)
      .filter(([name]) => name !== 'lifecycle_events' || events.retentionOf(queue) > 0)
      .map(([name, value]) => {
        const setting: QueueSettingDeclaration = QUEUE_SETTINGS[name];
        return [name, 'min' in setting ? Math.min(Math.max(Number(value), setting.min), setting.max) : value];
      });
  }

  /** The first job that joins a message group runs first, but a redriven job can have a lower ID than that job. */
  *#messagesInGroupOrder(queue: string): Iterable<StoredMessage> {
    const { groups } = this.#lifecycle;
    const isRedriven = ({ id }: StoredMessage) =>
      groups.blockReasonOf(queue, id) !== undefined && id < (groups.activeIdOf(queue, groups.groupOf(queue, id)) ?? 0);
    for (const redriven of [false, true])
      for (const message of this.#messagesOf(queue)) if (isRedriven(message) === redriven) yield message;
  }

  /** A merged job joins its unique key at once, so it must follow the job that it waits for, whatever their IDs. */
  *#messagesInMergeOrder(queue: string): Iterable<StoredMessage> {
    const { uniqueJobs } = this.#lifecycle;
    for (const message of this.#messagesInGroupOrder(queue))
      if (!uniqueJobs.canBlockOthers(queue, message.id)) yield message;
      else for (const [id] of uniqueJobs.listFrom(queue, message.id)) yield this.#loadMessage(queue, id);
  }

  #deadRecordOf(queue: string, id: number): RestoreRecord {
    const { retention, deadLetterReasons } = this.#lifecycle;
    const finishedAt = retention.lists.get(queue, id)?.finishedAt ?? deadLetterReasons.failureOf(queue, id)?.failedAt;
    return ['dead', [id, this.#toUnix(finishedAt ?? this.#takenAt.date)]];
  }

  *#exportJobs(queue: string): Items {
    const { uniqueJobs, retention } = this.#lifecycle;
    for (const message of this.#messagesInGroupOrder(queue))
      yield* this.#unlessExpired(
        queue,
        message.id,
        this.#hasExpired(queue, message),
        this.#exportMessage(queue, message),
      );
    for (const { id, bits } of this.#messagesOf(queue)) {
      for (const [member, key, latest] of uniqueJobs.listFrom(queue, id))
        yield ['unique', [member, key, latest === undefined ? null : this.#toUnix(latest)]];
      // The dead letters from before `RULES_V5` are older than those in the list.
      if (stateOf(bits) === STATES.dead && retention.lists.get(queue, id) === undefined)
        yield this.#deadRecordOf(queue, id);
    }
    for (const [id] of this.#finishedJobsOf(queue, 'dead')) yield this.#deadRecordOf(queue, id);
    for (const [id, finishedAt, expiry, load] of this.#completedJobsOf(queue))
      yield* this.#unlessExpired(queue, id, expiry <= this.#today, this.#exportCompleted(queue, id, finishedAt, load));
  }

  *#exportMessage(queue: string, message: StoredMessage): Items {
    const { deliveryNumbers, groups, events, deadLetterReasons, recurringDedupIds } = this.#lifecycle;
    const { id, bits, holder, expiry, priority } = message;
    const { created, started, finished } = events.timelineOf(queue, id);
    const isRecurring = stateOf(bits) === STATES.delayed && holder > 0;
    let due = this.#ownDueOf(queue, message);
    if (isRecurring && due <= this.#today) due = this.#today + holder - ((this.#today - due) % holder);
    const fields = this.#commonFields(queue, id, priority, groups.groupOf(queue, id), {
      deliveries: deliveryNumbers.countOf(queue, id, bits),
      failures: failuresOf(bits),
      times: [created, started, finished],
      due_at: due > 0 ? this.#toUnix(due) : undefined,
      expires_at: canExpire(message) ? this.#toUnix(expiry) : undefined,
      recurrence: isRecurring ? [holder, expiry, recurringDedupIds.dedupIdOf(queue, id)] : undefined,
    });
    const state = stateOf(bits) === STATES.dead ? 'dead' : 'waiting';
    yield ['job', [id, state, yield* this.#copyValue(queue, message.body), fields]];
    yield* this.#exportSavedData(queue, id);
    const { reason, stack = '', failedAt = this.#takenAt.date } = deadLetterReasons.failureOf(queue, id) ?? {};
    if (reason !== undefined) yield ['failure', [id, reason, stack, this.#toUnix(failedAt)]];
    const successor = this.#queues.successors.jobs.get(queue, id);
    if (successor === undefined) return;
    const [body, ...rest] = decode(successor) as BullMQJob;
    yield ['successor', [id, [yield* this.#copyValue(queue, body), ...rest]]];
  }

  *#exportCompleted(queue: string, id: number, finishedAt: number, load: () => RetainedJob): Items {
    const job = load();
    const fields = this.#commonFields(queue, id, job.priority, job.group, {
      deliveries: this.#lifecycle.deliveryNumbers.split(job.deliveries).count,
      failures: job.failures,
      times: [job.created, job.started, job.finished],
      finished_at: this.#toUnix(finishedAt),
      lacks_body: job.body === null || undefined,
    });
    yield ['job', [id, 'completed', yield* this.#copyValue(queue, job.body ?? Buffer.alloc(0)), fields]];
    yield* this.#exportSavedData(queue, id);
    const result = this.#queues.records.largeResultOf(queue, id) ?? job.result;
    if (result !== null) yield ['result', [id, yield* this.#copyValue(queue, result)]];
  }

  #commonFields(
    queue: string,
    id: number,
    priority: number,
    group: string,
    own: RestoredJobFields,
  ): RecordOf<'job'>[3] {
    const { features, positions } = this.#lifecycle;
    const options = features.describe(queue, id).filter(([name]) => isLastingOption(name));
    if (priority !== PRIORITY.normal) options.push(['priority', Math.min(priority, PRIORITY.highest)]);
    if (group !== '') options.push(['group', group]);
    return toPairs<RecordOf<'job'>[3][number]>({
      ...own,
      options: options.length === 0 ? undefined : (options as RestoredJobFields['options']),
      deliveries: own.deliveries || undefined,
      failures: own.failures || undefined,
      times: own.times?.some((time) => time > 0) ? own.times : undefined,
      place: positions.placeOf(queue, id),
    });
  }

  *#exportSavedData(queue: string, id: number): Items {
    const { records } = this.#queues;
    const [state, log] = [records.stateOf(queue, id), records.linesOf(queue, id)];
    if (state.length > 0) yield ['state', [id, state]];
    if (log.length > 0) yield ['log', [id, log]];
  }

  *#exportLinks(queue: string): Items {
    const { partitions, queueThrottles, groupThrottles } = this.#lifecycle;
    const { flows } = this.#queues;
    const { date, wall } = this.#takenAt;
    for (const [[parentQueue, id]] of flows.parents.scan([queue, 0])) {
      if (parentQueue !== queue) break;
      yield* this.#exportParent(queue, id);
    }
    const pause = (group: string, { paused_ms }: { paused_ms: number }): Item[] =>
      paused_ms > 0 ? [['pause', [group, wall + paused_ms]]] : [];
    yield* pause('', queueThrottles.remaining(queue, date));
    for (const group of groupThrottles.groupsOf(queue))
      yield* pause(group, groupThrottles.remaining(queue, group, date));
    for (const { priority, partition } of partitions.turnsOf(queue)) yield ['turn', [priority, partition]];
    yield* this.#exportSchedules(queue);
  }

  *#exportSchedules(queue: string): Generator<RestoreRecord, void, undefined> {
    for (const [name, schedule, left_ms] of this.#queues.schedules.listForQueue(queue, '', this.#takenAt)) {
      const { body, priority, cron, timezone, every_ms, skipsMissed, startAt, endAt } = schedule;
      yield [
        'schedule',
        [
          [name, body, Math.min(priority, PRIORITY.highest), cron, timezone, every_ms, skipsMissed],
          startAt,
          endAt,
          this.#nextRunOf(schedule, left_ms),
          schedule.skipsOverlap ? [schedule.lastJobId, schedule.skippedCount] : null,
        ],
      ];
    }
  }

  /** For a single run, which can be overdue or unplanned in the backup, the result can be earlier than the run. */
  #nextRunOf({ cron, due, nextRunWallTime }: StoredSchedule, left_ms: number | null): number | null {
    if (!isSingleDate(cron)) return left_ms === null ? null : this.#toUnix(this.#takenAt.date + left_ms);
    if (due === DUE_UNPLANNED) return (nextRunWallTime || this.#takenAt.wall) + 1;
    return nextRunWallTime || null;
  }

  *#exportParent(queue: string, id: number): Items {
    const { flows } = this.#queues;
    const parent = [queue, id] as const;
    const { childCount = 0, pendingCount = 0 } = flows.parents.get(queue, id) ?? {};
    const open = flows.open.get(queue, id);
    function* children() {
      for (let position = 0; position < childCount; position++) {
        const child = flows.children.get(parent, position);
        if (child === undefined) throw new Error(`job ${id} of queue ${queue} lacks the record of a child`);
        const link = flows.links.get(child.queue, child.id);
        const policy = link?.position === position && isSameJob(link.parent, parent) ? link.onDead : undefined;
        yield { ...child, position, policy };
      }
    }
    // A removed child no longer has its policy, so only the number of those that the parent waits for is known.
    let awaitedRemovedCount = open === undefined ? pendingCount : 0;
    if (awaitedRemovedCount > 0)
      for (const { status, policy = 'ignore' } of children())
        if (status === 'live' || (status === 'dead' && policy !== 'ignore')) awaitedRemovedCount--;
    if (open !== undefined) yield ['open', [id]];
    for (const child of children()) {
      const { status, standing, key = '' } = child;
      const fields = toPairs<RecordOf<'child'>[4][number]>({
        result: child.result === null ? undefined : yield* this.#copyValue(child.queue, child.result),
        error: child.error || undefined,
        policy: child.policy,
        is_awaited: (status === 'removed' && awaitedRemovedCount-- > 0) || undefined,
        open: standing && [key, standing, open?.failedChild === child.position],
      });
      yield ['child', [id, child.queue, child.id, status, fields]];
    }
    const fields = toPairs<RecordOf<'parent'>[1][number]>({
      expected: open?.expectedCount || undefined,
      waits_ms: open?.isWaiting ? open.delay_ms : undefined,
      failed_by: flows.awaitedChildren.get(queue, id),
      must_examine: flows.failures.has(parent) || undefined,
    });
    if (fields.length > 0) yield ['parent', [id, fields]];
  }

  /** An expired job of a flow is restored, so that its timer then has the usual effect on the other jobs. */
  *#unlessExpired(queue: string, id: number, isExpired: boolean, items: Items): Items {
    const { links, parents } = this.#queues.flows;
    if (!isExpired || (links.get(queue, id) ?? parents.get(queue, id)) !== undefined) yield* items;
    else for (const item of items) if (item?.[0] !== 'upload') yield null;
  }

  /** Yields the uploads of a chunked value, and returns its new reference. The target can still have the old ID. */
  *#copyValue(queue: string, bytes: Buffer): Items<Buffer> {
    const { chunks } = this.#lifecycle;
    const reference = chunks.referenceIn(bytes);
    if (reference === undefined) return bytes;
    const copy: ChunkedValue = { id: this.#createValueId(), size: reference.size };
    for (let index = 0; index < chunkCountOf(copy.size); index++) {
      const chunk = chunks.values.readChunk(queue, reference.id, index);
      if (chunk === undefined) throw new Error(`a large value of queue ${queue} lacks a chunk`);
      yield ['upload', queue, [copy.id, copy.size, index, chunk, 0]];
    }
    return encodeReference(copy, reference.inline);
  }

  /** Returns the end of the job's own delay or retry backoff, or 0. Blocks and throttles are derived again. */
  #ownDueOf(queue: string, { id, bits, due }: StoredMessage): number {
    const { uniqueJobs, features, quarantine, groupThrottles } = this.#lifecycle;
    if (stateOf(bits) !== STATES.delayed || quarantine.phaseOf(queue, id) === 'waiting') return 0;
    if (due !== BLOCKED_DUE_TIME) return groupThrottles.ownDueOf(queue, id, due);
    // Before `RULES_V4`, the longest delay was stored like a block.
    return features.blockReasonOf(queue, id) === undefined ? due : uniqueJobs.blockedDueOf(queue, id);
  }

  #hasExpired(queue: string, message: StoredMessage): boolean {
    if (canExpire(message)) return message.expiry <= this.#today;
    const { retention } = this.#lifecycle;
    const finished = stateOf(message.bits) === STATES.dead ? retention.lists.get(queue, message.id) : undefined;
    return finished !== undefined && retention.expiryOf(queue, finished) <= this.#today;
  }

  /** Yields the messages of all priorities by ascending ID, and caches no bodies. */
  *#messagesOf(queue: string): Iterable<StoredMessage> {
    const heads = (this.#lifecycle.messages.find(queue)?.backlogs() ?? []).map((backlog) => {
      const { priority } = parseBacklogName(backlog.name);
      const rest = (function* () {
        for (const page of backlog.pages)
          for (const [id, body, record] of page.messages()) yield { ...record, id, priority, body };
      })();
      return { rest, message: rest.next().value };
    });
    for (;;) {
      let lowest: (typeof heads)[number] | undefined;
      for (const head of heads) if (head.message && head.message.id < (lowest?.message?.id ?? Infinity)) lowest = head;
      if (!lowest?.message) return;
      yield lowest.message;
      lowest.message = lowest.rest.next().value;
    }
  }

  *#finishedJobsOf(
    queue: string,
    state: FinishedState,
    from: ListEnd = OLDEST,
  ): Iterable<readonly [id: number, job: FinishedJob]> {
    const { lists } = this.#lifecycle.retention;
    const to = from === OLDEST ? NEWEST : OLDEST;
    for (let id = lists.idAt(queue, state, from); id !== 0; id = lists.neighbourOf(queue, id, to))
      yield [id, lists.get(queue, id) as FinishedJob];
  }

  /** Yields the retained jobs. Before `RULES_V5`, they are in their `completed` events, and the oldest is always first. */
  *#completedJobsOf(
    queue: string,
    from: ListEnd = OLDEST,
  ): Iterable<[id: number, finishedAt: number, expiry: number, load: () => RetainedJob]> {
    const { retention, events } = this.#lifecycle;
    for (const [id, job] of this.#finishedJobsOf(queue, 'completed', from))
      yield [
        id,
        job.finishedAt,
        retention.expiryOf(queue, job),
        () => retention.completed.get(queue, id) as RetainedJob,
      ];
    if (this.#takenAt.rulesVersion >= RULES_V5) return;
    const { firstEventNumber, lastEventNumber } = events.eventRangeOf(queue);
    for (let eventNumber = firstEventNumber; eventNumber <= lastEventNumber; eventNumber++) {
      const event = events.eventAt(queue, eventNumber);
      const job = events.completedJobOf(event);
      if (event && job) yield [event.jobId, event.timestamp, event.timestamp + events.retentionOf(queue), () => job];
    }
  }

  #toUnix(date: number): number {
    return Math.max(1, Math.min(this.#takenAt.wall + (date - this.#takenAt.date), Number.MAX_SAFE_INTEGER));
  }
}

function toStep(position: number, item: NonNullable<Item>): RestoreStep {
  return item[0] === 'upload' ? ['upload', position, item[1], item[2]] : ['record', position, item];
}

/** A job that a handler has started no longer expires, and a recurring message only passes its period on. */
function canExpire({ bits, holder }: StateRecord): boolean {
  const state = stateOf(bits);
  return hasExpiry(bits) && (state === STATES.taken ? isUnconfirmed(bits) : state !== STATES.delayed || holder === 0);
}
