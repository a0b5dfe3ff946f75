/**
 * Indexes the deadlines of the lock service: hold expiries, lock delays and request timeouts by cluster time, and the
 * ends of minimum holds by the wall-clock timeline.
 */

import type { Instant } from '../../engine/service.js';
import { indexBy } from '../../engine/tables/indexes.js';
import {
  createIndex,
  lowestKeyElement,
  type ReadonlyIndex,
  type SortedIndex,
  type Table,
} from '../../engine/tables/table.js';
import { pairKey, tupleKey } from '../../engine/tables/table-keys.js';
import type { HoldRecord, LockRecord, LockRequest } from './model.js';

export type LockDeadline =
  | { readonly kind: 'end'; readonly hold: HoldRecord }
  | { readonly kind: 'delay' | 'min_hold'; readonly lock: LockRecord }
  | { readonly kind: 'request_timeout'; readonly request: LockRequest };

type ExpiryKey = readonly [time: number, session: number, owner: number, lock: string];
type DelayKey = readonly [time: number, lock: string];
type TimeoutKey = readonly [time: number, logIndex: number];

const expiryKey = tupleKey('number', 'number', 'number', 'string');
const delayKey = tupleKey('number', 'string');

export class LockDeadlines {
  readonly #holdExpiries: SortedIndex<ExpiryKey, HoldRecord> = createIndex(expiryKey.compare);
  readonly #locksByDelayEnd: SortedIndex<DelayKey, LockRecord> = createIndex(delayKey.compare);
  readonly #locksByMinHoldEnd: SortedIndex<DelayKey, LockRecord> = createIndex(delayKey.compare);
  readonly #requestTimeouts: ReadonlyIndex<TimeoutKey, LockRequest>;

  /** Holds and locks change in place, so the caller must add and remove their deadlines. */
  constructor(requests: Table<readonly [number, number], LockRequest>) {
    this.#requestTimeouts = indexBy(requests, pairKey, (_, { deadline, logIndex }) => [deadline, logIndex]);
  }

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

  addMinHold(lock: LockRecord): void {
    if (lock.minHoldRest !== undefined) this.#locksByMinHoldEnd.put([lock.minHoldRest.date, lock.name], lock);
  }

  removeMinHold(lock: LockRecord): void {
    if (lock.minHoldRest !== undefined) this.#locksByMinHoldEnd.delete([lock.minHoldRest.date, lock.name]);
  }

  /** The earliest deadline in ms on the wall-clock timeline, or Infinity if there is none. */
  nextDate(): number {
    return lowestKeyElement(this.#locksByMinHoldEnd);
  }

  /** The earliest deadline in ms of cluster time, or Infinity if there is none. */
  nextTime(): number {
    return Math.min(
      lowestKeyElement(this.#holdExpiries),
      lowestKeyElement(this.#locksByDelayEnd),
      lowestKeyElement(this.#requestTimeouts),
    );
  }

  /**
   * Returns the deadline that has been due for the longest time, each on its own clock. On a tie, holds expire first,
   * then delays, then minimum holds, then requests.
   */
  firstDue({ time, date }: Instant): LockDeadline | undefined {
    const minHoldTime = time + (this.nextDate() - date);
    const earliestTime = Math.min(this.nextTime(), minHoldTime);
    if (earliestTime > time) return undefined;
    const [, hold] = this.#holdExpiries.first() ?? [];
    if (hold !== undefined && lowestKeyElement(this.#holdExpiries) === earliestTime) return { kind: 'end', hold };
    const [, lock] = this.#locksByDelayEnd.first() ?? [];
    if (lock !== undefined && lowestKeyElement(this.#locksByDelayEnd) === earliestTime) return { kind: 'delay', lock };
    const [, released] = this.#locksByMinHoldEnd.first() ?? [];
    if (released !== undefined && minHoldTime === earliestTime) return { kind: 'min_hold', lock: released };
    const [, request] = this.#requestTimeouts.first() ?? [];
    return request && { kind: 'request_timeout', request };
  }
}

function expiryKeyOf({ expiresAt, owner, lock }: HoldRecord): ExpiryKey {
  return [expiresAt, owner.session, owner.number, lock.name];
}
