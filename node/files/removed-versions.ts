/** Starts a grace period for the chunks of each removed version, so that downloads and backups can finish reading it. */
import { FILE_SERVICE } from '../../protocol/schema/services/files.js';
import type { FileService } from '../services/files/file-service.js';
import type { VersionRow } from '../services/files/rows.js';
import type { ChunkStore } from './chunk-store.js';
import { type ChunkHash, hasIndex, parseChunkIndex } from './chunks.js';

/**
 * Maximum versions whose index chunk waits to be read. The data chunks of further versions are deleted sooner. All
 * versions of a cluster fit, and the queue drains faster than clients can store new ones.
 */
const QUEUED_VERSIONS_MAX = FILE_SERVICE.limits.paths_max.value * FILE_SERVICE.limits.versions_max.value;

/** False if the version is known to be removed. Work on such a version would delay the erasure of its chunks. */
export function isRetained(metadata: FileService | null, version: number): boolean {
  return metadata === null || metadata.findVersion(version) !== undefined;
}

type RemovedVersion = Pick<VersionRow, 'number' | 'root' | 'size'>;

export class RemovedVersions {
  readonly #store: Pick<ChunkStore, 'read'>;
  readonly #defer: (task: () => void) => void;
  readonly #touch: (chunks: readonly ChunkHash[], version: number) => void;
  /** The queued versions by position, from `#recordedCount` on. */
  readonly #queue = new Map<number, RemovedVersion>();
  #recordedCount = 0;
  readonly #waiters: { readonly count: number; readonly done: () => void }[] = [];

  constructor(
    store: Pick<ChunkStore, 'read'>,
    defer: (task: () => void) => void,
    touch: (chunks: readonly ChunkHash[], version: number) => void,
  ) {
    this.#store = store;
    this.#defer = defer;
    this.#touch = touch;
  }

  get isEmpty(): boolean {
    return this.#queue.size === 0;
  }

  add({ number, root, size }: RemovedVersion): void {
    if (size > 0) this.#touch([root], number);
    if (!hasIndex(size) || this.#queue.size === QUEUED_VERSIONS_MAX) return;
    this.#queue.set(this.#recordedCount + this.#queue.size, { number, root, size });
    if (this.#queue.size === 1) this.#recordNext();
  }

  /** Waits for the versions that were added so far, but not for later ones, which may never stop coming. */
  whenRecorded(done: () => void): void {
    if (this.isEmpty) done();
    else this.#waiters.push({ count: this.#recordedCount + this.#queue.size, done });
  }

  #recordNext(): void {
    const version = this.#queue.get(this.#recordedCount);
    if (version === undefined) return;
    this.#store.read(version.root, (_, index) => {
      this.#touch((index && parseChunkIndex(index, version.size)) ?? [], version.number);
      this.#defer(() => {
        this.#queue.delete(this.#recordedCount++);
        this.#recordNext();
        while (this.#waiters[0]?.count === this.#recordedCount) this.#waiters.shift()?.done();
      });
    });
  }
}
