/** Appends bytes to files. The nodes can append a few bytes by themselves. Otherwise the client reads the last chunk and sends it again, with the new bytes. */
import { ConcordError } from '../../errors.js';
import { Backoff } from '../links/backoff.js';
import type { ClusterConnection } from '../session/connection.js';
import { begun, CHUNK_BYTES } from './chunks.js';
import { Line } from './line.js';
import { type FoundFile, type Naming, type Order, SPREADS_MAX } from './naming.js';
import { type ChunkNodes, type ChunkTerms, pause } from './nodes.js';
import { GrowingHash } from './sha256.js';
import { fetch, fetchAll, hashesOf } from './stream.js';
import type { StoredFile } from './types.js';
import { growingHash, Upload, type WholeHash } from './upload.js';

/** Pauses between attempts to append to a file that others write too, ms. */
const PAUSE_FIRST_MS = 5;
const PAUSE_LAST_MS = 500;

/** The file before the new bytes: whole chunks that stay, and the bytes behind them. */
interface Beginning {
  readonly hashes: readonly Buffer[];
  readonly rest: Buffer;
  readonly whole: WholeHash;
}

/** New bytes that are on the nodes, but not in the file: another client was faster. They stand in these chunks, behind the first `skipped` bytes. */
interface Overtaken {
  readonly hashes: readonly Buffer[];
  readonly skipped: number;
  readonly error: ConcordError;
}

export class Appending {
  readonly #connection: ClusterConnection;
  readonly #nodes: () => ChunkNodes;
  readonly #naming: Naming;
  /** By path: calls of this client that append to the same file take turns. */
  readonly #lines = new Map<string, Line>();

  constructor(connection: ClusterConnection, nodes: () => ChunkNodes, naming: Naming) {
    this.#connection = connection;
    this.#nodes = nodes;
    this.#naming = naming;
  }

  async append(order: Order, pieces: AsyncIterable<unknown>): Promise<StoredFile> {
    const { first, others } = await begun(pieces, order.terms.signal);
    const isShort = first.length > 0 && first.length < CHUNK_BYTES;
    const stored = isShort ? await this.#inTurn(order, () => this.#short(order, first)) : null;
    return stored ?? (await this.#long(order, behind(first, others)));
  }

  async #inTurn<T>({ path, terms }: Order, work: () => Promise<T>): Promise<T> {
    const line = this.#lines.get(path) ?? new Line(1);
    this.#lines.set(path, line);
    try {
      return await line.take(work, terms.signal);
    } finally {
      if (line.empty) this.#lines.delete(path);
    }
  }

  /** Has the nodes append: only the new bytes travel. Returns null when the nodes cannot do it. */
  async #short(order: Order, data: Buffer): Promise<StoredFile | null> {
    const { path, copies, terms, total, options } = order;
    const again = this.#pauses(terms);
    let spreads = 0;
    for (let least = 0; ; await again()) {
      const grown = await this.#nodes().append(path, data, least, copies, terms);
      if (grown === null) return null;
      const [version, root, size, sha256, state, ...spread] = grown;
      if (least === 0) options.onProgress?.({ bytes: data.length, total });
      try {
        return await this.#naming.put(order, { root, size, sha256, state }, spread, version);
      } catch (error) {
        // Another client was faster, by way of another node. Append behind its bytes.
        const isConflict = error instanceof ConcordError && error.code === 'CONFLICT';
        const isStale = error instanceof ConcordError && error.code === 'RESTAGE' && ++spreads < SPREADS_MAX;
        if (!isConflict && !isStale) throw error;
        least = Math.max(least, Number(error.details['version'] ?? 0));
      }
    }
  }

  /** Sends the last chunk again, with the new bytes. */
  async #long(order: Order, pieces: AsyncIterable<unknown>): Promise<StoredFile> {
    const { options, total } = order;
    const first = await this.#send(order, pieces, (bytes) => options.onProgress?.({ bytes, total }));
    if ('path' in first) return first;
    // All new bytes are on the nodes by now, so this does not hold up other calls for long.
    return this.#inTurn(order, () => this.#goOn(order, first));
  }

  /** Another client was faster. The new bytes are on the nodes: they are read from there, and go behind the present end of the file. */
  async #goOn(order: Order, first: Overtaken): Promise<StoredFile> {
    const { alarms } = this.#connection;
    const { terms } = order;
    const again = this.#pauses(terms);
    const until_ms = alarms.now() + terms.timeout_ms;
    for (let last = first; ; await again()) {
      const next = await this.#send(order, this.#bytes(last, terms), () => {});
      if ('path' in next) return next;
      if (alarms.now() > until_ms) throw next.error;
      last = next;
    }
  }

  async #send(
    order: Order,
    pieces: AsyncIterable<unknown>,
    tell: (bytes: number) => void,
  ): Promise<StoredFile | Overtaken> {
    const { path, terms, options } = order;
    const row = await this.#naming.find(path, 0, options);
    const [version = 0] = row ?? [];
    const { hashes, rest, whole } = await this.#beginning(row, terms);
    // The first bytes that are sent are those of the old end of the file.
    const sent = (bytes: number) => tell(Math.max(0, bytes - rest.length));
    const staged = await new Upload(this.#nodes(), terms, whole, hashes, sent).send(behind(rest, pieces));
    try {
      return await this.#naming.commit(order, staged, version);
    } catch (error) {
      if (!(error instanceof ConcordError) || error.code !== 'CONFLICT') throw error;
      return { hashes: staged.hashes.slice(hashes.length), skipped: rest.length, error };
    }
  }

  #pauses({ signal }: ChunkTerms): () => Promise<void> {
    const { alarms, random } = this.#connection;
    const pauses = new Backoff(random, PAUSE_FIRST_MS, PAUSE_LAST_MS);
    return () => pause(alarms, pauses.next(), signal);
  }

  async #beginning(row: FoundFile | undefined, terms: ChunkTerms): Promise<Beginning> {
    const nodes = this.#nodes();
    const all = row === undefined ? [] : await hashesOf(nodes, row, terms);
    const [, , size = 0, , state = null] = row ?? [];
    const hashes = all.slice(0, Math.floor(size / CHUNK_BYTES));
    const [last] = all.slice(hashes.length);
    const rest = last === undefined ? Buffer.alloc(0) : (await fetch(nodes, last, terms)).bytes;

    if (state !== null)
      return { hashes, rest, whole: growingHash(new GrowingHash(state, hashes.length * CHUNK_BYTES)) };
    const whole = growingHash();
    for await (const { bytes } of fetchAll(nodes, hashes, terms)) whole.add(bytes);
    return { hashes, rest, whole };
  }

  /** The new bytes, read back from the nodes. */
  async *#bytes({ hashes, skipped }: Overtaken, terms: ChunkTerms): AsyncGenerator<Buffer> {
    let left = skipped;
    for await (const { bytes } of fetchAll(this.#nodes(), hashes, terms)) {
      yield bytes.subarray(left);
      left = 0;
    }
  }
}

async function* behind(first: Buffer, more: AsyncIterable<unknown>): AsyncGenerator<unknown> {
  yield first;
  yield* more;
}
