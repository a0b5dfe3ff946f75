/** Workload of watchers of keys and prefixes, and of writers with both durabilities, expiry and ephemeral keys. */
import type { Cluster, KeyRegistration, KeyWatch } from '../../../../protocol/client/types.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { ALLOWED_ERRORS } from '../../checkers/allowed-errors.js';
import type { CallChecker } from '../../checkers/call-checker.js';
import { checkObservations, type KeyObservation, type ObservationStart } from '../../checkers/features/watch-check.js';
import { EPHEMERAL_PREFIX, replayKeyStates } from '../../checkers/features/watch-log.js';
import { InvariantViolation } from '../../checkers/invariant-violation.js';
import type { DurabilityOption } from '../durability-mix.js';
import type { ClientWorkload } from '../workload-runner.js';
import { type FeatureContext, LONG_TIMEOUT_MS } from './context.js';

const PLAIN_KEYS = ['a/1', 'a/2', 'a/3', 'a/4', 'b/{t}1', 'b/{t}2', 'b/{t}3'] as const;
/** Ephemeral keys that all clients take over from each other. Each client also registers a key of its own. */
const SHARED_EPHEMERAL_KEYS = [`${EPHEMERAL_PREFIX}1`, `${EPHEMERAL_PREFIX}2`] as const;
/** Every run ends the session that created this key, after another session has taken the key over. */
const TAKEN_OVER_KEY = `${EPHEMERAL_PREFIX}3`;
const PREFIXES = ['', 'a/', 'a/', 'b/{t}', EPHEMERAL_PREFIX, EPHEMERAL_PREFIX] as const;
const WATCH_LIFETIME_MS_MAX = 30_000;
const FINAL_BURSTS = 5;
const POLL_INTERVAL_MS = 200;

/** A watch, or a single read of an ephemeral key. */
interface Observer {
  readonly description: string;
  readonly matches: (key: string) => boolean;
  readonly ackedVersions: ReadonlyMap<string, number>;
  readonly startIndexes: ReadonlyMap<string, number>;
  /** The commit indexes when the observer had the current values. Undefined until then. */
  readyIndexes?: ReadonlyMap<string, number>;
  readonly events: (KeyObservation & { readonly key: string; readonly initial: boolean })[];
  /** True once the observer has received all initial values, so that a key without one did not exist. */
  hasInitialValues: boolean;
}

interface OpenWatch {
  readonly client: Cluster;
  readonly observer: Observer;
  readonly values: Map<string, string>;
}

export class WatchWorkload implements ClientWorkload {
  readonly calls: CallChecker;
  readonly concurrency_max = 8;
  readonly #context: FeatureContext;
  /** The probability that an action opens a watch. If it is low, caches own the keys most of the time. */
  readonly #watchChance: number;
  readonly #keys = new Set<string>([...PLAIN_KEYS, ...SHARED_EPHEMERAL_KEYS]);
  readonly #observers: Observer[] = [];
  readonly #openWatches = new Map<KeyWatch<string>, OpenWatch>();
  /** The registration of each live client. Undefined while a call on it is in progress, or if that call failed. */
  readonly #registrations = new Map<Cluster, KeyRegistration<string> | undefined>();
  readonly #keysOfDeadClients: string[] = [];
  readonly #ackedVersions = new Map<string, number>();
  /** The key of each value that was sent, unless its write was rejected. */
  readonly #keyByValue = new Map<string, string>();
  #valueCount = 0;
  #isDraining = false;
  /** A violation that was detected outside an action. */
  #violation: unknown;

  constructor(context: FeatureContext) {
    this.#context = context;
    this.calls = context.calls;
    this.#watchChance = context.dice.pick([0.01, 0.03, 0.08]);
  }

  runRandomAction(client: Cluster): Promise<unknown> {
    const { dice } = this.#context;
    if (dice.happens(this.#watchChance)) this.#watch(client, dice.between(1, WATCH_LIFETIME_MS_MAX));
    const roll = dice.fraction();
    if (roll < 0.05) return this.#changeRegistration(client);
    if (roll < 0.06) return this.#write(client, dice.pick(SHARED_EPHEMERAL_KEYS), { ephemeral: true });
    if (roll < 0.25) return this.#read(client, dice.pick([...this.#keys] as [string]));
    return this.#write(client, dice.pick(PLAIN_KEYS), {
      ...this.#context.durabilities.optionFor(dice.pick(['memory', 'memory', 'quorum'])),
      expire_ms: dice.pick([0, 0, 0, 30, 1500]) || Number.POSITIVE_INFINITY,
    });
  }

  /** The client is paused with an open watch and an ephemeral key, often for longer than its session lasts. */
  runWithLongTimeout(client: Cluster): Promise<unknown> {
    this.#watch(client, LONG_TIMEOUT_MS);
    return this.#changeRegistration(client);
  }

  probe(client: Cluster, timeout_ms: number): Promise<string> {
    return this.#write(client, PLAIN_KEYS[0], { durability: 'quorum' }, timeout_ms);
  }

  onClientKilled(client: Cluster): void {
    for (const [watch, open] of this.#openWatches) if (open.client === client) this.#openWatches.delete(watch);
    if (this.#registrations.delete(client)) this.#keysOfDeadClients.push(registeredKeyOf(client));
  }

  async drain(client: Cluster, timeout_ms: number): Promise<void> {
    const { cluster } = this.#context;
    this.#isDraining = true;
    await this.#checkRegistrations(client, timeout_ms);
    this.#watch(client, LONG_TIMEOUT_MS);
    await this.#waitUntil(timeout_ms, () => this.#findLaggingWatch(client));
    // A later write hides a missed change, so each burst is followed by a comparison.
    for (let burst = 0; burst < FINAL_BURSTS; burst++) {
      await Promise.all(PLAIN_KEYS.map((key) => this.#write(client, key, { durability: 'memory' }, timeout_ms)));
      await this.#waitUntil(timeout_ms, () => this.#findLaggingWatch(client));
    }
    this.#context.recordCoverage('converged watcher', this.#openWatches.size);
    for (const watch of this.#openWatches.keys()) watch.close();
    const hasWatches = (group: string) =>
      cluster.leaders(group).some((id) => cluster.replica(id, group)?.machine.resourceUsage().cache_watches?.held);
    await this.#waitUntil(timeout_ms, async () =>
      cluster.groups.some(hasWatches) ? 'a shard still has a watch that its client has closed' : undefined,
    );
  }

  check(): void {
    if (this.#violation !== undefined) throw this.#violation;
    const context = this.#context;
    for (const group of context.cluster.groups.slice(1)) {
      const keys = [...this.#keys].filter((key) => context.groupOf(key) === group);
      for (const [key, states] of replayKeyStates(context, group, keys))
        for (const { description, matches, events, hasInitialValues, ...observer } of this.#observers) {
          if (!matches(key)) continue;
          const seen: KeyObservation[] = events.filter((event) => event.key === key);
          if (hasInitialValues && !events.some((event) => event.key === key && event.initial))
            seen.unshift({ value: undefined, version: undefined, commitIndex: observer.readyIndexes?.get(group) ?? 0 });
          const start: ObservationStart = {
            commitIndex: observer.startIndexes.get(group) ?? 0,
            ackedVersion: observer.ackedVersions.get(key) ?? 0,
          };
          checkObservations(`${key} in ${description}`, states, start, seen);
        }
    }
    for (const { description, events } of this.#observers)
      for (const { key, value } of events)
        if (value !== undefined && this.#keyByValue.get(value) !== key)
          throw new InvariantViolation(`Watches: ${description} showed ${key} = ${value}, which no client wrote`);
  }

  #nextValue(key: string): string {
    const value = `v${++this.#valueCount}`;
    this.#keyByValue.set(value, key);
    return value;
  }

  #commitIndexes(): Map<string, number> {
    const { groups, raftChecker } = this.#context.cluster;
    return new Map(groups.map((group) => [group, raftChecker.committed(group)]));
  }

  #commitIndexOf(key: string): number {
    return this.#context.cluster.raftChecker.committed(this.#context.groupOf(key));
  }

  #addObserver(description: string, matches: Observer['matches']): Observer {
    const start = { ackedVersions: new Map(this.#ackedVersions), startIndexes: this.#commitIndexes() };
    const observer: Observer = { description, matches, ...start, events: [], hasInitialValues: false };
    this.#observers.push(observer);
    return observer;
  }

  async #write(
    client: Cluster,
    key: string,
    settings: DurabilityOption & { expire_ms?: number; ephemeral?: true },
    timeout_ms?: number,
  ): Promise<string> {
    const context = this.#context;
    const cache = client.cache<string>();
    const value = !settings.ephemeral && context.dice.happens(0.2) ? undefined : this.#nextValue(key);
    const { durability } = settings;
    const write = async (options: { readonly timeout_ms: number }) => {
      const written = await (value === undefined
        ? cache.delete(key, { ...options, ...(durability && { durability }) })
        : cache.set(key, value, { ...options, ...settings }));
      this.#ackedVersions.set(key, Math.max(written.version, this.#ackedVersions.get(key) ?? 0));
      if (durability === 'memory')
        context.recordCoverage(written.durability === 'memory' ? 'write in memory' : 'forwarded write');
      return written.version;
    };
    const description = `write ${key} = ${value} ${JSON.stringify(settings)}`;
    const { code, isRejected } = await context.call(client, description, write, { timeout_ms });
    if (isRejected && value !== undefined) this.#keyByValue.delete(value);
    return code;
  }

  /** Leaves a copy in a cache. Only an ephemeral key is checked, because the log has each of its states. */
  async #read(client: Cluster, key: string): Promise<void> {
    const context = this.#context;
    const cache = context.dice.happens(0.5) ? client.nearCache<string>() : client.cache<string>();
    const isChecked = key.startsWith(EPHEMERAL_PREFIX);
    const observer = isChecked
      ? this.#addObserver(`a read by ${client.clientId}`, (other) => other === key)
      : undefined;
    const { code, value: entry } = await context.call(client, `read ${key}`, (options) => cache.entry(key, options));
    if (code !== 'ok' || observer === undefined) return;
    const commitIndex = this.#commitIndexOf(key);
    observer.events.push({ key, value: entry?.value, version: entry?.version, commitIndex, initial: true });
    context.recordCoverage('read of an ephemeral key');
  }

  /** Registers the client's key, updates it or closes the registration. */
  async #changeRegistration(client: Cluster): Promise<void> {
    const context = this.#context;
    const key = registeredKeyOf(client);
    const current = this.#registrations.get(client);
    if (current === undefined && this.#registrations.has(client)) return;
    this.#keys.add(key);
    this.#registrations.set(client, undefined);
    // A call on a registration first waits for the client's attempt to write the key in a new session.
    const limits = { wait_ms: LONG_TIMEOUT_MS };
    let next = current;
    if (current === undefined) {
      const register = (options: object) => client.cache<string>().register(key, this.#nextValue(key), options);
      next = (await context.call(client, `register ${key}`, register)).value;
    } else if (context.dice.happens(0.8))
      await context.call(client, `update ${key}`, (options) => current.update(this.#nextValue(key), options), limits);
    else {
      await context.call(client, `unregister ${key}`, (options) => current.close(options), limits);
      next = undefined;
    }
    if (!this.#registrations.has(client)) return;
    if (next === undefined) this.#registrations.delete(client);
    else this.#registrations.set(client, next);
  }

  #watch(client: Cluster, lifetime_ms: number): void {
    const context = this.#context;
    const { dice, cluster } = context;
    const isPrefix = dice.happens(0.7);
    const name = isPrefix ? dice.pick(PREFIXES) : dice.pick([...this.#keys] as [string]);
    const description = `watch ${this.#observers.length} of ${name}${isPrefix ? '*' : ''} by ${client.clientId}`;
    cluster.note(`${description} opens`);
    const observer = this.#addObserver(description, (key) => (isPrefix ? key.startsWith(name) : key === name));
    const options = { timeout_ms: dice.pick([1000, 20_000]) };
    const cache = client.cache<string>();
    const watch = isPrefix ? cache.watchPrefix(name, options) : cache.watch(name, options);
    const open: OpenWatch = { client, observer, values: new Map() };
    this.#openWatches.set(watch, open);
    cluster.processOf(client.clientId).after(lifetime_ms, () => {
      if (this.#isDraining) return;
      cluster.note(`${description} closes`);
      watch.close();
    });
    this.#follow(watch, open, dice.pick([0, 0, 0, 300]))
      .catch((error: unknown) => {
        const isStartFailure = observer.readyIndexes === undefined && error instanceof ConcordError;
        if (!isStartFailure || !ALLOWED_ERRORS.has(error.code)) this.#violation ??= error;
      })
      .finally(() => this.#openWatches.delete(watch));
  }

  async #follow(watch: KeyWatch<string>, { client, observer, values }: OpenWatch, delay_ms: number): Promise<void> {
    const context = this.#context;
    const { description, matches, events } = observer;
    await watch.ready;
    observer.readyIndexes = this.#commitIndexes();
    for await (const event of watch) {
      const { key, kind, value } = event;
      const { initial = false, version = undefined } = event.kind === 'set' ? event : {};
      if (!matches(key) || (initial && observer.hasInitialValues) || (value === undefined && !values.has(key)))
        throw new InvariantViolation(`Watches: ${description} yielded the unexpected event ${JSON.stringify(event)}`);
      observer.hasInitialValues ||= !initial;
      events.push({ key, value, version, initial, commitIndex: this.#commitIndexOf(key) });
      if (value === undefined) values.delete(key);
      else values.set(key, value);
      context.recordCoverage(initial ? 'initial value' : `${kind} event`);
      if (delay_ms > 0 && !this.#isDraining) await context.sleep(delay_ms, client);
    }
  }

  async #waitUntil(timeout_ms: number, findProblem: () => Promise<string | undefined>): Promise<void> {
    const { time } = this.#context.cluster;
    for (const deadline = time.now() + timeout_ms; ; await this.#context.sleep(POLL_INTERVAL_MS)) {
      if (this.#violation !== undefined) throw this.#violation;
      const problem = await findProblem();
      if (problem === undefined) return;
      if (time.now() > deadline) throw new InvariantViolation(`Watches: ${problem}`);
    }
  }

  /** Checks the registered keys before and after the end of a session whose key every node has just read. */
  async #checkRegistrations(client: Cluster, timeout_ms: number): Promise<void> {
    const leaving = await this.#context.cluster.client('leaving', { timeout_ms });
    await this.#changeRegistration(leaving);
    this.#keys.add(TAKEN_OVER_KEY);
    for (const writer of [leaving, client]) await this.#write(writer, TAKEN_OVER_KEY, { ephemeral: true }, timeout_ms);
    await this.#waitUntil(timeout_ms, () => this.#findWrongRegistration(client));
    await leaving.close();
    this.onClientKilled(leaving);
    await this.#waitUntil(timeout_ms, () => this.#findWrongRegistration(client));
  }

  async #findWrongRegistration(client: Cluster): Promise<string | undefined> {
    const { cluster } = this.#context;
    const live = [...this.#registrations.values()].flatMap((registration) => registration?.key ?? []);
    for (const node of cluster.ids.filter((id) => cluster.isUp(id) && cluster.map?.member(id)?.state === 'member')) {
      const values = await client.cache().getMany([...live, ...this.#keysOfDeadClients], { node });
      const missing = live.find((key) => !values.has(key));
      if (missing !== undefined) return `the registered key ${missing} is missing on ${node}`;
      if (values.size > live.length) return `${node} has the key of a dead client among ${[...values.keys()].join()}`;
    }
    this.#context.recordCoverage('registered key', live.length);
    return undefined;
  }

  async #findLaggingWatch(client: Cluster): Promise<string | undefined> {
    const current = await client.cache<string>().getMany(this.#keys);
    for (const { observer, values } of this.#openWatches.values()) {
      if (observer.readyIndexes === undefined) return `${observer.description} is not ready`;
      const key = [...this.#keys].find((other) => observer.matches(other) && values.get(other) !== current.get(other));
      if (key !== undefined) return `${observer.description} has ${key} = ${values.get(key)}, not ${current.get(key)}`;
    }
    return undefined;
  }
}

function registeredKeyOf(client: Cluster): string {
  return `${EPHEMERAL_PREFIX}${client.clientId}`;
}
