/**
 * The connection of a client to its cluster: links to the nodes, a session, its lanes, and questions. Services (locks, queues, cache, files) hold it.
 * It knows none of them: a service watches it to hear of the session, of the nodes, and of the end.
 */
import { CallbackTimer, type TimerHeap } from '../../alarms.js';
import { encode } from '../../codec.js';
import type { CloseReason } from '../../connection.js';
import type { Env, Random } from '../../env.js';
import { ConcordError, type ErrorCode } from '../../errors.js';
import { COORDINATION_DESTINATION, COORDINATION_GROUP, type Destination } from '../../groups.js';
import { type ArgumentOf, OPERATIONS, type OperationName } from '../../operations.js';
import type { Link, PushMessage } from '../links/link.js';
import type { LinkPool, LinksWatcher } from '../links/links.js';
import { type ResolvedOptions, resolveOptions, tryAsync } from './arguments.js';
import { Queries, type QuerySpec } from './ask.js';
import { encodeRequestBody } from './body.js';
import type { CommandPolicy, CommandSpec } from './call.js';
import type { KeepaliveThread } from './deputy/deputy.js';
import { createRejecter } from './failing.js';
import { Lane } from './lane.js';
import { type QueryKind, runQuery } from './question.js';
import { fullResponse, withOnReceipt } from './receipts.js';
import { Session, type SessionSettings, type SessionWatcher } from './session.js';
import type { CallOptions, CallResponse } from './types.js';

/** How long `close` waits for answers to what was asked, ms: a group that has lost its leader has the next one by then. */
export const DRAIN_TIMEOUT_MS = 3000;
/** How often `close` looks whether questions are answered, ms. */
const DRAIN_POLL_INTERVAL_MS = 5;
/** How long `close` waits until the end of the session is confirmed, ms. */
const SESSION_CLOSE_TIMEOUT_MS = 1000;
/** What these operations give to a program is lost with the session. */
const ACQUIRING_OPERATIONS: ReadonlySet<OperationName> = new Set([
  'queue.take',
  'queue.dequeue',
  'queue.consume',
  'lock.acquire',
  'sem.acquire',
]);
/** A node that refuses a connection for one of these reasons will always refuse it. */
const FATAL_CONNECT_CODES: ReadonlySet<ErrorCode> = new Set([
  'VERSION',
  'WRONG_CLUSTER',
  'NOT_ALLOWED',
  'BAD_MESSAGE',
  'BAD_FRAME',
  'TLS_NEEDED',
  'LOGIN_FAILED',
]);

/** Settings of a client, complete. */
export interface ClientSettings extends SessionSettings {
  /** Addresses to begin with. */
  readonly nodes: readonly string[];
  readonly cluster: string;
  /** Time for a call that names none, ms. */
  readonly timeout_ms: number;
}

/** What a service hears of its connection. Each service has the methods that it needs. */
export interface ClientService extends LinksWatcher, SessionWatcher {
  /** The cluster has removed the user of this client, and has taken back all that the client held. */
  onUserRemoved?(error: ConcordError): void;
  /** The client closes: what waits for something ends now. `close` waits for the promise. */
  onClosing?(): void | Promise<void>;
  /** Nothing waits any more. What the cluster has yet to be told is said now. */
  onDraining?(): void;
  /** The session is over, and no news comes any more. */
  onClosed?(): void;
}

export class ClusterConnection implements LinksWatcher, SessionWatcher {
  readonly settings: ClientSettings;
  readonly env: Env;
  readonly queries: Queries;
  readonly timers: TimerHeap;
  readonly random: Random;
  readonly links: LinkPool;
  readonly session: Session;
  readonly #lanes = new Map<string, Lane>();
  readonly #services: ClientService[] = [];
  /** The terms of calls without options. */
  readonly #defaultOptions: ResolvedOptions;
  #connecting: { resolve(): void; reject(error: ConcordError): void } | undefined;
  #closing: Promise<void> | undefined;
  /** The client has closed: not even what has become of messages is told any more. */
  #isClosed = false;

  /** `deputy`: renews the session while the event loop is busy. */
  constructor(settings: ClientSettings, env: Env, keepaliveThread?: KeepaliveThread) {
    this.settings = settings;
    this.env = env;
    this.#defaultOptions = resolveOptions({}, settings.timeout_ms);
    this.queries = new Queries(env, settings);
    this.timers = this.queries.timers;
    this.random = this.queries.random;
    this.links = this.queries.links;
    this.links.watch(this);
    this.session = new Session(this.queries, settings, keepaliveThread);
    this.session.watch(this);
  }

  /** Services are told in the order in which they came, after the lanes. */
  watch(service: ClientService): void {
    this.links.watch(service);
    this.session.watch(service);
    this.#services.push(service);
  }

  /** Resolves when the first node has welcomed the client, and has told who the members are and how many shards there are. */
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

  /** Runs a command of the coordination group. `take` makes the caller's result of a receipt. */
  run<T, N extends OperationName>(
    name: N,
    argument: ArgumentOf<N>,
    options: CallOptions | undefined,
    toResult: (response: CallResponse) => T,
    policy?: CommandPolicy,
  ): Promise<T> {
    return this.runAt(COORDINATION_DESTINATION, name, argument, options, toResult, policy);
  }

  /** Runs an operation in the lane of its group: a command, or a read that has to go through the log. */
  runAt<T, N extends OperationName>(
    destination: Destination,
    name: N,
    argument: ArgumentOf<N>,
    options: CallOptions | undefined,
    toResult: (response: CallResponse) => T,
    policy?: CommandPolicy,
    form: 'command' | 'read' = 'command',
  ): Promise<T> {
    return tryAsync(() => {
      const resolved = this.checkCall(options, policy?.spansSessions);
      const body = encodeRequestBody(name, form, argument);
      if (ACQUIRING_OPERATIONS.has(name)) this.session.keepaliveBridge.activate();
      // Field by field: V8 builds an object with a spread in its middle the slow way.
      const spec: CommandSpec = {
        operation: OPERATIONS[name].number,
        name: destination.name,
        body,
        fence: resolved.fence,
        onLateResult: policy?.onLateResult,
        mustRun: policy?.mustRun,
        confirmsEagerly: policy?.confirmsEagerly,
        spansSessions: policy?.spansSessions,
        onReceipt: resolved.onReceipt,
        toResult,
        tracer: resolved.tracer,
      };
      return this.lane(destination.group).submit(spec, resolved) as Promise<T>;
    });
  }

  /** Answers a read, which changes nothing. */
  readAt<T, N extends OperationName>(
    destination: Destination,
    name: N,
    argument: ArgumentOf<N>,
    options: CallOptions | undefined,
    toResult: (response: CallResponse) => T,
  ): Promise<T> {
    // A group promises to refuse older tokens from now on, and only an entry of the log can promise that.
    if (options?.fence !== undefined)
      return this.runAt(destination, name, argument, options, toResult, undefined, 'read');
    return tryAsync(() => {
      const resolved = this.checkCall(options);
      const body = encodeRequestBody(name, 'read', argument);
      const operation = OPERATIONS[name].number;
      const kind = { hasEffect: false, responseKind: 'reply', group: destination.group } as const;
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
      return this.query(resolved, kind, buildMessage, toResult);
    });
  }

  /** Puts a question to one node at a time. `take` makes the caller's result of a receipt. */
  query<T>(
    resolved: ResolvedOptions,
    kind: QueryKind,
    buildMessage: QuerySpec['buildMessage'],
    toResult: (response: CallResponse) => T,
  ): Promise<T> {
    return runQuery(this.queries, resolved, kind, this.settings.follow, buildMessage).then(
      withOnReceipt(resolved, toResult),
    );
  }

  /**
   * Checks what every call has in common, before anything is registered. `isSaying`: the call tells what has become of something that this client was
   * given. That is allowed until the client has left. @throws ConcordError
   */
  checkCall(options: CallOptions | null | undefined, isAck = false): ResolvedOptions {
    if (this.#isClosed || (this.#closing !== undefined && !isAck))
      throw new ConcordError('CLOSED', 'the client is closed', { definite: true });
    if (options === undefined || options === null) return this.#defaultOptions;
    const resolved = resolveOptions(options, this.settings.timeout_ms);
    if (resolved.node !== '' && !this.links.isMember(resolved.node))
      throw new ConcordError('UNKNOWN_NODE', `unknown node ${resolved.node}`);
    return resolved;
  }

  /** The lane of `group`, for commands of the library itself. */
  lane(group: string): Lane {
    let lane = this.#lanes.get(group);
    if (lane === undefined) {
      lane = new Lane(group, this.session);
      this.#lanes.set(group, lane);
      if (this.session.isOpen) lane.beginSession(this.session.info.id);
    }
    return lane;
  }

  /** Ends a session: the present one, or one that a former process has left. */
  closeSession(session: number, timeout_ms: number, done: () => void): void {
    const operation = OPERATIONS['session.close'].number;
    const spec: CommandSpec = { operation, name: '', body: encode([session]), fence: '', toResult: fullResponse };
    this.lane(COORDINATION_GROUP).submitInternal(spec, timeout_ms, done);
  }

  /**
   * Leaves nothing half done. What waits for something ends at once. What this client has in hand goes back, and all that was decided is answered, if the
   * answers come in time. Then the session ends, if its group can be reached, and everything else.
   */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  /** Every call and every question ends: nobody will answer it. */
  abandonAll(message: string): void {
    for (const lane of this.#lanes.values()) lane.failAll('CLOSED', message);
    this.queries.abandonAll();
  }

  needsSession(): boolean {
    for (const lane of this.#lanes.values()) if (lane.unsentCount > 0) return true;
    return false;
  }

  onSessionOpened(session: number): void {
    for (const lane of this.#lanes.values()) lane.beginSession(session);
  }

  onSessionRejected(error: ConcordError): void {
    for (const lane of this.#lanes.values()) lane.rejectUnsent(error);
  }

  onSessionReady(): void {
    for (const lane of this.#lanes.values()) lane.wake();
  }

  onSessionLost(session: number): void {
    for (const lane of this.#lanes.values()) lane.endSession(`session ${session} has ended`);
  }

  onLinkDown(_link: Link, _wasUp: boolean, reason: CloseReason): void {
    // The removal of a user has ended their sessions, and this client can no longer log in to learn that.
    // A session's id is its index in the log of `c`. A later one belongs to a user who was created again.
    if (reason.error?.code === 'LOGIN_FAILED' && this.session.info.id <= Number(reason.error.details['removedAt'])) {
      this.session.markEnded(this.session.info.id);
      for (const service of this.#services) service.onUserRemoved?.(reason.error);
    }
    const failureCodes = this.links.all.map((link) => link.failure?.error?.code);
    if (failureCodes.every((code) => code !== undefined && FATAL_CONNECT_CODES.has(code)))
      this.#connecting?.reject(reason.error ?? new ConcordError('UNREACHABLE', reason.message));
  }

  onPush(link: Link, push: PushMessage): void {
    if (push.kind === 'outcome') this.#lanes.get(push.group)?.onOutcome(push, link);
    else if (push.kind === 'leaders' && this.links.shards > 0) this.#connecting?.resolve();
  }

  onLinksChanged(): void {
    for (const lane of this.#lanes.values()) lane.wake();
  }

  onLeaderChanged(group: string): void {
    for (const query of [...this.queries.inFlight]) if (query.dependsOnGroup(group)) query.wake();
    this.#lanes.get(group)?.wake();
  }

  async #close(): Promise<void> {
    const serviceShutdowns = this.#services.map((service) => service.onClosing?.());
    for (const lane of this.#lanes.values()) lane.abandonAcquisitions('CLOSED');
    for (const query of [...this.queries.inFlight]) if (query.isPlainRead) query.abandon('CLOSED');
    for (const service of this.#services) service.onDraining?.();
    await this.#drain();
    // A session that cannot be closed expires.
    if (this.session.isOpen && this.links.leaderLink(COORDINATION_GROUP) !== undefined)
      await new Promise<void>((resolve) => this.closeSession(this.session.info.id, SESSION_CLOSE_TIMEOUT_MS, resolve));
    this.#isClosed = true;
    this.session.close();
    this.abandonAll('the client was closed');
    await Promise.all(serviceShutdowns);
    for (const service of this.#services) service.onClosed?.();
    this.queries.stop();
  }

  /** Resolves when all that was asked is answered, or when no answer has come for too long. Also confirms what callers have received: it is theirs. */
  async #drain(): Promise<void> {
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
      void Promise.all([queriesDone, ...[...this.#lanes.values()].map((lane) => lane.drain())]).then(() => {
        this.timers.clear(timeoutTimer);
        resolve();
      });
    });
  }

  #unreachableError(): ConcordError {
    const { nodes, timeout_ms } = this.settings;
    const { text, details } = this.links.unreachableReason;
    const target = text === '' ? nodes.join(', ') : 'any node';
    return new ConcordError('UNREACHABLE', `no response from ${target} within ${timeout_ms} ms${text}`, { details });
  }
}
