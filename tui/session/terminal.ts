/** Connects a terminal to its cluster when that is first needed: to the local one through its keeper, or to any other by addresses. */

import { connect } from '../../protocol/client/index.js';
import type { Cluster, ConnectOptions } from '../../protocol/client/types.js';
import { ConcordError } from '../../protocol/errors.js';
import { realEnv } from '../../protocol/tcp.js';
import { attachOrStartSupervisor, findSupervisor } from '../cluster/attach.js';
import { ReconnectingSupervisor } from '../cluster/held-keeper.js';
import type { FaultMode, LocalNode, Supervisor } from '../cluster/types.js';
import type { CommandContext } from './call.js';
import { createLoginEnv, type LoginSource } from './login.js';
import { OwnLocks } from './own-locks.js';
import { TargetSelection } from './view.js';

/** Opened once for all who ask; after a failure the next one to ask tries again. */
export class Lazy<T> {
  readonly #open: () => Promise<T>;
  #opening: Promise<T> | null = null;
  #value: T | undefined;

  constructor(open: () => Promise<T>) {
    this.#open = open;
  }

  /** What was opened; undefined while it is not. */
  get value(): T | undefined {
    return this.#value;
  }

  /** Opens it, or waits until it is open. Rejects as `open` does. */
  get(): Promise<T> {
    this.#opening ??= this.#start();
    return this.#opening;
  }

  async #start(): Promise<T> {
    try {
      this.#value = await this.#open();
      return this.#value;
    } catch (error) {
      this.#opening = null;
      throw error;
    }
  }
}

/** Which cluster a terminal connects to, and how it behaves there. */
export interface ClusterHandleOptions {
  /** Addresses "host:port"; empty for the local cluster. */
  readonly connect: readonly string[];
  /** How the terminal logs in. */
  readonly login?: LoginSource;
  /** The name that the cluster must have; '' when any will do. */
  readonly cluster: string;
  /** '' for a random id. */
  readonly clientId: string;
  /** Start a temporary local cluster, which is removed when the terminal leaves. */
  readonly temp: boolean;
  /** The configuration and the data folder of the local cluster. Default: the usual ones, as for null. */
  readonly config?: string | null;
  readonly data?: string | null;
  /** Which faults may be injected into nodes that this terminal starts. Default: all in a temporary cluster, none in any other. */
  readonly faults?: FaultMode;
  /** Number of nodes of a new local cluster. Default: 3. */
  readonly nodes?: number;
  /** Follow redirects and wait out elections. */
  readonly follow: boolean;
  readonly readonly: boolean;
  readonly timeout_ms: number;
  /** As in Context. */
  readonly explicit_timeout_ms?: number;
}

/** Longest time until a running local node welcomes a client, ms. */
const LOCAL_CONNECT_TIMEOUT_MS = 30_000;

/** A terminal's connections: to the cluster, and to the keeper of local nodes. */
export class ClusterHandle {
  readonly context: CommandContext;
  /** Time and sockets of its connections. */
  readonly loginEnv: ReturnType<typeof createLoginEnv>;
  readonly #options: ClusterHandleOptions;
  readonly #supervisor = new Lazy(() => this.#attach());
  readonly #cluster = new Lazy(() => this.#connect());

  constructor(options: ClusterHandleOptions) {
    this.#options = options;
    const { timeout_ms, explicit_timeout_ms, readonly, connect, login = { by: 'variable' } } = options;
    // Local nodes ask for no login.
    this.loginEnv = connect.length > 0 ? createLoginEnv(login) : { env: realEnv(), secretTemplate: null };
    this.context = {
      secretTemplate: this.loginEnv.secretTemplate,
      cluster: () => this.#cluster.get(),
      supervisor: () => this.#supervisor.get(),
      view: new TargetSelection(),
      locks: new OwnLocks(),
      options: { timeout_ms, readonly, ...(explicit_timeout_ms === undefined ? {} : { explicit_timeout_ms }) },
    };
  }

  /** The cluster, if it is already open. */
  get cluster(): Cluster | undefined {
    return this.#cluster.value;
  }

  /** The keeper, if there is one and it is already attached. */
  get supervisor(): Supervisor | undefined {
    return this.#supervisor.value ?? undefined;
  }

  /** The local nodes that stop when this terminal leaves. */
  get nodesStoppedOnExit(): readonly string[] {
    const { supervisor } = this;
    return supervisor?.isLastAttached === true
      ? supervisor.nodes.filter(({ pid }) => pid !== null).map(({ id }) => id)
      : [];
  }

  /** Opens the cluster ahead of the first command. If that fails, the first command gets the error. */
  preconnect(): void {
    this.#cluster.get().catch(() => {});
  }

  /** Closes the connections that are open. One that is still being opened ends with the process. */
  async close(): Promise<void> {
    await this.cluster?.close();
    await this.supervisor?.detach();
  }

  async #attach(): Promise<Supervisor | null> {
    const { connect, temp, config = null, data = null, nodes, faults = temp ? 'on' : 'off' } = this.#options;
    if (connect.length > 0) return null;
    const options = { config, data, temp, faults, ...(nodes === undefined ? {} : { nodes }) };
    const supervisor = await attachOrStartSupervisor(options);
    // No other terminal uses a temporary cluster, so none can take over its keeper's work.
    if (temp) return supervisor;
    return new ReconnectingSupervisor(supervisor, {
      findRunning: () => findSupervisor(options),
      findOrStart: () => attachOrStartSupervisor(options),
    });
  }

  async #connect(): Promise<Cluster> {
    const supervisor = await this.#supervisor.get();
    const { timeout_ms } = this.#options;
    if (supervisor === null) return connect(this.#connectOptions(this.#options.connect, timeout_ms));
    await waitForRunningNode(supervisor);
    const addresses = supervisor.nodes.map((node) => node.address);
    return connect(this.#connectOptions(addresses, Math.max(LOCAL_CONNECT_TIMEOUT_MS, timeout_ms)));
  }

  #connectOptions(nodes: readonly string[], timeout_ms: number): ConnectOptions {
    const { cluster, clientId, follow } = this.#options;
    return {
      nodes,
      follow,
      timeout_ms,
      // Passing `env` leaves out the thread that keeps sessions alive while the program computes: a terminal never computes for that long.
      env: this.loginEnv.env,
      ...(cluster === '' ? {} : { cluster }),
      ...(clientId === '' ? {} : { clientId }),
    };
  }
}

/** Resolves when one of the keeper's nodes runs: a client that connects earlier fails and then pauses. @throws ConcordError START_FAILED */
function waitForRunningNode(supervisor: Supervisor): Promise<void> {
  let unsubscribe = () => {};
  const running = new Promise<void>((resolve, reject) => {
    const check = (nodes: readonly LocalNode[]) => {
      if (nodes.some((node) => node.state === 'running')) resolve();
      if (nodes.some((node) => node.state === 'starting')) return;
      const reasons = nodes.map((node) => `${node.id} is ${node.state}${node.reason === '' ? '' : `: ${node.reason}`}`);
      reject(new ConcordError('START_FAILED', `no node is running: ${reasons.join('; ')}`));
    };
    unsubscribe = supervisor.watch(check);
    check(supervisor.nodes);
  });
  return running.finally(unsubscribe);
}
