/** Implements `cluster.files`. The coordination group stores names and versions, and the nodes store the content. */

import { Readable } from 'node:stream';
import type { FieldError } from '../../encoding/fields.js';
import { ConcordError } from '../../errors.js';
import { findPathProblem } from '../../schema/file-path.js';
import type { ArgumentOf, ResultOf } from '../../schema/operations.js';
import { COORDINATION_DESTINATION } from '../../schema/routing.js';
import {
  FILE_CLIENT_PREFIX,
  FILE_DATES,
  FILE_DESCRIPTION,
  FILE_DURABILITY_LEVELS,
  FILE_SERVICE,
  FIND_RESULT,
} from '../../schema/services/files.js';
import { onAbort } from '../session/abort.js';
import {
  checkFlag,
  checkLifetime,
  checkOptions,
  checkVersion,
  deriveClientId,
  describeValue,
  type ResolvedOptions,
  readNow,
  throwInvalid,
  toVersionCondition,
} from '../session/arguments.js';
import type { ClientService, ClusterConnection } from '../session/connection.js';
import { type OptionNames, withSurplus } from '../session/option-names.js';
import type { CallOptions } from '../session/types.js';
import { FileAppender } from './appender.js';
import { ChunkClient } from './chunk-client.js';
import { ChunkVouchers } from './chunk-vouchers.js';
import { CHUNK_BYTES, checkFileSize, openSource, yieldOnce } from './chunks.js';
import {
  ChunkStream,
  checkRange,
  type Download,
  type FetchedChunk,
  fetchChunkHashes,
  fetchChunks,
  trimChunks,
} from './download.js';
import { type DescribedFileRow, FileCatalog, type FileTypeAndMetadata, type FileWrite } from './file-catalog.js';
import { FILE_OPTIONS } from './options.js';
import { SmallFiles } from './small-files.js';
import type { PeekResult } from './source-budget.js';
import { StartPacer } from './start-pacer.js';
import { isHttpRequest, type UploadSource } from './stream-source.js';
import type {
  AppendOptions,
  FileInfo,
  FileSource,
  FileState,
  FileStream,
  Files,
  FileVersion,
  PutOptions,
  StoredFile,
  TransferOptions,
} from './types.js';
import { createFileHasher, FileUpload } from './upload.js';

const { operations, limits } = FILE_SERVICE;

/** The latest time that a `Date` can represent. */
const DATE_MS_MAX = 8.64e15;

type ListOptions = Parameters<Files['list']>[1];

export class RemoteFiles implements Files, ClientService {
  readonly #connection: ClusterConnection;
  #lazyChunkClient: ChunkClient | undefined;
  readonly #catalog: FileCatalog;
  readonly #appender: FileAppender;
  readonly #smallFiles: SmallFiles;
  readonly #pacer: StartPacer;

  constructor(connection: ClusterConnection) {
    this.#connection = connection;
    this.#pacer = new StartPacer(connection.timers);
    this.#catalog = new FileCatalog(connection, () => this.#chunkClient);
    this.#smallFiles = new SmallFiles(connection, () => this.#chunkClient, this.#catalog);
    this.#appender = new FileAppender(connection, () => this.#chunkClient, this.#catalog, this.#smallFiles);
    connection.watch(this);
  }

  async put(path: string, source: FileSource, rawOptions?: PutOptions, ...surplus: unknown[]): Promise<StoredFile> {
    const readOptions = readNow(() => copyWriteOptions(FILE_OPTIONS.put, withSurplus(rawOptions, surplus)));
    const opened = await openSource(source);
    const { pieces: sourcePieces, totalBytes, close } = opened;
    let peeked: Promise<PeekResult> | undefined;
    // Close the source even if the arguments are invalid, because an open connection would keep the process alive.
    try {
      const options = readOptions();
      const write = await this.#beginWrite(path, options, opened);
      const { ifVersion, onProgress } = options;
      const nodes = this.#chunkClient;
      const checked = this.#checkPreconditions(write, options);
      if (mustStayUnread(source, ifVersion)) await checked;
      peeked = nodes.sources.peek(sourcePieces, totalBytes, write.callOptions.signal);
      // A failed check must not wait for a slow source.
      const { pieces, small } = await Promise.race([peeked, checked.then(() => peeked as Promise<PeekResult>)]);
      const started_ms = this.#connection.timers.now();
      const stored = small && (await this.#smallFiles.put(write, small, checked, ifVersion));
      if (stored !== null) return stored;
      const callOptions = small ? this.#smallFiles.remainingOptions(write, started_ms) : write.callOptions;
      const checkedWrite = { ...(await checked), callOptions };
      const reportProgress = (bytes: number) => onProgress?.({ bytes, total: totalBytes });
      const staged = await new FileUpload(nodes, callOptions, createFileHasher(), [], reportProgress).send(pieces);
      return await this.#catalog.commit(checkedWrite, staged, ifVersion);
    } catch (error) {
      this.#connection.noteError(error);
      throw error;
    } finally {
      peeked?.then(
        ({ pieces }) => pieces.close(),
        () => {},
      );
      close();
    }
  }

  /** Checks that the cluster supports files and that `ifVersion` matches. Returns the write to commit. */
  async #checkPreconditions(write: FileWrite, options: PutOptions): Promise<FileWrite> {
    const { ifVersion } = options;
    const isSettled = () => this.#catalog.isKnownSupported && ifVersion === undefined;
    if (isSettled()) return write;
    const found = await this.#chunkClient.requests.run(write.callOptions, options, async (options) =>
      isSettled() ? undefined : await this.#catalog.stat(write.path, 0, options),
    );
    const { row, description: previous } = found ?? {};
    if (ifVersion === undefined) return write;
    const [version = 0] = row ?? [];
    if (version !== ifVersion) throw conflictError(write.path, version, ifVersion);
    // The write succeeds only if the file still has this version, so the merged description cannot be stale.
    return { ...write, description: mergeDescription(options, previous) };
  }

  async append(
    path: string,
    source: FileSource,
    rawOptions?: AppendOptions,
    ...surplus: unknown[]
  ): Promise<StoredFile> {
    const readOptions = readNow(() => copyWriteOptions(FILE_OPTIONS.append, withSurplus(rawOptions, surplus)));
    const opened = await openSource(source);
    const { pieces, close } = opened;
    try {
      const options = readOptions();
      const write = await this.#beginWrite(path, options, opened);
      // A JavaScript caller can pass `contentType` or `metadata` despite the type. Preserve the omitted one.
      const found = write.description && (await this.#catalog.statInTurn(path, 0, options, write.callOptions));
      const previous = found?.description;
      return await this.#appender.append({ ...write, description: mergeDescription(options, previous) }, pieces);
    } catch (error) {
      this.#connection.noteError(error);
      throw error;
    } finally {
      close();
    }
  }

  get(path: string, rawOptions?: Parameters<Files['get']>[1], ...surplus: unknown[]): FileStream {
    const options = checkOptions(FILE_OPTIONS.get.check(rawOptions, surplus));
    const resolved = this.#checkPathAndOptions(path, options);
    const version = checkVersion(options.version ?? 0);
    const { onProgress } = options;
    const [start, end] = checkRange(options.start ?? 0, options.end ?? Number.POSITIVE_INFINITY);
    const download = async (signal: AbortSignal): Promise<Download> => {
      const turn = this.#pacer.wait();
      if (turn !== undefined) await turn;
      const found = await this.#smallFiles.find(path, version, { ...options, signal }, { ...resolved, signal });
      if (found === undefined) throw noSuchFileError(path, version);
      const { row, contents } = found;
      const nodes = this.#chunkClient;
      const file = toFileInfo(path, found);
      const length = Math.max(0, Math.min(end + 1, file.size) - start);
      const toDownload = (whole: AsyncIterable<FetchedChunk>) => {
        const chunks = trimChunks(whole, start % CHUNK_BYTES, length);
        return { file, chunks: onProgress === undefined ? chunks : withProgress(chunks, length, onProgress) };
      };
      if (contents !== undefined && length > 0) return toDownload(yieldOnce(contents));
      const chunkOptions = { ...resolved, signal, vouchers: new ChunkVouchers(path) };
      const { root } = FIND_RESULT.toFields(row);
      const firstIndex = Math.floor(start / CHUNK_BYTES);
      const endIndex = Math.ceil((start + length) / CHUNK_BYTES);
      const allHashes =
        length === 0
          ? []
          : await fetchChunkHashes(nodes, row, chunkOptions, firstIndex, endIndex).finally(nodes.retain([root]));
      const hashes = allHashes.slice(firstIndex, endIndex);
      // A new version can replace the file during the download, so have the nodes retain these chunks until it ends.
      const release = nodes.retain(hashes);
      if (signal.aborted) release();
      else onAbort(signal, release);
      return toDownload(fetchChunks(nodes, hashes, chunkOptions, file.size - firstIndex * CHUNK_BYTES));
    };
    return new ChunkStream(download, resolved.signal, (error) => this.#connection.noteError(error));
  }

  async stat(
    path: string,
    rawOptions?: CallOptions & { readonly version?: number },
    ...surplus: unknown[]
  ): Promise<FileInfo | undefined> {
    const options = checkOptions(FILE_OPTIONS.stat.check(rawOptions, surplus));
    this.#checkPathAndOptions(path, options);
    const found = await this.#catalog.stat(path, checkVersion(options.version ?? 0), options);
    return found && toFileInfo(path, found);
  }

  list(
    ...args: [prefix?: string, options?: ListOptions, ...surplus: unknown[]]
  ): AsyncGenerator<FileState, void, undefined> {
    const [prefix, options, ...surplus] = args.length === 0 ? [''] : args;
    return this.#list(
      prefix as string,
      readNow(() => FILE_OPTIONS.list.check(options, surplus)),
    );
  }

  async *#list(prefix: string, readOptions: () => ListOptions): AsyncGenerator<FileState, void, undefined> {
    if (typeof prefix !== 'string')
      throwInvalid(`the path prefix must be a string, got ${describeValue(prefix)}: pass '' to list all files`);
    const { removed, ...options } = checkOptions(readOptions());
    const pageSize = limits.files_per_list_max.value;
    for (let after = options.after ?? ''; ;) {
      const rows = await this.#connection.request(
        COORDINATION_DESTINATION,
        'file.scan',
        [prefix, after, pageSize, checkFlag('removed', removed)],
        options,
      );
      for (const [[path, version, size, sha256, age_ms, on], dates] of rows) {
        after = path;
        const missing = this.#catalog.membersExcept(on);
        yield { path, version, size, sha256: sha256.toString('hex'), on, missing, ...toTimes(age_ms, dates) };
      }
      if (rows.length === 0) return;
    }
  }

  async remove(path: string, rawOptions?: Parameters<Files['remove']>[1], ...surplus: unknown[]): Promise<number> {
    const options = checkOptions(FILE_OPTIONS.remove.check(rawOptions, surplus));
    this.#checkPathAndOptions(path, options);
    const purge = checkFlag('purge', options.purge);
    const argument = operations['file.remove'].argument.toTuple({
      path,
      condition: toVersionCondition(options.ifVersion),
      purge,
    });
    const version = await this.#runCommand('file.remove', argument, options);
    if (version > 0) return version;
    const message = `file ${path} does not exist; if it did, the nodes now erase what is left of its contents`;
    throw new ConcordError('NO_SUCH_FILE', message, { details: { path } });
  }

  async move(
    from: string,
    to: string,
    rawOptions?: Parameters<Files['move']>[2],
    ...surplus: unknown[]
  ): Promise<number> {
    const options = checkOptions(FILE_OPTIONS.move.check(rawOptions, surplus));
    this.#checkPathAndOptions(from, options);
    this.#checkPathAndOptions(to, options);
    const [condition, expire_ms] = [toVersionCondition(options.ifVersion), this.#checkExpiry(options.expire_ms)];
    const argument = operations['file.move'].argument.toTuple({ from, to, condition, expire_ms });
    return this.#runCommand('file.move', argument, options);
  }

  async versions(path: string, rawOptions?: CallOptions, ...surplus: unknown[]): Promise<readonly FileVersion[]> {
    const options = FILE_OPTIONS.versions.check(rawOptions, surplus);
    this.#checkPathAndOptions(path, options);
    const rows = await this.#connection.request(COORDINATION_DESTINATION, 'file.versions', [path], options);
    return rows.map(([version, size, sha256, age_ms]) => ({
      version,
      size,
      sha256: sha256?.toString('hex') ?? null,
      age_ms,
    }));
  }

  async revert(path: string, version: number, rawOptions: CallOptions = {}, ...surplus: unknown[]): Promise<FileState> {
    const options = FILE_OPTIONS.revert.check(rawOptions, surplus);
    this.#checkPathAndOptions(path, options);
    const newVersion = await this.#runCommand('file.revert', [path, checkVersion(version)], options);
    const found = await this.#catalog.stat(path, newVersion, options);
    if (found === undefined) throw noSuchFileError(path, newVersion);
    return toFileState(path, found);
  }

  onClosing(): void {
    this.#lazyChunkClient?.close();
  }

  get #chunkClient(): ChunkClient {
    if (this.#lazyChunkClient === undefined) {
      const { env, links, settings } = this.#connection;
      // Throw if the client is closed, because connections that are opened now would never be closed.
      this.#connection.checkCall(undefined);
      const clientId = deriveClientId(FILE_CLIENT_PREFIX, settings.clientId);
      // Use the cluster's full name, so that a different cluster with the same short name is rejected.
      this.#lazyChunkClient = new ChunkClient(
        env,
        { clientId, cluster: links.buildHello('').cluster },
        settings.nodes,
        links,
      );
    }
    return this.#lazyChunkClient;
  }

  #checkPathAndOptions(path: string, options: CallOptions | undefined): ResolvedOptions {
    if (typeof path !== 'string') throwInvalid(`the file path must be a string, got ${describeValue(path)}`);
    const problem = findPathProblem(path);
    if (problem !== undefined) throw new ConcordError('BAD_PATH', `${describeValue(path)} ${problem}`);
    return this.#connection.checkCall(options);
  }

  /** Checks the arguments and the size of the source, without reading it. */
  async #beginWrite(path: string, options: PutOptions, source: UploadSource): Promise<FileWrite> {
    await this.#pacer.wait();
    const { copies = 'quorum' } = options;
    if (!FILE_DURABILITY_LEVELS.includes(copies))
      throwInvalid(`\`copies\` must be "quorum" or "all", got ${describeValue(copies)}`);
    toVersionCondition(options.ifVersion);
    const description = mergeDescription(options);
    const expire_ms = this.#checkExpiry(options.expire_ms);
    const callOptions = { ...this.#checkPathAndOptions(path, options), vouchers: new ChunkVouchers(path) };
    const { totalBytes, findAnnouncedBytes } = source;
    const expectedBytes = totalBytes ?? (await findAnnouncedBytes?.()) ?? 0;
    checkFileSize(expectedBytes);
    return { path, copies, options, callOptions, totalBytes, expectedBytes, description, expire_ms };
  }

  #checkExpiry(expire_ms: number | null | undefined): number | null {
    if (expire_ms === undefined || expire_ms === null) return null;
    return checkLifetime('expire_ms', expire_ms);
  }

  async #runCommand<N extends 'file.remove' | 'file.move' | 'file.revert'>(
    name: N,
    argument: ArgumentOf<N>,
    options: CallOptions,
  ): Promise<number> {
    const result: ResultOf<'file.put'> = await this.#connection.request(
      COORDINATION_DESTINATION,
      name,
      argument,
      options,
    );
    const [version] = result;
    return version;
  }
}

/**
 * True if the source must not be read before the preconditions hold. After a conflict, the caller can retry with an
 * unread HTTP request or iterator. Reading a request also makes a sender that awaits `100 Continue` transmit the body.
 */
function mustStayUnread(source: FileSource, ifVersion: number | undefined): boolean {
  return (source instanceof Readable && isHttpRequest(source)) || (ifVersion !== undefined && 'next' in source);
}

async function* withProgress<T extends { readonly bytes: Buffer }>(
  chunks: AsyncIterable<T>,
  total: number,
  reportProgress: NonNullable<TransferOptions['onProgress']>,
): AsyncGenerator<T> {
  let bytes = 0;
  for await (const chunk of chunks) {
    bytes += chunk.bytes.length;
    reportProgress({ bytes, total });
    yield chunk;
  }
}

function toFileState(path: string, { row, dates }: DescribedFileRow): FileState {
  const { version, size, sha256, age_ms, nodes: on, missingNodes: missing } = FIND_RESULT.toFields(row);
  return { path, version, size, sha256: sha256.toString('hex'), on, missing, ...toTimes(age_ms, dates) };
}

function toFileInfo(path: string, found: DescribedFileRow): FileInfo {
  const [contentType, metadata] = found.description;
  return { ...toFileState(path, found), contentType, metadata: Object.fromEntries(metadata) };
}

function toTimes(
  age_ms: number,
  dates: DescribedFileRow['dates'],
): Pick<FileState, 'age_ms' | 'modified_at' | 'expires_at'> {
  const { modified_at: known, lifetime_ms } = FILE_DATES.toFields(dates);
  const modified_at = known || Date.now() - age_ms;
  const expires_at = lifetime_ms === null ? null : Math.min(modified_at + lifetime_ms, DATE_MS_MAX);
  return { age_ms, modified_at, expires_at };
}

/**
 * Returns the content type and metadata, taking an omitted one from `previous`. Undefined if both are omitted.
 * @throws ConcordError INVALID, TOO_BIG
 */
function mergeDescription(
  { contentType, metadata }: PutOptions,
  [previousType, previousEntries]: FileTypeAndMetadata = ['', []],
): FileTypeAndMetadata | undefined {
  if ((contentType ?? metadata ?? undefined) === undefined) return undefined;
  const entries = metadataEntries(metadata ?? {});
  const description = [contentType ?? previousType, (metadata ?? undefined) === undefined ? previousEntries : entries];
  checkDescriptionLengths(contentType, entries);
  try {
    return FILE_DESCRIPTION.check(description);
  } catch (error) {
    const { code = 'INVALID', message } = error as FieldError;
    throw new ConcordError(code, `invalid \`contentType\` or \`metadata\`: ${message}`);
  }
}

/** @throws ConcordError INVALID */
function copyWriteOptions(names: OptionNames, rawOptions: PutOptions | undefined): PutOptions {
  const { metadata, ...options } = checkOptions(names.check(rawOptions));
  if (metadata === undefined || metadata === null) return options;
  return { ...options, metadata: Object.fromEntries(metadataEntries(metadata)) as typeof metadata };
}

function metadataEntries(metadata: unknown): [string, unknown][] {
  // Object.entries would also accept a string or a number, and would return nothing for a Map.
  if (typeof metadata !== 'object' || metadata === null || Symbol.iterator in metadata)
    throwInvalid(`metadata must be an object of strings, got ${describeValue(metadata)}`);
  const entries = Object.entries(metadata);
  for (const [key, value] of entries)
    if (typeof value !== 'string')
      throwInvalid(`metadata ${describeValue(key)} must be a string, got ${describeValue(value)}`);
  return entries;
}

/** Throws TOO_BIG for an overlong string, which the schema must keep reporting as INVALID for old log entries. */
function checkDescriptionLengths(contentType: unknown, entries: readonly [string, unknown][]): void {
  const check = (label: string, text: unknown, max: number) => {
    if (typeof text === 'string' && text.length > max)
      throw new ConcordError('TOO_BIG', `${label} has ${text.length} characters; the maximum is ${max}`);
  };
  check('contentType', contentType, limits.content_type_length_max.value);
  for (const text of entries.flat()) check('a string in metadata', text, limits.metadata_length_max.value);
}

function conflictError(path: string, version: number, expected: number): ConcordError {
  const actual = version === 0 ? 'the file does not exist' : `the current version is ${version}`;
  const message =
    expected === 0
      ? `file ${path} already exists (version ${version})`
      : `expected version ${expected} of file ${path}, but ${actual}`;
  return new ConcordError('CONFLICT', message, { details: { version } });
}

export function noSuchFileError(path: string, version: number): ConcordError {
  return new ConcordError(
    'NO_SUCH_FILE',
    `${version === 0 ? '' : `version ${version} of `}file ${path} does not exist`,
  );
}
