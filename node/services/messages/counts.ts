/** Message counts by state, by queue and by session. */
import { addCount, getOrInsert } from '../../../protocol/util/maps.js';
export interface MessageVolume {
  readonly messages: number;
  readonly bytes: number;
}

/** Message counts by state. The count of removed messages is meaningless. */
export class StateCounts {
  readonly #deadLetterVolume = { messages: 0, bytes: 0 };
  readonly #counts = [0, 0, 0, 0, 0, 0, 0];
  readonly #parent: StateCounts | undefined;

  /** Every change to these counts is also applied to `parent`, which sums several queues. */
  constructor(parent?: StateCounts) {
    this.#parent = parent;
  }

  countInState(state: number): number {
    return this.#counts[state] as number;
  }

  countInStates(stateMask: number): number {
    return this.#counts.reduce((sum, messages, state) => sum + ((stateMask >>> state) & 1) * messages, 0);
  }

  get deadLetters(): MessageVolume {
    return this.#deadLetterVolume;
  }

  add(state: number, messages: number): void {
    this.#counts[state] = this.countInState(state) + messages;
    this.#parent?.add(state, messages);
  }

  adjustDeadLetters(messages: number, bytes: number): void {
    this.#deadLetterVolume.messages += messages;
    this.#deadLetterVolume.bytes += bytes;
    this.#parent?.adjustDeadLetters(messages, bytes);
  }
}

/** The message counts and total body size of one queue, across all priorities. */
export class QueueTotals {
  readonly queue: string;
  messageCount = 0;
  readonly stateCounts: StateCounts;
  bytes = 0;

  constructor(queue: string, parent: StateCounts) {
    this.queue = queue;
    this.stateCounts = new StateCounts(parent);
  }
}

/** Counts the in-flight messages of each session, across all queues of a message store. */
export class InFlightCounts<Page = unknown> {
  /** Sessions whose in-flight count has decreased. The code that reads this set must clear it. */
  readonly decreasedSessions = new Set<number>();
  readonly #countBySession = new Map<number, number>();
  readonly #pagesBySession = new Map<number, Map<Page, number>>();
  readonly #sessionsByBacklog = new Map<string, Map<number, number>>();
  #isMoving = false;

  countOf(session: number): number {
    return this.#countBySession.get(session) ?? 0;
  }

  /** The pages in which the session has messages in flight, in no fixed order. */
  pagesOf(session: number): Iterable<Page> {
    return this.#pagesBySession.get(session)?.keys() ?? [];
  }

  /** The number of a backlog's messages that each session has in flight, in no fixed order. */
  countsIn(backlog: string): Iterable<readonly [session: number, count: number]> {
    return this.#sessionsByBacklog.get(backlog) ?? [];
  }

  /** Moves one in-flight message from one session to another. 0 means no session. */
  transfer(from: number, to: number, backlog: string, page: Page): void {
    if (to > 0) this.#add(to, backlog, page, 1);
    if (from === 0) return;
    this.#add(from, backlog, page, -1);
    if (!this.#isMoving) this.decreasedSessions.add(from);
  }

  #add(session: number, backlog: string, page: Page, delta: number): void {
    addCount(this.#countBySession, session, delta);
    addNestedCount(this.#pagesBySession, session, page, delta);
    addNestedCount(this.#sessionsByBacklog, backlog, session, delta);
  }

  /** Runs `move`, which must add back each in-flight message that it removes, without reporting a decrease. */
  whileMoving(move: () => void): void {
    this.#isMoving = true;
    move();
    this.#isMoving = false;
  }
}

function addNestedCount<A, B>(maps: Map<A, Map<B, number>>, outer: A, inner: B, delta: number): void {
  const counts = getOrInsert(maps, outer, () => new Map<B, number>());
  addCount(counts, inner, delta);
  if (counts.size === 0) maps.delete(outer);
}
