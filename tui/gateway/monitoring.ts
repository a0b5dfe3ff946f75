/** Connects the HTTP server to the metrics and the access log, and serves `/metrics`. */
import { promisify } from 'node:util';
import type { FastifyInstance } from 'fastify';
import { METRICS_CONTENT_TYPE } from '../../protocol/schema/metric-text.js';
import type { AccessLog } from './access-log.js';
import { GatewayMetrics } from './metrics.js';
import { RequestTracker } from './request-tracker.js';

declare module 'fastify' {
  interface FastifyContextConfig {
    /** Names the route in the metrics and the access log. */
    readonly id?: string;
  }
}

/** Must run before any hook that can refuse a request is added, so that a refusal counts for its route. */
export function addMonitoring(app: FastifyInstance, accessLog: AccessLog | undefined): void {
  const { server } = app;
  const metrics = new GatewayMetrics();
  const tracker = new RequestTracker((request) => {
    metrics.record(request);
    accessLog?.record(request);
  });
  let droppedConnections = 0;
  server.on('drop', () => droppedConnections++);
  // Fastify runs no hook for an invalid URL, and none when a connection closes.
  server.prependListener('request', (request, response) => tracker.add(request, response));
  app.addHook('onRequest', ({ routeOptions }, { raw }, next) => {
    tracker.setRoute(raw, routeOptions.config.id);
    next();
  });
  app.get('/metrics', { schema: { hide: true }, config: { id: 'getMetrics' } }, async (_, reply) => {
    reply.type(METRICS_CONTENT_TYPE);
    return metrics.format({
      connections: await promisify(server.getConnections).call(server),
      activeRoutes: tracker.activeRoutes,
      droppedConnections,
      droppedLines: accessLog?.droppedCount ?? 0,
    });
  });
}
