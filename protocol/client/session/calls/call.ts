/** Tracks one command from the application's call to the response: the request, its progress and its promise. */

import { decode, encode } from '../../../encoding/codec.js';
import { SHARED_BYTES_MIN } from '../../../encoding/owned-bytes.js';
import { ConcordError, type ErrorCode } from '../../../errors.js';
import { type HeapTimer, UNSET_SLOT } from '../../../platform/timer-heap.js';
import { findOperation, OPERATIONS, traitsOf } from '../../../schema/operations.js';
import type { TraceHop } from '../../../schema/trace-data.js';
import { encodeEnvelope, encodeEnvelopeInParts } from '../../../wire/envelope.js';
import type { Link, LinkRequest, NodeResponse } from '../../links/link.js';
import { onAbort } from '../abort.js';
import type { CallResponse } from '../types.js';
import { createRejecter } from './async-stack.js';
import { CallProgress } from './call-progress.js';
import type { HopTracer } from './hop-tracer.js';

export type AbandonReason = Extract<ErrorCode, 'DEADLINE' | 'CANCELLED' | 'CLOSED'>;

export interface CallOwner {
  onResponse(call: Call, response: NodeResponse, link: Link): void;
  onLost(call: Call): void;
  abandon(call: Call, reason: AbandonReason): void;
}

/** A command that carries a batch of calls, which are its members. */
export interface Carrier extends Call {
  /** Handles a member that was abandoned. Returns true if no member is left, so the batch must be abandoned too. */
  withdraw(member: Call): boolean;
}

/**
 * A command's place among the client's other commands. In an overloaded lane, an urgent command can overtake all that
 * are not. A command also waits for earlier uploads of chunked values.
 * - `ordinary`: never urgent, and waits for all uploads with its shard key.
 * - `producer`: urgent if its operation handles jobs, but waits for all uploads with its shard key.
 * - `independent`: urgent, and needs no order with other kinds of command, so those can overtake it too.
 * - An object: waits only for the uploads of commands with the same `scope`. It is urgent if its operation handles
 *   jobs, or if it is also independent.
 */
export type CommandOrder =
  'ordinary' | 'producer' | 'independent' | { readonly scope: object; readonly isIndependent?: true };

/** How a command handles cancellation, late results and the end of its session. `R` is its declared result. */
export interface CommandPolicy<R = unknown> {
  /** Receives a result that arrives after the call was cancelled or timed out. */
  readonly onLateResult?: ((response: CallResponse<R>) => void) | undefined;
  /** If true, the command goes to the leader and runs even if the caller cancels, which only stops the waiting. */
  readonly mustRun?: boolean | undefined;
  /** If true, the client sends the confirmation of a delivery before the application can process the messages. */
  readonly confirmsEagerly?: boolean | undefined;
  /** Called each time that the leader reports that the command has run and is waiting. */
  readonly onPending?: (() => void) | undefined;
  /** Called if the leader expects to end the command's wait. `hasOthers`: further commands wait for the same queue. */
  readonly onWakeup?: ((hasOthers: boolean) => void) | undefined;
  /** If true, the command is valid in any session, and is resent in the next session even if it may have run. */
  readonly spansSessions?: boolean | undefined;
  /** If true, the command gets its own log entry even if it could be part of a batch. */
  readonly isUnbatched?: boolean | undefined;
  /** Default: job handling is urgent, and waits only for the uploads of other job handling with its shard key. */
  readonly order?: CommandOrder | undefined;
  /** Called if the command must wait for uploads. `wait` resolves when the command enters its lane, or has failed. */
  readonly onUploading?: ((wait: Promise<void>) => void) | undefined;
  /** If true, the argument belongs to the application, so the command copies the values that it uploads later. */
  readonly copiesValues?: boolean | undefined;
  /** If true, a closing client still accepts the command. Default: `spansSessions`. */
  readonly runsWhileClosing?: boolean | undefined;
  /** Called when a command that has waited for uploads enters its lane. */
  readonly onUploaded?: (() => void) | undefined;
}

/** The policy of a request that resolves with its operation's result. */
export interface PlainPolicy<R = unknown> extends CommandPolicy<R> {
  readonly toResult?: undefined;
}

export interface DecodingPolicy<R = unknown, T = unknown> extends CommandPolicy<R> {
  /** Computes what the request resolves with. It runs before the response is confirmed, and before later responses. */
  readonly toResult: (response: CallResponse<R>) => T;
}

export type WaitListeners = Pick<CommandPolicy, 'onPending' | 'onWakeup' | 'order' | 'onUploaded' | 'runsWhileClosing'>;

/** Policy for the extension of a delivery, which must not wait for any upload. */
export const RENEWAL_POLICY = { order: { scope: {} } } as const;
/** Policy for a producer's call of an operation that also serves job handling. */
export const PRODUCER_POLICY: CommandPolicy = { order: 'producer' };

/** Policy for an ack or another decision about a delivery: the command is resent until the cluster responds. */
export const ACK_POLICY: CommandPolicy = { mustRun: true, spansSessions: true };

export interface CommandSpec extends CommandPolicy {
  readonly operation: number;
  /** The queue, lock or key that the command applies to, or '' for none. */
  readonly name: string;
  readonly body: Buffer;
  /** The encoded argument in parts, which saves copying a large one. `body` is then that part, and only gives the size. */
  readonly bodyParts?: readonly Buffer[] | undefined;
  /** Re-encodes `body` for each attempt, to update the remaining times in it. The length must stay about the same. */
  readonly encodeBodyAt?: ((now_ms: number) => Buffer) | undefined;
  /** The fencing token as `lock:token`, or '' if the command is not fenced. */
  readonly fence: string;
  /** Called just before the call resolves. If it throws, the call fails and the result is handled as a late result. */
  readonly onReceipt?: ((response: CallResponse) => void) | undefined;
  readonly toResult: (response: CallResponse) => unknown;
  readonly tracer?: HopTracer | undefined;
}

/**
 * The version of `CommandPolicy` and of the client's members that are not part of the public `Cluster`. Raise it if
 * they change, because the BullMQ backend can get its client from another copy of the library.
 */
export const CLIENT_INTERNALS_VERSION = 1;

/** Time that the leader has to start a command that the library sends on its own behalf. */
export const INTERNAL_COMMAND_DEADLINE_MS = 5000;
const VOID_OPERATION = OPERATIONS['lane.void'].number;
const VOID_BODY = encode([]);
const EMPTY_BODY = Buffer.alloc(0);

/** The kinds of call that share an overloaded lane. `fetch` and `handling` are urgent. */
export type CallKind = 'fetch' | 'handling' | 'add' | 'other';

function isIndependent(order: CommandOrder | undefined): boolean {
  return order === 'independent' || (typeof order === 'object' && order.isIndependent === true);
}

export function kindOf({ operation, order }: CommandSpec): CallKind {
  if (isIndependent(order)) return 'handling';
  const { handlesJobs, reservesMessages, addsJobs } = traitsOf(operation);
  if (handlesJobs && order !== 'ordinary') return reservesMessages ? 'fetch' : 'handling';
  return addsJobs ? 'add' : 'other';
}

/** The state of one command. Only the call's lane modifies its fields. */
export class Call extends CallProgress implements HeapTimer, LinkRequest {
  at_ms = Number.POSITIVE_INFINITY;
  slot = UNSET_SLOT;
  skipsGrace = false;
  operation: number;
  readonly name: string;
  body: Buffer;
  fence: string;
  /** The node to try first, or '' for no preference. */
  node: string;
  readonly started_ms: number;
  /** True if the library runs the command on its own behalf. It then follows redirects even if `follow` is false. */
  readonly isInternal: boolean;
  readonly mustRun: boolean;
  readonly confirmsEagerly: boolean;
  readonly spansSessions: boolean;
  kind: CallKind;
  /** True if later calls need not wait for this one (see `CommandOrder`). */
  readonly isIndependent: boolean;
  onPending: (() => void) | undefined;
  onWakeup: CommandPolicy['onWakeup'];
  /** True if the command's messages stay reserved until confirmed. They are requeued if the call is abandoned. */
  readonly reservesMessages: boolean;
  /** True if a message, lock or permit that arrives after the call was abandoned is released. */
  readonly releasesLateResult: boolean;

  /** The command that carries this call, once its batch is closed. */
  batch: Carrier | undefined;
  /** The last attempt confirmed receipt of the lane's responses up to this sequence number. */
  confirmedUpTo = 0;
  readonly tracer: HopTracer | undefined;
  hop: TraceHop | undefined;
  /** True once the call is abandoned and the no-op command `lane.void` is sent in its place. */
  isVoided = false;
  /** The command's rejection, which is held back from the caller until it is certain that the command did not run. */
  rejection: ConcordError | undefined;
  /** A delivered message that is held back from the caller because the session may have expired. */
  withheldMessage: unknown;
  isSettled = false;

  readonly #owner: CallOwner;
  #bodyParts: CommandSpec['bodyParts'];
  #encodeBodyAt: CommandSpec['encodeBodyAt'];
  #onReceipt: ((response: CallResponse) => void) | undefined;
  #toResult: ((response: CallResponse) => unknown) | undefined;
  #onLateResult: ((response: CallResponse) => void) | undefined;
  #hasChangedSession = false;
  #isResolving = false;
  #resolve: ((value: unknown) => void) | undefined;
  #reject: ((error: Error) => void) | undefined;
  #unsubscribeAbort: (() => void) | undefined;

  constructor(owner: CallOwner, spec: CommandSpec, started_ms: number, options: { node: string; isInternal: boolean }) {
    super();
    this.#owner = owner;
    this.operation = spec.operation;
    this.name = spec.name;
    this.body = spec.body;
    this.#bodyParts = spec.bodyParts;
    this.#encodeBodyAt = spec.encodeBodyAt;
    this.fence = spec.fence;
    this.#onReceipt = spec.onReceipt;
    this.#toResult = spec.toResult;
    this.#onLateResult = spec.onLateResult;
    this.tracer = spec.tracer;
    this.mustRun = spec.mustRun === true;
    this.confirmsEagerly = spec.confirmsEagerly === true;
    this.onPending = spec.onPending;
    this.onWakeup = spec.onWakeup;
    this.spansSessions = spec.spansSessions === true;
    this.kind = kindOf(spec);
    this.isIndependent = isIndependent(spec.order);
    this.reservesMessages = traitsOf(spec.operation).reservesMessages === true;
    this.releasesLateResult = this.reservesMessages || (spec.onLateResult !== undefined && !this.mustRun);
    this.started_ms = started_ms;
    this.node = options.node;
    this.isInternal = options.isInternal || this.mustRun;
  }

  createPromise(signal: AbortSignal | undefined): Promise<unknown> {
    if (signal !== undefined) this.#unsubscribeAbort = onAbort(signal, () => this.#owner.abandon(this, 'CANCELLED'));
    return new Promise((resolve) => this.setCallbacks(resolve, createRejecter(resolve)));
  }

  /** Sets the callbacks that settle the call. Exactly one of them is called, and only once. */
  setCallbacks(resolve: (value: unknown) => void, reject: (error: Error) => void): void {
    this.#resolve = resolve;
    this.#reject = reject;
  }

  get isUrgent(): boolean {
    return this.kind === 'fetch' || this.kind === 'handling';
  }

  get subject(): string {
    return subjectOf(this);
  }

  /** True if the library now sends the command on its own behalf: to the leader, whichever node the caller chose. */
  get isSentInternally(): boolean {
    return this.isVoided || this.isInternal || this.stage === 'pending';
  }

  /** True if the command has not run and will not: it is cancellable, and was never sent or always rejected. */
  get isDefinite(): boolean {
    return !this.mayHaveRun && !this.mustRun;
  }

  /** True if an attempt is in flight, or has ended without a definite rejection. */
  get mayHaveRun(): boolean {
    return this.isInDoubt || this.isInFlight || this.stage === 'pending' || this.batch?.mayHaveRun === true;
  }

  /** True if the call can be resent in the next session. To bound retries, only `spansSessions` calls move twice. */
  get canChangeSession(): boolean {
    if (this.spansSessions) return true;
    return this.isDefinite && !this.isInternal && !this.isSettled && !this.#hasChangedSession;
  }

  /** Marks the call as done and drops its large references, because it may stay in a send queue for a while. */
  finish(): void {
    this.markDone();
    this.body = EMPTY_BODY;
    this.#bodyParts = undefined;
    this.#encodeBodyAt = undefined;
    this.#onReceipt = undefined;
    this.#toResult = undefined;
    this.#onLateResult = undefined;
    this.onPending = undefined;
    this.onWakeup = undefined;
    this.#resolve = undefined;
    this.#reject = undefined;
  }

  override resetForNextSession(): void {
    super.resetForNextSession();
    this.#hasChangedSession = true;
  }

  /** True while the application's callbacks receive the result. They can close the client, but not abandon the call. */
  get isResolving(): boolean {
    return this.#isResolving;
  }

  /** Resolves the call, or calls `onLateResult` if it is already settled. Returns true if the caller got the result. */
  resolve(response: CallResponse): boolean {
    this.#isResolving = true;
    const isDelivered = this.#passResult(response);
    this.#isResolving = false;
    return isDelivered;
  }

  #passResult(response: CallResponse): boolean {
    if (this.isSettled) {
      this.#deliverLateResult(response);
      return false;
    }
    this.#settle();
    try {
      this.#onReceipt?.(response);
    } catch (error) {
      this.#deliverLateResult(response);
      this.#reject?.(error as Error);
      return false;
    }
    try {
      this.#resolve?.(this.#toResult?.(response));
      return true;
    } catch (error) {
      this.#reject?.(error instanceof ConcordError ? error : new ConcordError('INTERNAL', (error as Error).message));
      return false;
    }
  }

  /** Computes the caller's result without resolving the call. Use only if `toResult` has no side effects. */
  peekResult(response: CallResponse): unknown {
    try {
      return this.#toResult?.(response);
    } catch {
      // `resolve` reports the error.
      return undefined;
    }
  }

  reject(error: ConcordError): void {
    if (this.isSettled) return;
    this.#settle();
    this.#reject?.(error);
  }

  /** Encodes one attempt. The remaining time and the confirmed sequence number differ between attempts. */
  encodeAttempt(
    group: string,
    session: number,
    confirmed: number,
    now_ms: number,
    principal: string,
  ): Buffer | Buffer[] {
    const envelope = {
      group,
      session,
      lane: this.sequence,
      confirmed,
      deadline_ms: this.isSentInternally ? INTERNAL_COMMAND_DEADLINE_MS : Math.max(1, Math.floor(this.at_ms - now_ms)),
      name: this.name,
      fence: this.fence,
      principal,
      operation: this.operation,
      body: this.#encodeBodyAt?.(now_ms) ?? this.body,
    };
    const bodyParts = this.#bodyParts ?? (envelope.body.length >= SHARED_BYTES_MIN ? [envelope.body] : undefined);
    return bodyParts === undefined ? encodeEnvelope(envelope) : encodeEnvelopeInParts(envelope, bodyParts);
  }

  fire(): void {
    this.#owner.abandon(this, 'DEADLINE');
  }

  onResponse(response: NodeResponse, link: Link): void {
    this.endAttempt();
    this.#owner.onResponse(this, response, link);
  }

  onDelayed(): void {
    this.lastAttempt?.window.onDelayed(this.lastAttempt);
  }

  onLost(): void {
    this.endAttempt();
    this.#owner.onLost(this);
  }

  /** Replaces the command with `lane.void`, which only consumes its sequence number and so needs no fence. */
  convertToNoop(): void {
    this.isVoided = true;
    this.operation = VOID_OPERATION;
    this.body = VOID_BODY;
    this.#bodyParts = undefined;
    this.#encodeBodyAt = undefined;
    this.fence = '';
  }

  #deliverLateResult(response: CallResponse): void {
    try {
      this.#onLateResult?.(response);
    } catch {
      // The late result cannot be decoded, and no caller is waiting for it.
    }
  }

  #settle(): void {
    this.isSettled = true;
    this.#unsubscribeAbort?.();
    // The call can stay in a send queue, and the signal's other listeners refer to the caller's async context.
    this.#unsubscribeAbort = undefined;
  }
}

/** Returns the subject of an operation for error messages, such as `queue jobs` or `lock deploy`, or '' for none. */
export function subjectOf({ operation, name, body }: Pick<CommandSpec, 'operation' | 'name' | 'body'>): string {
  const [kind] = findOperation(operation)?.name.split('.') ?? [];
  // Operations of the coordination group have their subject's name only in the argument.
  const subjectName = name || findFirstString(decode(body));
  return subjectName ? `${kind === 'line' ? 'key' : kind} ${subjectName}` : '';
}

function findFirstString(value: unknown): string | undefined {
  if (typeof value === 'string') return value;
  if (!Array.isArray(value)) return undefined;
  for (const item of value) {
    const text = findFirstString(item);
    if (text !== undefined) return text;
  }
  return undefined;
}
