/** Implements `cluster.files`. The coordination group stores names and versions, and the nodes store the content. */

import type { FieldError, FieldValue } from '../../encoding/fields.js';
import { ConcordError } from '../../errors.js';
import { findPathProblem } from '../../schema/file-path.js';
import { COORDINATION_DESTINATION } from '../../schema/routing.js';
import {
  DESCRIBED_FILE,
  FILE_CLIENT_PREFIX,
  FILE_DESCRIPTION,
  FILE_DURABILITY_LEVELS,
  FILE_SERVICE,
  FIND_RESULT,
} from '../../schema/services/files.js';
import { onAbort } from '../session/abort.js';
import {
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
import type { OptionNames } from '../session/option-names.js';
import type { CallOptions } from '../session/types.js';
import { FileAppender } from './appender.js';
import { ChunkClient } from './chunk-client.js';
import { CHUNK_BYTES, openSource } from './chunks.js';
import { ChunkStream, checkRange, fetchChunkHashes, fetchChunks, trimChunks } from './download.js';
import {
  type CatalogFileRow,
  decodeFileVersion,
  FileCatalog,
  type FileTypeAndMetadata,
  type FileWrite,
} from './file-catalog.js';
import { FILE_OPTIONS } from './options.js';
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
import { createFileHasher, FileUpload, fileTooBigError } from './upload.js';

const { operations, limits } = FILE_SERVICE;

type ListOptions = Parameters<Files['list']>[1];

export class RemoteFiles implements Files, ClientService {
  readonly #connection: ClusterConnection;
  #lazyChunkClient: ChunkClient | undefined;
  readonly #catalog: FileCatalog;
  readonly #appender: FileAppender;

  constructor(connection: ClusterConnection) {
    this.#connection = connection;
    this.#catalog = new FileCatalog(connection, () => this.#chunkClient);
    this.#appender = new FileAppender(connection, () => this.#chunkClient, this.#catalog);
    connection.watch(this);
  }

  async put(path: string, source: FileSource, rawOptions?: PutOptions): Promise<StoredFile> {
    const readOptions = readNow(() => copyWriteOptions(FILE_OPTIONS.put, rawOptions));
    const { pieces, totalBytes, close } = await openSource(source);
    // Close the source even if the arguments are invalid, because an open connection would keep the process alive.
    try {
      const options = readOptions();
      const write = this.#prepareWrite(path, options, totalBytes);
      const { ifVersion, onProgress } = options;
      if (totalBytes !== null && totalBytes > limits.file_bytes_max.value) throw fileTooBigError(`${totalBytes} bytes`);
      // Check that the cluster supports files and that `ifVersion` matches before uploading any bytes.
      let { description } = write;
      if (!this.#catalog.isKnownSupported || ifVersion !== undefined) {
        const [row, previous] = (await this.#catalog.findWithDescription(path, 0, options)) ?? [];
        const [version = 0] = row ?? [];
        if (ifVersion !== undefined && version !== ifVersion) throw conflictError(path, version, ifVersion);
        // The write succeeds only if the file still has this version, so the merged description cannot be stale.
        if (ifVersion !== undefined) description = mergeDescription(options, previous);
      }
      const reportProgress = (bytes: number) => onProgress?.({ bytes, total: totalBytes });
      const staged = await new FileUpload(
        this.#chunkClient,
        write.callOptions,
        createFileHasher(),
        [],
        reportProgress,
      ).send(pieces);
      return await this.#catalog.commit({ ...write, description }, staged, ifVersion);
    } finally {
      close();
    }
  }

  async append(path: string, source: FileSource, rawOptions?: AppendOptions): Promise<StoredFile> {
    const readOptions = readNow(() => copyWriteOptions(FILE_OPTIONS.append, rawOptions));
    const { pieces, totalBytes, close } = await openSource(source);
    try {
      const options = readOptions();
      const write = this.#prepareWrite(path, options, totalBytes);
      // A JavaScript caller can pass `contentType` or `metadata` despite the type. Preserve the omitted one.
      const found = write.description && (await this.#catalog.findWithDescription(path, 0, options));
      const previous = found ? DESCRIBED_FILE.toFields(found).description : undefined;
      return await this.#appender.append({ ...write, description: mergeDescription(options, previous) }, pieces);
    } finally {
      close();
    }
  }

  get(path: string, rawOptions?: Parameters<Files['get']>[1]): FileStream {
    const options = checkOptions(FILE_OPTIONS.get.check(rawOptions));
    const resolved = this.#checkPathAndOptions(path, options);
    const version = checkVersion(options.version ?? 0);
    const { onProgress } = options;
    const [start, end] = checkRange(options.start ?? 0, options.end ?? Number.POSITIVE_INFINITY);
    return new ChunkStream(async (signal) => {
      const found = await this.#catalog.findWithDescription(path, version, { ...options, signal });
      if (found === undefined) throw noSuchFileError(path, version);
      const [row, description] = found;
      const nodes = this.#chunkClient;
      const file = toFileInfo(path, row, description);
      const length = Math.max(0, Math.min(end + 1, file.size) - start);
      const allHashes = length === 0 ? [] : await fetchChunkHashes(nodes, row, { ...resolved, signal });
      const hashes = allHashes.slice(Math.floor(start / CHUNK_BYTES), Math.ceil((start + length) / CHUNK_BYTES));
      const chunks = trimChunks(fetchChunks(nodes, hashes, { ...resolved, signal }), start % CHUNK_BYTES, length);
      // A new version can replace the file during the download, so have the nodes retain these chunks until it ends.
      const release = nodes.retain(hashes, signal);
      if (signal.aborted) release();
      else onAbort(signal, release);
      return { file, chunks: onProgress === undefined ? chunks : withProgress(chunks, length, onProgress) };
    }, resolved.signal);
  }

  async stat(path: string, rawOptions?: CallOptions & { readonly version?: number }): Promise<FileInfo | undefined> {
    const options = checkOptions(FILE_OPTIONS.stat.check(rawOptions));
    this.#checkPathAndOptions(path, options);
    const found = await this.#catalog.findWithDescription(path, checkVersion(options.version ?? 0), options);
    return found && toFileInfo(path, ...found);
  }

  list(prefix = '', options?: ListOptions): AsyncGenerator<FileState, void, undefined> {
    return this.#list(
      prefix,
      readNow(() => FILE_OPTIONS.list.check(options)),
    );
  }

  async *#list(prefix: string, readOptions: () => ListOptions): AsyncGenerator<FileState, void, undefined> {
    if (typeof prefix !== 'string') throwInvalid(`the path prefix must be a string, got ${describeValue(prefix)}`);
    const options = readOptions();
    const pageSize = limits.files_per_list_max.value;
    for (let after = options?.after ?? ''; ; ) {
      const argument = [prefix, after, pageSize] as const;
      const rows = await this.#connection.readAt(
        COORDINATION_DESTINATION,
        'file.list',
        [...argument],
        options,
        ({ value }) => operations['file.list'].result.check(value),
      );
      for (const [path, version, size, sha256, age_ms, on] of rows)
        yield {
          path,
          version,
          size,
          sha256: sha256.toString('hex'),
          on,
          missing: this.#catalog.membersExcept(on),
          age_ms,
        };
      if (rows.length === 0) return;
      [after = ''] = rows.at(-1) ?? [];
    }
  }

  async remove(path: string, rawOptions?: CallOptions & { readonly ifVersion?: number }): Promise<number> {
    const options = checkOptions(FILE_OPTIONS.remove.check(rawOptions));
    this.#checkPathAndOptions(path, options);
    return this.#runCommand('file.remove', [path, toVersionCondition(options.ifVersion)], options);
  }

  async move(from: string, to: string, rawOptions?: CallOptions & { readonly ifVersion?: number }): Promise<number> {
    const options = checkOptions(FILE_OPTIONS.move.check(rawOptions));
    this.#checkPathAndOptions(from, options);
    this.#checkPathAndOptions(to, options);
    return this.#runCommand('file.move', [from, to, toVersionCondition(options.ifVersion)], options);
  }

  async versions(path: string, rawOptions?: CallOptions): Promise<readonly FileVersion[]> {
    const options = FILE_OPTIONS.versions.check(rawOptions);
    this.#checkPathAndOptions(path, options);
    return this.#connection.readAt(COORDINATION_DESTINATION, 'file.versions', [path], options, ({ value }) =>
      operations['file.versions'].result
        .check(value)
        .map(([version, size, sha256, age_ms]) => ({ version, size, sha256: sha256?.toString('hex') ?? null, age_ms })),
    );
  }

  async revert(path: string, version: number, rawOptions: CallOptions = {}): Promise<FileState> {
    const options = FILE_OPTIONS.revert.check(rawOptions);
    this.#checkPathAndOptions(path, options);
    const newVersion = await this.#runCommand('file.revert', [path, checkVersion(version)], options);
    const row = await this.#catalog.find(path, newVersion, options);
    if (row === undefined) throw noSuchFileError(path, newVersion);
    return toFileState(path, row);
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

  #prepareWrite(path: string, options: PutOptions, totalBytes: number | null): FileWrite {
    const { copies = 'quorum' } = options;
    if (!FILE_DURABILITY_LEVELS.includes(copies))
      throwInvalid(`\`copies\` must be "quorum" or "all", got ${describeValue(copies)}`);
    toVersionCondition(options.ifVersion);
    const description = mergeDescription(options);
    return { path, copies, options, callOptions: this.#checkPathAndOptions(path, options), totalBytes, description };
  }

  #runCommand<N extends 'file.remove' | 'file.move' | 'file.revert'>(
    name: N,
    argument: FieldValue<(typeof operations)[N]['argument']>,
    options: CallOptions,
  ): Promise<number> {
    return this.#connection.runAtCoordination(name, argument as never, options, ({ value }) =>
      decodeFileVersion(value),
    );
  }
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

function toFileState(path: string, row: CatalogFileRow): FileState {
  const { version, size, sha256, age_ms, nodes: on, missingNodes } = FIND_RESULT.toFields(row);
  return { path, version, size, sha256: sha256.toString('hex'), on, missing: missingNodes, age_ms };
}

function toFileInfo(path: string, row: CatalogFileRow, [contentType, metadata]: FileTypeAndMetadata): FileInfo {
  return { ...toFileState(path, row), contentType, metadata: Object.fromEntries(metadata) };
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
