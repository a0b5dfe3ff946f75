/** The connections of clients: their running requests, and the limits at which a connection is no longer read. */
import { type Connection, createTrafficCounters } from '../../protocol/connection.js';
import type { Scheduler } from '../../protocol/env.js';
import { ConcordError } from '../../protocol/errors.js';
import { LIMITS } from '../../protocol/limits.js';
import type { Message } from '../../protocol/messages.js';
import { isCacheClient } from '../../protocol/services/cache.js';
import { FILE_CLIENT_PREFIX } from '../../protocol/services/files.js';
import { ByteBudget } from './budget.js';
import { type Client, type Login, type RequestDescription, type RequestTrace, toFailureFields } from './client.js';
import { OpenRequests } from './open-requests.js';
import { FairScheduler, UserShare } from './sharing.js';

/**
 * When more bytes than this wait to be sent to a client, it gets an error instead of further results, and has to ask again. So it is not disconnected as too
 * slow.
 */
const RESULTS_BYTES_MAX = LIMITS.outgoing_bytes_max / 2;
/** Long answers that are made for one client at the same time. */
const CONCURRENT_LARGE_RESPONSES_MAX = 8;

/** A request of a user that has no response yet. */
export interface TrackedRequest {
  readonly kind: Message['kind'];
  readonly description: RequestDescription;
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
  readonly #budgets: readonly ByteBudget[];
  /** What its user has under way; undefined where nobody logs in. */
  readonly #share: UserShare | undefined;
  /** How many of its requests are being carried out, and the bytes of large ones by correlation. */
  #runningCount = 0;
  readonly #runningBytes = new Map<number, number>();
  #isClosed = false;
  #inFlight = 0;
  /** By correlation, the bytes of large requests. */
  readonly #largeRequestBytes = new Map<number, number>();
  #isAtRequestLimit = false;
  /** True when one of the budgets has no room. */
  #isOverBudget = false;
  readonly #wake = () => this.#checkBudgets();
  /** Number of long answers that are being made, and the requests that wait to begin one. */
  #largeResponseCount = 0;
  readonly #largeResponseQueue: ((done: () => void) => void)[] = [];
  /** By correlation. Absent where nobody has traced anything, as nearly everywhere. */
  #traces: Map<number, RequestTrace> | undefined;
  /** Undefined where no login is needed. */
  #openRequests: OpenRequests<TrackedRequest> | undefined;

  constructor(
    connection: Connection,
    name: string,
    number: number,
    login: Login | null = null,
    sharedBudgets: readonly ByteBudget[] = [],
    share?: UserShare,
  ) {
    this.#share = share;
    this.#budgets = [new ByteBudget(LIMITS.request_bytes_max), ...sharedBudgets];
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

  get inFlight(): number {
    return this.#inFlight;
  }

  /** Bytes of its running requests. */
  get requestBytes(): number {
    return this.#budgets[0]?.used ?? 0;
  }

  /** A request has arrived, of so many bytes if it is large. When there are too many, the client is not read until half of them are answered. */
  beginRequest(correlation = 0, bytes = 0): void {
    this.#inFlight++;
    if (bytes > 0) this.#chargeBudgets(correlation, bytes);
    if (this.#inFlight < LIMITS.requests_max || this.#isAtRequestLimit) return;
    this.#isAtRequestLimit = true;
    this.#updateReading();
  }

  /** True when a request that has arrived may be carried out at once. Otherwise `later` has to be told how. */
  tryStart(correlation: number, bytes: number): boolean {
    if (this.#share === undefined) return true;
    if (!this.#share.tryAcquire(bytes)) return false;
    this.#markRunning(correlation, bytes);
    return true;
  }

  /** Calls `carryOut` when the user has less under way. */
  enqueue(correlation: number, bytes: number, execute: () => void): void {
    this.#share?.enqueue(bytes, () => {
      if (this.#isClosed) return false;
      this.#markRunning(correlation, bytes);
      execute();
      return true;
    });
  }

  #markRunning(correlation: number, bytes: number): void {
    this.#runningCount++;
    if (bytes > 0) this.#runningBytes.set(correlation, (this.#runningBytes.get(correlation) ?? 0) + bytes);
  }

  #releaseShare(correlation: number): void {
    const bytes = this.#runningBytes.get(correlation) ?? 0;
    if (bytes > 0) this.#runningBytes.delete(correlation);
    this.#runningCount--;
    this.#share?.release(1, bytes);
  }

  #chargeBudgets(correlation: number, bytes: number): void {
    this.#largeRequestBytes.set(correlation, (this.#largeRequestBytes.get(correlation) ?? 0) + bytes);
    for (const budget of this.#budgets) budget.acquire(bytes);
    this.#checkBudgets();
  }

  #releaseBudgets(correlation: number): void {
    const bytes = this.#largeRequestBytes.get(correlation);
    if (bytes === undefined) return;
    this.#largeRequestBytes.delete(correlation);
    for (const budget of this.#budgets) budget.release(bytes);
  }

  #checkBudgets(): void {
    this.#isOverBudget = this.#budgets.some((budget) => !budget.hasCapacity(this.#wake));
    this.#updateReading();
  }

  #updateReading(): void {
    if (this.#isAtRequestLimit || this.#isOverBudget) this.connection.pause();
    else this.connection.resume();
  }

  /** The connection is closed, so its requests no longer count. */
  close(): void {
    for (const correlation of [...this.#largeRequestBytes.keys()]) this.#releaseBudgets(correlation);
    this.#isClosed = true;
    const bytes = [...this.#runningBytes.values()].reduce((sum, size) => sum + size, 0);
    this.#share?.release(this.#runningCount, bytes);
  }

  respond(message: Message): void {
    this.#inFlight--;
    if (this.#share !== undefined && !this.#isClosed)
      this.#releaseShare('correlation' in message ? message.correlation : 0);
    if (this.#largeRequestBytes.size > 0 && 'correlation' in message) this.#releaseBudgets(message.correlation);
    const fits = message.kind !== 'reply' || this.connection.pendingBytes + message.result.length <= RESULTS_BYTES_MAX;
    const isWanted =
      this.#openRequests === undefined ||
      !('correlation' in message) ||
      this.#openRequests.complete(message.correlation);
    if (isWanted) this.#send(fits ? message : droppedResponseFailure(message.correlation));
    if (this.#traces !== undefined && 'correlation' in message) this.#finishTrace(message.correlation);
    if (!this.#isAtRequestLimit || this.#inFlight > LIMITS.requests_max / 2) return;
    this.#isAtRequestLimit = false;
    this.#updateReading();
  }

  /** Records a request until it is answered, so that `cancel` can find it. */
  track(correlation: number, request: TrackedRequest): void {
    this.#openRequests ??= new OpenRequests();
    this.#openRequests.add(correlation, request);
  }

  /** Fails the tracked requests for which `whyNot` returns an error. They count towards limits until their work ends. */
  cancel(errorFor: (request: TrackedRequest | null) => ConcordError | null): void {
    for (const [correlation, error] of this.#openRequests?.cancel(errorFor) ?? [])
      this.#send({ kind: 'failure', correlation, ...toFailureFields(error) });
  }

  isCancelled(correlation: number): boolean {
    return this.#openRequests?.isCancelled(correlation) ?? false;
  }

  flushIfIdle(): void {
    if (this.#inFlight === 0) this.connection.flush();
  }

  push(message: Message): void {
    this.#send(message);
  }

  startTrace(correlation: number, trace: RequestTrace): void {
    this.#traces ??= new Map();
    this.#traces.set(correlation, trace);
  }

  traceOf(correlation: number): RequestTrace | undefined {
    return this.#traces?.get(correlation);
  }

  #finishTrace(correlation: number): void {
    const trace = this.#traces?.get(correlation);
    this.#traces?.delete(correlation);
    trace?.onResponse();
  }

  queueLargeResponse(produce: (done: () => void) => void): void {
    this.#largeResponseQueue.push(produce);
    this.onDrained();
  }

  /** The client may have read what was sent. */
  onDrained(): void {
    while (
      this.#largeResponseQueue.length > 0 &&
      this.#largeResponseCount < CONCURRENT_LARGE_RESPONSES_MAX &&
      this.connection.pendingBytes < LIMITS.outgoing_bytes_pause
    ) {
      this.#largeResponseCount++;
      this.#largeResponseQueue.shift()?.(() => {
        this.#largeResponseCount--;
        this.onDrained();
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
      this.connection.send({ ...toFailureFields(error), kind: 'failure', correlation: message.correlation, definite });
    }
  }
}

// The request has been carried out, and would not be carried out again.
function droppedResponseFailure(correlation: number): Message {
  const error = new ConcordError(
    'OVERLOADED',
    `the response was dropped: ${RESULTS_BYTES_MAX} bytes of other responses are waiting to be sent`,
  );
  return { kind: 'failure', correlation, ...toFailureFields(error), definite: false };
}

/** What all connections of a user share. */
interface UserUsage {
  connections: number;
  readonly budget: ByteBudget;
  readonly share: UserShare;
}

function isInternalClient(name: string): boolean {
  return isCacheClient(name) || name.startsWith(FILE_CLIENT_PREFIX);
}

/** All client connections of a node. */
export class ClientRegistry {
  readonly traffic = createTrafficCounters();
  /** Connections since the start. */
  openedCount = 0;
  readonly #clients = new Set<ClientConnection>();
  readonly budget = new ByteBudget(LIMITS.node_request_bytes_max);
  readonly #users = new Map<string, UserUsage>();
  readonly #fairScheduler: FairScheduler;
  /** Number of connections that belong to caches or to nodes that transfer chunks. */
  #internalCount = 0;

  constructor(scheduler: Scheduler) {
    this.#fairScheduler = new FairScheduler(scheduler);
  }

  get size(): number {
    return this.#clients.size;
  }

  /** Number of connections without those of caches and nodes, which stay connected to all nodes as long as they run. */
  get applicationCount(): number {
    return this.#clients.size - this.#internalCount;
  }

  add(connection: Connection, name: string, login: Login | null = null): ClientConnection {
    const user = login === null ? undefined : this.#getOrCreateUsage(login.user);
    if (user !== undefined) user.connections++;
    const sharedBudgets = user === undefined ? [this.budget] : [user.budget, this.budget];
    const client = new ClientConnection(connection, name, ++this.openedCount, login, sharedBudgets, user?.share);
    this.#clients.add(client);
    if (isInternalClient(name)) this.#internalCount++;
    connection.shareCounters(this.traffic);
    return client;
  }

  remove(client: ClientConnection): void {
    if (!this.#clients.delete(client)) return;
    client.close();
    if (isInternalClient(client.name)) this.#internalCount--;
    const user = client.user === undefined ? undefined : this.#users.get(client.user);
    if (user !== undefined && --user.connections === 0) this.#users.delete(client.user ?? '');
  }

  /** Number of connections of a user. */
  connectionCountOf(user: string): number {
    return this.#users.get(user)?.connections ?? 0;
  }

  #getOrCreateUsage(name: string): UserUsage {
    const user = this.#users.get(name) ?? {
      connections: 0,
      budget: new ByteBudget(LIMITS.user_request_bytes_max),
      share: new UserShare(this.#fairScheduler),
    };
    this.#users.set(name, user);
    return user;
  }

  /** The most connections, and the most bytes of running requests, that any user has. */
  get highestUserUsage(): { readonly connections: number; readonly bytes: number } {
    const users = [...this.#users.values()];
    return {
      connections: Math.max(0, ...users.map(({ connections }) => connections)),
      bytes: Math.max(0, ...users.map(({ budget }) => budget.used)),
    };
  }

  /** The most bytes of running requests that any client has. */
  get highestRequestBytes(): number {
    return Math.max(0, ...[...this.#clients].map(({ requestBytes }) => requestBytes));
  }

  /** The most running requests that any client has. */
  get highestRequestCount(): number {
    return Math.max(0, ...[...this.#clients].map((client) => client.inFlight));
  }

  /** The most bytes that wait to be sent to any client. */
  get highestOutgoingBytes(): number {
    return Math.max(0, ...[...this.#clients].map(({ connection }) => connection.pendingBytes));
  }

  all(): IterableIterator<ClientConnection> {
    return this.#clients.values();
  }
}
