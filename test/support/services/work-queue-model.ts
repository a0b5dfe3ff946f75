/**
 * A naive reference model of work queues that searches one list of messages. The real queues must give the same
 * responses.
 */
import { backoffDelay, jitterDelay } from '../../../node/services/queues/delivery/backoff.js';
import { QUEUE_DEFAULTS } from '../../../protocol/schema/services/queues/queue-settings.js';

const NEVER = Number.POSITIVE_INFINITY;
const MINUTE = 60_000;
/**
 * `ms`: how long a worker can hold an unconfirmed delivery. `most`: how often a message can return unconfirmed without
 * penalty.
 */
const UNCONFIRMED_LIMITS = { ms: 30_000, most: 20 };
export const QUEUE_NAMES = ['jobs', 'done'];
export type ModelMessageState = 'ready' | 'delayed' | 'taken' | 'lent' | 'dead';

export interface ModelMessage {
  readonly queue: string;
  readonly id: number;
  readonly priority: number;
  /** Repeat interval in ms, or 0 if the message is not recurring. */
  readonly every: number;
  state: ModelMessageState;
  deliveries: number;
  failures: number;
  /**
   * When the state changes automatically: in cluster time while the message is in flight, otherwise in wall-clock time.
   */
  due: number;
  /** Expiry as a wall-clock time. For a recurring message, the lifetime of each occurrence. */
  expiry: number;
  holder: number;
  /** True until the worker's client confirms that it received the delivery. This is separate from the ack. */
  isUnconfirmed: boolean;
  /** How often the message was requeued because its worker died before confirming that it received the delivery. */
  unconfirmedReturns: number;
  /**
   * After a worker's death: the quarantine duration (0 if none), and whether the message is waiting for an idle worker.
   */
  quarantine_ms: number;
  awaitsIdleWorker: boolean;
  /** Cluster time until which the message's worker gets no other message, or 0 if there is no such restriction. */
  isolatedUntil: number;
}

/** A consume command, with the deliveries that it received and has not confirmed. */
export interface ConsumeRequest {
  readonly queue: string;
  readonly session: number;
  readonly lane: number;
  readonly maxCount: number;
  readonly visibility_ms: number;
  readonly form: 'take' | 'takeAll' | 'work';
  deadline: number;
  waited: boolean;
  delivered: (readonly [job: ModelMessage, delivery: number])[];
}

export class WorkQueueModel {
  jobs: ModelMessage[] = [];
  waiters: ConsumeRequest[] = [];
  unconfirmed: ConsumeRequest[] = [];
  settledWaiters: unknown[] = [];
  /** Cluster time, and wall-clock time, which can be ahead. */
  time = 0;
  wallTime = 0;
  /** True once the shard has a timestamp entry, which enables newer rules such as poison message quarantine. */
  hasTimestamps = false;
  /** If false, the rules of release 0.1.0 or 0.2.0 apply. */
  hasNewestRules = false;
  /** Sessions whose quarantine has ended, and sessions with fewer messages in flight than before. */
  #quarantineEndedSessions = new Set<number>();
  #lessLoadedSessions = new Set<number>();
  /** Per queue: the concurrency limit, and the maximum number of failures of a message. */
  readonly limitsByQueue = new Map(QUEUE_NAMES.map((queue) => [queue, { most: NEVER, failures: 5 }]));
  readonly #lastIdByQueue = new Map(QUEUE_NAMES.map((queue) => [queue, 0]));
  readonly #dedupIds = new Map<string, { id: number; until: number; old: boolean }>();
  /** Recurring messages by queue and deduplication ID. */
  readonly #recurring = new Map<string, ModelMessage>();

  messagesInStates(queue: string, ...states: ModelMessageState[]): ModelMessage[] {
    const jobs = this.jobs.filter((job) => job.queue === queue && states.includes(job.state));
    return jobs.sort((a, b) => b.priority - a.priority || a.id - b.id);
  }

  produce(queue: string, priority = 4, delay = 0, expire = 0, every = 0, name = ''): [number, boolean] {
    const key = `${queue} ${name}`;
    const existing = this.#recurring.get(key);
    const named = this.#dedupIds.get(key);
    const known = existing?.id ?? (named !== undefined && named.until > this.time ? named.id : undefined);
    if (known !== undefined && (!this.hasTimestamps || every === 0)) return [known, true];
    if (existing !== undefined) {
      const isUnchanged =
        existing.every === every && existing.priority === priority && existing.expiry === (expire || NEVER);
      if (isUnchanged) return [existing.id, true];
      this.drop(existing);
    }
    const id = (this.#lastIdByQueue.get(queue) ?? 0) + 1;
    this.#lastIdByQueue.set(queue, id);
    if (name !== '' && every === 0)
      this.#dedupIds.set(key, { id, until: this.time + 300_000, old: !this.hasTimestamps });
    const expiry = expire === 0 ? NEVER : every > 0 ? expire : this.wallTime + delay + expire;
    const wait = delay || every;
    const [state, due]: [ModelMessageState, number] = wait > 0 ? ['delayed', this.wallTime + wait] : ['ready', expiry];
    const fresh = {
      deliveries: 0,
      failures: 0,
      holder: 0,
      isUnconfirmed: false,
      unconfirmedReturns: 0,
      quarantine_ms: 0,
      awaitsIdleWorker: false,
      isolatedUntil: 0,
    };
    const job = { queue, id, priority, every, state, due, expiry, ...fresh };
    this.jobs.push(job);
    if (name !== '' && every > 0) {
      this.#recurring.set(key, job);
      // Before timestamp entries, recurring and ordinary messages shared one slot per deduplication ID.
      if (named?.old) this.#dedupIds.delete(key);
    }
    return [id, false];
  }

  /** Returns how many more messages the concurrency limit allows in flight. */
  freeSlots(queue: string): number {
    return (this.limitsByQueue.get(queue)?.most ?? 0) - this.messagesInStates(queue, 'taken').length;
  }

  /** Returns the messages that a worker has in flight. */
  inFlightOf(session: number): ModelMessage[] {
    return this.jobs.filter(({ state, holder }) => state === 'taken' && holder === session);
  }

  /**
   * Delivers messages to a request, or returns undefined if none are available. `ahead` counts the earlier unserved
   * waiters.
   */
  deliver(
    request: ConsumeRequest,
    ahead = this.waiters.filter(({ queue }) => queue === request.queue).length,
  ): unknown {
    const jobs = this.#selectMessages(request, ahead).slice(0, Math.max(0, this.freeSlots(request.queue)));
    if (jobs.length === 0) return undefined;
    const held = jobs[0]?.awaitsIdleWorker === true;
    for (const job of jobs) {
      if (job.awaitsIdleWorker)
        Object.assign(job, { awaitsIdleWorker: false, isolatedUntil: this.time + job.quarantine_ms });
      job.deliveries++;
      job.state = request.form === 'work' ? 'taken' : 'lent';
      job.isUnconfirmed = this.hasTimestamps && request.form === 'work';
      job.due =
        request.form === 'work'
          ? this.time +
            (job.isUnconfirmed ? Math.min(request.visibility_ms, UNCONFIRMED_LIMITS.ms) : request.visibility_ms)
          : NEVER;
      job.holder = request.session;
    }
    request.delivered = jobs.map((job) => [job, job.deliveries]);
    this.unconfirmed.push(request);
    if (held && !request.waited) this.serveWaiters(request.queue);
    return request.form === 'take'
      ? jobs[0]?.id
      : jobs.map(({ id, deliveries, failures }) => [id, deliveries, failures]);
  }

  #selectMessages({ queue, session, form, maxCount }: ConsumeRequest, ahead: number): ModelMessage[] {
    // Within one entry, a timer that was due earlier can serve a waiter before a job's expiry has been processed.
    const isDeliverable = ({ expiry }: ModelMessage) => !this.hasNewestRules || expiry > this.wallTime;
    const ready = this.messagesInStates(queue, 'ready').filter(isDeliverable).slice(0, maxCount);
    if (form !== 'work') return ready;
    const inFlight = this.inFlightOf(session);
    if (inFlight.some(({ isolatedUntil }) => isolatedUntil > 0)) return [];
    const waiting = this.messagesInStates(queue, 'delayed').filter(({ awaitsIdleWorker }) => awaitsIdleWorker);
    const [first, next] = [waiting[0], ready[0]];
    if (first === undefined) return ready;
    if (next !== undefined && (first.priority - next.priority || next.id - first.id) < 0) return ready;
    if (inFlight.length === 0) return waiting.slice(0, 1);
    return ahead < waiting.length ? [] : ready;
  }

  serveWaiters(queue: string): void {
    for (let ahead = 0; ; ahead++) {
      const request = this.waiters.filter((candidate) => candidate.queue === queue)[ahead];
      if (request === undefined) return;
      const given = this.deliver(request, ahead);
      if (given === undefined) continue;
      this.waiters.splice(this.waiters.indexOf(request), 1);
      this.settledWaiters.push([request.session, request.lane, given]);
      ahead = -1;
    }
  }

  /** Runs at the end of each log entry, and serves the waiting workers that can now accept more messages. */
  serveFreedWorkers(): void {
    const hasSuspects = this.jobs.some(
      ({ quarantine_ms, unconfirmedReturns }) => quarantine_ms + unconfirmedReturns > 0,
    );
    const sessions = new Set([...this.#quarantineEndedSessions, ...(hasSuspects ? this.#lessLoadedSessions : [])]);
    this.#quarantineEndedSessions.clear();
    this.#lessLoadedSessions.clear();
    for (const session of sessions)
      for (const { queue } of this.waiters
        .filter((request) => request.session === session)
        .sort((a, b) => a.lane - b.lane))
        this.serveWaiters(queue);
  }

  /** Removes a message from its worker. */
  #detachFromWorker(job: ModelMessage): void {
    if (job.state === 'taken') this.#lessLoadedSessions.add(job.holder);
    if (job.isolatedUntil > 0) this.#quarantineEndedSessions.add(job.holder);
    Object.assign(job, { isUnconfirmed: false, isolatedUntil: 0 });
  }

  drop(job: ModelMessage): void {
    this.#detachFromWorker(job);
    this.jobs = this.jobs.filter((candidate) => candidate !== job);
    for (const [name, candidate] of this.#recurring) if (candidate === job) this.#recurring.delete(name);
  }

  /** Drops a job that is removed, purged or expired, which frees its deduplication ID. */
  cancelJob(job: ModelMessage): void {
    this.drop(job);
    if (!this.hasNewestRules) return;
    for (const [key, { id }] of this.#dedupIds)
      if (id === job.id && key.startsWith(`${job.queue} `)) this.#dedupIds.delete(key);
  }

  requeue(job: ModelMessage, delay = 0): void {
    this.#detachFromWorker(job);
    if (delay > 0) Object.assign(job, { state: 'delayed', due: this.wallTime + delay });
    else if (job.expiry <= this.wallTime) this.cancelJob(job);
    else Object.assign(job, { state: 'ready', due: job.expiry });
  }

  fail(job: ModelMessage, delay: number | null): void {
    job.failures++;
    if (job.failures >= (this.limitsByQueue.get(job.queue)?.failures ?? 0)) this.deadLetter(job);
    else this.requeueWithoutExpiry(job, delay ?? backoffDelay(QUEUE_DEFAULTS, job.queue, job.id, job.failures));
  }

  /**
   * Requeues a message whose worker's session ended. If the message was the worker's only one, this counts as a
   * failure.
   */
  onWorkerLost(job: ModelMessage, alone: boolean): void {
    if (!this.hasTimestamps) {
      this.fail(job, 0);
      return;
    }
    if (job.isUnconfirmed && job.unconfirmedReturns < UNCONFIRMED_LIMITS.most) {
      job.unconfirmedReturns++;
      this.requeue(job);
      return;
    }
    job.quarantine_ms = alone ? job.quarantine_ms || MINUTE : 4 * job.quarantine_ms || MINUTE;
    const delay = jitterDelay(job.queue, job.id, job.deliveries);
    if (alone) this.fail(job, delay);
    else this.requeueWithoutExpiry(job, delay);
  }

  /** Stops treating a message as a possible poison message, because a live worker has reported its outcome. */
  clearPoisonSuspicion(job: ModelMessage): void {
    Object.assign(job, { unconfirmedReturns: 0, quarantine_ms: 0 });
  }

  /** Requeues a message that was in flight. The message no longer expires, because it was delivered in time. */
  requeueWithoutExpiry(job: ModelMessage, delay: number): void {
    job.expiry = NEVER;
    this.requeue(job, delay);
  }

  deadLetter(job: ModelMessage): void {
    this.#detachFromWorker(job);
    this.clearPoisonSuspicion(job);
    Object.assign(job, { state: 'dead', due: NEVER, expiry: NEVER, awaitsIdleWorker: false });
  }

  /**
   * Returns the receipt's status (0 valid, 1 late, 2 stale, 3 unknown), the last delivery number, and the job if it
   * matches.
   */
  checkReceipt(queue: string, id: number, delivery: number): [number, number, ModelMessage?] {
    const job = this.jobs.find((candidate) => candidate.queue === queue && candidate.id === id);
    if (job === undefined) return [id <= (this.#lastIdByQueue.get(queue) ?? 0) ? 1 : 3, delivery];
    if (delivery > job.deliveries) return [3, job.deliveries];
    if (delivery < job.deliveries || job.state === 'lent') return [2, job.deliveries];
    return [job.state === 'taken' ? 0 : 1, delivery, job];
  }

  /** Confirms the deliveries of the matching requests. Messages that need no ack are deleted. */
  confirm(matches: (request: ConsumeRequest) => boolean): void {
    for (const request of this.unconfirmed.filter(matches))
      for (const [job, delivery] of request.delivered)
        if (request.form !== 'work') this.drop(job);
        else if (this.jobs.includes(job) && job.isUnconfirmed && job.deliveries === delivery)
          this.#confirmDelivery(job, request);
    this.unconfirmed = this.unconfirmed.filter((request) => !matches(request));
  }

  /**
   * Confirms one delivery. If the message was already requeued, the worker gets it back unless the concurrency limit is
   * reached.
   */
  #confirmDelivery(job: ModelMessage, { session, visibility_ms }: ConsumeRequest): void {
    if (job.state !== 'taken' && this.freeSlots(job.queue) <= 0) return;
    if (job.state !== 'taken') job.holder = session;
    Object.assign(job, { state: 'taken', isUnconfirmed: false, due: this.time + visibility_ms });
  }

  /**
   * Cancels the matching requests, or ends them with their session: removes waiters and requeues unconfirmed
   * deliveries.
   */
  cancel(matches: (request: ConsumeRequest) => boolean, isEnd = false): void {
    this.waiters = this.waiters.filter((request) => !matches(request));
    const loans = this.unconfirmed.filter(matches);
    this.unconfirmed = this.unconfirmed.filter((request) => !matches(request));
    for (const request of loans)
      if (!isEnd || request.form !== 'work')
        for (const [job, delivery] of request.delivered)
          if (this.jobs.includes(job) && /taken|lent/.test(job.state) && job.deliveries === delivery) this.requeue(job);
  }

  /** Advances time by `ms`, after `downtime_ms` in which only the wall clock advanced. */
  advance(ms: number, downtime_ms = 0): void {
    this.time += ms;
    this.wallTime += ms + downtime_ms;
    const quarantineEnded = this.jobs.filter(({ isolatedUntil }) => isolatedUntil > 0 && isolatedUntil <= this.time);
    for (const job of quarantineEnded.sort((a, b) => a.isolatedUntil - b.isolatedUntil || a.holder - b.holder)) {
      job.isolatedUntil = 0;
      this.#quarantineEndedSessions.add(job.holder);
    }
    for (;;) {
      const late = (job: ModelMessage) => (job.state === 'taken' ? this.time : this.wallTime) - job.due;
      const job = [...this.jobs].sort(
        (a, b) => late(b) - late(a) || compareStrings(backlogKeyOf(a), backlogKeyOf(b)) || a.id - b.id,
      )[0];
      const request = [...this.waiters].sort((a, b) => a.deadline - b.deadline)[0];
      const [jobOverdue, requestOverdue] = [job ? late(job) : -NEVER, this.time - (request?.deadline ?? NEVER)];
      if (Math.max(jobOverdue, requestOverdue) < 0) break;
      if (job !== undefined && jobOverdue >= requestOverdue) {
        this.#onDue(job);
        this.serveWaiters(job.queue);
      } else if (request !== undefined) {
        this.waiters.splice(this.waiters.indexOf(request), 1);
        this.settledWaiters.push([request.session, request.lane, request.form === 'take' ? null : []]);
      }
    }
    this.serveFreedWorkers();
  }

  #onDue(job: ModelMessage): void {
    if (job.state === 'taken' && job.isUnconfirmed) {
      this.requeue(job);
      // The worker can still confirm the delivery.
      job.isUnconfirmed = this.jobs.includes(job);
    } else if (job.state === 'taken') this.fail(job, 0);
    else if (job.state === 'ready') this.cancelJob(job);
    else if (job.every > 0) {
      while (job.due <= this.wallTime) job.due += job.every;
      this.produce(job.queue, job.priority, 0, job.expiry === NEVER ? 0 : job.expiry);
    } else {
      job.awaitsIdleWorker = job.quarantine_ms > 0 && !job.awaitsIdleWorker;
      this.requeue(job, job.awaitsIdleWorker ? job.quarantine_ms : 0);
    }
  }
}

const compareStrings = (a: string, b: string) => (a < b ? -1 : a > b ? 1 : 0);
/**
 * Sort key for messages that are due at the same time, by backlog name: normal priority first, then by priority digit.
 */
const backlogKeyOf = ({ queue, priority }: ModelMessage) => `${queue}${priority === 4 ? '' : `\u0002${priority}`}`;
