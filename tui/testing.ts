/** Starts clusters for application tests, with any test runner. */
import { dirname } from 'node:path';
import { type Cluster, type ConnectOptions, connect } from '../protocol/client/index.js';
import { type KeysOf, OptionNames } from '../protocol/client/session/option-names.js';
import { ConcordError } from '../protocol/errors.js';
import { watchMochaTimeout } from './platform/mocha-timeout.js';
import { attachTempCluster } from './supervisor/attach.js';
import { LOCAL_NODES_MAX, type NodeAction } from './supervisor/types.js';

/** Options of `startTestCluster()`. */
export interface TestClusterOptions {
  /** The number of nodes, from 1 to 9. Their ids are `n1`, `n2` and so on. Default: 3. */
  readonly nodes?: number;
  /** Enables fault injection, which `concord partition` and `concord drill` need. Default: false. */
  readonly faults?: boolean;
}

/**
 * A running test cluster, returned by `startTestCluster()`. Each method resolves when its action is complete.
 * `await using` closes the cluster.
 */
export interface TestCluster extends AsyncDisposable {
  /** The cluster's temporary data directory. Pass it to the CLI as `--data` to inspect it or run a drill. */
  readonly folder: string;
  /** The node ids, such as `['n1', 'n2', 'n3']`. */
  readonly nodes: readonly string[];
  /** The node addresses, for the `nodes` option of `connect()` in this process or another one. */
  readonly addresses: readonly string[];
  /** Connects a new client to this cluster. Closing the test cluster also closes the client. */
  connect(options?: Omit<ConnectOptions, 'nodes'>): Promise<Cluster>;
  /** Kills a node with SIGKILL, to simulate a crash. */
  kill(node: string): Promise<void>;
  /** Shuts a node down gracefully. */
  stop(node: string): Promise<void>;
  /** Restarts a killed or stopped node with its existing data. */
  start(node: string): Promise<void>;
  /** Suspends a node's process: its connections stay open, but it does not respond. */
  pause(node: string): Promise<void>;
  /** Resumes a node that `pause()` has suspended. */
  resume(node: string): Promise<void>;
  /** Closes the clients that `connect()` has returned, and stops the nodes. */
  close(): Promise<void>;
}

const OPTION_NAMES = new OptionNames('startTestCluster', {
  nodes: true,
  faults: true,
} satisfies KeysOf<TestClusterOptions>);

/**
 * Starts a cluster of real node processes, in a temporary directory and on free ports. Resolves when the cluster serves
 * requests. The nodes stop when the calling process exits, even if it is killed.
 * @throws ConcordError START_FAILED if a node does not start; RangeError if `nodes` is out of range
 */
export async function startTestCluster(options: TestClusterOptions = {}): Promise<TestCluster> {
  const { nodes = 3, faults = false } = OPTION_NAMES.check(options);
  if (!Number.isInteger(nodes) || nodes < 1 || nodes > LOCAL_NODES_MAX)
    throw new RangeError(`\`nodes\` must be an integer from 1 to ${LOCAL_NODES_MAX}, got ${nodes}`);
  const hasCallerTimedOut = watchMochaTimeout();
  const supervisor = await attachTempCluster({ config: null, temp: true, nodes, faults: faults ? 'on' : 'off' });
  // Includes the clients that are still connecting, which would otherwise outlive `close()` and keep the process alive.
  const clients: Promise<Cluster | null>[] = [];
  const nodeAction = (verb: NodeAction) => async (node: string) => {
    await supervisor.control(verb, node);
  };
  const addresses = supervisor.nodes.map(({ address }) => address);
  const cluster: TestCluster = {
    folder: dirname(supervisor.nodes[0]?.data ?? ''),
    nodes: supervisor.nodes.map(({ id }) => id),
    addresses,
    async connect(connectOptions = {}) {
      const client = connect({ ...connectOptions, nodes: addresses });
      clients.push(client.catch(() => null));
      return client;
    },
    kill: nodeAction('kill'),
    stop: nodeAction('stop'),
    start: nodeAction('start'),
    pause: nodeAction('pause'),
    resume: nodeAction('resume'),
    async close() {
      await Promise.all(clients.splice(0).map(async (client) => (await client)?.close()));
      await supervisor.detach();
    },
    [Symbol.asyncDispose]: () => cluster.close(),
  };
  try {
    await Promise.all(cluster.nodes.map((node) => supervisor.control('start', node)));
    // The first request returns only after the nodes have connected and elected a leader.
    const probe = await cluster.connect({ timeout_ms: BOOTSTRAP_TIMEOUT_MS });
    await probe.queue('first').counts();
    await probe.close();
    // Mocha has already run the `after` hooks, so nothing would close the cluster, and the process would never exit.
    if (hasCallerTimedOut())
      throw new ConcordError(
        'START_FAILED',
        'the mocha hook or test timed out before the test cluster started; raise its limit with `this.timeout(60_000)`',
      );
  } catch (error) {
    await cluster.close();
    throw error;
  }
  return cluster;
}

/** The time for a test cluster to elect its leaders. It is long because a machine that runs tests is busy. */
const BOOTSTRAP_TIMEOUT_MS = 60_000;
