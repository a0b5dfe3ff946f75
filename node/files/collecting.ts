/**
 * Removes chunks that no file has. A round first notes the chunks of every version, oldest first; versions made meanwhile have greater numbers, so they are
 * noted too. A version made after that consists of noted chunks, or of chunks that were sent a short time ago: those are kept anyway, provided the round ends
 * in time.
 */
import type { FileService } from '../services/files/files.js';
import type { VersionRow } from '../services/files/rows.js';
import { forEachLimited } from '../world/done.js';
import { hasIndex, parseChunkIndex } from './chunks.js';
import { BloomFilter } from './hash-filter.js';
import type { LocalChunks } from './own-chunks.js';
import { DOWNTIME_FRACTION_MAX } from './settings.js';
import type { GracePeriods } from './touched.js';

/** Versions that are noted in one turn, and chunks that are checked in one turn. */
const MARK_BATCH_MAX = 1000;
const SWEEP_BATCH_MAX = 2000;
/** Filter bits for each chunk. One unneeded chunk in 400 is taken for a needed one; in the next round it is another one. */
const FILTER_BITS_PER_CHUNK = 16;
const FILTER_BITS_MIN = 1 << 16;
const FILTER_BITS_MAX = 2 ** 28;

export interface GarbageCollectorHost {
  metadata(): FileService | null;
  /** Cluster time as of the last entry that was applied here, ms. */
  clusterTime(): number;
  defer(task: () => void): void;
}

export class GarbageCollector {
  /** Chunks that were removed since the start. */
  removedCount = 0;
  readonly #host: GarbageCollectorHost;
  readonly #local: LocalChunks;
  readonly #gracePeriods: GracePeriods;
  /** Longest duration of a round, in cluster time, ms: a file that is put meanwhile may have chunks whose time to stay ends soon after. */
  readonly #duration_ms_max: number;
  #runCount = 0;

  /** `keep_ms`: how long a chunk stays after it was touched. A file has to be put within half of that. */
  constructor(host: GarbageCollectorHost, local: LocalChunks, gracePeriods: GracePeriods, keep_ms: number) {
    this.#host = host;
    this.#local = local;
    this.#gracePeriods = gracePeriods;
    this.#duration_ms_max = keep_ms * (1 / 2 - DOWNTIME_FRACTION_MAX);
  }

  /**
   * Removes the chunks that nobody needs. `done` gets the number of chunks that no file has, including those that still have to stay for a while; null when not
   * all chunks could be checked, for example because the index of a file is missing here.
   */
  collect(done: (garbageCount: number | null) => void): void {
    const deadline = this.#host.clusterTime() + this.#duration_ms_max;
    this.#mark((marked) => {
      if (marked === null) done(null);
      else this.#sweep(marked, deadline, done);
    });
  }

  /** Notes the chunks of all versions; null when an index cannot be read. */
  #mark(done: (marked: BloomFilter | null) => void): void {
    const chunkCount = this.#host.metadata()?.totalChunks ?? 0;
    const bits = 2 ** Math.ceil(Math.log2(Math.max(FILTER_BITS_MIN, chunkCount * FILTER_BITS_PER_CHUNK)));
    const marked = new BloomFilter(Math.min(FILTER_BITS_MAX, bits), this.#runCount++ % 8);
    const runBatch = (from: number) => {
      const metadata = this.#host.metadata();
      if (metadata === null) return done(null);
      const multiChunk: VersionRow[] = [];
      let last = from;
      let count = 0;
      for (const version of metadata.versionsAfter(from)) {
        marked.add(version.root);
        if (hasIndex(version.size)) multiChunk.push(version);
        last = version.number;
        if (++count === MARK_BATCH_MAX) break;
      }
      forEachLimited(
        multiChunk,
        1,
        (version, next: (error: 'no index' | null) => void) => this.#markIndexedChunks(version, marked, next),
        (error) => {
          if (error !== null) done(null);
          else if (count === 0) done(marked);
          else this.#host.defer(() => runBatch(last));
        },
      );
    };
    runBatch(0);
  }

  #markIndexedChunks(
    { root, size, number }: VersionRow,
    marked: BloomFilter,
    done: (error: 'no index' | null) => void,
  ): void {
    this.#local.read(root, (index) => {
      const chunks = index && parseChunkIndex(index, size);
      for (const chunk of chunks ?? []) marked.add(chunk);
      // An unreadable index does not matter if its version was forgotten meanwhile.
      done(chunks === null && this.#host.metadata()?.findVersion(number) !== undefined ? 'no index' : null);
    });
  }

  /** Removes chunks that were not noted, some in each turn. Gives up at the cluster time `until`. */
  #sweep(marked: BloomFilter, deadline: number, done: (garbageCount: number | null) => void): void {
    const { store } = this.#local;
    const hashes = store.hashes();
    // Only chunks that were here at the beginning are looked at: newer ones are needed.
    let remaining = store.chunkCount;
    let garbageCount = 0;
    const runBatch = () => {
      const time = this.#host.clusterTime();
      if (time > deadline) return done(null);
      for (let i = 0; i < SWEEP_BATCH_MAX && remaining > 0; i++, remaining--) {
        const { value: chunk } = hashes.next();
        if (chunk === undefined) remaining = 0;
        else if (!marked.has(chunk)) {
          garbageCount++;
          if (this.#gracePeriods.isInGracePeriod(chunk, time)) continue;
          store.remove(chunk);
          this.removedCount++;
        }
      }
      if (remaining > 0) this.#host.defer(runBatch);
      else {
        store.compact();
        done(garbageCount);
      }
    };
    runBatch();
  }
}
