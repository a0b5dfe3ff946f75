/** The queue of a lock: waiting requests, with a line for each mode, so that a conflicting request before another one is found quickly. */
import { CONFLICTS, EXCLUSIVE, MODES, type Mode, SHARED, UPDATE } from './modes.js';

/** Gaps at the front of a line before its items move up. */
const GAPS_MAX = 64;

/** An item of a queue. */
export interface InLine {
  readonly mode: Mode;
  /** Items are sorted by this. No two have the same order. */
  readonly order: number;
}

/** A queue, ordered by `order`. */
export class LockQueue<Item extends InLine> {
  readonly #lines: Readonly<Record<Mode, Line<Item>>> = { 1: new Line(), 2: new Line(), 3: new Line() };

  get size(): number {
    return this.#lines[SHARED].size + this.#lines[UPDATE].size + this.#lines[EXCLUSIVE].size;
  }

  add(item: Item): void {
    this.#lines[item.mode].add(item);
  }

  remove(item: Item): void {
    this.#lines[item.mode].remove(item);
  }

  /** The first item of that mode. */
  first(mode: Mode): Item | undefined {
    return this.#lines[mode].at(0);
  }

  /** True when an item before `order` conflicts with that mode. */
  isBlocked(mode: Mode, order: number): boolean {
    for (const other of CONFLICTS[mode]) {
      const first = this.first(other);
      if (first !== undefined && first.order < order) return true;
    }
    return false;
  }

  /** Number of items before `order`. */
  ahead(order: number): number {
    return this.aheadIn(SHARED, order) + this.aheadIn(UPDATE, order) + this.aheadIn(EXCLUSIVE, order);
  }

  /** Number of items of that mode before `order`. */
  aheadIn(mode: Mode, order: number): number {
    return this.#lines[mode].ahead(order);
  }

  /** Number of items of that mode. */
  sizeOf(mode: Mode): number {
    return this.#lines[mode].size;
  }

  /** The item at that place among those of the mode, from 0. */
  at(mode: Mode, place: number): Item | undefined {
    return this.#lines[mode].at(place);
  }

  /** The items of that mode before `order`, as a copy. */
  before(mode: Mode, order: number): readonly Item[] {
    return this.#lines[mode].before(order);
  }

  /** The items that may be served next, before the first exclusive one: all shared ones and the first update one, as a copy. */
  beforeExclusive(): readonly Item[] {
    const end = this.first(EXCLUSIVE)?.order ?? Number.POSITIVE_INFINITY;
    const shared = this.before(SHARED, end);
    const update = this.first(UPDATE);
    if (update === undefined || update.order > end) return shared;
    const place = this.aheadIn(SHARED, update.order);
    return [...shared.slice(0, place), update, ...shared.slice(place)];
  }

  /** The first `count` items of the queue. */
  front(count: number): Item[] {
    const items = MODES.flatMap((mode) => this.#lines[mode].slice(count));
    return items.sort((a, b) => a.order - b.order).slice(0, count);
  }
}

/** Items of one mode by order. An item that leaves from the front leaves a gap, so that a long line is not moved each time. */
class Line<Item extends InLine> {
  #items: (Item | undefined)[] = [];
  #gaps = 0;

  get size(): number {
    return this.#items.length - this.#gaps;
  }

  at(place: number): Item | undefined {
    return this.#items[this.#gaps + place];
  }

  add(item: Item): void {
    const place = this.ahead(item.order);
    if (place === this.size) this.#items.push(item);
    else this.#items.splice(this.#gaps + place, 0, item);
  }

  remove(item: Item): void {
    const place = this.ahead(item.order);
    if (this.at(place) !== item) return;
    if (place > 0) {
      this.#items.splice(this.#gaps + place, 1);
      return;
    }
    this.#items[this.#gaps++] = undefined;
    if (this.#gaps < GAPS_MAX || this.#gaps < this.size) return;
    this.#items = this.#items.slice(this.#gaps);
    this.#gaps = 0;
  }

  /** Number of items before `order`. */
  ahead(order: number): number {
    let low = 0;
    let high = this.size;
    // New items mostly come last.
    if (high > 0 && (this.at(high - 1) as Item).order < order) return high;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((this.at(middle) as Item).order < order) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  before(order: number): readonly Item[] {
    return this.slice(this.ahead(order));
  }

  slice(count: number): readonly Item[] {
    return this.#items.slice(this.#gaps, this.#gaps + count) as Item[];
  }
}
