/** Exports Raft groups in parts for a backup. Each export is consistent, with all writes acked before it began. */
import type { FileRoot } from '../../protocol/backup/backup-chunks.js';
import { decode } from '../../protocol/encoding/codec.js';
import { ConcordError } from '../../protocol/errors.js';
import { keyPrefixOf } from '../engine/tables/checkpoint-view.js';
import { stringKey } from '../engine/tables/table-keys.js';
import type { RowReader, StateStore } from '../environment/state-store.js';
import type { GroupId } from '../raft/types.js';
import { isConfinedToReplica } from '../replicas/stop.js';
import { FILE_ROW, hashToBuffer } from '../services/files/rows.js';
import { SnapshotChunker } from '../snapshots/chunks.js';
import { encodeCheckpointMetadata } from '../storage/checkpoint-metadata.js';
import type { Checkpoints } from './checkpoints.js';

/** Each export holds a state store reader open, which retains every row that is overwritten. */
const CONCURRENT_EXPORTS_MAX = 4;
/** An export is aborted if its client requests no part for this long. */
const IDLE_TIMEOUT_MS = 60_000;
/** Bytes of rows that are scanned at a time for file versions. */
const FILE_SCAN_BYTES = 64 << 10;

const FILES_PREFIX = keyPrefixOf('files');

/** One part of a Raft group's export: rows or, after all rows, the files they reference. The last part is empty. */
export interface BackupPart {
  readonly rows: Buffer;
  readonly files: readonly (readonly [root: Buffer, size: number])[];
}

export interface BackupExporterHost {
  now(): number;
  /** Called if rows in this node's state store are corrupt. */
  fatal(error: Error): void;
}

interface GroupExport {
  readonly chunks: SnapshotChunker;
  /** Reads from the first row of the files table to the end of the group's rows. */
  readonly fileReader: RowReader;
  lastRequestAt: number;
  partsSent: number;
}

export class BackupExporter {
  readonly #store: StateStore;
  readonly #checkpoints: Checkpoints;
  readonly #host: BackupExporterHost;
  readonly #exports = new Map<number, GroupExport>();
  #lastId = 0;

  constructor(store: StateStore, checkpoints: Checkpoints, host: BackupExporterHost) {
    this.#store = store;
    this.#checkpoints = checkpoints;
    this.#host = host;
  }

  /** Starts exporting a group as of `index` or later. `done` receives the export's ID and the checkpoint metadata. */
  begin(group: GroupId, index: number, done: (error: ConcordError | null, id: number, metadata: Buffer) => void): void {
    this.#checkpoints.request(group, index, (metadata) => {
      if (this.#exports.size >= CONCURRENT_EXPORTS_MAX) {
        done(
          new ConcordError('OVERLOADED', 'too many backups are in progress on this node: retry when one has finished'),
          0,
          NO_BYTES,
        );
        return;
      }
      this.#exports.set(++this.#lastId, {
        chunks: new SnapshotChunker(this.#store.read(metadata.space, null)),
        fileReader: this.#store.read(metadata.space, FILES_PREFIX),
        lastRequestAt: this.#host.now(),
        partsSent: 0,
      });
      done(null, this.#lastId, encodeCheckpointMetadata(metadata));
    });
  }

  /**
   * Returns an export's next part. `part` counts the parts that the client has received (null from release 0.2.0).
   * @throws ConcordError INVALID if the export no longer exists, STOPPING if the rows are corrupt
   */
  next(id: number, part: number | null = null): BackupPart {
    const groupExport = this.#exports.get(id);
    if (groupExport === undefined)
      throw new ConcordError('INVALID', 'this node has aborted the backup: run `backup` again');
    // A resent request, or one from another client, would skip a part, yet the backup's checksum would be valid.
    if (part !== null && part !== groupExport.partsSent)
      throw new ConcordError('INVALID', 'a part of the backup was lost in transit: run `backup` again');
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
    if (rows !== null) return { rows, files: [] };
    const files = readFileRoots(groupExport.fileReader);
    if (files.length === 0) this.#closeExport(id, groupExport);
    return { rows: NO_BYTES, files };
  }

  /** Aborts idle exports. Returns the monotonic time of the next expiry. */
  expireIdle(): number {
    let next = Number.POSITIVE_INFINITY;
    for (const [id, groupExport] of this.#exports) {
      const expiresAt = groupExport.lastRequestAt + IDLE_TIMEOUT_MS;
      if (this.#host.now() >= expiresAt) this.#closeExport(id, groupExport);
      else next = Math.min(next, expiresAt);
    }
    return next;
  }

  close(): void {
    for (const [id, groupExport] of this.#exports) this.#closeExport(id, groupExport);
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
function readFileRoots(reader: RowReader): (readonly [Buffer, number])[] {
  const roots: (readonly [Buffer, number])[] = [];
  while (roots.length === 0) {
    const rows = reader
      .next(FILE_SCAN_BYTES)
      .filter(({ key }) => key.subarray(0, FILES_PREFIX.length).equals(FILES_PREFIX));
    if (rows.length === 0) break;
    for (const { key, value } of rows) {
      const { versions } = FILE_ROW.unpack(decode(value), stringKey.decode(key.subarray(FILES_PREFIX.length)));
      for (const { root, size } of versions) roots.push([hashToBuffer(root), size]);
    }
  }
  return roots;
}
