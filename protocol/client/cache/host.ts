/**
 * Connects a cache controller to the cluster. Every node runs a host, and so does an application with a near cache. A
 * near cache has its own connection, so that the expiry of its session releases none of the application's locks. The
 * host uses only callbacks, because a node must not depend on when promises run.
 */

import type { CacheAction, CacheControllerSettings, GiveAction, TakeMode } from '../../coherence/actions.js';
import type { CacheLine, LineRecord } from '../../coherence/cache-line.js';
import { CacheController } from '../../coherence/controller.js';
import {
  decodeGiveResponse,
  decodeGrant,
  encodeForwardedWrite,
  encodeGive,
  encodeRecover,
  encodeSave,
  encodeTake,
  LINE_OPERATIONS,
  type RecallNotice,
} from '../../coherence/wire.js';
import { encode } from '../../encoding/codec.js';
import { ConcordError } from '../../errors.js';
import type { Env } from '../../platform/env.js';
import { CallbackTimer, type TimerHeap } from '../../platform/timer-heap.js';
import { type FieldsOf, OPERATIONS } from '../../schema/operations.js';
import { COORDINATION_GROUP } from '../../schema/routing.js';
import { CACHE_SESSION_TTL_MS, type LineState } from '../../schema/services/cache.js';
import { CACHE_SESSION_MARKER } from '../../schema/services/sessions.js';
import { shardGroupName, shardGroupNames, shardOf } from '../../schema/shards.js';
import { addCount, getOrInsert } from '../../util/maps.js';
import type { CloseReason } from '../../wire/connection.js';
import type { Link, PushMessage } from '../links/link.js';
import type { LinkPool, SendBlocker } from '../links/links.js';
import type { CommandSpec } from '../session/calls/call.js';
import { abandonedQueryError } from '../session/calls/call-errors.js';
import type { HopTracer } from '../session/calls/hop-tracer.js';
import { type ClientService, ClusterConnection } from '../session/connection.js';
import { submitCommand } from '../session/internal-command.js';
import type { Lane } from '../session/lanes/lane.js';
import type { Wait } from '../session/lanes/wait-verifier.js';
import type { Session } from '../session/session.js';
import type { SessionInfo } from '../session/types.js';
import { RecallWatch } from './recall-watch.js';
import { TakeWindow } from './take-window.js';

/** Timeout for ending the session. Also for relinquishing cache lines, in a near cache or if the log is unwritable. */
const CLOSE_TIMEOUT_MS = 1000;
/** How long `close` waits for the session to end if the Raft log accepts no writes. */
const UNWRITABLE_CLOSE_TIMEOUT_MS = 250;
/** Limits of one command that relinquishes cache lines: their number, and the size of their keys and values. */
const LINES_PER_GIVE_MAX = 1000;
const BYTES_PER_GIVE_MAX = 500_000;
/** A closing cache relinquishes this many cache lines at a time, so that a recalled one is not queued behind all. */
const CLOSE_BATCH_LINES = 2000;
/** If a closing cache cannot send `line.release` within this time, it begins to relinquish its lines in batches. */
const RELEASE_WAIT_MS = 500;
/** Maximum encoded size of a cache line, excluding its key and value. */
const LINE_OVERHEAD_BYTES = 64;
/** Sending a smaller value to the backup replica again costs about as much as finding the repetition. */
const REPEATED_VALUE_BYTES_MIN = 1024;

/** Callbacks for the results of a cache's requests, and for changes to its cache lines and session. */
export interface CacheHostHandlers<R> {
  /** Called when a read has its value or a write has completed. */
  onResult(request: R, record: LineRecord, state: LineState): void;
  /** Called when a conditional write fails. `record` is the key's current value and version. */
  onConflict(request: R, record: LineRecord): void;
  onError(request: R, error: ConcordError): void;
  onLineDropped?(key: string): void;
  /** Called when the lease or the state of a cache line may have changed. */
  onChanged?(): void;
  onSessionOpened?(session: number): void;
  onSessionEnded?(): void;
  /** Called with the shard's result for a write that went through the log, or with the error of that command. */
  onForwarded?(request: R, outcome: { readonly value: unknown } | ConcordError): void;
  /** Must send a write to the backup replica whose session is `backup`. */
  sendToBackup?(key: string, backup: number, record: LineRecord): void;
  /** Called when the key's shard has stored `version`. */
  onFlushed?(key: string, version: number): void;
  /** Returns the trace that records the requests for `key`, or undefined if the key is not being traced. */
  traceFor?(key: string): HopTracer | undefined;
  /** Called with the cache lines whose owner's session has ended and whose backup replica is this cache. */
  onOrphanedLines?(group: string, orphans: RecallNotice['orphans']): void;
}

type ForwardAction<R> = Extract<CacheAction<R>, { kind: 'forward' }>;
type RecordAction = Extract<CacheAction<unknown>, { kind: 'record' }>;

interface CacheConnectionSettings {
  readonly clientId: string;
  readonly cluster: string;
  /** For a near cache: the links of its client. */
  readonly mainLinks?: LinkPool;
}

/** A given `connection` must come from `createCacheConnection`. The host starts and stops it. */
export type CacheHostSettings = CacheControllerSettings & {
  /** Returns the seed addresses for the first connection. */
  readonly nodes: () => readonly string[];
} & (CacheConnectionSettings | { readonly connection: ClusterConnection });

/** Determines how long a closing cache waits before it ends its session. */
export interface ClosePolicy {
  isNeededByPeers(): boolean;
  /** True if the Raft log accepts no writes, so that no other cache could acquire this cache's keys. */
  isLogUnwritable(): boolean;
  /** Maximum wait while the Raft log accepts writes. */
  readonly timeout_ms: number;
}

const NEAR_CACHE_CLOSE_POLICY: ClosePolicy = {
  isNeededByPeers: () => false,
  isLogUnwritable: () => false,
  timeout_ms: CLOSE_TIMEOUT_MS,
};

export class CacheHost<R> implements ClientService {
  readonly timers: TimerHeap;
  readonly links: LinkPool;
  readonly controller: CacheController<R>;
  readonly #connection: ClusterConnection;
  readonly #nodes: () => readonly string[];
  readonly #handlers: CacheHostHandlers<R>;
  readonly #session: Session;
  /** True for a node's cache, which always keeps a session open because it is the backup replica of other caches. */
  readonly #isNodeCache: boolean;
  readonly #recallWatchByShard = new Map<string, RecallWatch>();
  readonly #takeWindows = new Map<string, TakeWindow>();
  readonly #tickTimer = new CallbackTimer(() => {
    this.withController((controller, now_ms) => controller.tick(now_ms));
  });
  #isDrainScheduled = false;
  #isStarted = false;
  /** True once the cache is relinquishing its cache lines. It then requests no others and opens no new session. */
  #isClosing = false;
  /** True once the session is being ended or its lines released. A lease renewal must not make the cache usable again. */
  #isEndingSession = false;
  /** The progress of `line.release`. */
  #release: 'unsent' | 'sent' | 'done' | 'failed' = 'unsent';
  #isClosed = false;
  readonly #givesInFlight = new Map<CommandSpec, { readonly lines: number; readonly hasValues: boolean }>();
  readonly #giveCountByKey = new Map<string, number>();
  #forwardsInFlight = 0;
  /** The forwarded writes that wait in a `TakeWindow`. */
  readonly #unsentForwards = new Set<R>();

  constructor(settings: CacheHostSettings, env: Env, handlers: CacheHostHandlers<R>) {
    this.#connection = 'connection' in settings ? settings.connection : createCacheConnection(settings, env);
    this.#connection.watch(this);
    this.timers = this.#connection.timers;
    this.links = this.#connection.links;
    this.controller = new CacheController(settings);
    this.#nodes = settings.nodes;
    this.#handlers = handlers;
    this.#session = this.#connection.session;
    this.#isNodeCache = settings.canOwn;
  }

  get session(): SessionInfo {
    return this.#session.info;
  }

  /** Returns the cache line if a read can use its value immediately. This is the hot path of every cache hit. */
  tryHit(key: string, now_ms = this.timers.now(), isForWrite = false): CacheLine<R> | undefined {
    return this.#session.hasValidLease(now_ms) ? this.controller.tryHit(key, now_ms, isForWrite) : undefined;
  }

  /** Queues a read that missed the cache. The handlers always get the result asynchronously. */
  read(key: string, request: R, isForWrite = false): void {
    if (this.#rejectIfClosing(request)) return;
    this.ensureSession();
    this.withController((controller, now_ms) => controller.read(key, request, now_ms, isForWrite));
  }

  write(key: string, change: Parameters<CacheController<R>['write']>[1], request: R): void {
    if (this.#rejectIfClosing(request)) return;
    this.ensureSession();
    this.withController((controller, now_ms) => controller.write(key, change, request, now_ms));
  }

  /** Runs `operation` on the controller, and schedules the actions that result. */
  withController<T>(operation: (controller: CacheController<R>, now_ms: number) => T): T {
    const now_ms = this.timers.now();
    // After the machine wakes, messages arrive before timers fire, so first check whether the session may have expired.
    this.#session.hasValidLease(now_ms);
    const result = operation(this.controller, now_ms);
    this.#scheduleActions();
    return result;
  }

  /** Returns the lane to the shard of `key`, or undefined until a node has reported the number of shards. */
  laneOf(key: string): Lane | undefined {
    return this.links.shards === 0 ? undefined : this.#connection.lane(this.#shardNameOf(key));
  }

  sendBlockerForKey(key: string): SendBlocker | undefined {
    return this.links.sendBlockerFor(this.links.shards === 0 ? COORDINATION_GROUP : this.#shardNameOf(key));
  }

  hasLease(): boolean {
    return this.#session.hasValidLease();
  }

  /** True if other caches would have to wait for this cache's session to end before they get some of its keys. */
  get holdsLines(): boolean {
    if (this.#release === 'done') return false;
    return this.controller.heldLineCount > 0 || this.#givesInFlight.size > 0 || this.controller.pendingGives.length > 0;
  }

  get hasUnflushedWrites(): boolean {
    const isGiving = [...this.#givesInFlight.values()].some(({ hasValues }) => hasValues);
    return isGiving || this.controller.pendingGives.some(hasValue) || this.controller.history.linesByState.M > 0;
  }

  /** True if no acknowledged write exists only in this process. During `close`, all writes must be in the shards. */
  get areWritesSafe(): boolean {
    return this.#isClosing ? !this.hasUnflushedWrites : this.controller.isBackedUp;
  }

  /** True while a command that flushes or relinquishes the key's cache line is in flight. */
  isGiving(key: string): boolean {
    return this.#giveCountByKey.has(key);
  }

  /** Returns a predicate that is true once all write-backs that are currently in flight have finished. */
  trackPendingFlushes(): () => boolean {
    const gives = [...this.#givesInFlight].filter(([, { hasValues }]) => hasValues);
    return () => !gives.some(([give]) => this.#givesInFlight.has(give));
  }

  /** Returns a predicate that is true once the commands that currently flush or relinquish cache lines have finished. */
  trackPendingGives(): () => boolean {
    const gives = [...this.#givesInFlight.keys()];
    return () => !gives.some((give) => this.#givesInFlight.has(give));
  }

  /** Subscribes to recalls and recovery requests of all shards, because a backup replica may hold no key of a shard. */
  watchAllShards(): void {
    for (const group of shardGroupNames(this.links.shards)) this.#subscribeToRecalls(group);
  }

  /** As backup replica of the ended session `owner`, writes its records to one shard and frees its cache lines. */
  recoverOrphanedLines(
    group: string,
    owner: number,
    backedUp: ReadonlyMap<string, LineRecord>,
    onWritten: (key: string, version: number) => void,
    done: () => void,
  ): void {
    const records = [...backedUp].filter(([key]) => this.#shardNameOf(key) === group);
    do {
      const batch = records.splice(0, countLinesPerCommand(records));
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

  /** As backup replica of `owner`, writes the backed-up values to their shards. `owner` keeps its cache lines. */
  saveBackedUpRecords(
    owner: number,
    backedUp: ReadonlyMap<string, LineRecord>,
    onWritten: (key: string, version: number) => void,
    done: () => void,
  ): void {
    const groups = new Map<string, [key: string, record: LineRecord][]>();
    for (const [key, record] of backedUp) getOrInsert(groups, this.#shardNameOf(key), () => []).push([key, record]);
    const sendNext = (group: string, records: [key: string, record: LineRecord][]) => {
      const batch = records.splice(0, countLinesPerCommand(records));
      if (batch.length === 0) {
        groups.delete(group);
        if (groups.size === 0) done();
        return;
      }
      const encodeBodyAt = (now_ms: number) => encodeSave(owner, batch, now_ms);
      // After a failure of `line.save`, the remaining records would fail too.
      const onEnd = (executed: boolean) => sendNext(group, executed ? records : []);
      this.#persistRecords(group, { operation: LINE_OPERATIONS.save, encodeBodyAt }, batch, onWritten, onEnd);
    };
    for (const [group, records] of [...groups]) {
      sendNext(group, records);
      // A leader that was transferring leadership to the failed node accepts commands again without notifying clients.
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
    const task: CommandSpec = { ...command, body: command.encodeBodyAt(this.timers.now()), name, fence: '', toResult };
    this.#connection.lane(group).submitInternal(task, Number.POSITIVE_INFINITY, onEnd);
  }

  /** Ends a session, such as one that an earlier process with the same client ID left open. */
  closeSession(session: number, timeout_ms: number, done: () => void): void {
    this.#connection.closeSession(session, timeout_ms, done);
  }

  /** Sends `line.reclaim` for a backup replica. `done` gets the number of freed cache lines, or 0 after a failure. */
  freeOrphanedLines(group: string, backup: number, done: (lines: number) => void): void {
    submitCommand(
      this.#connection,
      group,
      { operation: LINE_OPERATIONS.reclaim, body: encode([backup, true]) },
      (lines) => done(Number(lines ?? 0)),
    );
  }

  /** Sends `line.evict`. `done` is also called after a failure. */
  evictKeys(group: string, plan: FieldsOf<'line.evict'>, done: () => void): void {
    const { number: operation, argument } = OPERATIONS['line.evict'];
    // The command must not wait behind the writes for which it makes room.
    submitCommand(
      this.#connection,
      group,
      { operation, body: encode(argument.toTuple(plan)), order: 'independent' },
      done,
    );
  }

  /** Relinquishes all cache lines, ends the session and disconnects. A node lets an unneeded session expire. */
  close(done: () => void, policy: ClosePolicy = NEAR_CACHE_CLOSE_POLICY): void {
    const { isNeededByPeers, isLogUnwritable, timeout_ms } = policy;
    this.#isClosing = true;
    const start_ms = this.timers.now();
    const pollTimer = new CallbackTimer(() => {
      this.#relinquishLines(this.#isNodeCache && this.timers.now() < start_ms + RELEASE_WAIT_MS);
      const isUnavailable = isLogUnwritable();
      const needsLog = this.holdsLines || this.#forwardsInFlight > 0;
      const isWaiting = isNeededByPeers() || this.hasUnflushedWrites || (needsLog && !isUnavailable);
      const limit_ms = isUnavailable ? CLOSE_TIMEOUT_MS : timeout_ms;
      if (isWaiting && this.timers.now() < start_ms + limit_ms) this.timers.set(pollTimer, 5);
      else this.#endSession(done, isUnavailable);
    });
    if (this.#isStarted && !this.#isClosed) pollTimer.fire();
    else this.#endSession(done, true);
  }

  /** One step of `close`: writes the dirty cache lines back, and releases the others or relinquishes a batch of them. */
  #relinquishLines(awaitsRelease: boolean): void {
    if (this.#canRelease) this.#releaseAllLines();
    if (this.#release === 'sent' || this.#release === 'done') return;
    const cleanLines_max = awaitsRelease && this.#release === 'unsent' ? 0 : CLOSE_BATCH_LINES;
    let inFlight = 0;
    for (const { lines } of this.#givesInFlight.values()) inFlight += lines;
    if (inFlight < CLOSE_BATCH_LINES)
      this.withController((controller, now_ms) => controller.evictAll(now_ms, cleanLines_max));
  }

  get #canRelease(): boolean {
    if (!this.#isNodeCache || this.#release !== 'unsent' || this.controller.heldLineCount === 0) return false;
    return !this.hasUnflushedWrites && !this.controller.isAwaitingGrant;
  }

  #releaseAllLines(): void {
    this.#release = 'sent';
    this.#stopServing();
    // A shard that this cache has never used may be unavailable, and must not delay the shutdown.
    let remaining = this.#takeWindows.size;
    for (const group of this.#takeWindows.keys())
      submitCommand(
        this.#connection,
        group,
        { operation: LINE_OPERATIONS.release, body: encode([]), mustRun: true },
        (result) => {
          if (result === undefined) this.#release = 'failed';
          else if (--remaining === 0) this.#release = 'done';
        },
      );
  }

  #stopServing(): void {
    this.#isEndingSession = true;
    this.controller.onLeaseUncertain();
  }

  /** Closes the connections immediately, without notifying the cluster. */
  halt(): void {
    this.#isClosed = true;
    this.#connection.queries.stop();
  }

  // ---- session events

  needsSession(): boolean {
    return !this.#isClosing && !this.#isClosed && (this.#isNodeCache || this.controller.hasWaitingRequests);
  }

  onSessionOpened(session: number): void {
    for (const watch of this.#recallWatchByShard.values()) watch.start(session);
    this.#handlers.onSessionOpened?.(session);
  }

  onSessionRejected(error: ConcordError): void {
    for (const request of this.controller.abandonRequests()) this.#handlers.onError(request, error);
  }

  onSessionSuspended(): void {
    this.controller.onLeaseUncertain();
    this.#handlers.onChanged?.();
  }

  onSessionRenewed(): void {
    if (this.#isEndingSession) return;
    this.withController((controller, now_ms) => controller.onLeaseValid(now_ms));
  }

  onSessionLost(): void {
    for (const watch of this.#recallWatchByShard.values()) watch.stop();
    this.#dropQueuedTakes();
    this.withController((controller, now_ms) => controller.onSessionEnded(now_ms));
    this.#handlers.onSessionEnded?.();
  }

  // ---- connection events

  onLinkDown(link: Link, _wasUp: boolean, reason: CloseReason): void {
    for (const watch of this.#recallWatchByShard.values()) watch.onLinkDown(link);
    // The user or secret was removed, so no recall can arrive. Evict now, or the lease would allow hits for 2 s more.
    if (!this.#isNodeCache && reason.error?.code === 'LOGIN_FAILED')
      this.withController((controller, now_ms) => controller.evictAll(now_ms));
  }

  onPush(_link: Link, push: PushMessage): void {
    if (push.kind === 'recalls') {
      if (push.session === this.#session.info.id) this.#onRecalls(push.group, push);
    } else if (push.kind === 'leaders') this.#scheduleActions();
  }

  onLinksChanged(): void {
    for (const watch of this.#recallWatchByShard.values()) watch.ensureSubscribed();
  }

  onLeaderChanged(group: string): void {
    this.#recallWatchByShard.get(group)?.ensureSubscribed();
  }

  *listWaits(): Iterable<Wait> {
    for (const watch of this.#recallWatchByShard.values()) yield* watch.listWaits();
  }

  // ---- execution of the controller's actions

  /** Connects and opens a session, unless the cache already has one or is closing. */
  ensureSession(): void {
    if (this.#isClosing || this.#isClosed) return;
    if (!this.#isStarted) {
      this.#isStarted = true;
      this.links.start(this.#nodes());
    }
    this.#session.ensureOpen();
  }

  /** Defers the actions to the end of the loop iteration, so that each shard gets them in one batch. */
  #scheduleActions(): void {
    if (this.#isDrainScheduled || this.#isClosed) return;
    this.#isDrainScheduled = true;
    this.timers.defer(() => {
      this.#isDrainScheduled = false;
      if (!this.#isClosed) this.#runActions();
    });
  }

  #runActions(): void {
    // Keys cannot be mapped to shards until a node has reported the number of shards.
    if (this.links.shards === 0) return;
    const gives = new Map<string, GiveAction[]>();
    for (const action of withoutRepeatedValues(this.controller.drainActions())) {
      if (action.kind === 'give') getOrInsert(gives, this.#shardNameOf(action.key), () => []).push(action);
      else if (action.kind === 'take') {
        const group = this.#shardNameOf(action.key);
        // Preserve the controller's order: a cache line must be relinquished before it is requested again.
        this.#sendGives(group, gives);
        this.#queueTake(group, action.key, action.mode, action.backup);
      } else if (action.kind === 'forward') {
        const group = this.#shardNameOf(action.key);
        this.#sendGives(group, gives);
        this.#queueForward(group, action);
      } else this.#notifyHandlers(action);
    }
    for (const group of [...gives.keys()]) this.#sendGives(group, gives);
    this.#handlers.onChanged?.();
    const due_ms = this.controller.deadline();
    if (due_ms === Number.POSITIVE_INFINITY) this.timers.clear(this.#tickTimer);
    else this.timers.set(this.#tickTimer, due_ms - this.timers.now());
  }

  #notifyHandlers(action: Exclude<CacheAction<R>, { kind: 'take' | 'give' }>): void {
    switch (action.kind) {
      case 'respond':
        this.#handlers.onResult(action.request, action.record, action.state);
        return;
      case 'conflict':
        this.#handlers.onConflict(action.request, action.record);
        return;
      case 'drop':
        this.#handlers.onError(action.request, sessionExpiredError(action.definite));
        return;
      case 'forward':
        this.#handlers.onError(action.request, abandonedQueryError('CLOSED', true));
        return;
      case 'invalidated':
        this.#handlers.onLineDropped?.(action.key);
        return;
      case 'record':
        this.#handlers.sendToBackup?.(action.key, action.backup, action.record);
        return;
      default:
        action satisfies never;
    }
  }

  #queueForward(group: string, action: ForwardAction<R>): void {
    const takeWindow = this.#takeWindowOf(group);
    this.#unsentForwards.add(action.request);
    takeWindow.add(() => this.#sendForward(takeWindow, group, action));
  }

  #sendForward(takeWindow: TakeWindow, group: string, { key, change, request }: ForwardAction<R>): void {
    this.#unsentForwards.delete(request);
    const { operation, body } = encodeForwardedWrite(change);
    const toResult = (response: { readonly value: unknown }) => this.#handlers.onForwarded?.(request, response);
    const task: CommandSpec = {
      operation,
      name: key,
      body,
      fence: '',
      // The error of a conflict must have the key's value, for which the result of a batch may have no room.
      isUnbatched: 'condition' in change && change.condition !== null,
      tracer: this.#handlers.traceFor?.(key),
      toResult,
    };
    this.#forwardsInFlight++;
    this.#connection.lane(group).submitInternal(task, Number.POSITIVE_INFINITY, (_, error) => {
      this.#forwardsInFlight--;
      if (error?.code === 'SESSION_EXPIRED' || error?.code === 'CLOSED') takeWindow.releaseSlot();
      else takeWindow.onResponse(error?.code === 'WAIT_LIMIT');
      if (error !== undefined) this.#handlers.onForwarded?.(request, error);
    });
  }

  #queueTake(group: string, key: string, mode: TakeMode, backup: number): void {
    this.#subscribeToRecalls(group);
    const takeWindow = this.#takeWindowOf(group);
    takeWindow.add(() => this.#sendTake(takeWindow, group, key, mode, backup));
  }

  #takeWindowOf(group: string): TakeWindow {
    return getOrInsert(this.#takeWindows, group, () => new TakeWindow(this.timers));
  }

  /** Discards queued cache line requests, because the controller would not expect their results in a later session. */
  #dropQueuedTakes(): void {
    for (const takeWindow of this.#takeWindows.values()) takeWindow.discardQueued();
    this.#takeWindows.clear();
    for (const request of this.#unsentForwards) this.#handlers.onForwarded?.(request, sessionExpiredError(true));
    this.#unsentForwards.clear();
  }

  #sendTake(takeWindow: TakeWindow, group: string, key: string, mode: TakeMode, backup: number): void {
    const task: CommandSpec = {
      operation: LINE_OPERATIONS.take,
      name: key,
      body: encodeTake(mode, backup),
      // A read need not wait for the flushes of other keys. A write does, which slows down the writers.
      order: mode !== 'X' && !this.isGiving(key) ? 'independent' : 'ordinary',
      fence: '',
      tracer: this.#handlers.traceFor?.(key),
      toResult: ({ value }) => {
        const grant = decodeGrant(value);
        this.withController((controller, now_ms) => controller.onGrant(key, grant, now_ms));
      },
    };
    this.#connection.lane(group).submitInternal(task, Number.POSITIVE_INFINITY, (_, error) => {
      // Once the session has ended, the controller no longer expects this cache line.
      if (error?.code === 'SESSION_EXPIRED' || error?.code === 'CLOSED') {
        takeWindow.releaseSlot();
        return;
      }
      takeWindow.onResponse(error?.code === 'WAIT_LIMIT');
      if (error === undefined) return;
      // Only this attempt has failed. The waiting reads and writes have their own deadlines.
      if (error.code === 'DEADLINE' || error.code === 'WAIT_LIMIT')
        this.withController((controller, now_ms) => controller.onGrantTimeout(key, now_ms));
      else for (const request of this.controller.onGrantRejected(key)) this.#handlers.onError(request, error);
    });
  }

  #sendGives(group: string, byShard: Map<string, GiveAction[]>): void {
    const gives = byShard.get(group) ?? [];
    byShard.delete(group);
    while (gives.length > 0) {
      const count = countLinesPerCommand(gives.map(({ key, record }) => [key, record]));
      this.#sendGiveBatch(group, gives.splice(0, count));
    }
  }

  /** Returns the trace of the first traced key in a flush, which a write without a backup replica waits for. */
  #firstTrace(gives: readonly GiveAction[]): HopTracer | undefined {
    for (const { key } of gives) {
      const tracer = this.#handlers.traceFor?.(key);
      if (tracer !== undefined) return tracer;
    }
    return undefined;
  }

  #sendGiveBatch(group: string, gives: readonly GiveAction[]): void {
    const task: CommandSpec = {
      operation: LINE_OPERATIONS.give,
      name: gives[0]?.key ?? '',
      tracer: this.#firstTrace(gives),
      body: encodeGive(gives, this.timers.now()),
      // A retry with the original remaining time would delay the key's expiry by the time that the command has waited.
      encodeBodyAt: gives.some(hasExpiry) ? (now_ms) => encodeGive(gives, now_ms) : undefined,
      fence: '',
      mustRun: true,
      toResult: ({ value }) => this.#onGiveResponse(gives, decodeGiveResponse(value)),
    };
    this.#givesInFlight.set(task, { lines: gives.length, hasValues: gives.some(hasValue) });
    for (const { key } of gives) addCount(this.#giveCountByKey, key, 1);
    this.#connection.lane(group).submitInternal(task, Number.POSITIVE_INFINITY, () => {
      this.#givesInFlight.delete(task);
      for (const { key } of gives) addCount(this.#giveCountByKey, key, -1);
    });
  }

  #onGiveResponse(gives: readonly GiveAction[], accepted: readonly boolean[]): void {
    this.withController((controller, now_ms) => {
      for (const [i, { key, grant, keep, backupSession, record }] of gives.entries()) {
        if (!accepted[i]) continue;
        if (keep === 'E') controller.onFlushed(key, grant, record?.version ?? 0, backupSession, now_ms);
        if (record !== null) this.#handlers.onFlushed?.(key, record.version);
      }
    });
  }

  #onRecalls(group: string, { recalls, orphans }: RecallNotice): void {
    if (orphans.length > 0) this.#handlers.onOrphanedLines?.(group, orphans);
    this.withController((controller, now_ms) => {
      for (const [key, grant, to] of recalls) controller.onRecall(key, grant, to === 0 ? 'I' : 'S', now_ms);
    });
  }

  #shardNameOf(key: string): string {
    return shardGroupName(shardOf(key, this.links.shards));
  }

  /** Subscribes to a shard's recalls, which name the cache lines that other caches are waiting for. */
  #subscribeToRecalls(group: string): void {
    if (this.#recallWatchByShard.has(group)) return;
    const watch = new RecallWatch(group, this.#connection.queries, (recalls) => this.#onRecalls(group, recalls));
    this.#recallWatchByShard.set(group, watch);
    if (this.#session.isOpen) watch.start(this.#session.info.id);
  }

  #rejectIfClosing(request: R): boolean {
    if (!this.#isClosing) return false;
    const error = new ConcordError('CLOSED', 'the cache is closing', { definite: true });
    this.timers.defer(() => this.#handlers.onError(request, error));
    return true;
  }

  /** Ends the session and disconnects. `isCutOff` means that the Raft log accepts no writes, so that may fail. */
  #endSession(done: () => void, isCutOff: boolean): void {
    if (this.#isClosed) {
      done();
      return;
    }
    const finish = () => {
      this.#session.stopRenewing();
      this.#dropQueuedTakes();
      this.#connection.abandonAll('the cache was closed');
      // Some requests already have results, which were only deferred to the end of the loop iteration.
      for (const action of this.controller.drainActions())
        if (action.kind !== 'take' && action.kind !== 'give') this.#notifyHandlers(action);
      for (const request of this.controller.abandonRequests())
        this.#handlers.onError(request, abandonedQueryError('CLOSED', true));
      this.halt();
      done();
    };
    const canLeaveToExpire = this.#isNodeCache && !this.holdsLines && !this.controller.isAwaitingGrant;
    if (canLeaveToExpire || !this.#session.isOpen || this.links.leaderLink(COORDINATION_GROUP) === undefined) {
      finish();
      return;
    }
    this.#stopServing();
    this.closeSession(this.#session.info.id, isCutOff ? UNWRITABLE_CLOSE_TIMEOUT_MS : CLOSE_TIMEOUT_MS, finish);
  }
}

/** Creates an unstarted connection whose session can hold cache lines. */
export function createCacheConnection(settings: CacheConnectionSettings, env: Env): ClusterConnection {
  const { clientId, cluster, mainLinks } = settings;
  const session = { clientId, ttl_ms: CACHE_SESSION_TTL_MS, follow: true, purpose: CACHE_SESSION_MARKER };
  // `timeout_ms` is unused: it applies only to application calls, and this connection makes none.
  return new ClusterConnection({ ...session, cluster, mainLinks, nodes: [], timeout_ms: CACHE_SESSION_TTL_MS }, env);
}

/**
 * Omits a record for the backup replica if the key's next record has the same value, whose acknowledgement covers both
 * versions. Otherwise thousands of waiting `expire` calls would each send a large value and overflow the peer link.
 */
function withoutRepeatedValues<R>(actions: readonly CacheAction<R>[]): readonly CacheAction<R>[] {
  if (actions.length < 2) return actions;
  const lastByKey = new Map<string, RecordAction>();
  const repeated = new Set<CacheAction<R>>();
  for (const action of actions) {
    if (action.kind !== 'record' || (action.record.value?.length ?? 0) < REPEATED_VALUE_BYTES_MIN) continue;
    const last = lastByKey.get(action.key);
    if (last?.record.value === action.record.value && last.backup === action.backup) repeated.add(last);
    lastByKey.set(action.key, action);
  }
  return repeated.size === 0 ? actions : actions.filter((action) => !repeated.has(action));
}

function hasValue({ record }: GiveAction): boolean {
  return record !== null;
}

function hasExpiry({ record }: GiveAction): boolean {
  return record !== null && record.expiresAt_ms !== Number.POSITIVE_INFINITY;
}

/** Returns how many cache lines from the start of the list fit in one command: always at least one. */
function countLinesPerCommand(lines: readonly (readonly [key: string, record: LineRecord | null])[]): number {
  let bytes = 0;
  const end = lines.findIndex(([key, record], i) => {
    bytes += LINE_OVERHEAD_BYTES + Buffer.byteLength(key) + (record?.value?.length ?? 0);
    return i > 0 && (i === LINES_PER_GIVE_MAX || bytes > BYTES_PER_GIVE_MAX);
  });
  return end < 0 ? lines.length : end;
}

function sessionExpiredError(definite: boolean): ConcordError {
  const message = 'the session of the cache expired';
  return definite
    ? new ConcordError('RETRY', `${message} before the request ran`)
    : new ConcordError('TIMEOUT', `${message}; the write may have taken effect`);
}
