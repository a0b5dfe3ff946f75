/** Builds the error responses to lock requests, with a message and details about the blocking owners. */
import { clipText } from '../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../protocol/limits.js';
import { type DeadlockSummary, describeCycle } from '../../../protocol/schema/deadlock-text.js';
import type { DeadlockWait } from '../../../protocol/schema/node-state.js';
import { LEASE_SESSION, lockModeName, lockModeWord } from '../../../protocol/schema/services/locks.js';
import { type Instant, type Rejection, rejection } from '../../engine/service.js';
import type { DeadlockCycle, WaitForEdge } from './deadlock.js';
import { conflictingHolds, delayOf, isDelayed, type LockOwner, type LockRequest, type RequestItem } from './model.js';

const HOLDERS_IN_DETAILS_MAX = 8;
/** Maximum number of owners of a deadlock cycle in the error details. The detail `length` has the full count. */
const CYCLE_OWNERS_IN_DETAILS_MAX = 100;
const CYCLE_OWNERS_IN_SUMMARY_MAX = 8;

export type ClientNameLookup = (session: number) => string;

export class LockRejections {
  readonly #clientOf: ClientNameLookup;

  constructor(clientOf: ClientNameLookup) {
    this.#clientOf = clientOf;
  }

  wouldBlock(request: LockRequest, now: Instant): Rejection {
    const { message, details } = this.#describeConflict(request, now);
    return rejection('WOULD_BLOCK', message, details);
  }

  timeout(request: LockRequest, now: Instant): Rejection {
    const { message, details } = this.#describeConflict(request, now);
    return rejection('LOCK_TIMEOUT', `${message}; timed out after ${now.time - request.requestedAt} ms`, details);
  }

  notHolder(lock: string): Rejection {
    return rejection('NOT_HOLDER', `this owner does not hold lock ${lock}`, { lock });
  }

  staleToken(lock: string, token: number): Rejection {
    return rejection('STALE_TOKEN', `stale fencing token: the current token of lock ${lock} is ${token}`, {
      lock,
      token,
    });
  }

  /** `cycle` consists of two shared holders that both wait to upgrade the same lock to exclusive mode. */
  upgradeDeadlock(cycle: DeadlockCycle): Rejection {
    return this.#deadlockError(cycle, 'upgrade', 'deadlock of two shared holders that both upgrade');
  }

  deadlock(cycle: DeadlockCycle): Rejection {
    return this.#deadlockError(cycle, 'cycle', 'deadlock');
  }

  /** Lists the first owners of a deadlock cycle, starting with the victim. */
  summarize(cycle: DeadlockCycle): DeadlockSummary {
    const waits = rotateToVictim(cycle)
      .slice(0, CYCLE_OWNERS_IN_SUMMARY_MAX)
      .map(({ item: { request, lock, mode }, heldMode }) => {
        const { session, number: owner } = request.owner;
        const client = this.#clientOf(session);
        return { session, client, owner, lock: lock.name, mode: lockModeName(mode), held: heldMode !== 0 };
      });
    return { cycle: waits, length: cycle.edges.length };
  }

  #deadlockError(cycle: DeadlockCycle, reason: 'cycle' | 'upgrade', subject: string): Rejection {
    const message = `this request is the victim of a ${subject}: ${describeCycle(this.summarize(cycle), formatOwner)}`;
    const details = { reason, ...cycleDetails(rotateToVictim(cycle), cycle.victim.owner) };
    return rejection('DEADLOCK', clipText(message, LIMITS.message_length_max), details);
  }

  /** Describes the first unavailable lock of a request, and what blocks it. */
  #describeConflict(request: LockRequest, now: Instant): { message: string; details: Record<string, unknown> } {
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
      const isBlocked = conflicting.length > 0 || isDelayed(lock, mode) || lock.queue?.isBlocked(mode, item.order);
      if (firstBlocked === undefined && isBlocked) firstBlocked = item;
    }
    if (firstBlocked === undefined) return { message: 'the lock is not available', details: { holders } };
    const { lock, mode, order } = firstBlocked;
    const position = (lock.queue?.countAhead(order) ?? 0) + 1;
    const delay_left_ms = delayOf(lock, mode, now).left_ms;
    const details = { lock: lock.name, holders, position, ...(delay_left_ms > 0 ? { delay_left_ms } : {}) };
    return { message: `${lock.name} ${this.#describeBlocker(firstBlocked, now)}`, details };
  }

  #describeBlocker({ lock, mode, request }: RequestItem, now: Instant): string {
    const [holder] = conflictingHolds(lock, mode, request.owner, 1);
    if (holder !== undefined) {
      const { session } = holder.owner;
      if (session === LEASE_SESSION) return `is held by a lease in ${lockModeWord(holder.mode)} mode`;
      return `is held by ${this.#clientOf(session) || 'another client'} (session ${session}) in ${lockModeWord(holder.mode)} mode`;
    }
    if (isDelayed(lock, mode)) {
      const { left_ms, isMinHold } = delayOf(lock, mode, now);
      const reason = isMinHold
        ? '(minimum hold), because it was acquired recently'
        : '(lock delay), because its last holder has lost it';
      return `is unavailable for another ${left_ms} ms ${reason}`;
    }
    return 'has earlier requests waiting for it';
  }
}

/** Formats a lock owner with its session and owner number, because one client can have several owners. */
function formatOwner({ client, session, owner }: DeadlockWait): string {
  return `${client || 'a client'} (${session}/${owner})`;
}

/** Builds deadlock error details. `holds` is the mode in which an owner holds the previous lock (0: only queued). */
function cycleDetails(edges: readonly WaitForEdge[], victim: LockOwner): Record<string, unknown> {
  const cycle = edges.slice(0, CYCLE_OWNERS_IN_DETAILS_MAX).map(({ item }, i) => {
    const { session, number } = item.request.owner;
    const previousEdge = edges[(i + edges.length - 1) % edges.length];
    return { session, owner: number, lock: item.lock.name, mode: item.mode, holds: previousEdge?.heldMode ?? 0 };
  });
  return { birth: victim.birthIndex, cycle, length: edges.length };
}

function rotateToVictim({ edges, victim }: DeadlockCycle): readonly WaitForEdge[] {
  const start = edges.findIndex(({ item }) => item.request === victim);
  return [...edges.slice(start), ...edges.slice(0, start)];
}
