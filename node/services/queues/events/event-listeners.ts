/**
 * Tracks the `queue.listen` commands that wait for job events, and limits how many of them one log entry responds to.
 * Only the logs and rows of earlier releases have such commands. Clients use subscriptions.
 */
import { u32, u53 } from '../../../../protocol/encoding/fields.js';
import { hasBudget } from '../../../engine/entry-budget.js';
import { RULES_V4 } from '../../../engine/rules.js';
import { type Effects, type OutcomeOf, type Position, TOO_MANY_UNCONFIRMED } from '../../../engine/service.js';
import { recordRow } from '../../../engine/tables/stored-table.js';
import { createIndex, type SortedIndex } from '../../../engine/tables/table.js';
import { compareStrings } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import { type Waiter, type WaiterCodec, WaitQueues, waiterKeyFields } from '../../../engine/wait-queues.js';

/** Limits on the listeners that one log entry responds to, by count and bytes. The next entry continues. */
const BATCH_LISTENERS_MAX = 1000;
const BATCH_BYTES_MAX = 1 << 20;

export interface JobEventListener extends Waiter {
  /** Number of the queue's last job event when the listener began to wait. */
  readonly after: number;
  readonly limit: number;
}

export interface JobEventSource {
  lastEventNumber(queue: string): number;
  readPage(queue: string, after: number, limit: number, at: Position): OutcomeOf<'queue.listen'>;
}

const LISTENER_ROW: WaiterCodec<JobEventListener> = {
  ...recordRow({ session: u53, lane: u53, deadline: u53, after: u53, limit: u32 }, waiterKeyFields),
  since: 4,
};

export class EventListeners {
  readonly #waiters: WaitQueues<JobEventListener>;
  readonly #source: JobEventSource;
  /**
   * Queues whose first listener has unread events. `after` never decreases along a wait queue, so such listeners come
   * first. This set decides when log entries are due, so it must always equal what `onRestored` would compute.
   */
  readonly #queuesWithUnread: SortedIndex<string, null> = createIndex(compareStrings);

  constructor(tables: Tables, source: JobEventSource) {
    this.#waiters = new WaitQueues(tables, 'queues.listeners', LISTENER_ROW);
    this.#source = source;
  }

  onRestored(): void {
    for (const queue of this.#waiters.names()) this.#updateUnread(queue);
  }

  get size(): number {
    return this.#waiters.size;
  }

  hasListeners(queue: string): boolean {
    return this.#waiters.lengthOf(queue) > 0;
  }

  add(listener: JobEventListener): void {
    this.#waiters.add(listener);
  }

  onEventRecorded(queue: string): void {
    if (this.hasListeners(queue)) this.#queuesWithUnread.put(queue, null);
  }

  /** Responds to listeners that have unread job events, by queue name and then in order of arrival. */
  respondToUnread(at: Position, effects: Effects): void {
    if (this.#queuesWithUnread.size === 0) return;
    const batch = new ResponseBatch(this.#source, at);
    for (const [queue] of this.#queuesWithUnread.scan()) {
      const last = this.#source.lastEventNumber(queue);
      for (const listener of this.#waiters.waitersFor(queue)) {
        if (listener.after === last || batch.isFull || effects.isWaitSuspended(listener)) break;
        this.#waiters.remove(listener);
        effects.settle<'queue.listen'>(
          listener.session,
          listener.lane,
          batch.buildResponse(listener, effects.hasCapacity(listener.session)),
        );
      }
      this.#updateUnread(queue);
      if (batch.isFull) return;
    }
  }

  respondToExpired(at: Position, effects: Effects): void {
    const batch = new ResponseBatch(this.#source, at);
    while (!batch.isFull) {
      const listener = this.#waiters.firstExpired(at.time);
      if (listener === undefined || effects.isWaitSuspended(listener)) return;
      this.#waiters.remove(listener);
      const { name, session, lane, after } = listener;
      const hasCapacity =
        at.rulesVersion < RULES_V4 || after === this.#source.lastEventNumber(name) || effects.hasCapacity(session);
      effects.settle<'queue.listen'>(session, lane, batch.buildResponse(listener, hasCapacity));
      this.#updateUnread(name);
    }
  }

  find(session: number, lane: number): JobEventListener | undefined {
    return this.#waiters.find(session, lane);
  }

  cancelListener(session: number, lane: number): void {
    const listener = this.#waiters.cancel(session, lane);
    if (listener !== undefined) this.#updateUnread(listener.name);
  }

  endSession(session: number): void {
    for (const { name } of this.#waiters.removeSession(session)) this.#updateUnread(name);
  }

  /** The cluster time at which a listener needs a response: 0 if one has unread events, Infinity if none waits. */
  deadline(): number {
    return this.#queuesWithUnread.size > 0 ? 0 : this.#waiters.deadline();
  }

  #updateUnread(queue: string): void {
    const first = this.#waiters.first(queue);
    if (first !== undefined && first.after < this.#source.lastEventNumber(queue))
      this.#queuesWithUnread.put(queue, null);
    else this.#queuesWithUnread.delete(queue);
  }
}

/** Builds listener responses within one log entry. No event is added between them, so equal requests share a page. */
class ResponseBatch {
  readonly #source: JobEventSource;
  readonly #at: Position;
  readonly #responseByQuery = new Map<string, OutcomeOf<'queue.listen'>>();
  #listenerCount = 0;
  #bytes = 0;

  constructor(source: JobEventSource, at: Position) {
    this.#source = source;
    this.#at = at;
  }

  get isFull(): boolean {
    return (
      this.#at.rulesVersion >= RULES_V4 &&
      (this.#listenerCount >= BATCH_LISTENERS_MAX ||
        this.#bytes >= BATCH_BYTES_MAX ||
        !hasBudget(this.#at, this.#listenerCount))
    );
  }

  buildResponse({ name, after, limit }: JobEventListener, hasCapacity: boolean): OutcomeOf<'queue.listen'> {
    this.#listenerCount++;
    if (!hasCapacity) return TOO_MANY_UNCONFIRMED;
    const key = `${after} ${Math.min(limit, this.#source.lastEventNumber(name) - after)} ${name}`;
    const page = this.#responseByQuery.get(key) ?? this.#source.readPage(name, after, limit, this.#at);
    this.#responseByQuery.set(key, page);
    if (page.form === 'result') this.#bytes += page.bytes.length;
    return page;
  }
}
