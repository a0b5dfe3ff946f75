/**
 * Workload that reads and writes a few keys through node caches, near caches and the Raft log, and checks that each key
 * behaves as a linearizable register.
 */
import type { Node } from '../../../node/process/server/node.js';
import type { CallOptions, Cluster, WriteResult } from '../../../protocol/client/types.js';
import { withDecodedValue } from '../../../protocol/coherence/wire.js';
import { decode, encode } from '../../../protocol/encoding/codec.js';
import { ConcordError } from '../../../protocol/errors.js';
import { LINE_OWNERSHIP, TAKE_MODE } from '../../../protocol/schema/services/cache.js';
import {
  type CacheLoss,
  FalseLossChecker,
  findCacheLosses,
  VERSION_JUMP_AFTER_LOSS,
} from '../checkers/cache-losses.js';
import { CallChecker } from '../checkers/call-checker.js';
import { checkLinearizable } from '../checkers/history/check.js';
import {
  type HistoryOperation,
  type HistoryPoint,
  HistoryRecorder,
  UNKNOWN_ENDING,
} from '../checkers/history/history.js';
import { type VersionedKeyInput, type VersionedValue, versionedKeyModel } from '../checkers/history/versioned-key.js';
import { InvariantViolation } from '../checkers/invariant-violation.js';
import type { SimulatedCluster } from '../cluster/cluster.js';
import type { Dice, SeedConfig } from '../seeds/seed-config.js';
import { DurabilityMix, type DurabilityOption } from './durability-mix.js';
import type { ClientWorkload } from './workload-runner.js';

/** Range of the random timeout of a call, in ms. */
const CALL_TIMEOUT_MS_MIN = 300;
const CALL_TIMEOUT_MS_MAX = 6000;
/** Timeout of a call that must succeed, in ms. It is longer than any fault lasts. */
const LONG_TIMEOUT_MS = 400_000;
/** Share of actions that force a cache to evict a key, flush its writes or lose its session. */
const ADMIN_ACTION_SHARE = 0.03;
/** Share of writes that go through the Raft log instead of a cache's memory. */
const QUORUM_WRITE_SHARE = 0.15;
/** Share of writes that are immediately followed by further writes. */
const DOUBLE_WRITE_SHARE = 0.3;
/** A client takes a cache line and ignores its recalls once per this many workload actions. */
const ACTIONS_PER_IGNORED_RECALL = 500;
const POLL_INTERVAL_MS = 100;

/**
 * Additional error codes that cache calls can return. UNKNOWN_NODE: the node joined after the client started, or was
 * removed.
 */
const ALLOWED_CACHE_ERRORS: ReadonlySet<string> = new Set(['UNKNOWN_NODE']);

export const ABSENT_KEY: VersionedValue = { value: null, version: 0 };

interface CacheCallSettings {
  readonly timeout_ms: number;
  readonly mustSucceed: boolean;
}

export class CacheWorkload implements ClientWorkload {
  readonly calls: CallChecker;
  readonly concurrency_max = 16;
  readonly #cluster: SimulatedCluster;
  readonly #config: SeedConfig;
  readonly #dice: Dice;
  readonly #durabilities: DurabilityMix;
  readonly #recorder = new HistoryRecorder<VersionedKeyInput, VersionedValue>();
  /** The last value and version that any client received, by key. */
  readonly #lastVersionByKey = new Map<string, VersionedValue>();
  readonly #evictableValues = new Set<string | null>();
  #writeCount = 0;
  #actionCount = 0;
  /** Writes that were acknowledged from memory, before they reached the Raft log. */
  readonly #memoryWrites: { readonly key: string; readonly version: number; readonly calledAt: HistoryPoint }[] = [];
  /** Acknowledged writes that did not ask for `memory`, which no loss excuses. */
  readonly #durableWrites: { readonly key: string; readonly version: number }[] = [];
  /** IDs of the open cache sessions. `#endTimeBySession` records when each closed session was seen to end. */
  #openSessions: ReadonlySet<number> = new Set();
  readonly #endTimeBySession = new Map<number, HistoryPoint>();
  #checkedCoordinationIndex = 0;
  /**
   * Number of cache data losses that each node had counted at the last check. For each new loss, `#losses` records the
   * node's applied index in every Raft group.
   */
  readonly #lossCountByNode = new WeakMap<Node, number>();
  readonly #dataLossEvents: { readonly moment: HistoryPoint; readonly applied: ReadonlyMap<string, number> }[] = [];
  readonly #falseLosses: FalseLossChecker;

  constructor(cluster: SimulatedCluster, config: SeedConfig, dice: Dice, calls = new CallChecker(cluster)) {
    this.#cluster = cluster;
    this.#config = config;
    this.#dice = dice;
    this.#durabilities = new DurabilityMix(cluster, config);
    this.calls = calls;
    this.#falseLosses = new FalseLossChecker(config.caches.keys);
  }

  runRandomAction(client: Cluster): Promise<unknown> {
    const dice = this.#dice;
    const mustSucceed = dice.happens(0.05);
    const timeout_ms = mustSucceed
      ? LONG_TIMEOUT_MS
      : Math.round(dice.between(CALL_TIMEOUT_MS_MIN, CALL_TIMEOUT_MS_MAX));
    const key = dice.pick(this.#config.caches.keys);
    if (++this.#actionCount % ACTIONS_PER_IGNORED_RECALL === 0) this.#takeLineAndIgnoreRecalls(client, key);
    if (dice.happens(ADMIN_ACTION_SHARE)) return this.#runAdminAction(client, key);
    if (dice.happens(this.#config.caches.writeShare))
      return this.#writeToCacheOrLog(client, key, { timeout_ms, mustSucceed });
    return this.#readFromRandomCache(client, key, { timeout_ms, mustSucceed });
  }

  // Reads all keys through the near cache. If the client is paused and then resumes, its near cache holds values that
  // other clients may have overwritten.
  async runWithLongTimeout(client: Cluster): Promise<unknown> {
    const settings = { timeout_ms: LONG_TIMEOUT_MS, mustSucceed: true };
    return await Promise.all(this.#config.caches.keys.map((key) => this.#readFromNearCache(client, key, settings)));
  }

  probe(client: Cluster, timeout_ms: number): Promise<string> {
    return this.#writeToLog(client, this.#config.caches.keys[0], { timeout_ms, mustSucceed: false });
  }

  async drain(client: Cluster, timeout_ms: number): Promise<void> {
    // Check for blocked keys before any client reads a key, because the cache lines of dead caches must be released
    // without a request.
    await this.#waitUntilUnblocked(client, timeout_ms);
    for (const key of this.#config.caches.keys)
      for (const node of this.#cluster.ids) {
        if (!this.#cluster.isUp(node) || this.#cluster.map?.member(node)?.state !== 'member') continue;
        const code = await this.#readFromNode(client, key, node, { timeout_ms, mustSucceed: false });
        if (code !== 'ok') throw new InvariantViolation(`a call to the healed cluster failed with ${code}`);
      }
    await this.#waitUntilUnblocked(client, timeout_ms);
  }

  onNodeActivity(node: Node): void {
    const { coordination, serviceCounts, sessions } = node.groups;
    this.#falseLosses.sample(node, this.#cluster.time.now());
    const now = () => this.#recorder.moment(this.#cluster.time.now());
    if (coordination.applied > this.#checkedCoordinationIndex) {
      this.#checkedCoordinationIndex = coordination.applied;
      const open = new Set([...sessions.all()].filter(({ client }) => client.startsWith('cache:')).map(({ id }) => id));
      for (const id of this.#openSessions) if (!open.has(id)) this.#endTimeBySession.set(id, now());
      this.#openSessions = open;
    }
    if (serviceCounts.cacheLines.lostLines === (this.#lossCountByNode.get(node) ?? 0)) return;
    this.#lossCountByNode.set(node, serviceCounts.cacheLines.lostLines);
    this.#dataLossEvents.push({
      moment: now(),
      applied: new Map([...node.groups.replicas()].map(({ raft, applied }) => [raft.id, applied])),
    });
  }

  /** A lost write that no shard has reported makes the history non-linearizable. */
  check(): void {
    const history = [...this.#recorder.history()];
    for (const group of this.#cluster.groups.slice(1))
      for (const loss of findCacheLosses(group, this.#cluster.raftChecker.entries(group))) {
        this.#falseLosses.check(loss);
        if (this.#config.caches.keys.includes(loss.key)) history.push(this.#lossToOperation(group, loss));
      }
    history.sort((a, b) => a.called - b.called);
    const { verdict, explanation } = checkLinearizable(versionedKeyModel, history);
    if (verdict !== 'ok') throw new InvariantViolation(`Linearizable: ${explanation}`);
  }

  /** Returns the node that a call names, or '' for none. */
  protected pickNode(): string {
    return this.#dice.pick(['', ...this.#cluster.ids]);
  }

  /** Decides whether the client's next value is evictable. */
  protected pickEvictable(_client: Cluster): boolean {
    return false;
  }

  /**
   * Returns the history operation for a data loss. The owner and the backup replica both failed, so the key reverts to
   * its stored value, as if a client had written that value. Only writes that asked for `memory`, and were sent before
   * the backup replica's session ended, may be lost.
   * @throws InvariantViolation
   */
  #lossToOperation(
    group: string,
    { key, index, value, version, owner, backup }: CacheLoss,
  ): HistoryOperation<VersionedKeyInput, VersionedValue> {
    const end = this.#endTimeBySession.get(backup)?.position ?? Number.POSITIVE_INFINITY;
    const isLost = (write: { readonly key: string; readonly version: number }) =>
      write.key === key && write.version > version && write.version < version + VERSION_JUMP_AFTER_LOSS;
    const durable = this.#durableWrites.find(isLost);
    if (durable !== undefined)
      throw new InvariantViolation(
        `Durability: acknowledged version ${durable.version} of ${key} was lost although its write did not ask for memory`,
      );
    const lostWrites = this.#memoryWrites.filter(isLost);
    const [first] = lostWrites;
    if (first !== undefined && this.#cluster.losslessCachePairs.has(`${owner}/${backup}`))
      throw new InvariantViolation(
        `acknowledged version ${first.version} of ${key} was lost although there was time to flush it`,
      );
    const unreplicated = lostWrites.find(({ calledAt }) => calledAt.position > end);
    if (unreplicated !== undefined)
      throw new InvariantViolation(
        `version ${unreplicated.version} of ${key} was acknowledged without a backup replica, and was lost`,
      );
    const lossMoment = this.#dataLossEvents.find(({ applied }) => (applied.get(group) ?? 0) >= index)?.moment;
    const restored = { value: value && String(decode(value)), version: version + VERSION_JUMP_AFTER_LOSS };
    const input: VersionedKeyInput = { op: 'reset', former: version, ...restored };
    const lost = { client: 'loss', object: key, input };
    if (lossMoment === undefined) return { ...lost, call: 0, called: 0, ...UNKNOWN_ENDING };
    const { time, position } = lossMoment;
    return {
      ...lost,
      call: time,
      called: position - 0.5,
      ending: 'ok',
      output: restored,
      return: time,
      returned: position,
    };
  }

  /** Takes a cache line and ignores its recalls, so later calls succeed only if it is refused or the session ends. */
  #takeLineAndIgnoreRecalls(client: Cluster, key: string): void {
    const mode = this.#actionCount % (2 * ACTIONS_PER_IGNORED_RECALL) === 0 ? TAKE_MODE.X : TAKE_MODE.S;
    this.#cluster.note(`${client.clientId} takes cache line ${key} in mode ${mode} and never relinquishes it`);
    client.command('line.take', [mode, 0], { key }).catch(() => {});
  }

  #readFromRandomCache(client: Cluster, key: string, settings: CacheCallSettings): Promise<string> {
    const dice = this.#dice;
    if (dice.happens(0.4)) return this.#readFromNearCache(client, key, settings);
    return this.#readFromNode(client, key, settings.mustSucceed ? '' : this.pickNode(), settings);
  }

  #readFromNode(client: Cluster, key: string, node: string, settings: CacheCallSettings): Promise<string> {
    const cache = client.cache<string>();
    return this.runCheckedCall(client, key, { op: 'read' }, settings, node, async (options) => {
      return this.#recordVersion(key, (await cache.entry(key, options)) ?? ABSENT_KEY);
    });
  }

  #readFromNearCache(client: Cluster, key: string, settings: CacheCallSettings): Promise<string> {
    const near = client.nearCache<string>({ lines: this.#config.caches.nearCacheLines_max });
    return this.runCheckedCall(client, key, { op: 'read' }, settings, 'itself', async (options) => {
      const value = near.peek(key);
      if (value !== undefined) return { value, version: 0 };
      return this.#recordVersion(key, (await near.entry(key, options)) ?? ABSENT_KEY);
    });
  }

  #writeToCacheOrLog(client: Cluster, key: string, settings: CacheCallSettings): Promise<unknown> {
    const dice = this.#dice;
    // Only the node that received an in-memory write knows its outcome. If that node dies, even a long timeout does not
    // help, so calls that must succeed use the Raft log.
    if (settings.mustSucceed || dice.happens(QUORUM_WRITE_SHARE)) return this.#writeBurstToLog(client, key, settings);
    const node = this.pickNode();
    // Two back-to-back writes can be reordered on their way to the backup replica.
    const writes = Array.from({ length: dice.happens(DOUBLE_WRITE_SHARE) ? 2 : 1 }, () =>
      this.#writeRandomChange(client, key, settings, node, this.#durabilities.optionFor('memory')),
    );
    return Promise.all(writes);
  }

  /** The further writes share a batch with the first, and can time out while it is retried or they wait. */
  #writeBurstToLog(client: Cluster, key: string, settings: CacheCallSettings): Promise<unknown> {
    const dice = this.#dice;
    const first = this.#writeToLog(client, key, settings);
    const others = Array.from({ length: dice.happens(DOUBLE_WRITE_SHARE) ? 1 + dice.below(2) : 0 }, () => {
      const timeout_ms = dice.pick([CALL_TIMEOUT_MS_MIN, CALL_TIMEOUT_MS_MAX]);
      return this.#writeToLog(client, dice.pick(this.#config.caches.keys), { timeout_ms, mustSucceed: false });
    });
    return Promise.all([first, ...others]);
  }

  #writeToLog(client: Cluster, key: string, settings: CacheCallSettings): Promise<string> {
    return this.#writeRandomChange(client, key, settings, '', this.#durabilities.optionFor('quorum'));
  }

  #writeRandomChange(
    client: Cluster,
    key: string,
    settings: CacheCallSettings,
    node: string,
    options: DurabilityOption,
  ): Promise<string> {
    const dice = this.#dice;
    const cache = client.cache<string>();
    const value = dice.happens(0.15) ? null : `v${++this.#writeCount}`;
    const roll = dice.fraction();
    const { value: expected, version: at } = this.#lastVersionByKey.get(key) ?? ABSENT_KEY;
    const isUpdate = roll >= 0.2 && roll < 0.4 && options.durability !== 'memory' && !settings.mustSucceed;
    // An update keeps the mark of the value that it replaces.
    const evictable = value !== null && (isUpdate ? this.#evictableValues.has(expected) : this.pickEvictable(client));
    if (evictable) this.#evictableValues.add(value);
    const write = (callOptions: CallOptions) => {
      const all = { ...callOptions, ...options, ...(evictable && { evictable }) };
      if (roll < 0.2 && value !== null) return cache.cas(key, expected ?? undefined, value, all);
      // `cache.update` would merge concurrent calls into one version, so the workload sends its command directly.
      if (isUpdate && value !== null) return updateInLog(client, key, value, expected === null ? 0 : at, callOptions);
      const condition = roll < 0.4 ? { ifVersion: expected === null ? 0 : at } : {};
      return value === null
        ? cache.delete(key, { ...all, ...condition })
        : cache.set(key, value, { ...all, ...condition });
    };
    let input: VersionedKeyInput = { op: 'write', value };
    if (roll < 0.4)
      input = { op: 'cas', expected, value, ...((roll >= 0.2 || value === null) && expected !== null && { at }) };
    const calledAt = this.#recorder.moment(this.#cluster.time.now());
    // An eviction deletes this very value, at any later time or never. No other value may disappear.
    if (evictable)
      this.#recorder.recordUnknownSince(calledAt, 'eviction', key, { op: 'cas', expected: value, value: null });
    return this.runCheckedCall(client, key, input, settings, node, async (callOptions) => {
      try {
        const { version, durability } = await write(callOptions);
        if (options.durability !== 'memory') this.#durableWrites.push({ key, version });
        else if (durability === 'memory') this.#memoryWrites.push({ key, version, calledAt });
        return this.#recordVersion(key, { value, version });
      } catch (error) {
        if (!(error instanceof ConcordError) || error.code !== 'CONFLICT') throw error;
        const { value: held, version = 0 } = error.details;
        return { value: typeof held === 'string' ? held : null, version: Number(version) };
      }
    });
  }

  protected runCheckedCall(
    client: Cluster,
    key: string,
    input: VersionedKeyInput,
    { timeout_ms, mustSucceed }: CacheCallSettings,
    node: string,
    send: (options: CallOptions) => Promise<VersionedValue>,
  ): Promise<string> {
    const { time } = this.#cluster;
    const recorder = this.#recorder;
    const handle = recorder.call(client.clientId, key, input, time.now());
    const description = `${versionedKeyModel.formatOperation(input, undefined)} ${key}${node === '' ? '' : ` @${node}`}`;
    const options = { timeout_ms, ...(this.#cluster.ids.includes(node) && { node }) };
    const run = async () => ({ output: await send(options) });
    return this.calls.call(
      client,
      { description, durationMax_ms: timeout_ms, mustSucceed, allowedErrors: ALLOWED_CACHE_ERRORS },
      run,
      {
        ok: (output) => recorder.ok(handle, output, time.now()),
        rejected: () => recorder.rejected(handle, time.now()),
        unknown: () => recorder.unknown(handle),
      },
    );
  }

  /** Records the value and version that a client received, for use as the condition of later writes. */
  #recordVersion(key: string, { value, version }: VersionedValue): VersionedValue {
    const known = { value, version };
    this.#lastVersionByKey.set(key, known);
    return known;
  }

  /** Forces a cache to evict a key, flush its writes or lose its session. Clients must not notice. */
  async #runAdminAction(client: Cluster, key: string): Promise<void> {
    const dice = this.#dice;
    const cluster = this.#cluster;
    const node = dice.pick(cluster.ids as [string, ...string[]]);
    const options = { node, timeout_ms: CALL_TIMEOUT_MS_MIN };
    const actions: [() => Promise<unknown>, ...(() => Promise<unknown>)[]] = [
      () => client.admin('evict', { key }, options),
      () => client.admin('cache', { flush: true }, options),
    ];
    if (this.#config.caches.closesSessions) actions.push(() => this.#closeCacheSession(client, node));
    // Ignore the error: later reads reveal any harmful effect of the admin request.
    await dice
      .pick(actions)()
      .catch((error: unknown) => {
        if (!(error instanceof ConcordError)) throw error;
      });
  }

  /** Closes the session of a random node cache or near cache, chosen from the sessions that `node` knows. */
  async #closeCacheSession(client: Cluster, node: string): Promise<void> {
    if (!this.#cluster.isUp(node)) return;
    const sessions = this.#cluster.machine(node).node?.groups.sessions.all() ?? [];
    const caches = [...sessions].filter(({ client: name }) => /^(cache|near):/.test(name));
    const session = caches[this.#dice.below(Math.max(1, caches.length))];
    if (session === undefined) return;
    this.#cluster.count('session of a cache ended by somebody');
    this.#cluster.note(`${client.clientId} closes session ${session.id} of ${session.client}`);
    await client.command('session.close', [session.id], { timeout_ms: CALL_TIMEOUT_MS_MAX });
  }

  /** Waits until no key has waiting requests or an orphaned cache line. @throws InvariantViolation */
  async #waitUntilUnblocked(client: Cluster, timeout_ms: number): Promise<void> {
    const { time } = this.#cluster;
    for (const end = time.now() + timeout_ms; ;) {
      const stuck = await this.#findBlockedKeys(client, timeout_ms);
      if (stuck.length === 0) return;
      if (time.now() > end)
        throw new InvariantViolation(`keys ${stuck.join()} are still blocked although all faults have ended`);
      await new Promise<void>((resolve) => time.schedule(POLL_INTERVAL_MS, resolve, this.#cluster.testProcess));
    }
  }

  /** Returns the keys that have waiting requests, or whose owning cache is gone. */
  async #findBlockedKeys(client: Cluster, timeout_ms: number): Promise<string[]> {
    const stuck: string[] = [];
    for (const key of this.#config.caches.keys) {
      const { value } = await client.read('line.find', [], { key, timeout_ms });
      if (value === null) continue;
      const [, held, , , , waiting] = value;
      if (held === LINE_OWNERSHIP.orphan || waiting !== 0) stuck.push(key);
    }
    return stuck;
  }
}

async function updateInLog(
  client: Cluster,
  key: string,
  value: string,
  ifVersion: number,
  options: CallOptions,
): Promise<WriteResult> {
  try {
    const receipt = await client.command('line.update', [encode(value), ifVersion], { ...options, queue: key });
    const [version] = receipt.value as [number];
    return { version, state: 'I', durability: 'quorum' };
  } catch (error) {
    throw withDecodedValue(error);
  }
}
