/** What a program sees of work queues. */
import type { ConcordError } from '../../errors.js';
import type { MessageState } from '../../services/queues.js';
import type { CallOptions } from '../session/types.js';

/** How messages are produced. Times in ms. */
export interface ProduceOptions extends CallOptions {
  /** Time before anybody gets the message. Default 0. */
  readonly delay_ms?: number;
  /** 0 to 9, 9 first. Default 4. */
  readonly priority?: number;
  /** A message that nobody has taken for this time is removed. Counted from the end of its delay. Default 0: never. */
  readonly expire_ms?: number;
  /**
   * Jobs of the same group are done one after the other, in the order in which they were produced: the next one is given out when the one before is done or
   * dead. Not together with `delay_ms` or `every_ms`.
   */
  readonly group?: string;
  /** The message comes again each time after this span, until it is removed by its id. Default 0: it comes once. */
  readonly every_ms?: number;
}

/** How messages are consumed. Times in ms. */
export interface ConsumeOptions extends CallOptions {
  /** How many messages at most, 1 to 1000. Default 1. */
  readonly n?: number;
  /** How long to wait for the first message. Default 0: not at all. */
  readonly wait_ms?: number;
  /** How long nobody else gets them. Default: as the queue says, 30 s unless it was set otherwise. */
  readonly visibility_ms?: number;
}

/** A message that was produced. */
export interface Produced {
  readonly id: number;
  /** A message with the same `dedup` was produced a short while ago. Nothing was added, and `id` is that of the first message. */
  readonly duplicate: boolean;
}

/** A message to be produced in the same step in which another is acknowledged. */
export interface Effect {
  /** A queue in the same shard: `done{a}` is beside `jobs{a}`. */
  readonly queue: string;
  readonly body: unknown;
  readonly delay_ms?: number;
  readonly priority?: number;
}

/** What became of a message that was given back. */
export interface GivenBack {
  /** dead: it has failed as often as its queue allows, and no worker gets it until it is redriven. */
  readonly state: MessageState;
  /** Time until somebody gets the message again, ms. */
  readonly again_ms: number;
}

/** How a message is acknowledged. */
export interface AckOptions extends CallOptions {
  /** Messages that are produced in the same step. */
  readonly produce?: readonly Effect[];
  /** What has come of it, if the queue keeps that. Not together with `produce`. */
  readonly result?: unknown;
}

/** How a message is given back. */
export interface NackOptions extends CallOptions {
  /** When it comes again, ms. */
  readonly delay_ms?: number;
  /** It has not failed. */
  readonly release?: boolean;
  /** Why it has failed: an Error, or anything else that says so. */
  readonly error?: unknown;
}

/**
 * A message that this program was given. Nobody else gets it until its time is up (30 s, unless the queue or `consume` says otherwise) or the session ends.
 * Then it is ready for others again, unless it was acknowledged.
 */
export interface Message<Job = unknown> {
  readonly id: number;
  readonly body: Job;
  /** How often it was given to somebody, this time included. */
  readonly deliveries: number;
  /** How often it has failed. */
  readonly failures: number;
  /** Names this delivery, to acknowledge it later or elsewhere: the word `ack` takes it. */
  readonly receipt: string;
  /**
   * Says that the message is done. `late`: its time was up, but nobody else had it yet; or it was acknowledged before. With `produce` these messages are
   * produced in the same step, or nothing happens. @throws ConcordError STALE_RECEIPT when somebody else was given the message meanwhile; with `produce`
   * NOT_FOUND when it was acknowledged before, and these messages were produced then
   */
  ack(options?: AckOptions): Promise<{ readonly late: boolean }>;
  /**
   * Says that the message has failed. It comes again after `delay_ms`; by default after 1 s, and later after each further failure. If it is dead now, `dead()`
   * shows message and stack of `error`. `release` gives it back without a failure, by default at once. @throws ConcordError STALE_RECEIPT
   */
  nack(options?: NackOptions): Promise<GivenBack>;
  /** Keeps the message for `visibility_ms` from now on (default: as its queue says). Returns this time. @throws ConcordError STALE_RECEIPT */
  extend(visibility_ms?: number, options?: CallOptions): Promise<number>;
  /** Says that no further attempt will help: the message goes to the dead letters, with the reason. @throws ConcordError STALE_RECEIPT */
  reject(reason?: string, options?: CallOptions): Promise<void>;
}

/** A message that a worker has in hand, for as long as the handler runs or up to `limit_ms`. `extend` moves this limit, never to an earlier time. */
export interface Task<Job = unknown> extends Message<Job> {
  /**
   * Aborted if the job was removed or purged (within about 2 s), if another worker may have it, or if the handler has
   * run out of time.
   */
  readonly signal: AbortSignal;
  /**
   * Reports the job's progress to listeners: a percentage, or any other value of up to 64 KiB. It need not be awaited:
   * reports arrive in order and before the job's end, and an ignored failure is a process warning. If more than 8
   * reports wait to be sent, only the latest is sent. Does nothing if the queue keeps no events or the job has ended.
   * @throws ConcordError STALE_RECEIPT, INVALID, TOO_BIG
   */
  progress(value: unknown, options?: CallOptions): Promise<void>;
}

/** How a worker has done so far. */
export interface WorkProgress {
  /** Messages in hand. */
  readonly running: number;
  readonly done: number;
  /** Attempts that failed, or whose handler gave the message back. */
  readonly failed: number;
}

/** A failure, after which the worker goes on. */
export interface WorkFailure<Job = unknown> {
  /** What the handler threw, or why no message could be taken. */
  readonly error: unknown;
  /** Missing when no message could be taken. The worker tries again. */
  readonly task?: Task<Job>;
  /** What became of the message. Missing when the handler had acknowledged it, or when the cluster has not answered yet. */
  readonly outcome?: GivenBack;
  /** True if the job has completed and is not retried, but its result was not stored. `error` is the reason. */
  readonly completed?: true;
}

/** How a worker works. Times in ms. */
export interface WorkOptions<Job = unknown> {
  /** How many messages it may have in hand at once. Default 1. */
  readonly concurrency?: number;
  /** When aborted, the worker takes no more messages, finishes those in hand, and ends. SIGTERM and SIGINT have the same effect. */
  readonly signal?: AbortSignal;
  /** false leaves SIGTERM and SIGINT to the program: it has to end the worker by `signal`, or by `cluster.close()`. Default true. */
  readonly signals?: boolean;
  /**
   * Time that a handler has for a message, at least 1,000. Then `task.signal` is aborted, the message has failed whatever the handler does, and the worker
   * goes on. Default: no limit.
   */
  readonly limit_ms?: number;
  /** @deprecated It has no effect: a message stays with a worker for as long as its process lives, even if the process computes. */
  readonly visibility_ms?: number;
  /** Time that handlers have after the worker was told to end. Then their messages are given back, without a failure. Default 25,000. */
  readonly drain_ms?: number;
  /** Called after each message. */
  readonly onProgress?: (progress: WorkProgress) => void;
  /** Called after each failure. Default: a warning of the process. */
  readonly onFailure?: (failure: WorkFailure<Job>) => void;
}

/**
 * The function of a worker that is called with each message. When it returns the message is acknowledged, unless the handler uses `task.signal` and that was
 * aborted. When it throws the message has failed, and comes again later.
 */
export type Handler<Job = unknown> = (job: Job, task: Task<Job>) => unknown;

/** What is in a queue. */
export interface QueueCounts {
  readonly ready: number;
  /** Jobs that wait for a delay or a retry. */
  readonly delayed: number;
  /** Jobs that wait for an earlier job of their message group. Until all nodes run 0.3.0, they count as delayed. */
  readonly blocked: number;
  /** Those that workers have. */
  readonly taken: number;
  readonly dead: number;
  /** For how long the oldest that is ready has waited, ms. */
  readonly oldest_ms: number;
  /** Clients that have messages, or wait for some. */
  readonly workers: number;
}

/** What is set for a queue. Times in ms. */
export interface QueueSettings {
  /** How many messages all workers together may have at once; 0: no limit. */
  readonly concurrency: number;
  /** Failures after which a message is dead; 0: never. */
  readonly max_deliver: number;
  /** Time for which `consume` has a message when it does not say. */
  readonly visibility_ms: number;
  /** For how long a `dedup` id counts. */
  readonly dedup_window_ms: number;
  /** Nobody is given anything. */
  readonly paused: boolean;
  /** For how long the queue keeps what becomes of its jobs, and their results; 0, as at first: not at all. */
  readonly keep_ms: number;
  /** Maximum number of deliveries in any one second, over all workers. Default: 0 (no limit). */
  readonly rate: number;
}

/** A message that stands in its queue. */
export interface QueuedMessage<Job = unknown> {
  readonly id: number;
  readonly state: MessageState;
  readonly body: Job;
  readonly deliveries: number;
  readonly failures: number;
  readonly priority: number;
  /** Time until a delayed message is ready, or until the worker of a taken one has failed, ms; else 0. */
  readonly until_ms: number;
  /** Why it is dead: the message of the last error, or what `reject` was told. '' when nobody has said so. */
  readonly reason: string;
}

/** A message that no worker gets until it is redriven. */
export interface DeadLetter<Job = unknown> extends QueuedMessage<Job> {
  /** The stack of the last error, its first 2,000 characters; '' when there is none. */
  readonly stack: string;
}

/** Which messages are shown. */
export interface LookOptions extends CallOptions {
  /** Only those in this state. Default: all. */
  readonly state?: MessageState;
  /** How many at most. Default 20. */
  readonly n?: number;
  /** Those behind this one, in the order in which they are given out. */
  readonly after?: Pick<QueuedMessage, 'id' | 'priority'>;
}

/** A queue as people care for it. Nothing of this takes a message or puts one in. */
export interface QueueUpkeep<Job = unknown> {
  counts(options?: CallOptions): Promise<QueueCounts>;
  /** Looks at messages, in the order in which they are given out, and leaves them where they are. */
  peek(options?: LookOptions): Promise<QueuedMessage<Job>[]>;
  /** Messages that have failed too often or were rejected, and why. */
  dead(options?: Omit<LookOptions, 'state'>): Promise<DeadLetter<Job>[]>;
  /** Has dead messages tried again, `n` of them or all, as if they had never failed. Returns how many. @throws ConcordError QUEUE_FULL */
  redrive(options?: CallOptions & { readonly n?: number }): Promise<number>;
  /**
   * Removes the messages that `counts` reports in this state, and frees their deduplication ids. Default: all that are
   * not taken. Returns the number removed.
   */
  purge(options?: CallOptions & { readonly state?: MessageState }): Promise<number>;
  /**
   * Removes one message, frees its deduplication id and aborts the signal of its handler. Returns the state that it had.
   * @throws ConcordError NOT_FOUND
   */
  remove(id: number, options?: CallOptions): Promise<MessageState>;
  /** From now on nobody is given anything. Who has a message may finish it. */
  pause(options?: CallOptions): Promise<void>;
  resume(options?: CallOptions): Promise<void>;
  /** What is set for the queue, after the change if there is one: `settings({ concurrency: 3 })`. */
  settings(change?: Partial<QueueSettings>, options?: CallOptions): Promise<QueueSettings>;
}

/** When something is produced again and again, by `cron` or by `every_ms`. */
export interface ScheduleOptions extends CallOptions {
  /** `0 3 * * *` for every night at three, `@daily`, or with seconds in front: `30 0 3 * * *`. */
  readonly cron?: string;
  /** The time zone of `cron`: an IANA name such as `Europe/Berlin`, or an offset such as `+02:00`. Default: UTC. */
  readonly timezone?: string;
  /** The time between one and the next, ms. */
  readonly every_ms?: number;
  /** What becomes of what was missed by more than a minute, because the cluster stood still: it is done once, whatever their number (the default), or skipped. */
  readonly missed?: 'once' | 'skip';
  /** 0 to 9, 9 first. Default 4. */
  readonly priority?: number;
}

/** A schedule as its queue has it. */
export interface Schedule<Job = unknown> extends Omit<ScheduleOptions, keyof CallOptions> {
  readonly name: string;
  readonly body: Job;
  readonly missed: 'once' | 'skip';
  readonly priority: number;
  /** Time until it comes next, ms; null for a moment after it was made, or has come. */
  readonly next_ms: number | null;
  /**
   * Present if the schedule cannot run, for example because the leader does not know its time zone, or if it may run at
   * unintended times. The text gives the reason and the next step.
   */
  readonly problem?: string;
}

/** What has become of a job, and so long ago. */
export type JobReport = { readonly id: number; readonly ago_ms: number } & (
  | { readonly kind: 'progress'; readonly value: unknown }
  | {
      readonly kind: 'completed';
      /** The handler's return value; undefined if it returned nothing, or if `resultError` is set. */
      readonly value: unknown;
      /** Present only if the handler returned a value that could not be stored, such as one over 64 KiB: the reason. */
      readonly resultError?: string;
    }
  /** It comes again. */
  | { readonly kind: 'failed'; readonly reason: string }
  | { readonly kind: 'dead'; readonly reason: string }
  /** The job has ended without a result: by `remove`, by `purge` or deletion of its queue, or by `expire_ms`. */
  | { readonly kind: 'removed' | 'purged' | 'expired'; readonly reason: string }
  /** The job will be delivered again: it was redriven, or its worker returned it without a failure. */
  | { readonly kind: 'redriven' | 'released'; readonly reason: string }
);

/** What a listener hears: of each job, in order, once. */
export type JobNews =
  | JobReport
  /** So many events were forgotten before this program could hear them. */
  | { readonly kind: 'missed'; readonly count: number }
  /** Nothing more comes: the client was closed, or the queue keeps no events any more. */
  | { readonly kind: 'over'; readonly error: ConcordError };

/** A queue of values, here called jobs: whatever MessagePack holds. Buffers are bytes. */
export interface Queue<Job = unknown> extends QueueUpkeep<Job> {
  /** Appends a value. Resolves with the message's id once durable on a majority. */
  enqueue(value: Job, options?: CallOptions): Promise<number>;
  /**
   * Takes the first message. Returns undefined when there is none within `wait_ms` (default 0: at once). Values from clients in other languages may hold BigInt,
   * Date and Map. A body that JavaScript cannot hold exactly is a Buffer of its MessagePack bytes.
   */
  dequeue(options?: CallOptions & { readonly wait_ms?: number }): Promise<{ id: number; body: Job } | undefined>;
  /** The number of messages that are ready: a linearizable read. */
  size(options?: CallOptions): Promise<number>;
  /** As `enqueue`, with more options. A message with `dedup` is added once, however often it is produced within 5 minutes. */
  produce(body: Job, options?: ProduceOptions & { readonly dedup?: string }): Promise<Produced>;
  /** Produces up to 1000 messages: all of them, or none. */
  produceMany(
    bodies: Iterable<Job>,
    options?: ProduceOptions & { readonly dedup?: (body: Job) => string },
  ): Promise<Produced[]>;
  /** Takes up to `n` messages, which the program has to acknowledge. Returns none when none comes within `wait_ms`. */
  consume(options?: ConsumeOptions): Promise<Message<Job>[]>;
  /**
   * Calls `handler` with each message, until SIGTERM, SIGINT or `signal` ends this. Resolves when all messages in hand are finished. A message is acknowledged
   * when the handler returns. It comes again later when the handler throws, or when this process dies.
   * @throws ConcordError if the cluster refuses for good to give messages; after any other failure the worker goes on
   */
  work(handler: Handler<Job>, options?: WorkOptions<Job>): Promise<WorkProgress>;
  /**
   * Produces `body` again and again, whether this program runs or not. There is one schedule of that name: to say another time or body changes it, and to say
   * the same again, at each start of a program for instance, changes nothing. @throws ConcordError INVALID when `cron` or `timezone` makes no sense
   */
  schedule(name: string, body: Job, options: ScheduleOptions): Promise<void>;
  schedules(options?: CallOptions): Promise<Schedule<Job>[]>;
  /** Removes a schedule. Returns false when there was none of that name. */
  unschedule(name: string, options?: CallOptions): Promise<boolean>;
  /**
   * Calls `listener` with what becomes of all jobs from when this resolves on, also after lost connections. Resolves with a function that removes the
   * listener. @throws ConcordError INVALID when the queue keeps no events: `settings({ keep_ms })`
   */
  listen(listener: (news: JobNews) => void): Promise<() => void>;
  /**
   * Returns the last retained event of a job, or undefined. With `wait_ms`, waits until the job has ended: `completed`,
   * `dead`, `removed`, `purged` or `expired`.
   */
  result(id: number, options?: CallOptions & { readonly wait_ms?: number }): Promise<JobReport | undefined>;
}
