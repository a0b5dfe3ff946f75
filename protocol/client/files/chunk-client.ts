/** Reads and writes file chunks over separate connections, so that session keepalives never wait behind file data. */

import { ConcordError, type ErrorCode, isUnknownCommand } from '../../errors.js';
import { Backoff } from '../../platform/backoff.js';
import type { Env } from '../../platform/env.js';
import { CallbackTimer, type TimerHeap } from '../../platform/timer-heap.js';
import { majorityOf } from '../../schema/primitives/replication.js';
import { COORDINATION_GROUP } from '../../schema/routing.js';
import { FILE_SERVICE } from '../../schema/services/files.js';
import type { LinkPool } from '../links/links.js';
import { onAbort } from '../session/abort.js';
import type { ResolvedOptions } from '../session/arguments.js';
import { abandonedQueryError, explainOutage } from '../session/calls/call-errors.js';
import { Queries, type QuerySpec } from '../session/calls/query.js';
import { type QueryKind, runQuery } from '../session/calls/run-query.js';
import { ConcurrencyLimiter } from '../session/concurrency-limiter.js';
import type { CallResponse } from '../session/types.js';

/** Minimum timeout of a chunk transfer, and idle seconds before a link is dropped. Both allow for slow networks. */
const TRANSFER_TIMEOUT_MS_MIN = 60_000;
const LINK_IDLE_CHECKS_MAX = 10;
/** Timeout for each node when all nodes are queried for whether they have a chunk. */
const HAS_CHUNK_TIMEOUT_MS = 1000;

/** Errors that can resolve once other nodes are available again. */
const RETRYABLE_CODES: ReadonlySet<ErrorCode> = new Set([
  'TOO_FEW_COPIES',
  'NO_COPY',
  'STOPPING',
  'UNREACHABLE',
  'NO_LEADER',
]);
/** How often the nodes are notified that a chunk is still needed. They keep an unreferenced chunk for an hour. */
const RETENTION_RENEWAL_MS = 20 * 60_000;
/** How often a running upload checks for a `file.purge`. Nodes wait 4 s before they delete the chunks of uploads. */
const PURGE_POLL_MS = 1000;
const PURGE_POLL_TIMEOUT_MS = 10_000;
/** Maximum chunk reads in flight across all files, so that each response arrives in time on a slow network. */
const READS_IN_FLIGHT_MAX = 32;
/** Maximum number of chunks to read ahead, for one file and across all files. */
const FILE_READ_AHEAD_CHUNKS_MAX = 4;
const TOTAL_READ_AHEAD_CHUNKS_MAX = 64;
const BACKOFF_MIN_MS = 25;
const BACKOFF_MAX_MS = 1000;

export type ChunkOptions = Pick<ResolvedOptions, 'timeout_ms' | 'signal' | 'node' | 'tracer'>;

/** The nodes that have all chunks of a file, and the cluster time from which they guarantee to retain them. */
export type FileCopies = readonly [nodes: readonly string[], staged_at: number];

/** The result of an append on the nodes: the version to replace, and the new version's fields for `file.put`. */
export type StagedAppend = readonly [
  version: number,
  root: Buffer,
  size: number,
  sha256: Buffer | null,
  state: Buffer | null,
  ...FileCopies,
];

/** The result of `chunks_have`. Nodes before 0.9.0 omit `purged_at`, and keep an upload's chunks during a purge. */
type ChunkPresence = readonly [time: number, flags: readonly boolean[], purged_at?: number];

/** A request that carries file data, or whose response does. */
export interface DataRequest {
  /** `up` if the request carries the data, `down` if the response does. */
  readonly direction: 'up' | 'down';
  /** The size of the data, or an estimate if it is unknown. */
  readonly bytes: number;
  /** Default: an idempotent query with a response of kind `answer`. */
  readonly kind?: QueryKind;
  readonly buildMessage: QuerySpec['buildMessage'];
}

export class ChunkClient {
  readonly #queries: Queries;
  /** The client's main links, which have the evidence of a lost quorum. */
  readonly #mainLinks: LinkPool;
  readonly #readLimiter = new ConcurrencyLimiter(READS_IN_FLIGHT_MAX);
  #activeTransfers = 0;
  #isClosed = false;

  constructor(
    env: Env,
    settings: { readonly clientId: string; readonly cluster: string },
    nodes: readonly string[],
    mainLinks: LinkPool,
  ) {
    this.#mainLinks = mainLinks;
    this.#queries = new Queries(env, { ...settings, mainLinks, idleChecks_max: LINK_IDLE_CHECKS_MAX });
    this.#queries.links.watch({ onLeaderChanged: () => this.#queries.onLinksChanged() });
    this.#queries.links.start(nodes);
  }

  /** Returns a connected node that is not in `excluded`, preferably `preferred`. Undefined if there is none. */
  pickNode(preferred: string, excluded: Pick<ReadonlySet<string>, 'has'>): string | undefined {
    const connected = this.#queries.links.ranked.map(({ node }) => node).filter((node) => !excluded.has(node));
    return connected.includes(preferred) ? preferred : connected[0];
  }

  /** Retries `run` with backoff while too few nodes are available, for up to `timeout_ms`. */
  async withRetry<T>({ timeout_ms, signal }: ChunkOptions, run: () => Promise<T>): Promise<T> {
    const deadline_ms = this.#queries.timers.now() + timeout_ms;
    const backoff = new Backoff(BACKOFF_MIN_MS, BACKOFF_MAX_MS, this.#queries.random);
    for (;;) {
      try {
        return await run();
      } catch (error) {
        if (!(error instanceof ConcordError)) throw error;
        if (!RETRYABLE_CODES.has(error.code) || this.#queries.timers.now() >= deadline_ms)
          throw explainOutage(this.#mainLinks, error, [COORDINATION_GROUP]);
      }
      await abortableSleep(this.#queries.timers, backoff.nextDelayMs(), signal);
    }
  }

  /** The links for file data. They are separate from the client's main links. */
  get links(): LinkPool {
    return this.#queries.links;
  }

  /** Sends a request to `options.node`, or to any node if that is empty. @throws ConcordError */
  send({ kind = IDEMPOTENT_QUERY, buildMessage }: DataRequest, options: ChunkOptions): Promise<CallResponse> {
    return this.#request(options, kind, buildMessage);
  }

  /** @throws ConcordError UNREACHABLE, CANCELLED */
  async waitForAnyNode(options: ChunkOptions): Promise<void> {
    await this.#request({ ...options, node: '' }, IDEMPOTENT_QUERY, (correlation) => ({
      kind: 'chunks_have',
      correlation,
      hashes: [],
    }));
  }

  /** True if a majority of the nodes has the chunk, so that it survives a node failure or a partition. */
  isReplicated(hash: Buffer, signal: AbortSignal | undefined): Promise<boolean> {
    const connected = this.#queries.links.all.filter(({ isUp }) => isUp);
    let needed = majorityOf(this.#queries.links.members.length);
    let pending = connected.length;
    if (pending < needed) return Promise.resolve(false);
    return new Promise((resolve) => {
      const onResponse = (has: boolean) => {
        pending--;
        if (has) needed--;
        if (needed === 0 || pending < needed) resolve(needed === 0);
      };
      for (const { node } of connected)
        this.#queryHasChunks(node, [hash], { timeout_ms: HAS_CHUNK_TIMEOUT_MS, signal, node }).then(
          ([_time, [has = false]]) => onResponse(has),
          () => onResponse(false),
        );
    });
  }

  /** Has the nodes retain the chunks in `hashes`, including any added later, until the returned function is called. */
  retain(hashes: readonly Buffer[], signal: AbortSignal): () => void {
    const touchTimer = new CallbackTimer(() => {
      void this.#renewRetention(hashes, signal);
      this.#queries.timers.set(touchTimer, RETENTION_RENEWAL_MS);
    });
    this.#queries.timers.set(touchTimer, RETENTION_RENEWAL_MS);
    this.#activeTransfers++;
    let isReleased = false;
    return () => {
      if (!isReleased) this.#activeTransfers--;
      isReleased = true;
      this.#queries.timers.clear(touchTimer);
    };
  }

  /** Renews an upload's chunks after each purge, which would delete them, until the returned function is called. */
  retainThroughPurges(hashes: readonly Buffer[], signal: AbortSignal | undefined): () => void {
    const { timers } = this.#queries;
    let lastPurgedAt = 0;
    let isReleased = false;
    const onPolled = ([_time, _flags, purgedAt = 0]: ChunkPresence) => {
      if (isReleased || purgedAt <= lastPurgedAt) return;
      lastPurgedAt = purgedAt;
      void this.#renewRetention(hashes, signal);
    };
    const pollTimer = new CallbackTimer(() => {
      for (const { node } of this.#queries.links.all.filter(({ isUp }) => isUp))
        this.#queryHasChunks(node, [], { timeout_ms: PURGE_POLL_TIMEOUT_MS, signal, node }).then(onPolled, () => {});
      timers.set(pollTimer, PURGE_POLL_MS);
    });
    timers.set(pollTimer, PURGE_POLL_MS);
    return () => {
      isReleased = true;
      timers.clear(pollTimer);
    };
  }

  /** The number of chunks that one download can currently read ahead. */
  get readAheadChunks(): number {
    return Math.max(
      1,
      Math.min(
        FILE_READ_AHEAD_CHUNKS_MAX,
        Math.floor(TOTAL_READ_AHEAD_CHUNKS_MAX / Math.max(1, this.#activeTransfers)),
      ),
    );
  }

  async #renewRetention(hashes: readonly Buffer[], signal: AbortSignal | undefined): Promise<void> {
    const { value: batchSize } = FILE_SERVICE.limits.hashes_per_message_max;
    const renewAt = async (node: string) => {
      for (let i = 0; i < hashes.length; i += batchSize)
        await this.#queryHasChunks(node, hashes.slice(i, i + batchSize), {
          timeout_ms: TRANSFER_TIMEOUT_MS_MIN,
          signal,
          node,
        }).catch(() => {});
    };
    await Promise.all(this.#queries.links.all.filter(({ isUp }) => isUp).map(({ node }) => renewAt(node)));
  }

  #queryHasChunks(node: string, hashes: readonly Buffer[], options: ChunkOptions): Promise<ChunkPresence> {
    return this.#requestAt(node, options, (correlation) => ({ kind: 'chunks_have', correlation, hashes: [...hashes] }));
  }

  /**
   * Stores a chunk on `node`, which copies it to other nodes.
   * @throws ConcordError, UNREACHABLE on disconnect, or if the node falls silent and `hasOtherNode` returns true
   */
  async write(
    node: string,
    hash: Buffer,
    data: Buffer,
    options: ChunkOptions,
    hasOtherNode: () => boolean,
  ): Promise<void> {
    const message: QuerySpec['buildMessage'] = (correlation) =>
      ({ kind: 'chunk_write', correlation, hash, data, spread: true }) as const;
    await this.#requestAt(node, withTransferTimeout(options), message, hasOtherNode);
  }

  /** Reads a chunk from `options.node`, or from any node if that is empty. @throws ConcordError NO_COPY */
  read(hash: Buffer, options: ChunkOptions): Promise<CallResponse> {
    const message: QuerySpec['buildMessage'] = (correlation, deadline_ms) =>
      ({ kind: 'chunk_read', correlation, deadline_ms, hash, fetch: true }) as const;
    const send = () => this.#request(withTransferTimeout(options), IDEMPOTENT_QUERY, message);
    return this.withRetry(options, () => this.#readLimiter.run(send, options.signal));
  }

  /** Copies all chunks of a file to a majority or to all nodes. @throws ConcordError TOO_FEW_COPIES, NO_COPY */
  async replicate(root: Buffer, size: number, wanted: 'quorum' | 'all', options: ChunkOptions): Promise<FileCopies> {
    const message: QuerySpec['buildMessage'] = (correlation, deadline_ms) =>
      ({ kind: 'chunks_spread', correlation, deadline_ms, root, size, wanted }) as const;
    const kind = this.#createStoreKind(options);
    const { value } = await this.withRetry(options, () => this.#request(withTransferTimeout(options), kind, message));
    return value as FileCopies;
  }

  /**
   * Has the nodes append bytes to a file. Returns null if a node would need the whole file for that, or runs an earlier
   * release. Clients send appends to the coordination group's leader, so that they do not race. `least` is the newest
   * version that the caller knows of.
   * @throws ConcordError TOO_FEW_COPIES, NO_COPY, TOO_BIG
   */
  async append(
    path: string,
    data: Buffer,
    least: number,
    wanted: 'quorum' | 'all',
    options: ChunkOptions,
  ): Promise<StagedAppend | null> {
    const message: QuerySpec['buildMessage'] = (correlation, deadline_ms) =>
      ({ kind: 'file_append', correlation, deadline_ms, path, data, least, wanted }) as const;
    const kind = this.#createStoreKind(options);
    const { links } = this.#queries;
    const chooseNode = () => (links.connectedLink(options.node) ?? links.leaderLink(COORDINATION_GROUP))?.node ?? '';
    const send = () => {
      const node = chooseNode();
      const hasOtherNode = () => node !== '' && chooseNode() !== node;
      return this.#request({ ...withTransferTimeout(options), node }, { ...kind, hasOtherNode }, message);
    };
    try {
      return (await this.withRetry(options, send)).value as StagedAppend | null;
    } catch (error) {
      if (isUnknownCommand(error)) return null;
      throw error;
    }
  }

  /** The long timeout of a transfer is for slow networks. The caller's own timeout limits the wait for a leader. */
  #createStoreKind({ timeout_ms }: ChunkOptions): QueryKind {
    const { timers } = this.#queries;
    const deadline_ms = timers.now() + timeout_ms;
    return { ...IDEMPOTENT_QUERY, isFinalError: ({ code }) => code === 'NO_LEADER' && timers.now() >= deadline_ms };
  }

  async #requestAt<T>(
    node: string,
    options: ChunkOptions,
    message: QuerySpec['buildMessage'],
    hasOtherNode?: () => boolean,
  ): Promise<T> {
    // `hasEffect` prevents an automatic retry, so that after a disconnect the caller chooses the next node.
    const kind = { hasEffect: true, responseKind: 'answer', group: '', hasOtherNode } as const;
    return (await this.#request({ ...options, node }, kind, message)).value as T;
  }

  /** Sends a request to `node`, and fails if it is not connected. If `node` is empty, any node can respond. */
  #request(
    { timeout_ms, signal, node, tracer }: ChunkOptions,
    kind: QueryKind,
    message: QuerySpec['buildMessage'],
  ): Promise<CallResponse> {
    // The client may have closed during the backoff before this retry, in which case no response would ever arrive.
    if (this.#isClosed) return Promise.reject(abandonedQueryError('CLOSED', true));
    const options = { timeout_ms, signal, node, fence: '', onReceipt: undefined, tracer };
    return runQuery(this.#queries, options, kind, node === '', message);
  }

  close(): void {
    this.#isClosed = true;
    this.#queries.abandonAll();
    this.#queries.stop();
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

/** The kind of a request that is safe to retry on one node after another. */
const IDEMPOTENT_QUERY = { hasEffect: false, responseKind: 'answer', group: '' } as const;

function withTransferTimeout(options: ChunkOptions): ChunkOptions {
  return { ...options, timeout_ms: Math.max(options.timeout_ms, TRANSFER_TIMEOUT_MS_MIN) };
}
