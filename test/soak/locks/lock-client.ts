/**
 * One client of the lock soak test. It randomly acquires, converts, cancels and releases locks, and journals each
 * result.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { AcquireOptions, Cluster, Lock, LockContext, LockMode } from '../../../protocol/client/index.js';
import { ConcordError } from '../../../protocol/errors.js';
import { type Journal, now, type RequestRecord } from '../journal.js';
import type { SoakRandom } from '../soak-random.js';
import type { CounterReply, CounterRequest } from './external-counter.js';

/** How often a working holder checks its handle to see whether it still holds the lock. */
const HANDLE_CHECK_INTERVAL_MS = 15;
/** The maximum number of attempts to release a lock. */
const RELEASE_ATTEMPTS_MAX = 50;
const RELEASE_RETRY_DELAY_MS = 200;
const RELEASE_TIMEOUT_MS = 5000;
const WEIGHTED_LOCK_MODES: readonly LockMode[] = ['x', 'x', 'u', 's', 's'];

export interface LockClientConfig {
  readonly cluster: Cluster;
  readonly locks: readonly string[];
  readonly random: SoakRandom;
  readonly journal: Journal;
  /** Returns the next operation number for the journal. */
  readonly nextOp: () => number;
  /** Sends a request to an external counter in the parent process. */
  readonly callCounter: (request: CounterRequest) => Promise<CounterReply>;
}

/** A short-lived lock owner and the locks that it holds. */
interface SoakLockOwner {
  readonly id: string;
  readonly context: LockContext;
  readonly held: Lock[];
}

export class SoakLockClient {
  readonly #config: LockClientConfig;
  #ownerCount = 0;
  #isStopped = false;

  constructor(config: LockClientConfig) {
    this.#config = config;
  }

  /**
   * Runs until `stop` is called and all locks are released.
   * @throws any error other than a `ConcordError`, which is a bug
   */
  async run(): Promise<void> {
    const { cluster, random } = this.#config;
    while (!this.#isStopped) {
      const id = `${cluster.clientId}.${++this.#ownerCount}`;
      const owner: SoakLockOwner = { id, context: cluster.lockContext(), held: [] };
      if (await this.#acquireRandomLocks(owner)) await this.#exerciseLocks(owner);
      await this.#releaseAll(owner);
      await sleep(random.percentChance(3) ? random.between(100, 500) : random.below(15));
    }
  }

  stop(): void {
    this.#isStopped = true;
  }

  /** Acquires one lock, one lock twice, two locks atomically, or two locks in sequence, which can deadlock. */
  async #acquireRandomLocks(owner: SoakLockOwner): Promise<boolean> {
    const { random, locks } = this.#config;
    const first = random.pick(locks);
    const second = random.pick(locks.filter((name) => name !== first));
    const roll = random.below(100);
    const firstRequest = [first, random.pick(WEIGHTED_LOCK_MODES)] as const;
    const secondRequest = [second, random.pick(WEIGHTED_LOCK_MODES)] as const;
    if (roll < 12) return this.#acquire(owner, [firstRequest, secondRequest]);
    if (!(await this.#acquire(owner, [firstRequest]))) return false;
    if (roll < 24) return this.#acquire(owner, [secondRequest]);
    if (roll < 32) return this.#acquire(owner, [firstRequest]);
    return true;
  }

  async #acquire(owner: SoakLockOwner, locks: RequestRecord['locks']): Promise<boolean> {
    const { random } = this.#config;
    const hold_ms = random.percentChance(12) ? random.between(100, 1500) : 0;
    const wait_ms = random.percentChance(20) ? 0 : random.between(50, 4000);
    const cancellation = random.percentChance(10) ? { signal: AbortSignal.timeout(random.between(1, 300)) } : {};
    const options: AcquireOptions = {
      timeout_ms: this.#pickTimeout(),
      wait_ms,
      hold_ms: hold_ms || Number.POSITIVE_INFINITY,
      note: owner.id,
      ...cancellation,
    };
    return this.#runJournaled(owner, 'acquire', locks, hold_ms, async () => {
      const granted = await owner.context.acquire(locks, options);
      owner.held.push(...granted);
      return granted.map(({ token }) => token);
    });
  }

  async #exerciseLocks(owner: SoakLockOwner): Promise<void> {
    const { random } = this.#config;
    if (!this.#observeLocks(owner)) return;
    const lock = random.pick(owner.held);
    if (random.percentChance(25)) await this.#convertLockMode(owner, lock, random.pick(['x', 'x', 's', 'u'] as const));
    if (!this.#observeLocks(owner)) return;
    if (lock.mode === 'x' && random.percentChance(80)) await this.#incrementCounters(owner, lock);
    else await this.#simulateWork(owner, this.#pickWorkTime());
  }

  async #convertLockMode(owner: SoakLockOwner, lock: Lock, mode: LockMode): Promise<void> {
    const wait_ms = this.#config.random.between(0, 2000);
    await this.#runJournaled(owner, 'convert', [[lock.name, mode]], 0, async () => {
      await lock.convert(mode, { timeout_ms: this.#pickTimeout(), wait_ms });
      return [lock.token];
    });
  }

  /**
   * Increments both external counters (with and without fencing) by a read, a delay and a write. Does not check the
   * lock before the write, because the process could be paused right after such a check anyway.
   */
  async #incrementCounters(owner: SoakLockOwner, { name, token }: Lock): Promise<void> {
    const { callCounter } = this.#config;
    const [fenced, unfenced] = [`${name} fenced`, `${name} plain`];
    const values = await Promise.all(
      [fenced, unfenced].map((counter) => callCounter({ cell: counter, token, value: null })),
    );
    await this.#simulateWork(owner, this.#pickWorkTime());
    const [fencedValue, unfencedValue] = values;
    if (typeof fencedValue === 'number') await callCounter({ cell: fenced, token, value: fencedValue + 1 });
    if (typeof unfencedValue === 'number') await callCounter({ cell: unfenced, token, value: unfencedValue + 1 });
  }

  /** Picks a call's timeout in ms, excluding the time that it waits for other holders. */
  #pickTimeout(): number {
    const { random } = this.#config;
    return random.percentChance(20) ? random.between(50, 500) : random.between(1000, 5000);
  }

  #pickWorkTime(): number {
    const { random } = this.#config;
    return random.percentChance(3) ? random.between(200, 2000) : random.below(40);
  }

  /** Simulates work for `ms`, checking the lock handles periodically. Stops early if a lock is lost. */
  async #simulateWork(owner: SoakLockOwner, ms: number): Promise<void> {
    const end = now() + ms;
    while (this.#observeLocks(owner) && now() < end)
      await sleep(Math.min(HANDLE_CHECK_INTERVAL_MS, Math.max(1, end - now())));
  }

  /** Journals each lock that the owner still holds. Returns true if no lock has been lost. */
  #observeLocks({ id, held }: SoakLockOwner): boolean {
    for (const lock of held) {
      const at = now();
      const { name, mode, token } = lock;
      if (lock.state === 'held') this.#config.journal.write({ kind: 'saw', at, owner: id, lock: name, mode, token });
    }
    return held.every(({ state }) => state === 'held');
  }

  async #releaseAll(owner: SoakLockOwner): Promise<void> {
    this.#observeLocks(owner);
    for (const lock of owner.held.splice(0)) {
      for (let i = 0; i < RELEASE_ATTEMPTS_MAX && lock.state === 'held'; i++) {
        if (i > 0) await sleep(RELEASE_RETRY_DELAY_MS);
        await this.#runJournaled(owner, 'release', [[lock.name, lock.mode]], 0, async () => {
          await lock.release({ timeout_ms: RELEASE_TIMEOUT_MS });
          return [];
        });
      }
      if (lock.state === 'held') throw new Error(`${owner.id} cannot release ${lock.name}`);
    }
  }

  /** Runs an operation, and journals its request and outcome. Returns true if the operation succeeded. */
  async #runJournaled(
    { id }: SoakLockOwner,
    verb: RequestRecord['verb'],
    locks: RequestRecord['locks'],
    hold_ms: number,
    run: () => Promise<readonly number[]>,
  ): Promise<boolean> {
    const { journal, nextOp, cluster } = this.#config;
    const op = nextOp();
    journal.write({ kind: 'asked', op, at: now(), client: cluster.clientId, owner: id, verb, locks, hold_ms });
    try {
      const tokens = await run();
      journal.write({ kind: 'told', op, at: now(), code: '', definite: true, tokens });
      return true;
    } catch (error) {
      if (!(error instanceof ConcordError)) throw error;
      const { code, definite } = error;
      journal.write({ kind: 'told', op, at: now(), code, definite, tokens: [] });
      return false;
    }
  }
}
