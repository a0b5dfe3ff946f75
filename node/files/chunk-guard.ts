/**
 * Keeps a restricted user, who may not read all files, from using a chunk by its hash alone. Such a user needs a
 * voucher: a node's signed statement that the user has sent the chunk, or that it belongs to a path.
 */
import { createHmac, timingSafeEqual } from 'node:crypto';
import { decode } from '../../protocol/encoding/codec.js';
import { ConcordError } from '../../protocol/errors.js';
import { findOperation } from '../../protocol/schema/operations.js';
import { HASH_BYTES, VOUCHER_BYTES } from '../../protocol/schema/services/files.js';
import { deleteOldest } from '../../protocol/util/maps.js';
import type { Envelope } from '../../protocol/wire/envelope.js';
import type { MessageOf } from '../../protocol/wire/messages.js';
import type { Requester } from '../network/client.js';
import type { FileService } from '../services/files/file-service.js';
import { hashToBuffer, hashToString, type VersionRow } from '../services/files/rows.js';
import type { ChunkCallback } from './chunk-fetcher.js';
import { CHUNK_BYTES, type ChunkHash, type HashedChunkRequest, hashChunk, hasIndex } from './chunks.js';
import { KEY_ID_BYTES, type VoucherKeys, type VoucherKeysHost } from './voucher-keys.js';

/** A version can be deleted between its lookup and `file_open`, so a node remembers this many for this long. */
const DELETED_VERSIONS_MAX = 10_000;
const DELETED_VERSION_MS_MAX = 600_000;
/** Maximum number of vouchers that one request signs or verifies in one loop iteration. */
const VOUCHERS_PER_ITERATION_MAX = 128;

const EMPTY_ROOT = hashChunk(Buffer.alloc(0));
const NO_VOUCHER = Buffer.alloc(VOUCHER_BYTES);

/** What a voucher states about a hash. A root names other chunks at another size, so `staged` includes the size. */
type Statement =
  | readonly [kind: 'sent', user: string]
  | readonly [kind: 'opened', user: string, path: string]
  | readonly [kind: 'staged', user: string, path: string, size: number];

export interface ChunkGuardHost extends VoucherKeysHost {
  readonly self: string;
  metadata(): FileService | null;
  hasUsers(): boolean;
  canReadAllFiles(user: string): boolean;
}

/** The ways in which the guard can end a request. */
export interface GuardedRequest {
  /** Lets the node serve the request. `adapt` replaces the value of the response. */
  allow(adapt?: (value: unknown) => unknown): void;
  respond(value: unknown): void;
  reject(error: ConcordError): void;
}

interface ChunkGuardTools {
  readChunk(hash: Buffer, done: ChunkCallback): void;
  defer(task: () => void): void;
}

export class ChunkGuard {
  readonly #host: ChunkGuardHost;
  readonly #keys: VoucherKeys;
  readonly #tools: ChunkGuardTools;
  /** By version number, in the order of deletion. */
  readonly #deleted = new Map<number, { path: string; root: ChunkHash; size: number; time: number }>();

  constructor(host: ChunkGuardHost, keys: VoucherKeys, tools: ChunkGuardTools) {
    this.#host = host;
    this.#keys = keys;
    this.#tools = tools;
  }

  isRestricted(user: string | undefined): user is string {
    return user !== undefined && !this.#host.canReadAllFiles(user);
  }

  onVersionRemoved({ number, root, size }: VersionRow, path: string): void {
    if (!this.#host.hasUsers()) return;
    const time = this.#host.clusterTime();
    this.#deleted.set(number, { path, root, size, time });
    if (this.#deleted.size > DELETED_VERSIONS_MAX) deleteOldest(this.#deleted);
    for (const [oldest, deleted] of this.#deleted) {
      if (time - deleted.time <= DELETED_VERSION_MS_MAX) break;
      this.#deleted.delete(oldest);
    }
  }

  /** Returns an error if the valid command would give a path contents for which `user` has no voucher. */
  checkCommit(user: string | undefined, { operation, body }: Envelope): ConcordError | undefined {
    const declared = user === undefined ? undefined : findOperation(operation)?.operation;
    if (declared?.staged === undefined || !this.isRestricted(user) || !this.#host.areVouchersRequired()) return;
    const { path, root, size, voucher } = declared.staged(decode(body));
    const error = this.#verify(voucher ?? NO_VOUCHER, root, [['staged', user, path, size]]);
    return error && voucherNeededError(user, `the commit of ${path}`);
  }

  /** Decides on the request of a restricted user, who has the permissions that the request itself needs. */
  screen(client: Requester, user: string, message: HashedChunkRequest, request: GuardedRequest): void {
    switch (message.kind) {
      case 'chunks_have':
        request.allow((value) => (value as unknown[]).with(1, Array(message.hashes.length).fill(false)));
        return;
      case 'chunk_write':
        this.#keys.withNewest((key) => request.allow((time) => [time, sign(key, message.hash, ['sent', user])]));
        return;
      case 'file_stage':
        this.#allowStaging(user, message.path, request, () => [hashToBuffer(message.root), message.data.length]);
        return;
      case 'file_append':
        this.#allowStaging(user, message.path, request, ([, root, size]) => [root as Buffer, size as number]);
        return;
      case 'file_spread':
        this.#keys.withNewest(() =>
          this.#verifyFile(user, message, (error) => {
            if (error !== undefined) request.reject(error);
            else this.#allowStaging(user, message.path, request, () => [message.root, message.size]);
          }),
        );
        return;
      case 'file_chunk':
        this.#keys.withNewest(() => {
          const error = this.#verify(message.voucher, message.hash, chunkStatements(user, message.path));
          if (error === undefined) request.allow();
          else request.reject(error);
        });
        return;
      case 'file_open':
        client.queueLargeResponse((finish) =>
          this.#open(user, message, (result) => {
            if (result instanceof ConcordError) request.reject(result);
            else request.respond(result);
            finish();
          }),
        );
        return;
      default:
        if (this.#host.areVouchersRequired()) request.reject(voucherNeededError(user, message.kind));
        else request.allow();
    }
  }

  /** Appends the voucher for `file.put` to the response, unless a member could not apply such a command. */
  #allowStaging(
    user: string,
    path: string,
    request: GuardedRequest,
    fileOf: (staged: readonly unknown[]) => readonly [root: Buffer, size: number],
  ): void {
    this.#keys.withNewest((key) =>
      request.allow((staged) => {
        if (!Array.isArray(staged) || !this.#host.areVouchersRequired()) return staged;
        const [root, size] = fileOf(staged);
        return [...staged, sign(key, root, ['staged', user, path, size])];
      }),
    );
  }

  #verifyFile(
    user: string,
    { path, root, size, vouchers }: MessageOf<'file_spread'>,
    done: (error: ConcordError | undefined) => void,
  ): void {
    const voucherAt = (i: number) => vouchers.subarray(i * VOUCHER_BYTES, (i + 1) * VOUCHER_BYTES);
    const isEmpty = size === 0 && hashToString(root) === EMPTY_ROOT;
    if (isEmpty || this.#verify(voucherAt(0), root, [['staged', user, path, size]]) === undefined) {
      done(undefined);
      return;
    }
    const statements = chunkStatements(user, path);
    // The root comes first, because reading a foreign index would reveal that it exists.
    const rootError = this.#verify(voucherAt(0), root, statements);
    if (rootError !== undefined) done(rootError);
    else
      this.#readIndex(root, size, (index) => {
        if (index instanceof ConcordError) done(index);
        else this.#visitHashes(index, (hash, i) => this.#verify(voucherAt(i + 1), hash, statements), done);
      });
  }

  #open(user: string, message: MessageOf<'file_open'>, done: (result: Buffer | ConcordError) => void): void {
    const { path, root, first, count } = message;
    const size = this.#findSize(message);
    if (size instanceof ConcordError) {
      done(size);
      return;
    }
    this.#readIndex(root, size, (index) => {
      if (index instanceof ConcordError) return done(index);
      const hashes = Buffer.concat([root, index.subarray(first * HASH_BYTES, (first + count) * HASH_BYTES)]);
      const parts: Buffer[] = [];
      this.#keys.withNewest((key) =>
        this.#visitHashes(
          hashes,
          (hash) => void parts.push(hash, sign(key, hash, ['opened', user, path])),
          () => done(Buffer.concat(parts)),
        ),
      );
    });
  }

  /** Returns an error unless the path has, or recently had, this version with this root. */
  #findSize({ path, version, root }: MessageOf<'file_open'>): number | ConcordError {
    const { self } = this.#host;
    const metadata = this.#host.metadata();
    if (metadata === null || metadata.lastChangeNumber < version)
      return new ConcordError('RETRY', `${self} has not yet applied version ${version} of ${path}: retry shortly`);
    const found =
      metadata.versionsOf(path)?.find(({ number }) => number === version) ?? this.#findDeleted(path, version);
    // The root of an empty version names no chunk, and earlier releases did not check it.
    if (found !== undefined && found.size > 0 && found.root === hashToString(root)) return found.size;
    return new ConcordError('NO_COPY', `${self} no longer has version ${version} of ${path}: read the file again`);
  }

  #findDeleted(path: string, version: number): Pick<VersionRow, 'root' | 'size'> | undefined {
    const deleted = this.#deleted.get(version);
    const isRecent = deleted !== undefined && this.#host.clusterTime() - deleted.time <= DELETED_VERSION_MS_MAX;
    return isRecent && deleted.path === path ? deleted : undefined;
  }

  /** The result is empty for a file without an index. */
  #readIndex(root: Buffer, size: number, done: (index: Buffer | ConcordError) => void): void {
    if (!hasIndex(size)) done(Buffer.alloc(0));
    else
      this.#tools.readChunk(root, (error, index) => {
        if (index === null) done(error ?? new ConcordError('NO_COPY'));
        else if (index.length === Math.ceil(size / CHUNK_BYTES) * HASH_BYTES) done(index);
        else done(new ConcordError('INVALID', `the root is not a valid chunk index for a file of ${size} bytes`));
      });
  }

  /** Stops at the first error. */
  #visitHashes(
    hashes: Buffer,
    visit: (hash: Buffer, position: number) => ConcordError | undefined,
    done: (error: ConcordError | undefined) => void,
    from = 0,
  ): void {
    const count = hashes.length / HASH_BYTES;
    const end = Math.min(count, from + VOUCHERS_PER_ITERATION_MAX);
    let error: ConcordError | undefined;
    for (let i = from; i < end && error === undefined; i++)
      error = visit(hashes.subarray(i * HASH_BYTES, (i + 1) * HASH_BYTES), i);
    if (error !== undefined || end === count) done(error);
    else this.#tools.defer(() => this.#visitHashes(hashes, visit, done, end));
  }

  /** Returns an error unless the voucher makes one of the statements about the hash. */
  #verify(voucher: Buffer, hash: Buffer, statements: readonly Statement[]): ConcordError | undefined {
    if (voucher.length === VOUCHER_BYTES && !voucher.equals(NO_VOUCHER)) {
      const key = this.#keys.find(voucher);
      // Clients retry NO_COPY, and by then a peer has sent the key.
      if (key === undefined)
        return new ConcordError('NO_COPY', `${this.#host.self} lacks the key of a voucher: repeat the file transfer`);
      if (statements.some((statement) => timingSafeEqual(sign(key, hash, statement), voucher))) return undefined;
    }
    return new ConcordError(
      'FORBIDDEN',
      "the user has neither sent this file chunk nor opened it at this path, so no file was changed. If the user's permissions or the cluster's release changed during the transfer, repeat it",
    );
  }
}

function chunkStatements(user: string, path: string): Statement[] {
  return [
    ['opened', user, path],
    ['sent', user],
  ];
}

function sign(key: Buffer, hash: Buffer, statement: Statement): Buffer {
  const mac = createHmac('sha256', key).update(hash).update(JSON.stringify(statement)).digest();
  return Buffer.concat([key.subarray(0, KEY_ID_BYTES), mac], VOUCHER_BYTES);
}

/** The detail makes a current client repeat the request with vouchers, so only earlier clients show the message. */
function voucherNeededError(user: string, subject: string): ConcordError {
  return new ConcordError(
    'FORBIDDEN',
    `${subject} was refused and had no effect: user ${user} may not read all files, so a hash alone gives no access. Upgrade the client to Concord 0.11.0 or later`,
    { details: { user, needs_voucher: true } },
  );
}
