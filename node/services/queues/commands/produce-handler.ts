/** Handles `queue.produce`: skips duplicates, and adds either all of the remaining messages or none. */

import type { FieldsOf } from '../../../../protocol/schema/operations.js';
import type { Decoded } from '../../../../protocol/schema/primitives/params.js';
import { NEW_MESSAGE } from '../../../../protocol/schema/services/queues/queue-fields.js';
import { PRIORITY } from '../../../../protocol/schema/services/queues/queue-model.js';
import { type Instant, type OutcomeOf, type Rejection, rejection, result } from '../../../engine/service.js';
import type { MessageVolume } from '../../messages/counts.js';
import { addVolumes, queueFullError, ZERO_VOLUME } from '../core/capacity.js';
import { NO_OPTIONS } from '../core/job-feature.js';
import type { QueueLimits } from '../core/limits.js';
import { encodeProduceResults } from '../core/wire.js';
import { DEDUP_ID_OVERHEAD_BYTES } from '../deduplication/dedup-window.js';
import { NEVER_EXPIRES } from '../deduplication/recurring-dedup-ids.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';

type NewMessage = Decoded<typeof NEW_MESSAGE>;

const INVALID_PRIORITY = rejection('INVALID', `a message priority must be ${PRIORITY.lowest} to ${PRIORITY.highest}`);

/** The error for too many deduplication IDs, used only until the shard has switched to wall-clock time. */
const TOO_MANY_DEDUP_IDS = rejection(
  'QUEUE_FULL',
  'this shard has reached its limit of deduplication IDs: set a shorter dedup-window',
);

export class ProduceHandler {
  readonly #lifecycle: MessageLifecycle;
  readonly #limits: QueueLimits;

  constructor(lifecycle: MessageLifecycle, limits: QueueLimits) {
    this.#lifecycle = lifecycle;
    this.#limits = limits;
  }

  /** `group` is the message group of all new messages, or '' for none. */
  produce(
    queue: string,
    { messages, every_ms }: FieldsOf<'queue.produce'>,
    at: Instant,
    group = '',
  ): OutcomeOf<'queue.produce'> {
    const newMessages = messages.map(NEW_MESSAGE.toFields);
    const { counts, settings } = this.#lifecycle;
    const { dedup_window_ms } = settings.get(queue);
    const isDeduplicated = (dedupId: string) => dedupId !== '' && (every_ms > 0 || dedup_window_ms > 0);
    const newDedupIds = new Set<string>();
    let volume = ZERO_VOLUME;
    for (const newMessage of newMessages) {
      const { body, priority, dedup: dedupId } = newMessage;
      const rejection = this.validateMessage(queue, body, priority);
      if (rejection !== undefined) return rejection;
      if (newDedupIds.has(dedupId) || this.#findDuplicate(queue, newMessage, every_ms, at) !== undefined) continue;
      if (isDeduplicated(dedupId)) newDedupIds.add(dedupId);
      volume = addVolumes(volume, volumeOf(body));
    }
    const rejection =
      (volume.messages === 0 ? undefined : this.#lifecycle.capacity.checkAdd(queue, volume, at)) ??
      checkDedupCapacity(this.#lifecycle, this.#limits, queue, [...newDedupIds], every_ms, at);
    if (rejection !== undefined) return rejection;
    const results = newMessages.map((newMessage): [number, boolean] => {
      const existingId = this.#findDuplicate(queue, newMessage, every_ms, at);
      if (existingId === undefined)
        return [this.#add(queue, newMessage, every_ms, at, isDeduplicated(newMessage.dedup), group), false];
      counts.duplicates++;
      return [existingId, true];
    });
    return result(encodeProduceResults(results));
  }

  validateMessage(queue: string, body: Buffer, priority: number): Rejection | undefined {
    return priority > PRIORITY.highest ? INVALID_PRIORITY : this.#lifecycle.checkBody(queue, body);
  }

  /** Returns the ID of an existing duplicate. A recurring one must also match in body, priority, interval and TTL. */
  #findDuplicate(queue: string, newMessage: NewMessage, every_ms: number, at: Instant): number | undefined {
    const { body, priority, dedup: dedupId, expire_ms } = newMessage;
    if (dedupId === '') return undefined;
    const existingId =
      this.#lifecycle.recurringDedupIds.find(queue, dedupId, at.time) ??
      this.#lifecycle.dedupWindow.find(queue, dedupId, at.time);
    if (!at.hasTimestamp || every_ms === 0 || existingId === undefined) return existingId;
    const messageQueue = this.#lifecycle.messages.find(queue);
    const message = messageQueue?.findMessage(existingId);
    if (messageQueue === undefined || message === undefined) return undefined;
    const { holder, expiry } = message.page.recordAt(message.slot);
    const hasSameOptions = holder === every_ms && expiry === expire_ms && messageQueue.priorityOf(message) === priority;
    return hasSameOptions && message.body.equals(body) ? existingId : undefined;
  }

  #add(queue: string, message: NewMessage, every_ms: number, at: Instant, dedup: boolean, group: string): number {
    const { recurringDedupIds, dedupWindow, settings } = this.#lifecycle;
    const { body, delay_ms, priority, dedup: dedupId, expire_ms } = message;
    if (every_ms > 0 && at.hasTimestamp) {
      const existingId = recurringDedupIds.findNonExpiring(queue, dedupId);
      if (existingId !== undefined) this.#lifecycle.remove(queue, existingId, at);
    }
    const isPlain = priority === PRIORITY.normal && delay_ms + expire_ms + every_ms === 0 && group === '';
    const options = isPlain ? NO_OPTIONS : { delay_ms, priority, expire_ms, every_ms, group };
    const id = this.#lifecycle.add(queue, body, options, at);
    if (!dedup) return id;
    // The deduplication ID of a recurring message stays valid for as long as the message recurs.
    if (every_ms > 0) recurringDedupIds.add(queue, dedupId, id, NEVER_EXPIRES);
    else if (at.hasTimestamp) dedupWindow.add(queue, dedupId, id, at.time);
    else recurringDedupIds.add(queue, dedupId, id, at.time + settings.get(queue).dedup_window_ms);
    return id;
  }
}

/** Removes expired deduplication IDs, then returns an error response if the new IDs would exceed a limit. */
export function checkDedupCapacity(
  { recurringDedupIds, dedupWindow }: MessageLifecycle,
  { dedup_ids_max, dedup_bytes_max, full_queues_max }: QueueLimits,
  queue: string,
  ids: readonly string[],
  every_ms: number,
  { time, hasTimestamp }: Instant,
): Rejection | undefined {
  recurringDedupIds.removeExpired(time, ids.length);
  if (ids.length === 0) return undefined;
  if (!hasTimestamp || every_ms > 0) {
    if (recurringDedupIds.size + ids.length <= dedup_ids_max) return undefined;
    return hasTimestamp
      ? queueFullError(
          queue,
          `limit reached: at most ${dedup_ids_max} recurring messages per shard can have a deduplication ID`,
        )
      : TOO_MANY_DEDUP_IDS;
  }
  const bytes = ids.reduce((total, id) => total + DEDUP_ID_OVERHEAD_BYTES + Buffer.byteLength(id), 0);
  dedupWindow.removeExpired(queue, time, ids.length, dedup_bytes_max - bytes);
  if (dedupWindow.bytesOf(queue) + bytes > dedup_bytes_max)
    return queueFullError(
      queue,
      `queue ${queue} has reached its limit of deduplication IDs (${dedup_bytes_max >>> 20} MiB): set a shorter dedup-window, which drops older IDs immediately`,
    );
  if (dedupWindow.bytesOf() + bytes > full_queues_max * dedup_bytes_max)
    return queueFullError(
      queue,
      'the queues of this shard have reached their combined limit of deduplication IDs: set a shorter dedup-window',
    );
  return undefined;
}

export function volumeOf({ length }: Buffer): MessageVolume {
  return { messages: 1, bytes: length };
}
