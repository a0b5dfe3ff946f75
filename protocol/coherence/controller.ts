/**
 * The cache's MESI state machine, with no clock, connection or promise: events in, actions out. It holds a cache line
 * for each key that a shard has granted, and follows `TRANSITIONS`. A write is invisible until it is safe: stored in
 * the shard, or in the backup replica that the shard has recorded for the key. Until then, reads get the previous
 * value.
 */
import { discountClockDrift } from '../platform/clock.js';
import type { LineChangeCause, LineState } from '../schema/services/cache.js';
import type { CacheAction, CacheControllerSettings, EvictionPolicyName, GiveAction, LineGrant } from './actions.js';
import { CacheLine, type LineRecord, withEvictable } from './cache-line.js';
import { type CacheWrite, isEvictableAfter, type KeyChange, readsValue, resolveWrite } from './cache-write.js';
import { CacheCapacity } from './capacity.js';
import { CacheHistory } from './history.js';
import { LineAdmission } from './line-admission.js';
import type { CacheLimits } from './recent-reads.js';
import { TRANSITIONS } from './transitions.js';

/** Evicted clean cache lines are relinquished in a batch, after this delay or when the batch is full. */
const RELINQUISH_DELAY_MS = 1000;
const RELINQUISH_BATCH_MAX = 1000;
/** Limits of the cache lines that are flushed early at one time, to share the log entry of another write-back. */
const EARLY_FLUSH_LINES_MAX = 1000;
const EARLY_FLUSH_BYTES_MAX = 1 << 20;
/** With fewer dirty cache lines, an eviction writes back only its own line, as the MESI table specifies. */
const EVICTION_FLUSH_LINES_MIN = 32;
const EXPIRY_SCAN_INTERVAL_MS = 1000;
/** Clean cache lines get a new backup replica at this pace, so that a full cache does not flood the shards' logs. */
const REASSIGN_BATCH_MAX = 1000;
const REASSIGN_INTERVAL_MS = 50;

export class CacheController<R> {
  readonly history = new CacheHistory();
  readonly admission: LineAdmission;
  readonly #lines = new Map<string, CacheLine<R>>();
  readonly #canOwn: boolean;
  readonly #isWriteThrough: (key: string) => boolean;
  #flush_ms: number;
  readonly #capacity: CacheCapacity<R>;
  #actions: CacheAction<R>[] = [];
  /** True while the cache's session cannot have expired, by this process's clock. */
  #hasLease = false;
  /** The session of the cache that shards should record as backup replica, or 0 if there is none. */
  #backupSession = 0;
  readonly #formerBackups = new Set<number>();
  /** Owned cache lines whose recorded backup replica has lost its session. */
  readonly #linesToReassign = new Set<CacheLine<R>>();
  #reassignDue_ms = Number.POSITIVE_INFINITY;
  /** Grants, by key, of evicted clean cache lines that have not been relinquished to their shards yet. */
  readonly #evictedGrantByKey = new Map<string, { readonly id: number; readonly wasOwned: boolean }>();
  #relinquishDue_ms = Number.POSITIVE_INFINITY;
  /** Cache lines that are newer than the shard's value and have no flush in flight, oldest first. */
  readonly #dirtyLines = new Set<CacheLine<R>>();
  readonly #expiringLines = new Set<CacheLine<R>>();
  #expiryScanDue_ms = Number.POSITIVE_INFINITY;

  constructor(settings: CacheControllerSettings) {
    this.#canOwn = settings.canOwn;
    this.#isWriteThrough = settings.isWriteThrough ?? (() => false);
    this.#flush_ms = settings.flush_ms;
    this.#capacity = new CacheCapacity(settings.lines_max, settings.bytes_max, settings.policy);
    this.admission = new LineAdmission(this.#capacity);
  }

  // ---- client requests

  /** Returns the cache line if a read can use its value immediately. The caller must have checked the lease. */
  tryHit(key: string, now_ms: number, isForWrite = false): CacheLine<R> | undefined {
    const line = this.#lines.get(key);
    if (line === undefined || line.state === 'I' || now_ms >= line.safeRecord.expiresAt_ms || !this.#hasLease)
      return undefined;
    if (!isForWrite) this.history.counts.hits++;
    line.readCount++;
    this.#capacity.touch(line);
    return line;
  }

  /**
   * Queues a read that missed the cache. Concurrent reads of one key share a single request to the shard. If
   * `isForWrite` is true, the read is part of a write, so the statistics do not count it as a read.
   */
  read(key: string, request: R, now_ms: number, isForWrite = false): void {
    if (!isForWrite) this.history.counts.misses++;
    const line = this.#ensureLine(key);
    line.isReadForWrite = isForWrite && (line.isReadForWrite || line.reads.length === 0);
    line.reads.push(request);
    this.#advanceLine(line, now_ms);
  }

  /** Runs or queues a write. After a recall, writes wait for the next grant, so that other caches do not starve. */
  write(key: string, change: CacheWrite, request: R, now_ms: number): void {
    this.history.counts.writes++;
    const line = this.#ensureLine(key);
    line.writes.push({ change, request });
    if (!this.#isRecalled(line)) this.#applyWrites(line, now_ms);
    this.#advanceLine(line, now_ms);
    // The new value can be larger than the old one and exceed the cache's byte limit.
    this.#evictExcess(now_ms);
  }

  /** Removes a write that is still waiting for its cache line. Returns false if there is no such write. */
  withdrawWrite(key: string, isRequest: (request: R) => boolean): boolean {
    const line = this.#lines.get(key);
    const position = line?.writes.findIndex(({ request }) => isRequest(request)) ?? -1;
    if (line === undefined || position < 0) return false;
    line.writes.splice(position, 1);
    if (position < line.writesBeforeTake) line.writesBeforeTake--;
    this.#dropIfUnused(line);
    return true;
  }

  /** Evicts `key`. Returns false if this cache does not hold the key. */
  evict(key: string, now_ms: number): boolean {
    const line = this.#lines.get(key);
    if (line === undefined || line.state === 'I') return false;
    this.history.counts.evictions++;
    line.evictionReason = 'request';
    this.#evictLine(line, now_ms);
    return true;
  }

  /**
   * Evicts all dirty cache lines and up to `max` others. Eviction is complete when `heldLineCount` is 0. The newest go
   * first, because a cache that runs out of time blocks its remaining keys until the shards have freed them.
   */
  evictAll(now_ms: number, max = Number.POSITIVE_INFINITY): void {
    for (const line of [...this.#dirtyLines]) this.#evictLine(line, now_ms);
    const lines = this.#capacity.lineCount > max ? this.#capacity.newestLines(max) : this.#lines.values();
    for (const line of lines) if (line.state !== 'I') this.#evictLine(line, now_ms);
    this.#relinquishAllEvicted();
  }

  /** Evicts the keys that have no value. A shard stores the name of a deleted key while a cache holds its line. */
  evictAbsent(now_ms: number): void {
    for (const line of [...this.#lines.values()])
      if (line.state !== 'I' && line.newestRecord.value === null) this.#evictLine(line, now_ms);
  }

  /** Evicts the keys that expire or have unflushed writes. Returns a test of whether those cache lines are gone. */
  evictExpiring(now_ms: number): () => boolean {
    const lines = [...this.#expiringLines.union(this.#dirtyLines)].map((line) => ({ line, grant: line.grantId }));
    for (const { line } of lines) this.#evictLine(line, now_ms);
    this.#relinquishAllEvicted();
    return () => lines.every(({ line, grant }) => line.state === 'I' || line.grantId !== grant);
  }

  /** Flushes the unflushed writes of `key` to its shard, or those of all keys if `key` is undefined. */
  flush(key: string | undefined, now_ms: number): void {
    for (const line of [...this.#dirtyLines])
      if (key === undefined || line.key === key) {
        line.dirtySince_ms = Number.NEGATIVE_INFINITY;
        this.#advanceLine(line, now_ms);
      }
  }

  /** Returns a test of whether the shards have all writes up to now, which later writes do not affect. */
  watchFlush(): () => boolean {
    const pending = [...this.#lines.values()]
      .filter(({ state }) => state === 'M')
      .map((line) => ({ line, version: line.newestRecord.version }));
    return () => pending.every(({ line, version }) => line.state !== 'M' || line.flushedVersion >= version);
  }

  /** The current limits, which follow `resize`. */
  get limits(): CacheLimits {
    return this.#capacity;
  }

  get lines_max(): number {
    return this.#capacity.lines_max;
  }

  resize(lines_max: number, now_ms: number, bytes_max = this.#capacity.bytes_max): void {
    Object.assign(this.#capacity, { lines_max, bytes_max });
    this.#evictExcess(now_ms);
  }

  get policy(): EvictionPolicyName {
    return this.#capacity.policy;
  }

  setPolicy(name: EvictionPolicyName): void {
    this.#capacity.policy = name;
  }

  // ---- events from shards

  onGrant(
    key: string,
    { grant, state, value, version, expire_left_ms, isEvictable, backup }: LineGrant,
    now_ms: number,
  ): void {
    const line = this.#lines.get(key);
    if (line === undefined || line.takeMode === '') return;
    if (grant === 0 && line.takeMode === 'X') {
      line.takeMode = '';
      this.#forwardWrites(line);
      this.#advanceLine(line, now_ms);
      return;
    }
    if (grant === 0) {
      // The key has too many copies already, so waiting reads get the value but it is not cached.
      line.takeMode = '';
      const record = { value, version, expiresAt_ms: now_ms };
      for (const request of line.reads.splice(0, line.readsBeforeTake))
        this.#actions.push({ kind: 'respond', request, record, state: 'I' });
      this.#advanceLine(line, now_ms);
      return;
    }
    // The shard measured the value's remaining lifetime at some point between the request and now.
    line.sharedUntil_ms =
      expire_left_ms === 0 ? Number.POSITIVE_INFINITY : line.takeSent_ms + discountClockDrift(expire_left_ms);
    const record = withEvictable({ value, version, expiresAt_ms: line.sharedUntil_ms }, isEvictable);
    const cause =
      line.takeMode === 'X' ? 'write' : line.state === 'S' ? 'expire' : line.isReadForWrite ? 'write' : 'read';
    this.#untrackLine(line);
    line.takeMode = '';
    line.grantId = grant;
    line.readCount = 0;
    line.safeRecord = line.newestRecord =
      expire_left_ms === 0 ? record : { ...record, latest_ms: now_ms + expire_left_ms };
    line.flushedVersion = version;
    line.backedUpVersion = 0;
    this.#setRecordedBackup(line, backup);
    line.isFlushing = false;
    line.isEvicting = false;
    line.evictionReason = undefined;
    this.#transition(line, state, cause, now_ms);
    this.#trackLine(line);
    // Reads that were waiting when the key was requested get this value, even if it is about to expire.
    this.#serveReads(line, line.readsBeforeTake);
    this.#applyWrites(line, now_ms, line.writesBeforeTake);
    this.#advanceLine(line, now_ms);
    this.#evictExcess(now_ms);
  }

  /** Handles a shard's refusal to grant `key`. Returns the waiting requests, which the caller must fail. */
  onGrantRejected(key: string): R[] {
    const line = this.#lines.get(key);
    if (line === undefined) return [];
    line.takeMode = '';
    return this.#abandonRequestsOf(line);
  }

  /** Requests the key from its shard again if reads or writes are still waiting for it. */
  onGrantTimeout(key: string, now_ms: number): void {
    const line = this.#lines.get(key);
    if (line === undefined) return;
    line.takeMode = '';
    this.#advanceLine(line, now_ms);
  }

  /** Removes and returns all reads and writes that are waiting for a cache line. */
  abandonRequests(keys?: readonly string[]): R[] {
    const lines = keys?.flatMap((key) => this.#lines.get(key) ?? []) ?? [...this.#lines.values()];
    // Resetting the idle lines of a full cache would block the event loop.
    return lines
      .filter(({ state, reads, writes }) => state === 'I' || reads.length + writes.length > 0)
      .flatMap((line) => this.#abandonRequestsOf(line));
  }

  /** Handles a recall: another cache wants to read (S) or write (I) the key. It can repeat, or precede its grant. */
  onRecall(key: string, grant: number, to: 'S' | 'I', now_ms: number): void {
    if (this.#evictedGrantByKey.get(key)?.id === grant) {
      this.#relinquishEvicted(key, grant);
      return;
    }
    const line = this.#lines.get(key);
    if (line === undefined || (line.takeMode === '' && grant !== line.grantId)) return;
    if (grant < line.highestRecalledGrant || (grant === line.highestRecalledGrant && to === 'S')) return;
    line.highestRecalledGrant = grant;
    line.recalledTo = to;
    // The shard's expiry can be later than the owning cache's, by the time that the write-back spent in transit.
    this.#deleteIfExpired(line, now_ms);
    this.#advanceLine(line, now_ms);
  }

  /** Called when the shard has stored `version` and has recorded `backup` as the key's backup replica. */
  onFlushed(key: string, grant: number, version: number, backup: number, now_ms: number): void {
    const line = this.#lines.get(key);
    if (line === undefined || line.grantId !== grant || !line.isOwned) return;
    line.flushedVersion = Math.max(line.flushedVersion, version);
    line.isFlushing = false;
    const isNewBackup = line.backupSession !== backup;
    this.#setRecordedBackup(line, backup);
    if (line.flushedVersion < line.newestRecord.version) {
      this.#markDirty(line, now_ms);
      // The new backup replica does not have the writes that were made since the flush was sent.
      if (isNewBackup && backup !== 0) this.#actions.push({ kind: 'record', key, backup, record: line.newestRecord });
    } else if (line.state === 'M') this.#transition(line, 'E', 'flush', now_ms);
    this.#ackSafeWrites(line);
    this.#advanceLine(line, now_ms);
  }

  /** Records that a backup replica has `version`. Ignored unless the shard has recorded that replica for the key. */
  onBackupAck(key: string, backup: number, version: number, now_ms: number): void {
    const line = this.#lines.get(key);
    if (line === undefined || !line.isOwned || line.backupSession !== backup || version > line.newestRecord.version)
      return;
    line.backedUpVersion = Math.max(line.backedUpVersion, version);
    this.#ackSafeWrites(line);
    this.#advanceLine(line, now_ms);
  }

  // ---- session events

  get hasLease(): boolean {
    return this.#hasLease;
  }

  onLeaseValid(now_ms: number): void {
    this.#hasLease = true;
    for (const line of [...this.#lines.values()]) {
      if (line.reads.length === 0 && line.writes.length === 0) continue;
      this.#applyWrites(line, now_ms);
      this.#advanceLine(line, now_ms);
    }
  }

  /** Suspends reads and writes but keeps all cache lines, which are still valid if the session is then renewed. */
  onLeaseUncertain(): void {
    this.#hasLease = false;
  }

  onSessionEnded(now_ms: number): void {
    this.#hasLease = false;
    // Unsent actions would run in the next session, which would get cache lines that this controller does not track.
    this.#actions = this.#actions.filter((action) => action.kind !== 'take' && action.kind !== 'give');
    for (const line of this.#lines.values()) {
      for (const { request, isConflict } of line.unconfirmedWrites)
        if (request !== undefined) this.#actions.push({ kind: 'drop', request, definite: isConflict });
      for (const request of line.reads) this.#actions.push({ kind: 'drop', request, definite: true });
      for (const { request } of line.writes) this.#actions.push({ kind: 'drop', request, definite: true });
      if (line.state === 'I') continue;
      this.#untrackLine(line);
      this.#transition(line, 'I', 'end', now_ms);
      this.#actions.push({ kind: 'invalidated', key: line.key });
    }
    this.#lines.clear();
    this.#evictedGrantByKey.clear();
    this.#relinquishDue_ms = Number.POSITIVE_INFINITY;
  }

  // ---- backup replica

  /** Sets the backup replica (0: none). A shard learns of the change with the next flush of each cache line. */
  setBackupReplica(session: number, now_ms: number): void {
    this.#formerBackups.add(this.#backupSession);
    this.#backupSession = session;
    for (const line of [...this.#dirtyLines]) this.#advanceLine(line, now_ms);
  }

  /** The sessions of earlier backup replicas that the shards may still have recorded for some cache lines. */
  get formerBackups(): number[] {
    return [...this.#formerBackups].filter((session) => session !== 0);
  }

  /**
   * Names the current backup replica for the cache lines whose recorded one has ended. A shard cannot know that a cache
   * line is clean, so it would otherwise report lost writes whenever this cache fails, however much later.
   */
  onBackupEnded(session: number, now_ms: number): void {
    this.#formerBackups.delete(session);
    for (const line of this.#lines.values())
      if (line.isOwned && line.backupSession === session) this.#linesToReassign.add(line);
    this.#relinquishAllEvicted();
    this.#reassignBatch(now_ms);
  }

  #reassignBatch(now_ms: number): void {
    let count = 0;
    for (const line of this.#linesToReassign) {
      if (++count > REASSIGN_BATCH_MAX) break;
      this.#linesToReassign.delete(line);
      this.#nameBackup(line);
    }
    this.#reassignDue_ms = this.#linesToReassign.size > 0 ? now_ms + REASSIGN_INTERVAL_MS : Number.POSITIVE_INFINITY;
  }

  /** Records the current backup replica for a clean cache line. A modified one names the replica with its flush. */
  #nameBackup(line: CacheLine<R>): void {
    if (line.state !== 'E' || line.isFlushing || line.backupSession === this.#backupSession) return;
    // As in any flush that changes the backup replica, no ack counts until the shard responds.
    line.backupSession = 0;
    line.isFlushing = true;
    this.#emitGive(line, 'E', this.#backupSession);
  }

  /** The backup replica can have changed while the request or flush that named `backup` was in flight. */
  #setRecordedBackup(line: CacheLine<R>, backup: number): void {
    line.backupSession = backup;
    if (backup !== this.#backupSession) this.#formerBackups.add(backup);
  }

  // ---- timers and status

  /** The monotonic time, in ms, at which `tick` next has work to do. */
  deadline(): number {
    const [oldest] = this.#dirtyLines;
    const flush_ms = oldest === undefined ? Number.POSITIVE_INFINITY : oldest.dirtySince_ms + this.#flush_ms;
    return Math.min(flush_ms, this.#relinquishDue_ms, this.#expiryScanDue_ms, this.#reassignDue_ms);
  }

  tick(now_ms: number): void {
    if (now_ms >= this.#relinquishDue_ms) this.#relinquishAllEvicted();
    if (now_ms >= this.#reassignDue_ms) this.#reassignBatch(now_ms);
    const dirtyCount = this.#dirtyLines.size;
    for (const line of [...this.#dirtyLines]) {
      if (now_ms < line.dirtySince_ms + this.#flush_ms) break;
      this.#advanceLine(line, now_ms);
    }
    if (this.#dirtyLines.size < dirtyCount) this.#flushEarly(now_ms - this.#flush_ms / 2, now_ms);
    if (now_ms < this.#expiryScanDue_ms) return;
    for (const line of [...this.#expiringLines])
      if (line.isOwned && line.newestRecord.latest_ms === undefined) this.#deleteIfExpired(line, now_ms);
      // Evict an expired value, which is never served, so that the next cache to write the key needs no recall.
      else if (line.takeMode === '' && now_ms >= line.newestRecord.expiresAt_ms) this.#evictLine(line, now_ms);
    this.#expiryScanDue_ms = this.#expiringLines.size > 0 ? now_ms + EXPIRY_SCAN_INTERVAL_MS : Number.POSITIVE_INFINITY;
  }

  /** Removes and returns the pending actions, which the host must perform in order. */
  drainActions(): CacheAction<R>[] {
    if (this.#actions.length === 0) return this.#actions;
    const actions = this.#actions;
    this.#actions = [];
    return actions;
  }

  /** The actions that relinquish or flush cache lines and that the host has not collected yet. */
  get pendingGives(): readonly GiveAction[] {
    return this.#actions.filter((action) => action.kind === 'give');
  }

  get hasWaitingRequests(): boolean {
    for (const { reads, writes } of this.#lines.values()) if (reads.length > 0 || writes.length > 0) return true;
    return false;
  }

  /** The number of cache lines that the shards consider held by this cache. */
  get heldLineCount(): number {
    const { M, E, S } = this.history.linesByState;
    return M + E + S + this.#evictedGrantByKey.size;
  }

  /** True if a request for the key's cache line is in flight. */
  isRequesting(key: string): boolean {
    return Boolean(this.#lines.get(key)?.takeMode);
  }

  /** The grant of a dropped cache line that the shard may still list, if the shard has all its writes; otherwise 0. */
  evictedGrantOf(key: string): number {
    const grant = this.#evictedGrantByKey.get(key);
    // A line becomes shared as soon as its write-back is sent, before the shard has stored it.
    return grant?.wasOwned ? grant.id : this.admission.recalledGrantOf(key);
  }

  get isAwaitingGrant(): boolean {
    for (const { takeMode } of this.#lines.values()) if (takeMode !== '') return true;
    return false;
  }

  /** True if every acknowledged write is stored in its shard or in the current backup replica. */
  get isBackedUp(): boolean {
    if (this.history.linesByState.M === 0) return true;
    for (const { state, safeRecord, flushedVersion, backupSession } of this.#lines.values())
      if (
        state === 'M' &&
        safeRecord.version > flushedVersion &&
        (backupSession === 0 || backupSession !== this.#backupSession)
      )
        return false;
    return true;
  }

  /** Approximate total size of the cached keys and values. */
  get bytes(): number {
    return this.#capacity.bytes;
  }

  /** The MESI state to display for `key`, or undefined if this cache has no record of the key. */
  stateOf(key: string): LineState | undefined {
    const line = this.#lines.get(key);
    if (line !== undefined && line.state !== 'I') return line.state;
    return line !== undefined || this.history.invalidatedKeys.has(key) ? 'I' : undefined;
  }

  /** Lists the held cache lines and then the recently invalidated keys. If `key` is set, lists only that key. */
  *list(key?: string): Generator<readonly [key: string, state: LineState, version: number, backup: number]> {
    const match = key === undefined ? undefined : this.#lines.get(key);
    const lines = key === undefined ? this.#lines.values() : match === undefined ? [] : [match];
    for (const line of lines)
      if (line.state !== 'I') yield [line.key, line.state, line.safeRecord.version, line.backupSession];
    const { invalidatedKeys } = this.history;
    for (const name of key === undefined ? invalidatedKeys : invalidatedKeys.has(key) ? [key] : [])
      yield [name, 'I', 0, 0];
  }

  /** Yields the value that reads of each cached key return, and any newer value that is not yet safe. */
  *values(): Iterable<readonly [key: string, value: Buffer | null]> {
    for (const { key, state, safeRecord, newestRecord } of [...this.#lines.values()])
      if (state !== 'I') for (const { value } of new Set([safeRecord, newestRecord])) yield [key, value];
  }

  /** False if the key is not cached. */
  isEvictable(key: string): boolean {
    const line = this.#lines.get(key);
    return line !== undefined && line.state !== 'I' && line.safeRecord.isEvictable === true;
  }

  // ---- processing of a single cache line

  #ensureLine(key: string): CacheLine<R> {
    let line = this.#lines.get(key);
    if (line === undefined) {
      line = new CacheLine(key);
      this.#lines.set(key, line);
    }
    return line;
  }

  #abandonRequestsOf(line: CacheLine<R>): R[] {
    const requests = [...line.reads, ...line.writes.map(({ request }) => request)];
    line.reads = [];
    line.writes = [];
    // Later reads must not use the grant in flight, because another cache may write the key before they start.
    line.readsBeforeTake = 0;
    line.writesBeforeTake = 0;
    this.#dropIfUnused(line);
    return requests;
  }

  /** Does all work that the cache line's state currently allows. Called after every event on the cache line. */
  #advanceLine(line: CacheLine<R>, now_ms: number): void {
    if (line.reads.length > 0 && this.#hasLease && line.state !== 'I') {
      if (line.isOwned) this.#deleteIfExpired(line, now_ms);
      if (now_ms < line.safeRecord.expiresAt_ms) this.#serveReads(line, line.reads.length);
    }
    if (line.isOwned && mayHaveExpired(line.newestRecord, now_ms) && line.reads.length + line.writes.length > 0) {
      // Only the shard knows whether the value has expired, so relinquish the cache line and request it again.
      this.#capacity.remove(line);
      line.isEvicting = true;
    }
    this.#flushIfDue(line, now_ms);
    this.#relinquishIfDue(line, now_ms);
    this.#requestIfNeeded(line, now_ms);
    this.#dropIfUnused(line);
  }

  #serveReads(line: CacheLine<R>, count: number): void {
    line.readCount += count;
    for (const request of line.reads.splice(0, count))
      this.#actions.push({ kind: 'respond', request, record: line.safeRecord, state: line.state });
  }

  /**
   * Applies the queued writes if this cache owns the key. The first `earlyCount` writes began before the shard's grant,
   * so they can use the granted value even if it has expired since.
   */
  #applyWrites(line: CacheLine<R>, now_ms: number, earlyCount = 0): void {
    if (!this.#hasLease || TRANSITIONS[line.state].write.does !== 'change') return;
    this.#deleteIfExpired(line, now_ms);
    let count = 0;
    for (const { change, request } of line.writes) {
      const { newestRecord } = line;
      if (readsValue(change) && count >= earlyCount && mayHaveExpired(newestRecord, now_ms)) break;
      const effect = resolveWrite(change, newestRecord);
      const isGrowing = typeof effect === 'object' && (effect.value?.length ?? -1) > (newestRecord.value?.length ?? -1);
      if (isGrowing && this.#isWriteThrough(line.key)) {
        // A shard cannot refuse a flush, so relinquish the cache line and let the leader admit the write.
        this.#capacity.remove(line);
        line.isEvicting = true;
        break;
      }
      count++;
      if (typeof effect === 'object') this.#setValue(line, effect, request, now_ms);
      else line.unconfirmedWrites.push({ record: newestRecord, request, isConflict: effect === 'conflict' });
    }
    line.writes = count === line.writes.length ? [] : line.writes.slice(count);
    this.#capacity.touch(line);
    this.#ackSafeWrites(line);
  }

  #setValue(line: CacheLine<R>, change: KeyChange, request: R | undefined, now_ms: number): void {
    if (line.backupSession === 0) this.#nameBackup(line);
    const { value, expire_ms } = change;
    const version = line.newestRecord.version + 1;
    const record = withEvictable(
      expire_ms === null && line.newestRecord.value !== null
        ? { ...line.newestRecord, value, version }
        : { value, version, expiresAt_ms: expire_ms ? now_ms + expire_ms : Number.POSITIVE_INFINITY },
      isEvictableAfter(change, line.newestRecord.isEvictable),
    );
    this.#capacity.accountForValue(line, value);
    line.newestRecord = record;
    line.sharedUntil_ms = Number.POSITIVE_INFINITY;
    line.unconfirmedWrites.push({ record, request, isConflict: false });
    this.#trackExpiry(line, now_ms);
    if (line.state === 'E') this.#transition(line, 'M', 'write', now_ms);
    if (!line.isFlushing && !this.#dirtyLines.has(line)) this.#markDirty(line, now_ms);
    if (line.backupSession !== 0)
      this.#actions.push({ kind: 'record', key: line.key, backup: line.backupSession, record });
  }

  /** Deletes an expired value if this cache owns the key and set the expiry. The shard decides any other expiry. */
  #deleteIfExpired(line: CacheLine<R>, now_ms: number): void {
    if (
      now_ms < line.newestRecord.expiresAt_ms ||
      line.newestRecord.latest_ms !== undefined ||
      !line.isOwned ||
      !this.#hasLease
    )
      return;
    this.#setValue(line, { value: null, expire_ms: 0 }, undefined, now_ms);
    this.#advanceLine(line, now_ms);
  }

  #markDirty(line: CacheLine<R>, now_ms: number): void {
    line.dirtySince_ms = now_ms;
    this.#dirtyLines.add(line);
  }

  #trackExpiry(line: CacheLine<R>, now_ms: number): void {
    if (line.newestRecord.expiresAt_ms === Number.POSITIVE_INFINITY) {
      this.#expiringLines.delete(line);
      return;
    }
    this.#expiringLines.add(line);
    this.#expiryScanDue_ms = Math.min(this.#expiryScanDue_ms, now_ms + EXPIRY_SCAN_INTERVAL_MS);
  }

  /** Responds to the writes that are now stored in the shard or in the backup replica. */
  #ackSafeWrites(line: CacheLine<R>): void {
    const safeVersion = Math.max(line.flushedVersion, line.backedUpVersion);
    let ackedCount = 0;
    for (const { record, request, isConflict } of line.unconfirmedWrites) {
      if (record.version > safeVersion) break;
      ackedCount++;
      line.safeRecord = record;
      if (request === undefined) continue;
      this.#actions.push(
        isConflict ? { kind: 'conflict', request, record } : { kind: 'respond', request, record, state: line.state },
      );
    }
    if (ackedCount === line.unconfirmedWrites.length) line.unconfirmedWrites = [];
    else if (ackedCount > 0) line.unconfirmedWrites.splice(0, ackedCount);
  }

  /** Flushes a modified cache line after `flush_ms`, or immediately if it does not use the current backup replica. */
  #flushIfDue(line: CacheLine<R>, now_ms: number): void {
    if (TRANSITIONS[line.state].flush.does !== 'write_back' || line.isFlushing) return;
    const hasBackup = line.backupSession !== 0 && line.backupSession === this.#backupSession;
    if (hasBackup && now_ms < line.dirtySince_ms + this.#flush_ms) return;
    // Until the shard responds, it may have recorded the old or the new backup replica, so ignore acks from both.
    if (!hasBackup) line.backupSession = 0;
    line.isFlushing = true;
    // After this flush, the shard times the value's expiry with its own clock, so allow for clock drift.
    line.sharedUntil_ms = now_ms + discountClockDrift(line.newestRecord.expiresAt_ms - now_ms);
    this.#dirtyLines.delete(line);
    this.#emitGive(line, 'E', this.#backupSession);
  }

  /** Flushes the oldest cache lines that became dirty by `until_ms`, which would otherwise each need a log entry. */
  #flushEarly(until_ms: number, now_ms: number): void {
    let [count, bytes] = [0, 0];
    for (const line of this.#dirtyLines) {
      bytes += line.newestRecord.value?.length ?? 0;
      if (line.dirtySince_ms > until_ms || ++count > EARLY_FLUSH_LINES_MAX || bytes > EARLY_FLUSH_BYTES_MAX) return;
      line.dirtySince_ms = Number.NEGATIVE_INFINITY;
      this.#flushIfDue(line, now_ms);
    }
  }

  /** Relinquishes a recalled or evicted cache line once the shard or the backup replica has all its writes. */
  #relinquishIfDue(line: CacheLine<R>, now_ms: number): void {
    // A copy that may have expired is useless, and the shard might wait for that copy before it expires the value.
    const keepsCopy = line.recalledTo === 'S' && now_ms < line.newestRecord.expiresAt_ms;
    const event = this.#isRecalled(line) ? (keepsCopy ? 'share' : 'invalidate') : 'evict';
    if (event === 'evict' && !line.isEvicting) return;
    const { does, to } = TRANSITIONS[line.state][event];
    if (does !== 'give' || line.newestRecord.version > Math.max(line.flushedVersion, line.backedUpVersion)) return;
    const isClean = line.newestRecord.version <= line.flushedVersion;
    if (to[0] === 'S') {
      this.#emitGive(line, 'S', 0);
      line.flushedVersion = line.newestRecord.version;
      line.backupSession = 0;
      line.isFlushing = false;
      const { expiresAt_ms, ...record } = line.newestRecord;
      const left_ms = discountClockDrift(expiresAt_ms - now_ms);
      if (record.latest_ms === undefined)
        line.safeRecord = line.newestRecord = {
          ...record,
          expiresAt_ms: Math.min(line.sharedUntil_ms, now_ms + left_ms),
        };
      this.#dirtyLines.delete(line);
      this.#transition(line, 'S', event, now_ms);
      return;
    }
    if (event === 'evict' && isClean)
      this.#evictedGrantByKey.set(line.key, { id: line.grantId, wasOwned: line.isOwned });
    else this.#emitGive(line, 'I', 0);
    if (event === 'invalidate') this.admission.onInvalidated(line, isClean);
    this.#untrackLine(line);
    this.#transition(line, 'I', event, now_ms);
    line.grantId = 0;
    line.isEvicting = false;
    this.#actions.push({ kind: 'invalidated', key: line.key });
    if (this.#evictedGrantByKey.size >= RELINQUISH_BATCH_MAX) this.#relinquishAllEvicted();
    else if (this.#evictedGrantByKey.size === 1)
      this.#relinquishDue_ms = Math.min(this.#relinquishDue_ms, now_ms + RELINQUISH_DELAY_MS);
  }

  #emitGive(line: CacheLine<R>, keep: GiveAction['keep'], backupSession: number): void {
    const record = line.newestRecord.version > line.flushedVersion ? line.newestRecord : null;
    if (record !== null) this.history.counts.write_backs++;
    this.#actions.push({ kind: 'give', key: line.key, grant: line.grantId, keep, backupSession, record });
  }

  /** Requests a copy or ownership of the key from its shard, if waiting reads or writes need it. */
  #requestIfNeeded(line: CacheLine<R>, now_ms: number): void {
    if (!this.#hasLease || line.takeMode !== '') return;
    const { read, write } = TRANSITIONS[line.state];
    if (line.writes.length > 0 && write.does === 'take_x' && this.#isWriteThrough(line.key)) this.#forwardWrites(line);
    const needsWrite = line.writes.length > 0 && write.does === 'take_x';
    // If reads are still waiting in state S, the shared copy has expired, so request a new one.
    const needsRead = line.reads.length > 0 && (read.does === 'take_s' || line.state === 'S');
    if (!needsWrite && !needsRead) return;
    line.takeMode = needsWrite ? 'X' : 'S';
    line.takeSent_ms = now_ms;
    line.readsBeforeTake = line.reads.length;
    line.writesBeforeTake = line.writes.length;
    // Relinquish an evicted grant of this key first, or the shard would wait for a grant that this cache has dropped.
    if (this.#evictedGrantByKey.has(line.key)) this.#relinquishAllEvicted();
    const mode = needsWrite ? 'X' : this.#canOwn ? 'E' : 'S';
    // Without a backup replica, a line can hold no unflushed write, so the shard reports no loss if this cache fails.
    this.#actions.push({ kind: 'take', key: line.key, mode, backup: needsWrite ? this.#backupSession : 0 });
  }

  #forwardWrites(line: CacheLine<R>): void {
    const evictedGrant = this.#evictedGrantByKey.get(line.key);
    if (evictedGrant !== undefined) this.#relinquishEvicted(line.key, evictedGrant.id);
    for (const { change, request } of line.writes)
      this.#actions.push({ kind: 'forward', key: line.key, change, request });
    line.writes = [];
  }

  #dropIfUnused(line: CacheLine<R>): void {
    if (line.state === 'I' && line.takeMode === '' && line.reads.length === 0 && line.writes.length === 0)
      this.#lines.delete(line.key);
  }

  #isRecalled(line: CacheLine<R>): boolean {
    if (line.highestRecalledGrant === 0 || line.highestRecalledGrant !== line.grantId) return false;
    return line.recalledTo === 'I' || line.isOwned;
  }

  #transition(line: CacheLine<R>, to: LineState, cause: LineChangeCause, now_ms: number): void {
    const from = line.state;
    line.state = to;
    this.history.recordTransition(line, from, cause, now_ms);
  }

  // ---- capacity and eviction

  #trackLine(line: CacheLine<R>): void {
    this.#capacity.add(line);
    this.#trackExpiry(line, line.takeSent_ms);
  }

  #untrackLine(line: CacheLine<R>): void {
    this.#capacity.remove(line);
    this.#dirtyLines.delete(line);
    this.#expiringLines.delete(line);
  }

  #evictExcess(now_ms: number): void {
    for (let line = this.#capacity.nextToEvict(); line !== undefined; line = this.#capacity.nextToEvict()) {
      this.history.counts.evictions++;
      line.evictionReason = 'capacity';
      const wasDirty = this.#dirtyLines.has(line);
      this.#evictLine(line, now_ms);
      if (wasDirty && this.#dirtyLines.size >= EVICTION_FLUSH_LINES_MIN) this.#flushEarly(now_ms, now_ms);
    }
  }

  #evictLine(line: CacheLine<R>, now_ms: number): void {
    this.#capacity.remove(line);
    line.isEvicting = true;
    this.#advanceLine(line, now_ms);
  }

  #relinquishAllEvicted(): void {
    for (const [key, grant] of this.#evictedGrantByKey) this.#relinquishEvicted(key, grant.id);
    this.#relinquishDue_ms = Number.POSITIVE_INFINITY;
  }

  #relinquishEvicted(key: string, grant: number): void {
    this.#evictedGrantByKey.delete(key);
    this.#actions.push({ kind: 'give', key, grant, keep: 'I', backupSession: 0, record: null });
  }
}

function mayHaveExpired({ expiresAt_ms, latest_ms }: LineRecord, now_ms: number): boolean {
  return latest_ms !== undefined && now_ms >= expiresAt_ms;
}
