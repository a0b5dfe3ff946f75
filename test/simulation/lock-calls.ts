/** Uses locks and permits through the library, as one client would. Every call is recorded, and every hold is watched until its end. */
import type { Cluster, Lock, LockContext, LockMode } from '../../protocol/client/types.js';
import { CallChecker, type CallResult } from './calls.js';
import type { SimulatedCluster } from './cluster.js';
import type { HistoryPoint } from './history/history.js';
import { ClientHold, ClientHolds } from './lock-beliefs.js';
import { LockHistories, PERMITS, SEMAPHORE } from './lock-records.js';
import { InvariantViolation } from './promise.js';
import { FASTEST_CLOCK_RATE } from './time.js';

/** Settings of a request. Times in ms. */
export interface LockRequestSettings {
  readonly timeout_ms: number;
  readonly wait_ms: number;
  readonly hold_ms?: number;
  readonly delay_ms?: number;
  /** True when the time-out is longer than any fault lasts. */
  readonly mustSucceed?: boolean;
  /** The client gives up after this time, by its own clock. */
  readonly cancelAfter_ms?: number;
}

/** An owner of locks, with its beliefs. */
export interface LockOwner {
  readonly client: Cluster;
  /** Unique in the history. */
  readonly id: string;
  /** null: the owner acquires one lock, once. */
  readonly context: LockContext | null;
  holds: ClientHold[];
  /** True when the outcome of a request is unknown. Then the owner makes no more requests. */
  hasUnknownOutcome: boolean;
}

/** Errors that can come with time alone. */
const LOCK_LOST_CODES: ReadonlySet<string> = new Set(['LOCK_LOST']);
/** Definite errors after which the lock may still have been granted for a while: it was given back. */
const MAYBE_GRANTED_CODES: ReadonlySet<string> = new Set(['LOCK_LOST', 'CANCELLED']);
/** Time-out of a release. A refused one is tried again up to RELEASES_MAX times, after RELEASE_AGAIN_MS, ms. */
const RELEASE_TIMEOUT_MS = 4000;
const RELEASE_ATTEMPTS_MAX = 50;
const RELEASE_RETRY_MS = 300;

export class LockCalls {
  readonly calls: CallChecker;
  readonly records = new LockHistories();
  readonly clientHolds: ClientHolds;
  readonly #cluster: SimulatedCluster;
  /** Requests that clients are waiting for. */
  readonly #pendingRequests = new Set<{ owner: LockOwner; names: readonly string[]; requestedAt: HistoryPoint }>();
  #ownerCount = 0;

  constructor(cluster: SimulatedCluster) {
    this.#cluster = cluster;
    this.calls = new CallChecker(cluster);
    this.clientHolds = new ClientHolds(cluster, PERMITS);
  }

  createOwner(client: Cluster, context: LockContext | null): LockOwner {
    return { client, id: `${client.clientId}.${++this.#ownerCount}`, context, holds: [], hasUnknownOutcome: false };
  }

  /** Requests locks, all or none. Returns 'ok' or the code of the error. */
  async acquire(
    owner: LockOwner,
    wanted: readonly (readonly [string, LockMode])[],
    settings: LockRequestSettings,
  ): Promise<string> {
    const { holds } = this.records;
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
      const { timeout_ms, wait_ms, hold_ms = 0, delay_ms = 0, cancelAfter_ms } = settings;
      const signal = cancelAfter_ms === undefined ? {} : { signal: this.#abortAfter(clientId, cancelAfter_ms) };
      const options = { timeout_ms, wait_ms, hold_ms, delay_ms, note: id, ...signal };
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
      // A lock that is acquired again ends when the earlier hold ends, even if the news of that end is already on its way. It is a hold of its own only if the
      // earlier one was lost before this one was granted.
      const outer = before.find(({ handle }) => handle.name === lock.name);
      const isIndependent = outer === undefined || outer.isLossNotified || this.clientHolds.mayBeRevoked(outer);
      const hasTimeLimit = outer?.hasTimeLimit === true || (isIndependent && (settings.hold_ms ?? 0) > 0);
      this.#trackHold(owner, new ClientHold(client, id, lock, hasTimeLimit, requestedAt, outer));
    }
    return code;
  }

  /** Takes permits, as an owner of its own. */
  async acquirePermits(client: Cluster, permits: number, settings: LockRequestSettings): Promise<LockOwner> {
    const records = this.records.permits;
    const owner = this.createOwner(client, null);
    const { clientId } = client;
    const requestedAt = records.moment(this.#now);
    const op = records.call(clientId, SEMAPHORE, { op: 'acquire', owner: owner.id, permits }, this.#now);
    const unknown = () => {
      records.unknown(op);
      this.records.recordPermitsEnd(clientId, owner.id, requestedAt);
    };
    const send = async (): Promise<CallResult<boolean>> => {
      const { timeout_ms, wait_ms, cancelAfter_ms } = settings;
      const signal = cancelAfter_ms === undefined ? {} : { signal: this.#abortAfter(clientId, cancelAfter_ms) };
      const taken = await client.semaphore(SEMAPHORE).acquire(permits, { timeout_ms, wait_ms, ...signal });
      const hold = new ClientHold(client, owner.id, taken, false, requestedAt);
      // Others may learn of it only in the order of their answers.
      this.#trackHold(owner, hold);
      return { output: true };
    };
    const description = `acquires ${permits} permits of ${SEMAPHORE} for ${owner.id}, waits ${settings.wait_ms} ms`;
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

  /** Changes the mode of a lock. Returns 'ok' or the code of the error. */
  async convert(
    owner: LockOwner,
    { handle: lock }: ClientHold,
    mode: LockMode,
    settings: LockRequestSettings,
  ): Promise<string> {
    if (!('mode' in lock)) return '';
    const { holds } = this.records;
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
    for (const hold of owner.holds) this.clientHolds.check(hold);
    return code;
  }

  /** Releases everything that the owner has. `pick` chooses the next one out of the remaining number. */
  async releaseAll(owner: LockOwner, pick: (count: number) => number): Promise<void> {
    while (owner.holds.length > 0) {
      const [hold] = owner.holds.splice(pick(owner.holds.length), 1);
      if (hold !== undefined) await this.release(owner, hold);
    }
  }

  /** Releases something, unless the client was told that it is lost. */
  async release(owner: LockOwner, hold: ClientHold): Promise<void> {
    owner.holds = owner.holds.filter((other) => other !== hold);
    for (let i = 0; i < RELEASE_ATTEMPTS_MAX && hold.handle.state === 'held'; i++) {
      if (i > 0) await this.sleep(hold.client, RELEASE_RETRY_MS);
      await this.#releaseOnce(hold);
    }
    if (hold.handle.state === 'held') throw new InvariantViolation(`${hold.owner} cannot release ${hold.handle.name}`);
    if (hold.handle.state === 'lost') {
      // A client that asks is told at once; its listeners are called right after that.
      await this.sleep(hold.client, 0);
      if (!hold.isLossNotified)
        throw new InvariantViolation(`${hold.handle.name} is lost, but the abort signal of ${hold.owner} did not fire`);
    }
    this.clientHolds.remove(hold);
  }

  /** Revokes a lock, at once or after a while. */
  async revoke(client: Cluster, lock: string, after_ms: number, timeout_ms: number): Promise<void> {
    const endRevoke = this.clientHolds.beginRevoke(lock);
    const send = async (): Promise<CallResult<unknown>> => {
      const { value, ...from } = await client.command('lock.revoke', [lock, after_ms], { timeout_ms });
      return { output: value, from };
    };
    const description = `revokes ${lock} after ${after_ms} ms`;
    const listener = { ok: endRevoke, rejected: endRevoke, unknown: () => {} };
    await this.calls.call(client, { description, time_ms: timeout_ms, mustSucceed: false }, send, listener);
  }

  /** Waits for that long by the client's clock. Time does not count while the client is paused. */
  sleep({ clientId }: Cluster, ms: number): Promise<void> {
    const process = this.#cluster.processOf(clientId);
    return new Promise((resolve) => {
      process.after(ms, resolve);
    });
  }

  onClientActivity(client: Cluster): void {
    this.records.onClientActivity(client, this.#now);
    this.clientHolds.checkClient(client);
  }

  /** A client was killed: everything that it had and requested ends with its session. */
  onClientKilled({ clientId }: Cluster): void {
    for (const hold of this.clientHolds.holdsOf(clientId)) {
      this.#recordPossibleLoss(hold);
      this.clientHolds.remove(hold);
    }
    for (const request of this.#pendingRequests) {
      const { owner, names, requestedAt } = request;
      if (owner.client.clientId !== clientId) continue;
      for (const name of names) this.records.recordHoldEnd(clientId, name, owner.id, requestedAt);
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
      { description, time_ms: RELEASE_TIMEOUT_MS, mustSucceed: false, allowedErrors: LOCK_LOST_CODES },
      send,
      {
        ok: () => {
          // The end of the session has released the lock, unless it was taken away before. The library does not tell the difference.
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

  /** Returns a function that records the end: true when it was released, null when that was refused, undefined when it is unknown. */
  #recordRelease({ client, owner, handle }: ClientHold): (outcome: true | null | undefined) => void {
    const { holds, permits } = this.records;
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

  /** Records that a request may have been granted, and may be given back at any time then. */
  #recordPossibleGrant({ client, id, holds }: LockOwner, name: string, requestedAt: HistoryPoint): void {
    const { clientId } = client;
    const existing = holds.find(({ handle }) => handle.name === name)?.handle;
    if (existing !== undefined && 'mode' in existing) {
      this.records.holds.recordUnknownSince(requestedAt, clientId, name, { op: 'release', owner: id });
      this.records.holds.recordUnknownSince(requestedAt, clientId, name, {
        op: 'convert',
        owner: id,
        mode: existing.mode,
      });
    }
    this.records.recordHoldEnd(clientId, name, id, requestedAt);
  }

  /** Records that a belief may have ended by now. */
  #recordPossibleLoss(hold: ClientHold): void {
    const { client, owner, handle } = hold;
    const since = this.clientHolds.mayBeRevoked(hold) ? hold.requestedAt : undefined;
    if ('permits' in handle) this.records.recordPermitsEnd(client.clientId, owner, since);
    else this.records.recordHoldEnd(client.clientId, handle.name, owner, since);
  }

  #createSpec(
    description: string,
    { timeout_ms, wait_ms, mustSucceed = false }: LockRequestSettings,
    allowedErrors: ReadonlySet<string>,
  ) {
    return { description, time_ms: timeout_ms + wait_ms, mustSucceed, allowedErrors };
  }

  /** Errors that a request may get because of others. */
  #contentionErrors(
    { holds }: LockOwner,
    names: readonly string[],
    { wait_ms }: LockRequestSettings,
  ): ReadonlySet<string> {
    const allowedErrors = new Set([...LOCK_LOST_CODES, wait_ms > 0 ? 'LOCK_TIMEOUT' : 'WOULD_BLOCK']);
    // When every owner waits for only one lock, there can be no deadlock.
    if (wait_ms > 0 || holds.length > 0) allowedErrors.add('DEADLOCK');
    // A further request for a lock fails when its owner loses the hold that it had.
    if (holds.some(({ handle }) => names.includes(handle.name))) allowedErrors.add('NOT_HOLDER');
    return allowedErrors;
  }

  #checkWaitDuration(description: string, requestedAt: HistoryPoint, { wait_ms }: LockRequestSettings): void {
    // Cluster time may be late, and may follow the slowest possible clock.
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
