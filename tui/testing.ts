/**
 * Clusters for the tests of programs, whatever runs these: real nodes in a temporary folder, on free ports. They end with the process that has started them,
 * also when that is killed.
 */
import { dirname } from 'node:path';
import { type Cluster, type ConnectOptions, connect } from '../protocol/client/index.js';
import { type KeysOf, OptionNames } from '../protocol/client/session/option-names.js';
import { attachKeeper } from './cluster/attach.js';
import { LOCAL_NODES_MAX, type NodeVerb } from './cluster/types.js';

/** What a test cluster is made of. */
export interface TestClusterOptions {
  /** How many nodes, 1 to 9. Default 3: they are called n1, n2, n3. */
  readonly nodes?: number;
  /** The nodes take faults on order: `concord partition n1 '|' n2 n3 --data folder` cuts their links, for instance. Default false. */
  readonly faults?: boolean;
}

/** A cluster that runs, and what a test may do to its nodes. Each function resolves once it is done. */
export interface TestCluster extends AsyncDisposable {
  /** The data folder: `concord --data folder` shows this cluster, and `concord drill file --data folder` breaks it while the program works. */
  readonly folder: string;
  readonly nodes: readonly string[];
  /** For `connect`, in this process or another one. */
  readonly addresses: readonly string[];
  /** A client of this cluster. It is closed with it. */
  connect(options?: Omit<ConnectOptions, 'nodes'>): Promise<Cluster>;
  /** Ends a node as `kill -9` does. */
  kill(node: string): Promise<void>;
  /** Asks a node to end. */
  stop(node: string): Promise<void>;
  /** Starts a node again, with what it had on its disk. */
  start(node: string): Promise<void>;
  /** Lets a node stand still: it keeps its connections and says nothing. */
  pause(node: string): Promise<void>;
  resume(node: string): Promise<void>;
  /** Closes the clients, and ends the nodes. */
  close(): Promise<void>;
}

const OPTIONS = new OptionNames('startTestCluster', { nodes: true, faults: true } satisfies KeysOf<TestClusterOptions>);

/** Starts a cluster. Resolves when all of its nodes serve. @throws ConcordError START_FAILED */
export async function startTestCluster(options: TestClusterOptions = {}): Promise<TestCluster> {
  const { nodes = 3, faults = false } = OPTIONS.check(options);
  if (!Number.isInteger(nodes) || nodes < 1 || nodes > LOCAL_NODES_MAX)
    throw new RangeError(`a test cluster has 1 to ${LOCAL_NODES_MAX} nodes, not ${nodes}`);
  const keeper = await attachKeeper({ config: null, temp: true, nodes, faults: faults ? 'on' : 'off' });
  const clients: Cluster[] = [];
  const order = (verb: NodeVerb) => async (node: string) => {
    await keeper.order(verb, node);
  };
  const addresses = keeper.nodes.map(({ address }) => address);
  const cluster: TestCluster = {
    folder: dirname(keeper.nodes[0]?.data ?? ''),
    nodes: keeper.nodes.map(({ id }) => id),
    addresses,
    async connect(connectOptions = {}) {
      const client = await connect({ ...connectOptions, nodes: addresses });
      clients.push(client);
      return client;
    },
    kill: order('kill'),
    stop: order('stop'),
    start: order('start'),
    pause: order('pause'),
    resume: order('resume'),
    async close() {
      await Promise.all(clients.splice(0).map((client) => client.close()));
      await keeper.leave();
    },
    [Symbol.asyncDispose]: () => cluster.close(),
  };
  try {
    await Promise.all(cluster.nodes.map((node) => keeper.order('start', node)));
    // The first command is answered when the nodes have met and have a leader.
    const first = await connect({ nodes: addresses, timeout_ms: FIRST_MS });
    await first.queue('first').counts();
    await first.close();
  } catch (error) {
    await cluster.close();
    throw error;
  }
  return cluster;
}

/** How long nodes may take to meet for the first time, ms: a machine that runs tests is busy. */
const FIRST_MS = 60_000;
