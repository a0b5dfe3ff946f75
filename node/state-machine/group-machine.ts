/** The deterministic state machine of a Raft group: applies log entries to its services, each command exactly once. */

import { FENCE_RULE, type Fence, parseFence } from '../../protocol/schema/fence.js';
import { OPERATIONS } from '../../protocol/schema/operations.js';
import { LANE_SERVICE } from '../../protocol/schema/services/lanes.js';
import { deleteOldest } from '../../protocol/util/maps.js';
import type { Envelope } from '../../protocol/wire/envelope.js';
import type { ClaimSource } from '../engine/claims.js';
import { hasBudget } from '../engine/entry-budget.js';
import { NULL_VALUE } from '../engine/fast-codec.js';
import { FencingTokens } from '../engine/fences.js';
import { CANCELLED, type LaneLimits, Lanes, pendingSequencesOf } from '../engine/lanes.js';
import { type DecodedEntry, decodeEntry, type InternalEntry, type Revocation } from '../engine/log-entries.js';
import { OperationDispatcher } from '../engine/operation-dispatcher.js';
import { RULES_V4, RULES_V6, RULES_V9, StateMachineRules } from '../engine/rules.js';
import {
  type CacheNotice,
  type CacheNotices,
  type Command,
  type Effects,
  type GroupResourceUsage,
  type GroupService,
  type LogPosition,
  type OperationProvider,
  type Outcome,
  type OutcomeOf,
  type Position,
  type ProposalIndexes,
  type ProposedCommand,
  type ReadStep,
  type Reservations,
  rejection,
  result,
  type UnplannedSchedule,
  type Wakeup,
} from '../engine/service.js';
import type { CheckpointView } from '../engine/tables/checkpoint-view.js';
import { numberRow } from '../engine/tables/stored-table.js';
import type { Table } from '../engine/tables/table.js';
import { stringKey } from '../engine/tables/table-keys.js';
import type { TableCodec, Tables } from '../engine/tables/tables.js';
import type { WorkBudget } from '../engine/tables/work-budget.js';
import { WallClockTimeline } from '../engine/timeline.js';
import { isUnsequenced } from '../engine/unsequenced.js';
import type { SessionService } from '../services/sessions/sessions.js';
import { StateDigest } from './digest.js';
import { Revocations } from './revocations.js';
import { ServiceDeadlines } from './service-deadlines.js';
import { SessionCleanup } from './session-cleanup.js';
import { WaitingCommands } from './waiting-commands.js';

export interface SettledCommand {
  readonly session: number;
  readonly lane: number;
  readonly outcome: Outcome;
}

export interface ApplyResult {
  /** The session that sent the command, and in `lane` the command's sequence number. Both 0 for other entries. */
  readonly session: number;
  readonly lane: number;
  readonly outcome: Outcome | undefined;
  /** The waiting commands that this entry completed, in order of completion. */
  readonly settled: readonly SettledCommand[];
  /** Sessions that this entry ended (in group `c`), or whose state it removed (in a shard). */
  readonly ended: readonly number[];
  readonly notices: readonly CacheNotice[];
}

const LANE_VOID_OPERATION = OPERATIONS['lane.void'].number;
const LANE_CONFIRM_OPERATION = OPERATIONS['lane.confirm'].number;
const SESSION_OPEN_OPERATION = OPERATIONS['session.open'].number;
const SESSION_CLOSE_OPERATION = OPERATIONS['session.close'].number;

const DEDUPLICATED_INDEXES_MAX = 1000;

const SESSION_EXPIRED = rejection('SESSION_EXPIRED');
const SKIPPED_ENTRY_REJECTION = rejection(
  'INTERNAL',
  'the command hit a bug in Concord and an operator skipped it: it had no effect; do not retry it until the bug is fixed',
  { skipped: true },
);

export class GroupMachine {
  readonly group: string;
  /** Number of unknown or malformed entries that were ignored since this process started. */
  ignoredEntries = 0;
  /** The latest entries that this process applied as retries of a command that had run. Only for display. */
  readonly deduplicatedIndexes = new Set<number>();
  /** The entry that was just applied, so that observers need not decode it again. Not replicated. */
  lastEntry: DecodedEntry | undefined;
  /** Fault injection hook. It is called after each operation's handler has run, and can throw. */
  afterOperation: ((operation: number) => void) | undefined;
  readonly fences: FencingTokens;
  readonly #waits: WaitingCommands;
  readonly #revocations: Revocations;
  readonly #sessionCleanup: SessionCleanup;
  readonly #tables: Tables;
  readonly #services: readonly (GroupService & ClaimSource)[];
  readonly #servicesByClass = new Map<object, GroupService | undefined>();
  readonly #deadlines: ServiceDeadlines;
  readonly #idle_ms_max: number;
  readonly #operations: OperationDispatcher;
  readonly #reservations: Reservations | undefined;
  readonly #chunkReaders: GroupService['chunkReaders'];
  readonly #wakingService: GroupService | undefined;
  readonly #screeningService: GroupService | undefined;
  /** Defined only in group `c`, which stores the sessions. */
  readonly #sessionService: SessionService | undefined;
  readonly #lanes: Lanes;
  readonly #sweptIndexTable: Table<string, number>;
  readonly timeline: WallClockTimeline;
  readonly rules: StateMachineRules;
  readonly work: WorkBudget;
  readonly #effects: Effects;
  readonly #laneOperations: OperationProvider<typeof LANE_SERVICE> = {
    declaration: LANE_SERVICE,
    // `lane.void` cancels a command, and must never be rejected because of its argument.
    readers: { 'lane.void': () => ({}) },
    handlers: {
      'lane.void': () => CANCELLED,
      'lane.confirm': ({ sequences }, { session }, at) => this.#confirmOutcomesReceived(session, sequences, at),
    },
  };
  /** Cluster time of the last applied entry, in ms. */
  time = 0;
  /** `#settled`, `#ended` and `#notices` collect the effects of the log entry that is being applied. */
  #settled: SettledCommand[] = [];
  #endedSessions: number[] = [];
  #notices: CacheNotice[] = [];

  constructor(
    group: string,
    tables: Tables,
    services: readonly (GroupService & ClaimSource)[],
    sessionTable: SessionService | undefined,
    limits?: LaneLimits,
    fences = new FencingTokens(tables),
  ) {
    this.group = group;
    this.#tables = tables;
    this.work = tables.work;
    this.#services = services;
    this.#deadlines = new ServiceDeadlines(services);
    this.#idle_ms_max = Math.min(...services.map(({ idle_ms_max }) => idle_ms_max ?? Number.POSITIVE_INFINITY));
    this.#operations = new OperationDispatcher([this.#laneOperations, ...services]);
    this.#reservations = services.find(({ reservations }) => reservations !== undefined)?.reservations;
    this.#chunkReaders = services.find(({ chunkReaders }) => chunkReaders !== undefined)?.chunkReaders;
    this.#wakingService = services.find(({ predictWakeup }) => predictWakeup !== undefined);
    this.#screeningService = services.find(({ screen }) => screen !== undefined);
    this.#sessionService = sessionTable;
    this.#lanes = new Lanes(tables, limits, () => this.rules.version);
    this.fences = fences;
    this.#sweptIndexTable = tables.open('marks', stringKey, numberRow);
    this.timeline = new WallClockTimeline(tables);
    this.rules = new StateMachineRules(tables);
    this.#effects = {
      settle: (session, lane, outcome) => this.#settleWaitingCommand(session, lane, outcome),
      endSession: (session) => this.#endSession(session),
      notify: (notice) => this.#notices.push(notice),
      canWait: (session) => this.#lanes.canWait(session),
      hasCapacity: (session) => this.#lanes.hasCapacity(session),
      isWaitSuspended: (command) =>
        this.#sessionCleanup.has(command.session) ||
        this.#revocations.isExaminingWaitsOf(command.session) ||
        this.#waits.fenced.isSuperseded(command),
      hasUnfinishedCleanup: () => this.hasUnfinishedCleanup,
    };
    this.#waits = new WaitingCommands(tables, services, this.#effects);
    this.#revocations = new Revocations(tables, services, this.#lanes, this.#waits);
    this.#sessionCleanup = new SessionCleanup(tables, services, this.#lanes, this.#waits);
  }

  /** True if later entries must still remove waits or holds that are superseded, revoked or of an ended session. */
  get hasUnfinishedCleanup(): boolean {
    return this.#sessionCleanup.isUnfinished || this.#revocations.isUnfinished || this.#waits.fenced.hasSuperseded;
  }

  /** Index of the last entry that left revoked holds to a further revocation, which the leader must propose. */
  get incompleteRevocationIndex(): number {
    return this.#revocations.incompleteIndex;
  }

  service<S extends GroupService>(serviceClass: abstract new (...args: never) => S): S | undefined {
    const find = () => this.#services.find((service) => service instanceof serviceClass);
    return this.#servicesByClass.getOrInsertComputed(serviceClass, find) as S | undefined;
  }

  changeFeedOf(declaration: GroupService['declaration']): GroupService['changes'] {
    return this.#services.find((service) => service.declaration === declaration)?.changes;
  }

  /** Loads a stored row before any entry is applied. See `Tables.loadRow`. @throws BadRow */
  loadRow(key: Buffer, value: Buffer): Buffer | undefined {
    return this.#tables.loadRow(key, value);
  }

  /** Call once after loading a checkpoint, with its last entry's cluster time. @throws BadRow if a row is missing */
  onRestored(time: number): void {
    this.time = time;
    this.timeline.onRestored();
    this.#lanes.onRestored();
    for (const service of this.#services) service.onRestored?.(time);
    this.#deadlines.invalidate();
  }

  /**
   * Applies one entry; a malformed entry has no effect. Indexes must increase from call to call, and times must not
   * decrease. An exception indicates a bug, and leaves the state unusable.
   */
  applyEntry(bytes: Buffer, position: LogPosition): ApplyResult {
    this.#settled = [];
    this.#endedSessions = [];
    this.#notices = [];
    this.work.beginEntry();
    const lastEntryTime = this.time;
    this.time = position.time;
    const entry = decodeEntry(bytes);
    this.lastEntry = entry;
    const previousRules = this.rules.version;
    const rulesVersion = this.rules.advance(position);
    // Apply a timestamp first, so that work which is due at the new wall-clock time runs in this same entry.
    if (entry?.kind === 'date')
      this.timeline.applyTimestamp(entry.wall, entry.isClockReset, lastEntryTime, position, entry.spread, rulesVersion);
    // Built field by field because this is the hot path: spreading two objects would cost more than all the rest.
    const { timeline } = this;
    const { index, term, time, version = Number.POSITIVE_INFINITY } = position;
    const { hasTimestamp, lastJumpIndex } = timeline;
    const at: Position = {
      index,
      term,
      time,
      version,
      date: timeline.dateAt(time),
      wall: timeline.wallAt(time),
      hasTimestamp,
      lastJumpIndex,
      rulesVersion,
      work: rulesVersion >= RULES_V6 ? this.work : undefined,
    };
    if (rulesVersion !== previousRules)
      for (const service of this.#services) service.onRulesChanged?.(previousRules, at);
    // End waits whose permission was revoked before time advances, so that they get no message or lock that is due.
    if (entry?.kind === 'revoke' && rulesVersion >= RULES_V4) this.#revocations.endWaits(entry.revocations, at);
    const isDeferred = entry?.kind === 'date' && entry.isDeferred === true;
    if (entry?.kind !== 'command' || rulesVersion !== previousRules) this.#deadlines.invalidate();
    if (!isDeferred) this.#deadlines.runDueWork(at, this.#effects);
    this.work.renew();
    let session = 0;
    let lane = 0;
    let outcome: Outcome | undefined;
    if (entry?.kind === 'command' || entry?.kind === 'firstCommand') {
      ({ session, lane } = entry.envelope);
      if (entry.kind === 'command' && entry.preceding !== undefined)
        for (const envelope of entry.preceding)
          if (isUnsequenced(envelope)) this.#applyCommand(envelope, undefined, at);
      outcome = this.#applyCommand(
        entry.envelope,
        entry.kind === 'command' ? undefined : entry.openAtIndex,
        at,
        entry.readsChunks,
      );
    } else if (entry === undefined || !this.#applyInternalEntry(entry, at)) {
      this.ignoredEntries++;
    }
    if (!isDeferred) this.#cleanUp(at);
    return { session, lane, outcome, settled: this.#settled, ended: this.#endedSessions, notices: this.#notices };
  }

  /**
   * Applies an entry that an operator has skipped because it throws. No service runs. A command consumes its sequence
   * number and gets `INTERNAL` as its cached response, so that the session's later commands can run.
   */
  skipEntry(bytes: Buffer, position: LogPosition): ApplyResult {
    this.time = position.time;
    this.rules.advance(position);
    this.#deadlines.invalidate();
    this.lastEntry = undefined;
    const entry = decodeEntry(bytes);
    const empty = { session: 0, lane: 0, outcome: undefined, settled: [], ended: [], notices: [] };
    if (entry === undefined || !('envelope' in entry)) return empty;
    const { session, lane: sequence, confirmed } = entry.envelope;
    if (session === 0 || sequence === 0) return { ...empty, outcome: SKIPPED_ENTRY_REJECTION };
    const existing = this.#lanes.find(session);
    const rejected = existing
      ? undefined
      : this.#checkNewLane(session, entry.kind === 'command' ? undefined : entry.openAtIndex);
    if (rejected !== undefined) return { ...empty, session, lane: sequence, outcome: rejected };
    const lane = existing ?? this.#lanes.create(session);
    const cached = this.#lanes.admit(lane, sequence, confirmed, true);
    if (cached === undefined) this.#lanes.cacheResponse(lane, SKIPPED_ENTRY_REJECTION);
    // The queue service, not the lane, caches a delivery's response, so the client must retry once more to get it.
    const outcome =
      cached === undefined
        ? SKIPPED_ENTRY_REJECTION
        : rejection('RETRY', 'an operator skipped this attempt of the command: retry it');
    return { ...empty, session, lane: sequence, outcome };
  }

  /** Returns the cache recalls that a proposed command will cause when it is applied. */
  predictNotices(command: ProposedCommand): readonly CacheNotice[] {
    for (const service of this.#services) {
      const notices = service.predictNotices?.(command);
      if (notices !== undefined) return notices;
    }
    return [];
  }

  predictWakeup(command: ProposedCommand, indexes: ProposalIndexes): Wakeup | undefined {
    return this.#wakingService?.predictWakeup?.(command, indexes);
  }

  /**
   * Serves a read from applied state. `time` is the current cluster time in ms. `wall` is the Unix time on the clocks
   * of a majority (0: unknown), and `spread` how much later the true time can be, both in ms. `resume` continues a read
   * that this state machine has left unfinished.
   */
  read(operation: number, body: Buffer, name = '', time = this.time, wall = 0, spread = 0, resume?: ReadStep): Outcome {
    const { hasTimestamp } = this.timeline;
    const date = this.timeline.previewDate(time, this.time, wall, spread);
    const at = {
      time,
      date,
      wall: wall || this.timeline.wallAt(time),
      mayOmitDowntime: wall === 0,
      hasTimestamp,
      rulesVersion: this.rules.version,
    };
    const outcome = resume?.(at) ?? this.#operations.read({ operation, body, name }, at, this.#effects);
    this.afterOperation?.(operation);
    return outcome;
  }

  /** Returns an applied command's response, so that a retry needs no log entry. Undefined if it was not applied. */
  cachedResponse(session: number, lane: number): Outcome | undefined {
    // The deliveries of an ended session stay reserved until a later entry requeues them.
    if (lane === 0 || this.#lanes.find(session) === undefined) return undefined;
    return this.#reservations?.reservedResult(session, lane) ?? this.#lanes.cachedResponse(session, lane);
  }

  /** True if the session has sequence numbers here. If not, its next command must be a `firstCommand` entry. */
  hasLane(session: number): boolean {
    return this.#sessionService?.isOpen(session) ?? this.#lanes.find(session) !== undefined;
  }

  isChunkReader(session: number): boolean {
    return this.#chunkReaders?.get(session) !== undefined;
  }

  /** Counts the session's commands that are waiting, or that waited and whose outcome is not yet confirmed. */
  pendingCount(session: number): number {
    return this.#lanes.find(session)?.pendingCount ?? 0;
  }

  /** Yields the sessions that have state in this Raft group. A shard must remove that state after they end. */
  *sessions(): IterableIterator<number> {
    yield* this.#lanes.sessions();
    const others = new Set<number>();
    for (const session of this.#watchedSessions())
      if (this.#lanes.find(session) === undefined && !this.#sessionCleanup.has(session)) others.add(session);
    yield* [...others].sort((a, b) => a - b);
  }

  /** Returns the permission revocations that would end a waiting command or a hold in this Raft group. */
  effectiveRevocations(revocations: readonly Revocation[]): Revocation[] {
    return this.#revocations.findEffective(revocations, this.rules.version);
  }

  /** The log index of group `c` up to which ended sessions have been removed from this shard. */
  get sessionSweepIndex(): number {
    return this.#sweptIndexTable.get('horizon') ?? 0;
  }

  /** Maps each cache's session to the number of requests that wait for that cache to relinquish a cache line. */
  blockedRequests(): Map<number, number> {
    const requests = new Map<number, number>();
    for (const service of this.#services)
      for (const [session, waiting] of service.blockedRequests?.() ?? [])
        requests.set(session, (requests.get(session) ?? 0) + waiting);
    return requests;
  }

  /** Returns a cache's outstanding recalls, and the orphaned cache lines that it must recover as backup replica. */
  noticesOf(session: number): CacheNotices {
    for (const service of this.#services) {
      const notices = service.noticesOf?.(session);
      if (notices !== undefined) return notices;
    }
    return { recalls: [], orphans: [] };
  }

  /**
   * Returns the earliest cluster time in ms at which due work needs a log entry, or Infinity. The parameters are those
   * of `read`. A wall-clock deadline is due once the clocks show it, provided that the entry logs their reading.
   */
  deadline(time = this.time, wall = 0, spread = 0): number {
    if (this.hasUnfinishedCleanup) return 0;
    const next = this.#deadlines.earliest();
    const { date } = next;
    const wallNow = wall || this.timeline.wallAt(time);
    const earliest = wallNow > 0 ? Math.min(next.time, time + next.wall - wallNow) : next.time;
    if (date === Number.POSITIVE_INFINITY) return earliest;
    if (wall === 0) return Math.min(earliest, this.timeline.clusterTimeOf(date));
    return Math.min(earliest, time + date - this.timeline.previewDate(time, this.time, wall, spread));
  }

  /** True if the last entry has left work to later ones, such as deleting the rest of a purged queue's rows. */
  get hasDueWork(): boolean {
    return this.deadline() <= this.time;
  }

  /** Yields the cron schedules whose next run the leader must compute. */
  *unplannedSchedules(): IterableIterator<UnplannedSchedule> {
    for (const service of this.#services) yield* service.unplannedSchedules?.() ?? [];
  }

  get hasWallClockDeadline(): boolean {
    return this.#deadlines.earliest().date < Number.POSITIVE_INFINITY;
  }

  /** Returns the cluster time in ms at which the group needs a log entry even if nothing is due, or Infinity. */
  idleDeadline(): number {
    return this.time + this.#idle_ms_max;
  }

  resourceUsage(time = this.time): GroupResourceUsage {
    const { fences } = this;
    return Object.assign(
      {},
      this.#lanes.resourceUsage(),
      fences.resourceUsage(),
      ...this.#services.map((service) => service.resourceUsage?.(time)),
    );
  }

  /** Captures the rows that changed since the last checkpoint. Entries can be applied while the rows are written. */
  beginCheckpoint(): CheckpointView {
    return this.#tables.beginCheckpoint();
  }

  enableRowCounts(): void {
    this.#tables.enableRowCounts();
  }

  /** The oldest row format version that can represent the current state. */
  get rowsVersion(): number {
    return this.#tables.version;
  }

  get dirtyBytes(): number {
    return this.#tables.dirtyBytes;
  }

  /** Hashes the whole state, in linear time. Replicas that have applied the same entries return the same hash. */
  fingerprint(): string {
    return this.#tables.fingerprint();
  }

  codecOf(table: string): TableCodec | undefined {
    return this.#tables.lookUp(table).codec;
  }

  /** Creates an empty digest, to which the caller must add the stored rows of one of this group's checkpoints. */
  createDigest(): StateDigest {
    return new StateDigest(this.#tables);
  }

  /** Uses the budget that the entry's command has left, so that cleanup and due work cannot starve each other. */
  #cleanUp(at: Position): void {
    if (this.#endedSessions.length > 0) this.#sessionCleanup.add(this.#endedSessions, at, this.#effects);
    if (!this.hasUnfinishedCleanup || !hasBudget(at, this.#endedSessions.length)) return;
    this.#waits.advance(at);
    this.#revocations.advance(at, this.#effects);
    this.#sessionCleanup.advance(at, this.#effects);
  }

  /** Applies a log entry that is not a client's command. Returns false if it is not valid in this Raft group. */
  #applyInternalEntry(entry: InternalEntry, at: Position): boolean {
    switch (entry.kind) {
      case 'tick':
      case 'digest':
      case 'audited':
      case 'date':
        return true;
      case 'sweep':
        if (this.#sessionService !== undefined) return false;
        this.#sweepEndedSessions(entry.horizon, entry.sessions);
        return true;
      case 'revoke':
        if (at.rulesVersion < RULES_V4) return false;
        this.#revocations.endHolds(entry.revocations, at, this.#effects);
        return true;
      case 'fences':
        if (entry.exemptions === undefined ? this.#sessionService !== undefined : at.rulesVersion < RULES_V9)
          return false;
        this.fences.raiseFloor(entry.floor, at.index, at.work?.rows_max, entry.exemptions);
        return true;
      default:
        return this.#services.some((service) => service.applyInternalEntry?.(entry, at, this.#effects));
    }
  }

  #applyCommand(envelope: Envelope, openAtIndex: number | undefined, at: Position, readsChunks = false): Outcome {
    const { session, lane: sequence, operation } = envelope;
    if (envelope.group !== this.group)
      return rejection('INVALID', `the command was sent to Raft group ${this.group}, but names another group`);
    if (session === 0) return this.#openSession(envelope, at);
    let lane = this.#lanes.find(session);
    if (sequence === 0) {
      if (lane === undefined || at.rulesVersion < RULES_V4 || !isUnsequenced(envelope))
        return rejection('INVALID', "a command's sequence number must be at least 1");
      this.#lanes.dropConfirmed(lane, envelope.confirmed);
      this.#reservations?.confirmUpTo(session, lane.responses.confirmed, at);
      return this.#execute(envelope, at, false);
    }
    if (lane === undefined) {
      const reason = this.#checkNewLane(session, openAtIndex);
      if (reason !== undefined) return reason;
      lane = this.#lanes.create(session);
    }
    if (readsChunks) this.#chunkReaders?.put(session, 0);
    const freesSpace =
      operation === LANE_VOID_OPERATION ||
      operation === LANE_CONFIRM_OPERATION ||
      operation === SESSION_CLOSE_OPERATION;
    const cached = this.#lanes.admit(lane, sequence, envelope.confirmed, freesSpace);
    this.#reservations?.confirmUpTo(session, lane.responses.confirmed, at);
    if (cached !== undefined) {
      const isVoid = operation === LANE_VOID_OPERATION;
      if (!isVoid && sequence <= lane.responses.last) this.deduplicatedIndexes.add(at.index);
      if (this.deduplicatedIndexes.size > DEDUPLICATED_INDEXES_MAX) deleteOldest(this.deduplicatedIndexes);
      return this.#respondToRetry(session, sequence, isVoid, cached, at);
    }
    const outcome = this.#runFenced(envelope, at);
    // A session that has just closed itself no longer has a lane to cache the response in.
    if (!this.#endedSessions.includes(session)) this.#lanes.cacheResponse(lane, outcome);
    return outcome;
  }

  /** Responds to a command that cannot run now, usually a retry or a `lane.void` of a command that has already run. */
  #respondToRetry(session: number, sequence: number, isVoid: boolean, cached: Outcome, at: Position): Outcome {
    const reserved = this.#reservations?.reservedResult(session, sequence);
    if (reserved === undefined)
      return isVoid && cached.form === 'pending' ? this.#cancelWait(session, sequence, at) : cached;
    if (!isVoid || reserved.form !== 'result') return reserved;
    this.#reservations?.cancel(session, sequence, at, this.#effects);
    this.#lanes.settle(session, sequence, CANCELLED);
    return CANCELLED;
  }

  /** Returns the rejection for a session that has no lane here, or undefined if a lane can be created for it. */
  #checkNewLane(session: number, openAtIndex: number | undefined): Outcome | undefined {
    if (this.#sessionService !== undefined) {
      if (!this.#sessionService.isOpen(session)) return SESSION_EXPIRED;
    } else {
      // A session without a lane can be new or ended, and only group `c` knows which. The leader saw it open at
      // `openAtIndex` of `c`, which must not be older than this shard's last removal of ended sessions.
      if (openAtIndex === undefined) return SESSION_EXPIRED;
      if (openAtIndex < this.sessionSweepIndex)
        return rejection('RETRY', 'the shard must check again that the session is still open: retry the command');
      if (this.#sessionCleanup.has(session)) return SESSION_EXPIRED;
      if (this.#lanes.isFull)
        return rejection('RETRY', 'this Raft group has reached its limit of sessions: retry later');
    }
    return undefined;
  }

  /** `session.open` is the only command without a session. It is not deduplicated: a retry opens another session. */
  #openSession(envelope: Envelope, at: Position): Outcome {
    if (this.#sessionService === undefined || envelope.operation !== SESSION_OPEN_OPERATION || envelope.lane !== 0) {
      return rejection('INVALID', 'a command must be sent in a session: open one first');
    }
    const fence = this.#applyFence(envelope, at);
    return isOutcome(fence) ? fence : this.#execute(envelope, at, false);
  }

  #runFenced(envelope: Envelope, at: Position): Outcome {
    const fence = this.#applyFence(envelope, at);
    if (isOutcome(fence)) return fence;
    const outcome = this.#execute(envelope, at, fence !== undefined);
    if (fence !== undefined)
      for (const lane of pendingSequencesOf(envelope.lane, outcome))
        this.#waits.fenced.add({ ...fence, session: envelope.session, lane });
    return outcome;
  }

  #execute(envelope: Envelope, at: Position, isFenced: boolean): Outcome {
    const { since = 1, kind = 'command', isUnlogged } = this.#operations.find(envelope.operation) ?? {};
    if (isUnlogged) return rejection('UNKNOWN_COMMAND');
    if (at.version !== undefined && since > at.version) return rejection('UNKNOWN_COMMAND');
    const refusal = this.#screeningService?.screen?.(envelope);
    if (refusal !== undefined) return refusal;
    // Fenced reads go through the log like writes: a value read before the token is recorded could still change.
    // The dispatcher passes the envelope to command handlers without a type check.
    const command: Command = envelope;
    const outcome = this.#operations.run(isFenced ? kind : 'command', command, at, this.#effects, at.hasTimestamp);
    this.afterOperation?.(envelope.operation);
    return outcome;
  }

  #confirmOutcomesReceived(session: number, sequences: readonly number[], at: Position): OutcomeOf<'lane.confirm'> {
    const lane = this.#lanes.find(session);
    if (lane !== undefined) {
      for (const sequence of sequences)
        if (this.#reservations?.confirm(session, sequence, at)) this.#lanes.confirmReserved(lane, sequence);
      this.#lanes.confirm(lane, sequences);
    }
    return result(NULL_VALUE);
  }

  /** Records a command's fencing token and rejects waits with older ones. Returns the fence, if any, or a rejection. */
  #applyFence({ fence: text }: Envelope, at: Position): Fence | Outcome | undefined {
    if (text === '') return undefined;
    const fence = parseFence(text);
    if (fence === undefined) return rejection('INVALID', FENCE_RULE);
    const rejected = this.fences.checkAndRecord(fence, at.index);
    if (rejected !== undefined) return rejected;
    this.#waits.supersede(fence, at);
    return fence;
  }

  /** Cancels a waiting command. Its outcome is cached until confirmed, because the cancellation can be retried too. */
  #cancelWait(session: number, lane: number, at: Position): Outcome {
    this.#waits.remove([{ session, lane }], at);
    this.#waits.fenced.remove(session, lane);
    this.#lanes.settle(session, lane, CANCELLED);
    return CANCELLED;
  }

  #sweepEndedSessions(horizon: number, sessions: readonly number[]): void {
    const watched = new Set(this.#watchedSessions());
    for (const session of sessions) {
      // A session's ID is the log index that opened it, so a session that had ended by index `horizon` has a lower ID.
      if (session >= horizon || (this.#lanes.find(session) === undefined && !watched.delete(session))) continue;
      watched.delete(session);
      this.#endSession(session);
    }
    if (horizon > this.sessionSweepIndex) this.#sweptIndexTable.put('horizon', horizon);
  }

  *#watchedSessions(): IterableIterator<number> {
    for (const service of this.#services) yield* service.watchedSessions?.() ?? [];
  }

  #settleWaitingCommand(session: number, lane: number, outcome: Outcome): void {
    this.#waits.fenced.remove(session, lane);
    if (this.#lanes.settle(session, lane, outcome)) this.#settled.push({ session, lane, outcome });
  }

  #endSession(session: number): void {
    this.#lanes.drop(session);
    this.#endedSessions.push(session);
  }
}

function isOutcome(value: Fence | Outcome | undefined): value is Outcome {
  return value !== undefined && 'form' in value;
}
