/** The interface through which request handlers use a client's connection. */
import type { HopTracer } from '../../protocol/client/session/calls/hop-tracer.js';
import { clipText } from '../../protocol/encoding/fields.js';
import type { ConcordError } from '../../protocol/errors.js';
import { LIMITS } from '../../protocol/limits.js';
import type { AccessRequirement } from '../../protocol/schema/primitives/permissions.js';
import type { MessageOf, WireMessage } from '../../protocol/wire/messages.js';

/** With smaller values, the responses to all requests that a connection has in flight fit into its output buffer. */
const LARGE_VALUE_BYTES_MIN = 4096;

/** An authenticated user, and the SHA-256 of the secret that the client presented. */
export interface Login {
  readonly user: string;
  readonly hash: Buffer;
}

/** How a client has authenticated, and what its `hello` claims about it. Only the audit log uses this. */
export interface ClientOrigin {
  readonly credential: 'secret' | 'node certificate' | 'none';
  /** The operating system user who runs the client, or null if the client names none. Unverified. */
  readonly claimed_user: string | null;
  /** The client's address according to the node that proxies its connection, or null. Unverified. */
  readonly claimed_address: string | null;
}

export interface RequestDescription {
  readonly description: string;
  readonly needs: readonly AccessRequirement[];
  /** The user that the request claims to come from, or null if it names none. */
  readonly principal: string | null;
}

export class RequestTrace {
  /** The member that first had to confirm the read or store the data ('' if none), and whether it wrote to disk. */
  awaitedMember = '';
  wroteToDisk = false;
  /** The requests that this node's cache sent on behalf of the traced request. */
  hops: HopTracer | undefined;
  readonly onResponse: () => void;

  constructor(onResponse: () => void) {
    this.onResponse = onResponse;
  }
}

/** The large responses of each kind keep their order, and the kinds take turns. */
export type ResponseKind = 'read' | 'delivery' | 'lookup';

export type ReplaceReply = (reply: MessageOf<'reply'>) => MessageOf<'reply'>;

export interface Requester {
  /** Increases with each new connection, so a higher number identifies a newer connection. */
  readonly number: number;
  /** For a wrapper from `replaceResponse`: the requester without any such wrapper, which has all capabilities. */
  readonly unwrapped?: Requester;
  /** The authenticated user. Undefined for nodes and if authentication is disabled, and then everything is allowed. */
  readonly user?: string | undefined;
  readonly login?: Login | null;
  readonly address?: string;
  readonly origin?: ClientOrigin | undefined;
  readonly acceptsWakeups?: boolean;
  readonly acceptsChunkedValues?: boolean;
  readonly renewsChunks?: boolean;
  /** Has the reply to a request pass through `replace`. Unlike `replaceResponse`, it keeps the requester's identity. */
  replaceReply?(correlation: number, replace: ReplaceReply): void;
  /** `isUnchanged` is the flag of the command's outcome. It is for the audit log, and is not sent. */
  respond(message: WireMessage, isUnchanged?: boolean): void;
  /** Flushes responses now if no other request is in flight. Otherwise they leave when the loop iteration ends. */
  flushIfIdle(): void;
  /**
   * Queues a request with a large response. Only a few such responses are produced concurrently, and none until the
   * client has read most of the earlier output. `produce` must call `done` after responding.
   */
  queueLargeResponse(produce: (done: () => void) => void, kind?: ResponseKind): void;
  /**
   * Calls `send` once the connection and the node have capacity to copy `value`. Other responses can overtake it. If
   * the node cannot keep `value` in memory until then, it calls `onMemoryFull` (default: `send`) immediately instead.
   */
  queueLargeValue(value: Buffer, send: () => void, onMemoryFull?: () => void): void;
  /**
   * Returns true if a response with `result` would have to wait for the client to read earlier output. A handler that
   * can produce the result again should then discard it, and call `queueLargeResponse`.
   */
  mustDefer?(result: Buffer, kind?: ResponseKind): boolean;
  /** Returns true if a revocation has failed the request. Its handler must still respond; that response is dropped. */
  isCancelled?(correlation: number): boolean;
  /** Counts a command of `bytes` that waits for its turn against the budgets, until its response. */
  chargeWaiting?(correlation: number, bytes: number): void;
  /** Sends `delayed` for a command, if the client supports it. */
  reportDelay?(correlation: number): void;
  /** Records the session that the client's commands name. */
  noteSession?(session: number): void;
  push(message: WireMessage): void;
  startTrace(correlation: number, trace: RequestTrace): void;
  traceOf(correlation: number): RequestTrace | undefined;
}

/** Wraps `client` so that each response passes through `replace`. */
export function replaceResponse(client: Requester, replace: (response: WireMessage) => WireMessage): Requester {
  return {
    number: client.number,
    unwrapped: client.unwrapped ?? client,
    user: client.user,
    respond: (response, isUnchanged) => client.respond(replace(response), isUnchanged),
    flushIfIdle: () => client.flushIfIdle(),
    queueLargeResponse: (begin, kind) => client.queueLargeResponse(begin, kind),
    queueLargeValue: (value, send) => client.queueLargeValue(value, send),
    chargeWaiting: (correlation, bytes) => client.chargeWaiting?.(correlation, bytes),
    reportDelay: (correlation) => client.reportDelay?.(correlation),
    push: (pushed) => client.push(pushed),
    startTrace: (correlation, traced) => client.startTrace(correlation, traced),
    traceOf: (correlation) => client.traceOf(correlation),
  };
}

/** True if a response that contains `value` must go through `queueLargeValue`. */
export function isLargeValue(value: unknown): value is Buffer {
  return Buffer.isBuffer(value) && value.length >= LARGE_VALUE_BYTES_MIN;
}

export function sendFailure(client: Requester, correlation: number, error: ConcordError): void {
  client.respond({ kind: 'failure', correlation, ...toFailureFields(error) });
}

export function toFailureFields(error: ConcordError): Omit<MessageOf<'failure'>, 'kind' | 'correlation'> {
  const { code, definite, details } = error;
  return { code, message: clipText(error.message, LIMITS.message_length_max), definite, details };
}

/**
 * Wraps `client` for one request, and calls `observe` before the response is sent. Matching by correlation number
 * instead would let a client substitute the response of another request that has the same number.
 */
export function observeResponse(client: Requester, observe: Requester['respond']): Requester {
  const respond: Requester['respond'] = (response, isUnchanged) => {
    observe(response, isUnchanged);
    client.respond(response, isUnchanged);
  };
  return new Proxy(client, {
    get(target, name) {
      const member: unknown = name === ('respond' satisfies keyof Requester) ? respond : Reflect.get(target, name);
      // Bind methods to the connection, because its private fields are not accessible through the proxy.
      return typeof member === 'function' ? member.bind(target) : member;
    },
  });
}
