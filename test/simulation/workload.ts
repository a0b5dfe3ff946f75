/** Runs the clients of a simulated cluster, whatever their work is: they connect, do things at random times, are paused, killed and replaced. */
import type { Node } from '../../node/node.js';
import type { Cluster, Member } from '../../protocol/client/types.js';
import type { ClientIdentity } from '../../protocol/env.js';
import { ConcordError } from '../../protocol/errors.js';
import type { CallChecker } from './calls.js';
import type { SimulatedCluster } from './cluster.js';
import { InvariantViolation } from './promise.js';
import type { Dice, SeedConfig } from './swarm.js';

/** What clients do. */
export interface ClientWorkload {
  readonly calls: CallChecker;
  /** Most things that a client does at the same time. Beyond that it waits. */
  readonly concurrency_max: number;
  /** Configures the cluster before any fault begins. The client stays connected, and no fault is aimed at it. */
  prepare?(client: Cluster): Promise<void>;
  /** True if an operator may have ended the session of that client, by removing its user. */
  isUserRemoved?(client: string): boolean;
  /** Chooses the user as whom a new client logs in. By default a client has a node's certificate. */
  identityOf?(client: string): ClientIdentity;
  /** Lets a client do something. Resolves when it is done. @throws BrokenPromise */
  runRandomAction(client: Cluster): Promise<unknown>;
  /** Lets a client do something with patience, because it is going to be paused in the middle. */
  runWithLongTimeout(client: Cluster): Promise<unknown>;
  /** The process of a connected client has done something, or was killed. */
  onClientActivity?(client: Cluster): void;
  onClientKilled?(client: Cluster): void;
  /** Kills the process of a client, if it is alive. Set by the code that runs the clients. */
  kill?: (client: Cluster) => void;
  /** A node has done something. */
  onNodeActivity?(node: Node, id: string): void;
  /** Runs one ordinary command. Returns 'ok' or the code of the error. */
  probe(client: Cluster, timeout_ms: number): Promise<string>;
  /** Removes everything that clients have left in the cluster. @throws BrokenPromise */
  drain(client: Cluster, timeout_ms: number): Promise<void>;
  /** Checks that all answers together make sense. @throws BrokenPromise */
  check(): void | Promise<void>;
}

/** Mean time between two commands of all clients together, ms. */
const ACTION_INTERVAL_MS = 22;
/** Longest attempt of a client to connect, ms. */
const CONNECT_TIMEOUT_MS = 3000;
/** Time-out for asking a leader to transfer its leadership, ms. */
const TRANSFER_TIMEOUT_MS = 6000;
/** After a pause, a client needs this time to look at its clock, ms. */
const RESUME_GRACE_MS = 5;
/** The share of bursts after which a client is killed. */
const KILL_PROBABILITY = 0.002;
/** The share of new clients that are paused during their first command. */
const STALL_PROBABILITY = 0.2;
/** How often a client asks a leader to transfer its leadership. */
const TRANSFER_PROBABILITY = 0.005;

/** The name of the client that runs `Work.prepare`. */
const SETUP_CLIENT = 'admin';
/** Within this time the session of a killed client has ended in every group, ms. */
const SESSION_CLEANUP_MS = 12_000;

export class WorkloadRunner {
  readonly #cluster: SimulatedCluster;
  readonly #config: SeedConfig;
  readonly #dice: Dice;
  readonly #workload: ClientWorkload;
  /** Running calls by client. When a client is killed, its calls are gone too. */
  readonly #inFlightByClient = new Map<string, number>();
  readonly #connected = new Map<string, Cluster>();
  /** Index of `c` at which sessions were last looked at. */
  #checkedIndex = 0;
  #clientCount = 0;
  #stopped = false;
  #failure: Error | null = null;

  constructor(cluster: SimulatedCluster, config: SeedConfig, dice: Dice, workload: ClientWorkload) {
    this.#cluster = cluster;
    this.#config = config;
    this.#dice = dice;
    this.#workload = workload;
    workload.kill = (client) => {
      if (this.#inFlightByClient.has(client.clientId)) this.#kill(client);
    };
    cluster.onNodeActivity = (node, id) => this.#checkSessions(node, id);
    cluster.onClientActivity = (name) => {
      const client = this.#connected.get(name);
      if (client !== undefined) workload.onClientActivity?.(client);
    };
  }

  /** Names of the clients that are alive. */
  get clients(): readonly string[] {
    return [...this.#inFlightByClient.keys()];
  }

  /** Number of calls that have not ended. @throws the error that has broken a promise meanwhile */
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
    const names = [...this.#connected.keys(), ...(this.#workload.prepare === undefined ? [] : [SETUP_CLIENT])];
    this.#connected.clear();
    for (const name of names) cluster.killClient(name);
    await cluster.advance(SESSION_CLEANUP_MS);
  }

  start(): void {
    for (let i = 0; i < this.#config.clients; i++) this.#spawn(false);
  }

  /** No more calls are begun. */
  stop(): void {
    this.#stopped = true;
  }

  /** Kills clients that were paused until all nodes that they knew had gone: nothing can reach them any more. */
  killStrandedClients(reachable: readonly string[]): void {
    const { map } = this.#cluster;
    const isReachable = ({ id }: Member) => reachable.includes(id) && map?.member(id)?.state === 'member';
    for (const client of [...this.#connected.values()]) if (!client.members.some(isReachable)) this.#kill(client);
  }

  /** Runs a command of a new client, which has to succeed in the end. */
  async probe(timeout_ms: number): Promise<void> {
    const { time } = this.#cluster;
    const end = time.now() + timeout_ms;
    const client = await this.#cluster.client(this.#newName(), { timeout_ms });
    for (;;) {
      const code = await this.#workload.probe(client, timeout_ms);
      if (code === 'ok') break;
      // A node notices only after a while that its disk has room again.
      if (code !== 'NO_SPACE' || time.now() > end)
        throw new InvariantViolation(`a command to the healed quorum failed with ${code}`);
      await this.#sleep(100);
    }
    await client.close();
  }

  /** Removes everything that clients have left in the cluster. */
  async drain(timeout_ms: number): Promise<void> {
    const client = await this.#cluster.client(this.#newName(), { timeout_ms });
    await this.#workload.drain(client, timeout_ms);
    await client.close();
  }

  #newName(): string {
    return `w${this.#clientCount++}`;
  }

  // In the middle of a run, a client may need several attempts to find a node that answers.
  #spawn(isReplacement: boolean): void {
    const name = this.#newName();
    this.#inFlightByClient.set(name, 0);
    void this.#runClient(name).catch((error) => {
      this.#failure ??= error;
    });
    if (isReplacement) this.#cluster.note(`${name} replaces a killed client`);
  }

  async #runClient(name: string): Promise<void> {
    const { burst, clients, ttl_ms } = this.#config;
    const client = await this.#connect(name, ttl_ms);
    if (client === null) return;
    this.#connected.set(name, client);
    const process = this.#cluster.processOf(name);
    const { concurrency_max } = this.#workload;
    if (this.#dice.happens(STALL_PROBABILITY)) await this.#stall(client, ttl_ms);
    while (!this.#stopped && this.#inFlightByClient.has(name)) {
      await this.#sleep(2 * this.#dice.fraction() * ACTION_INTERVAL_MS * clients * burst);
      if (process.paused) continue;
      for (let i = 0; i < burst && (this.#inFlightByClient.get(name) ?? 0) < concurrency_max; i++)
        this.#trackAction(name, this.#workload.runRandomAction(client));
      if (this.#dice.happens(TRANSFER_PROBABILITY)) this.#requestTransfer(client);
      if (this.#dice.happens(KILL_PROBABILITY)) this.#kill(client);
    }
  }

  // The session may end before any group except `c` has heard of it. A repeat of its command must not begin the session anew.
  async #stall(client: Cluster, ttl_ms: number): Promise<void> {
    const dice = this.#dice;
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

  #requestTransfer(client: Cluster): void {
    const dice = this.#dice;
    const [group, to] = [dice.pick(this.#cluster.groups), dice.pick(['', ...this.#cluster.ids])];
    this.#cluster.note(`${client.clientId} requests a leadership transfer of ${group} to ${to || 'any node'}`);
    this.#cluster.count('hand-over asked for');
    // Whether the transfer had an effect shows in the trace.
    const request = client.admin('transfer', { group, to }, { timeout_ms: TRANSFER_TIMEOUT_MS });
    this.#trackAction(
      client.clientId,
      request.catch(() => {}),
    );
  }

  // The calls of a killed client never end, because nobody knows their outcome.
  #kill(client: Cluster): void {
    const name = client.clientId;
    this.#inFlightByClient.delete(name);
    this.#connected.delete(name);
    this.#workload.onClientKilled?.(client);
    this.#cluster.killClient(name);
    this.#cluster.count('client killed');
    this.#spawn(true);
  }

  #sleep(ms: number): Promise<void> {
    return new Promise((resolve) => {
      this.#cluster.time.schedule(ms, resolve, this.#cluster.testProcess);
    });
  }

  // A session must not end while its client is still sure of it.
  #checkSessions(node: Node, nodeId: string): void {
    this.#workload.onNodeActivity?.(node, nodeId);
    const { coordination, sessions } = node.groups;
    if (coordination.applied <= this.#checkedIndex) return;
    this.#checkedIndex = coordination.applied;
    for (const [name, client] of this.#connected) {
      const { id, state } = client.session;
      const process = this.#cluster.processOf(name);
      // A client that computes is as sure of its session as any other, because its deputy keeps it alive.
      const isRunning = !process.stopped && this.#cluster.time.now() > process.resumedAt + RESUME_GRACE_MS;
      if (
        isRunning &&
        state === 'open' &&
        id <= coordination.applied &&
        !sessions.isOpen(id) &&
        !this.#workload.isUserRemoved?.(name)
      )
        throw new InvariantViolation(`session ${id} ended while ${name} still held a valid lease`);
    }
  }

  /** Counts a call as running until it ends. */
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
