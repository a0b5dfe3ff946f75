/**
 * The shard's side of the cache coherence protocol: tracks each cache line's holders (many sharers or one owner), its
 * waiting requests and its newest flushed value. `LineArbiter` serves the requests. This service handles the end of holds and
 * waits. A recall is a marker on a cache's hold, and is resent until the cache complies.
 */

import { text } from '../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../protocol/limits.js';
import { KEY_BATCH } from '../../../protocol/schema/batch-kinds.js';
import type { ArgumentOf, FieldsOf } from '../../../protocol/schema/operations.js';
import type { Decoded } from '../../../protocol/schema/primitives/params.js';
import { type AccessRequirement, readAccess, writeAccess } from '../../../protocol/schema/primitives/permissions.js';
import {
  CACHE_RECORD,
  CACHE_SERVICE,
  EVICTABLE_MARKERS,
  endsWithMarker,
  GIVEN_LINE,
  HELD_LINE_STATE,
  KEEP_EXPIRY_MARKER,
} from '../../../protocol/schema/services/cache.js';
import { decodeBatch } from '../../../protocol/schema/services/queues/queue-batches.js';
import type { HoldClaim, HoldScan } from '../../engine/claims.js';
import { firstItems, hasBudget, withinBudget } from '../../engine/entry-budget.js';
import { decodePlainWrite, writeInteger } from '../../engine/fast-codec.js';
import { PermittedNames } from '../../engine/listing-scope.js';
import { RULES_V4, RULES_V8, RULES_V10 } from '../../engine/rules.js';
import {
  type ArgumentReaders,
  type CacheNotice,
  type CacheNotices,
  type CommandId,
  type Effects,
  encodeResult,
  type GroupResourceUsage,
  type GroupService,
  type Handlers,
  type OutcomeOf,
  type Position,
  type ProposedCommand,
  result,
} from '../../engine/service.js';
import { plainRow } from '../../engine/tables/stored-table.js';
import type { Table } from '../../engine/tables/table.js';
import { pairKey } from '../../engine/tables/table-keys.js';
import type { Tables } from '../../engine/tables/tables.js';
import { WORK_ROWS_MAX } from '../../engine/tables/work-budget.js';
import { CoherenceDirectory } from './directory.js';
import { type KeyStore, ValueStore } from './key-store.js';
import { CACHE_LINE_LIMITS, type CacheLineLimits } from './limits.js';
import { expiryOf, LineArbiter } from './line-arbiter.js';
import { CacheLineQueries } from './line-queries.js';
import { LineReleases } from './line-releases.js';
import {
  decodeLineRequest,
  isLineOperation,
  needsWriteAccess,
  TRANSACTION_OPERATION,
  toLineRequest,
} from './line-request.js';
import type { LossRecord } from './loss-record.js';
import { holdOf, type LastWrites, type LineRow, NO_WRITERS, RECALL_LEVEL } from './rows.js';

/** How many versions a key skips if its owning cache and backup replica are lost, as clients may have seen some. */
const VERSIONS_SKIPPED_ON_LOSS = 2 ** 32;
/** Maximum number of values that expire per log entry. The rest expire with the next entry. */
const EXPIRED_KEYS_PER_ENTRY_MAX = 1000;
/** Maximum number of cache lines that one `line.recall_absent` examines. */
const SCANNED_LINES_PER_ENTRY_MAX = 2000;

/** Cache line metrics since this process started, summed over all shards. */
export class CacheLineCounts {
  recalls = 0;
  evictedKeys = 0;
  /** Cache lines that were reset to their last flushed value, although the backup replica may have had newer writes. */
  lostLines = 0;
}

export class CoherenceService implements GroupService<typeof CACHE_SERVICE> {
  readonly declaration = CACHE_SERVICE;
  readonly arbiter: LineArbiter;
  readonly losses: LossRecord;
  readonly #counts: CacheLineCounts;
  readonly #limits: CacheLineLimits;
  readonly #directory: CoherenceDirectory;
  readonly #keys: KeyStore;
  readonly #lines: Table<string, LineRow>;
  readonly #queries: CacheLineQueries;
  readonly #releases: LineReleases;
  /** For each recovery whose cache lines have not all been freed: the key at which to continue. */
  readonly #recoveries: Table<readonly [owner: number, backup: number], string>;
  /** `line.find` has never used its argument, so any body is accepted. */
  readonly readers: ArgumentReaders<typeof CACHE_SERVICE> = { 'line.find': () => ({}), 'line.write': decodePlainWrite };
  readonly handlers: Handlers<typeof CACHE_SERVICE> = {
    'line.take': (argument, ...rest) => this.arbiter.request(toLineRequest['line.take'](argument), ...rest),
    'line.peek': (_, ...rest) => this.arbiter.request(toLineRequest['line.peek'](), ...rest),
    'line.write': (argument, ...rest) => this.arbiter.request(toLineRequest['line.write'](argument), ...rest),
    'line.update': (argument, ...rest) => this.arbiter.request(toLineRequest['line.update'](argument), ...rest),
    'line.read': (_, ...rest) => this.arbiter.request(toLineRequest['line.read'](), ...rest),
    'line.give': ({ lines }, { session }, at, effects) =>
      encodeResult(lines.map((item) => this.#relinquishLine(session, item, at, effects))),
    'line.release': (_, { session }, at, effects) => {
      this.#releases.add(session, at);
      this.#freeReleasedLines(at, effects);
      return encodeResult([]);
    },
    'line.recall_absent': ({ from }, _command, at, effects) => encodeResult(this.#recallAbsent(from, at, effects)),
    'line.recover': (argument, { session }, at, effects) => this.#recoverFromBackup(session, argument, at, effects),
    'line.save': (argument, { session }, at) => this.#saveRecords(session, argument, at),
    'line.reclaim': ({ session, as_backup }, _command, at, effects) =>
      result(
        writeInteger(
          as_backup ? this.#freeOrphanedLines(session, at, effects) : this.#reclaimLines(session, at, effects),
        ),
      ),
    'line.watch': ({ session }) => this.#queries.watchRecalls(session),
    'line.find': (_, { name }, { date }) => this.#queries.describeLine(name, date),
    'line.list': (argument, _request, now) => this.#queries.listLines(argument, now),
    'line.keys': (argument, _request, now) => this.#queries.listKeys(argument, now),
    'line.list_scoped': ({ patterns, listing }, _request, now) =>
      this.#queries.listLines(listing, now, new PermittedNames(patterns)),
    'line.keys_scoped': ({ patterns, listing }, _request, now) =>
      this.#queries.listKeys(listing, now, new PermittedNames(patterns)),
  };

  constructor(
    tables: Tables,
    values = new ValueStore(),
    limits: CacheLineLimits = CACHE_LINE_LIMITS,
    counts = new CacheLineCounts(),
  ) {
    this.#counts = counts;
    this.#limits = limits;
    this.#directory = new CoherenceDirectory(tables, values, limits);
    this.arbiter = new LineArbiter(this.#directory, limits, counts);
    this.losses = this.#directory.losses;
    this.#keys = this.#directory.keys;
    this.#lines = this.#directory.lines;
    this.#queries = new CacheLineQueries(this.#directory);
    this.#releases = new LineReleases(tables, this.#directory, limits);
    this.#recoveries = tables.open('cache.recoveries', pairKey, {
      ...plainRow(text(LIMITS.name_length_max)),
      since: 7,
    });
  }

  onRestored(time: number): void {
    this.#directory.onRestored(time);
  }

  onRulesChanged(_: number, at: Position): void {
    this.losses.scheduleExpiry(at);
  }

  #relinquishLine(session: number, item: ArgumentOf<'line.give'>[number], at: Position, effects: Effects): boolean {
    const { key, grant, keep, backup, record: sent } = GIVEN_LINE.toFields(item);
    const line = this.#lines.get(key);
    // Ignore a message about an earlier grant, or about a cache line that is being recovered from the backup replica.
    if (line === undefined || holdOf(line, session)?.grantIndex !== grant || line.isOrphaned) return false;
    const isOwner = line.owner === session;
    if (keep === HELD_LINE_STATE.E && !isOwner) return false;
    const record = sent && CACHE_RECORD.toFields(sent);
    const isNewer = record !== null && record.version > (this.#directory.backupFlushedVersions.get(key) ?? 0);
    if (isOwner && isNewer) this.#writeRecord(key, record, at);
    this.#lines.touch(key);
    if (keep === HELD_LINE_STATE.E) {
      line.backup = backup;
      return true;
    }
    if (isOwner) this.#directory.clearOwner(key, line);
    if (keep === HELD_LINE_STATE.I) this.#directory.removeHold(key, line, session);
    this.arbiter.serveWaiters(key, at, effects);
    return true;
  }

  /** Stores a backup replica's copies of writes by a cache whose session has ended, even if this shard is unaware. */
  #recoverFromBackup(
    backup: number,
    argument: FieldsOf<'line.recover'>,
    at: Position,
    effects: Effects,
  ): OutcomeOf<'line.recover'> {
    const written = this.#writeNewerRecords(backup, argument, at);
    if (argument.last) this.#freeRecoveredLines(argument.owner, backup, '', at, effects);
    return result(writeInteger(written.length));
  }

  #freeRecoveredLines(owner: number, backup: number, from: string, at: Position, effects: Effects): void {
    this.#recoveries.delete([owner, backup]);
    // Each key counts as a row, so the budget ends before this list does.
    for (const [steps, key] of this.#directory.keysHeldBy(owner, at.work && at.work.rows_max + 1, from).entries()) {
      if (!hasBudget(at, steps)) {
        this.#recoveries.put([owner, backup], key);
        return;
      }
      at.work?.spend(1);
      const line = this.#lines.get(key);
      if (line !== undefined && isBackedUpBy(line, backup, owner)) this.#freeHold(key, line.owner, at, effects);
    }
  }

  /** Stores a backup replica's copies of writes by an unresponsive cache, which may be alive and change replicas. */
  #saveRecords(backup: number, argument: FieldsOf<'line.save'>, at: Position): OutcomeOf<'line.save'> {
    const written = this.#writeNewerRecords(backup, argument, at);
    for (const key of written) this.#directory.backupFlushedVersions.put(key, this.#keys.versionOf(key));
    return result(writeInteger(written.length));
  }

  /** Stores those of a backup replica's records that are newer than the shard's version. Returns their keys. */
  #writeNewerRecords(backup: number, { owner, records }: FieldsOf<'line.save'>, at: Position): string[] {
    const written: string[] = [];
    for (const [key, sent] of records) {
      const record = CACHE_RECORD.toFields(sent);
      const line = this.#lines.get(key);
      if (line === undefined || !isBackedUpBy(line, backup, owner) || record.version <= this.#keys.versionOf(key))
        continue;
      this.#writeRecord(key, record, at);
      written.push(key);
    }
    return written;
  }

  #writeRecord(key: string, record: Decoded<typeof CACHE_RECORD>, at: Position): void {
    const { value, version, expire_ms } = record;
    const isEvictable = at.rulesVersion >= RULES_V8 && endsWithMarker(record.writers, EVICTABLE_MARKERS.written);
    const writers = isEvictable ? record.writers.slice(0, -1) : record.writers;
    // Recomputing the expiry time from the remaining TTL would delay it with each change of owner.
    const keepsExpiry = at.rulesVersion >= RULES_V4 && hasKeepExpiryMarker(writers);
    const stored = keepsExpiry && value !== null ? (this.#keys.find(key)?.expires ?? 0) : 0;
    const expires = stored > 0 ? stored : expiryOf(expire_ms, at);
    const isEmpty = keepsExpiry || writers.length === 0;
    this.#directory.writeKey(key, { value, version, expires, writers: isEmpty ? NO_WRITERS : writers, isEvictable });
    this.#directory.updateExpiry(key);
  }

  /** Returns the recalls that a command will cause, so that they can be sent while the command is being committed. */
  predictNotices(command: ProposedCommand): readonly CacheNotice[] {
    const { name, session, operation } = command;
    if (operation === KEY_BATCH.operation) return this.#predictBatchNotices(command);
    if (!isLineOperation(operation)) return [];
    const line = this.#lines.get(name);
    if (line === undefined || line.waiting.length > 0) return [];
    const request = decodeLineRequest(command);
    return request === undefined ? [] : this.arbiter.neededRecalls(name, line, session, request);
  }

  /** Stops at the work budget, as the log entry will. */
  #predictBatchNotices({ session, body }: ProposedCommand): CacheNotice[] {
    if (this.#lines.size === 0) return [];
    const { queues: keys = [], commands = [] } = decodeBatch(body) ?? {};
    const notices: CacheNotice[] = [];
    const seenKeys = new Set<string>();
    for (const [key, operation, argument] of commands) {
      const name = keys[key];
      if (name === undefined || !KEY_BATCH.findMember(operation, argument) || seenKeys.has(name)) continue;
      seenKeys.add(name);
      if (notices.push(...this.predictNotices({ name, session, operation, body: argument })) >= WORK_ROWS_MAX) break;
    }
    return notices;
  }

  waitClaims(command: CommandId): AccessRequirement[] {
    return this.#directory.waiters.ofCommand(command).flatMap(([key, waiter]) => {
      // `TransactionService` lists the keys of a transaction.
      const request = waiter.operation === TRANSACTION_OPERATION ? undefined : decodeLineRequest(waiter);
      if (request === undefined) return [];
      return needsWriteAccess(request) ? writeAccess('key', key) : readAccess('key', key);
    });
  }

  /**
   * A cache line whose permission was revoked is only recalled, because its cache serves hits until it receives the
   * recall. If the cache does not comply, the time limit for recalls ends the hold.
   */
  *holdClaims(sessions: ReadonlySet<number>, { from: [, firstKey] }: HoldScan): Iterable<HoldClaim> {
    for (const session of sessions)
      for (const key of this.#directory.unorphanedKeysOf(session, firstKey)) {
        const line = this.#lines.get(key);
        if (line === undefined || holdOf(line, session)?.recallLevel === RECALL_LEVEL.give) continue;
        const requirement = line.owner === session ? writeAccess('key', key) : readAccess('key', key);
        yield {
          session,
          position: [0, key],
          requirement,
          end: (at, effects) => this.#recallHold(key, session, at, effects),
        };
      }
  }

  /** Returns the key at which a later log entry must continue, or null. */
  #recallAbsent(from: string, at: Position, effects: Effects): string | null {
    let [lineCount, recallCount] = [0, 0];
    for (const [key, line] of this.#lines.scan(from)) {
      if (lineCount++ === SCANNED_LINES_PER_ENTRY_MAX) return key;
      if (line.isOrphaned || (this.#keys.find(key)?.position ?? 0) > 0) continue;
      for (const { session, recallLevel } of line.holds) {
        if (recallLevel === RECALL_LEVEL.give) continue;
        if (!hasBudget(at, recallCount++)) return key;
        this.#recallHold(key, session, at, effects);
      }
    }
    return null;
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

  /** Takes cache lines from a session, even unrecalled ones. The logs of releases 0.3.0 to 0.5.0 have such entries. */
  #reclaimLines(session: number, at: Position, effects: Effects): number {
    const count_max = this.#limits.lines_per_command_max;
    const keys = new Set([
      ...firstItems(this.#directory.keysRecalledFrom(session), count_max),
      ...this.#directory.keysHeldBy(session, count_max),
    ]);
    let count = 0;
    for (const key of reclaimableKeys(at, [...keys].slice(0, count_max))) {
      const line = this.#lines.get(key);
      const hold = line && holdOf(line, session);
      if (line === undefined || hold === undefined || line.isOrphaned) continue;
      count++;
      effects.notify({ session, recall: [key, hold.grantIndex, HELD_LINE_STATE.I] });
      this.#freeHold(key, session, at, effects);
    }
    return count;
  }

  #freeReleasedLines(at: Position, effects: Effects): void {
    this.#releases.advance(at, (key, session) => this.#freeHold(key, session, at, effects));
  }

  #freeHold(key: string, session: number, at: Position, effects: Effects): void {
    const line = this.#lines.get(key) as LineRow;
    this.#lines.touch(key);
    if (line.owner === session) this.#directory.clearOwner(key, line);
    this.#directory.removeHold(key, line, session);
    this.arbiter.serveWaiters(key, at, effects);
  }

  /** Frees the orphaned cache lines of a backup replica, but not its own holds: it never consented to that role. */
  #freeOrphanedLines(backup: number, at: Position, effects: Effects): number {
    const keys = this.#directory.orphanedKeysOf(backup, this.#limits.lines_per_command_max);
    let count = 0;
    for (const key of reclaimableKeys(at, keys)) {
      const line = this.#lines.get(key);
      if (line !== undefined) this.#freeHold(key, line.owner, at, effects);
      count++;
    }
    return count;
  }

  /** Resets a cache line to its last flushed value, because its owner and its backup replica are both gone. */
  #resetLostLine(key: string, line: LineRow, at: Position, effects: Effects): void {
    this.#counts.lostLines++;
    this.losses.add(key, at);
    this.#keys.skipVersions(key, VERSIONS_SKIPPED_ON_LOSS);
    this.#freeHold(key, line.owner, at, effects);
  }

  cancelWaits(commands: readonly CommandId[], at: Position, effects: Effects): void {
    // Keys are served in the order of their commands, as in release 0.2.0.
    const requests = commands.flatMap((command) => this.#directory.waiters.ofCommand(command));
    this.#directory.removeWaiters(requests);
    for (const key of new Set(requests.map(([key]) => key))) this.arbiter.serveWaiters(key, at, effects);
  }

  onSessionsEnded(sessions: readonly number[], at: Position, effects: Effects): void {
    const ended = new Set(sessions);
    const changed = new Set<string>();
    const requests = new Map(sessions.map((session) => [session, this.#directory.waiters.ofSession(session)]));
    this.#directory.removeWaiters([...requests.values()].flat());
    for (const [session, sessionRequests] of requests) {
      for (const [key] of sessionRequests) changed.add(key);
      for (const key of withinBudget(at, this.#unreleasedKeysOf(session))) {
        this.#endHold(key, session, ended, effects);
        // The budget must include the work of serving the key.
        if (at.work === undefined) changed.add(key);
        else this.arbiter.serveWaiters(key, at, effects);
      }
    }
    for (const key of changed) this.arbiter.serveWaiters(key, at, effects);
    for (const session of ended)
      for (const key of withinBudget(at, this.#directory.orphanedKeysOf(session, at.work?.rows_max))) {
        const line = this.#lines.get(key);
        if (line !== undefined) this.#resetLostLine(key, line, at, effects);
      }
  }

  /** `LineReleases` frees released lines. Their writes are flushed, so the backup replica has nothing to recover. */
  #unreleasedKeysOf(session: number): Iterable<string> {
    return this.#releases.has(session) ? [] : this.#directory.unorphanedKeysOf(session);
  }

  #endHold(key: string, session: number, ended: ReadonlySet<number>, effects: Effects): void {
    const line = this.#lines.get(key) as LineRow;
    this.#lines.touch(key);
    this.#directory.work.spend(1);
    if (line.owner !== session) this.#directory.removeHold(key, line, session);
    else if (line.backup === 0) {
      this.#directory.clearOwner(key, line);
      this.#directory.removeHold(key, line, session);
    } else {
      this.#directory.markOrphaned(key, line);
      if (!ended.has(line.backup)) effects.notify({ session: line.backup, orphan: [session, key] });
    }
  }

  /** True if the session's cache has stopped, and the shard is still freeing its cache lines. */
  hasReleased(session: number): boolean {
    return this.#releases.has(session);
  }

  hasHolds(session: number): boolean {
    const orphanedKeys = this.#directory.orphanedKeysOf(session, 1);
    return firstItems(this.#unreleasedKeysOf(session), 1).length + orphanedKeys.length > 0;
  }

  /** Yields the sessions of backup replicas that must recover orphaned cache lines, so that their end is noticed. */
  watchedSessions(): IterableIterator<number> {
    return this.#directory.recoveringBackups();
  }

  advance(at: Position, effects: Effects): void {
    this.losses.expireNames(at);
    this.#directory.deferred.resume(at, (key) => this.arbiter.serveWaiters(key, at, effects));
    if (!this.#releases.isEmpty) this.#freeReleasedLines(at, effects);
    for (const [[owner, backup], from] of withinBudget(at, this.#recoveries.scan()))
      this.#freeRecoveredLines(owner, backup, from, at, effects);
    for (let i = 0; i < EXPIRED_KEYS_PER_ENTRY_MAX && hasBudget(at, i); i++) {
      const next = this.#keys.nextToExpire();
      if (next === undefined) return;
      const [date, key] = next;
      if (date > at.date) return;
      this.arbiter.expireIfDue(key, at, effects);
      this.#directory.deleteIfUnused(key);
    }
  }

  deadline(): number {
    return this.#directory.deferred.size > 0 || this.#recoveries.size > 0 ? 0 : this.#releases.deadline();
  }

  dateDeadline(): number {
    return Math.min(this.#keys.nextExpiry, this.losses.namesExpireAt);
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
  return writers.length === 1 && endsWithMarker(writers, KEEP_EXPIRY_MARKER);
}

function isBackedUpBy(line: LineRow, backup: number, owner: number): boolean {
  return line.owner === owner && line.backup === backup;
}

function reclaimableKeys(at: Position, keys: readonly string[]): Iterable<string> {
  return at.rulesVersion < RULES_V10 ? keys : withinBudget(at, keys);
}
