/**
 * Calls the client library's lock and semaphore API for the lock workload. Records every call, and tracks every hold
 * until it ends.
 */
import type { Cluster, Lock, LockContext, LockMode } from '../../../protocol/client/types.js';
import { CallChecker, type CallResult } from '../checkers/call-checker.js';
import { ClientHold, ClientHolds } from '../checkers/client-holds.js';
import type { HistoryPoint } from '../checkers/history/history.js';
import { InvariantViolation } from '../checkers/invariant-violation.js';
import { LockHistories, PERMIT_LIMIT, SEMAPHORE_NAME } from '../checkers/lock-histories.js';
import type { SimulatedCluster } from '../cluster/cluster.js';
import { FASTEST_CLOCK_RATE } from '../environment/time.js';

/** Timeouts and other settings of one lock or semaphore request. */
export interface LockRequestSettings {
  readonly timeout_ms: number;
  readonly wait_ms: number;
  readonly hold_ms?: number;
  readonly delay_ms?: number;
  readonly min_hold_ms?: number;
  /** True if the timeout is longer than any fault lasts, so that the call must succeed. */
  readonly mustSucceed?: boolean;
  /** Time after which the client cancels the request, by its own clock. */
  readonly cancelAfter_ms?: number;
}

/** A lock owner, with the holds that it believes it has. */
export interface LockOwner {
  readonly client: Cluster;
  /** Owner ID, unique within the recorded history. */
  readonly id: string;
  /** The owner's lock context, or null if the owner acquires a single lock once. */
  readonly context: LockContext | null;
  holds: ClientHold[];
  /** True if the outcome of one of the owner's requests is unknown. The owner then makes no more requests. */
  hasUnknownOutcome: boolean;
}

/** The error code that any lock call can return if its hold has expired: LOCK_LOST. */
const LOCK_LOST_CODES: ReadonlySet<string> = new Set(['LOCK_LOST']);
/** Definite errors after which the lock may still have been granted briefly, and then released. */
const MAYBE_GRANTED_CODES: ReadonlySet<string> = new Set(['LOCK_LOST', 'CANCELLED']);
/** Timeout of a release, in ms. A rejected release is attempted up to `RELEASE_ATTEMPTS_MAX` times. */
const RELEASE_TIMEOUT_MS = 4000;
const RELEASE_ATTEMPTS_MAX = 50;
const RELEASE_RETRY_MS = 300;

export class LockCalls {
  readonly calls: CallChecker;
  readonly histories = new LockHistories();
  readonly clientHolds: ClientHolds;
  readonly #cluster: SimulatedCluster;
  /** Acquire requests that are in flight. */
  readonly #pendingRequests = new Set<{ owner: LockOwner; names: readonly string[]; requestedAt: HistoryPoint }>();
  #ownerCount = 0;

  constructor(cluster: SimulatedCluster) {
    this.#cluster = cluster;
    this.calls = new CallChecker(cluster);
    this.clientHolds = new ClientHolds(cluster, PERMIT_LIMIT);
  }

  createOwner(client: Cluster, context: LockContext | null): LockOwner {
    return { client, id: `${client.clientId}.${++this.#ownerCount}`, context, holds: [], hasUnknownOutcome: false };
  }

  /** Acquires all of the given locks or none. Returns 'ok' or the error code. */
  async acquire(
    owner: LockOwner,
    wanted: readonly (readonly [string, LockMode])[],
    settings: LockRequestSettings,
  ): Promise<string> {
    const { holds } = this.histories;
    const { client, context, id } = owner;
    const { clientId } = client;
    const names = wanted.map(([name]) => name);
    const requestedAt = holds.moment(this.#now);
    const before = owner.holds.filter(({ isLossNotified }) => !isLossNotified);
    const request = { owner, names, requestedAt };
    this.#pendingRequests.add(request);
    const ops = wanted.map(([name, mode]) => holds.call(clientId, name, { op: 'acquire', owner: id, mode }, this.#now));
    const unknown = () => {
      for (const op of ops) holds.unknown(op);
      for (const name of names) this.#recordPossibleGrant(owner, name, requestedAt);
      owner.hasUnknownOutcome = true;
    };
    let locks: readonly Lock[] = [];
    const send = async (): Promise<CallResult<number[]>> => {
      const { timeout_ms, wait_ms, hold_ms = 0, delay_ms = 0, min_hold_ms = 0, cancelAfter_ms } = settings;
      const signal = cancelAfter_ms === undefined ? {} : { signal: this.#abortAfter(clientId, cancelAfter_ms) };
      const options = {
        timeout_ms,
        wait_ms,
        hold_ms: hold_ms || Number.POSITIVE_INFINITY,
        delay_ms,
        min_hold_ms,
        note: id,
        ...signal,
      };
      const [[name, mode] = ['', 'x' as const]] = wanted;
      locks =
        context === null
          ? [await client.lock(name).acquire({ ...options, mode })]
          : await context.acquire(wanted, options);
      return { output: locks.map(({ token }) => token) };
    };
    const description = `acquires ${wanted.map(([name, mode]) => `${name}:${mode}`)} for ${id}, waits ${settings.wait_ms} ms`;
    const code = await this.calls.call(
      client,
      this.#createSpec(description, settings, this.#contentionErrors(owner, names, settings)),
      send,
      {
        ok: (tokens) => {
          ops.forEach((op, i) => {
            holds.ok(op, tokens[i] ?? 0, this.#now);
          });
        },
        rejected: (code) => {
          if (MAYBE_GRANTED_CODES.has(code)) unknown();
          else for (const op of ops) holds.rejected(op, this.#now);
          if (code === 'LOCK_TIMEOUT') this.#checkWaitDuration(description, requestedAt, settings);
        },
        unknown,
      },
    );
    this.#pendingRequests.delete(request);
    for (const lock of locks) {
      // A nested hold ends with the outer hold, even if the notification of that end is already in flight. It is
      // independent only if the outer hold was lost before this one was granted.
      const outer = before.find(({ handle }) => handle.name === lock.name);
      const isIndependent = outer === undefined || outer.isLossNotified || this.clientHolds.mayBeRevoked(outer);
      const hasTimeLimit = outer?.hasTimeLimit === true || (isIndependent && (settings.hold_ms ?? 0) > 0);
      this.#trackHold(owner, new ClientHold(client, id, lock, hasTimeLimit, requestedAt, outer));
    }
    return code;
  }

  /** Acquires semaphore permits for a new owner, and returns that owner. */
  async acquirePermits(
    client: Cluster,
    permits: number,
    settings: LockRequestSettings,
    passesLimit = false,
  ): Promise<LockOwner> {
    const records = this.histories.permits;
    const owner = this.createOwner(client, null);
    const { clientId } = client;
    const requestedAt = records.moment(this.#now);
    const op = records.call(clientId, SEMAPHORE_NAME, { op: 'acquire', owner: owner.id, permits }, this.#now);
    const unknown = () => {
      records.unknown(op);
      this.histories.recordPermitsEnd(clientId, owner.id, requestedAt);
    };
    const send = async (): Promise<CallResult<boolean>> => {
      const { timeout_ms, wait_ms, cancelAfter_ms } = settings;
      const signal = cancelAfter_ms === undefined ? {} : { signal: this.#abortAfter(clientId, cancelAfter_ms) };
      const limit = passesLimit && { limit: PERMIT_LIMIT };
      const taken = await client
        .semaphore(SEMAPHORE_NAME)
        .acquire(permits, { timeout_ms, wait_ms, ...signal, ...limit });
      const hold = new ClientHold(client, owner.id, taken, false, requestedAt);
      // Track the hold as soon as it is granted, so that holds are checked in the order of their responses.
      this.#trackHold(owner, hold);
      return { output: true };
    };
    const description = `acquires ${permits} permits of ${SEMAPHORE_NAME} for ${owner.id}, waits ${settings.wait_ms} ms`;
    const allowedErrors = new Set([...LOCK_LOST_CODES, settings.wait_ms > 0 ? 'LOCK_TIMEOUT' : 'WOULD_BLOCK']);
    await this.calls.call(client, this.#createSpec(description, settings, allowedErrors), send, {
      ok: () => records.ok(op, true, this.#now),
      rejected: (code) => {
        if (MAYBE_GRANTED_CODES.has(code)) unknown();
        else records.rejected(op, this.#now);
        if (code === 'LOCK_TIMEOUT') this.#checkWaitDuration(description, requestedAt, settings);
      },
      unknown,
    });
    return owner;
  }

  /** Changes the mode of a held lock. Returns 'ok' or the error code. */
  async convert(
    owner: LockOwner,
    { handle: lock }: ClientHold,
    mode: LockMode,
    settings: LockRequestSettings,
  ): Promise<string> {
    if (!('mode' in lock)) return '';
    const { holds } = this.histories;
    const { client, id } = owner;
    const requestedAt = holds.moment(this.#now);
    const op = holds.call(client.clientId, lock.name, { op: 'convert', owner: id, mode }, this.#now);
    const unknown = () => {
      holds.unknown(op);
      this.#recordPossibleGrant(owner, lock.name, requestedAt);
      owner.hasUnknownOutcome = true;
    };
    const description = `converts ${lock.name} of ${id} from ${lock.mode} to ${mode}, waits ${settings.wait_ms} ms`;
    const send = async (): Promise<CallResult<number>> => {
      await lock.convert(mode, { timeout_ms: settings.timeout_ms, wait_ms: settings.wait_ms });
      return { output: lock.token };
    };
    const code = await this.calls.call(
      client,
      this.#createSpec(description, settings, this.#contentionErrors(owner, [lock.name], settings)),
      send,
      {
        ok: (token) => holds.ok(op, token, this.#now),
        rejected: (code) => {
          if (MAYBE_GRANTED_CODES.has(code)) unknown();
          else holds.rejected(op, this.#now);
          if (code === 'LOCK_TIMEOUT') this.#checkWaitDuration(description, requestedAt, settings);
        },
        unknown,
      },
    );
    for (const hold of owner.holds) this.clientHolds.checkExclusion(hold);
    return code;
  }

  /**
   * Releases all holds of an owner. `pick` receives the number of remaining holds, and returns the index of the next.
   */
  async releaseAll(owner: LockOwner, pick: (count: number) => number): Promise<void> {
    while (owner.holds.length > 0) {
      const [hold] = owner.holds.splice(pick(owner.holds.length), 1);
      if (hold !== undefined) await this.release(owner, hold);
    }
  }

  /** Releases a hold, with retries, unless the client already knows that it is lost. */
  async release(owner: LockOwner, hold: ClientHold): Promise<void> {
    owner.holds = owner.holds.filter((other) => other !== hold);
    for (let i = 0; i < RELEASE_ATTEMPTS_MAX && hold.handle.state === 'held'; i++) {
      if (i > 0) await this.sleep(hold.client, RELEASE_RETRY_MS);
      await this.#releaseOnce(hold);
    }
    if (hold.handle.state === 'held') throw new InvariantViolation(`${hold.owner} cannot release ${hold.handle.name}`);
    if (hold.handle.state === 'lost') {
      // The handle's state changes to 'lost' immediately, but the abort listeners run just afterwards.
      await this.sleep(hold.client, 0);
      if (!hold.isLossNotified)
        throw new InvariantViolation(`${hold.handle.name} is lost, but the abort signal of ${hold.owner} did not fire`);
    }
    this.clientHolds.remove(hold);
  }

  /** Revokes a lock after `after_ms`, or immediately if that is 0. */
  async revoke(client: Cluster, lock: string, after_ms: number, timeout_ms: number): Promise<void> {
    const endRevoke = this.clientHolds.beginRevoke(lock);
    const send = async (): Promise<CallResult<unknown>> => {
      const { value, ...logPosition } = await client.command('lock.revoke', [lock, after_ms], { timeout_ms });
      return { output: value, logPosition };
    };
    const description = `revokes ${lock} after ${after_ms} ms`;
    const listener = { ok: endRevoke, rejected: endRevoke, unknown: () => {} };
    await this.calls.call(client, { description, durationMax_ms: timeout_ms, mustSucceed: false }, send, listener);
  }

  /** Waits for `ms` on the client's clock. If the client is paused, the wait does not end before it resumes. */
  sleep({ clientId }: Cluster, ms: number): Promise<void> {
    const process = this.#cluster.processOf(clientId);
    return new Promise((resolve) => {
      process.after(ms, resolve);
    });
  }

  onClientActivity(client: Cluster): void {
    this.histories.onClientActivity(client, this.#now);
    this.clientHolds.checkClient(client);
  }

  /** Records that all holds and requests of a killed client end with its session. */
  onClientKilled({ clientId }: Cluster): void {
    for (const hold of this.clientHolds.holdsOf(clientId)) {
      this.#recordPossibleLoss(hold);
      this.clientHolds.remove(hold);
    }
    for (const request of this.#pendingRequests) {
      const { owner, names, requestedAt } = request;
      if (owner.client.clientId !== clientId) continue;
      for (const name of names) this.histories.recordHoldEnd(clientId, name, owner.id, requestedAt);
      this.#pendingRequests.delete(request);
    }
  }

  async #releaseOnce(hold: ClientHold): Promise<void> {
    const { client, owner, handle } = hold;
    const recordOutcome = this.#recordRelease(hold);
    const description = `releases ${handle.name} of ${owner}`;
    hold.isReleasing = true;
    const send = async (): Promise<CallResult<boolean>> => {
      await handle.release({ timeout_ms: RELEASE_TIMEOUT_MS });
      return { output: true };
    };
    await this.calls.call(
      client,
      { description, durationMax_ms: RELEASE_TIMEOUT_MS, mustSucceed: false, allowedErrors: LOCK_LOST_CODES },
      send,
      {
        ok: () => {
          // If the session has ended, its end released the lock, unless the lock was revoked earlier. The client
          // library reports a successful release in both cases.
          const { id, state } = client.session;
          const mayBeRevoked = this.clientHolds.mayBeRevoked(hold) && (state !== 'open' || id !== hold.session);
          recordOutcome(mayBeRevoked ? undefined : true);
          if (mayBeRevoked) this.#recordPossibleLoss(hold);
        },
        rejected: (code) => {
          if (code === 'LOCK_LOST') {
            const { id, state } = client.session;
            if (!this.clientHolds.mayBeRevoked(hold) && state === 'open' && id === hold.session)
              throw new InvariantViolation(`${owner} held ${handle.name}, but its release failed with LOCK_LOST`);
            recordOutcome(undefined);
            this.#recordPossibleLoss(hold);
          } else {
            recordOutcome(null);
            hold.isReleasing = handle.state !== 'held';
          }
        },
        unknown: () => {
          recordOutcome(undefined);
          this.#recordPossibleLoss(hold);
        },
      },
    );
  }

  /**
   * Records the start of a release. The returned function records its outcome: true if it succeeded, null if it was
   * rejected, undefined if unknown.
   */
  #recordRelease({ client, owner, handle }: ClientHold): (outcome: true | null | undefined) => void {
    const { holds, permits } = this.histories;
    const recorder = 'permits' in handle ? permits : holds;
    const op =
      'permits' in handle
        ? permits.call(client.clientId, handle.name, { op: 'release', owner, permits: handle.permits }, this.#now)
        : holds.call(client.clientId, handle.name, { op: 'release', owner }, this.#now);
    return (outcome) => {
      if (outcome === undefined) recorder.unknown(op);
      else if (outcome === null) recorder.rejected(op, this.#now);
      else recorder.ok(op, true, this.#now);
    };
  }

  #trackHold(owner: LockOwner, hold: ClientHold): void {
    owner.holds.push(hold);
    const { signal } = hold.handle;
    const onLost = () => {
      hold.isLossNotified = true;
      this.#cluster.note(`${hold.owner} is notified that ${hold.handle.name} is lost`);
      this.#recordPossibleLoss(hold);
      this.clientHolds.remove(hold);
    };
    signal.addEventListener('abort', onLost, { once: true });
    this.clientHolds.add(hold);
    if (signal.aborted && !hold.isLossNotified) onLost();
  }

  /** Records that a failed request may have been granted, and may then be undone at any time. */
  #recordPossibleGrant({ client, id, holds }: LockOwner, name: string, requestedAt: HistoryPoint): void {
    const { clientId } = client;
    const existing = holds.find(({ handle }) => handle.name === name)?.handle;
    if (existing !== undefined && 'mode' in existing) {
      this.histories.holds.recordUnknownSince(requestedAt, clientId, name, { op: 'release', owner: id });
      this.histories.holds.recordUnknownSince(requestedAt, clientId, name, {
        op: 'convert',
        owner: id,
        mode: existing.mode,
      });
    }
    this.histories.recordHoldEnd(clientId, name, id, requestedAt);
  }

  /** Records in the history that a hold may have ended by now. */
  #recordPossibleLoss(hold: ClientHold): void {
    const { client, owner, handle } = hold;
    const since = this.clientHolds.mayBeRevoked(hold) ? hold.requestedAt : undefined;
    if ('permits' in handle) this.histories.recordPermitsEnd(client.clientId, owner, since);
    else this.histories.recordHoldEnd(client.clientId, handle.name, owner, since);
  }

  #createSpec(
    description: string,
    { timeout_ms, wait_ms, mustSucceed = false }: LockRequestSettings,
    allowedErrors: ReadonlySet<string>,
  ) {
    return { description, durationMax_ms: timeout_ms + wait_ms, mustSucceed, allowedErrors };
  }

  /** Returns the error codes that contention with other owners can cause for a request. */
  #contentionErrors(
    { holds }: LockOwner,
    names: readonly string[],
    { wait_ms }: LockRequestSettings,
  ): ReadonlySet<string> {
    const allowedErrors = new Set([...LOCK_LOST_CODES, wait_ms > 0 ? 'LOCK_TIMEOUT' : 'WOULD_BLOCK']);
    // DEADLOCK is impossible for a request that does not wait, from an owner that holds nothing.
    if (wait_ms > 0 || holds.length > 0) allowedErrors.add('DEADLOCK');
    // A nested request fails if the owner loses its existing hold on that lock.
    if (holds.some(({ handle }) => names.includes(handle.name))) allowedErrors.add('NOT_HOLDER');
    return allowedErrors;
  }

  #checkWaitDuration(description: string, requestedAt: HistoryPoint, { wait_ms }: LockRequestSettings): void {
    // A wait can last longer than requested, but can be shorter only by the drift of the fastest clock.
    const waited = this.#now - requestedAt.time;
    if (waited * FASTEST_CLOCK_RATE < wait_ms - 1)
      throw new InvariantViolation(`${description}, but received LOCK_TIMEOUT after only ${waited.toFixed(1)} ms`);
  }

  #abortAfter(client: string, ms: number): AbortSignal {
    const controller = new AbortController();
    this.#cluster.processOf(client).after(ms, () => controller.abort());
    return controller.signal;
  }

  get #now(): number {
    return this.#cluster.time.now();
  }
}
