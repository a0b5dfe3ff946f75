/** The admin word `backup`: the leader of a group gives its state, part by part, and any node the bytes of files. */
import { bytes, orNull, text, u53 } from '../../protocol/fields.js';
import { LIMITS } from '../../protocol/limits.js';
import { HASH_BYTES } from '../../protocol/services/files.js';
import type { BackupExporter } from '../checkpoints/backups.js';
import type { NodeFiles } from '../files/node-files.js';
import { ledReplicaOf, type ReplicaSource, type Respond } from './admin.js';

interface BackupHost extends ReplicaSource {
  readonly files: NodeFiles;
}

const groupText = text(LIMITS.group_length_max);
const hash = bytes(HASH_BYTES);

export class BackupWord {
  readonly #backups: BackupExporter;
  readonly #host: BackupHost;

  constructor(backups: BackupExporter, host: BackupHost) {
    this.#backups = backups;
    this.#host = host;
  }

  /** `{probe}` checks that a group is available, `{group}` begins, `{reading}` goes on, `{chunk}` is about a file. @throws FieldError, ConcordError */
  answer(
    { probe, group, reading, part, chunk }: Readonly<Record<string, unknown>>,
    deadline: number,
    done: Respond,
  ): void {
    if (probe !== undefined) this.#confirm(groupText.check(probe), deadline, (error) => done(error, null));
    else if (group !== undefined) this.#begin(groupText.check(group), deadline, done);
    else if (chunk !== undefined) this.#host.files.readChunk(hash.check(chunk), done);
    else done(null, this.#backups.next(u53.check(reading), orNull(u53).check(part ?? null)));
  }

  #begin(group: string, deadline: number, done: Respond): void {
    this.#confirm(group, deadline, (refused, applied) => {
      if (refused !== null) done(refused, null);
      else this.#backups.begin(group, applied, (error, id, head) => done(error, { reading: id, head }));
    });
  }

  /** `done` gets an applied index that covers every command which was acknowledged before the call. */
  #confirm(group: string, deadline: number, done: (error: Error | null, applied: number) => void): void {
    const replica = ledReplicaOf(this.#host, group);
    replica.confirmRead(deadline, (refused) => done(refused, replica.applied));
  }
}
