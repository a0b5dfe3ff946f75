/**
 * Sends a worker's settlements and its requests for jobs. BullMQ makes one call per job, and the calls that arrive
 * while a command is in flight share the next `bullmq.work`.
 */

import { performance } from 'node:perf_hooks';
import { encodeValue } from '../../../encoding/user-value.js';
import { ConcordError } from '../../../errors.js';
import type { ArgumentOf, ResultOf } from '../../../schema/operations.js';
import { fromPairs, toPairs } from '../../../schema/primitives/named-values.js';
import type { BullMQSettlement, FetchFields } from '../../../schema/services/queues/bullmq.js';
import { CONFIRMATION_MS_MAX } from '../../../schema/services/queues/queue-delivery.js';
import { JOB_DELIVERY } from '../../../schema/services/queues/queue-fields.js';
import { onAbort } from '../../session/abort.js';
import { TIMEOUT_MS_MAX } from './connection.js';
import { hasCode } from './failures.js';
import { countHeldJobs } from './held-jobs.js';
import { IdleWait } from './idle-wait.js';
import type { NativeQueue } from './native-queue.js';
import { type Batcher, COMMAND_JOBS_MAX } from './pipeline.js';
import { WorkerSlots } from './slots.js';
import { WaitPlanner } from './wait-planner.js';

export type Delivered = ResultOf<'queue.work'>[number];
/** A job, or the ms until the rate limiter's window ends. */
export type Fetched = Delivered | number;

type WorkResponse = ResultOf<'bullmq.work'>;

interface Request {
  readonly settlement?: BullMQSettlement;
  /** The token of the settled job. */
  readonly endedToken?: string | undefined;
  /** The token with which the caller wants the next job. */
  readonly token: string | undefined;
  /** True if the application has chosen `token`. The fetch then stores the token, and the lock outlives the session. */
  readonly isManual?: boolean;
  /** Cancels a request without a settlement. */
  readonly signal?: AbortSignal | undefined;
  resolve(fetched: Fetched): void;
  reject(error: unknown): void;
}

// An application's tests may replace the globals with fakes.
const { setImmediate, setTimeout, clearTimeout } = globalThis;

/**
 * While jobs arrive within this time, a wait delivers them, which saves a commit. Any longer wait only reports that a job
 * is ready, so a process whose event loop is blocked holds no job.
 */
const DELIVERING_WAIT_MS = 50;
const NOTIFYING_WAIT_MS = 12 * 3_600_000;
/**
 * While other workers wait, a worker that has got a lone job waits again only after this time. If the job ends sooner,
 * its settlement starts the wait. The leader holds the job's confirmation for longer, so either command carries it.
 */
const DEFERRED_WAIT_MS = 40;
/** BullMQ adds a scheduler's next job before it asks for another job. Fetched jobs wait for that for up to this time. */
const SCHEDULING_MS_MAX = 1000;
const SCHEDULING_POLL_MS = 10;
/**
 * The jobs of a later response must not start, because the cluster may redeliver them before their confirmation
 * arrives. The margin is small, because a slow disk can delay every response by three syncs.
 */
const RESPONSE_MS_MAX = CONFIRMATION_MS_MAX - 3000;
/** The errors that one lock or result can cause. */
const SETTLEMENT_ERROR_CODES = ['WRONG_STATE', 'NO_SPACE', 'INVALID'] as const;

function bytesOf({ settlement, isManual }: Request): number {
  // A stored token is for one job, and a release must return the time of the limiter's window.
  if (isManual || settlement?.[1] === 'release') return Number.POSITIVE_INFINITY;
  const { result, state = [] } = fromPairs(settlement?.[2] ?? []);
  return state.reduce((sum, [, value]) => sum + 2 * (value?.length ?? 0), result?.length ?? 0);
}

export class Fetcher {
  readonly #queue: NativeQueue;
  readonly #options: () => FetchFields;
  readonly #batcher: Batcher<Request> = {
    order: 'change',
    bytesOf,
    // The handlers of one response finish after different numbers of microtasks.
    untilDue: () => this.#sending.then(() => new Promise(process.nextTick)),
    send: (requests) => {
      this.#sending = this.#send(requests);
      return this.#sending;
    },
  };
  #sending = Promise.resolve();

  readonly #slots: WorkerSlots;
  /** The fetched jobs that BullMQ has not asked for yet. */
  readonly #received: Delivered[] = [];
  /** True if a response of this event loop iteration had fewer jobs than requested. */
  #isQueueEmpty = false;
  readonly #planner = new WaitPlanner();
  readonly #idleWait = new IdleWait();
  #hasTimedOut = false;
  #hasReturnedLate = false;
  #schedulingUntil_ms = 0;

  constructor(queue: NativeQueue, concurrency: number | undefined, options: () => FetchFields) {
    this.#queue = queue;
    this.#slots = new WorkerSlots(concurrency);
    this.#options = options;
  }

  fetch(token: string, isManual: boolean, signal: AbortSignal | undefined): Promise<Fetched> {
    if (isManual) this.#planner.onManualFetch();
    else if (this.#received.length > 0 || this.#isQueueEmpty) return Promise.resolve(this.#take(token));
    return new Promise((resolve, reject) => this.#enqueue({ token, isManual, signal, resolve, reject }));
  }

  settle(settlement: BullMQSettlement, endedToken: string, fetchNext: boolean, isManual: boolean): Promise<Fetched> {
    const token = fetchNext ? endedToken : undefined;
    return new Promise((resolve, reject) => {
      const fail = (error: unknown) => {
        this.#slots.onEnded(endedToken, performance.now());
        reject(error);
      };
      const succeed = (fetched: Fetched) => {
        // A delivery number proves the lock of a job that a processor of this client has received.
        if (!isManual && settlement[2].some(([name]) => name === 'delivery')) countHeldJobs(this.#queue, -1);
        resolve(fetched);
      };
      this.#enqueue({ settlement, endedToken, token, isManual: fetchNext && isManual, resolve: succeed, reject: fail });
    });
  }

  get untaken(): readonly Delivered[] {
    return this.#received;
  }

  /** Keeps the other fetched jobs, because BullMQ gets the last one, and so asks for the next, up to `delay_ms` later. */
  onStartDelayed(delay_ms: number): void {
    this.#schedulingUntil_ms = performance.now() + delay_ms + SCHEDULING_MS_MAX;
  }

  /** Resolves when a job may be ready, or after `idle_ms`. */
  async wait(idle_ms: number, signal: AbortSignal): Promise<void> {
    if (this.#received.length > 0) return;
    this.#isQueueEmpty = false;
    if (this.#idleWait.isNotified || signal.aborted) return;
    this.#slots.onQueueEmpty();
    this.#idleWait.ensure(this.#startWait, this.#planner.shouldDeferWait ? DEFERRED_WAIT_MS : 0);
    this.#planner.onWaiting();
    await this.#idleWait.listen(idle_ms, signal);
    this.#hasTimedOut = this.#idleWait.isQuiet;
    if (this.#hasTimedOut) setImmediate(() => this.consumeTimeout());
  }

  /** Returns true for the fetch with which BullMQ follows a wait in which nothing has happened. */
  consumeTimeout(): boolean {
    const hasTimedOut = this.#hasTimedOut;
    this.#hasTimedOut = false;
    return hasTimedOut;
  }

  /** BullMQ's wait gets the error. */
  readonly #startWait = (): void => void this.#sendWait([], 1, () => {}).catch(() => {});

  /**
   * Runs the settlements and waits for jobs for `wanted` slots. Calls `onPending` if the queue has none. With
   * `onFetched`, the command first fetches the ready jobs, and passes on the response unless it has waited.
   */
  async #sendWait(
    settlements: BullMQSettlement[],
    wanted: number,
    onPending: () => void,
    onFetched?: (response: WorkResponse, sent_ms: number) => void,
  ): Promise<void> {
    const idleWait = this.#idleWait;
    let sent_ms = performance.now();
    const kind = onFetched ? 'notifying' : this.#planner.chooseWait(settlements.length > 0);
    const fields = onFetched
      ? { most: wanted, wait_ms: NOTIFYING_WAIT_MS, notify: true }
      : kind === 'delivering'
        ? { most: wanted - 1 + this.#slots.countToFetch(sent_ms), wait_ms: DELIVERING_WAIT_MS }
        : { most: 1, wait_ms: NOTIFYING_WAIT_MS, token: '' };
    const command = idleWait.begin(settlements.length > 0 || onFetched ? 'settling' : 'sent');
    const { controller } = command;
    const { timeout_ms, signal } = this.#queue.options;
    const forget = onAbort(signal, () => controller.abort());
    // The timeout applies to the settlements and the fetch, and not to the wait after them.
    const timeOut = () => controller.abort(new ConcordError('TIMEOUT', `no response within ${timeout_ms} ms`));
    const timer = command.stage === 'settling' ? setTimeout(timeOut, timeout_ms) : undefined;
    const options = { timeout_ms: TIMEOUT_MS_MAX, signal: controller.signal };
    let response: WorkResponse;
    try {
      // A further `await` would let the response of a later fetch overtake this one.
      response = await this.#queue.command('bullmq.work', this.#toArgument(settlements, fields), options, {
        onPending: () => {
          clearTimeout(timer);
          idleWait.onPending(command);
          onPending();
        },
        onUploaded: () => {
          sent_ms = performance.now();
        },
        onWakeup: (hasOthers) => {
          this.#planner.onWakeup(hasOthers);
          idleWait.notify();
        },
      });
    } catch (error) {
      // The caller of a refused settlement gets its error, which must not also fail BullMQ's wait.
      const isRefused = command.stage === 'settling' && hasCode(error, ...SETTLEMENT_ERROR_CODES);
      idleWait.end(command, isRefused ? undefined : error);
      if (isRefused) idleWait.wake();
      throw hasCode(controller.signal.reason, 'TIMEOUT') ? controller.signal.reason : error;
    } finally {
      clearTimeout(timer);
      forget();
    }
    idleWait.end(command);
    const jobs = typeof response === 'number' ? [] : response;
    const hasWaited = command.stage === 'pending';
    const wasBrief = performance.now() - sent_ms < DELIVERING_WAIT_MS;
    if (onFetched && !hasWaited) {
      onFetched(response, sent_ms);
      if (idleWait.hasListeners) idleWait.ensure(this.#startWait, 0);
    } else if (jobs.length > 0) {
      this.#receive(jobs, fields.most, sent_ms);
      this.#planner.onWaitDelivered(hasWaited || this.#isQueueEmpty);
      this.#awaitTakers();
      idleWait.wake();
      if (hasWaited || settlements.length === 0) this.#storeWorkerName(jobs);
    } else if (this.#planner.onWaitEmpty(kind, { hasWaited, wasBrief }) === 'fetch') {
      if (!command.isReplaced) idleWait.notify();
    } else if (idleWait.hasListeners) idleWait.ensure(this.#startWait, 0);
  }

  /** Fetches jobs. If another worker has taken them, the command waits on, and BullMQ's next wait adopts it. */
  async #fetchOrWait(most: number, onSent: (sent_ms: number) => void): Promise<WorkResponse> {
    const replaced = this.#idleWait.replace();
    try {
      return await new Promise((resolve, reject) => {
        const onFetched = (response: WorkResponse, sent_ms: number) => {
          onSent(sent_ms);
          resolve(response);
        };
        this.#sendWait([], most, () => resolve([]), onFetched).catch(reject);
      });
    } finally {
      // Only a wrongly predicted wakeup leaves the wait open. An abort builds an error, which would delay every job.
      if (!replaced?.hasEnded) replaced?.controller.abort();
    }
  }

  /** A waiting command does not store its worker's name. The job need not wait for this write. */
  #storeWorkerName(jobs: readonly Delivered[]): void {
    const { worker } = this.#options();
    for (const { id, delivery } of worker ? jobs.map(JOB_DELIVERY.toFields) : [])
      this.#queue
        .command('queue.update', [
          ['id', id],
          ['delivery', delivery],
          ['state', [['processedBy', encodeValue(worker)]]],
        ])
        .catch(() => {});
  }

  /** Returns the jobs that BullMQ has not asked for yet, including those of a command in flight. */
  async interrupt(): Promise<void> {
    this.#idleWait.cancel();
    const untilSent = () => this.#queue.pipeline.awaitChanges().catch(() => {});
    const returned = untilSent().then(() => {
      this.#return(this.#received.splice(0));
      return untilSent();
    });
    await this.#queue.connection.awaitUnlessOutage(returned);
  }

  #receive(jobs: readonly Delivered[], requested: number, sent_ms: number): void {
    countHeldJobs(this.#queue, jobs.length);
    if (performance.now() - sent_ms > RESPONSE_MS_MAX) this.#returnLate(jobs);
    else {
      this.#hasReturnedLate = false;
      this.#received.push(...jobs);
    }
    this.#isQueueEmpty = jobs.length < Math.min(requested, COMMAND_JOBS_MAX);
  }

  /** One late response can come from a failover. If they continue, the worker runs no job, and must report why. */
  #returnLate(jobs: readonly Delivered[]): void {
    if (jobs.length === 0) return;
    this.#return(jobs);
    const message = `the worker of queue ${this.#queue.name} returned its jobs unstarted, because they again took more than ${RESPONSE_MS_MAX} ms to arrive: run \`concord doctor\`, and check for a blocked event loop`;
    if (this.#hasReturnedLate) this.#queue.connection.report(new ConcordError('DEADLINE', message));
    this.#hasReturnedLate = true;
  }

  /** BullMQ asks for the jobs that it has room for within this event loop iteration. */
  #awaitTakers(): void {
    if (this.#received.length > 0 || this.#isQueueEmpty) setImmediate(this.#returnUntaken);
  }

  #take(token: string): Fetched {
    const job = this.#received.shift();
    if (job === undefined) return 0;
    this.#slots.onStarted(token);
    const { properties } = JOB_DELIVERY.toFields(job);
    const isScheduled = properties.some(([name, value]) => name === 'key' && String(value).startsWith('repeat:'));
    this.#schedulingUntil_ms = isScheduled ? performance.now() + SCHEDULING_MS_MAX : 0;
    return job;
  }

  readonly #returnUntaken = (): void => {
    this.#isQueueEmpty = false;
    if (this.#received.length === 0) return;
    if (performance.now() < this.#schedulingUntil_ms) setTimeout(this.#returnUntaken, SCHEDULING_POLL_MS);
    else {
      this.#slots.onFull();
      this.#return(this.#received.splice(0));
    }
  };

  /** If this fails, the jobs return when their locks expire. */
  #return(jobs: readonly Delivered[]): void {
    for (const job of jobs) {
      const { id, delivery } = JOB_DELIVERY.toFields(job);
      this.#enqueue({
        settlement: [id, 'return', [['delivery', delivery]]],
        token: undefined,
        resolve: () => countHeldJobs(this.#queue, -1),
        // The cluster cannot tell that the job has not started, so the job has outlasted the session.
        reject: (error) => void (hasCode(error, 'SESSION_EXPIRED') && this.#return([job])),
      });
    }
  }

  #enqueue(request: Request): void {
    this.#queue.pipeline.join(this.#batcher, request);
  }

  async #send(requests: readonly Request[]): Promise<void> {
    const settlements = requests.flatMap(({ settlement }) => (settlement ? [settlement] : []));
    const tokens = requests.flatMap(({ token, signal }) => (signal?.aborted ? [] : (token ?? [])));
    const manualToken = requests.find(({ isManual }) => isManual)?.token;
    let sent_ms = performance.now();
    const onSent = (at_ms: number) => {
      sent_ms = at_ms;
    };
    const isFilling = manualToken === undefined && tokens.length > 0 && settlements.length < requests.length;
    const most = tokens.length + (isFilling ? this.#slots.countToFetch(sent_ms) - 1 : 0);
    try {
      if (tokens.length > 0 && !isFilling && manualToken === undefined && this.#canSettleAndWait)
        return await this.#settleAndWait(requests, settlements, tokens.length);
      const canWait = most > 0 && settlements.length === 0 && this.#canFetchAndWait;
      const fetch = () =>
        this.#queue.command('bullmq.work', this.#toArgument(settlements, { most, token: manualToken }), undefined, {
          // Running processors keep a closed client's session, whose end would otherwise return these jobs.
          runsWhileClosing: most === 0 && settlements.every(([, action]) => action === 'return'),
          onUploaded: () => onSent(performance.now()),
        });
      const jobs = await (canWait ? this.#fetchOrWait(most, onSent) : fetch());
      const now_ms = performance.now();
      const isOwn = typeof jobs !== 'number' && manualToken === undefined;
      if (isOwn) this.#receive(jobs, most, sent_ms);
      // A fetch that has become the wait can already have the next notification.
      if (most > 0 && !canWait) this.#idleWait.onFetched();
      if (most > 0) this.#planner.onFetched({ hasJobs: isOwn && jobs.length > 0, isQueueEmpty: this.#isQueueEmpty });
      for (const { endedToken = '', token, signal, resolve } of requests) {
        this.#slots.onEnded(endedToken, now_ms);
        if (isOwn) resolve(token === undefined || signal?.aborted ? 0 : this.#take(token));
        else resolve(typeof jobs === 'number' ? jobs : (jobs[0] ?? 0));
      }
      if (isOwn) this.#awaitTakers();
    } catch (error) {
      if (tokens.length > 0) this.#idleWait.onFetched();
      // One lock or result can fail the whole command, and a closed client accepts only returns, so each job gets a
      // command of its own.
      if (requests.length > 1 && hasCode(error, 'CLOSED', ...SETTLEMENT_ERROR_CODES))
        await Promise.all(requests.map((request) => this.#send([request])));
      else for (const { reject } of requests) reject(error);
    }
  }

  get #canFetchAndWait(): boolean {
    return this.#planner.canFetchAndWait && this.#idleWait.canFetchAndWait;
  }

  get #canSettleAndWait(): boolean {
    const { hasCommand, isNotified } = this.#idleWait;
    return this.#planner.canSettleAndWait && !hasCommand && !isNotified;
  }

  /** Resolves when the settlements have run. The command can wait on, and BullMQ's next wait then adopts it. */
  async #settleAndWait(requests: readonly Request[], settlements: BullMQSettlement[], wanted: number): Promise<void> {
    await new Promise<void>((resolve, reject) => this.#sendWait(settlements, wanted, resolve).then(resolve, reject));
    this.#planner.onWaiting();
    const now_ms = performance.now();
    for (const { endedToken = '', token, resolve } of requests) {
      this.#slots.onEnded(endedToken, now_ms);
      // Without a job, BullMQ would emit `drained`. The attempt has ended, so a failed fetch must not fail it.
      if (token !== undefined && this.#idleWait.isNotified) this.#enqueue({ token, resolve, reject: () => resolve(0) });
      else resolve(token === undefined ? 0 : this.#take(token));
    }
  }

  #toArgument(settlements: BullMQSettlement[], fields: FetchFields): ArgumentOf<'bullmq.work'> {
    return [Date.now(), settlements, toPairs<ArgumentOf<'bullmq.work'>[2][number]>({ ...this.#options(), ...fields })];
  }
}
