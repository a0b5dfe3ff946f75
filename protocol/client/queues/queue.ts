/** Queues as programs see them: a handle for each, which takes and returns values, and the shard that keeps it. */

import { decodeBody } from '../../body-value.js';
import { ConcordError, isUnknownCommand } from '../../errors.js';
import { type Destination, routeQueue } from '../../groups.js';
import { type ArgumentOf, DEFAULT_QUEUE } from '../../operations.js';
import { encodeValue } from '../../user-value.js';
import {
  invalid,
  nameOf,
  needFunction,
  optionsOf,
  promised,
  spanOf,
  timeWithWait,
  waitOf,
} from '../session/arguments.js';
import type { ClusterConnection } from '../session/connection.js';
import { numberIn, valueIn } from '../session/receipts.js';
import type { CallOptions, CallResponse } from '../session/types.js';
import { Acks } from './acks.js';
import { countOf, dedupOf, idOf, priorityOf, visibilityOf } from './arguments.js';
import { Enqueues } from './enqueues.js';
import { JobEvents } from './events.js';
import { InHand } from './in-hand.js';
import { Keeping } from './keeping.js';
import { type Given, type Source, Taken } from './message.js';
import { QUEUE_OPTIONS } from './options.js';
import { schedule, schedulesOf } from './schedules.js';
import type {
  ConsumeOptions,
  Handler,
  JobEvent,
  JobStatus,
  Message,
  ProduceOptions,
  ProduceResult,
  Queue,
  Schedule,
  ScheduleOptions,
  WorkOptions,
  WorkProgress,
} from './types.js';
import { Upkeep } from './upkeep.js';
import { Worker } from './worker.js';

/** A cluster that could not lend messages is asked again after this, ms: by then its nodes may have been updated. */
const LEND_AGAIN_MS = 10_000;

/** All queues of a cluster. To be used once the number of shards is known. */
export class Queues {
  readonly connection: ClusterConnection;
  readonly inHand: InHand;
  readonly enqueues: Enqueues;
  readonly #events = new Map<string, JobEvents>();
  /** Until this time, monotonic ms, messages are not lent: a node of the cluster is of an earlier release, which cannot do that. */
  #lendsFrom_ms = 0;
  /** The queue `default`, which most programs ask for again and again. */
  #standard: { readonly place: Destination; readonly queue: Queue } | undefined;

  constructor(connection: ClusterConnection) {
    this.connection = connection;
    this.inHand = new InHand(connection);
    this.enqueues = new Enqueues(connection);
  }

  /** What becomes of the jobs of a queue: all who listen share it. */
  eventsOf(place: Destination): JobEvents {
    const known = this.#events.get(place.name);
    if (known !== undefined) return known;
    const made = new JobEvents(this.connection, place, () => this.#events.delete(place.name));
    this.#events.set(place.name, made);
    return made;
  }

  /** The handle of a queue. If the name is wrong, its calls fail. */
  of<Job>(name: string): Queue<Job> {
    // The program says of which type the values are.
    return name === DEFAULT_QUEUE
      ? (this.#default().queue as Queue<never>)
      : new NamedQueue(() => this.placeOf(name), this);
  }

  /** The group that keeps a queue. '' stands for the queue `default`. @throws ConcordError INVALID */
  placeOf(name: string): Destination {
    if (name === DEFAULT_QUEUE || name === '') return this.#default().place;
    return routeQueue(nameOf('the queue name', name), this.connection.links.shards);
  }

  /** Takes the first message. It is lent until this client has confirmed it. Nodes of an earlier release give it for good at once. */
  async dequeue<T>(
    place: Destination,
    argument: ArgumentOf<'queue.dequeue'>,
    options: CallOptions | undefined,
    take: (receipt: CallResponse) => T,
  ): Promise<T> {
    const { alarms, settings } = this.connection;
    const began_ms = alarms.now();
    if (began_ms < this.#lendsFrom_ms)
      return await this.connection.runAt(place, 'queue.dequeue', argument, options, take);
    try {
      return await this.connection.runAt(place, 'queue.take', argument, options, take);
    } catch (error) {
      if (!isUnknownCommand(error)) throw error;
      this.#lendsFrom_ms = alarms.now() + LEND_AGAIN_MS;
      const timeout_ms = Math.max(1, (options?.timeout_ms ?? settings.timeout_ms) - (alarms.now() - began_ms));
      return await this.connection.runAt(place, 'queue.dequeue', argument, { ...options, timeout_ms }, take);
    }
  }

  #default(): { readonly place: Destination; readonly queue: Queue } {
    if (this.#standard === undefined) {
      const place = routeQueue(DEFAULT_QUEUE, this.connection.links.shards);
      this.#standard = { place, queue: new NamedQueue(() => place, this) };
    }
    return this.#standard;
  }
}

/** A queue by its name. Its functions may be used without it: `const { enqueue } = cluster.queue()`. */
class NamedQueue<Job> extends Upkeep<Job> implements Queue<Job> {
  readonly #place: () => Destination;
  readonly #queues: Queues;
  readonly #connection: ClusterConnection;
  #known: Source | undefined;

  constructor(place: () => Destination, queues: Queues) {
    super(queues.connection, place);
    this.#place = place;
    this.#queues = queues;
    this.#connection = queues.connection;
  }

  readonly enqueue = (value: Job, options?: CallOptions): Promise<number> =>
    promised(() => this.#queues.enqueues.add(this.#place(), encodeValue(value), QUEUE_OPTIONS.enqueue.check(options)));

  readonly dequeue = (
    given?: CallOptions & { readonly wait_ms?: number },
  ): Promise<{ id: number; body: Job } | undefined> =>
    promised(() => {
      const [options, wait_ms] = this.#waiting(QUEUE_OPTIONS.dequeue.check(given));
      return this.#queues.dequeue(this.#place(), [wait_ms], options, takeMessage<Job>);
    });

  readonly size = (options?: CallOptions): Promise<number> =>
    promised(() =>
      this.#connection.askAt(this.#place(), 'queue.size', [], QUEUE_OPTIONS.size.check(options), numberIn),
    );

  readonly produce = async (
    body: Job,
    options?: ProduceOptions & { readonly dedup?: string },
    third?: unknown,
  ): Promise<ProduceResult> => {
    if (third !== undefined)
      invalid('queue.produce() takes (body, options): jobs have no name argument, so put the job type in the body');
    const { dedup = '' } = optionsOf(QUEUE_OPTIONS.produce.check(options));
    const [produced] = await this.#produce([[body, dedup]], options);
    if (produced === undefined)
      throw new ConcordError('INTERNAL', 'the cluster accepted the message but returned no id');
    return produced;
  };

  readonly produceMany = async (
    bodies: Iterable<Job>,
    options?: ProduceOptions & { readonly dedup?: (body: Job) => string },
  ): Promise<ProduceResult[]> => {
    const { dedup = () => '' } = optionsOf(QUEUE_OPTIONS.produceMany.check(options));
    needFunction('`dedup` of produceMany()', dedup);
    return await this.#produce(
      Array.from(bodies, (body) => [body, dedup(body)] as const),
      options,
    );
  };

  readonly consume = async (given?: ConsumeOptions): Promise<Message<Job>[]> => {
    const [options, wait_ms] = this.#waiting(QUEUE_OPTIONS.consume.check(given));
    const argument: ArgumentOf<'queue.consume'> = [
      countOf('`n`', given?.n),
      wait_ms,
      visibilityOf(given?.visibility_ms),
      false,
    ];
    const source = this.#source();
    const take = ({ value }: CallResponse) => (value as Given[]).map((one) => new Taken<Job>(source, one));
    return await this.#connection.runAt(source.place, 'queue.consume', argument, options, take, { prompt: true });
  };

  readonly work = async (handler: Handler<Job>, options?: WorkOptions<Job>): Promise<WorkProgress> => {
    this.#connection.check(undefined);
    return await new Worker(this.#source(), handler, optionsOf(QUEUE_OPTIONS.work.check(options))).run();
  };

  readonly schedule = async (name: string, body: Job, options: ScheduleOptions): Promise<void> =>
    await schedule(this.#connection, this.#place(), name, body, QUEUE_OPTIONS.schedule.check(options));

  readonly schedules = async (options?: CallOptions): Promise<Schedule<Job>[]> =>
    await schedulesOf<Job>(this.#connection, this.#place(), QUEUE_OPTIONS.schedules.check(options));

  readonly unschedule = async (name: string, options?: CallOptions): Promise<boolean> =>
    await this.#connection.runAt(
      this.#place(),
      'queue.unschedule',
      [nameOf('the schedule name', name)],
      QUEUE_OPTIONS.unschedule.check(options),
      valueIn<boolean>,
    );

  readonly listen = async (listener: (news: JobEvent) => void, unused?: unknown): Promise<() => void> => {
    QUEUE_OPTIONS.listen.checkUnused(unused);
    return await this.#queues.eventsOf(this.#place()).listen(listener);
  };

  readonly result = async (
    id: number,
    options?: CallOptions & { readonly wait_ms?: number },
  ): Promise<JobStatus | undefined> =>
    await this.#queues.eventsOf(this.#place()).result(idOf(id), QUEUE_OPTIONS.result.check(options));

  /** @throws ConcordError INVALID */
  #source(): Source {
    if (this.#known !== undefined) return this.#known;
    const place = this.#place();
    const { inHand } = this.#queues;
    const connection = this.#connection;
    const acks = new Acks(inHand, place, true);
    this.#known = { connection, inHand, place, acks, keeping: new Keeping(connection, place) };
    return this.#known;
  }

  /** The options of a call that may wait for a message, and `wait_ms`. @throws ConcordError INVALID */
  #waiting(given: (CallOptions & { readonly wait_ms?: number }) | undefined): [CallOptions, number] {
    const options = optionsOf(given);
    const wait_ms = waitOf(options.wait_ms, 0);
    return [
      { ...options, timeout_ms: timeWithWait(options.timeout_ms, this.#connection.settings.timeout_ms, wait_ms) },
      wait_ms,
    ];
  }

  async #produce(
    messages: readonly (readonly [body: Job, dedup: string])[],
    given: ProduceOptions | undefined,
  ): Promise<ProduceResult[]> {
    if (messages.length === 0) return [];
    countOf('the number of messages in one produceMany() call', messages.length);
    const { delay_ms, priority, expire_ms, every_ms, group, ...options } = optionsOf(given);
    const [delay, rank, expire] = [spanOf('delay_ms', delay_ms), priorityOf(priority), spanOf('expire_ms', expire_ms)];
    const every = spanOf('every_ms', every_ms);
    const products = messages.map(([body, dedup]): ArgumentOf<'queue.produce'>[0][number] => [
      encodeValue(body),
      delay,
      rank,
      dedupOf(dedup),
      expire,
    ]);
    const take = ({ value }: CallResponse) =>
      (value as [number, boolean][]).map(([id, duplicate]) => ({ id, duplicate }));
    if (group === undefined || group === null)
      return await this.#connection.runAt(this.#place(), 'queue.produce', [products, every], options, take);
    if (delay + every > 0)
      invalid(
        '`group` cannot be combined with `delay_ms` or `every_ms`, because a message group is delivered in order',
      );
    const argument: ArgumentOf<'queue.line'> = [nameOf('`group`', group), products];
    return await this.#connection.runAt(this.#place(), 'queue.line', argument, options, take);
  }
}

function takeMessage<Job>({ value, node }: CallResponse): { id: number; body: Job } | undefined {
  if (value === null) return undefined;
  const [id, body] = Array.isArray(value) ? (value as unknown[]) : [];
  if (typeof id !== 'number' || !Buffer.isBuffer(body))
    throw new ConcordError('INTERNAL', `node ${node} sent a malformed response to a dequeue request`);
  return { id, body: decodeBody(body) as Job };
}
