/** Client connections, their in-flight requests, and the limits at which the node stops reading from them. */

import { AMPLE_BUFFER_LIMITS } from '../../protocol/config/buffer-limits.js';
import { ConcordError } from '../../protocol/errors.js';
import { LIMITS } from '../../protocol/limits.js';
import type { Scheduler } from '../../protocol/platform/env.js';
import { CACHE_CLIENT_PREFIX, isCacheClient } from '../../protocol/schema/services/cache.js';
import { FILE_CLIENT_PREFIX } from '../../protocol/schema/services/files.js';
import type { BudgetVisitor } from '../../protocol/util/budget-visitor.js';
import { type Connection, createTrafficCounters } from '../../protocol/wire/connection.js';
import type { WireMessage } from '../../protocol/wire/messages.js';
import {
  type ClientOrigin,
  type Login,
  type ReplaceReply,
  type RequestDescription,
  type Requester,
  type RequestTrace,
  type ResponseKind,
  toFailureFields,
} from './client.js';
import { ConnectionBudget } from './connection-budget.js';
import { FairScheduler, UserShare } from './fair-scheduler.js';
import { LargeResponses, type ResponseBudgets } from './large-responses.js';
import { LargeValueBudget } from './large-value-budget.js';
import { OpenRequests } from './open-requests.js';
import { OutputBudget } from './output-budget.js';
import { ByteBudget, RequestBuffer } from './request-buffer.js';

/** Above this much queued output, a client gets retryable errors instead of results, so it is not dropped as slow. */
const QUEUED_RESULT_BYTES_MAX = LIMITS.outgoing_bytes_max / 2;
/** The memory of the objects that describe a waiting command. */
const WAITING_COMMAND_BYTES = 512;

/** An authenticated user's request that has no response yet. */
export interface TrackedRequest {
  readonly kind: WireMessage['kind'];
  readonly description: RequestDescription;
}

/** The connection of one client. A request is in flight from `beginRequest` until `respond`. */
export class ClientConnection implements Requester {
  readonly connection: Connection;
  readonly number: number;
  readonly name: string;
  /** Null if authentication is disabled or the client is a node. */
  readonly login: Login | null;
  readonly origin: ClientOrigin | undefined;
  /** Called whenever the connection's output has been passed to the operating system. */
  drainObserver: (() => void) | undefined;
  readonly budget: ConnectionBudget;
  /** True if the client has asked for `delayed` messages. */
  acceptsDelayReports = false;
  acceptsWakeups = false;
  acceptsAvoidedMembers = false;
  acceptsChunkedValues = false;
  renewsChunks = false;
  isKeepaliveThread = false;
  /** The name that the client expects in this node's certificate, or ''. */
  serverName = '';
  #replyReplacers: Map<number, ReplaceReply> | undefined;
  #acceptsCapacityReports = false;
  #session = 0;
  /** True if a byte budget has paused the reading since the last keepalive arrived. */
  #hasPaused = false;
  /** The user's share of this node's request capacity. Undefined if the client has not logged in. */
  readonly #share: UserShare | undefined;
  /** The number of requests that the fair scheduler has started for this connection. */
  #runningCount = 0;
  readonly #runningBytesByRequest = new Map<number, number>();
  #isClosed = false;
  #inFlightRequests = 0;
  readonly #unansweredCacheWrites = new Set<number>();
  #isAtRequestLimit = false;
  readonly #largeResponses: LargeResponses;
  /** Request traces by correlation number. Allocated lazily, because few connections trace requests. */
  #traces: Map<number, RequestTrace> | undefined;
  /** The requests that a revocation can cancel. Undefined if the client has not logged in. */
  #openRequests: OpenRequests<TrackedRequest> | undefined;

  constructor(
    connection: Connection,
    name: string,
    number: number,
    responseBudgets: ResponseBudgets,
    scheduler: Scheduler,
    requests: RequestBuffer,
    login: Login | null,
    user?: UserUsage,
    origin?: ClientOrigin,
  ) {
    this.#share = user?.share;
    this.#largeResponses = new LargeResponses(connection, responseBudgets);
    this.budget = new ConnectionBudget(requests, user?.budget, scheduler, {
      onChanged: () => this.#updateReading(),
      onCapacity: (share, reserved) => {
        if (this.#acceptsCapacityReports) this.#send({ kind: 'capacity', share, reserved });
      },
      disconnect: ({ code, message }) => connection.refuse(code, message),
    });
    this.connection = connection;
    this.number = number;
    this.name = name;
    this.login = login;
    this.origin = origin;
  }

  replaceReply(correlation: number, replace: ReplaceReply): void {
    this.#replyReplacers ??= new Map();
    this.#replyReplacers.set(correlation, replace);
  }

  get user(): string | undefined {
    return this.login?.user;
  }

  get address(): string {
    return this.connection.remote;
  }

  get inFlight(): number {
    return this.#inFlightRequests;
  }

  get requestBytes(): number {
    return this.budget.used;
  }

  /** Counts a new request. `bytes` is 0 unless it is large. At the request limit, reading pauses until half finish. */
  beginRequest(correlation = 0, bytes = 0): void {
    this.#inFlightRequests++;
    if (bytes > 0) this.budget.charge(correlation, bytes);
    if (this.#inFlightRequests < LIMITS.requests_max || this.#isAtRequestLimit) return;
    this.#isAtRequestLimit = true;
    this.#updateReading();
  }

  /** Returns true if the request can start immediately. Otherwise the caller must pass it to `enqueue`. */
  tryStart(correlation: number, bytes: number): boolean {
    if (this.#share === undefined) return true;
    if (!this.#share.tryAcquire(bytes)) return false;
    this.#markRunning(correlation, bytes);
    return true;
  }

  /** Calls `execute` once the user's fair share allows another request. */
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
    if (bytes > 0)
      this.#runningBytesByRequest.set(correlation, (this.#runningBytesByRequest.get(correlation) ?? 0) + bytes);
  }

  #releaseShare(correlation: number): void {
    const bytes = this.#runningBytesByRequest.get(correlation) ?? 0;
    if (bytes > 0) this.#runningBytesByRequest.delete(correlation);
    this.#runningCount--;
    this.#share?.release(1, bytes);
  }

  /** A large command was charged on arrival. A light one was not, because it normally does not stay. */
  chargeWaiting(correlation: number, bytes: number): void {
    if (bytes <= LIMITS.light_bytes_max) this.budget.charge(correlation, bytes + WAITING_COMMAND_BYTES);
  }

  reportDelay(correlation: number): void {
    if (this.acceptsDelayReports) this.#send({ kind: 'delayed', correlation });
  }

  startCapacityReports(): void {
    this.#acceptsCapacityReports = true;
    this.#send({ kind: 'capacity', share: this.budget.share, reserved: 0 });
  }

  noteSession(session: number): void {
    this.#session = session;
  }

  noteCacheWrite(correlation: number): void {
    this.#unansweredCacheWrites.add(correlation);
  }

  /**
   * A closing connection discards its input. If every cache write so far has its response, the client can therefore
   * send its remaining writes to another node.
   */
  endForShutdown(node: string): void {
    if (this.#unansweredCacheWrites.size > 0) this.connection.end();
    else this.connection.refuse('STOPPING', `${node} is stopping`, { cache_writes_answered: true });
  }

  onKeepalive(): void {
    this.#hasPaused = this.budget.isExhausted;
  }

  /** True if a keepalive of `session` may be unread. After a pause has ended, this is true only once. */
  mayHoldKeepalive(session: number): boolean {
    if (!this.#hasPaused || session !== this.#session) return false;
    this.#hasPaused = this.budget.isExhausted;
    return true;
  }

  #updateReading(): void {
    this.#hasPaused ||= this.budget.isExhausted;
    if (this.#isAtRequestLimit || this.budget.isExhausted) this.connection.pause();
    else this.connection.resume();
  }

  /** Releases the budgets and the fair share that this closed connection's requests were using. */
  close(): void {
    this.budget.close();
    this.#isClosed = true;
    const bytes = [...this.#runningBytesByRequest.values()].reduce((sum, size) => sum + size, 0);
    this.#share?.release(this.#runningCount, bytes);
    this.#largeResponses.close();
  }

  #applyReplacer(response: WireMessage): WireMessage {
    if (this.#replyReplacers === undefined || !('correlation' in response)) return response;
    const replace = this.#replyReplacers.get(response.correlation);
    this.#replyReplacers.delete(response.correlation);
    return replace !== undefined && response.kind === 'reply' ? replace(response) : response;
  }

  respond(response: WireMessage): void {
    const message = this.#applyReplacer(response);
    this.#inFlightRequests--;
    if (this.#share !== undefined && !this.#isClosed)
      this.#releaseShare('correlation' in message ? message.correlation : 0);
    if ('correlation' in message) {
      this.budget.release(message.correlation);
      this.#unansweredCacheWrites.delete(message.correlation);
    }
    const fits =
      message.kind !== 'reply' || this.connection.pendingBytes + message.result.length <= QUEUED_RESULT_BYTES_MAX;
    const isWanted =
      this.#openRequests === undefined ||
      !('correlation' in message) ||
      this.#openRequests.complete(message.correlation);
    if (isWanted) this.#send(fits ? message : droppedResponseFailure(message.correlation));
    if (this.#traces !== undefined && 'correlation' in message) this.#finishTrace(message.correlation);
    if (!this.#isAtRequestLimit || this.#inFlightRequests > LIMITS.requests_max / 2) return;
    this.#isAtRequestLimit = false;
    this.#updateReading();
  }

  /** Records a request until its response is sent, so that `cancel` can find it. */
  track(correlation: number, request: TrackedRequest): void {
    this.#openRequests ??= new OpenRequests();
    this.#openRequests.add(correlation, request);
  }

  /** Fails the tracked requests for which `errorFor` returns an error. They count toward limits until they finish. */
  cancel(errorFor: (request: TrackedRequest | null) => ConcordError | null): void {
    for (const [correlation, error] of this.#openRequests?.cancel(errorFor) ?? [])
      this.#send({ kind: 'failure', correlation, ...toFailureFields(error) });
  }

  isCancelled(correlation: number): boolean {
    return this.#openRequests?.isCancelled(correlation) ?? false;
  }

  flushIfIdle(): void {
    if (this.#inFlightRequests === 0) this.connection.flush();
  }

  push(message: WireMessage): void {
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

  mustDefer(result: Buffer, kind?: ResponseKind): boolean {
    return this.#largeResponses.mustDefer(result, kind);
  }

  queueLargeResponse(produce: (done: () => void) => void, kind?: ResponseKind): void {
    this.#largeResponses.queueLargeResponse(produce, kind);
  }

  queueLargeValue(value: Buffer, send: () => void, onMemoryFull?: () => void): void {
    this.#largeResponses.queueLargeValue(value, send, onMemoryFull);
  }

  onDrained(): void {
    this.#largeResponses.resume();
  }

  // A response that is too large for a frame must fail only this client's request, not crash the node.
  #send(message: WireMessage): void {
    try {
      this.connection.send(message);
      this.#largeResponses.countOutput();
    } catch (error) {
      if (!(error instanceof ConcordError)) throw error;
      // The failed message was a pushed command outcome. The client requests it after reconnecting, and gets the error
      // then.
      if (!('correlation' in message)) {
        this.connection.refuse(error.code, error.message);
        return;
      }
      // The error is indefinite for a reply, because its command may have taken effect.
      const definite = error.definite && message.kind !== 'reply';
      this.connection.send({ ...toFailureFields(error), kind: 'failure', correlation: message.correlation, definite });
    }
  }
}

// The error is indefinite, because the request has been executed and only its response is dropped.
function droppedResponseFailure(correlation: number): WireMessage {
  const error = new ConcordError(
    'OVERLOADED',
    `the response was dropped: ${QUEUED_RESULT_BYTES_MAX} bytes of other responses are waiting to be sent`,
  );
  return { kind: 'failure', correlation, ...toFailureFields(error), definite: false };
}

/** The state that all connections of one user share. */
interface UserUsage {
  connections: number;
  readonly budget: ByteBudget;
  readonly share: UserShare;
}

function isInternalClient(name: string): boolean {
  return isCacheClient(name) || name.startsWith(FILE_CLIENT_PREFIX);
}

export class ClientRegistry {
  readonly traffic = createTrafficCounters();
  openedCount = 0;
  readonly #clients = new Set<ClientConnection>();
  readonly requests: RequestBuffer;
  readonly output: OutputBudget;
  /** For the caches and file transfers of nodes. The requests that fill the other budgets can be waiting for them. */
  readonly #nodeBudgets: { readonly requests: RequestBuffer; readonly output: OutputBudget };
  readonly #isPeer: (id: string) => boolean;
  readonly #usageByUser = new Map<string, UserUsage>();
  readonly #fairScheduler: FairScheduler;
  readonly #valueBudget: LargeValueBudget;
  /** Number of connections from caches, or from nodes that transfer file chunks. */
  #internalCount = 0;

  constructor(scheduler: Scheduler, buffers = AMPLE_BUFFER_LIMITS, isPeer = (_id: string) => false) {
    this.#isPeer = isPeer;
    this.requests = new RequestBuffer(buffers);
    this.#fairScheduler = new FairScheduler(scheduler);
    this.#valueBudget = new LargeValueBudget(scheduler, buffers.retained_bytes_max);
    this.output = new OutputBudget(scheduler, buffers.output_bytes_max);
    this.#nodeBudgets = {
      // One such connection carries the work of all clients of its node.
      requests: new RequestBuffer(buffers, 1),
      output: new OutputBudget(scheduler, buffers.output_bytes_max),
    };
  }

  get size(): number {
    return this.#clients.size;
  }

  /** Counts connections except those of caches and nodes, which stay connected for as long as they run. */
  get applicationCount(): number {
    return this.#clients.size - this.#internalCount;
  }

  add(connection: Connection, name: string, login: Login | null = null, origin?: ClientOrigin): ClientConnection {
    const user = login === null ? undefined : this.#getOrCreateUsage(login.user);
    if (user !== undefined) user.connections++;
    const { requests, output } = login === null && this.isNode(name) ? this.#nodeBudgets : this;
    const client = new ClientConnection(
      connection,
      name,
      ++this.openedCount,
      { values: this.#valueBudget, output },
      this.#fairScheduler.scheduler,
      requests,
      login,
      user,
      origin,
    );
    this.#clients.add(client);
    if (isInternalClient(name)) this.#internalCount++;
    connection.shareCounters(this.traffic);
    return client;
  }

  /** Applications use the prefix of file transfers too. */
  isNode(name: string): boolean {
    if (name.startsWith(CACHE_CLIENT_PREFIX.node)) return true;
    return name.startsWith(FILE_CLIENT_PREFIX) && this.#isPeer(name.slice(FILE_CLIENT_PREFIX.length));
  }

  remove(client: ClientConnection): void {
    if (!this.#clients.delete(client)) return;
    client.close();
    if (isInternalClient(client.name)) this.#internalCount--;
    const user = client.user === undefined ? undefined : this.#usageByUser.get(client.user);
    if (user !== undefined && --user.connections === 0) this.#usageByUser.delete(client.user ?? '');
  }

  /**
   * True if this node's own backpressure may have held up the keepalives of `user`'s session. A cache is exempt,
   * because the requests that fill the budgets can be waiting for the end of its session.
   */
  mayHoldKeepalive(session: number, user: string): boolean {
    for (const client of this.#clients)
      if ((client.user ?? user) === user && client.mayHoldKeepalive(session) && !isInternalClient(client.name))
        return true;
    return false;
  }

  #getOrCreateUsage(name: string): UserUsage {
    const user = this.#usageByUser.get(name) ?? {
      connections: 0,
      budget: new ByteBudget(this.requests.userBytes_max),
      share: new UserShare(this.#fairScheduler),
    };
    this.#usageByUser.set(name, user);
    return user;
  }

  visitBudgets(visit: BudgetVisitor): void {
    for (const budget of [this.requests, this.output, this.#valueBudget, ...Object.values(this.#nodeBudgets)])
      budget.visitBudgets(visit);
    for (const { budget, share } of this.#usageByUser.values()) {
      visit('request bytes of a user', budget.used);
      share.visitBudgets(visit);
    }
    for (const { inFlight } of this.#clients) visit('requests of a connection', inFlight);
  }

  /** The highest in-flight request bytes of any user. */
  get highestUserBytes(): number {
    return Math.max(0, ...[...this.#usageByUser.values()].map(({ budget }) => budget.used));
  }

  get highestRequestBytes(): number {
    return this.#highest(({ requestBytes }) => requestBytes);
  }

  get highestRequestCount(): number {
    return this.#highest((client) => client.inFlight);
  }

  get highestOutgoingBytes(): number {
    return this.#highest(({ connection }) => connection.pendingBytes);
  }

  /** A node can have more connections than a function can have arguments. */
  #highest(read: (client: ClientConnection) => number): number {
    return [...this.#clients].reduce((highest, client) => Math.max(highest, read(client)), 0);
  }

  all(): IterableIterator<ClientConnection> {
    return this.#clients.values();
  }
}
