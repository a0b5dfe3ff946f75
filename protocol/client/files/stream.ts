/** Reads files: some chunks ahead of the program. */
import { Readable } from 'node:stream';
import { ConcordError } from '../../errors.js';
import { cancelled, onAbort } from '../session/abort.js';
import { CHUNK_BYTES, hashesIn, hashOf } from './chunks.js';
import type { FoundFile } from './naming.js';
import type { ChunkNodes, ChunkTerms } from './nodes.js';
import type { FileInfo, FileStream } from './types.js';

/** A chunk, and the node that gave it. */
export interface Given {
  readonly bytes: Buffer;
  readonly node: string;
}

export async function fetch(nodes: ChunkNodes, hash: Buffer, terms: ChunkTerms): Promise<Given> {
  const { value, node } = await nodes.read(hash, terms);
  if (Buffer.isBuffer(value) && hashOf(value).equals(hash)) return { bytes: value, node };
  throw new ConcordError('NO_COPY', `node ${node} returned a corrupt file chunk: its checksum does not match`);
}

/** The hashes of the chunks of a file. */
export async function hashesOf(
  nodes: ChunkNodes,
  [, root, size]: FoundFile,
  terms: ChunkTerms,
): Promise<readonly Buffer[]> {
  if (size === 0) return [];
  if (size <= CHUNK_BYTES) return [root];
  return hashesIn((await fetch(nodes, root, terms)).bytes, size);
}

/** Reads all of these chunks, and returns them in order. */
export async function* fetchAll(
  nodes: ChunkNodes,
  hashes: readonly Buffer[],
  terms: ChunkTerms,
): AsyncGenerator<Given, void, undefined> {
  const under: Promise<Given>[] = [];
  for (let next = 0; next < hashes.length || under.length > 0; ) {
    for (; under.length < nodes.ahead && next < hashes.length; next++) {
      const given = fetch(nodes, hashes[next] as Buffer, terms);
      // The `await` below throws the error. After the first failure nobody awaits the other chunks.
      given.catch(() => {});
      under.push(given);
    }
    yield (await under.shift()) as Given;
  }
}

/** The file that a stream reads. */
export interface Found {
  readonly file: FileInfo;
  readonly chunks: AsyncIterator<Given>;
}

export class ChunkStream extends Readable implements FileStream {
  readonly file: Promise<FileInfo>;
  readonly #found: Promise<Found>;
  readonly #stop = new AbortController();
  readonly #unlisten: () => void;
  #node = '';

  /** `find` gets a signal that is aborted when the stream ends. */
  constructor(find: (signal: AbortSignal) => Promise<Found>, signal: AbortSignal | undefined) {
    super();
    const giveUp = () => this.destroy(cancelled('the download was cancelled before the end of the file'));
    this.#unlisten = onAbort(signal, giveUp);
    this.#found = find(this.#stop.signal);
    this.file = this.#found.then(({ file }) => file);
    // The stream fails with the same error, so nobody has to wait for this promise.
    this.file.catch(() => {});
    if (signal?.aborted === true) giveUp();
  }

  get node(): string {
    return this.#node;
  }

  override _read(): void {
    this.#next().then(
      (bytes) => this.push(bytes),
      (error: Error) => this.destroy(error),
    );
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.#unlisten();
    this.#stop.abort();
    done(error);
  }

  async #next(): Promise<Buffer | null> {
    const { chunks } = await this.#found;
    const { value, done } = await chunks.next();
    if (done === true) return null;
    this.#node = value.node;
    return value.bytes;
  }
}
