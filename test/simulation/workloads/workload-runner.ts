/**
 * Runs the clients of any workload: connects them, starts their actions at random times, and pauses, kills and replaces
 * them.
 */
import type { Node } from '../../../node/process/server/node.js';
import type { Cluster, Member } from '../../../protocol/client/types.js';
import { ConcordError } from '../../../protocol/errors.js';
import type { ClientIdentity } from '../../../protocol/platform/env.js';
import type { CallChecker } from '../checkers/call-checker.js';
import { InvariantViolation } from '../checkers/invariant-violation.js';
import type { SimulatedCluster } from '../cluster/cluster.js';
import { Dice, type SeedConfig } from '../seeds/seed-config.js';

/** The actions that simulated clients perform, and the checks of their results. */
export interface ClientWorkload {
  readonly calls: CallChecker;
  /** Maximum number of concurrent actions per client. */
  readonly concurrency_max: number;
  /**
   * Replaces `concurrency_max` once a seed is behind with its calls. During an outage every action waits for its
   * timeout, so a low maximum leaves few calls for the short periods in which the cluster is available.
   */
  readonly catchUpConcurrency_max?: number;
  /** Configures the cluster before fault injection begins. `client` stays connected, and is exempt from faults. */
  prepare?(client: Cluster): Promise<void>;
  /** Runs checks of progress, which faults would blur. Advances the simulated time. @throws InvariantViolation */
  runBeforeFaults?(): Promise<void>;
  /** True if an operator may have ended the client's session by removing its user. */
  isUserRemoved?(client: string): boolean;
  /** True if the client has begun to close, which ends its session. */
  isClosing?(client: string): boolean;
  /** Returns the user as whom a new client logs in. By default, a client uses a node's certificate. */
  identityOf?(client: string): ClientIdentity;
  /** Makes a client perform one random action. @throws InvariantViolation */
  runRandomAction(client: Cluster): Promise<unknown>;
  /** Makes a client perform an action with a long timeout, because the client will be paused during it. */
  runWithLongTimeout(client: Cluster): Promise<unknown>;
  /** Called after each event in which a connected client's process ran. */
  onClientActivity?(client: Cluster): void;
  onClientKilled?(client: Cluster): void;
  /** Kills a client's process, if it is alive. `WorkloadRunner` sets this callback. */
  killClient?: (client: Cluster) => void;
  /** Called after each event in which a node's process ran. */
  onNodeActivity?(node: Node, id: string): void;
  /** Runs one ordinary command, to check that the cluster is available. Returns 'ok' or the error code. */
  probe(client: Cluster, timeout_ms: number): Promise<string>;
  /** Removes or verifies all data that clients have left in the cluster. @throws InvariantViolation */
  drain(client: Cluster, timeout_ms: number): Promise<void>;
  /** Checks the complete history of calls at the end of a run. @throws InvariantViolation */
  check(): void | Promise<void>;
}

/** Mean time between two actions, across all clients, in ms. */
const ACTION_INTERVAL_MS = 22;
/** Timeout of a client's attempt to connect, in ms. */
const CONNECT_TIMEOUT_MS = 3000;
/** Timeout of a leadership transfer request, in ms. */
const TRANSFER_TIMEOUT_MS = 6000;
/** Time that a resumed client gets to notice that its lease has expired, in ms. */
const LEASE_CHECK_GRACE_MS = 5;
/** Probability that a client is killed after a burst of actions. */
const CLIENT_KILL_PROBABILITY = 0.002;
/** Share of new clients that are paused during their first command. */
const CLIENT_PAUSE_PROBABILITY = 0.2;
/** Probability that a client requests a leadership transfer after a burst of actions. */
const LEADER_TRANSFER_PROBABILITY = 0.005;

/** The name of the client that runs `ClientWorkload.prepare`. */
const SETUP_CLIENT = 'admin';
/** Time within which a killed client's session has ended in every Raft group, in ms. */
const SESSION_CLEANUP_MS = 12_000;

export class WorkloadRunner {
  readonly #cluster: SimulatedCluster;
  readonly #config: SeedConfig;
  readonly #workload: ClientWorkload;
  /** Number of actions in flight for each live client. A killed client's entry is removed. */
  readonly #inFlightByClient = new Map<string, number>();
  readonly #connectedClients = new Map<string, Cluster>();
  /** The coordination group's applied index when `#checkSessions` last ran. */
  #sessionsCheckedIndex = 0;
  #clientCount = 0;
  #concurrency_max: number;
  #stopped = false;
  #failure: Error | null = null;

  constructor(cluster: SimulatedCluster, config: SeedConfig, workload: ClientWorkload) {
    this.#cluster = cluster;
    this.#config = config;
    this.#workload = workload;
    this.#concurrency_max = workload.concurrency_max;
    workload.killClient = (client) => {
      if (this.#inFlightByClient.has(client.clientId)) this.#killClient(client);
    };
    cluster.onNodeActivity = (node, id) => this.#checkSessions(node, id);
    cluster.onClientActivity = (name) => {
      const client = this.#connectedClients.get(name);
      if (client !== undefined) workload.onClientActivity?.(client);
    };
  }

  /** Names of the clients that are alive. */
  get clients(): readonly string[] {
    return [...this.#inFlightByClient.keys()];
  }

  /** Number of client actions in flight. @throws the first error that any action has failed with */
  get inFlightCount(): number {
    if (this.#failure !== null) throw this.#failure;
    return [...this.#inFlightByClient.values()].reduce((sum, calls) => sum + calls, 0);
  }

  async prepare(timeout_ms: number): Promise<void> {
    if (this.#workload.prepare === undefined) return;
    const cluster = this.#cluster;
    await cluster.result(this.#workload.prepare(await cluster.result(cluster.client(SETUP_CLIENT, { timeout_ms }))));
  }

  /** Kills all clients, and waits until their sessions have ended. Afterwards the nodes receive no client traffic. */
  async killAllClients(): Promise<void> {
    const cluster = this.#cluster;
    const names = [...this.#connectedClients.keys(), ...(this.#workload.prepare === undefined ? [] : [SETUP_CLIENT])];
    this.#connectedClients.clear();
    for (const name of names) cluster.killClient(name);
    await cluster.advance(SESSION_CLEANUP_MS);
  }

  start(): void {
    for (let i = 0; i < this.#config.clients; i++) this.#spawnClient(false);
  }

  setConcurrency(concurrency_max: number): void {
    this.#concurrency_max = concurrency_max;
  }

  /** Stops the clients from starting new actions. */
  stop(): void {
    this.#stopped = true;
  }

  /**
   * Kills each client that knows none of the members in `reachable`. That happens if all nodes that a client knew left
   * while it was paused.
   */
  killStrandedClients(reachable: readonly string[]): void {
    const { map } = this.#cluster;
    const isReachable = ({ id }: Member) => reachable.includes(id) && map?.member(id)?.state === 'member';
    for (const client of [...this.#connectedClients.values()])
      if (!client.members.some(isReachable)) this.#killClient(client);
  }

  /** Checks that a command from a new client eventually succeeds. @throws InvariantViolation */
  async probe(timeout_ms: number): Promise<void> {
    const { time } = this.#cluster;
    const end = time.now() + timeout_ms;
    const client = await this.#cluster.client(this.#nextClientName(), { timeout_ms });
    for (;;) {
      const code = await this.#workload.probe(client, timeout_ms);
      if (code === 'ok') break;
      // Retry after NO_SPACE, because a node takes a while to notice that its disk has free space again.
      if (code !== 'NO_SPACE' || time.now() > end)
        throw new InvariantViolation(`a command to the healed quorum failed with ${code}`);
      await this.#sleep(100);
    }
    await client.close();
  }

  /** Connects a new client, and runs the workload's `drain` with it. */
  async drain(timeout_ms: number): Promise<void> {
    const client = await this.#cluster.client(this.#nextClientName(), { timeout_ms });
    await this.#workload.drain(client, timeout_ms);
    await client.close();
  }

  #diceOf({ clientId }: Cluster): Dice {
    return new Dice(this.#cluster.streams.get(`pace ${clientId}`));
  }

  #nextClientName(): string {
    return `w${this.#clientCount++}`;
  }

  // Starts a client. During faults, it may need several attempts to find a node that responds.
  #spawnClient(isReplacement: boolean): void {
    const name = this.#nextClientName();
    this.#inFlightByClient.set(name, 0);
    void this.#runClient(name).catch((error) => {
      this.#failure ??= error;
    });
    if (isReplacement) this.#cluster.note(`${name} replaces a killed client`);
  }

  async #runClient(name: string): Promise<void> {
    const { actionsPerBurst, clients, ttl_ms } = this.#config;
    const client = await this.#connect(name, ttl_ms);
    if (client === null) return;
    this.#connectedClients.set(name, client);
    const process = this.#cluster.processOf(name);
    const dice = this.#diceOf(client);
    if (dice.happens(CLIENT_PAUSE_PROBABILITY)) await this.#pauseDuringFirstCommand(client, ttl_ms);
    while (!this.#stopped && this.#inFlightByClient.has(name)) {
      await this.#sleep(2 * dice.fraction() * ACTION_INTERVAL_MS * clients * actionsPerBurst);
      if (process.paused) continue;
      for (let i = 0; i < actionsPerBurst && (this.#inFlightByClient.get(name) ?? 0) < this.#concurrency_max; i++)
        this.#trackAction(name, this.#workload.runRandomAction(client));
      if (dice.happens(LEADER_TRANSFER_PROBABILITY)) this.#requestLeaderTransfer(client);
      if (dice.happens(CLIENT_KILL_PROBABILITY)) this.#killClient(client);
    }
  }

  // Pauses a client during its first command, so that its session can expire before any shard knows of it. A retry of
  // the command must not revive the session.
  async #pauseDuringFirstCommand(client: Cluster, ttl_ms: number): Promise<void> {
    const dice = this.#diceOf(client);
    const { network, time } = this.#cluster;
    const name = client.clientId;
    const process = this.#cluster.processOf(name);
    this.#trackAction(name, this.#workload.runWithLongTimeout(client));
    await this.#sleep(dice.between(1, 100));
    for (const id of this.#cluster.ids) network.reset(name, id);
    process.pause();
    time.schedule(dice.between(ttl_ms / 2, 4 * ttl_ms), () => process.resume(), null);
  }

  async #connect(name: string, ttl_ms: number): Promise<Cluster | null> {
    while (!this.#stopped) {
      try {
        return await this.#cluster.client(
          name,
          { timeout_ms: CONNECT_TIMEOUT_MS, ttl_ms },
          this.#workload.identityOf?.(name),
        );
      } catch (error) {
        if (!(error instanceof ConcordError)) throw error;
      }
    }
    return null;
  }

  #requestLeaderTransfer(client: Cluster): void {
    const dice = this.#diceOf(client);
    const [group, to] = [dice.pick(this.#cluster.groups), dice.pick(['', ...this.#cluster.ids])];
    this.#cluster.note(`${client.clientId} requests a leadership transfer of ${group} to ${to || 'any node'}`);
    this.#cluster.count('hand-over asked for');
    const request = client.admin('transfer', { group, to }, { timeout_ms: TRANSFER_TIMEOUT_MS }).then(({ value }) => {
      const moved = value as { readonly from: string; readonly to: string };
      if (moved.from !== moved.to) this.#cluster.count('requested leadership transfer completed');
    });
    this.#trackAction(
      client.clientId,
      request.catch(() => {}),
    );
  }

  // The calls of a killed client never complete, so their outcomes stay unknown.
  #killClient(client: Cluster): void {
    const name = client.clientId;
    this.#inFlightByClient.delete(name);
    this.#connectedClients.delete(name);
    this.#workload.onClientKilled?.(client);
    this.#cluster.killClient(name);
    this.#cluster.count('client killed');
    this.#spawnClient(true);
  }

  #sleep(ms: number): Promise<void> {
    return new Promise((resolve) => {
      this.#cluster.time.schedule(ms, resolve, this.#cluster.testProcess);
    });
  }

  // Checks that no session has ended while its client still holds a valid lease.
  #checkSessions(node: Node, nodeId: string): void {
    this.#workload.onNodeActivity?.(node, nodeId);
    const { coordination, sessions } = node.groups;
    if (coordination.applied <= this.#sessionsCheckedIndex) return;
    this.#sessionsCheckedIndex = coordination.applied;
    for (const [name, client] of this.#connectedClients) {
      const { id, state } = client.session;
      const process = this.#cluster.processOf(name);
      // A client with a blocked event loop still holds its lease, because its keepalive thread renews it.
      const isRunning =
        !process.allThreadsPaused && this.#cluster.time.now() > process.resumedAt + LEASE_CHECK_GRACE_MS;
      if (
        isRunning &&
        state === 'open' &&
        id <= coordination.applied &&
        !sessions.isOpen(id) &&
        !this.#workload.isClosing?.(name) &&
        !this.#workload.isUserRemoved?.(name)
      )
        throw new InvariantViolation(`session ${id} ended while ${name} still held a valid lease`);
    }
  }

  /** Counts an action as in flight until it completes, and records its error if it fails. */
  #trackAction(name: string, done: Promise<unknown>): void {
    this.#adjustInFlight(name, 1);
    done.then(
      () => this.#adjustInFlight(name, -1),
      (error) => {
        this.#failure ??= error;
      },
    );
  }

  #adjustInFlight(name: string, delta: 1 | -1): void {
    const calls = this.#inFlightByClient.get(name);
    if (calls !== undefined) this.#inFlightByClient.set(name, calls + delta);
  }
}
