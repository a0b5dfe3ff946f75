/** One command that carries several calls. Each member keeps its own deadline, signal, result and error. */

import { CODES, ConcordError, isErrorCode } from '../../../errors.js';
import { type BatchKind, KEY_BATCH } from '../../../schema/batch-kinds.js';
import { toMemberSequence } from '../../../schema/services/key-batches.js';
import {
  BATCH_RESULT,
  type BatchFailure,
  encodeBatch,
  VOID_COMMAND,
} from '../../../schema/services/queues/queue-batches.js';
import type { CallResponse } from '../types.js';
import { Call, type CallOwner, type Carrier, type CommandSpec } from './call.js';
import { copyError, withSubject } from './call-errors.js';
import { fullResponse } from './results.js';
import { errorFromWire } from './retry-policy.js';

export interface BatchOwner {
  /** Called with a member that has its result or error. */
  finishMember(member: Call): void;
  onFinished(batch: BatchCall): void;
  /** Called if the batch has failed as a whole. Returns true if its members are now queued as separate commands. */
  trySendSeparately(batch: BatchCall, error: ConcordError): boolean;
}

export class BatchCall extends Call implements Carrier {
  /** How often the leader has refused the batch as a whole. */
  refusalCount = 0;
  readonly #batchKind: BatchKind;
  readonly #batchOwner: BatchOwner;
  /** The calls in the command, in order. A call that is abandoned after the command may have run stays in the list. */
  #members: readonly Call[];
  #waitingCount: number;
  /** The calls that were abandoned before the command could have run, and that the next attempt must leave out. */
  readonly #omitted = new Set<Call>();
  /** The body of the next attempt, or undefined if a member was abandoned since it was encoded. */
  #currentBody: Buffer | undefined;

  /** `members` must not be empty. */
  constructor(lane: CallOwner, owner: BatchOwner, kind: BatchKind, members: readonly Call[]) {
    const [{ started_ms }] = members as [Call];
    const spec: CommandSpec = {
      operation: kind.operation,
      name: '',
      body: encodeBatch(members),
      encodeBodyAt: () => this.#encodeAttempt(),
      fence: '',
      mustRun: members.some((member) => member.mustRun),
      order: members.some((member) => member.isUrgent) ? 'independent' : 'ordinary',
      toResult: fullResponse,
    };
    super(lane, spec, started_ms, { node: '', isInternal: members.some((member) => member.isInternal) });
    if (!this.isUrgent && members.some(({ kind }) => kind === 'add')) this.kind = 'add';
    this.#batchKind = kind;
    this.#batchOwner = owner;
    this.#members = members;
    this.#currentBody = spec.body;
    this.#waitingCount = members.length;
    // The batch needs no timer, because it ends with its last member. The deadline is for the envelope.
    this.at_ms = members.reduce((latest, { at_ms }) => Math.max(latest, at_ms), 0);
    for (const member of members) member.batch = this;
    this.setCallbacks(
      (response) => this.#onResult(response as CallResponse),
      (error) => this.#onError(error as ConcordError),
    );
  }

  get members(): readonly Call[] {
    return this.#members;
  }

  override finish(): void {
    super.finish();
    this.#batchOwner.onFinished(this);
  }

  withdraw(member: Call): boolean {
    if (this.mayHaveRun) member.markDone();
    else {
      this.#omitted.add(member);
      member.finish();
    }
    this.#currentBody = undefined;
    return --this.#waitingCount === 0;
  }

  /** Ends the batch and returns its remaining members as unsent calls, which are in doubt if the batch may have run. */
  unpack(mayHaveRun: boolean): Call[] {
    const members = this.#takeMembers();
    for (const member of members) member.leaveBatch(mayHaveRun);
    return members;
  }

  /**
   * Removes the commands that wait in the cluster according to the batch's result, and returns them by sequence number.
   * The call is undefined if it was abandoned.
   */
  takePendingMembers(result: unknown): [sequence: number, call: Call | undefined][] {
    if (this.#batchKind !== KEY_BATCH) return [];
    return findPendingPositions(result).map((position) => {
      const member = this.#members[position];
      const call = member?.stage === 'batched' ? member : undefined;
      if (call !== undefined) {
        call.batch = undefined;
        call.leaveBatch(true);
      }
      return [toMemberSequence(this.sequence, position), call];
    });
  }

  #takeMembers(): Call[] {
    const members = this.#members.filter(({ stage }) => stage === 'batched');
    this.#members = [];
    for (const member of members) member.batch = undefined;
    return members;
  }

  /** Positions change only while no attempt can have run, so a cached response always matches the members. */
  #encodeAttempt(): Buffer {
    if (this.#currentBody !== undefined) return this.#currentBody;
    this.#members = this.#members.filter((member) => !this.#omitted.has(member));
    this.#omitted.clear();
    this.#currentBody = encodeBatch(this.#members.map((member) => (member.stage === 'done' ? VOID_COMMAND : member)));
    return this.#currentBody;
  }

  #onResult({ value, node, group, term, index, ms }: CallResponse): void {
    const members = this.#members;
    const [outcomes, failures] = BATCH_RESULT.check(value);
    for (const failure of failures) outcomes[failure[0]] = toError(failure, members);
    if (outcomes.length !== members.length)
      throw new ConcordError('INTERNAL', `node ${node} sent a malformed response to a batch of commands`);
    // A member's `onReceipt` can abort other members, which must then count as executed.
    this.markInDoubt();
    for (let i = 0; i < members.length; i++) {
      const member = members[i] as Call;
      const outcome = outcomes[i];
      if (member.stage !== 'batched') continue;
      if (outcome instanceof ConcordError) member.reject(outcome);
      else member.resolve({ value: outcome, node, group, term, index, ms: ms + this.started_ms - member.started_ms });
      this.#batchOwner.finishMember(member);
    }
  }

  #onError(error: ConcordError): void {
    if (this.#batchOwner.trySendSeparately(this, error)) return;
    for (const member of this.#takeMembers()) {
      // Create a separate error for each call, so that its stack trace shows the caller.
      member.reject(copyError(error));
      this.#batchOwner.finishMember(member);
    }
  }
}

/** A malformed result has none, and fails the batch later. */
function findPendingPositions(result: unknown): number[] {
  const [results, failures] = Array.isArray(result) ? (result as unknown[]) : [];
  if (!Array.isArray(results) || !Array.isArray(failures) || !results.includes(null)) return [];
  const failed = new Set(failures.map((failure) => failure?.[0]));
  return [...results.keys()].filter((position) => results[position] === null && !failed.has(position));
}

/** The cached response to a retry has no error messages, so the error then has the general text of its code. */
function toError([position, code, message, details]: BatchFailure, members: readonly Call[]): ConcordError {
  const subject = members[position]?.subject ?? '';
  const text = message === '' && isErrorCode(code) ? withSubject(subject, CODES[code].meaning) : message;
  return errorFromWire(code, text, details, true);
}
