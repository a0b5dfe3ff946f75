/** The admin request `backup`: a Raft group's leader returns its state in pieces, and any node returns file chunks. */
import type { ProbeResponse } from '../../protocol/backup/backup-requests.js';
import { bytes, orNull, text, u53 } from '../../protocol/encoding/fields.js';
import { LIMITS } from '../../protocol/limits.js';
import type { Scheduler } from '../../protocol/platform/env.js';
import { COORDINATION_GROUP } from '../../protocol/schema/routing.js';
import { HASH_BYTES } from '../../protocol/schema/services/files.js';
import { CHUNK_BYTES } from '../files/chunks.js';
import type { NodeFiles } from '../files/node-files.js';
import type { BackupExporter } from '../replication/checkpoints/backup-exporter.js';
import type { Replica } from '../replication/replicas/replica.js';
import { hashToString } from '../services/files/rows.js';
import { type AdminResponder, type ReplicaSource, requireLeader } from './admin.js';
import type { BackupPacer } from './backup-pacer.js';
import { pollUntil } from './poll-until.js';

/** The part of a request's timeout for which an export waits until the rows of deleted data are gone. */
const DELETION_WAIT_FRACTION = 1 / 4;

interface BackupHost extends ReplicaSource {
  readonly files: NodeFiles;
}

const groupField = text(LIMITS.group_length_max);
const hashField = bytes(HASH_BYTES);

export class BackupHandler {
  readonly #backups: BackupExporter;
  readonly #host: BackupHost;
  readonly #scheduler: Scheduler;
  readonly #pacer: BackupPacer;

  constructor(backups: BackupExporter, host: BackupHost, scheduler: Scheduler, pacer: BackupPacer) {
    this.#pacer = pacer;
    this.#scheduler = scheduler;
    this.#backups = backups;
    this.#host = host;
  }

  /**
   * `{probe}` checks that a Raft group is available, `{group}` starts reading its state, `{reading}` continues, and
   * `{chunk}` reads a chunk of a file. Each request with `reading` keeps the chunks of that export's files on this node.
   * @throws FieldError, ConcordError
   */
  handle(
    { probe, group, reading, part, chunk }: Readonly<Record<string, unknown>>,
    deadline: number,
    done: AdminResponder,
  ): void {
    if (reading !== undefined) this.#host.files.backupPins.renew(u53.check(reading));
    if (probe !== undefined) this.#probe(groupField.check(probe), deadline, done);
    else if (group !== undefined) this.#begin(groupField.check(group), deadline, done);
    else if (chunk !== undefined) this.#readChunk(hashField.check(chunk), done);
    else this.#readPart(u53.check(reading), orNull(u53).check(part ?? null), done);
  }

  #readPart(reading: number, part: number | null, done: AdminResponder): void {
    this.#pacer.schedule(() => {
      try {
        const result = this.#backups.next(reading, part);
        done(null, result);
        return result.rows.length;
      } catch (error) {
        done(error as Error, null);
        return 0;
      }
    });
  }

  #readChunk(hash: Buffer, done: AdminResponder): void {
    const { files } = this.#host;
    this.#pacer.schedule(() => {
      // A node with a full disk gets a peer's chunk together with the error that it could not store it.
      files.readChunk(hash, (error, data) => done(data === null ? error : null, data));
      return files.store.sizeOf(hashToString(hash)) ?? CHUNK_BYTES;
    });
  }

  #probe(group: string, deadline: number, done: AdminResponder): void {
    const replica = requireLeader(this.#host, group);
    confirmReadIndex(replica, deadline, (error) =>
      done(error, { lacks_space: this.#backups.lacksSpaceFor(replica) } satisfies ProbeResponse),
    );
  }

  #begin(group: string, deadline: number, done: AdminResponder): void {
    const replica = requireLeader(this.#host, group);
    confirmReadIndex(replica, deadline, (error, index) => {
      if (error !== null) return done(error, null);
      const now = this.#scheduler.now();
      const isSettled = () => replica.suspended || replica.stopped !== null || !replica.machine.hasDueWork;
      pollUntil(this.#scheduler, now + (deadline - now) * DELETION_WAIT_FRACTION, isSettled, () =>
        this.#export(group, Math.max(index, replica.applied), deadline, done),
      );
    });
  }

  #export(group: string, index: number, deadline: number, done: AdminResponder): void {
    const onBegun = group === COORDINATION_GROUP ? this.#host.files.backupPins.open() : null;
    this.#backups.begin(group, index, deadline, (error, id, head) => {
      onBegun?.(error === null ? id : null);
      done(error, { reading: id, head });
    });
  }
}

/** `done` gets a committed index that covers every command which was acknowledged before the call. */
function confirmReadIndex(
  replica: Replica,
  deadline: number,
  done: (error: Error | null, index: number) => void,
): void {
  replica.confirmRead(deadline, (error) => {
    // A running leader returns NO_LEADER only for a confirmed read index that it is slow to apply. A backup can wait.
    const isApplying = error?.code === 'NO_LEADER' && replica.raft.isLeader && replica.stopped === null;
    if (isApplying) done(null, replica.raft.commit);
    else done(error, replica.applied);
  });
}
