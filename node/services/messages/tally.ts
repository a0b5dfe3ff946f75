/** What there is of one queue, over all priorities. */
/** Numbers of messages, and the bytes of their bodies. */
export interface MessageVolume {
  readonly messages: number;
  readonly bytes: number;
}

/** Numbers of messages by state (states.ts). The number of removed ones has no meaning. */
export class StateCounts {
  readonly #deadLetterVolume = { messages: 0, bytes: 0 };
  readonly #counts = [0, 0, 0, 0, 0, 0, 0];
  readonly #parent: StateCounts | undefined;

  /** `total`: the counts of a larger whole that these are part of. */
  constructor(parent?: StateCounts) {
    this.#parent = parent;
  }

  countInState(state: number): number {
    return this.#counts[state] as number;
  }

  /** Messages in the states whose bits are set. */
  countInStates(stateMask: number): number {
    return this.#counts.reduce((sum, messages, state) => sum + ((stateMask >>> state) & 1) * messages, 0);
  }

  /** Dead messages. */
  get deadLetters(): MessageVolume {
    return this.#deadLetterVolume;
  }

  add(state: number, messages: number): void {
    this.#counts[state] = this.countInState(state) + messages;
    this.#parent?.add(state, messages);
  }

  /** Counts messages that became dead, and their bytes; negative numbers: that are no longer dead. */
  adjustDeadLetters(messages: number, bytes: number): void {
    this.#deadLetterVolume.messages += messages;
    this.#deadLetterVolume.bytes += bytes;
    this.#parent?.adjustDeadLetters(messages, bytes);
  }
}

/** The numbers of a queue. */
export class QueueTotals {
  /** Messages, whatever their states. */
  size = 0;
  /** Messages by state. */
  readonly stateCounts: StateCounts;
  /** Bytes of all bodies. */
  bytes = 0;

  /** `total`: the counts over all queues. */
  constructor(parent: StateCounts) {
    this.stateCounts = new StateCounts(parent);
  }
}

/** Counts the in-flight messages of each session, over all queues of a store. */
export class InFlightCounts {
  /** Sessions that have fewer messages than before. Whoever looks at them empties the set. */
  readonly decreasedSessions = new Set<number>();
  readonly #counts = new Map<number, number>();

  /** The number of messages that the session has. */
  countOf(session: number): number {
    return this.#counts.get(session) ?? 0;
  }

  /** Moves a message from one session to another; 0 stands for no session. */
  transfer(from: number, to: number): void {
    if (to > 0) this.#counts.set(to, this.countOf(to) + 1);
    if (from === 0) return;
    const remaining = this.countOf(from) - 1;
    if (remaining > 0) this.#counts.set(from, remaining);
    else this.#counts.delete(from);
    this.decreasedSessions.add(from);
  }
}
