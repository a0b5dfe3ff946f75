/** Assembles BullMQ's backend interface for one queue, and manages its lifecycle. */
import { randomUUID } from 'node:crypto';
import { EventEmitter } from 'node:events';
import type { IQueueBackend, QueueEventsOptions, WorkerOptions } from 'bullmq';
import type { KeyRegistration } from '../../types.js';
import { createChildMethods } from './children.js';
import { createDeduplicationAdmin } from './deduplication.js';
import { EventStream, enableEvents } from './events.js';
import { toBullMQError, unsupported } from './failures.js';
import { createJobMethods, getJobData } from './jobs.js';
import { createListingMethods } from './listings.js';
import { JobMetrics } from './metrics.js';
import { NativeQueue, type SharedState } from './native-queue.js';
import { createProducer } from './producer.js';
import { createRemovalMethods } from './removals.js';
import { createSchedulerMethods } from './schedulers.js';
import { configureForWorker, createSettingsMethods, settingsOf } from './settings.js';
import { createWorkerMethods } from './worker.js';

type Options = Partial<WorkerOptions & Pick<QueueEventsOptions, 'lastEventId'>>;
type AsyncMethod = (...args: never[]) => Promise<unknown>;

/** A worker or a `QueueEvents`, as `getWorkers()` reports it. */
interface Client {
  readonly name: string;
  readonly id: string;
  readonly since: number;
}

const DYNAMIC_FLOWS =
  'declare all children with the flow, or let the job add a new flow whose parent does the remaining work';

export function createBackend(shared: SharedState, name: string, options: Options, isWorker: boolean): IQueueBackend {
  const { prefix = 'bull' } = options;
  if (prefix === '') unsupported('an empty prefix', 'omit the option prefix');
  const queue = new NativeQueue(shared, prefix, name);
  const emitter = new EventEmitter();
  const onError = (error: unknown) => void emitter.emit('error', toBullMQError(error));
  const metrics = new JobMetrics(queue, options.metrics?.maxDataPoints ?? 0, onError);
  const clientName = (suffix = '') => `${prefix}:${Buffer.from(name).toString('base64')}${suffix}`;
  let stream: EventStream | undefined;
  let registration: Promise<KeyRegistration | undefined> | undefined;
  let starting: Promise<void> | undefined;
  let closing: Promise<void> | undefined;
  // An unsupported option fails the worker's constructor, like an option that BullMQ itself rejects.
  if (isWorker) settingsOf(options);

  /** The registration ends with the client's session. Only `getWorkers()` depends on it, so a failure is no error. */
  function register(clientName: string): Promise<unknown> {
    const client: Client = { name: clientName, id: shared.cluster.clientId, since: Date.now() };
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
    const workerName = clientName(options.name ? `:w:${options.name}` : '');
    starting ??= Promise.all([configureForWorker(queue, options), register(workerName)]).then(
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
    await metrics.flush();
    // If the cluster is unreachable, the key expires with the session.
    await (await registration)?.close().catch(() => {});
    emitter.emit('close');
  }

  const methods = {
    ...createProducer(queue),
    ...createDeduplicationAdmin(queue),
    ...worker,
    ...createJobMethods(queue),
    ...createChildMethods(queue, getJobData),
    ...createListingMethods(queue),
    ...createRemovalMethods(queue),
    ...createSchedulerMethods(queue),
    ...createSettingsMethods(queue),
    getMetrics: metrics.getMetrics,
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
      const number = await queue.announce(strings);
      if (number === 0) await enableEvents(queue);
      return `${number || (await queue.handle.emit(strings, queue.options))}-0`;
    },
    async getClientList() {
      const clients = await queue.valuesOf<Client>('client');
      const describe = ({ name, id, since }: Client) =>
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
    trimEvents: async () => unsupported('trimEvents()', "set the queue's keep_ms, for which it retains events"),
    moveToWaitingChildren: async () => unsupported('moveToWaitingChildren()', DYNAMIC_FLOWS),
  } satisfies Partial<IQueueBackend>;

  const identity = {
    qualifiedName: queue.qualifiedName,
    keys: {},
    minimumBlockTimeout: 0.001,
    clientName,
    toKey: (type: string) => `${queue.qualifiedName}:${type}`,
    parseNodeKey: (key: string) => parseNodeKey(key, prefix),
    forQueue: (otherName: string, otherPrefix = prefix) =>
      createBackend(shared, otherName, { prefix: otherPrefix }, false),
    close: () => {
      closing ??= close();
      return closing;
    },
  };
  const backend = Object.assign(emitter, withBullMQErrors(methods), identity);
  return Object.defineProperty(backend, 'closing', { get: () => closing }) as typeof backend &
    Pick<IQueueBackend, 'closing'>;
}

/** A prefix and a job id can contain colons, but a queue name cannot. */
function parseNodeKey(key: string, ownPrefix: string): ReturnType<IQueueBackend['parseNodeKey']> {
  const prefix = key.startsWith(`${ownPrefix}:`) ? ownPrefix : key.split(':').slice(0, -2).join(':');
  const [queueName = '', ...id] = key.slice(prefix.length + 1).split(':');
  return { prefix, queueName, id: id.join(':') };
}

function withBullMQErrors<Methods extends Record<string, AsyncMethod>>(methods: Methods): Methods {
  const wrap =
    (method: AsyncMethod): AsyncMethod =>
    async (...args) => {
      try {
        return await method(...args);
      } catch (error) {
        throw toBullMQError(error);
      }
    };
  return Object.fromEntries(Object.entries(methods).map(([name, method]) => [name, wrap(method)])) as Methods;
}
