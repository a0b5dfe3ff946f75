/**
 * What a queue retains of a completed job under `RULES_V4`. The record is part of the job's `completed` event, so it needs no row of its
 * own and expires with the event. Large bodies have a separate table and limit, so that they never displace results.
 */
import { bytes, orNull, text, tuple, u32, u53 } from '../../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../../protocol/limits.js';
import { JOB_ADMIN_SERVICE } from '../../../../protocol/schema/services/queues/job-admin.js';
import type { PagedIndex, PagedRowCodec } from '../../../engine/tables/paged-table.js';
import { openPagedV5 } from '../../../engine/tables/paged-v5.js';
import { numberRow, plainRow } from '../../../engine/tables/stored-table.js';
import type { Table } from '../../../engine/tables/table.js';
import { numberKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import type { JobTimeline } from '../core/job-times.js';

/** A body of up to this size is stored in its event, where `job_events_max` bounds the total. */
export const INLINE_BODY_BYTES_MAX = 512;
export const RETAINED_BODY_BYTES_MAX = JOB_ADMIN_SERVICE.limits.completed_body_bytes_max.value;

export interface CompletedJob extends JobTimeline {
  /** The body, or null if it has more than `INLINE_BODY_BYTES_MAX` bytes. */
  readonly body: Buffer | null;
  /** The job's key in `LargeBodies`, or 0. */
  readonly bodyNumber: number;
  readonly priority: number;
  readonly group: string;
  readonly deliveries: number;
  readonly failures: number;
}

const COMPLETED_FIELDS = tuple(
  orNull(bytes(INLINE_BODY_BYTES_MAX)),
  u53,
  u32,
  text(LIMITS.name_length_max),
  u32,
  u32,
  tuple(u53, u53, u53, u53),
);

export function packCompletedJob(job: CompletedJob): unknown[] {
  const { body, bodyNumber, priority, group, deliveries, failures, created, started, finished, progressEvent } = job;
  return [body, bodyNumber, priority, group, deliveries, failures, [created, started, finished, progressEvent]];
}

export function unpackCompletedJob(packed: unknown): CompletedJob {
  const [body, bodyNumber, priority, group, deliveries, failures, timeline] = COMPLETED_FIELDS.check(packed);
  const [created, started, finished, progressEvent] = timeline;
  return { body, bodyNumber, priority, group, deliveries, failures, created, started, finished, progressEvent };
}

/** Returns the approximate memory use of a record. */
export function bytesOfCompletedJob({ body, group }: CompletedJob): number {
  return 150 + group.length + (body === null ? 0 : 100 + body.length);
}

const BODY_ROW: PagedRowCodec<number, Buffer> = {
  ...plainRow(bytes(RETAINED_BODY_BYTES_MAX)),
  since: 5,
  bytesOf: (_, body) => 100 + body.length,
};
const TOTAL_KEYS = { bytes: 0, lastNumber: 1 } as const;

/** The large bodies of a shard's completed jobs, numbered in the order of completion. */
export class LargeBodies {
  readonly #bodies: PagedIndex<number, Buffer>;
  readonly #totals: Table<number, number>;
  readonly #bytes_max: number;

  constructor(tables: Tables, bytes_max: number) {
    this.#bodies = openPagedV5(tables, 'queues.completed.bodies', numberKey, BODY_ROW);
    this.#totals = tables.open('queues.completed.totals', numberKey, { ...numberRow, since: 5 });
    this.#bytes_max = bytes_max;
  }

  get(bodyNumber: number): Buffer | undefined {
    return bodyNumber === 0 ? undefined : this.#bodies.get(bodyNumber);
  }

  /** Stores `body` and returns its number. Drops the oldest bodies if the limit is exceeded. */
  add(body: Buffer): number {
    const bodyNumber = (this.#totals.get(TOTAL_KEYS.lastNumber) ?? 0) + 1;
    this.#totals.put(TOTAL_KEYS.lastNumber, bodyNumber);
    this.#bodies.put(bodyNumber, body, true);
    this.#totals.put(TOTAL_KEYS.bytes, this.totalBytes + body.length);
    while (this.totalBytes > this.#bytes_max) {
      const [oldest] = this.#bodies.first() ?? [];
      if (oldest === undefined) break;
      this.delete(oldest);
    }
    return bodyNumber;
  }

  delete(bodyNumber: number): void {
    const body = this.get(bodyNumber);
    if (body === undefined) return;
    this.#bodies.delete(bodyNumber);
    this.#totals.put(TOTAL_KEYS.bytes, this.totalBytes - body.length);
  }

  get totalBytes(): number {
    return this.#totals.get(TOTAL_KEYS.bytes) ?? 0;
  }
}
