/** The part of the transaction workload that increments counters, and changes and reads expiries. */
import { CoherenceService } from '../../../../node/services/cache/coherence-service.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import { findCacheLosses } from '../../checkers/cache-losses.js';
import { checkCounter, fateOf, type TrackedIncrement } from '../../checkers/features/transaction-check.js';
import { InvariantViolation } from '../../checkers/invariant-violation.js';
import type { DurabilityOption } from '../durability-mix.js';
import type { FeatureCallLimits, FeatureContext } from './context.js';

/** Far longer than any run, outage or clock error. */
const YEAR_MS = 365 * 86_400_000;
/** The counter that has an expiry from the start. */
const EXPIRING_COUNTER = 'window';
/** Clients move on to a new counter this often, so that a lost cache line excuses only a few increments. */
const COUNTER_PERIOD_MS = 4000;
/** The default timeout of the workload's clients. Only increments with the default timeout are batched. */
const BATCHED_TIMEOUT_MS = 3000;
/** A node that a call names can have joined after the client started, or have been removed. */
export const ALLOW_UNKNOWN_NODE: FeatureCallLimits = { allowed: ['UNKNOWN_NODE'] };

export class CounterWorkload {
  readonly #context: FeatureContext;
  readonly #incrementsByKey = new Map<string, TrackedIncrement[]>();
  readonly #finalValueByKey = new Map<string, number>();
  /** Unexpected expiries, which only the loss of a `memory` write can excuse. */
  readonly #problemByKey = new Map<string, string>();
  /** The keys of `#changeExpiry` for which a write asked for `memory`. */
  readonly #memoryKeys = new Set<string>();
  #expiryKeyCount = 0;

  constructor(context: FeatureContext) {
    this.#context = context;
  }

  async prepare(client: Cluster): Promise<void> {
    await client.cache().set(EXPIRING_COUNTER, 0, { expire_ms: YEAR_MS, durability: 'quorum' });
  }

  runRandomAction(client: Cluster): Promise<unknown> {
    const { dice, cluster } = this.#context;
    const current = `counter${Math.floor(cluster.time.now() / COUNTER_PERIOD_MS)}`;
    const roll = dice.fraction();
    if (roll < 0.15) return this.#changeExpiry(client);
    if (roll < 0.3) return this.#incrementInTransaction(client, current);
    if (roll < 0.38) return this.#incrementByUpdate(client, current);
    const key = dice.happens(0.3) ? EXPIRING_COUNTER : current;
    const settings = {
      ...this.#pickDurability(),
      expire_ms: key === current ? Number.POSITIVE_INFINITY : dice.pick([Number.POSITIVE_INFINITY, 50, 2 * YEAR_MS]),
    };
    if (roll < 0.7) return this.#increment(client, key, { ...settings, node: dice.pick(cluster.ids as [string]) });
    return Promise.all([1, 2, 3].map(() => this.#increment(client, key, settings, BATCHED_TIMEOUT_MS)));
  }

  async drain(client: Cluster): Promise<void> {
    for (const key of this.#incrementsByKey.keys())
      this.#finalValueByKey.set(key, (await client.cache<number>().get(key)) ?? 0);
  }

  check(): void {
    const { groups, raftChecker } = this.#context.cluster;
    const losses = groups.slice(1).flatMap((group) => findCacheLosses(group, raftChecker.entries(group)));
    const lostKeys = new Set(losses.map(({ key }) => key));
    for (const [key, increments] of this.#incrementsByKey) {
      checkCounter(key, increments, this.#finalValueByKey.get(key) ?? 0, lostKeys.has(key));
      if (!lostKeys.has(key)) this.#context.recordCoverage('counter without a lost cache line');
    }
    for (const [key, problem] of this.#problemByKey)
      if (!lostKeys.has(key) || !this.#memoryKeys.has(key)) throw new InvariantViolation(`Expiry: ${key} ${problem}`);
    this.#checkStoredExpiry();
  }

  #checkStoredExpiry(): void {
    let expected = 0;
    this.#context.completedCommands(this.#context.groupOf(EXPIRING_COUNTER), ({ index }, completed, machine) => {
      const expires = machine.service(CoherenceService)?.arbiter.directory.keys.find(EXPIRING_COUNTER)?.expires ?? 0;
      // A backup replica knows only the remaining TTL, so its record moves the expiry by the time in transit.
      const isFromBackup = completed.some(({ operation }) => operation === 'line.recover' || operation === 'line.save');
      if (expected === 0 || (isFromBackup && isTtlOf(expires, expected))) expected = expires;
      if (expires !== expected)
        throw new InvariantViolation(
          `Expiry: entry ${index} moved the expiry of a counter by ${expires - expected} ms`,
        );
    });
  }

  #pickDurability(): DurabilityOption {
    const { durabilities, dice } = this.#context;
    return durabilities.optionFor(dice.pick(['memory', 'memory', 'quorum']));
  }

  #track(key: string, isDurable: boolean): TrackedIncrement {
    const increment: TrackedIncrement = { by: 1 + this.#context.dice.below(3), isDurable, fate: 'unknown', value: 0 };
    const increments = this.#incrementsByKey.get(key) ?? [];
    this.#incrementsByKey.set(key, increments);
    increments.push(increment);
    return increment;
  }

  async #increment(
    client: Cluster,
    key: string,
    settings: DurabilityOption & { readonly expire_ms: number; readonly node?: string },
    timeout_ms?: number,
  ): Promise<void> {
    const { durability = 'default' } = settings;
    const increment = this.#track(key, durability !== 'memory');
    const outcome = await this.#context.call(
      client,
      `increment ${key} by ${increment.by} in ${durability}`,
      (options) => client.cache().incrementWithTtl(key, increment.by, { ...options, ...settings }),
      { ...ALLOW_UNKNOWN_NODE, timeout_ms },
    );
    increment.fate = fateOf(outcome);
    if (outcome.value === undefined) return;
    const { value, ttl_ms } = outcome.value;
    increment.value = value;
    if (!isTtlOf(ttl_ms, key === EXPIRING_COUNTER ? YEAR_MS : 0))
      throw new InvariantViolation(`Expiry: an increment of ${key} returned a TTL of ${ttl_ms} ms`);
    this.#context.recordCoverage(`${timeout_ms === undefined ? 'single' : 'batched'} ${durability} increment`);
  }

  async #incrementByUpdate(client: Cluster, key: string): Promise<void> {
    const option = this.#pickDurability();
    const { durability = 'default' } = option;
    const increment = this.#track(key, durability !== 'memory');
    const outcome = await this.#context.call(
      client,
      `update ${key} by ${increment.by} in ${durability}`,
      (options) => client.cache<number>().update<number>(key, (n = 0) => n + increment.by, { ...options, ...option }),
      { allowed: ['CONFLICT'] },
    );
    increment.fate = fateOf(outcome);
    increment.value = outcome.value ?? 0;
    if (outcome.code === 'ok') this.#context.recordCoverage(`${durability} update`);
  }

  /** The transaction must see the increments that only a node's cache has. */
  async #incrementInTransaction(client: Cluster, key: string): Promise<void> {
    const increment = this.#track(key, true);
    const outcome = await this.#context.call(
      client,
      `increment ${key} by ${increment.by} in a transaction`,
      (options) =>
        client.transaction(async (transaction) => {
          const value = ((await transaction.get<number>(key)) ?? 0) + increment.by;
          transaction.set(key, value);
          return value;
        }, options),
      { allowed: ['CONFLICT'] },
    );
    increment.fate = fateOf(outcome);
    increment.value = outcome.value ?? 0;
    if (outcome.code === 'ok') this.#context.recordCoverage('increment in a transaction');
  }

  /** Each call uses a key of its own, so that it knows the expiry to expect. */
  async #changeExpiry(client: Cluster): Promise<void> {
    const context = this.#context;
    const { dice } = context;
    const cache = client.cache();
    const key = `lease${this.#expiryKeyCount++}`;
    const exists = dice.happens(0.8);
    const [first_ms, second_ms] = [
      dice.pick([Number.POSITIVE_INFINITY, YEAR_MS]),
      dice.pick([0, 2 * YEAR_MS, 4 * YEAR_MS]),
    ];
    const call = <T>(verb: string, run: (options: DurabilityOption) => Promise<T>) =>
      context.call(client, `${verb} ${key}`, (options) => {
        const option = this.#pickDurability();
        if (option.durability === 'memory') this.#memoryKeys.add(key);
        return run({ ...options, ...option });
      });
    if (exists) {
      const { code } = await call('create', (options) => cache.increment(key, 1, { ...options, expire_ms: first_ms }));
      if (code !== 'ok') return;
    }
    const { value: wasFound } = await call('expire', (options) =>
      cache.expire(key, second_ms || Number.POSITIVE_INFINITY, options),
    );
    if (wasFound === undefined) return;
    const { code, value: ttl_ms } = await context.call(client, `ttl ${key}`, (options) => cache.ttl(key, options));
    if (code !== 'ok') return;
    if (wasFound !== exists || (ttl_ms === undefined ? exists : !exists || !isTtlOf(ttl_ms, second_ms)))
      this.#problemByKey.set(key, `has a TTL of ${ttl_ms} ms after expire(${second_ms}) returned ${wasFound}`);
    context.recordCoverage('TTL after a change of the expiry');
  }
}

function isTtlOf(ttl_ms: number, expire_ms: number): boolean {
  return expire_ms === 0 ? ttl_ms === Number.POSITIVE_INFINITY : Math.abs(ttl_ms - expire_ms) < YEAR_MS / 100;
}
