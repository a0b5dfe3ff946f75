/**
 * Selects the queues that get per-queue metrics. To avoid gaps in its series, a queue stays selected until its shard
 * has another leader or it has been empty for a while. Free slots go to the queues with the most messages.
 */
import { redactSecrets } from '../../../protocol/secrets/secret-text.js';
import { compareStrings } from '../../engine/tables/table-keys.js';
import type { MessageQueue } from '../../services/messages/message-queue.js';
import type { MessageStore } from '../../services/messages/message-store.js';

/** How long the metrics of an empty queue are still reported, as zeros. */
export const EMPTY_RETENTION_MS = 15 * 60_000;

export interface SelectedQueue {
  readonly name: string;
  readonly shard: MessageStore;
}

interface QueueCandidate extends SelectedQueue {
  readonly size: number;
}

export class QueueSelection {
  readonly #limit: number;
  readonly #selected = new Map<string, SelectedQueue & { lastNonEmptyAt: number }>();

  constructor(limit: number) {
    this.#limit = limit;
  }

  /**
   * Updates the selection from `shards`. `omitted` counts the non-empty queues that are not selected. The cost depends
   * on the limit and, only if a slot is free, on the number of queues, but never on the number of messages.
   */
  update(shards: ReadonlySet<MessageStore>, now: number): { queues: SelectedQueue[]; omitted: number } {
    let omitted = 0;
    for (const shard of shards) omitted += shard.nonEmptyQueueCount;
    for (const [name, queue] of this.#selected) {
      const isLed = shards.has(queue.shard);
      if (isLed && (queue.shard.find(name)?.size ?? 0) > 0) {
        queue.lastNonEmptyAt = now;
        omitted--;
      } else if (!isLed || now - queue.lastNonEmptyAt >= EMPTY_RETENTION_MS) this.#selected.delete(name);
    }
    const freeSlots = this.#limit - this.#selected.size;
    if (freeSlots > 0 && omitted > 0)
      for (const { name, shard } of this.#findLargest(shards, freeSlots)) {
        this.#selected.set(name, { name, shard, lastNonEmptyAt: now });
        omitted--;
      }
    return { queues: [...this.#selected.values()].sort((a, b) => compareStrings(a.name, b.name)), omitted };
  }

  #findLargest(shards: ReadonlySet<MessageStore>, count: number): QueueCandidate[] {
    let best: QueueCandidate[] = [];
    let cutoff: QueueCandidate | undefined;
    for (const shard of shards)
      for (const queue of shard.nonEmptyQueues()) {
        if (cutoff !== undefined && compareCandidates(queue, cutoff) > 0) continue;
        const { name, size } = queue;
        // A secret that was accidentally pasted as a queue name must not reach a monitoring system.
        if (this.#selected.has(name) || redactSecrets(name) !== name) continue;
        if (best.push({ name, size, shard }) < 2 * count) continue;
        best = best.sort(compareCandidates).slice(0, count);
        cutoff = best.at(-1);
      }
    return best.sort(compareCandidates).slice(0, count);
  }
}

function compareCandidates(a: Pick<MessageQueue, 'name' | 'size'>, b: Pick<MessageQueue, 'name' | 'size'>): number {
  return b.size - a.size || compareStrings(a.name, b.name);
}
