/**
 * Transfers a small file's contents in one request. If a node rejects that request, the caller takes the general path,
 * which also waits for missing copies.
 */

import { ConcordError, type ErrorCode } from '../../errors.js';
import { COORDINATION_GROUP } from '../../schema/routing.js';
import { FILE_SERVICE, FIND_RESULT, STAT_RESULT } from '../../schema/services/files.js';
import type { ResolvedOptions } from '../session/arguments.js';
import { explainOutage } from '../session/calls/call-errors.js';
import { encodeRequestBody } from '../session/calls/request-body.js';
import { type QueryKind, runQuery } from '../session/calls/run-query.js';
import type { ClusterConnection } from '../session/connection.js';
import { startDeadline } from '../session/deadlines.js';
import type { CallOptions, CallResponse } from '../session/types.js';
import type { ChunkClient, DataRequest, FileCopies, StagedAppend } from './chunk-client.js';
import { hashChunk, SMALL_BYTES_MAX } from './chunks.js';
import type { FetchedChunk } from './download.js';
import type { DescribedFileRow, FileCatalog, FileWrite } from './file-catalog.js';
import type { StoredFile } from './types.js';
import { isTimeout, toUploadError } from './upload.js';

const { operations } = FILE_SERVICE;

/**
 * Until the links for file data are up, requests with this much file data in total can use the main links. So the
 * first call need not wait for a handshake, and keepalives wait for little data.
 */
const MAIN_LINK_BYTES_MAX = 32 << 10;
/** Also limits the number of requests, however little data they have. */
const MAIN_LINK_REQUEST_BYTES_MIN = 128;
const MAIN_LINK_READ_BYTES_MAX = MAIN_LINK_BYTES_MAX / 2;
/** The size that a read has in the client's transfer window until its response arrives. */
const READ_BYTES_ESTIMATE = 4096;

const STAGE_KIND: QueryKind = { hasEffect: false, responseKind: 'answer', group: '', isFinalError: () => true };
const READ_KIND: QueryKind = { hasEffect: false, responseKind: 'reply', group: COORDINATION_GROUP };

/** Errors that the general path would only repeat, the last one after another timeout. */
const FINAL_STAGE_CODES: ReadonlySet<ErrorCode> = new Set(['CANCELLED', 'CLOSED', 'FORBIDDEN', 'UNREACHABLE']);

export interface FoundFile extends DescribedFileRow {
  /** The verified contents, or undefined if the caller must download the file's chunks. */
  readonly contents?: FetchedChunk | undefined;
}

export class SmallFiles {
  readonly #connection: ClusterConnection;
  readonly #chunkClient: () => ChunkClient;
  readonly #catalog: FileCatalog;
  #mainLinkBytes = 0;

  constructor(connection: ClusterConnection, nodes: () => ChunkClient, catalog: FileCatalog) {
    this.#connection = connection;
    this.#chunkClient = nodes;
    this.#catalog = catalog;
  }

  /** Finds a file version as `FileCatalog.stat` does, with its contents if it is small. */
  async find(
    path: string,
    version: number,
    options: CallOptions,
    resolved: ResolvedOptions,
  ): Promise<FoundFile | undefined> {
    if (resolved.fence !== '') return this.#findFenced(path, version, options, resolved);
    const connection = this.#connection;
    const { timers } = connection;
    const remainingOptions = startDeadline(connection, options);
    const deadline_ms = timers.now() + resolved.timeout_ms;
    const response = await this.#read(path, version, resolved)?.catch((error: unknown) => {
      if (!(error instanceof ConcordError) || timers.now() >= deadline_ms) throw error;
    });
    if (response === undefined) return this.#catalog.statInTurn(path, version, remainingOptions(), resolved);
    resolved.onReceipt?.(response);
    return decodeFoundFile(response);
  }

  /**
   * A fenced lookup goes through the Raft log, which contents must not enter. So an unfenced read runs beside it, and
   * its contents count only if they have the hash that the fenced lookup has returned.
   */
  async #findFenced(
    path: string,
    version: number,
    options: CallOptions,
    resolved: ResolvedOptions,
  ): Promise<FoundFile | undefined> {
    const lookup = this.#catalog.statInTurn(path, version, options, resolved);
    const unfenced = this.#read(path, version, resolved)
      ?.then(decodeFoundFile)
      .catch(() => undefined);
    const found = await lookup;
    if (found === undefined) return undefined;
    const { root, size } = FIND_RESULT.toFields(found.row);
    const other = size > 0 && size <= SMALL_BYTES_MAX ? await unfenced : undefined;
    return other !== undefined && FIND_RESULT.toFields(other.row).root.equals(root)
      ? { ...found, contents: other.contents }
      : found;
  }

  /** Returns undefined if a plain lookup is the better choice. */
  #read(path: string, version: number, options: ResolvedOptions): Promise<CallResponse> | undefined {
    const isConnected = this.#hasFileLink(options.node);
    if (!(isConnected || this.#fitsMainLinks(MAIN_LINK_READ_BYTES_MAX))) return undefined;
    const bytes_max = isConnected ? SMALL_BYTES_MAX : MAIN_LINK_READ_BYTES_MAX;
    const body = encodeRequestBody('file.read', [path, version, bytes_max]);
    const { number: operation } = operations['file.read'];
    const request: DataRequest = {
      direction: 'down',
      bytes: isConnected ? READ_BYTES_ESTIMATE : bytes_max,
      kind: { ...READ_KIND, isFinalError: () => !this.#connection.settings.follow },
      buildMessage: (correlation, deadline_ms) => ({
        kind: 'read',
        correlation,
        deadline_ms,
        group: COORDINATION_GROUP,
        name: '',
        fence: '',
        operation,
        body,
      }),
    };
    return this.#send(request, options);
  }

  /**
   * Stores `data` on enough nodes, and commits it. `checked` resolves with the write once its preconditions hold.
   * Returns null, without having changed the file, if the caller must upload the data as chunks.
   */
  async put(
    write: FileWrite,
    data: Buffer,
    checked: Promise<FileWrite>,
    ifVersion: number | undefined,
  ): Promise<StoredFile | null> {
    // The commit needs a session, which can open while the nodes store the data.
    this.#connection.session.ensureOpen(write.callOptions.tracer);
    const root = hashChunk(data);
    const [checkedWrite, copies] = await Promise.all([checked, this.#stageFile(write, data, root)]);
    if (copies === undefined) return null;
    if (data.length > 0) write.options.onProgress?.({ bytes: data.length, total: write.totalBytes });
    try {
      const contents = { root, size: data.length, sha256: null, hashState: null };
      return await this.#catalog.put(checkedWrite, contents, copies, ifVersion);
    } catch (error) {
      if (error instanceof ConcordError && error.code === 'RESTAGE') return null;
      throw error;
    }
  }

  /** Returns the options for the general path, after a `put` that began at `started_ms` has returned null. */
  remainingOptions({ callOptions }: FileWrite, started_ms: number): FileWrite['callOptions'] {
    const remaining_ms = Math.ceil(callOptions.timeout_ms - this.#chunkClient().idleTimeSince(started_ms));
    return { ...callOptions, timeout_ms: Math.max(1, remaining_ms), isStrict: true };
  }

  #stageFile({ path, copies, callOptions }: FileWrite, data: Buffer, root: Buffer): Promise<FileCopies | undefined> {
    const nodes = this.#chunkClient();
    return nodes.limitCopies(data.length, copies, async (wanted) => {
      const buildMessage: DataRequest['buildMessage'] = (correlation, deadline_ms) =>
        ({ kind: 'file_stage', correlation, deadline_ms, path, data, wanted }) as const;
      const staged = await this.#stage<FileCopies>(
        data,
        { buildMessage, awaitsAllNodes: wanted === 'all' },
        callOptions,
      );
      if (staged === undefined || wanted === copies) return staged;
      const options = { ...callOptions, node: '', isStrict: true };
      const [_nodes, _staged_at, voucher] = staged;
      return await nodes.replicate({ root, size: data.length, voucher }, copies, options).finally(nodes.retain([root]));
    });
  }

  /**
   * Has the leader stage an append over the main links, if the links for file data are not up yet. Returns undefined if
   * the caller must send the append itself.
   */
  async stageEarlyAppend(
    { path, copies: wanted, callOptions }: FileWrite,
    data: Buffer,
  ): Promise<StagedAppend | null | undefined> {
    const { links, session } = this.#connection;
    session.ensureOpen(callOptions.tracer);
    const node = callOptions.node || links.leaderOf(COORDINATION_GROUP);
    if (this.#hasFileLink(node) || !this.#fitsMainLinks(data.length)) return undefined;
    const buildMessage: DataRequest['buildMessage'] = (correlation, deadline_ms) =>
      ({ kind: 'file_append', correlation, deadline_ms, path, data, least: 0, wanted }) as const;
    return await this.#stage<StagedAppend | null>(data, { buildMessage }, { ...callOptions, node }, true);
  }

  /** Returns undefined if the general path may still succeed. Only a patient general path can outlast a timeout. */
  async #stage<T>(
    data: Buffer,
    request: Pick<DataRequest, 'buildMessage' | 'awaitsAllNodes'>,
    options: ResolvedOptions,
    isPatient = false,
  ): Promise<T | undefined> {
    try {
      return (await this.#send({ direction: 'up', bytes: data.length, kind: STAGE_KIND, ...request }, options))
        .value as T;
    } catch (error) {
      if (error instanceof ConcordError && isTimeout(error) && !isPatient) throw toUploadError(error);
      // The caller's node is only a preference.
      const isOtherNodeNeeded = options.node !== '' && (error as ConcordError).code === 'UNREACHABLE';
      if (error instanceof ConcordError && (isOtherNodeNeeded || !FINAL_STAGE_CODES.has(error.code))) return undefined;
      throw toUploadError(error);
    }
  }

  async #send(request: DataRequest, options: ResolvedOptions): Promise<CallResponse> {
    const { kind = STAGE_KIND, buildMessage } = request;
    const bytes = Math.max(request.bytes, MAIN_LINK_REQUEST_BYTES_MIN);
    if (this.#hasFileLink(options.node) || !this.#fitsMainLinks(bytes))
      return await this.#chunkClient()
        .send(request, options)
        .catch((error: unknown) => {
          // Only the main links collect the evidence of a lost quorum.
          throw error instanceof ConcordError
            ? explainOutage(this.#connection.links, error, [COORDINATION_GROUP])
            : error;
        });
    this.#mainLinkBytes += bytes;
    try {
      return await runQuery(this.#connection.queries, options, kind, options.node === '', buildMessage);
    } finally {
      this.#mainLinkBytes -= bytes;
    }
  }

  /** True if a link for file data is up: to `node`, or to any node if that is empty. */
  #hasFileLink(node: string): boolean {
    const { links } = this.#chunkClient();
    return (node === '' ? links.firstAvailable() : links.connectedLink(node)) !== undefined;
  }

  #fitsMainLinks(bytes: number): boolean {
    return this.#mainLinkBytes + Math.max(bytes, MAIN_LINK_REQUEST_BYTES_MIN) <= MAIN_LINK_BYTES_MAX;
  }
}

/** Leaves out contents that do not match their hash, so that the caller downloads them again. */
function decodeFoundFile({ value, node }: CallResponse): FoundFile | undefined {
  const [stat, bytes] = operations['file.read'].result.check(value) ?? [];
  if (stat === undefined) return undefined;
  const found = STAT_RESULT.toFields(stat);
  const isIntact = Buffer.isBuffer(bytes) && hashChunk(bytes).equals(FIND_RESULT.toFields(found.row).root);
  return isIntact ? { ...found, contents: { bytes, node } } : found;
}
