/** Implements `Cluster`: the queue, lock, cache and file services, which share one `ClusterConnection`. */

import { decode, encode } from '../encoding/codec.js';
import { ConcordError } from '../errors.js';
import type { Env } from '../platform/env.js';
import { type ArgumentOf, DEFAULT_QUEUE, OPERATIONS, type OperationName, type ResultOf } from '../schema/operations.js';
import { allGroupNames, type RequestDestination, routeOperation } from '../schema/routing.js';
import type { BudgetVisitor } from '../util/budget-visitor.js';
import { checkAdminMessage } from '../wire/message-codec.js';
import { CacheService } from './cache/cache-service.js';
import type { Cache, CacheOptions, NearCache, NearCacheOptions } from './cache/types.js';
import { RemoteFiles } from './files/remote-files.js';
import type { Files } from './files/types.js';
import type { KeepaliveThread } from './keepalive/renewer.js';
import { isBootstrapped } from './links/links.js';
import type { Member } from './links/member.js';
import { QuorumMonitor } from './links/quorum-monitor.js';
import type { Election } from './locks/election-types.js';
import { ElectionService } from './locks/elections.js';
import { LockService } from './locks/locks.js';
import { ELECTION_OPTIONS } from './locks/options.js';
import type { Semaphore } from './locks/semaphore-types.js';
import type { AcquireOptions, Lock, LockContext, LockEvent, LockList, NamedLock } from './locks/types.js';
import { CLUSTER_OPTIONS } from './options.js';
import { addFlow } from './queues/flows/flows.js';
import type { QueuesOptions } from './queues/job-types.js';
import { QueueService } from './queues/queue.js';
import { listQueues } from './queues/queue-listing.js';
import type { FlowJob, FlowResult, Queue, QueueSummary } from './queues/types.js';
import type { WorkerHooks } from './queues/workers/in-flight-messages.js';
import { checkFunction, checkName, describeValue, throwInvalid, tryAsync } from './session/arguments.js';
import { CLIENT_INTERNALS_VERSION, type CommandPolicy } from './session/calls/call.js';
import { copyArgument } from './session/calls/request-body.js';
import { fullResponse } from './session/calls/results.js';
import { type ClientSettings, ClusterConnection } from './session/connection.js';
import { ConnectionMonitor } from './session/connection-monitor.js';
import type { CommandWaitListener } from './session/lanes/wait-verifier.js';
import { checkInterval, NodeObservers } from './session/observe.js';
import { asListener, withSurplus } from './session/option-names.js';
import { ping } from './session/ping.js';
import type { EndOfCode } from './session/session-keeper.js';
import type {
  CallOptions,
  CallResponse,
  ConnectionInfo,
  NodeEvent,
  OperationOptions,
  PingOptions,
  SessionInfo,
  Trace,
} from './session/types.js';
import { CallTrace } from './trace/trace.js';
import { TransactionRunner } from './transactions/transaction.js';
import type { Transaction, TransactionResult, TransactionSpec } from './transactions/types.js';
import type { Cluster } from './types.js';

/** An explicit undefined, such as that of an unset environment variable, must not select the default queue. */
const queueNameOf = (args: readonly unknown[]) => (args.length === 0 ? DEFAULT_QUEUE : (args[0] as string));

/** @throws ConcordError INVALID */
function checkKind(name: OperationName, kind: 'command' | 'read'): void {
  if (OPERATIONS[name]?.kind !== kind)
    throwInvalid(`operation ${name} is not a ${kind}: call it with cluster.${kind === 'read' ? 'command' : 'read'}()`);
}

export class Client implements Cluster {
  readonly clientId: string;
  readonly files: Files;
  /** Not part of the public `Cluster`. */
  readonly internalsVersion: number = CLIENT_INTERNALS_VERSION;
  readonly #connection: ClusterConnection;
  readonly #monitor: ConnectionMonitor;
  readonly #observers: NodeObservers;
  readonly #caches: CacheService;
  readonly #locks: LockService;
  readonly #elections: ElectionService;
  readonly #queues: QueueService;
  readonly #transactions: TransactionRunner;

  constructor(settings: ClientSettings, env: Env, keepaliveThread: KeepaliveThread | undefined) {
    this.clientId = settings.clientId;
    this.#connection = new ClusterConnection(settings, env, keepaliveThread);
    this.#monitor = new ConnectionMonitor(this.#connection);
    this.#connection.links.quorum = new QuorumMonitor(this.#connection.links, this.#connection.timers);
    this.#observers = new NodeObservers(this.#connection);
    this.#caches = new CacheService(this.#connection);
    this.files = new RemoteFiles(this.#connection);
    this.#locks = new LockService(this.#connection);
    this.#elections = new ElectionService(this.#connection, this.#locks);
    this.#queues = new QueueService(this.#connection);
    this.#transactions = new TransactionRunner(this.#connection);
  }

  connect(): Promise<void> {
    return this.#connection.connect();
  }

  get connection(): ConnectionInfo {
    return this.#monitor.info;
  }

  onConnectionChange(listener: (connection: ConnectionInfo) => void, ...unused: unknown[]): () => void {
    CLUSTER_OPTIONS.onConnectionChange.checkSurplusArgument(...unused);
    return this.#monitor.addListener(listener);
  }

  async ping(options?: PingOptions, ...surplus: unknown[]): Promise<void> {
    await ping(this.#connection, CLUSTER_OPTIONS.ping.check(options, surplus));
  }

  get session(): SessionInfo {
    return this.#connection.session.info;
  }

  /** Time until the session can expire. Used by the `with-lock` command, and not part of the public `Cluster`. */
  get leaseRemaining_ms(): number {
    return this.#connection.session.leaseRemaining_ms;
  }

  /** Used by a prompt with several clients, and not part of the public `Cluster`. */
  set onCommandWait(listener: CommandWaitListener) {
    this.#connection.session.onCommandWait = listener;
  }

  /** The running queue workers. Used by the simulator to end a killed client, and not part of the public `Cluster`. */
  get workers(): ReadonlySet<WorkerHooks> {
    return this.#queues.inFlight.workers;
  }

  /** Used by the simulator, and not part of the public `Cluster`. */
  visitBudgets(visit: BudgetVisitor): void {
    this.#connection.visitBudgets(visit);
  }

  get members(): readonly Member[] {
    return this.#connection.links.members;
  }

  /** The addresses at which this client reaches the cluster now. Behind a proxy, they are not those of the members. */
  get connectedAddresses(): string[] {
    return this.#connection.links.all.filter(({ isUp }) => isUp).map(({ dialRoute }) => dialRoute.address);
  }

  /** Replaces the addresses from `connect()`, and dials those that have no link. */
  setSeeds(addresses: readonly string[]): void {
    this.#connection.links.start(addresses);
  }

  get groups(): readonly string[] {
    return allGroupNames(this.#connection.links.shards);
  }

  leaderOf(group: string, ...unused: unknown[]): string {
    CLUSTER_OPTIONS.leaderOf.checkSurplusArgument(...unused);
    return this.#connection.links.leaderOf(group);
  }

  /** The cluster's name and digest; null until a bootstrapped node has sent them. Not part of the public `Cluster`. */
  get clusterIdentity(): string | null {
    const { cluster } = this.#connection.links.buildHello('');
    return isBootstrapped(cluster) ? cluster : null;
  }

  /** Why no command can be sent to a Raft group now. Used by the BullMQ backend, and not part of the public `Cluster`. */
  findSendBlocker(group: string): ConcordError | undefined {
    const blocker = this.#connection.links.sendBlockerFor(group);
    return blocker && new ConcordError(blocker.code, blocker.message, blocker);
  }

  /** True from the call of `close` on. Not part of the public `Cluster`. */
  get isClosing(): boolean {
    return this.#connection.isClosing;
  }

  /** Keeps the session beyond `close` for a BullMQ job, without delaying `close`. Not part of the public `Cluster`. */
  keepSession(): EndOfCode {
    return this.#connection.sessionKeeper.keep(false);
  }

  /** Lets the BullMQ backend send the last commands of an open session in `close`. Not part of the public `Cluster`. */
  onDraining(send: () => void): void {
    const { session } = this.#connection;
    this.#connection.watch({ onDraining: () => void (session.isOpen && send()) });
  }

  /** Opens the session before a call needs it. Not part of the public `Cluster`. */
  openSession(): void {
    this.#connection.session.ensureOpen();
  }

  /** True while commands wait for the upload of a chunked value. Not part of the public `Cluster`. */
  get isUploading(): boolean {
    return this.#connection.isUploading;
  }

  /** Lets small commands overtake uploads. Used by the HTTP gateway, and not part of the public `Cluster`. */
  allowOvertakingUploads(): void {
    this.#connection.waitsForUploads = false;
  }

  groupOf(...args: unknown[]): string {
    CLUSTER_OPTIONS.groupOf.checkSurplusArgument(...args.slice(1));
    return this.#queues.targetOf(queueNameOf(args)).group;
  }

  command<N extends OperationName>(
    name: N,
    argument: ArgumentOf<N>,
    rawOptions?: OperationOptions,
    ...surplus: unknown[]
  ): Promise<CallResponse<ResultOf<N>>> {
    if (name === 'session.open' || name === 'lane.void' || name === 'lane.confirm')
      return Promise.reject(
        new ConcordError(
          'INVALID',
          `operation ${name} is reserved for the client library and cannot be called directly`,
        ),
      );
    return tryAsync(() => {
      const options = CLUSTER_OPTIONS.command.check(rawOptions, surplus);
      const destination = this.#destinationOf(name, options?.key ?? options?.queue);
      checkKind(name, 'command');
      // The caller can crash in the handler of a job, which counts as a failure only if the job's arrival is confirmed.
      const confirmsEagerly = name === 'queue.work' || name === 'bullmq.work';
      const toResult = fullResponse<ResultOf<N>>;
      const policy = {
        isUnbatched: true,
        order: 'ordinary',
        confirmsEagerly,
        copiesValues: true,
        toResult,
      } as const;
      // `queue.take` has the same argument and result, but keeps the message if the response is lost.
      const run = () =>
        name === 'queue.dequeue'
          ? this.#connection.request(destination, 'queue.take' as N, copyArgument(argument), options, { toResult })
          : this.#connection.request(destination, name, argument, options, policy);
      return this.#reportOutages(name, destination, options, run);
    });
  }

  /**
   * Runs a command or a read with the caller's own policy. Used by the HTTP gateway, the BullMQ backend and
   * `restore`, and not part of the public `Cluster`.
   */
  request<N extends OperationName>(
    name: N,
    argument: ArgumentOf<N>,
    options: OperationOptions,
    policy?: CommandPolicy<ResultOf<N>>,
  ): Promise<ResultOf<N>> {
    return tryAsync(() => {
      const destination = this.#destinationOf(name, options.queue ?? options.key);
      const run = () => this.#connection.request(destination, name, argument, options, policy);
      return this.#reportOutages(name, destination, options, run);
    });
  }

  /** Resolves a body or result of a raw response (see `Downloads.load`). Not part of the public `Cluster`. */
  async download(queue: string, stored: Buffer, options?: CallOptions): Promise<Buffer> {
    return await this.#connection.downloads.load(this.#queues.targetOf(queue), stored, options);
  }

  #reportOutages<T>(
    subject: string,
    { group }: RequestDestination,
    options: OperationOptions | undefined,
    run: () => Promise<T>,
  ): Promise<T> {
    const onError = options?.onError;
    return onError ? this.#connection.longRunningCalls.during({ subject, groups: [group], onError }, run) : run();
  }

  read<N extends OperationName>(
    name: N,
    argument: ArgumentOf<N>,
    rawOptions?: OperationOptions,
    ...surplus: unknown[]
  ): Promise<CallResponse<ResultOf<N>>> {
    return tryAsync(() => {
      const options = CLUSTER_OPTIONS.read.check(rawOptions, surplus);
      const { key, queue, group } = options ?? {};
      if (group !== undefined && !this.groups.includes(group))
        throwInvalid(`unknown Raft group ${describeValue(group)}`);
      const destination = group === undefined ? this.#destinationOf(name, key ?? queue) : { group, name: '' };
      checkKind(name, 'read');
      return this.#connection.request(destination, name, argument, options, { toResult: fullResponse });
    });
  }

  /** Returns the Raft group for an operation on the queue or key `name`. @throws ConcordError INVALID */
  #destinationOf(operation: OperationName, name?: string | null): RequestDestination {
    if (!Object.hasOwn(OPERATIONS, operation)) throwInvalid(`unknown operation ${describeValue(operation)}`);
    return routeOperation(
      operation,
      checkName('the queue name or key', name || DEFAULT_QUEUE),
      this.#connection.links.shards,
    );
  }

  admin(command: string, argument: unknown, options?: CallOptions, ...surplus: unknown[]): Promise<CallResponse> {
    return tryAsync(() => {
      const resolved = this.#connection.checkCall(CLUSTER_OPTIONS.admin.check(options, surplus));
      if (resolved.fence !== '')
        throwInvalid(`admin request ${command} does not accept \`fence\`: only requests to a Raft group can be fenced`);
      const buildMessage = (correlation: number, deadline_ms: number) =>
        ({ kind: 'admin', correlation, deadline_ms, word: command, argument: argumentCopy }) as const;
      // Copy the argument, because the caller may modify it before a retry sends it again.
      const argumentCopy = decode(encode(argument));
      checkAdminMessage(buildMessage(0, 0));
      return this.#connection.query(
        resolved,
        { hasEffect: true, responseKind: 'answer', group: '' },
        buildMessage,
        fullResponse,
      );
    });
  }

  trace(...unused: unknown[]): Trace {
    CLUSTER_OPTIONS.trace.checkSurplusArgument(...unused);
    return new CallTrace(this.#connection);
  }

  queue<Job = unknown, Result = unknown>(...args: unknown[]): Queue<Job, Result> {
    if (args.length > 1) CLUSTER_OPTIONS.queue.checkSurplusArgument(...args.slice(1));
    return this.#queues.handleFor<Job, Result>(queueNameOf(args));
  }

  queues(options?: QueuesOptions, ...surplus: unknown[]): Promise<QueueSummary[]> {
    return listQueues(this, this.#connection, withSurplus(options, surplus));
  }

  flow(root: FlowJob, options?: CallOptions, ...surplus: unknown[]): Promise<FlowResult> {
    return addFlow(this.#connection, root, withSurplus(options, surplus));
  }

  transaction(spec: TransactionSpec, options?: CallOptions): Promise<TransactionResult>;
  transaction<T>(run: (transaction: Transaction) => T | Promise<T>, options?: CallOptions): Promise<T>;
  transaction(
    input: TransactionSpec | ((transaction: Transaction) => unknown),
    options?: CallOptions,
    ...surplus: unknown[]
  ): Promise<unknown> {
    this.#caches.flushIncrements();
    return this.#transactions.run(input, withSurplus(options, surplus));
  }

  lock(name: string, ...unused: unknown[]): NamedLock {
    CLUSTER_OPTIONS.lock.checkSurplusArgument(...unused);
    return this.#locks.lock(name);
  }

  lockContext(...unused: unknown[]): LockContext {
    CLUSTER_OPTIONS.lockContext.checkSurplusArgument(...unused);
    return this.#locks.createContext();
  }

  withLock<T>(
    name: string | LockList,
    run: (lock: Lock) => T | Promise<T>,
    options?: AcquireOptions & { readonly context?: LockContext },
    ...surplus: unknown[]
  ): Promise<T> {
    return this.#locks.withLock(name, run, withSurplus(options, surplus));
  }

  semaphore(name: string, ...unused: unknown[]): Semaphore {
    CLUSTER_OPTIONS.semaphore.checkSurplusArgument(...unused);
    return this.#locks.semaphore(name);
  }

  election<Value = unknown>(name: string, ...unused: unknown[]): Election<Value> {
    ELECTION_OPTIONS.election.checkSurplusArgument(...unused);
    return this.#elections.election<Value>(name);
  }

  onLockNews(listener: (event: LockEvent) => void, ...unused: unknown[]): () => void {
    CLUSTER_OPTIONS.onLockNews.checkSurplusArgument(...unused);
    return this.#locks.addListener(listener);
  }

  cache<T = unknown>(options?: CacheOptions, ...surplus: unknown[]): Cache<T> {
    return this.#caches.cache<T>(withSurplus(options, surplus));
  }

  nearCache<T = unknown>(options?: NearCacheOptions, ...surplus: unknown[]): NearCache<T> {
    return this.#caches.near<T>(withSurplus(options, surplus));
  }

  observe(
    listener: (event: NodeEvent) => void,
    options?: { readonly interval_ms?: number },
    ...surplus: unknown[]
  ): () => void {
    checkFunction('the listener', listener);
    return this.#observers.add(listener, checkInterval(CLUSTER_OPTIONS.observe.check(options, surplus)?.interval_ms));
  }

  readonly close = asListener((...unused: unknown[]): Promise<void> => {
    return tryAsync(() => {
      CLUSTER_OPTIONS.close.checkSurplusArgument(...unused);
      return this.#connection.close();
    });
  });

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
