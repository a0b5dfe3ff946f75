/** Assembles BullMQ's backend interface for one queue, and manages its lifecycle. */

import { EventEmitter } from 'node:events';

import type { IQueueBackend, QueueEventsOptions, WorkerOptions } from 'bullmq';
import { ConcordError } from '../../../errors.js';
import { createChildMethods } from './children.js';
import { Connection, parseRedisOptions } from './connection.js';
import { EventStream, enableEvents } from './events.js';
import { ignoring, toBullMQError, unsupported } from './failures.js';
import { awaitFinish } from './finish-waits.js';
import { parseNodeKey } from './job-format.js';
import { createJobMethods } from './jobs.js';
import { KeptJobs } from './kept-jobs.js';
import { createBulkMethods, createListingMethods } from './listings.js';
import { METHOD_RULES, type MethodName, type MethodRule } from './method-table.js';
import { JobMetrics } from './metrics.js';
import { OrderedQueue } from './ordered-queue.js';
import { createProducer } from './producer.js';
import { ClientInstance } from './redis/client-instance.js';
import { createKeyNames } from './redis/key-names.js';
import { ConcordProbeClient } from './redis/probe-client.js';
import { ClientRegistration, listClients } from './registration.js';
import { Retries } from './retries.js';
import { createSchedulerMethods } from './schedulers.js';
import { createSettingsMethods, dropOldWorkerSettings } from './settings.js';
import type { SharedState } from './shared-state.js';
import { toTextFields, toWellFormed } from './well-formed.js';
import { createWorkerMethods } from './worker.js';
import type { LinkedWorker } from './worker-link.js';

type Options = Partial<WorkerOptions & Pick<QueueEventsOptions, 'lastEventId'>>;
type Role = 'queue' | 'worker' | 'listener';
type Methods = Pick<IQueueBackend, MethodName>;

const SIBLINGS_MAX = 256;

function openConnection(
  shared: SharedState,
  { prefix = 'bull', connection }: Options,
  role: Role,
  onError: (error: unknown) => void,
): Connection {
  const { db, failsFast, addresses } = parseRedisOptions(connection);
  // On Redis, a worker or listener also has a duplicate of the client, which outlives the original.
  const instance = role === 'queue' ? ClientInstance.from(connection) : undefined;
  return new Connection(
    shared,
    prefix,
    { db, failsFast: failsFast && role === 'queue', addresses, instance },
    onError,
    role === 'worker',
  );
}

/** `borrowed` is the connection of the flow producer that has asked for this backend. */
export function createBackend(
  shared: SharedState,
  name: string,
  options: Options,
  role: Role,
  borrowed?: Connection,
): IQueueBackend {
  const { prefix = 'bull' } = options;
  if (prefix === '') unsupported('an empty prefix', 'omit the option prefix');
  const emitter = new EventEmitter();
  let probeClient: ConcordProbeClient | undefined;
  const onError = (error: unknown) => {
    for (const target of [emitter, probeClient])
      if (target?.listenerCount('error')) target.emit('error', toBullMQError(shared.library, error, false));
  };
  const connection = borrowed ?? openConnection(shared, options, role, onError);
  const queue = new OrderedQueue(connection, prefix, name);
  if (name !== '') connection.checkServer(queue.name);
  const metrics = new JobMetrics(queue, options.metrics?.maxDataPoints ?? 0, onError);
  const registration = new ClientRegistration(queue);
  const untilClosed = new Retries(connection);
  const persist = <T>(call: () => Promise<T>) => untilClosed.run(() => connection.run(call, true));
  const clientName = (suffix = '') => `${prefix}:${Buffer.from(name).toString('base64')}${suffix}`;
  const keptJobs = new KeptJobs();
  const siblings = new Map<string, IQueueBackend>();
  let stream: EventStream | undefined;
  let starting: Promise<unknown> | undefined;
  let closing: Promise<void> | undefined;
  let linkedWorker: LinkedWorker | undefined;
  let endsClient = role !== 'listener';
  let wasReady = false;

  async function startWorker(): Promise<void> {
    if (role !== 'worker') return;
    const start = () =>
      Promise.all([
        dropOldWorkerSettings(queue),
        registration.open(clientName(options.name ? `:w:${options.name}` : '')),
      ]);
    starting ??= connection
      .run(() => queue.pipeline.run('change', start), true)
      .catch((error: unknown) => {
        starting = undefined;
        throw error;
      });
    await starting;
  }

  const fetchesManually = () => linkedWorker?.isRunning() === false;
  const worker = createWorkerMethods(
    queue,
    options,
    metrics,
    registration,
    startWorker,
    new Retries(connection),
    keptJobs,
    fetchesManually,
    () => linkedWorker?.closing !== undefined,
  );

  async function disconnect(force = false): Promise<void> {
    stream?.close();
    untilClosed.interrupt();
    await worker.disconnectBlocking();
    if (borrowed !== undefined) return;
    if (!force) {
      await connection.drain();
      // BullMQ has waited for the processors.
      keptJobs.endAll();
    }
    await Promise.all([connection.awaitUnlessOutage(metrics.flush()), registration.close()]);
    await connection.close();
  }

  /** Unlike `close()`, this also ends the application's own Redis client, as BullMQ does. */
  async function endConnection(method: 'disconnect' | 'quit'): Promise<void> {
    await (role === 'worker' && !fetchesManually() ? worker.disconnectBlocking() : disconnect());
    if (endsClient) await ClientInstance.from(options.connection)?.end(method);
  }

  async function getClient(): Promise<ConcordProbeClient> {
    await connection.awaitOpen();
    probeClient ??= new ConcordProbeClient(queue, options.connection, endConnection);
    return probeClient;
  }

  const jobMethods = createJobMethods(queue);
  const methods: Methods = {
    ...createProducer(queue),
    ...worker,
    ...jobMethods,
    ...createChildMethods(queue),
    ...createListingMethods(queue),
    ...createBulkMethods(queue),
    ...createSchedulerMethods(queue),
    ...createSettingsMethods(queue),
    getMetrics: metrics.getMetrics,
    async isFinished(jobId) {
      await queue.pipeline.awaitChanges();
      // A pipeline of their own limits the number of these reads.
      const reads = shared.pipelines.of(jobMethods, queue.tag, connection.isWorker);
      return await reads.run('read', () => jobMethods.isFinished(jobId));
    },
    async waitUntilReady() {
      // BullMQ calls this before each completion.
      if (wasReady && connection.problem === undefined) return;
      // A flow producer has no name, and begins each of its calls here.
      if (role === 'queue') return await connection[name === '' ? 'track' : 'run'](async () => {}, true);
      const started = await persist(() =>
        Promise.all(role === 'worker' ? [startWorker()] : [starting, stream?.open()]),
      );
      // `waitUntilFinished()` would not catch a listener's error.
      if (role === 'listener') return;
      wasReady = started !== undefined;
      if (!wasReady) throw new ConcordError('CLOSED', 'the worker was closed', { definite: true });
    },
    disconnect: () => endConnection('disconnect'),
    async reconnectBlocking() {},
    /** `QueueEvents.run()` calls this first. Its events start here. */
    async setName(name) {
      stream ??= new EventStream(queue, options.lastEventId, onError);
      // A failure repeats in `readEvents`, which BullMQ retries.
      starting = persist(() => Promise.all([stream?.open(), registration.open(name)])).catch(() => {});
      await starting;
    },
    async readEvents(id) {
      const events = stream ?? new EventStream(queue, id, onError);
      stream = events;
      return (await (events.isClosed ? events.read() : persist(() => events.read()))) ?? null;
    },
    async publishEvent(fields) {
      const strings = toTextFields(fields);
      const number = await queue.handle.emit(strings, queue.options).catch(ignoring('INVALID'));
      if (number === undefined) await enableEvents(queue);
      return `${number || (await queue.handle.emit(strings, queue.options))}-0`;
    },
    getClientList: () => listClients(queue),
    // Concord has neither orphaned jobs nor this key.
    removeOrphanedJobs: async () => 0,
    removeDeprecatedPriorityKey: async () => 0,
  };

  const toKey = (type: string) => `${queue.qualifiedName}:${type}`;
  const identity = {
    /** Shows that a queue uses this backend, and its name in Concord. */
    concordQueue: queue.name,
    qualifiedName: queue.qualifiedName,
    keys: createKeyNames(toKey, shared.warnOnce),
    minimumBlockTimeout: 0.001,
    clientName,
    toKey,
    linkWorker(owner: LinkedWorker) {
      linkedWorker = owner;
    },
    findKeptJob: (token: string) => keptJobs.find(token),
    ownClientIf(isDuplicate: boolean) {
      endsClient = isDuplicate;
    },
    parseNodeKey: (key: string) => parseNodeKey(key, prefix),
    /** BullMQ calls this for each job of a flow. */
    forQueue(otherName: string, otherPrefix = prefix) {
      const key = `${otherPrefix}:${otherName}`;
      const sibling =
        siblings.get(key) ?? createBackend(shared, otherName, { prefix: otherPrefix }, 'queue', connection);
      if (siblings.size === SIBLINGS_MAX) siblings.clear();
      siblings.set(key, sibling);
      return sibling;
    },
    close: (force?: boolean) => {
      closing ??= disconnect(force).then(() => void emitter.emit('close'));
      return closing;
    },
  };
  const rethrow = (error: unknown) => Promise.reject(toBullMQError(shared.library, error));
  function runInOrder(rule: MethodRule, args: unknown[], call: () => Promise<unknown>) {
    const { order, subjectAt = 0, continuesIn } = rule;
    const { pipeline } = queue;
    // The argument is a job, or the id of a job or scheduler.
    const subject = toWellFormed(Object(args[subjectAt]).id ?? args[subjectAt]);
    const isRead = order === 'read' || order === 'query';
    pipeline.awaitRemovalOf(subject);
    if (isRead && role === 'worker') return pipeline.readBeside(subject, call);
    // A new job cannot change an existing one.
    if (!isRead && !rule.adds) pipeline.awaitReadsOf(subject);
    if (order === undefined) return call();
    const result = isRead
      ? pipeline.run(rule.isOneRequest?.(...args) === false ? 'read' : order, (overlaps) =>
          overlaps ? queue.readInLog(call) : call(),
        )
      : pipeline.run(order, call);
    return continuesIn === undefined ? result : pipeline[continuesIn].during(subject, result);
  }
  const guarded = Object.fromEntries(
    Object.entries(methods).map(([name, method]: [string, (...args: never[]) => Promise<unknown>]) => {
      const rule = METHOD_RULES[name as MethodName];
      const { outage, jsonAt } = rule;
      const guard = (...given: never[]) => {
        const args = given.map((argument, i) => (i === jsonAt ? argument : toWellFormed(argument)));
        const call = () => runInOrder(rule, args, () => method(...args));
        return (outage === 'fail' ? connection.track(call) : outage === 'retry' ? persist(call) : call()).catch(
          rethrow,
        );
      };
      return [name, guard];
    }),
  ) as Methods;
  const backend = Object.assign(emitter, guarded, identity, {
    moveStalledJobsToWait: async () => (await guarded.moveStalledJobsToWait()) ?? [],
    async isFinished(jobId, withValue) {
      // `waitUntilFinished()` does not catch a failure of this call, which would therefore end the process.
      const poll = async () => {
        const status = await guarded.isFinished(jobId, true).catch((error: Error) => [-1, error.message]);
        return (status ?? [-1, `queue ${name} is closed`]) as [number, string];
      };
      return withValue ? await awaitFinish(queue, jobId, poll) : (await poll())[0];
    },
  } satisfies Partial<Methods>);
  // These properties are not enumerable, so that logging or copying a backend does not connect.
  const client = { get: getClient };
  return Object.defineProperties(backend, {
    closing: { get: () => closing },
    client,
    blockingClient: role === 'worker' ? client : {},
    connection: { value: Object.defineProperties({}, { client, status: { get: () => connection.status } }) },
  }) as typeof backend & Pick<IQueueBackend, 'closing'>;
}
