/** The lock service of the coordination group. Routes commands to their handlers and processes deadlines. */

import { type AccessRequirement, writeAccess } from '../../../protocol/schema/primitives/permissions.js';
import { LOCK_SERVICE, PERMISSION_LOST_EVENT } from '../../../protocol/schema/services/locks.js';
import type { ChangeFeed } from '../../engine/change-feed.js';
import type { HoldClaim, HoldScan } from '../../engine/claims.js';
import { firstItems, hasBudget } from '../../engine/entry-budget.js';
import { PermittedNames } from '../../engine/listing-scope.js';
import type {
  ArgumentReaders,
  Command,
  CommandId,
  Effects,
  GroupResourceUsage,
  GroupService,
  Handlers,
  Outcome,
  Position,
} from '../../engine/service.js';
import type { Tables } from '../../engine/tables/tables.js';
import { AcquireHandler } from './acquire-handler.js';
import { LockCounts } from './counts.js';
import { type ApplyContext, GrantRules } from './grant-rules.js';
import { LeaseHandler } from './lease-handler.js';
import { LockEvents } from './lock-events.js';
import { type HoldRecord, LOCK_LIMITS, type LockLimits } from './model.js';
import { EXCLUSIVE, type Mode } from './modes.js';
import { LockQueries, type LockView } from './queries.js';
import { type ClientNameLookup, LockRejections } from './rejections.js';
import { ReleaseHandler } from './release-handler.js';
import { LockTables } from './state.js';
import type { HeldTokens } from './token-tracker.js';
import { decodeAcquire, decodeRelease } from './wire.js';

export class ClusterLockService implements GroupService<typeof LOCK_SERVICE> {
  readonly declaration = LOCK_SERVICE;
  readonly counts: LockCounts;
  readonly #limits: LockLimits;
  readonly #tables: LockTables;
  readonly #grantRules: GrantRules;
  readonly #acquireHandler: AcquireHandler;
  readonly #releaseHandler: ReleaseHandler;
  readonly #leaseHandler: LeaseHandler;
  readonly #events: LockEvents;
  readonly #queries: LockQueries;
  readonly readers: ArgumentReaders<typeof LOCK_SERVICE> = {
    'lock.acquire': decodeAcquire,
    'lock.release': decodeRelease,
  };
  readonly handlers: Handlers<typeof LOCK_SERVICE> = {
    'lock.acquire': this.#wrapHandler((argument, command, context) =>
      this.#acquireHandler.acquire(command, argument, context),
    ),
    'lock.release': this.#wrapHandler((argument, command, context) =>
      this.#releaseHandler.release(command, argument, context),
    ),
    'lock.convert': this.#wrapHandler((argument, command, context) =>
      this.#acquireHandler.convert(command, argument, context),
    ),
    'lock.revoke': this.#wrapHandler((argument, _command, context) => this.#releaseHandler.revoke(argument, context)),
    'lease.acquire': this.#wrapHandler((argument, command, context) =>
      this.#leaseHandler.acquire(command, argument, context),
    ),
    'lease.renew': this.#wrapHandler((argument, command, context) =>
      this.#leaseHandler.renew(command, argument, context),
    ),
    'lease.release': this.#wrapHandler((argument, command, context) =>
      this.#leaseHandler.release(command, argument, context),
    ),
    'lock.news': this.#wrapHandler((argument, command, context) => this.#events.listen(command, argument, context)),
    'lock.find': (argument, _query, now) => this.#queries.find(argument, now),
    'lock.list': (argument, _query, now) => this.#queries.list(argument, now),
    'lock.waits': (argument, _query, now) => this.#queries.listWaits(argument, now),
    'lock.list_scoped': ({ patterns, listing }, _query, now) =>
      this.#queries.list(listing, now, new PermittedNames(patterns)),
    'lock.waits_scoped': ({ patterns, listing }, _query, now) =>
      this.#queries.listWaits(listing, now, new PermittedNames(patterns)),
    'lock.fence': (argument) => this.#queries.checkFence(argument),
  };

  constructor(tables: Tables, clientOf: ClientNameLookup, limits: LockLimits = LOCK_LIMITS, counts = new LockCounts()) {
    const rejections = new LockRejections(clientOf);
    this.counts = counts;
    this.#limits = limits;
    this.#tables = new LockTables(tables);
    this.#events = new LockEvents(tables, limits);
    this.#grantRules = new GrantRules(this.#tables, this.counts, rejections);
    this.#acquireHandler = new AcquireHandler(this.#grantRules, rejections, this.counts, limits);
    this.#releaseHandler = new ReleaseHandler(this.#grantRules, rejections, this.#events, this.counts, clientOf);
    this.#leaseHandler = new LeaseHandler(this.#grantRules, this.#acquireHandler, limits);
    this.#queries = new LockQueries(this.#tables, clientOf);
  }

  get queries(): LockQueries {
    return this.#queries;
  }

  onRestored(): void {
    this.#tables.onRestored();
  }

  holdCountInMode(mode: Mode): number {
    return this.#tables.holdCountInMode(mode);
  }

  holdCountOf(session: number): number {
    const waitCount = this.#tables.requestsOf(session).reduce((count, { items }) => count + items.length, 0);
    return this.#tables.holdAndWaitCountOf(session) - waitCount;
  }

  /** Returns the locks of up to `max` holds of the session. */
  locksOf(session: number, max: number): { name: string; token: number }[] {
    return firstItems(this.#tables.holdsOf([session]), max).map(({ lock: { name, token } }) => ({ name, token }));
  }

  heldModeOf(session: number, owner: number, name: string): Mode | undefined {
    return this.#tables.holdOf(session, owner, name)?.mode;
  }

  exclusiveHoldOf(name: string): HoldRecord | undefined {
    const hold = this.#tables.locks.get(name)?.updateOrExclusiveHold;
    return hold?.mode === EXCLUSIVE ? hold : undefined;
  }

  /** Covers every change of `exclusiveHoldOf`, because each log entry that starts or ends such a hold sets the token. */
  get tokenChanges(): ChangeFeed {
    return this.#tables.tokenChanges;
  }

  /** Notifies a semaphore holder that its permits were revoked. Semaphores use the event channel of the locks. */
  notifyPermitsRevoked(session: number, ownerNumber: number, semaphore: string, effects: Effects): void {
    this.#events.add(this.#tables.getOrCreateOwner(session, ownerNumber, 0), PERMISSION_LOST_EVENT, semaphore, 0, 0);
    this.#events.deliver(effects);
  }

  recentLocks(): LockView[] {
    return this.#queries.listRecent();
  }

  /** True while a `lock.news` command of the session is waiting for lock events. */
  isListening(session: number): boolean {
    return this.#events.isListening(session);
  }

  /** The lowest fencing token of any held lock, or `appliedIndex` + 1 if no lock is held. */
  lowestHeldToken(appliedIndex: number): number {
    return Math.min(this.#tables.lowestHeldToken(), appliedIndex + 1);
  }

  get heldTokens(): HeldTokens {
    return this.#tables.heldTokens;
  }

  cancelWaits(commands: readonly CommandId[], at: Position, effects: Effects): void {
    for (const { session, lane } of commands) {
      const request = this.#tables.requests.get([session, lane]);
      if (request === undefined) {
        this.#events.cancelListener(session, lane);
        continue;
      }
      this.counts.recordAcquire(request, 'refused');
      this.#grantRules.removeRequest(request, at.time);
    }
    this.#grantRules.serveWaiters({ at, effects });
    this.#tables.flushRows();
  }

  /** Waiting `lock.news` commands need no permission. */
  waitClaims({ session, lane }: CommandId): AccessRequirement[] {
    return this.#tables.requests.get([session, lane])?.items.map(({ lock }) => writeAccess('lock', lock.name)) ?? [];
  }

  *holdClaims(sessions: ReadonlySet<number>, { from }: HoldScan): Iterable<HoldClaim> {
    for (const hold of this.#tables.holdsOf(sessions, from))
      yield {
        session: hold.owner.session,
        position: [hold.owner.number, hold.lock.name],
        requirement: writeAccess('lock', hold.lock.name),
        end: (at, effects) => this.#releaseHandler.revokeUnauthorized(hold, { at, effects }),
      };
  }

  hasHolds(session: number): boolean {
    return this.#tables.holdAndWaitCountOf(session) > 0 || this.#events.hasEvents(session);
  }

  onSessionsEnded(sessions: readonly number[], at: Position, effects: Effects): void {
    this.#releaseHandler.endSessions(sessions, { at, effects });
    this.#tables.flushRows();
    this.#events.deliver(effects);
  }

  advance(at: Position, effects: Effects): void {
    const context = { at, effects };
    this.#tables.deferred.resume(at, (name) => this.#grantRules.resumeServing(name, context));
    this.#releaseHandler.continueRevocations(context);
    for (let steps = 0; hasBudget(at, steps); steps++) {
      const due = this.#tables.deadlines.firstDue(at);
      if (due === undefined) break;
      at.work?.spend(1);
      this.#releaseHandler.handleDeadline(due, context);
      this.#grantRules.serveWaiters(context);
      this.#tables.flushRows();
    }
    this.#acquireHandler.recheckDeadlocks(context);
    this.#tables.flushRows();
    this.#events.deliver(effects);
    this.#events.expireListeners(at, effects);
  }

  deadline(): number {
    const { deferred, revocations, suspectedDeadlocks } = this.#tables;
    if (deferred.size > 0 || revocations.size > 0 || suspectedDeadlocks.size > 0) return 0;
    return Math.min(this.#tables.deadlines.nextTime(), this.#events.deadline());
  }

  dateDeadline(): number {
    return this.#tables.deadlines.nextDate();
  }

  resourceUsage(): GroupResourceUsage {
    const { locks_max, lock_holds_max, lock_waiters_max, lock_news_max } = this.#limits;
    return {
      locks: { held: this.#tables.locks.size, limit: locks_max },
      lock_holds: { held: this.#tables.holdCount, limit: lock_holds_max },
      lock_session_holds: { held: this.#tables.highestHoldAndWaitCount(), limit: this.#limits.session_holds_max },
      lock_user_leases: {
        held: Math.max(0, ...this.#tables.leaseCountByUser.values()),
        limit: this.#limits.user_leases_max,
      },
      lock_waiters: { held: this.#tables.requests.size, limit: lock_waiters_max },
      lock_news: { held: this.#events.size, limit: lock_news_max },
    };
  }

  /** Wraps a command handler so that changed rows are written and lock events are delivered after it runs. */
  #wrapHandler<A, O extends Outcome>(handle: (argument: A, command: Command, context: ApplyContext) => O) {
    return (argument: A, command: Command, at: Position, effects: Effects): O => {
      const outcome = handle(argument, command, { at, effects });
      this.#tables.flushRows();
      this.#events.deliver(effects);
      return outcome;
    };
  }
}
