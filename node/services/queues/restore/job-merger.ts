/** Adds jobs from a backup to a queue that is in use. Each job arrives whole, because a worker can take it at once. */

import { decode } from '../../../../protocol/encoding/codec.js';
import { LIMITS } from '../../../../protocol/limits.js';
import { fromPairs } from '../../../../protocol/schema/primitives/named-values.js';
import { chunkCountOf } from '../../../../protocol/schema/services/queues/job-chunks.js';
import {
  MERGED_DETAIL,
  type MergeEntry,
  type MergeOutcome,
  type RecordOf,
  type RestoreRecord,
} from '../../../../protocol/schema/services/queues/queue-restore.js';
import { type Position, type Rejection, rejection } from '../../../engine/service.js';
import { findViolation } from '../../../engine/validate.js';
import type { MessageLocation } from '../../messages/backlog.js';
import { generationOf, STATES } from '../../messages/state-bits.js';
import { rejectMissingUpload } from '../chunks/job-chunks.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';
import type { ShardQueueService } from '../queues.js';
import { OLDEST } from '../retention/finished-lists.js';
import type { RecordApplier } from './record-applier.js';

/** A job goes between others, which copies their page. That counts as this many rows of the work budget. */
const INSERTION_ROWS = 4;
/** A record is no larger than a frame. */
const RECORD_CHUNKS_MAX = chunkCountOf(LIMITS.frame_bytes_max);
const INVALID_UPLOAD = rejection('INVALID', 'cannot merge the job: an uploaded value is not one of its records');

export class JobMerger {
  readonly #queues: ShardQueueService;
  readonly #lifecycle: MessageLifecycle;
  readonly #applier: RecordApplier;

  constructor(queues: ShardQueueService, applier: RecordApplier) {
    this.#queues = queues;
    this.#lifecycle = queues.lifecycle;
    this.#applier = applier;
  }

  /** Returns an error response if the entry has had no effect. */
  merge(
    queue: string,
    [head, inline, uploads]: MergeEntry,
    generation: number,
    at: Position,
  ): MergeOutcome | Rejection {
    const lifecycle = this.#lifecycle;
    // At the oldest end, a finished job never displaces a newer one from a list of limited length.
    const apply = (record: RestoreRecord) => this.#applier.apply(queue, record, at, { generation, end: OLDEST });
    at.work?.spend(INSERTION_ROWS);
    if (head[0] === 'schedule')
      return this.#queues.schedules.get(queue, head[1][0][0]) === undefined ? toOutcome(apply(head)) : 'present';
    const [id] = head[1];
    if (lifecycle.hasJob(queue, id)) return 'present';
    if (this.#hasRemains(queue, id)) return 'busy';
    const details = [...inline];
    for (const upload of uploads) {
      const record = this.#readUpload(queue, upload, at);
      if ('form' in record) return record;
      details.push(record);
    }
    if (details.some(([, [otherId]]) => otherId !== id))
      return rejection('INVALID', `cannot merge job ${id} of queue ${queue}: a record belongs to another job`);
    if (this.#isKeyTaken(queue, head[1], details, generation, at)) return 'key_taken';
    for (const record of [head, ...details]) {
      const refusal = apply(record);
      if (refusal === undefined) continue;
      this.#undo(queue, id, at);
      return toOutcome(refusal);
    }
    this.#overtakeNewerJob(queue, id, generation);
    lifecycle.groupThrottles.holdBack(queue, id, at.date);
    return lifecycle.retention.exceedsRetention(queue, id, at) ? 'expired' : 'merged';
  }

  /** Restores the order of the job's message group, unless a newer job of that group has already started. */
  #overtakeNewerJob(queue: string, id: number, generation: number): void {
    const lifecycle = this.#lifecycle;
    const { groups, deliveryNumbers } = lifecycle;
    if (groups.blockReasonOf(queue, id) === undefined) return;
    const group = groups.groupOf(queue, id);
    const activeId = groups.activeIdOf(queue, group) ?? 0;
    const active = activeId > id ? lifecycle.locate(queue, activeId) : undefined;
    // A blocked job cannot keep a due time.
    if (active?.page.stateAt(active.slot) !== STATES.ready || isFromMerge(active, generation)) return;
    if (deliveryNumbers.countOf(queue, activeId, active.page.recordAt(active.slot).bits) > 0) return;
    lifecycle.block(queue, active);
    lifecycle.unblock(queue, groups.yieldToOldest(queue, group, activeId), 'group');
  }

  /** True while a handler or a lazy deletion is still working on the former job with this ID. */
  #hasRemains(queue: string, id: number): boolean {
    const { flows, records, successors } = this.#queues;
    return (
      this.#lifecycle.groupHolds.hasJob(queue, id) ||
      flows.children.get([queue, id], 0) !== undefined ||
      flows.failures.has([queue, id]) ||
      records.isDiscarding(queue, id) ||
      successors.jobs.isDiscarding(queue, id)
    );
  }

  #isKeyTaken(
    queue: string,
    [id, state, , pairs]: RecordOf<'job'>,
    details: readonly RestoreRecord[],
    generation: number,
    at: Position,
  ) {
    const { identities, recurringDedupIds, uniqueJobs } = this.#lifecycle;
    const { options = [], recurrence: [, , dedupId = ''] = [] } = fromPairs(pairs);
    const { key, group = '' } = fromPairs(options);
    if ((identities.findId(queue, key) ?? recurringDedupIds.find(queue, dedupId, at.time)) !== undefined) return true;
    const [, unique] = details.find((record) => record[0] === 'unique')?.[1] ?? [];
    const holderId = state === 'waiting' && unique !== undefined && uniqueJobs.findId(queue, group, unique, at.date);
    // An older holder is the job whose successor this job was.
    if (!holderId || holderId < id) return false;
    return !isFromMerge(this.#lifecycle.locate(queue, holderId) as MessageLocation, generation);
  }

  /** The leader has not seen the record as an argument, so its bounds are checked here. */
  #readUpload(queue: string, id: string, at: Position): MergeEntry[1][number] | Rejection {
    const { values } = this.#lifecycle.chunks;
    const { size = 0 } = values.get(id) ?? {};
    if (chunkCountOf(size) > RECORD_CHUNKS_MAX) return INVALID_UPLOAD;
    const chunks = Array.from({ length: chunkCountOf(size) }, (_, index) => values.readChunk(queue, id, index));
    if (size === 0 || chunks.includes(undefined)) return rejectMissingUpload(queue, id);
    at.work?.spend(1, size);
    try {
      const record = MERGED_DETAIL.check(decode(Buffer.concat(chunks as Buffer[])));
      return findViolation(MERGED_DETAIL, record) === undefined ? record : INVALID_UPLOAD;
    } catch {
      return INVALID_UPLOAD;
    }
  }

  #undo(queue: string, id: number, at: Position): void {
    const lifecycle = this.#lifecycle;
    const location = lifecycle.locate(queue, id);
    if (location !== undefined) lifecycle.cancel(queue, location, at);
    else if (lifecycle.hasJob(queue, id)) lifecycle.retention.dropCompleted(queue, id, at);
  }
}

/** The jobs of one merge arrive in the backup's order, in which a redriven job can follow a newer one. */
function isFromMerge({ page, slot }: MessageLocation, generation: number): boolean {
  return generationOf(page.recordAt(slot).bits) === generation;
}

/** A limit does not end the merge, because later entries, queues, keys and files can still fit. */
function toOutcome(refusal: Rejection | undefined): MergeOutcome | Rejection {
  return refusal?.code === 'QUEUE_FULL' || refusal?.code === 'QUEUE_LIMIT' ? 'queue_full' : (refusal ?? 'merged');
}
