/** The files of a cluster as programs use them. The group `c` keeps the names and versions, the nodes keep the bytes. */

import { ConcordError } from '../../errors.js';
import type { FieldError, FieldValue } from '../../fields.js';
import { findPathProblem } from '../../file-path.js';
import { COORDINATION_DESTINATION } from '../../groups.js';
import { DESCRIPTION, FILE_CLIENT, FILES, SPREAD } from '../../services/files.js';
import { onAbort } from '../session/abort.js';
import { conditionOf, invalid, optionsOf, ownName, shown, type Terms, versionOf } from '../session/arguments.js';
import type { ClusterConnection, Service } from '../session/connection.js';
import type { CallOptions } from '../session/types.js';
import { Appending } from './appending.js';
import { open } from './chunks.js';
import { type Description, type FoundFile, Naming, type Order, versionIn } from './naming.js';
import { ChunkNodes } from './nodes.js';
import { FILE_OPTIONS } from './options.js';
import { ChunkStream, fetchAll, hashesOf } from './stream.js';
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
import { plainHash, tooBig, Upload } from './upload.js';

const { operations, limits } = FILES;

export class RemoteFiles implements Files, Service {
  readonly #connection: ClusterConnection;
  #nodes: ChunkNodes | undefined;
  readonly #naming: Naming;
  readonly #appending: Appending;

  constructor(connection: ClusterConnection) {
    this.#connection = connection;
    this.#naming = new Naming(connection, () => this.#chunkNodes);
    this.#appending = new Appending(connection, () => this.#chunkNodes, this.#naming);
    connection.watch(this);
  }

  async put(path: string, source: FileSource, given?: PutOptions): Promise<StoredFile> {
    const { pieces, total, close } = await open(source);
    // The source is closed even if the arguments are wrong: an open connection would keep the program alive.
    try {
      const options = optionsOf(FILE_OPTIONS.put.check(given));
      const order = this.#orderOf(path, options, total);
      const { ifVersion, onProgress } = options;
      if (total !== null && total > limits.file_bytes_max.value) throw tooBig(`${total} bytes`);
      // Find out what may be wrong before any bytes are sent.
      let { description } = order;
      if (!this.#naming.isKnown || ifVersion !== undefined) {
        const [row, previous] = (await this.#naming.look(path, 0, options)) ?? [];
        const [version = 0] = row ?? [];
        if (ifVersion !== undefined && version !== ifVersion) throw conflict(path, version, ifVersion);
        // The write succeeds only if the file still has this version, so the merged description cannot be stale.
        if (ifVersion !== undefined) description = descriptionOf(options, previous);
      }
      const tell = (bytes: number) => onProgress?.({ bytes, total });
      const staged = await new Upload(this.#chunkNodes, order.terms, plainHash(), [], tell).send(pieces);
      return await this.#naming.commit({ ...order, description }, staged, ifVersion);
    } finally {
      close();
    }
  }

  async append(path: string, source: FileSource, given?: AppendOptions): Promise<StoredFile> {
    const { pieces, total, close } = await open(source);
    try {
      const options: PutOptions = optionsOf(FILE_OPTIONS.append.check(given));
      const order = this.#orderOf(path, options, total);
      // `AppendOptions` has no description, but JavaScript callers can pass one. The part that they omit must be kept.
      const [, previous] = (order.description && (await this.#naming.look(path, 0, options))) ?? [];
      return await this.#appending.append({ ...order, description: descriptionOf(options, previous) }, pieces);
    } finally {
      close();
    }
  }

  get(path: string, given?: TransferOptions & { readonly version?: number }): FileStream {
    const options = optionsOf(FILE_OPTIONS.get.check(given));
    const terms = this.#check(path, options);
    const version = versionOf(options.version ?? 0);
    const { onProgress } = options;
    return new ChunkStream(async (signal) => {
      const found = await this.#naming.look(path, version, { ...options, signal });
      if (found === undefined) throw missing(path, version);
      const [row, description] = found;
      const nodes = this.#chunkNodes;
      const hashes = await hashesOf(nodes, row, { ...terms, signal });
      const chunks = fetchAll(nodes, hashes, { ...terms, signal });
      // Another version may replace the file while it is being read: have the nodes keep its chunks until the end.
      const release = nodes.hold(hashes, signal);
      if (signal.aborted) release();
      else onAbort(signal, release);
      const file = describedOf(path, row, description);
      return { file, chunks: onProgress === undefined ? chunks : counted(chunks, file.size, onProgress) };
    }, terms.signal);
  }

  async stat(path: string, given?: CallOptions & { readonly version?: number }): Promise<FileInfo | undefined> {
    const options = optionsOf(FILE_OPTIONS.stat.check(given));
    this.#check(path, options);
    const found = await this.#naming.look(path, versionOf(options.version ?? 0), options);
    return found && describedOf(path, ...found);
  }

  async *list(prefix = '', options?: CallOptions): AsyncGenerator<FileState, void, undefined> {
    if (typeof prefix !== 'string') invalid(`the path prefix must be a string, got ${shown(prefix)}`);
    FILE_OPTIONS.list.check(options);
    const most = limits.files_per_list_max.value;
    for (let after = ''; ; ) {
      const argument = [prefix, after, most] as const;
      const rows = await this.#connection.askAt(
        COORDINATION_DESTINATION,
        'file.list',
        [...argument],
        options,
        ({ value }) => operations['file.list'].result.check(value),
      );
      for (const [path, version, size, sha256, age_ms, on] of rows)
        yield { path, version, size, sha256: sha256.toString('hex'), on, missing: this.#naming.without(on), age_ms };
      if (rows.length === 0) return;
      [after = ''] = rows.at(-1) ?? [];
    }
  }

  async remove(path: string, given?: CallOptions & { readonly ifVersion?: number }): Promise<number> {
    const options = optionsOf(FILE_OPTIONS.remove.check(given));
    this.#check(path, options);
    return this.#change('file.remove', [path, conditionOf(options.ifVersion)], options);
  }

  async move(from: string, to: string, given?: CallOptions & { readonly ifVersion?: number }): Promise<number> {
    const options = optionsOf(FILE_OPTIONS.move.check(given));
    this.#check(from, options);
    this.#check(to, options);
    return this.#change('file.move', [from, to, conditionOf(options.ifVersion)], options);
  }

  async versions(path: string, options?: CallOptions): Promise<readonly FileVersion[]> {
    this.#check(path, FILE_OPTIONS.versions.check(options));
    return this.#connection.askAt(COORDINATION_DESTINATION, 'file.versions', [path], options, ({ value }) =>
      operations['file.versions'].result
        .check(value)
        .map(([version, size, sha256, age_ms]) => ({ version, size, sha256: sha256?.toString('hex') ?? null, age_ms })),
    );
  }

  async revert(path: string, version: number, options: CallOptions = {}): Promise<FileState> {
    this.#check(path, FILE_OPTIONS.revert.check(options));
    const made = await this.#change('file.revert', [path, versionOf(version)], options);
    const row = await this.#naming.find(path, made, options);
    if (row === undefined) throw missing(path, made);
    return stateOf(path, row);
  }

  closing(): void {
    this.#nodes?.close();
  }

  /** @throws ConcordError CLOSED */
  get #chunkNodes(): ChunkNodes {
    if (this.#nodes === undefined) {
      const { env, links, settings } = this.#connection;
      // Connections that are opened after the client was closed would stay open.
      this.#connection.check(undefined);
      const clientId = ownName(FILE_CLIENT, settings.clientId);
      // The full name of the cluster keeps out another cluster of the same name.
      this.#nodes = new ChunkNodes(env, { clientId, cluster: links.hello('').cluster }, settings.nodes);
    }
    return this.#nodes;
  }

  #check(path: string, options: CallOptions | undefined): Terms {
    if (typeof path !== 'string') invalid(`the file path must be a string, got ${shown(path)}`);
    const problem = findPathProblem(path);
    if (problem !== undefined) throw new ConcordError('BAD_PATH', `${shown(path)} ${problem}`);
    return this.#connection.check(options);
  }

  #orderOf(path: string, options: PutOptions, total: number | null): Order {
    const { copies = 'quorum' } = options;
    if (!SPREAD.includes(copies)) invalid(`\`copies\` must be "quorum" or "all", got ${shown(copies)}`);
    conditionOf(options.ifVersion);
    const description = descriptionOf(options);
    return { path, copies, options, terms: this.#check(path, options), total, description };
  }

  #change<N extends 'file.remove' | 'file.move' | 'file.revert'>(
    name: N,
    argument: FieldValue<(typeof operations)[N]['argument']>,
    options: CallOptions,
  ): Promise<number> {
    return this.#connection.run(name, argument as never, options, ({ value }) => versionIn(value));
  }
}

async function* counted<T extends { readonly bytes: Buffer }>(
  chunks: AsyncIterable<T>,
  total: number,
  tell: NonNullable<TransferOptions['onProgress']>,
): AsyncGenerator<T> {
  let bytes = 0;
  for await (const chunk of chunks) {
    bytes += chunk.bytes.length;
    tell({ bytes, total });
    yield chunk;
  }
}

function stateOf(path: string, [version, , size, sha256, , age_ms, on, missing]: FoundFile): FileState {
  return { path, version, size, sha256: sha256.toString('hex'), on, missing, age_ms };
}

function describedOf(path: string, row: FoundFile, [contentType, metadata]: Description): FileInfo {
  return { ...stateOf(path, row), contentType, metadata: Object.fromEntries(metadata) };
}

/**
 * The description that the options give, completed from `previous`; undefined if they give neither part.
 * @throws ConcordError INVALID, TOO_BIG
 */
function descriptionOf(
  { contentType, metadata }: PutOptions,
  [previousType, previousEntries]: Description = ['', []],
): Description | undefined {
  if ((contentType ?? metadata ?? undefined) === undefined) return undefined;
  const entries = entriesOf(metadata ?? {});
  const description = [contentType ?? previousType, (metadata ?? undefined) === undefined ? previousEntries : entries];
  checkLengths(contentType, entries);
  try {
    return DESCRIPTION.check(description);
  } catch (error) {
    const { code = 'INVALID', message } = error as FieldError;
    throw new ConcordError(code, `invalid \`contentType\` or \`metadata\`: ${message}`);
  }
}

/** @throws ConcordError INVALID */
function entriesOf(metadata: unknown): [string, unknown][] {
  // Object.entries would also accept a string or a number, and would return nothing for a Map.
  if (typeof metadata !== 'object' || metadata === null || Symbol.iterator in metadata)
    invalid(`metadata must be an object of strings, got ${shown(metadata)}`);
  const entries = Object.entries(metadata);
  for (const [key, value] of entries)
    if (typeof value !== 'string') invalid(`metadata ${shown(key)} must be a string, got ${shown(value)}`);
  return entries;
}

/** `DESCRIPTION` reports a single string that is too long as INVALID, which committed entries rely on. */
function checkLengths(contentType: unknown, entries: readonly [string, unknown][]): void {
  const check = (what: string, text: unknown, max: number) => {
    if (typeof text === 'string' && text.length > max)
      throw new ConcordError('TOO_BIG', `${what} has ${text.length} characters; the maximum is ${max}`);
  };
  check('contentType', contentType, limits.content_type_length_max.value);
  for (const text of entries.flat()) check('a string in metadata', text, limits.metadata_length_max.value);
}

function conflict(path: string, version: number, wanted: number): ConcordError {
  const is = version === 0 ? 'the file does not exist' : `the current version is ${version}`;
  const message =
    wanted === 0
      ? `file ${path} already exists (version ${version})`
      : `expected version ${wanted} of file ${path}, but ${is}`;
  return new ConcordError('CONFLICT', message, { details: { version } });
}

function missing(path: string, version: number): ConcordError {
  return new ConcordError(
    'NO_SUCH_FILE',
    `${version === 0 ? '' : `version ${version} of `}file ${path} does not exist`,
  );
}
