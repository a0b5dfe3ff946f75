/**
 * Reads the state of groups for a backup. Each group is as it was at one instant, when its reading began, with everything that was acknowledged before. Whoever
 * makes the backup asks for one part after the other.
 */
import type { FileRoot } from '../../protocol/backup-chunks.js';
import { decode } from '../../protocol/codec.js';
import { ConcordError } from '../../protocol/errors.js';
import type { GroupId } from '../raft/types.js';
import { isContainable } from '../replicas/stop.js';
import { keyPrefixOf } from '../services/cut.js';
import { FILE_ROW, hashToBuffer } from '../services/files/rows.js';
import { stringKey } from '../services/keys.js';
import { SnapshotChunker } from '../snapshots/chunks.js';
import { encodeCheckpointMetadata } from '../storage/checkpoint-head.js';
import type { RowReader, StateStore } from '../world/state-store.js';
import type { Checkpoints } from './checkpoints.js';

/** Groups that are read at a time: an open reader keeps everything that is overwritten. */
const EXPORTS_MAX = 4;
/** A reading that nobody goes on with for this long is given up, ms. */
const IDLE_TIMEOUT_MS = 60_000;
/** Bytes of rows in which one part looks for files. */
const FILE_SCAN_BYTES = 64 << 10;

const FILES_PREFIX = keyPrefixOf('files');

/** The next part of a group: rows, or behind the last of them the files that they name. Of the last part both are empty. */
export interface BackupPart {
  readonly rows: Buffer;
  readonly files: readonly (readonly [root: Buffer, size: number])[];
}

export interface BackupExporterHost {
  now(): number;
  /** Called when rows of this node's own state store are damaged. */
  fatal(error: Error): void;
}

interface GroupExport {
  readonly chunks: SnapshotChunker;
  /** The rows of files, and those behind them. */
  readonly fileReader: RowReader;
  lastRequestAt: number;
  /** The number of parts that were returned. */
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

  /** Begins to read a group as of `index` or a later entry. `done` gets the number of the reading, and the head of the group. */
  begin(group: GroupId, index: number, done: (error: ConcordError | null, id: number, metadata: Buffer) => void): void {
    this.#checkpoints.request(group, index, (metadata) => {
      if (this.#exports.size >= EXPORTS_MAX) {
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
   * `part`: the number of parts that the client has received; null for a client of 0.2.0.
   * @throws ConcordError INVALID when there is no such reading any more, STOPPING when the rows are damaged
   */
  next(id: number, part: number | null = null): BackupPart {
    const groupExport = this.#exports.get(id);
    if (groupExport === undefined)
      throw new ConcordError('INVALID', 'this node has aborted the backup: run `backup` again');
    // A resent request, or a request of another client, would otherwise leave a gap in a backup with a valid checksum.
    if (part !== null && part !== groupExport.partsSent)
      throw new ConcordError('INVALID', 'a part of the backup was lost in transit: run `backup` again');
    groupExport.partsSent++;
    groupExport.lastRequestAt = this.#host.now();
    try {
      return this.#readPart(id, groupExport);
    } catch (error) {
      if (isContainable(error)) throw error;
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

  /** Gives up what nobody goes on with. Returns when to call it again, monotonic ms. */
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

/** The versions of all files in the rows of `c`. */
export function* listFileRoots(store: StateStore, space: number): IterableIterator<FileRoot> {
  const reader = store.read(space, FILES_PREFIX);
  try {
    for (let files = readFileRoots(reader); files.length > 0; files = readFileRoots(reader)) yield* files;
  } finally {
    reader.close();
  }
}

/** The versions of the next files; none when there are no more. */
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
