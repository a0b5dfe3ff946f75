/** The eviction policies of a cache: LRU and SIEVE. */
import type { CacheLine } from './cache-line.js';

export interface EvictionPolicy<R> {
  readonly size: number;
  readonly newest: CacheLine<R> | undefined;
  add(line: CacheLine<R>): void;
  /** Records a use of the cache line. This is on the hot path of every cache hit. */
  touch(line: CacheLine<R>): void;
  remove(line: CacheLine<R>): void;
  nextToEvict(): CacheLine<R> | undefined;
}

/** An intrusive doubly linked list of cache lines, newest first. */
class LineList<R> {
  size = 0;
  newest: CacheLine<R> | undefined;
  oldest: CacheLine<R> | undefined;

  add(line: CacheLine<R>): void {
    line.older = this.newest;
    line.newer = undefined;
    if (this.newest === undefined) this.oldest = line;
    else this.newest.newer = line;
    this.newest = line;
    line.isInEvictionList = true;
    this.size++;
  }

  remove(line: CacheLine<R>): void {
    const { newer, older } = line;
    if (newer === undefined) this.newest = older;
    else newer.older = older;
    if (older === undefined) this.oldest = newer;
    else older.newer = newer;
    line.newer = undefined;
    line.older = undefined;
    line.isInEvictionList = false;
    this.size--;
  }
}

export class LruPolicy<R> extends LineList<R> implements EvictionPolicy<R> {
  touch(line: CacheLine<R>): void {
    if (this.newest === line || !line.isInEvictionList) return;
    this.remove(line);
    this.add(line);
  }

  nextToEvict(): CacheLine<R> | undefined {
    return this.oldest;
  }
}

/**
 * SIEVE (Zhang et al., NSDI 2024). A hit only sets a flag. A hand moves from old to new cache lines, clears the flags,
 * and evicts the first without one. A key that is read only once is thus evicted soon, and a key that is reread stays.
 */
export class SievePolicy<R> extends LineList<R> implements EvictionPolicy<R> {
  #hand: CacheLine<R> | undefined;

  override add(line: CacheLine<R>): void {
    line.isVisited = false;
    super.add(line);
  }

  touch(line: CacheLine<R>): void {
    line.isVisited = true;
  }

  override remove(line: CacheLine<R>): void {
    if (this.#hand === line) this.#hand = line.newer;
    super.remove(line);
  }

  nextToEvict(): CacheLine<R> | undefined {
    let line = this.#hand ?? this.oldest;
    while (line?.isVisited) {
      line.isVisited = false;
      line = line.newer ?? this.oldest;
    }
    this.#hand = line;
    return line;
  }
}
