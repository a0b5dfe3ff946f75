import { createIndex, type SortedIndex } from '../../../engine/tables/table.js';
import { tupleKey } from '../../../engine/tables/table-keys.js';

/** Bounds the work of a lookup, and the memory of a ranking that is never read. */
const CHANGED_QUEUES_MAX = 1024;

/** Lazily finds the queue that uses the most of a resource. Names break ties, so all replicas choose the same one. */
export class UsageRanking {
  readonly #usageOf: (queue: string) => number;
  readonly #isPaged: boolean;
  readonly #changedQueues = new Set<string>();
  readonly #usageByQueue = new Map<string, number>();
  /** Keys are (negated usage, queue), so that the largest queue sorts first. */
  readonly #queuesByUsage: SortedIndex<readonly [number, string], null> = createIndex(
    tupleKey('number', 'string').compare,
  );
  #total = 0;

  /**
   * `usageOf` must return an integer. With `isPaged`, it reads a paged table, and is therefore never called by
   * `invalidate`, which also runs while a checkpoint is loaded.
   */
  constructor(usageOf: (queue: string) => number, { isPaged = false } = {}) {
    this.#usageOf = usageOf;
    this.#isPaged = isPaged;
  }

  /** Must be called after each change of a queue's usage. */
  readonly invalidate = (queue: string): void => {
    if (this.#changedQueues.size >= CHANGED_QUEUES_MAX && !this.#isPaged) this.#rankChangedQueues();
    this.#changedQueues.add(queue);
  };

  /** Forgets a queue that uses nothing. With `isPaged`, only this bounds the memory of a ranking that is never read. */
  remove(queue: string): void {
    this.#changedQueues.delete(queue);
    this.#setUsage(queue, 0);
  }

  /** The usage of all queues. */
  total(): number {
    this.#rankChangedQueues();
    return this.#total;
  }

  /** Returns the queue with the highest usage, or undefined if no queue uses the resource. */
  largest(): string | undefined {
    this.#rankChangedQueues();
    const [[, largest]] = this.#queuesByUsage.first() ?? [[]];
    return largest;
  }

  /** Yields the queues that use the resource, largest first. */
  *queues(): IterableIterator<string> {
    this.#rankChangedQueues();
    for (const [[, queue]] of this.#queuesByUsage.scan()) yield queue;
  }

  #rankChangedQueues(): void {
    for (const queue of this.#changedQueues) this.#setUsage(queue, this.#usageOf(queue));
    this.#changedQueues.clear();
  }

  #setUsage(queue: string, usage: number): void {
    const previous = this.#usageByQueue.get(queue) ?? 0;
    if (usage === previous) return;
    this.#total += usage - previous;
    if (previous > 0) this.#queuesByUsage.delete([-previous, queue]);
    if (usage === 0) this.#usageByQueue.delete(queue);
    else {
      this.#queuesByUsage.put([-usage, queue], null);
      this.#usageByQueue.set(queue, usage);
    }
  }
}
