/** The interface of a replicated state machine, which all services share and the node drives. Pure and deterministic. */
import { CODES, type ErrorCode, type ErrorDetails } from '../../protocol/errors.js';
import { clipText } from '../../protocol/fields.js';
import { LIMITS } from '../../protocol/limits.js';
import type { MetricDeclaration } from '../../protocol/metric.js';
import type { METRICS, MetricName } from '../../protocol/metrics.js';
import type { Operation, ServiceDeclaration } from '../../protocol/services/service.js';
import type { InternalEntry } from './entry.js';

/** The place of an entry in the log. */
export interface LogPosition {
  readonly index: number;
  readonly term: number;
  /** Cluster time of the run that has the entry, ms. Never goes back within a group. */
  readonly time: number;
  /** Version of the run's entries. Operations that are newer were unknown to its leader, and are refused. The newest version when left out. */
  readonly version?: number;
}

/** A moment, as counted time and as a date (dates.ts). */
export interface Instant {
  /** Cluster time, ms. It is counted while the cluster runs, and used for leases, such as sessions, locks, visibility and waits. */
  readonly time: number;
  /**
   * The date for what people date, such as expiry, delays, schedules and ages, ms. It goes on while the cluster is stopped and never goes back. Up to the first
   * dated entry it is the counted time.
   */
  readonly date: number;
  /**
   * The time by the wall clocks of a majority, ms since 1970; 0 or undefined if it has never been known. Unlike `date`,
   * it jumps when the clocks are set. Only cron schedules use it.
   */
  readonly wall?: number;
  /** The log of the group has had an entry with a date. All members know the rules of this release then. Until then the rules of the release before hold. */
  readonly hasTimestamp: boolean;
  /**
   * The version of entries whose apply behaviour is active in the group (rules.ts). A change to the result of an
   * existing entry must be conditional on it, so that a replayed log keeps its meaning.
   */
  readonly rules: number;
}

/** The place of an entry in the log, and its time. */
export interface Position extends LogPosition, Instant {
  /** Index of the last entry that put dates ahead of counted time, or 0. A cache that was told a time to live before it counts too slowly. */
  readonly lastJump: number;
}

/**
 * The outcome of a command or a read. `bytes` is a MessagePack value. A refusal has changed nothing, except that the token of the command's fence counts as
 * seen when a service refuses. LANE_GAP, WINDOW_FULL, RETRY and SESSION_EXPIRED leave the number of the command open, so that clients can send it again or give
 * it up: only lanes answer with these codes. A refusal by a service uses up the number.
 */
export type Outcome =
  | {
      readonly form: 'result';
      readonly bytes: Buffer;
      /** The service keeps the result until the session has confirmed it (`Lender`). */
      readonly isReserved?: true;
    }
  | { readonly form: 'refusal'; readonly code: ErrorCode; readonly message: string; readonly details: ErrorDetails }
  /** The command waits in a line. `Effects.settle` tells its outcome later. */
  | { readonly form: 'pending' };

/** An outcome that is a refusal. */
export type Rejection = Extract<Outcome, { form: 'refusal' }>;

/** The parts of a command's envelope that services need. */
export interface Command {
  readonly session: number;
  /** Number of the command in its (session, group) lane. */
  readonly lane: number;
  readonly operation: number;
  readonly name: string;
  /** The user who sent the command; '' or undefined where no login is needed. */
  readonly principal?: string;
  /** A slice of bytes from the network or the log: copy it to keep it. */
  readonly body: Buffer;
}

/** Identifies a command within its group. */
export interface CommandId {
  readonly session: number;
  readonly lane: number;
}

/** What services can cause while an entry is applied, besides the outcome of its command, and what they can ask about sessions. */
export interface Effects {
  /** Gives an earlier, pending command its outcome. Never called for the current command, and never with a pending outcome. */
  settle(session: number, lane: number, outcome: Outcome): void;
  /** Ends a session. All services learn it by `sessionsEnded` after the current command. */
  endSession(session: number): void;
  /** Tells a cache about a line, if its session is connected. Else it learns the same when it asks. */
  notify(notice: CacheNotice): void;
  /** True while the session may have another pending command. Otherwise a command that would have to wait is refused with WAIT_LIMIT. */
  canWait(session: number): boolean;
  /** True while there is room for another unconfirmed outcome of the session. Otherwise a waiting command gets the outcome WAIT_LIMIT. */
  hasCapacity(session: number): boolean;
}

/** A command that is not applied yet. */
export type ProposedCommand = Pick<Command, 'operation' | 'session' | 'name' | 'body'>;

/** What a cache is told: to give a line back, and what it may keep of it (`to`); or to answer as the backup of an owner whose session has ended. */
export type CacheNotice =
  | { readonly session: number; readonly recall: readonly [key: string, grant: number, to: number] }
  | { readonly session: number; readonly orphan: readonly [owner: number, key: string] };

/** Everything that a cache has to give back or to answer for. */
export interface CacheNotices {
  readonly recalls: readonly (readonly [key: string, grant: number, to: number])[];
  readonly orphans: readonly (readonly [owner: number, key: string])[];
}

/** The size and the limit of something that is kept. */
export interface ResourceLevel {
  readonly held: number;
  readonly limit: number;
}

/** Metrics of a group that have a limit. */
export type ResourceName = {
  [N in MetricName]: (typeof METRICS)[N] extends MetricDeclaration<'limited', 'group'> ? N : never;
}[MetricName];

/** What a service or a group keeps. The names are always the same. */
export type ResourceUsage = { readonly [N in ResourceName]?: ResourceLevel };

/**
 * A service that lends: what a command gets belongs to its session only once the session has confirmed the command. If the command is given up before that, or
 * not confirmed when the session ends, it goes back.
 */
export interface Reservations {
  /** The answer to a repeat of the command; undefined when the command was lent nothing. */
  reservedResult(session: number, lane: number): Outcome | undefined;
  /** The session has received the answers to all commands up to that number. Outcomes of commands that were pending are confirmed one by one. */
  confirmUpTo(session: number, lane: number, at: Position): void;
  /** The session has had what the command was lent. False when the command was lent nothing. */
  confirm(session: number, lane: number, at: Position): boolean;
  /** The session has given up the command, and with it what the command was lent. */
  cancel(session: number, lane: number, at: Position, effects: Effects): void;
}

/**
 * How an operation with the argument `A` is handled. Bad input leads to a refusal, never to an exception. These are methods, not functions, because the
 * compiler lets services with different declarations into one list only then.
 */
interface HandlerForms<A> {
  /** Executes a command. */
  command(argument: A, command: Command, at: Position, effects: Effects): Outcome;
  /** Answers a read from applied state. Ages are counted up to `now`. */
  read(argument: A, request: Pick<Command, 'name'>, now: Instant): Outcome;
}

/** A handler for each operation of a service. */
export type Handlers<D extends ServiceDeclaration> = {
  readonly [N in keyof D['operations']]: D['operations'][N] extends Operation<infer A, unknown, infer F>
    ? HandlerForms<A>[F]
    : never;
};

/** Readers of arguments that come so often that the codec would be too slow. They return undefined for bytes that the codec has to read. */
export type ArgumentReaders<D extends ServiceDeclaration> = {
  readonly [N in keyof D['operations']]?: D['operations'][N] extends Operation<infer A, unknown>
    ? (body: Buffer) => A | undefined
    : never;
};

/** Operations with their handlers. A handler is only called with an argument that fits the declaration (operations.ts). */
export interface OperationProvider<D extends ServiceDeclaration = ServiceDeclaration> {
  readonly declaration: D;
  readonly handlers: Handlers<D>;
  readonly readers?: ArgumentReaders<D>;
}

/** A schedule with a cron expression whose next time is not known yet. */
export interface UnplannedSchedule {
  readonly queue: string;
  readonly name: string;
  /** Index of the entry that made the schedule or last changed its times. */
  readonly made: number;
  readonly cron: string;
  readonly timezone: string;
  /** The time at which the schedule last came, ms since 1970; 0 when it has not come yet. */
  readonly last: number;
}

/**
 * One service of a group: queues, sessions, locks, semaphores. All state that outlives an entry stands in tables; beside it a service
 * keeps what can be told from their rows, like indexes and counts. A service leaves out the methods that it does not need.
 */
export interface Service<D extends ServiceDeclaration = ServiceDeclaration> extends OperationProvider<D> {
  /**
   * Rows were read back into empty tables: makes indexes and counts from them. Called once at most, before any entry or read.
   * `time`: cluster time of the last entry before the cut, ms.
   */
  onRestored?(time: number): void;
  readonly reservations?: Reservations;
  /** Applies an entry that no client has sent; false when the entry is not for this service. Never throws. */
  applyInternalEntry?(entry: InternalEntry, at: Position, effects: Effects): boolean;
  /** What caches will be told once a proposed command is applied, as things stand now. They can be told at once. */
  predictNotices?(command: ProposedCommand): readonly CacheNotice[];
  /**
   * Takes those of the commands that wait here out of their lines. The caller answers them. Other commands may be served in their place, but only
   * after all of these have left: none of these may be served because another one left.
   */
  cancelWaits?(commands: readonly CommandId[], at: Position, effects: Effects): void;
  /** Sessions have ended: removes what they held, and what waited for them. */
  onSessionsEnded?(sessions: readonly number[], at: Position, effects: Effects): void;
  /** Sessions whose end this service has to learn although they may have no lane here, ascending. */
  watchedSessions?(): Iterable<number>;
  /** Sessions of caches that have to give back lines, each with the number of requests that wait for it. */
  blockedRequests?(): Iterable<readonly [session: number, requests: number]>;
  /** Everything that a cache has to give back or to answer for. It is sent again after each new connection. */
  noticesOf?(session: number): CacheNotices;
  /** Time has passed: handles everything that is due. Called before each entry at which something is due. */
  advance?(at: Position, effects: Effects): void;
  /** The earliest cluster time at which `advance` has something to do, or Infinity. */
  deadline?(): number;
  /** The earliest date at which `advance` has something to do, or Infinity. */
  dateDeadline?(): number;
  /** The earliest wall time at which `advance` has something to do, or Infinity. */
  wallDeadline?(): number;
  /** The longest time that may pass without an entry, ms. */
  readonly idle_ms_max?: number;
  /** Schedules whose next time the leader has to compute: nodes may have different data on time zones, so applying an entry must not depend on it. */
  unplannedSchedules?(): Iterable<UnplannedSchedule>;
  /** How much the service keeps of what has a limit. */
  resourceUsage(): ResourceUsage;
}

/** The outcome of a command that waits in a line. */
export const PENDING: Outcome = { form: 'pending' };

/** An outcome with a MessagePack value. */
export function result(bytes: Buffer): Outcome {
  return { form: 'result', bytes };
}

/** A refusal. The default message is that of the catalogue. A message that is too long for a reply is truncated. */
export function rejection(
  code: ErrorCode,
  message: string = CODES[code].meaning,
  details: ErrorDetails = {},
): Rejection {
  const { message_length_max: max } = LIMITS;
  return { form: 'refusal', code, message: message.length > max ? clipText(message, max) : message, details };
}

/** The refusal of a command that would have to wait, when too many of its session wait already: see `Effects.mayWait`. */
export const TOO_MANY_PENDING: Outcome = rejection('WAIT_LIMIT', 'this session has too many waiting commands');

/** The outcome of a waiting command when its session has no room for another one: see `Effects.hasRoom`. */
export const TOO_MANY_UNCONFIRMED: Outcome = rejection(
  'WAIT_LIMIT',
  'this session has too many bytes of responses that the client has not confirmed',
);
