/** `queue.listen` commands that wait for job events, and the limit on how many of them one entry answers. */
import { either, flag, tuple, u32, u53 } from '../../../protocol/fields.js';
import { compareStrings } from '../keys.js';
import { type Effects, type Outcome, type Position, TOO_MANY_UNCONFIRMED } from '../machine.js';
import { RULES_V4 } from '../rules.js';
import { createIndex, type SortedIndex } from '../table.js';
import type { Tables } from '../tables.js';
import { type Waiter, type WaiterCodec, WaitQueues } from '../waiters.js';

/** One round answers at most this many listeners, and stops at this many response bytes. The next entry continues. */
const ROUND_LISTENERS_MAX = 1000;
const ROUND_BYTES_MAX = 1 << 20;

export interface Listener extends Waiter {
  /** Number of the queue's last event when the listener began to wait. */
  readonly after: number;
  readonly most: number;
  /** True for `queue.events`. False for `queue.listen`, which returns only the kinds of release 0.2.0. */
  readonly allKinds: boolean;
}

/** The events that listeners wait for. */
export interface EventSource {
  /** Number of the queue's last event, or 0. */
  last(queue: string): number;
  /** The response to `queue.listen`. */
  page(queue: string, after: number, most: number, allKinds: boolean, at: Position): Outcome;
}

const LISTENER = either(tuple(u53, u53, u53, u53, u32), tuple(u53, u53, u53, u53, u32, flag));
const LISTENER_ROW: WaiterCodec<Listener> = {
  since: 4,
  // The longer form is of version 5. Only `queue.events` writes it, which is not accepted before the switch.
  pack: ({ session, lane, deadline, after, most, allKinds }) =>
    allKinds ? [session, lane, deadline, after, most, true] : [session, lane, deadline, after, most],
  unpack(packed, [name, logIndex]) {
    const [session, lane, deadline, after, most, allKinds = false] = LISTENER.check(packed);
    return { name, logIndex, session, lane, deadline, after, most, allKinds };
  },
};

export class EventListeners {
  readonly #waiters: WaitQueues<Listener>;
  readonly #source: EventSource;
  /**
   * Derived: the queues whose first listener has unread events. `after` never falls along a line, so such listeners
   * come first. This decides when entries are due, so it must always be exactly what `restored` would compute.
   */
  readonly #unread: SortedIndex<string, null> = createIndex(compareStrings);

  constructor(tables: Tables, source: EventSource) {
    this.#waiters = new WaitQueues(tables, 'queues.listeners', LISTENER_ROW);
    this.#source = source;
  }

  restored(): void {
    this.#waiters.onRestored();
    for (const queue of this.#waiters.names()) this.#review(queue);
  }

  get size(): number {
    return this.#waiters.size;
  }

  isWaiting(queue: string): boolean {
    return this.#waiters.lengthOf(queue) > 0;
  }

  add(listener: Listener): void {
    this.#waiters.add(listener);
  }

  /** Called after an event was recorded for the queue. */
  wake(queue: string): void {
    if (this.isWaiting(queue)) this.#unread.put(queue, null);
  }

  /** Answers listeners that have unread events, by queue name and then in line order. */
  answerUnread(at: Position, effects: Effects): void {
    if (this.#unread.size === 0) return;
    const round = new Round(this.#source, at);
    for (const [queue] of this.#unread.scan()) {
      const last = this.#source.last(queue);
      for (const listener of this.#waiters.waitersFor(queue)) {
        if (listener.after === last || round.isOver) break;
        this.#waiters.remove(listener);
        effects.settle(listener.session, listener.lane, round.answer(listener, effects.hasCapacity(listener.session)));
      }
      this.#review(queue);
      if (round.isOver) return;
    }
  }

  /** Answers listeners whose wait has timed out. */
  answerExpired(at: Position, effects: Effects): void {
    const round = new Round(this.#source, at);
    while (!round.isOver) {
      const listener = this.#waiters.shiftExpired(at.time);
      if (listener === undefined) return;
      const { name, session, lane, after } = listener;
      const hasRoom = at.rules < RULES_V4 || after === this.#source.last(name) || effects.hasCapacity(session);
      effects.settle(session, lane, round.answer(listener, hasRoom));
      this.#review(name);
    }
  }

  ofSession(session: number): Iterable<Listener> {
    return this.#waiters.ofSession(session);
  }

  abandon(session: number, lane: number): void {
    const listener = this.#waiters.cancel(session, lane);
    if (listener !== undefined) this.#review(listener.name);
  }

  endSession(session: number): void {
    for (const { name } of this.#waiters.removeSession(session)) this.#review(name);
  }

  /** The cluster time at which a listener must be answered: 0 if one has unread events, Infinity if none waits. */
  deadline(): number {
    return this.#unread.size > 0 ? 0 : this.#waiters.deadline();
  }

  #review(queue: string): void {
    const first = this.#waiters.first(queue);
    if (first !== undefined && first.after < this.#source.last(queue)) this.#unread.put(queue, null);
    else this.#unread.delete(queue);
  }
}

/** The responses that one entry gives in a row. No event is recorded meanwhile, so equal requests share one page. */
class Round {
  readonly #source: EventSource;
  readonly #at: Position;
  readonly #pages = new Map<string, Outcome>();
  #listeners = 0;
  #bytes = 0;

  constructor(source: EventSource, at: Position) {
    this.#source = source;
    this.#at = at;
  }

  get isOver(): boolean {
    return this.#at.rules >= RULES_V4 && (this.#listeners >= ROUND_LISTENERS_MAX || this.#bytes >= ROUND_BYTES_MAX);
  }

  answer({ name, after, most, allKinds }: Listener, hasRoom: boolean): Outcome {
    this.#listeners++;
    if (!hasRoom) return TOO_MANY_UNCONFIRMED;
    const key = `${after} ${Math.min(most, this.#source.last(name) - after)} ${allKinds} ${name}`;
    const page = this.#pages.get(key) ?? this.#source.page(name, after, most, allKinds, this.#at);
    this.#pages.set(key, page);
    if (page.form === 'result') this.#bytes += page.bytes.length;
    return page;
  }
}
