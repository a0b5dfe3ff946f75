/**
 * Mark-and-sweep garbage collection of chunks that no file references. Marking goes through the versions oldest first,
 * and resumes before each step of the sweep, so it includes versions created meanwhile. A version created later has
 * only marked or recently uploaded chunks, and the grace period protects the latter if the collection ends in time.
 */

import { forEachLimited } from '../environment/callbacks.js';
import type { FileService } from '../services/files/file-service.js';
import type { VersionRow } from '../services/files/rows.js';
import { BloomFilter } from './bloom-filter.js';
import type { ChunkStore } from './chunk-store.js';
import { type ChunkHash, hasIndex, parseChunkIndex } from './chunks.js';
import { FingerprintSet } from './fingerprint-set.js';
import type { GracePeriods } from './grace-periods.js';
import type { ProblemCallback } from './pack-rewriter.js';
import { DOWNTIME_FRACTION_MAX } from './settings.js';

/** Maximum versions marked per loop iteration. `SWEEP_BATCH_MAX` limits the chunks swept per iteration. */
const MARK_BATCH_MAX = 1000;
const SWEEP_BATCH_MAX = 2000;
const CONCURRENT_INDEX_READS_MAX = 8;
/** Bloom filter bits per chunk. One garbage chunk in 400 is a false positive, a different one in each collection. */
const FILTER_BITS_PER_CHUNK = 16;
const FILTER_BITS_MIN = 1 << 16;
const FILTER_BITS_MAX = 2 ** 28;

export interface GarbageCollectorHost {
  metadata(): FileService | null;
  /** Cluster time in ms, as of the last entry that this node applied. */
  clusterTime(): number;
  defer(task: () => void): void;
  /** Reads a chunk from this node or any other, even if this node cannot store it. */
  readChunk(chunk: ChunkHash, done: (error: unknown, data: Buffer | null) => void): void;
  /** Lists the members that have a chunk, or cannot confirm that they lack it. */
  findPossibleHolders(chunk: ChunkHash, done: (nodes: readonly string[]) => void): void;
  /** Waits until the chunks of all versions that this node has removed are in a grace period. */
  whenRemovalsRecorded(done: () => void): void;
  /** Restarts the grace period of an unreferenced chunk if a running backup needs it. */
  renewIfPinned(chunk: ChunkHash): void;
}

export interface CollectionResult {
  /** The number of unreferenced chunks, deleted or not. */
  readonly garbageCount: number;
  /** Why the collection was aborted, and the next step; null if it was completed. */
  readonly problem: string | null;
}

/** The chunks of all file versions up to `lastVersion`. */
interface Marks {
  readonly chunks: BloomFilter | FingerprintSet;
  lastVersion: number;
}

type ChunkFilter = (chunk: ChunkHash, clusterTime: number) => boolean;

export class GarbageCollector {
  removedCount = 0;
  readonly #host: GarbageCollectorHost;
  readonly #store: ChunkStore;
  readonly #gracePeriods: GracePeriods;
  /** Time limit of a collection in cluster time, after which a newly committed file's chunks could be deleted. */
  readonly #collection_ms_max: number;
  #runCount = 0;

  /** `keep_ms` is a chunk's grace period after its last use. A file must be committed within half of it. */
  constructor(host: GarbageCollectorHost, store: ChunkStore, gracePeriods: GracePeriods, keep_ms: number) {
    this.#host = host;
    this.#store = store;
    this.#gracePeriods = gracePeriods;
    this.#collection_ms_max = keep_ms * (1 / 2 - DOWNTIME_FRACTION_MAX);
  }

  /** Deletes nearly all unreferenced chunks whose grace period has ended. */
  collect(done: (result: CollectionResult) => void): void {
    const chunkCount = this.#host.metadata()?.totalChunks ?? 0;
    const bits = 2 ** Math.ceil(Math.log2(Math.max(FILTER_BITS_MIN, chunkCount * FILTER_BITS_PER_CHUNK)));
    const marked = new BloomFilter(Math.min(FILTER_BITS_MAX, bits), this.#runCount++ % 8);
    this.#collect(marked, (chunk, time) => this.#gracePeriods.isInGracePeriod(chunk, time), done);
  }

  /** Deletes every unreferenced chunk that `mustKeep` does not select. Needs 16 bytes per referenced chunk. */
  collectExactly(mustKeep: ChunkFilter, done: (result: CollectionResult) => void): void {
    if (this.#store.isOpen) this.#collect(new FingerprintSet(), mustKeep, done);
    else done({ garbageCount: 0, problem: 'the node has not loaded its packs: check the disk, or retry' });
  }

  /** Deletes nothing. `done` receives false only if `collectExactly` would succeed without deleting a chunk. */
  findGarbage(mustKeep: ChunkFilter, done: (mayHaveGarbage: boolean) => void): void {
    // A slow disk can still be writing a chunk whose file is already removed.
    let mayHaveGarbage = this.#store.pendingHashes().some((chunk) => !mustKeep(chunk, this.#host.clusterTime()));
    const keepAll: ChunkFilter = (chunk, time) => {
      mayHaveGarbage ||= !mustKeep(chunk, time);
      return true;
    };
    this.collectExactly(keepAll, ({ problem }) => done(mayHaveGarbage || problem !== null));
  }

  #collect(chunks: Marks['chunks'], mustKeep: ChunkFilter, done: (result: CollectionResult) => void): void {
    const deadline = this.#host.clusterTime() + this.#collection_ms_max;
    const marks = { chunks, lastVersion: 0 };
    this.#mark(marks, (problem) => {
      if (problem !== null) return done({ garbageCount: 0, problem });
      const sweep = (startMoves: () => void) =>
        this.#sweep(marks, mustKeep, deadline, (result) => {
          startMoves();
          done(result);
        });
      // A version that was removed before it could be marked has only its grace period.
      this.#host.whenRemovalsRecorded(() => this.#store.compact({ sweep }));
    });
  }

  /** Marks the chunks of the remaining file versions. During a successful call of `done`, no version is unmarked. */
  #mark(marks: Marks, done: ProblemCallback): void {
    const metadata = this.#host.metadata();
    if (metadata === null) {
      done('the node was reloading the file metadata: retry');
      return;
    }
    const multiChunk: VersionRow[] = [];
    let count = 0;
    for (const version of metadata.versionsAfter(marks.lastVersion)) {
      marks.chunks.add(version.root);
      if (hasIndex(version.size)) multiChunk.push(version);
      marks.lastVersion = version.number;
      if (++count === MARK_BATCH_MAX) break;
    }
    if (count < MARK_BATCH_MAX && multiChunk.length === 0) done(null);
    else
      forEachLimited(
        multiChunk,
        CONCURRENT_INDEX_READS_MAX,
        (version, next: ProblemCallback) => this.#markChunks(version, marks.chunks, next),
        (problem) => (problem === null ? this.#host.defer(() => this.#mark(marks, done)) : done(problem)),
      );
  }

  /**
   * Without a version's index chunk, any local chunk may be the last copy of a part of that version. If no member has
   * the index chunk, the version is lost, and its other chunks are garbage.
   */
  #markChunks({ root, size, number }: VersionRow, marked: Marks['chunks'], done: ProblemCallback): void {
    this.#host.readChunk(root, (_, index) => {
      if (index !== null) {
        for (const chunk of parseChunkIndex(index, size) ?? []) marked.add(chunk);
        done(null);
        return;
      }
      this.#host.findPossibleHolders(root, (nodes) => {
        const metadata = this.#host.metadata();
        const isRemoved = metadata !== null && metadata.findVersion(number) === undefined;
        done(nodes.length === 0 || isRemoved ? null : describeUnreadableIndex(number, nodes));
      });
    });
  }

  /** Removes unmarked chunks, a batch per loop iteration. Aborts at the cluster time `deadline`. */
  #sweep(marks: Marks, mustKeep: ChunkFilter, deadline: number, done: (result: CollectionResult) => void): void {
    const store = this.#store;
    let hashes = store.hashes();
    // Sweep only the chunks that existed at the start, because newer chunks are in use.
    let remaining = store.chunkCount;
    let garbageCount = 0;
    /** Garbage that appended chunks extend. It gets another pass if this pass removes any chunk. */
    let parents: ChunkHash[] = [];
    let removedBefore = this.removedCount;
    const runBatch = (problem: string | null) => {
      const time = this.#host.clusterTime();
      if (problem !== null || time > deadline)
        return done({ garbageCount, problem: problem ?? 'the garbage collection took too long: retry' });
      for (let i = 0; i < SWEEP_BATCH_MAX && remaining > 0; i++, remaining--) {
        const { value: chunk } = hashes.next();
        if (chunk === undefined) remaining = 0;
        else if (!marks.chunks.has(chunk)) {
          garbageCount++;
          this.#host.renewIfPinned(chunk);
          if (mustKeep(chunk, time)) continue;
          if (store.remove(chunk)) this.removedCount++;
          else parents.push(chunk);
        }
      }
      if (remaining <= 0 && this.removedCount > removedBefore) {
        garbageCount -= parents.length;
        [hashes, remaining, parents, removedBefore] = [parents.values(), parents.length, [], this.removedCount];
      }
      if (remaining > 0) this.#host.defer(() => this.#mark(marks, runBatch));
      else done({ garbageCount, problem: null });
    };
    this.#mark(marks, runBatch);
  }
}

function describeUnreadableIndex(version: number, nodes: readonly string[]): string {
  const names = nodes.join(', ');
  return `the index chunk of file version ${version} can only be on ${names}, where it cannot be read now: start or restart ${names} and check the disk, or run \`remove NODE --force\` for a node that is gone`;
}
