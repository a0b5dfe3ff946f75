/** Checks the capacity limits of a shard's queues. Each check returns an error response, or undefined if it passes. */

import { RULES_V6 } from '../../../engine/rules.js';
import { type Instant, type Rejection, rejection } from '../../../engine/service.js';
import type { WaitQueues } from '../../../engine/wait-queues.js';
import type { MessageVolume } from '../../messages/counts.js';
import type { MessageStore } from '../../messages/message-store.js';
import { type QueueLimits, shardCapacityOf } from './limits.js';

export const ZERO_VOLUME: MessageVolume = { messages: 0, bytes: 0 };

export function addVolumes(a: MessageVolume, b: MessageVolume): MessageVolume {
  return { messages: a.messages + b.messages, bytes: a.bytes + b.bytes };
}

/**
 * A queue or shard admits a job only while its jobs and dead letters together are within this multiple of its limit.
 * Each accepted job therefore already has its place as a dead letter.
 */
export const STORED_FACTOR = 2;

/**
 * `redrive`: the jobs are dead letters, so they are already stored. `handover`: a job in flight cannot run before this
 * job is added, so this job can use the space of dead letters.
 */
export type Admission = 'add' | 'redrive' | 'handover';

/** A queue, or all queues of a shard. */
type Contents = Pick<MessageStore, 'size' | 'bytes' | 'deadLetters'>;
export const NO_CONTENTS: Contents = { size: 0, bytes: 0, deadLetters: ZERO_VOLUME };

/** The size of the chunked bodies of a queue or shard, of which the message store has only the references. */
type ChunkedBodies = Readonly<Record<'unfinished' | 'leased' | 'dead', number>>;

interface CapacityHost {
  readonly chunks: { readonly usage: { readonly total: ChunkedBodies; of(queue: string): ChunkedBodies } };
  readonly settings: { capacityOf(queue: string): MessageVolume };
  readonly restores: { refuse(queue: string): Rejection | undefined };
  readonly jobTables: { readonly bytes_max: number; isOverdrawnBy(queue: string): boolean };
}

export class QueueCapacity {
  readonly #messages: MessageStore;
  readonly #waiters: WaitQueues;
  readonly #limits: QueueLimits;
  readonly #host: () => CapacityHost;
  readonly #emptyQueuesWithWaiters = new Set<string>();

  constructor(messages: MessageStore, waiters: WaitQueues, limits: QueueLimits, host: () => CapacityHost) {
    this.#host = host;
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

  checkBodySize({ length }: Buffer): Rejection | undefined {
    const { body_bytes_max } = this.#limits;
    return length > body_bytes_max
      ? rejection('TOO_BIG', `the message body is too large: ${length} bytes (maximum: ${body_bytes_max})`)
      : undefined;
  }

  /** Number of queues that have messages or waiters. */
  get queueCount(): number {
    return this.#messages.nonEmptyQueueCount + this.#emptyQueuesWithWaiters.size;
  }

  contentsOf(queue: string): Contents {
    return withChunks(this.#messages.find(queue) ?? NO_CONTENTS, this.#host().chunks.usage.of(queue));
  }

  get shardContents(): Contents {
    return withChunks(this.#messages, this.#host().chunks.usage.total);
  }

  checkAddAll(
    volumes: ReadonlyMap<string, MessageVolume>,
    at: Instant,
    admission: Admission = 'add',
  ): Rejection | undefined {
    let pending = ZERO_VOLUME;
    let newQueues = 0;
    for (const [queue, volume] of volumes) {
      const rejection = this.checkAdd(queue, volume, at, admission, pending, newQueues);
      if (rejection !== undefined) return rejection;
      pending = addVolumes(pending, volume);
      if (!this.#queueExists(queue)) newQueues++;
    }
    return undefined;
  }

  /** `pending` is what the same command adds to other queues, of which `newQueues` do not exist yet. */
  checkAdd(
    queue: string,
    volume: MessageVolume,
    at: Instant,
    admission: Admission = 'add',
    pending = ZERO_VOLUME,
    newQueues = 0,
  ): Rejection | undefined {
    const full =
      at.rulesVersion >= RULES_V6
        ? this.#checkVolume(queue, volume, pending, admission)
        : this.#checkVolumeV5(queue, volume, pending, at);
    return full ?? (this.#queueExists(queue) ? undefined : this.checkNewQueue(newQueues));
  }

  #checkVolume(
    queue: string,
    volume: MessageVolume,
    pending: MessageVolume,
    admission: Admission,
  ): Rejection | undefined {
    const { settings, jobTables, restores } = this.#host();
    const restoring = restores.refuse(queue);
    if (restoring !== undefined) return restoring;
    const limit = settings.capacityOf(queue);
    if (volume.bytes > limit.bytes)
      return queueFullError(
        queue,
        `${volume.bytes} bytes of jobs exceed the limit of queue ${queue} (maximum: ${limit.bytes} bytes): raise its setting max_bytes`,
      );
    const own = findExcess(this.contentsOf(queue), volume, limit, admission);
    if (own !== undefined)
      return queueFullError(queue, `queue ${queue} is full ${own.explanation}, or raise its setting max_${own.unit}`);
    const shared = this.#checkShard(queue, addVolumes(pending, volume), admission);
    if (shared !== undefined) return shared;
    const isOverdrawn = admission !== 'redrive' && volume.messages > 0 && jobTables.isOverdrawnBy(queue);
    return isOverdrawn ? jobDataFullError(queue, jobTables.bytes_max) : undefined;
  }

  /** Ignores the queue's own limit, which can have been lowered after the queue accepted the job. */
  checkRestore(queue: string, bytes: number, isDead: boolean): Rejection | undefined {
    const full = this.#checkShard(queue, { messages: 1, bytes }, isDead ? 'handover' : 'add');
    return full ?? (this.#queueExists(queue) ? undefined : this.checkNewQueue());
  }

  #checkShard(queue: string, volume: MessageVolume, admission: Admission): Rejection | undefined {
    const excess = findExcess(this.shardContents, volume, shardCapacityOf(this.#limits), admission);
    return excess && queueFullError(queue, `the shard of queue ${queue} is full ${excess.explanation}`);
  }

  /** Dead letters do not count against the limits once the shard has switched to wall-clock time. */
  #checkVolumeV5(
    queue: string,
    volume: MessageVolume,
    pending: MessageVolume,
    { hasTimestamp }: Instant,
  ): Rejection | undefined {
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
    return undefined;
  }

  /** True if a job whose body has this size can become a dead letter. */
  canDeadLetter(queue: string, bytes: number, { rulesVersion }: Instant): boolean {
    return rulesVersion >= RULES_V6 || this.#hasDeadLetterSpaceV5(queue, bytes);
  }

  /** True if the body of a dead letter can grow by `bytes`. */
  canGrowDeadLetter(queue: string, bytes: number, { rulesVersion }: Instant): boolean {
    if (rulesVersion < RULES_V6) return this.#hasDeadLetterSpaceV5(queue, bytes);
    const fits = (contents: Contents, limit: MessageVolume) => contents.bytes + bytes <= STORED_FACTOR * limit.bytes;
    return (
      fits(this.contentsOf(queue), this.#host().settings.capacityOf(queue)) &&
      fits(this.shardContents, shardCapacityOf(this.#limits))
    );
  }

  #hasDeadLetterSpaceV5(queue: string, bytes: number): boolean {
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
  checkNewQueue(newQueues = 0): Rejection | undefined {
    const { queues_max } = this.#limits;
    if (this.queueCount + newQueues < queues_max) return undefined;
    return rejection('QUEUE_LIMIT', `queue limit reached (${queues_max} per shard)`);
  }
}

function withChunks(contents: Contents, { unfinished, leased, dead }: ChunkedBodies): Contents {
  if (unfinished + leased + dead === 0) return contents;
  const deadLetters = addVolumes(contents.deadLetters, { messages: 0, bytes: dead });
  return { size: contents.size, bytes: contents.bytes + unfinished + leased + dead, deadLetters };
}

function findExcess(
  { size, bytes, deadLetters }: Contents,
  growth: MessageVolume,
  limit: MessageVolume,
  admission: Admission,
) {
  return (
    findExcessIn('messages', size, deadLetters.messages, growth.messages, limit.messages, admission) ??
    findExcessIn('bytes', bytes, deadLetters.bytes, growth.bytes, limit.bytes, admission)
  );
}

/** Only growth is rejected, because a queue can be above a limit that was lowered. */
function findExcessIn(
  unit: keyof MessageVolume,
  stored: number,
  dead: number,
  growth: number,
  limit: number,
  admission: Admission,
) {
  if (growth <= 0) return undefined;
  if (admission !== 'handover' && stored - dead + growth > limit)
    return { unit, explanation: `(maximum: ${limit} ${unit}): process or purge jobs` };
  if (admission === 'redrive' || stored + growth <= STORED_FACTOR * limit) return undefined;
  return {
    unit,
    explanation: `(maximum: ${STORED_FACTOR * limit} ${unit} including dead letters): redrive or purge dead letters`,
  };
}

export function jobDataFullError(queue: string, bytes_max: number): Rejection {
  return queueFullError(
    queue,
    `the shard of queue ${queue} has reached its limit of per-job data (${bytes_max} bytes): process or purge jobs first`,
  );
}

export function queueFullError(queue: string, message: string): Rejection {
  return rejection('QUEUE_FULL', message, { queue });
}
