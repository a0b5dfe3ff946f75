/**
 * Loads the BullMQ backend into a simulated process. The backend uses Node.js's timers, clocks and randomness directly,
 * so each process evaluates its own copy, in which those names refer to the simulation.
 */
import { createHash } from 'node:crypto';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { compileFunction } from 'node:vm';
import type * as BullMQ from 'bullmq';
import type { BullMQBackendOptions, createFactory } from '../../../../protocol/client/adapters/bullmq/factory.js';
import type { BullMQLibrary } from '../../../../protocol/client/adapters/bullmq/failures.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import * as errors from '../../../../protocol/errors.js';
import { getOrInsert } from '../../../../protocol/util/maps.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import type { SimulatedProcess } from '../../environment/time.js';
import type { FeatureContext } from './context.js';

const require = createRequire(import.meta.url);

/** Like BullMQ's class, it has the backend's `ConcordError` as its cause. */
class ConnectionClosedError extends Error {
  constructor(message?: string, cause?: Error) {
    super(message, { cause });
  }
}

/** BullMQ recognizes this class by its name. */
class UnrecoverableError extends Error {
  override name = 'UnrecoverableError';
}

const bundles = new Map<string, string>();
const PROTOCOL_DIRECTORY =
  process.env['MUTATED_PROTOCOL'] ?? fileURLToPath(new URL('../../../../protocol', import.meta.url));
const pathOf = (file: string) => join(PROTOCOL_DIRECTORY, file);

/** The client's errors must keep their class. The backend gets a client, so it does not need `connect()`. */
function bundle(entry: string): string {
  const { buildSync }: typeof import('esbuild') = require('esbuild');
  const { outputFiles } = buildSync({
    entryPoints: [entry],
    external: [pathOf('errors.js'), pathOf('client/index.js')],
    packages: 'external',
    bundle: true,
    format: 'cjs',
    platform: 'node',
    write: false,
  });
  return outputFiles[0]?.text ?? '';
}

function createTimers(process: SimulatedProcess) {
  const setTimeout = (task: () => void, delay_ms = 1) => {
    const timer = { ...process.after(delay_ms, task), unref: () => timer };
    return timer;
  };
  const setInterval = (task: () => void, interval_ms: number) => {
    const timer = setTimeout(function repeat() {
      timer.cancel = process.after(interval_ms, repeat).cancel;
      task();
    }, interval_ms);
    return timer;
  };
  const cancel = (timer?: { cancel(): void }) => timer?.cancel();
  const setImmediate = (task: () => void) => {
    process.defer(task);
    return {};
  };
  return { setTimeout, setInterval, setImmediate, clearTimeout: cancel, clearInterval: cancel };
}

/** Like `createBullMQBackend(client, options)` in the client's process. */
export function loadBackend(
  { cluster }: Pick<FeatureContext, 'cluster'>,
  client: Cluster,
  options: BullMQBackendOptions,
): BullMQ.BackendFactory {
  const entry = pathOf('client/adapters/bullmq/factory.js');
  const library = { ConnectionClosedError, UnrecoverableError } as BullMQLibrary;
  return load<{ createFactory: typeof createFactory }>(cluster, client, entry).createFactory(library, client, options);
}

/** Returns BullMQ itself in the client's process, with the backend as its default. */
export function loadBullMQ(
  cluster: SimulatedCluster,
  client: Cluster,
  options: BullMQBackendOptions = {},
): typeof BullMQ {
  const library = load<typeof BullMQ>(cluster, client, require.resolve('bullmq'));
  library.setDefaultBackendFactory(loadBackend({ cluster }, client, options));
  return library;
}

function load<Exports>(cluster: SimulatedCluster, client: Cluster, entry: string): Exports {
  const process = cluster.processOf(client.clientId);
  const performance = { now: () => process.now() };
  const globals = {
    ...createTimers(process),
    performance,
    Date: class extends Date {
      static override now = () => Math.floor(cluster.wallTimeAt(cluster.time.now()));
    },
  };
  const sleep = (ms: number, value: unknown, { signal }: { signal?: AbortSignal } = {}) =>
    new Promise((resolve, reject) => {
      const onAbort = () => reject(signal?.reason);
      signal?.throwIfAborted();
      signal?.addEventListener('abort', onAbort);
      process.after(ms, () => {
        signal?.removeEventListener('abort', onAbort);
        resolve(value);
      });
    });
  const random = cluster.streams.get(`backend ${client.clientId}`);
  const modules: Record<string, unknown> = {
    'errors.js': errors,
    'index.js': {},
    'node:perf_hooks': { performance },
    'node:timers/promises': { setTimeout: sleep },
    'node:crypto': {
      createHash,
      randomFillSync: (words: Uint32Array) => words.set(words.map(() => random.uint32())),
      randomInt: (limit: number) => random.uint32() % limit,
      randomUUID: () => String(random.uint32()).padStart(36, '0'),
    },
  };
  const module = { exports: {} as Exports };
  const names = {
    ...globals,
    globalThis: Object.setPrototypeOf(globals, globalThis),
    module,
    exports: module.exports,
    require: (name: string) => modules[name.replace(/^\..*\//, '')] ?? require(name),
  };
  const source = getOrInsert(bundles, entry, () => bundle(entry));
  compileFunction(source, Object.keys(names))(...Object.values(names));
  return module.exports;
}
