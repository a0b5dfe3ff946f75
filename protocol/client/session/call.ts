/** One command, from the call of a program to its answer: what is to be run, how far it has come, and the promise that the program waits for. */
import { type HeapTimer, UNSET_SLOT } from '../../alarms.js';
import { decode, encode } from '../../codec.js';
import { encodeEnvelope } from '../../envelope.js';
import { ConcordError, type ErrorCode } from '../../errors.js';
import { findOperation, OPERATIONS } from '../../operations.js';
import type { TraceHop } from '../../told.js';
import type { Link, LinkRequest, NodeResponse } from '../links/link.js';
import { onAbort } from './abort.js';
import { rejecter } from './failing.js';
import type { Hops } from './hops.js';
import type { CallResponse } from './types.js';

/**
 * waiting: has no number, and was never sent. numbered: was sent at least once, and is not answered. pending: waits in a line of the cluster, and its
 * outcome follows. done: nothing more comes of it.
 */
export type Stage = 'waiting' | 'numbered' | 'pending' | 'done';

/** Why a call is given up. */
export type GivenUp = Extract<ErrorCode, 'DEADLINE' | 'CANCELLED' | 'CLOSED'>;

/** The lane of a call. */
export interface Keeper {
  answered(call: Call, answer: NodeResponse, link: Link): void;
  lost(call: Call): void;
  /** The deadline has passed, or the caller has given up. */
  abandon(call: Call, why: GivenUp): void;
}

/** How a command is run, where it matters. */
export interface Manner {
  /** Gets a result that comes too late: the caller has given up, or was told that none came in time. */
  readonly late?: ((receipt: CallResponse) => void) | undefined;
  /** The command is run whatever its caller does: to give up only ends the wait for its answer. It goes to the leader. */
  readonly steadfast?: boolean | undefined;
  /** The confirmation is on its way before the caller gets what the command was given. */
  readonly prompt?: boolean | undefined;
  /** The command means the same in any session. When one ends it goes on in the next, whether it has run or not. */
  readonly lasting?: boolean | undefined;
}

/** For what a program has decided about something that it was given: the command is sent until the cluster has answered. */
export const SAYING: Manner = { steadfast: true, lasting: true };

/** What a command is, apart from its options. */
export interface Task extends Manner {
  readonly operation: number;
  /** The queue, lock or key that the command is about; '' for none. */
  readonly name: string;
  /** The encoded argument. */
  readonly body: Buffer;
  /** Encodes the argument for each attempt, if it contains remaining times. The result must be about as long as `body`. */
  readonly bodyAt?: ((now_ms: number) => Buffer) | undefined;
  /** "lock:token"; '' for a command without a fence. */
  readonly fence: string;
  /** Gets the receipt just before the caller does. If this throws, the call fails with the error, and the result counts as not taken. */
  readonly onReceipt?: ((receipt: CallResponse) => void) | undefined;
  /** What the caller gets of the receipt. */
  readonly take: (receipt: CallResponse) => unknown;
  /** Notes what is asked for the command. */
  readonly hops?: Hops | undefined;
}

/** Time that the leader has to start a command of the library itself, ms. */
const OWN_MS = 5000;
const VOID = OPERATIONS['lane.void'].number;
const VOID_BODY = encode([]);
const NOTHING = Buffer.alloc(0);
const LENDING: ReadonlySet<number> = new Set([OPERATIONS['queue.take'].number, OPERATIONS['queue.consume'].number]);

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
  readonly internal: boolean;
  readonly steadfast: boolean;
  readonly prompt: boolean;
  readonly lasting: boolean;
  /** The messages that it is given are lent until they are confirmed. If the call is given up, they go back. */
  readonly borrows: boolean;
  /** What it is given after its caller has given up goes back, lent or not. */
  readonly returns: boolean;

  stage: Stage = 'waiting';
  /** Its number in the lane; 0 while it has none. */
  number = 0;
  /** Correlation of the attempt on the wire; 0 when there is none. */
  correlation = 0;
  /** The last attempt says that every number up to this one is answered. */
  confirms = 0;
  /** Where it was sent last. */
  link: Link | undefined;
  /** An attempt ended without an answer: the command may have run. */
  doubt = false;
  /** Where attempts are noted, and the last one there; undefined for a call that nobody traces. */
  readonly hops: Hops | undefined;
  hop: TraceHop | undefined;
  /** Given up: `lane.void` goes in its place from now on. */
  void = false;
  /** Why the command was refused. The caller is told once it is sure that the command did not run. */
  verdict: ConcordError | undefined;
  /** What it was lent while nobody could be sure of the session. The caller does not have it yet. */
  unsure: unknown;
  /** The promise is settled. */
  settled = false;

  readonly #keeper: Keeper;
  #bodyAt: Task['bodyAt'];
  #onReceipt: ((receipt: CallResponse) => void) | undefined;
  #take: ((receipt: CallResponse) => unknown) | undefined;
  #late: ((receipt: CallResponse) => void) | undefined;
  /** It was first meant for an earlier session. */
  #renewed = false;
  #resolve: ((value: unknown) => void) | undefined;
  #reject: ((error: Error) => void) | undefined;
  /** Stops listening to the signal of the caller. */
  #ignore: (() => void) | undefined;

  constructor(keeper: Keeper, task: Task, started_ms: number, options: { node: string; internal: boolean }) {
    this.#keeper = keeper;
    this.operation = task.operation;
    this.name = task.name;
    this.body = task.body;
    this.#bodyAt = task.bodyAt;
    this.fence = task.fence;
    this.#onReceipt = task.onReceipt;
    this.#take = task.take;
    this.#late = task.late;
    this.hops = task.hops;
    this.steadfast = task.steadfast === true;
    this.prompt = task.prompt === true;
    this.lasting = task.lasting === true;
    this.borrows = LENDING.has(task.operation);
    this.returns = this.borrows || (task.late !== undefined && !this.steadfast);
    this.started_ms = started_ms;
    this.node = options.node;
    this.internal = options.internal || this.steadfast;
  }

  /** The promise of its answer. */
  promise(signal: AbortSignal | undefined): Promise<unknown> {
    if (signal !== undefined) this.#ignore = onAbort(signal, () => this.#keeper.abandon(this, 'CANCELLED'));
    return new Promise((resolve) => this.tell(resolve, rejecter(resolve)));
  }

  /** Exactly one of the two is called, once. */
  tell(resolve: (value: unknown) => void, reject: (error: Error) => void): void {
    this.#resolve = resolve;
    this.#reject = reject;
  }

  get subject(): string {
    return subjectOf(this);
  }

  /** The library sends the command now for itself. It goes to the leader, whatever node the caller chose. */
  get own(): boolean {
    return this.void || this.internal || this.stage === 'pending';
  }

  /** True when the command has surely not run and will not: it is not steadfast, and was never sent, or every attempt was refused. */
  get never(): boolean {
    return !this.doubt && this.correlation === 0 && this.stage !== 'pending' && !this.steadfast;
  }

  /** True when the command may go on in the next session. It may do so once, so that this has an end, or always if it is lasting. */
  get mayChangeSession(): boolean {
    if (this.lasting) return true;
    return this.never && !this.internal && !this.settled && !this.#renewed;
  }

  /** Nothing more comes of the call. It may stay in a list for a while, so it lets go of everything large. */
  finish(): void {
    this.stage = 'done';
    this.body = NOTHING;
    this.#bodyAt = undefined;
    this.link = undefined;
    this.#onReceipt = undefined;
    this.#take = undefined;
    this.#late = undefined;
    this.#resolve = undefined;
    this.#reject = undefined;
  }

  /** The call gives up its number, and waits for another session. */
  renew(): void {
    if (this.correlation !== 0) this.link?.forget(this.correlation);
    this.correlation = 0;
    this.doubt = false;
    this.#renewed = true;
    this.stage = 'waiting';
    this.number = 0;
  }

  /** Gives the caller the result, or `late` if the caller was told something else before. Returns false when the caller has not taken it. */
  resolve(receipt: CallResponse): boolean {
    if (this.settled) {
      this.#comeLate(receipt);
      return false;
    }
    this.#settle();
    try {
      this.#onReceipt?.(receipt);
    } catch (error) {
      this.#comeLate(receipt);
      this.#reject?.(error as Error);
      return false;
    }
    try {
      this.#resolve?.(this.#take?.(receipt));
      return true;
    } catch (error) {
      this.#reject?.(error instanceof ConcordError ? error : new ConcordError('INTERNAL', (error as Error).message));
      return false;
    }
  }

  /** What the caller would get of a receipt. Only where `take` changes nothing. */
  look(receipt: CallResponse): unknown {
    return this.#take?.(receipt);
  }

  /** Tells the caller an error, unless the promise is settled. */
  reject(error: ConcordError): void {
    if (this.settled) return;
    this.#settle();
    this.#reject?.(error);
  }

  /** The bytes of one attempt. Each attempt has less time left, and confirms more replies. */
  envelope(group: string, session: number, confirmed: number, now_ms: number, principal: string): Buffer {
    return encodeEnvelope({
      group,
      session,
      lane: this.number,
      confirmed,
      deadline_ms: this.own ? OWN_MS : Math.max(1, Math.floor(this.at_ms - now_ms)),
      name: this.name,
      fence: this.fence,
      principal,
      operation: this.operation,
      body: this.#bodyAt?.(now_ms) ?? this.body,
    });
  }

  fire(): void {
    this.#keeper.abandon(this, 'DEADLINE');
  }

  onResponse(answer: NodeResponse, link: Link): void {
    this.correlation = 0;
    this.#keeper.answered(this, answer, link);
  }

  onLost(): void {
    this.correlation = 0;
    this.#keeper.lost(this);
  }

  /** Turns the command into a `lane.void`, which uses up its number. That needs no fence. */
  giveUp(): void {
    this.void = true;
    this.operation = VOID;
    this.body = VOID_BODY;
    this.#bodyAt = undefined;
    this.fence = '';
  }

  #comeLate(receipt: CallResponse): void {
    try {
      this.#late?.(receipt);
    } catch {
      // The result cannot be read, and nobody waits for it.
    }
  }

  #settle(): void {
    this.settled = true;
    this.#ignore?.();
  }
}

/** What an operation is about, for errors: `queue jobs` or `lock deploy`; '' when that has no name. */
export function subjectOf({ operation, name, body }: Pick<Task, 'operation' | 'name' | 'body'>): string {
  const [kind] = findOperation(operation)?.name.split('.') ?? [];
  // Operations of `c` have the name in their argument only.
  const named = name || firstText(decode(body));
  return named ? `${kind === 'line' ? 'key' : kind} ${named}` : '';
}

/** The first text in a value made of lists. */
function firstText(value: unknown): string | undefined {
  if (typeof value === 'string') return value;
  if (!Array.isArray(value)) return undefined;
  for (const item of value) {
    const text = firstText(item);
    if (text !== undefined) return text;
  }
  return undefined;
}
