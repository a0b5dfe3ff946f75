/** Handles `bullmq.change`. */

import { clipText } from '../../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../../protocol/limits.js';
import type { FieldsOf } from '../../../../protocol/schema/operations.js';
import { fromPairs } from '../../../../protocol/schema/primitives/named-values.js';
import { type ChangeFields, LOCK_MARGIN_MS } from '../../../../protocol/schema/services/queues/bullmq.js';
import { type BullMQState, countersOf } from '../../../../protocol/schema/services/queues/bullmq-format.js';
import { JOB_UPDATE_SERVICE } from '../../../../protocol/schema/services/queues/job-updates.js';
import { QUEUE_SERVICE } from '../../../../protocol/schema/services/queues/queues.js';
import { hasBudget } from '../../../engine/entry-budget.js';
import { rejectMalformed } from '../../../engine/operation-dispatcher.js';
import { encodeResult, type Instant, type OutcomeOf, type Position, type Rejection } from '../../../engine/service.js';
import type { MessageLocation } from '../../messages/backlog.js';
import type { BlockedKey } from '../../transactions/direct-keys.js';
import { redriveJob, rerunCompleted, rescheduleJob } from '../commands/job-commands.js';
import type { JobKey } from '../core/job-feature.js';
import { NO_SESSION } from '../delivery/sessionless-deliveries.js';
import type { JobUpdateService } from '../extensions/job-update-service.js';
import type { ChildRecord } from '../flows/child-records.js';
import { OPEN_FLOW_DEPTH_MAX, standingOf } from '../flows/open-flows.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';
import { dueTimeAfter } from '../lifecycle/message-lifecycle.js';
import { priorityOfLevel } from '../order/job-positions.js';
import type { Attempts } from './attempts.js';
import { freeDedupId, freeDedupIdOf } from './dedup-ids.js';
import type { BullMQContext, JobReference, StoredJobs } from './stored-jobs.js';
import { refuse, tryEncode, visibilityOfLock } from './stored-jobs.js';

/** The number that BullMQ's call returns, or the cursor with which the client repeats the command. */
type Verdict = number | readonly number[] | Rejection | BlockedKey;
type Action = FieldsOf<'bullmq.change'>['action'];

const LOG_LINE_LENGTH_MAX = JOB_UPDATE_SERVICE.limits.job_log_line_length_max.value;
const { job_value_bytes_max } = QUEUE_SERVICE.limits;
/** The results of the actions that accept a missing job. */
const WITHOUT_JOB: Partial<Record<Action, number>> = { remove: 1, remove_children: 0, trim_log: 0, extend: 0 };
/** The cursor of a removal whose remaining children the following log entries remove. */
const SWEEPING = Number.MAX_SAFE_INTEGER;

export class JobChanges {
  readonly #jobs: StoredJobs;
  readonly #lifecycle: MessageLifecycle;
  readonly #attempts: Attempts;
  readonly #updates: JobUpdateService;

  constructor(jobs: StoredJobs, attempts: Attempts, updates: JobUpdateService) {
    this.#jobs = jobs;
    this.#lifecycle = jobs.lifecycle;
    this.#attempts = attempts;
    this.#updates = updates;
  }

  change(
    { job, action, fields: pairs }: FieldsOf<'bullmq.change'>,
    context: BullMQContext,
  ): OutcomeOf<'bullmq.change'> | BlockedKey {
    const verdict = this.#decide(job, action, fromPairs(pairs), context);
    if (typeof verdict === 'number') return encodeResult([verdict, []]);
    return 'form' in verdict ? verdict : encodeResult([0, verdict]);
  }

  /** Returns a finished job to the queue, or returns an error response. */
  retry(
    queue: string,
    id: number,
    { reset_made, reset_started, front }: ChangeFields,
    at: Instant,
  ): Rejection | undefined {
    const jobs = this.#jobs;
    const state = jobs.stateOf(queue, id);
    const { failures, deliveries } = jobs.historyOf(queue, id);
    const saved = jobs.savedCountersOf(queue, id);
    const { attemptsMade, attemptsStarted, stalledCounter } = countersOf(state, failures, saved);
    this.#lifecycle.uniqueJobs.freeKey(queue, id);
    const { positions } = this.#lifecycle;
    const restart = state === 'failed' ? redriveJob : rerunCompleted;
    const full = positions.moveBackAfter(queue, id, () => restart(this.#lifecycle, queue, id, at));
    if (full !== undefined || this.#lifecycle.locate(queue, id) === undefined) return full;
    const entries: { -readonly [N in keyof BullMQState]: BullMQState[N] } = {
      failuresSeen: 0,
      retriedAfter: deliveries,
    };
    if (reset_made || attemptsMade !== saved.attemptsMade) entries.attemptsMade = reset_made ? 0 : attemptsMade;
    if (reset_started || attemptsStarted !== saved.starts) entries.starts = reset_started ? 0 : attemptsStarted;
    if (stalledCounter > 0) entries.stalls = stalledCounter;
    if (state === 'failed') entries.failedReason = undefined;
    jobs.save(queue, id, entries, at);
    if (state === 'completed' && saved.priority !== undefined) this.#setPriority(queue, id, saved.priority);
    if (front && !jobs.isPrioritized(queue, id)) positions.move(queue, id, 'front');
    return undefined;
  }

  /** Makes a delayed job ready, or returns an error response. */
  promote(queue: string, id: number, at: Instant): Rejection | undefined {
    return this.#lifecycle.positions.moveBackAfter(queue, id, () =>
      rescheduleJob(this.#lifecycle, id, 0, { queue, at }),
    );
  }

  #decide(job: JobReference, action: Action, fields: ChangeFields, context: BullMQContext): Verdict {
    const { queue, at } = context;
    const { text = '', value = 0 } = fields;
    if (action === 'free_dedup') return freeDedupId(this.#jobs, queue, text, String(job), at);
    if (fields.cursor?.[0] === SWEEPING) return this.#sweep(at);
    const id = this.#jobs.find(queue, job);
    if (id === undefined) return WITHOUT_JOB[action] ?? refuse('missingJob');
    switch (action) {
      case 'data':
        return this.#setData(id, fields, context);
      case 'progress':
        return this.#setProgress(id, text, context);
      case 'log':
        return (
          this.#updates.apply(
            { id, log: [clipText(text, LOG_LINE_LENGTH_MAX)], keep_lines: value || undefined },
            context,
          ) ?? 0
        );
      case 'trim_log':
        return this.#updates.apply({ id, keep_lines: value }, context) ?? 0;
      case 'delay':
      case 'promote':
        return this.#setDelay(queue, id, action === 'delay' ? value : undefined, at);
      case 'priority':
        this.#jobs.save(queue, id, { priority: value }, at);
        this.#setPriority(queue, id, fields.priority ?? 0);
        this.#lifecycle.positions.move(queue, id, fields.front ? 'front' : 'back');
        return 0;
      case 'retry':
        return this.#jobs.stateOf(queue, id) === fields.state
          ? (this.retry(queue, id, fields, at) ?? 0)
          : refuse('wrongState');
      case 'extend':
        return this.#extendLock(id, fields, context);
      case 'remove':
        return this.#remove([queue, id], fields, at);
      case 'remove_children':
        this.#jobs.queues.flows.sweeps.start([queue, id], false);
        return this.#sweep(at);
      case 'detach':
        return this.#detach([queue, id], fields, at);
    }
  }

  #setData(id: number, { text: data = '', reference }: ChangeFields, context: BullMQContext): Verdict {
    const { queue, at } = context;
    if (reference !== undefined && this.#lifecycle.chunks.referenceIn(reference)?.inline.length !== 0)
      return rejectMalformed('bullmq.change');
    const fields = this.#jobs.bodyOf(queue, id, at) ?? {
      name: this.#lifecycle.identities.get(queue, id)?.name ?? '',
      opts: '{}',
      timestamp: 0,
    };
    const inline = tryEncode({ ...fields, data }, LIMITS.body_bytes_max - (reference?.length ?? 0));
    if ('form' in inline) return inline;
    return this.#updates.apply({ id, body: reference ? Buffer.concat([reference, inline]) : inline }, context) ?? 0;
  }

  #setProgress(id: number, data: string, context: BullMQContext): Verdict {
    const value = tryEncode(data, job_value_bytes_max.value);
    const failed = 'form' in value ? value : this.#updates.apply({ id, state: [['progress', value]] }, context);
    if (failed === undefined)
      this.#jobs.announce(
        context.queue,
        { event: 'progress', jobId: this.#jobs.jobIdOf(context.queue, id), data },
        context.at,
      );
    return failed ?? 0;
  }

  #setDelay(queue: string, id: number, delay: number | undefined, at: Instant): Verdict {
    if (this.#jobs.stateOf(queue, id) !== 'delayed') return refuse('wrongState');
    if (delay === undefined) return this.promote(queue, id, at) ?? 0;
    this.#jobs.save(queue, id, { delay }, at);
    this.#lifecycle.reschedule(
      queue,
      this.#lifecycle.locate(queue, id) as MessageLocation,
      dueTimeAfter(at, Math.max(1, delay)),
    );
    return 0;
  }

  #setPriority(queue: string, id: number, level: number): void {
    const location = this.#lifecycle.locate(queue, id);
    if (location === undefined) return;
    const priority = priorityOfLevel(level);
    if (priority !== this.#lifecycle.messages.find(queue)?.priorityOf(location))
      this.#lifecycle.rewrite(queue, location, { priority });
    this.#lifecycle.positions.setLevel(queue, id, level);
  }

  #extendLock(id: number, fields: ChangeFields, { queue, session, at }: BullMQContext): number {
    if (this.#attempts.checkLock(queue, id, fields, at) !== undefined) return 0;
    this.#attempts.storeToken(queue, id, fields.token, at);
    const location = this.#lifecycle.locate(queue, id) as MessageLocation;
    const until = at.time + visibilityOfLock(fields.value ?? 0);
    // A job that has outlived its session returns at the end of its lock.
    const isSessionless = location.page.recordAt(location.slot).holder === NO_SESSION;
    this.#lifecycle.extendDelivery(queue, location, session, isSessionless ? until - LOCK_MARGIN_MS : until, at);
    return 1;
  }

  #detach(job: JobKey, { parent: [queue, jobId] = ['', ''] }: ChangeFields, at: Instant): Verdict {
    const { flows } = this.#jobs.queues;
    const link = flows.links.get(...job);
    if (link === undefined) return 0;
    if (link.parent[0] !== queue || this.#jobs.find(queue, jobId) === undefined) return refuse('missingParent');
    if (
      flows.childCountOf(...link.parent) === 0 ||
      flows.children.findLinked(job, link) === undefined ||
      this.#jobs.childReaderOf(link.parent, at)(link.position).standing !== 'unprocessed'
    )
      return 0;
    flows.detach(...job, at);
    this.#jobs.save(...job, { parent: 'null' }, at);
    return 1;
  }

  #remove(job: JobKey, { children, cursor = [] }: ChangeFields, at: Position): Verdict {
    const { flows } = this.#jobs.queues;
    if (this.#jobs.isNextJobOfScheduler(...job, at)) return refuse('ownedByScheduler');
    const active =
      this.#jobs.isLocked(...job, at) || (children === true && this.#findActiveDescendant(job, cursor, at));
    if (active !== false) return active === true ? 0 : active;
    const blocked = freeDedupIdOf(this.#jobs, ...job, at);
    if (blocked !== undefined) return blocked;
    const hasChildren = children && flows.childCountOf(...job) > 0;
    if (hasChildren) flows.sweeps.start(job, true);
    flows.remove(job, 'removed', at);
    return hasChildren ? this.#sweep(at) : 1;
  }

  #sweep(at: Instant): Verdict {
    const { sweeps } = this.#jobs.queues.flows;
    sweeps.advance(at);
    return sweeps.isActive ? [SWEEPING] : 1;
  }

  /** Searches depth first. If the work budget ends, returns the path of child positions at which to continue. */
  #findActiveDescendant(root: JobKey, resumed: readonly number[], at: Instant): boolean | number[] {
    const { flows } = this.#jobs.queues;
    const remaining = [...resumed];
    const path = [{ parent: root, position: remaining.shift() ?? 0 }];
    for (let steps = -resumed.length; path.length > 0; steps++) {
      const top = path.at(-1) as (typeof path)[number];
      if (top.position >= flows.childCountOf(...top.parent)) {
        path.pop();
        remaining.length = 0;
        continue;
      }
      // The position of each ancestor is already past the child that is being searched.
      if (!hasBudget(at, Math.max(0, steps))) return path.map((level) => level.position - Number(level !== top));
      const { queue, id, status, standing, result } = flows.children.get(top.parent, top.position++) as ChildRecord;
      at.work?.spend(1, result?.length);
      if ((standing ?? standingOf(status, 'wait')) !== 'unprocessed') remaining.length = 0;
      else if (this.#jobs.stateOf(queue, id) === 'active') return true;
      else if (path.length < OPEN_FLOW_DEPTH_MAX) path.push({ parent: [queue, id], position: remaining.shift() ?? 0 });
    }
    return false;
  }
}
