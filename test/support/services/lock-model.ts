/**
 * A reference model of locks that searches two plain lists for every operation. The real service must return the same
 * results.
 */

import { RULES_V10, RULES_V11 } from '../../../node/engine/rules.js';
import {
  type AcquireArguments,
  compareOwners,
  type ModelHold,
  type ModelRequest,
  type ModelRequestedLock,
  type ModelWaitEdge,
  modesConflict,
  ownerOf,
  sessionOf,
} from './lock-model-types.js';

export class LockModel {
  holds: ModelHold[] = [];
  waiting: ModelRequest[] = [];
  readonly tokenByLock = new Map<string, number>();
  readonly delayEndByLock = new Map<string, number>();
  /** The mode in which each lock of `delayEndByLock` counts as held. */
  readonly #delayModeByLock = new Map<string, number>();
  /** From `RULES_V10` on: the rest of each lock's minimum holds. Its end is a cluster time that downtime lowers. */
  readonly #minHoldByLock = new Map<string, { end: number; mode: number }>();
  readonly #countsDowntime: boolean;
  readonly #revokeRespectsDelay: boolean;
  readonly birthByOwner = new Map<string, number>();
  /** Lock events by session ID, each as [kind, owner, lock, token, ms]. */
  readonly eventsBySession = new Map<number, unknown[][]>();
  settledWaiters: [string, unknown][] = [];
  index = 0;
  time = 0;

  constructor(rulesVersion: number) {
    this.#countsDowntime = rulesVersion >= RULES_V10;
    this.#revokeRespectsDelay = rulesVersion >= RULES_V11;
  }

  /** Must be called before the entry that logs the downtime begins. */
  addDowntime(ms: number): void {
    if (!this.#countsDowntime) return;
    for (const hold of this.holds) if (hold.minHoldEnd > 0) hold.minHoldEnd -= ms;
    for (const minHold of this.#minHoldByLock.values()) minHold.end -= ms;
  }

  /** Starts the log entry at `index`, and first processes all deadlines up to `time`. */
  beginEntry(index: number, time: number): void {
    this.settledWaiters = [];
    this.index = index;
    this.time = time;
    for (;;) {
      const ends = this.holds.filter(({ end }) => end > 0 && end <= time);
      const delays = [...this.delayEndByLock].filter(([, until]) => until <= time);
      const minHolds = [...this.#minHoldByLock].filter(([, { end }]) => end <= time);
      const timedOut = this.waiting.filter(({ deadline }) => deadline <= time);
      const due = Math.min(
        ...ends.map((h) => h.end),
        ...delays.map(([, until]) => until),
        ...minHolds.map(([, { end }]) => end),
        ...timedOut.map((r) => r.deadline),
      );
      if (due === Number.POSITIVE_INFINITY) return;
      const [hold] = ends
        .filter(({ end }) => end === due)
        .sort((a, b) => compareOwners(a.ownerKey, b.ownerKey) || (a.lock < b.lock ? -1 : 1));
      const [delay] = delays.filter(([, until]) => until === due).sort(([a], [b]) => (a < b ? -1 : 1));
      const [minHold] = minHolds.filter(([, { end }]) => end === due).sort(([a], [b]) => (a < b ? -1 : 1));
      if (hold !== undefined) this.#evictHolder(hold, hold.revoked ? 2 : 1);
      else if (delay !== undefined) this.delayEndByLock.delete(delay[0]);
      else if (minHold !== undefined) this.#minHoldByLock.delete(minHold[0]);
      else
        this.#failRequest(
          timedOut.filter(({ deadline }) => deadline === due).sort((a, b) => a.logIndex - b.logIndex)[0],
          'LOCK_TIMEOUT',
        );
      this.#grantWaiters();
    }
  }

  acquire(args: AcquireArguments): unknown {
    const ownerKey = `${args.session}/${args.owner}`;
    const key = `${args.session}/${args.lane}`;
    const [first = ['', 0]] = args.locks;
    if (args.convert) {
      const hold = this.#findHold(first[0], ownerKey);
      if (hold === undefined) return 'NOT_HOLDER';
      if (hold.mode > first[1]) {
        if (this.tokenByLock.get(hold.lock) === this.index) return 'NOT_HOLDER';
        const wasExclusive = hold.mode === 3;
        hold.mode = first[1];
        if (wasExclusive) this.tokenByLock.set(hold.lock, this.index);
        for (const candidate of this.waiting.filter((r) => r.ownerKey === ownerKey))
          if (candidate.items.some((i) => i.lock === hold.lock && i.isAlreadyHeld && i.mode > hold.mode))
            this.#failRequest(candidate, 'NOT_HOLDER');
        this.#grantWaiters();
      }
      if (hold.mode === first[1]) return [hold.lock, hold.mode, this.tokenByLock.get(hold.lock)];
    }
    const items = args.locks.map(([lock, mode]): ModelRequestedLock => {
      const held = this.#findHold(lock, ownerKey)?.mode ?? 0;
      return { lock, mode, isConversion: held > 0, isAlreadyHeld: held >= mode };
    });
    const { session, hold, delay, minHold, convert } = args;
    const request: ModelRequest = {
      ...{ key, session, ownerKey, logIndex: this.index, requestedAt: this.time, deadline: this.time + args.wait },
      ...{ convert, items, hold, delay, minHold },
    };
    const requestedBirth = args.birth > 0 ? Math.min(args.birth, this.index) : this.index;
    const birth = this.birthByOwner.has(ownerKey) && args.birth === 0 ? Infinity : requestedBirth;
    if (!items.some((item) => this.#isBlocked(item, request))) {
      this.birthByOwner.set(ownerKey, Math.min(birth, this.birthByOwner.get(ownerKey) ?? Infinity));
      const granted = this.#grant(request);
      this.#breakDeadlocks(ownerKey);
      return granted;
    }
    for (const item of items) {
      if (item.mode !== 3 || this.#findHold(item.lock, ownerKey)?.mode !== 1) continue;
      for (const other of this.waiting.filter((r) => r.ownerKey !== ownerKey))
        if (other.items.some((i) => i.lock === item.lock && i.isConversion && i.mode === 3))
          if (this.#findHold(item.lock, other.ownerKey)?.mode === 1)
            return ['DEADLOCK', 'upgrade', [ownerKey, other.ownerKey]];
    }
    if (args.wait === 0) return 'WOULD_BLOCK';
    this.birthByOwner.set(ownerKey, Math.min(birth, this.birthByOwner.get(ownerKey) ?? Infinity));
    for (const { lock } of items) if (this.describeLock(lock) === null) this.tokenByLock.set(lock, this.index);
    this.waiting.push(request);
    this.#breakDeadlocks(ownerKey);
    const own = this.settledWaiters.find(([candidate]) => candidate === key);
    this.settledWaiters = this.settledWaiters.filter((candidate) => candidate !== own);
    return own?.[1] ?? 'PENDING';
  }

  release(session: number, owner: number, lock: string, token: number, count: number, unused: boolean): unknown {
    const hold = this.#findHold(lock, `${session}/${owner}`);
    const held = this.tokenByLock.get(lock);
    if (hold === undefined) return 'NOT_HOLDER';
    if (token > 0 && token !== held) return 'STALE_TOKEN';
    if (count > hold.count) return 'INVALID';
    hold.count -= count === 0 ? hold.count : count;
    hold.isUsed ||= !unused && hold.minHoldEnd > 0;
    if (hold.count === 0 && !hold.isUsed) hold.minHoldEnd = 0;
    if (hold.count === 0) this.#endHold(hold);
    this.#grantWaiters();
    return [hold.mode, hold.count, held];
  }

  revoke(lock: string, after: number, ignoreDelay: boolean): unknown {
    const endsDelay = ignoreDelay || !this.#revokeRespectsDelay;
    const holds = this.holds.filter((hold) => hold.lock === lock).sort((a, b) => compareOwners(a.ownerKey, b.ownerKey));
    const token = this.tokenByLock.get(lock);
    if (endsDelay && (this.delayEndByLock.get(lock) ?? 0) > this.time + after) {
      if (after === 0 && token !== this.index) this.delayEndByLock.delete(lock);
      else this.delayEndByLock.set(lock, this.time + Math.max(1, after));
    }
    const minHold = this.#minHoldByLock.get(lock);
    if (after === 0) this.#minHoldByLock.delete(lock);
    else if (minHold !== undefined) minHold.end = Math.min(minHold.end, this.time + after);
    for (const hold of holds) {
      hold.minHoldEnd = Math.min(hold.minHoldEnd, this.time + after);
      hold.graceEnd = Math.min(hold.graceEnd, this.time + after);
      if (endsDelay) hold.delayCutoff = Math.min(hold.delayCutoff, this.time + after);
      if (after === 0) this.#evictHolder(hold, 2);
      else {
        if (hold.end === 0 || hold.end > this.time + after)
          Object.assign(hold, { end: this.time + after, revoked: true });
        this.#emitEvent(hold, 3, hold.end - this.time);
      }
    }
    this.#grantWaiters();
    return [after === 0 && holds.length > 0 ? token : 0, holds.length];
  }

  cancel(key: string): void {
    this.waiting = this.waiting.filter((candidate) => candidate.key !== key);
    this.#grantWaiters();
  }

  endSessions(sessions: readonly number[]): void {
    this.waiting = this.waiting.filter(({ session }) => !sessions.includes(session));
    for (const session of sessions) {
      this.eventsBySession.delete(session);
      for (const hold of this.holds.filter(({ ownerKey }) => sessionOf(ownerKey) === session)) {
        this.#endHold(hold);
        if (hold.delay > 0) this.#setLockDelay(hold.lock, Math.min(this.time + hold.delay, hold.delayCutoff));
      }
    }
    this.#grantWaiters();
  }

  /** Returns the lock's token, and its holders and waiters as 'session/owner mode', or null if the lock is unused. */
  describeLock(lock: string): unknown {
    const holders = this.holds
      .filter((hold) => hold.lock === lock)
      .sort((a, b) => compareOwners(a.ownerKey, b.ownerKey));
    const queue = this.waiting.flatMap((request) => {
      const item = request.items.find((candidate) => candidate.lock === lock && !candidate.isAlreadyHeld);
      return item === undefined ? [] : [{ request, item }];
    });
    const isDelayed = this.delayEndByLock.has(lock) || this.#minHoldByLock.has(lock);
    if (holders.length === 0 && queue.length === 0 && !isDelayed) return null;
    queue.sort(
      (a, b) => Number(b.item.isConversion) - Number(a.item.isConversion) || a.request.logIndex - b.request.logIndex,
    );
    const letter = (mode: number) => '-sux'[mode];
    return {
      token: this.tokenByLock.get(lock),
      holders: holders.map(({ ownerKey, mode }) => `${ownerKey} ${letter(mode)}`),
      queue: queue.map(({ request, item }) => `${request.ownerKey} ${letter(item.mode)}`),
    };
  }

  /** Returns true if the wait-for graph has a cycle. */
  hasCycle(): boolean {
    return this.waiting.some(({ ownerKey }) => this.#findCycle(ownerKey) !== undefined);
  }

  /** Returns true if a waiting request could be granted. */
  hasGrantableWaiter(): boolean {
    return this.waiting.some((request) => !request.items.some((item) => this.#isBlocked(item, request)));
  }

  #findHold(lock: string, ownerKey: string): ModelHold | undefined {
    return this.holds.find((hold) => hold.lock === lock && hold.ownerKey === ownerKey);
  }

  #isBlocked(item: ModelRequestedLock, request: ModelRequest): boolean {
    if (item.isAlreadyHeld) return false;
    const delayMode = this.delayEndByLock.has(item.lock) ? (this.#delayModeByLock.get(item.lock) ?? 0) : 0;
    const mode = Math.max(delayMode, this.#minHoldByLock.get(item.lock)?.mode ?? 0);
    return modesConflict(mode, item.mode) || this.#blockersOf(item, request).length > 0;
  }

  /**
   * Returns the owners that block one lock of a request: holders first, then earlier waiters, which can include the
   * requester.
   */
  #blockersOf(item: ModelRequestedLock, request: ModelRequest): string[] {
    const holders = this.holds.filter(
      (h) => h.lock === item.lock && h.ownerKey !== request.ownerKey && modesConflict(h.mode, item.mode),
    );
    const inFront = this.waiting.flatMap((other) => {
      const otherItem = other.items.find((candidate) => candidate.lock === item.lock && !candidate.isAlreadyHeld);
      if (other === request || otherItem === undefined || !modesConflict(otherItem.mode, item.mode)) return [];
      const before =
        otherItem.isConversion === item.isConversion ? other.logIndex < request.logIndex : otherItem.isConversion;
      return before ? [{ ownerKey: other.ownerKey, otherItem, place: other.logIndex }] : [];
    });
    inFront.sort(
      (a, b) =>
        a.otherItem.mode - b.otherItem.mode ||
        Number(b.otherItem.isConversion) - Number(a.otherItem.isConversion) ||
        a.place - b.place,
    );
    return [...holders.map(({ ownerKey }) => ownerKey).sort(compareOwners), ...inFront.map(({ ownerKey }) => ownerKey)];
  }

  #grantWaiters(): void {
    for (;;) {
      const next = this.waiting.find((request) => !request.items.some((item) => this.#isBlocked(item, request)));
      if (next === undefined) break;
      this.waiting = this.waiting.filter((candidate) => candidate !== next);
      this.settledWaiters.push([next.key, this.#grant(next)]);
    }
    const known = new Set([...this.holds, ...this.waiting].map(({ ownerKey }) => ownerKey));
    for (const ownerKey of this.birthByOwner.keys()) if (!known.has(ownerKey)) this.birthByOwner.delete(ownerKey);
  }

  #grant(request: ModelRequest): unknown {
    const { items, ownerKey, hold: hold_ms, delay, minHold } = request;
    const minHoldEnd = minHold > 0 ? this.time + minHold : 0;
    for (const { lock, mode } of items) {
      const hold = this.#findHold(lock, ownerKey);
      if (hold === undefined) {
        const end = hold_ms > 0 ? this.time + hold_ms : 0;
        if (!this.holds.some((candidate) => candidate.lock === lock)) this.tokenByLock.set(lock, this.index);
        const limits = {
          end,
          revoked: false,
          delay,
          minHoldEnd,
          isUsed: false,
          graceEnd: Infinity,
          delayCutoff: Infinity,
        };
        this.holds.push({ lock, ownerKey, mode, count: 1, grantedAt: this.time, ...limits });
      } else {
        if (!request.convert) hold.count++;
        hold.delay = Math.max(hold.delay, delay);
        hold.minHoldEnd = Math.max(hold.minHoldEnd, minHoldEnd);
        if (mode === 3 && hold.mode < 3) this.tokenByLock.set(lock, this.index);
        hold.mode = Math.max(hold.mode, mode);
      }
    }
    const grants = items.map(({ lock }) => [lock, this.#findHold(lock, ownerKey)?.mode, this.tokenByLock.get(lock)]);
    return request.convert ? grants[0] : grants;
  }

  #endHold(hold: ModelHold): void {
    this.holds = this.holds.filter((candidate) => candidate !== hold);
    if (this.tokenByLock.get(hold.lock) === this.index) this.#setLockDelay(hold.lock, this.time + 1);
    else if (hold.mode === 3) this.tokenByLock.set(hold.lock, this.index);
    const minHoldEnd = Math.min(hold.minHoldEnd, hold.graceEnd);
    if (minHoldEnd > this.time) this.#setMinHold(hold, minHoldEnd);
    for (const candidate of this.waiting.filter((r) => r.ownerKey === hold.ownerKey))
      if (candidate.items.some((i) => i.lock === hold.lock && i.isConversion))
        this.#failRequest(candidate, 'NOT_HOLDER');
  }

  #evictHolder(hold: ModelHold, kind: number): void {
    this.#emitEvent(hold, kind, this.time - hold.grantedAt);
    this.#endHold(hold);
    const delayEnd = Math.min(this.time + hold.delay, hold.delayCutoff);
    if (kind === 2 && delayEnd > this.time) this.#setLockDelay(hold.lock, delayEnd);
  }

  #emitEvent({ ownerKey, lock }: ModelHold, kind: number, ms: number): void {
    const rows = this.eventsBySession.get(sessionOf(ownerKey)) ?? [];
    this.eventsBySession.set(sessionOf(ownerKey), [
      ...rows,
      [kind, ownerOf(ownerKey), lock, this.tokenByLock.get(lock), ms],
    ]);
  }

  #setMinHold({ lock, mode }: ModelHold, end: number): void {
    const earlier = this.#minHoldByLock.get(lock) ?? { end, mode };
    if (!this.#countsDowntime) this.#setLockDelay(lock, end, mode);
    else this.#minHoldByLock.set(lock, { end: Math.max(earlier.end, end), mode: Math.max(earlier.mode, mode) });
  }

  #setLockDelay(lock: string, until: number, mode = 3): void {
    const earlierMode = this.delayEndByLock.has(lock) ? (this.#delayModeByLock.get(lock) ?? 0) : 0;
    this.#delayModeByLock.set(lock, Math.max(mode, earlierMode));
    this.delayEndByLock.set(lock, Math.max(until, this.delayEndByLock.get(lock) ?? 0));
  }

  #failRequest(request: ModelRequest | undefined, outcome: unknown): void {
    this.waiting = this.waiting.filter((candidate) => candidate !== request);
    if (request !== undefined) this.settledWaiters.push([request.key, outcome]);
  }

  #breakDeadlocks(ownerKey: string): void {
    for (let cycle = this.#findCycle(ownerKey); cycle !== undefined; cycle = this.#findCycle(ownerKey)) {
      const age = ({ from }: ModelWaitEdge): number => this.birthByOwner.get(from.ownerKey) ?? 0;
      const [edge] = [...cycle].sort((a, b) => age(b) - age(a) || compareOwners(b.from.ownerKey, a.from.ownerKey));
      const at = cycle.indexOf(edge as ModelWaitEdge);
      const cycleOwners = [...cycle.slice(at), ...cycle.slice(0, at)].map(({ from }) => from.ownerKey);
      this.#failRequest(edge?.from, ['DEADLOCK', 'cycle', cycleOwners]);
      this.#grantWaiters();
    }
    this.#grantWaiters();
  }

  /** Returns a shortest cycle through owner `start` in the wait-for graph. */
  #findCycle(start: string): ModelWaitEdge[] | undefined {
    const paths: { readonly ownerKey: string; readonly path: readonly ModelWaitEdge[] }[] = [
      { ownerKey: start, path: [] },
    ];
    const seen = new Set([start]);
    for (const { ownerKey, path } of paths) {
      for (const from of this.waiting.filter((request) => request.ownerKey === ownerKey)) {
        for (const item of from.items.filter(({ isAlreadyHeld }) => !isAlreadyHeld)) {
          for (const to of this.#blockersOf(item, from).filter((candidate) => candidate !== ownerKey)) {
            if (to === start) return [...path, { from, to }];
            if (!seen.has(to)) paths.push({ ownerKey: to, path: [...path, { from, to }] });
            seen.add(to);
          }
        }
      }
    }
    return undefined;
  }
}
