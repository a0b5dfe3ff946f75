/** Checks the capacity limits of a shard's queues. Each check returns an error response, or undefined if it passes. */
import { type Instant, type Outcome, rejection } from '../../../engine/service.js';
import type { WaitQueues } from '../../../engine/wait-queues.js';
import type { MessageVolume } from '../../messages/counts.js';
import type { MessageStore } from '../../messages/message-store.js';
import type { QueueLimits } from './limits.js';

export const ZERO_VOLUME: MessageVolume = { messages: 0, bytes: 0 };

export function addVolumes(a: MessageVolume, b: MessageVolume): MessageVolume {
  return { messages: a.messages + b.messages, bytes: a.bytes + b.bytes };
}

export class QueueCapacity {
  readonly #messages: MessageStore;
  readonly #waiters: WaitQueues;
  readonly #limits: QueueLimits;
  readonly #emptyQueuesWithWaiters = new Set<string>();

  constructor(messages: MessageStore, waiters: WaitQueues, limits: QueueLimits) {
    this.#messages = messages;
    this.#waiters = waiters;
    this.#limits = limits;
    const update = (queue: string) => {
      if (waiters.lengthOf(queue) > 0 && this.#sizeOf(queue) === 0) this.#emptyQueuesWithWaiters.add(queue);
      else this.#emptyQueuesWithWaiters.delete(queue);
    };
    waiters.observe(update);
    messages.onEmptinessChanged = update;
  }

  checkBodySize({ length }: Buffer): Outcome | undefined {
    const { body_bytes_max } = this.#limits;
    return length > body_bytes_max
      ? rejection('TOO_BIG', `the message body is too large: ${length} bytes (maximum: ${body_bytes_max})`)
      : undefined;
  }

  /** Number of queues that have messages or waiters. */
  get queueCount(): number {
    return this.#messages.nonEmptyQueueCount + this.#emptyQueuesWithWaiters.size;
  }

  checkAddAll(volumes: ReadonlyMap<string, MessageVolume>, at: Instant): Outcome | undefined {
    let pending = ZERO_VOLUME;
    let newQueues = 0;
    for (const [queue, volume] of volumes) {
      const rejection = this.checkAdd(queue, volume, at, pending, newQueues);
      if (rejection !== undefined) return rejection;
      pending = addVolumes(pending, volume);
      if (!this.#queueExists(queue)) newQueues++;
    }
    return undefined;
  }

  /**
   * `pending` is what the same command adds to other queues, of which `newQueues` do not exist yet. Dead letters do not
   * count against the limits once the shard has switched to wall-clock time.
   */
  checkAdd(
    queue: string,
    volume: MessageVolume,
    { hasTimestamp }: Instant,
    pending = ZERO_VOLUME,
    newQueues = 0,
  ): Outcome | undefined {
    const { messages_max, bytes_max, full_queues_max } = this.#limits;
    const messageQueue = this.#messages.find(queue);
    const dead = (hasTimestamp && messageQueue?.deadLetters) || ZERO_VOLUME;
    if ((messageQueue?.size ?? 0) - dead.messages + volume.messages > messages_max)
      return queueFullError(queue, `queue ${queue} is full (maximum: ${messages_max} messages)`);
    if ((messageQueue?.bytes ?? 0) - dead.bytes + volume.bytes > bytes_max)
      return queueFullError(queue, `queue ${queue} is full (maximum: ${bytes_max} bytes)`);
    const allDead = hasTimestamp ? this.#messages.deadLetters : ZERO_VOLUME;
    if (
      this.#messages.size - allDead.messages + pending.messages + volume.messages > full_queues_max * messages_max ||
      this.#messages.bytes - allDead.bytes + pending.bytes + volume.bytes > full_queues_max * bytes_max
    )
      return queueFullError(queue, 'the queues of this shard have reached their combined limit of messages or bytes');
    return this.#queueExists(queue) ? undefined : this.checkNewQueue(newQueues);
  }

  canAddDeadLetter(queue: string, bytes: number): boolean {
    const { messages_max, bytes_max, full_queues_max } = this.#limits;
    const { deadLetters } = this.#messages.find(queue) ?? { deadLetters: ZERO_VOLUME };
    const allDead = this.#messages.deadLetters;
    return (
      deadLetters.messages < messages_max &&
      deadLetters.bytes + bytes <= bytes_max &&
      allDead.messages < full_queues_max * messages_max &&
      allDead.bytes + bytes <= full_queues_max * bytes_max
    );
  }

  #queueExists(queue: string): boolean {
    return this.#sizeOf(queue) > 0 || this.#waiters.lengthOf(queue) > 0;
  }

  #sizeOf(queue: string): number {
    return this.#messages.find(queue)?.size ?? 0;
  }

  /** Checks the limit on the number of queues. `newQueues` counts other queues that the same command creates. */
  checkNewQueue(newQueues = 0): Outcome | undefined {
    const { queues_max } = this.#limits;
    if (this.queueCount + newQueues < queues_max) return undefined;
    return rejection('QUEUE_LIMIT', `queue limit reached (${queues_max} per shard)`);
  }
}

export function queueFullError(queue: string, message: string): Outcome {
  return rejection('QUEUE_FULL', message, { queue });
}
