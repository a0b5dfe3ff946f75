/** The metrics of the gateway. No label has text from a caller, so the number of series is bounded. */
import { formatMetric, histogramRows } from '../../protocol/schema/metric-text.js';
import type { MetricRow } from '../../protocol/schema/metrics.js';
import { counter, gauge, histogram, limitedGauge } from '../../protocol/schema/primitives/metric.js';
import { DurationHistogram } from '../../protocol/util/histogram.js';
import { addCount, getOrInsert } from '../../protocol/util/maps.js';
import { GATEWAY_LIMITS } from './limits.js';
import type { EndedRequest } from './request-tracker.js';

export const GATEWAY_METRIC_PREFIX = 'concord_gateway_';

export const GATEWAY_METRICS = {
  requests_total: counter('requests', ['route', 'status'], 'Requests that have ended, including aborted requests.'),
  requests_aborted_total: counter(
    'requests',
    ['route'],
    'Requests whose connection closed before the response was complete. A caller ends a watch in this way.',
  ),
  request_seconds: histogram(
    'seconds',
    ['route'],
    'Time from the head of a request to the end of its response, including any wait or stream.',
  ),
  requests_in_flight: gauge('requests', ['route'], 'Requests that have not ended, including waits and watches.'),
  connections: limitedGauge('connections', [], 'Open connections of callers. At the limit, new ones are closed.'),
  connections_dropped_total: counter('connections', [], 'New connections that were closed at the connection limit.'),
  access_log_dropped_total: counter('lines', [], 'Access log lines dropped because standard output was not writable.'),
  start_time_seconds: gauge('seconds', [], "Start time of the gateway's process, as a Unix timestamp."),
  cpu_seconds_total: counter('seconds', ['mode'], "CPU time used by the gateway's process, by mode: user or system."),
  resident_memory_bytes: gauge('bytes', [], "Resident memory (RSS) of the gateway's process."),
  heap_used_bytes: gauge('bytes', [], 'Size of the JavaScript heap that is in use.'),
  external_memory_bytes: gauge('bytes', [], 'Memory used by buffers outside the JavaScript heap.'),
};

/** The values that other objects count. */
interface Readings {
  /** The route of each request in flight. */
  readonly activeRoutes: readonly string[];
  readonly connections: number;
  readonly droppedConnections: number;
  readonly droppedLines: number;
}

class RouteCounts {
  readonly countByStatus = new Map<number, number>();
  readonly durations = new DurationHistogram();
  abortedCount = 0;
}

type RowReader = (name: string) => MetricRow[];

export class GatewayMetrics {
  readonly #countsByRoute = new Map<string, RouteCounts>();

  record({ route, status, duration_ms, aborted }: EndedRequest): void {
    const counts = getOrInsert(this.#countsByRoute, route, () => new RouteCounts());
    addCount(counts.countByStatus, status, 1);
    counts.durations.recordMs(duration_ms);
    if (aborted) counts.abortedCount++;
  }

  format({ activeRoutes, connections, droppedConnections, droppedLines }: Readings): string {
    // The first request of a route can still be in flight.
    for (const route of activeRoutes) getOrInsert(this.#countsByRoute, route, () => new RouteCounts());
    const routes = [...this.#countsByRoute];
    const { rss, heapUsed, external } = process.memoryUsage();
    const single =
      (value: number): RowReader =>
      (name) => [[name, {}, value]];
    const readers: Record<keyof typeof GATEWAY_METRICS, RowReader> = {
      requests_total: (name) =>
        routes.flatMap(([route, { countByStatus }]) =>
          Array.from(countByStatus, ([status, count]): MetricRow => [name, { route, status: String(status) }, count]),
        ),
      requests_aborted_total: (name) => routes.map(([route, { abortedCount }]) => [name, { route }, abortedCount]),
      request_seconds: (name) => routes.flatMap(([route, { durations }]) => histogramRows(name, { route }, durations)),
      requests_in_flight: (name) =>
        routes.map(([route]) => [name, { route }, activeRoutes.filter((active) => active === route).length]),
      connections: (name) => [
        [name, {}, connections],
        [`${name}_limit`, {}, GATEWAY_LIMITS.connections_max],
      ],
      connections_dropped_total: single(droppedConnections),
      access_log_dropped_total: single(droppedLines),
      start_time_seconds: single(performance.timeOrigin / 1000),
      cpu_seconds_total: (name) => Object.entries(process.cpuUsage()).map(([mode, us]) => [name, { mode }, us / 1e6]),
      resident_memory_bytes: single(rss),
      heap_used_bytes: single(heapUsed),
      external_memory_bytes: single(external),
    };
    const families = Object.entries(GATEWAY_METRICS).map(([key, declaration]) => {
      const name = GATEWAY_METRIC_PREFIX + key;
      return formatMetric(name, declaration, readers[key as keyof typeof readers](name));
    });
    return families.join('');
  }
}
