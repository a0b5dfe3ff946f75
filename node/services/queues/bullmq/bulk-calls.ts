/** Handles `bullmq.manage`: each command runs one page of a bulk call, within the work budget. */
import type { FieldsOf } from '../../../../protocol/schema/operations.js';
import type { ValuesByName } from '../../../../protocol/schema/primitives/named-values.js';
import { fromPairs } from '../../../../protocol/schema/primitives/named-values.js';
import type { BullMQJobState } from '../../../../protocol/schema/services/queues/bullmq.js';
import { BULLMQ_SERVICE } from '../../../../protocol/schema/services/queues/bullmq.js';
import { QUEUE_DEFAULTS } from '../../../../protocol/schema/services/queues/queue-settings.js';
import { QUEUE_THROTTLE_SERVICE } from '../../../../protocol/schema/services/queues/queue-throttles.js';
import { firstItems, hasBudget } from '../../../engine/entry-budget.js';
import { RULES_V11 } from '../../../engine/rules.js';
import {
  encodeResult,
  type Instant,
  type OutcomeOf,
  type Position,
  type Rejection,
  rejection,
} from '../../../engine/service.js';
import type { MessageLocation } from '../../messages/backlog.js';
import type { BlockedKey } from '../../transactions/direct-keys.js';
import { failJob } from '../consumers/settlement.js';
import type { JobKey } from '../core/job-feature.js';
import { OPEN_FLOW_DEPTH_MAX } from '../flows/open-flows.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';
import { saturatingAdd } from '../lifecycle/message-lifecycle.js';
import { adoptQueue } from '../successors/new-jobs.js';
import { freeDedupIdOf } from './dedup-ids.js';
import type { JobChanges } from './job-changes.js';
import { openQueue, recordEvents } from './queue-setup.js';
import { countInState, listState } from './state-lists.js';
import type { BullMQContext, StoredJobs } from './stored-jobs.js';
import { refuse } from './stored-jobs.js';

type Fields = ValuesByName<FieldsOf<'bullmq.manage'>['fields'][number]>;
type BulkAction = 'clean' | 'drain' | 'retry' | 'promote' | 'stalled' | 'obliterate';

const PAGE_JOBS_MAX = BULLMQ_SERVICE.limits.bullmq_jobs_per_command_max.value;
/** If a call changes each job that it lists, the work budget ends before this many, so it lists no more. */
const CHANGED_JOBS_MAX = 64;
/** BullMQ passes this limit for a call without one. A lower limit also counts the jobs that stay, as on Redis. */
const CLEAN_BATCH = 10_000;
/** The work of reading one ancestor. The deepest flow leaves half of the default budget for removals. */
const ANCESTOR_ROWS = 0.25;
/** BullMQ passes a time instead of its `grace`, so a grace of 0 can arrive as an age of up to this many ms. */
const ZERO_GRACE_MS = 100;
/** A parent stays if its remaining children are in other queues. */
const OBLITERATED_STATES = ['active', 'delayed', 'completed', 'waiting', 'prioritized', 'failed'] as const;

const NOTHING_COUNTED: OutcomeOf<'bullmq.manage'> = encodeResult([0, [], []]);

export class BulkCalls {
  readonly #jobs: StoredJobs;
  readonly #lifecycle: MessageLifecycle;
  readonly #changes: JobChanges;

  constructor(jobs: StoredJobs, changes: JobChanges) {
    this.#jobs = jobs;
    this.#lifecycle = jobs.lifecycle;
    this.#changes = changes;
  }

  manage(
    { action, fields: pairs }: FieldsOf<'bullmq.manage'>,
    { queue, at }: BullMQContext,
  ): OutcomeOf<'bullmq.manage'> | BlockedKey {
    const fields = fromPairs(pairs);
    const { value = 0, cursor: [total = 0] = [] } = fields;
    if (action === 'limit') return this.#exhaustLimiter(queue, value, at);
    if (action === 'throttle') return this.#throttle(queue, value, at);
    if (action === 'open') return openQueue(this.#jobs, queue, fields.library, at) ?? NOTHING_COUNTED;
    if (action === 'record_events') return recordEvents(this.#lifecycle, queue, at) ?? NOTHING_COUNTED;
    if (action === 'trim_events') {
      const [count, hasMore] = this.#lifecycle.events.trim(queue, value, at);
      return encodeResult([saturatingAdd(total, count), hasMore ? [saturatingAdd(total, count)] : [], []]);
    }
    return action === 'obliterate' ? this.#obliterate(queue, fields, at) : this.#runPage(queue, action, fields, at);
  }

  #exhaustLimiter(queue: string, ms: number, at: Instant): OutcomeOf<'bullmq.manage'> {
    const { windows } = this.#jobs.queues;
    const [, left_ms] = windows.get(queue, at);
    // The limit on queues with settings then bounds the windows.
    const full = ms > 0 ? adoptQueue(this.#lifecycle, queue, at) : undefined;
    if (full === undefined) windows.set(queue, Number.MAX_SAFE_INTEGER, ms, at);
    return full ?? encodeResult([Number(left_ms > 0), [], []]);
  }

  /** Exhausting the limiter starts a new window, with which a worker could escape an operator's limit. */
  #throttle(queue: string, ms: number, at: Instant): OutcomeOf<'bullmq.manage'> {
    const [count, left_ms] = this.#jobs.queues.windows.get(queue, at);
    const isOwnWindow = count < Number.MAX_SAFE_INTEGER && this.#jobs.globalLimitOf(queue, at) === undefined;
    if (left_ms <= ms || isOwnWindow) return this.#exhaustLimiter(queue, ms, at);
    const pause_ms = Math.min(ms, QUEUE_THROTTLE_SERVICE.limits.pause_ms_max.value);
    return this.#lifecycle.queueThrottles.pause(queue, pause_ms, at.date) ?? NOTHING_COUNTED;
  }

  #obliterate(queue: string, { force, cursor }: Fields, at: Position): OutcomeOf<'bullmq.manage'> | BlockedKey {
    const state = OBLITERATED_STATES.find((name) => !listState(this.#lifecycle, queue, name, [], false).next().done);
    if (state === 'active' && !force && !cursor?.length) return refuse('activeJobs');
    if (state !== undefined) return this.#runPage(queue, 'obliterate', { state }, at);
    this.#jobs.queues.windows.set(queue, 0, 0, at);
    return this.#lifecycle.settings.update(queue, QUEUE_DEFAULTS, at) ?? NOTHING_COUNTED;
  }

  /**
   * The cursor is [the changed jobs, how many more to examine, the latest finish as an `Instant.date`, ...the last
   * position]. Counting down from the jobs at the start makes the call end even if others keep arriving.
   */
  #runPage(queue: string, action: BulkAction, fields: Fields, at: Position): OutcomeOf<'bullmq.manage'> | BlockedKey {
    const { state = 'delayed', age_ms = 0, value, cursor = [], ids } = fields;
    let [
      total = 0,
      left = Math.min(
        ids?.length ?? countInState(this.#lifecycle, queue, state),
        value && value < CLEAN_BATCH ? value : Number.POSITIVE_INFINITY,
      ),
      until = Math.max(0, at.date - age_ms),
      ...last
    ] = cursor;
    const isFinished = state === 'completed' || state === 'failed';
    const jobs_max = isFinished || action === 'promote' ? CHANGED_JOBS_MAX : PAGE_JOBS_MAX;
    const returnsIds = action === 'clean' || action === 'stalled';
    const page =
      ids?.slice(Math.max(0, ids.length - left)).map((id) => [0, 0, 0, id] as const) ??
      firstItems(listState(this.#lifecycle, queue, state, last, false), jobs_max);
    const cleaned: string[] = [];
    let steps = 0;
    for (const position of page) {
      const id = position[3];
      const finishedAt = isFinished ? (this.#lifecycle.retention.lists.get(queue, id)?.finishedAt ?? 0) : 0;
      const isTooRecent = finishedAt > until;
      // A state's list is in the order of finishing, but `ids` is not.
      if ((isTooRecent && !ids) || (value && total >= value)) left = 0;
      if (left === 0 || !hasBudget(at, steps)) break;
      const jobId = returnsIds ? this.#jobs.jobIdOf(queue, id) : undefined;
      if (ids) at.work?.spend(1);
      const isChanged = !isTooRecent && this.#apply(queue, id, action, state, fields, at);
      if (typeof isChanged === 'object' && steps === 0) return isChanged;
      if (typeof isChanged !== 'boolean') break;
      if (isChanged && jobId !== undefined) cleaned.push(jobId);
      this.#lifecycle.lifecycleEvents.flush(queue, id, at);
      total = saturatingAdd(total, Number(isChanged));
      last = position.slice();
      left--;
      steps++;
    }
    const isDone = action !== 'obliterate' && (left === 0 || page.length === 0);
    if (isDone && action === 'clean') this.#jobs.announce(queue, { event: 'cleaned', count: total }, at);
    return encodeResult([total, isDone ? [] : [total, left, until, ...last], cleaned]);
  }

  /** Returns whether the job has changed, or why the page must end. */
  #apply(
    queue: string,
    id: number,
    action: BulkAction,
    state: BullMQJobState,
    { before = 0, age_ms = 0, ids }: Fields,
    at: Position,
  ): boolean | 'unfinished' | Rejection | BlockedKey {
    const jobs = this.#jobs;
    const isFinished = state === 'completed' || state === 'failed';
    // An earlier job of the page can have changed this one.
    if (jobs.find(queue, id) === undefined || jobs.stateOf(queue, id) !== state) return false;
    if (action === 'retry') return isFinished && (this.#changes.retry(queue, id, {}, at) ?? true);
    if (action === 'stalled') return state === 'active' && this.#requeueIfStalled(queue, id, at);
    if (action === 'promote') return state === 'delayed' && this.#changes.promote(queue, id, at) === undefined;
    if (action !== 'obliterate' && !isFinished) {
      if (jobs.isLocked(queue, id, at) || jobs.isNextJobOfScheduler(queue, id, at)) return false;
      const changed = action === 'clean' ? this.#lastChangeOf(queue, id, state, at) : 0;
      if (changed === undefined && age_ms > ZERO_GRACE_MS)
        return rejection(
          'WRONG_STATE',
          `the age of the native job ${id} in queue ${queue} was not recorded: remove that job, or select jobs of any age`,
          { queue, id },
        );
      if ((changed ?? 0) > before) return false;
    }
    return this.#purge([queue, id], ids === undefined, at);
  }

  #requeueIfStalled(queue: string, id: number, at: Instant): boolean {
    if (this.#jobs.isLocked(queue, id, at)) return false;
    this.#jobs.save(queue, id, { stallReported: this.#jobs.historyOf(queue, id).deliveries }, at);
    failJob(this.#lifecycle, queue, this.#lifecycle.locate(queue, id) as MessageLocation, 'timeout', 0, at);
    return true;
  }

  /** Returns undefined for a native job whose times were not recorded. */
  #lastChangeOf(queue: string, id: number, state: BullMQJobState, at: Instant): number | undefined {
    const { started, deliveries } = this.#jobs.historyOf(queue, id);
    const hasStarted =
      state !== 'prioritized' && deliveries > (this.#jobs.savedCountersOf(queue, id).retriedAfter ?? 0);
    if (hasStarted && started > 0) return started;
    if (at.rulesVersion < RULES_V11) return hasStarted ? 0 : (this.#jobs.bodyOf(queue, id, at)?.timestamp ?? 0);
    return (
      this.#jobs.bodyOf(queue, id, at)?.timestamp ?? (this.#lifecycle.events.timelineOf(queue, id).created || undefined)
    );
  }

  /**
   * Emptying a queue must not make a parent in that queue run, so a parent goes with its last unprocessed child. The
   * highest such ancestor goes first, so that none is released if the work budget ends. A purge of listed jobs must
   * remove no others, so it keeps the ancestors.
   */
  #purge(job: JobKey, withAncestors: boolean, at: Position): true | 'unfinished' | BlockedKey {
    const { flows } = this.#jobs.queues;
    const blocked = freeDedupIdOf(this.#jobs, ...job, at);
    if (blocked !== undefined) return blocked;
    const chain = [job];
    for (
      let parent = flows.findParentWaitingOnlyFor(job);
      withAncestors && parent?.[0] === job[0];
      parent = flows.findParentWaitingOnlyFor(parent)
    )
      if (chain.push(parent) === OPEN_FLOW_DEPTH_MAX) break;
    at.work?.spend((chain.length - 1) * ANCESTOR_ROWS);
    for (const [steps, member] of chain.reverse().entries()) {
      if (!hasBudget(at, steps)) return 'unfinished';
      flows.remove(member, 'purged', at);
    }
    return true;
  }
}
