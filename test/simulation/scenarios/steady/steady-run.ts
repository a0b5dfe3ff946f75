/** Runs all activities in rounds, beside things that never end, and reports the tables and objects that grow. */
import { DEFAULT_CACHE_SETTINGS } from '../../../../node/cache/node-cache.js';
import type { RowStore } from '../../../../node/engine/tables/row-store.js';
import { StoredTable } from '../../../../node/engine/tables/stored-table.js';
import { Tables } from '../../../../node/engine/tables/tables.js';
import { CACHE_LINE_LIMITS } from '../../../../node/services/cache/limits.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import { SimulatedCluster } from '../../cluster/cluster.js';
import { loadBullMQ } from '../../workloads/features/bullmq-backend-loader.js';
import { SMALL_BUDGETS } from '../scenario-helpers.js';
import { ACTIVITIES, type Activity, SLOW_ACTIVITIES } from './activities.js';
import { type CensusRules, takeCensus } from './heap-census.js';
import { CACHE_LINES, KEEP_MS, type LastingClients, startLastingThings } from './lasting-things.js';

export interface SteadyReport {
  /** Each growing table or site, with its size at every measurement. */
  readonly growth: string[];
  readonly unusedTables: string[];
}

const ROUNDS_PER_PHASE = 3;
const USES_PER_ROUND = 3;
/** A leak adds at least one item per use, or per round and replica. Less growth in a phase is noise. */
const GROWTH_MIN = ROUNDS_PER_PHASE * USES_PER_ROUND;
/** A size that rises and falls, as with amortized compaction, does not rise in each of this many phases. */
const GROWING_PHASES = 3;

const CENSUS_RULES: CensusRules = {
  // The simulator and the test record the whole history. The compaction tests cover the Raft log.
  skipped: /^(Simulated\w+|SteadyRun|RaftLog)$/,
  containers:
    /^(SortedBlocks|Block|MemoryIndex|StoredTable|PagedTable|LruCache|TimerHeap|Buffer|\w+Array|ArrayBuffer)$/,
};

export class SteadyRun {
  readonly #cluster = new SimulatedCluster(1, {
    ...SMALL_BUDGETS,
    cache: { ...DEFAULT_CACHE_SETTINGS, lines_max: CACHE_LINES },
    files: { keep_ms: 2 * KEEP_MS },
    // A small work budget exercises the tables in which an entry leaves work to the next one.
    limits: { work_rows_max: 20, cacheLines: { ...CACHE_LINE_LIMITS, prefix_changes_max: 8 } },
    raft: { heartbeat_ms: 400, election_ms: 2000 },
  });
  readonly #tables: { readonly name: string; readonly store: RowStore }[] = [];
  readonly #unusedTables = new Set<string>();
  #round = 0;

  async run(): Promise<SteadyReport> {
    const cluster = this.#cluster;
    this.#watchTables();
    cluster.network.hasCertificates = true;
    cluster.start(...cluster.ids);
    const [client, peer] = await cluster.result(Promise.all([cluster.client('client'), cluster.client('peer')]));
    const bullmq = loadBullMQ(cluster, client);
    const lasting = await cluster.result(startLastingThings(client, peer, bullmq, this.#sleep));

    await this.#runPhase(lasting);
    const sizesByName = new Map([...(await this.#measure(lasting))].map(([name, size]) => [name, [size]]));
    let growing: string[] | undefined;
    for (let phase = 0; phase < GROWING_PHASES && growing?.length !== 0; phase++) {
      await this.#runPhase(lasting);
      const sizes = await this.#measure(lasting);
      growing = (growing ?? [...sizes.keys()]).filter((name) => {
        const [size, earlier] = [sizes.get(name) ?? 0, sizesByName.get(name) ?? [0]];
        sizesByName.set(name, [...earlier, size]);
        return size - (earlier.at(-1) ?? 0) >= GROWTH_MIN;
      });
    }
    const growth = (growing ?? []).map((name) => `${name}: ${sizesByName.get(name)?.join(', ')}`);
    return { growth, unusedTables: [...this.#unusedTables] };
  }

  readonly #sleep = (ms: number) => new Promise<void>((resolve) => this.#cluster.testProcess.after(ms, resolve));

  /** Records every table that a state machine declares. The process runs nothing else, so the patch can stay. */
  #watchTables(): void {
    const { add } = Tables.prototype;
    const onAdded = (name: string, store: RowStore) => {
      this.#tables.push({ name, store });
      if (!this.#tables.slice(0, -1).some((table) => table.name === name)) this.#unusedTables.add(name);
      // A row that a node adds and deletes in one step is gone before `#runPhase` looks for it.
      if (!(store instanceof StoredTable)) return;
      store.put = (key, value) => {
        this.#unusedTables.delete(name);
        StoredTable.prototype.put.call(store, key, value);
      };
    };
    Tables.prototype.add = function (name, store) {
      add.call(this, name, store);
      onAdded(name, store);
    };
  }

  async #runPhase(lasting: LastingClients): Promise<void> {
    const cluster = this.#cluster;
    let unused = this.#tables.filter(({ name }) => this.#unusedTables.has(name));
    cluster.onNodeActivity = () => {
      const used = unused.find(({ store }) => store.size + store.dirtyBytes > 0);
      if (used === undefined) return;
      this.#unusedTables.delete(used.name);
      unused = unused.filter(({ name }) => name !== used.name);
    };
    for (let i = 0; i < ROUNDS_PER_PHASE; i++) {
      const round = this.#round++;
      const start = ([kind, activity]: [string, Activity], use = 0) =>
        this.#start(activity, `${kind}-${round}-${use}`, lasting);
      const running = Object.entries(SLOW_ACTIVITIES).map((entry) => start(entry));
      for (let use = 0; use < USES_PER_ROUND; use++)
        running.push(...Object.entries(ACTIVITIES).map((entry) => start(entry, use)));
      await cluster.result(Promise.all(running));
    }
    // Lets sessions and retention periods end.
    await cluster.advance(4 * KEEP_MS);
  }

  #start(activity: Activity, name: string, lasting: LastingClients): Promise<unknown> {
    const connect = (secret?: string): Promise<Cluster> => {
      const identity =
        secret === undefined ? undefined : { user: name, secret: () => Buffer.from(secret), trust: null };
      return this.#cluster.client(name, { ttl_ms: 2000 }, identity);
    };
    const kill = () => this.#cluster.killClient(name);
    return activity({ ...lasting, name, connect, kill, sleep: this.#sleep }).catch((cause: unknown) => {
      throw new Error(`the activity ${name} failed`, { cause });
    });
  }

  async #measure(lasting: LastingClients): Promise<Map<string, number>> {
    const cluster = this.#cluster;
    const roots = { nodes: cluster.ids.map((id) => cluster.node(id)), ...lasting, timers: cluster.time.pendingTasks() };
    const storesBySite = Object.groupBy(this.#tables, ({ name }) => `memory of table ${name}`);
    const sizes = await takeCensus({ ...storesBySite, ...roots }, CENSUS_RULES);
    // Paged tables keep their rows on disk, where the census cannot see them.
    for (const { name, store } of this.#tables)
      sizes.set(`table ${name}`, (sizes.get(`table ${name}`) ?? 0) + store.size);
    for (const id of cluster.ids) sizes.set(`file chunks of ${id}`, cluster.node(id).files.store.chunkCount);
    return sizes;
  }
}
