/**
 * Reads the state of groups for a backup. Each group is as it was at one instant, when its reading began, with everything that was acknowledged before. Whoever
 * makes the backup asks for one part after the other.
 */
import type { FileRoot } from '../../protocol/backup-chunks.js';
import { decode } from '../../protocol/codec.js';
import { ConcordError } from '../../protocol/errors.js';
import type { GroupId } from '../raft/types.js';
import { isContainable } from '../replicas/stop.js';
import { prefixOf } from '../services/cut.js';
import { FILE_ROW, hashBytes } from '../services/files/rows.js';
import { stringKey } from '../services/keys.js';
import { Chunks } from '../snapshots/chunks.js';
import { encodeHead } from '../storage/checkpoint-head.js';
import type { RowReader, StateStore } from '../world/state-store.js';
import type { Checkpoints } from './checkpoints.js';

/** Groups that are read at a time: an open reader keeps everything that is overwritten. */
const READING_MAX = 4;
/** A reading that nobody goes on with for this long is given up, ms. */
const SILENT_MS = 60_000;
/** Bytes of rows in which one part looks for files. */
const LOOK_BYTES = 64 << 10;

const FILES = prefixOf('files');

/** The next part of a group: rows, or behind the last of them the files that they name. Of the last part both are empty. */
export interface BackupPart {
  readonly rows: Buffer;
  readonly files: readonly (readonly [root: Buffer, size: number])[];
}

export interface BackupsHost {
  now(): number;
  /** Called when rows of this node's own state store are damaged. */
  fatal(error: Error): void;
}

interface Reading {
  readonly chunks: Chunks;
  /** The rows of files, and those behind them. */
  readonly files: RowReader;
  heardAt: number;
  /** The number of parts that were returned. */
  parts: number;
}

export class Backups {
  readonly #store: StateStore;
  readonly #checkpoints: Checkpoints;
  readonly #host: BackupsHost;
  readonly #readings = new Map<number, Reading>();
  #last = 0;

  constructor(store: StateStore, checkpoints: Checkpoints, host: BackupsHost) {
    this.#store = store;
    this.#checkpoints = checkpoints;
    this.#host = host;
  }

  /** Begins to read a group as of `index` or a later entry. `done` gets the number of the reading, and the head of the group. */
  begin(group: GroupId, index: number, done: (error: ConcordError | null, id: number, head: Buffer) => void): void {
    this.#checkpoints.want(group, index, (head) => {
      if (this.#readings.size >= READING_MAX) {
        done(
          new ConcordError('OVERLOADED', 'too many backups are in progress on this node: retry when one has finished'),
          0,
          NOTHING,
        );
        return;
      }
      this.#readings.set(++this.#last, {
        chunks: new Chunks(this.#store.read(head.space, null)),
        files: this.#store.read(head.space, FILES),
        heardAt: this.#host.now(),
        parts: 0,
      });
      done(null, this.#last, encodeHead(head));
    });
  }

  /**
   * `part`: the number of parts that the client has received; null for a client of 0.2.0.
   * @throws ConcordError INVALID when there is no such reading any more, STOPPING when the rows are damaged
   */
  next(id: number, part: number | null = null): BackupPart {
    const reading = this.#readings.get(id);
    if (reading === undefined)
      throw new ConcordError('INVALID', 'this node has aborted the backup: run `backup` again');
    // A resent request, or a request of another client, would otherwise leave a gap in a backup with a valid checksum.
    if (part !== null && part !== reading.parts)
      throw new ConcordError('INVALID', 'a part of the backup was lost in transit: run `backup` again');
    reading.parts++;
    reading.heardAt = this.#host.now();
    try {
      return this.#take(id, reading);
    } catch (error) {
      if (isContainable(error)) throw error;
      this.#host.fatal(error as Error);
      throw new ConcordError(
        'STOPPING',
        'this node found corrupt data during the backup and is restarting to repair it',
      );
    }
  }

  #take(id: number, reading: Reading): BackupPart {
    const rows = reading.chunks.take();
    if (rows !== null) return { rows, files: [] };
    const files = filesIn(reading.files);
    if (files.length === 0) this.#end(id, reading);
    return { rows: NOTHING, files };
  }

  /** Gives up what nobody goes on with. Returns when to call it again, monotonic ms. */
  turn(): number {
    let next = Number.POSITIVE_INFINITY;
    for (const [id, reading] of this.#readings) {
      const end = reading.heardAt + SILENT_MS;
      if (this.#host.now() >= end) this.#end(id, reading);
      else next = Math.min(next, end);
    }
    return next;
  }

  close(): void {
    for (const [id, reading] of this.#readings) this.#end(id, reading);
  }

  #end(id: number, { chunks, files }: Reading): void {
    this.#readings.delete(id);
    chunks.close();
    files.close();
  }
}

const NOTHING = Buffer.alloc(0);

/** The versions of all files in the rows of `c`. */
export function* fileRoots(store: StateStore, space: number): IterableIterator<FileRoot> {
  const reader = store.read(space, FILES);
  try {
    for (let files = filesIn(reader); files.length > 0; files = filesIn(reader)) yield* files;
  } finally {
    reader.close();
  }
}

/** The versions of the next files; none when there are no more. */
function filesIn(reader: RowReader): (readonly [Buffer, number])[] {
  const found: (readonly [Buffer, number])[] = [];
  while (found.length === 0) {
    const rows = reader.next(LOOK_BYTES).filter(({ key }) => key.subarray(0, FILES.length).equals(FILES));
    if (rows.length === 0) break;
    for (const { key, value } of rows) {
      const { versions } = FILE_ROW.unpack(decode(value), stringKey.decode(key.subarray(FILES.length)));
      for (const { root, size } of versions) found.push([hashBytes(root), size]);
    }
  }
  return found;
}
