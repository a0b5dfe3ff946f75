/** The state machine of one group: its services, and the lanes of sessions that run each command once. All replicas that get the same entries have the same state. */
import type { Envelope } from '../../protocol/envelope.js';
import { FENCE_RULE, type Fence, parseFence } from '../../protocol/fence.js';
import { OPERATIONS } from '../../protocol/operations.js';
import { LANE_SERVICE } from '../../protocol/services/lanes.js';
import { type ClaimSource, type HoldClaim, RevocationCheck, revokedWait, type WaitClaim } from './claims.js';
import type { Cut } from './cut.js';
import { Dates } from './dates.js';
import { StateDigest } from './digest.js';
import { decodeEntry, type Housekeeping, type Revocation } from './entry.js';
import { FencedWaits } from './fenced-waits.js';
import { Fences, fenced } from './fences.js';
import { stringKey } from './keys.js';
import { type LaneLimits, Lanes, VOIDED } from './lanes.js';
import {
  type Coming,
  type CommandId,
  type Effects,
  type Holdings,
  type Instant,
  type Lender,
  type LogPosition,
  type Notice,
  type Notices,
  type Outcome,
  type Position,
  refusal,
  result,
  type Service,
  type Serving,
  type Unplanned,
} from './machine.js';
import { Operations } from './operations.js';
import { RULES_V4, Rules } from './rules.js';
import type { Sessions } from './sessions.js';
import { numberRow } from './stored-table.js';
import type { Table } from './table.js';
import type { Tables } from './tables.js';
import { NULL_VALUE } from './values.js';

/** A command that was pending and now has its outcome. */
export interface Settled {
  readonly session: number;
  readonly lane: number;
  readonly outcome: Outcome;
}

/** The result of applying an entry. */
export interface Applied {
  /** The session and the lane number of the command; 0 when the entry was no command. */
  readonly session: number;
  readonly lane: number;
  /** The outcome of the command; undefined when the entry was no command. */
  readonly outcome: Outcome | undefined;
  /** In the order in which the commands were settled. */
  readonly settled: readonly Settled[];
  /** Sessions that have ended (in `c`), or whose lanes were removed (in shards). */
  readonly ended: readonly number[];
  /** Messages for caches. */
  readonly notices: readonly Notice[];
}

const VOID = OPERATIONS['lane.void'].number;
const CONFIRM = OPERATIONS['lane.confirm'].number;
const OPEN = OPERATIONS['session.open'].number;
const CLOSE = OPERATIONS['session.close'].number;

const EXPIRED = refusal('SESSION_EXPIRED');
const SKIPPED = refusal(
  'INTERNAL',
  'the command hit a bug in Concord and an operator skipped it: it had no effect; do not retry it until the bug is fixed',
  { skipped: true },
);

/** The state machine of one group. All its state is in tables. */
export class GroupMachine {
  readonly group: string;
  /** Entries since this process began that had no effect, because their kind is unknown or their bytes are malformed. */
  ignored = 0;
  /** Fault injection: called after the handler of each operation has run, and may throw. */
  afterOperation: ((operation: number) => void) | undefined;
  /** The fencing tokens that this group has seen. */
  readonly fences: Fences;
  readonly #fencedWaits: FencedWaits;
  readonly #tables: Tables;
  readonly #services: readonly (Service & ClaimSource)[];
  readonly #operations: Operations;
  readonly #lender: Lender | undefined;
  /** The table of sessions, in the group that keeps it. */
  readonly #directory: Sessions | undefined;
  readonly #lanes: Lanes;
  readonly #marks: Table<string, number>;
  /** The dates of the group. */
  readonly dates: Dates;
  readonly rules: Rules;
  readonly #effects: Effects;
  readonly #laneOperations: Serving<typeof LANE_SERVICE> = {
    declaration: LANE_SERVICE,
    // A command that is being given up is never refused for its argument.
    readers: { 'lane.void': () => [] },
    handlers: {
      'lane.void': () => VOIDED,
      'lane.confirm': ([numbers], { session }, at) => this.#confirm(session, numbers, at),
    },
  };
  /** Cluster time of the last entry, ms. */
  time = 0;
  /** What the present entry brings about. */
  #settled: Settled[] = [];
  #ended: number[] = [];
  #notices: Notice[] = [];

  constructor(
    group: string,
    tables: Tables,
    services: readonly (Service & ClaimSource)[],
    directory: Sessions | undefined,
    limits?: LaneLimits,
    fences = new Fences(tables),
  ) {
    this.group = group;
    this.#tables = tables;
    this.#services = services;
    this.#operations = new Operations([this.#laneOperations, ...services]);
    this.#lender = services.find(({ lender }) => lender !== undefined)?.lender;
    this.#directory = directory;
    this.#lanes = new Lanes(tables, limits, () => this.rules.version);
    this.fences = fences;
    this.#fencedWaits = new FencedWaits(tables);
    this.#marks = tables.open('marks', stringKey, numberRow);
    this.dates = new Dates(tables);
    this.rules = new Rules(tables);
    this.#effects = {
      settle: (session, lane, outcome) => this.#settle(session, lane, outcome),
      end: (session) => this.#end(session),
      notify: (notice) => this.#notices.push(notice),
      mayWait: (session) => this.#lanes.mayWait(session),
      hasRoom: (session) => this.#lanes.hasRoom(session),
    };
  }

  /** The service of that class, for code that reads its state. */
  service<S extends Service>(kind: abstract new (...given: never) => S): S | undefined {
    return this.#services.find((service) => service instanceof kind) as S | undefined;
  }

  /** Loads a row of a state store into its table, before anything is applied. See `Tables.feed`. @throws BadRow */
  feed(key: Buffer, value: Buffer): Buffer | undefined {
    return this.#tables.feed(key, value);
  }

  /**
   * All rows of a cut have been fed to the tables. The machine goes on from there. Called once, before the first entry.
   * `time`: cluster time of the last entry before the cut, ms. @throws BadRow when rows that belong to each other are not all there
   */
  restored(time: number): void {
    this.time = time;
    this.dates.restored();
    this.rules.restored();
    this.#lanes.restored();
    this.fences.restored();
    this.#fencedWaits.restored();
    for (const service of this.#services) service.restored?.(time);
  }

  /**
   * Applies one entry. Malformed entries have no effect. Indexes must rise from call to call, and times must not fall.
   * An exception is a bug, and leaves the state unusable.
   */
  applyEntry(bytes: Buffer, position: LogPosition): Applied {
    this.#settled = [];
    this.#ended = [];
    this.#notices = [];
    const last = this.time;
    this.time = position.time;
    const entry = decodeEntry(bytes);
    const rules = this.rules.advance(position);
    // Things that are due at a new date happen in the entry that tells the date.
    if (entry?.kind === 'date') this.dates.tell(entry.wall, entry.set, last, position, entry.spread, rules);
    // Field by field, because every command comes here: to spread two objects would take longer than all the rest.
    const { dates } = this;
    const { index, term, time, version = Number.POSITIVE_INFINITY } = position;
    const { dated, moved } = dates;
    const at: Position = {
      index,
      term,
      time,
      version,
      date: dates.at(time),
      wall: dates.wallAt(time),
      dated,
      moved,
      rules,
    };
    // Before time passes, because a message or a lock that is due now must not go to a forbidden wait.
    if (entry?.kind === 'revoke' && rules >= RULES_V4) this.#endWaits(new RevocationCheck(entry.revocations), at);
    const isDeferred = entry?.kind === 'date' && entry.isDeferred === true;
    if (!isDeferred) for (const service of this.#services) if (isDue(service, at)) service.advance?.(at, this.#effects);
    let session = 0;
    let lane = 0;
    let outcome: Outcome | undefined;
    if (entry?.kind === 'command' || entry?.kind === 'firstCommand') {
      ({ session, lane } = entry.envelope);
      outcome = this.#command(entry.envelope, entry.kind === 'command' ? undefined : entry.alive, at);
    } else if (entry === undefined || !this.#housekeeping(entry, at)) {
      this.ignored++;
    }
    if (this.#ended.length > 0) {
      for (const service of this.#services) service.sessionsEnded?.(this.#ended, at, this.#effects);
    }
    return { session, lane, outcome, settled: this.#settled, ended: this.#ended, notices: this.#notices };
  }

  /**
   * Applies an entry that an operator has skipped because it throws. No service runs. A command consumes its sequence
   * number and gets INTERNAL as its cached response, so that the session's later commands can run.
   */
  skipEntry(bytes: Buffer, position: LogPosition): Applied {
    this.time = position.time;
    this.rules.advance(position);
    const entry = decodeEntry(bytes);
    const nothing = { session: 0, lane: 0, outcome: undefined, settled: [], ended: [], notices: [] };
    if (entry === undefined || !('envelope' in entry)) return nothing;
    const { session, lane: number, confirmed } = entry.envelope;
    if (session === 0 || number === 0) return { ...nothing, outcome: SKIPPED };
    const known = this.#lanes.find(session);
    const refused = known ? undefined : this.#whyNoLane(session, entry.kind === 'command' ? undefined : entry.alive);
    if (refused !== undefined) return { ...nothing, session, lane: number, outcome: refused };
    const lane = known ?? this.#lanes.start(session);
    const recorded = this.#lanes.admit(lane, number, confirmed, true);
    if (recorded === undefined) this.#lanes.record(lane, SKIPPED);
    // The cached response of a retried delivery is not in the lane, so the client must retry once more to get it.
    const outcome =
      recorded === undefined ? SKIPPED : refusal('RETRY', 'an operator skipped this attempt of the command: retry it');
    return { ...nothing, session, lane: number, outcome };
  }

  /** What caches will be told because of a command that is not applied yet. */
  foresee(command: Coming): readonly Notice[] {
    for (const service of this.#services) {
      const notices = service.foresee?.(command);
      if (notices !== undefined) return notices;
    }
    return [];
  }

  /**
   * Answers a read from applied state. `time`: the present cluster time, ms, if it is known better than from the last entry. `wall`: the date by the clocks of
   * a majority, or 0. `spread`: how much later than `wall` the true time can be, ms.
   */
  read(operation: number, body: Buffer, name = '', time = this.time, wall = 0, spread = 0): Outcome {
    const { dated } = this.dates;
    const date = this.dates.now(time, this.time, wall, spread);
    const now = { time, date, wall: wall || this.dates.wallAt(time), dated, rules: this.rules.version };
    const outcome = this.#operations.read({ operation, body, name }, now, this.#effects);
    this.afterOperation?.(operation);
    return outcome;
  }

  /** The outcome of a command that was applied, so that a repeat can be answered without a new entry; undefined when the command was not applied. */
  outcome(session: number, lane: number): Outcome | undefined {
    if (lane === 0) return undefined;
    return this.#lender?.lentTo(session, lane) ?? this.#lanes.outcome(session, lane);
  }

  /** True when a command of the session needs no `firstCommand` entry in this group. */
  hasLane(session: number): boolean {
    return this.#directory?.alive(session) ?? this.#lanes.find(session) !== undefined;
  }

  /** Number of commands of the session that are pending here, or whose outcome it has not confirmed. */
  pending(session: number): number {
    return this.#lanes.find(session)?.pending ?? 0;
  }

  /** Sessions that have a lane in this group, or whose end a service waits for. In a shard, these have to be swept when they end. */
  *sessions(): IterableIterator<number> {
    yield* this.#lanes.sessions();
    for (const session of this.#awaited()) if (this.#lanes.find(session) === undefined) yield session;
  }

  /** The revocations that would end a wait or a hold here. */
  violated(revocations: readonly Revocation[]): Revocation[] {
    const check = new RevocationCheck(revocations);
    const claims = [...this.#forbiddenWaits(check), ...this.#forbiddenHolds(check)];
    const affected = new Set(claims.map(({ session }) => session));
    return revocations.filter(({ sessions }) => sessions.some((session) => affected.has(session)));
  }

  /** The index of `c` up to which ended sessions were swept from this shard. */
  get horizon(): number {
    return this.#marks.get('horizon') ?? 0;
  }

  /** The number of requests that wait for lines, by the session of each cache that has to give them back. */
  waitedFor(): Map<number, number> {
    const requests = new Map<number, number>();
    for (const service of this.#services)
      for (const [session, waiting] of service.waitedFor?.() ?? [])
        requests.set(session, (requests.get(session) ?? 0) + waiting);
    return requests;
  }

  /** Everything that a cache has to give back here, or to answer for as a backup. */
  noticesOf(session: number): Notices {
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
    let counted = Number.POSITIVE_INFINITY;
    let date = Number.POSITIVE_INFINITY;
    const present = wall || this.dates.wallAt(time);
    for (const service of this.#services) {
      counted = Math.min(counted, timeDue(service));
      date = Math.min(date, dateDue(service));
      if (present > 0) counted = Math.min(counted, time + wallDue(service) - present);
    }
    if (date === Number.POSITIVE_INFINITY) return counted;
    if (wall === 0) return Math.min(counted, this.dates.when(date));
    return Math.min(counted, time + date - this.dates.now(time, this.time, wall, spread));
  }

  /** Schedules whose next time the leader has to compute. */
  *unplanned(): IterableIterator<Unplanned> {
    for (const service of this.#services) yield* service.unplanned?.() ?? [];
  }

  /** Something is going to be due by its date. */
  get waitsForDate(): boolean {
    return this.#services.some((service) => dateDue(service) < Number.POSITIVE_INFINITY);
  }

  /** The cluster time, ms, at which an entry is wanted even if nothing is due, or Infinity. */
  quietUntil(): number {
    let quiet_ms = Number.POSITIVE_INFINITY;
    for (const service of this.#services) quiet_ms = Math.min(quiet_ms, service.quiet_ms ?? quiet_ms);
    return this.time + quiet_ms;
  }

  /** Everything in the group that has a limit, with its present size. */
  holdings(): Holdings {
    const { fences } = this;
    return Object.assign(
      {},
      this.#lanes.holdings(),
      fences.holdings(),
      ...this.#services.map((service) => service.holdings()),
    );
  }

  /** Begins a cut: the rows that have changed since the last one, to be written while entries go on being applied. See `Tables.cut`. */
  cut(): Cut {
    return this.#tables.cut();
  }

  /** See `Tables.countRows`. */
  countRows(): void {
    this.#tables.countRows();
  }

  /** The oldest version of rows (part.ts) in which the present state can be stored. */
  get rowsVersion(): number {
    return this.#tables.version;
  }

  /** Bytes that have changed since the last cut, roughly. */
  get dirty(): number {
    return this.#tables.dirty;
  }

  /** A hash of the whole state. It is the same on all replicas that have applied the same entries. Takes time in proportion to the state. */
  fingerprint(): string {
    return this.#tables.fingerprint();
  }

  /** An empty digest, to be fed with the stored rows of a checkpoint of this group. */
  newDigest(): StateDigest {
    return new StateDigest(this.#tables);
  }

  /** Applies an entry that no client has sent; false when the entry has no meaning here. */
  #housekeeping(entry: Housekeeping, at: Position): boolean {
    switch (entry.kind) {
      case 'tick':
      case 'digest':
      case 'date':
        return true;
      case 'sweep':
        if (this.#directory !== undefined) return false;
        this.#sweep(entry.horizon, entry.sessions);
        return true;
      case 'revoke':
        if (at.rules < RULES_V4) return false;
        for (const hold of this.#forbiddenHolds(new RevocationCheck(entry.revocations))) hold.end(at, this.#effects);
        return true;
      case 'fences':
        if (this.#directory !== undefined) return false;
        this.fences.raise(entry.floor);
        return true;
      default:
        return this.#services.some((service) => service.housekeep?.(entry, at, this.#effects));
    }
  }

  #command(envelope: Envelope, alive: number | undefined, at: Position): Outcome {
    const { session, lane: number, operation } = envelope;
    if (envelope.group !== this.group)
      return refusal('INVALID', `the command was sent to Raft group ${this.group}, but names another group`);
    if (session === 0) return this.#open(envelope, at);
    if (number === 0) return refusal('INVALID', "a command's sequence number must be at least 1");
    let lane = this.#lanes.find(session);
    if (lane === undefined) {
      const reason = this.#whyNoLane(session, alive);
      if (reason !== undefined) return reason;
      lane = this.#lanes.start(session);
    }
    const frees = operation === VOID || operation === CONFIRM || operation === CLOSE;
    const known = this.#lanes.admit(lane, number, envelope.confirmed, frees);
    this.#lender?.confirmUpTo(session, lane.replies.confirmed, at);
    if (known !== undefined) return this.#again(session, number, operation === VOID, known, at);
    const outcome = this.#run(envelope, at);
    // When a session closes itself, its lane is gone.
    if (!this.#ended.includes(session)) this.#lanes.record(lane, outcome);
    return outcome;
  }

  /** Answers a command that cannot run now, mostly because it has run already: a repeat, or a `lane.void` with its number. */
  #again(session: number, number: number, isVoid: boolean, known: Outcome, at: Position): Outcome {
    const lent = this.#lender?.lentTo(session, number);
    if (lent === undefined) return isVoid && known.form === 'pending' ? this.#abandon(session, number, at) : known;
    if (!isVoid || lent.form !== 'result') return lent;
    this.#lender?.takeBack(session, number, at, this.#effects);
    this.#lanes.settle(session, number, VOIDED);
    return VOIDED;
  }

  /** Why a session without a lane gets none; undefined when it gets one. */
  #whyNoLane(session: number, alive: number | undefined): Outcome | undefined {
    if (this.#directory !== undefined) {
      if (!this.#directory.alive(session)) return EXPIRED;
    } else {
      // A session without a lane may be new or dead. Only `c` knows, and `alive` tells how far the leader knew `c`: that has to be newer than the last sweep here.
      if (alive === undefined) return EXPIRED;
      if (alive < this.horizon)
        return refusal('RETRY', 'the shard must check again that the session is still open: retry the command');
      if (this.#lanes.full) return refusal('RETRY', 'this Raft group has reached its limit of sessions: retry later');
    }
    return undefined;
  }

  /** `session.open` is the only command without a session. Nothing records it, so sent again it opens another session. */
  #open(envelope: Envelope, at: Position): Outcome {
    if (this.#directory === undefined || envelope.operation !== OPEN || envelope.lane !== 0) {
      return refusal('INVALID', 'a command must be sent in a session: open one first');
    }
    const fence = this.#fenceOf(envelope, at);
    return isOutcome(fence) ? fence : this.#execute(envelope, at, false);
  }

  #run(envelope: Envelope, at: Position): Outcome {
    const fence = this.#fenceOf(envelope, at);
    if (isOutcome(fence)) return fence;
    const outcome = this.#execute(envelope, at, fence !== undefined);
    if (fence !== undefined && outcome.form === 'pending')
      this.#fencedWaits.add({ ...fence, session: envelope.session, lane: envelope.lane });
    return outcome;
  }

  #execute(envelope: Envelope, at: Position, isFenced: boolean): Outcome {
    const { since = 1, form = 'command' } = this.#operations.find(envelope.operation) ?? {};
    if (at.version !== undefined && since > at.version) return refusal('UNKNOWN_COMMAND');
    // A value that is read before a token was seen could still change. So a fenced read takes its place in the log, like a write.
    const outcome = this.#operations.run(isFenced ? form : 'command', envelope, at, this.#effects, at.dated);
    this.afterOperation?.(envelope.operation);
    return outcome;
  }

  /** The session has received the outcomes of these commands. */
  #confirm(session: number, numbers: readonly number[], at: Position): Outcome {
    const lane = this.#lanes.find(session);
    if (lane !== undefined) {
      for (const number of numbers)
        if (this.#lender?.confirm(session, number, at)) this.#lanes.confirmLent(lane, number);
      this.#lanes.confirm(lane, numbers);
    }
    return result(NULL_VALUE);
  }

  /** The fence of a command, whose token counts as seen from now on; undefined when the command has none. Or the refusal of the command. */
  #fenceOf({ fence: text }: Envelope, at: Position): Fence | Outcome | undefined {
    if (text === '') return undefined;
    const fence = parseFence(text);
    if (fence === undefined) return refusal('INVALID', FENCE_RULE);
    const refused = this.fences.see(fence, at.index);
    if (refused !== undefined) return refused;
    const overtaken = this.#fencedWaits.overtaken(fence);
    if (overtaken.length > 0) this.#leave(overtaken, at);
    for (const wait of overtaken) this.#settle(wait.session, wait.lane, fenced(wait, fence.token));
    return fence;
  }

  /** Gives up a wait. VOID is then its outcome and is kept until it is confirmed, because a `lane.void` may be repeated too. */
  #abandon(session: number, number: number, at: Position): Outcome {
    this.#leave([{ session, lane: number }], at);
    this.#fencedWaits.remove(session, number);
    this.#lanes.settle(session, number, VOIDED);
    return VOIDED;
  }

  /** Removes commands from the lines in which they wait. */
  #leave(commands: readonly CommandId[], at: Position): void {
    for (const service of this.#services) service.abandon?.(commands, at, this.#effects);
  }

  #forbiddenWaits(check: RevocationCheck): WaitClaim[] {
    return [...this.#services, this.#fencedWaits].flatMap((one) => check.forbidden(one.waitClaims?.(check.sessions)));
  }

  #forbiddenHolds(check: RevocationCheck): HoldClaim[] {
    return this.#services.flatMap((one) => check.forbidden(one.holdClaims?.(check.sessions)));
  }

  #endWaits(check: RevocationCheck, at: Position): void {
    const byCommand = new Map(this.#forbiddenWaits(check).map((wait) => [`${wait.session} ${wait.lane}`, wait]));
    const waits = [...byCommand.values()].sort((a, b) => a.session - b.session || a.lane - b.lane);
    if (waits.length > 0) this.#leave(waits, at);
    for (const wait of waits) this.#settle(wait.session, wait.lane, revokedWait(wait));
  }

  #sweep(horizon: number, sessions: readonly number[]): void {
    const awaited = new Set(this.#awaited());
    for (const session of sessions) {
      // A session that ended by `horizon` was opened before it.
      if (session >= horizon || (this.#lanes.find(session) === undefined && !awaited.delete(session))) continue;
      awaited.delete(session);
      this.#end(session);
    }
    if (horizon > this.horizon) this.#marks.put('horizon', horizon);
  }

  *#awaited(): IterableIterator<number> {
    for (const service of this.#services) yield* service.awaited?.() ?? [];
  }

  #settle(session: number, lane: number, outcome: Outcome): void {
    this.#fencedWaits.remove(session, lane);
    if (this.#lanes.settle(session, lane, outcome)) this.#settled.push({ session, lane, outcome });
  }

  #end(session: number): void {
    this.#lanes.drop(session);
    this.#fencedWaits.endSession(session);
    this.#ended.push(session);
  }
}

/** The cluster time at which a service has something to do. */
function timeDue(service: Service): number {
  return service.deadline?.() ?? Number.POSITIVE_INFINITY;
}

/** The date at which a service has something to do. */
function dateDue(service: Service): number {
  return service.dateDeadline?.() ?? Number.POSITIVE_INFINITY;
}

/** The wall time at which a service has something to do. */
function wallDue(service: Service): number {
  return service.wallDeadline?.() ?? Number.POSITIVE_INFINITY;
}

function isDue(service: Service, { time, date, wall = 0 }: Instant): boolean {
  return timeDue(service) <= time || dateDue(service) <= date || wallDue(service) <= wall;
}

function isOutcome(one: Fence | Outcome | undefined): one is Outcome {
  return one !== undefined && 'form' in one;
}
