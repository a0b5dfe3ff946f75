/**
 * A cache as a client of the cluster: the controller, with a connection of its own, so that the end of its session costs no lock. Every node runs one, and so
 * does a program with a near cache. The host uses callbacks only: in a node nothing may depend on when promises run.
 */
import { CallbackTimer, type TimerHeap } from '../../alarms.js';
import { encode } from '../../codec.js';
import type { CloseReason } from '../../connection.js';
import type { Env } from '../../env.js';
import { ConcordError } from '../../errors.js';
import { COORDINATION_GROUP } from '../../groups.js';
import { getOrInsert } from '../../maps.js';
import { CACHE_SESSION_TTL_MS, type LineState } from '../../services/cache.js';
import { CACHE_SESSION_MARKER } from '../../services/sessions.js';
import { shardGroupName, shardGroupNames, shardOf } from '../../shards.js';
import type { Link, PushMessage } from '../links/link.js';
import type { LinkPool, SendBlocker } from '../links/links.js';
import type { CommandSpec } from '../session/call.js';
import { type ClientService, ClusterConnection } from '../session/connection.js';
import { abandonedQueryError } from '../session/ending.js';
import type { HopTracer } from '../session/hops.js';
import type { Session } from '../session/session.js';
import type { SessionInfo } from '../session/types.js';
import type { CacheAction, ControllerSettings, GiveAction, TakeMode } from './actions.js';
import { CacheController } from './controller.js';
import type { CacheLine, LineRecord } from './line.js';
import { TakeWindow } from './take-window.js';
import { RecallWatch } from './watch.js';
import {
  decodeGiveResponse,
  decodeGrant,
  encodeGive,
  encodeRecover,
  encodeSave,
  encodeTake,
  LINE_OPERATIONS,
  type RecallNotice,
} from './wire.js';

/**
 * How long `close` waits for the end of the session, ms. In a program, and where the log takes nothing any more, it waits for the lines to be given back for as
 * long before that.
 */
const CLOSE_TIMEOUT_MS = 1000;
/** How long it waits for the end of the session where the log takes nothing any more, ms. */
const CUT_OFF_TIMEOUT_MS = 250;
/** Lines that one command can give back, and the bytes of their keys and values. */
const GIVE_LINES_MAX = 1000;
const GIVE_BYTES_MAX = 500_000;
/** A closing cache gives back so many lines, and the next ones once fewer are under way: a line that somebody waits for must not come behind all others. */
const CLOSE_BATCH_LINES = 2000;
/** Greatest size of the other fields of a line. */
const LINE_OVERHEAD_BYTES = 64;

/** Hears what becomes of the requests to a cache, and of its lines. */
export interface HostHandlers<R> {
  /** A read was answered, or a write was done. */
  onResult(request: R, record: LineRecord, state: LineState): void;
  /** The condition of a write does not hold, as `record` shows. */
  onConflict(request: R, record: LineRecord): void;
  onError(request: R, error: ConcordError): void;
  /** The cache has lost the line of `key`. */
  onLineDropped(key: string): void;
  /** The cache has a session. */
  onSessionOpened?(session: number): void;
  /** The session has ended. */
  onSessionEnded?(): void;
  /** `backup` has to keep a write. */
  replicate?(key: string, backup: number, record: LineRecord): void;
  /** The shard has this version. */
  onFlushed?(key: string, version: number): void;
  /** Where it is noted what is asked for a key; undefined where nobody wants to know. */
  traceFor?(key: string): HopTracer | undefined;
  /** The owners of these lines are gone, and their rows name this cache as backup. */
  onOrphans?(group: string, orphans: RecallNotice['orphans']): void;
}

export interface HostSettings extends ControllerSettings {
  readonly clientId: string;
  readonly cluster: string;
  /** Addresses to begin with. */
  readonly nodes: () => readonly string[];
}

/** Circumstances in which a cache is closed. */
export interface ClosePolicy {
  /** Other caches still need this one. */
  isNeeded(): boolean;
  /** The log takes nothing any more: nobody else could get the lines. */
  isCutOff(): boolean;
  /** How long to wait while the log takes something, ms. */
  readonly timeout_ms: number;
}

/** The cache of a program. */
const NEAR_CACHE_CLOSE_POLICY: ClosePolicy = {
  isNeeded: () => false,
  isCutOff: () => false,
  timeout_ms: CLOSE_TIMEOUT_MS,
};

export class CacheHost<R> implements ClientService {
  readonly alarms: TimerHeap;
  readonly links: LinkPool;
  readonly controller: CacheController<R>;
  readonly #connection: ClusterConnection;
  readonly #nodes: () => readonly string[];
  readonly #handlers: HostHandlers<R>;
  readonly #session: Session;
  /** The cache of a node always has a session, for it is the backup of others. */
  readonly #isNode: boolean;
  readonly #watches = new Map<string, RecallWatch>();
  readonly #takeWindows = new Map<string, TakeWindow>();
  readonly #tickTimer = new CallbackTimer(() => {
    this.withController((controller, now_ms) => controller.tick(now_ms));
  });
  #isDrainScheduled = false;
  #isStarted = false;
  /** The cache gives its lines back, and asks for no others. No further session follows. */
  #isClosing = false;
  /** The session is being ended: no line is sure any more. */
  #isEndingSession = false;
  #isClosed = false;
  /** Commands that give lines back and are not answered yet. */
  readonly #givesInFlight = new Map<CommandSpec, { readonly lines: number; readonly hasValues: boolean }>();

  constructor(settings: HostSettings, env: Env, handlers: HostHandlers<R>) {
    const { clientId, cluster } = settings;
    // `timeout_ms` is for calls of programs, and this cache makes none.
    const session = { clientId, ttl_ms: CACHE_SESSION_TTL_MS, follow: true, purpose: CACHE_SESSION_MARKER };
    this.#connection = new ClusterConnection({ ...session, cluster, nodes: [], timeout_ms: CACHE_SESSION_TTL_MS }, env);
    this.#connection.watch(this);
    this.alarms = this.#connection.timers;
    this.links = this.#connection.links;
    this.controller = new CacheController(settings);
    this.#nodes = settings.nodes;
    this.#handlers = handlers;
    this.#session = this.#connection.session;
    this.#isNode = settings.canOwn;
  }

  get session(): SessionInfo {
    return this.#session.info;
  }

  /** The line of `key`, if its value may be told at once. Every hit takes this path. `now_ms`: the present time, if the caller knows it. */
  tryHit(key: string, now_ms = this.alarms.now()): CacheLine<R> | undefined {
    return this.#session.hasValidLease(now_ms) ? this.controller.tryHit(key, now_ms) : undefined;
  }

  /** A read that was no hit. The answer comes later, never within the call. */
  read(key: string, request: R): void {
    if (this.#rejectIfClosing(request)) return;
    this.ensureSession();
    this.withController((controller, now_ms) => controller.read(key, request, now_ms));
  }

  write(key: string, change: Parameters<CacheController<R>['write']>[1], request: R): void {
    if (this.#rejectIfClosing(request)) return;
    this.ensureSession();
    this.withController((controller, now_ms) => controller.write(key, change, request, now_ms));
  }

  /** Runs `what` with the controller, and has the actions done that follow. */
  withController<T>(operation: (controller: CacheController<R>, now_ms: number) => T): T {
    const now_ms = this.alarms.now();
    // After a sleep of the machine, messages are read before any timer rings. The controller has to know first that its session may have ended.
    this.#session.hasValidLease(now_ms);
    const result = operation(this.controller, now_ms);
    this.#scheduleActions();
    return result;
  }

  /** Why nobody can be asked for `key` at the moment, or undefined. */
  obstacleTo(key: string): SendBlocker | undefined {
    return this.links.sendBlockerFor(this.links.shards === 0 ? COORDINATION_GROUP : this.#groupOf(key));
  }

  /** The cluster cannot have ended the session. */
  hasLease(): boolean {
    return this.#session.hasValidLease();
  }

  /** Other caches would have to wait for lines until the session has ended. */
  get holdsLines(): boolean {
    return this.controller.heldCount > 0 || this.#givesInFlight.size > 0 || this.controller.pendingGives.length > 0;
  }

  /** This process has values that their shards do not have. */
  get hasUnflushedWrites(): boolean {
    const isGiving = [...this.#givesInFlight.values()].some(({ hasValues }) => hasValues);
    return isGiving || this.controller.pendingGives.some(hasValue) || this.controller.history.linesByState.M > 0;
  }

  /** No value that was told is in the memory of this process alone. While the cache closes, the backup does not count either. */
  get areWritesSafe(): boolean {
    return this.#isClosing ? !this.hasUnflushedWrites : this.controller.isBackedUp;
  }

  /** Returns a function that tells whether all values have arrived that are being given to shards at this moment. */
  trackPendingFlushes(): () => boolean {
    const gives = [...this.#givesInFlight].filter(([, { hasValues }]) => hasValues);
    return () => !gives.some(([give]) => this.#givesInFlight.has(give));
  }

  /** Has every shard tell which lines to give back, and for which to answer as backup: a backup need not have a line of the shard itself. */
  watchAll(): void {
    for (const group of shardGroupNames(this.links.shards)) this.#watch(group);
  }

  /** Answers as backup of `owner` in one shard: writes down the records of that owner, and then frees its lines. */
  recover(
    group: string,
    owner: number,
    backedUp: ReadonlyMap<string, LineRecord>,
    onWritten: (key: string, version: number) => void,
    done: () => void,
  ): void {
    const records = [...backedUp].filter(([key]) => this.#groupOf(key) === group);
    do {
      const batch = records.splice(0, countFitting(records));
      const isLast = records.length === 0;
      const encodeBodyAt = (now_ms: number) => encodeRecover(owner, isLast, batch, now_ms);
      this.#persistRecords(
        group,
        { operation: LINE_OPERATIONS.recover, encodeBodyAt, mustRun: true },
        batch,
        onWritten,
        isLast ? done : () => {},
      );
    } while (records.length > 0);
  }

  /** Writes down the records that it has as backup of `owner`, whose lines stay as they are. Each shard gets one command after the other. */
  save(
    owner: number,
    backedUp: ReadonlyMap<string, LineRecord>,
    onWritten: (key: string, version: number) => void,
    done: () => void,
  ): void {
    const groups = new Map<string, [key: string, record: LineRecord][]>();
    for (const [key, record] of backedUp) getOrInsert(groups, this.#groupOf(key), () => []).push([key, record]);
    const sendNext = (group: string, records: [key: string, record: LineRecord][]) => {
      const batch = records.splice(0, countFitting(records));
      if (batch.length === 0) {
        groups.delete(group);
        if (groups.size === 0) done();
        return;
      }
      const encodeBodyAt = (now_ms: number) => encodeSave(owner, batch, now_ms);
      // The command is refused while a member is of the release before.
      const onEnd = (executed: boolean) => sendNext(group, executed ? records : []);
      this.#persistRecords(group, { operation: LINE_OPERATIONS.save, encodeBodyAt }, batch, onWritten, onEnd);
    };
    for (const [group, records] of [...groups]) {
      sendNext(group, records);
      // A leader that was handing over to the lost node takes commands again, and tells nobody.
      this.#connection.lane(group).skipBackoff();
    }
  }

  #persistRecords(
    group: string,
    command: Pick<CommandSpec, 'operation' | 'mustRun'> & { readonly encodeBodyAt: (now_ms: number) => Buffer },
    records: readonly (readonly [key: string, record: LineRecord])[],
    onWritten: (key: string, version: number) => void,
    onEnd: (executed: boolean) => void,
  ): void {
    const toResult = () => {
      for (const [key, { version }] of records) onWritten(key, version);
    };
    const [name = ''] = records[0] ?? [];
    const task: CommandSpec = { ...command, body: command.encodeBodyAt(this.alarms.now()), name, fence: '', toResult };
    this.#connection.lane(group).submitInternal(task, Number.POSITIVE_INFINITY, onEnd);
  }

  /** Ends a session that a former process of the same name has left. */
  closeSession(session: number, timeout_ms: number, done: () => void): void {
    this.#connection.closeSession(session, timeout_ms, done);
  }

  /** Runs a command of `c` in this session, for the node. `done` gets the result, or undefined when the command was not done or nobody knows. */
  runCommand(operation: number, body: Buffer, done: (value: unknown) => void): void {
    this.#submit(COORDINATION_GROUP, { operation, body, mustRun: true }, done);
  }

  /** Sends `line.reclaim` to a shard. `done` gets the number of lines, which is 0 if the command failed. */
  reclaim(group: string, session: number, asBackup: boolean, done: (lines: number) => void): void {
    this.#submit(group, { operation: LINE_OPERATIONS.reclaim, body: encode([session, asBackup]) }, (lines) =>
      done(Number(lines ?? 0)),
    );
  }

  /** Runs a command with no timeout. `done` receives its result, or undefined if it failed. */
  #submit(
    group: string,
    command: Pick<CommandSpec, 'operation' | 'body' | 'mustRun'>,
    done: (value: unknown) => void,
  ): void {
    let result: unknown;
    const toResult = ({ value }: { value: unknown }) => {
      result = value;
    };
    const task: CommandSpec = { ...command, name: '', fence: '', toResult };
    this.#connection.lane(group).submitInternal(task, Number.POSITIVE_INFINITY, () => done(result));
  }

  /** Gives all lines back, ends the session, and closes the connections. If nobody waits for the session of a node, it is left to expire. */
  close(done: () => void, policy: ClosePolicy = NEAR_CACHE_CLOSE_POLICY): void {
    const { isNeeded, isCutOff, timeout_ms } = policy;
    this.#isClosing = true;
    const start_ms = this.alarms.now();
    const pollTimer = new CallbackTimer(() => {
      let inFlight = 0;
      for (const { lines } of this.#givesInFlight.values()) inFlight += lines;
      if (inFlight < CLOSE_BATCH_LINES)
        this.withController((controller, now_ms) => controller.evictAll(now_ms, CLOSE_BATCH_LINES));
      const isUnavailable = isCutOff();
      const isWaiting = isNeeded() || this.hasUnflushedWrites || (this.holdsLines && !isUnavailable);
      const limit_ms = isUnavailable ? CLOSE_TIMEOUT_MS : timeout_ms;
      if (isWaiting && this.alarms.now() < start_ms + limit_ms) this.alarms.set(pollTimer, 5);
      else this.#endSession(done, isUnavailable);
    });
    if (this.#isStarted && !this.#isClosed) pollTimer.fire();
    else this.#endSession(done, true);
  }

  /** Closes the connections at once, and tells nobody. */
  halt(): void {
    this.#isClosed = true;
    this.#connection.queries.stop();
  }

  // ---- the session

  needsSession(): boolean {
    return !this.#isClosing && !this.#isClosed && (this.#isNode || this.controller.hasWaitingRequests);
  }

  onSessionOpened(session: number): void {
    for (const watch of this.#watches.values()) watch.start(session);
    this.#handlers.onSessionOpened?.(session);
  }

  onSessionRejected(error: ConcordError): void {
    for (const request of this.controller.abandonRequests()) this.#handlers.onError(request, error);
  }

  onSessionSuspended(): void {
    this.controller.onLeaseUncertain();
  }

  onSessionRenewed(): void {
    if (this.#isEndingSession) return;
    this.withController((controller, now_ms) => controller.onLeaseValid(now_ms));
  }

  onSessionLost(): void {
    for (const watch of this.#watches.values()) watch.stop();
    this.#dropTakes();
    this.withController((controller, now_ms) => controller.onSessionEnded(now_ms));
    this.#handlers.onSessionEnded?.();
  }

  // ---- the links

  onLinkDown(link: Link, _wasUp: boolean, reason: CloseReason): void {
    for (const watch of this.#watches.values()) watch.onLinkDown(link);
    // The user or the secret was removed, so no recall can arrive, and the lease would allow hits for 2 s more.
    if (!this.#isNode && reason.error?.code === 'LOGIN_FAILED')
      this.withController((controller, now_ms) => controller.evictAll(now_ms));
  }

  onPush(_link: Link, news: PushMessage): void {
    if (news.kind === 'recalls') {
      if (news.session === this.#session.info.id) this.#onRecalls(news.group, news);
    } else if (news.kind === 'leaders') this.#scheduleActions();
  }

  onLinksChanged(): void {
    for (const watch of this.#watches.values()) watch.ensureSubscribed();
  }

  onLeaderChanged(group: string): void {
    this.#watches.get(group)?.ensureSubscribed();
  }

  // ---- what the controller wants done

  /** Connects, and opens a session unless there is one. */
  ensureSession(): void {
    if (this.#isClosing || this.#isClosed) return;
    if (!this.#isStarted) {
      this.#isStarted = true;
      this.links.start(this.#nodes());
    }
    this.#session.ensureOpen();
  }

  /** Does the actions at the end of the turn, so that each shard gets all of them in one command. */
  #scheduleActions(): void {
    if (this.#isDrainScheduled || this.#isClosed) return;
    this.#isDrainScheduled = true;
    this.alarms.defer(() => {
      this.#isDrainScheduled = false;
      if (!this.#isClosed) this.#runActions();
    });
  }

  #runActions(): void {
    // Before a node has told how many shards there are, nobody knows whom to ask.
    if (this.links.shards === 0) return;
    const gives = new Map<string, GiveAction[]>();
    for (const action of this.controller.drainActions()) {
      if (action.kind === 'give') getOrInsert(gives, this.#groupOf(action.key), () => []).push(action);
      else if (action.kind === 'take') {
        const group = this.#groupOf(action.key);
        // Keep the order of the controller: a line is given back before it is asked for again.
        this.#sendGives(group, gives);
        this.#queueTake(group, action.key, action.mode, action.backup);
      } else this.#notifyHandlers(action);
    }
    for (const group of [...gives.keys()]) this.#sendGives(group, gives);
    const due_ms = this.controller.deadline();
    if (due_ms === Number.POSITIVE_INFINITY) this.alarms.clear(this.#tickTimer);
    else this.alarms.set(this.#tickTimer, due_ms - this.alarms.now());
  }

  #notifyHandlers(action: Exclude<CacheAction<R>, { kind: 'take' | 'give' }>): void {
    switch (action.kind) {
      case 'tell':
        this.#handlers.onResult(action.request, action.record, action.state);
        return;
      case 'refuse':
        this.#handlers.onConflict(action.request, action.record);
        return;
      case 'drop':
        this.#handlers.onError(action.request, sessionExpiredError(action.definite));
        return;
      case 'invalidated':
        this.#handlers.onLineDropped(action.key);
        return;
      case 'record':
        this.#handlers.replicate?.(action.key, action.backup, action.record);
        return;
      default:
        action satisfies never;
    }
  }

  #queueTake(group: string, key: string, mode: TakeMode, backup: number): void {
    this.#watch(group);
    const takeWindow = this.#takeWindows.get(group) ?? new TakeWindow(this.alarms);
    this.#takeWindows.set(group, takeWindow);
    takeWindow.add(() => this.#sendTake(takeWindow, group, key, mode, backup));
  }

  /** A take that is sent in a later session would get a line that the controller no longer expects. */
  #dropTakes(): void {
    for (const takeWindow of this.#takeWindows.values()) takeWindow.stop();
    this.#takeWindows.clear();
  }

  #sendTake(takeWindow: TakeWindow, group: string, key: string, mode: TakeMode, backup: number): void {
    const task: CommandSpec = {
      operation: LINE_OPERATIONS.take,
      name: key,
      body: encodeTake(mode, backup),
      fence: '',
      tracer: this.#handlers.traceFor?.(key),
      toResult: ({ value }) => {
        const grant = decodeGrant(value);
        this.withController((controller, now_ms) => controller.onGrant(key, grant, now_ms));
      },
    };
    this.#connection.lane(group).submitInternal(task, Number.POSITIVE_INFINITY, (_, error) => {
      // After the end of the session nothing is left to do.
      if (error?.code === 'SESSION_EXPIRED' || error?.code === 'CLOSED') {
        takeWindow.releaseSlot();
        return;
      }
      takeWindow.onResponse(error?.code === 'WAIT_LIMIT');
      if (error === undefined) return;
      // Only this attempt has failed. The requests have deadlines of their own.
      if (error.code === 'DEADLINE' || error.code === 'WAIT_LIMIT')
        this.withController((controller, now_ms) => controller.onGrantTimeout(key, now_ms));
      else for (const request of this.controller.onGrantRejected(key)) this.#handlers.onError(request, error);
    });
  }

  #sendGives(group: string, byShard: Map<string, GiveAction[]>): void {
    const gives = byShard.get(group) ?? [];
    byShard.delete(group);
    while (gives.length > 0) {
      const count = countFitting(gives.map(({ key, record }) => [key, record]));
      this.#sendGiveBatch(group, gives.splice(0, count));
    }
  }

  /** Where it is noted what is asked for the first of these keys that somebody traces: a write without a backup is answered once the row has it. */
  #firstTrace(gives: readonly GiveAction[]): HopTracer | undefined {
    for (const { key } of gives) {
      const hops = this.#handlers.traceFor?.(key);
      if (hops !== undefined) return hops;
    }
    return undefined;
  }

  #sendGiveBatch(group: string, gives: readonly GiveAction[]): void {
    const task: CommandSpec = {
      operation: LINE_OPERATIONS.give,
      name: gives[0]?.key ?? '',
      tracer: this.#firstTrace(gives),
      body: encodeGive(gives, this.alarms.now()),
      // A retry with the original remaining time would extend the key's life by the time that the command has waited.
      encodeBodyAt: gives.some(hasExpiry) ? (now_ms) => encodeGive(gives, now_ms) : undefined,
      fence: '',
      mustRun: true,
      toResult: ({ value }) => this.#onGiveResponse(gives, decodeGiveResponse(value)),
    };
    this.#givesInFlight.set(task, { lines: gives.length, hasValues: gives.some(hasValue) });
    this.#connection.lane(group).submitInternal(task, Number.POSITIVE_INFINITY, () => this.#givesInFlight.delete(task));
  }

  #onGiveResponse(gives: readonly GiveAction[], accepted: readonly boolean[]): void {
    this.withController((controller, now_ms) => {
      for (const [i, { key, grant, keep, backup, record }] of gives.entries()) {
        if (record === null || !accepted[i]) continue;
        if (keep === 'E') controller.onFlushed(key, grant, record.version, backup, now_ms);
        this.#handlers.onFlushed?.(key, record.version);
      }
    });
  }

  #onRecalls(group: string, { recalls, orphans }: RecallNotice): void {
    if (orphans.length > 0) this.#handlers.onOrphans?.(group, orphans);
    this.withController((controller, now_ms) => {
      for (const [key, grant, to] of recalls) controller.onRecall(key, grant, to === 0 ? 'I' : 'S', now_ms);
    });
  }

  #groupOf(key: string): string {
    return shardGroupName(shardOf(key, this.links.shards));
  }

  /** Has the shard tell which lines others wait for. */
  #watch(group: string): void {
    if (this.#watches.has(group)) return;
    const watch = new RecallWatch(group, this.#connection.queries, (recalls) => this.#onRecalls(group, recalls));
    this.#watches.set(group, watch);
    if (this.#session.isOpen) watch.start(this.#session.info.id);
  }

  #rejectIfClosing(request: R): boolean {
    if (!this.#isClosing) return false;
    const error = new ConcordError('CLOSED', 'the cache is closing', { definite: true });
    this.alarms.defer(() => this.#handlers.onError(request, error));
    return true;
  }

  /** `isVain`: the log takes nothing any more, so most likely the session cannot be ended. */
  #endSession(done: () => void, isCutOff: boolean): void {
    if (this.#isClosed) {
      done();
      return;
    }
    const finish = () => {
      this.#session.stopRenewing();
      this.#dropTakes();
      this.#connection.abandonAll('the cache was closed');
      // Some requests have their answers, and only wait for the end of the turn.
      for (const action of this.controller.drainActions())
        if (action.kind !== 'take' && action.kind !== 'give') this.#notifyHandlers(action);
      for (const request of this.controller.abandonRequests())
        this.#handlers.onError(request, abandonedQueryError('CLOSED', true));
      this.halt();
      done();
    };
    const canLeaveToExpire = this.#isNode && !this.holdsLines && !this.controller.isAwaitingGrant;
    if (canLeaveToExpire || !this.#session.isOpen || this.links.leaderLink(COORDINATION_GROUP) === undefined) {
      finish();
      return;
    }
    this.#isEndingSession = true;
    this.controller.onLeaseUncertain();
    this.closeSession(this.#session.info.id, isCutOff ? CUT_OFF_TIMEOUT_MS : CLOSE_TIMEOUT_MS, finish);
  }
}

function hasValue({ record }: GiveAction): boolean {
  return record !== null;
}

function hasExpiry({ record }: GiveAction): boolean {
  return record !== null && record.until_ms !== Number.POSITIVE_INFINITY;
}

/** How many of the first lines fit into one command: at least one. */
function countFitting(lines: readonly (readonly [key: string, record: LineRecord | null])[]): number {
  let bytes = 0;
  const end = lines.findIndex(([key, record], i) => {
    bytes += LINE_OVERHEAD_BYTES + Buffer.byteLength(key) + (record?.value?.length ?? 0);
    return i > 0 && (i === GIVE_LINES_MAX || bytes > GIVE_BYTES_MAX);
  });
  return end < 0 ? lines.length : end;
}

function sessionExpiredError(definite: boolean): ConcordError {
  const message = 'the session of the cache expired';
  return definite
    ? new ConcordError('RETRY', `${message} before the request ran`)
    : new ConcordError('TIMEOUT', `${message}; the write may have taken effect`);
}
