/** The wait queue of a lock. It keeps one sorted list per mode, to find conflicting earlier requests quickly. */

import { lowerBound } from '../../../protocol/util/binary-search.js';
import { CONFLICTING_MODES, EXCLUSIVE, MODES, type Mode, SHARED, UPDATE } from './modes.js';

/** Minimum number of empty slots at the front of a list before the list is compacted. */
const COMPACTION_EMPTY_SLOTS_MIN = 64;

export interface WaitQueueItem {
  readonly mode: Mode;
  /** The sort key within a wait queue. Unique in that queue. */
  readonly order: number;
}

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

  firstInMode(mode: Mode): Item | undefined {
    return this.#listsByMode[mode].at(0);
  }

  /** True if a waiter ahead of `order` conflicts with `mode`. */
  isBlocked(mode: Mode, order: number): boolean {
    for (const conflictingMode of CONFLICTING_MODES[mode]) {
      const earliest = this.firstInMode(conflictingMode);
      if (earliest !== undefined && earliest.order < order) return true;
    }
    return false;
  }

  countAhead(order: number): number {
    return (
      this.countAheadInMode(SHARED, order) +
      this.countAheadInMode(UPDATE, order) +
      this.countAheadInMode(EXCLUSIVE, order)
    );
  }

  countAheadInMode(mode: Mode, order: number): number {
    return this.#listsByMode[mode].countAhead(order);
  }

  sizeInMode(mode: Mode): number {
    return this.#listsByMode[mode].size;
  }

  itemInMode(mode: Mode, position: number): Item | undefined {
    return this.#listsByMode[mode].at(position);
  }

  itemsAhead(mode: Mode, order: number): readonly Item[] {
    return this.#listsByMode[mode].itemsAhead(order);
  }

  /** Returns the waiters that may be grantable before the first exclusive one: all shared, and the first update. */
  grantCandidates(): readonly Item[] {
    const end = this.firstInMode(EXCLUSIVE)?.order ?? Number.POSITIVE_INFINITY;
    const shared = this.itemsAhead(SHARED, end);
    const update = this.firstInMode(UPDATE);
    if (update === undefined || update.order > end) return shared;
    const position = this.countAheadInMode(SHARED, update.order);
    return [...shared.slice(0, position), update, ...shared.slice(position)];
  }

  /** Tests the waiters for which an item in `mode` at `order` can have been the last blocker in this queue. */
  someUnblocked(mode: Mode, order: number, test: (item: Item) => boolean): boolean {
    const [update, exclusive] = [this.firstInMode(UPDATE), this.firstInMode(EXCLUSIVE)];
    if ((exclusive !== undefined && test(exclusive)) || (update !== undefined && test(update))) return true;
    if (mode !== EXCLUSIVE) return false;
    const end = this.countAheadInMode(SHARED, exclusive?.order ?? Number.POSITIVE_INFINITY);
    for (let position = this.countAheadInMode(SHARED, order); position < end; position++)
      if (test(this.itemInMode(SHARED, position) as Item)) return true;
    return false;
  }

  firstItems(count: number): Item[] {
    const items = MODES.flatMap((mode) => this.#listsByMode[mode].firstItems(count));
    return items.sort((a, b) => a.order - b.order).slice(0, count);
  }
}

/** The waiters of one mode, sorted by `order`. Removal at the front leaves a gap, to avoid shifting a long array. */
class WaiterList<Item extends WaitQueueItem> {
  #items: (Item | undefined)[] = [];
  #headOffset = 0;

  get size(): number {
    return this.#items.length - this.#headOffset;
  }

  at(position: number): Item | undefined {
    return this.#items[this.#headOffset + position];
  }

  add(item: Item): void {
    const position = this.countAhead(item.order);
    if (position === this.size) this.#items.push(item);
    else this.#items.splice(this.#headOffset + position, 0, item);
  }

  remove(item: Item): void {
    const position = this.countAhead(item.order);
    if (this.at(position) !== item) return;
    if (position > 0) {
      this.#items.splice(this.#headOffset + position, 1);
      return;
    }
    this.#items[this.#headOffset++] = undefined;
    if (this.#headOffset < COMPACTION_EMPTY_SLOTS_MIN || this.#headOffset < this.size) return;
    this.#items = this.#items.slice(this.#headOffset);
    this.#headOffset = 0;
  }

  countAhead(order: number): number {
    const { size } = this;
    // Fast path: new waiters usually go last.
    if (size > 0 && (this.at(size - 1) as Item).order < order) return size;
    return lowerBound(size, (i) => (this.at(i) as Item).order < order);
  }

  itemsAhead(order: number): readonly Item[] {
    return this.firstItems(this.countAhead(order));
  }

  firstItems(count: number): readonly Item[] {
    return this.#items.slice(this.#headOffset, this.#headOffset + count) as Item[];
  }
}
