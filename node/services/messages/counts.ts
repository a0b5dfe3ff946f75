/** Message counts by state, by queue and by session. */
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
export class InFlightCounts {
  /** Sessions whose in-flight count has decreased. The code that reads this set must clear it. */
  readonly decreasedSessions = new Set<number>();
  readonly #countBySession = new Map<number, number>();
  #isMoving = false;

  countOf(session: number): number {
    return this.#countBySession.get(session) ?? 0;
  }

  /** Moves one in-flight message from one session to another. 0 means no session. */
  transfer(from: number, to: number): void {
    if (to > 0) this.#countBySession.set(to, this.countOf(to) + 1);
    if (from === 0) return;
    const remaining = this.countOf(from) - 1;
    if (remaining > 0) this.#countBySession.set(from, remaining);
    else this.#countBySession.delete(from);
    if (!this.#isMoving) this.decreasedSessions.add(from);
  }

  /** Runs `move`, which must add back each in-flight message that it removes, without reporting a decrease. */
  whileMoving(move: () => void): void {
    this.#isMoving = true;
    move();
    this.#isMoving = false;
  }
}
