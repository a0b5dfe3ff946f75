/**
 * Checks the history that producers and workers observed, for messages that were lost, never produced, or delivered to
 * two workers concurrently. It knows nothing about nodes: only worker actions, timeouts and ended sessions can justify
 * a redelivery.
 */

/** The outcome of a request. 'unknown' means that it may have taken effect, or still may. */
export type RequestOutcome = 'ok' | 'refused' | 'unknown';

/**
 * A request with its start time and its response time, in ms. All times are distinct, and the response time is Infinity
 * if there was no response.
 */
interface TimedRequest {
  readonly requestedAt: number;
  respondedAt: number;
  ending: RequestOutcome;
}

/** A request to produce one message, and its outcome. */
export interface ProduceRecord extends TimedRequest {
  readonly queue: string;
  /** The message body, which is unique within a run. */
  readonly body: string;
  readonly priority: number;
  readonly delay_ms: number;
  /** Time after which the message expires, in ms, or 0 for never. */
  readonly expire_ms: number;
  /** The deduplication ID, or '' if the message has none. */
  readonly dedup: string;
  /** The message ID, or undefined if no response reported it, for example for the follow-up message of an ack. */
  id?: number;
  duplicate?: boolean;
}

/** One delivery of a message, as the worker observed it. */
export interface DeliveryRecord {
  readonly queue: string;
  readonly id: number;
  readonly body: string;
  readonly delivery: number;
  readonly failures: number;
  readonly worker: string;
  readonly session: number;
  /** When the worker sent its consume request. The delivery happened between this time and the time of the response. */
  readonly requestedAt: number;
  readonly respondedAt: number;
  /** The visibility timeout of the delivery. */
  readonly visibility_ms: number;
}

/** A worker's ack, nack, release, extend or reject of a delivery, and its outcome. */
export interface WorkerAction extends TimedRequest {
  readonly kind: 'ack' | 'nack' | 'release' | 'extend' | 'reject';
  /** The delivery that the action applies to. */
  readonly target: DeliveryRecord;
  /**
   * For `extend`, the new visibility timeout. For `nack` and `release`, the redelivery delay, or null if none was
   * given.
   */
  readonly ms: number | null;
  /** The error code, if the request failed. */
  code?: string;
  /** For `ack`: true if the message had already been requeued or removed. */
  late?: boolean;
  /** Bodies of the follow-up messages that an `ack` produces. */
  readonly effects: readonly string[];
}

/** The recorded history of a run of producers and workers. */
export interface JobHistory {
  readonly produces: readonly ProduceRecord[];
  readonly deliveries: readonly DeliveryRecord[];
  readonly actions: readonly WorkerAction[];
  /** The requests to redrive dead letters, with their start times. */
  readonly redrives: readonly { readonly queue: string; readonly requestedAt: number }[];
  /** Returns true if a worker's session may have ended by the given time, by expiry or with its process. */
  readonly hasEnded: (session: number, by: number) => boolean;
  /** The concurrency limits of queues, each with the time from which it applies. */
  readonly limits: readonly { readonly queue: string; readonly concurrency: number; readonly since: number }[];
  /**
   * Returns the time since which a queue's shard has used wall-clock time, or Infinity. From that time on, a worker's
   * death also counts as a failure only of a message that can have caused it, because one release introduced both
   * rules.
   */
  readonly wallTimeSince: (queue: string) => number;
  /** The time at the end of the run at which all queues were empty. */
  readonly drainedAt: number;
  /** Converts a time to wall-clock time, which also advances while all nodes are stopped. Default: no conversion. */
  readonly wallTimeAt?: (time: number) => number;
  /** The number of times that the cluster has skipped time. Each skip can end a deduplication window. Default: 0. */
  readonly timeSkipCount?: number;
}

/** The reason for a redelivery. */
export type RedeliveryCause = 'timeout' | 'nack' | 'release' | 'redriven' | 'session';

/** The result of checking a job history. */
export interface JobCheckResult {
  /** Descriptions of the violated invariants. Empty if the history is valid. */
  readonly violations: readonly string[];
  readonly lost: number;
  readonly unexpectedDeliveries: number;
  /** Number of redeliveries, by cause. */
  readonly redeliveries: Readonly<Record<RedeliveryCause, number>>;
}

/**
 * From this many deliveries of a message on, even a delivery that the worker never confirmed can count as a failure.
 */
const UNCONFIRMED_FAILURE_THRESHOLD = 20;

/**
 * Shortest true duration of a timeout, as a share of its nominal value. Clocks drift by up to 5 %, and cluster time
 * never runs ahead of them.
 */
const TIMEOUT_DRIFT_FACTOR_MIN = 0.94;
/** Maximum time by which a timed event can fire early, in ms, because wall-clock time is accurate only to a second. */
const TIMER_EARLY_MS_MAX = 1000;

export function checkJobHistory(history: JobHistory): JobCheckResult {
  return new JobChecker(history).check();
}

class JobChecker {
  readonly #history: JobHistory;
  readonly #violations: string[] = [];
  readonly #producesByBody: ReadonlyMap<string, ProduceRecord>;
  /** The deliveries of each message, sorted by delivery number. */
  readonly #deliveriesByMessage: ReadonlyMap<string, DeliveryRecord[]>;
  readonly #actionsByMessage: ReadonlyMap<string, WorkerAction[]>;
  readonly #redeliveries: Record<RedeliveryCause, number> = {
    timeout: 0,
    nack: 0,
    release: 0,
    redriven: 0,
    session: 0,
  };
  #lostCount = 0;
  #unexpectedDeliveries = 0;

  constructor(history: JobHistory) {
    this.#history = history;
    this.#producesByBody = new Map(history.produces.map((produced) => [produced.body, produced]));
    this.#deliveriesByMessage = groupBy(history.deliveries, messageKeyOf);
    for (const all of this.#deliveriesByMessage.values())
      all.sort((a, b) => a.delivery - b.delivery || a.respondedAt - b.respondedAt);
    this.#actionsByMessage = groupBy(history.actions, ({ target }) => messageKeyOf(target));
  }

  check(): JobCheckResult {
    for (const [name, deliveries] of this.#deliveriesByMessage) this.#checkLifecycle(name, deliveries);
    this.#checkDeliveriesMatchProduces();
    this.#checkNothingLost();
    this.#checkDeduplication();
    this.#checkDeliveryOrder();
    this.#checkConcurrencyLimits();
    this.#checkFailureCounts();
    return {
      violations: this.#violations,
      lost: this.#lostCount,
      unexpectedDeliveries: this.#unexpectedDeliveries,
      redeliveries: this.#redeliveries,
    };
  }

  /** Checks that workers received only messages that were produced, unchanged and not before they were due. */
  #checkDeliveriesMatchProduces(): void {
    const ids = new Map<string, string>();
    for (const item of this.#history.deliveries) {
      const produced = this.#producesByBody.get(item.body);
      if (produced === undefined || produced.ending === 'refused' || produced.queue !== item.queue) {
        this.#unexpectedDeliveries++;
        this.#reportViolation(
          `${messageKeyOf(item)} (${item.body}) was delivered to ${item.worker}, but was never produced to that queue`,
        );
        continue;
      }
      const before = ids.get(item.body);
      const name = messageKeyOf(item);
      ids.set(item.body, name);
      if ((before ?? name) !== name)
        this.#reportViolation(`${item.body} was produced twice: as ${before} and as ${name}`);
      if (produced.duplicate === true)
        this.#reportViolation(`${name} was delivered although it was reported to its producer as a duplicate`);
      else if (produced.id !== undefined && produced.id !== item.id)
        this.#reportViolation(`${name} has body ${item.body}, whose producer received the ID ${produced.id}`);
      if (!this.#mayBeDue(produced.requestedAt, produced.delay_ms, item.respondedAt))
        this.#reportViolation(
          `${name} was produced with a delay, but was delivered after only ${Math.round(item.respondedAt - produced.requestedAt)} ms`,
        );
    }
  }

  /** Checks that a message is held by one worker at a time, and is not delivered after its ack. */
  #checkLifecycle(name: string, deliveries: readonly DeliveryRecord[]): void {
    const actions = this.#actionsByMessage.get(name) ?? [];
    for (const [i, item] of deliveries.entries()) {
      const before = deliveries[i - 1];
      if (before === undefined) continue;
      if (before.delivery === item.delivery)
        this.#reportViolation(`delivery ${item.delivery} of ${name} went to both ${before.worker} and ${item.worker}`);
      const cause = this.#findRedeliveryCause(before, item.respondedAt);
      if (cause === undefined)
        this.#reportViolation(`${name} was delivered to ${item.worker} while ${before.worker} had it`);
      else this.#redeliveries[cause]++;
    }
    const done = actions.filter((action) => action.kind === 'ack' && this.#ackedAt(action) < Number.POSITIVE_INFINITY);
    const ackedBy = Math.min(...done.map((action) => this.#ackedAt(action)));
    for (const item of deliveries)
      if (item.requestedAt > ackedBy)
        this.#reportViolation(`${name} was delivered to ${item.worker} after it had been acknowledged`);
    if (done.filter(({ ending, late }) => ending === 'ok' && late === false).length > 1)
      this.#reportViolation(`${name} was acknowledged twice, and neither ack was reported as late`);
    if (done.filter(({ ending, effects }) => ending === 'ok' && effects.length > 0).length > 1)
      this.#reportViolation(`${name} was acknowledged twice, and produced follow-up messages both times`);
    for (const action of done) this.#checkAckOwner(name, action, deliveries);
    for (const { code, target, respondedAt, kind } of actions)
      if (code === 'STALE_RECEIPT' && this.#findRedeliveryCause(target, respondedAt) === undefined)
        this.#reportViolation(`${target.worker} could not ${kind} ${name}, which it had`);
  }

  /**
   * Checks that an ack succeeded only if no other worker held the message. Once the message is removed from the queue,
   * any worker that once held it can ack it.
   */
  #checkAckOwner(name: string, action: WorkerAction, deliveries: readonly DeliveryRecord[]): void {
    if (action.ending !== 'ok' || (this.#producesByBody.get(action.target.body)?.expire_ms ?? 0) > 0) return;
    const next = deliveries.find(
      ({ delivery, respondedAt }) => delivery > action.target.delivery && respondedAt < action.requestedAt,
    );
    const isGone = this.#actionsByMessage
      .get(name)
      ?.some(
        (item) =>
          item !== action && item.kind === 'ack' && item.ending !== 'refused' && item.requestedAt < action.respondedAt,
      );
    if (next !== undefined && isGone !== true)
      this.#reportViolation(`${name} was acknowledged by ${action.target.worker} while ${next.worker} had it`);
  }

  /**
   * Returns the time by which an ack had certainly taken effect, or Infinity if that is unknown. The delivery of a
   * follow-up message also proves the ack.
   */
  #ackedAt({ ending, respondedAt, effects }: WorkerAction): number {
    if (ending === 'ok') return respondedAt;
    if (ending === 'refused' || effects.length === 0) return Number.POSITIVE_INFINITY;
    const seen = this.#history.deliveries.filter(({ body }) => effects.includes(body)).map((item) => item.respondedAt);
    return Math.min(Number.POSITIVE_INFINITY, ...seen);
  }

  /**
   * Checks that no failure is counted for a message that no worker received, or whose worker died with other messages
   * in flight. A worker's death may count only against a poison message.
   */
  #checkFailureCounts(): void {
    const deliveriesBySession = groupBy(
      this.#history.deliveries,
      ({ queue, session }) => `${session} ${shardTagOf(queue)}`,
    );
    for (const [name, deliveries] of this.#deliveriesByMessage) {
      let before: DeliveryRecord | undefined;
      for (const item of deliveries) {
        const produced = this.#producesByBody.get(item.body)?.requestedAt ?? 0;
        const isOld = produced < this.#history.wallTimeSince(item.queue);
        const failures = item.failures - (before?.failures ?? 0);
        // A redrive resets the failure count. After `UNCONFIRMED_FAILURE_THRESHOLD` deliveries, even an unconfirmed one
        // counts.
        if (!isOld && failures > 0 && item.delivery < UNCONFIRMED_FAILURE_THRESHOLD) {
          if (before === undefined || failures > this.#maxFailuresOf(before))
            this.#reportViolation(`${name} has a failure although no worker received it`);
          else if (!this.#mayHaveFailed(before, item.respondedAt, deliveriesBySession))
            this.#reportViolation(
              `${name} was blamed for the death of ${before.worker}, which had other messages in flight`,
            );
        }
        before = item;
      }
    }
  }

  /** Returns how many failures one delivery can cause: one for its visibility timeout, and one more per extension. */
  #maxFailuresOf(item: DeliveryRecord): number {
    return 1 + this.#actionsOf(item).filter(({ kind, ending }) => kind === 'extend' && ending !== 'refused').length;
  }

  /**
   * True if a nack, a timeout or the death of a worker with no other message can have counted as a failure by `time`.
   */
  #mayHaveFailed(
    item: DeliveryRecord,
    time: number,
    deliveriesBySession: ReadonlyMap<string, readonly DeliveryRecord[]>,
  ): boolean {
    const actions = this.#actionsOf(item);
    if (actions.some(({ kind, ending, requestedAt }) => kind === 'nack' && ending !== 'refused' && requestedAt < time))
      return true;
    if (this.#mayHaveTimedOut(item, actions, time)) return true;
    const sessionDeliveries = deliveriesBySession.get(`${item.session} ${shardTagOf(item.queue)}`) ?? [];
    return !sessionDeliveries.some((other) => {
      if (other === item) return false;
      const otherActions = this.#actionsOf(other);
      return (
        otherActions.every(({ kind, requestedAt }) => kind === 'extend' || requestedAt > time) &&
        !this.#mayHaveTimedOut(other, otherActions, time)
      );
    });
  }

  #actionsOf(item: DeliveryRecord): WorkerAction[] {
    return (this.#actionsByMessage.get(messageKeyOf(item)) ?? []).filter(({ target }) => target === item);
  }

  /** Returns the reason why a delivered message may have been requeued by `time`, or undefined if there is none. */
  #findRedeliveryCause(item: DeliveryRecord, time: number): RedeliveryCause | undefined {
    const actions = (this.#actionsByMessage.get(messageKeyOf(item)) ?? []).filter(({ target }) => target === item);
    const requeue = actions.find(
      ({ kind, ms, requestedAt, ending }) =>
        (kind === 'nack' || kind === 'release') && ending !== 'refused' && this.#mayBeDue(requestedAt, ms ?? 0, time),
    );
    if (requeue !== undefined) return requeue.kind === 'nack' ? 'nack' : 'release';
    if (this.#mayHaveTimedOut(item, actions, time)) return 'timeout';
    if (this.#history.hasEnded(item.session, time)) return 'session';
    // A reject, or a nack that reaches the failure limit, makes the message a dead letter, which a redrive can requeue.
    const isRedriven = actions.some(
      ({ kind, ending, requestedAt }) =>
        (kind === 'reject' || kind === 'nack') &&
        ending !== 'refused' &&
        this.#history.redrives.some(
          (redrive) => redrive.queue === item.queue && redrive.requestedAt < time && requestedAt < time,
        ),
    );
    return isRedriven ? 'redriven' : undefined;
  }

  /** True if the visibility timeout may have expired by `time`, before any extension had certainly taken effect. */
  #mayHaveTimedOut(
    { requestedAt, visibility_ms }: DeliveryRecord,
    actions: readonly WorkerAction[],
    time: number,
  ): boolean {
    const extensions = actions.filter(({ kind, ending }) => kind === 'extend' && ending !== 'refused');
    const spans = [
      { requestedAt, ms: visibility_ms },
      ...extensions.map((action) => ({ requestedAt: action.requestedAt, ms: action.ms ?? 0 })),
    ];
    return spans.some((span) => {
      const end = span.requestedAt + span.ms * TIMEOUT_DRIFT_FACTOR_MIN;
      const isExtended = extensions.some(
        (action) =>
          action.ending === 'ok' &&
          action.requestedAt > span.requestedAt &&
          action.respondedAt < end &&
          action.respondedAt < time,
      );
      return end < time && !isExtended;
    });
  }

  /** Checks that every message that was acknowledged to its producer was acked by a worker or has expired. */
  #checkNothingLost(): void {
    const done = new Set<string>();
    for (const { kind, ending, target } of this.#history.actions)
      if (kind === 'ack' && ending !== 'refused') done.add(messageKeyOf(target)).add(target.body);
    for (const { queue, body, id, ending, duplicate, requestedAt, expire_ms } of this.#history.produces) {
      if (ending !== 'ok' || done.has(duplicate === true ? `${queue} ${id}` : body)) continue;
      if (expire_ms > 0 && this.#mayBeDue(requestedAt, expire_ms, this.#history.drainedAt)) continue;
      this.#lostCount++;
      this.#reportViolation(
        `${body} was acknowledged to its producer as message ${id ?? '?'} of ${queue}, and is lost`,
      );
    }
  }

  /** Checks that produce requests with the same deduplication ID create only one message per window. */
  #checkDeduplication(): void {
    const windowCount = 1 + (this.#history.timeSkipCount ?? 0);
    const deduplicated = this.#history.produces.filter(({ dedup, ending }) => dedup !== '' && ending === 'ok');
    for (const [name, products] of groupBy(deduplicated, ({ queue, dedup }) => `${queue} ${dedup}`)) {
      const ids = new Set(products.map(({ id }) => id));
      const first = products.filter(({ duplicate }) => duplicate === false);
      if (ids.size > windowCount || first.length > windowCount)
        this.#reportViolation(`${name} was not deduplicated: it has the IDs ${[...ids].join()}`);
    }
  }

  /** Checks that messages are delivered in order: highest priority first, and oldest first within a priority. */
  #checkDeliveryOrder(): void {
    for (const deliveries of groupBy(this.#history.deliveries, ({ queue }) => queue).values()) {
      const others = [...deliveries].sort((a, b) => a.respondedAt - b.respondedAt);
      /**
       * By priority, among the deliveries so far: the one with the highest message ID, and the one that was requested
       * last.
       */
      const deliveredByPriority = new Map<number, { highest: DeliveryRecord; latest: DeliveryRecord }>();
      let next = 0;
      for (const item of deliveries
        .filter(({ delivery }) => delivery === 1)
        .sort((a, b) => a.requestedAt - b.requestedAt)) {
        for (
          let other = others[next];
          other !== undefined && other.respondedAt < item.requestedAt;
          other = others[++next]
        ) {
          const priority = this.#producesByBody.get(other.body)?.priority ?? 0;
          const { highest = other, latest = other } = deliveredByPriority.get(priority) ?? {};
          deliveredByPriority.set(priority, {
            highest: other.id > highest.id ? other : highest,
            latest: other.requestedAt > latest.requestedAt ? other : latest,
          });
        }
        const produced = this.#producesByBody.get(item.body);
        if (produced === undefined || produced.delay_ms > 0) continue;
        for (const [priority, { highest, latest }] of deliveredByPriority) {
          const isOutOfOrder =
            priority === produced.priority
              ? highest.id > item.id
              : priority < produced.priority && produced.ending === 'ok' && latest.requestedAt > produced.respondedAt;
          if (isOutOfOrder)
            this.#reportViolation(
              `${messageKeyOf(priority === produced.priority ? highest : latest)} was delivered although ${messageKeyOf(item)} was ahead of it`,
            );
        }
      }
    }
  }

  /** Checks that the number of messages that were certainly in flight never exceeded the queue's concurrency limit. */
  #checkConcurrencyLimits(): void {
    for (const { queue, concurrency, since } of this.#history.limits) {
      const changes: [number, 1 | -1][] = [];
      for (const item of this.#history.deliveries) {
        if (
          item.queue !== queue ||
          item.requestedAt < since ||
          this.#history.hasEnded(item.session, this.#history.drainedAt)
        )
          continue;
        const actions = (this.#actionsByMessage.get(messageKeyOf(item)) ?? []).filter(({ target }) => target === item);
        // An extension can also shorten the visibility timeout.
        const ends = actions.map(
          ({ kind, requestedAt, ms }) => requestedAt + (kind === 'extend' ? (ms ?? 0) * TIMEOUT_DRIFT_FACTOR_MIN : 0),
        );
        const end = Math.min(item.requestedAt + item.visibility_ms * TIMEOUT_DRIFT_FACTOR_MIN, ...ends);
        if (end > item.respondedAt) changes.push([item.respondedAt, 1], [end, -1]);
      }
      let inFlight = 0;
      for (const [time, by] of changes.sort((a, b) => a[0] - b[0] || a[1] - b[1])) {
        inFlight += by;
        if (inFlight > concurrency) {
          this.#reportViolation(
            `${inFlight} messages of ${queue} were in flight at ${Math.round(time)} ms, above the concurrency limit of ${concurrency}`,
          );
          break;
        }
      }
    }
  }

  /** True if an event that was due `ms` after `since` can have fired by `by`, according to wall-clock time. */
  #mayBeDue(since: number, ms: number, by: number): boolean {
    const { wallTimeAt = (time: number) => time } = this.#history;
    return since < by && wallTimeAt(since) + ms * TIMEOUT_DRIFT_FACTOR_MIN - TIMER_EARLY_MS_MAX < wallTimeAt(by);
  }

  #reportViolation(description: string): void {
    this.#violations.push(description);
  }
}

/** Returns a queue name's tag in braces. Queues with the same tag are in the same shard. */
function shardTagOf(queue: string): string {
  return /{.*}/.exec(queue)?.[0] ?? queue;
}

function messageKeyOf({ queue, id }: { readonly queue: string; readonly id: number }): string {
  return `${queue} ${id}`;
}

function groupBy<T>(all: readonly T[], keyOf: (item: T) => string): Map<string, T[]> {
  const groups = new Map<string, T[]>();
  for (const item of all) {
    const group = groups.get(keyOf(item));
    if (group === undefined) groups.set(keyOf(item), [item]);
    else group.push(item);
  }
  return groups;
}
