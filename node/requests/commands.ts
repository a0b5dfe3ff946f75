/** Validates client commands and proposes them, once this node has checked that their sessions are open. */

import { ConcordError } from '../../protocol/errors.js';
import { findOperation, OPERATIONS, traitsOf } from '../../protocol/schema/operations.js';
import { CACHE_SESSION_TTL_MS, GIVEN_LINE } from '../../protocol/schema/services/cache.js';
import { decodeEnvelope, type Envelope, encodeEnvelope } from '../../protocol/wire/envelope.js';
import type { MessageOf } from '../../protocol/wire/messages.js';
import type { PressureController } from '../checkpoints/pressure-controller.js';
import { NULL_VALUE, readArgument } from '../engine/fast-codec.js';
import {
  ENTRY_KINDS,
  encodeChunkReaderEntry,
  encodeCombinedCommandEntry,
  encodeFirstCommandEntry,
} from '../engine/log-entries.js';
import { RULES_V8 } from '../engine/rules.js';
import type { LogPosition } from '../engine/service.js';
import { isUnsequenced, UNSEQUENCED_SINCE } from '../engine/unsequenced.js';
import { validateArgument } from '../engine/validate.js';
import type { Groups } from '../groups/groups.js';
import { type Requester, sendFailure } from '../network/client.js';
import { outdatedMemberError } from '../network/entry-versions.js';
import type { Proposal } from '../raft/types.js';
import { type CommandWaiter, type Replica, toProposal } from '../replicas/replica.js';
import { LINE_PEEK } from '../services/cache/line-request.js';
import { DEFERRED_CLOSE_SINCE, SESSION_USER_SINCE } from '../services/sessions/sessions.js';
import { REQUEST_OUTCOMES } from '../stats/request-counts.js';
import { type Admission, KEY_PRESSURE } from '../storage/disk-reserve.js';
import { AdmissionControl } from './admission.js';
import { screenBatch } from './batch-screening.js';
import { isUncachedKey } from './bullmq-keys.js';
import { screenReply } from './chunk-screening.js';
import { findCronProblem, readCronSchedule } from './cron-check.js';
import { HeldCommands } from './held-commands.js';
import { canReleaseHold, isReleasingOwnHold } from './hold-release.js';
import { checkKeyGrowth } from './key-growth.js';
import { withLeaderHint } from './redirects.js';
import { encodeLaneVoid, encodeUnfencedLaneVoid, replaceVoidError } from './rejection.js';
import { checkReservedLock } from './reserved-lock.js';
import { canUseSpace, type SpaceUse, spaceUseOf } from './space-use.js';
import { checkArgumentVersion } from './version-check.js';
import { WorkBudget } from './work-budget.js';

const SESSION_OPEN = OPERATIONS['session.open'].number;
const SESSION_CLOSE = OPERATIONS['session.close'].number;
const LINE_TAKE = OPERATIONS['line.take'].number;
const LINE_PEEK_SINCE = OPERATIONS['line.peek'].since;
const LINE_GIVE = OPERATIONS['line.give'].number;
const LANE_CONFIRM = OPERATIONS['lane.confirm'].number;
const QUEUE_DEQUEUE = OPERATIONS['queue.dequeue'].number;
const QUEUE_BATCH = OPERATIONS['queue.batch'].number;

/** How long a `lane.confirm`, which no caller awaits, is delayed to share a disk sync with the next command. */
const CONFIRM_DELAY_MS = 10;
const DELAYED_CONFIRMS_MAX = 1024;
/** Longest time that the leader spends on consecutive cron checks before it rejects further ones as OVERLOADED. */
const CRON_BURST_MS = 50;

/** Maximum number of commands that wait for this node's replica of group `c` to learn of their sessions. */
export const PARKED_MAX = 16_384;
/** Maximum total size of commands that wait for this node to learn of their sessions, possibly until their deadline. */
export const PARKED_BYTES_MAX = 64 << 20;

export interface CommandHost {
  now(): number;
  /** True while the Raft group lacks the disk space for commands that add data. */
  lacksSpace(replica: Replica): boolean;
  /** Returns the Raft group's `KEY_PRESSURE`. */
  keyPressureOf(replica: Replica): number;
  /** Accounts for the disk space of a command that adds data and is about to be proposed. */
  admitCommand(bytes: number): Admission;
  readonly pressure: Pick<PressureController, 'isExhausted' | 'admitFinishing'>;
  notLeaderError(replica: Replica): ConcordError;
  /** Checks preconditions outside the log, such as file chunks. If there are none, returns false and skips `done`. */
  verifyPreconditions(command: Envelope, done: (error: ConcordError | null) => void): boolean;
  /** Rechecks the permissions for a command that was delayed at this node. Returns null if it is still allowed. */
  checkPermissions?(user: string, envelope: Buffer): ConcordError | null;
  /** Wraps the client of a command. Responding through the wrapper lets the node observe the outcome. */
  observeOutcome?(client: Requester, command: Envelope): Requester;
}

interface PendingCommand {
  readonly client: Requester;
  readonly correlation: number;
  readonly session: number;
  readonly operation: number;
  /** The operation of the rejected command that this `lane.void` replaces, or 0. */
  readonly replacedOperation: number;
  readonly needsSpace: boolean;
  readonly isUnsequenced: boolean;
  /** The session that this command closes, or 0. */
  readonly closedSession: number;
  /**
   * The newest session that the command refers to and that this node must know before it proposes, or 0. A backup
   * replica must exist so that its end is detected later, and closing a session depends on whether it is a cache.
   */
  readonly requiredSession: number;
  readonly bytes: Buffer;
  readonly replica: Replica;
  /** Arrival time, in monotonic ms. */
  readonly arrivedAt: number;
  /** Monotonic time in ms by which the command must be proposed. */
  readonly deadline: number;
}

/** Returned in place of a log index if the command was rejected, and so is neither parked nor proposed. */
const REJECTED_INDEX = -1;
/** Returned in place of a log index if the command must wait for a checkpoint. */
const BLOCKED_INDEX = -2;

interface ParkedCommand {
  readonly command: PendingCommand;
  /** The log index of group `c` that this node must reach before it proposes the command. */
  readonly requiredIndex: number;
}

export class CommandHandler {
  readonly #host: CommandHost;
  readonly #groups: Groups;
  readonly #coordination: Replica;
  /** Number of commands that were malformed, or addressed to the wrong Raft group or to one that this node lacks. */
  misdirectedCount = 0;
  #parked: ParkedCommand[] = [];
  /** `lane.confirm` commands that wait to share a log write with the next command. */
  #delayedConfirms: PendingCommand[] = [];
  #confirmsDueAt = Number.POSITIVE_INFINITY;
  readonly #held = new HeldCommands<PendingCommand>();
  readonly admission = new AdmissionControl<PendingCommand>({
    tryAdmit: (command, canWait) => this.#tryAdmitWaiting(command, canWait),
    cancel: (command, error) => this.#cancel(command, error),
  });
  parkedBytes = 0;
  /** The highest log index of group `c` for which this node has requested a read index. */
  #highestRequestedIndex = 0;
  readonly #cronBudget = new WorkBudget(() => this.#host.now(), CRON_BURST_MS);

  constructor(host: CommandHost, groups: Groups) {
    this.#host = host;
    this.#groups = groups;
    this.#coordination = groups.coordination;
  }

  /** Always responds to the client, immediately or later. `denial` is set for a batch that lacks a permission. */
  submit(client: Requester, message: MessageOf<'command'>, isVerified = false, denial?: ConcordError): void {
    const { correlation, envelope: bytes } = message;
    let envelope: Envelope;
    try {
      envelope = decodeEnvelope(bytes);
    } catch (error) {
      this.misdirectedCount++;
      sendFailure(
        client,
        correlation,
        new ConcordError('INVALID', `invalid command envelope: ${(error as Error).message}`),
      );
      return;
    }
    if (envelope.session !== 0) client.noteSession?.(envelope.session);
    if (!isVerified) client = this.#host.observeOutcome?.(client, envelope) ?? client;
    const { group } = envelope;
    const replica = this.#groups.replica(group);
    if (replica === undefined) {
      this.misdirectedCount++;
      sendFailure(client, correlation, new ConcordError('NO_SUCH_GROUP', `this node has no Raft group ${group}`));
      return;
    }
    const routingError = this.#groups.checkRouting(envelope);
    if (routingError !== undefined) {
      this.misdirectedCount++;
      sendFailure(client, correlation, routingError);
      return;
    }
    if (envelope.fence !== '') screenReply(client, correlation, envelope, replica);
    const invalid =
      validateArgument(envelope.operation, envelope.body) ??
      checkArgumentVersion(replica, envelope.operation, envelope.body) ??
      checkReservedLock(envelope) ??
      this.#checkSchedule(envelope, replica);
    if (invalid === undefined && envelope.operation === QUEUE_BATCH)
      this.#acceptBatch(client, message, envelope, replica, denial);
    else if (invalid === undefined) {
      if (isVerified || !replica.raft.isLeader || !this.#startPreconditionCheck(client, message, envelope))
        this.#accept(client, correlation, envelope, bytes, replica);
    } else if (envelope.session === 0 || invalid.code === 'OVERLOADED') sendFailure(client, correlation, invalid);
    else {
      const voided = encodeLaneVoid(envelope);
      this.#accept(
        replaceVoidError(client, invalid),
        correlation,
        decodeEnvelope(voided),
        voided,
        replica,
        envelope.operation,
      );
    }
  }

  /**
   * Handles a forbidden command that can end a hold: runs it if it only releases what its session holds, and otherwise
   * consumes its sequence number. Returns false for all other commands, which the caller must reject.
   */
  submitForbidden(client: Requester, message: MessageOf<'command'>, error: ConcordError): boolean {
    let envelope: Envelope;
    try {
      envelope = decodeEnvelope(message.envelope);
    } catch {
      return false;
    }
    const { group, session, operation, principal } = envelope;
    const replica = this.#groups.replica(group);
    if (replica === undefined || session === 0 || principal !== client.user) return false;
    // The commands of a batch are checked one by one. A fencing token would apply even if all of them were rejected.
    if (operation === QUEUE_BATCH && envelope.fence === '') {
      this.submit(client, message, false, error);
      return true;
    }
    if (!canReleaseHold(operation)) return false;
    if (!replica.suspended && isReleasingOwnHold(replica.machine, envelope)) this.submit(client, message);
    else {
      const voided = encodeUnfencedLaneVoid(envelope);
      const reporting = replaceVoidError(client, error);
      this.#accept(reporting, message.correlation, decodeEnvelope(voided), voided, replica, operation);
    }
    return true;
  }

  #acceptBatch(
    client: Requester,
    { correlation, envelope: bytes }: MessageOf<'command'>,
    batch: Envelope,
    replica: Replica,
    denial: ConcordError | undefined,
  ): void {
    const host = this.#host;
    const screened = screenBatch(client, batch, {
      replica,
      checkRouting: (command) => this.#groups.checkRouting(command),
      checkPermissions:
        denial && ((command) => (host.checkPermissions ? host.checkPermissions(batch.principal, command) : denial)),
      checkSpace:
        replica.raft.isLeader && host.lacksSpace(replica)
          ? (command) => this.#checkReserve(spaceUseOf(command, replica), replica)
          : undefined,
    });
    if (screened === undefined) this.#accept(client, correlation, batch, bytes, replica);
    else
      this.#accept(
        screened.client,
        correlation,
        decodeEnvelope(screened.envelope),
        screened.envelope,
        replica,
        QUEUE_BATCH,
      );
  }

  /** Proposes, delays or parks a valid command. `replaces` is the operation that this `lane.void` replaces, or 0. */
  #accept(
    client: Requester,
    correlation: number,
    envelope: Envelope,
    bytes: Buffer,
    replica: Replica,
    replacedOperation = 0,
  ): void {
    const { session, operation, deadline_ms } = envelope;
    const arrivedAt = this.#host.now();
    const deadline = arrivedAt + deadline_ms;
    const closedSession = closedSessionOf(envelope);
    // A session ID is a log index of group `c`, so a number beyond the end of that log cannot be a session.
    const requiredSession = Math.max(
      closedSession > 0 ? Math.min(closedSession, this.#coordination.raft.log.last) : backupSessionOf(envelope),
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
    const revoked = this.#recheckPermissions(command.client, command.bytes);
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
    const requiredIndex = this.#tryPropose(command, now, canWait);
    if (requiredIndex < 0) return requiredIndex === REJECTED_INDEX;
    if (requiredIndex === 0) {
      replica.recallLinesEarly(this.#mustPeek(command) ? { ...envelope, ...LINE_PEEK } : envelope);
      replica.wakeWorkerEarly(envelope);
      return true;
    }
    if (this.#parked.length >= PARKED_MAX || this.parkedBytes + bytes.length > PARKED_BYTES_MAX)
      rejectCommand(
        command,
        new ConcordError(
          'OVERLOADED',
          'too many commands are waiting for this node to learn of their sessions: retry shortly',
        ),
      );
    // Copy the bytes, because they are a slice of the socket's read buffer, which would otherwise stay in memory.
    else this.#park({ ...command, bytes: Buffer.from(bytes) }, requiredIndex);
    return true;
  }

  /** Only the leader checks a cron expression, never a state machine, because time zone data differs between nodes. */
  #checkSchedule({ operation, name, body }: Envelope, replica: Replica): ConcordError | undefined {
    const argument = replica.raft.isLeader ? readCronSchedule(operation, body) : undefined;
    if (argument === undefined) return undefined;
    if (this.#cronBudget.isExhausted)
      return new ConcordError('OVERLOADED', 'too many cron expressions are being validated: retry shortly');
    const reason = this.#cronBudget.spend(() => findCronProblem(replica, name, argument));
    return reason === undefined ? undefined : new ConcordError('INVALID', reason);
  }

  /** Returns true if an asynchronous check has started, which later submits or rejects the command. */
  #startPreconditionCheck(client: Requester, message: MessageOf<'command'>, command: Envelope): boolean {
    let retained = message;
    const isAsync = this.#host.verifyPreconditions(command, (error) => {
      const failure = error ?? this.#recheckPermissions(client, retained.envelope);
      if (failure === null) this.submit(client, retained, true);
      else sendFailure(client, message.correlation, failure);
    });
    if (isAsync) retained = { ...message, envelope: Buffer.from(message.envelope) };
    return isAsync;
  }

  /** Without this check, a delayed command could enter the log after the revocation that should have ended it. */
  #recheckPermissions({ user }: Requester, envelope: Buffer): ConcordError | null {
    const error =
      user === undefined || this.#coordination.suspended ? null : this.#host.checkPermissions?.(user, envelope);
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
    const requiredIndex = this.#tryPropose(command);
    if (requiredIndex > 0) this.#park(command, requiredIndex);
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

  /**
   * Retries the parked and waiting commands. Called when a Raft group advances, a deadline passes or a leadership ends.
   */
  retry(): void {
    const now = this.#host.now();
    this.#retryParked(now);
    this.admission.serve(now);
  }

  #retryParked(now: number): void {
    const { readableIndex } = this.#coordination;
    if (now >= this.#confirmsDueAt) this.#flushConfirms();
    for (const command of this.#held.firstCommandsDue(now)) this.#proposeHeld(command);
    const isDue = ({ command: { deadline, replica }, requiredIndex }: ParkedCommand) =>
      requiredIndex <= readableIndex || deadline <= now || !replica.raft.isLeader;
    if (!this.#parked.some(isDue)) return;
    const parked = this.#parked;
    this.#parked = [];
    this.parkedBytes = 0;
    // Retry in order of arrival, because the commands of a session must not overtake each other.
    const delayed: PendingCommand[] = [];
    for (const { command } of parked) {
      if (command.replica.isLogFull) {
        delayed.push(command);
        continue;
      }
      const revoked = this.#recheckPermissions(command.client, command.bytes);
      const requiredIndex = revoked === null ? this.#tryPropose(command) : rejectCommand(command, revoked);
      if (requiredIndex > 0) this.#park(command, requiredIndex);
    }
    for (const command of delayed.reverse()) this.admission.add(command, 'front');
  }

  /** Returns the monotonic time in ms at which `retry` next has work. */
  deadline(): number {
    const confirmsDueAt = Math.min(this.#confirmsDueAt, this.#held.deadline(), this.admission.deadline);
    return this.#parked.reduce((earliest, { command }) => Math.min(earliest, command.deadline), confirmsDueAt);
  }

  get parkedCount(): number {
    return this.#parked.length;
  }

  /**
   * Returns 0 if it proposed the command, `REJECTED_INDEX`, `BLOCKED_INDEX` (only if `canWait`), or the index of group
   * `c` that this node must reach first.
   */
  #tryPropose(command: PendingCommand, now = this.#host.now(), canWait = false): number {
    const {
      client,
      correlation,
      session,
      operation,
      replacedOperation,
      needsSpace,
      requiredSession,
      bytes,
      replica,
      arrivedAt,
      deadline,
    } = command;
    const { machine, raft } = replica;
    const notLeader = () => this.#host.notLeaderError(replica);
    const onFailure = (error: ConcordError) => sendFailure(client, correlation, withLeaderHint(error, notLeader));
    // The client of a rejected command is a wrapper, which must not become the connection of the session.
    const attachedSession = replacedOperation === 0 ? session : 0;
    const waiter = {
      client,
      correlation,
      session: attachedSession,
      operation: replacedOperation || operation,
      arrivedAt,
      reject: onFailure,
    };
    const hasLane = session === 0 || machine.hasLane(session);
    // For a session's first command in this group, this node's replica of group `c` must show that the session is open.
    const knownIndex = this.#coordination.readableIndex;
    const requiredIndex = Math.max(requiredSession, hasLane ? 0 : Math.max(session, machine.sessionSweepIndex));
    const remaining_ms = deadline - now;
    const version = this.#requiredEntryVersion(command);
    const outdated = replica.findOutdatedMember(version);
    if (!raft.isLeader) return rejectCommand(command, notLeader());
    if (outdated !== '') return rejectCommand(command, outdatedMemberError(outdated));
    if (remaining_ms < 0 || (remaining_ms === 0 && requiredIndex > knownIndex)) {
      const timeout = `timed out waiting for this node to learn of session ${Math.max(session, requiredSession)}`;
      const cause = `: this node, the leader of Raft group ${raft.id}, is cut off from Raft group ${this.#coordination.raft.id}`;
      const message = timeout + (this.#coordination.raft.leader === '' ? cause : '');
      return rejectCommand(command, new ConcordError('DEADLINE', message));
    }
    if (requiredIndex > knownIndex) return requiredIndex;
    if (this.#mustPeek(command)) {
      const peek = encodeEnvelope({ ...decodeEnvelope(bytes), ...LINE_PEEK });
      return this.#tryPropose({ ...command, operation: LINE_PEEK.operation, bytes: peek }, now);
    }
    if (client.user !== undefined && session > 0 && this.#groups.sessions.userOf(session) !== client.user)
      return rejectCommand(command, this.#ownershipError(session, client.user));
    const spaceError = needsSpace ? this.#admit(command) : undefined;
    if (spaceError === 'backlog') return canWait ? BLOCKED_INDEX : rejectCommand(command, backlogError());
    if (spaceError !== undefined) return rejectCommand(command, spaceError);
    const held = hasLane ? this.#held.takeAll(command) : undefined;
    if (held !== undefined) proposeCombined(held, command, waiter, version);
    else if (hasLane) propose(command, { kind: ENTRY_KINDS.command, payload: bytes, version }, waiter);
    else if (this.#groups.sessions.isOpen(session))
      propose(command, toProposal(encodeFirstCommandEntry(knownIndex, bytes), version), waiter);
    else return rejectCommand(command, new ConcordError('SESSION_EXPIRED', `session ${session} has ended`));
    return 0;
  }

  /**
   * True for a `line.take` that must not be granted. A cache that misses a recall serves its copy until its lease ends,
   * so a writer would wait for the session's whole TTL. Only group `c` stores the TTL, so the shard cannot decide this.
   * Some keys of BullMQ are never granted, whatever the TTL.
   */
  #mustPeek({ operation, session, replica, bytes }: PendingCommand): boolean {
    return (
      operation === LINE_TAKE &&
      ((this.#groups.sessions.find(session)?.ttl_ms ?? 0) > CACHE_SESSION_TTL_MS ||
        (!replica.suspended && isUncachedKey(replica.machine, decodeEnvelope(bytes).name))) &&
      replica.findOutdatedMember(LINE_PEEK_SINCE) === ''
    );
  }

  /** Accounts for the command's disk space, or returns an error. Its effect matters only if new data would not fit. */
  #admit({ replica, bytes }: PendingCommand): ConcordError | 'backlog' | undefined {
    const host = this.#host;
    const lacksSpace = host.lacksSpace(replica);
    const keyPressure = host.keyPressureOf(replica);
    if (!lacksSpace && keyPressure >= KEY_PRESSURE.backlog) {
      const refusal = checkKeyGrowth(decodeEnvelope(bytes), replica, keyPressure);
      if (refusal !== undefined) return refusal;
    }
    const admission = lacksSpace ? undefined : host.admitCommand(bytes.length);
    if (admission === 'admitted') return undefined;
    const use = spaceUseOf(decodeEnvelope(bytes), replica);
    if (use === 'none') return undefined;
    if (use === 'new' && admission === 'backlog') return 'backlog';
    const refusal = this.#checkReserve(use, replica);
    return refusal ?? (host.pressure.admitFinishing(replica, bytes.length) === 'admitted' ? undefined : 'backlog');
  }

  #checkReserve(use: SpaceUse, replica: Replica): ConcordError | undefined {
    const isRefused = use === 'new' || (use === 'finishing' && this.#host.pressure.isExhausted(replica));
    return isRefused ? noSpaceError(replica) : undefined;
  }

  #ownershipError(session: number, user: string): ConcordError {
    if (!this.#groups.sessions.isOpen(session))
      return new ConcordError('SESSION_EXPIRED', `session ${session} has ended`);
    return new ConcordError('FORBIDDEN', `session ${session} does not belong to user ${user}`);
  }

  #requiredEntryVersion({ client, operation, session, closedSession, isUnsequenced }: PendingCommand): number {
    if (isUnsequenced) return UNSEQUENCED_SINCE;
    if (operation === SESSION_OPEN && client.user !== undefined) return SESSION_USER_SINCE;
    return closedSession > 0 && this.#groups.sessions.shouldDeferClose(closedSession, session)
      ? DEFERRED_CLOSE_SINCE
      : (findOperation(operation)?.operation.since ?? 1);
  }

  #park(command: PendingCommand, requiredIndex: number): void {
    this.#parked.push({ command, requiredIndex });
    this.parkedBytes += command.bytes.length;
    this.#requestReadIndex(requiredIndex, command.deadline);
  }

  // Requesting a read index gets the commit index of group `c` immediately, instead of with the next heartbeat.
  #requestReadIndex(requiredIndex: number, deadline: number): void {
    if (requiredIndex <= this.#highestRequestedIndex) return;
    this.#highestRequestedIndex = requiredIndex;
    this.#coordination.confirmRead(deadline, () => {});
  }
}

/** True if the leader could propose the unsequenced command now, so that it can also precede a later command. */
function canCombine({ replica, session }: PendingCommand): boolean {
  return (
    replica.raft.isLeader && replica.machine.hasLane(session) && replica.findOutdatedMember(UNSEQUENCED_SINCE) === ''
  );
}

/** Only the connection shows whether a consumer can download chunks, so the leader logs that once for each session. */
function propose(
  { client, session, operation, replica }: PendingCommand,
  proposal: Proposal,
  waiter: CommandWaiter,
): void {
  const isNewReader =
    client.acceptsChunkedValues &&
    (traitsOf(operation).reservesMessages || operation === QUEUE_DEQUEUE) &&
    !replica.machine.isChunkReader(session) &&
    replica.findOutdatedMember(RULES_V8) === '';
  if (isNewReader) {
    const entry = encodeChunkReaderEntry(Buffer.concat([Buffer.of(proposal.kind), proposal.payload]));
    replica.propose(toProposal(entry, Math.max(proposal.version ?? 1, RULES_V8)), waiter);
  } else replica.propose(proposal, waiter);
}

/** Proposes unsequenced commands and the next command of their session as one log entry. */
function proposeCombined(
  held: readonly PendingCommand[],
  command: PendingCommand,
  waiter: CommandWaiter,
  version: number,
): void {
  const { replica, bytes } = command;
  const entry = encodeCombinedCommandEntry([...held.map((command) => command.bytes), bytes]);
  const onApplied = ({ term, index }: LogPosition) => {
    for (const { client, correlation, operation } of held) {
      replica.counts.commands.increment(operation, REQUEST_OUTCOMES.done);
      client.respond({ kind: 'reply', correlation, group: replica.raft.id, term, index, ok: true, result: NULL_VALUE });
    }
  };
  const reject = (error: ConcordError) => {
    for (const command of held) rejectCommand(command, error);
    waiter.reject(error);
  };
  propose(command, toProposal(entry, Math.max(version, UNSEQUENCED_SINCE)), { ...waiter, onApplied, reject });
}

function noSpaceError({ raft }: Replica): ConcordError {
  return new ConcordError('NO_SPACE', `too few replicas of Raft group ${raft.id} have free disk space`);
}

function backlogError(): ConcordError {
  return new ConcordError('OVERLOADED', 'the leader has little disk space and is freeing its log: retry shortly');
}

function closedSessionOf({ operation, body }: Envelope): number {
  return operation === SESSION_CLOSE ? (readArgument('session.close', body)?.session ?? 0) : 0;
}

function backupSessionOf({ operation, body }: Envelope): number {
  if (operation === LINE_TAKE) return readArgument('line.take', body)?.backup ?? 0;
  if (operation !== LINE_GIVE) return 0;
  const lines = readArgument('line.give', body) ?? [];
  return lines.reduce((newest, line) => Math.max(newest, GIVEN_LINE.toFields(line).backup), 0);
}

function rejectCommand(
  { client, correlation, operation, replica }: PendingCommand,
  error: ConcordError,
): typeof REJECTED_INDEX {
  replica.counts.commands.increment(operation, REQUEST_OUTCOMES.failed);
  sendFailure(client, correlation, error);
  return REJECTED_INDEX;
}
