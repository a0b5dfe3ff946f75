/** The state machine of one group: its services, and the lanes of sessions that run each command once. All replicas that get the same entries have the same state. */
import type { Envelope } from '../../protocol/envelope.js';
import { FENCE_RULE, type Fence, parseFence } from '../../protocol/fence.js';
import { OPERATIONS } from '../../protocol/operations.js';
import { LANE_SERVICE } from '../../protocol/services/lanes.js';
import { type ClaimSource, type HoldClaim, RevocationCheck, rejectRevokedWait, type WaitClaim } from './claims.js';
import type { CheckpointView } from './cut.js';
import { WallClockTimeline } from './dates.js';
import { StateDigest } from './digest.js';
import { decodeEntry, type InternalEntry, type Revocation } from './entry.js';
import { FencedWaits } from './fenced-waits.js';
import { FencingTokens, rejectStaleToken } from './fences.js';
import { stringKey } from './keys.js';
import { type LaneLimits, Lanes, VOIDED } from './lanes.js';
import {
  type CacheNotice,
  type CacheNotices,
  type CommandId,
  type Effects,
  type Instant,
  type LogPosition,
  type OperationProvider,
  type Outcome,
  type Position,
  type ProposedCommand,
  type Reservations,
  type ResourceUsage,
  rejection,
  result,
  type Service,
  type UnplannedSchedule,
} from './machine.js';
import { OperationDispatcher } from './operations.js';
import { RULES_V4, Rules } from './rules.js';
import type { SessionService } from './sessions.js';
import { numberRow } from './stored-table.js';
import type { Table } from './table.js';
import type { Tables } from './tables.js';
import { NULL_VALUE } from './values.js';

/** A command that was pending and now has its outcome. */
export interface SettledCommand {
  readonly session: number;
  readonly lane: number;
  readonly outcome: Outcome;
}

/** The result of applying an entry. */
export interface ApplyResult {
  /** The session and the lane number of the command; 0 when the entry was no command. */
  readonly session: number;
  readonly lane: number;
  /** The outcome of the command; undefined when the entry was no command. */
  readonly outcome: Outcome | undefined;
  /** In the order in which the commands were settled. */
  readonly settled: readonly SettledCommand[];
  /** Sessions that have ended (in `c`), or whose lanes were removed (in shards). */
  readonly ended: readonly number[];
  /** Messages for caches. */
  readonly notices: readonly CacheNotice[];
}

const VOID = OPERATIONS['lane.void'].number;
const CONFIRM = OPERATIONS['lane.confirm'].number;
const OPEN = OPERATIONS['session.open'].number;
const CLOSE = OPERATIONS['session.close'].number;

const EXPIRED = rejection('SESSION_EXPIRED');
const SKIPPED = rejection(
  'INTERNAL',
  'the command hit a bug in Concord and an operator skipped it: it had no effect; do not retry it until the bug is fixed',
  { skipped: true },
);

/** The state machine of one group. All its state is in tables. */
export class GroupMachine {
  readonly group: string;
  /** Entries since this process began that had no effect, because their kind is unknown or their bytes are malformed. */
  ignoredEntries = 0;
  /** Fault injection: called after the handler of each operation has run, and may throw. */
  afterOperation: ((operation: number) => void) | undefined;
  /** The fencing tokens that this group has seen. */
  readonly fences: FencingTokens;
  readonly #fencedWaits: FencedWaits;
  readonly #tables: Tables;
  readonly #services: readonly (Service & ClaimSource)[];
  readonly #operations: OperationDispatcher;
  readonly #reservations: Reservations | undefined;
  /** The table of sessions, in the group that keeps it. */
  readonly #sessionTable: SessionService | undefined;
  readonly #lanes: Lanes;
  readonly #sweepTable: Table<string, number>;
  /** The dates of the group. */
  readonly timeline: WallClockTimeline;
  readonly rules: Rules;
  readonly #effects: Effects;
  readonly #laneOperations: OperationProvider<typeof LANE_SERVICE> = {
    declaration: LANE_SERVICE,
    // A command that is being given up is never refused for its argument.
    readers: { 'lane.void': () => [] },
    handlers: {
      'lane.void': () => VOIDED,
      'lane.confirm': ([sequences], { session }, at) => this.#confirm(session, sequences, at),
    },
  };
  /** Cluster time of the last entry, ms. */
  time = 0;
  /** What the present entry brings about. */
  #settled: SettledCommand[] = [];
  #ended: number[] = [];
  #notices: CacheNotice[] = [];

  constructor(
    group: string,
    tables: Tables,
    services: readonly (Service & ClaimSource)[],
    sessionTable: SessionService | undefined,
    limits?: LaneLimits,
    fences = new FencingTokens(tables),
  ) {
    this.group = group;
    this.#tables = tables;
    this.#services = services;
    this.#operations = new OperationDispatcher([this.#laneOperations, ...services]);
    this.#reservations = services.find(({ reservations }) => reservations !== undefined)?.reservations;
    this.#sessionTable = sessionTable;
    this.#lanes = new Lanes(tables, limits, () => this.rules.version);
    this.fences = fences;
    this.#fencedWaits = new FencedWaits(tables);
    this.#sweepTable = tables.open('marks', stringKey, numberRow);
    this.timeline = new WallClockTimeline(tables);
    this.rules = new Rules(tables);
    this.#effects = {
      settle: (session, lane, outcome) => this.#settle(session, lane, outcome),
      endSession: (session) => this.#endSession(session),
      notify: (notice) => this.#notices.push(notice),
      canWait: (session) => this.#lanes.canWait(session),
      hasCapacity: (session) => this.#lanes.hasCapacity(session),
    };
  }

  /** The service of that class, for code that reads its state. */
  service<S extends Service>(serviceClass: abstract new (...args: never) => S): S | undefined {
    return this.#services.find((service) => service instanceof serviceClass) as S | undefined;
  }

  /** Loads a row of a state store into its table, before anything is applied. See `Tables.feed`. @throws BadRow */
  loadRow(key: Buffer, value: Buffer): Buffer | undefined {
    return this.#tables.loadRow(key, value);
  }

  /**
   * All rows of a cut have been fed to the tables. The machine goes on from there. Called once, before the first entry.
   * `time`: cluster time of the last entry before the cut, ms. @throws BadRow when rows that belong to each other are not all there
   */
  onRestored(time: number): void {
    this.time = time;
    this.timeline.onRestored();
    this.rules.onRestored();
    this.#lanes.onRestored();
    this.fences.onRestored();
    this.#fencedWaits.onRestored();
    for (const service of this.#services) service.onRestored?.(time);
  }

  /**
   * Applies one entry. Malformed entries have no effect. Indexes must rise from call to call, and times must not fall.
   * An exception is a bug, and leaves the state unusable.
   */
  applyEntry(bytes: Buffer, position: LogPosition): ApplyResult {
    this.#settled = [];
    this.#ended = [];
    this.#notices = [];
    const lastEntryTime = this.time;
    this.time = position.time;
    const entry = decodeEntry(bytes);
    const rules = this.rules.advance(position);
    // Things that are due at a new date happen in the entry that tells the date.
    if (entry?.kind === 'date')
      this.timeline.applyTimestamp(entry.wall, entry.isClockReset, lastEntryTime, position, entry.spread, rules);
    // Field by field, because every command comes here: to spread two objects would take longer than all the rest.
    const { timeline } = this;
    const { index, term, time, version = Number.POSITIVE_INFINITY } = position;
    const { hasTimestamp, lastJump } = timeline;
    const at: Position = {
      index,
      term,
      time,
      version,
      date: timeline.dateAt(time),
      wall: timeline.wallAt(time),
      hasTimestamp,
      lastJump,
      rules,
    };
    // Before time passes, because a message or a lock that is due now must not go to a forbidden wait.
    if (entry?.kind === 'revoke' && rules >= RULES_V4)
      this.#endForbiddenWaits(new RevocationCheck(entry.revocations), at);
    const isDeferred = entry?.kind === 'date' && entry.isDeferred === true;
    if (!isDeferred) for (const service of this.#services) if (isDue(service, at)) service.advance?.(at, this.#effects);
    let session = 0;
    let lane = 0;
    let outcome: Outcome | undefined;
    if (entry?.kind === 'command' || entry?.kind === 'firstCommand') {
      ({ session, lane } = entry.envelope);
      outcome = this.#applyCommand(entry.envelope, entry.kind === 'command' ? undefined : entry.openAtIndex, at);
    } else if (entry === undefined || !this.#applyInternalEntry(entry, at)) {
      this.ignoredEntries++;
    }
    if (this.#ended.length > 0) {
      for (const service of this.#services) service.onSessionsEnded?.(this.#ended, at, this.#effects);
    }
    return { session, lane, outcome, settled: this.#settled, ended: this.#ended, notices: this.#notices };
  }

  /**
   * Applies an entry that an operator has skipped because it throws. No service runs. A command consumes its sequence
   * number and gets INTERNAL as its cached response, so that the session's later commands can run.
   */
  skipEntry(bytes: Buffer, position: LogPosition): ApplyResult {
    this.time = position.time;
    this.rules.advance(position);
    const entry = decodeEntry(bytes);
    const empty = { session: 0, lane: 0, outcome: undefined, settled: [], ended: [], notices: [] };
    if (entry === undefined || !('envelope' in entry)) return empty;
    const { session, lane: sequence, confirmed } = entry.envelope;
    if (session === 0 || sequence === 0) return { ...empty, outcome: SKIPPED };
    const existing = this.#lanes.find(session);
    const rejected = existing
      ? undefined
      : this.#checkNewLane(session, entry.kind === 'command' ? undefined : entry.openAtIndex);
    if (rejected !== undefined) return { ...empty, session, lane: sequence, outcome: rejected };
    const lane = existing ?? this.#lanes.create(session);
    const cached = this.#lanes.admit(lane, sequence, confirmed, true);
    if (cached === undefined) this.#lanes.cacheResponse(lane, SKIPPED);
    // The cached response of a retried delivery is not in the lane, so the client must retry once more to get it.
    const outcome =
      cached === undefined ? SKIPPED : rejection('RETRY', 'an operator skipped this attempt of the command: retry it');
    return { ...empty, session, lane: sequence, outcome };
  }

  /** What caches will be told because of a command that is not applied yet. */
  predictNotices(command: ProposedCommand): readonly CacheNotice[] {
    for (const service of this.#services) {
      const notices = service.predictNotices?.(command);
      if (notices !== undefined) return notices;
    }
    return [];
  }

  /**
   * Answers a read from applied state. `time`: the present cluster time, ms, if it is known better than from the last entry. `wall`: the date by the clocks of
   * a majority, or 0. `spread`: how much later than `wall` the true time can be, ms.
   */
  read(operation: number, body: Buffer, name = '', time = this.time, wall = 0, spread = 0): Outcome {
    const { hasTimestamp } = this.timeline;
    const date = this.timeline.previewDate(time, this.time, wall, spread);
    const now = { time, date, wall: wall || this.timeline.wallAt(time), hasTimestamp, rules: this.rules.version };
    const outcome = this.#operations.read({ operation, body, name }, now, this.#effects);
    this.afterOperation?.(operation);
    return outcome;
  }

  /** The outcome of a command that was applied, so that a repeat can be answered without a new entry; undefined when the command was not applied. */
  cachedResponse(session: number, lane: number): Outcome | undefined {
    if (lane === 0) return undefined;
    return this.#reservations?.reservedResult(session, lane) ?? this.#lanes.cachedResponse(session, lane);
  }

  /** True when a command of the session needs no `firstCommand` entry in this group. */
  hasLane(session: number): boolean {
    return this.#sessionTable?.isOpen(session) ?? this.#lanes.find(session) !== undefined;
  }

  /** Number of commands of the session that are pending here, or whose outcome it has not confirmed. */
  pendingCount(session: number): number {
    return this.#lanes.find(session)?.pendingCount ?? 0;
  }

  /** Sessions that have a lane in this group, or whose end a service waits for. In a shard, these have to be swept when they end. */
  *sessions(): IterableIterator<number> {
    yield* this.#lanes.sessions();
    for (const session of this.#watchedSessions()) if (this.#lanes.find(session) === undefined) yield session;
  }

  /** The revocations that would end a wait or a hold here. */
  filterEffective(revocations: readonly Revocation[]): Revocation[] {
    const check = new RevocationCheck(revocations);
    const claims = [...this.#findForbiddenWaits(check), ...this.#findForbiddenHolds(check)];
    const affected = new Set(claims.map(({ session }) => session));
    return revocations.filter(({ sessions }) => sessions.some((session) => affected.has(session)));
  }

  /** The index of `c` up to which ended sessions were swept from this shard. */
  get sweptIndex(): number {
    return this.#sweepTable.get('horizon') ?? 0;
  }

  /** The number of requests that wait for lines, by the session of each cache that has to give them back. */
  blockedRequests(): Map<number, number> {
    const requests = new Map<number, number>();
    for (const service of this.#services)
      for (const [session, waiting] of service.blockedRequests?.() ?? [])
        requests.set(session, (requests.get(session) ?? 0) + waiting);
    return requests;
  }

  /** Everything that a cache has to give back here, or to answer for as a backup. */
  noticesOf(session: number): CacheNotices {
    for (const service of this.#services) {
      const notices = service.noticesOf?.(session);
      if (notices !== undefined) return notices;
    }
    return { recalls: [], orphans: [] };
  }

  /**
   * The earliest cluster time, ms, at which an entry is wanted so that something due can happen, or Infinity. `time` and `wall`: as in `read`. What is due at a
   * date counts as due once the clocks say so, if the entry tells them.
   */
  deadline(time = this.time, wall = 0, spread = 0): number {
    let earliest = Number.POSITIVE_INFINITY;
    let date = Number.POSITIVE_INFINITY;
    const wallNow = wall || this.timeline.wallAt(time);
    for (const service of this.#services) {
      earliest = Math.min(earliest, clusterDeadlineOf(service));
      date = Math.min(date, dateDeadlineOf(service));
      if (wallNow > 0) earliest = Math.min(earliest, time + wallDeadlineOf(service) - wallNow);
    }
    if (date === Number.POSITIVE_INFINITY) return earliest;
    if (wall === 0) return Math.min(earliest, this.timeline.clusterTimeOf(date));
    return Math.min(earliest, time + date - this.timeline.previewDate(time, this.time, wall, spread));
  }

  /** Schedules whose next time the leader has to compute. */
  *unplannedSchedules(): IterableIterator<UnplannedSchedule> {
    for (const service of this.#services) yield* service.unplannedSchedules?.() ?? [];
  }

  /** Something is going to be due by its date. */
  get hasWallClockDeadline(): boolean {
    return this.#services.some((service) => dateDeadlineOf(service) < Number.POSITIVE_INFINITY);
  }

  /** The cluster time, ms, at which an entry is wanted even if nothing is due, or Infinity. */
  idleDeadline(): number {
    let idle_ms_max = Number.POSITIVE_INFINITY;
    for (const service of this.#services) idle_ms_max = Math.min(idle_ms_max, service.idle_ms_max ?? idle_ms_max);
    return this.time + idle_ms_max;
  }

  /** Everything in the group that has a limit, with its present size. */
  resourceUsage(): ResourceUsage {
    const { fences } = this;
    return Object.assign(
      {},
      this.#lanes.resourceUsage(),
      fences.resourceUsage(),
      ...this.#services.map((service) => service.resourceUsage()),
    );
  }

  /** Begins a cut: the rows that have changed since the last one, to be written while entries go on being applied. See `Tables.cut`. */
  beginCheckpoint(): CheckpointView {
    return this.#tables.beginCheckpoint();
  }

  /** See `Tables.countRows`. */
  enableRowCounts(): void {
    this.#tables.enableRowCounts();
  }

  /** The oldest version of rows (part.ts) in which the present state can be stored. */
  get rowsVersion(): number {
    return this.#tables.version;
  }

  /** Bytes that have changed since the last cut, roughly. */
  get dirtyBytes(): number {
    return this.#tables.dirtyBytes;
  }

  /** A hash of the whole state. It is the same on all replicas that have applied the same entries. Takes time in proportion to the state. */
  fingerprint(): string {
    return this.#tables.fingerprint();
  }

  /** An empty digest, to be fed with the stored rows of a checkpoint of this group. */
  createDigest(): StateDigest {
    return new StateDigest(this.#tables);
  }

  /** Applies an entry that no client has sent; false when the entry has no meaning here. */
  #applyInternalEntry(entry: InternalEntry, at: Position): boolean {
    switch (entry.kind) {
      case 'tick':
      case 'digest':
      case 'date':
        return true;
      case 'sweep':
        if (this.#sessionTable !== undefined) return false;
        this.#sweep(entry.horizon, entry.sessions);
        return true;
      case 'revoke':
        if (at.rules < RULES_V4) return false;
        for (const hold of this.#findForbiddenHolds(new RevocationCheck(entry.revocations)))
          hold.end(at, this.#effects);
        return true;
      case 'fences':
        if (this.#sessionTable !== undefined) return false;
        this.fences.raiseFloor(entry.floor);
        return true;
      default:
        return this.#services.some((service) => service.applyInternalEntry?.(entry, at, this.#effects));
    }
  }

  #applyCommand(envelope: Envelope, openAtIndex: number | undefined, at: Position): Outcome {
    const { session, lane: sequence, operation } = envelope;
    if (envelope.group !== this.group)
      return rejection('INVALID', `the command was sent to Raft group ${this.group}, but names another group`);
    if (session === 0) return this.#openSession(envelope, at);
    if (sequence === 0) return rejection('INVALID', "a command's sequence number must be at least 1");
    let lane = this.#lanes.find(session);
    if (lane === undefined) {
      const reason = this.#checkNewLane(session, openAtIndex);
      if (reason !== undefined) return reason;
      lane = this.#lanes.create(session);
    }
    const freesSpace = operation === VOID || operation === CONFIRM || operation === CLOSE;
    const cached = this.#lanes.admit(lane, sequence, envelope.confirmed, freesSpace);
    this.#reservations?.confirmUpTo(session, lane.responses.confirmed, at);
    if (cached !== undefined) return this.#respondToRetry(session, sequence, operation === VOID, cached, at);
    const outcome = this.#runFenced(envelope, at);
    // When a session closes itself, its lane is gone.
    if (!this.#ended.includes(session)) this.#lanes.cacheResponse(lane, outcome);
    return outcome;
  }

  /** Answers a command that cannot run now, mostly because it has run already: a repeat, or a `lane.void` with its number. */
  #respondToRetry(session: number, sequence: number, isVoid: boolean, cached: Outcome, at: Position): Outcome {
    const reserved = this.#reservations?.reservedResult(session, sequence);
    if (reserved === undefined)
      return isVoid && cached.form === 'pending' ? this.#cancelWait(session, sequence, at) : cached;
    if (!isVoid || reserved.form !== 'result') return reserved;
    this.#reservations?.cancel(session, sequence, at, this.#effects);
    this.#lanes.settle(session, sequence, VOIDED);
    return VOIDED;
  }

  /** Why a session without a lane gets none; undefined when it gets one. */
  #checkNewLane(session: number, openAtIndex: number | undefined): Outcome | undefined {
    if (this.#sessionTable !== undefined) {
      if (!this.#sessionTable.isOpen(session)) return EXPIRED;
    } else {
      // A session without a lane may be new or dead. Only `c` knows, and `alive` tells how far the leader knew `c`: that has to be newer than the last sweep here.
      if (openAtIndex === undefined) return EXPIRED;
      if (openAtIndex < this.sweptIndex)
        return rejection('RETRY', 'the shard must check again that the session is still open: retry the command');
      if (this.#lanes.isFull)
        return rejection('RETRY', 'this Raft group has reached its limit of sessions: retry later');
    }
    return undefined;
  }

  /** `session.open` is the only command without a session. Nothing records it, so sent again it opens another session. */
  #openSession(envelope: Envelope, at: Position): Outcome {
    if (this.#sessionTable === undefined || envelope.operation !== OPEN || envelope.lane !== 0) {
      return rejection('INVALID', 'a command must be sent in a session: open one first');
    }
    const fence = this.#applyFence(envelope, at);
    return isOutcome(fence) ? fence : this.#execute(envelope, at, false);
  }

  #runFenced(envelope: Envelope, at: Position): Outcome {
    const fence = this.#applyFence(envelope, at);
    if (isOutcome(fence)) return fence;
    const outcome = this.#execute(envelope, at, fence !== undefined);
    if (fence !== undefined && outcome.form === 'pending')
      this.#fencedWaits.add({ ...fence, session: envelope.session, lane: envelope.lane });
    return outcome;
  }

  #execute(envelope: Envelope, at: Position, isFenced: boolean): Outcome {
    const { since = 1, form = 'command' } = this.#operations.find(envelope.operation) ?? {};
    if (at.version !== undefined && since > at.version) return rejection('UNKNOWN_COMMAND');
    // A value that is read before a token was seen could still change. So a fenced read takes its place in the log, like a write.
    const outcome = this.#operations.run(isFenced ? form : 'command', envelope, at, this.#effects, at.hasTimestamp);
    this.afterOperation?.(envelope.operation);
    return outcome;
  }

  /** The session has received the outcomes of these commands. */
  #confirm(session: number, sequences: readonly number[], at: Position): Outcome {
    const lane = this.#lanes.find(session);
    if (lane !== undefined) {
      for (const sequence of sequences)
        if (this.#reservations?.confirm(session, sequence, at)) this.#lanes.confirmReserved(lane, sequence);
      this.#lanes.confirm(lane, sequences);
    }
    return result(NULL_VALUE);
  }

  /** The fence of a command, whose token counts as seen from now on; undefined when the command has none. Or the refusal of the command. */
  #applyFence({ fence: text }: Envelope, at: Position): Fence | Outcome | undefined {
    if (text === '') return undefined;
    const fence = parseFence(text);
    if (fence === undefined) return rejection('INVALID', FENCE_RULE);
    const rejected = this.fences.checkAndRecord(fence, at.index);
    if (rejected !== undefined) return rejected;
    const superseded = this.#fencedWaits.findSuperseded(fence);
    if (superseded.length > 0) this.#removeWaiters(superseded, at);
    for (const wait of superseded) this.#settle(wait.session, wait.lane, rejectStaleToken(wait, fence.token));
    return fence;
  }

  /** Gives up a wait. VOID is then its outcome and is kept until it is confirmed, because a `lane.void` may be repeated too. */
  #cancelWait(session: number, sequence: number, at: Position): Outcome {
    this.#removeWaiters([{ session, lane: sequence }], at);
    this.#fencedWaits.remove(session, sequence);
    this.#lanes.settle(session, sequence, VOIDED);
    return VOIDED;
  }

  /** Removes commands from the lines in which they wait. */
  #removeWaiters(commands: readonly CommandId[], at: Position): void {
    for (const service of this.#services) service.cancelWaits?.(commands, at, this.#effects);
  }

  #findForbiddenWaits(check: RevocationCheck): WaitClaim[] {
    return [...this.#services, this.#fencedWaits].flatMap((source) =>
      check.findForbidden(source.waitClaims?.(check.sessions)),
    );
  }

  #findForbiddenHolds(check: RevocationCheck): HoldClaim[] {
    return this.#services.flatMap((source) => check.findForbidden(source.holdClaims?.(check.sessions)));
  }

  #endForbiddenWaits(check: RevocationCheck, at: Position): void {
    const byCommand = new Map(this.#findForbiddenWaits(check).map((wait) => [`${wait.session} ${wait.lane}`, wait]));
    const waits = [...byCommand.values()].sort((a, b) => a.session - b.session || a.lane - b.lane);
    if (waits.length > 0) this.#removeWaiters(waits, at);
    for (const wait of waits) this.#settle(wait.session, wait.lane, rejectRevokedWait(wait));
  }

  #sweep(horizon: number, sessions: readonly number[]): void {
    const watched = new Set(this.#watchedSessions());
    for (const session of sessions) {
      // A session that ended by `horizon` was opened before it.
      if (session >= horizon || (this.#lanes.find(session) === undefined && !watched.delete(session))) continue;
      watched.delete(session);
      this.#endSession(session);
    }
    if (horizon > this.sweptIndex) this.#sweepTable.put('horizon', horizon);
  }

  *#watchedSessions(): IterableIterator<number> {
    for (const service of this.#services) yield* service.watchedSessions?.() ?? [];
  }

  #settle(session: number, lane: number, outcome: Outcome): void {
    this.#fencedWaits.remove(session, lane);
    if (this.#lanes.settle(session, lane, outcome)) this.#settled.push({ session, lane, outcome });
  }

  #endSession(session: number): void {
    this.#lanes.drop(session);
    this.#fencedWaits.removeSession(session);
    this.#ended.push(session);
  }
}

/** The cluster time at which a service has something to do. */
function clusterDeadlineOf(service: Service): number {
  return service.deadline?.() ?? Number.POSITIVE_INFINITY;
}

/** The date at which a service has something to do. */
function dateDeadlineOf(service: Service): number {
  return service.dateDeadline?.() ?? Number.POSITIVE_INFINITY;
}

/** The wall time at which a service has something to do. */
function wallDeadlineOf(service: Service): number {
  return service.wallDeadline?.() ?? Number.POSITIVE_INFINITY;
}

function isDue(service: Service, { time, date, wall = 0 }: Instant): boolean {
  return clusterDeadlineOf(service) <= time || dateDeadlineOf(service) <= date || wallDeadlineOf(service) <= wall;
}

function isOutcome(value: Fence | Outcome | undefined): value is Outcome {
  return value !== undefined && 'form' in value;
}
