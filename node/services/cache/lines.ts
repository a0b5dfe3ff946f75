/**
 * The shard's side of the coherent cache: which cache has a line, which requests wait for it, and the newest value that was written back. A line is held either
 * by many caches as copies or by one alone. Requests are served in order, each once the caches have given back what it needs. A recall is a mark on a hold: the
 * cache is told again until it has given the line back.
 */

import { encode } from '../../../protocol/codec.js';
import type { ArgumentOf } from '../../../protocol/operations.js';
import { readAccess, writeAccess } from '../../../protocol/rights.js';
import { CACHE_SERVICE, HOLD_STATE, SAME_EXPIRY, TAKE_MODE } from '../../../protocol/services/cache.js';
import { type LimitValues, toLimitValues } from '../../../protocol/services/service.js';
import type { HoldClaim, WaitClaim } from '../claims.js';
import {
  type ArgumentReaders,
  type CacheNotice,
  type CacheNotices,
  type Command,
  type CommandId,
  type Effects,
  type Handlers,
  type Outcome,
  PENDING,
  type Position,
  type ProposedCommand,
  type ResourceUsage,
  rejection,
  result,
  type Service,
  TOO_MANY_PENDING,
  TOO_MANY_UNCONFIRMED,
} from '../machine.js';
import { RULES_V4 } from '../rules.js';
import { ListingScope } from '../scope.js';
import type { Table } from '../table.js';
import type { Tables } from '../tables.js';
import { writeInteger } from '../values.js';
import { type Asked, hasToGive, kept, modeOf, readAsked, type Write, wantedBy, writeOfUpdate } from './asked.js';
import { type Entries, Values, type Written } from './entries.js';
import { Listing } from './listing.js';
import { EXPIRY, holdOf, type Line, NO_WRITERS, RECALL, type Writers } from './rows.js';
import { LineState } from './state.js';

/** The limits for the lines of a shard. Tests may set lower ones. */
export type LineLimits = LimitValues<typeof CACHE_SERVICE.limits>;

export const LINE_LIMITS: LineLimits = toLimitValues(CACHE_SERVICE.limits);

/** Versions that are skipped when owner and backup are lost: the owner may have written and acknowledged some of them. */
const LOST_VERSIONS = 2 ** 32;
const NOTHING = Buffer.alloc(0);
/** Most values that expire before one entry; the others expire before the next. */
const EXPIRED_MAX = 1000;

const { operations } = CACHE_SERVICE;
const TAKES = operations['line.take'].number;
const WRITES = operations['line.write'].number;
const UPDATES = operations['line.update'].number;
const READS = operations['line.read'].number;

const TOO_MANY_KEYS = rejection(
  'KEY_LIMIT',
  'this shard has reached its limit of keys or of cached copies: delete keys that are no longer needed',
);

/** A record, as messages have it. */
type LineRecord = ArgumentOf<'line.recover'>[2][number][1];

/** Counters since this process began, for all shards together. */
export class LineCounts {
  recalls = 0;
  /** Lines that were opened as of their last flush, although a backup may have had more. */
  losses = 0;
}

export class Lines implements Service<typeof CACHE_SERVICE> {
  readonly declaration = CACHE_SERVICE;
  readonly #counts: LineCounts;
  readonly #limits: LineLimits;
  readonly #state: LineState;
  readonly #entries: Entries;
  readonly #lines: Table<string, Line>;
  readonly #listing: Listing;
  /** The argument of `line.find` has never been used. */
  readonly readers: ArgumentReaders<typeof CACHE_SERVICE> = { 'line.find': () => [] };
  readonly handlers: Handlers<typeof CACHE_SERVICE> = {
    'line.take': (take, command, at, effects) => this.#ask({ take }, command, at, effects),
    'line.write': (write, command, at, effects) => this.#ask({ write }, command, at, effects),
    'line.update': (update, command, at, effects) => this.#ask({ write: writeOfUpdate(update) }, command, at, effects),
    'line.read': (_, command, at, effects) => this.#ask({ read: true }, command, at, effects),
    'line.give': (lines, { session }, at, effects) =>
      result(encode(lines.map((one) => this.#give(session, one, at, effects)))),
    'line.recover': (argument, { session }, at, effects) => this.#recover(session, argument, at, effects),
    'line.save': (argument, { session }, at) => this.#save(session, argument, at),
    'line.reclaim': ([session, asBackup], _command, at, effects) =>
      result(writeInteger(asBackup ? this.#freeOrphans(session, at, effects) : this.#reclaim(session, at, effects))),
    'line.watch': ([session]) => this.#listing.watch(session),
    'line.find': (_, { name }, { date }) => this.#listing.find(name, date),
    'line.list': (argument) => this.#listing.list(argument),
    'line.keys': (argument, _asked, now) => this.#listing.keys(argument, now),
    'line.list_scoped': ([patterns, argument]) => this.#listing.list(argument, new ListingScope(patterns)),
    'line.keys_scoped': ([patterns, argument], _asked, now) =>
      this.#listing.keys(argument, now, new ListingScope(patterns)),
  };

  constructor(tables: Tables, values = new Values(), limits: LineLimits = LINE_LIMITS, counts = new LineCounts()) {
    this.#counts = counts;
    this.#limits = limits;
    this.#state = new LineState(tables, values);
    this.#entries = this.#state.entries;
    this.#lines = this.#state.lines;
    this.#listing = new Listing(this.#state);
  }

  onRestored(time: number): void {
    this.#state.restored(time);
  }

  // ---- commands

  /** A request for a line. It is served at once, or waits for earlier requests and for caches that have to give the line back. */
  #ask(asked: Asked, command: Command, at: Position, effects: Effects): Outcome {
    const { name, session, lane, operation } = command;
    // An expired value has to go before a new request is served.
    if (at.lastJump > 0) this.#expireIfDue(name, at, effects);
    const line = this.#lines.get(name);
    if (line === undefined || (line.waiting.length === 0 && !this.#blocked(line, session, asked))) {
      const outcome = this.#serve(name, session, asked, at, effects);
      this.#state.rest(name);
      return outcome;
    }
    const { key_waiters_max, cache_waiting_bytes_max } = this.#limits;
    if (!effects.canWait(session)) return TOO_MANY_PENDING;
    if (
      line.waiting.length >= key_waiters_max ||
      this.#state.waitingBytes + command.body.length > cache_waiting_bytes_max
    )
      return rejection('WAIT_LIMIT', `too many commands are waiting for key ${name}`);
    this.#state.join(name, line, { index: at.index, session, lane, operation, body: Buffer.from(command.body) });
    if (line.waiting.length === 1) this.#recall(name, line, session, asked, at, effects);
    return PENDING;
  }

  #give(session: number, told: ArgumentOf<'line.give'>[number], at: Position, effects: Effects): boolean {
    const [key, grant, keep, backup, record] = told;
    const line = this.#lines.get(key);
    // The message is about an earlier grant, or the backup has already been asked.
    if (line === undefined || holdOf(line, session)?.grant !== grant || line.orphan) return false;
    const isOwner = line.owner === session;
    if (keep === HOLD_STATE.E && !isOwner) return false;
    const isNews = record !== null && versionIn(record) > (this.#state.saved.get(key) ?? 0);
    if (isOwner && isNews) this.#write(key, record, at);
    this.#lines.touch(key);
    if (keep === HOLD_STATE.E) {
      line.backup = backup;
      return true;
    }
    if (isOwner) this.#state.disown(key, line);
    if (keep === HOLD_STATE.I) this.#state.release(key, line, session);
    this.#serveAll(key, line, at, effects);
    return true;
  }

  /** The backup tells what it has of an owner whose session has ended. It may know of that end before this shard does. */
  #recover(
    backup: number,
    [owner, isLast, records]: ArgumentOf<'line.recover'>,
    at: Position,
    effects: Effects,
  ): Outcome {
    const written = this.#writeNewer(backup, owner, records, at);
    if (isLast) {
      for (const key of this.#state.heldBy(owner)) {
        const line = this.#lines.get(key);
        if (line !== undefined && isKeptBy(line, backup, owner)) this.#free(key, line, at, effects);
      }
    }
    return result(writeInteger(written.length));
  }

  /** The backup writes what it has of an owner that it does not hear. The owner may be alive, and may go on with this or another backup. */
  #save(backup: number, [owner, records]: ArgumentOf<'line.save'>, at: Position): Outcome {
    const written = this.#writeNewer(backup, owner, records, at);
    for (const key of written) this.#state.saved.put(key, this.#entries.versionOf(key));
    return result(writeInteger(written.length));
  }

  /** Writes the records of the backup of `owner` that are newer than the stored ones. Returns their keys. */
  #writeNewer(backup: number, owner: number, records: ArgumentOf<'line.save'>[1], at: Position): string[] {
    const written: string[] = [];
    for (const [key, record] of records) {
      const line = this.#lines.get(key);
      if (line === undefined || !isKeptBy(line, backup, owner) || versionIn(record) <= this.#entries.versionOf(key))
        continue;
      this.#write(key, record, at);
      written.push(key);
    }
    return written;
  }

  /** Writes what the owner of the line, or its backup, knows about the key. */
  #write(key: string, [value, version, left_ms, writers]: LineRecord, at: Position): void {
    // A date that is computed again from the remaining time would move later with each change of owner.
    const keepsExpiry = at.rules >= RULES_V4 && isSameExpiry(writers);
    const stored = keepsExpiry && value !== null ? (this.#entries.find(key)?.expires ?? 0) : 0;
    const expires = stored > 0 ? stored : endOf(left_ms, at);
    const isEmpty = keepsExpiry || writers.length === 0;
    this.#entries.write(key, { value, version, expires, writers: isEmpty ? NO_WRITERS : writers });
    this.#state.dated(key);
  }

  // ---- serving requests

  /** Serves the waiting requests in order, until a cache has to give something back first. */
  #serveAll(key: string, line: Line, at: Position, effects: Effects): void {
    for (;;) {
      const [request] = line.waiting;
      if (request === undefined || line.orphan) break;
      const { session, lane } = request;
      const asked = readAsked(request);
      if (asked !== undefined && this.#blocked(line, session, asked)) {
        this.#recall(key, line, session, asked, at, effects);
        break;
      }
      this.#state.shift(key, line);
      if (asked !== undefined && 'expiry' in asked) {
        this.#expireIfDue(key, at, effects);
        this.#state.dated(key);
        continue;
      }
      const isServed = asked !== undefined && effects.hasCapacity(session);
      effects.settle(session, lane, isServed ? this.#serve(key, session, asked, at, effects) : TOO_MANY_UNCONFIRMED);
    }
    this.#state.rest(key);
  }

  /** True while caches have to give something back before the request can be served. */
  #blocked(line: Line, by: number, asked: Asked): boolean {
    if (line.orphan) return true;
    return line.holds.some(({ session }) => hasToGive(line, session, by, asked));
  }

  /** Recalls the line from the caches that have to give something back, unless they were told already. */
  #recall(key: string, line: Line, by: number, asked: Asked, at: Position, effects: Effects): void {
    for (const notice of this.#recalls(key, line, by, asked)) {
      const hold = holdOf(line, notice.session);
      if (hold !== undefined) this.#state.recall(key, hold, wantedBy(asked), at.time);
      this.#counts.recalls++;
      effects.notify(notice);
    }
  }

  #recalls(key: string, line: Line, by: number, asked: Asked): CacheNotice[] {
    if (line.orphan) return [];
    const wanted = wantedBy(asked);
    return line.holds
      .filter(({ session, recall }) => wanted > recall && hasToGive(line, session, by, asked))
      .map(({ session, grant }) => ({ session, recall: [key, grant, kept(wanted)] }));
  }

  /** The recalls that a command will cause, so that caches can be told while the command is still being committed. */
  predictNotices(command: ProposedCommand): readonly CacheNotice[] {
    const { name, session, operation } = command;
    if (operation !== TAKES && operation !== WRITES && operation !== UPDATES && operation !== READS) return [];
    const line = this.#lines.get(name);
    if (line === undefined || line.waiting.length > 0) return [];
    const asked = readAsked(command);
    return asked === undefined ? [] : this.#recalls(name, line, session, asked);
  }

  /** Serves a request. */
  #serve(key: string, session: number, asked: Asked, at: Position, effects: Effects): Outcome {
    this.#expireIfDue(key, at, effects);
    if (at.rules >= RULES_V4) this.#entries.renumber(key);
    if ('take' in asked) return this.#grant(key, session, asked.take, at);
    if ('write' in asked) return this.#change(key, asked.write, at);
    return result(encode([this.#entries.valueOf(key), this.#entries.versionOf(key)]));
  }

  #grant(key: string, session: number, [mode, backup]: ArgumentOf<'line.take'>, at: Position): Outcome {
    const { cache_keys_max, cache_holds_max, sharers_max } = this.#limits;
    const known = this.#lines.get(key);
    const isHeld = known !== undefined && holdOf(known, session) !== undefined;
    const others = (known?.holds.length ?? 0) - (isHeld ? 1 : 0);
    const isAlone = mode === TAKE_MODE.X || (mode === TAKE_MODE.E && others === 0);
    const isFull =
      (!isHeld && this.#state.holdCount >= cache_holds_max) ||
      (this.#entries.size >= cache_keys_max && this.#entries.find(key) === undefined);
    if (isFull && mode === TAKE_MODE.X) return TOO_MANY_KEYS;
    if (isFull || (!isAlone && others >= sharers_max)) return this.#granted(key, 0, HOLD_STATE.S, 0, at);
    const line = known ?? { holds: [], owner: 0, backup: 0, orphan: false, waiting: [] };
    if (known === undefined) this.#lines.put(key, line);
    else this.#lines.touch(key);
    this.#state.hold(key, line, { session, grant: at.index, recall: RECALL.none });
    this.#entries.keep(key);
    line.owner = isAlone ? session : 0;
    line.backup = isAlone ? backup : 0;
    this.#state.dated(key);
    return this.#granted(key, at.index, isAlone ? HOLD_STATE.E : HOLD_STATE.S, line.backup, at);
  }

  #granted(key: string, grant: number, state: number, backup: number, at: Position): Outcome {
    const { expires = 0, writers = NO_WRITERS } = this.#entries.find(key) ?? {};
    // A value that has not expired has at least 1 ms left, because 0 means for ever.
    const left_ms = expires === 0 ? 0 : Math.max(1, expires - at.date);
    const record = [this.#entries.valueOf(key), this.#entries.versionOf(key), left_ms, writers];
    return result(encode([grant, state, record, backup]));
  }

  #change(key: string, [value, expire_ms, condition]: Write, at: Position): Outcome {
    const entry = this.#entries.find(key);
    const before = entry === undefined ? null : this.#entries.valueOf(key, entry);
    const version = entry?.version ?? this.#entries.versionOf(key);
    const present = before === null ? 0 : version;
    const [kind, expected] = condition ?? [];
    const holds = kind === undefined || (kind === 'version' ? expected === present : isSame(expected, before));
    if (!holds) {
      const details = { version: present, value: before === null ? null : Buffer.from(before) };
      return rejection('CONFLICT', `${key} has ${before === null ? 'no value' : 'another value or version'}`, details);
    }
    if (value === null && before === null) return result(encode([version]));
    if (entry === undefined && this.#entries.size >= this.#limits.cache_keys_max) return TOO_MANY_KEYS;
    const storedExpiry = before === null ? 0 : (entry?.expires ?? 0);
    const written: Written = {
      value,
      version: version + 1,
      expires: value === null ? 0 : expire_ms === null ? storedExpiry : endOf(expire_ms, at),
      writers: entry?.writers ?? NO_WRITERS,
    };
    this.#entries.write(key, written);
    return result(encode([version + 1]));
  }

  // ---- holders that must give up their lines

  *waitClaims(sessions: ReadonlySet<number>): Iterable<WaitClaim> {
    const keys = new Set([...sessions].flatMap((session) => this.#state.waitedForBy(session)));
    for (const key of keys)
      for (const request of this.#lines.get(key)?.waiting ?? []) {
        const { session, lane } = request;
        const asked = sessions.has(session) ? readAsked(request) : undefined;
        if (asked === undefined) continue;
        const isWrite = 'write' in asked || ('take' in asked && modeOf(asked.take) !== TAKE_MODE.S);
        yield { session, lane, need: isWrite ? writeAccess('key', key) : readAccess('key', key) };
      }
  }

  /**
   * A forbidden line is only recalled, because its cache serves hits until it receives the recall. If the cache does
   * not return the line, the recall time limit ends the hold.
   */
  *holdClaims(sessions: ReadonlySet<number>): Iterable<HoldClaim> {
    for (const session of sessions)
      for (const key of this.#state.heldBy(session)) {
        const line = this.#lines.get(key);
        if (line === undefined || line.orphan || holdOf(line, session)?.recall === RECALL.give) continue;
        const need = line.owner === session ? writeAccess('key', key) : readAccess('key', key);
        yield { session, need, end: (at, effects) => this.#recallHold(key, session, at, effects) };
      }
  }

  #recallHold(key: string, session: number, at: Position, effects: Effects): void {
    const line = this.#lines.get(key);
    const hold = line && holdOf(line, session);
    if (hold === undefined) return;
    this.#lines.touch(key);
    this.#state.recall(key, hold, RECALL.give, at.time);
    this.#counts.recalls++;
    effects.notify({ session, recall: [key, hold.grant, HOLD_STATE.I] });
  }

  /** Each session that has a recalled hold, with the cluster time of its oldest recall in ms. */
  oldestRecalls(): IterableIterator<readonly [session: number, time: number]> {
    return this.#state.oldestRecalls();
  }

  /** Also takes lines that were not recalled, because each of them would delay its next user by the full time limit. */
  #reclaim(session: number, at: Position, effects: Effects): number {
    const most = this.#limits.lines_per_command_max;
    const keys = new Set([...this.#state.recalledFrom(session, most), ...this.#state.heldBy(session, most)]);
    let count = 0;
    for (const key of [...keys].slice(0, most)) {
      const line = this.#lines.get(key);
      const hold = line && holdOf(line, session);
      if (line === undefined || hold === undefined || line.orphan) continue;
      count++;
      effects.notify({ session, recall: [key, hold.grant, HOLD_STATE.I] });
      this.#lines.touch(key);
      if (line.owner === session) this.#state.disown(key, line);
      this.#state.release(key, line, session);
      this.#serveAll(key, line, at, effects);
    }
    return count;
  }

  /** Leaves the backup's own holds alone: an owner can name any session as its backup, without that session's consent. */
  #freeOrphans(backup: number, at: Position, effects: Effects): number {
    const keys = this.#state.orphansOf(backup, this.#limits.lines_per_command_max);
    for (const key of keys) {
      const line = this.#lines.get(key);
      if (line !== undefined) this.#free(key, line, at, effects);
    }
    return keys.length;
  }

  // ---- lost owners

  /** Takes a line from its owner, which is gone. */
  #free(key: string, line: Line, at: Position, effects: Effects): void {
    const { owner } = line;
    this.#lines.touch(key);
    this.#state.disown(key, line);
    this.#state.release(key, line, owner);
    this.#serveAll(key, line, at, effects);
  }

  /** Owner and backup are gone: the line opens as of its last flush. */
  #lose(key: string, line: Line, at: Position, effects: Effects): void {
    this.#counts.losses++;
    this.#entries.skip(key, LOST_VERSIONS);
    this.#free(key, line, at, effects);
  }

  // ---- sessions and time

  cancelWaits(commands: readonly CommandId[], at: Position, effects: Effects): void {
    const left = new Map<string, Line>();
    for (const { session, lane } of commands)
      for (const key of this.#state.waitedForBy(session)) {
        const line = this.#lines.get(key);
        if (line !== undefined && this.#state.leave(key, line, (one) => one.session === session && one.lane === lane))
          left.set(key, line);
      }
    for (const [key, line] of left) this.#serveAll(key, line, at, effects);
  }

  onSessionsEnded(sessions: readonly number[], at: Position, effects: Effects): void {
    const ended = new Set(sessions);
    const changed = new Map<string, Line>();
    for (const session of ended) {
      for (const key of this.#state.waitedForBy(session)) {
        const line = this.#lines.get(key);
        if (line !== undefined && this.#state.leave(key, line, (one) => one.session === session))
          changed.set(key, line);
      }
      for (const key of this.#state.heldBy(session)) {
        const line = this.#lines.get(key);
        if (line === undefined) continue;
        changed.set(key, line);
        this.#lines.touch(key);
        if (line.owner !== session) this.#state.release(key, line, session);
        else if (line.backup === 0) {
          this.#state.disown(key, line);
          this.#state.release(key, line, session);
        } else if (!line.orphan) {
          this.#state.orphan(key, line);
          if (!ended.has(line.backup)) effects.notify({ session: line.backup, orphan: [session, key] });
        }
      }
    }
    for (const [key, line] of changed) this.#serveAll(key, line, at, effects);
    for (const session of ended)
      for (const key of this.#state.orphansOf(session)) {
        const line = this.#lines.get(key);
        if (line !== undefined) this.#lose(key, line, at, effects);
      }
  }

  /** Sessions of backups that are asked for the records of their owners: when such a session has ended too, nobody answers. */
  watchedSessions(): IterableIterator<number> {
    return this.#state.backups();
  }

  advance(at: Position, effects: Effects): void {
    for (let i = 0; i < EXPIRED_MAX; i++) {
      const next = this.#entries.next();
      if (next === undefined) return;
      const [date, key] = next;
      if (date > at.date) return;
      this.#expireIfDue(key, at, effects);
      this.#state.rest(key);
    }
  }

  dateDeadline(): number {
    return this.#entries.nextExpiry;
  }

  /**
   * Expiry writes a new version without a value, like a deletion. Copies expire by themselves, since they were told a shorter time to live; but they count the
   * time as it passed for them. So copies that were granted before the dates were set forward have to come back first, as for a write.
   */
  #expireIfDue(key: string, at: Position, effects: Effects): void {
    const entry = this.#entries.find(key);
    if (entry === undefined || entry.expires === 0 || entry.expires > at.date) return;
    const line = this.#lines.get(key);
    if ((line?.owner ?? 0) > 0 || this.#state.isExpiring(key)) return;
    if (line?.holds.some(({ grant }) => grant < at.lastJump)) {
      this.#state.join(key, line, { index: at.index, session: 0, lane: 0, operation: EXPIRY, body: NOTHING });
      this.#state.dated(key);
      if (line.waiting.length === 1) this.#recall(key, line, 0, { expiry: true }, at, effects);
      return;
    }
    this.#entries.write(key, { value: null, version: entry.version + 1, expires: 0, writers: entry.writers });
  }

  // ---- listing

  noticesOf(session: number): CacheNotices {
    return this.#listing.noticesOf(session);
  }

  blockedRequests(): IterableIterator<readonly [session: number, requests: number]> {
    return this.#listing.waitedFor();
  }

  resourceUsage(): ResourceUsage {
    const { cache_keys_max, cache_holds_max, cache_waiting_bytes_max } = this.#limits;
    return {
      cache_keys: { held: this.#state.entries.size, limit: cache_keys_max },
      cache_holds: { held: this.#state.holdCount, limit: cache_holds_max },
      cache_orphans: { held: this.#state.orphanCount, limit: cache_holds_max },
      cache_waiting_bytes: { held: this.#state.waitingBytes, limit: cache_waiting_bytes_max },
    };
  }
}

function isSameExpiry(writers: Writers): boolean {
  return writers.length === 1 && SAME_EXPIRY.every((number, i) => writers[0]?.[i] === number);
}

function isKeptBy(line: Line, backup: number, owner: number): boolean {
  return line.owner === owner && line.backup === backup;
}

/** The date at which a value with that time to live expires; 0: never. The result fits the rows. */
function endOf(left_ms: number, { date }: Position): number {
  return left_ms === 0 ? 0 : Math.min(date + left_ms, Number.MAX_SAFE_INTEGER);
}

function isSame(one: Buffer | null, other: Buffer | null): boolean {
  return one === null || other === null ? one === other : one.equals(other);
}

function versionIn([, version]: LineRecord): number {
  return version;
}
