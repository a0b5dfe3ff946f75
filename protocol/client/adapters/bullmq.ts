/** A backend for BullMQ 6: `setDefaultBackendFactory(createBullMQBackend({ nodes }))`. */
// With an older BullMQ, a named import would fail before the version check runs.
import * as bullmq from 'bullmq';
import type { Cluster, ConnectOptions } from '../types.js';
import { type BullMQBackendOptions, createFactory } from './bullmq/factory.js';
import { linkListeners } from './bullmq/redis/listener-client.js';
import { linkWorkers } from './bullmq/worker-link.js';
import { checkLibraryVersion } from './library-version.js';

export type { BullMQBackendOptions };

checkLibraryVersion('bullmq', { majors: [6] });
linkWorkers(bullmq.Worker);
// A Vitest mock throws on access to an export that it lacks.
if ('QueueEvents' in bullmq) linkListeners(bullmq.QueueEvents);

/**
 * Returns a backend factory that stores BullMQ's queues in the cluster. Pass it to BullMQ's
 * `setDefaultBackendFactory()` before the application creates a queue or a worker. With the options of `connect()`, the
 * factory connects on first use, and disconnects when its last queue or worker closes. With a client, the factory
 * opens a queue for only one `connection.db`, and the application must close the client last.
 * @throws ConcordError INVALID for an invalid argument
 */
export function createBullMQBackend(
  cluster: Cluster | (ConnectOptions & BullMQBackendOptions),
  options?: BullMQBackendOptions,
): bullmq.BackendFactory {
  return createFactory(bullmq, cluster, options);
}
