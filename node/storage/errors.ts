/** Errors that Concord itself detects in a node's stored data, as opposed to operating system errors. */
import type { FileError } from '../environment/environment.js';

/** ROT: the data is corrupt or missing. FORMAT: the data has a format version that this release cannot read. */
export type StorageErrorCode = 'ROT' | 'FORMAT';

const ADVICE_BY_CODE: Record<StorageErrorCode, string> = {
  ROT: "This node's data is corrupt. A node with peers quarantines the data and resyncs from them; a single node must be restored from a backup.",
  FORMAT: 'Run the version of Concord that wrote it, or a newer one that still reads it.',
};

export class StorageError extends Error implements FileError {
  override readonly name = 'StorageError';
  readonly code: StorageErrorCode;
  readonly path: string;
  readonly offset: number;
  readonly problem: string;

  constructor(code: StorageErrorCode, path: string, offset: number, problem: string, advice = ADVICE_BY_CODE[code]) {
    super(`${path}, byte ${offset}: ${problem}. ${advice}`);
    this.code = code;
    this.path = path;
    this.offset = offset;
    this.problem = problem;
  }
}

/** Creates the error for an unknown format version. `subject` names the data, such as "log" or "identity". */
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

export class CompactedError extends Error implements FileError {
  override readonly name = 'CompactedError';
  readonly code = 'RELEASED';

  constructor(path: string) {
    super(`${path} was deleted by log compaction: a checkpoint replaces its entries`);
  }
}

/** The data directory is an older copy. It is not corrupt, but may lack acknowledged entries and votes. */
export class OlderCopyError extends Error implements FileError {
  override readonly name = 'OlderCopyError';
  readonly code = 'OLDER_COPY';

  /** `evidence` is a sentence that states what another member or file records but the data directory lacks. */
  constructor(evidence: string) {
    super(
      `${evidence}: the data directory was restored from an older copy, or another process is running on a copy of it. The node resyncs from its peers.`,
    );
  }
}

/** A data file was deleted or replaced while the node was running. */
export class DataLostError extends Error implements FileError {
  override readonly name = 'DataLostError';
  readonly code = 'DATA_LOST';
  readonly part: 'identity' | 'log' | 'base';

  constructor(part: DataLostError['part'], path: string) {
    const nextStep =
      part === 'identity'
        ? 'If the data directory was moved or unmounted, put it back and start the node. Otherwise, replace the node.'
        : 'Start the node again to resync it from its peers. A single node must be restored from a backup.';
    super(
      `${path} was deleted or replaced while the node was running, so the node stops: its writes would not be durable. ${nextStep}`,
    );
    this.part = part;
  }
}
