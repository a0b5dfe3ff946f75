/**
 * The preload `concord-client/bullmq/register`, which makes Concord the default backend of every copy of BullMQ that
 * the process loads. It reads CONCORD_NODES, CONCORD_SECRET or CONCORD_SECRET_FILE, CONCORD_BULLMQ_TIMEOUT_MS and
 * CONCORD_BULLMQ_SAME_SERVERS.
 */
import { basename } from 'node:path';
import { isMainThread } from 'node:worker_threads';
import { ConcordError } from '../../errors.js';
import { findSecretFileVariable, readSecretFile } from '../../secrets/secret-file.js';
import { parseSecrets } from '../../secrets/secret-text.js';
import { splitList } from '../../util/comma-list.js';
import type { ConnectOptions } from '../types.js';
import { TIMEOUT_MS_MAX } from './bullmq/connection.js';
import { type BullMQBackendOptions, createFactory } from './bullmq/factory.js';
import { type CopyListener, loadCopy, watchCopies } from './bullmq/preload/copies.js';
import { pinNodeOptions, preloadSandboxes } from './bullmq/preload/inheritance.js';
import { linkListeners } from './bullmq/redis/listener-client.js';
import { linkWorkers } from './bullmq/worker-link.js';
import { describeValue, throwInvalid } from './key-space.js';

const REGISTERED = Symbol.for('concord.bullmq.register');
/** Programs that inherit NODE_OPTIONS, but only start the application. */
const LAUNCHER =
  /[\\/](node_modules[\\/](\.bin[\\/])?|bin[\\/]|releases[\\/])(p?np[mx]|yarn|corepack|cross-env|dotenvx?|nodemon|tsx|turbo|concurrently|vitest|ts-node(-\w+)?)([\\/]|(-[\d.]+)?(\.[cm]?js)?$)/;
const PM2_LAUNCHER = /[\\/](\.?bin[\\/]pm2(-\w+)?|pm2[\\/]lib[\\/]Daemon\.js)$/;
const IN_CODE_ADVICE = 'replace the preload with `setDefaultBackendFactory(createBullMQBackend({ nodes }))`';
const BUNDLE_ADVICE = `Mark bullmq as external in the bundler (Next.js: \`serverExternalPackages: ['bullmq']\`), or ${IN_CODE_ADVICE}.`;

const BUN_PROBLEM = `has no effect on Bun, so queues would stay on Redis. Use Node.js, or ${IN_CODE_ADVICE}.`;
const LATE_PROBLEM =
  'was loaded after the application had created a BullMQ queue, worker, listener or flow, which would stay on Redis. ' +
  'Load the preload first, as in `node --import concord-client/bullmq/register app.js`.';
const JEST_PROBLEM =
  'has no effect on tests in Jest if Node.js loads it, so their queues would stay on Redis. Instead of `--import`, ' +
  "`--require` or NODE_OPTIONS, set `setupFiles: ['concord-client/bullmq/register']` in Jest's configuration.";
const VITEST_PROBLEM =
  "has no effect on tests in Vitest's pools vmThreads and vmForks, so their queues would stay on Redis. Use the " +
  `pool forks or threads, or ${IN_CODE_ADVICE} in a setup file.`;

/** Jest, and Vitest's VM pools, run a setup file in a context that has its own `Function`, but shares core modules. */
const isInTestContext = !(basename instanceof Function);

function readConnectOptions(): ConnectOptions & BullMQBackendOptions {
  const nodes = splitList(process.env['CONCORD_NODES'] ?? '').filter((address) => address !== '');
  const secretFile = findSecretFileVariable();
  const secret = secretFile === null ? process.env['CONCORD_SECRET'] : () => readValidSecrets(secretFile);
  const timeout = process.env['CONCORD_BULLMQ_TIMEOUT_MS']?.trim();
  if (nodes.length === 0)
    throwInvalid(
      "Concord's BullMQ preload has no cluster address: set CONCORD_NODES to host:port,... before Node.js starts",
    );
  const sameServers = splitList(process.env['CONCORD_BULLMQ_SAME_SERVERS'] ?? '')
    .filter(Boolean)
    .map(parseServer);
  return {
    nodes,
    sameServers,
    ...(secret ? { secret } : {}),
    ...(timeout ? { timeout_ms: parseTimeout(timeout) } : {}),
  };
}

/** The library would blame its `secret` function for invalid contents, instead of the file. */
function readValidSecrets(file: string): Buffer {
  const contents = readSecretFile(file);
  try {
    parseSecrets(contents, `the secret file ${file}`);
  } catch (error) {
    throw new ConcordError('BAD_CONFIG', (error as Error).message);
  }
  return contents;
}

function parseServer(text: string): string[] {
  const addresses = text.split('=');
  if (addresses.length > 1 && addresses.every((address) => address.trim() !== '')) return addresses;
  return throwInvalid(
    `CONCORD_BULLMQ_SAME_SERVERS must join the addresses of each Redis server with "=", as in redis:6379=10.0.0.5:6379, got ${describeValue(text)}`,
  );
}

function parseTimeout(text: string): number {
  const timeout_ms = Number(text);
  if (/^\d+$/.test(text) && timeout_ms > 0 && timeout_ms <= TIMEOUT_MS_MAX) return timeout_ms;
  return throwInvalid(
    `CONCORD_BULLMQ_TIMEOUT_MS must be a number of milliseconds from 1 to ${TIMEOUT_MS_MAX}, got ${describeValue(text)}`,
  );
}

function refuse(problem: string): never {
  return throwInvalid(`Concord's preload ${problem}`);
}

function register(): void {
  // The CommonJS build has no `import.meta`.
  const location = import.meta.url ?? __filename;
  if (basename(location) !== 'bullmq-register.js')
    throwInvalid("Concord's BullMQ preload cannot be bundled: load it with `node --import` instead");
  if (process.versions['bun'] !== undefined) refuse(BUN_PROBLEM);
  const isInVitest = process.env['VITEST'] !== undefined;
  const isInJestWorker = process.env['JEST_WORKER_ID'] !== undefined && process.send !== undefined;
  const isLauncher = [LAUNCHER, PM2_LAUNCHER].some((pattern) => pattern.test(process.argv[1] ?? ''));
  const isApplication = isMainThread && !isLauncher && !isInTestContext && !isInVitest;
  // A launcher can still set the address. A thread or a forked helper needs it only if it loads BullMQ.
  if (isApplication && process.send === undefined) readConnectOptions();
  pinNodeOptions(location);
  const listener: CopyListener = {
    onBackendModule: (backends, errors) =>
      backends.setDefaultBackendFactory(createFactory(errors, readConnectOptions())),
    onWorkerModule: ({ Worker }) => linkWorkers(Worker),
    onEventsModule: ({ QueueEvents }) => linkListeners(QueueEvents),
    onSandboxModule: ({ Child }) => preloadSandboxes(Child.prototype, location),
    onBundle: (file) =>
      refuse(`cannot reach the BullMQ bundled in ${file}, whose queues would stay on Redis. ${BUNDLE_ADVICE}`),
    onUnreachedQueue: () =>
      refuse(
        `cannot reach a BullMQ from a bundle or a custom loader, whose queues would stay on Redis. ${BUNDLE_ADVICE}`,
      ),
    onEarlierQueue: () => refuse(LATE_PROBLEM),
    onJest() {
      if (!isInJestWorker) refuse(JEST_PROBLEM);
    },
  };
  if (isInVitest && process.execArgv.includes('--experimental-vm-modules')) refuse(VITEST_PROBLEM);
  if (isInTestContext && !isInVitest) loadCopy(location, listener);
  else watchCopies(listener);
}

// A process can load several builds or installations of the preload. A test can reset its modules, and load it again.
if (isInTestContext || !(REGISTERED in globalThis)) {
  Object.defineProperty(globalThis, REGISTERED, { value: true });
  register();
}
