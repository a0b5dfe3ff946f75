/**
 * The deliveries that belong to their receipt instead of a session, such as those of HTTP workers. Such a job is in
 * flight with the holder 0. Its row outlasts a visibility timeout, so that the worker can regain the job, but no
 * settlement. A manually fetched BullMQ job has such a row too, but keeps its holder until that session ends. The job of
 * a BullMQ processor gets its row when its session expires.
 */
import { bytes, orNull, u32 } from '../../../../protocol/encoding/fields.js';
import { QUEUE_SERVICE } from '../../../../protocol/schema/services/queues/queues.js';
import { recordRow } from '../../../engine/tables/stored-table.js';
import type { JobFeature } from '../core/job-feature.js';
import { type JobRowCodec, type JobTable, type JobTables, NUMBER_ROW_BYTES } from '../core/job-table.js';

/** The holder of a job that belongs to its receipt. */
export const NO_SESSION = 0;

interface SessionlessDelivery {
  readonly delivery: number;
  /** The visibility timeout that the worker chose last. */
  readonly visibility_ms: number;
  /** The last reported progress, which needs no job event because HTTP workers cannot turn those on. */
  readonly progress: Buffer | null;
}

const DELIVERY_ROW: JobRowCodec<SessionlessDelivery> = {
  ...recordRow({
    delivery: u32,
    visibility_ms: u32,
    progress: orNull(bytes(QUEUE_SERVICE.limits.job_value_bytes_max.value)),
  }),
  sizeOf: ({ progress }) => NUMBER_ROW_BYTES + (progress?.length ?? 0),
};

export class SessionlessDeliveries implements JobFeature {
  readonly #tables: JobTables;
  readonly #table: JobTable<SessionlessDelivery>;

  constructor(tables: JobTables) {
    this.#tables = tables;
    this.#table = tables.open('queues.sessionless', DELIVERY_ROW, { since: 8 });
  }

  /** Returns undefined if the delivery belongs to a session, or was settled. */
  find(queue: string, id: number, delivery: number): SessionlessDelivery | undefined {
    const row = this.#table.get(queue, id);
    return row?.delivery === delivery ? row : undefined;
  }

  setVisibility(queue: string, id: number, delivery: number, visibility_ms: number): void {
    const row = this.find(queue, id, delivery);
    if (row?.visibility_ms !== visibility_ms)
      this.#table.put(queue, id, { delivery, visibility_ms, progress: row?.progress ?? null });
  }

  /** Returns whether the value was stored. One that exceeds the limit on job data still removes the outdated value. */
  setProgress(queue: string, id: number, delivery: number, progress: Buffer | null): boolean {
    const row = this.find(queue, id, delivery);
    if (row === undefined) return false;
    const growth = (progress?.length ?? 0) - (row.progress?.length ?? 0);
    const fits = growth <= 0 || this.#tables.hasCapacity(growth);
    this.#table.put(queue, id, { ...row, progress: fits ? progress : null });
    return fits;
  }

  /** Call when the job's last delivery is settled. */
  end(queue: string, id: number): void {
    this.#table.delete(queue, id);
  }

  onCompleted(queue: string, id: number): void {
    this.end(queue, id);
  }

  onDead(queue: string, id: number): void {
    this.end(queue, id);
  }
}
