/** The interfaces, real or simulated, through which a node gets time, sockets, randomness, files and state stores. */

import type { ConcordError } from '../../protocol/errors.js';
import type { Env } from '../../protocol/platform/env.js';
import type { NodeAuthorities } from '../../protocol/tls/authorities.js';
import type { PemFiles } from '../../protocol/tls/credentials.js';
import type { Callback } from './callbacks.js';
import type { ProcessProbe } from './process-probe.js';
import type { StateStoreProvider } from './state-store.js';

export { type Callback, type FileError, isOutOfSpace } from './callbacks.js';

/** An open file. Reads can run concurrently, but the caller must serialize writes and syncs. */
export interface File {
  size(done: Callback<number>): void;
  /** Reads `length` bytes, or fewer at the end of the file. May read into `target`, which must be large enough. */
  read(offset: number, length: number, done: Callback<Buffer>, target?: Buffer): void;
  /** Writes all of `data`, which must not change until `done`. Needs `sync` unless the file was opened as durable. */
  write(offset: number, data: Buffer, done: Callback): void;
  /** Performs fdatasync. After an error, nothing written since the last successful sync can be trusted. */
  sync(done: Callback): void;
  close(done: Callback): void;
}

export interface OpenOptions {
  readonly create?: boolean;
  /** Creates the file, and fails with EEXIST if it exists. */
  readonly exclusive?: boolean;
  /** Makes every write also sync its data. A failed write must then be treated as a failed sync. */
  readonly durable?: boolean;
  /** Lets writes bypass the page cache. Only for a new durable file that is written serially in whole sectors. */
  readonly direct?: boolean;
}

/** A file system with absolute paths. Directory entries become durable only after `syncDirectory`. */
export interface FileSystem {
  /** Creates a directory and its parents. Succeeds if the directory already exists. */
  makeDirectory(path: string, done: Callback): void;
  /** Lists the names in a directory, sorted. Fails with ENOENT if the directory does not exist. */
  list(path: string, done: Callback<string[]>): void;
  /** Opens a file for reading and writing. */
  open(path: string, options: OpenOptions, done: Callback<File>): void;
  rename(from: string, to: string, done: Callback): void;
  remove(path: string, done: Callback): void;
  syncDirectory(path: string, done: Callback): void;
  /** Reports the free bytes on the disk that contains `directory`. A quota can allow less. */
  freeBytes(directory: string, done: Callback<number>): void;
  /** Reports the size of the disk that contains `directory`. */
  totalBytes(directory: string, done: Callback<number>): void;
}

export interface ActiveCertificate {
  /** The name in the certificate, which is the cluster's name. */
  readonly name: string;
  /** When the certificate expires, in ms since 1970. */
  readonly expires_at: number;
  /** The subject of the CA certificate that expires then, or '' if only the node's own certificate does. */
  readonly expiring_ca: string;
  /** The PEM files that another node needs to join the cluster. */
  readonly files: PemFiles;
  readonly authorities: NodeAuthorities;
  /** Why the certificate files on disk were rejected, or null if they are in use. */
  readonly rejectionReason: string | null;
  /** Overwrites the certificate files and starts using them. Passing the current files is a dry run. */
  replace(files: PemFiles, done: (error: ConcordError | null) => void): void;
}

export interface Environment extends Env {
  /** Returns this machine's wall-clock time, in ms since 1970. It can be wrong, and can jump at any time. */
  wall(): number;
  readonly files: FileSystem;
  readonly stores: StateStoreProvider;
  readonly certificate?: ActiveCertificate;
  /** Measures the node's process. Absent if the node has no process of its own. */
  readonly process?: ProcessProbe;
}
