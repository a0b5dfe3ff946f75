/** Metrics that only a node running as a real process reports. */
import type { MetricName } from '../../../protocol/schema/metrics.js';

export const PROCESS_METRICS = [
  'start_time_seconds',
  'cpu_seconds_total',
  'resident_memory_bytes',
  'heap_used_bytes',
  'heap_total_bytes',
  'external_memory_bytes',
  'event_loop_delay_seconds',
  'disk_free_bytes',
  'disk_size_bytes',
] as const satisfies readonly MetricName[];

/** Metrics that only nodes with TLS and authentication report. The integration tests of users cover them. */
export const LOGIN_METRICS = [
  'certificate_end_time_seconds',
  'user_connections',
  'user_request_bytes',
  'logins_failed_total',
  'connections_turned_away_total',
  'tls_handshakes_skipped_total',
] as const satisfies readonly MetricName[];
