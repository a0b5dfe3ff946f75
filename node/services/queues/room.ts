/** Whether there is room for more messages in the queues of a shard. */
import { type Instant, type Outcome, rejection } from '../machine.js';
import type { MessageStore } from '../messages/messages.js';
import type { MessageVolume } from '../messages/tally.js';
import type { WaitQueues } from '../waiters.js';
import type { QueueLimits } from './limits.js';

export const NO_LOAD: MessageVolume = { messages: 0, bytes: 0 };

export function sum(a: MessageVolume, b: MessageVolume): MessageVolume {
  return { messages: a.messages + b.messages, bytes: a.bytes + b.bytes };
}

export class Room {
  readonly #messages: MessageStore;
  readonly #waiters: WaitQueues;
  readonly #limits: QueueLimits;

  constructor(messages: MessageStore, waiters: WaitQueues, limits: QueueLimits) {
    this.#messages = messages;
    this.#waiters = waiters;
    this.#limits = limits;
  }

  /** Why a body is too long, or undefined. */
  whyTooBig({ length }: Buffer): Outcome | undefined {
    const { body_bytes_max } = this.#limits;
    return length > body_bytes_max
      ? rejection('TOO_BIG', `the message body is too large: ${length} bytes (maximum: ${body_bytes_max})`)
      : undefined;
  }

  /** Queues that have messages or a line. Looks at all lines. */
  get queues(): number {
    let { nonEmptyQueueCount } = this.#messages;
    for (const queue of this.#waiters.names()) if (this.#sizeOf(queue) === 0) nonEmptyQueueCount++;
    return nonEmptyQueueCount;
  }

  /** Why queues cannot take all that, or undefined. */
  whyNotAll(loads: ReadonlyMap<string, MessageVolume>, at: Instant): Outcome | undefined {
    let before = NO_LOAD;
    let others = 0;
    for (const [queue, load] of loads) {
      const refused = this.whyNot(queue, load, at, before, others);
      if (refused !== undefined) return refused;
      before = sum(before, load);
      if (!this.#has(queue)) others++;
    }
    return undefined;
  }

  /**
   * Why a queue takes no more, or undefined. `before`: what the same command adds to other queues, of which so many are new. Dead messages take no room from
   * those that are to be done; before dates they did.
   */
  whyNot(
    queue: string,
    load: MessageVolume,
    { hasTimestamp }: Instant,
    before = NO_LOAD,
    others = 0,
  ): Outcome | undefined {
    const { messages_max, bytes_max, full_max } = this.#limits;
    const known = this.#messages.find(queue);
    const dead = (hasTimestamp && known?.deadLetters) || NO_LOAD;
    if ((known?.size ?? 0) - dead.messages + load.messages > messages_max)
      return full(queue, `queue ${queue} is full (maximum: ${messages_max} messages)`);
    if ((known?.bytes ?? 0) - dead.bytes + load.bytes > bytes_max)
      return full(queue, `queue ${queue} is full (maximum: ${bytes_max} bytes)`);
    const allDead = hasTimestamp ? this.#messages.deadLetters : NO_LOAD;
    if (
      this.#messages.size - allDead.messages + before.messages + load.messages > full_max * messages_max ||
      this.#messages.bytes - allDead.bytes + before.bytes + load.bytes > full_max * bytes_max
    )
      return full(queue, 'the queues of this shard have reached their combined limit of messages or bytes');
    return this.#has(queue) ? undefined : this.whyNoQueue(others);
  }

  /** True while one more message of a queue may be dead, with a body of so many bytes. */
  takesDead(queue: string, bytes: number): boolean {
    const { messages_max, bytes_max, full_max } = this.#limits;
    const { deadLetters } = this.#messages.find(queue) ?? { deadLetters: NO_LOAD };
    const all = this.#messages.deadLetters;
    return (
      deadLetters.messages < messages_max &&
      deadLetters.bytes + bytes <= bytes_max &&
      all.messages < full_max * messages_max &&
      all.bytes + bytes <= full_max * bytes_max
    );
  }

  #has(queue: string): boolean {
    return this.#sizeOf(queue) > 0 || this.#waiters.lengthOf(queue) > 0;
  }

  #sizeOf(queue: string): number {
    return this.#messages.find(queue)?.size ?? 0;
  }

  /** Why there cannot be one more queue, or undefined. `others`: new ones of the same command. */
  whyNoQueue(others = 0): Outcome | undefined {
    const { queues_max } = this.#limits;
    // Those with both count twice at first: as long as that is few enough nothing has to be looked at.
    if (
      this.#messages.nonEmptyQueueCount + this.#waiters.nameCount + others < queues_max ||
      this.queues + others < queues_max
    )
      return undefined;
    return rejection('QUEUE_LIMIT', `queue limit reached (${queues_max} per shard)`);
  }
}

/** A queue takes no more, and why. */
export function full(queue: string, why: string): Outcome {
  return rejection('QUEUE_FULL', why, { queue });
}
