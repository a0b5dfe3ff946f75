/**
 * Checks the committed log of `c` entry by entry: which owners hold and wait for which locks, and what must be true of that under any rules. It reads the rows
 * of the tables, and does not ask how they came about.
 */
import type { ApplyResult, GroupMachine } from '../../node/services/group-machine.js';
import { openLockEvents } from '../../node/services/locks/news.js';
import type { Hold, Lock, LockOwner, LockRequest, RequestItem } from '../../node/services/locks/rows.js';
import { LockState } from '../../node/services/locks/state.js';
import type { LogPosition, Outcome } from '../../node/services/machine.js';
import type { SessionService } from '../../node/services/sessions.js';
import type { Table } from '../../node/services/table.js';
import type { Tables } from '../../node/services/tables.js';
import { BrokenPromise } from './promise.js';

/** Greater than any index. */
const BEHIND_CONVERSIONS = 2 ** 52;
const SHARED = 1;
const EXCLUSIVE = 3;

/** A hold as it was after an entry. This is a copy, because rows change. */
interface Held {
  readonly hold: Hold;
  readonly mode: number;
  readonly end: number;
}

/** An owner in a cycle, as the refusal names it: what it waits for, and what it holds that the owner before it waits for. */
interface Wish {
  readonly session: number;
  readonly owner: number;
  readonly lock: string;
  readonly mode: number;
  readonly holds: number;
}

/** The state after an entry. */
interface Standing {
  /** Lock -> owner -> its hold. */
  readonly held: ReadonlyMap<string, ReadonlyMap<LockOwner, Held>>;
  readonly requests: readonly LockRequest[];
  /** Owner -> its birth. */
  readonly births: ReadonlyMap<string, number>;
}

/** Watches a machine of `c` while it applies entries. */
export class LockWatch {
  readonly #machine: GroupMachine;
  readonly #sessions: SessionService;
  readonly #state: LockState;
  /** The news for sessions about their holds. */
  readonly #news: Table<readonly [number, number], { readonly owner: number; readonly lock: string }>;
  /** Requests for a stronger mode of a lock that the owner holds: they come before all others. */
  readonly #conversions = new WeakSet<RequestItem>();
  #before: Standing = { held: new Map(), requests: [], births: new Map() };
  /** Lock -> its last token. */
  readonly #tokens = new Map<string, number>();
  /** Lock -> cluster time until which it must not be granted, because its holder has died. */
  readonly #delays = new Map<string, number>();

  constructor(tables: Tables, machine: GroupMachine, sessions: SessionService) {
    this.#machine = machine;
    this.#sessions = sessions;
    this.#state = new LockState(tables);
    this.#news = openLockEvents(tables);
  }

  /** An entry has been applied. @throws BrokenPromise */
  applied(at: LogPosition, { session, lane, outcome, settled, ended }: ApplyResult): void {
    const locks = [...this.#state.locks.scan()].map(([, lock]) => lock);
    const requests = [...this.#state.requests.scan()].map(([, request]) => request);
    const owners = [...requests, ...locks.flatMap(({ holds }) => holds)].map(({ owner }) => owner);
    const now: Standing = {
      held: new Map(locks.map(({ name, holds }) => [name, new Map(holds.map((hold) => [hold.owner, heldOf(hold)]))])),
      requests,
      births: new Map(owners.map((owner) => [nameOf(owner), owner.birthIndex])),
    };
    for (const request of requests)
      if (!this.#before.requests.includes(request))
        for (const item of request.items)
          if (now.held.get(item.lock.name)?.has(request.owner)) this.#conversions.add(item);
    for (const lock of locks) {
      this.#checkHolders(lock, at);
      this.#checkToken(lock, at);
      this.#checkTurns(lock, requests, at);
    }
    for (const request of requests) this.#checkWaiting(request, requests, at);
    this.#checkCircles(requests);
    this.#checkOutcome(session, lane, outcome, at);
    for (const one of settled) this.#checkOutcome(one.session, one.lane, one.outcome, at);
    this.#checkNews(now, at);
    this.#noteDelays(ended, at);
    this.#before = now;
  }

  // Every holder has an open session, is within its time limit, and is compatible with all others.
  #checkHolders({ name, holds }: Lock, { time }: LogPosition): void {
    const before = this.#before.held.get(name);
    for (const hold of holds) {
      const { owner, mode, expiresAt } = hold;
      const what = `${name} is held by ${nameOf(owner)}`;
      if (!this.#sessions.isOpen(owner.session)) throw new BrokenPromise(`${what}, whose session has ended`);
      if (expiresAt > 0 && expiresAt <= time)
        throw new BrokenPromise(`${what} ${time - expiresAt} ms past its time limit`);
      const other = holds.find((one) => one !== hold && !goTogether(one.mode, mode));
      if (other !== undefined) throw new BrokenPromise(`Exclusion: ${what} and by ${nameOf(other.owner)}`);
      const left = (this.#delays.get(name) ?? 0) - time;
      if (left > 0 && before?.get(owner)?.hold !== hold)
        throw new BrokenPromise(`${what} ${left} ms before the end of the lock delay that its dead holder had set`);
    }
  }

  // Tokens never fall. They rise whenever a lock enters or leaves mode x, or is passed on in it; they stay the same while shared holders come and go.
  #checkToken({ name, token, holds }: Lock, { index }: LogPosition): void {
    const last = this.#tokens.get(name) ?? 0;
    if (holds.length === 0) return;
    this.#tokens.set(name, token);
    const before = [...(this.#before.held.get(name)?.values() ?? [])];
    const stay = before.filter(({ hold }) => holds.includes(hold));
    const wasX = before.some(({ mode }) => mode === EXCLUSIVE);
    const isX = holds.some(({ mode }) => mode === EXCLUSIVE);
    const mustRise = wasX !== isX || (isX && stay.length === 0) || before.length === 0;
    if (token < last) throw new BrokenPromise(`the token of ${name} decreased from ${last} to ${token}`);
    if (mustRise && token === last)
      throw new BrokenPromise(`${name} changed its holder or mode but kept token ${token}`);
    if (token > last && token !== index)
      throw new BrokenPromise(`${name} got token ${token} in entry ${index}, but the token must equal the index`);
    if (!mustRise && stay.length > 0 && token > last)
      throw new BrokenPromise(
        `the token of ${name} increased from ${last} to ${token} although the lock is still held as before`,
      );
  }

  // A request must not be granted before an earlier one that still waits and conflicts with it.
  #checkTurns({ name, holds }: Lock, requests: readonly LockRequest[], { index }: LogPosition): void {
    const before = this.#before.held.get(name);
    for (const { owner, mode } of holds) {
      const had = before?.get(owner)?.mode ?? 0;
      if (had >= mode) continue;
      // The request that was granted: the command of this entry, or one that waited before and no longer does.
      const orders = this.#before.requests
        .filter((request) => request.owner === owner && !requests.includes(request))
        .flatMap((request) => request.items.filter((item) => item.lock.name === name))
        .map((item) => this.#orderOf(item));
      const order = Math.min(had > 0 ? index : BEHIND_CONVERSIONS + index, ...orders);
      for (const { owner: other, items, logIndex } of requests) {
        // Requests that became due were granted before the command of this entry.
        if (logIndex === index) continue;
        const passed = items.find(
          (item) => item.lock.name === name && !item.alreadyHeld && this.#orderOf(item) < order,
        );
        if (other === owner || passed === undefined || goTogether(passed.mode, mode)) continue;
        throw new BrokenPromise(
          `${nameOf(owner)} was granted ${name} before ${nameOf(other)}, which requested it earlier`,
        );
      }
    }
  }

  /** The place of an item in the queue. */
  #orderOf(item: RequestItem): number {
    return (this.#conversions.has(item) ? 0 : BEHIND_CONVERSIONS) + item.request.logIndex;
  }

  #checkWaiting(request: LockRequest, all: readonly LockRequest[], { time }: LogPosition): void {
    const { session, lane, owner, items, deadline } = request;
    const what = `${nameOf(owner)} waits for ${items.map(({ lock }) => lock.name)}`;
    if (!this.#sessions.isOpen(session)) throw new BrokenPromise(`${what}, but its session has ended`);
    if (this.#machine.cachedResponse(session, lane)?.form !== 'pending')
      throw new BrokenPromise(`${what}, but its command ${lane} has already completed`);
    if (deadline <= time) throw new BrokenPromise(`${what} ${time - deadline} ms past its deadline`);
    if (items.every((item) => item.alreadyHeld || this.#isFree(item, all)))
      throw new BrokenPromise(`${what} although nothing blocks it`);
  }

  #checkOutcome(session: number, lane: number, outcome: Outcome | undefined, { time }: LogPosition): void {
    if (outcome?.form !== 'refusal') return;
    const { code, details } = outcome;
    const waited = this.#before.requests.find((one) => one.session === session && one.lane === lane);
    if (code === 'LOCK_TIMEOUT' && waited !== undefined && waited.deadline > time)
      throw new BrokenPromise(`${nameOf(waited.owner)} received LOCK_TIMEOUT ${waited.deadline - time} ms too early`);
    if (code !== 'DEADLOCK' || details['reason'] !== 'cycle') return;
    const cycle = details['cycle'] as readonly Wish[];
    const names = cycle.map((one) => `${one.session}/${one.owner}`);
    const birth = Number(details['birth']);
    const younger = names.find((one) => (this.#before.births.get(one) ?? 0) > birth);
    if (younger !== undefined)
      throw new BrokenPromise(
        `the deadlock victim has birth ${birth}, but ${younger} is younger, in the cycle ${names}`,
      );
    const [one, other] = cycle;
    const same = cycle.length === 2 && one?.lock === other?.lock;
    if (same && cycle.every(({ mode, holds }) => mode === EXCLUSIVE && holds === SHARED))
      throw new BrokenPromise(`two shared holders of a lock both waited to convert it to exclusive: ${names}`);
  }

  // An owner that loses a hold without its own doing gets news of it.
  #checkNews({ held }: Standing, { time }: LogPosition): void {
    for (const [name, holds] of this.#before.held) {
      for (const [owner, { hold, end }] of holds) {
        if (end === 0 || end > time || held.get(name)?.get(owner)?.hold === hold) continue;
        const { session, number } = owner;
        const rows = [...this.#news.scan([session, 0], [session + 1, 0])].map(([, row]) => row);
        if (this.#sessions.isOpen(session) && !rows.some((row) => row.owner === number && row.lock === name))
          throw new BrokenPromise(`the hold of ${nameOf(owner)} on ${name} expired without an event`);
      }
    }
  }

  /** True when nothing keeps the request from this lock, not even an earlier request of the same owner. */
  #isFree(item: RequestItem, all: readonly LockRequest[]): boolean {
    return item.lock.delayUntil === 0 && this.#against(item, all).length === 0;
  }

  /** The owners that keep a request from a lock: other holders, and conflicting requests before it. */
  #against(item: RequestItem, all: readonly LockRequest[]): LockOwner[] {
    const { request, lock, mode } = item;
    const order = this.#orderOf(item);
    const holders = lock.holds.filter((hold) => hold.owner !== request.owner && !goTogether(hold.mode, mode));
    const inFront = all.filter(({ items }) =>
      items.some(
        (one) => one.lock === lock && !one.alreadyHeld && this.#orderOf(one) < order && !goTogether(one.mode, mode),
      ),
    );
    return [...holders, ...inFront].map(({ owner }) => owner);
  }

  // There must be no cycle of waiting owners.
  #checkCircles(requests: readonly LockRequest[]): void {
    if (requests.length < 2) return;
    const waitsFor = new Map<LockOwner, Set<LockOwner>>();
    for (const { owner, items } of requests) {
      const others = waitsFor.get(owner) ?? new Set();
      for (const item of items)
        if (!item.alreadyHeld)
          for (const other of this.#against(item, requests)) if (other !== owner) others.add(other);
      waitsFor.set(owner, others);
    }
    const over = new Set<LockOwner>();
    const onTheWay = new Set<LockOwner>();
    const visit = (owner: LockOwner): void => {
      if (over.has(owner)) return;
      if (onTheWay.has(owner))
        throw new BrokenPromise(`undetected deadlock: ${[...onTheWay].map(nameOf)} wait for each other`);
      onTheWay.add(owner);
      for (const other of waitsFor.get(owner) ?? []) visit(other);
      onTheWay.delete(owner);
      over.add(owner);
    };
    for (const owner of waitsFor.keys()) visit(owner);
  }

  #noteDelays(ended: readonly number[], { time }: LogPosition): void {
    for (const [name, holds] of this.#before.held) {
      for (const { hold, end } of holds.values()) {
        const { owner, delay_ms } = hold;
        if (!ended.includes(owner.session) || delay_ms === 0 || (end > 0 && end <= time)) continue;
        this.#delays.set(name, Math.max(this.#delays.get(name) ?? 0, time + delay_ms));
      }
    }
  }
}

/** True when two owners can hold a lock at the same time in these modes: 1 s, 2 u, 3 x. */
function goTogether(a: number, b: number): boolean {
  return a + b <= 3;
}

function heldOf(hold: Hold): Held {
  return { hold, mode: hold.mode, end: hold.expiresAt };
}

function nameOf({ session, number }: LockOwner): string {
  return `${session}/${number}`;
}
