/** Which line has to make room for another: the one used longest ago, or the one that SIEVE chooses. */
import type { CacheLine } from './line.js';

/** Knows all lines that are held, and chooses which has to go. */
export interface EvictionPolicy<R> {
  readonly size: number;
  add(line: CacheLine<R>): void;
  /** The line was used. Every hit takes this path. */
  touch(line: CacheLine<R>): void;
  remove(line: CacheLine<R>): void;
  /** The line that has to go next. */
  victim(): CacheLine<R> | undefined;
}

/** A list of lines, linked through the lines themselves: the newest first. */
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
    line.isListed = true;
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
    line.isListed = false;
    this.size--;
  }
}

/** Exact LRU. */
export class LruPolicy<R> extends LineList<R> implements EvictionPolicy<R> {
  touch(line: CacheLine<R>): void {
    if (this.newest === line || !line.isListed) return;
    this.remove(line);
    this.add(line);
  }

  victim(): CacheLine<R> | undefined {
    return this.oldest;
  }
}

/**
 * SIEVE (Zhang and others, NSDI 2024): a hit leaves a mark and moves nothing. A hand goes from old to new, takes marks away, and stops at the
 * first line without one. So a line that is read once goes soon, and a line that is read again stays.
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

  victim(): CacheLine<R> | undefined {
    let line = this.#hand ?? this.oldest;
    while (line?.isVisited) {
      line.isVisited = false;
      line = line.newer ?? this.oldest;
    }
    this.#hand = line;
    return line;
  }
}
