/** Serves the requests for each key in order, each once the conflicting copies of the key are relinquished. */

import {
  type CacheWrite,
  describeFailedIncrement,
  isEvictableAfter,
  type KeyChange,
  resolveWrite,
  toWriteResult,
} from '../../../protocol/coherence/cache-write.js';
import { toOwned } from '../../../protocol/encoding/owned-bytes.js';
import type { FieldsOf } from '../../../protocol/schema/operations.js';
import { EVICTABLE_MARKERS, HELD_LINE_STATE, TAKE_MODE } from '../../../protocol/schema/services/cache.js';
import type { AwaitedLoad } from '../../../protocol/schema/services/loads.js';
import { getOrInsert } from '../../../protocol/util/maps.js';
import { RULES_V4, RULES_V7 } from '../../engine/rules.js';
import {
  type CacheNotice,
  type Command,
  type Effects,
  encodeResult,
  type Outcome,
  type OutcomeOf,
  PENDING,
  type Pending,
  type Position,
  type Rejection,
  rejection,
  TOO_MANY_PENDING,
  TOO_MANY_UNCONFIRMED,
} from '../../engine/service.js';
import type { Table } from '../../engine/tables/table.js';
import type { CoherenceDirectory } from './directory.js';
import type { KeyStore } from './key-store.js';
import { type CacheLineLimits, queueKeyLimitOf } from './limits.js';
import {
  decodeLineRequest,
  isConflicting,
  LINE_PEEK,
  type LineOperationName,
  type LineOutcome,
  type LineRequest,
  recallLevelOf,
  stateAfterRecall,
  toLineRequest,
} from './line-request.js';
import { NOT_FILLED, toVerdict } from './load-leases.js';
import {
  EXPIRY_RECALL_OPERATION,
  holdOf,
  type LineRow,
  NO_WRITERS,
  newLine,
  RECALL_LEVEL,
  type WaitingRequest,
} from './rows.js';

const EMPTY_BODY = Buffer.alloc(0);

export const TOO_MANY_KEYS = rejection(
  'KEY_LIMIT',
  'this shard has reached its limit of keys or of cached copies: delete keys that are no longer needed',
);
/** Before `RULES_V7`, the result of `line.take` in mode X for a write-through key. It lacks the key's value. */
const OWNERSHIP_REFUSED = encodeResult([0, HELD_LINE_STATE.S, [null, 0, 0, NO_WRITERS], 0]);

/** Runs a waiting transaction if it is first in the wait queues of all its keys. Returns those keys if it has run. */
export type WaitingTransactionHook = (waiter: WaitingRequest, at: Position, effects: Effects) => readonly string[];

interface ArbiterCounts {
  recalls: number;
  evictedKeys: number;
}

export class LineArbiter {
  readonly directory: CoherenceDirectory;
  readonly limits: CacheLineLimits;
  tryTransaction: WaitingTransactionHook = () => [];
  /** True if a queue stores this value for its own use. */
  isQueueKey: (key: string, value: Buffer | null) => boolean = () => false;
  /** Called when an evictable key is deleted to make room. Must not change replicated state. */
  onEvicted: ((key: string) => void) | undefined;
  readonly #counts: ArbiterCounts;
  readonly #keys: KeyStore;
  readonly #lines: Table<string, LineRow>;
  /** Set while waiters are served: the outcomes that contain a value, so that equal ones share one copy of it. */
  #sharedOutcomes: Map<string, Outcome> | undefined;

  constructor(directory: CoherenceDirectory, limits: CacheLineLimits, counts: ArbiterCounts) {
    this.directory = directory;
    this.limits = limits;
    this.#counts = counts;
    this.#keys = directory.keys;
    this.#lines = directory.lines;
  }

  /** Serves a request immediately, or queues it behind earlier requests and the recall of conflicting copies. */
  request<Q extends LineRequest>(request: Q, command: Command, at: Position, effects: Effects): LineOutcome<Q>;
  request(request: LineRequest, command: Command, at: Position, effects: Effects): OutcomeOf<LineOperationName> {
    const { name, session } = command;
    if ('take' in request && this.#refusesOwnership(name, request.take))
      return at.rulesVersion < RULES_V7
        ? OWNERSHIP_REFUSED
        : this.request(toLineRequest['line.peek'](), { ...command, ...LINE_PEEK }, at, effects);
    if (!this.mustWait(name, session, request, at, effects)) {
      const outcome = this.#serveRequest(name, session, request, at, effects);
      this.directory.deleteIfUnused(name);
      return outcome;
    }
    const full = this.#checkCanWait(command, effects);
    if (full !== undefined) return full;
    this.enqueue(name, toWaiter(command, at), request, at, effects);
    return PENDING;
  }

  /** Queues a valid request, and leaves its recalls and its result to a later log entry. */
  defer(command: Command, at: Position, effects: Effects): Rejection | Pending {
    const full = this.#checkCanWait(command, effects);
    if (full !== undefined) return full;
    const { name } = command;
    this.directory.enqueue(name, this.#ensureLine(name), toWaiter(command, at));
    this.directory.deferred.add(name);
    return PENDING;
  }

  #checkCanWait({ session, name, body }: Command, effects: Effects): Rejection | undefined {
    return effects.canWait(session) ? this.checkWaitLimits(name, body.length) : TOO_MANY_PENDING;
  }

  mustWait(key: string, session: number, request: LineRequest, at: Position, effects: Effects): boolean {
    // An expired value must be deleted before a new request is served.
    if (at.lastJumpIndex > 0) this.expireIfDue(key, at, effects);
    const line = this.#lines.get(key);
    return line !== undefined && (line.waiting.length > 0 || this.isBlocked(line, session, request));
  }

  checkWaitLimits(key: string, bytes: number): Rejection | undefined {
    const { key_waiters_max, cache_waiting_bytes_max } = this.limits;
    const isFull =
      (this.#lines.get(key)?.waiting.length ?? 0) >= key_waiters_max ||
      this.directory.waitingBytes + bytes > cache_waiting_bytes_max;
    return isFull ? rejection('WAIT_LIMIT', `too many commands are waiting for key ${key}`) : undefined;
  }

  /** Appends a request to the key's wait queue. If it is the first there, recalls the conflicting copies. */
  enqueue(key: string, waiter: WaitingRequest, request: LineRequest, at: Position, effects: Effects): void {
    const line = this.#ensureLine(key);
    this.directory.enqueue(key, line, waiter);
    if (line.waiting.length === 1) this.#recall(key, line, waiter.session, request, at, effects);
  }

  /** Serves a key's waiting requests in order, until one of them needs a recall. A transaction frees further keys. */
  serveWaiters(key: string, at: Position, effects: Effects): void {
    const keys = new Set([key]);
    if ((this.#lines.get(key)?.waiting.length ?? 0) > 1) this.#sharedOutcomes = new Map();
    for (const next of keys) {
      keys.delete(next);
      for (const freed of this.#serveLine(next, at, effects)) keys.add(freed);
      this.directory.deleteIfUnused(next);
    }
    this.#sharedOutcomes = undefined;
  }

  /** `fields` must determine the outcome together with the key's value, whose position is never reused. */
  #shareOutcome<O extends Outcome>(
    key: string,
    value: Buffer | null,
    fields: readonly (string | number)[],
    create: () => O,
  ): O {
    const copy = () => {
      this.directory.work.spend(0, value?.length);
      return create();
    };
    if (this.#sharedOutcomes === undefined) return copy();
    return getOrInsert(this.#sharedOutcomes, `${this.#keys.find(key)?.position} ${fields} ${key}`, copy) as O;
  }

  /** The rejection of a write whose condition does not hold. A transaction's rejection names the key in its details. */
  conflictOf(key: string, isTransaction = false): Rejection {
    const { value, version } = this.#keys.stateOf(key);
    return this.#shareOutcome(key, value, ['conflict', version, Number(isTransaction)], () => {
      const state = { version: value === null ? 0 : version, value: toOwned(value) };
      const message = `${key} has ${value === null ? 'no value' : 'another value or version'}`;
      return rejection('CONFLICT', message, isTransaction ? { ...state, key } : state);
    });
  }

  /** Returns the keys of a transaction that has run, or none once no further request can be served. */
  #serveLine(key: string, at: Position, effects: Effects): readonly string[] {
    const line = this.#lines.get(key);
    for (;;) {
      const waiter = line?.waiting[0];
      if (line === undefined || waiter === undefined || line.isOrphaned) return [];
      const { session, lane } = waiter;
      const request = decodeLineRequest(waiter);
      if (request !== undefined && this.isBlocked(line, session, request)) {
        this.#recall(key, line, session, request, at, effects);
        return [];
      }
      if (request !== undefined && 'transaction' in request) return this.tryTransaction(waiter, at, effects);
      if (!this.directory.deferred.admit(key, waiter, at, effects)) return [];
      this.directory.dequeue(key, line);
      if (request !== undefined && 'expiry' in request) {
        const isEvicted = this.#keys.isBeingEvicted(key);
        if (isEvicted) this.#counts.evictedKeys++;
        if (isEvicted) this.onEvicted?.(key);
        if (isEvicted || this.directory.bindings.isAbandoned(key))
          this.applyChange(key, { value: null, expire_ms: 0 }, at);
        else this.expireIfDue(key, at, effects);
        this.directory.updateExpiry(key);
        continue;
      }
      const isServed = request !== undefined && effects.hasCapacity(session);
      effects.settle<LineOperationName>(
        session,
        lane,
        isServed ? this.#serveRequest(key, session, request, at, effects) : TOO_MANY_UNCONFIRMED,
      );
    }
  }

  isBlocked(line: LineRow, requester: number, request: LineRequest): boolean {
    if (line.isOrphaned) return true;
    // Shared copies never block a reader, and a cache line can have 1,000 of them.
    if (line.owner === 0 && recallLevelOf(request) === RECALL_LEVEL.share) return false;
    return line.holds.some(({ session }) => isConflicting(line, session, requester, request));
  }

  /** Makes the key's owner flush its writes and keep only a shared copy. */
  recallOwner(key: string, line: LineRow, at: Position, effects: Effects): void {
    this.#recall(key, line, 0, { read: 'value' }, at, effects);
  }

  /** Recalls the cache line from each conflicting cache, unless a sufficient recall is already outstanding. */
  #recall(key: string, line: LineRow, requester: number, request: LineRequest, at: Position, effects: Effects): void {
    for (const notice of this.neededRecalls(key, line, requester, request)) {
      const hold = holdOf(line, notice.session);
      this.#lines.touch(key);
      if (hold !== undefined) this.directory.markRecalled(key, hold, recallLevelOf(request), at.time);
      this.#counts.recalls++;
      effects.notify(notice);
    }
  }

  neededRecalls(key: string, line: LineRow, requester: number, request: LineRequest): CacheNotice[] {
    if (line.isOrphaned) return [];
    const level = recallLevelOf(request);
    return line.holds
      .filter(({ session, recallLevel }) => level > recallLevel && isConflicting(line, session, requester, request))
      .map(({ session, grantIndex }) => ({ session, recall: [key, grantIndex, stateAfterRecall(level)] }));
  }

  /** Must precede each use of a key's value or version by a request that no cached copy blocks. */
  prepareKey(key: string, at: Position, effects: Effects): void {
    this.expireIfDue(key, at, effects);
    if (at.rulesVersion >= RULES_V4) this.#keys.renumberHugeVersion(key);
  }

  #serveRequest(
    key: string,
    session: number,
    request: LineRequest,
    at: Position,
    effects: Effects,
  ): OutcomeOf<LineOperationName> {
    if (recallLevelOf(request) === RECALL_LEVEL.share) this.#keys.evictionOrder.recordRead(key);
    this.prepareKey(key, at, effects);
    if ('take' in request)
      return request.peeks ? this.#resultWithoutGrant(key, at) : this.#grantLine(key, session, request.take, at);
    if ('load' in request) return this.leaseIfMissing(key, session, request.load.ttl_ms, at);
    if ('lease' in request && !this.directory.loads.isHeld(key, session, request.lease)) return NOT_FILLED;
    if ('write' in request) return this.#applyWrite(key, request.write, request.binds ? session : 0, at);
    const { value, version } = this.#keys.stateOf(key);
    if ('read' in request && request.read === 'ttl')
      return encodeResult(value && this.#keys.ttlOf(key, at.date)) satisfies OutcomeOf<'line.ttl'>;
    return this.#shareOutcome(
      key,
      value,
      ['read', version],
      (): OutcomeOf<'line.read'> => encodeResult([value, version]),
    );
  }

  /** Grants a load lease, unless the key has a value, a lease, or an owner, whose writes the shard would not see. */
  leaseIfMissing(
    key: string,
    session: number,
    ttl_ms: number,
    at: Position,
    awaited?: AwaitedLoad,
  ): OutcomeOf<'line.load'> {
    const { loads } = this.directory;
    const mayExist = (this.#keys.find(key)?.position ?? 0) > 0 || (this.#lines.get(key)?.owner ?? 0) > 0;
    if (mayExist || loads.has(key)) return toVerdict('retry', 0, awaited);
    return loads.checkLimit() ?? loads.grant(key, session, ttl_ms, at, awaited);
  }

  #refusesOwnership(key: string, take: FieldsOf<'line.take'>): boolean {
    return take.mode === TAKE_MODE.X && this.directory.isWriteThrough(key);
  }

  #grantLine(key: string, session: number, take: FieldsOf<'line.take'>, at: Position): OutcomeOf<'line.take'> {
    if (this.#refusesOwnership(key, take))
      return at.rulesVersion < RULES_V7 ? OWNERSHIP_REFUSED : this.#resultWithoutGrant(key, at);
    const { mode, backup } = take;
    const { cache_keys_max, cache_holds_max, sharers_max } = this.limits;
    const existing = this.#lines.get(key);
    const isHeld = existing !== undefined && holdOf(existing, session) !== undefined;
    const others = (existing?.holds.length ?? 0) - (isHeld ? 1 : 0);
    const isExclusive =
      mode === TAKE_MODE.X || (mode === TAKE_MODE.E && others === 0 && !this.directory.isWriteThrough(key));
    const isFull =
      (!isHeld && this.directory.holdCount >= cache_holds_max) ||
      (this.#keys.size >= cache_keys_max && this.#keys.find(key) === undefined);
    if (isFull && mode === TAKE_MODE.X) return TOO_MANY_KEYS;
    if (isFull || (!isExclusive && others >= sharers_max)) return this.#resultWithoutGrant(key, at);
    const line = existing ?? newLine();
    if (existing === undefined) this.#lines.put(key, line);
    else this.#lines.touch(key);
    this.directory.addHold(key, line, { session, grantIndex: at.index, recallLevel: RECALL_LEVEL.none });
    this.#keys.ensureRow(key);
    // A watch's listing may be waiting for the end of this cache's earlier ownership.
    if (line.owner > 0) this.directory.targets.feed.report(key);
    line.owner = isExclusive ? session : 0;
    line.backup = isExclusive ? backup : 0;
    this.directory.updateExpiry(key);
    return this.#grantResult(key, at.index, isExclusive ? HELD_LINE_STATE.E : HELD_LINE_STATE.S, line.backup, at);
  }

  #resultWithoutGrant(key: string, at: Position): OutcomeOf<'line.peek'> {
    return this.#grantResult(key, 0, HELD_LINE_STATE.S, 0, at);
  }

  #grantResult(key: string, grant: number, state: number, backup: number, at: Position): OutcomeOf<'line.take'> {
    const entry = this.#keys.find(key);
    const { value, version } = this.#keys.stateOf(key, entry);
    const writers = entry?.rank === undefined ? (entry?.writers ?? NO_WRITERS) : [EVICTABLE_MARKERS.granted];
    const record = [value, version, this.#keys.ttlOf(key, at.date, entry), writers] as const;
    const fields = ['grant', version, grant, state, backup];
    return this.#shareOutcome(key, value, fields, () => encodeResult([grant, state, record, backup]));
  }

  /** `boundSession` is the session to which the write binds the key, or 0. */
  #applyWrite(
    key: string,
    write: CacheWrite,
    boundSession: number,
    at: Position,
  ): OutcomeOf<'line.write' | 'line.increment'> {
    const { bindings } = this.directory;
    const entry = this.#keys.find(key);
    const current = this.#keys.stateOf(key, entry);
    const change = resolveWrite(write, current);
    if (change === 'conflict')
      return 'by' in write ? rejection('INVALID', describeFailedIncrement(key, current.value)) : this.conflictOf(key);
    // Deleting a missing key writes no version, but makes a value that is being loaded stale.
    if (change === 'unchanged' && 'value' in write) {
      this.directory.loads.end(key);
      this.directory.losses.forget(key);
    }
    if (change === 'unchanged') return encodeResult(toWriteResult(write, current, 0));
    if (entry === undefined && !this.hasRoomFor([[key, change.value]], at)) return TOO_MANY_KEYS;
    const { ephemeral_keys_max } = this.limits;
    if (boundSession > 0 && bindings.size >= ephemeral_keys_max && !bindings.has(key))
      return rejection('KEY_LIMIT', `ephemeral key limit reached (${ephemeral_keys_max} per shard): delete such a key`);
    const written = { value: change.value, version: this.applyChange(key, change, at, 'keepsValue' in write) };
    if (boundSession > 0) bindings.set(key, boundSession);
    return encodeResult(toWriteResult(write, written, 'by' in write ? this.#keys.ttlOf(key, at.date) : 0));
  }

  hasRoomFor(newKeys: readonly (readonly [key: string, value: Buffer | null, ...unknown[]])[], at: Position): boolean {
    const size = this.#keys.size + newKeys.length;
    if (size <= this.limits.cache_keys_max) return true;
    return (
      size <= queueKeyLimitOf(this.limits, at.rulesVersion) &&
      newKeys.every(([key, value]) => this.isQueueKey(key, value))
    );
  }

  /** Changes a key of which no cache has a copy, and returns its new version. */
  applyChange(key: string, change: KeyChange, at: Position, keepsValue = false): number {
    const { value, expire_ms } = change;
    const entry = this.#keys.find(key);
    const version = (entry?.version ?? this.#keys.versionOf(key)) + 1;
    const storedExpiry = entry === undefined || entry.position === 0 ? 0 : entry.expires;
    const expires = value === null ? 0 : expire_ms === null ? storedExpiry : expiryOf(expire_ms, at);
    // An ephemeral key must last as long as its session.
    const isEvictable = isEvictableAfter(change, entry?.rank !== undefined) && !this.directory.bindings.has(key);
    const writers = entry?.writers ?? NO_WRITERS;
    this.directory.writeKey(key, { value, keepsValue, version, expires, writers, isEvictable });
    return version;
  }

  /** Deletes a key that is evicted or whose session has ended, after earlier requests and the recall of its copies. */
  deleteAbandonedKey(key: string, at: Position, effects: Effects): void {
    if (!this.directory.isExpiring(key)) this.#enqueueDeletion(key, at, effects);
    this.serveWaiters(key, at, effects);
  }

  /**
   * Expiry writes a new version without a value. Cached copies have a shorter TTL and normally expire first, but copies
   * granted before a forward jump of the group's wall-clock time must be recalled first, as for a write.
   */
  expireIfDue(key: string, at: Position, effects: Effects): void {
    const entry = this.#keys.find(key);
    if (entry === undefined || entry.expires === 0 || entry.expires > at.date) return;
    const line = this.#lines.get(key);
    if ((line?.owner ?? 0) > 0 || this.directory.isExpiring(key)) return;
    if (line?.holds.some(({ grantIndex }) => grantIndex < at.lastJumpIndex)) {
      this.#enqueueDeletion(key, at, effects);
      return;
    }
    const update = { value: null, version: entry.version + 1, expires: 0, writers: entry.writers };
    this.directory.writeKey(key, update, 'expired');
  }

  #enqueueDeletion(key: string, at: Position, effects: Effects): void {
    const waiter = { logIndex: at.index, session: 0, lane: 0, operation: EXPIRY_RECALL_OPERATION, body: EMPTY_BODY };
    this.enqueue(key, waiter, { expiry: true }, at, effects);
    this.directory.updateExpiry(key);
  }

  #ensureLine(key: string): LineRow {
    const existing = this.#lines.get(key);
    if (existing !== undefined) return existing;
    const line = newLine();
    this.#lines.put(key, line);
    return line;
  }
}

function toWaiter({ session, lane, operation, body }: Command, { index }: Position): WaitingRequest {
  return { logIndex: index, session, lane, operation, body: toOwned(body) };
}

/** Returns the wall-clock time at which a TTL ends (0: never), capped so that it fits into a row. */
export function expiryOf(ttl_ms: number, { date }: Position): number {
  return ttl_ms === 0 ? 0 : Math.min(date + ttl_ms, Number.MAX_SAFE_INTEGER);
}
