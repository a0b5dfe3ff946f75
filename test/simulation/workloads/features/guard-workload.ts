/** Workload of code under `withLock()`, `election.run()` and message groups, whose clients close while it runs. */
import { decodeEntry } from '../../../../node/engine/log-entries.js';
import type { LockHandle } from '../../../../protocol/client/locks/lock-handle.js';
import type { Cluster, Lock, LockContext, Task } from '../../../../protocol/client/types.js';
import { type CallChecker, SLOWEST_CLOCK_RATE } from '../../checkers/call-checker.js';
import { InvariantViolation } from '../../checkers/invariant-violation.js';
import { TIMER_EARLY_MS_MAX } from '../../checkers/wall-time-checker.js';
import type { SeedConfig } from '../../seeds/seed-config.js';
import type { ClientWorkload } from '../workload-runner.js';
import type { FeatureContext } from './context.js';

/** A holder learns of a revocation too late to prevent an overlap, so this lock is exempt from the exclusion checks. */
const REVOCABLE_LOCK = 'revocable';
const LOCKS = ['a', 'b', 'c', 'd', REVOCABLE_LOCK] as const;
/** The functions under this lock wait for an outage, which few others run long enough to meet. */
const SLOW_LOCK = 'slow';
const SLOW_WAIT_MS_MAX = 10_000;
const QUEUE_NAME = 'guarded';
const MESSAGE_GROUPS = ['group 1', 'group 2', 'group 3'] as const;
/** Outlasts the default `drain_ms`. */
const LONG_HANDLER_MS = 30_000;
/** Every holder has this value, as its candidate's value or in its note. */
const VALUE = 'guarded';
const NOTE = JSON.stringify(VALUE);
const ERRORS = ['WOULD_BLOCK', 'LOCK_TIMEOUT', 'DEADLOCK', 'LOCK_LOST', 'CLOSED'];
/** Longer than any function runs, including its nested calls, ms. */
const FUNCTION_MS_MAX = 120_000;
/** The fraction of a duration that passes in any case, if both the client's and the leader's clock can be fast. */
const CERTAIN_FRACTION = 0.9;
const POLL_INTERVAL_MS = 100;

/** One execution of a guarded function or a handler. Times are simulated times, in ms. */
interface GuardedRun {
  readonly client: Cluster;
  readonly session: number;
  readonly owner: LockContext | undefined;
  /** The locks, or the message group. */
  readonly names: readonly string[];
  /** Undefined for a handler, whose access to its signal decides whether its job is acknowledged. */
  readonly signal: Pick<AbortSignal, 'aborted'> | undefined;
  /** The earliest time at which `hold_ms` can end the hold. */
  readonly expiresAt: number;
  /** The earliest time at which the minimum hold can end. */
  readonly minHoldEndsAt: number;
  /** Set if the client began to close during the run. */
  closedAt?: number;
  /** True if another holder has entered one of the locks during the run. */
  hasRival?: boolean;
}

export class GuardWorkload implements ClientWorkload {
  readonly calls: CallChecker;
  readonly concurrency_max = 6;
  readonly catchUpConcurrency_max = 16;
  killClient: (client: Cluster) => void = () => {};
  readonly #context: FeatureContext;
  readonly #ttl_ms: number;
  readonly #usesMinHolds: boolean;
  readonly #running = new Set<GuardedRun>();
  readonly #lastMinHoldByLock = new Map<string, GuardedRun>();
  /** The calls of `withLock()`, `run()` and `work()` and the handlers that are in flight, for each live client. */
  readonly #callsByClient = new Map<Cluster, Set<Promise<unknown>>>();
  readonly #closingClients = new Set<string>();
  /** The first violation. The library would catch one that is thrown in a guarded function. */
  #violation: InvariantViolation | undefined;

  constructor(context: FeatureContext, { ttl_ms }: SeedConfig) {
    this.#context = context;
    this.calls = context.calls;
    this.#ttl_ms = ttl_ms;
    this.#usesMinHolds = context.dice.happens(0.3);
  }

  async runRandomAction(client: Cluster): Promise<unknown> {
    this.check();
    if (this.isClosing(client.clientId)) return;
    const context = this.#context;
    const name = context.dice.pick(LOCKS);
    const roll = context.dice.fraction();
    if (roll < 0.2) return this.#track(client, this.#withLock(client));
    if (roll < 0.23) return this.#track(client, this.#lead(client, name));
    if (roll < 0.235) return this.#closeAndExit(client);
    if (roll < 0.26)
      return this.#call(client, 'revoke', (options) =>
        client.command('lock.revoke', [REVOCABLE_LOCK, context.dice.pick([0, 1500])], options),
      );
    if (roll < 0.3) return this.#tryAcquire(client, name);
    if (roll < 0.32) return this.#track(client, this.#work(client));
    if (roll < 0.36) return this.#produce(client);
    if (roll < 0.6) return this.probe(client);
    const { value: leader } = await this.#call(client, `leader of ${name}`, (options) =>
      client.election(name).leader(options),
    );
    if (leader === undefined) return;
    if (leader.value !== VALUE) this.#fail(`${leader.clientId} leads ${name} with the value "${leader.value}"`);
    if (this.isClosing(leader.clientId)) context.recordCoverage('leader whose client has closed');
    return;
  }

  runWithLongTimeout(client: Cluster): Promise<unknown> {
    return this.#track(client, this.#lead(client, LOCKS[0]));
  }

  async probe(client: Cluster, timeout_ms?: number): Promise<string> {
    const name = this.#context.dice.pick(LOCKS);
    const { code, value: holders = [] } = await this.#context.call(
      client,
      `holders of ${name}`,
      (options) => client.lock(name).holders(options),
      { timeout_ms, allowed: ['CLOSED'] },
    );
    if (holders.length > 1) this.#fail(`${name} has ${holders.length} holders in conflicting modes`);
    return code;
  }

  isClosing(client: string): boolean {
    return this.#closingClients.has(client);
  }

  onClientKilled(client: Cluster): void {
    this.#callsByClient.delete(client);
    for (const run of this.#running) if (run.client === client) this.#running.delete(run);
  }

  /** The remaining clients close inside a function. Their processes stay alive, and must not keep anything. */
  async drain(client: Cluster, timeout_ms: number): Promise<void> {
    const { cluster } = this.#context;
    const closed = [...this.#callsByClient.keys()];
    for (const other of closed) {
      const call = other.withLock(LOCKS, () => this.#close(other), { wait_ms: timeout_ms, note: NOTE });
      await call.catch(() => this.#close(other));
    }
    const deadline = cluster.time.now() + timeout_ms;
    for (;;) {
      const locks = (await client.read('lock.list', ['*', 0, 100])).value as unknown[];
      const [leader] = cluster.leaders('c');
      const sessions = leader === undefined ? undefined : cluster.node(leader).groups.sessions;
      const open = closed.filter(({ session }) => sessions?.isOpen(session.id) !== false);
      if (locks.length + open.length === 0) return;
      if (cluster.time.now() > deadline)
        throw new InvariantViolation(`Guards: ${locks.length} locks and ${open.length} sessions are left`);
      await this.#context.sleep(POLL_INTERVAL_MS);
    }
  }

  check(): void {
    if (this.#violation !== undefined) throw this.#violation;
  }

  #fail(message: string): void {
    this.#violation ??= new InvariantViolation(`Guards: ${message}`);
  }

  #call<T>(client: Cluster, description: string, run: (options: { readonly timeout_ms: number }) => Promise<T>) {
    return this.#context.call(client, description, run, { wait_ms: FUNCTION_MS_MAX, allowed: ERRORS });
  }

  async #track(client: Cluster, call: Promise<unknown>): Promise<void> {
    const calls = this.#callsByClient.get(client) ?? new Set();
    this.#callsByClient.set(client, calls.add(call));
    await call;
    calls.delete(call);
  }

  #close(client: Cluster): Promise<void> {
    const { cluster } = this.#context;
    cluster.note(`${client.clientId} closes`);
    if (!this.isClosing(client.clientId))
      for (const run of this.#running) if (run.client === client) run.closedAt = cluster.time.now();
    this.#closingClients.add(client.clientId);
    return client.close();
  }

  /** Most processes wait for their functions before they exit. */
  async #closeAndExit(client: Cluster): Promise<void> {
    await this.#close(client);
    if (this.#context.dice.happens(0.8)) await Promise.allSettled(this.#callsByClient.get(client) ?? []);
    this.killClient(client);
  }

  async #tryAcquire(client: Cluster, name: string): Promise<void> {
    const { value: lock } = await this.#call(client, `try ${name}`, (options) =>
      client.lock(name).tryAcquire({ ...options, note: NOTE }),
    );
    if (lock === undefined) return;
    this.#checkEntry(this.#createRun(client, [name], lock.signal));
    await this.#call(client, `release ${name}`, (options) => lock.release(options));
  }

  async #lead(client: Cluster, name: string): Promise<void> {
    const stop = new AbortController();
    void this.#context.sleep(this.#context.dice.between(500, 8000), client).then(() => stop.abort());
    const lead = ({ signal }: { signal: AbortSignal }) => this.#execute(this.#createRun(client, [name], signal));
    await client.election(name).run(VALUE, lead, { signal: stop.signal, onError: ignore });
  }

  #produce(client: Cluster): Promise<unknown> {
    const group = this.#context.dice.pick(MESSAGE_GROUPS);
    return this.#call(client, `produce to ${group}`, (options) =>
      client.queue(QUEUE_NAME).produce(group, { ...options, group }),
    );
  }

  async #work(client: Cluster): Promise<void> {
    const { dice } = this.#context;
    const handle = async (group: string, task: Task<string>) => {
      if (dice.happens(0.5)) task.signal.addEventListener('abort', ignore);
      await this.#track(client, this.#execute(this.#createRun(client, [group], undefined)));
    };
    const worker = client.queue<string>(QUEUE_NAME).work(handle, { concurrency: 2, signals: false, onFailure: ignore });
    await Promise.race([worker, this.#context.sleep(dice.between(500, 8000), client)]);
    await worker.close();
  }

  async #withLock(client: Cluster, outer?: GuardedRun): Promise<void> {
    const { dice, cluster } = this.#context;
    const isSlow = outer === undefined && dice.happens(0.15);
    const first = isSlow ? SLOW_LOCK : dice.pick(LOCKS);
    const names = [...new Set([first, !isSlow && dice.happens(0.3) ? dice.pick(LOCKS) : first])];
    const hold_ms = outer === undefined && dice.happens(0.15) ? dice.pick([300, 3000]) : 0;
    const canHaveMinHold = this.#usesMinHolds && outer === undefined && hold_ms === 0;
    const min_hold_ms = canHaveMinHold && dice.happens(0.15) ? dice.pick([300, 3000]) : 0;
    const earliestEnd = (ms: number) => cluster.time.now() + ms * CERTAIN_FRACTION;
    const terms = {
      expiresAt: outer?.expiresAt ?? (hold_ms > 0 ? earliestEnd(hold_ms) : Number.POSITIVE_INFINITY),
      minHoldEndsAt: min_hold_ms > 0 ? earliestEnd(min_hold_ms) - TIMER_EARLY_MS_MAX : 0,
    };
    let run: GuardedRun | undefined;
    let wasLost = false;
    const guarded = async (lock: Lock) => {
      // Only a function that does not read its signal can succeed after a suspension of its session.
      const signal = isSlow || dice.happens(0.5) ? peekAtLoss(lock) : lock.signal;
      const expiredAt = cluster.time.now() + hold_ms / SLOWEST_CLOCK_RATE + 1;
      run = { ...this.#createRun(client, names, signal), ...terms, owner: lock.context };
      await this.#execute(run, lock);
      wasLost = signal.aborted;
      if (hold_ms === 0 || cluster.time.now() < expiredAt) return;
      if (!lock.signal.aborted) this.#fail(`the signal of ${client.clientId} for ${names} has outlasted hold_ms`);
      this.#context.recordCoverage('function that outlasts hold_ms');
    };
    const request = {
      mode: dice.pick(['x', 'x', 'u'] as const),
      wait_ms: dice.pick([0, 500, 3000]),
      note: NOTE,
      hold_ms: hold_ms || Number.POSITIVE_INFINITY,
      min_hold_ms,
      ...(outer?.owner && { context: outer.owner }),
    };
    const { code } = await this.#call(client, `withLock ${names} ${JSON.stringify(request)}`, (options) =>
      client.withLock(names.length === 1 ? first : names, guarded, { ...options, ...request, onError: ignore }),
    );
    if (code !== 'ok') return;
    if (run?.hasRival) this.#fail(`withLock() of ${client.clientId} has succeeded, but ${names} had another holder`);
    if (wasLost) this.#context.recordCoverage('function that succeeds after an unseen loss');
  }

  #createRun(client: Cluster, names: readonly string[], signal: GuardedRun['signal']): GuardedRun {
    const unlimited = { expiresAt: Number.POSITIVE_INFINITY, minHoldEndsAt: 0 };
    return { client, session: client.session.id, owner: undefined, names, signal, ...unlimited };
  }

  /** The body of a guarded function. It ignores its signal, as a function does that is in the middle of a step. */
  async #execute(run: GuardedRun, lock?: Lock): Promise<void> {
    const context = this.#context;
    const { dice, cluster } = context;
    const { client, names } = run;
    cluster.note(`${client.clientId} enters ${names}`);
    this.#checkEntry(run);
    this.#running.add(run);
    if (dice.happens(0.05)) void context.sleep(dice.between(0, 300), client).then(() => this.#closeAndExit(client));
    const roll = dice.fraction();
    if (roll < 0.02) await Promise.race([this.#close(client), this.#closeAndExit(client)]);
    else if (lock !== undefined && roll < 0.2) await this.#withLock(client, run);
    else if (lock !== undefined && roll < 0.35)
      await this.#call(client, `convert ${lock.name}`, (options) =>
        lock.convert(lock.mode === 'x' ? 'u' : 'x', { ...options, wait_ms: 500, onError: ignore }),
      );
    await context.sleep(dice.between(0, dice.pick([20, 500, 500, 1.5 * this.#ttl_ms])), client);
    if (run.signal === undefined && dice.happens(0.02)) await context.sleep(LONG_HANDLER_MS, client);
    if (names.includes(SLOW_LOCK)) await this.#waitOutSuspension(run);
    this.#running.delete(run);
    cluster.note(`${client.clientId} leaves ${names}`);
    if (run.closedAt === undefined || this.#hasExpired(run)) return;
    const kind = run.signal === undefined ? 'handler' : 'function';
    context.recordCoverage(`${kind} that ends after close()`);
    if (cluster.time.now() > run.closedAt + this.#ttl_ms)
      context.recordCoverage(`${kind} that outlasts close() by a TTL`);
  }

  async #waitOutSuspension({ client, signal }: GuardedRun): Promise<void> {
    for (const isReached of [() => signal?.aborted, () => client.session.state === 'open'])
      for (
        let ms = 0;
        ms < SLOW_WAIT_MS_MAX && !isReached() && !this.isClosing(client.clientId);
        ms += POLL_INTERVAL_MS
      )
        await this.#context.sleep(POLL_INTERVAL_MS, client);
  }

  #checkEntry(run: GuardedRun): void {
    const now = this.#context.cluster.time.now();
    if (run.signal?.aborted || now >= run.expiresAt) return;
    const isRival = (other: GuardedRun) => other.owner === undefined || other.owner !== run.owner;
    for (const name of run.names.filter((candidate) => candidate !== REVOCABLE_LOCK)) {
      const entry = `${run.client.clientId} has entered ${name}`;
      for (const other of this.#running) {
        if (!other.names.includes(name) || !isRival(other) || now >= other.expiresAt) continue;
        other.hasRival = true;
        if (other.signal?.aborted === false) this.#fail(`${entry}, which ${other.client.clientId} still holds`);
        if (!this.#hasExpired(other) && !this.#hasExpired(run))
          this.#fail(`${entry} while the code of ${other.client.clientId} runs, whose session has not expired`);
      }
      const earlier = this.#lastMinHoldByLock.get(name);
      if (earlier !== undefined && isRival(earlier)) {
        if (now < earlier.minHoldEndsAt) this.#fail(`${entry} in the minimum hold of ${earlier.client.clientId}`);
        this.#context.recordCoverage('function after a minimum hold');
        this.#lastMinHoldByLock.delete(name);
      }
      if (run.minHoldEndsAt > 0) this.#lastMinHoldByLock.set(name, run);
    }
  }

  /** True if the run's client has failed to reach the cluster for a TTL. */
  #hasExpired({ session }: GuardedRun): boolean {
    return this.#context.cluster.raftChecker.entries('c').some(({ entry }) => {
      const decoded = decodeEntry(entry);
      return decoded?.kind === 'expire' && decoded.sessions.includes(session);
    });
  }
}

/** Shows the checks what the signal would, without the client noting that the function can have seen a loss. */
function peekAtLoss(lock: Lock): Pick<AbortSignal, 'aborted'> {
  return {
    get aborted() {
      return (lock as LockHandle).holdState.state === 'lost';
    },
  };
}

/** Without an `onError` handler, each outage would emit a process warning. */
function ignore(): void {}
