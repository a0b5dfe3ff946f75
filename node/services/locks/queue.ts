/** The queue of a lock: waiting requests, with a line for each mode, so that a conflicting request before another one is found quickly. */
import { CONFLICTING_MODES, EXCLUSIVE, MODES, type Mode, SHARED, UPDATE } from './modes.js';

/** Gaps at the front of a line before its items move up. */
const GAPS_MAX = 64;

/** An item of a queue. */
export interface WaitQueueItem {
  readonly mode: Mode;
  /** Items are sorted by this. No two have the same order. */
  readonly order: number;
}

/** A queue, ordered by `order`. */
export class LockWaitQueue<Item extends WaitQueueItem> {
  readonly #listsByMode: Readonly<Record<Mode, WaiterList<Item>>> = {
    1: new WaiterList(),
    2: new WaiterList(),
    3: new WaiterList(),
  };

  get size(): number {
    return this.#listsByMode[SHARED].size + this.#listsByMode[UPDATE].size + this.#listsByMode[EXCLUSIVE].size;
  }

  add(item: Item): void {
    this.#listsByMode[item.mode].add(item);
  }

  remove(item: Item): void {
    this.#listsByMode[item.mode].remove(item);
  }

  /** The first item of that mode. */
  firstInMode(mode: Mode): Item | undefined {
    return this.#listsByMode[mode].at(0);
  }

  /** True when an item before `order` conflicts with that mode. */
  isBlocked(mode: Mode, order: number): boolean {
    for (const conflictingMode of CONFLICTING_MODES[mode]) {
      const earliest = this.firstInMode(conflictingMode);
      if (earliest !== undefined && earliest.order < order) return true;
    }
    return false;
  }

  /** Number of items before `order`. */
  countAhead(order: number): number {
    return (
      this.countAheadInMode(SHARED, order) +
      this.countAheadInMode(UPDATE, order) +
      this.countAheadInMode(EXCLUSIVE, order)
    );
  }

  /** Number of items of that mode before `order`. */
  countAheadInMode(mode: Mode, order: number): number {
    return this.#listsByMode[mode].countAhead(order);
  }

  /** Number of items of that mode. */
  sizeInMode(mode: Mode): number {
    return this.#listsByMode[mode].size;
  }

  /** The item at that place among those of the mode, from 0. */
  itemInMode(mode: Mode, position: number): Item | undefined {
    return this.#listsByMode[mode].at(position);
  }

  /** The items of that mode before `order`, as a copy. */
  itemsAhead(mode: Mode, order: number): readonly Item[] {
    return this.#listsByMode[mode].itemsAhead(order);
  }

  /** The items that may be served next, before the first exclusive one: all shared ones and the first update one, as a copy. */
  grantCandidates(): readonly Item[] {
    const end = this.firstInMode(EXCLUSIVE)?.order ?? Number.POSITIVE_INFINITY;
    const shared = this.itemsAhead(SHARED, end);
    const update = this.firstInMode(UPDATE);
    if (update === undefined || update.order > end) return shared;
    const position = this.countAheadInMode(SHARED, update.order);
    return [...shared.slice(0, position), update, ...shared.slice(position)];
  }

  /** The first `count` items of the queue. */
  firstItems(count: number): Item[] {
    const items = MODES.flatMap((mode) => this.#listsByMode[mode].firstItems(count));
    return items.sort((a, b) => a.order - b.order).slice(0, count);
  }
}

/** Items of one mode by order. An item that leaves from the front leaves a gap, so that a long line is not moved each time. */
class WaiterList<Item extends WaitQueueItem> {
  #items: (Item | undefined)[] = [];
  #gaps = 0;

  get size(): number {
    return this.#items.length - this.#gaps;
  }

  at(position: number): Item | undefined {
    return this.#items[this.#gaps + position];
  }

  add(item: Item): void {
    const position = this.countAhead(item.order);
    if (position === this.size) this.#items.push(item);
    else this.#items.splice(this.#gaps + position, 0, item);
  }

  remove(item: Item): void {
    const position = this.countAhead(item.order);
    if (this.at(position) !== item) return;
    if (position > 0) {
      this.#items.splice(this.#gaps + position, 1);
      return;
    }
    this.#items[this.#gaps++] = undefined;
    if (this.#gaps < GAPS_MAX || this.#gaps < this.size) return;
    this.#items = this.#items.slice(this.#gaps);
    this.#gaps = 0;
  }

  /** Number of items before `order`. */
  countAhead(order: number): number {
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

  itemsAhead(order: number): readonly Item[] {
    return this.firstItems(this.countAhead(order));
  }

  firstItems(count: number): readonly Item[] {
    return this.#items.slice(this.#gaps, this.#gaps + count) as Item[];
  }
}
