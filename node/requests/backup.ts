/** The admin word `backup`: the leader of a group gives its state, part by part, and any node the bytes of files. */
import { ConcordError } from '../../protocol/errors.js';
import { bytes, orNull, text, u53 } from '../../protocol/fields.js';
import { LIMITS } from '../../protocol/limits.js';
import { HASH_BYTES } from '../../protocol/services/files.js';
import type { Backups } from '../checkpoints/backups.js';
import type { Replica } from '../replicas/replica.js';

export interface BackupHost {
  replica(group: string): Replica | undefined;
  notLeader(replica: Replica): ConcordError;
  /** The bytes of a chunk, from this node or another one. */
  chunk(hash: Buffer, done: (error: ConcordError | null, data: Buffer | null) => void): void;
}

const groupText = text(LIMITS.group_length_max);
const hash = bytes(HASH_BYTES);

export class BackupWord {
  readonly #backups: Backups;
  readonly #host: BackupHost;

  constructor(backups: Backups, host: BackupHost) {
    this.#backups = backups;
    this.#host = host;
  }

  /** `{probe}` checks that a group is available, `{group}` begins, `{reading}` goes on, `{chunk}` is about a file. @throws FieldError, ConcordError */
  answer(
    { probe, group, reading, part, chunk }: Readonly<Record<string, unknown>>,
    deadline: number,
    done: (error: Error | null, value: unknown) => void,
  ): void {
    if (probe !== undefined) this.#confirm(groupText.check(probe), deadline, (error) => done(error, null));
    else if (group !== undefined) this.#begin(groupText.check(group), deadline, done);
    else if (chunk !== undefined) this.#host.chunk(hash.check(chunk), done);
    else done(null, this.#backups.next(u53.check(reading), orNull(u53).check(part ?? null)));
  }

  #begin(group: string, deadline: number, done: (error: Error | null, value: unknown) => void): void {
    this.#confirm(group, deadline, (refused, applied) => {
      if (refused !== null) done(refused, null);
      else this.#backups.begin(group, applied, (error, id, head) => done(error, { reading: id, head }));
    });
  }

  /** `done` gets an applied index that covers every command which was acknowledged before the call. */
  #confirm(group: string, deadline: number, done: (error: Error | null, applied: number) => void): void {
    const replica = this.#host.replica(group);
    if (replica === undefined) throw new ConcordError('NO_SUCH_GROUP', `this node has no Raft group ${group}`);
    if (!replica.raft.leads) throw this.#host.notLeader(replica);
    replica.confirm(deadline, (refused) => done(refused, replica.applied));
  }
}
