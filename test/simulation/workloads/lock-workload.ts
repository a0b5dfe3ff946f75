/** Workload that uses locks and semaphores in all the ways that the client library supports. */
import type { Cluster, LockMode } from '../../../protocol/client/types.js';
import type { CallResult } from '../checkers/call-checker.js';
import type { ClientHold } from '../checkers/client-holds.js';
import { InvariantViolation } from '../checkers/invariant-violation.js';
import { NESTING_DEPTH_MAX, PERMIT_LIMIT, SEMAPHORE_NAME } from '../checkers/lock-histories.js';
import type { SimulatedCluster } from '../cluster/cluster.js';
import type { Dice, NamedLock, SeedConfig } from '../seeds/seed-config.js';
import { FENCED_ERRORS, FencedResources } from './fenced-resources.js';
import { LockCalls, type LockOwner, type LockRequestSettings } from './lock-calls.js';
import type { ClientWorkload } from './workload-runner.js';

/** Range of the random timeout of a call, in ms. The time that the call waits for a lock is additional. */
const TIMEOUT_MS_MIN = 300;
const TIMEOUT_MS_MAX = 6000;
/** Timeout of a call that must succeed, in ms. It is longer than any fault lasts. */
const LONG_TIMEOUT_MS = 200_000;
/**
 * Maximum number of steps (acquiring, converting or using a lock) that a lock owner takes before it releases all its
 * locks.
 */
const OWNER_STEPS_MAX = 4;
const DEADLOCK_ATTEMPTS_MAX = 3;
/** Maximum number of concurrent lock or semaphore actions per client. A client at this limit only reads. */
const ACTIONS_PER_CLIENT_MAX = 6;
/** Interval between checks for leftover locks and permits at the end of a run, in ms. */
const POLL_INTERVAL_MS = 200;
/** Name of a lock that is reserved for the liveness probe, so that it is never contended. */
const PROBE_LOCK = 'other';
/** Probability that a read action floods a shard with fencing tokens, in seeds that enable floods. */
const TOKEN_FLOOD_PROBABILITY = 0.005;
/**
 * Modes in which locks of kind 'mixed' are acquired. Together with `CONVERSION_MODES`, the weights make many owners
 * share a lock and then want it exclusively.
 */
const ACQUIRE_MODES: readonly [LockMode, ...LockMode[]] = ['s', 's', 'u', 'x'];
const CONVERSION_MODES: readonly [LockMode, ...LockMode[]] = ['s', 'u', 'x', 'x'];

const IGNORE_OUTCOME = { ok: () => {}, rejected: () => {}, unknown: () => {} };

export class LockWorkload implements ClientWorkload {
  readonly concurrency_max = 16;
  readonly #locks: LockCalls;
  readonly #cluster: SimulatedCluster;
  readonly #config: SeedConfig;
  readonly #dice: Dice;
  readonly #fencedResources: FencedResources;
  readonly #activeActionsByClient = new Map<string, number>();
  /** If true, the semaphore has no stored limit, and clients use the reads of release 0.9.0. */
  readonly #usesRequestLimit: boolean;
  #hasSemaphore = false;

  constructor(cluster: SimulatedCluster, config: SeedConfig, dice: Dice) {
    this.#cluster = cluster;
    this.#config = config;
    this.#dice = dice;
    this.#usesRequestLimit = !config.olderNodes?.length && cluster.streams.get('request limit').uint32() % 2 === 0;
    this.#locks = new LockCalls(cluster);
    this.#fencedResources = new FencedResources(cluster, dice, this.#locks, 2 * config.ttl_ms, () =>
      this.#drawTimeout(),
    );
  }

  get calls() {
    return this.#locks.calls;
  }

  runRandomAction(client: Cluster): Promise<void> {
    const { clientId } = client;
    const busy = this.#activeActionsByClient.get(clientId) ?? 0;
    if (busy >= ACTIONS_PER_CLIENT_MAX || this.#dice.happens(0.28)) return this.#runReadAction(client);
    this.#activeActionsByClient.set(clientId, busy + 1);
    return this.#runLockAction(client).finally(() =>
      this.#activeActionsByClient.set(clientId, (this.#activeActionsByClient.get(clientId) ?? 1) - 1),
    );
  }

  async runWithLongTimeout(client: Cluster): Promise<void> {
    await this.#exerciseSingleLock(client, {
      timeout_ms: LONG_TIMEOUT_MS,
      wait_ms: LONG_TIMEOUT_MS,
      mustSucceed: true,
    });
  }

  onClientActivity(client: Cluster): void {
    this.#locks.onClientActivity(client);
  }

  onClientKilled(client: Cluster): void {
    this.#locks.onClientKilled(client);
  }

  async probe(client: Cluster, timeout_ms: number): Promise<string> {
    const owner = this.#locks.createOwner(client, null);
    const code = await this.#locks.acquire(owner, [[PROBE_LOCK, 'x']], { timeout_ms, wait_ms: 0 });
    await this.#locks.releaseAll(owner, () => 0);
    return code;
  }

  async drain(client: Cluster, timeout_ms: number): Promise<void> {
    const send = (name: 'lock.list' | 'sem.find', argument: never) =>
      client.read(name, argument, { timeout_ms }).then(({ value }) => value);
    await this.#waitForValue([], () => send('lock.list', ['*', 0, 100] as never), timeout_ms, 'locks are still held');
    await client.command('sem.set', [SEMAPHORE_NAME, PERMIT_LIMIT], { timeout_ms });
    const free = [PERMIT_LIMIT, PERMIT_LIMIT, [], 0];
    await this.#waitForValue(
      free,
      () => send('sem.find', [SEMAPHORE_NAME] as never),
      timeout_ms,
      'permits are still held',
    );
    await this.#fencedResources.checkQueue(client, timeout_ms);
  }

  check(): void {
    this.#fencedResources.check();
    this.#locks.histories.check(this.#config.locks.names);
  }

  /** Acquires, uses and releases locks or permits, or revokes a lock. */
  #runLockAction(client: Cluster): Promise<void> {
    const roll = this.#dice.fraction();
    if (roll < 0.5) return this.#exerciseSingleLock(client, this.#drawSettings());
    if (roll < 0.75) return this.#exerciseLockContext(client);
    if (roll < 0.95 || !this.#config.locks.hasRevocations) return this.#exercisePermits(client);
    return this.#revoke(client);
  }

  #runReadAction(client: Cluster): Promise<void> {
    const dice = this.#dice;
    if (this.#config.locks.hasTokenFloods && dice.happens(TOKEN_FLOOD_PROBABILITY))
      return this.#fencedResources.floodWithTokens(client);
    return dice.happens(0.2) ? this.#fencedResources.readWithOldFence(client) : this.#inspectLock(client);
  }

  /** Acquires one lock, uses it, possibly converts it, and releases it. */
  async #exerciseSingleLock(client: Cluster, settings: LockRequestSettings): Promise<void> {
    const dice = this.#dice;
    const owner = this.#locks.createOwner(client, null);
    const { name, kind } = this.#pickLock();
    const mode = kind === 'mixed' ? dice.pick(ACQUIRE_MODES) : 'x';
    let code = await this.#locks.acquire(owner, [[name, mode]], settings);
    while (settings.mustSucceed && code === 'DEADLOCK')
      code = await this.#locks.acquire(owner, [[name, mode]], settings);
    const [hold] = owner.holds;
    if (hold === undefined) return;
    await this.#exerciseHold(owner, hold);
    if (kind === 'mixed' && dice.happens(0.4)) await this.#convert(owner, hold);
    await this.#locks.releaseAll(owner, () => 0);
  }

  /** Acquires several locks for one owner, singly and together. After a deadlock, releases them all and retries. */
  async #exerciseLockContext(client: Cluster): Promise<void> {
    const dice = this.#dice;
    const context = client.lockContext();
    for (let attempt = 0; attempt < DEADLOCK_ATTEMPTS_MAX; attempt++) {
      const owner = this.#locks.createOwner(client, context);
      const steps = 1 + dice.below(OWNER_STEPS_MAX);
      let code = 'ok';
      for (let step = 0; step < steps && code !== 'DEADLOCK' && !owner.hasUnknownOutcome; step++)
        code = await this.#runOwnerStep(owner);
      await this.#locks.releaseAll(owner, (count) => dice.below(count));
      if (code !== 'DEADLOCK' || owner.hasUnknownOutcome) return;
    }
  }

  async #runOwnerStep(owner: LockOwner): Promise<string> {
    const dice = this.#dice;
    const roll = dice.fraction();
    const [hold] = owner.holds;
    if (hold !== undefined && roll < 0.25) {
      await this.#exerciseHold(owner, hold);
      return 'ok';
    }
    const mixed = owner.holds.find(({ handle }) => this.#kindOf(handle.name) === 'mixed');
    if (mixed !== undefined && roll < 0.5) return this.#convert(owner, mixed);
    const first = this.#pickLock();
    const others = dice.happens(0.4)
      ? this.#config.locks.names.filter((candidate) => candidate !== first && dice.happens(0.6))
      : [];
    const named = dice.happens(0.5) ? [first, ...others] : [...others, first];
    const wanted = named
      .filter(({ name, kind }) => this.#holdCount(owner, name) < (kind === 'plain' ? 1 : NESTING_DEPTH_MAX))
      .map(({ name, kind }): [string, LockMode] => [name, kind === 'mixed' ? dice.pick(ACQUIRE_MODES) : 'x']);
    if (wanted.length === 0) return 'ok';
    const { cancelAfter_ms: _, ...settings } = this.#drawSettings();
    const code = await this.#locks.acquire(
      owner,
      wanted,
      dice.happens(0.1) ? { ...settings, cancelAfter_ms: dice.below(300) } : settings,
    );
    if (code === 'ok' && dice.happens(0.5)) await this.#holdForAWhile(owner.client);
    return code;
  }

  async #convert(owner: LockOwner, hold: ClientHold): Promise<string> {
    const dice = this.#dice;
    const { timeout_ms, wait_ms } = this.#drawSettings();
    const code = await this.#locks.convert(owner, hold, dice.pick(CONVERSION_MODES), { timeout_ms, wait_ms });
    if (code === 'ok') await this.#holdForAWhile(owner.client);
    return code;
  }

  async #exercisePermits(client: Cluster): Promise<void> {
    const dice = this.#dice;
    if (!this.#hasSemaphore && !this.#usesRequestLimit) {
      const timeout_ms = TIMEOUT_MS_MAX;
      const send = async (): Promise<CallResult<unknown>> => {
        const { value, ...logPosition } = await client.command('sem.set', [SEMAPHORE_NAME, PERMIT_LIMIT], {
          timeout_ms,
        });
        return { output: value, logPosition };
      };
      const description = `creates ${SEMAPHORE_NAME}`;
      const code = await this.calls.call(
        client,
        { description, durationMax_ms: timeout_ms, mustSucceed: false },
        send,
        IGNORE_OUTCOME,
      );
      if (code !== 'ok') return;
      this.#hasSemaphore = true;
    }
    const { timeout_ms, wait_ms, ...settings } = this.#drawSettings();
    const cancellation = settings.cancelAfter_ms === undefined ? {} : { cancelAfter_ms: settings.cancelAfter_ms };
    const owner = await this.#locks.acquirePermits(
      client,
      1 + dice.below(PERMIT_LIMIT),
      {
        timeout_ms,
        wait_ms,
        ...cancellation,
      },
      this.#usesRequestLimit,
    );
    const [hold] = owner.holds;
    if (hold !== undefined && this.#usesRequestLimit) await this.#inspectSemaphore(client, hold);
    if (hold !== undefined) await this.#holdForAWhile(client);
    await this.#locks.releaseAll(owner, () => 0);
  }

  /** Checks that the semaphore's reads show a hold that outlasts them. */
  async #inspectSemaphore(client: Cluster, hold: ClientHold): Promise<void> {
    const timeout_ms = this.#drawTimeout();
    const isListing = this.#dice.happens(0.5);
    const send = async (): Promise<CallResult<unknown>> => {
      const { value, ...logPosition } = await (isListing
        ? client.read('sem.list', ['*', 100, ''], { timeout_ms })
        : client.read('sem.describe', [SEMAPHORE_NAME, 0, 0, 0], { timeout_ms }));
      return { output: value, logPosition };
    };
    const spec = { description: `reads ${SEMAPHORE_NAME}`, durationMax_ms: timeout_ms, mustSucceed: false };
    await this.calls.call(client, spec, send, {
      ...IGNORE_OUTCOME,
      ok: (found) => {
        if (this.#locks.clientHolds.isHeld(hold) && !JSON.stringify(found).includes(`"${client.clientId}"`))
          throw new InvariantViolation(`${hold.owner} holds permits, but a read does not list it as a holder`);
      },
    });
  }

  async #revoke(client: Cluster): Promise<void> {
    const { name } = this.#pickLock();
    await this.#locks.revoke(client, name, this.#dice.pick([0, 0, 100, 1000]), this.#drawTimeout());
  }

  /** Reads a lock's state, and checks that the response lists the client if it holds the lock. */
  async #inspectLock(client: Cluster): Promise<void> {
    const dice = this.#dice;
    const { name, kind } = this.#pickLock();
    const timeout_ms = this.#drawTimeout();
    const ownHold = this.#locks.clientHolds
      .holdsOf(client.clientId)
      .find((candidate) => candidate.handle.name === name);
    // Do not fence the read if the lock can be converted, because its token may already have increased.
    const isFenced = ownHold !== undefined && 'fence' in ownHold.handle && kind !== 'mixed' && dice.happens(0.5);
    const fence = isFenced ? { fence: ownHold.handle.fence } : {};
    const send = async (): Promise<CallResult<unknown>> => {
      const read = this.#usesRequestLimit ? 'lock.describe' : 'lock.find';
      const { value, ...logPosition } = await client.read(read, [name], { timeout_ms, ...fence });
      return { output: read === 'lock.find' ? value : value?.[0], logPosition };
    };
    const description = `reads ${name}${isFenced ? ' fenced' : ''}`;
    const isHeld = () => ownHold !== undefined && this.#locks.clientHolds.isHeld(ownHold);
    const spec = { description, durationMax_ms: timeout_ms, mustSucceed: false, allowedErrors: FENCED_ERRORS };
    const before = isHeld();
    await this.calls.call(client, spec, send, {
      ...IGNORE_OUTCOME,
      ok: (found) => {
        const holders = (found as [string, number, [number][]] | null)?.[2] ?? [];
        if (before && isHeld() && !holders.some(([session]) => session === ownHold?.session))
          throw new InvariantViolation(`${ownHold?.owner} holds ${name}, but a read does not list it as a holder`);
      },
      rejected: (code) => {
        if (code === 'FENCED' && ownHold !== undefined) this.#fencedResources.checkNoLongerHeld(ownHold);
      },
    });
  }

  /** Does the work that the lock protects: updates a fenced resource, or just holds the lock for a while. */
  async #exerciseHold(owner: LockOwner, hold: ClientHold): Promise<void> {
    const dice = this.#dice;
    const { client } = owner;
    const { handle } = hold;
    const [guard] = this.#config.locks.names;
    if (handle.name === guard.name && 'mode' in handle && handle.mode === 'x') {
      const roll = dice.fraction();
      if (roll < 0.4) await this.#fencedResources.incrementCounter(hold);
      else if (roll < 0.8) await this.#fencedResources.updateQueue(hold);
    }
    if ('fence' in handle) this.#fencedResources.recordFence(handle.fence);
    if (dice.happens(0.8)) await this.#holdForAWhile(client);
  }

  async #waitForValue(
    wanted: unknown,
    read: () => Promise<unknown>,
    limit_ms: number,
    description: string,
  ): Promise<void> {
    const { time, testProcess } = this.#cluster;
    const end = time.now() + limit_ms;
    for (;;) {
      const value = JSON.stringify(await read());
      if (value === JSON.stringify(wanted)) return;
      if (time.now() > end) throw new InvariantViolation(`${description} after all clients have finished: ${value}`);
      await new Promise((resolve) => time.schedule(POLL_INTERVAL_MS, () => resolve(null), testProcess));
    }
  }

  #holdForAWhile(client: Cluster): Promise<void> {
    return this.#locks.sleep(client, this.#dice.between(0, 2 * this.#config.locks.holdDuration_ms));
  }

  #drawSettings(): LockRequestSettings {
    const dice = this.#dice;
    const { locks, ttl_ms } = this.#config;
    const wait_ms = dice.happens(0.25) ? 0 : 1 + dice.below(dice.pick([300, 2000, ttl_ms]));
    return {
      timeout_ms: this.#drawTimeout(),
      wait_ms,
      ...(locks.hasRevocations && dice.happens(0.2) && { hold_ms: 1 + dice.below(4 * locks.holdDuration_ms) }),
      ...(dice.happens(0.15) && { delay_ms: dice.below(3000) }),
      ...(locks.hasMinHolds &&
        dice.happens(0.25) && { min_hold_ms: dice.below(dice.pick([300, 300, 2000, 2 * ttl_ms])) }),
      ...(dice.happens(0.08) && { cancelAfter_ms: dice.below(300) }),
    };
  }

  #drawTimeout(): number {
    return Math.round(this.#dice.between(TIMEOUT_MS_MIN, TIMEOUT_MS_MAX));
  }

  #pickLock(): NamedLock {
    return this.#dice.pick(this.#config.locks.names as [NamedLock, ...NamedLock[]]);
  }

  #kindOf(lock: string): string {
    return this.#config.locks.names.find(({ name }) => name === lock)?.kind ?? '';
  }

  #holdCount({ holds }: LockOwner, lock: string): number {
    return holds.filter(({ handle }) => handle.name === lock).length;
  }
}
