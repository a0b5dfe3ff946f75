/** Connects the CLI or TUI to its cluster on first use: locally through the supervisor, or else by address. */

import { connect } from '../../protocol/client/index.js';
import { createKeepaliveHandle } from '../../protocol/client/keepalive/thread.js';
import type { Cluster, ConnectOptions } from '../../protocol/client/types.js';
import type { NumericSettings } from '../../protocol/config/numeric-settings.js';
import { realEnv } from '../../protocol/platform/real-env.js';
import { findClusterVariable } from '../config/global-options.js';
import { createLoginEnv, type LoginSource } from '../config/login.js';
import { attachOrStartSupervisor, findSupervisor } from '../supervisor/attach.js';
import { noNodeRunningError } from '../supervisor/no-node-running.js';
import { ReconnectingSupervisor } from '../supervisor/reconnecting-supervisor.js';
import type { FaultMode, LocalNode, Supervisor } from '../supervisor/types.js';
import { AdviceError, advice, type CommandPlace, suggestInShell } from '../syntax/advice.js';
import { ClientSessions, type PromptContext } from './client-sessions.js';
import { Lazy } from './lazy.js';
import { OwnLocks } from './own-locks.js';
import { TargetSelection } from './selection.js';

export interface ClusterHandleOptions {
  /** Addresses "host:port"; empty for the local cluster. */
  readonly connect: readonly string[];
  readonly login?: LoginSource;
  /** The name that the cluster must have; '' accepts any. */
  readonly cluster: string;
  /** '' for a random client ID. */
  readonly clientId: string;
  /** Start a temporary local cluster, which is deleted on exit. */
  readonly temp: boolean;
  /** The local cluster's configuration file; null or absent for the default file. */
  readonly config?: string | null;
  readonly dataDirectory?: string | null;
  /** If true, starts the local cluster even if `temp`, `config` and `dataDirectory` select none. Default: false. */
  readonly startLocal?: boolean;
  /** The fault injection mode of nodes that this client starts. Default: on if temporary, otherwise off. */
  readonly faults?: FaultMode;
  /** Number of nodes of a new local cluster. Default: 3. */
  readonly nodes?: number;
  /** Number of shards of a temporary cluster. Default: that of the node setting `shards`. */
  readonly shards?: number | undefined;
  /** Settings of a temporary cluster's nodes. */
  readonly settings?: NumericSettings | undefined;
  readonly place?: CommandPlace | undefined;
  readonly follow: boolean;
  readonly readonly: boolean;
  readonly timeout_ms: number;
  /** An explicit `--timeout`, which also limits commands that would otherwise wait longer. */
  readonly explicit_timeout_ms?: number;
}

const LOCAL_CONNECT_TIMEOUT_MS = 30_000;

/** The connections of a CLI or TUI process: to the cluster, and to the supervisor of local nodes. */
export class ClusterHandle {
  readonly context: PromptContext;
  /** The sessions of lines such as `bob: acquire a`. */
  readonly clients: ClientSessions;
  readonly loginEnv: ReturnType<typeof createLoginEnv>;
  /** Set before connecting, by a command that can block its event loop for seconds while it holds a lock. */
  needsKeepaliveThread = false;
  /** Cleared before connecting by a command that many scripts keep running, which would fill the operators' reserve. */
  isOperator = true;
  readonly #options: ClusterHandleOptions;
  readonly #supervisor = new Lazy(() => this.#attachSupervisor());
  readonly #cluster = new Lazy(() => this.#connect());

  constructor(options: ClusterHandleOptions) {
    this.#options = options;
    const { timeout_ms, explicit_timeout_ms, readonly, follow, connect, login = { by: 'variable' } } = options;
    // Local nodes need no authentication.
    this.loginEnv = connect.length > 0 ? createLoginEnv(login) : { env: realEnv(), secretTemplate: null };
    this.clients = this.createClientSessions();
    this.context = {
      clients: this.clients,
      secretTemplate: this.loginEnv.secretTemplate,
      cluster: () => this.#cluster.get(),
      supervisor: () => this.#supervisor.get(),
      view: new TargetSelection(),
      locks: new OwnLocks(),
      place: options.place,
      options: { timeout_ms, readonly, follow, ...(explicit_timeout_ms === undefined ? {} : { explicit_timeout_ms }) },
    };
  }

  get cluster(): Cluster | undefined {
    return this.#cluster.value;
  }

  get supervisor(): Supervisor | undefined {
    return this.#supervisor.value ?? undefined;
  }

  get nodesStoppedOnExit(): readonly string[] {
    const { supervisor } = this;
    return supervisor?.isLastAttached === true
      ? supervisor.nodes.filter(({ pid }) => pid !== null).map(({ id }) => id)
      : [];
  }

  /** The sessions use this handle's login and options. The caller must close them. */
  createClientSessions(): ClientSessions {
    return new ClientSessions(() => this.context, this.loginEnv.env, this.#options);
  }

  /** Starts connecting before the first command. If that fails, the first command gets the error. */
  preconnect(): void {
    this.#cluster.get().catch(() => {});
  }

  /** Closes the open connections. A connection that is still being opened ends with the process. */
  async close(): Promise<void> {
    await this.clients.healPartitions();
    await Promise.all([this.clients.close(), this.cluster?.close()]);
    await this.supervisor?.detach();
  }

  async #attachSupervisor(): Promise<Supervisor | null> {
    const {
      connect,
      temp,
      config = null,
      dataDirectory = null,
      startLocal = false,
      nodes,
      shards,
      settings,
      faults = temp ? 'on' : 'off',
    } = this.#options;
    if (connect.length > 0) return null;
    const options = {
      config,
      data: dataDirectory,
      temp,
      faults,
      shards,
      settings,
      ...(nodes === undefined ? {} : { nodes }),
    };
    // A script that has lost its CONCORD_CONNECT must fail, and not succeed on a new, private cluster.
    const canStart = startLocal || temp || config !== null || dataDirectory !== null;
    const attach = async () =>
      canStart ? attachOrStartSupervisor(options) : ((await findSupervisor(options)) ?? throwNoCluster());
    const supervisor = await attach();
    // No other client uses a temporary cluster, so none can take over from its supervisor.
    if (temp) return supervisor;
    return new ReconnectingSupervisor(supervisor, {
      findRunning: () => findSupervisor(options),
      findOrStart: attach,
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
    const purpose = this.isOperator ? 'operator' : 'application';
    const env = { ...this.loginEnv.env, usesTextbookCache: true, purpose } as const;
    return {
      nodes,
      follow,
      timeout_ms,
      // Passing `env` disables the keepalive thread, which most commands do not need.
      env: this.needsKeepaliveThread ? { ...env, deputy: createKeepaliveHandle } : env,
      ...(cluster === '' ? {} : { cluster }),
      ...(clientId === '' ? {} : { clientId }),
    };
  }
}

function throwNoCluster(): never {
  const variable = findClusterVariable();
  throw new AdviceError(
    'UNREACHABLE',
    advice`no cluster is selected and the local cluster is not running, so the command had no effect: run ${suggestInShell('up')} in a shell, pass --temp for a temporary cluster, or set CONCORD_CONNECT`,
    {
      hint:
        variable === undefined
          ? 'cron and systemd do not read your shell profile. On a machine with a deployed node, run the command with sudo.'
          : `This command ignores ${variable}: pass --connect instead.`,
    },
  );
}

/** Waits for a running node, because an earlier connect would fail and back off. @throws ConcordError START_FAILED */
function waitForRunningNode(supervisor: Supervisor): Promise<void> {
  let unsubscribe = () => {};
  const running = new Promise<void>((resolve, reject) => {
    const check = (nodes: readonly LocalNode[]) => {
      if (nodes.some((node) => node.state === 'running')) resolve();
      if (nodes.some((node) => node.state === 'starting')) return;
      reject(noNodeRunningError(nodes));
    };
    unsubscribe = supervisor.watch(check);
    check(supervisor.nodes);
  });
  return running.finally(unsubscribe);
}
