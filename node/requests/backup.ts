/** The admin request `backup`: a Raft group's leader returns its state in pieces, and any node returns file chunks. */
import { bytes, orNull, text, u53 } from '../../protocol/encoding/fields.js';
import { LIMITS } from '../../protocol/limits.js';
import { HASH_BYTES } from '../../protocol/schema/services/files.js';
import type { BackupExporter } from '../checkpoints/backup-exporter.js';
import type { NodeFiles } from '../files/node-files.js';
import { type AdminResponder, type ReplicaSource, requireLeader } from './admin.js';

interface BackupHost extends ReplicaSource {
  readonly files: NodeFiles;
}

const groupField = text(LIMITS.group_length_max);
const hashField = bytes(HASH_BYTES);

export class BackupHandler {
  readonly #backups: BackupExporter;
  readonly #host: BackupHost;

  constructor(backups: BackupExporter, host: BackupHost) {
    this.#backups = backups;
    this.#host = host;
  }

  /**
   * `{probe}` checks that a Raft group is available, `{group}` starts reading its state, `{reading}` continues, and
   * `{chunk}` reads a chunk of a file.
   * @throws FieldError, ConcordError
   */
  handle(
    { probe, group, reading, part, chunk }: Readonly<Record<string, unknown>>,
    deadline: number,
    done: AdminResponder,
  ): void {
    if (probe !== undefined) this.#confirmReadIndex(groupField.check(probe), deadline, (error) => done(error, null));
    else if (group !== undefined) this.#begin(groupField.check(group), deadline, done);
    else if (chunk !== undefined) this.#host.files.readChunk(hashField.check(chunk), done);
    else done(null, this.#backups.next(u53.check(reading), orNull(u53).check(part ?? null)));
  }

  #begin(group: string, deadline: number, done: AdminResponder): void {
    this.#confirmReadIndex(group, deadline, (confirmError, applied) => {
      if (confirmError !== null) done(confirmError, null);
      else this.#backups.begin(group, applied, (error, id, head) => done(error, { reading: id, head }));
    });
  }

  /** `done` gets an applied index that covers every command which was acknowledged before the call. */
  #confirmReadIndex(group: string, deadline: number, done: (error: Error | null, applied: number) => void): void {
    const replica = requireLeader(this.#host, group);
    replica.confirmRead(deadline, (confirmError) => done(confirmError, replica.applied));
  }
}
