/**
 * The shard's side of the cache coherence protocol: tracks each cache line's holders (many sharers or one owner), its
 * waiting requests and its newest flushed value. Requests are served in order, each once the conflicting copies are
 * relinquished. A recall is a marker on a cache's hold, and is resent until the cache complies.
 */

import { encode } from '../../../protocol/encoding/codec.js';
import type { ArgumentOf } from '../../../protocol/schema/operations.js';
import { readAccess, writeAccess } from '../../../protocol/schema/primitives/permissions.js';
import {
  CACHE_SERVICE,
  HELD_LINE_STATE,
  KEEP_EXPIRY_MARKER,
  TAKE_MODE,
} from '../../../protocol/schema/services/cache.js';
import { type LimitValues, toLimitValues } from '../../../protocol/schema/services/service.js';
import type { HoldClaim, WaitClaim } from '../../engine/claims.js';
import { writeInteger } from '../../engine/fast-codec.js';
import { PermittedNames } from '../../engine/listing-scope.js';
import { RULES_V4 } from '../../engine/rules.js';
import {
  type ArgumentReaders,
  type CacheNotice,
  type CacheNotices,
  type Command,
  type CommandId,
  type Effects,
  type GroupResourceUsage,
  type GroupService,
  type Handlers,
  type Outcome,
  PENDING,
  type Position,
  type ProposedCommand,
  rejection,
  result,
  TOO_MANY_PENDING,
  TOO_MANY_UNCONFIRMED,
} from '../../engine/service.js';
import type { Table } from '../../engine/tables/table.js';
import type { Tables } from '../../engine/tables/tables.js';
import { CoherenceDirectory } from './directory.js';
import { type KeyStore, type KeyUpdate, ValueStore } from './key-store.js';
import { CacheLineQueries } from './line-queries.js';
import {
  decodeLineRequest,
  isConflicting,
  type KeyWrite,
  type LineRequest,
  recallLevelOf,
  stateAfterRecall,
  takeModeOf,
  toConditionalWrite,
} from './line-request.js';
import { EXPIRY_RECALL_OPERATION, holdOf, type LastWrites, type LineRow, NO_WRITERS, RECALL_LEVEL } from './rows.js';

export type CacheLineLimits = LimitValues<typeof CACHE_SERVICE.limits>;

export const CACHE_LINE_LIMITS: CacheLineLimits = toLimitValues(CACHE_SERVICE.limits);

/** How many versions a key skips if its owning cache and backup replica are lost, as clients may have seen some. */
const VERSIONS_SKIPPED_ON_LOSS = 2 ** 32;
const EMPTY_BODY = Buffer.alloc(0);
/** Maximum number of values that expire per log entry. The rest expire with the next entry. */
const EXPIRED_KEYS_PER_ENTRY_MAX = 1000;

const { operations } = CACHE_SERVICE;
const LINE_TAKE = operations['line.take'].number;
const LINE_WRITE = operations['line.write'].number;
const LINE_UPDATE = operations['line.update'].number;
const LINE_READ = operations['line.read'].number;

const TOO_MANY_KEYS = rejection(
  'KEY_LIMIT',
  'this shard has reached its limit of keys or of cached copies: delete keys that are no longer needed',
);

/** A key's state as caches send it: [value, version, remaining TTL in ms, writers]. */
type SentLineRecord = ArgumentOf<'line.recover'>[2][number][1];

/** Cache line metrics since this process started, summed over all shards. */
export class CacheLineCounts {
  recalls = 0;
  /** Cache lines that were reset to their last flushed value, although the backup replica may have had newer writes. */
  lostLines = 0;
}

export class CoherenceService implements GroupService<typeof CACHE_SERVICE> {
  readonly declaration = CACHE_SERVICE;
  readonly #counts: CacheLineCounts;
  readonly #limits: CacheLineLimits;
  readonly #directory: CoherenceDirectory;
  readonly #keys: KeyStore;
  readonly #lines: Table<string, LineRow>;
  readonly #queries: CacheLineQueries;
  /** `line.find` has never used its argument, so any body is accepted. */
  readonly readers: ArgumentReaders<typeof CACHE_SERVICE> = { 'line.find': () => [] };
  readonly handlers: Handlers<typeof CACHE_SERVICE> = {
    'line.take': (take, command, at, effects) => this.#handleRequest({ take }, command, at, effects),
    'line.write': (write, command, at, effects) => this.#handleRequest({ write }, command, at, effects),
    'line.update': (update, command, at, effects) =>
      this.#handleRequest({ write: toConditionalWrite(update) }, command, at, effects),
    'line.read': (_, command, at, effects) => this.#handleRequest({ read: true }, command, at, effects),
    'line.give': (lines, { session }, at, effects) =>
      result(encode(lines.map((item) => this.#relinquishLine(session, item, at, effects)))),
    'line.recover': (argument, { session }, at, effects) => this.#recoverFromBackup(session, argument, at, effects),
    'line.save': (argument, { session }, at) => this.#saveRecords(session, argument, at),
    'line.reclaim': ([session, asBackup], _command, at, effects) =>
      result(
        writeInteger(
          asBackup ? this.#freeOrphanedLines(session, at, effects) : this.#reclaimLines(session, at, effects),
        ),
      ),
    'line.watch': ([session]) => this.#queries.watchRecalls(session),
    'line.find': (_, { name }, { date }) => this.#queries.describeLine(name, date),
    'line.list': (argument) => this.#queries.listLines(argument),
    'line.keys': (argument, _request, now) => this.#queries.listKeys(argument, now),
    'line.list_scoped': ([patterns, argument]) => this.#queries.listLines(argument, new PermittedNames(patterns)),
    'line.keys_scoped': ([patterns, argument], _request, now) =>
      this.#queries.listKeys(argument, now, new PermittedNames(patterns)),
  };

  constructor(
    tables: Tables,
    values = new ValueStore(),
    limits: CacheLineLimits = CACHE_LINE_LIMITS,
    counts = new CacheLineCounts(),
  ) {
    this.#counts = counts;
    this.#limits = limits;
    this.#directory = new CoherenceDirectory(tables, values);
    this.#keys = this.#directory.keys;
    this.#lines = this.#directory.lines;
    this.#queries = new CacheLineQueries(this.#directory);
  }

  onRestored(time: number): void {
    this.#directory.onRestored(time);
  }

  /** Serves a request immediately, or queues it behind earlier requests and the recall of conflicting copies. */
  #handleRequest(request: LineRequest, command: Command, at: Position, effects: Effects): Outcome {
    const { name, session, lane, operation } = command;
    // An expired value must be deleted before a new request is served.
    if (at.lastJumpIndex > 0) this.#expireIfDue(name, at, effects);
    const line = this.#lines.get(name);
    if (line === undefined || (line.waiting.length === 0 && !this.#isBlocked(line, session, request))) {
      const outcome = this.#serveRequest(name, session, request, at, effects);
      this.#directory.deleteIfUnused(name);
      return outcome;
    }
    const { key_waiters_max, cache_waiting_bytes_max } = this.#limits;
    if (!effects.canWait(session)) return TOO_MANY_PENDING;
    if (
      line.waiting.length >= key_waiters_max ||
      this.#directory.waitingBytes + command.body.length > cache_waiting_bytes_max
    )
      return rejection('WAIT_LIMIT', `too many commands are waiting for key ${name}`);
    this.#directory.enqueue(name, line, {
      logIndex: at.index,
      session,
      lane,
      operation,
      body: Buffer.from(command.body),
    });
    if (line.waiting.length === 1) this.#recall(name, line, session, request, at, effects);
    return PENDING;
  }

  #relinquishLine(session: number, item: ArgumentOf<'line.give'>[number], at: Position, effects: Effects): boolean {
    const [key, grant, keep, backup, record] = item;
    const line = this.#lines.get(key);
    // Ignore a message about an earlier grant, or about a cache line that is being recovered from the backup replica.
    if (line === undefined || holdOf(line, session)?.grantIndex !== grant || line.isOrphaned) return false;
    const isOwner = line.owner === session;
    if (keep === HELD_LINE_STATE.E && !isOwner) return false;
    const isNewer = record !== null && versionOf(record) > (this.#directory.backupFlushedVersions.get(key) ?? 0);
    if (isOwner && isNewer) this.#writeRecord(key, record, at);
    this.#lines.touch(key);
    if (keep === HELD_LINE_STATE.E) {
      line.backup = backup;
      return true;
    }
    if (isOwner) this.#directory.clearOwner(key, line);
    if (keep === HELD_LINE_STATE.I) this.#directory.removeHold(key, line, session);
    this.#serveWaiters(key, line, at, effects);
    return true;
  }

  /** Stores a backup replica's copies of writes by a cache whose session has ended, even if this shard is unaware. */
  #recoverFromBackup(
    backup: number,
    [owner, isLast, records]: ArgumentOf<'line.recover'>,
    at: Position,
    effects: Effects,
  ): Outcome {
    const written = this.#writeNewerRecords(backup, owner, records, at);
    if (isLast) {
      for (const key of this.#directory.keysHeldBy(owner)) {
        const line = this.#lines.get(key);
        if (line !== undefined && isBackedUpBy(line, backup, owner)) this.#evictOwner(key, line, at, effects);
      }
    }
    return result(writeInteger(written.length));
  }

  /** Stores a backup replica's copies of writes by an unresponsive cache, which may be alive and change replicas. */
  #saveRecords(backup: number, [owner, records]: ArgumentOf<'line.save'>, at: Position): Outcome {
    const written = this.#writeNewerRecords(backup, owner, records, at);
    for (const key of written) this.#directory.backupFlushedVersions.put(key, this.#keys.versionOf(key));
    return result(writeInteger(written.length));
  }

  /** Stores those of a backup replica's records that are newer than the shard's version. Returns their keys. */
  #writeNewerRecords(backup: number, owner: number, records: ArgumentOf<'line.save'>[1], at: Position): string[] {
    const written: string[] = [];
    for (const [key, record] of records) {
      const line = this.#lines.get(key);
      if (line === undefined || !isBackedUpBy(line, backup, owner) || versionOf(record) <= this.#keys.versionOf(key))
        continue;
      this.#writeRecord(key, record, at);
      written.push(key);
    }
    return written;
  }

  #writeRecord(key: string, [value, version, ttl_ms, writers]: SentLineRecord, at: Position): void {
    // Recomputing the expiry time from the remaining TTL would delay it with each change of owner.
    const keepsExpiry = at.rulesVersion >= RULES_V4 && hasKeepExpiryMarker(writers);
    const stored = keepsExpiry && value !== null ? (this.#keys.find(key)?.expires ?? 0) : 0;
    const expires = stored > 0 ? stored : expiryOf(ttl_ms, at);
    const isEmpty = keepsExpiry || writers.length === 0;
    this.#keys.write(key, { value, version, expires, writers: isEmpty ? NO_WRITERS : writers });
    this.#directory.updateExpiry(key);
  }

  /** Serves a cache line's waiting requests in order, until one of them needs a recall. */
  #serveWaiters(key: string, line: LineRow, at: Position, effects: Effects): void {
    for (;;) {
      const [waiter] = line.waiting;
      if (waiter === undefined || line.isOrphaned) break;
      const { session, lane } = waiter;
      const request = decodeLineRequest(waiter);
      if (request !== undefined && this.#isBlocked(line, session, request)) {
        this.#recall(key, line, session, request, at, effects);
        break;
      }
      this.#directory.dequeue(key, line);
      if (request !== undefined && 'expiry' in request) {
        this.#expireIfDue(key, at, effects);
        this.#directory.updateExpiry(key);
        continue;
      }
      const isServed = request !== undefined && effects.hasCapacity(session);
      effects.settle(
        session,
        lane,
        isServed ? this.#serveRequest(key, session, request, at, effects) : TOO_MANY_UNCONFIRMED,
      );
    }
    this.#directory.deleteIfUnused(key);
  }

  #isBlocked(line: LineRow, requester: number, request: LineRequest): boolean {
    if (line.isOrphaned) return true;
    return line.holds.some(({ session }) => isConflicting(line, session, requester, request));
  }

  /** Recalls the cache line from each conflicting cache, unless a sufficient recall is already outstanding. */
  #recall(key: string, line: LineRow, requester: number, request: LineRequest, at: Position, effects: Effects): void {
    for (const notice of this.#neededRecalls(key, line, requester, request)) {
      const hold = holdOf(line, notice.session);
      if (hold !== undefined) this.#directory.markRecalled(key, hold, recallLevelOf(request), at.time);
      this.#counts.recalls++;
      effects.notify(notice);
    }
  }

  #neededRecalls(key: string, line: LineRow, requester: number, request: LineRequest): CacheNotice[] {
    if (line.isOrphaned) return [];
    const level = recallLevelOf(request);
    return line.holds
      .filter(({ session, recallLevel }) => level > recallLevel && isConflicting(line, session, requester, request))
      .map(({ session, grantIndex }) => ({ session, recall: [key, grantIndex, stateAfterRecall(level)] }));
  }

  /** Returns the recalls that a command will cause, so that they can be sent while the command is being committed. */
  predictNotices(command: ProposedCommand): readonly CacheNotice[] {
    const { name, session, operation } = command;
    if (operation !== LINE_TAKE && operation !== LINE_WRITE && operation !== LINE_UPDATE && operation !== LINE_READ)
      return [];
    const line = this.#lines.get(name);
    if (line === undefined || line.waiting.length > 0) return [];
    const request = decodeLineRequest(command);
    return request === undefined ? [] : this.#neededRecalls(name, line, session, request);
  }

  #serveRequest(key: string, session: number, request: LineRequest, at: Position, effects: Effects): Outcome {
    this.#expireIfDue(key, at, effects);
    if (at.rulesVersion >= RULES_V4) this.#keys.renumberHugeVersion(key);
    if ('take' in request) return this.#grantLine(key, session, request.take, at);
    if ('write' in request) return this.#applyWrite(key, request.write, at);
    return result(encode([this.#keys.valueOf(key), this.#keys.versionOf(key)]));
  }

  #grantLine(key: string, session: number, [mode, backup]: ArgumentOf<'line.take'>, at: Position): Outcome {
    const { cache_keys_max, cache_holds_max, sharers_max } = this.#limits;
    const existing = this.#lines.get(key);
    const isHeld = existing !== undefined && holdOf(existing, session) !== undefined;
    const others = (existing?.holds.length ?? 0) - (isHeld ? 1 : 0);
    const isExclusive = mode === TAKE_MODE.X || (mode === TAKE_MODE.E && others === 0);
    const isFull =
      (!isHeld && this.#directory.holdCount >= cache_holds_max) ||
      (this.#keys.size >= cache_keys_max && this.#keys.find(key) === undefined);
    if (isFull && mode === TAKE_MODE.X) return TOO_MANY_KEYS;
    if (isFull || (!isExclusive && others >= sharers_max)) return this.#grantResult(key, 0, HELD_LINE_STATE.S, 0, at);
    const line = existing ?? { holds: [], owner: 0, backup: 0, isOrphaned: false, waiting: [] };
    if (existing === undefined) this.#lines.put(key, line);
    else this.#lines.touch(key);
    this.#directory.addHold(key, line, { session, grantIndex: at.index, recallLevel: RECALL_LEVEL.none });
    this.#keys.ensureRow(key);
    line.owner = isExclusive ? session : 0;
    line.backup = isExclusive ? backup : 0;
    this.#directory.updateExpiry(key);
    return this.#grantResult(key, at.index, isExclusive ? HELD_LINE_STATE.E : HELD_LINE_STATE.S, line.backup, at);
  }

  #grantResult(key: string, grant: number, state: number, backup: number, at: Position): Outcome {
    const { expires = 0, writers = NO_WRITERS } = this.#keys.find(key) ?? {};
    // Report at least 1 ms for a value that has not expired, because 0 means that it never expires.
    const ttl_ms = expires === 0 ? 0 : Math.max(1, expires - at.date);
    const record = [this.#keys.valueOf(key), this.#keys.versionOf(key), ttl_ms, writers];
    return result(encode([grant, state, record, backup]));
  }

  #applyWrite(key: string, [value, expire_ms, condition]: KeyWrite, at: Position): Outcome {
    const entry = this.#keys.find(key);
    const current = entry === undefined ? null : this.#keys.valueOf(key, entry);
    const version = entry?.version ?? this.#keys.versionOf(key);
    const currentVersion = current === null ? 0 : version;
    const [kind, expected] = condition ?? [];
    const isMet =
      kind === undefined || (kind === 'version' ? expected === currentVersion : isSameValue(expected, current));
    if (!isMet) {
      const details = { version: currentVersion, value: current === null ? null : Buffer.from(current) };
      return rejection('CONFLICT', `${key} has ${current === null ? 'no value' : 'another value or version'}`, details);
    }
    if (value === null && current === null) return result(encode([version]));
    if (entry === undefined && this.#keys.size >= this.#limits.cache_keys_max) return TOO_MANY_KEYS;
    const storedExpiry = current === null ? 0 : (entry?.expires ?? 0);
    const update: KeyUpdate = {
      value,
      version: version + 1,
      expires: value === null ? 0 : expire_ms === null ? storedExpiry : expiryOf(expire_ms, at),
      writers: entry?.writers ?? NO_WRITERS,
    };
    this.#keys.write(key, update);
    return result(encode([version + 1]));
  }

  *waitClaims(sessions: ReadonlySet<number>): Iterable<WaitClaim> {
    const keys = new Set([...sessions].flatMap((session) => this.#directory.keysAwaitedBy(session)));
    for (const key of keys)
      for (const waiter of this.#lines.get(key)?.waiting ?? []) {
        const { session, lane } = waiter;
        const request = sessions.has(session) ? decodeLineRequest(waiter) : undefined;
        if (request === undefined) continue;
        const isWrite = 'write' in request || ('take' in request && takeModeOf(request.take) !== TAKE_MODE.S);
        yield { session, lane, requirement: isWrite ? writeAccess('key', key) : readAccess('key', key) };
      }
  }

  /**
   * A cache line whose permission was revoked is only recalled, because its cache serves hits until it receives the
   * recall. If the cache does not comply, the time limit for recalls ends the hold.
   */
  *holdClaims(sessions: ReadonlySet<number>): Iterable<HoldClaim> {
    for (const session of sessions)
      for (const key of this.#directory.keysHeldBy(session)) {
        const line = this.#lines.get(key);
        if (line === undefined || line.isOrphaned || holdOf(line, session)?.recallLevel === RECALL_LEVEL.give) continue;
        const requirement = line.owner === session ? writeAccess('key', key) : readAccess('key', key);
        yield { session, requirement, end: (at, effects) => this.#recallHold(key, session, at, effects) };
      }
  }

  #recallHold(key: string, session: number, at: Position, effects: Effects): void {
    const line = this.#lines.get(key);
    const hold = line && holdOf(line, session);
    if (hold === undefined) return;
    this.#lines.touch(key);
    this.#directory.markRecalled(key, hold, RECALL_LEVEL.give, at.time);
    this.#counts.recalls++;
    effects.notify({ session, recall: [key, hold.grantIndex, HELD_LINE_STATE.I] });
  }

  oldestRecalls(): IterableIterator<readonly [session: number, time: number]> {
    return this.#directory.oldestRecalls();
  }

  /** Takes cache lines from an unresponsive cache, even unrecalled ones, as each would stall its next user. */
  #reclaimLines(session: number, at: Position, effects: Effects): number {
    const count_max = this.#limits.lines_per_command_max;
    const keys = new Set([
      ...this.#directory.keysRecalledFrom(session, count_max),
      ...this.#directory.keysHeldBy(session, count_max),
    ]);
    let count = 0;
    for (const key of [...keys].slice(0, count_max)) {
      const line = this.#lines.get(key);
      const hold = line && holdOf(line, session);
      if (line === undefined || hold === undefined || line.isOrphaned) continue;
      count++;
      effects.notify({ session, recall: [key, hold.grantIndex, HELD_LINE_STATE.I] });
      this.#lines.touch(key);
      if (line.owner === session) this.#directory.clearOwner(key, line);
      this.#directory.removeHold(key, line, session);
      this.#serveWaiters(key, line, at, effects);
    }
    return count;
  }

  /** Frees the orphaned cache lines of a backup replica, but not its own holds: it never consented to that role. */
  #freeOrphanedLines(backup: number, at: Position, effects: Effects): number {
    const keys = this.#directory.orphanedKeysOf(backup, this.#limits.lines_per_command_max);
    for (const key of keys) {
      const line = this.#lines.get(key);
      if (line !== undefined) this.#evictOwner(key, line, at, effects);
    }
    return keys.length;
  }

  #evictOwner(key: string, line: LineRow, at: Position, effects: Effects): void {
    const { owner } = line;
    this.#lines.touch(key);
    this.#directory.clearOwner(key, line);
    this.#directory.removeHold(key, line, owner);
    this.#serveWaiters(key, line, at, effects);
  }

  /** Resets a cache line to its last flushed value, because its owner and its backup replica are both gone. */
  #resetLostLine(key: string, line: LineRow, at: Position, effects: Effects): void {
    this.#counts.lostLines++;
    this.#keys.skipVersions(key, VERSIONS_SKIPPED_ON_LOSS);
    this.#evictOwner(key, line, at, effects);
  }

  cancelWaits(commands: readonly CommandId[], at: Position, effects: Effects): void {
    const changed = new Map<string, LineRow>();
    for (const { session, lane } of commands)
      for (const key of this.#directory.keysAwaitedBy(session)) {
        const line = this.#lines.get(key);
        if (
          line !== undefined &&
          this.#directory.removeWaiters(key, line, (waiter) => waiter.session === session && waiter.lane === lane)
        )
          changed.set(key, line);
      }
    for (const [key, line] of changed) this.#serveWaiters(key, line, at, effects);
  }

  onSessionsEnded(sessions: readonly number[], at: Position, effects: Effects): void {
    const ended = new Set(sessions);
    const changed = new Map<string, LineRow>();
    for (const session of ended) {
      for (const key of this.#directory.keysAwaitedBy(session)) {
        const line = this.#lines.get(key);
        if (line !== undefined && this.#directory.removeWaiters(key, line, (waiter) => waiter.session === session))
          changed.set(key, line);
      }
      for (const key of this.#directory.keysHeldBy(session)) {
        const line = this.#lines.get(key);
        if (line === undefined) continue;
        changed.set(key, line);
        this.#lines.touch(key);
        if (line.owner !== session) this.#directory.removeHold(key, line, session);
        else if (line.backup === 0) {
          this.#directory.clearOwner(key, line);
          this.#directory.removeHold(key, line, session);
        } else if (!line.isOrphaned) {
          this.#directory.markOrphaned(key, line);
          if (!ended.has(line.backup)) effects.notify({ session: line.backup, orphan: [session, key] });
        }
      }
    }
    for (const [key, line] of changed) this.#serveWaiters(key, line, at, effects);
    for (const session of ended)
      for (const key of this.#directory.orphanedKeysOf(session)) {
        const line = this.#lines.get(key);
        if (line !== undefined) this.#resetLostLine(key, line, at, effects);
      }
  }

  /** Yields the sessions of backup replicas that must recover orphaned cache lines, so that their end is noticed. */
  watchedSessions(): IterableIterator<number> {
    return this.#directory.recoveringBackups();
  }

  advance(at: Position, effects: Effects): void {
    for (let i = 0; i < EXPIRED_KEYS_PER_ENTRY_MAX; i++) {
      const next = this.#keys.nextToExpire();
      if (next === undefined) return;
      const [date, key] = next;
      if (date > at.date) return;
      this.#expireIfDue(key, at, effects);
      this.#directory.deleteIfUnused(key);
    }
  }

  dateDeadline(): number {
    return this.#keys.nextExpiry;
  }

  /**
   * Expiry writes a new version without a value. Cached copies have a shorter TTL and normally expire first, but copies
   * granted before a forward jump of the group's wall-clock time must be recalled first, as for a write.
   */
  #expireIfDue(key: string, at: Position, effects: Effects): void {
    const entry = this.#keys.find(key);
    if (entry === undefined || entry.expires === 0 || entry.expires > at.date) return;
    const line = this.#lines.get(key);
    if ((line?.owner ?? 0) > 0 || this.#directory.isExpiring(key)) return;
    if (line?.holds.some(({ grantIndex }) => grantIndex < at.lastJumpIndex)) {
      this.#directory.enqueue(key, line, {
        logIndex: at.index,
        session: 0,
        lane: 0,
        operation: EXPIRY_RECALL_OPERATION,
        body: EMPTY_BODY,
      });
      this.#directory.updateExpiry(key);
      if (line.waiting.length === 1) this.#recall(key, line, 0, { expiry: true }, at, effects);
      return;
    }
    this.#keys.write(key, { value: null, version: entry.version + 1, expires: 0, writers: entry.writers });
  }

  noticesOf(session: number): CacheNotices {
    return this.#queries.noticesOf(session);
  }

  blockedRequests(): IterableIterator<readonly [session: number, requests: number]> {
    return this.#queries.blockedRequests();
  }

  resourceUsage(): GroupResourceUsage {
    const { cache_keys_max, cache_holds_max, cache_waiting_bytes_max } = this.#limits;
    return {
      cache_keys: { held: this.#directory.keys.size, limit: cache_keys_max },
      cache_holds: { held: this.#directory.holdCount, limit: cache_holds_max },
      cache_orphans: { held: this.#directory.orphanedLineCount, limit: cache_holds_max },
      cache_waiting_bytes: { held: this.#directory.waitingBytes, limit: cache_waiting_bytes_max },
    };
  }
}

function hasKeepExpiryMarker(writers: LastWrites): boolean {
  return writers.length === 1 && KEEP_EXPIRY_MARKER.every((number, i) => writers[0]?.[i] === number);
}

function isBackedUpBy(line: LineRow, backup: number, owner: number): boolean {
  return line.owner === owner && line.backup === backup;
}

/** Returns the wall-clock time at which a TTL ends (0: never), capped so that it fits into a row. */
function expiryOf(ttl_ms: number, { date }: Position): number {
  return ttl_ms === 0 ? 0 : Math.min(date + ttl_ms, Number.MAX_SAFE_INTEGER);
}

function isSameValue(a: Buffer | null, b: Buffer | null): boolean {
  return a === null || b === null ? a === b : a.equals(b);
}

function versionOf([, version]: SentLineRecord): number {
  return version;
}
