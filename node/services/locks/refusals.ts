/** Refusals of lock requests, in words and with data: what happened, to which lock, and which owners are in the way. */
import { clipText } from '../../../protocol/fields.js';
import { LIMITS } from '../../../protocol/limits.js';
import { lockModeName } from '../../../protocol/services/locks.js';
import { type Outcome, rejection } from '../machine.js';
import type { DeadlockCycle, WaitEdge } from './deadlock.js';
import { conflictingHolds, type LockOwner, type LockRequest, type RequestItem } from './rows.js';

/** Most holders that a refusal names. */
const HOLDERS_IN_DETAILS_MAX = 8;
/** Most owners of a cycle that a refusal names; `length` tells how many there are. */
const CYCLE_IN_DETAILS_MAX = 100;
/** Most owners of a cycle that its message names. */
const CYCLE_IN_MESSAGE_MAX = 8;

/** The name that a session's client gave itself. */
export type ClientNameLookup = (session: number) => string;

export class LockRejections {
  readonly #clientOf: ClientNameLookup;

  constructor(clientOf: ClientNameLookup) {
    this.#clientOf = clientOf;
  }

  /** The request would have to wait, but may not. */
  wouldBlock(request: LockRequest, time: number): Outcome {
    const { message, details } = this.#describeConflict(request, time);
    return rejection('WOULD_BLOCK', message, details);
  }

  /** The request has waited until its deadline. */
  timeout(request: LockRequest, time: number): Outcome {
    const { message, details } = this.#describeConflict(request, time);
    return rejection('LOCK_TIMEOUT', `${message}; timed out after ${time - request.requestedAt} ms`, details);
  }

  notHolder(lock: string): Outcome {
    return rejection('NOT_HOLDER', `this owner does not hold lock ${lock}`, { lock });
  }

  staleToken(lock: string, token: number): Outcome {
    return rejection('STALE_TOKEN', `stale fencing token: the current token of lock ${lock} is ${token}`, {
      lock,
      token,
    });
  }

  /** Another owner is already waiting to convert its shared hold of the same lock to exclusive: neither could ever get it. */
  upgradeDeadlock(item: RequestItem, other: RequestItem): Outcome {
    const edges = [item, other].map((waiter, i): WaitEdge => {
      const next = i === 0 ? other : item;
      return { item: waiter, blocker: next.request.owner, heldMode: 1 };
    });
    const message = `cannot upgrade lock ${item.lock.name}: another shared holder is already waiting to upgrade it to exclusive`;
    return rejection('DEADLOCK', message, { reason: 'upgrade', ...cycleDetails(edges, item.request.owner) });
  }

  /** The victim's request is part of a deadlock. */
  deadlock({ edges, victim }: DeadlockCycle): Outcome {
    const ordered = rotateToVictim(edges, victim);
    const descriptions = ordered.slice(0, CYCLE_IN_MESSAGE_MAX).map(({ item, blocker }) => {
      return `${this.#formatOwner(item.request.owner)} waits for ${item.lock.name} (${lockModeName(item.mode)}) blocked by ${this.#formatOwner(blocker)}`;
    });
    const suffix = ordered.length > descriptions.length ? `, and so on (${ordered.length} waits in total)` : '';
    const message = clipText(`deadlock cycle: ${descriptions.join(', ')}${suffix}`, LIMITS.message_length_max);
    return rejection('DEADLOCK', message, { reason: 'cycle', ...cycleDetails(ordered, victim.owner) });
  }

  /** The first lock of a request that it cannot have, and what is in the way. */
  #describeConflict(request: LockRequest, time: number): { message: string; details: Record<string, unknown> } {
    const holders: unknown[] = [];
    let firstBlocked: RequestItem | undefined;
    for (const item of request.items) {
      if (item.alreadyHeld) continue;
      const { lock, mode } = item;
      const conflicting = conflictingHolds(lock, mode, request.owner, HOLDERS_IN_DETAILS_MAX - holders.length);
      for (const hold of conflicting) {
        const { session, number } = hold.owner;
        const client = this.#clientOf(session);
        holders.push({ session, client, owner: number, lock: lock.name, mode: hold.mode });
      }
      const isBlocked = conflicting.length > 0 || lock.delayUntil > 0 || lock.queue?.isBlocked(mode, item.order);
      if (firstBlocked === undefined && isBlocked) firstBlocked = item;
    }
    if (firstBlocked === undefined) return { message: 'the lock is not available', details: { holders } };
    const { lock, order } = firstBlocked;
    const position = (lock.queue?.countAhead(order) ?? 0) + 1;
    const delay_left_ms = Math.max(0, lock.delayUntil - time);
    const details = { lock: lock.name, holders, position, ...(delay_left_ms > 0 ? { delay_left_ms } : {}) };
    return { message: `${lock.name} ${this.#describeBlocker(firstBlocked, time)}`, details };
  }

  #describeBlocker({ lock, mode, request }: RequestItem, time: number): string {
    const [holder] = conflictingHolds(lock, mode, request.owner, 1);
    if (holder !== undefined) {
      const { session } = holder.owner;
      return `is held by ${this.#clientOf(session) || 'another client'} (session ${session}) in mode ${lockModeName(holder.mode)}`;
    }
    if (lock.delayUntil > 0) {
      return `is unavailable for another ${Math.max(0, lock.delayUntil - time)} ms (lock delay), because its holder's session ended`;
    }
    return 'has earlier requests waiting for it';
  }

  /** Names an owner by its client, session and number, because a client may have several. */
  #formatOwner({ session, number }: LockOwner): string {
    return `${this.#clientOf(session) || 'somebody'} (${session}/${number})`;
  }
}

/** `holds`: the mode in which an owner holds the lock that the owner before it waits for; 0 when it is only before that one in the queue. */
function cycleDetails(edges: readonly WaitEdge[], victim: LockOwner): Record<string, unknown> {
  const cycle = edges.slice(0, CYCLE_IN_DETAILS_MAX).map(({ item }, i) => {
    const { session, number } = item.request.owner;
    const previousEdge = edges[(i + edges.length - 1) % edges.length];
    return { session, owner: number, lock: item.lock.name, mode: item.mode, holds: previousEdge?.heldMode ?? 0 };
  });
  return { birth: victim.birthIndex, cycle, length: edges.length };
}

function rotateToVictim(edges: readonly WaitEdge[], victim: LockRequest): readonly WaitEdge[] {
  const start = edges.findIndex(({ item }) => item.request === victim);
  return [...edges.slice(start), ...edges.slice(0, start)];
}
