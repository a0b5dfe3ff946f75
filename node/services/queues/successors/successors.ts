/** Stores the job that `keepLastIfActive` adds once the holder of its deduplication id has completed or failed. */

import { decode, encode } from '../../../../protocol/encoding/codec.js';
import type { BullMQJob } from '../../../../protocol/schema/services/queues/bullmq.js';
import type { Instant } from '../../../engine/service.js';
import type { Tables } from '../../../engine/tables/tables.js';
import type { JobFeature } from '../core/job-feature.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';
import { JobBlobs } from '../state/job-blobs.js';
import { type IncomingJob, insertJob, toIncomingJob, toUniqueKey } from './new-jobs.js';

export class Successors implements JobFeature {
  /** Each value is an encoded `BULLMQ_JOB`, under the ID of the holder. */
  readonly jobs: JobBlobs;
  readonly #lifecycle: MessageLifecycle;

  constructor(tables: Tables, lifecycle: MessageLifecycle) {
    this.jobs = new JobBlobs(tables, lifecycle.jobTables, 'queues.successors', 7);
    this.#lifecycle = lifecycle;
  }

  /** Stores `job` as the successor of the job `id`, in place of any earlier one. */
  set(id: number, { queue, wire, body }: IncomingJob): void {
    this.jobs.set(queue, id, encode(wire));
    this.#lifecycle.chunks.replace(queue, id, 'successor', body, 'unfinished');
  }

  onCompleted(queue: string, id: number, _result: Buffer | null, at: Instant): void {
    this.onDead(queue, id, at);
  }

  /** The capacity was checked when the successor was stored. */
  onDead(queue: string, id: number, at: Instant): void {
    const stored = this.jobs.get(queue, id);
    if (stored === undefined) return;
    this.jobs.set(queue, id, null);
    this.#lifecycle.chunks.release(queue, id, 'successor');
    const job = toIncomingJob(queue, decode(stored) as BullMQJob, 0, at);
    if (this.#lifecycle.identities.findId(queue, job.options.key) !== undefined) return;
    const { dedup = '', delay_ms = 0 } = job.fields;
    insertJob(this.#lifecycle, { ...job, options: { ...job.options, delay_ms, unique: toUniqueKey(dedup) } }, at);
    // A confirmation can complete the holder outside a queue command.
    this.#lifecycle.wake(queue);
  }

  deadline(): number {
    return this.jobs.hasDiscarded ? 0 : Number.POSITIVE_INFINITY;
  }

  advance(at: Instant): void {
    this.jobs.deleteDiscarded(at);
  }
}
