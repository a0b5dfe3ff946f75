/**
 * Detects deadlocks: cycles of lock owners that wait for each other. The log entry that closes a cycle detects it.
 *
 * The wait-for graph is not stored. A request waits for every other owner that holds one of its locks in a conflicting
 * mode, or has a conflicting request ahead of it in a wait queue. Every edge that a command adds starts or ends at the
 * command's owner, because its request goes last in each queue, or ahead of all requests that are not conversions. A
 * grant adds no edge, because the requests behind it already waited for its owner. So every new cycle includes the
 * command's owner, and one search from that owner is enough.
 *
 * The search alternates between two directions: forward to the owners that this owner waits for, and backward to the
 * owners that wait for it. If either direction runs out of edges, there is no cycle. So neither a lock with thousands
 * of waiters nor an owner with thousands of holds is enough to make the search long. If there is a cycle, the forward
 * search finds a shortest one.
 */
import { getOrInsert } from '../../../protocol/util/maps.js';
import type { HoldRecord, LockOwner, LockRecord, LockRequest, RequestItem } from './model.js';
import { CONFLICTING_MODES, EXCLUSIVE, type Mode } from './modes.js';

/** The owner of `item` waits for `blocker`, which holds the lock in `heldMode`, or is ahead in the queue (mode 0). */
export interface WaitForEdge {
  readonly item: RequestItem;
  readonly blocker: LockOwner;
  readonly heldMode: Mode | 0;
}

/** A cycle in the wait-for graph. The blocker of each edge owns the request of the next edge. */
export interface DeadlockCycle {
  readonly edges: readonly WaitForEdge[];
  /** The request to fail: the waiting request of the youngest owner in the deadlock cycle. */
  readonly victim: LockRequest;
}

/** Returns a shortest deadlock cycle that includes `owner`, if any. Calls `onStep` for each search step. */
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

/** False if no request can be waiting for the owner, because it has no hold and only its new request (typical). */
function couldBeWaitedFor({ firstHold, requests }: LockOwner): boolean {
  return firstHold !== undefined || requests.length > 1;
}

/** Returns the youngest owner's request. Owners can share a birth index, so session and owner number break ties. */
function chooseVictim(edges: readonly WaitForEdge[]): LockRequest {
  const requests = edges.map(({ item }) => item.request);
  return requests.reduce((a, b) => {
    const ageOrder =
      b.owner.birthIndex - a.owner.birthIndex || b.owner.session - a.owner.session || b.owner.number - a.owner.number;
    return ageOrder > 0 ? b : a;
  });
}

type EdgeIterator = (owner: LockOwner, visited: VisitedSet) => Generator<WaitForEdge | undefined>;

/** Breadth-first search for a path from `start` back to `start`. Yields after each step. */
function* searchCycle(
  start: LockOwner,
  edgesOf: EdgeIterator,
  nextOwnerOf: (edge: WaitForEdge) => LockOwner,
): Generator<undefined, WaitForEdge[] | undefined> {
  // `start` skips edges to itself, so it has its own visited set. A shared set would hide other owners' edges to it.
  const visitedByStart = new VisitedSet();
  const visitedByOthers = new VisitedSet();
  const owners = [start];
  const predecessors = new Map<LockOwner, { readonly edge: WaitForEdge; readonly from: LockOwner }>();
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

/** The holders and wait queue items of each lock that a deadlock search has already visited. */
class VisitedSet {
  readonly #locksWithVisitedHolders = new Set<LockRecord>();
  readonly #visitedWaiters = new Map<LockRecord, Record<Mode, number>>();

  /** Marks the lock's holders as visited. Returns false if they already were. */
  visitHolders(lock: LockRecord): boolean {
    const { size } = this.#locksWithVisitedHolders;
    return this.#locksWithVisitedHolders.add(lock).size > size;
  }

  /** Marks `count` waiters of `mode` as visited, from one end of the wait queue. Returns the previous count. */
  visitWaiters(lock: LockRecord, mode: Mode, count: number): number {
    const counts = getOrInsert(this.#visitedWaiters, lock, () => ({ 1: 0, 2: 0, 3: 0 }));
    const previous = counts[mode];
    counts[mode] = Math.max(previous, count);
    return previous;
  }
}

/** Yields edges to the owners that `owner` waits for, in a fixed order, and undefined for a step without an edge. */
function* outgoingEdges(owner: LockOwner, visited: VisitedSet): Generator<WaitForEdge | undefined> {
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

function* incomingEdges(blocker: LockOwner, visited: VisitedSet): Generator<WaitForEdge | undefined> {
  for (let hold = blocker.firstHold; hold !== undefined; hold = hold.nextOfOwner) {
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

/** Yields edges from the owners whose requests are after `order` in the lock's wait queue and conflict with `mode`. */
function* edgesFromWaiters(
  blocker: LockOwner,
  lock: LockRecord,
  mode: Mode,
  heldMode: Mode | 0,
  order: number,
  visited: VisitedSet,
): Generator<WaitForEdge | undefined> {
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

function unvisitedConflictingHolds(lock: LockRecord, mode: Mode, visited: VisitedSet): Iterable<HoldRecord> {
  const { holds, updateOrExclusiveHold } = lock;
  if (mode === EXCLUSIVE) return visited.visitHolders(lock) ? holds : [];
  return updateOrExclusiveHold !== undefined && CONFLICTING_MODES[mode].includes(updateOrExclusiveHold.mode)
    ? [updateOrExclusiveHold]
    : [];
}
