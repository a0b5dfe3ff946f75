/** Fetches chunks that are missing or have rotted here from another node, stores them, and hands them to the callers that asked. */
import { ConcordError } from '../../protocol/errors.js';
import { hashBytes, hashText } from '../services/files/rows.js';
import { type ChunkName, isChunk, shown } from './chunks.js';
import type { Growing } from './growing.js';
import type { Others } from './others.js';
import type { OwnChunks } from './own-chunks.js';
import type { Bytes } from './pack.js';

/** Gets a chunk that was fetched, or the reason why it could not be. */
export type Fetched = (error: ConcordError | null, data: Buffer | null) => void;

export class Fetching {
  /** Chunks fetched from other nodes, and their bytes. */
  chunks = 0;
  bytes = 0;
  readonly #own: OwnChunks;
  readonly #others: Others;
  /** Nodes that may have chunks. */
  readonly #members: () => readonly string[];
  /** Chunks that are being fetched, with the requests that wait for them. */
  readonly #underWay = new Map<ChunkName, Fetched[]>();
  readonly #growing: Growing;

  constructor(own: OwnChunks, others: Others, growing: Growing, members: () => readonly string[]) {
    this.#growing = growing;
    this.#own = own;
    this.#others = others;
    this.#members = members;
  }

  /** The bytes of a chunk, from this node or another one. */
  read(chunk: ChunkName, done: Fetched): void {
    this.#own.read(chunk, (data) => {
      if (data === null) this.fetch(chunk, done);
      else done(null, data);
    });
  }

  /** Fetches a chunk from another node. `done` is called when the chunk is durable here, or cannot be stored. */
  fetch(chunk: ChunkName, done: Fetched): void {
    const waiting = this.#underWay.get(chunk);
    if (waiting !== undefined) {
      waiting.push(done);
      return;
    }
    this.#underWay.set(chunk, [done]);
    this.#ask(chunk, this.#nodesFor(chunk));
  }

  /** Fetches a chunk that nobody is waiting to read. When it has grown out of a chunk that is here, only the new bytes travel. */
  complete(chunk: ChunkName, done: (error: ConcordError | null) => void): void {
    const [node] = this.#nodesFor(chunk);
    const whole = () => this.fetch(chunk, done);
    if (node === undefined) whole();
    else
      this.#piece(node, chunk, (bytes) => {
        const { growth, data } = bytes ?? {};
        if (bytes === null || growth === null || growth === undefined) {
          if (data !== undefined && isChunk(chunk, data)) this.#keep({ chunk, data, growth: null }, done);
          else whole();
          return;
        }
        const grow = () =>
          this.#growing.nameOf(growth, bytes.data, (name) => {
            if (name === chunk) this.#keep(bytes, (error) => (error?.code === 'NO_COPY' ? whole() : done(error)));
            else whole();
          });
        this.#own.store.has(growth.before, (has) => {
          if (has) grow();
          else this.complete(growth.before, (error) => (error === null ? grow() : done(error)));
        });
      });
  }

  #keep(bytes: Bytes, done: (error: ConcordError | null) => void): void {
    this.chunks++;
    this.bytes += bytes.data.length;
    this.#own.write(bytes, done);
  }

  /** The bytes that a node has on its disk under the name of a chunk. */
  #piece(node: string, chunk: ChunkName, done: (bytes: Bytes | null) => void): void {
    const message = (correlation: number) => ({ kind: 'chunk_piece', correlation, hash: hashBytes(chunk) }) as const;
    this.#others.ask(node, message, (error, value) => {
      const [before, kept, data] = Array.isArray(value) ? value : [];
      if (error !== null || !Buffer.isBuffer(data)) done(null);
      else
        done({
          chunk,
          data,
          growth: Buffer.isBuffer(before) ? { before: hashText(before), kept: Number(kept) } : null,
        });
    });
  }

  /** Nodes that can be asked for a chunk. Which one comes first depends on the chunk, to spread the load. */
  #nodesFor(chunk: ChunkName): string[] {
    const up = this.#members().filter((node) => this.#others.isUp(node));
    const first = chunk.charCodeAt(0) % Math.max(1, up.length);
    return [...up.slice(first), ...up.slice(0, first)];
  }

  #ask(chunk: ChunkName, nodes: readonly string[]): void {
    const [node, ...left] = nodes;
    if (node === undefined) {
      this.#end(chunk, new ConcordError('NO_COPY', `no reachable node has file chunk ${shown(chunk)}`), null);
      return;
    }
    const message = (correlation: number, deadline_ms: number) =>
      ({ kind: 'chunk_read', correlation, deadline_ms, hash: hashBytes(chunk), fetch: false }) as const;
    this.#others.ask(node, message, (error, value) => {
      if (error !== null || !Buffer.isBuffer(value) || !isChunk(chunk, value)) {
        this.#ask(chunk, left);
        return;
      }
      this.chunks++;
      this.bytes += value.length;
      // Callers get the chunk even when it could not be stored here.
      this.#own.write({ chunk, data: value, growth: null }, (failed) => this.#end(chunk, failed, value));
    });
  }

  #end(chunk: ChunkName, error: ConcordError | null, data: Buffer | null): void {
    const waiting = this.#underWay.get(chunk) ?? [];
    this.#underWay.delete(chunk);
    for (const done of waiting) done(error, data);
  }
}
