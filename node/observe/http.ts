/** Serves metrics and health checks by HTTP, for Prometheus and probes. It is read-only, and has a port of its own because they have no certificates. */
import { createServer, type Server, type ServerResponse } from 'node:http';
import { parseAddress } from '../../protocol/address.js';
import { CONTENT_TYPE, exposition } from './exposition.js';
import type { Series } from './metrics.js';

/** Most connections. They come out of the same file descriptors as those of clients. */
const CONNECTIONS_MAX = 32;
/** Longest time until a request has arrived, ms. */
const REQUEST_MS_MAX = 5000;
/** Longest time that the node formats metrics without a break, ms. */
const SLICE_MS = 1;

/** The parts of a node that are served. */
export interface Watched {
  readonly metrics: { readonly series: readonly Series[] };
  /** Why it is not ready; null when it is. */
  notReadyReason(): string | null;
  /** Reports an exception. */
  reportException(what: string, error: unknown): void;
}

/** Starts the server. `node` returns null while the node is starting or stopping. If the port is taken, the server emits `error`. */
export function serveHttp(address: string, node: () => Watched | null): Server {
  const limits = { requestTimeout: REQUEST_MS_MAX, headersTimeout: REQUEST_MS_MAX, connectionsCheckingInterval: 1000 };
  const server = createServer(limits, ({ method = '', url = '' }, response) => {
    const watched = node();
    if (method === 'GET' || method === 'HEAD') guarded(watched, response, () => answer(url, watched, response));
    else
      tell(
        response.setHeader('allow', 'GET, HEAD').setHeader('connection', 'close'),
        405,
        'method not allowed: use GET or HEAD',
      );
  });
  server.maxConnections = CONNECTIONS_MAX;
  return server.listen({ ...parseAddress(address), exclusive: true });
}

function answer(url: string, node: Watched | null, response: ServerResponse): void {
  const path = url.split('?', 1)[0];
  const unready = node === null ? 'the node is starting or stopping' : node.notReadyReason();
  // The answer itself shows that the node's only thread is not stuck.
  if (path === '/healthz') tell(response, 200, 'ok');
  else if (path === '/readyz')
    tell(response, unready === null ? 200 : 503, unready === null ? 'ok' : `not ready: ${unready}`);
  else if (path !== '/metrics') tell(response, 404, 'not found: use /metrics, /healthz or /readyz');
  else if (node === null) tell(response, 503, `no metrics: ${unready}`);
  else tellInSlices(node, response.setHeader('content-type', CONTENT_TYPE), exposition(node.metrics.series));
}

/** An exception fails only this request. A response that has begun is aborted, so that it is not taken for complete. */
function guarded(node: Watched | null, response: ServerResponse, respond: () => void): void {
  try {
    respond();
  } catch (error) {
    node?.reportException('an HTTP request', error);
    if (response.headersSent) response.destroy();
    else tell(response, 500, "INTERNAL: a bug in Concord failed this request; see the node's log");
  }
}

function tell(response: ServerResponse, status: number, text: string): void {
  response.writeHead(status, { 'content-type': 'text/plain; charset=utf-8', 'cache-control': 'no-store' });
  response.end(`${text}\n`);
}

/** Sends the metrics in parts, so that clients do not wait while thousands of values are formatted. */
function tellInSlices(node: Watched, response: ServerResponse, parts: Iterator<string>): void {
  const end = performance.now() + SLICE_MS;
  let text = '';
  do {
    const { done, value } = parts.next();
    if (done) {
      response.end(text);
      return;
    }
    text += value;
  } while (performance.now() < end);
  response.write(text);
  setImmediate(() => {
    if (!response.destroyed) guarded(node, response, () => tellInSlices(node, response, parts));
  });
}
