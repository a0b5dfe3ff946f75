/**
 * Computes a replica's state digest at a digest entry. The replica starts a checkpoint at exactly that entry and
 * continues to apply entries. Once the checkpoint is flushed, its rows are read from a snapshot of the state store and
 * hashed in small slices, so that the event loop is never blocked.
 */

import type { RowReader } from '../../environment/state-store.js';
import type { GroupId } from '../../raft/types.js';
import type { StateDigest, TableHashes } from '../../state-machine/digest.js';
import type { Replica } from '../replicas/replica.js';
import { isConfinedToReplica } from '../replicas/stop.js';
import type { IntegrityHost } from './host.js';

/** Maximum time that a replica pauses at a digest entry while its previous checkpoint is being flushed. */
const REPLICA_PAUSE_MS_MAX = 250;
/** The node hashes one slice of this size every `SLICE_INTERVAL_MS`, which limits hashing to 16 MB/s. */
const SLICE_BYTES = 32 << 10;
const SLICE_INTERVAL_MS = 2;
/** Limits the digests in progress on a node, because each holds a state store reader open. */
const CONCURRENT_DIGESTS_MAX = 16;

/** Receives a replica's state digest, or null if the replica could not compute it. */
export type DigestCallback = (replica: Replica, index: number, tables: TableHashes | null) => void;

interface DigestJob {
  readonly replica: Replica;
  readonly index: number;
  readonly digest: StateDigest;
  /** When the replica stops waiting for its checkpoint to start, in monotonic ms. Undefined once it has started. */
  pausedUntil: number | undefined;
  reader: RowReader | undefined;
}

export class ReplicaDigester {
  readonly #host: IntegrityHost;
  readonly #onDigest: DigestCallback;
  readonly #jobs = new Map<GroupId, DigestJob>();
  #nextSliceAt = 0;

  constructor(host: IntegrityHost, onDigest: DigestCallback) {
    this.#host = host;
    this.#onDigest = onDigest;
  }

  get isIdle(): boolean {
    return this.#jobs.size === 0;
  }

  /** Starts a digest at the entry `index`, which was just applied. Cancels any earlier digest of the Raft group. */
  start(replica: Replica, index: number): void {
    const { id: group } = replica.raft;
    this.#jobs.get(group)?.reader?.close();
    const pausedUntil = this.#host.now() + REPLICA_PAUSE_MS_MAX;
    const job: DigestJob = { replica, index, digest: replica.machine.createDigest(), pausedUntil, reader: undefined };
    this.#jobs.set(group, job);
    if (this.#jobs.size > CONCURRENT_DIGESTS_MAX) this.#finishJob(job, null);
    else if (!this.#tryStartCheckpoint(job)) replica.pause(pausedUntil);
  }

  /** Returns the monotonic time at which the next call is due. */
  onIterationEnd(now: number): number {
    let next = Number.POSITIVE_INFINITY;
    for (const job of [...this.#jobs.values()]) {
      const { replica, pausedUntil, reader } = job;
      if (pausedUntil !== undefined) {
        if (this.#tryStartCheckpoint(job)) replica.pause(0);
        else if (now >= pausedUntil) this.#finishJob(job, null);
        else next = Math.min(next, pausedUntil);
      } else if (reader !== undefined) {
        if (now >= this.#nextSliceAt) this.#hashSlice(job, reader, now);
        next = Math.min(next, this.#nextSliceAt);
      }
    }
    return next;
  }

  close(): void {
    for (const { reader } of this.#jobs.values()) reader?.close();
    this.#jobs.clear();
  }

  #tryStartCheckpoint(job: DigestJob): boolean {
    const { replica, index } = job;
    const { checkpoints, longReaders } = this.#host.storage;
    const hasStarted =
      replica.applied === index &&
      checkpoints.tryBeginNow(replica, (metadata) => {
        if (this.#jobs.get(replica.raft.id) !== job) return;
        const onAborted = () => this.#finishJob(job, null);
        if (metadata === null) return onAborted();
        const { space } = metadata;
        job.reader = longReaders.open({ task: 'comparison', group: replica.raft.id, space, onAborted }).read(null);
      });
    if (hasStarted) job.pausedUntil = undefined;
    return hasStarted;
  }

  #hashSlice(job: DigestJob, reader: RowReader, now: number): void {
    try {
      const rows = reader.next(SLICE_BYTES);
      let bytes = 0;
      for (const { key, value } of rows) {
        job.digest.add(key, value);
        bytes += key.length + value.length;
      }
      this.#nextSliceAt = now + Math.max(1, (SLICE_INTERVAL_MS * bytes) / SLICE_BYTES);
      if (rows.length === 0) this.#finishJob(job, job.digest.finish());
      // Move the job to the end of the queue, so that a large Raft group does not delay the digests of small ones.
      else if (this.#jobs.delete(job.replica.raft.id)) this.#jobs.set(job.replica.raft.id, job);
    } catch (error) {
      this.#finishJob(job, null);
      if (!isConfinedToReplica(error)) this.#host.fatal(error as Error);
    }
  }

  #finishJob({ replica, index, reader }: DigestJob, tables: TableHashes | null): void {
    this.#jobs.delete(replica.raft.id);
    reader?.close();
    this.#onDigest(replica, index, tables);
  }
}
