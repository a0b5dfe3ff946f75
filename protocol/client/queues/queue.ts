/** Implements `cluster.queue()`: a handle for each queue, which encodes values and sends commands to its shard. */

import { decodeBody } from '../../encoding/body-value.js';
import { encodeValue } from '../../encoding/user-value.js';
import { ConcordError } from '../../errors.js';
import { checkJobValueSize } from '../../schema/job-results.js';
import { type ArgumentOf, DEFAULT_QUEUE, type ResultOf } from '../../schema/operations.js';
import { fromPairs } from '../../schema/primitives/named-values.js';
import { type RequestDestination, routeQueue } from '../../schema/routing.js';
import { QUEUE_SERVICE } from '../../schema/services/queues/queues.js';
import {
  checkFunction,
  checkName,
  checkOptions,
  checkWaitMs,
  describeValue,
  throwInvalid,
  timeoutWithWait,
  tryAsync,
} from '../session/arguments.js';
import { responseNumber } from '../session/calls/results.js';
import type { ClusterConnection } from '../session/connection.js';
import { startOwnDeadline } from '../session/deadlines.js';
import { createCallEncoder, takeItems } from '../session/input-limits.js';
import { withSurplus } from '../session/option-names.js';
import type { CallOptions, CallResponse, LongRunningOptions } from '../session/types.js';
import { checkMessageCount, checkVisibility } from './arguments.js';
import { consumeRefused, loadBodies } from './chunked/receive.js';
import { EnqueueBatcher } from './enqueue-batcher.js';
import { awaitJobResult } from './events/await-result.js';
import { BufferedJobEvents } from './events/job-event-iterator.js';
import type { EventSelection } from './events/job-event-reader.js';
import { JobEventSubscription } from './events/job-events.js';
import { getJobResult } from './events/job-results.js';
import type { ChildJob } from './flows/child-job.js';
import { listChildren } from './flows/flows.js';
import { encodeJob, resolveJobOptions } from './job-options.js';
import { copyReference, JobResolver } from './job-references.js';
import { traceReceive } from './job-spans.js';
import type { AwaitResultOptions, JobReference } from './job-types.js';
import { QUEUE_OPTION_NAMES } from './options.js';
import { produceJobs } from './produce.js';
import { RemoteQueueAdmin } from './queue-admin.js';
import { toHandler } from './queue-definition.js';
import { listSchedules, setSchedule } from './schedules.js';
import type {
  ConsumeOptions,
  JobEvent,
  JobEventIterator,
  JobEventsOptions,
  JobStatus,
  Message,
  ProduceManyOptions,
  ProduceOptions,
  ProduceResult,
  Queue,
  Schedule,
  ScheduleOptions,
  WorkerHandle,
  WorkOptions,
} from './types.js';
import { AckBatcher } from './workers/ack-batcher.js';
import { Delivery, type DeliveryFields, type QueueContext } from './workers/delivery.js';
import { InFlightMessages } from './workers/in-flight-messages.js';
import { RetentionCheck } from './workers/retention-check.js';
import { QueueWorker } from './workers/worker.js';
import { startWorker } from './workers/worker-handle.js';

type WaitOptions = CallOptions & LongRunningOptions & { readonly wait_ms?: number };

/** The state that all queue handles of a client share. It must not be used until the number of shards is known. */
export class QueueService {
  readonly connection: ClusterConnection;
  readonly inFlight: InFlightMessages;
  readonly enqueueBatcher: EnqueueBatcher;
  readonly #subscriptionByQueue = new Map<string, JobEventSubscription>();
  /** The handle of the default queue, cached because most applications request it repeatedly. */
  #defaultQueue: { readonly target: RequestDestination; readonly queue: Queue } | undefined;

  constructor(connection: ClusterConnection) {
    this.connection = connection;
    this.inFlight = new InFlightMessages(connection);
    this.enqueueBatcher = new EnqueueBatcher(connection);
  }

  subscriptionFor(target: RequestDestination): JobEventSubscription {
    const existing = this.#subscriptionByQueue.get(target.name);
    if (existing !== undefined) return existing;
    const created = new JobEventSubscription(this.connection, target, () =>
      this.#subscriptionByQueue.delete(target.name),
    );
    this.#subscriptionByQueue.set(target.name, created);
    return created;
  }

  /** Returns a queue's handle. If the name is invalid, the handle's methods fail instead of this call. */
  handleFor<Job, Result>(name: string): Queue<Job, Result> {
    const handle: Queue =
      name === DEFAULT_QUEUE ? this.#ensureDefaultQueue().queue : new QueueHandle(() => this.targetOf(name), this);
    // The cast is unchecked, because the application declares the types of the message bodies and the results.
    return handle as Queue<Job, Result>;
  }

  /** Returns the shard and name of a queue. '' selects the default queue. @throws ConcordError INVALID */
  targetOf(name: string): RequestDestination {
    if (name === DEFAULT_QUEUE || name === '') return this.#ensureDefaultQueue().target;
    if (name === undefined)
      throwInvalid("the queue name must be a string, got undefined: for the default queue, pass `name ?? 'default'`");
    return routeQueue(checkName('the queue name', name), this.connection.links.shards);
  }

  #ensureDefaultQueue(): { readonly target: RequestDestination; readonly queue: Queue } {
    if (this.#defaultQueue === undefined) {
      const target = routeQueue(DEFAULT_QUEUE, this.connection.links.shards);
      this.#defaultQueue = { target, queue: new QueueHandle(() => target, this) };
    }
    return this.#defaultQueue;
  }
}

/** A queue handle. Its methods are bound, so they can be destructured: `const { enqueue } = cluster.queue()`. */
class QueueHandle<Job> extends RemoteQueueAdmin<Job> implements Queue<Job> {
  readonly #destination: () => RequestDestination;
  readonly #queues: QueueService;
  readonly #connection: ClusterConnection;
  readonly #jobs: JobResolver;
  #lazyContext: QueueContext | undefined;

  constructor(target: () => RequestDestination, queues: QueueService) {
    super(queues.connection, target);
    // Routing validates and hashes the name, which is too slow to repeat for each message.
    let destination: RequestDestination | undefined;
    this.#destination = () => {
      destination ??= target();
      return destination;
    };
    this.#queues = queues;
    this.#jobs = new JobResolver(queues.connection, this.#destination);
    this.#connection = queues.connection;
  }

  readonly enqueue = (value: Job, rawOptions?: CallOptions, ...surplus: unknown[]): Promise<number> =>
    tryAsync(() => {
      const [target, body] = [this.#destination(), encodeValue(value)];
      const options = QUEUE_OPTION_NAMES.enqueue.checkForJob(value, rawOptions, surplus);
      if (this.#connection.settings.telemetry === undefined)
        return this.#queues.enqueueBatcher.add(target, body, options);
      return produceJobs(this.#connection, target, [[body, []]], options).then(([produced]) => produced?.id ?? 0);
    });

  readonly dequeue = (input?: WaitOptions, ...surplus: unknown[]): Promise<{ id: number; body: Job } | undefined> =>
    tryAsync(() => {
      const rawOptions = QUEUE_OPTION_NAMES.dequeue.check(input, surplus);
      const [options, wait_ms] = this.#parseWaitOptions(rawOptions);
      const connection = this.#connection;
      const { timers } = connection;
      const remaining = startOwnDeadline(connection, rawOptions);
      const waitEnd_ms = wait_ms && timers.now() + wait_ms;
      return this.#waitForMessage(options, () =>
        connection.request(this.#destination(), 'queue.take', [wait_ms], options, { toResult: decodeDequeued<Job> }),
      ).catch(async (error: unknown) => {
        const left = { ...(wait_ms ? rawOptions : remaining()), wait_ms: Math.max(0, waitEnd_ms - timers.now()) };
        const [message] = await consumeRefused(error, () => this.consume({ ...left, n: 1 }));
        return message && { id: message.id, body: message.body };
      });
    });

  readonly size = (options?: CallOptions, ...surplus: unknown[]): Promise<number> =>
    tryAsync(() =>
      this.#connection.request(this.#destination(), 'queue.size', [], QUEUE_OPTION_NAMES.size.check(options, surplus), {
        toResult: responseNumber,
      }),
    );

  readonly produce = async (
    body: Job,
    rawOptions?: ProduceOptions & { readonly dedup?: string },
    ...surplus: unknown[]
  ): Promise<ProduceResult> => {
    const options = QUEUE_OPTION_NAMES.produce.checkForJob(body, rawOptions, surplus);
    const job = encodeJob(body, checkOptions(options));
    const [produced] = await produceJobs(this.#connection, this.#destination(), [job], options);
    if (produced === undefined)
      throw new ConcordError('INTERNAL', 'the cluster accepted the message but returned no id');
    return produced;
  };

  readonly produceMany = async (
    bodies: Iterable<Job>,
    rawOptions?: ProduceManyOptions<Job>,
    ...surplus: unknown[]
  ): Promise<ProduceResult[]> => {
    const all = listBodies(bodies);
    const options = checkOptions(QUEUE_OPTION_NAMES.produceMany.check(rawOptions, surplus));
    if (options.dedup !== undefined) checkFunction('`dedup` of produceMany()', options.dedup);
    if (all.length === 0) return [];
    const encode = createCallEncoder();
    const jobs = all.map((body, index) => encodeJob(body, resolveJobOptions(options, body, index), encode));
    return await produceJobs(this.#connection, this.#destination(), jobs, options, true);
  };

  readonly children = async <Result>(
    job: JobReference,
    options?: CallOptions,
    ...surplus: unknown[]
  ): Promise<ChildJob<Result>[]> =>
    await this.#jobs.run(job, QUEUE_OPTION_NAMES.children.check(options, surplus), (id, left) =>
      listChildren<Result>(this.#connection, this.#destination(), id, left),
    );

  readonly consume = async (input?: ConsumeOptions, ...surplus: unknown[]): Promise<Message<Job>[]> => {
    const rawOptions = QUEUE_OPTION_NAMES.consume.check(input, surplus);
    const [options, wait_ms] = this.#parseWaitOptions(rawOptions);
    const n = checkMessageCount('`n`', rawOptions?.n);
    const visibility_ms = checkVisibility(rawOptions?.visibility_ms);
    const context = this.#context();
    const { connection, target } = context;
    const toResult = ({ value }: CallResponse<DeliveryFields[]>) =>
      value.map((fields) => new Delivery<Job>(context, fields));
    const remaining = startOwnDeadline<CallOptions>(connection, rawOptions?.timeout_ms ? options : (rawOptions ?? {}));
    const policy = { confirmsEagerly: true, toResult };
    const receiving = this.#waitForMessage(options, () =>
      connection.request(target, 'queue.work', [[], n, wait_ms, visibility_ms, false], options, policy),
    );
    const messages = await traceReceive(connection, target.name, receiving);
    if (!messages.some(({ needsDownload }) => needsDownload)) return messages;
    return await loadBodies(context, messages, visibility_ms, remaining);
  };

  readonly work = (
    handler: Parameters<Queue<Job>['work']>[0],
    options?: WorkOptions<Job>,
    ...surplus: unknown[]
  ): WorkerHandle =>
    startWorker(() => {
      this.#connection.checkCall(undefined);
      return new QueueWorker(
        this.#context(),
        toHandler(handler),
        checkOptions(QUEUE_OPTION_NAMES.work.check(options, surplus)),
      );
    });

  readonly schedule = async (name: string, body: Job, options: ScheduleOptions, ...surplus: unknown[]): Promise<void> =>
    await setSchedule(
      this.#connection,
      this.#destination(),
      name,
      body,
      QUEUE_OPTION_NAMES.schedule.checkForJob(body, options, surplus),
    );

  readonly schedules = async (options?: CallOptions, ...surplus: unknown[]): Promise<Schedule<Job>[]> =>
    await listSchedules<Job>(
      this.#connection,
      this.#destination(),
      QUEUE_OPTION_NAMES.schedules.check(options, surplus),
    );

  readonly unschedule = async (name: string, options?: CallOptions, ...surplus: unknown[]): Promise<boolean> =>
    await this.#connection.request(
      this.#destination(),
      'queue.unschedule',
      [checkName('the schedule name', name)],
      QUEUE_OPTION_NAMES.unschedule.check(options, surplus),
    );

  readonly listen = async (
    listener: (event: JobEvent) => void,
    rawOptions?: EventSelection,
    ...surplus: unknown[]
  ): Promise<() => void> => {
    const options = QUEUE_OPTION_NAMES.listen.check(rawOptions, surplus);
    const subscription =
      (options?.after ?? options?.job ?? (options?.lifecycle || null)) === null
        ? this.#queues.subscriptionFor(this.#destination())
        : new JobEventSubscription(this.#connection, this.#destination(), () => {}, options);
    return await subscription.listen(listener, options?.onError);
  };

  readonly emit = async (value: unknown, rawOptions?: CallOptions, ...surplus: unknown[]): Promise<number> => {
    const argument: ArgumentOf<'queue.emit'> = [['value', checkJobValueSize('event', encodeValue(value))]];
    const options = QUEUE_OPTION_NAMES.emit.check(rawOptions, surplus);
    return fromPairs(await this.#connection.request(this.#destination(), 'queue.emit', argument, options)).number ?? 0;
  };

  readonly events = (options?: JobEventsOptions, ...surplus: unknown[]): JobEventIterator =>
    new BufferedJobEvents(this.#connection, this.#destination, withSurplus(options, surplus));

  readonly result = async (
    job: JobReference,
    rawOptions?: WaitOptions,
    ...surplus: unknown[]
  ): Promise<JobStatus | undefined> => {
    const options = QUEUE_OPTION_NAMES.result.check(rawOptions, surplus);
    // The wait does not count towards `timeout_ms`, so the call keeps its own options.
    return await this.#jobs.find(job, options, (id) => getJobResult(this.#queues, this.#destination(), id, options));
  };

  readonly awaitResult = async (
    job: JobReference,
    options?: AwaitResultOptions,
    ...surplus: unknown[]
  ): Promise<unknown> =>
    await awaitJobResult(
      { get: (found, left) => this.readJob(found, left, ['result']), result: this.result },
      this.#destination().name,
      copyReference(job),
      QUEUE_OPTION_NAMES.awaitResult.check(options, surplus),
      () => this.#connection.timers.now(),
    );

  #context(): QueueContext {
    if (this.#lazyContext !== undefined) return this.#lazyContext;
    const target = this.#destination();
    const { inFlight } = this.#queues;
    const connection = this.#connection;
    const acks = new AckBatcher(inFlight, target, true);
    this.#lazyContext = { connection, inFlight, target, acks, retentionCheck: new RetentionCheck(connection, target) };
    return this.#lazyContext;
  }

  #waitForMessage<T>({ wait_ms, onError }: WaitOptions, receive: () => Promise<T>): Promise<T> {
    if (!wait_ms) return receive();
    const { name, group } = this.#destination();
    const subject = `the wait for a message of queue ${name}`;
    return this.#connection.longRunningCalls.during({ subject, groups: [group], onError }, receive);
  }

  /** Returns the call options, with a timeout that allows for `wait_ms`, and `wait_ms` itself. */
  #parseWaitOptions(rawOptions: WaitOptions | undefined): [WaitOptions, number] {
    const options = checkOptions(rawOptions);
    const wait_ms = checkWaitMs(options.wait_ms, 0);
    return [
      { ...options, timeout_ms: timeoutWithWait(options.timeout_ms, this.#connection.settings.timeout_ms, wait_ms) },
      wait_ms,
    ];
  }
}

function decodeDequeued<Job>({
  value,
  node,
}: CallResponse<ResultOf<'queue.take'>>): { id: number; body: Job } | undefined {
  if (value === null) return undefined;
  const [id, body] = Array.isArray(value) ? value : [];
  if (typeof id !== 'number' || !Buffer.isBuffer(body))
    throw new ConcordError('INTERNAL', `node ${node} sent a malformed response to a dequeue request`);
  return { id, body: decodeBody(body) as Job };
}

const BODIES_MAX = QUEUE_SERVICE.limits.messages_per_command_max.value;

/** Returns the bodies of `produceMany()` as an array. @throws ConcordError INVALID */
function listBodies<Job>(bodies: Iterable<Job>): Job[] {
  // Otherwise a string would be split into characters, and a single body would become an empty list.
  if (typeof bodies !== 'object' || bodies === null || !(Symbol.iterator in bodies || 'length' in bodies))
    throwInvalid(
      `queue.produceMany() takes (bodies, options), and the bodies must be an array or another iterable object, got ${describeValue(bodies)}`,
    );
  const all = takeItems(Symbol.iterator in bodies ? bodies : Array.prototype.values.call(bodies), BODIES_MAX);
  if (all.length > BODIES_MAX)
    throwInvalid(`queue.produceMany() takes up to ${BODIES_MAX} bodies, and got more: split them into several calls`);
  return all;
}
