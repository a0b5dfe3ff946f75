/**
 * Appends to a file: works out which chunks the new version has, and its hashes. As long as this node remembers the state of the old hashes, only the appended
 * bytes are read, hashed, stored and sent to other nodes.
 */
import { ResumableSha256 } from '../../protocol/client/files/sha256.js';
import { ConcordError } from '../../protocol/errors.js';
import { LruCache } from '../../protocol/maps.js';
import { HASH_BYTES } from '../../protocol/services/files.js';
import { hashBytes, hashText, type Version } from '../services/files/rows.js';
import { CHUNK_BYTES, type ChunkName, hasIndex, nameOf, namesIn } from './chunks.js';
import type { Fetching } from './fetching.js';
import type { Growing } from './growing.js';
import type { Bytes } from './pack.js';

/** Files whose hash state is remembered. */
const WHOLES_MAX = 1000;

/** The version that an append makes. */
export interface Appended {
  readonly root: ChunkName;
  readonly size: number;
  /** '' when the root is the SHA-256 of the file already. */
  readonly sha256: string;
  readonly hashState: string;
  /** All chunks of the file, its index among them. */
  readonly chunks: readonly ChunkName[];
  /** The chunks that are new. */
  readonly made: readonly Bytes[];
}

/** `appended` and `error` both null: the hash can be told only from all bytes of the file. */
type Done = (error: ConcordError | null, appended: Appended | null) => void;

/** The version that is appended to. */
interface Before {
  readonly root: ChunkName;
  readonly size: number;
  readonly hashState: string;
  /** `end`: bytes of the last chunk when it is not full, else 0. `full`: the hashes of the full chunks. `last`: the hash of the chunk that is not full. */
  readonly end: number;
  readonly full: Buffer;
  readonly last: ChunkName;
}

export class Appending {
  readonly #fetching: Fetching;
  readonly #growing: Growing;
  /** By root, the hash state over all bytes of a file of several chunks. */
  readonly #wholes = new LruCache<ResumableSha256>(WHOLES_MAX);

  constructor(fetching: Fetching, growing: Growing) {
    this.#fetching = fetching;
    this.#growing = growing;
  }

  /** The file with `data` appended to `version`; undefined: there is no file yet. */
  append(version: Version | undefined, data: Buffer, done: Done): void {
    this.#look(version, (error, before) => {
      if (before === null) return done(error, null);
      const size = before.size + data.length;
      const first = data.subarray(0, CHUNK_BYTES - before.end);
      const second = data.subarray(first.length);
      this.#grow(before, first, (chunk) => {
        if (chunk === null)
          done(new ConcordError('NO_COPY', "cannot append: no reachable node has the file's last chunk"), null);
        else if (!hasIndex(size)) {
          const { chunk: root } = chunk;
          done(null, { root, size, sha256: '', hashState: '', chunks: [root], made: [chunk] });
        } else
          this.#hash(before, (failed, hash) => {
            const chunks = second.length === 0 ? [chunk] : [chunk, whole(second)];
            if (hash === null) done(failed, null);
            else done(null, this.#long(before, size, chunks, hash, [first, second]));
          });
      });
    });
  }

  #look(version: Version | undefined, done: (error: ConcordError | null, before: Before | null) => void): void {
    const { root, size, hashState } = version ?? { root: '', size: 0, hashState: '' };
    const tell = (list: Buffer) => {
      const full = list.subarray(0, Math.floor(size / CHUNK_BYTES) * HASH_BYTES);
      done(null, { root, size, hashState, end: size % CHUNK_BYTES, full, last: hashText(list.subarray(full.length)) });
    };
    if (size === 0) tell(Buffer.alloc(0));
    else if (!hasIndex(size)) tell(hashBytes(root));
    else
      this.#fetching.read(root, (error, index) => {
        if (index === null) done(error, null);
        else tell(index);
      });
  }

  /** Appends to the last chunk, or begins another one behind it. */
  #grow({ last, end }: Before, data: Buffer, done: (chunk: Bytes | null) => void): void {
    const growth = { before: last, kept: end };
    if (end === 0) done(whole(data));
    else this.#growing.nameOf(growth, data, (chunk) => done(chunk === null ? null : { chunk, data, growth }));
  }

  /** The hash over all bytes of the version that is appended to. */
  #hash(
    { root, size, hashState, end, last }: Before,
    done: (error: ConcordError | null, hash: ResumableSha256 | null) => void,
  ): void {
    const known = this.#wholes.get(root);
    const isLong = hasIndex(size);
    if (known !== undefined) done(null, known.copy());
    else if (isLong && hashState === '') done(null, null);
    else {
      const hash = isLong ? new ResumableSha256(hashBytes(hashState), size - end) : new ResumableSha256();
      const rest = isLong ? last : root;
      if (rest === '') done(null, hash);
      else
        this.#fetching.read(rest, (error, data) => {
          if (data !== null) hash.add(data);
          done(error, data === null ? null : hash);
        });
    }
  }

  /** The result for a file of several chunks: its last chunks are new, and so is its index. */
  #long(
    before: Before,
    size: number,
    last: readonly Bytes[],
    hash: ResumableSha256,
    [first, second]: readonly [Buffer, Buffer],
  ): Appended {
    // The stored hash state covers the full chunks only.
    let hashState = before.end === 0 ? hashText(hash.state) : before.hashState;
    hash.add(first);
    if (before.end + first.length === CHUNK_BYTES) hashState = hashText(hash.state);
    hash.add(second);
    const names = Buffer.concat(last.map(({ chunk }) => hashBytes(chunk)));
    const index = Buffer.concat([before.full, names]);
    const root = nameOf(index);
    const growth = hasIndex(before.size) ? { before: before.root, kept: before.full.length } : null;
    this.#wholes.set(root, hash);
    return {
      root,
      size,
      sha256: hashText(hash.digest()),
      hashState,
      chunks: [root, ...namesIn(index)],
      made: [...last, { chunk: root, data: growth === null ? index : names, growth }],
    };
  }
}

/** A chunk that has not grown out of another one. */
function whole(data: Buffer): Bytes {
  return { chunk: nameOf(data), data, growth: null };
}
