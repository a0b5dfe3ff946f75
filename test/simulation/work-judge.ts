/**
 * The judge of work queues. From what producers and workers requested and were told, it finds out whether a message was lost, came from nowhere, or came to a
 * worker while another one had it. It knows nothing about nodes: the only valid reasons are what workers did, time, and ends of sessions.
 */

/** How a request ended. Unknown: it may have been done, or may still be. */
export type RequestOutcome = 'ok' | 'refused' | 'unknown';

/** A request, with the times at which it was made and answered, ms. No two times are the same. Infinity: there was no answer. */
interface TimedRequest {
  readonly asked: number;
  told: number;
  ending: RequestOutcome;
}

/** A message that a producer wanted to produce. */
export interface ProduceRecord extends TimedRequest {
  readonly queue: string;
  /** Every body is unique. */
  readonly body: string;
  readonly priority: number;
  readonly delay_ms: number;
  /** 0: the message never expires. */
  readonly expire_ms: number;
  /** '' when it has none. */
  readonly dedup: string;
  /** Undefined when no answer told it, for example when an acknowledgement has produced the message. */
  id?: number;
  duplicate?: boolean;
}

/** A message, as a worker got it. */
export interface DeliveryRecord {
  readonly queue: string;
  readonly id: number;
  readonly body: string;
  readonly delivery: number;
  readonly failures: number;
  readonly worker: string;
  readonly session: number;
  /** The message was given out between these two times. */
  readonly asked: number;
  readonly told: number;
  /** How long it belongs to the worker. */
  readonly visibility_ms: number;
}

/** What a worker did with a message. */
export interface WorkerAction extends TimedRequest {
  readonly what: 'ack' | 'nack' | 'release' | 'extend' | 'reject';
  readonly of: DeliveryRecord;
  /** For `extend`, how much longer the message belongs to the worker; for `nack` and `release`, the delay until it is ready again, null when none was given. */
  readonly ms: number | null;
  /** The code of a refusal. */
  code?: string;
  /** For `ack`: true when the message was back in its queue, or gone. */
  late?: boolean;
  /** Bodies of the messages that an `ack` produces. */
  readonly effects: readonly string[];
}

/** Everything that is known of a run. */
export interface JobHistory {
  readonly produces: readonly ProduceRecord[];
  readonly deliveries: readonly DeliveryRecord[];
  readonly actions: readonly WorkerAction[];
  /** When dead messages were to be tried again. */
  readonly redrives: readonly { readonly queue: string; readonly asked: number }[];
  /** True when the session of a worker may have ended by that time, by itself or with its process. */
  readonly hasEnded: (session: number, by: number) => boolean;
  /** Limits of messages that may be taken at once, with the time from which each holds. */
  readonly limits: readonly { readonly queue: string; readonly most: number; readonly since: number }[];
  /** Since when the shard of a queue has dates. With them came the rule that only a message which is to blame fails. Infinity: it has none. */
  readonly hasWallTimeSince: (queue: string) => number;
  /** When all queues were empty, at the end. */
  readonly drainedAt: number;
  /** The date at a moment, which goes on while all nodes are stopped. Default: they never were. */
  readonly wallTimeAt?: (time: number) => number;
}

/** Why a message was given out again. */
export type RedeliveryCause = 'timeout' | 'nack' | 'release' | 'redriven' | 'session';

/** The result. */
export interface JobCheckResult {
  /** Empty when all is well. */
  readonly violations: readonly string[];
  readonly lost: number;
  readonly unexpected: number;
  /** Messages that came to more than one worker, by the reason. */
  readonly redeliveries: Readonly<Record<RedeliveryCause, number>>;
}

/** Unconfirmed deliveries do not count as failures, except when there are this many. */
const UNCONFIRMED_DELIVERIES_MAX = 20;

/** Clocks may be wrong by 5 %, and cluster time is never ahead of them. */
const SHORTEST_DURATION_RATIO = 0.94;
/** Dates are right to a second: what is due at a date may happen this much too early, ms. */
const EARLY_MS_MAX = 1000;

export function checkJobHistory(history: JobHistory): JobCheckResult {
  return new JobChecker(history).check();
}

class JobChecker {
  readonly #history: JobHistory;
  readonly #violations: string[] = [];
  readonly #producesByBody: ReadonlyMap<string, ProduceRecord>;
  /** The deliveries of each message, by their numbers. */
  readonly #deliveries: ReadonlyMap<string, DeliveryRecord[]>;
  readonly #actionsByMessage: ReadonlyMap<string, WorkerAction[]>;
  readonly #redeliveries: Record<RedeliveryCause, number> = {
    timeout: 0,
    nack: 0,
    release: 0,
    redriven: 0,
    session: 0,
  };
  #lost = 0;
  #unexpected = 0;

  constructor(history: JobHistory) {
    this.#history = history;
    this.#producesByBody = new Map(history.produces.map((produced) => [produced.body, produced]));
    this.#deliveries = groupBy(history.deliveries, nameOf);
    for (const all of this.#deliveries.values()) all.sort((a, b) => a.delivery - b.delivery || a.told - b.told);
    this.#actionsByMessage = groupBy(history.actions, ({ of }) => nameOf(of));
  }

  check(): JobCheckResult {
    for (const [name, deliveries] of this.#deliveries) this.#checkLifecycle(name, deliveries);
    this.#checkProduced();
    this.#checkNothingLost();
    this.#checkDeduplication();
    this.#checkDeliveryOrder();
    this.#checkConcurrencyLimits();
    this.#checkFailureCounts();
    return {
      violations: this.#violations,
      lost: this.#lost,
      unexpected: this.#unexpected,
      redeliveries: this.#redeliveries,
    };
  }

  /** Checks that workers got only messages that were produced, unchanged, and not before they were due. */
  #checkProduced(): void {
    const ids = new Map<string, string>();
    for (const item of this.#history.deliveries) {
      const produced = this.#producesByBody.get(item.body);
      if (produced === undefined || produced.ending === 'refused' || produced.queue !== item.queue) {
        this.#unexpected++;
        this.#reportViolation(
          `${nameOf(item)} (${item.body}) was delivered to ${item.worker}, but was never produced to that queue`,
        );
        continue;
      }
      const before = ids.get(item.body);
      const name = nameOf(item);
      ids.set(item.body, name);
      if ((before ?? name) !== name)
        this.#reportViolation(`${item.body} was produced twice: as ${before} and as ${name}`);
      if (produced.duplicate === true)
        this.#reportViolation(`${name} was delivered although it was reported to its producer as a duplicate`);
      else if (produced.id !== undefined && produced.id !== item.id)
        this.#reportViolation(`${name} has body ${item.body}, whose producer received the ID ${produced.id}`);
      if (!this.#isDue(produced.asked, produced.delay_ms, item.told))
        this.#reportViolation(
          `${name} was produced with a delay, but was delivered after only ${Math.round(item.told - produced.asked)} ms`,
        );
    }
  }

  /** Checks that a message belongs to one worker at a time, and to none after it was acknowledged. */
  #checkLifecycle(name: string, deliveries: readonly DeliveryRecord[]): void {
    const actions = this.#actionsByMessage.get(name) ?? [];
    for (const [i, item] of deliveries.entries()) {
      const before = deliveries[i - 1];
      if (before === undefined) continue;
      if (before.delivery === item.delivery)
        this.#reportViolation(`delivery ${item.delivery} of ${name} went to both ${before.worker} and ${item.worker}`);
      const cause = this.#findRedeliveryCause(before, item.told);
      if (cause === undefined)
        this.#reportViolation(`${name} was delivered to ${item.worker} while ${before.worker} had it`);
      else this.#redeliveries[cause]++;
    }
    const done = actions.filter((action) => action.what === 'ack' && this.#ackedAt(action) < Number.POSITIVE_INFINITY);
    const ackedBy = Math.min(...done.map((action) => this.#ackedAt(action)));
    for (const item of deliveries)
      if (item.asked > ackedBy)
        this.#reportViolation(`${name} was delivered to ${item.worker} after it had been acknowledged`);
    if (done.filter(({ ending, late }) => ending === 'ok' && late === false).length > 1)
      this.#reportViolation(`${name} was acknowledged twice, and neither ack was reported as late`);
    if (done.filter(({ ending, effects }) => ending === 'ok' && effects.length > 0).length > 1)
      this.#reportViolation(`${name} was acknowledged twice, and produced follow-up messages both times`);
    for (const action of done) this.#checkAckOwner(name, action, deliveries);
    for (const { code, of, told, what } of actions)
      if (code === 'STALE_RECEIPT' && this.#findRedeliveryCause(of, told) === undefined)
        this.#reportViolation(`${of.worker} could not ${what} ${name}, which it had`);
  }

  /**
   * An acknowledgement counts when the worker still has the message, or when nobody has. Once the message is gone, every worker that had it may acknowledge it.
   */
  #checkAckOwner(name: string, action: WorkerAction, deliveries: readonly DeliveryRecord[]): void {
    if (action.ending !== 'ok' || (this.#producesByBody.get(action.of.body)?.expire_ms ?? 0) > 0) return;
    const next = deliveries.find(({ delivery, told }) => delivery > action.of.delivery && told < action.asked);
    const isGone = this.#actionsByMessage
      .get(name)
      ?.some((item) => item !== action && item.what === 'ack' && item.ending !== 'refused' && item.asked < action.told);
    if (next !== undefined && isGone !== true)
      this.#reportViolation(`${name} was acknowledged by ${action.of.worker} while ${next.worker} had it`);
  }

  /** The latest time at which an acknowledgement took effect; Infinity when nobody can know. Messages that it produces show it too. */
  #ackedAt({ ending, told, effects }: WorkerAction): number {
    if (ending === 'ok') return told;
    if (ending === 'refused' || effects.length === 0) return Number.POSITIVE_INFINITY;
    const seen = this.#history.deliveries.filter(({ body }) => effects.includes(body)).map((item) => item.told);
    return Math.min(Number.POSITIVE_INFINITY, ...seen);
  }

  /**
   * Checks that no message has failed which nobody had received, or whose worker died while it had other messages too: only a message that kills its workers
   * may fail in this way.
   */
  #checkFailureCounts(): void {
    const deliveriesBySession = groupBy(
      this.#history.deliveries,
      ({ queue, session }) => `${session} ${shardTagOf(queue)}`,
    );
    for (const [name, deliveries] of this.#deliveries) {
      let before: DeliveryRecord | undefined;
      for (const item of deliveries) {
        const produced = this.#producesByBody.get(item.body)?.asked ?? 0;
        const isOld = produced < this.#history.hasWallTimeSince(item.queue);
        const failures = item.failures - (before?.failures ?? 0);
        // A redriven message begins anew. After very many unconfirmed deliveries, a message counts as received.
        if (!isOld && failures > 0 && item.delivery < UNCONFIRMED_DELIVERIES_MAX) {
          if (before === undefined || failures > this.#failuresMax(before))
            this.#reportViolation(`${name} has a failure although no worker received it`);
          else if (!this.#mayHaveFailed(before, item.told, deliveriesBySession))
            this.#reportViolation(
              `${name} was blamed for the death of ${before.worker}, which had other messages in flight`,
            );
        }
        before = item;
      }
    }
  }

  /** How often a message can fail with one worker: when its time is over, and again after each extension. */
  #failuresMax(item: DeliveryRecord): number {
    return 1 + this.#actionsOf(item).filter(({ what, ending }) => what === 'extend' && ending !== 'refused').length;
  }

  /** True when something may have counted as a failure of the message by that time. */
  #mayHaveFailed(
    item: DeliveryRecord,
    time: number,
    deliveriesBySession: ReadonlyMap<string, readonly DeliveryRecord[]>,
  ): boolean {
    const actions = this.#actionsOf(item);
    if (actions.some(({ what, ending, asked }) => what === 'nack' && ending !== 'refused' && asked < time)) return true;
    if (this.#mayHaveTimedOut(item, actions, time)) return true;
    const sessionDeliveries = deliveriesBySession.get(`${item.session} ${shardTagOf(item.queue)}`) ?? [];
    return !sessionDeliveries.some((other) => {
      if (other === item) return false;
      const otherActions = this.#actionsOf(other);
      return (
        otherActions.every(({ what, asked }) => what === 'extend' || asked > time) &&
        !this.#mayHaveTimedOut(other, otherActions, time)
      );
    });
  }

  #actionsOf(item: DeliveryRecord): WorkerAction[] {
    return (this.#actionsByMessage.get(nameOf(item)) ?? []).filter(({ of }) => of === item);
  }

  /** The reason why a message may have been back in its queue by that time; undefined when there is none. */
  #findRedeliveryCause(item: DeliveryRecord, time: number): RedeliveryCause | undefined {
    const actions = (this.#actionsByMessage.get(nameOf(item)) ?? []).filter(({ of }) => of === item);
    const requeue = actions.find(
      ({ what, ms, asked, ending }) =>
        (what === 'nack' || what === 'release') && ending !== 'refused' && this.#isDue(asked, ms ?? 0, time),
    );
    if (requeue !== undefined) return requeue.what === 'nack' ? 'nack' : 'release';
    if (this.#mayHaveTimedOut(item, actions, time)) return 'timeout';
    if (this.#history.hasEnded(item.session, time)) return 'session';
    // The last failure that a message may have makes it dead, like a rejection.
    const isRedriven = actions.some(
      ({ what, ending, asked }) =>
        (what === 'reject' || what === 'nack') &&
        ending !== 'refused' &&
        this.#history.redrives.some((redrive) => redrive.queue === item.queue && redrive.asked < time && asked < time),
    );
    return isRedriven ? 'redriven' : undefined;
  }

  /** True when the time of the worker may have been over, before it certainly got more. */
  #mayHaveTimedOut({ asked, visibility_ms }: DeliveryRecord, actions: readonly WorkerAction[], time: number): boolean {
    const extensions = actions.filter(({ what, ending }) => what === 'extend' && ending !== 'refused');
    const spans = [
      { asked, ms: visibility_ms },
      ...extensions.map((action) => ({ asked: action.asked, ms: action.ms ?? 0 })),
    ];
    return spans.some((span) => {
      const end = span.asked + span.ms * SHORTEST_DURATION_RATIO;
      const isExtended = extensions.some(
        (action) => action.ending === 'ok' && action.asked > span.asked && action.told < end && action.told < time,
      );
      return end < time && !isExtended;
    });
  }

  /** Checks that every message which was acknowledged to its producer was handled by a worker, or has expired as intended. */
  #checkNothingLost(): void {
    const done = new Set<string>();
    for (const { what, ending, of } of this.#history.actions)
      if (what === 'ack' && ending !== 'refused') done.add(nameOf(of)).add(of.body);
    for (const { queue, body, id, ending, duplicate, asked, expire_ms } of this.#history.produces) {
      if (ending !== 'ok' || done.has(duplicate === true ? `${queue} ${id}` : body)) continue;
      if (expire_ms > 0 && this.#isDue(asked, expire_ms, this.#history.drainedAt)) continue;
      this.#lost++;
      this.#reportViolation(
        `${body} was acknowledged to its producer as message ${id ?? '?'} of ${queue}, and is lost`,
      );
    }
  }

  /** Checks that messages with the same dedup id are one message. */
  #checkDeduplication(): void {
    const deduplicated = this.#history.produces.filter(({ dedup, ending }) => dedup !== '' && ending === 'ok');
    for (const [name, products] of groupBy(deduplicated, ({ queue, dedup }) => `${queue} ${dedup}`)) {
      const ids = new Set(products.map(({ id }) => id));
      const first = products.filter(({ duplicate }) => duplicate === false);
      if (ids.size > 1 || first.length > 1)
        this.#reportViolation(`${name} was not deduplicated: it has the IDs ${[...ids].join()}`);
    }
  }

  /** Checks that messages are given out in order: the highest priority first, and within it the oldest. */
  #checkDeliveryOrder(): void {
    for (const deliveries of groupBy(this.#history.deliveries, ({ queue }) => queue).values()) {
      const others = [...deliveries].sort((a, b) => a.told - b.told);
      /** For each priority, among the messages that workers had received by then: the one with the highest id, and the one that was requested last. */
      const deliveredByPriority = new Map<number, { highest: DeliveryRecord; latest: DeliveryRecord }>();
      let next = 0;
      for (const item of deliveries.filter(({ delivery }) => delivery === 1).sort((a, b) => a.asked - b.asked)) {
        for (let other = others[next]; other !== undefined && other.told < item.asked; other = others[++next]) {
          const priority = this.#producesByBody.get(other.body)?.priority ?? 0;
          const { highest = other, latest = other } = deliveredByPriority.get(priority) ?? {};
          deliveredByPriority.set(priority, {
            highest: other.id > highest.id ? other : highest,
            latest: other.asked > latest.asked ? other : latest,
          });
        }
        const produced = this.#producesByBody.get(item.body);
        if (produced === undefined || produced.delay_ms > 0) continue;
        for (const [priority, { highest, latest }] of deliveredByPriority) {
          const isOutOfOrder =
            priority === produced.priority
              ? highest.id > item.id
              : priority < produced.priority && produced.ending === 'ok' && latest.asked > produced.told;
          if (isOutOfOrder)
            this.#reportViolation(
              `${nameOf(priority === produced.priority ? highest : latest)} was delivered although ${nameOf(item)} was ahead of it`,
            );
        }
      }
    }
  }

  /** Checks that workers certainly never had more messages at once than the queue allows. */
  #checkConcurrencyLimits(): void {
    for (const { queue, most, since } of this.#history.limits) {
      const changes: [number, 1 | -1][] = [];
      for (const item of this.#history.deliveries) {
        if (item.queue !== queue || item.asked < since || this.#history.hasEnded(item.session, this.#history.drainedAt))
          continue;
        const actions = (this.#actionsByMessage.get(nameOf(item)) ?? []).filter(({ of }) => of === item);
        // An extension may also shorten the time.
        const ends = actions.map(
          ({ what, asked, ms }) => asked + (what === 'extend' ? (ms ?? 0) * SHORTEST_DURATION_RATIO : 0),
        );
        const end = Math.min(item.asked + item.visibility_ms * SHORTEST_DURATION_RATIO, ...ends);
        if (end > item.told) changes.push([item.told, 1], [end, -1]);
      }
      let inFlight = 0;
      for (const [time, by] of changes.sort((a, b) => a[0] - b[0] || a[1] - b[1])) {
        inFlight += by;
        if (inFlight > most) {
          this.#reportViolation(
            `${inFlight} messages of ${queue} were in flight at ${Math.round(time)} ms, above the concurrency limit of ${most}`,
          );
          break;
        }
      }
    }
  }

  /** True when something that was due `ms` after `since` may have happened by `by`, according to dates. */
  #isDue(since: number, ms: number, by: number): boolean {
    const { wallTimeAt = (time: number) => time } = this.#history;
    return since < by && wallTimeAt(since) + ms * SHORTEST_DURATION_RATIO - EARLY_MS_MAX < wallTimeAt(by);
  }

  #reportViolation(description: string): void {
    this.#violations.push(description);
  }
}

/** Queues with the same part in braces are in the same shard. */
function shardTagOf(queue: string): string {
  return /{.*}/.exec(queue)?.[0] ?? queue;
}

function nameOf({ queue, id }: { readonly queue: string; readonly id: number }): string {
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
