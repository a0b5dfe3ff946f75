/**
 * The holds of one lock, sorted by session and owner number. Nearly all locks have a few holds, which take the least
 * memory in an array. Thousands of shared holds need an index, because each change would shift the rest of an array.
 */

import { lowerBound } from '../../../protocol/util/binary-search.js';
import { MemoryIndex } from '../../engine/tables/table.js';

const ARRAY_HOLDS_MAX = 512;

interface Owner {
  readonly session: number;
  readonly number: number;
}

interface Hold {
  readonly owner: Owner;
}

export type LockHolds<H extends Hold> = H[] | HoldIndex<H>;

/** Can be read like an array of holds. */
class HoldIndex<H extends Hold> {
  readonly byOwner = new MemoryIndex<Owner, H>(compareOwners);

  constructor(holds: readonly H[]) {
    for (const hold of holds) this.byOwner.put(hold.owner, hold);
  }

  get length(): number {
    return this.byOwner.size;
  }

  *[Symbol.iterator](): IterableIterator<H> {
    for (const [, hold] of this.byOwner.scan()) yield hold;
  }

  slice(start: number, end: number): H[] {
    return this.byOwner.slice(start, end);
  }
}

/** Adds a hold, and returns the collection that replaces `holds`. */
export function withHold<H extends Hold>(holds: LockHolds<H>, hold: H): LockHolds<H> {
  // A one-element array literal takes a fifth of the memory of an array that has grown by insertion.
  if (holds.length === 0) return [hold];
  if (!Array.isArray(holds)) holds.byOwner.put(hold.owner, hold);
  else if (holds.length < ARRAY_HOLDS_MAX) holds.splice(positionOf(holds, hold.owner), 0, hold);
  else return new HoldIndex([...holds, hold]);
  return holds;
}

export function deleteHold<H extends Hold>(holds: LockHolds<H>, { owner }: H): void {
  if (!Array.isArray(holds)) holds.byOwner.delete(owner);
  else if (holds.length === 1) holds.pop();
  else holds.splice(positionOf(holds, owner), 1);
}

export function holdOfOwner<H extends Hold>(holds: LockHolds<H>, owner: Owner): H | undefined {
  const hold = Array.isArray(holds) ? holds[positionOf(holds, owner)] : holds.byOwner.get(owner);
  return hold?.owner === owner ? hold : undefined;
}

/** Yields the holds of `owner` and all later owners. The loop can delete the current hold. */
export function* holdsFrom<H extends Hold>(holds: LockHolds<H>, owner: Owner): Iterable<H> {
  if (Array.isArray(holds)) yield* holds.slice(positionOf(holds, owner));
  else for (const [, hold] of holds.byOwner.scan(owner)) yield hold;
}

/** Binary search for the index of the owner's hold, or for its insertion point. */
function positionOf(holds: readonly Hold[], owner: Owner): number {
  return lowerBound(holds.length, (i) => compareOwners((holds[i] as Hold).owner, owner) < 0);
}

function compareOwners(a: Owner, b: Owner): number {
  return a.session - b.session || a.number - b.number;
}
