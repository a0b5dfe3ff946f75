/** Everything among locks that is due at some cluster time: ends of holds, ends of delays, and deadlines of requests. */
import { comparePairs, tupleKey } from '../keys.js';
import { createIndex, earliest, type SortedIndex } from '../table.js';
import type { Hold, Lock, Request } from './rows.js';

/** Something that is due. */
export type Due =
  | { readonly what: 'end'; readonly hold: Hold }
  | { readonly what: 'delay'; readonly lock: Lock }
  | { readonly what: 'request_timeout'; readonly request: Request };

type EndKey = readonly [time: number, session: number, owner: number, lock: string];
type DelayKey = readonly [time: number, lock: string];
type DeadlineKey = readonly [time: number, place: number];

const endKey = tupleKey('number', 'number', 'number', 'string');
const delayKey = tupleKey('number', 'string');

/** Indexes by time. Derived from locks, holds and requests. */
export class Timetable {
  readonly #ends: SortedIndex<EndKey, Hold> = createIndex(endKey.compare);
  readonly #delays: SortedIndex<DelayKey, Lock> = createIndex(delayKey.compare);
  readonly #deadlines: SortedIndex<DeadlineKey, Request> = createIndex(comparePairs);

  /** Adds the end of a hold, if it has one. */
  addEnd(hold: Hold): void {
    if (hold.end > 0) this.#ends.put(keyOf(hold), hold);
  }

  removeEnd(hold: Hold): void {
    if (hold.end > 0) this.#ends.delete(keyOf(hold));
  }

  /** Adds the end of a lock's delay, if it has one. */
  addDelay(lock: Lock): void {
    if (lock.delayUntil > 0) this.#delays.put([lock.delayUntil, lock.name], lock);
  }

  removeDelay(lock: Lock): void {
    if (lock.delayUntil > 0) this.#delays.delete([lock.delayUntil, lock.name]);
  }

  addDeadline(request: Request): void {
    this.#deadlines.put([request.deadline, request.place], request);
  }

  removeDeadline(request: Request): void {
    this.#deadlines.delete([request.deadline, request.place]);
  }

  /** The next cluster time at which something is due, ms, or Infinity. */
  next(): number {
    return Math.min(earliest(this.#ends), earliest(this.#delays), earliest(this.#deadlines));
  }

  /** The first thing that is due by that cluster time. At the same time, holds end first, then delays, and only then requests. */
  due(time: number): Due | undefined {
    const next = this.next();
    if (next > time) return undefined;
    const [, hold] = this.#ends.first() ?? [];
    if (hold !== undefined && earliest(this.#ends) === next) return { what: 'end', hold };
    const [, lock] = this.#delays.first() ?? [];
    if (lock !== undefined && earliest(this.#delays) === next) return { what: 'delay', lock };
    const [, request] = this.#deadlines.first() ?? [];
    return request && { what: 'request_timeout', request };
  }
}

function keyOf({ end, owner, lock }: Hold): EndKey {
  return [end, owner.session, owner.number, lock.name];
}
