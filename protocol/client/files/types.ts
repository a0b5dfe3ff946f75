/** What a program sees of the files. */
import type { Readable } from 'node:stream';
import type { RecentFile } from '../../node-state.js';
import type { CallOptions } from '../session/types.js';

/** The source of a file: bytes, a stream of bytes (text in it is written as UTF-8), or a file of this machine. */
export type FileSource = Uint8Array | AsyncIterable<Uint8Array | string> | { readonly file: string };

/** How far the bytes of a file have come. */
export interface FileProgress {
  readonly bytes: number;
  /** null when nobody knows how many bytes there will be. */
  readonly total: number | null;
}

/**
 * How files are read and written. `timeout_ms` is the time for each answer, and not for the whole file; messages with bytes have at least a minute. `node`:
 * reads and writes go to this node first.
 */
export interface TransferOptions extends CallOptions {
  readonly onProgress?: (progress: FileProgress) => void;
}

/** How a file is written. */
export interface PutOptions extends TransferOptions {
  /** Write only if the file has this version; 0: only if there is no such file. Otherwise CONFLICT, whose details tell `version`. */
  readonly ifVersion?: number;
  /**
   * The media type, such as `image/png`, of up to 255 characters. '' clears it. Default: with `ifVersion`, the content
   * type of that version; otherwise none.
   */
  readonly contentType?: string;
  /**
   * Up to 16 names with a string each, of 1,000 characters in total. Replaces all previous metadata, so `{}` clears it.
   * Default: with `ifVersion`, the metadata of that version; otherwise none.
   */
  readonly metadata?: Readonly<Record<string, string>>;
  /** Which nodes have all bytes when the call returns: a majority (`quorum`, the default), or `all`. The others get them soon. */
  readonly copies?: 'quorum' | 'all';
}

/** How bytes are appended to a file. What was said of it stays. */
export type AppendOptions = Omit<PutOptions, 'ifVersion' | 'contentType' | 'metadata'>;

/** A file that was put. */
export interface StoredFile extends RecentFile {
  /** In hexadecimal, as `sha256sum` prints it. */
  readonly sha256: string;
}

/** A file as the cluster has it. */
export interface FileState extends StoredFile {
  /** Age of this version, ms, by the clocks of the nodes. Time for which the cluster was stopped counts too. */
  readonly age_ms: number;
}

/** A file with what was said of it when it was put. */
export interface DescribedFile extends FileState {
  /** '' when nobody has said it. */
  readonly contentType: string;
  readonly metadata: Readonly<Record<string, string>>;
}

/** A version of a file. `sha256` is null if this version is the removal of the file. */
export interface FileVersion {
  readonly version: number;
  readonly size: number;
  readonly sha256: string | null;
  readonly age_ms: number;
}

/** The bytes of one version, whatever is written meanwhile. All are checked. */
export interface FileStream extends Readable {
  /** The file that is read. Rejected when the stream fails before that is known. */
  readonly file: Promise<DescribedFile>;
  /** The node from which the last bytes came; '' before there are any. */
  readonly node: string;
}

/**
 * The files of a cluster, the same on every node. A path is a name like `docs/notes.txt`; there are no folders to make. A file has up to 4 GiB. A program that
 * reads a file while it is replaced gets all of the old version, or all of the new one.
 */
export interface Files {
  /** Writes a new version of a file. Nobody sees any of it before all of it is there. @throws ConcordError CONFLICT, BAD_PATH, TOO_BIG */
  put(path: string, source: FileSource, options?: PutOptions): Promise<StoredFile>;
  /** Appends to a file, or creates it. What several programs append at the same time stands there one after the other. */
  append(path: string, source: FileSource, options?: AppendOptions): Promise<StoredFile>;
  /** Reads the newest version, or the given one. The stream fails with NO_SUCH_FILE when there is none. */
  get(path: string, options?: TransferOptions & { readonly version?: number }): FileStream;
  /** The newest version, or the given one; undefined when there is none. */
  stat(path: string, options?: CallOptions & { readonly version?: number }): Promise<DescribedFile | undefined>;
  /** All files whose paths begin with `prefix`, in the order of their paths. */
  list(prefix?: string, options?: CallOptions): AsyncIterable<FileState>;
  /** Removes a file. Its versions can be brought back for 24 hours. Returns the version that stands for the removal. @throws ConcordError NO_SUCH_FILE, CONFLICT */
  remove(path: string, options?: CallOptions & { readonly ifVersion?: number }): Promise<number>;
  /**
   * Gives a file another path, and replaces the file that was there. `ifVersion`: only if the replaced file has this version; 0: only if there is none.
   * Returns the new version.
   */
  move(from: string, to: string, options?: CallOptions & { readonly ifVersion?: number }): Promise<number>;
  /** The last six versions, newest first; also of a file that was removed in the last 24 hours. */
  versions(path: string, options?: CallOptions): Promise<readonly FileVersion[]>;
  /** Makes an old version the newest one, also after the file was removed. */
  revert(path: string, version: number, options?: CallOptions): Promise<FileState>;
}
