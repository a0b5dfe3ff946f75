/** The public types of file storage. */
import type { Readable } from 'node:stream';
import type { RecentFile } from '../../schema/node-state.js';
import type { CallOptions, Defined } from '../session/types.js';

/**
 * The content to upload: bytes, a stream or async iterable of bytes or strings (stored as UTF-8), or a local file.
 *
 * An upload fails with INVALID if its stream:
 * - was already consumed, or was read by an earlier upload, even a failed one;
 * - is in use by another reader or upload, or is a locked web stream;
 * - was destroyed or cancelled, as an HTTP request whose sender has disconnected;
 * - is an HTTP request whose body Node.js has discarded, because the response was sent before the call;
 * - is the output of a child process that exited before the call, which Node.js discards too;
 * - is the `readableWebStream()` of a `FileHandle` that closes before the upload has read it.
 *
 * A stream that has failed causes its own error instead. If the application has read the beginning of a stream, the
 * rest must not be empty. An empty HTTP request stores an empty file, even after a body parser, and the application can
 * still respond to a request whose upload has failed. A string that ends inside a surrogate pair fails the upload, so
 * split bytes instead of text.
 *
 * A source above the maximum size fails with TOO_BIG before it is read, if it is a Buffer, a local file, a file's read
 * stream, or an HTTP message with `Content-Length`. Any other stream fails when it reaches that size.
 *
 * A local file stays open during its upload, so it can be renamed or deleted once `onProgress` is called. If uploads
 * use 75 % of the process's file descriptors, or none is left, further files are reopened for each chunk and must stay
 * in place.
 */
export type FileSource =
  | Uint8Array
  | AsyncIterable<Uint8Array | string>
  | {
      /** The path of the local file to upload. */
      readonly file: string;
    };

/** The progress of an upload or download. */
export interface FileProgress {
  /** The number of bytes transferred so far. */
  readonly bytes: number;
  /** The total number of bytes, or null if it is unknown, as for an upload from a stream. */
  readonly total: number | null;
}

/**
 * Options of uploads and downloads. Here `timeout_ms` limits the time without progress, not the whole transfer or its
 * wait for other transfers of the client. A node that responds to pings gets at least one minute for a chunk of a file
 * above 64 KiB, or for an append. `node` selects the node that an upload tries first, and the only node that a download
 * reads from.
 *
 * Without `node`, a download uses all nodes that respond quickly. The client adapts its bytes in flight to the network
 * link. One transfer buffers up to 8 MiB. In addition to the shared buffers, each slow source stream or running
 * download holds up to 512 KiB.
 */
export interface TransferOptions extends CallOptions {
  /** Called after each transferred chunk of up to 512 KiB. Default: none. */
  readonly onProgress?: (progress: FileProgress) => void;
}

/** Options of `files.put()`. */
export interface PutOptions extends TransferOptions {
  /**
   * Writes only if the file has this version, or with 0, only if the file does not exist. Otherwise the call fails with
   * CONFLICT, whose `details` contain the current `version`. Default: no condition.
   */
  readonly ifVersion?: number;
  /**
   * The media type, such as `image/png`, of up to 255 characters. `''` clears it. Default: with `ifVersion`, the
   * content type of that version; otherwise none.
   */
  readonly contentType?: string;
  /**
   * Up to 16 string properties, of 1,000 characters in total. They replace all previous metadata, so `{}` clears it.
   * Default: with `ifVersion`, the metadata of that version; otherwise none.
   */
  readonly metadata?: Readonly<Record<string, string>>;
  /**
   * The time until the file and all its versions are deleted, in milliseconds above 0, or Infinity. The time also passes
   * while the cluster is stopped. Default: `append()`, and `put()` with `ifVersion`, keep the file's expiry; any other
   * `put()` removes it.
   */
  readonly expire_ms?: number;
  /**
   * Which nodes must have stored the whole file before the call resolves: a majority (`quorum`) or `all`. Any other
   * nodes copy it in the background. Default: `quorum`.
   */
  readonly copies?: 'quorum' | 'all';
}

/** Options of `files.append()`. The file keeps its content type and metadata. */
export type AppendOptions = Omit<PutOptions, 'ifVersion' | 'contentType' | 'metadata'>;

/** The file version that `files.put()` or `files.append()` has created. */
export interface StoredFile extends RecentFile {
  /** The SHA-256 hash of the content, in hexadecimal, as `sha256sum` prints it. */
  readonly sha256: string;
}

/**
 * A file version with its dates, as `files.list()` and `files.revert()` return it.
 *
 * A path's `modified_at` never decreases, even across a purge or if the nodes' clocks are set back. Until the clocks
 * have caught up, it is ahead of them, and so is `expires_at`, although the file expires on time. If a file with such a
 * date is purged or expires, some other new paths get that date too.
 */
export interface FileState extends StoredFile {
  /** The age of this version in milliseconds, by the nodes' clocks, including time while the cluster was stopped. */
  readonly age_ms: number;
  /**
   * The time at which this version was created, in milliseconds since 1970, by the nodes' clocks. It is never earlier
   * than that of a previous version of the path.
   */
  readonly modified_at: number;
  /** The time at which the file and all its versions expire, in milliseconds since 1970, or null for never. */
  readonly expires_at: number | null;
}

/** A file version with its content type and metadata, as `files.stat()` returns it. */
export interface FileInfo extends FileState {
  /** The media type, such as `image/png`, or `''` if none was set. */
  readonly contentType: string;
  /** The user-defined metadata, or `{}` if none was set. */
  readonly metadata: Readonly<Record<string, string>>;
}

/** One entry of a file's version history, as `files.versions()` returns it. */
export interface FileVersion {
  /** The version number, for use with `files.get()`, `files.stat()` and `files.revert()`. */
  readonly version: number;
  /** The size of this version, in bytes. */
  readonly size: number;
  /** The SHA-256 hash of the content, in hexadecimal, or null if this version records the removal of the file. */
  readonly sha256: string | null;
  /** The age of this version, in milliseconds. */
  readonly age_ms: number;
}

/** A readable stream of one file version, unaffected by concurrent writes. Each chunk's checksum is verified. */
export interface FileStream extends Readable {
  /** Resolves with the file's version, size and metadata. Rejects if the stream fails before these are known. */
  readonly file: Promise<FileInfo>;
  /** The id of the node that sent the latest chunk, or `''` before the first chunk. */
  readonly node: string;
}

/**
 * The cluster's file storage, which is replicated to every node. A file has a path such as `docs/notes.txt` and up to 4
 * GiB of content. Directories need not be created. A read that overlaps a write returns either the complete old version
 * or the complete new one. A file of up to 64 KiB takes one round trip to read, and two to put or append.
 */
export interface Files {
  /**
   * Creates or replaces a file atomically: the new version becomes visible only once it is completely stored.
   * @throws ConcordError CONFLICT, BAD_PATH, TOO_BIG, INVALID if the source stream was already consumed, or LOCAL_FILE
   * if a local source file is unreadable or changes
   */
  put<Given = unknown>(path: string, source: FileSource, options?: Defined<PutOptions, Given>): Promise<StoredFile>;
  /**
   * Appends to a file, and creates the file if it does not exist. Concurrent appends are applied one after another, and
   * are never interleaved. The call sends only the new bytes. If `put()` wrote more than 512 KiB, the first append
   * reads the file once to compute its SHA-256.
   * @throws ConcordError BAD_PATH, TOO_BIG, INVALID if the source stream was already consumed, or LOCAL_FILE if a local
   * source file is unreadable or changes
   */
  append<Given = unknown>(
    path: string,
    source: FileSource,
    options?: Defined<AppendOptions, Given>,
  ): Promise<StoredFile>;
  /** Downloads a file as a stream. If the file or version does not exist, the stream fails with NO_SUCH_FILE. */
  get<Given = unknown>(
    path: string,
    options?: Defined<
      TransferOptions & {
        /** The version to read. Default: the latest version. */
        readonly version?: number;
        /** The offset of the first byte to read. Default: 0. */
        readonly start?: number;
        /** The offset of the last byte to read, as in `fs.createReadStream()`. Default: the end of the file. */
        readonly end?: number;
      },
      Given
    >,
  ): FileStream;
  /** Returns a file's size, hash, content type and metadata, or undefined if the file or version does not exist. */
  stat<Given = unknown>(
    path: string,
    options?: Defined<
      CallOptions & {
        /** The version to describe. Default: the latest version. */
        readonly version?: number;
      },
      Given
    >,
  ): Promise<FileInfo | undefined>;
  /** Lists all files, as `list('')` does. */
  list(): AsyncIterable<FileState>;
  /**
   * Lists the files whose paths start with `prefix`, ordered by path, for use with `for await`.
   * @throws ConcordError FORBIDDEN if the user can read no path with the prefix; other unreadable files are omitted
   */
  list(
    prefix: string,
    options?: CallOptions & {
      /** Lists only paths that sort after this path, such as the last path of a page. Default: all paths. */
      readonly after?: string;
      /** If true, lists only the removed files that can still be restored, with their last version. Default: false. */
      readonly removed?: boolean;
    },
  ): AsyncIterable<FileState>;
  /**
   * Removes a file. For 24 hours, `revert()` can restore its retained versions. Resolves with the version number that
   * records the removal.
   * @throws ConcordError NO_SUCH_FILE, CONFLICT if `ifVersion` does not match, or FORBIDDEN if a purge must delete
   * versions at a former path that the user cannot write
   */
  remove<Given = unknown>(
    path: string,
    options?: Defined<
      CallOptions & {
        /** Removes the file only if it has this version. Default: no condition. */
        readonly ifVersion?: number;
        /**
         * If true, also deletes all versions of the file, even if it is already removed, so that `revert()` cannot
         * restore it. That includes the versions that `move()` has left at its former paths. Default: false.
         */
        readonly purge?: boolean;
      },
      Given
    >,
  ): Promise<number>;
  /**
   * Renames a file, replacing any file at the destination. Resolves with the new version number. Only the file's
   * earlier versions stay at the old path.
   * @throws ConcordError NO_SUCH_FILE, CONFLICT if `ifVersion` does not match, or INVALID if the file expires, the
   * destination has permanent versions (even those of a removed file), and `expire_ms` is not set
   */
  move<Given = unknown>(
    from: string,
    to: string,
    options?: Defined<
      CallOptions & {
        /**
         * Moves the file only if the file at the destination has this version, or with 0, only if the destination does
         * not exist. Default: no condition.
         */
        readonly ifVersion?: number;
        /**
         * The time until the destination and all its versions are deleted, in milliseconds above 0, or Infinity. Default: the
         * destination takes over the expiry of the moved file.
         */
        readonly expire_ms?: number;
      },
      Given
    >,
  ): Promise<number>;
  /** Returns the last 6 versions of a file, newest first, even if the file was removed in the last 24 hours. */
  versions(path: string, options?: CallOptions): Promise<readonly FileVersion[]>;
  /**
   * Creates a new version with the content of an earlier version. This also restores a removed file.
   * @throws ConcordError NO_SUCH_FILE if that version is not retained, or NO_COPY if no node has its content
   */
  revert<Given = unknown>(path: string, version: number, options?: Defined<CallOptions, Given>): Promise<FileState>;
}
