/** The service of group `c` that keeps the locks: passes commands on to its parts, and lets time pass. */

import { writeAccess } from '../../../protocol/rights.js';
import { LOCK_SERVICE, PERMISSION_LOST_EVENT } from '../../../protocol/services/locks.js';
import type { HoldClaim, WaitClaim } from '../claims.js';
import type {
  ArgumentReaders,
  Command,
  CommandId,
  Effects,
  Handlers,
  Outcome,
  Position,
  ResourceUsage,
  Service,
} from '../machine.js';
import { ListingScope } from '../scope.js';
import type { Tables } from '../tables.js';
import { Asking } from './asking.js';
import { LockCounts } from './counts.js';
import { Ending } from './ending.js';
import { Granting, type Moment } from './granting.js';
import { Listing, type LockView } from './listing.js';
import type { Mode } from './modes.js';
import { News } from './news.js';
import { type ClientOf, Refusals } from './refusals.js';
import { holdOf, LOCK_LIMITS, type LockLimits } from './rows.js';
import { LockState } from './state.js';
import { readAcquire, readRelease } from './wire.js';

export class Locks implements Service<typeof LOCK_SERVICE> {
  readonly declaration = LOCK_SERVICE;
  /** Counters for metrics. */
  readonly counts: LockCounts;
  readonly #limits: LockLimits;
  readonly #state: LockState;
  readonly #granting: Granting;
  readonly #asking: Asking;
  readonly #ending: Ending;
  readonly #news: News;
  readonly #listing: Listing;
  readonly readers: ArgumentReaders<typeof LOCK_SERVICE> = { 'lock.acquire': readAcquire, 'lock.release': readRelease };
  readonly handlers: Handlers<typeof LOCK_SERVICE> = {
    'lock.acquire': this.#on((argument, command, now) => this.#asking.acquire(command, argument, now)),
    'lock.release': this.#on((argument, command, now) => this.#ending.release(command, argument, now)),
    'lock.convert': this.#on((argument, command, now) => this.#asking.convert(command, argument, now)),
    'lock.revoke': this.#on((argument, _command, now) => this.#ending.revoke(argument, now)),
    'lock.news': this.#on((argument, command, now) => this.#news.listen(command, argument, now)),
    'lock.find': (argument, _asked, { time }) => this.#listing.find(argument, time),
    'lock.list': (argument) => this.#listing.list(argument),
    'lock.waits': (argument) => this.#listing.waits(argument),
    'lock.list_scoped': ([patterns, argument]) => this.#listing.list(argument, new ListingScope(patterns)),
    'lock.waits_scoped': ([patterns, argument]) => this.#listing.waits(argument, new ListingScope(patterns)),
    'lock.fence': (argument) => this.#listing.fence(argument),
  };

  /** `clientOf`: the names that clients gave to sessions, for messages to people. */
  constructor(tables: Tables, clientOf: ClientOf, limits: LockLimits = LOCK_LIMITS, counts = new LockCounts()) {
    const refusals = new Refusals(clientOf);
    this.counts = counts;
    this.#limits = limits;
    this.#state = new LockState(tables);
    this.#news = new News(tables, limits);
    this.#granting = new Granting(this.#state, this.counts, refusals);
    this.#asking = new Asking(this.#granting, refusals, this.counts, limits);
    this.#ending = new Ending(this.#granting, refusals, this.#news, this.counts);
    this.#listing = new Listing(this.#state, clientOf);
  }

  onRestored(): void {
    this.#state.restored();
    this.#news.restored();
  }

  /** Number of holds in that mode. */
  heldIn(mode: Mode): number {
    return this.#state.heldIn(mode);
  }

  /** Number of holds of the session. */
  holdsOf(session: number): number {
    let holds = 0;
    for (const owner of this.#state.ownersOf(session))
      for (let hold = owner.first; hold !== undefined; hold = hold.next) holds++;
    return holds;
  }

  /** The mode in which an owner of `session` holds the lock; undefined if the owner does not hold it. */
  modeOf(session: number, owner: number, name: string): Mode | undefined {
    const lock = this.#state.locks.get(name);
    return lock && holdOf(lock, this.#state.owner(session, owner, 0))?.mode;
  }

  /** Notifies a holder whose permits were taken. Semaphores have no news of their own. */
  reportForbidden(session: number, number: number, semaphore: string, effects: Effects): void {
    this.#news.add(this.#state.owner(session, number, 0), PERMISSION_LOST_EVENT, semaphore, 0, 0);
    this.#news.deliver(effects);
  }

  /** Locks with a queue, and the locks that were granted last. */
  recentLocks(): LockView[] {
    return this.#listing.recent();
  }

  /** True while a command of the session waits for news. */
  isListening(session: number): boolean {
    return this.#news.isListening(session);
  }

  /** The lowest token of all locks that are held after the entry `applied`; `applied` + 1 when none is held. */
  floor(applied: number): number {
    return Math.min(this.#state.lowestToken(), applied + 1);
  }

  cancelWaits(commands: readonly CommandId[], at: Position, effects: Effects): void {
    for (const { session, lane } of commands) {
      const request = this.#state.requests.get([session, lane]);
      if (request === undefined) {
        this.#news.abandon(session, lane);
        continue;
      }
      this.counts.acquired(request, 'refused');
      this.#granting.leave(request, at.time);
    }
    this.#granting.serve({ at, effects });
    this.#state.write();
  }

  /** `lock.news` needs no permission, so its waits have no claim. */
  *waitClaims(sessions: ReadonlySet<number>): Iterable<WaitClaim> {
    for (const session of sessions)
      for (const { lane, items } of this.#state.requestsOf(session))
        for (const { lock } of items) yield { session, lane, need: writeAccess('lock', lock.name) };
  }

  *holdClaims(sessions: ReadonlySet<number>): Iterable<HoldClaim> {
    for (const session of sessions)
      for (const owner of this.#state.ownersOf(session))
        for (const hold of this.#state.holdsOf(owner))
          yield {
            session,
            need: writeAccess('lock', hold.lock.name),
            end: (at, effects) => this.#ending.forbid(hold, { at, effects }),
          };
  }

  onSessionsEnded(sessions: readonly number[], at: Position, effects: Effects): void {
    this.#ending.endSessions(sessions, { at, effects });
    this.#state.write();
    this.#news.deliver(effects);
  }

  advance(at: Position, effects: Effects): void {
    const now = { at, effects };
    for (let due = this.#state.timetable.due(at.time); due !== undefined; due = this.#state.timetable.due(at.time)) {
      this.#ending.comeDue(due, now);
      this.#granting.serve(now);
    }
    this.#state.write();
    this.#news.deliver(effects);
    this.#news.expire(at.time, effects);
  }

  deadline(): number {
    return Math.min(this.#state.timetable.next(), this.#news.deadline());
  }

  resourceUsage(): ResourceUsage {
    const { locks_max, lock_holds_max, lock_waiters_max, lock_news_max } = this.#limits;
    return {
      locks: { held: this.#state.locks.size, limit: locks_max },
      lock_holds: { held: this.#state.holds, limit: lock_holds_max },
      lock_waiters: { held: this.#state.requests.size, limit: lock_waiters_max },
      lock_news: { held: this.#news.size, limit: lock_news_max },
    };
  }

  /** Wraps a command: carries it out, then writes the rows and delivers the news that follow from it. */
  #on<A>(carryOut: (argument: A, command: Command, now: Moment) => Outcome) {
    return (argument: A, command: Command, at: Position, effects: Effects): Outcome => {
      const outcome = carryOut(argument, command, { at, effects });
      this.#state.write();
      this.#news.deliver(effects);
      return outcome;
    };
  }
}
