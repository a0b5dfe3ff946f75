import { tupleKey } from '../keys.js';
import { createIndex, type SortedIndex } from '../table.js';

/**
 * Finds the queue that uses the most of a resource; among equals, the first by name. The result depends only on the
 * current usage, so a restored replica makes the same choice. Changes are sorted in only when a result is needed.
 */
export class UsageRanking {
  readonly #usageOf: (queue: string) => number;
  readonly #changed = new Set<string>();
  /** The usage under which each queue is in `#ranks`. */
  readonly #ranked = new Map<string, number>();
  /** (negated usage, queue). */
  readonly #ranks: SortedIndex<readonly [number, string], null> = createIndex(tupleKey('number', 'string').compare);

  constructor(usageOf: (queue: string) => number) {
    this.#usageOf = usageOf;
  }

  /** Must be called whenever the usage of a queue changes. */
  invalidate(queue: string): void {
    this.#changed.add(queue);
  }

  /** Undefined if no queue uses the resource. */
  largest(): string | undefined {
    for (const queue of this.#changed) {
      const before = this.#ranked.get(queue) ?? 0;
      const usage = this.#usageOf(queue);
      if (usage === before) continue;
      if (before > 0) this.#ranks.delete([-before, queue]);
      if (usage > 0) this.#ranks.put([-usage, queue], null);
      this.#ranked.set(queue, usage);
    }
    this.#changed.clear();
    const [[, largest]] = this.#ranks.first() ?? [[]];
    return largest;
  }
}
