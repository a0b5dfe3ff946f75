/** The interface of the modules that make up the queue service. `features.ts` lists them in their order. */
import { encode } from '../../../../protocol/encoding/codec.js';
import { isLargeResult } from '../../../../protocol/schema/job-results.js';
import type { JobOptionValues } from '../../../../protocol/schema/services/queues/job-options.js';
import type { Effects, Instant, Position, Rejection } from '../../../engine/service.js';
import type { MessageLocation } from '../../messages/backlog.js';
import type { JobTables } from './job-table.js';

export type JobKey = readonly [queue: string, id: number];

/** A job that a command asks to add. `body` and binary options share memory with the log entry. */
export interface NewJob {
  readonly queue: string;
  readonly body: Buffer;
  readonly options: JobOptionValues;
}

/** The options of a job that is being added. `every_ms` is the interval of a recurring message. */
export type AddOptions = JobOptionValues & { readonly every_ms?: number };

export const NO_OPTIONS: AddOptions = {};
export const NO_JOBS: readonly JobKey[] = [];

/** What a blocked job waits for: an earlier job of its message group or of its unique key, or its children. */
export type BlockReason = 'group' | 'unique' | 'children';

/** Why a message returns to its queue. */
export type RequeueCause =
  /** The delivery has failed, which counts towards `max_deliver`. */
  | 'failed'
  /** A handler has started the job, but has neither completed nor failed it. */
  | 'interrupted'
  /** No handler has started the job since its delivery, or its delay has ended. The job can still expire. */
  | 'unstarted'
  /** As `unstarted`, but the worker can still confirm the delivery, and then holds the message again. */
  | 'unconfirmed';

/** A property of a job that a feature contributes to the job's details. */
export type JobProperty = readonly [name: string, value: unknown];

export interface FinishedJob {
  readonly queue: string;
  readonly id: number;
  readonly result: Buffer | null;
}

/** Serves the consumers that wait on a queue. Call it when the queue may have more deliverable messages. */
export type ServeWaiters = (queue: string) => void;

/**
 * A feature changes a job only through `MessageLifecycle`. The hooks from `onStateChanged` to `deliveryPropertiesOf` are
 * called only for queues that have rows in a job table, so that plain queues do not pay for them.
 */
export interface JobFeature {
  /** Checks the jobs of one command with named options, before anything changes. */
  check?(jobs: readonly NewJob[], at: Instant): Rejection | undefined;
  /** Checks the results of the jobs that one command acknowledges, before anything changes. */
  checkResults?(jobs: readonly FinishedJob[]): Rejection | undefined;
  /** The bytes that `onAdded` will store in job tables for this job (see `jobRowBytes`). */
  rowBytesOf?(job: NewJob): number;
  /** Called for every new job that can have options. `earlierJobs` are the jobs that the same command has added before. */
  onAdded?(queue: string, id: number, options: AddOptions, at: Instant, earlierJobs: readonly JobKey[]): void;
  /** The job's stored state or priority has changed. One transition can change it several times. */
  onStateChanged?(queue: string, location: MessageLocation): void;
  /** The job was acknowledged or dequeued. Its rows are deleted after this call, or when its retention ends. */
  onCompleted?(queue: string, id: number, result: Buffer | null, at: Instant, isRetained: boolean): void;
  /** The job was removed, purged or replaced, or has expired. Its rows are deleted after this call. */
  onDeleted?(queue: string, id: number, at: Instant): void;
  /** The job's rows in job tables are deleted after this call, because the queue neither has nor retains the job. */
  onDiscarded?(queue: string, id: number, at: Instant): void;
  onDead?(queue: string, id: number, at: Instant, reason: string): void;
  /** The job is ready or delayed again, or its delay has ended. */
  onRequeued?(queue: string, id: number, cause: RequeueCause, at: Instant): void;
  /** A retained completed job is in its queue again. `onRedriven` follows. */
  onRerun?(queue: string, id: number, at: Instant): void;
  /**
   * Called once for all dead letters or retained completed jobs that a command has requeued.
   * `isPartial`: the work budget has left the rest of the redrive to a later command.
   */
  onRedriven?(queue: string, ids: readonly number[], at: Instant, isPartial: boolean): void;
  /** The properties that `queue.work` delivers with the job. Their total size must stay below 16 KiB. */
  deliveryPropertiesOf?(queue: string, id: number, isForBullMQ: boolean): readonly JobProperty[];
  /** True if the queue's jobs have delivery properties even if the queue has no rows in job tables. */
  hasDeliveryProperties?(queue: string): boolean;
  /** The properties that `queue.get` returns among the job's attributes. */
  describe?(queue: string, id: number): readonly JobProperty[];
  /** Returns why this feature blocks a job that is not a dead letter, or undefined if it does not. */
  blockReasonOf?(queue: string, id: number): BlockReason | undefined;
  /** The lowest ID of the jobs in the same queue that were added with this job and wait for it, or else its own ID. */
  lowestDependentId?(queue: string, id: number): number;
  /** Runs due work at the end of a queue command, which otherwise needs a further log entry. */
  afterCommand?(at: Instant): void;
  /** The shard has switched from `previousVersion` to the rules of `at`. */
  onRulesChanged?(previousVersion: number, at: Instant): void;
  /** Rebuilds state that no table maintains (see `indexBy`), after a checkpoint of cluster time `time` was loaded. */
  onRestored?(time: number): void;
  /** The earliest cluster time at which `advance` has work, or Infinity. */
  deadline?(): number;
  /** The earliest replicated wall-clock time (`Instant.date`) at which `advance` has work, or Infinity. */
  dateDeadline?(): number;
  /** Runs a bounded amount of due work. It is called when any feature has work, so it must check its own deadline. */
  advance?(at: Position, effects: Effects, serveWaiters: ServeWaiters): void;
}

type Hook = keyof JobFeature;
type FeaturesByHook = { readonly [H in Hook]-?: readonly Required<Pick<JobFeature, H>>[] };

/** Calls each hook on the features that have it, in the order of the list. */
export class JobFeatures {
  readonly #tables: JobTables;
  #with = groupByHook([]);
  /** Each log entry reads all deadlines. Bound methods save the slow lookups on objects of many classes. */
  #deadlines: readonly (() => number)[] = [];
  #dateDeadlines: readonly (() => number)[] = [];

  constructor(tables: JobTables) {
    this.#tables = tables;
  }

  /** Sets the list. It is not an argument of the constructor, because features need the lifecycle that calls them. */
  register(features: readonly JobFeature[]): void {
    this.#with = groupByHook(features);
    this.#deadlines = this.#with.deadline.map((feature) => feature.deadline.bind(feature));
    this.#dateDeadlines = this.#with.dateDeadline.map((feature) => feature.dateDeadline.bind(feature));
  }

  check(jobs: readonly NewJob[], at: Instant): Rejection | undefined {
    for (const feature of this.#with.check) {
      const invalid = feature.check(jobs, at);
      if (invalid !== undefined) return invalid;
    }
    return undefined;
  }

  checkResults(jobs: readonly FinishedJob[]): Rejection | undefined {
    for (const feature of this.#with.checkResults) {
      const refusal = feature.checkResults(jobs);
      if (refusal !== undefined) return refusal;
    }
    return undefined;
  }

  rowBytesOf(job: NewJob): number {
    let bytes = 0;
    for (const feature of this.#with.rowBytesOf) bytes += feature.rowBytesOf(job);
    return bytes;
  }

  onAdded(queue: string, id: number, options: AddOptions, at: Instant, earlierJobs: readonly JobKey[]): void {
    if (options === NO_OPTIONS) return;
    for (const feature of this.#with.onAdded) feature.onAdded(queue, id, options, at, earlierJobs);
  }

  onStateChanged(queue: string, location: MessageLocation): void {
    if (this.#tables.hasRowsOf(queue))
      for (const feature of this.#with.onStateChanged) feature.onStateChanged(queue, location);
  }

  onCompleted(queue: string, id: number, result: Buffer | null, at: Instant, isRetained: boolean): void {
    if (!this.#tables.hasRowsOf(queue) && !(result && isLargeResult(result))) return;
    for (const feature of this.#with.onCompleted) feature.onCompleted(queue, id, result, at, isRetained);
    if (!isRetained) this.discard(queue, id, at);
  }

  onDeleted(queue: string, id: number, at: Instant): void {
    if (!this.#tables.hasRowsOf(queue)) return;
    for (const feature of this.#with.onDeleted) feature.onDeleted(queue, id, at);
    this.discard(queue, id, at);
  }

  /** Deletes the rows of a job that the queue neither has nor retains. */
  discard(queue: string, id: number, at: Instant): void {
    if (!this.#tables.hasRowsOf(queue)) return;
    for (const feature of this.#with.onDiscarded) feature.onDiscarded(queue, id, at);
    this.#tables.deleteJob(queue, id);
  }

  onDead(queue: string, id: number, at: Instant, reason: string): void {
    if (this.#tables.hasRowsOf(queue)) for (const feature of this.#with.onDead) feature.onDead(queue, id, at, reason);
  }

  onRequeued(queue: string, id: number, cause: RequeueCause, at: Instant): void {
    if (this.#tables.hasRowsOf(queue))
      for (const feature of this.#with.onRequeued) feature.onRequeued(queue, id, cause, at);
  }

  onRerun(queue: string, id: number, at: Instant): void {
    if (this.#tables.hasRowsOf(queue)) for (const feature of this.#with.onRerun) feature.onRerun(queue, id, at);
  }

  onRedriven(queue: string, ids: readonly number[], at: Instant, isPartial: boolean): void {
    if (this.#tables.hasRowsOf(queue))
      for (const feature of this.#with.onRedriven) feature.onRedriven(queue, ids, at, isPartial);
  }

  /** Returns the encoded list of the properties that are delivered with a job, or undefined if it has none. */
  encodeDeliveryProperties(queue: string, id: number, isForBullMQ: boolean): Buffer | undefined {
    if (!this.#tables.hasRowsOf(queue) && !this.#hasDeliveryProperties(queue)) return undefined;
    const properties: JobProperty[] = [];
    for (const feature of this.#with.deliveryPropertiesOf)
      for (const property of feature.deliveryPropertiesOf(queue, id, isForBullMQ))
        if (!properties.some(([name]) => name === property[0])) properties.push(property);
    return properties.length === 0 ? undefined : encode(properties);
  }

  #hasDeliveryProperties(queue: string): boolean {
    for (const feature of this.#with.hasDeliveryProperties) if (feature.hasDeliveryProperties(queue)) return true;
    return false;
  }

  afterCommand(at: Instant): void {
    for (const feature of this.#with.afterCommand) feature.afterCommand(at);
  }

  onRulesChanged(previousVersion: number, at: Instant): void {
    for (const feature of this.#with.onRulesChanged) feature.onRulesChanged(previousVersion, at);
  }

  describe(queue: string, id: number): JobProperty[] {
    return this.#with.describe.flatMap((feature) => feature.describe(queue, id));
  }

  blockReasonOf(queue: string, id: number): BlockReason | undefined {
    let reason: BlockReason | undefined;
    for (const feature of this.#with.blockReasonOf) reason ??= feature.blockReasonOf(queue, id);
    return reason;
  }

  lowestDependentId(queue: string, id: number): number {
    return Math.min(id, ...this.#with.lowestDependentId.map((feature) => feature.lowestDependentId(queue, id)));
  }

  onRestored(time: number): void {
    for (const feature of this.#with.onRestored) feature.onRestored(time);
  }

  deadline(): number {
    return earliestOf(this.#deadlines);
  }

  dateDeadline(): number {
    return earliestOf(this.#dateDeadlines);
  }

  advance(at: Position, effects: Effects, serveWaiters: ServeWaiters): void {
    for (const feature of this.#with.advance) feature.advance(at, effects, serveWaiters);
  }
}

function earliestOf(deadlines: readonly (() => number)[]): number {
  let earliest = Number.POSITIVE_INFINITY;
  for (const deadline of deadlines) earliest = Math.min(earliest, deadline());
  return earliest;
}

function groupByHook(features: readonly JobFeature[]): FeaturesByHook {
  const having = <H extends Hook>(hook: H) =>
    features.filter((feature): feature is JobFeature & Required<Pick<JobFeature, H>> => feature[hook] !== undefined);
  return {
    check: having('check'),
    checkResults: having('checkResults'),
    rowBytesOf: having('rowBytesOf'),
    onAdded: having('onAdded'),
    onStateChanged: having('onStateChanged'),
    onCompleted: having('onCompleted'),
    onDeleted: having('onDeleted'),
    onDiscarded: having('onDiscarded'),
    hasDeliveryProperties: having('hasDeliveryProperties'),
    afterCommand: having('afterCommand'),
    onRulesChanged: having('onRulesChanged'),
    onDead: having('onDead'),
    onRequeued: having('onRequeued'),
    lowestDependentId: having('lowestDependentId'),
    onRerun: having('onRerun'),
    onRedriven: having('onRedriven'),
    deliveryPropertiesOf: having('deliveryPropertiesOf'),
    describe: having('describe'),
    blockReasonOf: having('blockReasonOf'),
    onRestored: having('onRestored'),
    deadline: having('deadline'),
    dateDeadline: having('dateDeadline'),
    advance: having('advance'),
  };
}
