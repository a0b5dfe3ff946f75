/**
 * Everything that a node gets from outside: time, sockets and randomness (protocol/env.ts), the date, and files. The real form is in world-real.ts, the
 * simulated one in test/simulation.
 */
import type { Env } from '../../protocol/env.js';
import type { ConcordError } from '../../protocol/errors.js';
import type { NodeAuthorities } from '../../protocol/tls/authorities.js';
import type { PemFiles } from '../../protocol/tls/credentials.js';
import type { Callback } from './done.js';
import type { ProcessProbe } from './process.js';
import type { StateStoreProvider } from './state-store.js';

export { type Callback, type FileError, isOutOfSpace } from './done.js';

/** An open file. Several reads may run at the same time; the caller has to put writes and syncs in order. */
export interface File {
  /** Length in bytes. */
  size(done: Callback<number>): void;
  /** Reads up to `length` bytes at `offset`; fewer at the end of the file. `room`: a buffer of at least that length, which may be used for them. */
  read(offset: number, length: number, done: Callback<Buffer>, target?: Buffer): void;
  /**
   * Writes all of `data` at `offset`. The buffer must not be changed until `done` is called. Durable only after `sync`, unless the file was opened as durable.
   */
  write(offset: number, data: Buffer, done: Callback): void;
  /** fdatasync. After an error, nothing that was written since the last success can be trusted. */
  sync(done: Callback): void;
  close(done: Callback): void;
}

/** How a file is opened. */
export interface OpenOptions {
  /** Makes the file when it is missing. */
  readonly create?: boolean;
  /** Makes the file, and fails with EEXIST when it exists. */
  readonly exclusive?: boolean;
  /** Every write also syncs what it wrote, in one call. An error of such a write is an error of a sync. */
  readonly durable?: boolean;
  /** Of a new, durable file that is written in whole sectors, one write at a time, and seldom read: writes may go past the cache of the system. */
  readonly direct?: boolean;
}

/** A file system. Paths are absolute. Names become durable only by `syncFolder`. */
export interface FileSystem {
  /** Makes a folder and its parents; no error when it exists. */
  makeFolder(path: string, done: Callback): void;
  /** Names in a folder, sorted. Fails with ENOENT when there is no such folder. */
  list(path: string, done: Callback<string[]>): void;
  /** Opens for reading and writing. */
  open(path: string, options: OpenOptions, done: Callback<File>): void;
  rename(from: string, to: string, done: Callback): void;
  remove(path: string, done: Callback): void;
  syncFolder(path: string, done: Callback): void;
  /** Free bytes on the disk that has this folder. A quota may leave less. */
  room(directory: string, done: Callback<number>): void;
}

/** The certificate that a node shows to others. */
export interface NodeCertificate {
  /** The name in the certificate: that of the cluster. */
  readonly name: string;
  /** When the certificate expires, ms since 1970. */
  readonly expires_at: number;
  /** The files that another node needs to join the cluster. */
  readonly files: PemFiles;
  readonly authorities: NodeAuthorities;
  /** Why the files on disk are not in use, or null if they are. */
  readonly rejectionReason: string | null;
  /** Writes other files in their place, and uses them from then on. Files that are the same only show whether they could be replaced. */
  replace(files: PemFiles, done: (error: ConcordError | null) => void): void;
}

/** Everything that a node needs from outside. */
export interface Environment extends Env {
  /** The clock of this machine, ms since 1970. It may be wrong, and may be set at any time. */
  wall(): number;
  readonly files: FileSystem;
  /** Stores for state that outgrows memory. */
  readonly stores: StateStoreProvider;
  /** The certificate that the node shows, if it has one. It may be replaced while the node runs. */
  readonly certificate?: NodeCertificate;
  /** The process of the node, if it has one of its own. */
  readonly process?: ProcessProbe;
}
