/** The public types of `defineQueue()`. */

import type { Defined } from '../session/types.js';
import type { AwaitResultOptions, JobReference } from './job-types.js';
import type {
  FlowChild,
  FollowUpMessage,
  Handler,
  ProduceManyOptions,
  ProduceOptions,
  ProduceResult,
  Queue,
  ScheduleOptions,
  WorkerHandle,
  WorkOptions,
} from './types.js';

declare const JOB_NAME: unique symbol;

/** The types of the jobs that have one name. */
export interface JobType {
  /** The type of the job's body. */
  readonly body: unknown;
  /** The type of the value that the job's handler returns. Default: `void`. */
  readonly result?: unknown;
}

/** The type argument of `defineQueue()`: a `JobType` for each job name. */
export type JobTypes<Jobs> = { readonly [Name in keyof Jobs]: JobType };

/** The result type of a `JobType`, or of a union of them. */
// biome-ignore lint/suspicious/noConfusingVoidType: a handler without a return statement returns void.
export type JobResultOf<Type> = Type extends Record<'result', infer Result> ? Result : void;

/** A handler for each job name of a queue. */
export type JobHandlers<Jobs extends JobTypes<Jobs>> = {
  readonly [Name in keyof Jobs]: Handler<Jobs[Name]['body'], JobResultOf<Jobs[Name]>>;
};

/** The result of producing a job. Its type remembers the job's name, so that `awaitResult()` knows the result type. */
export type NamedProduceResult<Name> = ProduceResult & Partial<Record<typeof JOB_NAME, Name>>;

/** A queue whose job names, bodies and results are checked against its definition. */
export interface TypedQueue<Jobs extends JobTypes<Jobs>>
  extends Omit<
    Queue<Jobs[keyof Jobs]['body'], JobResultOf<Jobs[keyof Jobs]>>,
    'enqueue' | 'produce' | 'produceMany' | 'schedule' | 'work' | 'awaitResult'
  > {
  /** Like `Queue.produce()`. The option `jobName` is required, and decides the type of `body`. */
  produce<Name extends keyof Jobs & string, Given = unknown>(
    body: Jobs[Name]['body'],
    options: Defined<Omit<ProduceOptions, 'jobName' | 'every_ms'> & Pick<FollowUpMessage, 'dedup'>, Given> &
      Record<'jobName', Name>,
  ): Promise<NamedProduceResult<Name>>;
  /** Like `Queue.produceMany()`. The option `jobName` is required, and decides the type of the bodies. */
  produceMany<Name extends keyof Jobs & string, Given = unknown>(
    bodies: Iterable<Jobs[Name]['body']>,
    options: Defined<Omit<ProduceManyOptions<Jobs[Name]['body']>, 'jobName' | 'every_ms'>, Given> &
      Record<'jobName', Name>,
  ): Promise<NamedProduceResult<Name>[]>;
  /** Like `Queue.schedule()`. The schedule's name is also the name of its jobs, and decides the type of `body`. */
  schedule<Name extends keyof Jobs & string>(
    name: Name,
    body: Jobs[Name]['body'],
    options: ScheduleOptions,
  ): Promise<void>;
  /** Like `Queue.work()`, with a handler for each job name. */
  work(handlers: JobHandlers<Jobs>, options?: WorkOptions<Jobs[keyof Jobs]['body']>): WorkerHandle;
  /**
   * Like `Queue.awaitResult()`. For the result of `produce()`, the result type follows from the job's name. For an id
   * or a key, pass the name as the type argument, or the result has the union of all result types.
   */
  awaitResult<Name extends keyof Jobs = keyof Jobs>(
    job: NamedProduceResult<Name> | JobReference,
    options?: AwaitResultOptions,
  ): Promise<JobResultOf<Jobs[Name]>>;
}

/** A queue's name with the types of its jobs, as `defineQueue()` returns it. */
export interface QueueDefinition<Jobs extends JobTypes<Jobs>> {
  /** The queue's name. */
  readonly name: string;
  /** Returns the queue's handle in a connected cluster, as `cluster.queue()` does. */
  open(cluster: Record<'queue', (name: string) => Queue>): TypedQueue<Jobs>;
  /** Describes a job of this queue for `cluster.flow()`, a transaction or `ack({ produce })`. It adds nothing itself. */
  job<Name extends keyof Jobs & string, Given = unknown>(
    name: Name,
    body: Jobs[Name]['body'],
    options?: Defined<Omit<FlowChild & FollowUpMessage, 'queue' | 'body' | 'jobName'>, Given>,
  ): FlowChild & FollowUpMessage;
}
