/** The locks and semaphores of a fake cluster, with just enough behaviour to test the client library. */
import { decode, encode } from '../../../protocol/encoding/codec.js';
import { LOCK_EVENT_KINDS, LOCK_MODES } from '../../../protocol/schema/services/locks.js';
import type { FakeOutcome } from './fake-group.js';

interface FakeHold {
  readonly session: number;
  readonly owner: number;
  mode: number;
  count: number;
}

interface FakeLockRow {
  token: number;
  holds: FakeHold[];
}

/** A pending command: a lock or semaphore request, or a long poll for lock events. */
interface LockWaiter {
  readonly session: number;
  readonly lane: number;
  /** Tries the command and returns its outcome, or undefined if it must keep waiting. */
  readonly attempt: () => FakeOutcome | undefined;
  /** The outcome if the wait times out. */
  readonly timeoutOutcome: FakeOutcome;
  /** True if the command is in the wait queue for locks and permits, so that later requests must queue after it. */
  readonly isQueued: boolean;
}

type LockEventRow = [seq: number, kind: number, owner: number, lock: string, token: number, ms: number];

const success = (value: unknown): FakeOutcome => ({ ok: true, result: encode(value) });
const rejection = (code: string, details: object = {}): FakeOutcome => ({
  ok: false,
  result: encode([code, `${code} in the fake`, details]),
});

/** A fake lock service with a single first-come, first-served wait queue for all locks and semaphores. */
export class FakeLockService {
  readonly rows = new Map<string, FakeLockRow>();
  readonly permits = new Map<string, { limit: number; held: Map<string, number> }>();
  /** [operation, owner, locks or semaphore] of every executed command, in order. */
  readonly executedCommands: [name: string, owner: number, target: unknown][] = [];
  /**
   * The `birth` argument of each `lock.acquire` command: 0, or the seniority that an owner keeps when it retries after
   * a deadlock.
   */
  readonly birthArguments: number[] = [];
  /** If set, the next acquire or convert is rejected with this error. */
  rejectNextWith: { code: string; details: object } | undefined;
  readonly #completeWaiter: (session: number, lane: number, outcome: FakeOutcome) => void;
  readonly #currentLogIndex: () => number;
  #waiters: LockWaiter[] = [];
  readonly #eventsBySession = new Map<number, LockEventRow[]>();
  /** The highest lock event sequence number, by session. */
  readonly #lastEventSequence = new Map<number, number>();

  constructor(index: () => number, settle: (session: number, lane: number, outcome: FakeOutcome) => void) {
    this.#currentLogIndex = index;
    this.#completeWaiter = settle;
  }

  /** The number of commands that are waiting for a lock or for permits. */
  get waiterCount(): number {
    return this.#waiters.filter(({ isQueued }) => isQueued).length;
  }

  /** Returns the total hold count of a lock over all owners. */
  holdCount(lock: string): number {
    return (this.rows.get(lock)?.holds ?? []).reduce((sum, { count }) => sum + count, 0);
  }

  /** Returns the strongest mode in which the lock is held, or 0 if it is free. */
  mode(lock: string): number {
    return Math.max(0, ...(this.rows.get(lock)?.holds ?? []).map(({ mode }) => mode));
  }

  /**
   * Runs a lock or semaphore command, or returns undefined for any other command. If the returned `wait_ms` is above 0,
   * the caller must call `timeOut` after that time.
   */
  apply(
    name: string,
    session: number,
    lane: number,
    body: Buffer,
  ): { outcome: FakeOutcome; wait_ms: number } | undefined {
    const argument = decode(body) as unknown[];
    const immediate = (outcome: FakeOutcome) => ({ outcome, wait_ms: 0 });
    switch (name) {
      case 'lock.acquire': {
        const [owner, requested, wait_ms, , , birth] = argument as [
          number,
          [string, number][],
          number,
          number,
          number,
          number,
        ];
        this.executedCommands.push([name, owner, requested.map(([lock]) => lock)]);
        this.birthArguments.push(birth);
        const attempt = () => this.#acquire(session, owner, requested);
        return this.#attemptOrWait(session, lane, wait_ms, attempt);
      }
      case 'lock.convert': {
        const [owner, lock, mode, wait_ms] = argument as [number, string, number, number, number];
        this.executedCommands.push([name, owner, [lock, mode]]);
        return this.#attemptOrWait(session, lane, wait_ms, () => this.#convert(session, owner, lock, mode));
      }
      case 'lock.release': {
        const [owner, lock, , count] = argument as [number, string, number, number];
        this.executedCommands.push([name, owner, lock]);
        return immediate(this.#release(session, owner, lock, count));
      }
      case 'lock.news': {
        const [confirmed, wait_ms] = argument as [number, number];
        this.#eventsBySession.set(
          session,
          (this.#eventsBySession.get(session) ?? []).filter(([seq]) => seq > confirmed),
        );
        const attempt = () => {
          const rows = this.#eventsBySession.get(session) ?? [];
          return rows.length > 0 ? success(rows) : undefined;
        };
        return {
          outcome:
            attempt() ?? this.#addWaiter({ session, lane, attempt, timeoutOutcome: success([]), isQueued: false }),
          wait_ms,
        };
      }
      case 'sem.acquire': {
        const [owner, sem, wanted, wait_ms] = argument as [number, string, number, number];
        this.executedCommands.push([name, owner, sem]);
        return this.#attemptOrWait(session, lane, wait_ms, () => this.#acquirePermits(session, owner, sem, wanted));
      }
      case 'sem.release': {
        const [owner, sem, releasedCount] = argument as [number, string, number];
        this.executedCommands.push([name, owner, sem]);
        return immediate(this.#releasePermits(session, owner, sem, releasedCount));
      }
      default:
        return undefined;
    }
  }

  /** Removes a waiting command. Returns false if the command was not waiting in this service. */
  removeWaiter(session: number, lane: number): boolean {
    const before = this.#waiters.length;
    this.#waiters = this.#waiters.filter((item) => item.session !== session || item.lane !== lane);
    return this.#waiters.length < before;
  }

  /** Times out a waiting command. */
  timeOut(session: number, lane: number): void {
    const waiter = this.#waiters.find((item) => item.session === session && item.lane === lane);
    if (waiter !== undefined && this.removeWaiter(session, lane))
      this.#completeWaiter(session, lane, waiter.timeoutOutcome);
  }

  /** Releases all locks and permits of an ended session, and removes its waiting commands. */
  endSession(session: number): void {
    this.#waiters = this.#waiters.filter((item) => item.session !== session);
    for (const row of this.rows.values()) row.holds = row.holds.filter((hold) => hold.session !== session);
    for (const { held } of this.permits.values())
      for (const key of held.keys()) if (key.startsWith(`${session} `)) held.delete(key);
    this.#serveWaiters();
  }

  /** Sends a lock event to every holder of a lock. Every kind of event except 'asked' also revokes the lock. */
  injectEvent(kind: keyof typeof LOCK_EVENT_KINDS, lock: string, ms = 0): void {
    const row = this.rows.get(lock);
    if (row === undefined) return;
    for (const { session, owner } of row.holds) {
      const seq = (this.#lastEventSequence.get(session) ?? 0) + 1;
      this.#lastEventSequence.set(session, seq);
      const event: LockEventRow = [seq, LOCK_EVENT_KINDS[kind], owner, lock, row.token, ms];
      this.#eventsBySession.set(session, [...(this.#eventsBySession.get(session) ?? []), event]);
    }
    if (kind !== 'asked') {
      row.holds = [];
      row.token = this.#currentLogIndex();
    }
    this.#serveWaiters();
  }

  #attemptOrWait(session: number, lane: number, wait_ms: number, attempt: () => FakeOutcome | undefined) {
    const { rejectNextWith } = this;
    this.rejectNextWith = undefined;
    if (rejectNextWith !== undefined)
      return { outcome: rejection(rejectNextWith.code, rejectNextWith.details), wait_ms: 0 };
    const outcome = wait_ms > 0 && this.#waiters.some(({ isQueued }) => isQueued) ? undefined : attempt();
    if (outcome !== undefined) return { outcome, wait_ms: 0 };
    if (wait_ms === 0) return { outcome: rejection('WOULD_BLOCK'), wait_ms: 0 };
    this.#addWaiter({ session, lane, attempt, timeoutOutcome: rejection('LOCK_TIMEOUT'), isQueued: true });
    this.#serveWaiters();
    return { outcome: 'pending' as const, wait_ms };
  }

  #addWaiter(waiter: LockWaiter): 'pending' {
    this.#waiters.push(waiter);
    return 'pending';
  }

  /**
   * Serves the waiters in order. Runs as a microtask, so that the Raft group has first recorded the command as pending.
   */
  #serveWaiters(): void {
    queueMicrotask(() => {
      for (const { session, lane, attempt } of [...this.#waiters]) {
        const outcome = attempt();
        if (outcome !== undefined && this.removeWaiter(session, lane)) this.#completeWaiter(session, lane, outcome);
      }
    });
  }

  #getOrCreateRow(lock: string): FakeLockRow {
    const row = this.rows.get(lock) ?? { token: this.#currentLogIndex(), holds: [] };
    this.rows.set(lock, row);
    return row;
  }

  #acquire(session: number, owner: number, requested: [string, number][]): FakeOutcome | undefined {
    if (!requested.every(([lock, mode]) => this.#isCompatible(lock, mode, session, owner))) return undefined;
    return success(
      requested.map(([lock, mode]) => {
        const row = this.#getOrCreateRow(lock);
        let own = row.holds.find((hold) => hold.session === session && hold.owner === owner);
        if (own === undefined) {
          own = { session, owner, mode: 0, count: 0 };
          row.holds.push(own);
        }
        if (mode === LOCK_MODES.x && own.mode !== mode) row.token = this.#currentLogIndex();
        own.mode = Math.max(own.mode, mode);
        own.count++;
        return [lock, own.mode, row.token];
      }),
    );
  }

  #convert(session: number, owner: number, lock: string, mode: number): FakeOutcome | undefined {
    const row = this.#getOrCreateRow(lock);
    const own = row.holds.find((hold) => hold.session === session && hold.owner === owner);
    if (own === undefined) return rejection('NOT_HOLDER');
    if (mode > own.mode && !this.#isCompatible(lock, mode, session, owner)) return undefined;
    if ((mode === LOCK_MODES.x) !== (own.mode === LOCK_MODES.x)) row.token = this.#currentLogIndex();
    own.mode = mode;
    this.#serveWaiters();
    return success([lock, mode, row.token]);
  }

  #release(session: number, owner: number, lock: string, count: number): FakeOutcome {
    const row = this.#getOrCreateRow(lock);
    const own = row.holds.find((hold) => hold.session === session && hold.owner === owner);
    if (own === undefined) return rejection('NOT_HOLDER');
    own.count -= count;
    if (own.count <= 0) row.holds = row.holds.filter((hold) => hold !== own);
    this.#serveWaiters();
    return success([own.mode, Math.max(0, own.count), row.token]);
  }

  #isCompatible(lock: string, mode: number, session: number, owner: number): boolean {
    const { s, u } = LOCK_MODES;
    return this.#getOrCreateRow(lock).holds.every(
      (hold) =>
        (hold.session === session && hold.owner === owner) ||
        (hold.mode === s && mode <= u) ||
        (mode === s && hold.mode <= u),
    );
  }

  #acquirePermits(session: number, owner: number, name: string, wanted: number): FakeOutcome | undefined {
    const sem = this.permits.get(name);
    if (sem === undefined) return rejection('NO_SUCH_SEMAPHORE');
    const free = sem.limit - [...sem.held.values()].reduce((sum, item) => sum + item, 0);
    if (free < wanted) return undefined;
    sem.held.set(`${session} ${owner}`, wanted);
    return success([sem.limit, free - wanted, wanted]);
  }

  #releasePermits(session: number, owner: number, name: string, releasedCount: number): FakeOutcome {
    const sem = this.permits.get(name);
    if (sem?.held.get(`${session} ${owner}`) !== releasedCount) return rejection('NOT_HOLDER');
    sem.held.delete(`${session} ${owner}`);
    this.#serveWaiters();
    return success([sem.limit, sem.limit, 0]);
  }
}
