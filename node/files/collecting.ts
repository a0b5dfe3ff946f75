/**
 * Removes chunks that no file has. A round first notes the chunks of every version, oldest first; versions made meanwhile have greater numbers, so they are
 * noted too. A version made after that consists of noted chunks, or of chunks that were sent a short time ago: those are kept anyway, provided the round ends
 * in time.
 */
import type { Files } from '../services/files/files.js';
import type { Version } from '../services/files/rows.js';
import { someAtATime } from '../world/done.js';
import { chunksIn, hasIndex } from './chunks.js';
import { HashFilter } from './hash-filter.js';
import type { OwnChunks } from './own-chunks.js';
import { ABSENCE_SHARE } from './settings.js';
import type { Touched } from './touched.js';

/** Versions that are noted in one turn, and chunks that are checked in one turn. */
const VERSIONS_MAX = 1000;
const CHUNKS_MAX = 2000;
/** Filter bits for each chunk. One unneeded chunk in 400 is taken for a needed one; in the next round it is another one. */
const BITS_EACH = 16;
const BITS_MIN = 1 << 16;
const BITS_MAX = 2 ** 28;

export interface CollectingHost {
  names(): Files | null;
  /** Cluster time as of the last entry that was applied here, ms. */
  time(): number;
  defer(task: () => void): void;
}

export class Collecting {
  /** Chunks that were removed since the start. */
  removed = 0;
  readonly #host: CollectingHost;
  readonly #own: OwnChunks;
  readonly #touched: Touched;
  /** Longest duration of a round, in cluster time, ms: a file that is put meanwhile may have chunks whose time to stay ends soon after. */
  readonly #time_ms_max: number;
  #times = 0;

  /** `keep_ms`: how long a chunk stays after it was touched. A file has to be put within half of that. */
  constructor(host: CollectingHost, own: OwnChunks, touched: Touched, keep_ms: number) {
    this.#host = host;
    this.#own = own;
    this.#touched = touched;
    this.#time_ms_max = keep_ms * (1 / 2 - ABSENCE_SHARE);
  }

  /**
   * Removes the chunks that nobody needs. `done` gets the number of chunks that no file has, including those that still have to stay for a while; null when not
   * all chunks could be checked, for example because the index of a file is missing here.
   */
  run(done: (unneeded: number | null) => void): void {
    const until = this.#host.time() + this.#time_ms_max;
    this.#note((noted) => {
      if (noted === null) done(null);
      else this.#sweep(noted, until, done);
    });
  }

  /** Notes the chunks of all versions; null when an index cannot be read. */
  #note(done: (noted: HashFilter | null) => void): void {
    const chunks = this.#host.names()?.chunks ?? 0;
    const bits = 2 ** Math.ceil(Math.log2(Math.max(BITS_MIN, chunks * BITS_EACH)));
    const noted = new HashFilter(Math.min(BITS_MAX, bits), this.#times++ % 8);
    const go = (from: number) => {
      const names = this.#host.names();
      if (names === null) return done(null);
      const long: Version[] = [];
      let last = from;
      let count = 0;
      for (const version of names.behind(from)) {
        noted.add(version.root);
        if (hasIndex(version.size)) long.push(version);
        last = version.number;
        if (++count === VERSIONS_MAX) break;
      }
      someAtATime(
        long,
        1,
        (version, over: (error: 'no index' | null) => void) => this.#noteChunks(version, noted, over),
        (error) => {
          if (error !== null) done(null);
          else if (count === 0) done(noted);
          else this.#host.defer(() => go(last));
        },
      );
    };
    go(0);
  }

  #noteChunks({ root, size, number }: Version, noted: HashFilter, done: (error: 'no index' | null) => void): void {
    this.#own.read(root, (index) => {
      const chunks = index && chunksIn(index, size);
      for (const chunk of chunks ?? []) noted.add(chunk);
      // An unreadable index does not matter if its version was forgotten meanwhile.
      done(chunks === null && this.#host.names()?.version(number) !== undefined ? 'no index' : null);
    });
  }

  /** Removes chunks that were not noted, some in each turn. Gives up at the cluster time `until`. */
  #sweep(noted: HashFilter, until: number, done: (unneeded: number | null) => void): void {
    const { store } = this.#own;
    const names = store.names();
    // Only chunks that were here at the beginning are looked at: newer ones are needed.
    let left = store.size;
    let unneeded = 0;
    const go = () => {
      const time = this.#host.time();
      if (time > until) return done(null);
      for (let i = 0; i < CHUNKS_MAX && left > 0; i++, left--) {
        const { value: chunk } = names.next();
        if (chunk === undefined) left = 0;
        else if (!noted.has(chunk)) {
          unneeded++;
          if (this.#touched.has(chunk, time)) continue;
          store.remove(chunk);
          this.removed++;
        }
      }
      if (left > 0) this.#host.defer(go);
      else {
        store.tidy();
        done(unneeded);
      }
    };
    go();
  }
}
