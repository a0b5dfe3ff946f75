/**
 * The cache workload as a web application uses it: most calls name no node, half of the values are evictable, and
 * further keys are filled by `getOrSet()`. Some clients and nodes behave like those of release 0.7.0.
 */

import type { Node } from '../../../../node/process/server/node.js';
import type { Replica } from '../../../../node/replication/replicas/replica.js';
import type { CallOptions, Cluster } from '../../../../protocol/client/types.js';
import { decode } from '../../../../protocol/encoding/codec.js';
import { OPERATIONS, type ResultOf } from '../../../../protocol/schema/operations.js';
import { ANY_VALUE, type VersionedValue } from '../../checkers/history/versioned-key.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import type { Dice, SeedConfig } from '../../seeds/seed-config.js';
import { ABSENT_KEY, CacheWorkload } from '../cache-workload.js';
import { FeatureContext } from '../features/context.js';
import { LoadWorkload } from './load-workload.js';
import { StoreWorkload } from './store-workload.js';

/** Share of the actions that use the adapters' stores, in a seed with `usesDefaultDurability`. */
const STORE_SHARE = 0.4;
const LOAD_SHARE = 0.35;
/** Share of the other actions that are reads which need no cache line. */
const LOOKUP_SHARE = 0.4;
const EVICTION_SHARE = 0.03;
const NAMED_NODE_SHARE = 0.25;
const RELEASED_CLIENT_SHARE = 0.25;
const READ_OPTIONS = { timeout_ms: 3000 };

export class WebCacheWorkload extends CacheWorkload {
  killClient: (client: Cluster) => void = () => {};
  readonly #context: FeatureContext;
  readonly #keys: SeedConfig['caches']['keys'];
  readonly #loads: LoadWorkload;
  readonly #stores: StoreWorkload | undefined;
  readonly #releasedClients = new Set<string>();
  /** For each client and key, the node that served the last read while it led the key's shard. */
  readonly #homes = new Map<string, string>();
  readonly #observedReplicas = new WeakSet<Replica>();
  #hasEvicted = false;
  #probingClient: Cluster | undefined;

  constructor(cluster: SimulatedCluster, config: SeedConfig, dice: Dice) {
    const context = new FeatureContext(cluster, config, dice);
    super(cluster, config, dice, context.calls);
    this.#context = context;
    this.#keys = config.caches.keys;
    this.#loads = new LoadWorkload(context, config, (client) => this.killClient(client));
    this.#stores = config.usesDefaultDurability ? new StoreWorkload(context) : undefined;
    cluster.usesTextbookCache = (client) => {
      if (dice.happens(RELEASED_CLIENT_SHARE)) this.#releasedClients.add(client);
      return this.#releasedClients.has(client);
    };
  }

  override runRandomAction(client: Cluster): Promise<unknown> {
    const { dice } = this.#context;
    if (this.#stores && dice.happens(STORE_SHARE)) return this.#stores.runRandomAction(client);
    if (dice.happens(LOAD_SHARE)) return this.#loads.runRandomAction(client, this.#isReleased(client));
    if (dice.happens(EVICTION_SHARE)) return this.#evictAll(client);
    if (!dice.happens(LOOKUP_SHARE)) return super.runRandomAction(client);
    const key = dice.pick(this.#keys);
    return dice.pick<() => Promise<unknown>>([
      () => this.#read(client, key, async () => toOutput(await client.cache<string>().get(key, READ_OPTIONS))),
      () => this.#readEntry(client, key),
      () => this.#readTtl(client, key),
      () => this.#readMany(client, [key, dice.pick(this.#keys)]),
    ])();
  }

  override async drain(client: Cluster, timeout_ms: number): Promise<void> {
    await super.drain(client, timeout_ms);
    await this.#loads.drain(client, timeout_ms);
    await this.#stores?.drain(client);
  }

  override onNodeActivity(node: Node): void {
    super.onNodeActivity(node);
    this.#hasEvicted ||= node.groups.serviceCounts.cacheLines.evictedKeys > 0;
    for (const replica of node.groups.replicas()) if (!this.#observedReplicas.has(replica)) this.#countLookups(replica);
  }

  override check(): void {
    super.check();
    const context = this.#context;
    if (this.#hasEvicted) context.recordCoverage('run with evictions');
    for (const group of context.cluster.groups.slice(1)) {
      const commands = context.completedCommands(group);
      this.#loads.check(group, commands);
      context.recordCoverage('release', commands.filter(({ operation }) => operation === 'line.release').length);
    }
  }

  protected override pickNode(): string {
    return this.#context.dice.happens(NAMED_NODE_SHARE) ? super.pickNode() : '';
  }

  override probe(client: Cluster, timeout_ms: number): Promise<string> {
    this.#probingClient = client;
    return super.probe(client, timeout_ms);
  }

  /** The probe must succeed even if a member still runs a release without evictable keys. */
  protected override pickEvictable(client: Cluster): boolean {
    return client !== this.#probingClient && !this.#isReleased(client) && this.#context.dice.happens(0.5);
  }

  /** A lookup leaves no trace in the log or on the network. */
  #countLookups(replica: Replica): void {
    this.#observedReplicas.add(replica);
    const read = replica.readState.bind(replica);
    replica.readState = (request, resume) => {
      const outcome = read(request, resume);
      if (request.operation !== OPERATIONS['line.lookup'].number || outcome.form !== 'result') return outcome;
      const [value] = (decode(outcome.bytes) as ResultOf<'line.lookup'>) ?? [];
      if (value === undefined) this.#context.recordCoverage('refused lookup');
      else this.#context.recordCoverage(`lookup of an ${value === null ? 'absent' : 'existing'} key`);
      return outcome;
    };
  }

  #isReleased({ clientId }: Cluster): boolean {
    return this.#releasedClients.has(clientId);
  }

  /** The budget evicts mostly idle keys. This command also hits those that their owners are overwriting. */
  #evictAll(client: Cluster): Promise<unknown> {
    const key = this.#context.dice.pick(this.#keys);
    const evict = (options: CallOptions) => client.command('line.evict', [2 ** 50, []], { ...options, key });
    return this.#context.call(client, `evict all of ${this.#context.groupOf(key)}`, evict);
  }

  #readEntry(client: Cluster, key: string): Promise<void> {
    const context = this.#context;
    return this.#read(client, key, async () => {
      const entry = await client.cache<string>().entry(key, READ_OPTIONS);
      if (entry === undefined) return ABSENT_KEY;
      const { value, version, node } = entry;
      if (this.#isReleased(client)) context.recordCoverage('read of a released client');
      else if (context.cluster.leaders(context.groupOf(key)).includes(node)) {
        const id = `${client.clientId} ${key}`;
        if ((this.#homes.get(id) ?? node) !== node) context.recordCoverage('change of home');
        this.#homes.set(id, node);
      }
      return { value, version };
    });
  }

  #readTtl(client: Cluster, key: string): Promise<void> {
    return this.#read(client, key, async () =>
      (await client.cache().ttl(key, READ_OPTIONS)) === undefined ? ABSENT_KEY : toOutput(ANY_VALUE),
    );
  }

  /** Records one read for each key, because `getMany()` is not a snapshot. */
  #readMany(client: Cluster, keys: readonly string[]): Promise<unknown> {
    const values = client.cache<string>().getMany(keys, READ_OPTIONS);
    return Promise.all(keys.map((key) => this.#read(client, key, async () => toOutput((await values).get(key)))));
  }

  async #read(client: Cluster, key: string, read: () => Promise<VersionedValue>): Promise<void> {
    await this.runCheckedCall(client, key, { op: 'read' }, { ...READ_OPTIONS, mustSucceed: false }, '', read);
  }
}

function toOutput(value: string | undefined): VersionedValue {
  return { value: value ?? null, version: 0 };
}
