/** Looks up files in the coordination group, and commits uploaded content there as a new file version. */

import type { FieldValue } from '../../encoding/fields.js';
import { ConcordError } from '../../errors.js';
import type { ResultOf } from '../../schema/operations.js';
import type { Decoded } from '../../schema/primitives/params.js';
import { COORDINATION_DESTINATION } from '../../schema/routing.js';
import { type FILE_DESCRIPTION, PUT_PARAMS, STAT_RESULT } from '../../schema/services/files.js';
import { type ResolvedOptions, toVersionCondition } from '../session/arguments.js';
import type { ClusterConnection } from '../session/connection.js';
import type { CallOptions } from '../session/types.js';
import type { ChunkClient, ChunkOptions, FileChunkOptions, FileCopies } from './chunk-client.js';
import { isVoucherNeeded } from './chunk-vouchers.js';
import type { StoredFile, TransferOptions } from './types.js';
import type { UploadedFile } from './upload.js';

/** Maximum attempts to replicate a file's chunks if the commit rejects the copies as too old or too few. */
export const REPLICATE_ATTEMPTS_MAX = 5;

export type CatalogFileRow = NonNullable<ResultOf<'file.find'>>;
export type DescribedFileRow = Decoded<typeof STAT_RESULT>;
export type FileTypeAndMetadata = FieldValue<typeof FILE_DESCRIPTION>;

export interface FileWrite {
  readonly path: string;
  readonly copies: 'quorum' | 'all';
  readonly options: TransferOptions;
  readonly callOptions: ResolvedOptions & FileChunkOptions;
  /** The size of the source in bytes, or null if it is unknown. */
  readonly totalBytes: number | null;
  /** The size that the source has or announces in bytes, or 0 if it is unknown. */
  readonly expectedBytes: number;
  /** The content type and metadata, or undefined if the caller set neither. */
  readonly description?: FileTypeAndMetadata | undefined;
  /** The time until the file expires, 0 for never, or null if the caller did not set it. */
  readonly expire_ms: number | null;
}

export class FileCatalog {
  readonly #connection: ClusterConnection;
  readonly #chunkClient: () => ChunkClient;
  /** True once the cluster has responded to a file query, which proves that its release supports files. */
  isKnownSupported = false;

  constructor(connection: ClusterConnection, nodes: () => ChunkClient) {
    this.#connection = connection;
    this.#chunkClient = nodes;
  }

  async find(path: string, version: number, options: CallOptions): Promise<CatalogFileRow | undefined> {
    const row = await this.#connection.request(COORDINATION_DESTINATION, 'file.find', [path, version], options);
    this.isKnownSupported = true;
    return row ?? undefined;
  }

  /** Finds a file version with its content type, metadata and dates, as far as the nodes' release has them. */
  async stat(path: string, version: number, options: CallOptions): Promise<DescribedFileRow | undefined> {
    const found = await this.#connection.request(COORDINATION_DESTINATION, 'file.stat', [path, version], options);
    this.isKnownSupported = true;
    return found === null ? undefined : STAT_RESULT.toFields(found);
  }

  /** Like `stat`, for a transfer, which waits for its turn among any number of others. */
  statInTurn(path: string, version: number, options: CallOptions, resolved: ChunkOptions) {
    return this.#chunkClient().requests.run(resolved, options, (options) => this.stat(path, version, options));
  }

  /** Replicates the chunks to enough nodes, and then creates the file version. @throws ConcordError CONFLICT */
  async commit(write: FileWrite, staged: UploadedFile, ifVersion: number | undefined): Promise<StoredFile> {
    const { copies, callOptions } = write;
    const release = this.#chunkClient().retain([staged.root, ...staged.hashes]);
    try {
      for (let attempt = 1; ; attempt++) {
        const fileCopies = await this.#chunkClient().replicate(staged, copies, {
          ...callOptions,
          node: '',
        });
        try {
          return await this.put(write, staged, fileCopies, ifVersion);
        } catch (error) {
          if (!(error instanceof ConcordError) || error.code !== 'RESTAGE' || attempt === REPLICATE_ATTEMPTS_MAX)
            throw error;
        }
      }
    } finally {
      release();
    }
  }

  /** Creates a file version from replicated chunks. @throws ConcordError CONFLICT, or RESTAGE to replicate again */
  async put(
    { path, options, callOptions, description, expire_ms }: FileWrite,
    { root, size, sha256, hashState }: Omit<UploadedFile, 'hashes'>,
    [nodes, staged_at, voucher]: FileCopies,
    ifVersion: number | undefined,
  ): Promise<StoredFile> {
    const condition = toVersionCondition(ifVersion);
    const contents = { root, size, sha256, hash_state: hashState, voucher };
    const file = PUT_PARAMS.toTuple({ path, ...contents, staged_at, nodes: [...nodes], condition, expire_ms });
    const [version] = await this.#chunkClient()
      .requests.run(callOptions, options, (options) =>
        description === undefined
          ? this.#connection.request(COORDINATION_DESTINATION, 'file.put', file, options)
          : this.#connection.request(COORDINATION_DESTINATION, 'file.describe', [file, description], options),
      )
      .catch((error: unknown) => {
        // The file was staged before the user needed vouchers, or the leader has yet to get the voucher's key.
        if (!isVoucherNeeded(error)) throw error;
        throw new ConcordError('RESTAGE', `the leader could not verify the upload of ${path}: upload the file again`);
      });
    const hash = (sha256 ?? root).toString('hex');
    return { path, version, size, sha256: hash, on: [...nodes].sort(), missing: this.membersExcept(nodes) };
  }

  membersExcept(nodes: readonly string[]): string[] {
    const ids = this.#connection.links.members.map(({ id }) => id);
    return ids.filter((id) => !nodes.includes(id)).sort();
  }
}
