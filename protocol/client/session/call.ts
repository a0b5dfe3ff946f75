/** One command, from the call of a program to its answer: what is to be run, how far it has come, and the promise that the program waits for. */
import { type HeapTimer, UNSET_SLOT } from '../../alarms.js';
import { decode, encode } from '../../codec.js';
import { encodeEnvelope } from '../../envelope.js';
import { ConcordError, type ErrorCode } from '../../errors.js';
import { findOperation, OPERATIONS } from '../../operations.js';
import type { TraceHop } from '../../told.js';
import type { Link, LinkRequest, NodeResponse } from '../links/link.js';
import { onAbort } from './abort.js';
import { createRejecter } from './failing.js';
import type { HopTracer } from './hops.js';
import type { CallResponse } from './types.js';

/**
 * waiting: has no number, and was never sent. numbered: was sent at least once, and is not answered. pending: waits in a line of the cluster, and its
 * outcome follows. done: nothing more comes of it.
 */
export type CallStage = 'waiting' | 'numbered' | 'pending' | 'done';

/** Why a call is given up. */
export type AbandonReason = Extract<ErrorCode, 'DEADLINE' | 'CANCELLED' | 'CLOSED'>;

/** The lane of a call. */
export interface CallOwner {
  onResponse(call: Call, response: NodeResponse, link: Link): void;
  onLost(call: Call): void;
  /** The deadline has passed, or the caller has given up. */
  abandon(call: Call, reason: AbandonReason): void;
}

/** How a command is run, where it matters. */
export interface CommandPolicy {
  /** Gets a result that comes too late: the caller has given up, or was told that none came in time. */
  readonly onLateResult?: ((response: CallResponse) => void) | undefined;
  /** The command is run whatever its caller does: to give up only ends the wait for its answer. It goes to the leader. */
  readonly mustRun?: boolean | undefined;
  /** The confirmation is on its way before the caller gets what the command was given. */
  readonly confirmsEagerly?: boolean | undefined;
  /** The command means the same in any session. When one ends it goes on in the next, whether it has run or not. */
  readonly spansSessions?: boolean | undefined;
}

/** For what a program has decided about something that it was given: the command is sent until the cluster has answered. */
export const ACK_POLICY: CommandPolicy = { mustRun: true, spansSessions: true };

/** What a command is, apart from its options. */
export interface CommandSpec extends CommandPolicy {
  readonly operation: number;
  /** The queue, lock or key that the command is about; '' for none. */
  readonly name: string;
  /** The encoded argument. */
  readonly body: Buffer;
  /** Encodes the argument for each attempt, if it contains remaining times. The result must be about as long as `body`. */
  readonly encodeBodyAt?: ((now_ms: number) => Buffer) | undefined;
  /** "lock:token"; '' for a command without a fence. */
  readonly fence: string;
  /** Gets the receipt just before the caller does. If this throws, the call fails with the error, and the result counts as not taken. */
  readonly onReceipt?: ((response: CallResponse) => void) | undefined;
  /** What the caller gets of the receipt. */
  readonly toResult: (response: CallResponse) => unknown;
  /** Notes what is asked for the command. */
  readonly tracer?: HopTracer | undefined;
}

/** Time that the leader has to start a command of the library itself, ms. */
const INTERNAL_DEADLINE_MS = 5000;
const VOID_OPERATION = OPERATIONS['lane.void'].number;
const VOID_BODY = encode([]);
const EMPTY_BODY = Buffer.alloc(0);
const RESERVING_OPERATIONS: ReadonlySet<number> = new Set([
  OPERATIONS['queue.take'].number,
  OPERATIONS['queue.consume'].number,
]);

/** A call. Only its lane changes its fields. */
export class Call implements HeapTimer, LinkRequest {
  at_ms = Number.POSITIVE_INFINITY;
  slot = UNSET_SLOT;
  skipsGrace = false;
  operation: number;
  readonly name: string;
  body: Buffer;
  /** The same in every attempt. */
  fence: string;
  /** The node to try first, or ''. */
  node: string;
  readonly started_ms: number;
  /** The library runs it for itself: it follows redirects whatever the program chose. */
  readonly isInternal: boolean;
  readonly mustRun: boolean;
  readonly confirmsEagerly: boolean;
  readonly spansSessions: boolean;
  /** The messages that it is given are lent until they are confirmed. If the call is given up, they go back. */
  readonly reservesMessages: boolean;
  /** What it is given after its caller has given up goes back, lent or not. */
  readonly releasesLateResult: boolean;

  stage: CallStage = 'waiting';
  /** Its number in the lane; 0 while it has none. */
  sequence = 0;
  /** Correlation of the attempt on the wire; 0 when there is none. */
  correlation = 0;
  /** The last attempt says that every number up to this one is answered. */
  confirmedUpTo = 0;
  /** Where it was sent last. */
  link: Link | undefined;
  /** An attempt ended without an answer: the command may have run. */
  isInDoubt = false;
  /** Where attempts are noted, and the last one there; undefined for a call that nobody traces. */
  readonly tracer: HopTracer | undefined;
  hop: TraceHop | undefined;
  /** Given up: `lane.void` goes in its place from now on. */
  isVoided = false;
  /** Why the command was refused. The caller is told once it is sure that the command did not run. */
  rejection: ConcordError | undefined;
  /** What it was lent while nobody could be sure of the session. The caller does not have it yet. */
  withheldMessage: unknown;
  /** The promise is settled. */
  isSettled = false;

  readonly #owner: CallOwner;
  #encodeBodyAt: CommandSpec['encodeBodyAt'];
  #onReceipt: ((response: CallResponse) => void) | undefined;
  #toResult: ((response: CallResponse) => unknown) | undefined;
  #onLateResult: ((response: CallResponse) => void) | undefined;
  /** It was first meant for an earlier session. */
  #hasChangedSession = false;
  #resolve: ((value: unknown) => void) | undefined;
  #reject: ((error: Error) => void) | undefined;
  /** Stops listening to the signal of the caller. */
  #unsubscribeAbort: (() => void) | undefined;

  constructor(owner: CallOwner, spec: CommandSpec, started_ms: number, options: { node: string; isInternal: boolean }) {
    this.#owner = owner;
    this.operation = spec.operation;
    this.name = spec.name;
    this.body = spec.body;
    this.#encodeBodyAt = spec.encodeBodyAt;
    this.fence = spec.fence;
    this.#onReceipt = spec.onReceipt;
    this.#toResult = spec.toResult;
    this.#onLateResult = spec.onLateResult;
    this.tracer = spec.tracer;
    this.mustRun = spec.mustRun === true;
    this.confirmsEagerly = spec.confirmsEagerly === true;
    this.spansSessions = spec.spansSessions === true;
    this.reservesMessages = RESERVING_OPERATIONS.has(spec.operation);
    this.releasesLateResult = this.reservesMessages || (spec.onLateResult !== undefined && !this.mustRun);
    this.started_ms = started_ms;
    this.node = options.node;
    this.isInternal = options.isInternal || this.mustRun;
  }

  /** The promise of its answer. */
  createPromise(signal: AbortSignal | undefined): Promise<unknown> {
    if (signal !== undefined) this.#unsubscribeAbort = onAbort(signal, () => this.#owner.abandon(this, 'CANCELLED'));
    return new Promise((resolve) => this.setCallbacks(resolve, createRejecter(resolve)));
  }

  /** Exactly one of the two is called, once. */
  setCallbacks(resolve: (value: unknown) => void, reject: (error: Error) => void): void {
    this.#resolve = resolve;
    this.#reject = reject;
  }

  get subject(): string {
    return subjectOf(this);
  }

  /** The library sends the command now for itself. It goes to the leader, whatever node the caller chose. */
  get isLibraryOwned(): boolean {
    return this.isVoided || this.isInternal || this.stage === 'pending';
  }

  /** True when the command has surely not run and will not: it is not steadfast, and was never sent, or every attempt was refused. */
  get isDefinite(): boolean {
    return !this.isInDoubt && this.correlation === 0 && this.stage !== 'pending' && !this.mustRun;
  }

  /** True when the command may go on in the next session. It may do so once, so that this has an end, or always if it is lasting. */
  get canChangeSession(): boolean {
    if (this.spansSessions) return true;
    return this.isDefinite && !this.isInternal && !this.isSettled && !this.#hasChangedSession;
  }

  /** Nothing more comes of the call. It may stay in a list for a while, so it lets go of everything large. */
  finish(): void {
    this.stage = 'done';
    this.body = EMPTY_BODY;
    this.#encodeBodyAt = undefined;
    this.link = undefined;
    this.#onReceipt = undefined;
    this.#toResult = undefined;
    this.#onLateResult = undefined;
    this.#resolve = undefined;
    this.#reject = undefined;
  }

  /** The call gives up its number, and waits for another session. */
  resetForNextSession(): void {
    if (this.correlation !== 0) this.link?.forget(this.correlation);
    this.correlation = 0;
    this.isInDoubt = false;
    this.#hasChangedSession = true;
    this.stage = 'waiting';
    this.sequence = 0;
  }

  /** Gives the caller the result, or `late` if the caller was told something else before. Returns false when the caller has not taken it. */
  resolve(response: CallResponse): boolean {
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

  /** What the caller would get of a receipt. Only where `take` changes nothing. */
  peekResult(response: CallResponse): unknown {
    return this.#toResult?.(response);
  }

  /** Tells the caller an error, unless the promise is settled. */
  reject(error: ConcordError): void {
    if (this.isSettled) return;
    this.#settle();
    this.#reject?.(error);
  }

  /** The bytes of one attempt. Each attempt has less time left, and confirms more replies. */
  encodeAttempt(group: string, session: number, confirmed: number, now_ms: number, principal: string): Buffer {
    return encodeEnvelope({
      group,
      session,
      lane: this.sequence,
      confirmed,
      deadline_ms: this.isLibraryOwned ? INTERNAL_DEADLINE_MS : Math.max(1, Math.floor(this.at_ms - now_ms)),
      name: this.name,
      fence: this.fence,
      principal,
      operation: this.operation,
      body: this.#encodeBodyAt?.(now_ms) ?? this.body,
    });
  }

  fire(): void {
    this.#owner.abandon(this, 'DEADLINE');
  }

  onResponse(response: NodeResponse, link: Link): void {
    this.correlation = 0;
    this.#owner.onResponse(this, response, link);
  }

  onLost(): void {
    this.correlation = 0;
    this.#owner.onLost(this);
  }

  /** Turns the command into a `lane.void`, which uses up its number. That needs no fence. */
  convertToVoid(): void {
    this.isVoided = true;
    this.operation = VOID_OPERATION;
    this.body = VOID_BODY;
    this.#encodeBodyAt = undefined;
    this.fence = '';
  }

  #deliverLateResult(response: CallResponse): void {
    try {
      this.#onLateResult?.(response);
    } catch {
      // The result cannot be read, and nobody waits for it.
    }
  }

  #settle(): void {
    this.isSettled = true;
    this.#unsubscribeAbort?.();
  }
}

/** What an operation is about, for errors: `queue jobs` or `lock deploy`; '' when that has no name. */
export function subjectOf({ operation, name, body }: Pick<CommandSpec, 'operation' | 'name' | 'body'>): string {
  const [kind] = findOperation(operation)?.name.split('.') ?? [];
  // Operations of `c` have the name in their argument only.
  const subjectName = name || findFirstString(decode(body));
  return subjectName ? `${kind === 'line' ? 'key' : kind} ${subjectName}` : '';
}

/** The first text in a value made of lists. */
function findFirstString(value: unknown): string | undefined {
  if (typeof value === 'string') return value;
  if (!Array.isArray(value)) return undefined;
  for (const item of value) {
    const text = findFirstString(item);
    if (text !== undefined) return text;
  }
  return undefined;
}
