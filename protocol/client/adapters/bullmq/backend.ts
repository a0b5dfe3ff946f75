/** Assembles BullMQ's backend interface for one queue, and manages its lifecycle. */
import { randomUUID } from 'node:crypto';
import { EventEmitter } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import type { IQueueBackend, QueueEventsOptions, WorkerOptions } from 'bullmq';
import type { KeyRegistration } from '../../types.js';
import { createChildMethods } from './children.js';
import { EventStream, enableEvents } from './events.js';
import { ignoring, isUnavailable, toBullMQError, unsupported } from './failures.js';
import { parseNodeKey } from './job-format.js';
import { createJobMethods } from './jobs.js';
import { createBulkMethods, createListingMethods } from './listings.js';
import { JobMetrics } from './metrics.js';
import type { SharedState } from './native-queue.js';
import { NativeQueue } from './native-queue.js';
import { createProducer } from './producer.js';
import { createSchedulerMethods } from './schedulers.js';
import type { RegisteredClient } from './settings.js';
import { createSettingsMethods, dropOldWorkerSettings } from './settings.js';
import { createWorkerMethods } from './worker.js';

type Options = Partial<WorkerOptions & Pick<QueueEventsOptions, 'lastEventId'>>;
type AsyncMethod = (...args: never[]) => Promise<unknown>;

/** How often a worker looks for the settings that workers of 0.4.0 have left behind. */
const UPGRADE_CHECK_MS = 5000;
const SIBLINGS_MAX = 256;
const RETRY_MS = 100;
/** The methods that can need several requests. */
const LONG_METHODS =
  /^(setQueueMeta|removeQueueMetaFields|retryFinishedJobs|promoteJobs|cleanJobsByState|drain|obliterate)$/;
/** The methods whose command can wait for a cached key, so that a later command would overtake it. */
const KEY_METHODS = /^(add|remove|delete)(JobScheduler|DeduplicationKey)$/;

export function createBackend(shared: SharedState, name: string, options: Options, isWorker: boolean): IQueueBackend {
  const { prefix = 'bull' } = options;
  if (prefix === '') unsupported('an empty prefix', 'omit the option prefix');
  const queue = new NativeQueue(shared, prefix, name);
  const emitter = new EventEmitter();
  const onError = (error: unknown) => void emitter.emit('error', toBullMQError(error));
  const metrics = new JobMetrics(queue, options.metrics?.maxDataPoints ?? 0, onError);
  const clientName = (suffix = '') => `${prefix}:${Buffer.from(name).toString('base64')}${suffix}`;
  const siblings = new Map<string, IQueueBackend>();
  let stream: EventStream | undefined;
  let registration: Promise<KeyRegistration | undefined> | undefined;
  let starting: Promise<void> | undefined;
  let closing: Promise<void> | undefined;
  let checkedAt_ms = performance.now();

  /** The registration ends with the client's session. Only `getWorkers()` depends on it, so a failure is no error. */
  function register(clientName: string): Promise<unknown> {
    const client: RegisteredClient = {
      sendsOptions: true,
      name: clientName,
      id: shared.cluster.clientId,
      since: Date.now(),
    };
    const warn = (error: Error) =>
      void process.emitWarning(`queue ${queue.name} does not list this client: ${error.message}`, {
        type: 'ConcordWarning',
        code: 'CONCORD_BULLMQ',
      });
    registration ??= queue.cache
      .register(queue.keyOf('client', randomUUID()), client, { ...queue.options, onError() {} })
      .catch(warn);
    return registration;
  }

  function waitUntilReady(): Promise<void> {
    if (!isWorker) return stream?.open() ?? Promise.resolve();
    if (performance.now() - checkedAt_ms > UPGRADE_CHECK_MS) {
      checkedAt_ms = performance.now();
      // The next check repeats a failed one, and the worker's fetch reports an outage.
      dropOldWorkerSettings(queue).catch(() => {});
    }
    const workerName = clientName(options.name ? `:w:${options.name}` : '');
    starting ??= Promise.all([dropOldWorkerSettings(queue), register(workerName)]).then(
      () => {},
      (error: unknown) => {
        starting = undefined;
        throw error;
      },
    );
    return starting;
  }

  const worker = createWorkerMethods(queue, options, metrics, waitUntilReady);
  const interrupt = async () => void (await Promise.all([worker.disconnectBlocking(), stream?.close()]));

  async function close(): Promise<void> {
    await interrupt();
    await Promise.allSettled([queue.inOrder(async () => {}), metrics.flush()]);
    // If the cluster is unreachable, the key expires with the session.
    await (await registration)?.close().catch(() => {});
    emitter.emit('close');
  }

  const ordered = {
    ...createJobMethods(queue),
    ...createChildMethods(queue),
    ...createListingMethods(queue),
    ...createBulkMethods(queue),
    ...createSchedulerMethods(queue),
    ...createSettingsMethods(queue),
  };
  const methods = {
    ...createProducer(queue),
    ...worker,
    ...wrapMethods(ordered, (call, name) => queue.inOrder(call, LONG_METHODS.test(name) || KEY_METHODS.test(name))),
    getMetrics: metrics.getMetrics,
    /** `waitUntilFinished()` does not catch a failure of this call, which would therefore end the process. */
    async isFinished(jobId, withValue) {
      while (closing === undefined)
        try {
          return await queue.inOrder(() => ordered.isFinished(jobId, withValue));
        } catch (error) {
          if (!withValue) throw error;
          if (!isUnavailable(error) || error.code === 'CLOSED') return [-1, (toBullMQError(error) as Error).message];
          await sleep(RETRY_MS);
        }
      return withValue ? [-1, `queue ${name} is closed`] : -1;
    },
    async waitUntilReady() {
      await Promise.all([waitUntilReady(), registration]);
    },
    disconnect: interrupt,
    async reconnectBlocking() {},
    /** `QueueEvents.run()` calls this first. Its events start here. */
    async setName(name) {
      stream ??= new EventStream(queue, options.lastEventId, onError);
      // A failure repeats in `readEvents`, which BullMQ retries.
      await Promise.all([stream.open().catch(() => {}), register(name)]);
    },
    readEvents: (id) => {
      stream ??= new EventStream(queue, id, onError);
      return stream.read();
    },
    async publishEvent(fields) {
      const strings = Object.fromEntries(Object.entries(fields).map(([field, value]) => [field, String(value)]));
      const number = await queue.handle.emit(strings, queue.options).catch(ignoring('INVALID'));
      if (number === undefined) await enableEvents(queue);
      return `${number || (await queue.handle.emit(strings, queue.options))}-0`;
    },
    async getClientList() {
      const clients = await queue.valuesOf<RegisteredClient>('client');
      const describe = ({ name, id, since }: RegisteredClient) =>
        `id=${id} addr=${id} name=${name} age=${Math.max(0, Math.round((Date.now() - since) / 1000))}`;
      return [
        clients
          .sort((a, b) => a.since - b.since)
          .map(describe)
          .join('\n'),
      ];
    },
    // Concord has neither orphaned jobs nor this key.
    removeOrphanedJobs: async () => 0,
    removeDeprecatedPriorityKey: async () => 0,
  } satisfies Partial<IQueueBackend>;

  const identity = {
    qualifiedName: queue.qualifiedName,
    keys: {},
    minimumBlockTimeout: 0.001,
    clientName,
    toKey: (type: string) => `${queue.qualifiedName}:${type}`,
    parseNodeKey: (key: string) => parseNodeKey(key, prefix),
    /** BullMQ calls this for each job of a flow. */
    forQueue(otherName: string, otherPrefix = prefix) {
      const key = `${otherPrefix}:${otherName}`;
      const sibling = siblings.get(key) ?? createBackend(shared, otherName, { prefix: otherPrefix }, false);
      if (siblings.size === SIBLINGS_MAX) siblings.clear();
      siblings.set(key, sibling);
      return sibling;
    },
    close: () => {
      closing ??= close();
      return closing;
    },
  };
  const backend = Object.assign(emitter, wrapMethods(methods, withBullMQErrors), identity);
  return Object.defineProperty(backend, 'closing', { get: () => closing }) as typeof backend &
    Pick<IQueueBackend, 'closing'>;
}

async function withBullMQErrors(call: () => Promise<unknown>): Promise<unknown> {
  try {
    return await call();
  } catch (error) {
    throw toBullMQError(error);
  }
}

function wrapMethods<Methods extends Record<string, AsyncMethod>>(
  methods: Methods,
  wrap: (call: () => Promise<unknown>, name: string) => Promise<unknown>,
): Methods {
  const entries = Object.entries(methods).map(([name, method]) => [
    name,
    (...args: never[]) => wrap(() => method(...args), name),
  ]);
  return Object.fromEntries(entries) as Methods;
}
