/** Serves metrics and health checks by HTTP, for Prometheus and probes. It is read-only, and has a port of its own because they have no certificates. */
import { createServer, type Server, type ServerResponse } from 'node:http';
import { parseAddress } from '../../protocol/address.js';
import { CONTENT_TYPE, formatPrometheus } from './exposition.js';
import type { MetricSeries } from './metrics.js';

/** Most connections. They come out of the same file descriptors as those of clients. */
const CONNECTIONS_MAX = 32;
/** Longest time until a request has arrived, ms. */
const REQUEST_TIMEOUT_MS = 5000;
/** Longest time that the node formats metrics without a break, ms. */
const SLICE_MS = 1;

/** The parts of a node that are served. */
export interface MonitoredNode {
  readonly metrics: { readonly series: readonly MetricSeries[] };
  /** Why it is not ready; null when it is. */
  notReadyReason(): string | null;
  /** Reports an exception. */
  reportException(action: string, error: unknown): void;
}

/** Starts the server. `node` returns null while the node is starting or stopping. If the port is taken, the server emits `error`. */
export function serveHttp(address: string, getNode: () => MonitoredNode | null): Server {
  const limits = {
    requestTimeout: REQUEST_TIMEOUT_MS,
    headersTimeout: REQUEST_TIMEOUT_MS,
    connectionsCheckingInterval: 1000,
  };
  const server = createServer(limits, ({ method = '', url = '' }, response) => {
    const node = getNode();
    if (method === 'GET' || method === 'HEAD') respondSafely(node, response, () => handleRequest(url, node, response));
    else
      sendText(
        response.setHeader('allow', 'GET, HEAD').setHeader('connection', 'close'),
        405,
        'method not allowed: use GET or HEAD',
      );
  });
  server.maxConnections = CONNECTIONS_MAX;
  return server.listen({ ...parseAddress(address), exclusive: true });
}

function handleRequest(url: string, node: MonitoredNode | null, response: ServerResponse): void {
  const path = url.split('?', 1)[0];
  const notReadyReason = node === null ? 'the node is starting or stopping' : node.notReadyReason();
  // The answer itself shows that the node's only thread is not stuck.
  if (path === '/healthz') sendText(response, 200, 'ok');
  else if (path === '/readyz')
    sendText(
      response,
      notReadyReason === null ? 200 : 503,
      notReadyReason === null ? 'ok' : `not ready: ${notReadyReason}`,
    );
  else if (path !== '/metrics') sendText(response, 404, 'not found: use /metrics, /healthz or /readyz');
  else if (node === null) sendText(response, 503, `no metrics: ${notReadyReason}`);
  else streamMetrics(node, response.setHeader('content-type', CONTENT_TYPE), formatPrometheus(node.metrics.series));
}

/** An exception fails only this request. A response that has begun is aborted, so that it is not taken for complete. */
function respondSafely(node: MonitoredNode | null, response: ServerResponse, respond: () => void): void {
  try {
    respond();
  } catch (error) {
    node?.reportException('an HTTP request', error);
    if (response.headersSent) response.destroy();
    else sendText(response, 500, "INTERNAL: a bug in Concord failed this request; see the node's log");
  }
}

function sendText(response: ServerResponse, status: number, text: string): void {
  response.writeHead(status, { 'content-type': 'text/plain; charset=utf-8', 'cache-control': 'no-store' });
  response.end(`${text}\n`);
}

/** Sends the metrics in parts, so that clients do not wait while thousands of values are formatted. */
function streamMetrics(node: MonitoredNode, response: ServerResponse, parts: Iterator<string>): void {
  const sliceEnd = performance.now() + SLICE_MS;
  let text = '';
  do {
    const { done, value } = parts.next();
    if (done) {
      response.end(text);
      return;
    }
    text += value;
  } while (performance.now() < sliceEnd);
  response.write(text);
  setImmediate(() => {
    if (!response.destroyed) respondSafely(node, response, () => streamMetrics(node, response, parts));
  });
}
