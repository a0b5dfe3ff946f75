/**
 * Decides when the leader proposes a valid command. Until then the command waits in one of four places: the held
 * commands and the delayed confirmations wait for the next command, the admission queue for space in the log or on the
 * disk, and the parked commands for their session.
 */

import { toOwned } from '../../protocol/encoding/owned-bytes.js';
import { ConcordError } from '../../protocol/errors.js';
import { OPERATIONS } from '../../protocol/schema/operations.js';
import { GIVEN_LINE } from '../../protocol/schema/services/cache.js';
import type { BudgetVisitor } from '../../protocol/util/budget-visitor.js';
import { decodeEnvelope, type Envelope } from '../../protocol/wire/envelope.js';
import { readArgument } from '../engine/fast-codec.js';
import { isUnsequenced } from '../engine/unsequenced.js';
import type { Requester } from '../network/client.js';
import type { Groups } from '../replication/groups/groups.js';
import type { Replica } from '../replication/replicas/replica.js';
import { LINE_PEEK } from '../services/cache/line-request.js';
import { AdmissionControl } from './admission.js';
import { CommandProposer, type ProposerHost } from './command-proposer.js';
import { HeldCommands } from './held-commands.js';
import { ParkedCommands } from './parked-commands.js';
import { type PendingCommand, rejectCommand } from './pending-command.js';
import { encodeUnfencedLaneVoid, replaceVoidError } from './rejection.js';
import { canUseSpace } from './space-use.js';

const SESSION_CLOSE = OPERATIONS['session.close'].number;
const LINE_TAKE = OPERATIONS['line.take'].number;
const LINE_GIVE = OPERATIONS['line.give'].number;
const LANE_CONFIRM = OPERATIONS['lane.confirm'].number;

/** How long a `lane.confirm`, which no caller awaits, is delayed to share a disk sync with the next command. */
const CONFIRM_DELAY_MS = 10;
const DELAYED_CONFIRMS_MAX = 1024;

export interface SchedulerHost extends ProposerHost {
  now(): number;
  /** Rechecks the permissions for a command that was delayed at this node. Returns null if it is still allowed. */
  checkPermissions?(user: string, envelope: Buffer): ConcordError | null;
}

export class CommandScheduler {
  readonly parked: ParkedCommands;
  readonly admission = new AdmissionControl<PendingCommand>({
    tryAdmit: (command, canWait) => this.#tryAdmitWaiting(command, canWait),
    cancel: (command, error) => this.#cancel(command, error),
  });
  readonly #host: SchedulerHost;
  readonly #groups: Groups;
  readonly #proposer: CommandProposer;
  /** `lane.confirm` commands that wait to share a log write with the next command. */
  #delayedConfirms: PendingCommand[] = [];
  #confirmsDueAt = Number.POSITIVE_INFINITY;
  readonly #held = new HeldCommands<PendingCommand>();

  constructor(host: SchedulerHost, groups: Groups) {
    this.#host = host;
    this.#groups = groups;
    this.parked = new ParkedCommands(groups.coordination);
    this.#proposer = new CommandProposer(host, groups, this.#held);
  }

  /** Proposes, delays or parks a valid command. `replacedOperation` is the operation that this `lane.void` replaces, or 0. */
  accept(
    client: Requester,
    correlation: number,
    envelope: Envelope,
    bytes: Buffer,
    replica: Replica,
    replacedOperation = 0,
    batchOperations?: PendingCommand['batchOperations'],
  ): void {
    const { session, operation, deadline_ms } = envelope;
    const arrivedAt = this.#host.now();
    const deadline = arrivedAt + deadline_ms;
    const closedSession = closedSessionOf(envelope);
    const coordinationLog = this.#groups.coordination.raft.log;
    // A session ID is a log index of group `c`, so a number beyond the end of that log cannot be a session.
    const requiredSession = Math.max(
      closedSession > 0 ? Math.min(closedSession, coordinationLog.last) : backupSessionOf(envelope),
      // Only the user who opened a session can use it, so this node must know the session to check its owner.
      // The session's TTL determines whether it can take a cache line.
      client.user === undefined && operation !== LINE_TAKE ? 0 : session,
    );
    const needsSpace = canUseSpace(envelope);
    const command = {
      client,
      correlation,
      session,
      operation,
      replacedOperation,
      batchOperations,
      needsSpace,
      isUnsequenced: isUnsequenced(envelope),
      closedSession,
      requiredSession,
      bytes,
      replica,
      arrivedAt,
      deadline,
    };
    if (command.isUnsequenced && canCombine(command) && this.#held.tryHold(command)) return;
    const mustWait = !command.isUnsequenced && this.admission.mustWait(command);
    const canDelay = !mustWait && !command.isUnsequenced && this.#delayedConfirms.length < DELAYED_CONFIRMS_MAX;
    if (operation === LANE_CONFIRM && canDelay) {
      this.#delayConfirm(command);
      return;
    }
    this.#flushConfirms();
    if (mustWait || !this.#tryAdmit(command, envelope, arrivedAt, true)) this.admission.add(command);
  }

  #tryAdmitWaiting(command: PendingCommand, canWait: boolean): boolean {
    const revoked = this.recheckPermissions(command.client, command.bytes);
    if (revoked === null) return this.#tryAdmit(command, decodeEnvelope(command.bytes), this.#host.now(), canWait);
    rejectCommand(command, revoked);
    return true;
  }

  #cancel(command: PendingCommand, error: ConcordError): void {
    const { client, operation, bytes } = command;
    const voided = encodeUnfencedLaneVoid(decodeEnvelope(bytes));
    const envelope = decodeEnvelope(voided);
    const now = this.#host.now();
    const replacement = {
      ...command,
      client: replaceVoidError(client, error),
      operation: envelope.operation,
      replacedOperation: operation,
      needsSpace: false,
      bytes: voided,
      deadline: now + envelope.deadline_ms,
    };
    this.#tryAdmit(replacement, envelope, now, false);
  }

  /** Proposes, parks or rejects a command. Returns false if `canWait` and the command must wait for a checkpoint. */
  #tryAdmit(command: PendingCommand, envelope: Envelope, now: number, canWait: boolean): boolean {
    const { replica, bytes } = command;
    const outcome = this.#proposer.tryPropose(command, now, canWait);
    if (outcome === 'proposed') {
      replica.recallLinesEarly(this.#proposer.mustPeek(command) ? { ...envelope, ...LINE_PEEK } : envelope);
      replica.wakeWorkerEarly(envelope);
    } else if (typeof outcome === 'object') {
      if (this.parked.hasRoomFor(command))
        this.parked.add({ ...command, bytes: toOwned(bytes) }, outcome.requiredIndex);
      else rejectCommand(command, parkingError());
    }
    return outcome !== 'blocked';
  }

  /** Without this check, a delayed command could enter the log after the revocation that should have ended it. */
  recheckPermissions({ user }: Requester, envelope: Buffer): ConcordError | null {
    const error =
      user === undefined || this.#groups.coordination.suspended ? null : this.#host.checkPermissions?.(user, envelope);
    return error?.code === 'RETRY' ? null : (error ?? null);
  }

  #delayConfirm(command: PendingCommand): void {
    if (this.#delayedConfirms.length === 0) this.#confirmsDueAt = this.#host.now() + CONFIRM_DELAY_MS;
    this.#delayedConfirms.push({ ...command, bytes: Buffer.from(command.bytes) });
  }

  #flushConfirms(): void {
    if (this.#delayedConfirms.length === 0) return;
    const confirms = this.#delayedConfirms;
    this.#delayedConfirms = [];
    this.#confirmsDueAt = Number.POSITIVE_INFINITY;
    for (const command of confirms) this.#proposeOrPark(command);
  }

  #proposeOrPark(command: PendingCommand): void {
    const outcome = this.#proposer.tryPropose(command, this.#host.now());
    if (typeof outcome === 'object') this.parked.add(command, outcome.requiredIndex);
  }

  /** Proposes the confirmations of a closed connection at once, because its process may have crashed in a handler. */
  onDisconnected(client: Requester): void {
    for (const command of this.#held.firstCommandsFrom(client)) this.#proposeHeld(command);
    // No budget limits the commands of a closed connection, and its client resends them.
    for (const command of this.admission.removeAll(client)) rejectCommand(command, new ConcordError('UNREACHABLE'));
  }

  /** Proposes the held commands of a session as one log entry, or rejects each of them. */
  #proposeHeld(first: PendingCommand): void {
    for (let last = this.#held.takeLast(first); last !== undefined; last = this.#held.takeLast(first))
      this.#proposeOrPark(last);
  }

  /** Retries the waiting commands. Called when a Raft group advances, a deadline passes or a leadership ends. */
  retry(): void {
    if (this.#isIdle()) return;
    const now = this.#host.now();
    if (now >= this.#confirmsDueAt) this.#flushConfirms();
    for (const command of this.#held.firstCommandsDue(now)) this.#proposeHeld(command);
    this.#retryParked(now);
    this.admission.serve(now);
  }

  #retryParked(now: number): void {
    const delayed: PendingCommand[] = [];
    for (const command of this.parked.takeAllIfDue(now)) {
      if (command.replica.isLogFull) {
        delayed.push(command);
        continue;
      }
      const revoked = this.recheckPermissions(command.client, command.bytes);
      if (revoked === null) this.#proposeOrPark(command);
      else rejectCommand(command, revoked);
    }
    for (const command of delayed.reverse()) this.admission.add(command, 'front');
  }

  visitBudgets(visit: BudgetVisitor): void {
    visit('bytes of held commands', this.#held.bytes);
    visit('bytes of parked commands', this.parked.bytes);
  }

  /** Returns the monotonic time in ms at which `retry` next has work. */
  deadline(): number {
    if (this.#isIdle()) return Number.POSITIVE_INFINITY;
    return Math.min(this.#confirmsDueAt, this.#held.deadline(), this.admission.deadline, this.parked.deadline);
  }

  #isIdle(): boolean {
    const hasConfirms = this.#confirmsDueAt < Number.POSITIVE_INFINITY;
    return !hasConfirms && this.#held.bytes + this.parked.bytes === 0 && this.admission.isIdle;
  }
}

/** True if the leader could propose the unsequenced command now, so that it can also precede a later command. */
function canCombine({ replica, session }: PendingCommand): boolean {
  return replica.raft.isLeader && replica.machine.hasLane(session);
}

function parkingError(): ConcordError {
  const message = 'too many commands are waiting for this node to learn of their sessions: retry shortly';
  return new ConcordError('OVERLOADED', message);
}

function closedSessionOf({ operation, body }: Envelope): number {
  return operation === SESSION_CLOSE ? (readArgument('session.close', body)?.session ?? 0) : 0;
}

function backupSessionOf({ operation, body }: Envelope): number {
  if (operation === LINE_TAKE) return readArgument('line.take', body)?.backup ?? 0;
  if (operation !== LINE_GIVE) return 0;
  const lines = readArgument('line.give', body)?.lines ?? [];
  return lines.reduce((newest, line) => Math.max(newest, GIVEN_LINE.toFields(line).backup), 0);
}
