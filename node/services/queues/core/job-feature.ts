/** The extension point for optional features of jobs, which keep their per-job state in a `JobTable`. */
import { encode } from '../../../../protocol/encoding/codec.js';
import type { JobOptionValues } from '../../../../protocol/schema/services/job-options.js';
import type { Instant, Outcome } from '../../../engine/service.js';
import type { JobTables } from './job-table.js';

/** A job that a command asks to add. `body` and binary options share memory with the log entry. */
export interface NewJob {
  readonly queue: string;
  readonly body: Buffer;
  readonly options: JobOptionValues;
}

export interface AddedJob extends NewJob {
  readonly id: number;
}

/** A property of a job that a feature contributes to the job's details. */
export type JobProperty = readonly [name: string, value: unknown];

/**
 * The calls from `onCompleted` to `onRedriven` are made only for queues that have rows in a job table, after the
 * message has changed. A feature that makes a message deliverable must call `MessageLifecycle.wake`.
 */
export interface JobFeature {
  /** Checks the jobs of one command before anything changes. */
  check?(jobs: readonly NewJob[], at: Instant): Outcome | undefined;
  /** The bytes that `onAdded` will store in job tables for this job (see `jobRowBytes`). */
  rowBytesOf?(job: NewJob): number;
  /** Called once per command, after all of its jobs were added. Duplicates are left out. */
  onAdded?(jobs: readonly AddedJob[], at: Instant): void;
  /** The job was acknowledged or dequeued. Its rows are deleted after this call. */
  onCompleted?(queue: string, id: number, result: Buffer | null, at: Instant): void;
  /** The job was removed or purged, or has expired. Its rows are deleted after this call. */
  onDeleted?(queue: string, id: number, at: Instant): void;
  onDead?(queue: string, id: number, at: Instant): void;
  onRedriven?(queue: string, id: number, at: Instant): void;
  describe?(queue: string, id: number): readonly JobProperty[];
  /** The properties that `queue.work` delivers with the job. Their total size must stay below 16 KiB. */
  deliveryPropertiesOf?(queue: string, id: number): readonly JobProperty[];
}

/** Passes the events of a job's life to all registered features. */
export class JobFeatures {
  readonly all: JobFeature[] = [];
  readonly #tables: JobTables;

  constructor(tables: JobTables) {
    this.#tables = tables;
  }

  /** Registers a feature. All replicas must register the same features in the same order. */
  add<F extends JobFeature>(feature: F): F {
    this.all.push(feature);
    return feature;
  }

  onCompleted(queue: string, id: number, result: Buffer | null, at: Instant): void {
    if (!this.#tables.hasRowsOf(queue)) return;
    for (const feature of this.all) feature.onCompleted?.(queue, id, result, at);
    this.#tables.deleteJob(queue, id);
  }

  onDeleted(queue: string, id: number, at: Instant): void {
    if (!this.#tables.hasRowsOf(queue)) return;
    for (const feature of this.all) feature.onDeleted?.(queue, id, at);
    this.#tables.deleteJob(queue, id);
  }

  onDead(queue: string, id: number, at: Instant): void {
    if (this.#tables.hasRowsOf(queue)) for (const feature of this.all) feature.onDead?.(queue, id, at);
  }

  onRedriven(queue: string, id: number, at: Instant): void {
    if (this.#tables.hasRowsOf(queue)) for (const feature of this.all) feature.onRedriven?.(queue, id, at);
  }

  /** Returns the encoded list of the properties that are delivered with a job, or undefined if it has none. */
  encodeDeliveryProperties(queue: string, id: number): Buffer | undefined {
    if (!this.#tables.hasRowsOf(queue)) return undefined;
    const properties = this.all.flatMap((feature) => feature.deliveryPropertiesOf?.(queue, id) ?? []);
    return properties.length === 0 ? undefined : encode(properties);
  }

  describe(queue: string, id: number): JobProperty[] {
    return this.all.flatMap((feature) => feature.describe?.(queue, id) ?? []);
  }
}
