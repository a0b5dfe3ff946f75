/** The node's cache: serves the cache reads and writes of clients. */

import { CacheHost, type CacheHostHandlers } from '../../protocol/client/cache/host.js';
import { HopTracer } from '../../protocol/client/session/calls/hop-tracer.js';
import type { CacheLine, LineRecord } from '../../protocol/coherence/cache-line.js';
import { type CacheWrite, describeFailedIncrement, toWriteResult } from '../../protocol/coherence/cache-write.js';
import { decodeCacheWrite, type RecallNotice, timeToExpiry } from '../../protocol/coherence/wire.js';
import { AMPLE_BUFFER_LIMITS } from '../../protocol/config/buffer-limits.js';
import { SETTINGS } from '../../protocol/config/settings.js';
import { encode } from '../../protocol/encoding/codec.js';
import { fieldErrorCodeOf } from '../../protocol/encoding/fields.js';
import { toOwned } from '../../protocol/encoding/owned-bytes.js';
import { ConcordError, type ErrorCode, type ErrorDetails } from '../../protocol/errors.js';
import type { Env } from '../../protocol/platform/env.js';
import { CallbackTimer, type HeapTimer, UNSET_SLOT } from '../../protocol/platform/timer-heap.js';
import type { CacheState } from '../../protocol/schema/node-state.js';
import { majorityOf } from '../../protocol/schema/primitives/replication.js';
import { type LineState, READ_FLAGS } from '../../protocol/schema/services/cache.js';
import { shardGroupName, shardGroupNames, shardOf } from '../../protocol/schema/shards.js';
import type { MessageOf } from '../../protocol/wire/messages.js';
import { isLargeValue, type Requester, sendFailure, toFailureFields } from '../network/client.js';
import type { InternalClient } from '../network/internal-client.js';
import { serveAgain } from '../network/serve-again.js';
import { buildCacheState, parseCacheAdminRequest } from './admin-requests.js';
import { BackupReplication, type CachePeerMessage, type CachePeers } from './backup-replication.js';
import { LineShedder } from './line-shedder.js';
import { type LocalShards, ShardLookups } from './shard-lookups.js';
import { WriteBacklog } from './write-backlog.js';
import { type CacheWriteOutcome, DEDUPLICATOR_LIMITS, WriteDeduplicator } from './write-deduplicator.js';

/** How long this node tries to close a session of its previous process. After that, the session has expired anyway. */
const CLOSE_OLD_SESSION_TIMEOUT_MS = 3000;
/** Maximum time that a stopping node waits for unflushed cache writes to reach the Raft log. */
const SHUTDOWN_FLUSH_MS_MAX = 3500;
const LEASE_CHECK_INTERVAL_MS = 100;
const ADMIN_POLL_MS = 5;
/** Encoded responses up to this size are stored with their cache lines for reuse. */
const CACHED_RESPONSE_BYTES_MAX = 1024;

/** The errors of a forwarded write that concern the write itself. */
const WRITE_REJECTION_CODES: ReadonlySet<ErrorCode> = new Set([
  'CONFLICT',
  'INVALID',
  'KEY_LIMIT',
  'NO_SPACE',
  'UNKNOWN_COMMAND',
]);

const NO_SPACE_MESSAGE =
  "cannot write the key: the cluster's disks are nearly full; write cached data as `evictable` to prevent this";
const OVERLOADED_MESSAGE =
  'keys are written faster than their shard can store them: lower the rate, or raise `timeout_ms`; the write did not take effect';

const NO_BYTES = Buffer.alloc(0);
const NOT_CACHED_RESPONSE = encode(null);

type CacheRead = MessageOf<'cache_read'>;

/** A cache read or write that could not be served immediately. */
class PendingCacheRequest implements HeapTimer {
  at_ms = 0;
  slot = UNSET_SLOT;
  readonly skipsGrace = false;
  readonly client: Requester;
  readonly correlation: number;
  readonly key: string;
  /** The session of the writing client, and the write's sequence number. Both are 0 for a read. */
  readonly writer: number;
  readonly sequence: number;
  /** Undefined for a write. */
  readonly read: CacheRead | undefined;
  /** Set for a write that has no value of its own, and whose result therefore differs from that of `line.write`. */
  valuelessWrite: CacheWrite | undefined;
  /** Set for a write that counts in the `WriteBacklog`. */
  leaveBacklog: (() => void) | undefined;
  readonly fire: () => void;

  constructor(
    client: Requester,
    message: MessageOf<'cache_read'> | MessageOf<'cache_write'>,
    onTimeout: (request: PendingCacheRequest) => void,
  ) {
    this.client = client;
    this.correlation = message.correlation;
    this.key = message.key;
    this.writer = message.kind === 'cache_write' ? message.session : 0;
    this.sequence = message.kind === 'cache_write' ? message.number : 0;
    this.read = message.kind === 'cache_read' ? message : undefined;
    this.fire = () => onTimeout(this);
  }
}

export interface NodeCacheHost {
  /** The addresses through which the cache connects to the cluster. */
  nodes(): readonly string[];
  readonly peers: CachePeers;
  readonly shards: LocalShards;
  onStatusChanged(): void;
  /** Requests a call of `serveReads`. */
  onReadQueued(): void;
  /** True if the disks of this node and of all its peers are nearly full. */
  isLowOnSpace(key: string): boolean;
  /** True if this node's replica of the key's shard, if it has one, shows that no cache can own the key. */
  isWriteThrough?(key: string): boolean;
  /** Called for each read of a value. */
  onRead?(key: string): void;
  /** Returns the nodes on which the cluster map places a shard. */
  replicasOf?(group: string): readonly string[];
}

export interface CacheSettings {
  readonly lines_max: number;
  readonly bytes_max: number;
  readonly policy: 'lru' | 'sieve';
  /** How long a write may stay in the memory of two nodes before it is flushed to its shard. */
  readonly flush_ms: number;
  /** Default: that of the setting `evictable_bytes`. */
  readonly evictable_bytes?: number;
}

export const DEFAULT_CACHE_SETTINGS: CacheSettings = {
  lines_max: SETTINGS.cache_lines.default,
  bytes_max: SETTINGS.cache_bytes.default,
  policy: 'lru',
  flush_ms: SETTINGS.cache_flush_ms.default,
};

export class NodeCache implements CacheHostHandlers<PendingCacheRequest> {
  readonly host: CacheHost<PendingCacheRequest>;
  readonly shedder: LineShedder;
  readonly #peers: CachePeers;
  readonly #replication: BackupReplication;
  readonly #onStatusChanged: () => void;
  readonly #onReadQueued: () => void;
  readonly #isLowOnSpace: (key: string) => boolean;
  readonly #replicasOf: (group: string) => readonly string[];
  readonly #onRead: (key: string) => void;
  readonly #deduplicator: WriteDeduplicator<PendingCacheRequest>;
  readonly #lookups: ShardLookups<PendingCacheRequest>;
  readonly #backlog = new WriteBacklog();
  #queuedReads: { readonly client: Requester; readonly message: CacheRead }[] = [];
  readonly #pendingRequests = new Set<PendingCacheRequest>();
  readonly #tracedRequests = new Set<PendingCacheRequest>();
  readonly #leaseTimer = new CallbackTimer(() => this.#checkLease());
  /** Index of the last entry of the coordination group that was checked for new sessions. */
  #sessionsCheckedIndex = 0;

  constructor(
    { connection }: InternalClient,
    env: Env,
    settings: CacheSettings,
    {
      nodes,
      onStatusChanged,
      onReadQueued,
      peers,
      shards,
      isLowOnSpace,
      isWriteThrough = () => false,
      replicasOf = () => [],
      onRead = () => {},
    }: NodeCacheHost,
    buffers = AMPLE_BUFFER_LIMITS,
  ) {
    this.#peers = peers;
    this.#onStatusChanged = onStatusChanged;
    this.#onReadQueued = onReadQueued;
    this.#isLowOnSpace = isLowOnSpace;
    this.#replicasOf = replicasOf;
    this.#onRead = onRead;
    this.host = new CacheHost({ ...settings, connection, nodes, canOwn: true, isWriteThrough }, env, this);
    this.shedder = new LineShedder(this.host);
    this.#lookups = new ShardLookups(this.host, shards, this);
    this.#replication = new BackupReplication(this.host, peers, buffers.cache_backup_bytes_max);
    this.#deduplicator = new WriteDeduplicator({ ...DEDUPLICATOR_LIMITS, bytes_max: buffers.write_outcome_bytes_max });
  }

  /**
   * Called with the coordination group's applied index while it has a leader. A cache opens its session before first
   * use, because other caches need it as a backup replica, and its own first write needs a backup replica too.
   */
  onApplied(applied: number): void {
    if (applied === this.#sessionsCheckedIndex) return;
    this.#sessionsCheckedIndex = applied;
    this.host.ensureSession();
    this.#replication.checkSessions();
  }

  /** Hot path. Queues the read, to be served with all other reads at the end of the loop iteration. */
  read(client: Requester, message: CacheRead): void {
    if (!(message.flags & (READ_FLAGS.noValue | READ_FLAGS.ttl))) this.#onRead(message.key);
    if (this.#queuedReads.push({ client, message }) === 1) this.#onReadQueued();
  }

  /** True also after `serveReads`, if a response has let a request start that waited for its user's turn. */
  get hasQueuedReads(): boolean {
    return this.#queuedReads.length > 0;
  }

  /** Serves all reads of this loop iteration with one clock reading. Returns true if there were any. */
  serveReads(now_ms: number): boolean {
    if (this.#queuedReads.length === 0) return false;
    const reads = this.#queuedReads;
    this.#queuedReads = [];
    for (const { client, message } of reads) this.#serveRead(client, message, now_ms);
    return true;
  }

  #serveRead(client: Requester, message: CacheRead, now_ms: number): void {
    const { key, flags, correlation } = message;
    if (flags & READ_FLAGS.ttl) {
      this.#serveTtl(client, message, now_ms);
      return;
    }
    const isForWrite = (flags & READ_FLAGS.forWrite) !== 0;
    const line = this.host.tryHit(key, now_ms, isForWrite);
    if (line !== undefined) this.#respondToHit(client, message, line);
    else if (flags & READ_FLAGS.heldOnly && (this.host.controller.stateOf(key) ?? 'I') === 'I')
      client.respond(createReply(correlation, NOT_CACHED_RESPONSE));
    else if (flags & READ_FLAGS.lookup) this.#lookups.read(this.#addPending(client, message), message);
    else this.host.read(key, this.#addPending(client, message), isForWrite);
  }

  /** A shared copy knows only a lower bound of the TTL, so only an owned cache line can serve it. */
  #serveTtl(client: Requester, message: CacheRead, now_ms: number): void {
    const { key, correlation } = message;
    const line = this.host.controller.stateOf(key) === 'S' ? undefined : this.host.tryHit(key, now_ms);
    if (line === undefined) {
      this.#lookups.read(this.#addPending(client, message), message);
      return;
    }
    const { safeRecord, state } = line;
    const reply = [safeRecord.value && NO_BYTES, safeRecord.version, state, 'hit', timeToExpiry(safeRecord, now_ms)];
    client.respond(createReply(correlation, encode(reply)));
  }

  #respondToHit(client: Requester, read: CacheRead, line: CacheLine): void {
    const { correlation, flags } = read;
    const { safeRecord, state } = line;
    const value = omitValueIfRequested(flags, safeRecord.value);
    if (!(flags & READ_FLAGS.noValue) && !isLargeValue(value)) {
      client.respond(createReply(correlation, encodeHit(line)));
      return;
    }
    const respond = () => client.respond(createReply(correlation, encode([value, safeRecord.version, state, 'hit'])));
    if (isLargeValue(value)) client.queueLargeValue(value, respond, () => this.#readAgain(client, read));
    else respond();
  }

  #readAgain(client: Requester, read: CacheRead): void {
    serveAgain(client, (paced) => this.#serveRead(paced, read, this.host.timers.now()));
  }

  write(client: Requester, message: MessageOf<'cache_write'>): void {
    const { correlation, cache, key } = message;
    const { id } = this.host.session;
    if (cache !== 0 && cache !== id) {
      sendFailure(
        client,
        correlation,
        new ConcordError('TIMEOUT', 'the node cache that received this request has since lost its session'),
      );
      return;
    }
    let change: CacheWrite;
    try {
      change = decodeCacheWrite(message.change);
    } catch (error) {
      sendFailure(
        client,
        correlation,
        new ConcordError(fieldErrorCodeOf(error) ?? 'INVALID', (error as Error).message),
      );
      return;
    }
    const request = this.#addPending(client, message);
    if (!('value' in change)) request.valuelessWrite = change;
    const previous = this.#deduplicator.begin(message, request, this.host.timers.now());
    const addsData = 'value' in change ? change.value !== null : 'by' in change;
    if (previous === undefined && addsData && this.#isLowOnSpace(key))
      this.onError(request, new ConcordError('NO_SPACE', NO_SPACE_MESSAGE));
    else if (previous === undefined && addsData && !this.#tryJoinBacklog(request, message))
      // Clients would upload the write again after a `failure`.
      this.#reject(request, ['OVERLOADED', OVERLOADED_MESSAGE, {}]);
    else if (previous === undefined) this.host.write(key, change, request);
    else if (previous === 'full')
      this.#failWithoutRecording(
        request,
        new ConcordError(
          'RETRY',
          'the write was not executed: this node tracks too many unconfirmed writes; retry shortly',
        ),
      );
    else if (previous === null)
      this.#failWithoutRecording(
        request,
        new ConcordError('LANE_FORGOTTEN', 'the outcome of this write is no longer stored: read the key to check it'),
      );
    else if ('kind' in previous) this.#respond(request, previous);
    else this.#removePending(previous);
  }

  /** A write of an owned key needs no grant, and shares one flush with the key's other writes. */
  #tryJoinBacklog(request: PendingCacheRequest, { key, change, deadline_ms }: MessageOf<'cache_write'>): boolean {
    const state = this.host.controller.stateOf(key);
    const lane = state === 'M' || state === 'E' ? undefined : this.host.laneOf(key);
    if (lane === undefined) return true;
    request.leaveBacklog = this.#backlog.tryAdd(lane, request.client.number, change.length, deadline_ms);
    return request.leaveBacklog !== undefined;
  }

  /** Runs a cache admin request, and responds on completion or after `deadline_ms`. @throws FieldError */
  runAdminRequest(
    command: string,
    argument: Readonly<Record<string, unknown>>,
    deadline_ms: number,
    done: (value: unknown) => void,
  ) {
    const { run, isDone, response } = parseCacheAdminRequest<PendingCacheRequest>(command, argument);
    const { timers, controller } = this.host;
    const until_ms = timers.now() + deadline_ms;
    this.host.withController(run);
    this.#onStatusChanged();
    const pollTimer = new CallbackTimer(() => {
      if (isDone(controller) || timers.now() >= until_ms) done(response(controller, this.backupNode));
      else timers.set(pollTimer, ADMIN_POLL_MS);
    });
    pollTimer.fire();
  }

  /** Yields the values in this node's memory: those of its cache lines, and the writes that it backs up. */
  *values(): Iterable<readonly [key: string, value: Buffer | null]> {
    yield* this.host.controller.values();
    const { records } = this.#replication;
    for (const owner of records.owners) for (const [key, { value }] of records.recordsOf(owner)) yield [key, value];
  }

  /** The node that holds this cache's writes until they are in the Raft log; '' if there is none. */
  get backupNode(): string {
    return this.#replication.backupNode;
  }

  /** The size of the other nodes' unflushed writes that this node backs up. */
  get backupBytes(): number {
    return this.#replication.records.bytes;
  }

  isStopping(node: string): boolean {
    return this.#replication.isStopping(node);
  }

  get state(): CacheState {
    return buildCacheState(this.host.controller, this.host.timers.now());
  }

  get servedCount(): number {
    const { hits, misses, writes } = this.host.controller.history.counts;
    return hits + misses + writes;
  }

  /**
   * Relinquishes all cache lines and ends the session, once no acknowledged write depends on this node. A removed node
   * has no peers, but its cache can still write to the Raft log, as any client can.
   */
  close(done: () => void, isRemoved = false): void {
    const replication = this.#replication;
    this.host.close(done, {
      isNeededByPeers: () => !replication.canStop(),
      isLogUnwritable: () => !isRemoved && replication.isCutOffFromQuorum,
      timeout_ms: SHUTDOWN_FLUSH_MS_MAX,
    });
  }

  /** Stops the cache immediately, without flushing. */
  halt(): void {
    this.host.halt();
  }

  onResult(request: PendingCacheRequest, record: LineRecord, state: LineState): void {
    const { value, version } = record;
    const { client, read } = request;
    const readValue = read === undefined ? null : omitValueIfRequested(read.flags, value);
    let result: unknown = [version, state];
    if (request.writer === 0) result = [readValue, version, state, 'miss'];
    else if (request.valuelessWrite !== undefined)
      result = toWriteResult(request.valuelessWrite, record, timeToExpiry(record, this.host.timers.now()));
    const complete = () => this.#complete(request, createReply(request.correlation, encode(result)));
    if (read !== undefined && isLargeValue(readValue))
      client.queueLargeValue(readValue, complete, () => {
        if (this.#removePending(request)) this.#readAgain(client, read);
      });
    else complete();
  }

  onLookedUp(request: PendingCacheRequest, reply: unknown): void {
    this.#respond(request, createReply(request.correlation, encode(reply)));
  }

  onConflict(request: PendingCacheRequest, { value, version }: LineRecord): void {
    if (request.valuelessWrite !== undefined) {
      this.#reject(request, ['INVALID', describeFailedIncrement(request.key, value), {}]);
      return;
    }
    const message =
      value === null
        ? 'the key does not exist'
        : `the key does not have the expected value or version (current version: ${version})`;
    this.#reject(request, ['CONFLICT', message, { version: value === null ? 0 : version, value }]);
  }

  onForwarded(request: PendingCacheRequest, outcome: { readonly value: unknown } | ConcordError): void {
    // The write has not waited for the backup replica, so its trace must not report such a wait.
    this.#tracedRequests.delete(request);
    if (!(outcome instanceof ConcordError)) {
      this.#complete(request, createReply(request.correlation, encode(outcome.value)));
      return;
    }
    const { code, message, details, definite } = outcome;
    if (!definite) this.onError(request, new ConcordError('TIMEOUT', `${message}; the write may have taken effect`));
    else if (WRITE_REJECTION_CODES.has(code)) this.#reject(request, [code, message, details]);
    // Any other error is about this cache's session or connection, which another node does not share.
    else this.onError(request, new ConcordError('RETRY', message));
  }

  #reject(request: PendingCacheRequest, error: readonly [ErrorCode, message: string, details: ErrorDetails]): void {
    const complete = () => this.#complete(request, { ...createReply(request.correlation, encode(error)), ok: false });
    const [, , { value }] = error;
    if (isLargeValue(value)) request.client.queueLargeValue(value, complete);
    else complete();
  }

  onError(request: PendingCacheRequest, error: ConcordError): void {
    // If this cache closed before it began the request, the client can retry on another node.
    const clientError = error.code === 'CLOSED' ? new ConcordError('STOPPING') : error;
    this.#complete(request, { kind: 'failure', correlation: request.correlation, ...toFailureFields(clientError) });
  }

  onChanged(): void {
    this.#onStatusChanged();
  }

  /** Closes the session of this node's previous process to free its cache lines. The directory lock proves its exit. */
  onSessionOpened(session: number): void {
    for (const { id, node } of [...this.#peers.sessions(0)])
      if (node === this.#peers.self && id < session) this.host.closeSession(id, CLOSE_OLD_SESSION_TIMEOUT_MS, () => {});
    this.#replication.chooseBackup();
  }

  onSessionEnded(): void {
    this.#replication.onSessionEnded();
  }

  sendToBackup(key: string, backup: number, record: LineRecord): void {
    this.#replication.replicate(key, backup, record);
  }

  traceFor(key: string): HopTracer | undefined {
    for (const { client, correlation, key: requestKey } of this.#tracedRequests)
      if (requestKey === key) return client.traceOf(correlation)?.hops;
    return undefined;
  }

  onFlushed(key: string, version: number): void {
    this.#replication.onFlushed(key, version);
  }

  onOrphanedLines(group: string, orphans: RecallNotice['orphans']): void {
    this.#replication.recoverOrphans(group, orphans);
  }

  onPeerMessage(peer: string, message: CachePeerMessage): void {
    this.#replication.receive(peer, message);
  }

  onPeersChanged(): void {
    this.#replication.onPeersChanged();
  }

  #addPending(client: Requester, message: MessageOf<'cache_read'> | MessageOf<'cache_write'>): PendingCacheRequest {
    const request = new PendingCacheRequest(client, message, (expired) => this.#onTimeout(expired));
    const traced = client.traceOf(message.correlation);
    if (traced !== undefined) {
      traced.hops = new HopTracer(() => this.host.timers.now(), false);
      this.#tracedRequests.add(request);
    }
    this.#pendingRequests.add(request);
    this.host.timers.set(request, message.deadline_ms);
    if (this.#leaseTimer.slot === UNSET_SLOT) this.host.timers.set(this.#leaseTimer, LEASE_CHECK_INTERVAL_MS);
    return request;
  }

  /** If this cache's session may have expired, fails the unstarted requests so that clients retry on another node. */
  #checkLease(): void {
    if (!this.host.hasLease())
      for (const request of [...this.host.controller.abandonRequests(), ...this.#lookups.abandon()])
        this.onError(request, this.#lostContactError());
    else for (const group of shardGroupNames(this.host.links.shards)) this.#failIfUnreachable(group);
    if (this.#pendingRequests.size > 0) this.host.timers.set(this.#leaseTimer, LEASE_CHECK_INTERVAL_MS);
  }

  #lostContactError(): ConcordError {
    const cause = 'it has no lease, because it cannot reach a leader of the coordination group';
    return new ConcordError(
      'NO_LEADER',
      `the cache of ${this.#peers.self} has lost contact with the cluster: ${cause}`,
    );
  }

  /** Fails the unstarted requests for a shard whose majority is out of reach. A client may still reach that majority. */
  #failIfUnreachable(group: string): void {
    const { links, controller } = this.host;
    if (links.leaderLink(group) !== undefined) return;
    const { self } = this.#peers;
    const replicas = this.#replicasOf(group);
    const missing = replicas.filter((id) => id !== self && !this.#peers.isUp(id));
    if (missing.length === 0 || replicas.length - missing.length >= majorityOf(replicas.length)) return;
    const message = `the cache of ${self} cannot reach a majority of shard ${group}: no connection to ${missing.join(', ')}`;
    const error = new ConcordError('NO_LEADER', message, { details: { unreachable_shard: group } });
    const keys = [...this.#pendingRequests]
      .map(({ key }) => key)
      .filter((key) => shardGroupName(shardOf(key, links.shards)) === group);
    for (const request of [...controller.abandonRequests(keys), ...this.#lookups.abandon(new Set(keys))])
      this.onError(request, error);
  }

  /** Records a write's outcome before responding, because the client may have resent it on a new connection. */
  #complete(request: PendingCacheRequest, outcome: CacheWriteOutcome): void {
    this.#onStatusChanged();
    const recipient =
      request.writer === 0 ? request : this.#deduplicator.complete(request.writer, request.sequence, outcome);
    if (recipient !== undefined) this.#respond(recipient, outcome);
  }

  #respond(request: PendingCacheRequest, outcome: CacheWriteOutcome): void {
    if (this.#removePending(request)) request.client.respond({ ...outcome, correlation: request.correlation });
  }

  #removePending(request: PendingCacheRequest): boolean {
    request.leaveBacklog?.();
    request.leaveBacklog = undefined;
    this.host.timers.clear(request);
    this.#lookups.inFlight.delete(request);
    const traced = this.#tracedRequests.delete(request) ? request.client.traceOf(request.correlation) : undefined;
    if (traced !== undefined && request.writer !== 0) traced.awaitedMember = this.backupNode;
    return this.#pendingRequests.delete(request);
  }

  #onTimeout(request: PendingCacheRequest): void {
    let error = new ConcordError('TIMEOUT', 'the write timed out before it was replicated; it may still take effect');
    if (request.writer === 0)
      error = this.host.hasLease()
        ? new ConcordError('DEADLINE', 'timed out waiting for the current value of the key')
        : this.#lostContactError();
    // A write that ran after its caller has given up would add to the backlog that has made it time out.
    const isSameWrite = ({ writer, sequence }: PendingCacheRequest) =>
      writer === request.writer && sequence === request.sequence;
    if (request.writer !== 0 && this.host.controller.withdrawWrite(request.key, isSameWrite))
      this.onError(request, error);
    this.#failWithoutRecording(request, error);
  }

  #failWithoutRecording(request: PendingCacheRequest, error: ConcordError): void {
    this.#respond(request, { kind: 'failure', correlation: request.correlation, ...toFailureFields(error) });
  }
}

function createReply(correlation: number, result: Buffer): MessageOf<'reply'> {
  return { kind: 'reply', correlation, group: '', term: 0, index: 0, ok: true, result };
}

function omitValueIfRequested(flags: number, value: Buffer | null): Buffer | null {
  return value !== null && flags & READ_FLAGS.noValue ? NO_BYTES : value;
}

/** Encodes the response to a cache hit. A small response is encoded only once per value and cache line state. */
function encodeHit(line: CacheLine): Buffer {
  const { safeRecord, state } = line;
  if (line.hitResponseRecord === safeRecord && line.hitResponseState === state && line.hitResponse !== undefined)
    return line.hitResponse;
  const response = encode([safeRecord.value, safeRecord.version, state, 'hit']);
  if (response.length > CACHED_RESPONSE_BYTES_MAX) return response;
  line.hitResponse = toOwned(response);
  line.hitResponseRecord = safeRecord;
  line.hitResponseState = state;
  return line.hitResponse;
}
