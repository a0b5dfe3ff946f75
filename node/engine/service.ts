/** The interface between a Raft group's state machine and its services. Services are pure and deterministic. */

import { clipText, type FieldValue } from '../../protocol/encoding/fields.js';
import { CODES, type ErrorCode, type ErrorDetails } from '../../protocol/errors.js';
import { LIMITS } from '../../protocol/limits.js';
import type { METRICS, MetricName } from '../../protocol/schema/metrics.js';
import type { OperationName } from '../../protocol/schema/operations.js';
import type { MetricDeclaration } from '../../protocol/schema/primitives/metric.js';
import type { Decoded } from '../../protocol/schema/primitives/params.js';
import type { ServiceDeclaration } from '../../protocol/schema/services/service.js';
import type { ChangeFeed } from './change-feed.js';
import { type Encoded, encodeTyped, type Immutable, type ResultValue } from './encoded.js';
import type { InternalEntry } from './log-entries.js';
import type { Table } from './tables/table.js';
import type { WorkBudget } from './tables/work-budget.js';

/** A worker's waiting command. `others` is true if further commands wait for the same queue. */
export interface Wakeup extends CommandId {
  readonly others: boolean;
}

/** The leader's applied index when it proposes a command, and the lowest log index that the command can get. */
export interface ProposalIndexes {
  readonly applied: number;
  readonly expected: number;
}

export interface LogPosition {
  readonly index: number;
  readonly term: number;
  /** Cluster time of the entry's batch, in ms. It never decreases within a Raft group. */
  readonly time: number;
  /** Format version of the entry's batch (default: the newest). Operations newer than this version are rejected. */
  readonly version?: number;
}

/** A point in time, on each of a Raft group's clocks. */
export interface Instant {
  /** Cluster time in ms, which excludes downtime. Used for sessions, locks, visibility timeouts and waits. */
  readonly time: number;
  /**
   * The group's replicated wall-clock time in ms, for expiry, delays, schedules and ages. It includes downtime and
   * never decreases. Until the first timestamp entry it equals cluster time.
   */
  readonly date: number;
  /** Unix time in ms on a majority's clocks, for cron; 0 or undefined if never known. It jumps on a clock reset. */
  readonly wall?: number;
  /** True for a read while the clocks of a majority are unknown, as just after a start. `date` can then be too early. */
  readonly mayOmitDowntime?: boolean;
  /** True once the log has a timestamp entry, so all members run 0.2.0 or later. Until then, 0.1.0's rules apply. */
  readonly hasTimestamp: boolean;
  /**
   * The entry format version whose behaviour is active in the Raft group (see `StateMachineRules`). Any change to the
   * result of an existing kind of entry must depend on this version, so that a replayed log keeps its meaning.
   */
  readonly rulesVersion: number;
  /** The budget for bulk work (see `hasBudget`). Undefined in reads, and in log entries before `RULES_V6`. */
  readonly work?: WorkBudget | undefined;
}

/** The log position and time of the entry that is being applied. */
export interface Position extends LogPosition, Instant {
  /** Index of the last entry that made wall-clock time jump forward, or 0. Caches expire earlier TTLs too late. */
  readonly lastJumpIndex: number;
}

/**
 * The outcome of a command or a read. `bytes` is a MessagePack value. A service's rejection consumes the command's
 * sequence number and records its fencing token, but changes nothing else. Only lanes return `LANE_GAP`, `WINDOW_FULL`,
 * `RETRY` and `SESSION_EXPIRED`, which do not consume the number, so the client can resend or cancel the command.
 */
export type Outcome<B extends Buffer = Buffer> = Result<B> | ResumableRejection<B> | Pending;

/** An outcome whose result, if it has one, is what the operation `N` declares. A plain `Outcome` is not one. */
export type OutcomeOf<N extends OperationName> = Outcome<Encoded<ResultValue<N>>>;

export interface Result<B extends Buffer = Buffer> {
  readonly form: 'result';
  readonly bytes: B;
  /** If set, the service keeps this result until the session confirms that it arrived. See `Reservations`. */
  readonly isReserved?: true;
  /** Set if the command only repeated what was already so, which the audit log omits. It is never cached. */
  readonly isUnchanged?: true;
  /** Set for a batch of commands. Unlike `bytes`, `firstResponse` has error messages, and so is never cached. */
  readonly batch?: { readonly firstResponse: B; readonly parts: readonly CommandPart[] };
}

export interface Rejection {
  readonly form: 'rejection';
  readonly code: ErrorCode;
  readonly message: string;
  readonly details: ErrorDetails;
}

interface ResumableRejection<B extends Buffer> extends Rejection {
  /** Set if a read is only unfinished. The node then runs this step later, instead of sending the rejection. */
  readonly resume?: ReadStep<B>;
}

/** The command is in a wait queue. `Effects.settle` sets its outcome later. */
export interface Pending {
  readonly form: 'pending';
}

export type ReadStep<B extends Buffer = Buffer> = (now: Instant) => Outcome<B>;

/** One command of a batch. Request metrics count it as if it had been sent alone. */
export interface CommandPart {
  readonly operation: number;
  readonly outcome: Outcome;
}

export interface Command {
  readonly session: number;
  readonly lane: number;
  readonly operation: number;
  readonly name: string;
  /** The user who sent the command; '' or undefined if no login was required. */
  readonly principal?: string;
  /** Shares memory with a network or log buffer, so a service must copy it to keep it. */
  readonly body: Buffer;
}

/** Identifies a command within its Raft group. `lane` is the command's sequence number. */
export interface CommandId {
  readonly session: number;
  readonly lane: number;
}

/** The side effects and session queries that are available to a service while an entry is applied. */
export interface Effects {
  /**
   * Completes an earlier, waiting command. Must not be called for the current command or with a pending outcome. To
   * pass a result, name the command's operation as `N`.
   */
  settle<N extends OperationName = never>(session: number, lane: number, outcome: NoInfer<OutcomeOf<N>>): void;
  /** Ends a session. After the current command, `onSessionsEnded` is called on every service. */
  endSession(session: number): void;
  /** Pushes a notice to a cache if its session is connected. Otherwise the cache gets the notice when it polls. */
  notify(notice: CacheNotice): void;
  /** False if the session has too many waiting commands. A command that would wait must fail with `WAIT_LIMIT`. */
  canWait(session: number): boolean;
  /** False if no more outcomes can be cached for the session. Its waiting command must fail with `WAIT_LIMIT`. */
  hasCapacity(session: number): boolean;
  /** True if a waiting command must not be served now, because a later entry may end it. See `DeferredWaiters`. */
  isWaitSuspended(command: CommandId): boolean;
  /** True if later entries must still remove waits or holds that are superseded, revoked or of an ended session. */
  hasUnfinishedCleanup(): boolean;
}

export type ProposedCommand = Pick<Command, 'operation' | 'session' | 'name' | 'body'>;

/**
 * A message from a shard to a cache. `recall` asks the cache to downgrade a cache line to the state `to`. `orphan` asks
 * a backup replica for the unflushed writes of an owner whose session has ended.
 */
export type CacheNotice =
  | { readonly session: number; readonly recall: readonly [key: string, grant: number, to: number] }
  | { readonly session: number; readonly orphan: readonly [owner: number, key: string] };

/** A cache's outstanding recalls, and the orphaned cache lines that it must recover as backup replica. */
export interface CacheNotices {
  readonly recalls: readonly (readonly [key: string, grant: number, to: number])[];
  readonly orphans: readonly (readonly [owner: number, key: string])[];
}

export interface ResourceLevel {
  readonly held: number;
  readonly limit: number;
  /** For a limit that each queue has: the fullest queues, of which `held` and `limit` describe the first. */
  readonly queues?: readonly QueueLevel[];
}

export interface QueueLevel extends ResourceLevel {
  readonly queue: string;
}

export type ResourceName = {
  [N in MetricName]: (typeof METRICS)[N] extends MetricDeclaration<'limited', 'group'> ? N : never;
}[MetricName];

/** The sizes and limits of the bounded resources of a service or a Raft group. The set of keys never changes. */
export type GroupResourceUsage = { readonly [N in ResourceName]?: ResourceLevel };

/** Handles results, such as deliveries, that are undone if the session cancels or ends before confirming them. */
export interface Reservations {
  /** Returns the response for a retry of the command, or undefined if nothing is reserved for the command. */
  reservedResult(session: number, lane: number): Outcome | undefined;
  /** Confirms the responses up to sequence number `lane`. Commands that had to wait are confirmed individually. */
  confirmUpTo(session: number, lane: number, at: Position): void;
  /** Confirms that the session received the command's reserved result. Returns false if nothing was reserved. */
  confirm(session: number, lane: number, at: Position): boolean;
  /** Releases what was reserved for a command that its session has cancelled. */
  cancel(session: number, lane: number, at: Position, effects: Effects): void;
}

/**
 * The handler signatures for an operation with argument `A` and result `R`. Handlers reject bad input and never throw.
 * They are methods because only then does TypeScript allow services with different declarations in one list.
 */
interface HandlerSignatures<A, R> {
  command(argument: A, command: Command, at: Position, effects: Effects): Outcome<Encoded<R>>;
  /** Serves a read from applied state. Ages in the response are relative to `now`. */
  read(argument: A, request: Pick<Command, 'name'>, now: Instant): Outcome<Encoded<R>>;
}

export type Handlers<D extends ServiceDeclaration> = {
  readonly [N in keyof D['operations']]: HandlerSignatures<
    Decoded<D['operations'][N]['argument']>,
    Immutable<FieldValue<D['operations'][N]['result']>>
  >[D['operations'][N]['kind']];
};

/** Fast decoders for the arguments of frequent operations. Returning undefined falls back to the general codec. */
export type ArgumentReaders<D extends ServiceDeclaration> = {
  readonly [N in keyof D['operations']]?: (body: Buffer) => Decoded<D['operations'][N]['argument']> | undefined;
};

/** Operations and their handlers. A handler is called only with an argument that matches its declaration. */
export interface OperationProvider<D extends ServiceDeclaration = ServiceDeclaration> {
  readonly declaration: D;
  readonly handlers: Handlers<D>;
  readonly readers?: ArgumentReaders<D>;
}

/** A cron schedule whose next run the leader has not computed yet. */
export interface UnplannedSchedule {
  readonly queue: string;
  readonly name: string;
  /** Index of the entry that created the schedule or last changed its timing. */
  readonly timingIndex: number;
  readonly cron: string;
  readonly timezone: string;
  /** Unix time in ms of the schedule's last run, or 0 if it has not run yet. */
  readonly lastRunAt: number;
  /** Unix time in ms before which the schedule has no runs, or 0. */
  readonly startAt: number;
  /** Unix time in ms after which the schedule has no runs, or 0. */
  readonly endAt: number;
}

/** A service of a Raft group, such as queues or locks. Lasting state must be in tables, or derivable from them. */
export interface GroupService<D extends ServiceDeclaration = ServiceDeclaration> extends OperationProvider<D> {
  /** Rebuilds derived state after loading a checkpoint of cluster time `time`. Called at most once, before any use. */
  onRestored?(time: number): void;
  /** Called before the first log entry of the rules `at.rulesVersion` is applied. */
  onRulesChanged?(previousVersion: number, at: Position): void;
  readonly reservations?: Reservations;
  /** The sessions that `chunkReader` entries have marked. The service must remove those that end. */
  readonly chunkReaders?: Table<number, number>;
  /** Required if any of the service's reads declares `subscription`. */
  readonly changes?: ChangeFeed;
  /** Applies an entry that a leader generated. Returns false if the entry is for another service. Never throws. */
  applyInternalEntry?(entry: InternalEntry, at: Position, effects: Effects): boolean;
  /** Returns the rejection of a command for any service that must not run in the present state. */
  screen?(command: ProposedCommand): Rejection | undefined;
  /** Predicts the recalls that a proposed command will cause, so that they can be sent before it is committed. */
  predictNotices?(command: ProposedCommand): readonly CacheNotice[];
  /** Predicts the worker that a proposed command will notify of a job, so that its fetch can share the commit. */
  predictWakeup?(command: ProposedCommand, indexes: ProposalIndexes): Wakeup | undefined;
  /**
   * Removes these commands from the service's wait queues; the caller responds to them. The service must remove all of
   * them before it serves other waiters, so that none of them is served because another was removed.
   */
  cancelWaits?(commands: readonly CommandId[], at: Position, effects: Effects): void;
  /** Removes the sessions' waits, and their holds as far as the work budget allows. Repeated while `hasHolds`. */
  onSessionsEnded?(sessions: readonly number[], at: Position, effects: Effects): void;
  /** True if `onSessionsEnded` has more to remove for the session. */
  hasHolds?(session: number): boolean;
  /** Sessions whose end the service must learn of even if they have no lane in this Raft group, in any order. */
  watchedSessions?(): Iterable<number>;
  /** The sessions of caches that must relinquish cache lines, each with the number of requests that wait for it. */
  blockedRequests?(): Iterable<readonly [session: number, requests: number]>;
  /** A cache's outstanding recalls and orphaned cache lines. They are resent each time the cache reconnects. */
  noticesOf?(session: number): CacheNotices;
  /** Runs all timed work that is due. Called before each entry at whose time one of the deadlines has passed. */
  advance?(at: Position, effects: Effects): void;
  /** Returns the earliest cluster time at which `advance` has work, or Infinity. */
  deadline?(): number;
  /** Returns the earliest replicated wall-clock time (`Instant.date`) at which `advance` has work, or Infinity. */
  dateDeadline?(): number;
  /** Returns the earliest Unix time (`Instant.wall`) at which `advance` has work, or Infinity. */
  wallDeadline?(): number;
  /** The longest time for which the Raft group can go without a log entry. */
  readonly idle_ms_max?: number;
  /** The leader computes cron runs, because time zone data can differ between nodes and must not affect a replica. */
  unplannedSchedules?(): Iterable<UnplannedSchedule>;
  /** `time` is the current cluster time, for data that expires without a log entry. */
  resourceUsage?(time: number): GroupResourceUsage;
}

export const PENDING: Pending = { form: 'pending' };

export function result<B extends Buffer>(bytes: B): Result<B> {
  return { form: 'result', bytes };
}

export function encodeResult<const R>(value: R): Result<Encoded<R>> {
  return { form: 'result', bytes: encodeTyped(value) };
}

/** The result of an audited command that an application can repeat without effect. */
export function changeResult<B extends Buffer>(bytes: B, hasChanged: boolean): Result<B> {
  return hasChanged ? result(bytes) : { form: 'result', bytes, isUnchanged: true };
}

/** The message defaults to the standard text of the error code, and is truncated to fit into a response. */
export function rejection(
  code: ErrorCode,
  message: string = CODES[code].meaning,
  details: ErrorDetails = {},
): Rejection {
  const { message_length_max: max } = LIMITS;
  return { form: 'rejection', code, message: message.length > max ? clipText(message, max) : message, details };
}

export const TOO_MANY_PENDING = rejection('WAIT_LIMIT', 'this session has too many waiting commands');

export const TOO_MANY_UNCONFIRMED = rejection(
  'WAIT_LIMIT',
  'this session has too many bytes of responses that the client has not confirmed',
);
