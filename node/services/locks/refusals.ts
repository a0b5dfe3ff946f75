/** Refusals of lock requests, in words and with data: what happened, to which lock, and which owners are in the way. */
import { clipText } from '../../../protocol/fields.js';
import { LIMITS } from '../../../protocol/limits.js';
import { lockModeName } from '../../../protocol/services/locks.js';
import { type Outcome, rejection } from '../machine.js';
import type { Cycle, Edge } from './deadlock.js';
import { holdsAgainst, type Item, type Owner, type Request } from './rows.js';

/** Most holders that a refusal names. */
const HOLDERS_NAMED_MAX = 8;
/** Most owners of a cycle that a refusal names; `length` tells how many there are. */
const CYCLE_NAMED_MAX = 100;
/** Most owners of a cycle that its message names. */
const CYCLE_TOLD_MAX = 8;

/** The name that a session's client gave itself. */
export type ClientOf = (session: number) => string;

export class Refusals {
  readonly #clientOf: ClientOf;

  constructor(clientOf: ClientOf) {
    this.#clientOf = clientOf;
  }

  /** The request would have to wait, but may not. */
  wouldBlock(request: Request, time: number): Outcome {
    const { why, details } = this.#obstacle(request, time);
    return rejection('WOULD_BLOCK', why, details);
  }

  /** The request has waited until its deadline. */
  timeout(request: Request, time: number): Outcome {
    const { why, details } = this.#obstacle(request, time);
    return rejection('LOCK_TIMEOUT', `${why}; timed out after ${time - request.since} ms`, details);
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
  upgrade(item: Item, other: Item): Outcome {
    const edges = [item, other].map((one, i): Edge => {
      const next = i === 0 ? other : item;
      return { item: one, to: next.request.owner, held: 1 };
    });
    const why = `cannot upgrade lock ${item.lock.name}: another shared holder is already waiting to upgrade it to exclusive`;
    return rejection('DEADLOCK', why, { reason: 'upgrade', ...cycleDetails(edges, item.request.owner) });
  }

  /** The victim's request is part of a deadlock. */
  deadlock({ edges, victim }: Cycle): Outcome {
    const ordered = beginningWith(edges, victim);
    const told = ordered.slice(0, CYCLE_TOLD_MAX).map(({ item, to }) => {
      return `${this.#nameOf(item.request.owner)} waits for ${item.lock.name} (${lockModeName(item.mode)}) blocked by ${this.#nameOf(to)}`;
    });
    const more = ordered.length > told.length ? `, and so on (${ordered.length} waits in total)` : '';
    const why = clipText(`deadlock cycle: ${told.join(', ')}${more}`, LIMITS.message_length_max);
    return rejection('DEADLOCK', why, { reason: 'cycle', ...cycleDetails(ordered, victim.owner) });
  }

  /** The first lock of a request that it cannot have, and what is in the way. */
  #obstacle(request: Request, time: number): { why: string; details: Record<string, unknown> } {
    const holders: unknown[] = [];
    let first: Item | undefined;
    for (const item of request.items) {
      if (item.covered) continue;
      const { lock, mode } = item;
      const against = holdsAgainst(lock, mode, request.owner, HOLDERS_NAMED_MAX - holders.length);
      for (const hold of against) {
        const { session, number } = hold.owner;
        const client = this.#clientOf(session);
        holders.push({ session, client, owner: number, lock: lock.name, mode: hold.mode });
      }
      const blocked = against.length > 0 || lock.delayUntil > 0 || lock.queue?.isBlocked(mode, item.order);
      if (first === undefined && blocked) first = item;
    }
    if (first === undefined) return { why: 'the lock is not available', details: { holders } };
    const { lock, order } = first;
    const position = (lock.queue?.ahead(order) ?? 0) + 1;
    const delay_left_ms = Math.max(0, lock.delayUntil - time);
    const details = { lock: lock.name, holders, position, ...(delay_left_ms > 0 ? { delay_left_ms } : {}) };
    return { why: `${lock.name} ${this.#why(first, time)}`, details };
  }

  #why({ lock, mode, request }: Item, time: number): string {
    const [holder] = holdsAgainst(lock, mode, request.owner, 1);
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
  #nameOf({ session, number }: Owner): string {
    return `${this.#clientOf(session) || 'somebody'} (${session}/${number})`;
  }
}

/** `holds`: the mode in which an owner holds the lock that the owner before it waits for; 0 when it is only before that one in the queue. */
function cycleDetails(edges: readonly Edge[], victim: Owner): Record<string, unknown> {
  const cycle = edges.slice(0, CYCLE_NAMED_MAX).map(({ item }, i) => {
    const { session, number } = item.request.owner;
    const before = edges[(i + edges.length - 1) % edges.length];
    return { session, owner: number, lock: item.lock.name, mode: item.mode, holds: before?.held ?? 0 };
  });
  return { birth: victim.birth, cycle, length: edges.length };
}

function beginningWith(edges: readonly Edge[], victim: Request): readonly Edge[] {
  const first = edges.findIndex(({ item }) => item.request === victim);
  return [...edges.slice(first), ...edges.slice(0, first)];
}
