/** Errors in the data of a node that the operating system does not report. */
import type { FileError } from '../world/world.js';

/** ROT: bytes are damaged or missing. FORMAT: written by a version of Concord whose format this one does not read. */
export type StorageErrorCode = 'ROT' | 'FORMAT';

const ADVICE_BY_CODE: Record<StorageErrorCode, string> = {
  ROT: "This node's data is corrupt. A node with peers quarantines the data and resyncs from them; a single node must be restored from a backup.",
  FORMAT: 'Run the version of Concord that wrote it, or a newer one that still reads it.',
};

/** A file that must not be used as it is. */
export class StorageError extends Error implements FileError {
  override readonly name = 'StorageError';
  readonly code: StorageErrorCode;
  readonly path: string;
  /** Where in the file the error is, bytes from its start. */
  readonly offset: number;

  constructor(code: StorageErrorCode, path: string, offset: number, problem: string) {
    super(`${path}, byte ${offset}: ${problem}. ${ADVICE_BY_CODE[code]}`);
    this.code = code;
    this.path = path;
    this.offset = offset;
  }
}

/** The error for a file whose format version this release does not read. `what` is the subject: "log", "identity". */
export function unsupportedFormatError(
  path: string,
  offset: number,
  subject: string,
  found: unknown,
  supported: number,
): StorageError {
  return new StorageError(
    'FORMAT',
    path,
    offset,
    `the ${subject} has format ${found}, but this version reads format ${supported}`,
  );
}

/** The error for reading a part of the log that was removed: a checkpoint replaces its entries. */
export class CompactedError extends Error implements FileError {
  override readonly name = 'CompactedError';
  readonly code = 'RELEASED';

  constructor(path: string) {
    super(`${path} was deleted by log compaction: a checkpoint replaces its entries`);
  }
}

/** The error for a data folder that is an older copy: nothing in it is damaged, but acknowledged entries and votes may be missing. */
export class OlderCopyError extends Error implements FileError {
  override readonly name = 'OlderCopyError';
  readonly code = 'OLDER_COPY';

  /** `evidence`: a sentence on what another member or file knows of the node, and the folder does not. */
  constructor(evidence: string) {
    super(
      `${evidence}: the data directory was restored from an older copy, or another process is running on a copy of it. The node resyncs from its peers.`,
    );
  }
}
