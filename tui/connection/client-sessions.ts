/** The sessions of the named clients of a prompt or a batch. Each opens on first use, with its own connections. */
import { Client } from '../../protocol/client/cluster.js';
import { connect } from '../../protocol/client/index.js';
import type { Cluster } from '../../protocol/client/types.js';
import type { Env } from '../../protocol/platform/env.js';
import { compareNames } from '../syntax/names.js';
import type { CommandContext } from './command-call.js';
import { createKillableEnv } from './killable-env.js';
import { Lazy } from './lazy.js';
import { describeLockEvent, OwnLocks } from './own-locks.js';
import { TargetSelection } from './selection.js';

export interface PromptContext extends CommandContext {
  /** Absent if the prompt can have no named clients. */
  readonly clients?: ClientSessions;
}

interface SessionOptions {
  /** The addresses that the user has given; empty for a local cluster. */
  readonly connect: readonly string[];
  /** The name that the cluster must have; '' accepts any. */
  readonly cluster: string;
  /** Unless it is '', it precedes a client's name in the client's ID. */
  readonly clientId: string;
  readonly follow: boolean;
  readonly timeout_ms: number;
}

interface ClientSession {
  readonly context: CommandContext;
  readonly cluster: Lazy<Cluster>;
  readonly ended: AbortController;
  cutNetwork(): void;
}

export class ClientSessions {
  readonly #getShared: () => CommandContext;
  readonly #env: Env;
  readonly #options: SessionOptions;
  /** Includes the clients without a session. null stands for the default TTL. */
  readonly #ttlByClient = new Map<string, number | null>();
  readonly #sessionByClient = new Map<string, ClientSession>();
  readonly #pendingCloses = new Set<Promise<void>>();
  readonly #noticeListeners = new Set<(text: string) => void>();
  readonly #healByClient = new Map<string, () => Promise<unknown>>();
  #isClosed = false;

  constructor(getShared: () => CommandContext, env: Env, options: SessionOptions) {
    this.#getShared = getShared;
    this.#env = env;
    this.#options = options;
  }

  /** The clients that were declared or used, including those whose session has ended. */
  get names(): string[] {
    return [...this.#ttlByClient.keys()];
  }

  /** The clients that were used since they last ended, each with the locks that it holds. */
  get heldLocksByClient(): Map<string, readonly string[]> {
    return new Map(this.#sessionByClient.entries().map(([name, { context }]) => [name, context.locks.names]));
  }

  get connectedCount(): number {
    return [...this.#sessionByClient.values()].filter(({ cluster }) => cluster.value?.connection.state === 'connected')
      .length;
  }

  /** Resolves with the connection of the prompt or batch itself, which belongs to none of the clients. */
  readonly sharedCluster = (): Promise<Cluster> => this.#getShared().cluster();

  /** Resolves when the client has connected or failed to, so that a partition does not depend on who was first. */
  async awaitConnection(client: string): Promise<void> {
    await this.context(client)
      .cluster()
      .catch(() => {});
  }

  declare(client: string, ttl_ms: number | null): void {
    this.#ttlByClient.set(client, ttl_ms);
  }

  idOf(client: string): string {
    const { clientId } = this.#options;
    return clientId === '' ? client : `${clientId}-${client}`;
  }

  context(client: string): CommandContext {
    return this.#open(client).context;
  }

  /** Returns a signal that is aborted when the client's current session ends. */
  endSignal(client: string): AbortSignal {
    return this.#open(client).ended.signal;
  }

  /** Subscribes to notices about the clients' locks, which name their client. Returns a function that unsubscribes. */
  onNotice(listener: (text: string) => void): () => void {
    this.#noticeListeners.add(listener);
    return () => this.#noticeListeners.delete(listener);
  }

  /** Disconnects a client abruptly, without closing its session. Its next command opens a new session. */
  vanish(client: string): void {
    this.#sessionByClient.get(client)?.cutNetwork();
    // Clean up the local client object in the background. To the cluster, the client is already dead.
    void this.end(client);
  }

  /** Closes a client's session, which releases what it holds. Its next command opens a new session. */
  async end(client: string): Promise<void> {
    const session = this.#sessionByClient.get(client);
    if (session === undefined) return;
    this.#sessionByClient.delete(client);
    session.ended.abort();
    const closing = session.cluster.value?.close() ?? Promise.resolve();
    this.#pendingCloses.add(closing);
    await closing;
    this.#pendingCloses.delete(closing);
  }

  /** Registers how `healPartitions` reconnects a client that is cut off. `heal` must not reject. */
  healAtEnd(client: string, heal: () => Promise<unknown>): void {
    this.#healByClient.set(client, heal);
  }

  /** A partition would otherwise hit the next client of the same name. Needs the shared connection. */
  async healPartitions(): Promise<void> {
    const heals = [...this.#healByClient.values()];
    this.#healByClient.clear();
    await Promise.all(heals.map((heal) => heal()));
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await this.healPartitions();
    await Promise.all([...this.#pendingCloses, ...this.names.map((client) => this.end(client))]);
  }

  #open(client: string): ClientSession {
    const existing = this.#sessionByClient.get(client);
    if (existing !== undefined) return existing;
    if (!this.#ttlByClient.has(client)) this.declare(client, null);
    const { env, kill } = createKillableEnv(this.#env);
    const ended = new AbortController();
    const cluster = new Lazy(() => this.#connect(client, env, ended.signal));
    const locks = new OwnLocks();
    locks.onEvent((event) => {
      if (ended.signal.aborted) return;
      for (const listener of this.#noticeListeners) listener(`${client}: ${describeLockEvent(event)}`);
    });
    const context = { ...this.#getShared(), view: new TargetSelection(), locks, cluster: () => cluster.get() };
    const session = { context, cluster, ended, cutNetwork: kill };
    this.#sessionByClient.set(client, session);
    return session;
  }

  async #connect(client: string, env: Env, ended: AbortSignal): Promise<Cluster> {
    const shared = await this.sharedCluster();
    const { cluster, follow, timeout_ms } = this.#options;
    const ttl_ms = this.#ttlByClient.get(client) ?? null;
    const connected = await connect({
      nodes: listSeeds(shared, this.#options.connect),
      env: { ...env, usesTextbookCache: true },
      clientId: this.idOf(client),
      follow,
      timeout_ms,
      ...(cluster === '' ? {} : { cluster }),
      ...(ttl_ms === null ? {} : { ttl_ms }),
    });
    // The TUI outlives a cancelled batch or a killed client, so a connection that opens too late must not stay open.
    if (this.#isClosed || ended.aborted) await connected.close();
    return connected;
  }
}

/** Behind a tunnel or proxy, the addresses of the members are unreachable, or lead to another cluster. */
function listSeeds(shared: Cluster, configured: readonly string[]): string[] {
  // Members are listed in order of discovery, but a command without a node must use the same cache in every run.
  const members = shared.members.toSorted((a, b) => compareNames(a.id, b.id)).map(({ address }) => address);
  const used = [...new Set([...configured, ...(shared instanceof Client ? shared.connectedAddresses : [])])];
  return used.every((address) => members.includes(address)) ? members : used;
}
