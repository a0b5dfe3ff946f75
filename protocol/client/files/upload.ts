/** Sends the bytes of a file to the nodes. Each chunk stays in memory until two nodes have it, so that any one node may be lost meanwhile. */
import { createHash } from 'node:crypto';
import { ConcordError, type ErrorCode } from '../../errors.js';
import { FILES } from '../../services/files.js';
import { cancelled, onAbort } from '../session/abort.js';
import { CHUNK_BYTES, cut, hashOf, rootOf, until } from './chunks.js';
import type { ChunkNodes, ChunkTerms } from './nodes.js';
import { GrowingHash } from './sha256.js';

/** Chunks that are sent at a time. */
const TOGETHER_MAX = 8;
/** A shorter chunk is sent at once: to ask first whether two nodes have it would take longer. */
const ASKED_BYTES_MIN = 16_384;
const FILE_BYTES_MAX = FILES.limits.file_bytes_max.value;

/** After these refusals another node may take the chunk. */
const ELSEWHERE: ReadonlySet<ErrorCode> = new Set([
  'UNREACHABLE',
  'STOPPING',
  'NO_SPACE',
  'TOO_FEW_COPIES',
  'DEADLINE',
  'TIMEOUT',
]);

/** The hash over all chunks of a file. */
export interface WholeHash {
  add(chunk: Buffer): void;
  end(): { readonly sha256: Buffer; readonly state: Buffer | null };
}

/** The hash over a file that is written in one go. */
export function plainHash(): WholeHash {
  const hash = createHash('sha256');
  return { add: (chunk) => void hash.update(chunk), end: () => ({ sha256: hash.digest(), state: null }) };
}

/** The hash over a file that grows. Its state after the last whole chunk is saved: the next append goes on from there. */
export function growingHash(hash = new GrowingHash()): WholeHash {
  let { state } = hash;
  return {
    add(chunk) {
      hash.add(chunk);
      if (chunk.length === CHUNK_BYTES) state = hash.state;
    },
    end: () => ({ sha256: hash.digest(), state }),
  };
}

/** A file whose bytes are on the nodes, and whose name is not yet. */
export interface Staged {
  readonly root: Buffer;
  readonly hashes: readonly Buffer[];
  readonly size: number;
  /** null when `root` is this hash. */
  readonly sha256: Buffer | null;
  readonly state: Buffer | null;
}

export class Upload {
  readonly #nodes: ChunkNodes;
  readonly #terms: ChunkTerms;
  readonly #whole: WholeHash;
  readonly #hashes: Buffer[];
  readonly #progress: (bytes: number) => void;
  readonly #stop = new AbortController();
  /** Nodes that refuse to take chunks, and why. */
  readonly #refusals = new Map<string, ConcordError>();
  #sent = 0;

  /** `before`: the first chunks of the file. The nodes have them already, and `whole` has counted them in. */
  constructor(
    nodes: ChunkNodes,
    terms: ChunkTerms,
    whole: WholeHash,
    before: readonly Buffer[],
    progress: (bytes: number) => void,
  ) {
    this.#nodes = nodes;
    this.#terms = terms;
    this.#whole = whole;
    this.#hashes = [...before];
    this.#progress = progress;
  }

  /** Sends all pieces. @throws ConcordError, or the error of the source */
  async send(pieces: AsyncIterable<unknown>): Promise<Staged> {
    const { signal } = this.#terms;
    const under = new Set<Promise<void>>();
    const failures: unknown[] = [];
    const fail = (error: unknown) => {
      failures.push(error);
      this.#stop.abort();
    };
    const send = async (hash: Buffer, chunk: Buffer, sent: () => void) => {
      while (under.size >= TOGETHER_MAX) await Promise.race(under);
      const one: Promise<void> = this.#keep(hash, chunk)
        .then(sent)
        .catch(fail)
        .finally(() => under.delete(one));
      under.add(one);
    };
    const giveUp = () => fail(cancelled('the upload was cancelled before the file was stored'));
    const unlisten = onAbort(signal, giveUp);
    if (signal?.aborted === true) giveUp();
    const release = this.#nodes.hold(this.#hashes, this.#stop.signal);
    let size = this.#hashes.length * CHUNK_BYTES;
    try {
      for await (const chunk of cut(until(this.#stop.signal, pieces))) {
        size += chunk.length;
        if (size > FILE_BYTES_MAX) throw tooBig('more than that');
        const hash = hashOf(chunk);
        this.#hashes.push(hash);
        this.#whole.add(chunk);
        await send(hash, chunk, () => {
          this.#sent += chunk.length;
          this.#progress(this.#sent);
        });
      }
      const { root, index } = rootOf(this.#hashes);
      // The index is no part of the file, so it does not count as progress.
      if (index !== null) await send(root, index, () => {});
      await Promise.all(under);
      const isShort = index === null;
      const { sha256, state } = this.#whole.end();
      if (failures.length === 0)
        return { root, hashes: this.#hashes, size, sha256: isShort ? null : sha256, state: isShort ? null : state };
    } catch (error) {
      fail(error);
    } finally {
      unlisten();
      release();
    }
    // The first failure has caused the others.
    throw harmless(failures[0]);
  }

  async #keep(hash: Buffer, data: Buffer): Promise<void> {
    const terms = { ...this.#terms, signal: this.#stop.signal };
    await this.#nodes.persist(terms, () => this.#place(hash, data, terms));
  }

  /** Has any two nodes keep a chunk. */
  async #place(hash: Buffer, data: Buffer, terms: ChunkTerms): Promise<void> {
    const nodes = this.#nodes;
    for (let isSure = data.length < ASKED_BYTES_MIN; ; isSure = false) {
      if (!isSure && (await nodes.twoHave(hash, terms.signal))) return;
      const node = nodes.pick(terms.node, this.#refusals);
      if (node === undefined) {
        const [refusal] = this.#refusals.values();
        // The next attempt may ask each of them again.
        this.#refusals.clear();
        if (refusal !== undefined) throw refusal;
        await nodes.some(terms);
        continue;
      }
      try {
        await nodes.write(node, hash, data, terms);
        return;
      } catch (error) {
        if (!(error instanceof ConcordError) || !ELSEWHERE.has(error.code)) throw error;
        // A lost connection may come back. A node that has refused would refuse again.
        if (error.code !== 'UNREACHABLE') this.#refusals.set(node, error);
      }
    }
  }
}

/** The error, made definite: chunks alone are no file, so nothing was put. */
function harmless(error: unknown): unknown {
  if (!(error instanceof ConcordError) || error.definite) return error;
  const { code, message, details } = error;
  if (code === 'CLOSED')
    return new ConcordError(code, 'the client was closed before the file was stored', { definite: true });
  return new ConcordError(code === 'TIMEOUT' ? 'DEADLINE' : code, message, { definite: true, details });
}

/** `has`: the size of the file, for the message. */
export function tooBig(has: string): ConcordError {
  return new ConcordError(
    'TOO_BIG',
    `the maximum file size is ${FILE_BYTES_MAX / 2 ** 30} GiB, and this file has ${has}`,
  );
}
