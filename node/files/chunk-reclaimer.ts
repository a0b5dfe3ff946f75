/**
 * Purges removed files, and deletes their chunks without waiting for the grace period. An upload in flight may rely on
 * such a chunk, which this node promised to keep. `file.purge` voids those promises: an upload that was staged before
 * it must be staged again. So only the chunks that were used since the purge was proposed must stay.
 */
import { type FileError, isOutOfSpace } from '../environment/callbacks.js';
import { BloomFilter } from './bloom-filter.js';
import type { ChunkHash } from './chunks.js';
import type { GarbageCollector, GarbageCollectorHost } from './garbage-collector.js';
import { GracePeriods } from './grace-periods.js';

/** 1 MiB, enough for a million chunks. */
const USED_FILTER_BITS = 1 << 23;

export interface ChunkReclaimerHost extends Pick<GarbageCollectorHost, 'metadata' | 'clusterTime'> {
  /** Runs `file.purge`. `done` receives the number of purged files, or null if the command failed. */
  purgeFiles(upTo: number, done: (count: number | null) => void): void;
  /** Waits until this node has applied all committed changes to files. `isCurrent` is false if there is no leader. */
  catchUp(done: (isCurrent: boolean) => void): void;
  /** Waits until `onVersionRemoved` has been called for all versions that this node has removed. */
  whenRemovalsRecorded(done: () => void): void;
}

/** Receives null, or the reason for a failure. */
type ReclaimCallback = (problem: string | null) => void;

export class ChunkReclaimer {
  readonly #host: ChunkReclaimerHost;
  readonly #collector: GarbageCollector;
  readonly #gracePeriods: GracePeriods;
  /** The chunks of recently removed versions. Any other chunk in its grace period belongs to an upload in flight. */
  readonly #removed: GracePeriods;
  /** The chunks that were used since the running purge began; null if none is running. */
  #used: BloomFilter | null = null;

  constructor(host: ChunkReclaimerHost, collector: GarbageCollector, gracePeriods: GracePeriods, keep_ms: number) {
    this.#host = host;
    this.#collector = collector;
    this.#gracePeriods = gracePeriods;
    this.#removed = new GracePeriods(keep_ms);
  }

  onChunkUsed(chunk: ChunkHash): void {
    this.#used?.add(chunk);
  }

  onVersionRemoved(chunks: readonly ChunkHash[]): void {
    for (const chunk of chunks) this.#removed.touch(chunk, this.#host.clusterTime());
  }

  /** Purges the files that were removed before this call. Only one call can run at a time. */
  reclaim(done: ReclaimCallback): void {
    const used = new BloomFilter(USED_FILTER_BITS);
    const startedAt = this.#host.clusterTime();
    this.#used = used;
    const finish: ReclaimCallback = (problem) => {
      this.#used = null;
      done(problem);
    };
    const mustKeep = (chunk: ChunkHash, time: number) =>
      used.has(chunk) ||
      (this.#gracePeriods.isInGracePeriod(chunk, time) && !this.#removed.isInGracePeriod(chunk, time));
    const collect = () =>
      this.#collector.collect((garbageCount) => {
        if (garbageCount === null) finish('the chunks in use could not be listed: run `repair`');
        else this.#collector.rewritePacks((error) => finish(error && describeRewriteFailure(error)));
      }, mustKeep);
    const purge = (upTo: number) =>
      this.#host.purgeFiles(upTo, (count) => {
        if (count === null) return finish('the cluster rejected the purge: check that all nodes are upgraded');
        this.#whenCurrent(finish, ({ purgedAt }) => {
          // A purge in the same millisecond as `startedAt` does not void the promises of that millisecond.
          if (count > 0 || purgedAt <= startedAt) purge(upTo);
          else collect();
        });
      });
    this.#whenCurrent(finish, ({ lastChangeNumber }) => purge(lastChangeNumber));
  }

  #whenCurrent(fail: ReclaimCallback, task: (files: { purgedAt: number; lastChangeNumber: number }) => void): void {
    this.#host.catchUp((isCurrent) =>
      this.#host.whenRemovalsRecorded(() => {
        const files = isCurrent ? this.#host.metadata() : null;
        if (files === null) fail('the node has no contact with the leader of the coordination group');
        else task(files);
      }),
    );
  }
}

function describeRewriteFailure(error: FileError): string {
  const advice = isOutOfSpace(error) ? 'delete more data or add disk space, then retry' : 'check the disk';
  return `the files that share their packs could not be copied (${error.message}): ${advice}`;
}
