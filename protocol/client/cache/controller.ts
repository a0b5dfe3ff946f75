/**
 * The cache itself, without a clock, a connection or a promise: events in, actions out. For each key it holds a line, as the shard of the key has granted it,
 * and follows the table in transitions.ts. Nobody is told of a write before it is safe, in the row or with the backup that the row names. Until then reads get
 * the value before it.
 */
import { discountClockDrift } from '../../clock.js';
import type { Cause, LineState } from '../../services/cache.js';
import type { Action, ControllerSettings, Give, Grant, PolicyName } from './actions.js';
import { History } from './history.js';
import { type Change, type Condition, Line, type LineRecord } from './line.js';
import { Room } from './room.js';
import { TRANSITIONS } from './transitions.js';

/** Clean lines that make room are handed back together: after this time, ms, or once there are this many. */
const GIVE_MS = 1000;
const GIVES_MAX = 1000;
/** How often lines are looked through for values that have expired, ms. */
const EXPIRY_MS = 1000;

export class Controller<R> {
  readonly history = new History();
  readonly #lines = new Map<string, Line<R>>();
  readonly #owns: boolean;
  #flush_ms: number;
  readonly #room: Room<R>;
  #actions: Action<R>[] = [];
  /** The session surely lives, by the clock of this process. */
  #sure = false;
  /** The session of the cache that rows are to name as backup; 0 while there is none. */
  #backup = 0;
  /** Clean lines that have made room, with their grants. The shard has yet to be told. */
  readonly #leaving = new Map<string, number>();
  #leaveBy_ms = Number.POSITIVE_INFINITY;
  /** Lines whose rows are out of date, while nothing is on its way to the row. The oldest comes first. */
  readonly #behind = new Set<Line<R>>();
  /** Lines whose values expire. */
  readonly #expiring = new Set<Line<R>>();
  #expireBy_ms = Number.POSITIVE_INFINITY;

  constructor(settings: ControllerSettings) {
    this.#owns = settings.owns;
    this.#flush_ms = settings.flush_ms;
    this.#room = new Room(settings.lines_max, settings.bytes_max, settings.policy);
  }

  // ---- requests

  /** The line of `key`, if its safe value may be told at once. The caller has checked the session. */
  hit(key: string, now_ms: number): Line<R> | undefined {
    const line = this.#lines.get(key);
    if (line === undefined || line.state === 'I' || now_ms >= line.safe.until_ms || !this.#sure) return undefined;
    this.history.counts.hits++;
    this.#room.touch(line);
    return line;
  }

  /** A read that was no hit. It is answered once there is a copy. The shard is asked once for all reads that come meanwhile. */
  read(key: string, request: R, now_ms: number): void {
    this.history.counts.misses++;
    const line = this.#lineOf(key);
    line.reads.push(request);
    this.#settle(line, now_ms);
  }

  /** A write. After a recall it waits for the next grant: otherwise other caches would never get the line. */
  write(key: string, change: Change, request: R, now_ms: number): void {
    this.history.counts.writes++;
    const line = this.#lineOf(key);
    line.writes.push({ change, request });
    if (!this.#isRecalled(line)) this.#doWrites(line, now_ms);
    this.#settle(line, now_ms);
    // The new value may be longer.
    this.#makeRoom(now_ms);
  }

  /** Hands a line back to make room. Returns false when it is not held. */
  evict(key: string, now_ms: number): boolean {
    const line = this.#lines.get(key);
    if (line === undefined || line.state === 'I') return false;
    this.history.counts.evictions++;
    this.#leave(line, now_ms);
    return true;
  }

  /** Hands lines back: those whose rows are out of date, and `most` others. All are gone when `held` is 0. */
  evictAll(now_ms: number, most = Number.POSITIVE_INFINITY): void {
    for (const line of [...this.#behind]) this.#leave(line, now_ms);
    let left = most;
    for (const line of this.#lines.values()) {
      if (line.state === 'I') continue;
      if (!line.leaving && left-- <= 0) break;
      this.#leave(line, now_ms);
    }
    this.#giveLeaving();
  }

  /** Brings the row of `key` up to date, or all rows. */
  flush(key: string | undefined, now_ms: number): void {
    for (const line of [...this.#behind])
      if (key === undefined || line.key === key) {
        line.behind_ms = Number.NEGATIVE_INFINITY;
        this.#settle(line, now_ms);
      }
  }

  /** Greatest number of lines. */
  get capacity(): number {
    return this.#room.lines_max;
  }

  resize(lines_max: number, now_ms: number, bytes_max = this.#room.bytes_max): void {
    Object.assign(this.#room, { lines_max, bytes_max });
    this.#makeRoom(now_ms);
  }

  /** Which line has to make room. */
  get policy(): PolicyName {
    return this.#room.policy;
  }

  setPolicy(name: PolicyName): void {
    this.#room.policy = name;
  }

  // ---- what comes from the shard

  granted(key: string, { grant, state, value, version, expire_left_ms, backup }: Grant, now_ms: number): void {
    const line = this.#lines.get(key);
    if (line === undefined || line.asked === '') return;
    if (grant === 0) {
      // There are too many copies already: requests that wait get the value, but the line is not held.
      line.asked = '';
      const record = { value, version, until_ms: now_ms };
      for (const request of line.reads.splice(0, line.askedFor))
        this.#actions.push({ do: 'tell', request, record, state: 'I' });
      this.#settle(line, now_ms);
      return;
    }
    // The shard measured the remaining time at some moment between the request and now.
    line.copyUntil_ms =
      expire_left_ms === 0 ? Number.POSITIVE_INFINITY : line.asked_ms + discountClockDrift(expire_left_ms);
    const record = { value, version, until_ms: line.copyUntil_ms };
    const cause = line.asked === 'X' ? 'write' : line.state === 'S' ? 'expire' : 'read';
    this.#forget(line);
    line.asked = '';
    line.grant = grant;
    line.safe = line.newest = expire_left_ms === 0 ? record : { ...record, latest_ms: now_ms + expire_left_ms };
    line.flushed = version;
    line.kept = 0;
    line.backup = backup;
    line.flushing = 0;
    line.leaving = false;
    this.#move(line, state, cause, now_ms);
    this.#hold(line);
    // Reads that waited when the line was asked for get this value, even if it is about to expire.
    this.#tellReads(line, line.askedFor);
    this.#doWrites(line, now_ms, line.askedWrites);
    this.#settle(line, now_ms);
    this.#makeRoom(now_ms);
  }

  /** The shard refuses to grant the line. Returns the requests that wait for it: the host tells them. */
  refused(key: string): R[] {
    const line = this.#lines.get(key);
    if (line === undefined) return [];
    line.asked = '';
    return this.#abandon(line);
  }

  /** The shard has not answered in time whether it grants the line. It is asked again if requests still wait. */
  unanswered(key: string, now_ms: number): void {
    const line = this.#lines.get(key);
    if (line === undefined) return;
    line.asked = '';
    this.#settle(line, now_ms);
  }

  /** Forgets all requests that wait for a line; returns them. */
  abandon(): R[] {
    return [...this.#lines.values()].flatMap((line) => this.#abandon(line));
  }

  /** Another cache wants the line: `to` S to read it, I to write it. This may come before the grant that it names, and more than once. */
  recalled(key: string, grant: number, to: 'S' | 'I', now_ms: number): void {
    if (this.#leaving.get(key) === grant) {
      this.#giveLeft(key, grant);
      return;
    }
    const line = this.#lines.get(key);
    if (line === undefined || (line.asked === '' && grant !== line.grant)) return;
    if (grant < line.recalled || (grant === line.recalled && to === 'S')) return;
    line.recalled = grant;
    line.recalledFor = to;
    // The row's expiry can be later than the owner's, by the time that the write-back took to reach the shard.
    this.#expire(line, now_ms);
    this.#settle(line, now_ms);
  }

  /** The row has this version now, and names this backup. */
  flushed(key: string, grant: number, version: number, backup: number, now_ms: number): void {
    const line = this.#lines.get(key);
    if (line === undefined || line.grant !== grant || !line.owned) return;
    line.flushed = Math.max(line.flushed, version);
    line.flushing = 0;
    const isNew = line.backup !== backup;
    line.backup = backup;
    if (line.flushed < line.newest.version) {
      this.#fallBehind(line, now_ms);
      // The new backup has not heard of writes since then.
      if (isNew && backup !== 0) this.#actions.push({ do: 'record', key, backup, record: line.newest });
    } else if (line.state === 'M') this.#move(line, 'E', 'flush', now_ms);
    this.#tellSafe(line);
    this.#settle(line, now_ms);
  }

  /** A backup has this version. It counts only if the row names this backup. */
  kept(key: string, backup: number, version: number, now_ms: number): void {
    const line = this.#lines.get(key);
    if (line === undefined || !line.owned || line.backup !== backup || version > line.newest.version) return;
    line.kept = Math.max(line.kept, version);
    this.#tellSafe(line);
    this.#settle(line, now_ms);
  }

  // ---- the session

  /** The session surely lives. */
  sure(now_ms: number): void {
    this.#sure = true;
    for (const line of [...this.#lines.values()]) {
      if (line.reads.length === 0 && line.writes.length === 0) continue;
      this.#doWrites(line, now_ms);
      this.#settle(line, now_ms);
    }
  }

  /** The session may have ended: nothing is read or written, and all lines stay. If the session is renewed, they were held all the time. */
  unsure(): void {
    this.#sure = false;
  }

  /** The session has ended, and all lines with it. */
  ended(now_ms: number): void {
    this.#sure = false;
    // Actions that are not sent yet would go out in the next session. It would get lines that this controller does not know.
    this.#actions = this.#actions.filter((action) => action.do !== 'take' && action.do !== 'give');
    for (const line of this.#lines.values()) {
      for (const { request, refused } of line.unsafe)
        if (request !== undefined) this.#actions.push({ do: 'drop', request, definite: refused });
      for (const request of line.reads) this.#actions.push({ do: 'drop', request, definite: true });
      for (const { request } of line.writes) this.#actions.push({ do: 'drop', request, definite: true });
      if (line.state === 'I') continue;
      this.#forget(line);
      this.#move(line, 'I', 'end', now_ms);
      this.#actions.push({ do: 'invalidated', key: line.key });
    }
    this.#lines.clear();
    this.#leaving.clear();
    this.#leaveBy_ms = Number.POSITIVE_INFINITY;
  }

  // ---- backups

  /** From now on rows are to name this cache as backup; 0: none. Lines with another backup name it with their next flush. */
  nameBackup(session: number, now_ms: number): void {
    this.#backup = session;
    for (const line of [...this.#behind]) this.#settle(line, now_ms);
  }

  // ---- time, and what others want to know

  /** When `tick` has something to do, monotonic ms. */
  deadline(): number {
    const [longest] = this.#behind;
    const flush_ms = longest === undefined ? Number.POSITIVE_INFINITY : longest.behind_ms + this.#flush_ms;
    return Math.min(flush_ms, this.#leaveBy_ms, this.#expireBy_ms);
  }

  tick(now_ms: number): void {
    if (now_ms >= this.#leaveBy_ms) this.#giveLeaving();
    for (const line of [...this.#behind]) {
      if (now_ms < line.behind_ms + this.#flush_ms) break;
      this.#settle(line, now_ms);
    }
    if (now_ms < this.#expireBy_ms) return;
    for (const line of [...this.#expiring])
      if (line.owned && line.newest.latest_ms === undefined) this.#expire(line, now_ms);
      // Nobody is told expired values, and the next cache that writes the key need not wait for this one.
      else if (line.asked === '' && now_ms >= line.newest.until_ms) this.#leave(line, now_ms);
    this.#expireBy_ms = this.#expiring.size > 0 ? now_ms + EXPIRY_MS : Number.POSITIVE_INFINITY;
  }

  /** The actions to be done, in this order. */
  take(): Action<R>[] {
    if (this.#actions.length === 0) return this.#actions;
    const actions = this.#actions;
    this.#actions = [];
    return actions;
  }

  /** Lines that are to be handed back by actions which the host has not taken yet. */
  get gives(): readonly Give[] {
    return this.#actions.filter((action) => action.do === 'give');
  }

  /** Requests wait for lines. */
  get isWanted(): boolean {
    for (const { reads, writes } of this.#lines.values()) if (reads.length > 0 || writes.length > 0) return true;
    return false;
  }

  /** Lines that the shards count as held here. */
  get held(): number {
    const { M, E, S } = this.history.states;
    return M + E + S + this.#leaving.size;
  }

  /** Shards have yet to answer whether they grant lines. */
  get isAsking(): boolean {
    for (const { asked } of this.#lines.values()) if (asked !== '') return true;
    return false;
  }

  /** All values that were told are in their rows, or with the present backup. */
  get isBacked(): boolean {
    if (this.history.states.M === 0) return true;
    for (const { state, safe, flushed, backup } of this.#lines.values())
      if (state === 'M' && safe.version > flushed && (backup === 0 || backup !== this.#backup)) return false;
    return true;
  }

  /** Bytes of all keys and values, roughly. */
  get bytes(): number {
    return this.#room.bytes;
  }

  /** The state of `key` as people see it; undefined when this cache knows nothing of it. */
  stateOf(key: string): LineState | undefined {
    const line = this.#lines.get(key);
    if (line !== undefined && line.state !== 'I') return line.state;
    return line !== undefined || this.history.lost.has(key) ? 'I' : undefined;
  }

  /** Lines with their states, versions and backups, and last the keys of those that were taken away; or only that of `key`. */
  *list(key?: string): Generator<readonly [key: string, state: LineState, version: number, backup: number]> {
    const one = key === undefined ? undefined : this.#lines.get(key);
    const lines = key === undefined ? this.#lines.values() : one === undefined ? [] : [one];
    for (const line of lines) if (line.state !== 'I') yield [line.key, line.state, line.safe.version, line.backup];
    for (const lost of this.history.lost) if (key === undefined || lost === key) yield [lost, 'I', 0, 0];
  }

  // ---- one line

  #lineOf(key: string): Line<R> {
    let line = this.#lines.get(key);
    if (line === undefined) {
      line = new Line(key);
      this.#lines.set(key, line);
    }
    return line;
  }

  #abandon(line: Line<R>): R[] {
    const requests = [...line.reads, ...line.writes.map(({ request }) => request)];
    line.reads = [];
    line.writes = [];
    // Reads that come from now on are later than the request for the line: others may have written since.
    line.askedFor = 0;
    line.askedWrites = 0;
    this.#rest(line);
    return requests;
  }

  /** Does what the state of the line allows now. Called after everything that happens to the line. */
  #settle(line: Line<R>, now_ms: number): void {
    if (line.reads.length > 0 && this.#sure && line.state !== 'I') {
      if (line.owned) this.#expire(line, now_ms);
      if (now_ms < line.safe.until_ms) this.#tellReads(line, line.reads.length);
    }
    if (line.owned && mayHaveExpired(line.newest, now_ms) && line.reads.length + line.writes.length > 0) {
      // Only the shard knows whether the value has expired. Return the line, and request it again.
      this.#room.remove(line);
      line.leaving = true;
    }
    this.#writeBack(line, now_ms);
    this.#give(line, now_ms);
    this.#ask(line, now_ms);
    this.#rest(line);
  }

  #tellReads(line: Line<R>, count: number): void {
    for (const request of line.reads.splice(0, count))
      this.#actions.push({ do: 'tell', request, record: line.safe, state: line.state });
  }

  /**
   * Does the writes that wait, if this cache owns the line. The first `earlier` writes began before the shard granted
   * the line, so they can use the granted value even if it has expired since.
   */
  #doWrites(line: Line<R>, now_ms: number, earlier = 0): void {
    if (!this.#sure || TRANSITIONS[line.state].write.does !== 'change') return;
    this.#expire(line, now_ms);
    let count = 0;
    for (const { change, request } of line.writes) {
      const { newest } = line;
      if (change.condition !== null && count >= earlier && mayHaveExpired(newest, now_ms)) break;
      count++;
      const done = holds(change.condition, newest);
      // The key is deleted already: this needs no new version and no flush.
      if (done && (change.value !== null || newest.value !== null)) this.#change(line, change, request, now_ms);
      else line.unsafe.push({ record: newest, request, refused: !done });
    }
    line.writes = count === line.writes.length ? [] : line.writes.slice(count);
    this.#room.touch(line);
    this.#tellSafe(line);
  }

  #change(
    line: Line<R>,
    { value, expire_ms }: Omit<Change, 'condition'>,
    request: R | undefined,
    now_ms: number,
  ): void {
    const version = line.newest.version + 1;
    const record =
      expire_ms === null && line.newest.value !== null
        ? { ...line.newest, value, version }
        : { value, version, until_ms: expire_ms ? now_ms + expire_ms : Number.POSITIVE_INFINITY };
    this.#room.change(line, value);
    line.newest = record;
    line.copyUntil_ms = Number.POSITIVE_INFINITY;
    line.unsafe.push({ record, request, refused: false });
    this.#watchExpiry(line, now_ms);
    if (line.state === 'E') this.#move(line, 'M', 'write', now_ms);
    if (line.flushing === 0 && !this.#behind.has(line)) this.#fallBehind(line, now_ms);
    if (line.backup !== 0) this.#actions.push({ do: 'record', key: line.key, backup: line.backup, record });
  }

  /** The owner deletes an expired value if the owner set the expiry. The shard decides any other expiry. */
  #expire(line: Line<R>, now_ms: number): void {
    if (now_ms < line.newest.until_ms || line.newest.latest_ms !== undefined || !line.owned || !this.#sure) return;
    this.#change(line, { value: null, expire_ms: 0 }, undefined, now_ms);
    this.#settle(line, now_ms);
  }

  #fallBehind(line: Line<R>, now_ms: number): void {
    line.behind_ms = now_ms;
    this.#behind.add(line);
  }

  #watchExpiry(line: Line<R>, now_ms: number): void {
    if (line.newest.until_ms === Number.POSITIVE_INFINITY) {
      this.#expiring.delete(line);
      return;
    }
    this.#expiring.add(line);
    this.#expireBy_ms = Math.min(this.#expireBy_ms, now_ms + EXPIRY_MS);
  }

  /** Tells the results of all writes that are safe by now. */
  #tellSafe(line: Line<R>): void {
    const safe = Math.max(line.flushed, line.kept);
    let told = 0;
    for (const { record, request, refused } of line.unsafe) {
      if (record.version > safe) break;
      told++;
      line.safe = record;
      if (request === undefined) continue;
      this.#actions.push(
        refused ? { do: 'refuse', request, record } : { do: 'tell', request, record, state: line.state },
      );
    }
    if (told === line.unsafe.length) line.unsafe = [];
    else if (told > 0) line.unsafe.splice(0, told);
  }

  /** Brings the row up to date when it is time; at once, if no backup has the newest value. */
  #writeBack(line: Line<R>, now_ms: number): void {
    if (TRANSITIONS[line.state].flush.does !== 'write_back' || line.flushing > 0) return;
    const isBacked = line.backup !== 0 && line.backup === this.#backup;
    if (isBacked && now_ms < line.behind_ms + this.#flush_ms) return;
    // Until the answer comes the row may name either backup, so no confirmation counts.
    if (!isBacked) line.backup = 0;
    line.flushing = line.newest.version;
    // From here on the shard counts the time until the value expires, by another clock.
    line.copyUntil_ms = now_ms + discountClockDrift(line.newest.until_ms - now_ms);
    this.#behind.delete(line);
    this.#giveRecord(line, 'E', this.#backup);
  }

  /** Hands the line back once all its writes are safe: another cache wants it, or it makes room. */
  #give(line: Line<R>, now_ms: number): void {
    // A copy that may have expired is useless, and the shard might wait for it before it expires the value.
    const keepsCopy = line.recalledFor === 'S' && now_ms < line.newest.until_ms;
    const event = this.#isRecalled(line) ? (keepsCopy ? 'share' : 'invalidate') : 'evict';
    if (event === 'evict' && !line.leaving) return;
    const { does, to } = TRANSITIONS[line.state][event];
    if (does !== 'give' || line.newest.version > Math.max(line.flushed, line.kept)) return;
    const isClean = line.newest.version <= line.flushed;
    if (to[0] === 'S') {
      this.#giveRecord(line, 'S', 0);
      line.flushed = line.newest.version;
      line.backup = 0;
      line.flushing = 0;
      const { until_ms, ...record } = line.newest;
      const left_ms = discountClockDrift(until_ms - now_ms);
      if (record.latest_ms === undefined)
        line.safe = line.newest = { ...record, until_ms: Math.min(line.copyUntil_ms, now_ms + left_ms) };
      this.#behind.delete(line);
      this.#move(line, 'S', event, now_ms);
      return;
    }
    if (event === 'evict' && isClean) this.#leaving.set(line.key, line.grant);
    else this.#giveRecord(line, 'I', 0);
    this.#forget(line);
    this.#move(line, 'I', event, now_ms);
    line.grant = 0;
    line.leaving = false;
    if (event === 'invalidate') this.history.counts.invalidations++;
    this.#actions.push({ do: 'invalidated', key: line.key });
    if (this.#leaving.size >= GIVES_MAX) this.#giveLeaving();
    else if (this.#leaving.size === 1) this.#leaveBy_ms = Math.min(this.#leaveBy_ms, now_ms + GIVE_MS);
  }

  #giveRecord(line: Line<R>, keep: Give['keep'], backup: number): void {
    const record = line.newest.version > line.flushed ? line.newest : null;
    if (record !== null) this.history.counts.write_backs++;
    this.#actions.push({ do: 'give', key: line.key, grant: line.grant, keep, backup, record });
  }

  /** Asks the shard for what the requests that wait need. */
  #ask(line: Line<R>, now_ms: number): void {
    if (!this.#sure || line.asked !== '') return;
    const { read, write } = TRANSITIONS[line.state];
    const toWrite = line.writes.length > 0 && write.does === 'take_x';
    // The copy has expired: ask for a new one.
    const toRead = line.reads.length > 0 && (read.does === 'take_s' || line.state === 'S');
    if (!toWrite && !toRead) return;
    line.asked = toWrite ? 'X' : 'S';
    line.asked_ms = now_ms;
    line.askedFor = line.reads.length;
    line.askedWrites = line.writes.length;
    // Otherwise the shard would wait for this cache to give back a grant that it has no more.
    const left = this.#leaving.get(line.key);
    if (left !== undefined) this.#giveLeft(line.key, left);
    const mode = toWrite ? 'X' : this.#owns ? 'E' : 'S';
    this.#actions.push({ do: 'take', key: line.key, mode, backup: mode === 'S' ? 0 : this.#backup });
  }

  /** Forgets a line that is neither held nor wanted. */
  #rest(line: Line<R>): void {
    if (line.state === 'I' && line.asked === '' && line.reads.length === 0 && line.writes.length === 0)
      this.#lines.delete(line.key);
  }

  #isRecalled(line: Line<R>): boolean {
    if (line.recalled === 0 || line.recalled !== line.grant) return false;
    return line.recalledFor === 'I' || line.owned;
  }

  #move(line: Line<R>, to: LineState, cause: Cause, now_ms: number): void {
    const from = line.state;
    line.state = to;
    this.history.moved(line, from, cause, now_ms);
  }

  // ---- room

  /** The line takes room from now on. */
  #hold(line: Line<R>): void {
    this.#room.add(line);
    this.#watchExpiry(line, line.asked_ms);
  }

  /** The line takes no room any more. */
  #forget(line: Line<R>): void {
    this.#room.remove(line);
    this.#behind.delete(line);
    this.#expiring.delete(line);
  }

  #makeRoom(now_ms: number): void {
    for (let line = this.#room.excess(); line !== undefined; line = this.#room.excess()) {
      this.history.counts.evictions++;
      this.#leave(line, now_ms);
    }
  }

  #leave(line: Line<R>, now_ms: number): void {
    this.#room.remove(line);
    line.leaving = true;
    this.#settle(line, now_ms);
  }

  #giveLeaving(): void {
    for (const [key, grant] of this.#leaving) this.#giveLeft(key, grant);
    this.#leaveBy_ms = Number.POSITIVE_INFINITY;
  }

  #giveLeft(key: string, grant: number): void {
    this.#leaving.delete(key);
    this.#actions.push({ do: 'give', key, grant, keep: 'I', backup: 0, record: null });
  }
}

/** True if only the shard knows whether the value has expired. */
function mayHaveExpired({ until_ms, latest_ms }: LineRecord, now_ms: number): boolean {
  return latest_ms !== undefined && now_ms >= until_ms;
}

function holds(condition: Condition | null, { value, version }: LineRecord): boolean {
  if (condition === null) return true;
  const [kind, expected] = condition;
  if (kind === 'version') return expected === (value === null ? 0 : version);
  return expected === null || value === null ? expected === value : expected.equals(value);
}
