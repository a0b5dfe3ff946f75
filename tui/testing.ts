/** Starts clusters for application tests, with any test runner. */
import { dirname } from 'node:path';
import { TIME_SKIPS } from '../protocol/client/adapters/bullmq/worker-link.js';
import { checkClientId } from '../protocol/client/client-id.js';
import { type Cluster, type ConnectOptions, connect } from '../protocol/client/index.js';
import { CLUSTER_OPTIONS } from '../protocol/client/options.js';
import {
  checkFlag,
  checkInteger,
  checkName,
  checkTimeout,
  describeValue,
  throwInvalid,
} from '../protocol/client/session/arguments.js';
import {
  type KeysOf,
  noOptions,
  OptionNames,
  valueOrOmit,
  withoutEvent,
  withSurplus,
} from '../protocol/client/session/option-names.js';
import { NUMERIC_SETTINGS, type NumericSettingName } from '../protocol/config/numeric-settings.js';
import { ConcordError } from '../protocol/errors.js';
import { COORDINATION_GROUP } from '../protocol/schema/routing.js';
import { findClosestName } from '../protocol/util/closest-name.js';
import { advanceTime } from './commands/definitions/cluster/advance.js';
import { describeCluster } from './commands/definitions/cluster/cluster-description.js';
import { FAULT_COMMANDS } from './commands/definitions/cluster/faults.js';
import { addNode, removeNode } from './commands/definitions/cluster/members.js';
import { CommandCall, requireNode } from './connection/command-call.js';
import { OwnLocks } from './connection/own-locks.js';
import { TargetSelection } from './connection/selection.js';
import { isStoppedOrPaused } from './health/cluster-status.js';
import { awaitConfirmedLeader } from './health/confirmed-leader.js';
import { withTimeout } from './platform/control-flow.js';
import { watchMochaTimeout } from './platform/mocha-timeout.js';
import { attachTempCluster, awaitNodesSettled } from './supervisor/attach.js';
import { type FaultMode, LOCAL_NODES_MAX, type NodeAction, type Supervisor } from './supervisor/types.js';
import { DURATION_MS_MAX, formatWholeDays, LONG_DURATION_MS_MAX } from './syntax/limits.js';
import { parseDuration } from './syntax/value.js';

/** Options of `startTestCluster()`. */
export interface TestClusterOptions {
  /** The number of nodes, from 1 to 9. Their ids are `n1`, `n2` and so on. Default: 3. */
  readonly nodes?: number;
  /**
   * Enables fault injection, which `partition()`, `partitionClient()`, `slow()`, `lose()`, `fill()`, `heal()` and
   * `concord drill` need. With `'hold-writes'`, `kill()` also loses the node's unsynced writes, as a power failure does.
   * Default: false.
   */
  readonly faults?: boolean | 'hold-writes';
  /**
   * Numeric node settings for every node, such as `{ cache_lines: 4, election_ms: 500 }`. Durations are in
   * milliseconds, and sizes in bytes. Default: those of a node, except that `cache_flush_ms` is 5,000.
   */
  readonly settings?: { readonly [Name in NumericSettingName]?: number };
}

/** Options of a test cluster's `leaderOfQueue()`, `leaderOfKey()` and `leaderOfLock()`. */
export interface TestLeaderOptions {
  /** How long to wait for a leader, in milliseconds. Default: 30,000. */
  readonly timeout_ms?: number;
}

/** Options of a test cluster's `partition()`. */
export interface TestPartitionOptions {
  /** The second side of the partition: a node id, or a list of them. Default: all other nodes. */
  readonly from?: string | readonly string[];
  /** If true, drops only the messages that the first side sends. Default: false. */
  readonly oneWay?: boolean;
}

/** Options of a test cluster's `slow()`. */
export interface TestSlowOptions {
  /** If true, delays each fsync of the node instead of its messages. Default: false. */
  readonly disk?: boolean;
}

/**
 * A running test cluster, returned by `startTestCluster()`. Each method resolves when its action is complete. A method
 * fails with UNKNOWN_NODE for an id that is not in `nodes`, and with CLOSED after `close()`. `await using` closes the
 * cluster.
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
  /**
   * Skips time, and resolves when the delays, schedules and expiries in that time have taken effect. Sessions, locks and
   * visibility timeouts do not expire. `ms` is a number of milliseconds, or a duration such as `'15m'`.
   * @throws ConcordError TIMEOUT if a Raft group has no majority for 30 s. If the error is definite, no time was skipped.
   */
  advance(ms: number | string): Promise<void>;
  /** Kills a node with SIGKILL, to simulate a crash. */
  kill(node: string): Promise<void>;
  /** Shuts a node down gracefully. */
  stop(node: string): Promise<void>;
  /** Restarts a killed or stopped node with its existing data, and waits until it has replayed its log. */
  start(node: string): Promise<void>;
  /** Shuts a node down gracefully if it is running, and starts it as `start()` does. */
  restart(node: string): Promise<void>;
  /** Suspends a node's process: its connections stay open, but it does not respond. */
  pause(node: string): Promise<void>;
  /** Resumes a node that `pause()` has suspended. */
  resume(node: string): Promise<void>;
  /** Starts a new node, and returns its id once the node is a member. */
  add(): Promise<string>;
  /** Removes a node from the cluster permanently, and moves its replicas to other nodes. The node can be down. */
  remove(node: string): Promise<void>;
  /**
   * Returns the id of the node that leads the queue's shard, and waits for an election if necessary. A majority
   * confirms the leader during the call, so it is never a former leader that is down or cut off.
   * @throws ConcordError NO_LEADER after `timeout_ms`
   */
  leaderOfQueue(queue: string, options?: TestLeaderOptions): Promise<string>;
  /**
   * Returns the id of the node that leads the shard of the cache key, and waits for an election if necessary. A
   * majority confirms the leader during the call. Another node's cache can own the key.
   * @throws ConcordError NO_LEADER after `timeout_ms`
   */
  leaderOfKey(key: string, options?: TestLeaderOptions): Promise<string>;
  /**
   * Returns the id of the node that leads the Raft group of the lock, and waits for an election if necessary. A
   * majority confirms the leader during the call, so it is never a former leader that is down or cut off.
   * @throws ConcordError NO_LEADER after `timeout_ms`
   */
  leaderOfLock(lock: string, options?: TestLeaderOptions): Promise<string>;
  /**
   * Drops all traffic between the nodes of `side` and the other nodes, until `heal()`. Clients still reach every node.
   * @throws ConcordError FAULTS_OFF without the option `faults`; UNREACHABLE if a named node is down
   */
  partition(side: string | readonly string[], options?: TestPartitionOptions): Promise<void>;
  /**
   * Drops all traffic between the nodes and the clients with this `clientId`, in any process, until `heal()`. That
   * includes their keepalives, near caches and file transfers, so their sessions expire after `ttl_ms`. The partition
   * survives the restart of a node, unless all nodes are down at once.
   * @throws ConcordError NO_SUCH_CLIENT if no such client is connected; FAULTS_OFF without the option `faults`;
   * UNREACHABLE if a node is paused
   */
  partitionClient(clientId: string): Promise<void>;
  /**
   * Delays each message that a node sends to other nodes until `heal()`. `delay_ms` is a number of
   * milliseconds, or a duration such as `'200ms'`.
   * @throws ConcordError FAULTS_OFF without the option `faults`; UNREACHABLE if the node is down
   */
  slow(node: string, delay_ms: number | string, options?: TestSlowOptions): Promise<void>;
  /**
   * Drops `percent` (0 to 100, or a text such as `'10%'`) of the packets that a node sends to other nodes, until `heal()`.
   * @throws ConcordError FAULTS_OFF without the option `faults`; UNREACHABLE if the node is down
   */
  lose(node: string, percent: number | string): Promise<void>;
  /**
   * Simulates a full disk on a node, until `heal()`.
   * @throws ConcordError FAULTS_OFF without the option `faults`; UNREACHABLE if the node is down
   */
  fill(node: string): Promise<void>;
  /** Removes the injected faults of all nodes, as `heal(node)` does for one. */
  heal(): Promise<void>;
  /**
   * Removes the injected faults of a node and of the links to it. Starts and resumes no node.
   * @throws ConcordError FAULTS_OFF without the option `faults`; UNREACHABLE if a paused node keeps its faults
   */
  heal(node: string): Promise<void>;
  /**
   * Returns a short text for the output of a failed test: the cluster's health, the queues with unfinished jobs and why
   * those wait, the holders and waiters of locks and semaphores, and the latest dead letters and node events. It
   * changes nothing, and resolves within seconds even without a quorum. The wording can change between releases.
   */
  describe(): Promise<string>;
  /** Closes the clients that `connect()` has returned, and stops the nodes. */
  close(): Promise<void>;
}

const OPTION_NAMES = new OptionNames('startTestCluster', {
  nodes: true,
  faults: true,
  settings: true,
} satisfies KeysOf<TestClusterOptions>);
const LEADER_OPTION_NAMES = new OptionNames('a leader lookup', {
  timeout_ms: true,
} satisfies KeysOf<TestLeaderOptions>);
const PARTITION_OPTION_NAMES = new OptionNames('partition', {
  from: valueOrOmit('the second side', 'for all other nodes'),
  oneWay: true,
} satisfies KeysOf<TestPartitionOptions>);
const SLOW_OPTION_NAMES = new OptionNames('slow', { disk: true } satisfies KeysOf<TestSlowOptions>);

/** The time for a test cluster to elect its leaders. It is long because a machine that runs tests is busy. */
const BOOTSTRAP_TIMEOUT_MS = 60_000;
const ACTION_TIMEOUT_MS = 30_000;
/** The test cluster's own clients must not take CONCORD_CLIENT_ID, under which a test can cut them off. */
const OWN_CLIENT_ID = 'concord-test-cluster';

/**
 * Starts a cluster of real node processes, in a temporary directory and on free ports. Resolves when the cluster serves
 * requests. The nodes stop when the calling process exits, even if it is killed.
 * @throws ConcordError START_FAILED if a node does not start, or INVALID for an unknown or invalid setting; RangeError
 * if `nodes` is out of range
 */
export function startTestCluster(options?: TestClusterOptions): Promise<TestCluster>;
export async function startTestCluster(options?: TestClusterOptions, ...surplus: unknown[]): Promise<TestCluster> {
  const { nodes = 3, faults = false, settings } = OPTION_NAMES.check(options, surplus) ?? {};
  if (!Number.isInteger(nodes) || nodes < 1 || nodes > LOCAL_NODES_MAX)
    throw new RangeError(`\`nodes\` must be an integer from 1 to ${LOCAL_NODES_MAX}, got ${nodes}`);
  const hasCallerTimedOut = watchMochaTimeout();
  const faultMode = faults === 'hold-writes' ? faults : faults ? 'on' : 'off';
  const supervisor = await attachTempCluster({
    config: null,
    temp: true,
    nodes,
    faults: faultMode,
    settings: checkSettings(settings ?? {}),
  });
  const cluster = createTestCluster(supervisor, faultMode);
  try {
    await awaitNodesRunning(supervisor);
    await awaitFirstResponse(cluster);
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

/** @throws ConcordError START_FAILED */
async function awaitNodesRunning(supervisor: Supervisor): Promise<void> {
  const nodes = await withTimeout(awaitNodesSettled(supervisor), BOOTSTRAP_TIMEOUT_MS, () => supervisor.nodes);
  const failed = nodes.find(({ state }) => state !== 'running');
  if (failed === undefined) return;
  const { id, state, reason } = failed;
  const cause = state === 'starting' ? `it is not ready after ${BOOTSTRAP_TIMEOUT_MS / 1000} s` : `it was ${state}`;
  throw new ConcordError('START_FAILED', `${id} failed to start: ${reason || cause}`, { details: { node: id } });
}

/** The first request returns only after the nodes have connected and elected a leader. */
async function awaitFirstResponse(cluster: TestCluster): Promise<void> {
  const attempt = async () => {
    const probe = await cluster.connect({ clientId: OWN_CLIENT_ID, timeout_ms: BOOTSTRAP_TIMEOUT_MS });
    await probe
      .queue('first')
      .counts()
      .finally(() => probe.close());
  };
  // A stall of this process can use up the time of the first attempt.
  await attempt().catch(attempt);
}

/** Returns an object without `this`, so that a test can pass a method on, as in `after(testCluster.close)`. */
function createTestCluster(supervisor: Supervisor, faultMode: FaultMode): TestCluster {
  // Includes the clients that are still connecting, which would otherwise outlive `close()` and keep the process alive.
  const clients = new Set<Promise<Cluster | null>>();
  const closing = new AbortController();

  function requireOpen(): void {
    if (closing.signal.aborted)
      throw new ConcordError('CLOSED', 'the test cluster is closed: start a new one with `startTestCluster()`');
  }

  function checkNode(node: unknown): string {
    requireOpen();
    if (typeof node !== 'string') {
      const advice = typeof node === 'object' && node !== null && 'then' in node ? ': await it first' : '';
      throwInvalid(`a node id must be a string such as "n1", got ${describeValue(node)}${advice}`);
    }
    requireNode(node, supervisor.nodes);
    return node;
  }

  /** Runs code of the CLI on a new client. An older client could still be backing off from a restarted node. */
  async function runCommand<T>(
    run: (call: CommandCall, client: Cluster) => Promise<T>,
    timeout_ms = ACTION_TIMEOUT_MS,
  ): Promise<T> {
    requireOpen();
    if (supervisor.nodes.every(isStoppedOrPaused))
      throw new ConcordError('UNREACHABLE', 'no node of the test cluster is running: call `start()` or `resume()`');
    const connecting = connect({ nodes: cluster.addresses, clientId: OWN_CLIENT_ID, timeout_ms: ACTION_TIMEOUT_MS });
    const tracked = connecting.catch(() => null);
    clients.add(tracked);
    const context = {
      cluster: () => connecting,
      supervisor: async () => supervisor,
      view: new TargetSelection(),
      locks: new OwnLocks(),
      options: { timeout_ms, readonly: false },
    };
    try {
      const call = new CommandCall({ node: null, line: '', flags: {} }, context, closing.signal, () => ({}));
      return await run(call, await connecting);
    } catch (error) {
      requireOpen();
      throw error;
    } finally {
      await (await tracked)?.close();
      clients.delete(tracked);
    }
  }

  async function runFaultCommand(run: (call: CommandCall) => Promise<unknown>): Promise<void> {
    requireOpen();
    if (faultMode === 'off')
      throw new ConcordError('FAULTS_OFF', 'fault injection is off: use `startTestCluster({ faults: true })`');
    await runCommand(run);
  }

  const nodeAction =
    (verb: NodeAction) =>
    async (node: string, ...unused: unknown[]) => {
      rejectSurplus(verb, unused);
      await supervisor.control(verb, checkNode(node));
    };
  const startAction =
    (verb: NodeAction) =>
    async (node: string, ...unused: unknown[]) => {
      await nodeAction(verb)(node, ...unused);
      // The node has started, so a failure only ends the wait.
      await runCommand(async (call) => {
        await call.awaitConnection(node);
        await call.awaitReplay(node);
      }).catch(() => {});
    };
  const cluster: TestCluster = {
    folder: dirname(supervisor.nodes[0]?.data ?? ''),
    get nodes() {
      return supervisor.nodes.map(({ id }) => id);
    },
    get addresses() {
      return supervisor.nodes.map(({ address }) => address);
    },
    async connect(options, ...surplus) {
      requireOpen();
      const connectOptions: Partial<ConnectOptions> = CLUSTER_OPTIONS.connect.check(options, surplus) ?? {};
      if (connectOptions.nodes != null)
        throwInvalid('testCluster.connect has no option "nodes": use the connect() of the library to choose nodes');
      const client = connect({ ...connectOptions, nodes: cluster.addresses });
      clients.add(client.catch(() => null));
      return client;
    },
    async advance(ms, ...unused) {
      rejectSurplus('advance', unused);
      const skipped_ms = checkDuration('ms', ms, LONG_DURATION_MS_MAX);
      await runCommand((call) => advanceTime(skipped_ms, call));
      TIME_SKIPS.publish(skipped_ms);
    },
    kill: nodeAction('kill'),
    stop: nodeAction('stop'),
    start: startAction('start'),
    restart: startAction('restart'),
    pause: nodeAction('pause'),
    resume: nodeAction('resume'),
    async add(...unused) {
      rejectSurplus('add', unused);
      return (await runCommand((call) => addNode('', call))).result.node;
    },
    async remove(node, ...unused) {
      rejectSurplus('remove', unused);
      checkNode(node);
      const isDown = isStoppedOrPaused(supervisor.nodes.find(({ id }) => id === node));
      await runCommand((call) => removeNode(node, isDown, call));
    },
    leaderOfQueue: async (queue, options, ...surplus) =>
      runCommand(
        (call, client) => {
          const handle = client.queue(queue);
          return awaitConfirmedLeader(client.groupOf(queue), (read) => handle.size(read), call);
        },
        checkLeaderTimeout(withSurplus(options, surplus)),
      ),
    async leaderOfKey(key, options, ...surplus) {
      checkName('the key', key);
      return runCommand(
        (call, client) => {
          // A queue of the same name is in the same shard. Unlike a cached key, its size is read from the leader.
          const handle = client.queue(key);
          return awaitConfirmedLeader(client.groupOf(key), (read) => handle.size(read), call);
        },
        checkLeaderTimeout(withSurplus(options, surplus)),
      );
    },
    async leaderOfLock(lock, options, ...surplus) {
      checkName('the lock name', lock);
      return runCommand(
        (call, client) => awaitConfirmedLeader(COORDINATION_GROUP, (read) => client.read('shard.map', [], read), call),
        checkLeaderTimeout(withSurplus(options, surplus)),
      );
    },
    async partition(side, options, ...surplus) {
      if (typeof options === 'string' || Array.isArray(options))
        throwInvalid('pass the second side of a partition as an option, as in partition("n1", { from: ["n2"] })');
      const { from, oneWay } = PARTITION_OPTION_NAMES.checkExact(withSurplus(options, surplus) ?? {});
      const sides = { left: [side].flat().map(checkNode), right: [from ?? []].flat().map(checkNode) };
      if (sides.left.length === 0 || (from != null && sides.right.length === 0))
        throwInvalid('each side of a partition must have at least one node');
      const flags = checkFlag('oneWay', oneWay) ? ({ 'one-way': true } as const) : {};
      await runFaultCommand((call) => FAULT_COMMANDS.partition.run({ arguments: { sides }, flags }, call));
    },
    async partitionClient(clientId, ...unused) {
      rejectSurplus('partitionClient', unused);
      const input = { arguments: { sides: undefined }, flags: { client: checkClientId('`clientId`', clientId) } };
      await runFaultCommand((call) => FAULT_COMMANDS.partition.run(input, call));
    },
    async slow(node, delay_ms, options, ...surplus) {
      const flags = checkFlag('disk', SLOW_OPTION_NAMES.checkExact(withSurplus(options, surplus) ?? {}).disk)
        ? { disk: true as const }
        : {};
      const input = {
        arguments: { node: checkNode(node), time: checkDuration('delay_ms', delay_ms, DURATION_MS_MAX) },
        flags,
      };
      await runFaultCommand((call) => FAULT_COMMANDS.slow.run(input, call));
    },
    async lose(node, percent, ...unused) {
      rejectSurplus('lose', unused);
      const input = { arguments: { node: checkNode(node), part: checkPercent(percent) }, flags: {} };
      await runFaultCommand((call) => FAULT_COMMANDS.lose.run(input, call));
    },
    async fill(node, ...unused) {
      rejectSurplus('fill', unused);
      const input = { arguments: { node: checkNode(node), nodes: undefined }, flags: {} };
      await runFaultCommand((call) => FAULT_COMMANDS.fill.run(input, call));
    },
    async heal(...args: unknown[]) {
      rejectSurplus('heal', args.slice(1));
      const input = {
        arguments: { node: args.length === 0 ? undefined : checkNode(args[0]), nodes: undefined },
        flags: {},
      };
      await runFaultCommand((call) => FAULT_COMMANDS.heal.run(input, call));
    },
    async describe(...unused) {
      rejectSurplus('describe', unused);
      return describeCluster(supervisor.nodes, runCommand);
    },
    async close(...unused: unknown[]) {
      // As a hook of node:test, this method gets the context of the test or suite.
      if (!('signal' in Object(Object.getPrototypeOf(unused[0] ?? {})))) rejectSurplus('close', withoutEvent(unused));
      closing.abort();
      await Promise.all(Array.from(clients, async (client) => (await client)?.close()));
      await supervisor.detach();
    },
    [Symbol.asyncDispose]: () => cluster.close(),
  };
  return cluster;
}

function rejectSurplus(method: string, surplus: readonly unknown[]): void {
  noOptions(`testCluster.${method}`).checkSurplusArgument(...surplus);
}

function checkDuration(name: string, duration: unknown, max_ms: number): number {
  const ms = typeof duration === 'string' ? parseDuration(duration) : duration;
  if (typeof ms === 'number' && Number.isInteger(ms) && ms >= 0 && ms <= max_ms) return ms;
  return throwInvalid(
    `\`${name}\` must be a whole number of milliseconds or a duration such as "200ms", from 0 to ${formatWholeDays(max_ms)}, got ${describeValue(duration)}`,
  );
}

function checkPercent(percent: unknown): number {
  const number = typeof percent === 'string' && /^\d+(?:\.\d+)?%$/.test(percent) ? Number.parseFloat(percent) : percent;
  if (typeof number === 'number' && number >= 0 && number <= 100) return number;
  return throwInvalid(
    `\`percent\` must be a number from 0 to 100 or a text such as "10%", got ${describeValue(percent)}`,
  );
}

function checkLeaderTimeout(options: TestLeaderOptions | undefined): number {
  return checkTimeout(LEADER_OPTION_NAMES.check(options)?.timeout_ms, ACTION_TIMEOUT_MS);
}

/** A node checks its settings against each other when it starts. @throws ConcordError INVALID */
function checkSettings(settings: NonNullable<TestClusterOptions['settings']>): Record<string, number> {
  if (typeof settings !== 'object')
    throwInvalid(`\`settings\` must be an object such as { cache_lines: 4 }, got ${describeValue(settings)}`);
  const given = Object.entries(settings).filter(([, value]) => value != null);
  for (const [name, value] of given) {
    const range = NUMERIC_SETTINGS.get(name);
    if (range === undefined) {
      const names = [...NUMERIC_SETTINGS.keys()];
      const intended = findClosestName(name, names) ?? `one of ${names.join(', ')}`;
      throwInvalid(`a test cluster has no setting ${describeValue(name)}: use ${intended}`);
    }
    checkInteger(`the setting ${name}`, value, range.min ?? 0, range.max ?? Number.MAX_SAFE_INTEGER);
  }
  return Object.fromEntries(given);
}
