/** Handles `bullmq.work`, which ends attempts and starts the next ones. BullMQ decides on retries, so the queue never does. */
import { clipText, text, u53 } from '../../../../protocol/encoding/fields.js';
import type { FieldsOf } from '../../../../protocol/schema/operations.js';
import { fromPairs } from '../../../../protocol/schema/primitives/named-values.js';
import type {
  BullMQSettlement,
  FetchFields,
  SettlementFields,
} from '../../../../protocol/schema/services/queues/bullmq.js';
import { BULLMQ_SERVICE, type REFUSALS } from '../../../../protocol/schema/services/queues/bullmq.js';
import { bullMQKeyOf, countersOf, workerIdOf } from '../../../../protocol/schema/services/queues/bullmq-format.js';
import { QUEUE_SERVICE } from '../../../../protocol/schema/services/queues/queues.js';
import { RULES_V7, RULES_V8, RULES_V10, RULES_V11 } from '../../../engine/rules.js';
import {
  type Command,
  type Effects,
  encodeResult,
  type Instant,
  type OutcomeOf,
  type Position,
  type Rejection,
} from '../../../engine/service.js';
import { recordRow } from '../../../engine/tables/stored-table.js';
import type { MessageLocation } from '../../messages/backlog.js';
import { STATES } from '../../messages/state-bits.js';
import { releaseJob } from '../consumers/settlement.js';
import type { JobKey } from '../core/job-feature.js';
import type { JobRowCodec } from '../core/job-table.js';
import { NO_SESSION } from '../delivery/sessionless-deliveries.js';
import { CONSUME_MODES } from '../delivery/unconfirmed-deliveries.js';
import { WHOLE_QUEUE } from '../events/lifecycle-events.js';
import { isSameJob } from '../flows/open-flows.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';
import type { FinishedState } from '../retention/finished-lists.js';
import { delayUntil } from '../successors/new-jobs.js';
import { countInState } from './state-lists.js';
import type { BullMQContext, StoredJobs } from './stored-jobs.js';
import { refuse, visibilityOfLock } from './stored-jobs.js';

type Action = BullMQSettlement[1];
type Refusal = keyof typeof REFUSALS;

const REASON_LENGTH_MAX = QUEUE_SERVICE.limits.reason_length_max.value;
const { bullmq_text_length_max, bullmq_jobs_per_command_max } = BULLMQ_SERVICE.limits;
/** How many old jobs one finished job removes, unless its option `limit` differs. */
const TRIMMED_BY_AGE_DEFAULT = 1000;
const TOKEN_ROW: JobRowCodec<{ readonly delivery: number; readonly token: string }> = {
  ...recordRow({ delivery: u53, token: text(bullmq_text_length_max.value) }),
  sizeOf: ({ token }) => 8 + token.length,
};

export class Attempts {
  readonly #jobs: StoredJobs;
  readonly #lifecycle: MessageLifecycle;
  /** The tokens of manually fetched jobs, and of the jobs whose processor has extended its lock. */
  readonly #tokens;

  constructor(jobs: StoredJobs) {
    this.#jobs = jobs;
    this.#lifecycle = jobs.lifecycle;
    this.#tokens = jobs.lifecycle.jobTables.open('bullmq.tokens', TOKEN_ROW, { since: 7 });
  }

  /** Without a delivery and a token, the caller need not hold the lock. */
  checkLock(
    queue: string,
    id: number,
    { delivery, token }: Pick<SettlementFields, 'delivery' | 'token'>,
    at: Instant,
  ): Refusal | undefined {
    const location = this.#lifecycle.locate(queue, id);
    const isProven = (delivery ?? token) !== undefined;
    if (location?.page.stateAt(location.slot) !== STATES.taken) return isProven ? 'missingLock' : 'wrongState';
    if (isProven && !this.#jobs.isLocked(queue, id, at)) return 'missingLock';
    const { bits, holder } = location.page.recordAt(location.slot);
    const current = this.#lifecycle.deliveryNumbers.lastNumber(queue, id, bits);
    if (!isProven || delivery === current) return undefined;
    const stored = this.#tokens.get(queue, id);
    if (stored?.delivery === current) return stored.token === token ? undefined : 'lockMismatch';
    // A worker fetches jobs before BullMQ generates their tokens, so only the token's worker can be verified.
    const worker = at.rulesVersion >= RULES_V7 && delivery === undefined ? workerIdOf(token ?? '') : undefined;
    // The worker's key has ended with its session. On the first delivery, no other worker can have had a token.
    if (worker && holder === NO_SESSION && current === 1 && at.rulesVersion >= RULES_V11) return undefined;
    return worker && this.#jobs.keys.isBoundTo(bullMQKeyOf(queue, 'worker', worker), holder)
      ? undefined
      : 'lockMismatch';
  }

  /** Makes a processor's token the only valid one of the current delivery. `checkLock` must have accepted it. */
  storeToken(queue: string, id: number, token: string | undefined, at: Instant): void {
    if (at.rulesVersion < RULES_V7 || token === undefined || workerIdOf(token) === undefined) return;
    const { page, slot } = this.#locate(queue, id);
    const delivery = this.#lifecycle.deliveryNumbers.lastNumber(queue, id, page.recordAt(slot).bits);
    if (this.#tokens.get(queue, id)?.delivery !== delivery) this.#tokens.put(queue, id, { delivery, token });
  }

  /** Settles all jobs, or none and returns why. */
  settle({ now, settlements, fetch }: FieldsOf<'bullmq.work'>, { queue, at }: BullMQContext): Rejection | undefined {
    const accepted = new Map<number, readonly [Action, SettlementFields]>();
    for (const [job, action, pairs] of settlements) {
      const id = this.#jobs.find(queue, job);
      if (id === undefined && action === 'return') continue;
      if (id === undefined) return refuse('missingJob');
      const fields = fromPairs(pairs);
      const refusal =
        this.#checkOutcome([queue, id], action, fields) ??
        (accepted.has(id) ? 'missingLock' : this.checkLock(queue, id, fields, at));
      if (refusal === undefined) accepted.set(id, [action, fields]);
      else if (action !== 'return') return refuse(refusal);
      const missing = this.#lifecycle.chunks.check(queue, fields.result);
      if (missing !== undefined) return missing;
    }
    for (const [id, [action, fields]] of accepted) {
      this.#tokens.delete(queue, id);
      if (action === 'complete') this.#complete(queue, id, fields, at);
      else if (action === 'fail') this.#fail(queue, id, fields, at);
      else if (action === 'return') this.#return(queue, id, fromPairs(fetch), at);
      else this.#requeue(queue, id, action, fields, now, at);
    }
    if (this.#omitsDrained(queue, fetch, at)) this.#lifecycle.lifecycleEvents.forget(queue, WHOLE_QUEUE);
    return undefined;
  }

  fetch(
    queue: string,
    options: FetchFields,
    command: Command,
    at: Position,
    effects: Effects,
  ): OutcomeOf<'bullmq.work'> {
    const { consumers, windows, flows } = this.#jobs.queues;
    const { most = 0, wait_ms = 0, lock_ms = 0, token, worker, notify } = options;
    const [count, left_ms] = windows.get(queue, at);
    const limiter = this.#jobs.globalLimitOf(queue, at) ?? options.limiter;
    const allowed = limiter === undefined ? most : Math.max(1, limiter[0]) - count;
    if (most === 0 || allowed <= 0) return encodeResult(left_ms);
    const messages_max = Math.min(most, allowed, bullmq_jobs_per_command_max.value);
    const duration_ms = lock_ms || this.#lifecycle.settings.get(queue).visibility_ms;
    const visibility_ms = visibilityOfLock(duration_ms);
    // A waiter stores neither a limiter nor a token, so its worker fetches the job with its next command.
    const mode = wait_ms > 0 && (limiter ?? token) !== undefined ? CONSUME_MODES.notify : CONSUME_MODES.work;
    const request = { mode, messages_max, visibility_ms };
    // A rate-limited worker can mistake its own notification for the timeout of a short wait, and wait again.
    const canYield = mode === CONSUME_MODES.notify && limiter === undefined && at.rulesVersion >= RULES_V10;
    const outcome = notify
      ? consumers.fetchOrAwaitNotification(queue, request, wait_ms, command, at, effects)
      : consumers.consume(queue, request, wait_ms, command, at, effects, canYield);
    if ((limiter ?? token ?? worker) === undefined) return outcome;
    let started = 0;
    for (const [id, delivery] of consumers.receiptsOf(command)) {
      if (token !== undefined) this.#lockWithToken([queue, id], delivery, token, duration_ms, command, at);
      if (worker !== undefined) this.#jobs.save(queue, id, { processedBy: worker }, at);
      if (flows.open.failedChildOf([queue, id]) === undefined) started++;
    }
    if (limiter !== undefined && started > 0)
      windows.set(
        queue,
        count + started,
        left_ms || limiter[1],
        at,
        options.limiter && Math.max(1, options.limiter[0]),
      );
    return outcome;
  }

  /**
   * The application can hand a manually fetched job to another process and exit, even before its confirmation commits.
   * The fetch therefore confirms the delivery, and marks it to become sessionless when the session ends.
   */
  #lockWithToken(
    [queue, id]: JobKey,
    delivery: number,
    token: string,
    lock_ms: number,
    { session }: Command,
    at: Instant,
  ): void {
    this.#tokens.put(queue, id, { delivery, token });
    if (at.rulesVersion < RULES_V8) return;
    this.#lifecycle.sessionless.setVisibility(queue, id, delivery, lock_ms);
    this.#lifecycle.extendDelivery(queue, this.#locate(queue, id), session, at.time + visibilityOfLock(lock_ms), at);
  }

  /** BullMQ emits no `drained` if the worker's fetch finds a pause, a delayed job or the rate limit. */
  #omitsDrained(queue: string, fetch: FieldsOf<'bullmq.work'>['fetch'], at: Instant): boolean {
    const { lifecycle_events, paused } = this.#lifecycle.settings.get(queue);
    const { most, limiter } = fromPairs(lifecycle_events ? fetch : []);
    if (!most) return false;
    const [max = Number.POSITIVE_INFINITY] = this.#jobs.globalLimitOf(queue, at) ?? limiter ?? [];
    const [count] = this.#jobs.queues.windows.get(queue, at);
    return paused || count >= max || countInState(this.#lifecycle, queue, 'delayed') > 0;
  }

  #checkOutcome(job: JobKey, action: Action, { child, oversized, keep }: SettlementFields): Refusal | undefined {
    const { open, links, children } = this.#jobs.queues.flows;
    if (action !== 'complete' && action !== 'await') return undefined;
    const hasPending = open.countOf(job, 'unprocessed') + (open.get(...job)?.expectedCount ?? 0) > 0;
    if (action === 'complete' && hasPending) return 'pendingChildren';
    if (open.countOf(job, 'failed') > 0) return 'failedChildren';
    if (action === 'complete')
      return oversized && (keep !== 0 || links.get(...job) || this.#lifecycle.events.retentionOf(job[0]) > 0)
        ? 'resultTooBig'
        : undefined;
    const link = child && links.get(child[0], this.#jobs.find(...child) ?? 0);
    const isAwaited =
      child === undefined ||
      (link && isSameJob(link.parent, job) && children.get(job, link.position)?.standing === 'unprocessed');
    return hasPending && isAwaited ? undefined : 'noPendingChildren';
  }

  #complete(queue: string, id: number, fields: SettlementFields, at: Instant): void {
    this.#lifecycle.complete(queue, this.#locate(queue, id), fields.result ?? null, at, {
      canRetain: fields.keep !== 0,
    });
    this.#lifecycle.retention.noteRequest(queue, id, fields.keep, fields.keep_ms, at);
    this.#trim(queue, 'completed', fields, at);
  }

  #fail(queue: string, id: number, fields: SettlementFields, at: Instant): void {
    const jobs = this.#jobs;
    const { error: [fullReason, stack] = ['', ''], attempts = 0 } = fields;
    const counters = countersOf('active', jobs.historyOf(queue, id).failures, jobs.savedCountersOf(queue, id));
    const attemptsMade = counters.attemptsMade + 1;
    jobs.save(
      queue,
      id,
      { attemptsMade, starts: counters.attemptsStarted, stalls: counters.stalledCounter, failuresSeen: 0 },
      at,
      fields.state,
    );
    this.#lifecycle.uniqueJobs.freeKey(queue, id);
    this.#lifecycle.deadLetter(
      queue,
      this.#locate(queue, id),
      { reason: clipText(fullReason, REASON_LENGTH_MAX), fullReason, stack },
      at,
    );
    if (attemptsMade >= attempts)
      jobs.announce(queue, { event: 'retries-exhausted', jobId: jobs.jobIdOf(queue, id), attemptsMade }, at);
    if (fields.keep === 0) this.#lifecycle.cancel(queue, this.#locate(queue, id), at);
    this.#trim(queue, 'dead', fields, at);
  }

  #requeue(
    queue: string,
    id: number,
    action: Action,
    { counted, state, due = 0, front }: SettlementFields,
    now: number,
    at: Instant,
  ): void {
    const jobs = this.#jobs;
    const { attemptsMade = 0, starts = 0 } = jobs.savedCountersOf(queue, id);
    const failuresSeen = jobs.historyOf(queue, id).failures;
    jobs.save(
      queue,
      id,
      { starts: starts + 1, failuresSeen, ...(counted && { attemptsMade: attemptsMade + 1 }) },
      at,
      state,
    );
    const jobId = jobs.jobIdOf(queue, id);
    if (action === 'await') this.#lifecycle.spendReceipt(queue, this.#locate(queue, id));
    releaseJob(this.#lifecycle, queue, this.#locate(queue, id), action === 'delay' ? delayUntil(due, now, at) : 0, at, {
      wasStarted: true,
    });
    if (action === 'await') {
      jobs.queues.flows.open.wait([queue, id], 0);
      jobs.announce(queue, { event: 'waiting-children', jobId, prev: 'active' }, at);
      // The same command can have ended the last child.
      jobs.queues.flows.open.releaseIfDone([queue, id], at);
    } else if (action !== 'delay')
      this.#lifecycle.positions.move(
        queue,
        id,
        action === 'release' || (front && !jobs.isPrioritized(queue, id)) ? 'front' : 'back',
      );
  }

  /** The job keeps its position, and its delivery counts neither as a start nor against the rate limit. */
  #return(queue: string, id: number, { limiter }: FetchFields, at: Instant): void {
    const jobs = this.#jobs;
    const { windows } = jobs.queues;
    const { started, deliveries, failures } = jobs.historyOf(queue, id);
    const [count, left_ms] = windows.get(queue, at);
    const [, period_ms = 0] = jobs.globalLimitOf(queue, at) ?? limiter ?? [];
    const isInWindow = (at.wall ?? 0) - started <= period_ms - left_ms;
    // The maximum count marks a limit from `rateLimit()`.
    if (isInWindow && count > 0 && count < Number.MAX_SAFE_INTEGER)
      windows.set(queue, count - 1, left_ms, at, windows.workerMaxOf(queue));
    if (!failures && !jobs.savedCountersOf(queue, id).starts)
      jobs.save(queue, id, { retriedAfter: deliveries, processedBy: undefined }, at);
    releaseJob(this.#lifecycle, queue, this.#locate(queue, id), 0, at, { wasStarted: false });
  }

  #trim(
    queue: string,
    state: FinishedState,
    { keep, keep_ms, keep_limit = TRIMMED_BY_AGE_DEFAULT }: SettlementFields,
    at: Instant,
  ): void {
    const { trims } = this.#jobs.queues;
    if (keep === 0) return;
    if (keep_ms !== undefined) trims.trimByAge(queue, state, keep_ms, keep_limit, at);
    if (keep !== undefined) trims.trimToCount(queue, state, keep, at);
  }

  #locate(queue: string, id: number): MessageLocation {
    return this.#lifecycle.locate(queue, id) as MessageLocation;
  }
}
