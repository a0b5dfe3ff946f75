/** Serves read-only metrics and health checks over HTTP, on a separate port because scrapers have no certificates. */
import { createServer, type Server, type ServerResponse } from 'node:http';
import { type AddressInfo, isIP } from 'node:net';
import { formatAddress, isLoopback, listenOptionsFor } from '../../../protocol/platform/address.js';
import { createHostGuard } from '../../../protocol/platform/host-guard.js';
import { METRICS_CONTENT_TYPE } from '../../../protocol/schema/metric-text.js';
import type { MetricSeries } from './metrics.js';
import { formatPrometheus } from './prometheus-format.js';

/** HTTP connections are limited because they use the same file descriptors as client connections. */
const CONNECTIONS_MAX = 32;
const TIMEOUT_MS = 5000;
const LISTEN_RETRY_MS = 1000;
/** The node yields to the event loop after formatting metrics for this long. */
const FORMAT_SLICE_MS = 1;
const NO_NODE = 'the node is starting or stopping';

export interface MonitoredNode {
  readonly metrics: { readonly series: readonly MetricSeries[] };
  notReadyReason(): string | null;
  notInQuorumReason(): string | null;
  reportException(action: string, error: unknown): void;
}

/**
 * `getNode` returns null while the node is starting or stopping. While the port is in use or the address is not
 * assigned, the server emits `error` and retries.
 */
export function serveHttp(address: string, getNode: () => MonitoredNode | null): Server {
  const limits = { requestTimeout: TIMEOUT_MS, headersTimeout: TIMEOUT_MS, connectionsCheckingInterval: 1000 };
  // A tunnel or a sidecar can forward a scrape for any IP address.
  const hasAllowedHost = createHostGuard(address, (name) => isIP(name) !== 0);
  // Beyond loopback, scrapers use DNS names that the node cannot know.
  let isLocal = true;
  const server = createServer(limits, (request, response) => {
    const { method = '', url = '' } = request;
    const node = getNode();
    if (method === 'GET' || method === 'HEAD')
      respondSafely(node, response, () => handleRequest(url, isLocal && !hasAllowedHost(request), node, response));
    else
      sendText(
        response.setHeader('allow', 'GET, HEAD').setHeader('connection', 'close'),
        405,
        'method not allowed: use GET or HEAD',
      );
  });
  server.maxConnections = CONNECTIONS_MAX;
  server.on('listening', () => {
    const bound = server.address() as AddressInfo;
    isLocal = isLoopback(formatAddress(bound.address, bound.port));
  });
  const listen = () => server.listen(listenOptionsFor(address));
  server.on('error', () => {
    if (!server.listening) setTimeout(listen, LISTEN_RETRY_MS).unref();
  });
  return listen();
}

function handleRequest(
  url: string,
  isForeignHost: boolean,
  node: MonitoredNode | null,
  response: ServerResponse,
): void {
  const path = url.split('?', 1)[0];
  // Responding at all proves that the node's event loop is not blocked.
  if (path === '/healthz') sendText(response, 200, 'ok');
  else if (path === '/readyz') sendReadiness(response, node === null ? NO_NODE : node.notReadyReason());
  else if (path === '/readyz/quorum') sendReadiness(response, node === null ? NO_NODE : node.notInQuorumReason());
  else if (path !== '/metrics') sendText(response, 404, 'not found: use /metrics, /healthz, /readyz or /readyz/quorum');
  else if (isForeignHost)
    sendText(
      response,
      403,
      'forbidden: on loopback, request /metrics by IP address or as localhost, not by another name',
    );
  else if (node === null) sendText(response, 503, `no metrics: ${NO_NODE}`);
  else
    streamMetrics(
      node,
      response.setHeader('content-type', METRICS_CONTENT_TYPE),
      formatPrometheus(node.metrics.series),
    );
}

/** An exception fails only this request. A started response is aborted, so that it cannot be mistaken for complete. */
function respondSafely(node: MonitoredNode | null, response: ServerResponse, respond: () => void): void {
  try {
    respond();
  } catch (error) {
    node?.reportException('an HTTP request', error);
    if (response.headersSent) response.destroy();
    else sendText(response, 500, "INTERNAL: a bug in Concord failed this request; see the node's log");
  }
}

function sendReadiness(response: ServerResponse, problem: string | null): void {
  sendText(response, problem === null ? 200 : 503, problem === null ? 'ok' : `not ready: ${problem}`);
}

function sendText(response: ServerResponse, status: number, text: string): void {
  response.writeHead(status, { 'content-type': 'text/plain; charset=utf-8', 'cache-control': 'no-store' });
  response.end(`${text}\n`);
}

/** Streams the metrics in time slices, so that formatting thousands of values does not delay clients. */
function streamMetrics(node: MonitoredNode, response: ServerResponse, parts: Iterator<string>): void {
  const sliceEnd = performance.now() + FORMAT_SLICE_MS;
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
