/**
 * The cache itself, without a clock, a connection or a promise: events in, actions out. For each key it holds a line, as the shard of the key has granted it,
 * and follows the table in transitions.ts. Nobody is told of a write before it is safe, in the row or with the backup that the row names. Until then reads get
 * the value before it.
 */
import { discountClockDrift } from '../../clock.js';
import type { LineChangeCause, LineState } from '../../services/cache.js';
import type { CacheAction, ControllerSettings, EvictionPolicyName, GiveAction, LineGrant } from './actions.js';
import { CacheHistory } from './history.js';
import { CacheLine, type CacheWrite, type LineRecord, type WriteCondition } from './line.js';
import { CacheCapacity } from './room.js';
import { TRANSITIONS } from './transitions.js';

/** Clean lines that make room are handed back together: after this time, ms, or once there are this many. */
const GIVE_DELAY_MS = 1000;
const GIVE_BATCH_MAX = 1000;
/** How often lines are looked through for values that have expired, ms. */
const EXPIRY_SCAN_INTERVAL_MS = 1000;

export class CacheController<R> {
  readonly history = new CacheHistory();
  readonly #lines = new Map<string, CacheLine<R>>();
  readonly #canOwn: boolean;
  #flush_ms: number;
  readonly #capacity: CacheCapacity<R>;
  #actions: CacheAction<R>[] = [];
  /** The session surely lives, by the clock of this process. */
  #hasLease = false;
  /** The session of the cache that rows are to name as backup; 0 while there is none. */
  #backupSession = 0;
  /** Clean lines that have made room, with their grants. The shard has yet to be told. */
  readonly #evictedGrants = new Map<string, number>();
  #giveDue_ms = Number.POSITIVE_INFINITY;
  /** Lines whose rows are out of date, while nothing is on its way to the row. The oldest comes first. */
  readonly #dirtyLines = new Set<CacheLine<R>>();
  /** Lines whose values expire. */
  readonly #expiringLines = new Set<CacheLine<R>>();
  #expiryScanDue_ms = Number.POSITIVE_INFINITY;

  constructor(settings: ControllerSettings) {
    this.#canOwn = settings.canOwn;
    this.#flush_ms = settings.flush_ms;
    this.#capacity = new CacheCapacity(settings.lines_max, settings.bytes_max, settings.policy);
  }

  // ---- requests

  /** The line of `key`, if its safe value may be told at once. The caller has checked the session. */
  tryHit(key: string, now_ms: number): CacheLine<R> | undefined {
    const line = this.#lines.get(key);
    if (line === undefined || line.state === 'I' || now_ms >= line.safe.until_ms || !this.#hasLease) return undefined;
    this.history.counts.hits++;
    this.#capacity.touch(line);
    return line;
  }

  /** A read that was no hit. It is answered once there is a copy. The shard is asked once for all reads that come meanwhile. */
  read(key: string, request: R, now_ms: number): void {
    this.history.counts.misses++;
    const line = this.#ensureLine(key);
    line.reads.push(request);
    this.#advance(line, now_ms);
  }

  /** A write. After a recall it waits for the next grant: otherwise other caches would never get the line. */
  write(key: string, change: CacheWrite, request: R, now_ms: number): void {
    this.history.counts.writes++;
    const line = this.#ensureLine(key);
    line.writes.push({ change, request });
    if (!this.#isRecalled(line)) this.#applyWrites(line, now_ms);
    this.#advance(line, now_ms);
    // The new value may be longer.
    this.#evictExcess(now_ms);
  }

  /** Hands a line back to make room. Returns false when it is not held. */
  evict(key: string, now_ms: number): boolean {
    const line = this.#lines.get(key);
    if (line === undefined || line.state === 'I') return false;
    this.history.counts.evictions++;
    this.#evictLine(line, now_ms);
    return true;
  }

  /** Hands lines back: those whose rows are out of date, and `most` others. All are gone when `held` is 0. */
  evictAll(now_ms: number, max = Number.POSITIVE_INFINITY): void {
    for (const line of [...this.#dirtyLines]) this.#evictLine(line, now_ms);
    let remaining = max;
    for (const line of this.#lines.values()) {
      if (line.state === 'I') continue;
      if (!line.isEvicting && remaining-- <= 0) break;
      this.#evictLine(line, now_ms);
    }
    this.#giveAllEvicted();
  }

  /** Brings the row of `key` up to date, or all rows. */
  flush(key: string | undefined, now_ms: number): void {
    for (const line of [...this.#dirtyLines])
      if (key === undefined || line.key === key) {
        line.dirtySince_ms = Number.NEGATIVE_INFINITY;
        this.#advance(line, now_ms);
      }
  }

  /** Greatest number of lines. */
  get lines_max(): number {
    return this.#capacity.lines_max;
  }

  resize(lines_max: number, now_ms: number, bytes_max = this.#capacity.bytes_max): void {
    Object.assign(this.#capacity, { lines_max, bytes_max });
    this.#evictExcess(now_ms);
  }

  /** Which line has to make room. */
  get policy(): EvictionPolicyName {
    return this.#capacity.policy;
  }

  setPolicy(name: EvictionPolicyName): void {
    this.#capacity.policy = name;
  }

  // ---- what comes from the shard

  onGrant(key: string, { grant, state, value, version, expire_left_ms, backup }: LineGrant, now_ms: number): void {
    const line = this.#lines.get(key);
    if (line === undefined || line.takeMode === '') return;
    if (grant === 0) {
      // There are too many copies already: requests that wait get the value, but the line is not held.
      line.takeMode = '';
      const record = { value, version, until_ms: now_ms };
      for (const request of line.reads.splice(0, line.readsBeforeTake))
        this.#actions.push({ kind: 'tell', request, record, state: 'I' });
      this.#advance(line, now_ms);
      return;
    }
    // The shard measured the remaining time at some moment between the request and now.
    line.copyUntil_ms =
      expire_left_ms === 0 ? Number.POSITIVE_INFINITY : line.takeSent_ms + discountClockDrift(expire_left_ms);
    const record = { value, version, until_ms: line.copyUntil_ms };
    const cause = line.takeMode === 'X' ? 'write' : line.state === 'S' ? 'expire' : 'read';
    this.#untrack(line);
    line.takeMode = '';
    line.grant = grant;
    line.safe = line.newest = expire_left_ms === 0 ? record : { ...record, latest_ms: now_ms + expire_left_ms };
    line.flushedVersion = version;
    line.backupVersion = 0;
    line.backup = backup;
    line.flushingVersion = 0;
    line.isEvicting = false;
    this.#transition(line, state, cause, now_ms);
    this.#track(line);
    // Reads that waited when the line was asked for get this value, even if it is about to expire.
    this.#serveReads(line, line.readsBeforeTake);
    this.#applyWrites(line, now_ms, line.writesBeforeTake);
    this.#advance(line, now_ms);
    this.#evictExcess(now_ms);
  }

  /** The shard refuses to grant the line. Returns the requests that wait for it: the host tells them. */
  onGrantRejected(key: string): R[] {
    const line = this.#lines.get(key);
    if (line === undefined) return [];
    line.takeMode = '';
    return this.#abandonRequestsOf(line);
  }

  /** The shard has not answered in time whether it grants the line. It is asked again if requests still wait. */
  onGrantTimeout(key: string, now_ms: number): void {
    const line = this.#lines.get(key);
    if (line === undefined) return;
    line.takeMode = '';
    this.#advance(line, now_ms);
  }

  /** Forgets all requests that wait for a line; returns them. */
  abandonRequests(): R[] {
    return [...this.#lines.values()].flatMap((line) => this.#abandonRequestsOf(line));
  }

  /** Another cache wants the line: `to` S to read it, I to write it. This may come before the grant that it names, and more than once. */
  onRecall(key: string, grant: number, to: 'S' | 'I', now_ms: number): void {
    if (this.#evictedGrants.get(key) === grant) {
      this.#giveEvicted(key, grant);
      return;
    }
    const line = this.#lines.get(key);
    if (line === undefined || (line.takeMode === '' && grant !== line.grant)) return;
    if (grant < line.recalledGrant || (grant === line.recalledGrant && to === 'S')) return;
    line.recalledGrant = grant;
    line.recalledTo = to;
    // The row's expiry can be later than the owner's, by the time that the write-back took to reach the shard.
    this.#deleteIfExpired(line, now_ms);
    this.#advance(line, now_ms);
  }

  /** The row has this version now, and names this backup. */
  onFlushed(key: string, grant: number, version: number, backup: number, now_ms: number): void {
    const line = this.#lines.get(key);
    if (line === undefined || line.grant !== grant || !line.isOwned) return;
    line.flushedVersion = Math.max(line.flushedVersion, version);
    line.flushingVersion = 0;
    const isNewBackup = line.backup !== backup;
    line.backup = backup;
    if (line.flushedVersion < line.newest.version) {
      this.#markDirty(line, now_ms);
      // The new backup has not heard of writes since then.
      if (isNewBackup && backup !== 0) this.#actions.push({ kind: 'record', key, backup, record: line.newest });
    } else if (line.state === 'M') this.#transition(line, 'E', 'flush', now_ms);
    this.#ackSafeWrites(line);
    this.#advance(line, now_ms);
  }

  /** A backup has this version. It counts only if the row names this backup. */
  onBackupAck(key: string, backup: number, version: number, now_ms: number): void {
    const line = this.#lines.get(key);
    if (line === undefined || !line.isOwned || line.backup !== backup || version > line.newest.version) return;
    line.backupVersion = Math.max(line.backupVersion, version);
    this.#ackSafeWrites(line);
    this.#advance(line, now_ms);
  }

  // ---- the session

  /** The session surely lives. */
  onLeaseValid(now_ms: number): void {
    this.#hasLease = true;
    for (const line of [...this.#lines.values()]) {
      if (line.reads.length === 0 && line.writes.length === 0) continue;
      this.#applyWrites(line, now_ms);
      this.#advance(line, now_ms);
    }
  }

  /** The session may have ended: nothing is read or written, and all lines stay. If the session is renewed, they were held all the time. */
  onLeaseUncertain(): void {
    this.#hasLease = false;
  }

  /** The session has ended, and all lines with it. */
  onSessionEnded(now_ms: number): void {
    this.#hasLease = false;
    // Actions that are not sent yet would go out in the next session. It would get lines that this controller does not know.
    this.#actions = this.#actions.filter((action) => action.kind !== 'take' && action.kind !== 'give');
    for (const line of this.#lines.values()) {
      for (const { request, isConflict } of line.unconfirmed)
        if (request !== undefined) this.#actions.push({ kind: 'drop', request, definite: isConflict });
      for (const request of line.reads) this.#actions.push({ kind: 'drop', request, definite: true });
      for (const { request } of line.writes) this.#actions.push({ kind: 'drop', request, definite: true });
      if (line.state === 'I') continue;
      this.#untrack(line);
      this.#transition(line, 'I', 'end', now_ms);
      this.#actions.push({ kind: 'invalidated', key: line.key });
    }
    this.#lines.clear();
    this.#evictedGrants.clear();
    this.#giveDue_ms = Number.POSITIVE_INFINITY;
  }

  // ---- backups

  /** From now on rows are to name this cache as backup; 0: none. Lines with another backup name it with their next flush. */
  setBackupReplica(session: number, now_ms: number): void {
    this.#backupSession = session;
    for (const line of [...this.#dirtyLines]) this.#advance(line, now_ms);
  }

  // ---- time, and what others want to know

  /** When `tick` has something to do, monotonic ms. */
  deadline(): number {
    const [oldest] = this.#dirtyLines;
    const flush_ms = oldest === undefined ? Number.POSITIVE_INFINITY : oldest.dirtySince_ms + this.#flush_ms;
    return Math.min(flush_ms, this.#giveDue_ms, this.#expiryScanDue_ms);
  }

  tick(now_ms: number): void {
    if (now_ms >= this.#giveDue_ms) this.#giveAllEvicted();
    for (const line of [...this.#dirtyLines]) {
      if (now_ms < line.dirtySince_ms + this.#flush_ms) break;
      this.#advance(line, now_ms);
    }
    if (now_ms < this.#expiryScanDue_ms) return;
    for (const line of [...this.#expiringLines])
      if (line.isOwned && line.newest.latest_ms === undefined) this.#deleteIfExpired(line, now_ms);
      // Nobody is told expired values, and the next cache that writes the key need not wait for this one.
      else if (line.takeMode === '' && now_ms >= line.newest.until_ms) this.#evictLine(line, now_ms);
    this.#expiryScanDue_ms = this.#expiringLines.size > 0 ? now_ms + EXPIRY_SCAN_INTERVAL_MS : Number.POSITIVE_INFINITY;
  }

  /** The actions to be done, in this order. */
  drainActions(): CacheAction<R>[] {
    if (this.#actions.length === 0) return this.#actions;
    const actions = this.#actions;
    this.#actions = [];
    return actions;
  }

  /** Lines that are to be handed back by actions which the host has not taken yet. */
  get pendingGives(): readonly GiveAction[] {
    return this.#actions.filter((action) => action.kind === 'give');
  }

  /** Requests wait for lines. */
  get hasWaitingRequests(): boolean {
    for (const { reads, writes } of this.#lines.values()) if (reads.length > 0 || writes.length > 0) return true;
    return false;
  }

  /** Lines that the shards count as held here. */
  get heldCount(): number {
    const { M, E, S } = this.history.linesByState;
    return M + E + S + this.#evictedGrants.size;
  }

  /** Shards have yet to answer whether they grant lines. */
  get isAwaitingGrant(): boolean {
    for (const { takeMode } of this.#lines.values()) if (takeMode !== '') return true;
    return false;
  }

  /** All values that were told are in their rows, or with the present backup. */
  get isBackedUp(): boolean {
    if (this.history.linesByState.M === 0) return true;
    for (const { state, safe, flushedVersion, backup } of this.#lines.values())
      if (state === 'M' && safe.version > flushedVersion && (backup === 0 || backup !== this.#backupSession))
        return false;
    return true;
  }

  /** Bytes of all keys and values, roughly. */
  get bytes(): number {
    return this.#capacity.bytes;
  }

  /** The state of `key` as people see it; undefined when this cache knows nothing of it. */
  stateOf(key: string): LineState | undefined {
    const line = this.#lines.get(key);
    if (line !== undefined && line.state !== 'I') return line.state;
    return line !== undefined || this.history.invalidatedKeys.has(key) ? 'I' : undefined;
  }

  /** Lines with their states, versions and backups, and last the keys of those that were taken away; or only that of `key`. */
  *list(key?: string): Generator<readonly [key: string, state: LineState, version: number, backup: number]> {
    const match = key === undefined ? undefined : this.#lines.get(key);
    const lines = key === undefined ? this.#lines.values() : match === undefined ? [] : [match];
    for (const line of lines) if (line.state !== 'I') yield [line.key, line.state, line.safe.version, line.backup];
    for (const invalidatedKey of this.history.invalidatedKeys)
      if (key === undefined || invalidatedKey === key) yield [invalidatedKey, 'I', 0, 0];
  }

  // ---- one line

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
    // Reads that come from now on are later than the request for the line: others may have written since.
    line.readsBeforeTake = 0;
    line.writesBeforeTake = 0;
    this.#dropIfUnused(line);
    return requests;
  }

  /** Does what the state of the line allows now. Called after everything that happens to the line. */
  #advance(line: CacheLine<R>, now_ms: number): void {
    if (line.reads.length > 0 && this.#hasLease && line.state !== 'I') {
      if (line.isOwned) this.#deleteIfExpired(line, now_ms);
      if (now_ms < line.safe.until_ms) this.#serveReads(line, line.reads.length);
    }
    if (line.isOwned && mayHaveExpired(line.newest, now_ms) && line.reads.length + line.writes.length > 0) {
      // Only the shard knows whether the value has expired. Return the line, and request it again.
      this.#capacity.remove(line);
      line.isEvicting = true;
    }
    this.#flushIfDue(line, now_ms);
    this.#relinquishIfDue(line, now_ms);
    this.#requestIfNeeded(line, now_ms);
    this.#dropIfUnused(line);
  }

  #serveReads(line: CacheLine<R>, count: number): void {
    for (const request of line.reads.splice(0, count))
      this.#actions.push({ kind: 'tell', request, record: line.safe, state: line.state });
  }

  /**
   * Does the writes that wait, if this cache owns the line. The first `earlier` writes began before the shard granted
   * the line, so they can use the granted value even if it has expired since.
   */
  #applyWrites(line: CacheLine<R>, now_ms: number, earlyCount = 0): void {
    if (!this.#hasLease || TRANSITIONS[line.state].write.does !== 'change') return;
    this.#deleteIfExpired(line, now_ms);
    let count = 0;
    for (const { change, request } of line.writes) {
      const { newest } = line;
      if (change.condition !== null && count >= earlyCount && mayHaveExpired(newest, now_ms)) break;
      count++;
      const isMet = isConditionMet(change.condition, newest);
      // The key is deleted already: this needs no new version and no flush.
      if (isMet && (change.value !== null || newest.value !== null)) this.#setValue(line, change, request, now_ms);
      else line.unconfirmed.push({ record: newest, request, isConflict: !isMet });
    }
    line.writes = count === line.writes.length ? [] : line.writes.slice(count);
    this.#capacity.touch(line);
    this.#ackSafeWrites(line);
  }

  #setValue(
    line: CacheLine<R>,
    { value, expire_ms }: Omit<CacheWrite, 'condition'>,
    request: R | undefined,
    now_ms: number,
  ): void {
    const version = line.newest.version + 1;
    const record =
      expire_ms === null && line.newest.value !== null
        ? { ...line.newest, value, version }
        : { value, version, until_ms: expire_ms ? now_ms + expire_ms : Number.POSITIVE_INFINITY };
    this.#capacity.accountForValue(line, value);
    line.newest = record;
    line.copyUntil_ms = Number.POSITIVE_INFINITY;
    line.unconfirmed.push({ record, request, isConflict: false });
    this.#trackExpiry(line, now_ms);
    if (line.state === 'E') this.#transition(line, 'M', 'write', now_ms);
    if (line.flushingVersion === 0 && !this.#dirtyLines.has(line)) this.#markDirty(line, now_ms);
    if (line.backup !== 0) this.#actions.push({ kind: 'record', key: line.key, backup: line.backup, record });
  }

  /** The owner deletes an expired value if the owner set the expiry. The shard decides any other expiry. */
  #deleteIfExpired(line: CacheLine<R>, now_ms: number): void {
    if (now_ms < line.newest.until_ms || line.newest.latest_ms !== undefined || !line.isOwned || !this.#hasLease)
      return;
    this.#setValue(line, { value: null, expire_ms: 0 }, undefined, now_ms);
    this.#advance(line, now_ms);
  }

  #markDirty(line: CacheLine<R>, now_ms: number): void {
    line.dirtySince_ms = now_ms;
    this.#dirtyLines.add(line);
  }

  #trackExpiry(line: CacheLine<R>, now_ms: number): void {
    if (line.newest.until_ms === Number.POSITIVE_INFINITY) {
      this.#expiringLines.delete(line);
      return;
    }
    this.#expiringLines.add(line);
    this.#expiryScanDue_ms = Math.min(this.#expiryScanDue_ms, now_ms + EXPIRY_SCAN_INTERVAL_MS);
  }

  /** Tells the results of all writes that are safe by now. */
  #ackSafeWrites(line: CacheLine<R>): void {
    const safeVersion = Math.max(line.flushedVersion, line.backupVersion);
    let ackedCount = 0;
    for (const { record, request, isConflict } of line.unconfirmed) {
      if (record.version > safeVersion) break;
      ackedCount++;
      line.safe = record;
      if (request === undefined) continue;
      this.#actions.push(
        isConflict ? { kind: 'refuse', request, record } : { kind: 'tell', request, record, state: line.state },
      );
    }
    if (ackedCount === line.unconfirmed.length) line.unconfirmed = [];
    else if (ackedCount > 0) line.unconfirmed.splice(0, ackedCount);
  }

  /** Brings the row up to date when it is time; at once, if no backup has the newest value. */
  #flushIfDue(line: CacheLine<R>, now_ms: number): void {
    if (TRANSITIONS[line.state].flush.does !== 'write_back' || line.flushingVersion > 0) return;
    const hasBackup = line.backup !== 0 && line.backup === this.#backupSession;
    if (hasBackup && now_ms < line.dirtySince_ms + this.#flush_ms) return;
    // Until the answer comes the row may name either backup, so no confirmation counts.
    if (!hasBackup) line.backup = 0;
    line.flushingVersion = line.newest.version;
    // From here on the shard counts the time until the value expires, by another clock.
    line.copyUntil_ms = now_ms + discountClockDrift(line.newest.until_ms - now_ms);
    this.#dirtyLines.delete(line);
    this.#emitGive(line, 'E', this.#backupSession);
  }

  /** Hands the line back once all its writes are safe: another cache wants it, or it makes room. */
  #relinquishIfDue(line: CacheLine<R>, now_ms: number): void {
    // A copy that may have expired is useless, and the shard might wait for it before it expires the value.
    const keepsCopy = line.recalledTo === 'S' && now_ms < line.newest.until_ms;
    const event = this.#isRecalled(line) ? (keepsCopy ? 'share' : 'invalidate') : 'evict';
    if (event === 'evict' && !line.isEvicting) return;
    const { does, to } = TRANSITIONS[line.state][event];
    if (does !== 'give' || line.newest.version > Math.max(line.flushedVersion, line.backupVersion)) return;
    const isClean = line.newest.version <= line.flushedVersion;
    if (to[0] === 'S') {
      this.#emitGive(line, 'S', 0);
      line.flushedVersion = line.newest.version;
      line.backup = 0;
      line.flushingVersion = 0;
      const { until_ms, ...record } = line.newest;
      const left_ms = discountClockDrift(until_ms - now_ms);
      if (record.latest_ms === undefined)
        line.safe = line.newest = { ...record, until_ms: Math.min(line.copyUntil_ms, now_ms + left_ms) };
      this.#dirtyLines.delete(line);
      this.#transition(line, 'S', event, now_ms);
      return;
    }
    if (event === 'evict' && isClean) this.#evictedGrants.set(line.key, line.grant);
    else this.#emitGive(line, 'I', 0);
    this.#untrack(line);
    this.#transition(line, 'I', event, now_ms);
    line.grant = 0;
    line.isEvicting = false;
    if (event === 'invalidate') this.history.counts.invalidations++;
    this.#actions.push({ kind: 'invalidated', key: line.key });
    if (this.#evictedGrants.size >= GIVE_BATCH_MAX) this.#giveAllEvicted();
    else if (this.#evictedGrants.size === 1) this.#giveDue_ms = Math.min(this.#giveDue_ms, now_ms + GIVE_DELAY_MS);
  }

  #emitGive(line: CacheLine<R>, keep: GiveAction['keep'], backup: number): void {
    const record = line.newest.version > line.flushedVersion ? line.newest : null;
    if (record !== null) this.history.counts.write_backs++;
    this.#actions.push({ kind: 'give', key: line.key, grant: line.grant, keep, backup, record });
  }

  /** Asks the shard for what the requests that wait need. */
  #requestIfNeeded(line: CacheLine<R>, now_ms: number): void {
    if (!this.#hasLease || line.takeMode !== '') return;
    const { read, write } = TRANSITIONS[line.state];
    const needsWrite = line.writes.length > 0 && write.does === 'take_x';
    // The copy has expired: ask for a new one.
    const needsRead = line.reads.length > 0 && (read.does === 'take_s' || line.state === 'S');
    if (!needsWrite && !needsRead) return;
    line.takeMode = needsWrite ? 'X' : 'S';
    line.takeSent_ms = now_ms;
    line.readsBeforeTake = line.reads.length;
    line.writesBeforeTake = line.writes.length;
    // Otherwise the shard would wait for this cache to give back a grant that it has no more.
    const evictedGrant = this.#evictedGrants.get(line.key);
    if (evictedGrant !== undefined) this.#giveEvicted(line.key, evictedGrant);
    const mode = needsWrite ? 'X' : this.#canOwn ? 'E' : 'S';
    this.#actions.push({ kind: 'take', key: line.key, mode, backup: mode === 'S' ? 0 : this.#backupSession });
  }

  /** Forgets a line that is neither held nor wanted. */
  #dropIfUnused(line: CacheLine<R>): void {
    if (line.state === 'I' && line.takeMode === '' && line.reads.length === 0 && line.writes.length === 0)
      this.#lines.delete(line.key);
  }

  #isRecalled(line: CacheLine<R>): boolean {
    if (line.recalledGrant === 0 || line.recalledGrant !== line.grant) return false;
    return line.recalledTo === 'I' || line.isOwned;
  }

  #transition(line: CacheLine<R>, to: LineState, cause: LineChangeCause, now_ms: number): void {
    const from = line.state;
    line.state = to;
    this.history.recordTransition(line, from, cause, now_ms);
  }

  // ---- room

  /** The line takes room from now on. */
  #track(line: CacheLine<R>): void {
    this.#capacity.add(line);
    this.#trackExpiry(line, line.takeSent_ms);
  }

  /** The line takes no room any more. */
  #untrack(line: CacheLine<R>): void {
    this.#capacity.remove(line);
    this.#dirtyLines.delete(line);
    this.#expiringLines.delete(line);
  }

  #evictExcess(now_ms: number): void {
    for (let line = this.#capacity.nextToEvict(); line !== undefined; line = this.#capacity.nextToEvict()) {
      this.history.counts.evictions++;
      this.#evictLine(line, now_ms);
    }
  }

  #evictLine(line: CacheLine<R>, now_ms: number): void {
    this.#capacity.remove(line);
    line.isEvicting = true;
    this.#advance(line, now_ms);
  }

  #giveAllEvicted(): void {
    for (const [key, grant] of this.#evictedGrants) this.#giveEvicted(key, grant);
    this.#giveDue_ms = Number.POSITIVE_INFINITY;
  }

  #giveEvicted(key: string, grant: number): void {
    this.#evictedGrants.delete(key);
    this.#actions.push({ kind: 'give', key, grant, keep: 'I', backup: 0, record: null });
  }
}

/** True if only the shard knows whether the value has expired. */
function mayHaveExpired({ until_ms, latest_ms }: LineRecord, now_ms: number): boolean {
  return latest_ms !== undefined && now_ms >= until_ms;
}

function isConditionMet(condition: WriteCondition | null, { value, version }: LineRecord): boolean {
  if (condition === null) return true;
  const [kind, expected] = condition;
  if (kind === 'version') return expected === (value === null ? 0 : version);
  return expected === null || value === null ? expected === value : expected.equals(value);
}
