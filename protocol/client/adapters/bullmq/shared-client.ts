/** The Concord client of a factory's backends. It detects outages. An owned client connects on demand, and after a restore. */
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { ConcordError } from '../../../errors.js';
import { COORDINATION_GROUP, routeQueue } from '../../../schema/routing.js';
import type { Client } from '../../cluster.js';
import { connect } from '../../index.js';
import type { Cluster, ConnectOptions } from '../../types.js';
import { emitStoreWarning } from '../key-space.js';
import { ClientClosedError, hasCode } from './failures.js';

// An application's tests may replace the globals with fakes.
const { setInterval, clearInterval } = globalThis;

const CHECK_INTERVAL_MS = 250;
const RECONNECT_DELAY_MS = 1000;
const REPLACED_WARNING =
  'the Concord cluster was replaced, as by a restore, and BullMQ now uses the new cluster. Jobs that are not in the ' +
  'backup are lost, and jobs that were unfinished in the backup run again.';

/** Clients of different clusters can have the same `clientId`. */
const keyByClient = new WeakMap<Cluster, string>();

export interface ClientUser {
  /** Called periodically, and after each attempt to connect. */
  check(elapsed_ms: number): void;
  /** Called when the client of a restored cluster has taken over, before any call uses that client. */
  onReplaced(): void;
}

export class SharedClient {
  cluster: Cluster | undefined;
  /** Is the same for factories that are known to use the same cluster. */
  readonly clusterKey: string;
  /** Pending during the first attempt to connect to a restored cluster. */
  replacing: Promise<void> | undefined;
  /** Undefined if the application owns the client. */
  readonly #options: ConnectOptions | undefined;
  readonly #users = new Set<ClientUser>();
  #timer: NodeJS.Timeout | undefined;
  #isConnecting = false;
  /** Most backends have the same prefix, and so the same shard. */
  #route: ReturnType<typeof routeQueue> | undefined;
  #connectError: ConcordError | undefined;

  constructor(source: Cluster | ConnectOptions) {
    if ('queue' in source) this.cluster = source;
    else this.#options = source;
    this.clusterKey =
      'queue' in source ? keyByClient.getOrInsert(source, randomUUID()) : source.nodes.toSorted().join();
  }

  get isOwned(): boolean {
    return this.#options !== undefined;
  }

  /** False while an owned client reaches no node, because a restored cluster would need another client. */
  get acceptsCalls(): boolean {
    return !this.isOwned || this.cluster?.connection.state === 'connected';
  }

  /** Returns why the shard of a queue cannot be reached now. */
  findProblem(queue: string): ConcordError | undefined {
    const { cluster } = this;
    if (cluster === undefined) return this.#connectError;
    const { state, error } = cluster.connection;
    if (state === 'closed') return new ClientClosedError();
    if (state !== 'connected') return error;
    if (this.#route?.name !== queue) this.#route = routeQueue(queue, cluster.groups.length - 1);
    const group = cluster.session.state === 'opening' ? COORDINATION_GROUP : this.#route.group;
    return (cluster as Client).findSendBlocker(group);
  }

  attach(user: ClientUser): void {
    this.#users.add(user);
    this.#timer ??= setInterval(() => this.#checkAll(CHECK_INTERVAL_MS), CHECK_INTERVAL_MS).unref();
    if (this.cluster === undefined) void this.#connect();
  }

  /** An owned client closes with its last user, so that the process can exit. */
  async detach(user: ClientUser): Promise<void> {
    if (this.#users.delete(user)) await this.#closeIfUnused();
  }

  async #closeIfUnused(): Promise<void> {
    if (this.#users.size > 0) return;
    clearInterval(this.#timer);
    this.#timer = undefined;
    if (!this.isOwned) return;
    const { cluster } = this;
    this.cluster = undefined;
    this.#route = undefined;
    await cluster?.close();
  }

  /** A refused client stays until another one has connected, so that calls fail with the reason for the refusal. */
  get #needsClient(): boolean {
    return this.#users.size > 0 && (!this.cluster || hasCode(this.cluster.connection.error, 'WRONG_CLUSTER'));
  }

  async #connect(): Promise<void> {
    const options = this.#options;
    if (options === undefined || this.#isConnecting || !this.#needsClient) return;
    this.#isConnecting = true;
    this.#connectError = new ConcordError('UNREACHABLE', `no response from ${options.nodes.join(', ')}`);
    const attempt = this.#attempt(options);
    if (this.cluster !== undefined) this.replacing = attempt;
    await attempt;
    // A secret can be replaced, so a refusal is retried too.
    while (this.#needsClient) {
      await sleep(RECONNECT_DELAY_MS);
      if (this.#needsClient) await this.#attempt(options);
    }
    this.#isConnecting = false;
    await this.#closeIfUnused();
  }

  async #attempt(options: ConnectOptions): Promise<void> {
    try {
      const cluster = await connect(options);
      const old = this.cluster;
      this.cluster = cluster;
      this.#route = undefined;
      cluster.onConnectionChange(({ state }) => {
        if (state === 'refused') void this.#connect();
        // A refusal must cancel the queued calls at once, because they can carry the locks of the old cluster.
        this.#checkAll(0);
      });
      if (old !== undefined) {
        void old.close();
        emitStoreWarning('CONCORD_BULLMQ', REPLACED_WARNING);
        for (const user of this.#users) user.onReplaced();
      }
    } catch (error) {
      this.#connectError = error as ConcordError;
    }
    this.replacing = undefined;
    this.#checkAll(0);
  }

  #checkAll(elapsed_ms: number): void {
    for (const user of this.#users) user.check(elapsed_ms);
  }
}
