/** Orders what waits for a shared resource, so that small items pass large ones and transfers take turns. */
import { FairShare, type Flow } from '../../util/fair-share.js';
import { getOrInsert } from '../../util/maps.js';

interface Waiter {
  readonly bytes: number;
  readonly start: () => void;
}

class SizeClass implements Flow {
  paidAt = 0;
  /** The owner whose turn it is comes first. */
  readonly waitersByOwner = new Map<object, Set<Waiter>>();
  /** Is always at the first owner. A new iterator would have to skip all deleted entries. */
  readonly cursor = this.waitersByOwner.entries();
}

/** Sizes in one class differ by less than a factor of two. */
export function sizeClassOf(bytes: number): number {
  return 32 - Math.clz32(Math.max(bytes, 1) - 1);
}

/** The size classes get equal shares by bytes. Within a class, the owners take turns. */
export class TurnQueue {
  readonly #classes = new Map<number, SizeClass>();
  readonly #fairShare = new FairShare();
  #length = 0;

  get isEmpty(): boolean {
    return this.#length === 0;
  }

  /** Returns a function that removes the waiter, unless it has started. */
  add(owner: object, bytes: number, start: () => void): () => void {
    const { waitersByOwner } = getOrInsert(this.#classes, sizeClassOf(bytes), () => new SizeClass());
    const waiters = getOrInsert(waitersByOwner, owner, () => new Set());
    const waiter = { bytes, start };
    waiters.add(waiter);
    this.#length++;
    return () => {
      if (!waiters.delete(waiter)) return;
      this.#length--;
      if (waiters.size === 0) waitersByOwner.delete(owner);
    };
  }

  /** Removes and starts the next waiter. Returns false if there is none. */
  startNext(): boolean {
    const sizeClass = this.#fairShare.next(this.#classes.values(), ({ waitersByOwner }) => waitersByOwner.size > 0);
    if (sizeClass === undefined) return false;
    const { waitersByOwner } = sizeClass;
    const [owner, waiters] = sizeClass.cursor.next().value as [object, Set<Waiter>];
    const waiter = waiters.values().next().value as Waiter;
    waiters.delete(waiter);
    this.#length--;
    waitersByOwner.delete(owner);
    if (waiters.size > 0) waitersByOwner.set(owner, waiters);
    this.#fairShare.charge(sizeClass, waiter.bytes);
    waiter.start();
    return true;
  }
}
