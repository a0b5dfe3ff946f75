/** The HTTP server of `concord gateway`. */
import type { OutgoingHttpHeaders } from 'node:http';
import type { AddressInfo, Socket } from 'node:net';
import { Server as TlsServer } from 'node:tls';
import fastify, { type FastifyInstance, type FastifyReply, type FastifyRequest } from 'fastify';
import { ConcordError } from '../../protocol/errors.js';
import { formatAddress, listenOptionsFor, parseAddress } from '../../protocol/platform/address.js';
import { withTimeout } from '../platform/control-flow.js';
import { type AccessLog, redactPath } from './access-log.js';
import { continueOnRead, discardBody, stringify } from './bodies.js';
import { createBrowserGuard, PROTECTIVE_HEADERS } from './browser-guard.js';
import { Dispatcher, type DispatcherSettings } from './dispatcher.js';
import { trackIdleConnections } from './idle-connections.js';
import { GATEWAY_LIMITS } from './limits.js';
import { addMonitoring } from './monitoring.js';
import { describeProbe, describeRoute, serveOpenApi } from './openapi.js';
import { badRequest, HttpError, PROBLEM_TYPE, stopping, toProblem } from './problems.js';
import { ROUTES_BY_TAG } from './routes/routes.js';
import type { ServerCertificate } from './server-certificate.js';

const { connections_max, idle_ms_max, shutdown_ms_max } = GATEWAY_LIMITS;
const METHODS = ['GET', 'HEAD', 'PUT', 'POST', 'DELETE'] as const;
/** Node.js limits a request's head to this size. The routes report a shorter limit of their own. */
const PARAMETER_LENGTH_MAX = 16_384;
const IDLE_SWEEP_INTERVAL_MS = 50;
const DROP_LOG_INTERVAL_MS = 10_000;
/** Below `BRIEF_DISCARD_MS`, after which the connection can close. */
const REFUSAL_DELAY_MS_MAX = 500;

export interface GatewaySettings extends DispatcherSettings {
  readonly listen: string;
  readonly accessLog: AccessLog | undefined;
  readonly allowedHosts: readonly string[];
  readonly certificate: ServerCertificate | undefined;
}

/** @throws ConcordError BAD_CONFIG */
export async function startGateway(settings: GatewaySettings): Promise<{ url: string; close(): Promise<void> }> {
  const { listen, allowedHosts, certificate, pool, log } = settings;
  const app = createApp(settings);
  addMonitoring(app, settings.accessLog);
  const dispatcher = new Dispatcher(settings);
  const checkCaller = createBrowserGuard(
    listen,
    (name) => allowedHosts.includes(name) || certificate?.hasName(name) === true,
  );
  app.addHook('onRequest', ({ raw, routeOptions }, reply, next) => {
    for (const [name, value] of PROTECTIVE_HEADERS) reply.raw.setHeader(name, value);
    next(dispatcher.isStopping ? stopping() : checkCaller(raw, routeOptions.schema?.hide !== true));
  });
  await serveOpenApi(app, pool.hasUsers);
  addRoutes(app, dispatcher, settings);

  const { host, port } = parseAddress(listen);
  await app.ready();
  // For `localhost`, Fastify would start a second server, without the limits of the first.
  const address = listenOptionsFor(host === 'localhost' ? formatAddress('127.0.0.1', port) : listen);
  // The system drops connections beyond the backlog, and their callers back off for longer than a lease lasts.
  await app.listen({ ...address, backlog: connections_max }).catch(({ code, message }) => {
    throw new ConcordError(
      'BAD_CONFIG',
      `cannot listen on ${listen}: ${code === 'EADDRINUSE' ? 'the port is in use' : message}; choose another address with --listen`,
    );
  });
  if (app.server instanceof TlsServer) certificate?.keepCurrent(app.server, log);
  return {
    url: `${certificate ? 'https' : 'http'}://${formatAddress(host, (app.server.address() as AddressInfo).port)}`,
    async close() {
      dispatcher.stop();
      const sweep = setInterval(() => app.server.closeIdleConnections(), IDLE_SWEEP_INTERVAL_MS);
      await withTimeout<unknown>(app.close(), shutdown_ms_max, () => app.server.closeAllConnections());
      clearInterval(sweep);
      await pool.shutDown();
    },
  };
}

function createApp({ certificate, log }: GatewaySettings): FastifyInstance {
  async function sendProblem(error: unknown, { raw, url }: FastifyRequest, reply: FastifyReply): Promise<void> {
    const problem = toProblem(error);
    if (problem.status === 500 && !raw.socket.destroyed)
      log(`the request for ${redactPath(url)} failed: ${(error as Error)?.stack}`);
    if (problem.status === 401) reply.header('www-authenticate', 'Bearer realm="concord"');
    if (problem.status === 429 || problem.status === 503) reply.header('retry-after', 1);
    const body = stringify(problem);
    reply.headers({ 'content-type': PROBLEM_TYPE, 'content-length': Buffer.byteLength(body) }).hijack();
    reply.raw.writeHead(problem.status, reply.getHeaders() as OutgoingHttpHeaders);
    const discarded = discardBody(raw);
    // If a response overtakes the body, nginx announces keep-alive but closes, and the next request can fail.
    if (!raw.complete && raw.headers.expect === undefined) await withTimeout(discarded, REFUSAL_DELAY_MS_MAX, () => {});
    reply.raw.write(body);
    // The response is complete, but `end` can close the connection, and many clients read only after they have sent all.
    await discarded;
    reply.raw.end();
  }
  const app = fastify({
    ...(certificate && { https: certificate.pem }),
    connectionTimeout: idle_ms_max,
    keepAliveTimeout: idle_ms_max,
    return503OnClosing: false,
    forceCloseConnections: false,
    routerOptions: { maxParamLength: PARAMETER_LENGTH_MAX },
    frameworkErrors: (error, request, reply) => void sendProblem(error, request, reply),
    clientErrorHandler: refuseMalformedRequest,
  });
  app.setErrorHandler(sendProblem);
  app.setNotFoundHandler(({ method, url }, reply) => {
    const allowed = METHODS.filter((other) => other !== method && app.findRoute({ method: other, url }) !== null);
    if (allowed.length > 0) reply.header('allow', allowed.join(', '));
    // HAProxy's default health check is `OPTIONS /`.
    if (method === 'OPTIONS' && allowed.length > 0) return void reply.send();
    const hint =
      allowed.length > 0
        ? `This path accepts ${allowed.join(', ')}. All routes are listed at /docs.`
        : 'The routes are listed at /docs.';
    throw new HttpError(
      allowed.length > 0 ? 405 : 404,
      'USAGE',
      `the gateway has no route ${method} ${url}`,
      `${hint} A slash in a name must be %2F.`,
    );
  });
  // The dispatcher reads a body only after it has authenticated the caller.
  app.removeAllContentTypeParsers();
  app.addContentTypeParser('*', (_request, _body, done) => done(null));
  app.server.on('checkContinue', (request, response) => {
    continueOnRead(request, response);
    app.server.emit('request', request, response);
  });

  let dropLoggedAt_ms = Number.NEGATIVE_INFINITY;
  app.server.maxConnections = connections_max;
  // Idle connections must not lock out renewals and probes.
  const closeIdle = trackIdleConnections(app.server);
  app.server.on('connection', () => app.server.getConnections((_, count) => count >= connections_max && closeIdle()));
  app.server.on('drop', () => {
    if (performance.now() - dropLoggedAt_ms < DROP_LOG_INTERVAL_MS) return;
    dropLoggedAt_ms = performance.now();
    log(`the gateway refuses connections, because it is at its limit of ${connections_max}: run more gateways`);
  });
  return app;
}

function addRoutes(app: FastifyInstance, dispatcher: Dispatcher, { pool }: GatewaySettings): void {
  for (const [tag, routes] of Object.entries(ROUTES_BY_TAG))
    for (const route of routes) {
      const url = `/v1${route.path.replace(/\{(\w+)\}/g, ':$1')}`;
      app.route({
        method: route.method,
        url: url.replace(/:(key|path)$/, '*'),
        exposeHeadRoute: route.result !== 'events',
        config: { id: route.id, swaggerTransform: () => ({ url, schema: describeRoute(route, tag) }) },
        handler: dispatcher.createHandler(route),
      });
    }
  const addProbe = (url: string, id: string, summary: string, check: () => unknown) =>
    app.get(
      url,
      { config: { id, swaggerTransform: () => ({ url, schema: describeProbe(id, summary) }) } },
      async () => {
        await check();
        return { ok: true };
      },
    );
  addProbe('/v1/health/live', 'checkLiveness', 'Check that the gateway responds', () => {});
  addProbe('/v1/health/ready', 'checkReadiness', 'Check that the cluster is available', () => pool.probe());
}

function refuseMalformedRequest({ code, message }: NodeJS.ErrnoException, socket: Socket): void {
  const status = code === 'HPE_HEADER_OVERFLOW' ? 431 : code === 'ERR_HTTP_REQUEST_TIMEOUT' ? 408 : 400;
  const advice = code === 'HPE_LF_EXPECTED' ? '; remove any carriage return from the secret and other headers' : '';
  const problem = toProblem(badRequest(`cannot read the HTTP request: ${message}${advice}`, status));
  const body = stringify(problem);
  const head = `HTTP/1.1 ${status} ${problem.title}\r\nContent-Type: ${PROBLEM_TYPE}\r\nContent-Length: ${Buffer.byteLength(body)}`;
  // If an earlier request is in flight, the caller would take this for its response.
  if (socket.writable && !Reflect.get(socket, '_httpMessage'))
    socket.write(`${head}\r\nConnection: close\r\n\r\n${body}`);
  socket.destroy();
}
