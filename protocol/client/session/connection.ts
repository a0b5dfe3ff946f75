/**
 * A client's connection to its cluster: the links to the nodes, the session, the lanes and the queries. It does not
 * depend on the services (locks, queues, cache, files), which register with `watch` to receive its events.
 */

import { encode } from '../../encoding/codec.js';
import { ConcordError, type ErrorCode } from '../../errors.js';
import type { Env, Random } from '../../platform/env.js';
import { CallbackTimer, type TimerHeap } from '../../platform/timer-heap.js';
import { makeUnrefable, type UnrefableEnv } from '../../platform/unrefable-env.js';
import { type ArgumentOf, OPERATIONS, type OperationName, type ResultOf } from '../../schema/operations.js';
import { COORDINATION_GROUP, type RequestDestination } from '../../schema/routing.js';
import type { BudgetVisitor } from '../../util/budget-visitor.js';
import type { CloseReason } from '../../wire/connection.js';
import { isOtherAccountRefusal } from '../../wire/failure-cause.js';
import type { KeepaliveThread } from '../keepalive/renewer.js';
import type { Link, PushMessage } from '../links/link.js';
import type { LinkPool, LinkPoolOptions, LinksWatcher } from '../links/links.js';
import { type ResolvedOptions, resolveOptions, tryAsync } from './arguments.js';
import { createRejecter } from './calls/async-stack.js';
import type { CommandPolicy, CommandSpec, DecodingPolicy, PlainPolicy } from './calls/call.js';
import { abandonedQueryError } from './calls/call-errors.js';
import { Queries, type QuerySpec } from './calls/query.js';
import { copyArgument, encodeRequestBody } from './calls/request-body.js';
import { fullResponse, responseValue, withOnReceipt } from './calls/results.js';
import { type QueryKind, runQuery } from './calls/run-query.js';
import { Downloads } from './chunked/downloads.js';
import { type SplitCommand, splitCommand } from './chunked/split-command.js';
import { Uploads } from './chunked/uploads.js';
import { IterationEnd } from './lanes/iteration-end.js';
import { Lane } from './lanes/lane.js';
import { type Wait, WaitVerifier } from './lanes/wait-verifier.js';
import { WriteRound } from './lanes/write-round.js';
import { Latch } from './latch.js';
import { LongRunningCalls } from './long-running-calls.js';
import { Session, type SessionSettings, type SessionWatcher } from './session.js';
import { DRAIN_TIMEOUT_MS, SessionKeeper } from './session-keeper.js';
import { Subscriptions } from './subscriptions.js';
import type { TelemetryApi } from './telemetry.js';
import type { CallOptions, CallResponse } from './types.js';

/** How long `close` waits for running code, because a process that exits after it could not release that code's holds. */
const RUNNING_CODE_WAIT_MS_MAX = 2000;
const RUNNING_CODE_WAIT_TTL_FRACTION = 1 / 4;
const DRAIN_POLL_INTERVAL_MS = 5;
const SESSION_CLOSE_TIMEOUT_MS = 1000;
/** A node that refuses a connection with one of these codes will also refuse every retry. */
const FATAL_CONNECT_CODES: ReadonlySet<ErrorCode> = new Set([
  'VERSION',
  'WRONG_CLUSTER',
  'NOT_ALLOWED',
  'BAD_MESSAGE',
  'BAD_FRAME',
  'TLS_NEEDED',
  'LOGIN_FAILED',
]);

export interface ClientSettings extends SessionSettings, Pick<LinkPoolOptions, 'mainLinks'> {
  /** The seed addresses: the nodes that the client dials first. */
  readonly nodes: readonly string[];
  readonly cluster: string;
  /** The timeout of calls that do not set their own. */
  readonly timeout_ms: number;
  readonly telemetry?: TelemetryApi | undefined;
}

export interface ClientService extends LinksWatcher, SessionWatcher {
  /** Called after the cluster has removed this client's user and released everything that the client held. */
  onUserRemoved?(error: ConcordError): void;
  /**
   * Called first when the client closes. The service must cancel its waiting calls, and keep the session for its
   * running code. `close` awaits the promise.
   */
  onClosing?(): void | Promise<void>;
  /** Called during `close`, after waiting calls were cancelled. The service must send its final commands now. */
  onDraining?(): void;
  /** Called last during `close`. If running code keeps the session, events of the session and links still follow. */
  onClosed?(): void;
  /** Lists the service's waits that are neither commands nor subscriptions. */
  listWaits?(): Iterable<Wait>;
}

export class ClusterConnection implements LinksWatcher, SessionWatcher {
  readonly settings: ClientSettings;
  readonly env: Env;
  readonly queries: Queries;
  readonly subscriptions: Subscriptions;
  readonly longRunningCalls: LongRunningCalls;
  readonly timers: TimerHeap;
  readonly random: Random;
  readonly links: LinkPool;
  readonly session: Session;
  readonly sessionKeeper: SessionKeeper;
  readonly iterationEnd: IterationEnd;
  readonly downloads: Downloads = new Downloads(this);
  /** If false, a command without chunked values can overtake an earlier command that has some. */
  waitsForUploads = true;
  readonly #ownEnv: UnrefableEnv;
  readonly #uploads: Uploads = new Uploads(this);
  readonly #writeRound: WriteRound;
  readonly #laneByGroup = new Map<string, Lane>();
  readonly #services: ClientService[] = [];
  readonly #defaultOptions: ResolvedOptions;
  #connecting: { resolve(): void; reject(error: ConcordError): void } | undefined;
  #closed: Latch | undefined;
  /** True once `close` has refused or interrupted a call. A handler that catches that error has not done its work. */
  hasRefusedCall = false;
  /** True once the services have sent their final commands in `close`. */
  #isClosing = false;
  /** True once `close` has stopped accepting all commands, including acks. */
  #isClosed = false;

  constructor(settings: ClientSettings, env: Env, keepaliveThread?: KeepaliveThread) {
    this.settings = settings;
    this.env = env;
    this.#defaultOptions = resolveOptions({}, settings.timeout_ms);
    this.#ownEnv = makeUnrefable(env);
    this.queries = new Queries(this.#ownEnv, settings);
    this.timers = this.queries.timers;
    this.random = this.queries.random;
    this.links = this.queries.links;
    this.links.watch(this);
    this.subscriptions = new Subscriptions(this.queries, settings);
    this.longRunningCalls = new LongRunningCalls(this.timers);
    this.iterationEnd = new IterationEnd(this.timers, this.links);
    this.#writeRound = new WriteRound(this.timers, this.iterationEnd);
    this.session = new Session(this.queries, settings, keepaliveThread, env.processIdentity);
    this.session.watch(this);
    this.sessionKeeper = new SessionKeeper(env.scheduler);
    this.links.watch(new WaitVerifier(this.timers, () => this.#listWaits(), env.verifyWaits_ms));
  }

  get isUploading(): boolean {
    return !this.#uploads.isIdle;
  }

  get isClosing(): boolean {
    return this.#isClosing;
  }

  /** Registers a service for events. Services are notified in registration order, after the lanes. */
  watch(service: ClientService): void {
    this.links.watch(service);
    this.session.watch(service);
    this.#services.push(service);
  }

  /** Resolves when the first node has accepted the client and reported the members and the number of shards. */
  async connect(): Promise<void> {
    const timeoutTimer = new CallbackTimer(() => this.#connecting?.reject(this.#unreachableError()), false);
    try {
      await new Promise<void>((resolve) => {
        this.#connecting = { resolve, reject: createRejecter(resolve) };
        this.timers.set(timeoutTimer, this.settings.timeout_ms);
        this.links.start(this.settings.nodes);
      });
    } catch (error) {
      await this.close();
      throw error;
    } finally {
      this.#connecting = undefined;
      this.timers.clear(timeoutTimer);
    }
  }

  /** Runs a command or a read, as the operation's declaration requires. A read uses only the policy's `toResult`. */
  request<N extends OperationName>(
    destination: RequestDestination,
    name: N,
    argument: ArgumentOf<N>,
    options: CallOptions | undefined,
    policy?: PlainPolicy<ResultOf<N>>,
  ): Promise<ResultOf<N>>;
  request<N extends OperationName, T>(
    destination: RequestDestination,
    name: N,
    argument: ArgumentOf<N>,
    options: CallOptions | undefined,
    policy: DecodingPolicy<ResultOf<N>, T>,
  ): Promise<T>;
  request(
    destination: RequestDestination,
    name: OperationName,
    argument: ArgumentOf<OperationName>,
    options: CallOptions | undefined,
    policy?: PlainPolicy | DecodingPolicy,
  ): Promise<unknown> {
    const toResult = policy?.toResult ?? responseValue;
    if (OPERATIONS[name].kind === 'command')
      return this.#runInLane(destination, name, argument, options, toResult, policy);
    // A fenced read makes the Raft group reject older tokens from now on, which requires a log entry.
    return options?.fence === undefined
      ? tryAsync(() => this.#read(destination, name, argument, this.checkCall(options), toResult, this.#throwToCaller))
      : this.#runInLane(destination, name, argument, options, toResult);
  }

  #runInLane(
    destination: RequestDestination,
    name: OperationName,
    argument: ArgumentOf<OperationName>,
    options: CallOptions | undefined,
    toResult: CommandSpec['toResult'],
    policy?: CommandPolicy,
  ): Promise<unknown> {
    const command = tryAsync(() => {
      const resolved = this.checkCall(options, policy?.runsWhileClosing ?? policy?.spansSessions);
      const encoded =
        OPERATIONS[name].kind === 'read'
          ? encodeRequestBody(name, argument)
          : splitCommand(name, argument, destination.name, this.random);
      const isWhole = Buffer.isBuffer(encoded);
      if (!isWhole && policy?.copiesValues)
        return this.#runInLane(destination, name, copyArgument(argument), options, toResult, {
          ...policy,
          copiesValues: false,
        });
      if (OPERATIONS[name].needsKeepalive) this.session.keepaliveBridge.activate();
      // List each field, because V8 uses a slow path for an object literal with a spread in the middle.
      const spec: CommandSpec = {
        operation: OPERATIONS[name].number,
        name: destination.name,
        body: isWhole ? encoded : encoded.body,
        fence: resolved.fence,
        onLateResult: policy?.onLateResult,
        mustRun: policy?.mustRun,
        confirmsEagerly: policy?.confirmsEagerly,
        onPending: policy?.onPending,
        onWakeup: policy?.onWakeup,
        spansSessions: policy?.spansSessions,
        isUnbatched: policy?.isUnbatched,
        order: policy?.order,
        onReceipt: resolved.onReceipt,
        toResult,
        tracer: resolved.tracer,
      };
      if (!isWhole || (this.waitsForUploads && this.#uploads.mustWait(spec)))
        return this.#uploads.submit({
          group: destination.group,
          spec,
          options: resolved,
          hasDeadline: typeof options?.timeout_ms === 'number',
          onUploading: policy?.onUploading,
          onUploaded: policy?.onUploaded,
          values: isWhole ? [] : encoded.values,
          split: () => splitCommand(name, argument, destination.name, this.random) as SplitCommand,
        });
      return this.lane(destination.group).submit(spec, resolved);
    });
    // An extension is background work, which must not keep the process alive.
    const isLastCommand = this.#isClosing && this.sessionKeeper.isKept && name !== 'queue.extend';
    return isLastCommand ? this.sessionKeeper.awaitCommand(command) : command;
  }

  /** Runs a read of the library's own. If `close` refuses or interrupts it, that does not count as a refused call. */
  readInBackground<N extends OperationName>(
    destination: RequestDestination,
    name: N,
    argument: ArgumentOf<N>,
  ): Promise<ResultOf<N>> {
    if (this.#isClosing) return Promise.reject(abandonedQueryError('CLOSED', true));
    return this.#read(destination, name, argument, this.#defaultOptions, responseValue) as Promise<ResultOf<N>>;
  }

  #read(
    destination: RequestDestination,
    name: OperationName,
    argument: ArgumentOf<OperationName>,
    resolved: ResolvedOptions,
    toResult: CommandSpec['toResult'],
    onFailure?: (error: unknown) => never,
  ): Promise<unknown> {
    const body = encodeRequestBody(name, argument);
    const { number: operation, isOrdered: prefersLeader = false } = OPERATIONS[name];
    const kind = { hasEffect: false, responseKind: 'reply', group: destination.group, prefersLeader } as const;
    const buildMessage: QuerySpec['buildMessage'] = (correlation, deadline_ms) => ({
      kind: 'read',
      correlation,
      deadline_ms,
      group: destination.group,
      name: destination.name,
      fence: '',
      operation,
      body,
    });
    return runQuery(this.queries, resolved, kind, this.settings.follow, buildMessage).then(
      withOnReceipt(resolved, toResult),
      onFailure,
    );
  }

  query<T>(
    resolved: ResolvedOptions,
    kind: QueryKind,
    buildMessage: QuerySpec['buildMessage'],
    toResult: (response: CallResponse) => T,
  ): Promise<T> {
    return runQuery(this.queries, resolved, kind, this.settings.follow, buildMessage).then(
      withOnReceipt(resolved, toResult),
      this.#throwToCaller,
    );
  }

  /** Call with an error that the application is about to receive. */
  noteError(error: unknown): void {
    this.hasRefusedCall ||= error instanceof ConcordError && error.code === 'CLOSED';
  }

  readonly #throwToCaller = (error: unknown): never => {
    this.noteError(error);
    throw error;
  };

  /** Validates a call's options, and that the client is open (or closing, if `isAck`). @throws ConcordError */
  checkCall(options: CallOptions | null | undefined, isAck = false): ResolvedOptions {
    if (this.#isClosed || (this.#isClosing && !isAck)) {
      this.hasRefusedCall = true;
      throw new ConcordError('CLOSED', 'the client is closed', { definite: true });
    }
    if (options === undefined || options === null) return this.#defaultOptions;
    const resolved = resolveOptions(options, this.settings.timeout_ms);
    if (resolved.node !== '' && !this.links.isMember(resolved.node))
      throw new ConcordError('UNKNOWN_NODE', `unknown node ${resolved.node}`);
    return resolved;
  }

  visitBudgets(visit: BudgetVisitor): void {
    for (const owner of [...this.#laneByGroup.values(), ...this.links.all]) owner.visitBudgets(visit);
  }

  lane(group: string): Lane {
    let lane = this.#laneByGroup.get(group);
    if (lane === undefined) {
      lane = new Lane(group, this.session, this.iterationEnd, this.#writeRound);
      this.#laneByGroup.set(group, lane);
      if (this.session.isOpen) lane.beginSession(this.session.info.id);
    }
    return lane;
  }

  closeSession(session: number, timeout_ms: number, done: () => void): void {
    const operation = OPERATIONS['session.close'].number;
    const spec: CommandSpec = { operation, name: '', body: encode([session]), fence: '', toResult: fullResponse };
    this.lane(COORDINATION_GROUP).submitInternal(spec, timeout_ms, done);
  }

  /**
   * Shuts down gracefully. Cancels waiting calls, releases held messages and locks, and waits a limited time for the
   * commands in flight. Then closes the session, if the coordination group is reachable, and the links. If running code
   * keeps the session, that last step follows in the background when the code has ended.
   */
  close(): Promise<void> {
    if (this.#closed === undefined) {
      // Set first, because the abort listeners of handlers run during `#close`, and can call this method again.
      this.#closed = new Latch();
      this.#close().then(this.#closed.resolve, this.#closed.reject);
    }
    return this.#closed.promise;
  }

  abandonAll(message: string): void {
    this.#uploads.abandon('all');
    for (const lane of this.#laneByGroup.values()) lane.failAll('CLOSED', message);
    this.queries.abandonAll();
    this.subscriptions.abandonAll();
  }

  /** Ends everything that would wait for a cluster that refuses this client. Other calls end at their timeouts. */
  onRefused(error: ConcordError): void {
    for (const { spec } of [...this.longRunningCalls.active]) spec.onRefused?.(error);
    for (const lane of this.#laneByGroup.values()) lane.failLongWaits(error);
    // The session cannot be renewed, and a restored cluster has already released its locks.
    this.session.markEnded(this.session.info.id, error);
  }

  needsSession(): boolean {
    for (const lane of this.#laneByGroup.values()) if (lane.unsentCount > 0) return true;
    return false;
  }

  onSessionOpened(session: number): void {
    for (const lane of this.#laneByGroup.values()) lane.beginSession(session);
  }

  onSessionRejected(error: ConcordError): void {
    for (const lane of this.#laneByGroup.values()) lane.rejectUnsent(error);
  }

  onSessionReady(): void {
    for (const lane of this.#laneByGroup.values()) lane.wake();
  }

  onSessionLost(session: number): void {
    for (const lane of this.#laneByGroup.values()) lane.endSession(`session ${session} has ended`);
    this.sessionKeeper.onSessionLost();
  }

  onLinkDown(_link: Link, _wasUp: boolean, reason: CloseReason): void {
    // Removing a user ends their sessions, and this client can no longer log in to learn that. A session id is a log
    // index of the coordination group, so an id above `removedAt` belongs to a user who was created again.
    if (reason.error?.code === 'LOGIN_FAILED' && this.session.info.id <= Number(reason.error.details['removedAt'])) {
      this.session.markEnded(this.session.info.id);
      for (const service of this.#services) service.onUserRemoved?.(reason.error);
    }
    const failureCodes = this.links.all.map((link) => link.lastFailure?.error?.code);
    const areAllFatal = failureCodes.every((code) => code !== undefined && FATAL_CONNECT_CODES.has(code));
    // All nodes of a local cluster have one owner, so a node that is down would refuse this account too.
    if (areAllFatal || isOtherAccountRefusal(reason.error))
      this.#connecting?.reject(reason.error ?? new ConcordError('UNREACHABLE', reason.message));
  }

  onPush(link: Link, push: PushMessage): void {
    if (push.kind === 'outcome') this.#laneByGroup.get(push.group)?.onOutcome(push, link);
    else if (push.kind === 'wakeup') this.#laneByGroup.get(push.group)?.onWakeup(push);
    else if (push.kind === 'leaders' && this.links.shards > 0) this.#connecting?.resolve();
  }

  onLinksChanged(): void {
    for (const lane of this.#laneByGroup.values()) lane.wake();
  }

  onLeaderChanged(group: string): void {
    for (const query of [...this.queries.inFlight]) if (query.dependsOnGroup(group)) query.wake();
    this.#laneByGroup.get(group)?.wake();
  }

  *#listWaits(): Iterable<Wait> {
    for (const source of [...this.#laneByGroup.values(), ...this.subscriptions.active, ...this.#services])
      yield* source.listWaits?.() ?? [];
  }

  async #close(): Promise<void> {
    const serviceShutdowns = this.#services.map((service) => service.onClosing?.());
    for (const lane of this.#laneByGroup.values()) if (lane.abandonAcquisitions('CLOSED')) this.hasRefusedCall = true;
    this.#uploads.abandon('acquisitions');
    for (const query of [...this.queries.inFlight]) if (query.isPlainRead) query.abandon('CLOSED');
    this.subscriptions.abandonAll();
    for (const service of this.#services) service.onDraining?.();
    this.#isClosing = true;
    const { isKept } = this.sessionKeeper;
    const started_ms = this.timers.now();
    await this.#drain();
    await Promise.all([isKept ? this.#endLater(started_ms) : this.#end(), ...serviceShutdowns]);
    for (const service of this.#services) service.onClosed?.();
    if (isKept) this.#ownEnv.unref();
    else this.queries.stop();
  }

  /** Ends the session after the running code. Resolves then, or when `close` must not wait for that any longer. */
  #endLater(started_ms: number): Promise<void> {
    this.hasRefusedCall ||= this.isUploading;
    this.#uploads.abandon('all', started_ms);
    for (const lane of this.#laneByGroup.values()) if (lane.failCallsUpTo(started_ms)) this.hasRefusedCall = true;
    for (const query of [...this.queries.inFlight]) if (query.hasEffect) query.abandon('CLOSED');
    // If the code has ended during the drain, `close` waits for the end of the session.
    const isAwaited = this.sessionKeeper.isAwaited || !this.sessionKeeper.isKept;
    const wait_ms = Math.min(RUNNING_CODE_WAIT_MS_MAX, this.settings.ttl_ms * RUNNING_CODE_WAIT_TTL_FRACTION);
    return new Promise((resolve) => {
      this.timers.set(new CallbackTimer(resolve), isAwaited ? wait_ms : 0, started_ms);
      const endSession = async () => {
        await this.#drain();
        await this.#end();
        this.queries.stop();
      };
      void this.sessionKeeper.endAfterRunningCode(endSession).then(resolve);
    });
  }

  async #end(): Promise<void> {
    // An upload would otherwise start again in a new session.
    this.#uploads.abandon('all');
    // If the session cannot be closed, it expires after its TTL.
    if (this.session.isOpen && this.links.leaderLink(COORDINATION_GROUP) !== undefined)
      await new Promise<void>((resolve) => this.closeSession(this.session.info.id, SESSION_CLOSE_TIMEOUT_MS, resolve));
    this.#isClosed = true;
    this.session.close();
    this.abandonAll('the client was closed');
  }

  /**
   * Waits for the uploads, and then up to `DRAIN_TIMEOUT_MS` for requests in flight. Confirms the results that callers
   * have received.
   */
  async #drain(): Promise<void> {
    if (this.isUploading) await this.#uploads.drain();
    await new Promise<void>((resolve) => {
      const timeoutTimer = new CallbackTimer(resolve);
      this.timers.set(timeoutTimer, DRAIN_TIMEOUT_MS);
      const queriesDone = new Promise<void>((onQueriesDone) => {
        const pollTimer = new CallbackTimer(() => {
          if ([...this.queries.inFlight].some(({ hasEffect }) => hasEffect))
            this.timers.set(pollTimer, DRAIN_POLL_INTERVAL_MS);
          else onQueriesDone();
        });
        pollTimer.fire();
      });
      const lanesDone = [...this.#laneByGroup.values()].map((lane) => lane.drain());
      void Promise.all([queriesDone, ...lanesDone]).then(() => {
        this.timers.clear(timeoutTimer);
        resolve();
      });
    });
  }

  #unreachableError(): ConcordError {
    const { nodes, timeout_ms } = this.settings;
    const { text, details } = this.links.unreachableReason;
    const target = text === '' ? nodes.join(', ') : 'any node';
    const problem = details['reason'] === 'TOO_MANY_CONNECTIONS' ? 'no node had room' : `no response from ${target}`;
    return new ConcordError('UNREACHABLE', `${problem} within ${timeout_ms} ms${text}`, { details });
  }
}
