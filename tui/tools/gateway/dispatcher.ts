/** Runs a route for a request: authenticates it, enforces the limits, parses its input and sends the response. */
import type { IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import type { FastifyReply, FastifyRequest } from 'fastify';
import { checkName } from '../../../protocol/client/session/arguments.js';
import { ConcordError } from '../../../protocol/errors.js';
import { BodyReader, JSON_TYPE, parseFields, parseValue, stringify } from './bodies.js';
import type { ClientPool, PooledClient } from './client-pool.js';
import { GATEWAY_LIMITS } from './limits.js';
import { badRequest, HttpError, overloaded, stopping } from './problems.js';
import { COMMON_QUERY, parametersOf, RawResponse, type Route } from './route.js';
import { checkHeaders, createParser, createQueryParser, parseFenceHeader } from './validation.js';

export interface DispatcherSettings {
  readonly pool: ClientPool;
  readonly timeout_ms: number;
  readonly isReadonly: boolean;
  log(message: string): void;
}

export class Dispatcher {
  isStopping = false;
  readonly #settings: DispatcherSettings;
  readonly #bodies = new BodyReader();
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
    const run = this.#createRunner(route);
    const isTransfer = route.takes === 'file' || route.result === 'file';
    const requests_max = isTransfer ? GATEWAY_LIMITS.transfers_max : GATEWAY_LIMITS.requests_max;
    let requestCount = 0;
    return async (request, reply) => {
      const client = await this.#settings.pool.authenticate(request.headers.authorization);
      // A fenced read records its token, which can fence off other callers.
      if (this.#settings.isReadonly && (route.method !== 'GET' || 'concord-fence' in request.headers))
        throw new HttpError(403, 'FORBIDDEN', 'this gateway runs with --readonly', 'Send changes to another gateway.');
      checkHeaders(route, request.headers);
      if (requestCount >= requests_max) throw overloaded(requests_max, 'concurrent requests on this route');
      requestCount++;
      client.requestCount++;
      try {
        await this.#send(reply, await run(request, client));
      } catch (error) {
        if (!(error instanceof ConcordError)) throw error;
        // The library releases a lock or job that it receives for a cancelled wait, so the wait had no effect.
        if (error.code === 'CANCELLED') throw stopping();
        throw (error.code === 'CLOSED' && error.definite && client.refusal) || error;
      } finally {
        requestCount--;
        client.requestCount--;
      }
    };
  }

  #createRunner(route: Route) {
    const parseQuery = createQueryParser({ ...route.query, ...COMMON_QUERY });
    const parseBody = createParser('request body', route.body ?? {});
    const readBody = async (request: IncomingMessage) => {
      const [bytes, type] = [await this.#bodies.read(request), request.headers['content-type']];
      return route.takes === 'value' ? { value: parseValue(bytes, type) } : parseBody(parseFields(bytes, type));
    };
    const [parameter] = parametersOf(route);
    return async ({ raw: request, headers, params, query: queryText }: FastifyRequest, client: PooledClient) => {
      const { '*': rest = '', [parameter ?? '']: name = rest, id = '1' } = params as Record<string, string>;
      if (parameter === 'name') checkName('the name in the path', name);
      if (!/^[1-9]\d{0,14}$/.test(id)) throw badRequest('the id of a job must be a positive integer');
      const { timeout_ms = this.#settings.timeout_ms, ...query } = parseQuery(queryText);
      const fence = headers['concord-fence'] as string | undefined;
      const options = fence === undefined ? { timeout_ms } : { timeout_ms, fence: parseFenceHeader(fence) };
      // The body of a request that has ended during its login would never arrive.
      if (request.socket.destroyed || this.isStopping) throw stopping();
      const signal = this.#signalOf(request.socket);
      const body = route.takes === 'file' ? {} : await readBody(request);
      return await route.run({
        cluster: client.cluster,
        client,
        request,
        name,
        id: Number(id),
        query,
        body,
        options,
        signal,
      });
    };
  }

  async #send(reply: FastifyReply, result: unknown): Promise<void> {
    const { status, headers, content } =
      result instanceof RawResponse ? result : new RawResponse(200, { 'content-type': JSON_TYPE }, stringify(result));
    const { raw: response, request } = reply.hijack();
    if (typeof content === 'string' || Buffer.isBuffer(content)) {
      if (status !== 304) response.setHeader('content-length', Buffer.byteLength(content));
      response.writeHead(status, headers).end(content);
      return;
    }
    // A pipelined response that has not begun gets no event when its connection closes.
    const closed = new AbortController();
    const abort = () => closed.abort();
    if (request.socket.once('close', abort).destroyed) abort();
    await pipeline(Readable.from(content, { objectMode: false }), response.writeHead(status, headers), {
      signal: closed.signal,
    }).catch((error) => {
      if (error instanceof ConcordError)
        this.#settings.log(`the response to ${request.url} is incomplete: ${error.message}`);
    });
    request.socket.off('close', abort);
    if (content instanceof Readable) content.destroy();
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
