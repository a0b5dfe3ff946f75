import { createIndex, type SortedIndex } from '../../../engine/tables/table.js';
import { tupleKey } from '../../../engine/tables/table-keys.js';

/** Lazily finds the queue that uses the most of a resource. Names break ties, so all replicas choose the same one. */
export class UsageRanking {
  readonly #usageOf: (queue: string) => number;
  readonly #changedQueues = new Set<string>();
  readonly #usageByQueue = new Map<string, number>();
  /** Keys are (negated usage, queue), so that the largest queue sorts first. */
  readonly #queuesByUsage: SortedIndex<readonly [number, string], null> = createIndex(
    tupleKey('number', 'string').compare,
  );

  constructor(usageOf: (queue: string) => number) {
    this.#usageOf = usageOf;
  }

  /** Must be called whenever the usage of a queue changes. */
  invalidate(queue: string): void {
    this.#changedQueues.add(queue);
  }

  /** Returns the queue with the highest usage, or undefined if no queue uses the resource. */
  largest(): string | undefined {
    for (const queue of this.#changedQueues) {
      const previous = this.#usageByQueue.get(queue) ?? 0;
      const usage = this.#usageOf(queue);
      if (usage === previous) continue;
      if (previous > 0) this.#queuesByUsage.delete([-previous, queue]);
      if (usage > 0) this.#queuesByUsage.put([-usage, queue], null);
      this.#usageByQueue.set(queue, usage);
    }
    this.#changedQueues.clear();
    const [[, largest]] = this.#queuesByUsage.first() ?? [[]];
    return largest;
  }
}
