/** Reads and writes chunks on the nodes. It has links of its own, so that no keepalive of the session waits behind these bytes. */
import { CallbackTimer, type TimerHeap } from '../../alarms.js';
import type { Env } from '../../env.js';
import { ConcordError, type ErrorCode, isUnknownCommand } from '../../errors.js';
import { COORDINATION_GROUP } from '../../groups.js';
import { FILE_SERVICE } from '../../services/files.js';
import { Backoff } from '../links/backoff.js';
import { onAbort } from '../session/abort.js';
import type { ResolvedOptions } from '../session/arguments.js';
import { Queries, type QuerySpec } from '../session/ask.js';
import { abandonedQueryError } from '../session/ending.js';
import { type QueryKind, runQuery } from '../session/question.js';
import type { CallResponse } from '../session/types.js';
import { ConcurrencyLimiter } from './line.js';

/** Shortest time for a message with bytes, ms; and seconds without a sign of life after which a link is dropped. A chunk takes time on a slow line. */
const TRANSFER_TIMEOUT_MS_MIN = 60_000;
const IDLE_SECONDS_MAX = 10;
/** Time that a node has to answer, ms, when others are asked the same question. */
const PROBE_TIMEOUT_MS = 1000;

/** Refusals that end when other nodes are back. */
const RETRYABLE_CODES: ReadonlySet<ErrorCode> = new Set([
  'TOO_FEW_COPIES',
  'NO_COPY',
  'STOPPING',
  'UNREACHABLE',
  'NO_LEADER',
]);
/** How often nodes are told that a chunk is still needed, ms: they keep a chunk that belongs to no file for an hour. */
const TOUCH_INTERVAL_MS = 20 * 60_000;
/** Chunks that are asked for at a time, for all files together: so each answer comes in time over a slow line too. */
const READS_IN_FLIGHT_MAX = 32;
/** Chunks that are read ahead, for one file and for all files together. */
const READ_AHEAD_PER_FILE = 4;
const READ_AHEAD_TOTAL = 64;
/** Pauses between attempts, ms. */
const BACKOFF_MIN_MS = 25;
const BACKOFF_MAX_MS = 1000;

/** The options that questions about chunks use. */
export type ChunkOptions = Pick<ResolvedOptions, 'timeout_ms' | 'signal' | 'node' | 'tracer'>;

/** The nodes that have all chunks of a file, and the cluster time from which they surely keep them. `file.put` takes both. */
export type FileCopies = readonly [nodes: readonly string[], staged_at: number];

/** The version that is to be replaced, and the fields of the new one for `file.put`. */
export type StagedAppend = readonly [
  version: number,
  root: Buffer,
  size: number,
  sha256: Buffer | null,
  state: Buffer | null,
  ...FileCopies,
];

export class ChunkClient {
  readonly #queries: Queries;
  readonly #readLimiter = new ConcurrencyLimiter(READS_IN_FLIGHT_MAX);
  /** How many files are being read or written. */
  #activeTransfers = 0;
  #isClosed = false;

  constructor(env: Env, settings: { readonly clientId: string; readonly cluster: string }, nodes: readonly string[]) {
    this.#queries = new Queries(env, { ...settings, idleChecks_max: IDLE_SECONDS_MAX });
    this.#queries.links.start(nodes);
  }

  /** A connected node that is not among `others`, if possible the node `wanted`; undefined when there is none. */
  pickNode(preferred: string, excluded: Pick<ReadonlySet<string>, 'has'>): string | undefined {
    const connected = this.#queries.links.all
      .filter((link) => link.isUp && !excluded.has(link.node))
      .map(({ node }) => node);
    return connected.includes(preferred) ? preferred : connected[0];
  }

  /** Calls `run` again while too few nodes are there for it, within the time of the terms. */
  async withRetry<T>({ timeout_ms, signal }: ChunkOptions, run: () => Promise<T>): Promise<T> {
    const deadline_ms = this.#queries.timers.now() + timeout_ms;
    const backoff = new Backoff(this.#queries.random, BACKOFF_MIN_MS, BACKOFF_MAX_MS);
    for (;;) {
      try {
        return await run();
      } catch (error) {
        if (
          !(error instanceof ConcordError) ||
          !RETRYABLE_CODES.has(error.code) ||
          this.#queries.timers.now() >= deadline_ms
        )
          throw error;
      }
      await abortableSleep(this.#queries.timers, backoff.next(), signal);
    }
  }

  /** Resolves when any node can be reached. @throws ConcordError UNREACHABLE, CANCELLED */
  async waitForAnyNode(options: ChunkOptions): Promise<void> {
    await this.#request({ ...options, node: '' }, IDEMPOTENT, (correlation) => ({
      kind: 'chunks_have',
      correlation,
      hashes: [],
    }));
  }

  /** True when two nodes have the chunk, so that any one of them may be lost. In a cluster of one node that one is enough. */
  isReplicated(hash: Buffer, signal: AbortSignal | undefined): Promise<boolean> {
    const connected = this.#queries.links.all.filter(({ isUp }) => isUp);
    let needed = this.#queries.links.members.length === 1 ? 1 : 2;
    let pending = connected.length;
    if (pending < needed) return Promise.resolve(false);
    return new Promise((resolve) => {
      const onResponse = (has: boolean) => {
        pending--;
        if (has) needed--;
        if (needed === 0 || pending < needed) resolve(needed === 0);
      };
      for (const { node } of connected)
        this.#queryChunks(node, [hash], { timeout_ms: PROBE_TIMEOUT_MS, signal, node }).then(
          ([, [has = false]]) => onResponse(has),
          () => onResponse(false),
        );
    });
  }

  /** Has the nodes keep these chunks, also chunks that are added to `hashes` later. Returns a function that ends this. */
  retain(hashes: readonly Buffer[], signal: AbortSignal): () => void {
    const touchTimer = new CallbackTimer(() => {
      void this.#touch(hashes, signal);
      this.#queries.timers.set(touchTimer, TOUCH_INTERVAL_MS);
    });
    this.#queries.timers.set(touchTimer, TOUCH_INTERVAL_MS);
    this.#activeTransfers++;
    let isReleased = false;
    return () => {
      if (!isReleased) this.#activeTransfers--;
      isReleased = true;
      this.#queries.timers.clear(touchTimer);
    };
  }

  /** How many chunks of a file may be read ahead now. */
  get readAhead(): number {
    return Math.max(
      1,
      Math.min(READ_AHEAD_PER_FILE, Math.floor(READ_AHEAD_TOTAL / Math.max(1, this.#activeTransfers))),
    );
  }

  async #touch(hashes: readonly Buffer[], signal: AbortSignal): Promise<void> {
    const { value: batchSize } = FILE_SERVICE.limits.hashes_per_message_max;
    for (const { node } of this.#queries.links.all.filter(({ isUp }) => isUp))
      for (let i = 0; i < hashes.length; i += batchSize)
        await this.#queryChunks(node, hashes.slice(i, i + batchSize), {
          timeout_ms: TRANSFER_TIMEOUT_MS_MIN,
          signal,
          node,
        }).catch(() => {});
  }

  #queryChunks(
    node: string,
    hashes: readonly Buffer[],
    options: ChunkOptions,
  ): Promise<readonly [number, readonly boolean[]]> {
    return this.#requestAt(node, options, (correlation) => ({ kind: 'chunks_have', correlation, hashes: [...hashes] }));
  }

  /** Has `node` keep a chunk, and hand it to a second node. @throws ConcordError, also UNREACHABLE as soon as the connection is lost */
  async write(node: string, hash: Buffer, data: Buffer, options: ChunkOptions): Promise<void> {
    await this.#requestAt(node, forTransfer(options), (correlation) => ({
      kind: 'chunk_write',
      correlation,
      hash,
      data,
      spread: true,
    }));
  }

  /** Reads a chunk, from the node in `terms` or from any. @throws ConcordError NO_COPY */
  read(hash: Buffer, options: ChunkOptions): Promise<CallResponse> {
    const message: QuerySpec['buildMessage'] = (correlation, deadline_ms) =>
      ({ kind: 'chunk_read', correlation, deadline_ms, hash, fetch: true }) as const;
    const send = () => this.#request(forTransfer(options), IDEMPOTENT, message);
    return this.withRetry(options, () => this.#readLimiter.run(send, options.signal));
  }

  /** Has enough nodes keep all chunks of a file. @throws ConcordError TOO_FEW_COPIES, NO_COPY */
  async replicate(root: Buffer, size: number, wanted: 'quorum' | 'all', options: ChunkOptions): Promise<FileCopies> {
    const message: QuerySpec['buildMessage'] = (correlation, deadline_ms) =>
      ({ kind: 'chunks_spread', correlation, deadline_ms, root, size, wanted }) as const;
    const { value } = await this.withRetry(options, () => this.#request(forTransfer(options), IDEMPOTENT, message));
    return value as FileCopies;
  }

  /**
   * Has enough nodes append bytes to a file. Returns null when a node would need all bytes of the file for that, or is of an earlier release. All clients ask
   * the leader of `c`, so that they do not overtake each other. `least`: the newest version that is known. @throws ConcordError TOO_FEW_COPIES, NO_COPY, TOO_BIG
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
    const send = () => {
      const { node = '' } =
        this.#queries.links.get(options.node) ?? this.#queries.links.leaderLink(COORDINATION_GROUP) ?? {};
      return this.#request({ ...forTransfer(options), node }, IDEMPOTENT, message);
    };
    try {
      return (await this.withRetry(options, send)).value as StagedAppend | null;
    } catch (error) {
      if (isUnknownCommand(error)) return null;
      throw error;
    }
  }

  async #requestAt<T>(node: string, options: ChunkOptions, message: QuerySpec['buildMessage']): Promise<T> {
    // With an effect, so that a lost connection ends the question: the caller decides which node to ask next.
    const kind = { hasEffect: true, responseKind: 'answer', group: '' } as const;
    return (await this.#request({ ...options, node }, kind, message)).value as T;
  }

  /** Asks the node in `terms`, and gives up when there is no connection to it. Without a node there, asks any. */
  #request(
    { timeout_ms, signal, node, tracer }: ChunkOptions,
    kind: QueryKind,
    message: QuerySpec['buildMessage'],
  ): Promise<CallResponse> {
    // This may be another attempt after a pause, and all connections may be closed by now: no answer would ever come.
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

/** Waits for `ms`, or until the caller gives up. */
export function abortableSleep(alarms: TimerHeap, ms: number, signal: AbortSignal | undefined): Promise<void> {
  if (signal?.aborted === true) return Promise.resolve();
  return new Promise((resolve) => {
    const end = () => {
      unlisten();
      timer.cancel();
      resolve();
    };
    const timer = alarms.setStrict(ms, end);
    const unlisten = onAbort(signal, end);
  });
}

/** A question that changes nothing, and can be put to one node after the other. */
const IDEMPOTENT = { hasEffect: false, responseKind: 'answer', group: '' } as const;

function forTransfer(options: ChunkOptions): ChunkOptions {
  return { ...options, timeout_ms: Math.max(options.timeout_ms, TRANSFER_TIMEOUT_MS_MIN) };
}
