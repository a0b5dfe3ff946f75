/** The connections of clients: their running requests, and the limits at which a connection is no longer read. */
import { type Connection, createTrafficCounters } from '../../protocol/connection.js';
import type { Scheduler } from '../../protocol/env.js';
import { ConcordError } from '../../protocol/errors.js';
import { LIMITS } from '../../protocol/limits.js';
import type { Message } from '../../protocol/messages.js';
import { isCacheClient } from '../../protocol/services/cache.js';
import { FILE_CLIENT_PREFIX } from '../../protocol/services/files.js';
import { Budget } from './budget.js';
import { type Asked, type Client, failureOf, type Login, type Traced } from './client.js';
import { OpenRequests } from './open-requests.js';
import { Share, Sharing } from './sharing.js';

/**
 * When more bytes than this wait to be sent to a client, it gets an error instead of further results, and has to ask again. So it is not disconnected as too
 * slow.
 */
const RESULTS_BYTES_MAX = LIMITS.outgoing_bytes_max / 2;
/** Long answers that are made for one client at the same time. */
const LONG_MAX = 8;

/** A request of a user that has no response yet. */
export interface TrackedRequest {
  readonly kind: Message['kind'];
  readonly asked: Asked;
}

/** The connection of one client. A request is running from `begin` to `answer`. */
export class ClientConnection implements Client {
  readonly connection: Connection;
  readonly number: number;
  /** The name that the client gave itself. */
  readonly name: string;
  /** null when no login was needed, or when the client is a node. */
  readonly login: Login | null;
  /** The budgets that its requests count for: its own, its user's and the node's. */
  readonly #budgets: readonly Budget[];
  /** What its user has under way; undefined where nobody logs in. */
  readonly #share: Share | undefined;
  /** How many of its requests are being carried out, and the bytes of large ones by correlation. */
  #running = 0;
  readonly #runningBytes = new Map<number, number>();
  #isClosed = false;
  #underWay = 0;
  /** By correlation, the bytes of large requests. */
  readonly #heavy = new Map<number, number>();
  #paused = false;
  /** True when one of the budgets has no room. */
  #isFull = false;
  readonly #wake = () => this.#look();
  /** Number of long answers that are being made, and the requests that wait to begin one. */
  #long = 0;
  readonly #waiting: ((over: () => void) => void)[] = [];
  /** By correlation. Absent where nobody has traced anything, as nearly everywhere. */
  #traced: Map<number, Traced> | undefined;
  /** Undefined where no login is needed. */
  #open: OpenRequests<TrackedRequest> | undefined;

  constructor(
    connection: Connection,
    name: string,
    number: number,
    login: Login | null = null,
    shared: readonly Budget[] = [],
    share?: Share,
  ) {
    this.#share = share;
    this.#budgets = [new Budget(LIMITS.request_bytes_max), ...shared];
    this.connection = connection;
    this.number = number;
    this.name = name;
    this.login = login;
  }

  get user(): string | undefined {
    return this.login?.user;
  }

  get address(): string {
    return this.connection.remote;
  }

  get underWay(): number {
    return this.#underWay;
  }

  /** Bytes of its running requests. */
  get requestBytes(): number {
    return this.#budgets[0]?.held ?? 0;
  }

  /** A request has arrived, of so many bytes if it is large. When there are too many, the client is not read until half of them are answered. */
  begin(correlation = 0, bytes = 0): void {
    this.#underWay++;
    if (bytes > 0) this.#weigh(correlation, bytes);
    if (this.#underWay < LIMITS.requests_max || this.#paused) return;
    this.#paused = true;
    this.#setReading();
  }

  /** True when a request that has arrived may be carried out at once. Otherwise `later` has to be told how. */
  mayRun(correlation: number, bytes: number): boolean {
    if (this.#share === undefined) return true;
    if (!this.#share.takes(bytes)) return false;
    this.#run(correlation, bytes);
    return true;
  }

  /** Calls `carryOut` when the user has less under way. */
  later(correlation: number, bytes: number, carryOut: () => void): void {
    this.#share?.wait(bytes, () => {
      if (this.#isClosed) return false;
      this.#run(correlation, bytes);
      carryOut();
      return true;
    });
  }

  #run(correlation: number, bytes: number): void {
    this.#running++;
    if (bytes > 0) this.#runningBytes.set(correlation, (this.#runningBytes.get(correlation) ?? 0) + bytes);
  }

  #ended(correlation: number): void {
    const bytes = this.#runningBytes.get(correlation) ?? 0;
    if (bytes > 0) this.#runningBytes.delete(correlation);
    this.#running--;
    this.#share?.ended(1, bytes);
  }

  #weigh(correlation: number, bytes: number): void {
    this.#heavy.set(correlation, (this.#heavy.get(correlation) ?? 0) + bytes);
    for (const budget of this.#budgets) budget.take(bytes);
    this.#look();
  }

  #answered(correlation: number): void {
    const bytes = this.#heavy.get(correlation);
    if (bytes === undefined) return;
    this.#heavy.delete(correlation);
    for (const budget of this.#budgets) budget.give(bytes);
  }

  #look(): void {
    this.#isFull = this.#budgets.some((budget) => !budget.hasRoom(this.#wake));
    this.#setReading();
  }

  #setReading(): void {
    if (this.#paused || this.#isFull) this.connection.pause();
    else this.connection.resume();
  }

  /** The connection is closed, so its requests no longer count. */
  close(): void {
    for (const correlation of [...this.#heavy.keys()]) this.#answered(correlation);
    this.#isClosed = true;
    const bytes = [...this.#runningBytes.values()].reduce((sum, one) => sum + one, 0);
    this.#share?.ended(this.#running, bytes);
  }

  answer(message: Message): void {
    this.#underWay--;
    if (this.#share !== undefined && !this.#isClosed) this.#ended('correlation' in message ? message.correlation : 0);
    if (this.#heavy.size > 0 && 'correlation' in message) this.#answered(message.correlation);
    const fits = message.kind !== 'reply' || this.connection.pendingBytes + message.result.length <= RESULTS_BYTES_MAX;
    const isWanted = this.#open === undefined || !('correlation' in message) || this.#open.end(message.correlation);
    if (isWanted) this.#send(fits ? message : tooMuch(message.correlation));
    if (this.#traced !== undefined && 'correlation' in message) this.#told(message.correlation);
    if (!this.#paused || this.#underWay > LIMITS.requests_max / 2) return;
    this.#paused = false;
    this.#setReading();
  }

  /** Records a request until it is answered, so that `cancel` can find it. */
  track(correlation: number, request: TrackedRequest): void {
    this.#open ??= new OpenRequests();
    this.#open.add(correlation, request);
  }

  /** Fails the tracked requests for which `whyNot` returns an error. They count towards limits until their work ends. */
  cancel(whyNot: (request: TrackedRequest | null) => ConcordError | null): void {
    for (const [correlation, error] of this.#open?.cancel(whyNot) ?? [])
      this.#send({ kind: 'failure', correlation, ...failureOf(error) });
  }

  isCancelled(correlation: number): boolean {
    return this.#open?.isCancelled(correlation) ?? false;
  }

  letGo(): void {
    if (this.#underWay === 0) this.connection.flush();
  }

  push(message: Message): void {
    this.#send(message);
  }

  trace(correlation: number, traced: Traced): void {
    this.#traced ??= new Map();
    this.#traced.set(correlation, traced);
  }

  traced(correlation: number): Traced | undefined {
    return this.#traced?.get(correlation);
  }

  #told(correlation: number): void {
    const traced = this.#traced?.get(correlation);
    this.#traced?.delete(correlation);
    traced?.answered();
  }

  inTurn(begin: (over: () => void) => void): void {
    this.#waiting.push(begin);
    this.drained();
  }

  /** The client may have read what was sent. */
  drained(): void {
    while (
      this.#waiting.length > 0 &&
      this.#long < LONG_MAX &&
      this.connection.pendingBytes < LIMITS.outgoing_bytes_pause
    ) {
      this.#long++;
      this.#waiting.shift()?.(() => {
        this.#long--;
        this.drained();
      });
    }
  }

  // Sending must not end the node: when an answer is too big for a frame, only this client gets an error.
  #send(message: Message): void {
    try {
      this.connection.send(message);
    } catch (error) {
      if (!(error instanceof ConcordError)) throw error;
      // After a reconnect, the client requests the outcome that this push had, and gets the error as a response.
      if (!('correlation' in message)) {
        this.connection.refuse(error.code, error.message);
        return;
      }
      // A reply may be about a command that has taken effect.
      const definite = error.definite && message.kind !== 'reply';
      this.connection.send({ ...failureOf(error), kind: 'failure', correlation: message.correlation, definite });
    }
  }
}

// The request has been carried out, and would not be carried out again.
function tooMuch(correlation: number): Message {
  const error = new ConcordError(
    'OVERLOADED',
    `the response was dropped: ${RESULTS_BYTES_MAX} bytes of other responses are waiting to be sent`,
  );
  return { kind: 'failure', correlation, ...failureOf(error), definite: false };
}

/** What all connections of a user share. */
interface User {
  connections: number;
  readonly budget: Budget;
  readonly share: Share;
}

function isOfNode(name: string): boolean {
  return isCacheClient(name) || name.startsWith(FILE_CLIENT_PREFIX);
}

/** All client connections of a node. */
export class Clients {
  readonly traffic = createTrafficCounters();
  /** Connections since the start. */
  opened = 0;
  readonly #clients = new Set<ClientConnection>();
  readonly budget = new Budget(LIMITS.node_request_bytes_max);
  readonly #users = new Map<string, User>();
  readonly #sharing: Sharing;
  /** Number of connections that belong to caches or to nodes that transfer chunks. */
  #ofNodes = 0;

  constructor(scheduler: Scheduler) {
    this.#sharing = new Sharing(scheduler);
  }

  get size(): number {
    return this.#clients.size;
  }

  /** Number of connections without those of caches and nodes, which stay connected to all nodes as long as they run. */
  get programs(): number {
    return this.#clients.size - this.#ofNodes;
  }

  add(connection: Connection, name: string, login: Login | null = null): ClientConnection {
    const user = login === null ? undefined : this.#user(login.user);
    if (user !== undefined) user.connections++;
    const shared = user === undefined ? [this.budget] : [user.budget, this.budget];
    const client = new ClientConnection(connection, name, ++this.opened, login, shared, user?.share);
    this.#clients.add(client);
    if (isOfNode(name)) this.#ofNodes++;
    connection.shareCounters(this.traffic);
    return client;
  }

  remove(client: ClientConnection): void {
    if (!this.#clients.delete(client)) return;
    client.close();
    if (isOfNode(client.name)) this.#ofNodes--;
    const user = client.user === undefined ? undefined : this.#users.get(client.user);
    if (user !== undefined && --user.connections === 0) this.#users.delete(client.user ?? '');
  }

  /** Number of connections of a user. */
  of(user: string): number {
    return this.#users.get(user)?.connections ?? 0;
  }

  #user(name: string): User {
    const user = this.#users.get(name) ?? {
      connections: 0,
      budget: new Budget(LIMITS.user_request_bytes_max),
      share: new Share(this.#sharing),
    };
    this.#users.set(name, user);
    return user;
  }

  /** The most connections, and the most bytes of running requests, that any user has. */
  get greediest(): { readonly connections: number; readonly bytes: number } {
    const users = [...this.#users.values()];
    return {
      connections: Math.max(0, ...users.map(({ connections }) => connections)),
      bytes: Math.max(0, ...users.map(({ budget }) => budget.held)),
    };
  }

  /** The most bytes of running requests that any client has. */
  get heaviest(): number {
    return Math.max(0, ...[...this.#clients].map(({ requestBytes }) => requestBytes));
  }

  /** The most running requests that any client has. */
  get busiest(): number {
    return Math.max(0, ...[...this.#clients].map((client) => client.underWay));
  }

  /** The most bytes that wait to be sent to any client. */
  get outgoing(): number {
    return Math.max(0, ...[...this.#clients].map(({ connection }) => connection.pendingBytes));
  }

  all(): IterableIterator<ClientConnection> {
    return this.#clients.values();
  }
}
