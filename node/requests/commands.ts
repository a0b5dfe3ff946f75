/** Validates client commands, and passes the valid ones to the scheduler. */
import { ConcordError } from '../../protocol/errors.js';
import { type BatchKind, findBatchKind } from '../../protocol/schema/batch-kinds.js';
import { decodeEnvelope, type Envelope } from '../../protocol/wire/envelope.js';
import type { MessageOf } from '../../protocol/wire/messages.js';
import { validateArgument } from '../engine/validate.js';
import { type Requester, sendFailure } from '../network/client.js';
import type { Groups } from '../replication/groups/groups.js';
import type { Replica } from '../replication/replicas/replica.js';
import { screenBatch } from './batch-screening.js';
import { screenReply } from './chunk-screening.js';
import { CommandScheduler, type SchedulerHost } from './command-scheduler.js';
import { findCronProblem, readCronSchedule } from './cron-check.js';
import { createSpaceCheck } from './disk-admission.js';
import { canReleaseHold, isReleasingOwnHold } from './hold-release.js';
import { encodeLaneVoid, encodeUnfencedLaneVoid, replaceVoidError } from './rejection.js';
import { checkReservedLock } from './reserved-lock.js';
import { checkArgumentVersion, checkRetired } from './version-check.js';
import { WorkBudget } from './work-budget.js';

/** Longest time that the leader spends on consecutive cron checks before it rejects further ones as OVERLOADED. */
const CRON_BURST_MS = 50;

export interface CommandHost extends SchedulerHost {
  /** Checks preconditions outside the log, such as file chunks. If there are none, returns false and skips `done`. */
  verifyPreconditions(command: Envelope, done: (error: ConcordError | null) => void): boolean;
  /** Returns an error if the valid command names file contents to which the user has not proved their access. */
  checkVoucher?(user: string | undefined, command: Envelope): ConcordError | undefined;
  /** Wraps the client of a command. Responding through the wrapper lets the node observe the outcome. */
  observeOutcome?(client: Requester, command: Envelope): Requester;
}

export class CommandHandler {
  readonly scheduler: CommandScheduler;
  /** Number of commands that were malformed, or addressed to the wrong Raft group or to one that this node lacks. */
  misdirectedCount = 0;
  readonly #host: CommandHost;
  readonly #groups: Groups;
  readonly #cronBudget = new WorkBudget(() => this.#host.now(), CRON_BURST_MS);

  constructor(host: CommandHost, groups: Groups) {
    this.#host = host;
    this.#groups = groups;
    this.scheduler = new CommandScheduler(host, groups);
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
      checkRetired(envelope.operation) ??
      validateArgument(envelope.operation, envelope.body) ??
      checkArgumentVersion(replica, envelope.operation, envelope.body) ??
      checkReservedLock(envelope) ??
      this.#host.checkVoucher?.(client.user, envelope) ??
      this.#checkSchedule(envelope, replica);
    const batchKind = findBatchKind(envelope.operation);
    if (invalid === undefined && batchKind !== undefined)
      this.#acceptBatch(client, message, envelope, batchKind, replica, denial);
    else if (invalid === undefined) {
      if (isVerified || !replica.raft.isLeader || !this.#startPreconditionCheck(client, message, envelope))
        this.scheduler.accept(client, correlation, envelope, bytes, replica);
    } else if (envelope.session === 0 || invalid.code === 'OVERLOADED') sendFailure(client, correlation, invalid);
    else {
      const voided = encodeLaneVoid(envelope);
      const reporting = replaceVoidError(client, invalid);
      this.scheduler.accept(reporting, correlation, decodeEnvelope(voided), voided, replica, envelope.operation);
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
    if (findBatchKind(operation) !== undefined && envelope.fence === '') {
      this.submit(client, message, false, error);
      return true;
    }
    if (!canReleaseHold(operation)) return false;
    if (!replica.suspended && isReleasingOwnHold(replica.machine, envelope)) this.submit(client, message);
    else {
      const voided = encodeUnfencedLaneVoid(envelope);
      const reporting = replaceVoidError(client, error);
      this.scheduler.accept(reporting, message.correlation, decodeEnvelope(voided), voided, replica, operation);
    }
    return true;
  }

  #acceptBatch(
    client: Requester,
    { correlation, envelope: bytes }: MessageOf<'command'>,
    batch: Envelope,
    kind: BatchKind,
    replica: Replica,
    denial: ConcordError | undefined,
  ): void {
    const host = this.#host;
    const screened = screenBatch(client, batch, kind, {
      replica,
      checkRouting: (command) => this.#groups.checkRouting(command),
      checkPermissions:
        denial && ((command) => (host.checkPermissions ? host.checkPermissions(batch.principal, command) : denial)),
      checkSpace: replica.raft.isLeader ? createSpaceCheck(host, replica) : undefined,
    });
    if (screened === undefined) this.scheduler.accept(client, correlation, batch, bytes, replica);
    else {
      const { client: reporting, envelope: rest, operations } = screened;
      this.scheduler.accept(reporting, correlation, decodeEnvelope(rest), rest, replica, 0, operations);
    }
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
      const failure = error ?? this.scheduler.recheckPermissions(client, retained.envelope);
      if (failure === null) this.submit(client, retained, true);
      else sendFailure(client, message.correlation, failure);
    });
    if (isAsync) retained = { ...message, envelope: Buffer.from(message.envelope) };
    return isAsync;
  }
}
