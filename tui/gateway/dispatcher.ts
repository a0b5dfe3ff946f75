/** Runs a route for a request: authenticates it, enforces the limits, parses its input and sends the response. */

import { once } from 'node:events';
import type { ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { pipeline } from 'node:stream/promises';
import type { FastifyReply, FastifyRequest } from 'fastify';
import { checkName } from '../../protocol/client/session/arguments.js';
import { toOwned } from '../../protocol/encoding/owned-bytes.js';
import { ConcordError } from '../../protocol/errors.js';
import { uploadTimeOf } from '../syntax/limits.js';
import { redactPath } from './access-log.js';
import { JSON_TYPE, RequestBody, stringify } from './bodies.js';
import type { ClientPool, PooledClient } from './client-pool.js';
import { GATEWAY_LIMITS } from './limits.js';
import { badRequest, HttpError, overloaded, stopping } from './problems.js';
import { ResponseBuffers } from './response-buffers.js';
import { COMMON_QUERY, parametersOf, RawResponse, type Route, type RouteCall, type WriteChunk } from './route.js';
import { SharedLimit } from './shared-limit.js';
import { TransferLimits } from './transfer-limits.js';
import { checkHeaders, createParser, createQueryParser, parseFenceHeader } from './validation.js';
import { WaitSlots } from './wait-slots.js';

export interface DispatcherSettings {
  readonly pool: ClientPool;
  readonly timeout_ms: number;
  readonly isReadonly: boolean;
  log(message: string): void;
}

type Call = RouteCall<Record<string, unknown>, Record<string, unknown>>;

/** Returns the queue, lock, key or prefix on which a request can wait, or undefined if it never waits. */
function awaitedNameOf({ result }: Route, { name, query, body }: Call): string | undefined {
  if (result === 'events') return String(query['key'] ?? query['prefix']);
  return body['wait_ms'] || query['wait_ms'] ? name : undefined;
}

export class Dispatcher {
  isStopping = false;
  readonly #settings: DispatcherSettings;
  readonly #buffers = new ResponseBuffers();
  readonly #waitSlots = new WaitSlots();
  readonly #waitsBySocket = new Map<Socket, AbortController>();

  constructor(settings: DispatcherSettings) {
    this.#settings = settings;
  }

  /** Ends all waits and watches. Other requests in flight continue. */
  stop(): void {
    this.isStopping = true;
    for (const waits of this.#waitsBySocket.values()) waits.abort();
  }

  createHandler(route: Route): (request: FastifyRequest, reply: FastifyReply) => Promise<void> {
    const parse = this.#createParser(route);
    const slots = new SharedLimit(GATEWAY_LIMITS.requests_max);
    const transfers = new TransferLimits();
    return async (request, reply) => {
      const client = await this.#settings.pool.authenticate(request.headers.authorization);
      // A fenced read records its token, which can fence off other callers.
      if (this.#settings.isReadonly && (route.method !== 'GET' || 'concord-fence' in request.headers))
        throw new HttpError(403, 'FORBIDDEN', 'this gateway runs with --readonly', 'Send changes to another gateway.');
      checkHeaders(route, request.headers);
      const caller = `${client.hash} ${request.raw.socket.remoteAddress}`;
      if (!slots.hasRoom(caller, 1)) throw overloaded(slots.max, 'concurrent requests on this route');
      slots.add(caller, 1);
      client.requestCount++;
      const body = new RequestBody(request.raw, caller, route.body_bytes_max);
      let freeWaitSlot: (() => void) | undefined;
      let endTransfer: (() => void) | undefined;
      const admitTransfer = (length: number) => {
        endTransfer = transfers.admit(caller, length);
      };
      try {
        if (route.takes === 'file')
          admitTransfer(Number(request.headers['content-length'] ?? Number.POSITIVE_INFINITY));
        const call = await parse(request, client, body, admitTransfer);
        const awaitedName = awaitedNameOf(route, call);
        if (awaitedName !== undefined) {
          freeWaitSlot = this.#waitSlots.take(`${route.id} ${awaitedName}`);
          slots.add(caller, -1);
        }
        await this.#send(route, reply, await route.run(call));
      } catch (error) {
        if (!(error instanceof ConcordError)) throw error;
        // The library releases a lock or job that it receives for a cancelled wait, so the wait had no effect.
        if (error.code === 'CANCELLED') throw stopping();
        throw (error.code === 'CLOSED' && error.definite && client.refusal) || error;
      } finally {
        if (freeWaitSlot) freeWaitSlot();
        else slots.add(caller, -1);
        endTransfer?.();
        body.release();
        client.requestCount--;
      }
    };
  }

  #createParser(route: Route) {
    const parseQuery = createQueryParser({ ...route.query, ...COMMON_QUERY });
    const parseBody = createParser('request body', route.body ?? {});
    const readBody = async (body: RequestBody) =>
      route.takes === 'value' ? { value: await body.readValue() } : parseBody(await body.readFields());
    const [parameter] = parametersOf(route);
    return async (
      { raw: request, headers, params, query: queryText }: FastifyRequest,
      client: PooledClient,
      requestBody: RequestBody,
      admitTransfer: Call['admitTransfer'],
    ): Promise<Call> => {
      const { '*': rest = '', [parameter ?? '']: name = rest, id = '1' } = params as Record<string, string>;
      if (parameter === 'name') checkName('the name in the path', name);
      if (!/^[1-9]\d{0,14}$/.test(id)) throw badRequest('the id of a job must be a positive integer');
      const { timeout_ms, ...query } = parseQuery(queryText);
      const fence = headers['concord-fence'] as string | undefined;
      const fenceOption = fence === undefined ? {} : { fence: parseFenceHeader(fence) };
      // The body of a request that has ended during its login would never arrive.
      if (request.socket.destroyed || this.isStopping) throw stopping();
      const signal = this.#signalOf(request.socket);
      const body = route.takes === 'file' ? {} : await readBody(requestBody);
      const upload_ms = route.body_bytes_max === undefined ? 0 : uploadTimeOf(requestBody.length);
      const options = { timeout_ms: timeout_ms ?? this.#settings.timeout_ms + upload_ms, ...fenceOption };
      return {
        cluster: client.cluster,
        client,
        request,
        name,
        id: Number(id),
        schedule: (params as Record<string, string>)['schedule'] ?? '',
        query,
        body,
        options,
        downloadOptions: { ...fenceOption, signal, ...(timeout_ms && { timeout_ms }) },
        signal,
        buffers: this.#buffers,
        admitTransfer,
      };
    };
  }

  async #send({ method }: Route, reply: FastifyReply, result: unknown): Promise<void> {
    const { status, headers, content } =
      result instanceof RawResponse ? result : new RawResponse(200, { 'content-type': JSON_TYPE }, stringify(result));
    const { raw: response, request } = reply;
    if (typeof content === 'string' || Buffer.isBuffer(content)) {
      const bytes = Buffer.byteLength(content);
      // Only a read can still be refused. A change has taken effect by now.
      if (!this.#buffers.admit(bytes) && method === 'GET')
        throw overloaded(GATEWAY_LIMITS.unsent_bytes_max, 'bytes of responses that callers have not read');
      reply.hijack();
      if (status !== 304) response.setHeader('content-length', bytes);
      response.writeHead(status, headers);
      if (bytes <= GATEWAY_LIMITS.light_bytes_max) response.end(content);
      else this.#endWithLargeBody(response, typeof content === 'string' ? Buffer.from(content) : content);
      return;
    }
    reply.hijack().raw.writeHead(status, headers);
    // A pipelined response that has not begun gets no event when its connection closes.
    const closed = new AbortController();
    const abort = () => closed.abort();
    if (request.socket.once('close', abort).destroyed) abort();
    if (typeof content === 'function') {
      await content(this.#createWriter(response, closed.signal));
      response.end();
    } else {
      await pipeline(content, response, { signal: closed.signal }).catch((error) => {
        if (error instanceof ConcordError)
          this.#settings.log(`the response to ${redactPath(request.url)} is incomplete: ${error.message}`);
      });
      content.destroy();
    }
    request.socket.off('close', abort);
  }

  #endWithLargeBody(response: ServerResponse, body: Buffer): void {
    const report = this.#buffers.open(response.req.socket);
    report(body.length);
    response.once('close', report.bind(undefined, 0)).end(body);
  }

  #createWriter(response: ServerResponse, closed: AbortSignal): WriteChunk {
    const report = this.#buffers.open(response.req.socket);
    const drain = async () => {
      report(response.writableLength);
      await once(response, 'drain', { signal: closed }).catch(() => {});
      report(0);
    };
    // A connection that cannot send a string in one write retains both the string and its bytes.
    return (text) => (response.write(toOwned(Buffer.from(text))) ? undefined : drain());
  }

  #signalOf(socket: Socket): AbortSignal {
    const known = this.#waitsBySocket.get(socket);
    if (known !== undefined) return known.signal;
    const waits = new AbortController();
    this.#waitsBySocket.set(socket, waits);
    socket.once('end', () => waits.abort());
    socket.once('close', () => {
      this.#waitsBySocket.delete(socket);
      waits.abort();
    });
    return waits.signal;
  }
}
