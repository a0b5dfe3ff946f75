/** What there is of one queue, over all priorities. */
/** Numbers of messages, and the bytes of their bodies. */
export interface Load {
  readonly messages: number;
  readonly bytes: number;
}

/** Numbers of messages by state (states.ts). The number of removed ones has no meaning. */
export class StateCounts {
  readonly #buried = { messages: 0, bytes: 0 };
  readonly #counts = [0, 0, 0, 0, 0, 0, 0];
  readonly #total: StateCounts | undefined;

  /** `total`: the counts of a larger whole that these are part of. */
  constructor(total?: StateCounts) {
    this.#total = total;
  }

  in(state: number): number {
    return this.#counts[state] as number;
  }

  /** Messages in the states whose bits are set. */
  within(states: number): number {
    return this.#counts.reduce((sum, messages, state) => sum + ((states >>> state) & 1) * messages, 0);
  }

  /** Dead messages. */
  get dead(): Load {
    return this.#buried;
  }

  add(state: number, messages: number): void {
    this.#counts[state] = this.in(state) + messages;
    this.#total?.add(state, messages);
  }

  /** Counts messages that became dead, and their bytes; negative numbers: that are no longer dead. */
  bury(messages: number, bytes: number): void {
    this.#buried.messages += messages;
    this.#buried.bytes += bytes;
    this.#total?.bury(messages, bytes);
  }
}

/** The numbers of a queue. */
export class Tally {
  /** Messages, whatever their states. */
  size = 0;
  /** Messages by state. */
  readonly states: StateCounts;
  /** Bytes of all bodies. */
  bytes = 0;

  /** `total`: the counts over all queues. */
  constructor(total: StateCounts) {
    this.states = new StateCounts(total);
  }
}

/** Counts the in-flight messages of each session, over all queues of a store. */
export class Hands {
  /** Sessions that have fewer messages than before. Whoever looks at them empties the set. */
  readonly eased = new Set<number>();
  readonly #counts = new Map<number, number>();

  /** The number of messages that the session has. */
  of(session: number): number {
    return this.#counts.get(session) ?? 0;
  }

  /** Moves a message from one session to another; 0 stands for no session. */
  pass(from: number, to: number): void {
    if (to > 0) this.#counts.set(to, this.of(to) + 1);
    if (from === 0) return;
    const left = this.of(from) - 1;
    if (left > 0) this.#counts.set(from, left);
    else this.#counts.delete(from);
    this.eased.add(from);
  }
}
