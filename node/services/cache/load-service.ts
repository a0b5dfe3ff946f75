/** Handles load leases. Their waiters are not in the key's wait queue, so they delay no read or write of the key. */

import type { FieldsOf, ResultOf } from '../../../protocol/schema/operations.js';
import { type AccessRequirement, writeAccess } from '../../../protocol/schema/primitives/permissions.js';
import { LOAD_SERVICE } from '../../../protocol/schema/services/loads.js';
import type { HoldClaim, HoldScan } from '../../engine/claims.js';
import { EntryBudget, firstItems, withinBudget } from '../../engine/entry-budget.js';
import {
  type Command,
  type CommandId,
  type Effects,
  encodeResult,
  type GroupResourceUsage,
  type GroupService,
  type Handlers,
  type OutcomeOf,
  PENDING,
  type Position,
  TOO_MANY_PENDING,
  TOO_MANY_UNCONFIRMED,
} from '../../engine/service.js';
import { lowestKeyElement } from '../../engine/tables/table.js';
import type { WaitQueues } from '../../engine/wait-queues.js';
import type { LineArbiter } from './line-arbiter.js';
import { toLineRequest } from './line-request.js';
import { type LoadLeases, type LoadWaiter, NOT_FILLED, toVerdict } from './load-leases.js';

export class LoadService implements GroupService<typeof LOAD_SERVICE> {
  readonly declaration = LOAD_SERVICE;
  readonly handlers: Handlers<typeof LOAD_SERVICE> = {
    'line.lease': (...parameters) => this.#requestLease(this.#loads.waiters, ...parameters),
    'line.load': (argument, command, at, effects) =>
      !argument.waits && this.#loads.has(command.name)
        ? toVerdict('bypass', 0)
        : this.#requestLease(this.#loads.oneLoadWaiters, argument, command, at, effects),
    'line.fill': (argument, command, at, effects) => {
      // The arbiter checks the lease too, but only after it has recalled the copies of a newer value.
      if (!this.#loads.isHeld(command.name, command.session, argument.lease)) return NOT_FILLED;
      const outcome = this.#arbiter.request(toLineRequest['line.fill'](argument), command, at, effects);
      this.#serveWaiters(command.name, at, effects);
      return outcome;
    },
    'line.abandon': ({ lease, bypass, failed }, { name, session }, at, effects) => {
      const isHeld = this.#loads.isHeld(name, session, lease);
      if (isHeld) this.#loads.end(name, bypass ? at.index : 0);
      if (isHeld && failed && this.#loads.oneLoadWaiters.lengthOf(name) > 0) this.#loads.failures.put(name, at.index);
      this.#serveWaiters(name, at, effects);
      return encodeResult(isHeld);
    },
    'line.inspect': ({ keys }, _request, { time }) => encodeResult(keys.map((key) => this.#inspect(key, time))),
  };
  readonly #arbiter: LineArbiter;
  readonly #loads: LoadLeases;
  readonly #budget = new EntryBudget();

  constructor(arbiter: LineArbiter) {
    this.#arbiter = arbiter;
    this.#loads = arbiter.directory.loads;
  }

  cancelWaits(commands: readonly CommandId[]): void {
    for (const { session, lane } of commands) for (const queue of this.#loads.waitQueues) queue.cancel(session, lane);
  }

  onSessionsEnded(sessions: readonly number[], at: Position): void {
    for (const session of sessions) {
      for (const queue of this.#loads.waitQueues) queue.removeSession(session);
      for (const key of withinBudget(at, this.#loads.keysOf(session))) this.#loads.end(key);
    }
  }

  hasHolds(session: number): boolean {
    return firstItems(this.#loads.keysOf(session), 1).length > 0;
  }

  waitClaims({ session, lane }: CommandId): AccessRequirement[] {
    const waiter = this.#loads.waiters.find(session, lane) ?? this.#loads.oneLoadWaiters.find(session, lane);
    return waiter === undefined ? [] : [writeAccess('key', waiter.name)];
  }

  *holdClaims(sessions: ReadonlySet<number>, { from: [, firstKey] }: HoldScan): Iterable<HoldClaim> {
    for (const session of sessions)
      for (const key of this.#loads.keysOf(session, firstKey))
        yield { session, position: [0, key], requirement: writeAccess('key', key), end: () => this.#loads.end(key) };
  }

  deadline(): number {
    return this.#loads.unserved.size > 0 ? 0 : lowestKeyElement(this.#loads.byDeadline);
  }

  advance(at: Position, effects: Effects): void {
    for (const [[deadline, key]] of withinBudget(at, this.#loads.byDeadline.scan())) {
      if (deadline > at.time) break;
      this.#loads.end(key);
    }
    for (const [key] of withinBudget(at, this.#loads.unserved.scan())) {
      this.#serveWaiters(key, at, effects);
      // A suspended waiter changes no row.
      at.work?.spend(1);
    }
  }

  resourceUsage(): GroupResourceUsage {
    return { cache_loads: { held: this.#loads.size, limit: this.#arbiter.limits.loads_max } };
  }

  #inspect(key: string, time: number): ResultOf<'line.inspect'>[number] {
    const { keys, lines } = this.#arbiter.directory;
    const isOwned = (lines.get(key)?.owner ?? 0) > 0;
    const { session = 0, since_ms = null, waiting = 0 } = this.#loads.describe(key, time) ?? {};
    return [isOwned ? null : keys.find(key)?.rank !== undefined, session, since_ms, waiting];
  }

  #requestLease(
    queue: WaitQueues<LoadWaiter>,
    argument: FieldsOf<'line.lease'>,
    command: Command,
    at: Position,
    effects: Effects,
  ): OutcomeOf<'line.lease'> {
    const { name, session, lane } = command;
    if (!this.#loads.has(name))
      return this.#arbiter.request(toLineRequest['line.lease'](argument), command, at, effects);
    const refusal = effects.canWait(session) ? this.#loads.checkLimit() : TOO_MANY_PENDING;
    if (refusal !== undefined) return refusal;
    queue.add({ name, logIndex: at.index, session, lane, deadline: 0, ttl_ms: argument.ttl_ms });
    return PENDING;
  }

  /** Serves the waiters of a lease that has ended, and grants the next one. `advance` continues unfinished work. */
  #serveWaiters(key: string, at: Position, effects: Effects): void {
    const { unserved, failures, waitQueues, oneLoadWaiters } = this.#loads;
    const bypassIndex = unserved.get(key);
    if (bypassIndex === undefined) return;
    const failureIndex = failures.get(key) ?? 0;
    for (const queue of waitQueues)
      for (const waiter of queue.waitersFor(key)) {
        const { session, lane, logIndex, ttl_ms } = waiter;
        const awaited = queue !== oneLoadWaiters ? undefined : logIndex < failureIndex ? 'failed' : 'ended';
        const mustBypass = logIndex < bypassIndex;
        const nextLease = mustBypass ? 0 : this.#loads.idOf(key);
        if (nextLease > 0 && (awaited === undefined || logIndex > nextLease)) break;
        if (!this.#budget.isAvailable(at) || effects.isWaitSuspended(waiter)) return;
        this.#budget.spend(1);
        queue.remove(waiter);
        if (!effects.hasCapacity(session)) effects.settle(session, lane, TOO_MANY_UNCONFIRMED);
        else if (mustBypass || nextLease > 0)
          effects.settle<'line.load'>(session, lane, toVerdict(mustBypass ? 'bypass' : 'passed', 0, awaited));
        else
          effects.settle<'line.load'>(session, lane, this.#arbiter.leaseIfMissing(key, session, ttl_ms, at, awaited));
      }
    unserved.delete(key);
    failures.delete(key);
  }
}
