/** Stores the completed jobs that a shard retains, with their bodies and results. */
import { bytes, orNull, text, tuple, u32, u53 } from '../../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../../protocol/limits.js';
import { QUEUE_SERVICE } from '../../../../protocol/schema/services/queues/queues.js';
import type { PagedIndex } from '../../../engine/tables/paged-table.js';
import { openPagedV5 } from '../../../engine/tables/paged-v5.js';
import { numberRow, plainRow, recordRow } from '../../../engine/tables/stored-table.js';
import type { Table } from '../../../engine/tables/table.js';
import { numberKey, tupleKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import type { ChunkUsage } from '../chunks/chunk-usage.js';
import type { JobKey } from '../core/job-feature.js';
import type { JobTimeline } from '../core/job-times.js';
import { QueueTotals } from '../core/queue-totals.js';

export interface RetainedJob extends JobTimeline {
  /** Null only if the job completed under release 0.3.0, which dropped large bodies. */
  readonly body: Buffer | null;
  readonly result: Buffer | null;
  readonly priority: number;
  readonly group: string;
  /** The number of the last delivery (see `DeliveryNumbers.split`). */
  readonly deliveries: number;
  readonly failures: number;
}

const NAME = text(LIMITS.name_length_max);
const JOB_KEY = tupleKey('string', 'number');
const BYTES_KEY = 0;

export class RetainedJobs {
  /** The total of `bytesOf`. It is a copy of a row, because each log entry reads it. */
  #inlineBytes = 0;
  readonly #chunks: ChunkUsage;
  /** The amount is the total of `bytesOf`. */
  readonly totals: QueueTotals<JobKey, RetainedJob>;
  readonly #jobs: PagedIndex<JobKey, RetainedJob>;
  /** The jobs of all queues, by their sequence numbers. */
  readonly #order: PagedIndex<number, JobKey>;
  readonly #byteTotal: Table<number, number>;

  constructor(tables: Tables, chunks: ChunkUsage) {
    this.#chunks = chunks;
    this.#jobs = openPagedV5(tables, 'queues.retained', JOB_KEY, {
      ...recordRow({
        body: orNull(bytes(LIMITS.body_bytes_max)),
        result: orNull(bytes(QUEUE_SERVICE.limits.job_value_bytes_max.value)),
        priority: u32,
        group: NAME,
        deliveries: u53,
        failures: u32,
        created: u53,
        started: u53,
        finished: u53,
        progressEvent: u53,
      }),
      since: 6,
      bytesOf: ([queue], job) => 350 + queue.length + bytesOf(job),
    });
    this.totals = new QueueTotals(tables, 'queues.retained', { rows: this.#jobs, key: JOB_KEY, amountOf: bytesOf });
    this.#order = openPagedV5(tables, 'queues.retained.order', numberKey, {
      ...plainRow<JobKey>(tuple(NAME, u53)),
      since: 6,
      bytesOf: (_, [queue]) => 40 + queue.length,
    });
    this.#byteTotal = tables.open('queues.retained.totals', numberKey, { ...numberRow, since: 6, isSummary: true });
    this.#byteTotal.observe((_, __, total = 0) => {
      this.#inlineBytes = total;
    });
  }

  /** The size of all jobs, including their chunked bodies and results. */
  get bytes(): number {
    return this.#inlineBytes + this.#chunks.total.completed;
  }

  bytesOfQueue(queue: string): number {
    return this.totals.of(queue).amount + this.#chunks.of(queue).completed;
  }

  /** Calls `listener` after each change of a queue's jobs or of their size. */
  observe(listener: (queue: string) => void): void {
    this.totals.observe(listener);
    this.#chunks.observe(listener);
  }

  get size(): number {
    return this.#jobs.size;
  }

  get(queue: string, id: number): RetainedJob | undefined {
    return this.size === 0 ? undefined : this.#jobs.get([queue, id]);
  }

  /** The job that completed first, among all queues. */
  oldest(): JobKey | undefined {
    return this.#order.first()?.[1];
  }

  /** The job's buffers must not share memory with a log entry or a message page. */
  add(queue: string, id: number, sequence: number, job: RetainedJob): void {
    const key: JobKey = [queue, id];
    this.#jobs.put(key, job, true);
    this.#order.put(sequence, key, true);
    this.#addBytes(bytesOf(job));
    this.totals.count(key, undefined, job);
  }

  /** The buffers must not share memory with a log entry. */
  change(queue: string, id: number, change: Partial<Pick<RetainedJob, 'body' | 'result'>>): void {
    const job = this.#jobs.get([queue, id]) as RetainedJob;
    const changed = { ...job, ...change };
    this.#jobs.put([queue, id], changed);
    this.totals.count([queue, id], job, changed);
    this.#addBytes(bytesOf(changed) - bytesOf(job));
  }

  remove(queue: string, id: number, sequence: number): RetainedJob {
    const job = this.#jobs.get([queue, id]) as RetainedJob;
    this.#jobs.delete([queue, id], job);
    this.#order.delete(sequence, [queue, id]);
    this.#addBytes(-bytesOf(job));
    this.totals.count([queue, id], job, undefined);
    return job;
  }

  #addBytes(delta: number): void {
    if (this.#inlineBytes + delta === 0) this.#byteTotal.delete(BYTES_KEY);
    else this.#byteTotal.put(BYTES_KEY, this.#inlineBytes + delta);
  }
}

/** What a job counts towards `completed_bytes_max`. Replicas must agree on it. */
export function bytesOf({ body, result, group }: RetainedJob): number {
  return (body?.length ?? 0) + (result?.length ?? 0) + group.length;
}
