/**
 * Deadlocks: owners that wait for each other in a cycle. The entry that closes a cycle also finds it.
 *
 * No graph is stored. A request waits for every other owner that holds one of its locks in a conflicting mode, and for every owner that is before it in a queue
 * with a conflicting request. All edges that a command adds begin or end at its owner, because its request comes last in each queue, or before all requests
 * that are no conversions. Granting a request adds no edge, because the requests behind it waited for its owner already. So a new cycle goes through the owner
 * of the command, and one search from there is enough.
 *
 * The search goes both ways at once, step by step: forward to the owners that this owner waits for, and back to those that wait for it. As soon as either
 * direction comes to an end, there is no cycle. So neither a lock with thousands of waiting requests nor an owner with thousands of holds makes the search long
 * by itself. If there is a cycle, the search forward finds a shortest one.
 */
import { getOrInsert } from '../../../protocol/maps.js';
import { CONFLICTS, EXCLUSIVE, type Mode } from './modes.js';
import type { Hold, Item, Lock, Owner, Request } from './rows.js';

/** The owner of `item` has to wait for the owner `to`, which holds the lock in mode `held`, or (0) is before it in the queue. */
export interface Edge {
  readonly item: Item;
  readonly to: Owner;
  readonly held: Mode | 0;
}

/** A cycle: each edge leads to the owner of the next edge's request. */
export interface Cycle {
  readonly edges: readonly Edge[];
  /** The waiting request of the youngest owner in the cycle. */
  readonly victim: Request;
}

/** A shortest cycle through the owner, if there is one. `step` is called for each step of the search. */
export function findCycle(owner: Owner, step: () => void): Cycle | undefined {
  if (!couldBeWaitedFor(owner)) return undefined;
  const forward = search(owner, waitsFor, (edge) => edge.to);
  const back = search(owner, isWaitedForBy, (edge) => edge.item.request.owner);
  let backFound = false;
  for (;;) {
    step();
    const ahead = forward.next();
    if (ahead.done)
      return ahead.value === undefined ? undefined : { edges: ahead.value, victim: youngest(ahead.value) };
    if (backFound) continue;
    const behind = back.next();
    if (behind.done && behind.value === undefined) return undefined;
    backFound = behind.done === true;
  }
}

/** False for an owner that holds nothing and is last in its queue, as most owners are that begin to wait. */
function couldBeWaitedFor({ first, requests }: Owner): boolean {
  return first !== undefined || requests.length > 1;
}

/** The request of the youngest owner. Several owners may have been given the same birth. */
function youngest(edges: readonly Edge[]): Request {
  const requests = edges.map(({ item }) => item.request);
  return requests.reduce((a, b) => {
    const younger =
      b.owner.birth - a.owner.birth || b.owner.session - a.owner.session || b.owner.number - a.owner.number;
    return younger > 0 ? b : a;
  });
}

type EdgesOf = (owner: Owner, seen: Seen) => Generator<Edge | undefined>;

/** Breadth-first search from `start`: the path back to `start`, or undefined. Yields at each step. */
function* search(start: Owner, edgesOf: EdgesOf, far: (edge: Edge) => Owner): Generator<undefined, Edge[] | undefined> {
  // An owner skips edges to itself. What `start` has looked at, other owners have to look at again: the edge back to `start` may be there.
  const seenByStart = new Seen();
  const seenByOthers = new Seen();
  const owners = [start];
  const found = new Map<Owner, { readonly edge: Edge; readonly from: Owner }>();
  for (let i = 0; i < owners.length; i++) {
    const from = owners[i] as Owner;
    for (const edge of edgesOf(from, from === start ? seenByStart : seenByOthers)) {
      yield;
      if (edge === undefined) continue;
      const owner = far(edge);
      if (owner === start) {
        const way = [edge];
        for (let at = found.get(from); at !== undefined; at = found.get(at.from)) way.push(at.edge);
        return way.reverse();
      }
      if (found.has(owner)) continue;
      found.set(owner, { edge, from });
      owners.push(owner);
    }
  }
  return undefined;
}

/** What a search has looked at already for each lock. */
class Seen {
  readonly #holders = new Set<Lock>();
  readonly #lines = new Map<Lock, Record<Mode, number>>();

  /** True on the first call for a lock: its holders have not been looked at. */
  isFirst(lock: Lock): boolean {
    const { size } = this.#holders;
    return this.#holders.add(lock).size > size;
  }

  /** Returns how many items of one mode were looked at, from one end of the lock's queue, and notes that `count` of them are now. */
  inLine(lock: Lock, mode: Mode, count: number): number {
    const counts = getOrInsert(this.#lines, lock, () => ({ 1: 0, 2: 0, 3: 0 }));
    const before = counts[mode];
    counts[mode] = Math.max(before, count);
    return before;
  }
}

/** Edges to the owners that `owner` waits for, by request, lock, holder and place. Yields undefined for a step without an edge. */
function* waitsFor(owner: Owner, seen: Seen): Generator<Edge | undefined> {
  for (const { items } of owner.requests) {
    for (const item of items) {
      yield undefined;
      if (item.covered) continue;
      const { lock, mode, order } = item;
      for (const { owner: to, mode: held } of holdersAgainst(lock, mode, seen)) {
        yield to === owner ? undefined : { item, to, held };
      }
      for (const other of CONFLICTS[mode]) {
        const end = lock.queue?.aheadIn(other, order) ?? 0;
        for (let place = seen.inLine(lock, other, end); place < end; place++) {
          const to = lock.queue?.at(other, place)?.request.owner ?? owner;
          yield to === owner ? undefined : { item, to, held: 0 };
        }
      }
    }
  }
}

/** Edges from the owners that wait for `to`. */
function* isWaitedForBy(to: Owner, seen: Seen): Generator<Edge | undefined> {
  for (let hold = to.first; hold !== undefined; hold = hold.next) {
    yield undefined;
    yield* edgesInto(to, hold.lock, hold.mode, hold.mode, -1, seen);
  }
  for (const { items } of to.requests) {
    for (const { lock, mode, order, covered } of items) {
      yield undefined;
      if (!covered) yield* edgesInto(to, lock, mode, 0, order, seen);
    }
  }
}

/** Edges from owners behind `order` in the lock's queue whose request conflicts with that mode. */
function* edgesInto(
  to: Owner,
  lock: Lock,
  mode: Mode,
  held: Mode | 0,
  order: number,
  seen: Seen,
): Generator<Edge | undefined> {
  const { queue } = lock;
  if (queue === undefined) return;
  for (const other of CONFLICTS[mode]) {
    const size = queue.sizeOf(other);
    const start = queue.aheadIn(other, order + 1);
    const end = size - seen.inLine(lock, other, size - start);
    for (let place = start; place < end; place++) {
      const item = queue.at(other, place);
      yield item === undefined || item.request.owner === to ? undefined : { item, to, held };
    }
  }
}

function holdersAgainst(lock: Lock, mode: Mode, seen: Seen): readonly Hold[] {
  const { holds, strong } = lock;
  if (mode === EXCLUSIVE) return seen.isFirst(lock) ? holds : [];
  return strong !== undefined && CONFLICTS[mode].includes(strong.mode) ? [strong] : [];
}
