/**
 * Reads and writes file chunks over separate connections, so that session keepalives never wait behind file data. TCP
 * delivers in order, so large chunks in turn have their own connections, which open at the first such chunk.
 */

import { ConcordError, type ErrorCode } from '../../errors.js';
import { Backoff } from '../../platform/backoff.js';
import type { Env, Random } from '../../platform/env.js';
import type { TimerHeap } from '../../platform/timer-heap.js';
import { COORDINATION_GROUP } from '../../schema/routing.js';
import { HASH_BYTES, VOUCHER_BYTES } from '../../schema/services/files.js';
import type { LinkPool } from '../links/links.js';
import { onAbort } from '../session/abort.js';
import { callError, explainOutage } from '../session/calls/call-errors.js';
import type { QuerySpec } from '../session/calls/query.js';
import type { QueryKind } from '../session/calls/run-query.js';
import type { CallResponse } from '../session/types.js';
import { ChunkPresence } from './chunk-presence.js';
import { isVoucherNeeded } from './chunk-vouchers.js';
import { CHUNK_BYTES, SMALL_BYTES_MAX } from './chunks.js';
import {
  type ChunkOptions,
  DataChannel,
  type DataRequest,
  type FileChunkOptions,
  IDEMPOTENT_QUERY,
} from './data-channel.js';
import { ReadAheadBudget } from './read-ahead.js';
import { RequestTurns } from './request-turns.js';
import { SourceBudget } from './source-budget.js';
import { TransferWaits } from './transfer-waits.js';

export type { ChunkOptions, DataRequest, FileChunkOptions };

/** Errors that can resolve once other nodes are available again. */
const RETRYABLE_CODES: ReadonlySet<ErrorCode> = new Set([
  'TOO_FEW_COPIES',
  'NO_COPY',
  'STOPPING',
  'UNREACHABLE',
  'NO_LEADER',
]);
/** Limits the data that is in flight without room in a window, because its requests wait for all nodes. */
const AWAITING_ALL_BYTES_MAX = 2 * SMALL_BYTES_MAX;
const BACKOFF_MIN_MS = 25;
const BACKOFF_MAX_MS = 1000;

/**
 * The nodes that have all chunks of a file, and the cluster time from which they guarantee to retain them. A user who
 * may not read all files also gets the voucher for the commit.
 */
export type FileCopies = readonly [nodes: readonly string[], staged_at: number, voucher?: Buffer];

/** A file to replicate: with the hashes of its chunks after an upload, or with the voucher of an earlier staging. */
interface ReplicatedFile {
  readonly root: Buffer;
  readonly size: number;
  readonly hashes?: readonly Buffer[];
  readonly voucher?: Buffer | undefined;
}

/** The result of an append on the nodes: the version to replace, and the new version's fields for `file.put`. */
export type StagedAppend = readonly [
  version: number,
  root: Buffer,
  size: number,
  sha256: Buffer | null,
  state: Buffer | null,
  ...FileCopies,
];

type Copies = 'quorum' | 'all';

export class ChunkClient {
  readonly sources: SourceBudget;
  readonly readAhead: ReadAheadBudget;
  /** For the lookups and commits of transfers. */
  readonly requests: RequestTurns;
  /** Separate, because a request for all copies can wait for a node that no other request needs. */
  readonly #replications: Readonly<Record<Copies, RequestTurns>>;
  readonly #random: Random;
  readonly #timers: TimerHeap;
  /** The client's main links, which have the evidence of a lost quorum. */
  readonly #mainLinks: LinkPool;
  readonly #openChannel: () => DataChannel;
  /** Carries small data, and the requests without data. */
  readonly #light: DataChannel;
  #bulk: DataChannel | undefined;
  readonly #presence: ChunkPresence;
  readonly #waits: TransferWaits;
  #awaitingAllBytes = 0;
  /** Set once a node has demanded a voucher, which also proves that all nodes support the messages for vouchers. */
  #needsVouchers = false;
  #isClosed = false;

  constructor(
    env: Env,
    settings: { readonly clientId: string; readonly cluster: string },
    nodes: readonly string[],
    mainLinks: LinkPool,
  ) {
    this.#random = env.random;
    this.#mainLinks = mainLinks;
    this.#openChannel = () => new DataChannel(env, { ...settings, mainLinks }, nodes);
    this.#light = this.#openChannel();
    const { timers } = this.#light;
    this.#timers = timers;
    this.#presence = new ChunkPresence(this.#light);
    this.#waits = new TransferWaits(timers, (timeout_ms) => this.#createStallError(timeout_ms));
    this.readAhead = new ReadAheadBudget(timers);
    const createTurns = () => new RequestTurns(timers, this.#waits);
    this.requests = createTurns();
    this.#replications = { quorum: createTurns(), all: createTurns() };
    this.sources = new SourceBudget({
      timers,
      wait: ({ timeout_ms, signal }, enqueue) => {
        const extraTime_ms = (started_ms: number) => {
          const progress_ms = Math.max(started_ms, this.#lastProgress_ms, this.requests.lastResponse_ms);
          return this.#light.extraTimeAfter(progress_ms, timeout_ms, true);
        };
        return this.#waits.wait({ timeout_ms, signal, extraTime_ms }, enqueue);
      },
    });
  }

  /** The links for small file data. They are separate from the client's main links. */
  get links(): LinkPool {
    return this.#light.links;
  }

  /**
   * Returns a node that is connected for data of `bytes` and is not in `excluded`, preferably `preferred`. Undefined if
   * there is none.
   */
  pickNode(preferred: string, excluded: Pick<ReadonlySet<string>, 'has'>, bytes: number): string | undefined {
    const { ranked } = this.#channelFor(bytes, preferred).links;
    const connected = ranked.map(({ node }) => node).filter((node) => !excluded.has(node));
    return connected.includes(preferred) ? preferred : connected[0];
  }

  /**
   * Retries `run` with backoff while too few nodes are available, for `timeout_ms` plus its waits for the window. `run`
   * receives a function that returns the remaining time.
   */
  async withRetry<T>(
    { timeout_ms, signal }: ChunkOptions,
    run: (remaining_ms: () => number) => Promise<T>,
  ): Promise<T> {
    let deadline_ms = this.#timers.now() + timeout_ms;
    const backoff = new Backoff(BACKOFF_MIN_MS, BACKOFF_MAX_MS, this.#random);
    for (;;) {
      const started_ms = this.#timers.now();
      const currentDeadline_ms = () => deadline_ms + Math.max(0, this.#lastProgress_ms - started_ms);
      try {
        return await run(() => Math.max(1, Math.ceil(currentDeadline_ms() - this.#timers.now())));
      } catch (error) {
        if (!(error instanceof ConcordError)) throw error;
        deadline_ms = currentDeadline_ms();
        if (!RETRYABLE_CODES.has(error.code) || this.#timers.now() >= deadline_ms)
          throw explainOutage(this.#mainLinks, error, [COORDINATION_GROUP]);
      }
      await abortableSleep(this.#timers, backoff.nextDelayMs(), signal);
    }
  }

  /** Returns the time since `start_ms`, or since any transfer last made progress if that is later. */
  idleTimeSince(start_ms: number): number {
    return this.#timers.now() - Math.max(start_ms, this.#lastProgress_ms);
  }

  /**
   * Calls `stage` with the copies that its request of `bytes` can wait for. If that is fewer than `wanted`, the caller
   * must `replicate` afterwards, which costs a round trip but needs no room in a window.
   */
  async limitCopies<T>(bytes: number, wanted: Copies, stage: (copies: Copies) => Promise<T>): Promise<T> {
    if (wanted !== 'all' || this.#awaitingAllBytes + bytes > AWAITING_ALL_BYTES_MAX) return await stage('quorum');
    this.#awaitingAllBytes += bytes;
    try {
      return await stage('all');
    } finally {
      this.#awaitingAllBytes -= bytes;
    }
  }

  /** Sends a request in its turn to `options.node`, or to any node if that is empty. @throws ConcordError */
  send(request: DataRequest, options: ChunkOptions): Promise<CallResponse> {
    return this.#channelFor(request.bytes, options.node).send(request, options, this.#waits);
  }

  /** Waits until a node is connected for data of `bytes`. @throws ConcordError UNREACHABLE, CANCELLED */
  async waitForAnyNode(options: ChunkOptions, bytes: number): Promise<void> {
    await this.#channelFor(bytes, '').ask(
      { buildMessage: (correlation) => ({ kind: 'chunks_have', correlation, hashes: [] }) },
      { ...options, node: '' },
    );
  }

  /** True if a majority of the nodes has the chunk, so that it survives a node failure or a partition. */
  isReplicated(hash: Buffer): Promise<boolean> {
    return this.#presence.isReplicated(hash);
  }

  /** Has the nodes retain the chunks in `hashes`, including any added later, until the returned function is called. */
  retain(hashes: readonly Buffer[]): () => void {
    return this.#presence.retain(hashes);
  }

  /**
   * Stores a chunk on the node that `chooseNode` returns in the chunk's turn. That node copies it to other nodes.
   * @throws ConcordError, UNREACHABLE on disconnect, or if the node falls silent and `hasOtherNode` returns true
   */
  async write(
    hash: Buffer,
    data: Buffer,
    options: FileChunkOptions,
    chooseNode: () => string,
    hasOtherNode: () => boolean,
  ): Promise<void> {
    const buildMessage: QuerySpec['buildMessage'] = (correlation) =>
      ({ kind: 'chunk_write', correlation, hash, data, spread: true }) as const;
    // `hasEffect` prevents an automatic retry, so that after a disconnect the caller chooses the next node.
    const kind = { ...IDEMPOTENT_QUERY, hasEffect: true, hasOtherNode };
    await this.#waitForLink(data.length, options.node);
    const request = { direction: 'up', bytes: data.length, isPatient: true, kind, buildMessage, chooseNode } as const;
    const { value } = await this.send(request, options);
    const [_time, voucher] = Array.isArray(value) ? value : [];
    if (Buffer.isBuffer(voucher)) options.vouchers.add(hash, voucher);
  }

  /** Reads a chunk of `bytes` from `options.node`, or from any node if that is empty. @throws ConcordError NO_COPY */
  async read(hash: Buffer, bytes: number, options: FileChunkOptions): Promise<CallResponse> {
    const { vouchers } = options;
    await this.#waitForLink(bytes, options.node);
    return await this.#withVouchersIfNeeded(options, (needsVouchers) => {
      const buildMessage: QuerySpec['buildMessage'] = (correlation, deadline_ms) =>
        needsVouchers
          ? { kind: 'file_chunk', correlation, deadline_ms, path: vouchers.path, hash, voucher: vouchers.get(hash) }
          : { kind: 'chunk_read', correlation, deadline_ms, hash, fetch: true };
      const request = { direction: 'down', bytes, isPatient: true, buildMessage } as const;
      return this.withRetry(options, () => this.send(request, options));
    });
  }

  /** Gets the vouchers for the range in `options.vouchers`, if the user is known to need them. @throws ConcordError */
  async open(options: FileChunkOptions): Promise<void> {
    if (!this.#needsVouchers) return;
    const { path } = options.vouchers;
    await options.vouchers.open(async (range) => {
      const request: DataRequest = {
        direction: 'down',
        bytes: (range.count + 1) * (HASH_BYTES + VOUCHER_BYTES),
        isPatient: true,
        buildMessage: (correlation) => ({ kind: 'file_open', correlation, path, ...range }),
      };
      // Any node can issue vouchers, and the caller's node may be only a preference.
      const anyNode = { ...options, node: '' };
      await this.#waitForLink(request.bytes, '');
      return (await this.withRetry(anyNode, () => this.send(request, anyNode))).value as Buffer;
    });
  }

  async #withVouchersIfNeeded<T>(options: FileChunkOptions, run: (needsVouchers: boolean) => Promise<T>): Promise<T> {
    if (!this.#needsVouchers)
      try {
        return await run(false);
      } catch (error) {
        if (!isVoucherNeeded(error)) throw error;
        this.#needsVouchers = true;
      }
    await this.open(options);
    return await run(true);
  }

  /** Copies all chunks of a file to a majority or to all nodes. @throws ConcordError TOO_FEW_COPIES, NO_COPY */
  async replicate(file: ReplicatedFile, wanted: Copies, options: FileChunkOptions): Promise<FileCopies> {
    const { root, size, hashes = [], voucher } = file;
    const { path } = options.vouchers;
    const listVouchers = () =>
      voucher ?? Buffer.concat([root, ...(size > CHUNK_BYTES ? hashes : [])].map((hash) => options.vouchers.get(hash)));
    const { value } = await this.#withVouchersIfNeeded(options, (needsVouchers) => {
      const vouchers = needsVouchers ? listVouchers() : undefined;
      const buildMessage: QuerySpec['buildMessage'] = (correlation, deadline_ms) =>
        vouchers === undefined
          ? { kind: 'chunks_spread', correlation, deadline_ms, root, size, wanted }
          : { kind: 'file_spread', correlation, deadline_ms, path, root, size, wanted, vouchers };
      return this.#replications[wanted].run(options, options, (options) => {
        const request = { kind: this.#createStoreKind(options), isPatient: true, buildMessage };
        return this.withRetry(options, () => this.#channelFor(0, options.node).ask(request, options));
      });
    });
    return value as FileCopies;
  }

  /**
   * Has the nodes append bytes to a file. Returns null if a node would need the whole file for that. Clients send
   * appends to the coordination group's leader, so that they do not race. `least` is the newest version that the caller
   * knows of.
   * @throws ConcordError TOO_FEW_COPIES, NO_COPY, TOO_BIG
   */
  append(
    path: string,
    data: Buffer,
    least: number,
    wanted: Copies,
    options: FileChunkOptions,
  ): Promise<StagedAppend | null> {
    return this.limitCopies(data.length, wanted, async (copies) => {
      const staged = await this.#stageAppend(path, data, least, copies, options);
      if (staged === null || copies === wanted) return staged;
      const [version, root, size, sha256, state, _nodes, _staged_at, voucher] = staged;
      const fileCopies = await this.replicate({ root, size, voucher }, wanted, { ...options, node: '' }).finally(
        this.retain([root]),
      );
      return [version, root, size, sha256, state, ...fileCopies];
    });
  }

  async #stageAppend(
    path: string,
    data: Buffer,
    least: number,
    wanted: Copies,
    options: ChunkOptions,
  ): Promise<StagedAppend | null> {
    const buildMessage: QuerySpec['buildMessage'] = (correlation, deadline_ms) =>
      ({ kind: 'file_append', correlation, deadline_ms, path, data, least, wanted }) as const;
    const bytes = data.length;
    const findNode = () => {
      const { links } = this.#channelFor(bytes, options.node);
      return (links.connectedLink(options.node) ?? links.leaderLink(COORDINATION_GROUP))?.node ?? '';
    };
    let node = '';
    const chooseNode = () => (node = findNode());
    const hasOtherNode = () => node !== '' && findNode() !== node;
    const kind = { ...this.#createStoreKind(options), hasOtherNode };
    const awaitsAllNodes = wanted === 'all';
    const request = {
      direction: 'up',
      bytes,
      isPatient: true,
      kind,
      buildMessage,
      chooseNode,
      awaitsAllNodes,
    } as const;
    await this.#waitForLink(bytes, options.node || this.#mainLinks.leaderOf(COORDINATION_GROUP));
    return (await this.withRetry(options, () => this.send(request, options))).value as StagedAppend | null;
  }

  /** The long timeout of a transfer is for slow disks. The caller's own timeout limits the wait for a leader. */
  #createStoreKind({ timeout_ms }: ChunkOptions): QueryKind {
    const deadline_ms = this.#timers.now() + timeout_ms;
    return {
      ...IDEMPOTENT_QUERY,
      isFinalError: ({ code }) => code === 'NO_LEADER' && this.#timers.now() >= deadline_ms,
    };
  }

  /** If a node at its connection limit has refused one channel, the other channel carries data of all sizes. */
  #channelFor(bytes: number, node: string): DataChannel {
    const channel = this.#channelBySize(bytes);
    const other = channel === this.#light ? this.#bulk : this.#light;
    const needsOther = (target: string) => channel.isRefused(target) && other?.hasLink(target) === true;
    return other !== undefined && (needsOther(node) || needsOther('')) ? other : channel;
  }

  #channelBySize(bytes: number): DataChannel {
    // Connections that are opened after the client has closed would never be closed.
    if (bytes <= SMALL_BYTES_MAX || this.#isClosed) return this.#light;
    this.#bulk ??= this.#openChannel();
    return this.#bulk;
  }

  /** Keeps the first requests away from a refused channel, and from another node that connects before `node`. */
  async #waitForLink(bytes: number, node: string): Promise<void> {
    const target = this.#mainLinks.connectedLink(node) === undefined ? '' : node;
    await this.#channelBySize(bytes).waitForFirstLink(target);
    await this.#channelFor(bytes, target).waitForFirstLink(target);
  }

  get #lastProgress_ms(): number {
    return Math.max(this.#light.lastProgress_ms, this.#bulk?.lastProgress_ms ?? Number.NEGATIVE_INFINITY);
  }

  #createStallError(timeout_ms: number): ConcordError {
    const blocker = this.#mainLinks.sendBlockerFor(COORDINATION_GROUP);
    const cause = blocker?.message ?? 'check the network and the nodes, or raise `timeout_ms`';
    const problem = `no file transfer of this client has made progress for ${Math.round(timeout_ms)} ms: ${cause}`;
    return callError(blocker?.code ?? 'DEADLINE', { isDefinite: true }, problem, blocker?.details);
  }

  close(): void {
    this.#isClosed = true;
    this.#waits.close();
    this.#light.close();
    this.#bulk?.close();
  }
}

export function abortableSleep(timers: TimerHeap, ms: number, signal: AbortSignal | undefined): Promise<void> {
  if (signal?.aborted === true) return Promise.resolve();
  return new Promise((resolve) => {
    const end = () => {
      unlisten();
      timer.cancel();
      resolve();
    };
    const timer = timers.setStrict(ms, end);
    const unlisten = onAbort(signal, end);
  });
}
