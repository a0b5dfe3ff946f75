/** Ranks queues by the share of a limit that they use, without visiting the queues that have not changed. */
import type { QueueLevel, ResourceLevel } from '../../../engine/service.js';
import { createIndex, type SortedIndex } from '../../../engine/tables/table.js';
import { tupleKey } from '../../../engine/tables/table-keys.js';

/** Most queues are nearly empty. Leaving them out spares their changes an update of the index. */
const RANKED_SHARE_MIN = 0.01;
const LISTED_QUEUES_MAX = 8;
/** Bounds the work of a read, and the memory of a replica that is never read. */
const CHANGED_QUEUES_MAX = 1024;

interface Ranking<N> {
  readonly name: N;
  readonly shareByQueue: Map<string, number>;
  /** Keys are (negated share, queue), so that the fullest queue sorts first. */
  readonly index: SortedIndex<readonly [number, string], null>;
}

export class FullestQueues<N extends string> {
  readonly #rankings: readonly Ranking<N>[];
  readonly #levelsOf: (queue: string) => Record<N, ResourceLevel>;
  readonly #changedQueues = new Set<string>();

  /** There is one ranking for each of `names`. */
  constructor(names: readonly N[], levelsOf: (queue: string) => Record<N, ResourceLevel>) {
    const { compare } = tupleKey('number', 'string');
    this.#rankings = names.map((name) => ({ name, shareByQueue: new Map(), index: createIndex(compare) }));
    this.#levelsOf = levelsOf;
  }

  /** Must be called after each change of a queue's usage or limits. */
  readonly invalidate = (queue: string): void => {
    if (this.#changedQueues.size >= CHANGED_QUEUES_MAX) this.#rankChangedQueues();
    this.#changedQueues.add(queue);
  };

  /** Returns the first queues of a ranking, fullest first. */
  list(name: N): QueueLevel[] {
    this.#rankChangedQueues();
    const levels: QueueLevel[] = [];
    for (const [[, queue]] of this.#rankings.find((ranking) => ranking.name === name)?.index.scan() ?? [])
      if (levels.push({ queue, ...this.#levelsOf(queue)[name] }) === LISTED_QUEUES_MAX) break;
    return levels;
  }

  #rankChangedQueues(): void {
    for (const queue of this.#changedQueues) {
      const levels = this.#levelsOf(queue);
      for (const ranking of this.#rankings) setShare(ranking, queue, levels[ranking.name]);
    }
    this.#changedQueues.clear();
  }
}

function setShare({ shareByQueue, index }: Ranking<string>, queue: string, { held, limit }: ResourceLevel): void {
  const share = held / limit;
  const previous = shareByQueue.get(queue);
  if (share === previous) return;
  if (previous !== undefined) {
    shareByQueue.delete(queue);
    index.delete([-previous, queue]);
  }
  if (share >= RANKED_SHARE_MIN) {
    shareByQueue.set(queue, share);
    index.put([-share, queue], null);
  }
}
