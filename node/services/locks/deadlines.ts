/** Indexes the deadlines of the lock service by cluster time: hold expiries, lock delays and request timeouts. */

import { createIndex, lowestKeyElement, type SortedIndex } from '../../engine/tables/table.js';
import { comparePairs, tupleKey } from '../../engine/tables/table-keys.js';
import type { HoldRecord, LockRecord, LockRequest } from './model.js';

export type LockDeadline =
  | { readonly kind: 'end'; readonly hold: HoldRecord }
  | { readonly kind: 'delay'; readonly lock: LockRecord }
  | { readonly kind: 'request_timeout'; readonly request: LockRequest };

type ExpiryKey = readonly [time: number, session: number, owner: number, lock: string];
type DelayKey = readonly [time: number, lock: string];
type TimeoutKey = readonly [time: number, logIndex: number];

const expiryKey = tupleKey('number', 'number', 'number', 'string');
const delayKey = tupleKey('number', 'string');

export class LockDeadlines {
  readonly #holdExpiries: SortedIndex<ExpiryKey, HoldRecord> = createIndex(expiryKey.compare);
  readonly #locksByDelayEnd: SortedIndex<DelayKey, LockRecord> = createIndex(delayKey.compare);
  readonly #requestTimeouts: SortedIndex<TimeoutKey, LockRequest> = createIndex(comparePairs);

  addExpiry(hold: HoldRecord): void {
    if (hold.expiresAt > 0) this.#holdExpiries.put(expiryKeyOf(hold), hold);
  }

  removeExpiry(hold: HoldRecord): void {
    if (hold.expiresAt > 0) this.#holdExpiries.delete(expiryKeyOf(hold));
  }

  addDelay(lock: LockRecord): void {
    if (lock.blockedUntil > 0) this.#locksByDelayEnd.put([lock.blockedUntil, lock.name], lock);
  }

  removeDelay(lock: LockRecord): void {
    if (lock.blockedUntil > 0) this.#locksByDelayEnd.delete([lock.blockedUntil, lock.name]);
  }

  addTimeout(request: LockRequest): void {
    this.#requestTimeouts.put([request.deadline, request.logIndex], request);
  }

  removeTimeout(request: LockRequest): void {
    this.#requestTimeouts.delete([request.deadline, request.logIndex]);
  }

  /** The earliest deadline in ms of cluster time, or Infinity if there is none. */
  nextTime(): number {
    return Math.min(
      lowestKeyElement(this.#holdExpiries),
      lowestKeyElement(this.#locksByDelayEnd),
      lowestKeyElement(this.#requestTimeouts),
    );
  }

  /** Returns the earliest deadline at or before `time`. On a tie, holds expire first, then delays, then requests. */
  firstDue(time: number): LockDeadline | undefined {
    const earliestTime = this.nextTime();
    if (earliestTime > time) return undefined;
    const [, hold] = this.#holdExpiries.first() ?? [];
    if (hold !== undefined && lowestKeyElement(this.#holdExpiries) === earliestTime) return { kind: 'end', hold };
    const [, lock] = this.#locksByDelayEnd.first() ?? [];
    if (lock !== undefined && lowestKeyElement(this.#locksByDelayEnd) === earliestTime) return { kind: 'delay', lock };
    const [, request] = this.#requestTimeouts.first() ?? [];
    return request && { kind: 'request_timeout', request };
  }
}

function expiryKeyOf({ expiresAt, owner, lock }: HoldRecord): ExpiryKey {
  return [expiresAt, owner.session, owner.number, lock.name];
}
