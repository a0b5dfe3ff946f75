/** Runs the clients of a simulated cluster, whatever their work is: they connect, do things at random times, are paused, killed and replaced. */
import type { Node } from '../../node/node.js';
import type { Cluster, Member } from '../../protocol/client/types.js';
import type { ClientIdentity } from '../../protocol/env.js';
import { ConcordError } from '../../protocol/errors.js';
import type { Calls } from './calls.js';
import type { SimulatedCluster } from './cluster.js';
import { BrokenPromise } from './promise.js';
import type { Dice, Swarm } from './swarm.js';

/** What clients do. */
export interface Work {
  readonly calls: Calls;
  /** Most things that a client does at the same time. Beyond that it waits. */
  readonly atOnce_max: number;
  /** Configures the cluster before any fault begins. The client stays connected, and no fault is aimed at it. */
  prepare?(client: Cluster): Promise<void>;
  /** True if an operator may have ended the session of that client, by removing its user. */
  isDismissed?(client: string): boolean;
  /** Chooses the user as whom a new client logs in. By default a client has a node's certificate. */
  identityOf?(client: string): ClientIdentity;
  /** Lets a client do something. Resolves when it is done. @throws BrokenPromise */
  act(client: Cluster): Promise<unknown>;
  /** Lets a client do something with patience, because it is going to be paused in the middle. */
  actPatiently(client: Cluster): Promise<unknown>;
  /** The process of a connected client has done something, or was killed. */
  moved?(client: Cluster): void;
  killed?(client: Cluster): void;
  /** Kills the process of a client, if it is alive. Set by the code that runs the clients. */
  kill?: (client: Cluster) => void;
  /** A node has done something. */
  looked?(node: Node, id: string): void;
  /** Runs one ordinary command. Returns 'ok' or the code of the error. */
  serve(client: Cluster, timeout_ms: number): Promise<string>;
  /** Removes everything that clients have left in the cluster. @throws BrokenPromise */
  drain(client: Cluster, timeout_ms: number): Promise<void>;
  /** Checks that all answers together make sense. @throws BrokenPromise */
  check(): void | Promise<void>;
}

/** Mean time between two commands of all clients together, ms. */
const EVERY_MS = 22;
/** Longest attempt of a client to connect, ms. */
const CONNECT_MS = 3000;
/** Time-out for asking a leader to transfer its leadership, ms. */
const TRANSFER_MS = 6000;
/** After a pause, a client needs this time to look at its clock, ms. */
const LOOK_AT_CLOCK_MS = 5;
/** The share of bursts after which a client is killed. */
const KILLED = 0.002;
/** The share of new clients that are paused during their first command. */
const STALLS = 0.2;
/** How often a client asks a leader to transfer its leadership. */
const TRANSFERS = 0.005;

/** The name of the client that runs `Work.prepare`. */
const PREPARER = 'admin';
/** Within this time the session of a killed client has ended in every group, ms. */
const SESSIONS_END_MS = 12_000;

export class Workload {
  readonly #cluster: SimulatedCluster;
  readonly #swarm: Swarm;
  readonly #dice: Dice;
  readonly #work: Work;
  /** Running calls by client. When a client is killed, its calls are gone too. */
  readonly #living = new Map<string, number>();
  readonly #connected = new Map<string, Cluster>();
  /** Index of `c` at which sessions were last looked at. */
  #lookedAt = 0;
  #names = 0;
  #stopped = false;
  #failure: Error | null = null;

  constructor(cluster: SimulatedCluster, swarm: Swarm, dice: Dice, work: Work) {
    this.#cluster = cluster;
    this.#swarm = swarm;
    this.#dice = dice;
    this.#work = work;
    work.kill = (client) => {
      if (this.#living.has(client.clientId)) this.#kill(client);
    };
    cluster.looked = (node, id) => this.#look(node, id);
    cluster.clientMoved = (name) => {
      const client = this.#connected.get(name);
      if (client !== undefined) work.moved?.(client);
    };
  }

  /** Names of the clients that are alive. */
  get clients(): readonly string[] {
    return [...this.#living.keys()];
  }

  /** Number of calls that have not ended. @throws the error that has broken a promise meanwhile */
  get underWay(): number {
    if (this.#failure !== null) throw this.#failure;
    return [...this.#living.values()].reduce((sum, calls) => sum + calls, 0);
  }

  async prepare(timeout_ms: number): Promise<void> {
    if (this.#work.prepare === undefined) return;
    const cluster = this.#cluster;
    await cluster.result(this.#work.prepare(await cluster.result(cluster.client(PREPARER, { timeout_ms }))));
  }

  /** Kills all clients, and waits until their sessions have ended. Afterwards the nodes receive no client traffic. */
  async silence(): Promise<void> {
    const cluster = this.#cluster;
    const names = [...this.#connected.keys(), ...(this.#work.prepare === undefined ? [] : [PREPARER])];
    this.#connected.clear();
    for (const name of names) cluster.killClient(name);
    await cluster.pass(SESSIONS_END_MS);
  }

  start(): void {
    for (let i = 0; i < this.#swarm.clients; i++) this.#spawn(false);
  }

  /** No more calls are begun. */
  stop(): void {
    this.#stopped = true;
  }

  /** Kills clients that were paused until all nodes that they knew had gone: nothing can reach them any more. */
  killLost(left: readonly string[]): void {
    const { map } = this.#cluster;
    const isThere = ({ id }: Member) => left.includes(id) && map?.member(id)?.state === 'member';
    for (const client of [...this.#connected.values()]) if (!client.members.some(isThere)) this.#kill(client);
  }

  /** Runs a command of a new client, which has to succeed in the end. */
  async serve(timeout_ms: number): Promise<void> {
    const { time } = this.#cluster;
    const end = time.now() + timeout_ms;
    const client = await this.#cluster.client(this.#newName(), { timeout_ms });
    for (;;) {
      const ended = await this.#work.serve(client, timeout_ms);
      if (ended === 'ok') break;
      // A node notices only after a while that its disk has room again.
      if (ended !== 'NO_SPACE' || time.now() > end)
        throw new BrokenPromise(`a command to the healed quorum failed with ${ended}`);
      await this.#pause(100);
    }
    await client.close();
  }

  /** Removes everything that clients have left in the cluster. */
  async drain(timeout_ms: number): Promise<void> {
    const client = await this.#cluster.client(this.#newName(), { timeout_ms });
    await this.#work.drain(client, timeout_ms);
    await client.close();
  }

  #newName(): string {
    return `w${this.#names++}`;
  }

  // In the middle of a run, a client may need several attempts to find a node that answers.
  #spawn(again: boolean): void {
    const name = this.#newName();
    this.#living.set(name, 0);
    void this.#live(name).catch((error) => {
      this.#failure ??= error;
    });
    if (again) this.#cluster.note(`${name} replaces a killed client`);
  }

  async #live(name: string): Promise<void> {
    const { burst, clients, ttl_ms } = this.#swarm;
    const client = await this.#connect(name, ttl_ms);
    if (client === null) return;
    this.#connected.set(name, client);
    const process = this.#cluster.processOf(name);
    const { atOnce_max } = this.#work;
    if (this.#dice.happens(STALLS)) await this.#stall(client, ttl_ms);
    while (!this.#stopped && this.#living.has(name)) {
      await this.#pause(2 * this.#dice.chance() * EVERY_MS * clients * burst);
      if (process.paused) continue;
      for (let i = 0; i < burst && (this.#living.get(name) ?? 0) < atOnce_max; i++)
        this.#keep(name, this.#work.act(client));
      if (this.#dice.happens(TRANSFERS)) this.#transfer(client);
      if (this.#dice.happens(KILLED)) this.#kill(client);
    }
  }

  // The session may end before any group except `c` has heard of it. A repeat of its command must not begin the session anew.
  async #stall(client: Cluster, ttl_ms: number): Promise<void> {
    const dice = this.#dice;
    const { network, time } = this.#cluster;
    const name = client.clientId;
    const process = this.#cluster.processOf(name);
    this.#keep(name, this.#work.actPatiently(client));
    await this.#pause(dice.between(1, 100));
    for (const id of this.#cluster.ids) network.reset(name, id);
    process.pause();
    time.add(dice.between(ttl_ms / 2, 4 * ttl_ms), () => process.resume(), null);
  }

  async #connect(name: string, ttl_ms: number): Promise<Cluster | null> {
    while (!this.#stopped) {
      try {
        return await this.#cluster.client(name, { timeout_ms: CONNECT_MS, ttl_ms }, this.#work.identityOf?.(name));
      } catch (error) {
        if (!(error instanceof ConcordError)) throw error;
      }
    }
    return null;
  }

  #transfer(client: Cluster): void {
    const dice = this.#dice;
    const [group, to] = [dice.one(this.#cluster.groups), dice.one(['', ...this.#cluster.ids])];
    this.#cluster.note(`${client.clientId} requests a leadership transfer of ${group} to ${to || 'any node'}`);
    this.#cluster.count('hand-over asked for');
    // Whether the transfer had an effect shows in the trace.
    const asked = client.admin('transfer', { group, to }, { timeout_ms: TRANSFER_MS });
    this.#keep(
      client.clientId,
      asked.catch(() => {}),
    );
  }

  // The calls of a killed client never end, because nobody knows their outcome.
  #kill(client: Cluster): void {
    const name = client.clientId;
    this.#living.delete(name);
    this.#connected.delete(name);
    this.#work.killed?.(client);
    this.#cluster.killClient(name);
    this.#cluster.count('client killed');
    this.#spawn(true);
  }

  #pause(ms: number): Promise<void> {
    return new Promise((resolve) => {
      this.#cluster.time.add(ms, resolve, this.#cluster.tester);
    });
  }

  // A session must not end while its client is still sure of it.
  #look(node: Node, nodeId: string): void {
    this.#work.looked?.(node, nodeId);
    const { coordination, sessions } = node.groups;
    if (coordination.applied <= this.#lookedAt) return;
    this.#lookedAt = coordination.applied;
    for (const [name, client] of this.#connected) {
      const { id, state } = client.session;
      const process = this.#cluster.processOf(name);
      // A client that computes is as sure of its session as any other, because its deputy keeps it alive.
      const awake = !process.stopped && this.#cluster.time.now() > process.resumedAt + LOOK_AT_CLOCK_MS;
      if (
        awake &&
        state === 'open' &&
        id <= coordination.applied &&
        !sessions.isOpen(id) &&
        !this.#work.isDismissed?.(name)
      )
        throw new BrokenPromise(`session ${id} ended while ${name} still held a valid lease`);
    }
  }

  /** Counts a call as running until it ends. */
  #keep(name: string, done: Promise<unknown>): void {
    this.#underWay(name, 1);
    done.then(
      () => this.#underWay(name, -1),
      (error) => {
        this.#failure ??= error;
      },
    );
  }

  #underWay(name: string, by: 1 | -1): void {
    const calls = this.#living.get(name);
    if (calls !== undefined) this.#living.set(name, calls + by);
  }
}
