/** Exports Raft groups in parts for a backup. Each export is consistent, with all writes acked before it began. */
import type { FileRoot } from '../../../protocol/backup/backup-chunks.js';
import { SLOW_BACKUP_ADVICE } from '../../../protocol/backup/backup-requests.js';
import { decode } from '../../../protocol/encoding/codec.js';
import { ConcordError } from '../../../protocol/errors.js';
import { keyPrefixOf } from '../../engine/tables/checkpoint-view.js';
import { stringKey } from '../../engine/tables/table-keys.js';
import type { RowReader, StateStore } from '../../environment/state-store.js';
import type { GroupId } from '../../raft/types.js';
import { FILE_ROW, hashToBuffer } from '../../services/files/rows.js';
import { withoutRemovedBodies } from '../../services/messages/removed-bodies.js';
import type { NodeEvent } from '../../stats/node-event.js';
import { encodeCheckpointMetadata } from '../../storage/checkpoint-metadata.js';
import type { LongReaders } from '../../storage/long-readers.js';
import type { Replica } from '../replicas/replica.js';
import { isConfinedToReplica } from '../replicas/stop.js';
import { SnapshotChunker } from '../snapshots/chunks.js';
import type { Checkpoints } from './checkpoints.js';
import { collectHalfRestoredQueues } from './half-restored-queues.js';

/** Each export holds a state store reader open, which retains every row that is overwritten. */
const CONCURRENT_EXPORTS_MAX = 4;
/** An export is aborted if its client requests no part for this long. */
const IDLE_TIMEOUT_MS = 60_000;
/** The reasons for this many aborts are kept, because a stalled client requests its next part much later. */
const ABORT_REASONS_MAX = 64;
/** Bytes of rows that are scanned at a time for file versions. */
const FILE_SCAN_BYTES = 64 << 10;

const FILES_PREFIX = keyPrefixOf('files');

/** One part of a Raft group's export: rows or, after all rows, the files they reference. The last part is empty. */
export interface BackupPart {
  readonly rows: Buffer;
  readonly files: readonly FileRoot[];
  /** The queues that the rows mark as half-restored. */
  readonly half_restored: readonly string[];
}

export interface BackupExporterHost {
  readonly longReaders: LongReaders;
  now(): number;
  event(event: NodeEvent, fields: Readonly<Record<string, unknown>>): void;
  /** Called if rows in this node's state store are corrupt. */
  fatal(error: Error): void;
}

interface GroupExport {
  readonly group: GroupId;
  readonly chunks: SnapshotChunker;
  /** Reads from the first row of the files table to the end of the group's rows. */
  readonly fileReader: RowReader;
  /** The half-restored queues that have been read but not sent. */
  readonly halfRestored: string[];
  lastRequestAt: number;
  partsSent: number;
}

export class BackupExporter {
  readonly #store: StateStore;
  readonly #checkpoints: Checkpoints;
  readonly #host: BackupExporterHost;
  readonly #exports = new Map<number, GroupExport>();
  readonly #abortReasons = new Map<number, string>();
  #lastId = 0;

  constructor(store: StateStore, checkpoints: Checkpoints, host: BackupExporterHost) {
    this.#store = store;
    this.#checkpoints = checkpoints;
    this.#host = host;
  }

  /** True if the replica's export cannot begin, because the disk has no space for a checkpoint. */
  lacksSpaceFor(replica: Replica): boolean {
    return this.#store.isDiskFull || !this.#checkpoints.hasSpaceFor(replica);
  }

  /**
   * Starts exporting a group as of `index` or later, unless the checkpoint ends after the monotonic time `deadline`.
   * `done` receives the export's ID and the checkpoint metadata.
   */
  begin(
    group: GroupId,
    index: number,
    deadline: number,
    done: (error: ConcordError | null, id: number, metadata: Buffer) => void,
  ): void {
    const rejectIfUnable = () => {
      const error = this.#findObstacle(group, deadline);
      if (error !== null) done(error, 0, NO_BYTES);
      return error !== null;
    };
    if (rejectIfUnable()) return;
    this.#checkpoints.request(group, index, (metadata) => {
      if (rejectIfUnable()) return;
      const id = ++this.#lastId;
      const onAborted = () => this.#abort(id, `keeping the state of ${group} for it took too much disk space`);
      const snapshot = this.#host.longReaders.open({ task: 'backup', group, space: metadata.space, onAborted });
      const halfRestored: string[] = [];
      this.#exports.set(id, {
        group,
        chunks: new SnapshotChunker(collectHalfRestoredQueues(withoutRemovedBodies(snapshot.read(null)), halfRestored)),
        halfRestored,
        fileReader: snapshot.read(FILES_PREFIX),
        lastRequestAt: this.#host.now(),
        partsSent: 0,
      });
      done(null, id, encodeCheckpointMetadata(metadata));
    });
  }

  #findObstacle(group: GroupId, deadline: number): ConcordError | null {
    // The client no longer waits, so the export would hold its reader until the idle timeout.
    if (this.#host.now() > deadline)
      return new ConcordError('DEADLINE', `the checkpoint of ${group} took longer than the timeout`);
    if (this.#exports.size < CONCURRENT_EXPORTS_MAX) return null;
    return new ConcordError('OVERLOADED', 'too many backups are in progress on this node: retry when one has finished');
  }

  /**
   * Returns an export's next part. `part` counts the parts that the client has received, if it states them.
   * @throws ConcordError INVALID if the export no longer exists, STOPPING if the rows are corrupt
   */
  next(id: number, part: number | null = null): BackupPart {
    const groupExport = this.#exports.get(id);
    if (groupExport === undefined) {
      const reason = this.#abortReasons.get(id);
      if (reason === undefined) throw new ConcordError('INVALID', 'the node has restarted or has aborted the backup');
      throw new ConcordError('INVALID', `the node aborted the backup, because ${reason}. ${SLOW_BACKUP_ADVICE}`, {
        details: { reason },
      });
    }
    // A resent request, or one from another client, would skip a part, yet the backup's checksum would be valid.
    if (part !== null && part !== groupExport.partsSent)
      throw new ConcordError('INVALID', 'a part of the backup was lost in transit');
    groupExport.partsSent++;
    groupExport.lastRequestAt = this.#host.now();
    try {
      return this.#readPart(id, groupExport);
    } catch (error) {
      if (isConfinedToReplica(error)) throw error;
      this.#host.fatal(error as Error);
      throw new ConcordError(
        'STOPPING',
        'this node found corrupt data during the backup and is restarting to repair it',
      );
    }
  }

  #readPart(id: number, groupExport: GroupExport): BackupPart {
    const rows = groupExport.chunks.next();
    if (rows !== null) return { rows, files: [], half_restored: groupExport.halfRestored.splice(0) };
    const files = readFileRoots(groupExport.fileReader);
    if (files.length === 0) this.#closeExport(id, groupExport);
    return { rows: NO_BYTES, files, half_restored: [] };
  }

  /** Aborts idle exports. Returns the monotonic time of the next expiry. */
  expireIdle(): number {
    let next = Number.POSITIVE_INFINITY;
    for (const [id, groupExport] of this.#exports) {
      const expiresAt = groupExport.lastRequestAt + IDLE_TIMEOUT_MS;
      if (this.#host.now() >= expiresAt) this.#abort(id, `no data was requested for ${IDLE_TIMEOUT_MS / 1000} s`);
      else next = Math.min(next, expiresAt);
    }
    return next;
  }

  close(): void {
    for (const [id, groupExport] of this.#exports) this.#closeExport(id, groupExport);
  }

  #abort(id: number, reason: string): void {
    const groupExport = this.#exports.get(id);
    if (groupExport === undefined) return;
    this.#closeExport(id, groupExport);
    this.#abortReasons.set(id, reason);
    const [oldest = id] = this.#abortReasons.keys();
    if (this.#abortReasons.size > ABORT_REASONS_MAX) this.#abortReasons.delete(oldest);
    this.#host.event('backup aborted', { group: groupExport.group, reason });
  }

  #closeExport(id: number, { chunks, fileReader }: GroupExport): void {
    this.#exports.delete(id);
    chunks.close();
    fileReader.close();
  }
}

const NO_BYTES = Buffer.alloc(0);

/** Yields the root hash and size of every file version in the coordination group's rows. */
export function* listFileRoots(store: StateStore, space: number): IterableIterator<FileRoot> {
  const reader = store.read(space, FILES_PREFIX);
  try {
    for (let files = readFileRoots(reader); files.length > 0; files = readFileRoots(reader)) yield* files;
  } finally {
    reader.close();
  }
}

/** Returns the root hash and size of the next file versions; empty when there are no more. */
function readFileRoots(reader: RowReader): FileRoot[] {
  const roots: FileRoot[] = [];
  while (roots.length === 0) {
    const rows = reader
      .next(FILE_SCAN_BYTES)
      .filter(({ key }) => key.subarray(0, FILES_PREFIX.length).equals(FILES_PREFIX));
    if (rows.length === 0) break;
    for (const { key, value } of rows) {
      const { versions, deletionNumber } = FILE_ROW.unpack(
        decode(value),
        stringKey.decode(key.subarray(FILES_PREFIX.length)),
      );
      for (const [i, { root, size }] of versions.entries())
        roots.push([hashToBuffer(root), size, i === 0 && deletionNumber === 0]);
    }
  }
  return roots;
}
