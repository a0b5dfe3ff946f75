/** A client's connection, as seen by the parts of a node that answer requests. */
import type { HopTracer } from '../../protocol/client/session/hops.js';
import type { ConcordError } from '../../protocol/errors.js';
import { clipText } from '../../protocol/fields.js';
import { LIMITS } from '../../protocol/limits.js';
import type { Message, MessageOf } from '../../protocol/messages.js';
import type { AccessRequirement } from '../../protocol/rights.js';

/** The user that has logged in, and the SHA-256 of the secret that was shown. */
export interface Login {
  readonly user: string;
  readonly hash: Buffer;
}

/** A request in words, and what it needs. */
export interface RequestDescription {
  readonly description: string;
  readonly needs: readonly AccessRequirement[];
  /** Who has sent it, as it says itself; null where it says nothing of it. */
  readonly principal: string | null;
}

/** A request whose client wants to know where its time goes: what is noted on its way, until it is answered. */
export class RequestTrace {
  /** As in Told. */
  awaitedMember = '';
  wroteToDisk = false;
  /** What the cache of this node has asked for it. */
  hops: HopTracer | undefined;
  /** Called once the request has its answer. */
  readonly onResponse: () => void;

  constructor(onResponse: () => void) {
    this.onResponse = onResponse;
  }
}

/** A client's connection. */
export interface Client {
  /** Connections that were opened later have greater numbers. */
  readonly number: number;
  /** The user that has logged in. Undefined for nodes, and where no login is needed: then everything is allowed. */
  readonly user?: string | undefined;
  /** `host:port` of the other end of the connection. */
  readonly address?: string;
  /** Sends the answer to a request, which ends it. */
  respond(message: Message): void;
  /** Sends what it was answered at once, so that it goes on while this turn does; or with the end of the turn, when more of it is under way. */
  flushIfIdle(): void;
  /**
   * Calls `begin` when it is this request's turn for a long answer. Only a few long answers are made at a time, and none while the client has not read most of
   * the earlier ones. `begin` calls `over` when it has answered.
   */
  queueLargeResponse(produce: (done: () => void) => void): void;
  /** True if a revocation has failed the request. It must still be answered, and that answer is dropped. */
  isCancelled?(correlation: number): boolean;
  /** Sends a message that no request waits for. */
  push(message: Message): void;
  /** The next request with that correlation is traced. */
  startTrace(correlation: number, trace: RequestTrace): void;
  /** The request, if it is traced. */
  traceOf(correlation: number): RequestTrace | undefined;
}

/** Answers a request with an error. */
export function sendFailure(client: Client, correlation: number, error: ConcordError): void {
  client.respond({ kind: 'failure', correlation, ...toFailureFields(error) });
}

/** An error as the fields of a `failure`. */
export function toFailureFields(error: ConcordError): Omit<MessageOf<'failure'>, 'kind' | 'correlation'> {
  const { code, definite, details } = error;
  return { code, message: clipText(error.message, LIMITS.message_length_max), definite, details };
}

/**
 * Wraps `client` for one request, and calls `observe` before the response is sent. Matching by correlation number
 * instead would let a client substitute the response of another request that has the same number.
 */
export function observeResponse(client: Client, observe: (response: Message) => void): Client {
  const respond = (response: Message) => {
    observe(response);
    client.respond(response);
  };
  return new Proxy(client, {
    get(target, name) {
      const member: unknown = name === 'answer' ? respond : Reflect.get(target, name);
      // Private fields are only reachable through the connection itself.
      return typeof member === 'function' ? member.bind(target) : member;
    },
  });
}
