/**
 * Saves a replica's checkpoint to a file before a rebuild replaces it, as evidence for a bug report. The file contains
 * the length of the checkpoint metadata (u32, big-endian), the metadata, and the rows in `RowPacker` format. A node
 * keeps only the first and the latest copy per Raft group, so that repeated rebuilds cannot fill the disk. A copy
 * fails with ENOSPC if its file or its reader would take space that the node needs.
 */

import { type AsyncStep, fileError, runInSeries } from '../../environment/callbacks.js';
import type { Callback, File, FileSystem } from '../../environment/environment.js';
import { type CheckpointMetadata, encodeCheckpointMetadata } from '../../storage/checkpoint-metadata.js';
import { REPLACED_DIRECTORY } from '../../storage/node-files.js';
import type { StateStorage } from '../checkpoints/state-storage.js';
import { SnapshotChunker } from '../snapshots/chunks.js';

/** Copies a checkpoint to a file, and passes the file's path to `done`. */
export type StateCopier = (group: string, metadata: CheckpointMetadata, done: Callback<string>) => void;

export function createStateCopier(
  files: FileSystem,
  { longReaders, reserve }: Pick<StateStorage, 'longReaders' | 'reserve'>,
  dataDirectory: string,
): StateCopier {
  const directory = `${dataDirectory}/${REPLACED_DIRECTORY}`;
  return (group, metadata, done) => {
    let isAborted = false;
    const onAborted = () => {
      isAborted = true;
    };
    const chunks = new SnapshotChunker(
      longReaders.open({ task: 'state copy', group, space: metadata.space, onAborted }).read(null),
    );
    const nextChunk = (copiedBytes: number) => {
      // The available space shrinks as the copy grows, so the copy takes at most half of it.
      if (isAborted || copiedBytes > reserve.space.availableBytes)
        throw fileError('ENOSPC', 'the copy would take disk space that the node needs');
      const chunk = chunks.next();
      reserve.onWritten(chunk?.length ?? 0);
      return chunk;
    };
    const tempPath = `${directory}/${group}.tmp`;
    let name = `${group}.first.rows`;
    const chooseName: AsyncStep = (next) =>
      files.list(directory, (error, names) => {
        if (error === null && names.includes(name)) name = `${group}.last.rows`;
        next(error);
      });
    const write: AsyncStep = (next) =>
      files.open(tempPath, { exclusive: true }, (openError, file) => {
        if (openError !== null) return next(openError);
        writeAll(file, 0, encodeHeader(metadata), nextChunk, (error) =>
          file.close((closeError) => next(error ?? closeError)),
        );
      });
    const steps: AsyncStep[] = [
      (next) => files.makeDirectory(directory, next),
      chooseName,
      (next) => files.remove(tempPath, () => next(null)),
      write,
      (next) => files.rename(tempPath, `${directory}/${name}`, next),
      (next) => files.syncDirectory(directory, next),
      (next) => files.syncDirectory(dataDirectory, next),
    ];
    runInSeries(steps, (error) => {
      chunks.close();
      if (error === null) done(null, `${directory}/${name}`);
      else files.remove(tempPath, () => done(error, ''));
    });
  };
}

function encodeHeader(metadata: CheckpointMetadata): Buffer {
  const bytes = encodeCheckpointMetadata(metadata);
  const length = Buffer.alloc(4);
  length.writeUInt32BE(bytes.length);
  return Buffer.concat([length, bytes]);
}

/** Writes `bytes` and then all remaining chunks, and syncs the file. */
function writeAll(
  file: File,
  offset: number,
  bytes: Buffer,
  nextChunk: (copiedBytes: number) => Buffer | null,
  done: Callback,
): void {
  file.write(offset, bytes, (error) => {
    if (error !== null) return done(error);
    let next: Buffer | null;
    try {
      next = nextChunk(offset + bytes.length);
    } catch (readError) {
      return done(readError as Error);
    }
    if (next === null) file.sync(done);
    else writeAll(file, offset + bytes.length, next, nextChunk, done);
  });
}
