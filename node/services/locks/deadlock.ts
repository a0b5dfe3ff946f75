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
import { CONFLICTING_MODES, EXCLUSIVE, type Mode } from './modes.js';
import type { Hold, Lock, LockOwner, LockRequest, RequestItem } from './rows.js';

/** The owner of `item` has to wait for the owner `to`, which holds the lock in mode `held`, or (0) is before it in the queue. */
export interface WaitEdge {
  readonly item: RequestItem;
  readonly blocker: LockOwner;
  readonly heldMode: Mode | 0;
}

/** A cycle: each edge leads to the owner of the next edge's request. */
export interface DeadlockCycle {
  readonly edges: readonly WaitEdge[];
  /** The waiting request of the youngest owner in the cycle. */
  readonly victim: LockRequest;
}

/** A shortest cycle through the owner, if there is one. `step` is called for each step of the search. */
export function findCycle(owner: LockOwner, onStep: () => void): DeadlockCycle | undefined {
  if (!couldBeWaitedFor(owner)) return undefined;
  const forward = searchCycle(owner, outgoingEdges, (edge) => edge.blocker);
  const backward = searchCycle(owner, incomingEdges, (edge) => edge.item.request.owner);
  let isCycleCertain = false;
  for (;;) {
    onStep();
    const forwardStep = forward.next();
    if (forwardStep.done)
      return forwardStep.value === undefined
        ? undefined
        : { edges: forwardStep.value, victim: chooseVictim(forwardStep.value) };
    if (isCycleCertain) continue;
    const backwardStep = backward.next();
    if (backwardStep.done && backwardStep.value === undefined) return undefined;
    isCycleCertain = backwardStep.done === true;
  }
}

/** False for an owner that holds nothing and is last in its queue, as most owners are that begin to wait. */
function couldBeWaitedFor({ firstHold, requests }: LockOwner): boolean {
  return firstHold !== undefined || requests.length > 1;
}

/** The request of the youngest owner. Several owners may have been given the same birth. */
function chooseVictim(edges: readonly WaitEdge[]): LockRequest {
  const requests = edges.map(({ item }) => item.request);
  return requests.reduce((a, b) => {
    const ageOrder =
      b.owner.birthIndex - a.owner.birthIndex || b.owner.session - a.owner.session || b.owner.number - a.owner.number;
    return ageOrder > 0 ? b : a;
  });
}

type EdgeIterator = (owner: LockOwner, visited: VisitedSet) => Generator<WaitEdge | undefined>;

/** Breadth-first search from `start`: the path back to `start`, or undefined. Yields at each step. */
function* searchCycle(
  start: LockOwner,
  edgesOf: EdgeIterator,
  nextOwnerOf: (edge: WaitEdge) => LockOwner,
): Generator<undefined, WaitEdge[] | undefined> {
  // An owner skips edges to itself. What `start` has looked at, other owners have to look at again: the edge back to `start` may be there.
  const visitedByStart = new VisitedSet();
  const visitedByOthers = new VisitedSet();
  const owners = [start];
  const predecessors = new Map<LockOwner, { readonly edge: WaitEdge; readonly from: LockOwner }>();
  for (let i = 0; i < owners.length; i++) {
    const from = owners[i] as LockOwner;
    for (const edge of edgesOf(from, from === start ? visitedByStart : visitedByOthers)) {
      yield;
      if (edge === undefined) continue;
      const owner = nextOwnerOf(edge);
      if (owner === start) {
        const path = [edge];
        for (let link = predecessors.get(from); link !== undefined; link = predecessors.get(link.from))
          path.push(link.edge);
        return path.reverse();
      }
      if (predecessors.has(owner)) continue;
      predecessors.set(owner, { edge, from });
      owners.push(owner);
    }
  }
  return undefined;
}

/** What a search has looked at already for each lock. */
class VisitedSet {
  readonly #locksWithVisitedHolders = new Set<Lock>();
  readonly #visitedWaiters = new Map<Lock, Record<Mode, number>>();

  /** True on the first call for a lock: its holders have not been looked at. */
  visitHolders(lock: Lock): boolean {
    const { size } = this.#locksWithVisitedHolders;
    return this.#locksWithVisitedHolders.add(lock).size > size;
  }

  /** Returns how many items of one mode were looked at, from one end of the lock's queue, and notes that `count` of them are now. */
  visitWaiters(lock: Lock, mode: Mode, count: number): number {
    const counts = getOrInsert(this.#visitedWaiters, lock, () => ({ 1: 0, 2: 0, 3: 0 }));
    const previous = counts[mode];
    counts[mode] = Math.max(previous, count);
    return previous;
  }
}

/** Edges to the owners that `owner` waits for, by request, lock, holder and place. Yields undefined for a step without an edge. */
function* outgoingEdges(owner: LockOwner, visited: VisitedSet): Generator<WaitEdge | undefined> {
  for (const { items } of owner.requests) {
    for (const item of items) {
      yield undefined;
      if (item.alreadyHeld) continue;
      const { lock, mode, order } = item;
      for (const { owner: blocker, mode: heldMode } of unvisitedConflictingHolds(lock, mode, visited)) {
        yield blocker === owner ? undefined : { item, blocker, heldMode };
      }
      for (const conflictingMode of CONFLICTING_MODES[mode]) {
        const end = lock.queue?.countAheadInMode(conflictingMode, order) ?? 0;
        for (let position = visited.visitWaiters(lock, conflictingMode, end); position < end; position++) {
          const blocker = lock.queue?.itemInMode(conflictingMode, position)?.request.owner ?? owner;
          yield blocker === owner ? undefined : { item, blocker, heldMode: 0 };
        }
      }
    }
  }
}

/** Edges from the owners that wait for `to`. */
function* incomingEdges(blocker: LockOwner, visited: VisitedSet): Generator<WaitEdge | undefined> {
  for (let hold = blocker.firstHold; hold !== undefined; hold = hold.next) {
    yield undefined;
    yield* edgesFromWaiters(blocker, hold.lock, hold.mode, hold.mode, -1, visited);
  }
  for (const { items } of blocker.requests) {
    for (const { lock, mode, order, alreadyHeld } of items) {
      yield undefined;
      if (!alreadyHeld) yield* edgesFromWaiters(blocker, lock, mode, 0, order, visited);
    }
  }
}

/** Edges from owners behind `order` in the lock's queue whose request conflicts with that mode. */
function* edgesFromWaiters(
  blocker: LockOwner,
  lock: Lock,
  mode: Mode,
  heldMode: Mode | 0,
  order: number,
  visited: VisitedSet,
): Generator<WaitEdge | undefined> {
  const { queue } = lock;
  if (queue === undefined) return;
  for (const conflictingMode of CONFLICTING_MODES[mode]) {
    const size = queue.sizeInMode(conflictingMode);
    const start = queue.countAheadInMode(conflictingMode, order + 1);
    const end = size - visited.visitWaiters(lock, conflictingMode, size - start);
    for (let position = start; position < end; position++) {
      const item = queue.itemInMode(conflictingMode, position);
      yield item === undefined || item.request.owner === blocker ? undefined : { item, blocker, heldMode };
    }
  }
}

function unvisitedConflictingHolds(lock: Lock, mode: Mode, visited: VisitedSet): readonly Hold[] {
  const { holds, strongHold } = lock;
  if (mode === EXCLUSIVE) return visited.visitHolders(lock) ? holds : [];
  return strongHold !== undefined && CONFLICTING_MODES[mode].includes(strongHold.mode) ? [strongHold] : [];
}
