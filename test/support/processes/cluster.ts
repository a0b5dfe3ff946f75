/**
 * A cluster of real node processes for tests that need per-node flags, partitions or failing starts. Other tests use
 * the public `startTestCluster`, as applications do.
 */
import { mkdtempSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  type Cluster,
  type ConnectOptions,
  connect,
  type GroupState,
  type NodeState,
} from '../../../protocol/client/index.js';
import { findFreeAddresses } from '../../../tui/supervisor/ports.js';
import { until } from '../until.js';
import { type LinkMode, LinkProxy } from './link-proxy.js';
import { type NodeExit, RealNode, type RealNodeSettings } from './real-node.js';
import { createNodeCertificateEnv, createUser, writeCertificateFlags } from './test-certificate.js';

/** Number of heartbeats per election timeout. */
const HEARTBEATS_PER_ELECTION = 6;

/** The permissions of an application's user, which lack `read all` and `operate`. */
const APPLICATION_PERMISSIONS = 'write queue=* lock=* sem=* key=* file=*';

export interface RealClusterOptions {
  /** If true, the nodes use TLS, and `client()` logs in as a user with the permissions of an application. */
  readonly secured?: boolean;
  /** Number of nodes, named n1, n2 and so on. Default: 3. */
  readonly nodes?: number;
  /** Election timeout in ms, or null for the node's own default. Default: null. */
  readonly election_ms?: number | null;
  /** Number of shards, or null for the node's own default. Default: 1, so that all queues are in s0. */
  readonly shards?: number | null;
  /** If true, the nodes connect through proxies, so that tests can partition them. */
  readonly proxies?: boolean;
  /** Name of the cluster. */
  readonly name?: string;
  /** Additional flags for every node. */
  readonly flags?: readonly string[];
  /** Returns additional flags for one node. */
  readonly flagsOf?: (id: string) => readonly string[];
  /** Returns Node.js runtime flags for one node. `directory` is the cluster's directory. */
  readonly runtimeFlags?: (id: string, directory: string) => readonly string[];
}

/** The reported state of each replica of one Raft group, by node ID. */
type ReplicaStates = Map<string, GroupState>;

/**
 * Directories of clusters that are not disposed yet. They are deleted on exit, after the nodes' own exit handler has
 * killed the nodes.
 */
const liveDirectories = new Set<string>();
process.on('exit', () => {
  for (const directory of liveDirectories) rmSync(directory, { recursive: true, force: true, maxRetries: 5 });
});

/** A cluster of real node processes. No node runs until it is started. */
export class TestCluster implements AsyncDisposable {
  readonly directory: string;
  readonly nodes: Map<string, RealNode>;
  readonly addresses: readonly string[];
  /** One proxy per ordered pair of connecting node and target node, because either node of a pair may open the link. */
  readonly #linkProxies: ReadonlyMap<readonly [string, string], LinkProxy>;
  readonly #linkModeByNode = new Map<string, LinkMode>();
  readonly #clients: Cluster[] = [];
  /** The replica states that the nodes last pushed, by Raft group. */
  readonly #replicaStates = new Map<string, ReplicaStates>();
  readonly #isSecured: boolean;
  #observerClient: Promise<Cluster> | null = null;
  #secret: Promise<string> | null = null;

  private constructor(
    directory: string,
    nodes: Map<string, RealNode>,
    linkProxies: ReadonlyMap<readonly [string, string], LinkProxy>,
    isSecured: boolean,
  ) {
    this.#isSecured = isSecured;
    this.directory = directory;
    this.nodes = nodes;
    this.#linkProxies = linkProxies;
    this.addresses = [...nodes.values()].map(({ plan }) => plan.listen);
  }

  static async make({
    secured = false,
    nodes = 3,
    election_ms = null,
    proxies: useProxies = false,
    name = 'test',
    shards = 1,
    flags = [],
    flagsOf = () => [],
    runtimeFlags = () => [],
  }: RealClusterOptions = {}) {
    const directory = realpathSync(mkdtempSync(join(tmpdir(), 'concord-test-')));
    liveDirectories.add(directory);
    const ids = Array.from({ length: nodes }, (_, i) => `n${i + 1}`);
    const addresses = await findFreeAddresses(nodes);
    const listen = (id: string) => addresses[ids.indexOf(id)] ?? '';
    const linkProxies = new Map<readonly [string, string], LinkProxy>();
    if (useProxies)
      for (const from of ids)
        for (const to of ids) if (from !== to) linkProxies.set([from, to], await LinkProxy.open(listen(to)));
    // A node also connects to a member's advertised address, which would bypass the proxy, so advertise addresses where
    // nothing listens.
    const unused = useProxies ? await findFreeAddresses(nodes) : [];
    const advertise = (id: string) => (useProxies ? ['--advertise', unused[ids.indexOf(id)] ?? ''] : []);
    const heartbeat_ms = Math.floor((election_ms ?? 0) / HEARTBEATS_PER_ELECTION);
    const timing = election_ms === null ? [] : ['--election-ms', `${election_ms}`, '--heartbeat-ms', `${heartbeat_ms}`];
    const tls = secured ? writeCertificateFlags(directory) : [];
    const created = ids.map((id) => {
      const address = (to: string) =>
        [...linkProxies].find(([ends]) => ends[0] === id && ends[1] === to)?.[1].address ?? listen(to);
      const peers = ids.map((to) => `${to}=${address(to)}`).join(',');
      // Use small log segments, so that a test fills several within seconds.
      const plan: RealNodeSettings = {
        id,
        listen: listen(id),
        data: join(directory, id),
        cluster: name,
        peers,
        flags: [
          ...timing,
          '--segment-bytes',
          `${1 << 20}`,
          ...(shards === null ? [] : ['--shards', `${shards}`]),
          ...advertise(id),
          ...tls,
          ...flags,
          ...flagsOf(id),
        ],
        runtime: runtimeFlags(id, directory),
      };
      return [id, new RealNode(plan)] as const;
    });
    return new TestCluster(directory, new Map(created), linkProxies, secured);
  }

  /** Starts a new node that joins the cluster, with the first node's flags plus `flags`. Resolves when it listens. */
  async join(id: string, flags: readonly string[] = [], seeds = this.addresses): Promise<void> {
    const [first] = this.nodes.values();
    const [listen = ''] = await findFreeAddresses(1);
    if (first === undefined) throw new Error('there is no cluster to join');
    const overrides = { id, listen, data: join(this.directory, id), peers: seeds.join() };
    const plan = { ...first.plan, ...overrides, flags: [...first.plan.flags, ...flags] };
    const node = new RealNode(plan);
    this.nodes.set(id, node);
    await node.start();
  }

  node(id: string): RealNode {
    const node = this.nodes.get(id);
    if (node === undefined) throw new Error(`no node ${id}`);
    return node;
  }

  /** Starts the given nodes, or all nodes if none is given. Resolves when they listen. */
  async start(...ids: string[]): Promise<void> {
    await Promise.all(this.#selectNodes(ids).map((node) => node.start()));
  }

  /** Sends SIGKILL to the given nodes simultaneously, or to all nodes if none is given. */
  async kill(...ids: string[]): Promise<void> {
    await Promise.all(this.#selectNodes(ids).map((node) => node.kill()));
  }

  /** Stops a node gracefully with SIGTERM. */
  stop(id: string): Promise<NodeExit> {
    return this.node(id).stop();
  }

  pause(id: string): void {
    this.node(id).pause();
  }

  resume(id: string): void {
    this.node(id).resume();
  }

  /** Partitions a node from all other nodes. Clients can still reach it. */
  partition(id: string, mode: Exclude<LinkMode, 'open'> = 'silent'): void {
    this.#linkModeByNode.set(id, mode);
    this.#updateProxies();
  }

  heal(id: string): void {
    this.#linkModeByNode.delete(id);
    this.#updateProxies();
  }

  /**
   * Waits for a leader of `group` that a majority of all nodes follow, ignoring paused and partitioned nodes. Returns
   * its ID.
   */
  async leader(group: string): Promise<string> {
    await this.operator();
    let leader = '';
    const hasLeader = () => {
      leader = this.#agreedLeader(group);
      return leader !== '';
    };
    await until(`${group} has a leader`, hasLeader, () => JSON.stringify([...(this.#replicaStates.get(group) ?? [])]));
    return leader;
  }

  /** Fetches the current state of a Raft group's replica on one node. */
  async replica(group: string, id: string): Promise<GroupState> {
    const observerClient = await this.operator();
    const { value } = await observerClient.admin('status', {}, { node: id });
    const state = (value as NodeState).groups[group];
    if (state === undefined) throw new Error(`${id} has no replica of ${group}`);
    return state;
  }

  /** Connects a client, which is closed when the cluster is disposed. */
  async client(options: Partial<ConnectOptions> = {}): Promise<Cluster> {
    const client = await connect({ nodes: this.addresses, timeout_ms: 30_000, ...(await this.login()), ...options });
    this.#clients.push(client);
    return client;
  }

  /** Returns the option of `connect()` that logs in as the application's user, whom the first call creates. */
  async login(): Promise<{ readonly secret?: string }> {
    if (!this.#isSecured) return {};
    this.#secret ??= this.operator().then((operator) => createUser(operator, 'app', APPLICATION_PERMISSIONS));
    return { secret: await this.#secret };
  }

  /** Returns the last log lines of all nodes. */
  tail(): string {
    return [...this.nodes.values()].map((node) => node.tail()).join('\n');
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const node of this.nodes.values()) if (!node.isActive) node.resume();
    const observerClient = await this.#observerClient?.catch(() => null);
    await Promise.all([...this.#clients, ...(observerClient ? [observerClient] : [])].map((client) => client.close()));
    await this.kill();
    for (const proxy of this.#linkProxies.values()) proxy.close();
    rmSync(this.directory, { recursive: true, force: true });
    liveDirectories.delete(this.directory);
  }

  #selectNodes(ids: readonly string[]): RealNode[] {
    return ids.length === 0 ? [...this.nodes.values()] : ids.map((id) => this.node(id));
  }

  #updateProxies(): void {
    for (const [[a, b], proxy] of this.#linkProxies)
      proxy.mode = this.#linkModeByNode.get(a) ?? this.#linkModeByNode.get(b) ?? 'open';
  }

  /** Returns a client that may send any request, which the cluster also uses to observe its nodes. */
  operator(): Promise<Cluster> {
    const login = this.#isSecured ? { env: createNodeCertificateEnv() } : {};
    this.#observerClient ??= connect({ nodes: this.addresses, timeout_ms: 30_000, clientId: 'watcher', ...login }).then(
      (client) => {
        client.observe(
          (event) => {
            if (event.kind === 'down') for (const replicas of this.#replicaStates.values()) replicas.delete(event.node);
            if (event.kind !== 'status') return;
            for (const [group, state] of Object.entries(event.state.groups ?? {})) {
              const replicas = this.#replicaStates.get(group) ?? new Map<string, GroupState>();
              if (state === null) replicas.delete(event.node);
              else this.#replicaStates.set(group, replicas.set(event.node, state));
            }
          },
          { interval_ms: 100 },
        );
        return client;
      },
    );
    return this.#observerClient;
  }

  #agreedLeader(group: string): string {
    const reachable = [...(this.#replicaStates.get(group) ?? [])].filter(
      ([id]) => this.node(id).isActive && !this.#linkModeByNode.has(id),
    );
    const leaderEntry = reachable.find(([id, { role, term }]) => {
      const followers = reachable.filter(([, state]) => state.leader === id && state.term === term);
      return role === 'leader' && followers.length * 2 > this.nodes.size;
    });
    return leaderEntry?.[0] ?? '';
  }
}

/**
 * Returns a cluster factory for a test suite. The clusters are disposed after each test, and a failed test prints their
 * logs.
 */
export function useClusters(): (options?: RealClusterOptions) => Promise<TestCluster> {
  const created: TestCluster[] = [];
  afterEach(async function () {
    const clusters = created.splice(0);
    if (this.currentTest?.state === 'failed')
      for (const cluster of clusters) process.stderr.write(`${cluster.tail()}\n`);
    await Promise.all(clusters.map((cluster) => cluster[Symbol.asyncDispose]()));
  });
  return async (options) => {
    const cluster = await TestCluster.make(options);
    created.push(cluster);
    return cluster;
  };
}

/** A running cluster and a client that is connected to it. */
export interface SharedCluster {
  readonly cluster: TestCluster;
  readonly client: Cluster;
}

/**
 * Starts one cluster for a whole suite and returns its accessor. Tests must leave it unchanged, except that stopped
 * nodes are restarted.
 */
export function useSharedCluster(options: RealClusterOptions = {}): () => SharedCluster {
  let running: SharedCluster | undefined;
  const getShared = () => {
    if (running === undefined) throw new Error('there is no cluster yet');
    return running;
  };
  before(async () => {
    const cluster = await TestCluster.make(options);
    await cluster.start();
    running = { cluster, client: await cluster.client() };
    await cluster.leader('s0');
  });
  afterEach(async function () {
    const { cluster } = getShared();
    if (this.currentTest?.state === 'failed') process.stderr.write(`${cluster.tail()}\n`);
    await Promise.all([...cluster.nodes.values()].filter(({ pid }) => pid === 0).map((node) => node.start()));
  });
  after(() => running?.cluster[Symbol.asyncDispose]());
  return getShared;
}
