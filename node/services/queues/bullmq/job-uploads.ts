/**
 * Handles `bullmq.add` and `bullmq.stage`. A flow that exceeds one command is staged first. Once it is committed, the
 * following log entries add its jobs even if the caller has died, so a flow is added completely or not at all.
 */

import { decode, encode } from '../../../../protocol/encoding/codec.js';
import { bytes, list, oneOf, text, tuple, u53 } from '../../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../../protocol/limits.js';
import type { FieldsOf } from '../../../../protocol/schema/operations.js';
import { fromPairs } from '../../../../protocol/schema/primitives/named-values.js';
import type { BullMQJob } from '../../../../protocol/schema/services/queues/bullmq.js';
import { BULLMQ_SERVICE } from '../../../../protocol/schema/services/queues/bullmq.js';
import { hasBudget } from '../../../engine/entry-budget.js';
import {
  encodeResult,
  type Instant,
  type OutcomeOf,
  type Position,
  type Rejection,
  rejection,
} from '../../../engine/service.js';
import { indexBy } from '../../../engine/tables/indexes.js';
import type { RowCodec } from '../../../engine/tables/stored-table.js';
import { plainRow, recordRow } from '../../../engine/tables/stored-table.js';
import type { ReadonlyIndex, Table } from '../../../engine/tables/table.js';
import { pairKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import { BYTES_PER_ROW } from '../../../engine/tables/work-budget.js';
import type { MessageVolume } from '../../messages/counts.js';
import type { BlockedKey } from '../../transactions/direct-keys.js';
import type { JobChunks } from '../chunks/job-chunks.js';
import { volumeOf } from '../commands/produce-handler.js';
import { addVolumes, ZERO_VOLUME } from '../core/capacity.js';
import type { JobRowCodec, JobTable } from '../core/job-table.js';
import type { IncomingJob } from '../successors/new-jobs.js';
import { checkIncomingJob, toIncomingJob } from '../successors/new-jobs.js';
import type { AddVerdict } from './job-intake.js';
import { JobIntake } from './job-intake.js';
import type { BullMQContext, StoredJobs } from './stored-jobs.js';

type UploadKey = readonly [session: number, upload: number];

interface Upload {
  readonly state: 'open' | 'committed' | 'discarded';
  readonly queue: string;
  /** The client's Unix time at the commit. */
  readonly now: number;
  /** The numbers of the first staged job, and after the last one. */
  readonly next: number;
  readonly end: number;
  readonly volumes: readonly (readonly [queue: string, messages: number, bytes: number])[];
}

const UPLOADS_MAX = 1024;
const QUEUES_MAX = 100;
/** Staged jobs start at this number, which leaves room before them for the jobs of the commit itself. */
const FIRST_NUMBER = BULLMQ_SERVICE.limits.bullmq_jobs_per_command_max.value;
/** Only attaching existing jobs with large results or flows exceeds this work per job. */
const ROWS_PER_JOB = 24;
const NAME = text(LIMITS.name_length_max);
const UPLOAD_ROW: RowCodec<unknown, Upload> = {
  ...recordRow({
    state: oneOf('open', 'committed', 'discarded'),
    queue: NAME,
    now: u53,
    next: u53,
    end: u53,
    volumes: list(tuple(NAME, u53, u53), QUEUES_MAX),
  }),
  since: 7,
};
const newUpload = (queue: string): Upload => ({
  state: 'open',
  queue,
  now: 0,
  next: FIRST_NUMBER,
  end: FIRST_NUMBER,
  volumes: [],
});
/** Takes the place of a queue's name in the job table. */
const ownerOf = (key: UploadKey) => `upload ${key.join('.')}`;
const valuesOf = (key: UploadKey, { body, fields }: IncomingJob) =>
  [
    [`staged body of ${ownerOf(key)}`, body],
    [`staged result of ${ownerOf(key)}`, fields.result],
  ] as const;

export class JobUploads {
  readonly #intake: JobIntake;
  readonly #chunks: JobChunks;
  readonly #uploads: Table<UploadKey, Upload>;
  readonly #closed: ReadonlyIndex<UploadKey, unknown>;
  readonly #staged: JobTable<Buffer>;

  constructor(tables: Tables, jobs: StoredJobs) {
    this.#intake = new JobIntake(jobs);
    this.#chunks = jobs.lifecycle.chunks;
    this.#uploads = tables.open('bullmq.uploads', pairKey, UPLOAD_ROW);
    this.#closed = indexBy(this.#uploads, pairKey, (key, { state }) => (state === 'open' ? undefined : key));
    const row: JobRowCodec<Buffer> = { ...plainRow(bytes(LIMITS.frame_bytes_max)), sizeOf: ({ length }) => length };
    this.#staged = jobs.lifecycle.jobTables.open('bullmq.staged', row, { since: 7, outlivesJob: true });
  }

  get hasWork(): boolean {
    return this.#closed.size > 0;
  }

  *sessions(): Iterable<number> {
    for (const [[session], { state }] of this.#uploads.scan()) if (state === 'open') yield session;
  }

  add(
    { now, jobs: wires, options }: FieldsOf<'bullmq.add'>,
    { queue, session, at }: BullMQContext,
  ): OutcomeOf<'bullmq.add'> | BlockedKey {
    const jobs = wires.map((wire) => toIncomingJob(queue, wire, now, at));
    const { staged, atomic = staged !== undefined } = fromPairs(options);
    const key: UploadKey = staged === undefined ? this.#findFreeKey(at) : [session, staged[0]];
    const upload = (staged && this.#uploads.get(key)) ?? newUpload(queue);
    if (atomic) {
      if (upload.state !== 'open' || upload.queue !== queue || upload.end - upload.next !== (staged?.[1] ?? 0))
        return rejection(
          'INVALID',
          'the staged jobs of the flow were discarded with their session: add the flow again',
        );
      const refused = this.#check(upload, jobs, at) ?? jobs.map((job) => this.#intake.checkDedupKey(job)).find(Boolean);
      if (refused !== undefined) return refused;
    }
    const verdicts: AddVerdict[] = [];
    const rows_max = (at.work?.spent ?? 0) + ROWS_PER_JOB * jobs.length + LIMITS.frame_bytes_max / BYTES_PER_ROW;
    for (const job of jobs) {
      if ((at.work?.spent ?? 0) > rows_max) break;
      const verdict =
        checkIncomingJob(queue, job) ??
        (atomic ? undefined : this.#checkReferences(job)) ??
        this.#intake.add(job, atomic, at);
      if (typeof verdict === 'object' && verdicts.length === 0) return verdict;
      if (typeof verdict === 'object') break;
      verdicts.push(verdict);
    }
    if (atomic) {
      const rest = jobs.slice(verdicts.length);
      const next = upload.next - rest.length;
      for (const [i, job] of rest.entries()) this.#stageJob(key, next + i, job);
      if (next < upload.end) this.#uploads.put(key, { ...upload, state: 'committed', now, next, volumes: [] });
    }
    return encodeResult(verdicts);
  }

  stage(
    { upload: number, jobs: wires }: FieldsOf<'bullmq.stage'>,
    { queue, session, at }: BullMQContext,
  ): OutcomeOf<'bullmq.stage'> {
    const key: UploadKey = [session, number];
    const upload = this.#uploads.get(key) ?? newUpload(queue);
    if (wires === null) this.#discard(key);
    if (!wires?.length) return encodeResult(upload.end - upload.next);
    const jobs = wires.map((wire) => toIncomingJob(queue, wire, 0, at));
    const volumes = Array.from(
      volumesOf(upload, jobs),
      ([name, { messages, bytes }]) => [name, messages, bytes] as const,
    );
    if (
      upload.state !== 'open' ||
      upload.queue !== queue ||
      volumes.length > QUEUES_MAX ||
      jobs.some(({ fields }) => fields.dedup !== undefined)
    )
      return rejection(
        'INVALID',
        `a large flow can have up to ${QUEUES_MAX} queues, and only its first jobs can be deduplicated`,
      );
    if (upload.end === FIRST_NUMBER && this.#uploads.size >= UPLOADS_MAX)
      return rejection('WAIT_LIMIT', `${UPLOADS_MAX} large flows are being added to this shard: retry with backoff`);
    const refused = this.#check(upload, jobs, at);
    if (refused !== undefined) return refused;
    for (const [i, job] of jobs.entries()) this.#stageJob(key, upload.end + i, job);
    this.#uploads.put(key, { ...upload, end: upload.end + wires.length, volumes });
    return encodeResult(upload.end + wires.length - upload.next);
  }

  onSessionEnded(session: number): void {
    if (this.#uploads.size > 0)
      for (const [key] of [...this.#uploads.scan([session, 0], [session + 1, 0])]) this.#discard(key);
  }

  advance(at: Position): void {
    for (let steps = 0; this.hasWork && hasBudget(at, steps); steps++) {
      const [key] = this.#closed.first() as [UploadKey, unknown];
      const upload = this.#uploads.get(key) as Upload;
      const { state, queue, now, next, end } = upload;
      const wire = decode(this.#staged.get(ownerOf(key), next) as Buffer) as BullMQJob;
      const job = toIncomingJob(queue, wire, now, at);
      if (state === 'committed') this.#intake.add(job, true, at);
      for (const [slot] of valuesOf(key, job)) this.#chunks.release(job.queue, next, slot);
      this.#staged.delete(ownerOf(key), next);
      if (next + 1 === end) this.#uploads.delete(key);
      else this.#uploads.put(key, { ...upload, next: next + 1 });
    }
  }

  /** No client has the session 0. One log entry can run several commands that have waited for a cache key. */
  #findFreeKey({ index }: Position): UploadKey {
    let number = index;
    while (this.#uploads.get([0, number]) !== undefined) number++;
    return [0, number];
  }

  #check(upload: Upload, jobs: readonly IncomingJob[], at: Instant): Rejection | undefined {
    const invalid = jobs.map((job) => checkIncomingJob(upload.queue, job) ?? this.#checkReferences(job)).find(Boolean);
    return invalid ?? this.#intake.checkCapacity(volumesOf(upload, jobs), upload.end - upload.next + jobs.length, at);
  }

  #checkReferences({ queue, body, fields }: IncomingJob): Rejection | undefined {
    return this.#chunks.check(queue, body) ?? this.#chunks.check(queue, fields.result);
  }

  /** A committed flow outlives its session, so its chunked values must not depend on that session's leases. */
  #stageJob(key: UploadKey, number: number, job: IncomingJob): void {
    this.#staged.put(ownerOf(key), number, encode(job.wire), true);
    for (const [slot, bytes] of valuesOf(key, job)) this.#chunks.hold(job.queue, number, slot, bytes, 'unfinished');
  }

  #discard(key: UploadKey): void {
    const upload = this.#uploads.get(key);
    if (upload?.state === 'open') this.#uploads.put(key, { ...upload, state: 'discarded', volumes: [] });
  }
}

function volumesOf(upload: Upload, jobs: readonly IncomingJob[]): Map<string, MessageVolume> {
  const volumes = new Map<string, MessageVolume>(
    upload.volumes.map(([queue, messages, bytes]) => [queue, { messages, bytes }]),
  );
  for (const { queue, body } of jobs) volumes.set(queue, addVolumes(volumes.get(queue) ?? ZERO_VOLUME, volumeOf(body)));
  return volumes;
}
