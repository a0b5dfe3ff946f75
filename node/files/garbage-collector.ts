/**
 * Mark-and-sweep garbage collection of chunks that no file references. Marking goes through the versions oldest first,
 * so it includes versions created while it runs. A version created after marking has only marked or recently uploaded
 * chunks, and the grace period protects the latter if the collection ends in time.
 */

import { type Callback, forEachLimited } from '../environment/callbacks.js';
import type { FileService } from '../services/files/file-service.js';
import type { VersionRow } from '../services/files/rows.js';
import { BloomFilter } from './bloom-filter.js';
import { type ChunkHash, hasIndex, parseChunkIndex } from './chunks.js';
import type { GracePeriods } from './grace-periods.js';
import type { LocalChunks } from './local-chunks.js';
import { DOWNTIME_FRACTION_MAX } from './settings.js';

/** Maximum versions marked per loop iteration. `SWEEP_BATCH_MAX` limits the chunks swept per iteration. */
const MARK_BATCH_MAX = 1000;
const SWEEP_BATCH_MAX = 2000;
/** Bloom filter bits per chunk. One garbage chunk in 400 is a false positive, a different one in each collection. */
const FILTER_BITS_PER_CHUNK = 16;
const FILTER_BITS_MIN = 1 << 16;
const FILTER_BITS_MAX = 2 ** 28;

export interface GarbageCollectorHost {
  metadata(): FileService | null;
  /** Cluster time in ms, as of the last entry that this node applied. */
  clusterTime(): number;
  defer(task: () => void): void;
}

type ChunkFilter = (chunk: ChunkHash, clusterTime: number) => boolean;

export class GarbageCollector {
  removedCount = 0;
  readonly #host: GarbageCollectorHost;
  readonly #local: LocalChunks;
  readonly #gracePeriods: GracePeriods;
  /** Time limit of a collection in cluster time, after which a newly committed file's chunks could be deleted. */
  readonly #collection_ms_max: number;
  #runCount = 0;

  /** `keep_ms` is a chunk's grace period after its last use. A file must be committed within half of it. */
  constructor(host: GarbageCollectorHost, local: LocalChunks, gracePeriods: GracePeriods, keep_ms: number) {
    this.#host = host;
    this.#local = local;
    this.#gracePeriods = gracePeriods;
    this.#collection_ms_max = keep_ms * (1 / 2 - DOWNTIME_FRACTION_MAX);
  }

  /**
   * Runs a collection. `done` receives the number of unreferenced chunks, deleted or not; null if it was aborted.
   * `mustKeep` selects the unreferenced chunks that stay. Default: those in their grace period.
   */
  collect(
    done: (garbageCount: number | null) => void,
    mustKeep: ChunkFilter = (chunk, time) => this.#gracePeriods.isInGracePeriod(chunk, time),
  ): void {
    const deadline = this.#host.clusterTime() + this.#collection_ms_max;
    this.#mark((marked) => {
      if (marked === null) return done(null);
      const sweep = (startMoves: () => void) =>
        this.#sweep(marked, mustKeep, deadline, (garbageCount) => {
          startMoves();
          done(garbageCount);
        });
      this.#local.store.compact({ sweep });
    });
  }

  /** Frees the space of collected chunks that share a pack with chunks in use, by copying the latter. */
  rewritePacks(done: Callback): void {
    this.#local.store.compact({ isThorough: true, done });
  }

  /** Marks the chunks of all file versions. `done` receives null if an index chunk cannot be read. */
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
        (version, next: (error: 'no index' | null) => void) => this.#markChunks(version, marked, next),
        (error) => {
          if (error !== null) done(null);
          else if (count === 0) done(marked);
          else this.#host.defer(() => runBatch(last));
        },
      );
    };
    runBatch(0);
  }

  #markChunks({ root, size, number }: VersionRow, marked: BloomFilter, done: (error: 'no index' | null) => void): void {
    this.#local.read(root, (index) => {
      const chunks = index && parseChunkIndex(index, size);
      for (const chunk of chunks ?? []) marked.add(chunk);
      // An unreadable index chunk does not matter if its version was removed during the read.
      done(chunks === null && this.#host.metadata()?.findVersion(number) !== undefined ? 'no index' : null);
    });
  }

  /** Removes unmarked chunks, a batch per loop iteration. Aborts at the cluster time `deadline`. */
  #sweep(
    marked: BloomFilter,
    mustKeep: ChunkFilter,
    deadline: number,
    done: (garbageCount: number | null) => void,
  ): void {
    const { store } = this.#local;
    const hashes = store.hashes();
    // Sweep only the chunks that existed at the start, because newer chunks are in use.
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
          if (mustKeep(chunk, time)) continue;
          store.remove(chunk);
          this.removedCount++;
        }
      }
      if (remaining > 0) this.#host.defer(runBatch);
      else done(garbageCount);
    };
    runBatch();
  }
}
