/** The Concord client of a factory's backends. It detects outages, and can connect on demand. */
import { setTimeout as sleep } from 'node:timers/promises';
import { ConcordError } from '../../../errors.js';
import { routeQueue } from '../../../schema/routing.js';
import type { Client } from '../../cluster.js';
import { connect } from '../../index.js';
import type { Cluster, ConnectOptions } from '../../types.js';

// An application's tests may replace the globals with fakes.
const { setInterval, clearInterval } = globalThis;

const CHECK_INTERVAL_MS = 250;
const RECONNECT_DELAY_MS = 1000;

export interface ClientUser {
  /** Called periodically, and after each attempt to connect. */
  check(elapsed_ms: number): void;
}

export class SharedClient {
  cluster: Cluster | undefined;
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
  }

  get userCount(): number {
    return this.#users.size;
  }

  get isOwned(): boolean {
    return this.#options !== undefined;
  }

  /** Returns why the shard of a queue cannot be reached now. A closed client fails its calls by itself. */
  findProblem(queue: string): ConcordError | undefined {
    const { cluster } = this;
    if (cluster === undefined) return this.#connectError;
    if (cluster.connection.state !== 'connected') return cluster.connection.error;
    if (this.#route?.name !== queue) this.#route = routeQueue(queue, cluster.groups.length - 1);
    // The application's client can come from an older copy of the library.
    return (cluster as Partial<Client>).findSendBlocker?.(this.#route.group);
  }

  attach(user: ClientUser): void {
    this.#users.add(user);
    this.#timer ??= setInterval(() => this.#checkAll(CHECK_INTERVAL_MS), CHECK_INTERVAL_MS).unref();
    if (this.#options !== undefined && this.cluster === undefined && !this.#isConnecting)
      void this.#connect(this.#options);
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

  async #connect(options: ConnectOptions): Promise<void> {
    this.#isConnecting = true;
    this.#connectError = new ConcordError('UNREACHABLE', `no response from ${options.nodes.join(', ')}`);
    while (this.cluster === undefined && this.#users.size > 0)
      try {
        this.cluster = await connect(options);
      } catch (error) {
        this.#connectError = error as ConcordError;
        this.#checkAll(0);
        // A secret can be replaced, so a refusal is retried too.
        if (this.#users.size > 0) await sleep(RECONNECT_DELAY_MS);
      }
    this.#isConnecting = false;
    this.#checkAll(0);
    await this.#closeIfUnused();
  }

  #checkAll(elapsed_ms: number): void {
    for (const user of this.#users) user.check(elapsed_ms);
  }
}
