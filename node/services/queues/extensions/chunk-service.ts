/** Handles the upload and download of chunked bodies and results, and deletes the chunks that nothing holds. */
import { REFERENCE_BYTES } from '../../../../protocol/schema/chunked-values.js';
import type { FieldsOf } from '../../../../protocol/schema/operations.js';
import { GENERATED_ID } from '../../../../protocol/schema/services/queues/bullmq.js';
import { JOB_CHUNK_BYTES, JOB_CHUNK_SERVICE } from '../../../../protocol/schema/services/queues/job-chunks.js';
import { queueOrDefault } from '../../../../protocol/schema/services/queues/queue-model.js';
import { NULL_VALUE } from '../../../engine/fast-codec.js';
import {
  encodeResult,
  type GroupResourceUsage,
  type GroupService,
  type Handlers,
  type Instant,
  type OutcomeOf,
  type Rejection,
  rejection,
  result,
} from '../../../engine/service.js';
import { chunkSizeAt } from '../chunks/chunked-values.js';
import { type JobChunks, rejectMissingUpload } from '../chunks/job-chunks.js';
import type { Lease } from '../chunks/value-leases.js';
import { withQueueName } from '../commands/commands.js';
import { queueFullError } from '../core/capacity.js';
import { OVERDRAFT_FACTOR } from '../core/job-table.js';
import { STATE_MASKS, stateNameAt } from '../core/state-names.js';
import type { QueueStores } from '../lifecycle/queue-stores.js';

type Upload = FieldsOf<'queue.upload'>;

const DONE = result(NULL_VALUE);
const MALFORMED_CHUNK = rejection(
  'INVALID',
  `invalid upload: the ID must be hexadecimal, and each chunk must have ${JOB_CHUNK_BYTES} bytes or the rest of the value`,
);

/** True if the upload is the result or the new body of a job in flight. */
export function isForRunningJob(stores: QueueStores, queue: string, { job }: Upload): boolean {
  const keyedId = typeof job === 'string' ? stores.identities.findId(queue, job) : job;
  const location = stores.locate(queue, keyedId ?? (GENERATED_ID.test(String(job)) ? Number(job) : 0));
  return location !== undefined && stateNameAt(location) === 'taken';
}

export class JobChunkService implements GroupService<typeof JOB_CHUNK_SERVICE> {
  readonly declaration = JOB_CHUNK_SERVICE;
  readonly handlers: Handlers<typeof JOB_CHUNK_SERVICE> = {
    'queue.upload': (upload, { name, session }, at) => this.#upload(queueOrDefault(name), session, upload, at),
    'queue.download': withQueueName(({ id, index }, queue) =>
      encodeResult(this.#chunks.values.readChunk(queue, id, index) ?? null),
    ),
    'queue.release_value': ({ id }, { session }) => {
      this.#chunks.leases.end([session, id]);
      return DONE;
    },
  };
  readonly #stores: QueueStores;
  readonly #chunks: JobChunks;

  constructor(stores: QueueStores) {
    this.#stores = stores;
    this.#chunks = stores.chunks;
  }

  get chunkReaders() {
    return this.#chunks.readers;
  }

  onSessionsEnded(sessions: readonly number[], at: Instant): void {
    const { readers, leases } = this.#chunks;
    if (readers.size > 0) for (const session of sessions) readers.delete(session);
    leases.endAllOf(sessions, at);
  }

  hasHolds(session: number): boolean {
    return this.#chunks.leases.firstOf(session) !== undefined;
  }

  deadline(): number {
    return this.#chunks.values.hasUnheld ? 0 : this.#chunks.leases.deadline();
  }

  advance(at: Instant): void {
    this.#chunks.leases.endExpired(at);
    this.#chunks.values.deleteUnheld(at);
  }

  resourceUsage(): GroupResourceUsage {
    return {
      queue_chunk_bytes: { held: this.#chunks.usage.total.stored, limit: this.#stores.limits.job_chunk_bytes_max },
    };
  }

  #upload(queue: string, session: number, upload: Upload, at: Instant): OutcomeOf<'queue.upload'> {
    const { id, size, index, chunk } = upload;
    const { values, leases } = this.#chunks;
    if (!/^[0-9a-f]+$/.test(id) || chunk.length === 0 || chunk.length !== chunkSizeAt(size, index))
      return MALFORMED_CHUNK;
    const lease: Lease = [session, id];
    const value = values.get(id);
    if (value === undefined && index === 0) {
      const full = this.#checkCapacity(queue, upload, at);
      if (full !== undefined) return full;
      values.create(queue, upload, session);
    } else if (!leases.has(lease) || value?.queue !== queue || value.size !== size || value.chunkCount !== index)
      return rejectMissingUpload(queue, id);
    leases.grant(lease, at.time + this.#stores.limits.value_lease_ms_max);
    values.append(id, chunk);
    return DONE;
  }

  /** The limits stop new jobs well before they stop a running one, whose work would be lost. */
  #checkCapacity(queue: string, upload: Upload, at: Instant): Rejection | undefined {
    const { job_chunk_bytes_max, chunked_value_bytes_max, queues_max } = this.#stores.limits;
    const { usage } = this.#chunks;
    const isRunning = isForRunningJob(this.#stores, queue, upload);
    if (usage.total.stored + upload.size > job_chunk_bytes_max * (isRunning ? OVERDRAFT_FACTOR : 1))
      return queueFullError(
        queue,
        `the shard of queue ${queue} has reached its limit of large bodies and results (${job_chunk_bytes_max} bytes): process or purge jobs first`,
      );
    // Each running job can upload a result and a new body, even while the uploads of producers fill the queue.
    const allowance = 2 * chunked_value_bytes_max * this.#stores.countInStates(queue, STATE_MASKS.taken);
    const leased_max = this.#stores.settings.capacityOf(queue).bytes + allowance;
    if (isRunning && usage.of(queue).leased + upload.size <= leased_max) return undefined;
    if (!usage.has(queue) && usage.queueCount >= queues_max)
      return rejection('QUEUE_LIMIT', `limit of queues with large jobs reached (${queues_max} per shard)`);
    // The record that has the reference is checked instead.
    if (this.#stores.restores.isRestoring(queue)) return undefined;
    return this.#stores.capacity.checkAdd(queue, { messages: 0, bytes: upload.size + REFERENCE_BYTES }, at);
  }
}
