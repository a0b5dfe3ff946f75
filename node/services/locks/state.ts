/** The tables of the locks, and what is derived from them. All rows are changed here; granting.ts decides who may have a lock. */
import { addCount } from '../../../protocol/maps.js';
import { compareStrings, pairKey, stringKey, tupleKey } from '../keys.js';
import { RecentNames } from '../recent-names.js';
import type { Table } from '../table.js';
import { BadRow, type Tables } from '../tables.js';
import { EXCLUSIVE, type Mode, SHARED, UPDATE } from './modes.js';
import { LockQueue } from './queue.js';
import { type Hold, type Lock, NO_REQUESTS, newLock, newOwner, type Owner, placeOf, type Request } from './rows.js';
import { HOLD_ROW, type HoldKey, LOCK_ROW, OWNER_ROW, REQUEST_ROW } from './tables.js';
import { Timetable } from './timetable.js';
import { Tokens } from './tokens.js';

type Pair = readonly [number, number];

/** Settings of a new hold. */
export interface HoldTerms {
  readonly hold_ms: number;
  readonly delay_ms: number;
  readonly note: string;
}

export class LockState {
  readonly locks: Table<string, Lock>;
  readonly #holdRows: Table<HoldKey, Hold>;
  /** Owners with holds or requests, by (session, number). */
  readonly #owners: Table<Pair, Owner>;
  /** Waiting requests by (session, lane). */
  readonly requests: Table<Pair, Request>;
  /** This and all further fields are derived from the tables. */
  readonly timetable = new Timetable();
  /** Number of holds in each mode. */
  readonly #byMode: Record<Mode, number> = { 1: 0, 2: 0, 3: 0 };
  /** Number of locks that are held. */
  #heldLocks = 0;
  /** Number of items of waiting requests. */
  #asked = 0;
  /** session -> number of its holds and of the items of its waiting requests. */
  readonly #claims = new Map<number, number>();
  readonly #tokens = new Tokens();
  /** The locks that were granted last. */
  readonly recent = new RecentNames();
  /** Locks that may now need a row, or no longer need one. */
  #unwritten: Lock[] = [];

  constructor(tables: Tables) {
    this.locks = tables.open('locks', stringKey, LOCK_ROW);
    this.#holdRows = tables.open('locks.holds', tupleKey('number', 'number', 'string'), HOLD_ROW);
    this.#owners = tables.open('locks.owners', pairKey, OWNER_ROW);
    this.requests = tables.open('locks.requests', pairKey, REQUEST_ROW);
  }

  /** Links the rows to each other after they were read back, and rebuilds everything that is derived. @throws BadRow when a row is missing */
  restored(): void {
    for (const [[session, number, name], hold] of this.#holdRows.scan()) {
      hold.lock = found(this.locks.get(name), 'a hold refers to a lock');
      hold.owner = found(this.#owners.get([session, number]), 'a hold refers to an owner');
      // Rows come by session and owner number, as the list needs them.
      hold.lock.holds.push(hold);
      this.#link(hold);
      this.timetable.addEnd(hold);
    }
    const held: Lock[] = [];
    for (const [, lock] of this.locks.scan()) {
      this.timetable.addDelay(lock);
      if (lock.holds.length > 0) held.push(lock);
    }
    for (const lock of held.sort((a, b) => a.token - b.token)) {
      this.#tokens.given(lock, this.#heldLocks);
      this.recent.touch(lock.name);
    }
    const requests = [...this.requests.scan()].map(([, request]) => request);
    for (const request of requests.sort((a, b) => a.place - b.place)) {
      const { session, owner, items } = request;
      const { number } = owner;
      request.owner = found(this.#owners.get([session, number]), 'a request refers to an owner');
      for (const item of items) item.lock = found(this.locks.get(item.lock.name), 'a request refers to a lock');
      this.#line(request);
      this.timetable.addDeadline(request);
    }
  }

  /** Number of holds of all locks. */
  get holds(): number {
    return this.#byMode[SHARED] + this.#byMode[UPDATE] + this.#byMode[EXCLUSIVE];
  }

  heldIn(mode: Mode): number {
    return this.#byMode[mode];
  }

  /** Number of holds and of items that wait to become one. */
  get claimed(): number {
    return this.holds + this.#asked;
  }

  /** The same for one session. */
  claimedBy(session: number): number {
    return this.#claims.get(session) ?? 0;
  }

  /** The lowest token of a lock that is held, or Infinity. */
  lowestToken(): number {
    return this.#tokens.lowest();
  }

  /** The lock of that name. A new one gets a row only when it is held, waited for or delayed. */
  lock(name: string, index: number): Lock {
    return this.locks.get(name) ?? newLock(name, index);
  }

  /** The owner with that number. A new one gets a row only when it has a hold or a request. */
  owner(session: number, number: number, birth: number): Owner {
    return this.#owners.get([session, number]) ?? newOwner(session, number, birth);
  }

  /** The owners of a session, by number. */
  ownersOf(session: number): Owner[] {
    return [...this.#owners.scan([session, 0], [session + 1, 0])].map(([, owner]) => owner);
  }

  /** The holds of an owner, by the names of their locks. */
  holdsOf(owner: Owner): Hold[] {
    const holds: Hold[] = [];
    for (let hold = owner.first; hold !== undefined; hold = hold.next) holds.push(hold);
    return holds.sort((a, b) => compareStrings(a.lock.name, b.lock.name));
  }

  /** The waiting requests of a session, by lane. */
  requestsOf(session: number): Request[] {
    return [...this.requests.scan([session, 0], [session + 1, 0])].map(([, request]) => request);
  }

  /** Sets the birth of an owner if that makes the owner older. */
  age(owner: Owner, birth: number): void {
    if (birth >= owner.birth) return;
    this.#owners.touch([owner.session, owner.number]);
    owner.birth = birth;
  }

  /** Adds a hold. A lock that was free gets a new token. */
  hold(lock: Lock, owner: Owner, mode: Mode, terms: HoldTerms, time: number, index: number): void {
    const { hold_ms, delay_ms, note } = terms;
    const hold: Hold = {
      lock,
      owner,
      mode,
      count: 1,
      since: time,
      end: hold_ms > 0 ? time + hold_ms : 0,
      revoked: false,
      delay_ms,
      note,
      previous: undefined,
      next: undefined,
    };
    this.#keepOwner(owner);
    this.#holdRows.put(keyOf(hold), hold);
    // An array of one element that is not meant to grow takes a fifth of the memory.
    if (lock.holds.length === 0) lock.holds = [hold];
    else lock.holds.splice(placeOf(lock.holds, owner), 0, hold);
    this.#link(hold);
    this.timetable.addEnd(hold);
    this.recent.touch(lock.name);
    if (lock.holds.length === 1) this.renew(lock, index);
    this.#changed(lock);
  }

  /** Removes a hold. */
  unhold(hold: Hold): void {
    const { lock, owner } = hold;
    this.#holdRows.delete(keyOf(hold));
    if (lock.holds.length === 1) lock.holds.pop();
    else lock.holds.splice(placeOf(lock.holds, owner), 1);
    this.timetable.removeEnd(hold);
    this.#unlink(hold);
    this.#changed(lock);
    this.#dropOwner(owner);
  }

  /** Sets how often a hold was acquired and not released, and how long the lock stays closed to others when the session ends. */
  count(hold: Hold, count: number, delay_ms: number): void {
    this.#holdRows.touch(keyOf(hold));
    hold.count = count;
    hold.delay_ms = delay_ms;
  }

  /** Sets the mode of a hold. */
  convert(hold: Hold, mode: Mode): void {
    const { lock } = hold;
    this.#holdRows.touch(keyOf(hold));
    this.#byMode[hold.mode]--;
    this.#byMode[mode]++;
    hold.mode = mode;
    if (mode !== SHARED) lock.strong = hold;
    else if (lock.strong === hold) lock.strong = undefined;
  }

  /** Makes a hold end at that cluster time, ms, because its lock was revoked. An earlier end stays. */
  revokeAt(hold: Hold, end: number): void {
    if (hold.end > 0 && hold.end <= end) return;
    this.#holdRows.touch(keyOf(hold));
    this.timetable.removeEnd(hold);
    hold.end = end;
    hold.revoked = true;
    this.timetable.addEnd(hold);
  }

  /** Gives the lock a new token. */
  renew(lock: Lock, index: number): void {
    if (lock.stored) this.locks.touch(lock.name);
    lock.token = index;
    if (lock.holds.length > 0) this.#tokens.given(lock, this.#heldLocks);
  }

  /** Lets nobody have the lock until that cluster time, ms, nor in this entry. 0: it may be granted again. */
  delay(lock: Lock, until: number): void {
    if (lock.stored) this.locks.touch(lock.name);
    this.timetable.removeDelay(lock);
    lock.delayUntil = until;
    this.timetable.addDelay(lock);
    this.#changed(lock);
  }

  /** Writes rows for locks that need one now, and deletes those that are no longer needed: once for all changes of an entry. */
  write(): void {
    for (const lock of this.#unwritten) {
      lock.changed = false;
      const stored = lock.holds.length > 0 || lock.queue !== undefined || lock.delayUntil > 0;
      if (stored === lock.stored) continue;
      lock.stored = stored;
      if (stored) this.locks.put(lock.name, lock);
      else this.locks.delete(lock.name);
    }
    this.#unwritten = [];
  }

  /** Puts a request into the queues of all locks that it waits for. */
  enqueue(request: Request): void {
    this.#keepOwner(request.owner);
    this.requests.put([request.session, request.lane], request);
    this.timetable.addDeadline(request);
    for (const { lock } of request.items) this.#changed(lock);
    this.#line(request);
  }

  /** Removes a request from all queues. */
  dequeue(request: Request): void {
    const { session, lane, owner, items } = request;
    this.requests.delete([session, lane]);
    this.timetable.removeDeadline(request);
    for (const item of items) {
      const { lock } = item;
      if (item.covered) continue;
      lock.queue?.remove(item);
      if (lock.queue?.size === 0) lock.queue = undefined;
      this.#changed(lock);
    }
    owner.requests = owner.requests.length === 1 ? NO_REQUESTS : owner.requests.filter((one) => one !== request);
    this.#asked -= items.length;
    addCount(this.#claims, session, -items.length);
    this.#dropOwner(owner);
  }

  /** Notes that the holds, the queue or the delay of a lock have changed: `write` updates the row. */
  #changed(lock: Lock): void {
    if (lock.changed) return;
    lock.changed = true;
    this.#unwritten.push(lock);
  }

  #keepOwner(owner: Owner): void {
    if (owner.first === undefined && owner.requests.length === 0)
      this.#owners.put([owner.session, owner.number], owner);
  }

  #dropOwner(owner: Owner): void {
    if (owner.first === undefined && owner.requests.length === 0) this.#owners.delete([owner.session, owner.number]);
  }

  #link(hold: Hold): void {
    const { lock, owner, mode } = hold;
    if (lock.holds.length === 1) this.#heldLocks++;
    if (mode !== SHARED) lock.strong = hold;
    hold.next = owner.first;
    if (owner.first !== undefined) owner.first.previous = hold;
    owner.first = hold;
    this.#byMode[mode]++;
    addCount(this.#claims, owner.session, 1);
  }

  #unlink(hold: Hold): void {
    const { lock, owner, previous, next } = hold;
    if (lock.holds.length === 0) this.#heldLocks--;
    if (lock.strong === hold) lock.strong = undefined;
    if (previous === undefined) owner.first = next;
    else previous.next = next;
    if (next !== undefined) next.previous = previous;
    this.#byMode[hold.mode]--;
    addCount(this.#claims, owner.session, -1);
  }

  #line(request: Request): void {
    const { session, owner, items } = request;
    owner.requests = [...owner.requests, request];
    for (const item of items) {
      if (item.covered) continue;
      item.lock.queue ??= new LockQueue();
      item.lock.queue.add(item);
    }
    this.#asked += items.length;
    addCount(this.#claims, session, items.length);
  }
}

function keyOf({ owner, lock }: Hold): HoldKey {
  return [owner.session, owner.number, lock.name];
}

function found<T>(row: T | undefined, what: string): T {
  if (row === undefined) throw new BadRow(`${what} that has no row`);
  return row;
}
