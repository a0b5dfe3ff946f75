/** Fetches missing or corrupt chunks from other nodes, stores them locally, and passes them to the waiting callers. */
import { ConcordError } from '../../protocol/errors.js';
import { canServe, verdictOf } from '../../protocol/schema/member-verdict.js';
import type { Avoidance } from '../../protocol/schema/node-state.js';
import { hashToBuffer, hashToString } from '../services/files/rows.js';
import { type ChunkHash, formatChunkHash, matchesChunkHash } from './chunks.js';
import type { IncrementalHashes } from './incremental-hashes.js';
import type { LocalChunks } from './local-chunks.js';
import type { ChunkData } from './pack.js';
import type { PeerChunks } from './peer-chunks.js';

export type ChunkCallback = (error: ConcordError | null, data: Buffer | null) => void;

export interface ChunkFetcherHost {
  /** All members, including those that are leaving, because they may have chunks that the others lack. */
  allMembers(): readonly string[];
  /** True if this node has a link to the member, besides the connection for chunks. */
  isConnected(node: string): boolean;
  avoidanceOf(node: string): Avoidance | undefined;
}

export class ChunkFetcher {
  fetchedChunks = 0;
  fetchedBytes = 0;
  readonly #local: LocalChunks;
  readonly #peers: PeerChunks;
  readonly #host: ChunkFetcherHost;
  readonly #callbacksByChunk = new Map<ChunkHash, ChunkCallback[]>();
  readonly #hashes: IncrementalHashes;

  constructor(local: LocalChunks, peers: PeerChunks, hashes: IncrementalHashes, host: ChunkFetcherHost) {
    this.#hashes = hashes;
    this.#local = local;
    this.#peers = peers;
    this.#host = host;
  }

  /** Reads a chunk from the local store, or fetches it from another node. */
  read(chunk: ChunkHash, done: ChunkCallback): void {
    this.#local.read(chunk, (data) => {
      if (data === null) this.fetch(chunk, done);
      else done(null, data);
    });
  }

  /** Fetches a chunk from another node. Calls `done` once the chunk is durable locally, or on failure. */
  fetch(chunk: ChunkHash, done: ChunkCallback): void {
    const waiting = this.#callbacksByChunk.get(chunk);
    if (waiting !== undefined) {
      waiting.push(done);
      return;
    }
    this.#callbacksByChunk.set(chunk, [done]);
    this.#fetchFromAny(chunk, this.#sourcesFor(chunk));
  }

  /** Fetches a chunk that no reader is waiting for. For an appended chunk, only the new bytes are transferred. */
  fetchIncrementally(chunk: ChunkHash, done: (error: ConcordError | null) => void): void {
    const [node] = this.#sourcesFor(chunk);
    const fetchWhole = () => this.fetch(chunk, done);
    if (node === undefined) fetchWhole();
    else
      this.#fetchPiece(node, chunk, (bytes) => {
        const { prefix, data } = bytes ?? {};
        if (bytes === null || prefix === null || prefix === undefined) {
          if (data !== undefined && matchesChunkHash(chunk, data))
            this.#storePiece({ chunk, data, prefix: null }, done);
          else fetchWhole();
          return;
        }
        const appendPiece = () =>
          this.#hashes.hashAppended(prefix, bytes.data, (hash) => {
            if (hash === chunk)
              this.#storePiece(bytes, (error) => (error?.code === 'NO_COPY' ? fetchWhole() : done(error)));
            else fetchWhole();
          });
        this.#local.store.has(prefix.parent, (hasParent) => {
          if (hasParent) appendPiece();
          else this.fetchIncrementally(prefix.parent, (error) => (error === null ? appendPiece() : done(error)));
        });
      });
  }

  #storePiece(bytes: ChunkData, done: (error: ConcordError | null) => void): void {
    this.fetchedChunks++;
    this.fetchedBytes += bytes.data.length;
    this.#local.write(bytes, done, true);
  }

  /** Fetches only the bytes that a node stores under the chunk's own hash: the whole chunk, or its appended bytes. */
  #fetchPiece(node: string, chunk: ChunkHash, done: (bytes: ChunkData | null) => void): void {
    const createRequest = (correlation: number) =>
      ({ kind: 'chunk_piece', correlation, hash: hashToBuffer(chunk) }) as const;
    this.#peers.request(node, createRequest, (error, value) => {
      const [before, kept, data] = Array.isArray(value) ? value : [];
      if (error !== null || !Buffer.isBuffer(data)) done(null);
      else
        done({
          chunk,
          data,
          prefix: Buffer.isBuffer(before) ? { parent: hashToString(before), parentBytes: Number(kept) } : null,
        });
    });
  }

  /** Returns the sources of a chunk, usable ones first. The order depends on the chunk, to balance the load. */
  #sourcesFor(chunk: ChunkHash): string[] {
    const judge = (node: string) =>
      verdictOf({ isDown: !this.#peers.isUp(node), avoidance: this.#host.avoidanceOf(node) });
    const connected = this.#host.allMembers().filter((node) => canServe(judge(node)));
    // A connection for chunks also comes up on a path that loses large packets, on which this node refuses a link.
    const usable = connected.filter((node) => judge(node) === 'usable' && this.#host.isConnected(node));
    const first = chunk.charCodeAt(0) % Math.max(1, usable.length);
    return [...usable.slice(first), ...usable.slice(0, first), ...connected.filter((node) => !usable.includes(node))];
  }

  #fetchFromAny(chunk: ChunkHash, nodes: readonly string[]): void {
    const [node, ...remaining] = nodes;
    if (node === undefined) {
      this.#finishFetch(
        chunk,
        new ConcordError('NO_COPY', `no reachable node has file chunk ${formatChunkHash(chunk)}`),
        null,
      );
      return;
    }
    const createRequest = (correlation: number, deadline_ms: number) =>
      ({ kind: 'chunk_read', correlation, deadline_ms, hash: hashToBuffer(chunk), fetch: false }) as const;
    this.#peers.request(node, createRequest, (error, value) => {
      if (error !== null || !Buffer.isBuffer(value) || !matchesChunkHash(chunk, value)) {
        this.#fetchFromAny(chunk, remaining);
        return;
      }
      this.fetchedChunks++;
      this.fetchedBytes += value.length;
      // Callers receive the chunk even if it could not be stored locally.
      this.#local.write(
        { chunk, data: value, prefix: null },
        (writeError) => this.#finishFetch(chunk, writeError, value),
        true,
      );
    });
  }

  #finishFetch(chunk: ChunkHash, error: ConcordError | null, data: Buffer | null): void {
    const waiting = this.#callbacksByChunk.get(chunk) ?? [];
    this.#callbacksByChunk.delete(chunk);
    for (const done of waiting) done(error, data);
  }
}
