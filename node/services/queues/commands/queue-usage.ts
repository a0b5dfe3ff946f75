/** Measures how much of each limit the queues of a shard use. Only monitoring reads the figures. */
import type { GroupResourceUsage, QueueLevel, ResourceLevel } from '../../../engine/service.js';
import type { MessageVolume } from '../../messages/counts.js';
import { NO_CONTENTS, STORED_FACTOR } from '../core/capacity.js';
import { FullestQueues } from '../core/fullest-queues.js';
import { shardCapacityOf } from '../core/limits.js';
import type { QueueStores } from '../lifecycle/queue-stores.js';

const MEASURES = ['messages', 'bytes', 'storedMessages', 'storedBytes'] as const;
type Measure = (typeof MEASURES)[number];

export class QueueUsage {
  readonly #stores: QueueStores;
  readonly #byVolume: FullestQueues<Measure>;
  readonly #byDedupIds: FullestQueues<'bytes'>;

  constructor(stores: QueueStores) {
    const { messages, settings, dedupWindow, limits, capacity, chunks } = stores;
    this.#stores = stores;
    this.#byVolume = new FullestQueues(MEASURES, (queue) =>
      levelsOf(capacity.contentsOf(queue), settings.capacityOf(queue)),
    );
    messages.observe(this.#byVolume.invalidate);
    chunks.usage.observe(this.#byVolume.invalidate);
    settings.observe(this.#byVolume.invalidate);
    this.#byDedupIds = new FullestQueues(['bytes'], (queue) => ({
      bytes: { held: dedupWindow.bytesOf(queue), limit: limits.dedup_bytes_max },
    }));
    dedupWindow.observe(this.#byDedupIds.invalidate);
  }

  measure(time: number): GroupResourceUsage {
    const { capacity, settings, events, rates, queueThrottles, groupHolds, deadLetterReasons, limits } = this.#stores;
    const shard = levelsOf(capacity.shardContents, shardCapacityOf(limits));
    const empty = levelsOf(NO_CONTENTS, { messages: limits.messages_max, bytes: limits.bytes_max });
    const fullest = (measure: Measure) => toFullestLevel(this.#byVolume.list(measure), empty[measure].limit);
    return {
      queues: { held: capacity.queueCount, limit: limits.queues_max },
      queues_configured: {
        held: Math.max(settings.size, events.retainingQueueCount, rates.size, queueThrottles.size),
        limit: limits.queues_max,
      },
      queue_messages: shard.messages,
      queue_bytes: shard.bytes,
      queue_stored_messages: shard.storedMessages,
      queue_stored_bytes: shard.storedBytes,
      queue_fullest_messages: fullest('messages'),
      queue_fullest_bytes: fullest('bytes'),
      queue_fullest_stored_messages: fullest('storedMessages'),
      queue_fullest_stored_bytes: fullest('storedBytes'),
      queue_group_holds: { held: groupHolds.size, limit: limits.group_holds_max },
      queue_errors: { held: deadLetterReasons.size, limit: limits.reasons_max },
      queue_error_stacks: { held: Math.min(deadLetterReasons.size, limits.stacks_max), limit: limits.stacks_max },
      ...events.resourceUsage(),
      ...this.#measureDedupIds(time),
    };
  }

  #measureDedupIds(time: number): GroupResourceUsage {
    const { recurringDedupIds, dedupWindow, limits } = this.#stores;
    const { full_queues_max, dedup_ids_max, dedup_bytes_max } = limits;
    const recurring = { held: recurringDedupIds.size, limit: dedup_ids_max };
    // Expired IDs stay until new ones need their space, so they must not keep up a warning about an idle queue.
    const queues = this.#byDedupIds
      .list('bytes')
      .map((level) => ({ ...level, held: level.held - dedupWindow.expiredBytesOf(level.queue, time) }))
      .sort((a, b) => b.held - a.held);
    return {
      queue_fullest_dedup_bytes: toFullestLevel(queues, dedup_bytes_max),
      queue_recurring_dedup_ids: recurring,
      queue_dedup_ids:
        dedupWindow.size === 0
          ? recurring
          : {
              held: dedupWindow.size,
              limit: Math.floor((full_queues_max * dedup_bytes_max * dedupWindow.size) / dedupWindow.bytesOf()),
            },
    };
  }
}

function levelsOf(
  { size, bytes, deadLetters }: typeof NO_CONTENTS,
  limit: MessageVolume,
): Record<Measure, ResourceLevel> {
  return {
    messages: { held: size - deadLetters.messages, limit: limit.messages },
    bytes: { held: bytes - deadLetters.bytes, limit: limit.bytes },
    storedMessages: { held: size, limit: STORED_FACTOR * limit.messages },
    storedBytes: { held: bytes, limit: STORED_FACTOR * limit.bytes },
  };
}

function toFullestLevel(queues: readonly QueueLevel[], defaultLimit: number): ResourceLevel {
  return { held: queues[0]?.held ?? 0, limit: queues[0]?.limit ?? defaultLimit, queues };
}
