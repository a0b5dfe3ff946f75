/** Follows each HTTP request until its response is complete or its connection closes, and reports it exactly once. */
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { normalizeHost } from '../../protocol/platform/address.js';

/** The route of the documentation, and of a request that matches no route. */
const OTHER_ROUTE = 'other';
/** The status that nginx reports if the connection closes before the response has begun. */
const NO_RESPONSE_STATUS = 499;

export interface EndedRequest {
  readonly remote: string;
  readonly method: string;
  /** The caller's text, which can contain anything. */
  readonly url: string;
  readonly route: string;
  readonly status: number;
  readonly duration_ms: number;
  readonly aborted: boolean;
}

interface ActiveRequest {
  readonly started_ms: number;
  readonly remote: string;
  route: string;
}

type ActiveRequests = Map<ServerResponse, ActiveRequest>;

export class RequestTracker {
  readonly #onEnd: (request: EndedRequest) => void;
  /** By connection, because a pipelined response that has not begun gets no event when its connection closes. */
  readonly #requestsBySocket = new Map<Socket, ActiveRequests>();

  constructor(onEnd: (request: EndedRequest) => void) {
    this.#onEnd = onEnd;
  }

  /** The route of each request in flight. */
  get activeRoutes(): string[] {
    return [...this.#requestsBySocket.values()].flatMap((active) => Array.from(active.values(), ({ route }) => route));
  }

  /** Must be called before any handler sees the request. */
  add({ socket }: IncomingMessage, response: ServerResponse): void {
    const active = this.#requestsBySocket.get(socket) ?? this.#watch(socket);
    const remote = normalizeHost(socket.remoteAddress ?? '');
    active.set(response, { started_ms: performance.now(), remote, route: OTHER_ROUTE });
    // Node.js also finishes a response whose last bytes it has discarded with the connection.
    response.on('finish', () => this.#end(active, response, socket.destroyed));
  }

  setRoute(response: ServerResponse, route = OTHER_ROUTE): void {
    const request = this.#requestsBySocket.get(response.req.socket)?.get(response);
    if (request !== undefined) request.route = route;
  }

  #watch(socket: Socket): ActiveRequests {
    const active: ActiveRequests = new Map();
    const abort = () => {
      for (const response of active.keys()) this.#end(active, response, true);
    };
    this.#requestsBySocket.set(socket, active);
    // A cancelled wait responds with 503 between `end` and `close`, but the caller never receives that response.
    socket.once('end', abort).once('close', () => {
      abort();
      this.#requestsBySocket.delete(socket);
    });
    return active;
  }

  #end(active: ActiveRequests, response: ServerResponse, aborted: boolean): void {
    const request = active.get(response);
    if (request === undefined) return;
    const { started_ms, remote, route } = request;
    const { method = '', url = '' } = response.req;
    // A pipelined response has no socket while it waits for earlier ones.
    const hasBegun = !aborted || (response.headersSent && (response.socket !== null || response.writableFinished));
    const status = hasBegun ? response.statusCode : NO_RESPONSE_STATUS;
    active.delete(response);
    this.#onEnd({ remote, method, url, route, status, duration_ms: performance.now() - started_ms, aborted });
  }
}
