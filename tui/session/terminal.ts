/** Connects a terminal to its cluster when that is first needed: to the local one through its keeper, or to any other by addresses. */

import { connect } from '../../protocol/client/index.js';
import type { Cluster, ConnectOptions } from '../../protocol/client/types.js';
import { ConcordError } from '../../protocol/errors.js';
import { realEnv } from '../../protocol/tcp.js';
import { attachOrStartSupervisor, findSupervisor } from '../cluster/attach.js';
import { ReconnectingSupervisor } from '../cluster/held-keeper.js';
import type { FaultMode, LocalNode, Supervisor } from '../cluster/types.js';
import type { Context } from './call.js';
import { type Login, loggedIn } from './login.js';
import { OwnLocks } from './own-locks.js';
import { View } from './view.js';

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
export interface TerminalOptions {
  /** Addresses "host:port"; empty for the local cluster. */
  readonly connect: readonly string[];
  /** How the terminal logs in. */
  readonly login?: Login;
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
  readonly allowed_ms?: number;
}

/** Longest time until a running local node welcomes a client, ms. */
const START_MS_MAX = 30_000;

/** A terminal's connections: to the cluster, and to the keeper of local nodes. */
export class Terminal {
  readonly context: Context;
  /** Time and sockets of its connections. */
  readonly world: ReturnType<typeof loggedIn>;
  readonly #options: TerminalOptions;
  readonly #keeper = new Lazy(() => this.#attach());
  readonly #cluster = new Lazy(() => this.#connect());

  constructor(options: TerminalOptions) {
    this.#options = options;
    const { timeout_ms, allowed_ms, readonly, connect, login = { by: 'variable' } } = options;
    // Local nodes ask for no login.
    this.world = connect.length > 0 ? loggedIn(login) : { env: realEnv(), common: null };
    this.context = {
      common: this.world.common,
      cluster: () => this.#cluster.get(),
      keeper: () => this.#keeper.get(),
      view: new View(),
      locks: new OwnLocks(),
      options: { timeout_ms, readonly, ...(allowed_ms === undefined ? {} : { allowed_ms }) },
    };
  }

  /** The cluster, if it is already open. */
  get cluster(): Cluster | undefined {
    return this.#cluster.value;
  }

  /** The keeper, if there is one and it is already attached. */
  get keeper(): Supervisor | undefined {
    return this.#keeper.value ?? undefined;
  }

  /** The local nodes that stop when this terminal leaves. */
  get stops(): readonly string[] {
    const { keeper } = this;
    return keeper?.isLastAttached === true ? keeper.nodes.filter(({ pid }) => pid !== null).map(({ id }) => id) : [];
  }

  /** Opens the cluster ahead of the first command. If that fails, the first command gets the error. */
  open(): void {
    this.#cluster.get().catch(() => {});
  }

  /** Closes the connections that are open. One that is still being opened ends with the process. */
  async leave(): Promise<void> {
    await this.cluster?.close();
    await this.keeper?.detach();
  }

  async #attach(): Promise<Supervisor | null> {
    const { connect, temp, config = null, data = null, nodes, faults = temp ? 'on' : 'off' } = this.#options;
    if (connect.length > 0) return null;
    const options = { config, data, temp, faults, ...(nodes === undefined ? {} : { nodes }) };
    const keeper = await attachOrStartSupervisor(options);
    // No other terminal uses a temporary cluster, so none can take over its keeper's work.
    if (temp) return keeper;
    return new ReconnectingSupervisor(keeper, {
      findRunning: () => findSupervisor(options),
      findOrStart: () => attachOrStartSupervisor(options),
    });
  }

  async #connect(): Promise<Cluster> {
    const keeper = await this.#keeper.get();
    const { timeout_ms } = this.#options;
    if (keeper === null) return connect(this.#settings(this.#options.connect, timeout_ms));
    await oneRuns(keeper);
    const addresses = keeper.nodes.map((node) => node.address);
    return connect(this.#settings(addresses, Math.max(START_MS_MAX, timeout_ms)));
  }

  #settings(nodes: readonly string[], timeout_ms: number): ConnectOptions {
    const { cluster, clientId, follow } = this.#options;
    return {
      nodes,
      follow,
      timeout_ms,
      // Passing `env` leaves out the thread that keeps sessions alive while the program computes: a terminal never computes for that long.
      env: this.world.env,
      ...(cluster === '' ? {} : { cluster }),
      ...(clientId === '' ? {} : { clientId }),
    };
  }
}

/** Resolves when one of the keeper's nodes runs: a client that connects earlier fails and then pauses. @throws ConcordError START_FAILED */
function oneRuns(keeper: Supervisor): Promise<void> {
  let stop = () => {};
  const running = new Promise<void>((resolve, reject) => {
    const look = (nodes: readonly LocalNode[]) => {
      if (nodes.some((node) => node.state === 'running')) resolve();
      if (nodes.some((node) => node.state === 'starting')) return;
      const reasons = nodes.map((node) => `${node.id} is ${node.state}${node.reason === '' ? '' : `: ${node.reason}`}`);
      reject(new ConcordError('START_FAILED', `no node is running: ${reasons.join('; ')}`));
    };
    stop = keeper.watch(look);
    look(keeper.nodes);
  });
  return running.finally(stop);
}
