/** Finds each copy of BullMQ that the process loads. Node.js loads BullMQ as CommonJS, also for `import`. */
import { existsSync, readFileSync } from 'node:fs';
import { createRequire, Module } from 'node:module';
import { dirname, join } from 'node:path';
import { queryObjects } from 'node:v8';
import type * as BullMQ from 'bullmq';
import { throwInvalid } from '../../key-space.js';
import type { Sandbox } from './inheritance.js';
import { markReached, watchUnreachedQueues } from './unreached-queues.js';

export interface CopyListener {
  onBackendModule(
    backends: Pick<typeof BullMQ, 'setDefaultBackendFactory'>,
    errors: Pick<typeof BullMQ, 'ConnectionClosedError' | 'UnrecoverableError'>,
  ): void;
  onWorkerModule(exports: Pick<typeof BullMQ, 'Worker'>): void;
  onEventsModule(exports: Pick<typeof BullMQ, 'QueueEvents'>): void;
  onSandboxModule(exports: { Child: { prototype: Sandbox } }): void;
  /** Called for a CommonJS file that contains its own BullMQ. */
  onBundle(file: string): void;
  /** Called in the constructor of a queue, worker, listener or flow of any other copy, before it has a backend. */
  onUnreachedQueue(): void;
  /** Called if a queue, worker, listener or flow of a copy that is already loaded uses Redis. */
  onEarlierQueue(): void;
  /** Called for Jest's module loader, which bypasses that of Node.js. */
  onJest(): void;
}

/** The hooks of `registerHooks()` run before a module does, so they cannot see its exports. */
interface CompilingModule extends Module {
  _compile(source: string, file: string, ...rest: unknown[]): unknown;
}

/** The directory can have any name, because of package aliases. */
const WATCHED_FILE =
  /^(.*)[\\/]dist[\\/](?:cjs|esm)[\\/](?:classes|utils)[\\/](create-backend|queue-base|flow-producer|queue-events|worker|child|child-processor)\.js$/;
const JEST_LOADER = /[\\/]jest-runtime[\\/]build[\\/]index\.js$/;
/** An error message of `QueueBase`, which survives minification. The pattern does not match its own source. */
const BUNDLED_QUEUE = /Queue name must be\sprovided/;

/** Reports the copies that are already loaded, and all later ones. Loading an unsupported version throws INVALID. */
export function watchCopies(listener: CopyListener): void {
  const prototype = Module.prototype as CompilingModule;
  const compile = prototype._compile;
  prototype._compile = function (source, file, ...rest) {
    if (BUNDLED_QUEUE.test(source) && !WATCHED_FILE.test(file) && /bullmq/i.test(source)) listener.onBundle(file);
    if (JEST_LOADER.test(file)) listener.onJest();
    const result = compile.call(this, source, file, ...rest);
    inspectModule(this, file, listener);
    return result;
  };
  watchUnreachedQueues(listener.onUnreachedQueue);
  for (const [file, cached] of Object.entries(createRequire(process.execPath).cache))
    if (cached?.loaded && inspectModule(cached, file, listener) === 'create-backend')
      findEarlierQueues(cached.require('../classes/redis-queue-backend'), listener);
}

/** Reports the copy that `location` resolves. Use it under Jest's module loader, which has no hook. */
export function loadCopy(location: string, listener: CopyListener): void {
  // In Jest 29, the CommonJS build gets the real `createRequire`, whose modules the tests do not see.
  const load = typeof require === 'function' ? require : createRequire(location);
  const wasLoaded = load.resolve('bullmq') in load.cache;
  const library = load('bullmq');
  checkVersion(load('bullmq/package.json').version, dirname(load.resolve('bullmq/package.json')));
  if (wasLoaded) findEarlierQueues(library, listener);
  markReached(library.QueueBase);
  markReached(library.FlowProducer);
  listener.onBackendModule(library, library);
  listener.onWorkerModule(library);
  listener.onEventsModule(library);
  listener.onSandboxModule(library);
}

/** BullMQ keeps no list of its objects. The search collects garbage, so it is only for a copy that was loaded earlier. */
function findEarlierQueues(
  { RedisQueueBackend }: Pick<typeof BullMQ, 'RedisQueueBackend'>,
  listener: CopyListener,
): void {
  // The application can do nothing about the warning that `queryObjects()` is experimental.
  const { emitWarning } = process;
  process.emitWarning = () => {};
  try {
    if (queryObjects(RedisQueueBackend, { format: 'count' }) > 0) listener.onEarlierQueue();
  } finally {
    process.emitWarning = emitWarning;
  }
}

/** Returns the part of BullMQ that `file` is, if it is a watched one. */
function inspectModule(loaded: Module, file: string, listener: CopyListener): string | undefined {
  const [, directory, part] = WATCHED_FILE.exec(file) ?? [];
  if (directory === undefined) return;
  const manifest = join(directory, 'package.json');
  const { name, version } = JSON.parse(existsSync(manifest) ? readFileSync(manifest, 'utf8') : '{}');
  if (name !== 'bullmq') return;
  checkVersion(version, directory);
  if (part === 'create-backend') listener.onBackendModule(loaded.exports, loaded.require('../classes/errors'));
  if (part === 'queue-base') markReached(loaded.exports.QueueBase);
  if (part === 'flow-producer') markReached(loaded.exports.FlowProducer);
  if (part === 'worker') listener.onWorkerModule(loaded.exports);
  if (part === 'queue-events') listener.onEventsModule(loaded.exports);
  if (part === 'child') listener.onSandboxModule(loaded.exports);
  return part;
}

function checkVersion(version: string, directory: string): void {
  if (!version.startsWith('6.'))
    throwInvalid(
      `Concord's preload needs BullMQ 6, but found ${version} in ${directory}, whose queues would stay on Redis: ` +
        'run `npm install bullmq@6 ioredis`, or set `overrides` in package.json if a dependency installs that copy',
    );
}
