/** Which line has to make room for another: the one used longest ago, or the one that SIEVE chooses. */
import type { Line } from './line.js';

/** Knows all lines that are held, and chooses which has to go. */
export interface Policy<R> {
  readonly size: number;
  add(line: Line<R>): void;
  /** The line was used. Every hit takes this path. */
  touch(line: Line<R>): void;
  remove(line: Line<R>): void;
  /** The line that has to go next. */
  victim(): Line<R> | undefined;
}

/** A list of lines, linked through the lines themselves: the newest first. */
class Chain<R> {
  size = 0;
  newest: Line<R> | undefined;
  oldest: Line<R> | undefined;

  add(line: Line<R>): void {
    line.older = this.newest;
    line.newer = undefined;
    if (this.newest === undefined) this.oldest = line;
    else this.newest.newer = line;
    this.newest = line;
    line.listed = true;
    this.size++;
  }

  remove(line: Line<R>): void {
    const { newer, older } = line;
    if (newer === undefined) this.newest = older;
    else newer.older = older;
    if (older === undefined) this.oldest = newer;
    else older.newer = newer;
    line.newer = undefined;
    line.older = undefined;
    line.listed = false;
    this.size--;
  }
}

/** Exact LRU. */
export class Lru<R> extends Chain<R> implements Policy<R> {
  touch(line: Line<R>): void {
    if (this.newest === line || !line.listed) return;
    this.remove(line);
    this.add(line);
  }

  victim(): Line<R> | undefined {
    return this.oldest;
  }
}

/**
 * SIEVE (Zhang and others, NSDI 2024): a hit leaves a mark and moves nothing. A hand goes from old to new, takes marks away, and stops at the
 * first line without one. So a line that is read once goes soon, and a line that is read again stays.
 */
export class Sieve<R> extends Chain<R> implements Policy<R> {
  #hand: Line<R> | undefined;

  override add(line: Line<R>): void {
    line.used = false;
    super.add(line);
  }

  touch(line: Line<R>): void {
    line.used = true;
  }

  override remove(line: Line<R>): void {
    if (this.#hand === line) this.#hand = line.newer;
    super.remove(line);
  }

  victim(): Line<R> | undefined {
    let line = this.#hand ?? this.oldest;
    while (line?.used) {
      line.used = false;
      line = line.newer ?? this.oldest;
    }
    this.#hand = line;
    return line;
  }
}
