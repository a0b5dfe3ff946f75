/** A backend for BullMQ 6: `setDefaultBackendFactory(createBullMQBackend(cluster))`. */
import type { BackendFactory } from 'bullmq';
import type { Cluster } from '../types.js';
import { createBackend } from './bullmq/backend.js';
import { checkDuration, describeValue, OptionNames, throwInvalid } from './key-space.js';
import { checkLibraryVersion } from './library-version.js';

checkLibraryVersion('bullmq', { majors: [6] });

/** Options of `createBullMQBackend()`. */
export interface BullMQBackendOptions {
  /**
   * Maps a BullMQ priority above 0 to another one. Keep it only while queues have jobs whose priorities release 0.4.0
   * has mapped to 1 to 9. Default: none, so each priority applies as it is.
   */
  readonly priority?: (priority: number) => number;
  /**
   * How long a call waits for an unavailable cluster, in milliseconds, before it fails with BullMQ's
   * `ConnectionClosedError`. Default: 30,000.
   */
  readonly timeout_ms?: number;
}

const OPTIONS = new OptionNames(
  'createBullMQBackend',
  { priority: true, timeout_ms: true },
  { prefix: "BullMQ's option prefix" },
);
const DEFAULT_TIMEOUT_MS = 30_000;

/**
 * Returns a backend factory that stores BullMQ's queues in the cluster. Pass it to BullMQ's
 * `setDefaultBackendFactory()` before the application creates a queue or a worker. Closing those leaves the cluster
 * connection open.
 * @throws ConcordError INVALID for an invalid argument
 */
export function createBullMQBackend(cluster: Cluster, options?: BullMQBackendOptions): BackendFactory {
  if (typeof cluster?.queue !== 'function')
    throwInvalid(`createBullMQBackend() takes the client that connect() resolves with, got ${describeValue(cluster)}`);
  const { priority, timeout_ms } = OPTIONS.check(options) ?? {};
  if (priority !== undefined && typeof priority !== 'function')
    throwInvalid(`\`priority\` must be a function, got ${describeValue(priority)}`);
  const shared = {
    cluster,
    mapPriority: priority,
    timeout_ms: checkDuration('timeout_ms', timeout_ms) || DEFAULT_TIMEOUT_MS,
    locks: new Map(),
  };
  return (name, queueOptions, { withBlockingConnection = false } = {}) =>
    createBackend(shared, name, queueOptions, withBlockingConnection);
}
