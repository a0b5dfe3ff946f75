/** Creates a backend factory for one copy of BullMQ, which this module does not import. */

import type { BackendFactory } from 'bullmq';
import type { Client } from '../../cluster.js';
import { CLUSTER_OPTIONS, checkNodes } from '../../options.js';
import { CLIENT_INTERNALS_VERSION } from '../../session/calls/call.js';
import type { Cluster, ConnectOptions } from '../../types.js';
import { checkDuration, describeValue, emitStoreWarning, OptionNames, throwInvalid } from '../key-space.js';
import { AddBatcher } from './add-batcher.js';
import { createBackend } from './backend.js';
import type { BullMQLibrary } from './failures.js';
import { Pipelines } from './pipeline.js';
import { parseSameServers } from './redis-servers.js';
import { SharedClient } from './shared-client.js';
import type { SharedState } from './shared-state.js';

/** Options of `createBullMQBackend()`. */
export interface BullMQBackendOptions {
  /**
   * How long a call waits for an unavailable cluster, in milliseconds, before it fails with BullMQ's
   * `ConnectionClosedError`. Default: 30,000, but no limit for a worker and its jobs, or until the first connection.
   */
  readonly timeout_ms?: number;
  /**
   * The addresses of each Redis server that has several in BullMQ's option `connection`, as in
   * `[['redis:6379', '10.0.0.5:6379']]`. Default: none, so a process cannot open one queue with two addresses.
   */
  readonly sameServers?: readonly (readonly string[])[];
}

const OPTIONS = new OptionNames(
  'createBullMQBackend',
  { timeout_ms: true, sameServers: true },
  { prefix: "BullMQ's option prefix" },
);
const DEFAULT_TIMEOUT_MS = 30_000;
const WARNINGS_MAX = 100;

/** @throws ConcordError INVALID */
export function createFactory(
  library: BullMQLibrary,
  source: Cluster | (ConnectOptions & BullMQBackendOptions),
  options?: BullMQBackendOptions,
): BackendFactory {
  if (typeof source !== 'object' || source === null || 'then' in source)
    throwInvalid(
      `createBullMQBackend() takes { nodes }, or the client that connect() resolves with, got ${describeValue(source)}`,
    );
  if ('queue' in source && (source as Client).internalsVersion !== CLIENT_INTERNALS_VERSION)
    throwInvalid(
      'createBullMQBackend() got a client of another release of Concord: install the same release of `concord` and `concord-client`, or pass { nodes }',
    );
  const { timeout_ms, sameServers }: BullMQBackendOptions = {
    ...(!('queue' in source) && source),
    ...OPTIONS.check(options),
  };
  const given_ms = checkDuration('timeout_ms', timeout_ms);
  const warnings = new Set<string>();
  const client = new SharedClient('queue' in source ? source : toConnectOptions(source));
  const shared: SharedState = {
    library,
    client,
    pipelines: new Pipelines(client),
    adds: new AddBatcher(),
    sameServers: parseSameServers(sameServers ?? []),
    timeout_ms: given_ms || DEFAULT_TIMEOUT_MS,
    hasTimeout: given_ms > 0,
    locks: new Map(),
    warnOnce(text) {
      if (warnings.has(text) || warnings.size === WARNINGS_MAX) return;
      warnings.add(text);
      emitStoreWarning('CONCORD_BULLMQ', text);
    },
  };
  return (name, queueOptions, { withBlockingConnection, blocking } = {}) =>
    createBackend(shared, name, queueOptions, withBlockingConnection ? 'worker' : blocking ? 'listener' : 'queue');
}

/** An attempt to connect cannot be cancelled, so it keeps its short default timeout. */
function toConnectOptions({
  timeout_ms: _timeout,
  sameServers: _servers,
  ...options
}: ConnectOptions & BullMQBackendOptions): ConnectOptions {
  CLUSTER_OPTIONS.connect.check(options);
  return { ...options, nodes: checkNodes(options.nodes) };
}
