/**
 * Stores this node's file chunks in packs, with an in-memory index. Chunks that arrive while a pack is being written go
 * into the next pack. A write completes only when both the pack's bytes and its name are durable.
 */
import type { Scheduler } from '../../protocol/platform/env.js';
import { fileError, forEachLimited } from '../environment/callbacks.js';
import type { Callback, FileError, FileSystem } from '../environment/environment.js';
import { ChunkIndex, type ChunkLocation, type ChunkPiece } from './chunk-index.js';
import { CHUNK_BYTES, type ChunkHash, formatChunkHash, matchesChunkHash } from './chunks.js';
import { loadPacks } from './load-packs.js';
import { type ChunkData, type ChunkPrefix, isEntryIntact, PACK_BYTES_MAX, type PackEntry } from './pack.js';
import { PackFiles } from './pack-files.js';
import type { Pack } from './pack-set.js';
import { type ChunkRange, groupIntoRanges, readChunkRange } from './read-ranges.js';

/** One pack is written while another waits for its sync. After a crash, only this many packs can be incomplete. */
const CONCURRENT_PACK_WRITES_MAX = 2;
const PACK_CHUNKS_MAX = 4096;
const LOAD_RETRY_MS = 1000;
/** Maximum concurrent reads when assembling an appended chunk from its pieces, or when merging packs. */
const CONCURRENT_READS_MAX = 8;

interface ChunkWrite extends ChunkData {
  readonly callbacks: Callback[];
}

export interface CompactionOptions {
  /** Removes the chunks that are not needed. */
  sweep?(done: () => void): void;
  /** The packs to rewrite. Default: those that are mostly garbage, and small ones that can be merged. */
  readonly packs?: readonly Pack[];
  /** Called once the chunks have moved, or with the error of the write that has failed. */
  readonly done?: Callback;
}

export class ChunkStore {
  readonly #files: PackFiles;
  readonly #scheduler: Pick<Scheduler, 'after' | 'defer'>;
  /** Requests that wait for the chunk index to load; null once it is loaded. */
  #awaitingLoad: (() => void)[] | null = [];
  readonly #index = new ChunkIndex((pack) => this.#removePack(pack));
  #lastPackNumber = 0;
  readonly #pendingWrites = new Map<ChunkHash, ChunkWrite>();
  #writeQueue: ChunkWrite[] = [];
  /** Appended chunks whose write is still being prepared, with the callbacks that wait for each. */
  readonly #pendingAppends = new Map<ChunkHash, Callback[]>();
  /** The numbers of the packs being written, in the order in which their writes began. */
  readonly #packsInFlight = new Set<number>();
  #isFlushScheduled = false;
  #isCompacting = false;
  readonly #waitingCompactions: (() => void)[] = [];
  #pendingRemovals = 0;
  /** A closed store starts no new work, because its directory may soon belong to another store. */
  #isClosed = false;
  #onClosed: (() => void) | null = null;
  corruptCount = 0;
  /** Unlike `corruptCount`, counts repeated reads of one corrupt copy only once. */
  corruptCopyCount = 0;

  constructor(files: FileSystem, directory: string, scheduler: Pick<Scheduler, 'after' | 'defer'>) {
    this.#files = new PackFiles(files, directory);
    this.#scheduler = scheduler;
    this.#loadIndex();
  }

  #loadIndex(): void {
    loadPacks(this.#files, CONCURRENT_PACK_WRITES_MAX, (error, packs, lastPackNumber) => {
      if (error !== null && !this.#isClosed) {
        // Retry, because treating an unreadable directory as empty would overwrite its packs.
        this.#scheduler.after(LOAD_RETRY_MS, () => this.#loadIndex());
        return;
      }
      this.#lastPackNumber = lastPackNumber;
      // Packs are listed oldest first, so a chunk's newest location wins.
      for (const [number, entries] of packs) this.#index.add(number, entries);
      this.#index.deleteOrphans();
      const waiting = this.#awaitingLoad ?? [];
      this.#awaitingLoad = null;
      for (const task of waiting) task();
      this.#closeIfIdle();
    });
  }

  get isOpen(): boolean {
    return this.#awaitingLoad === null;
  }

  get hasUnreadablePacks(): boolean {
    return this.#files.hasUnreadablePacks;
  }

  get packFiles(): Pick<PackFiles, 'afterRemovals' | 'deleteLeftovers'> {
    return this.#files;
  }

  /** The packs that hold the bytes of a removed chunk, or a superseded copy of a chunk. */
  get packsWithGarbage(): Pack[] {
    return this.#index.packs.withGarbage;
  }

  get chunkCount(): number {
    return this.#index.size;
  }

  get totalBytes(): number {
    return this.#index.packs.liveBytes;
  }

  /** Like `totalBytes`, plus the removed chunks whose space has not been freed. */
  get usedBytes(): number {
    return this.#index.packs.bytes;
  }

  /** Iterates over the hashes of the stored chunks. The iterator stays valid while chunks are added and removed. */
  hashes(): IterableIterator<ChunkHash> {
    return this.#index.hashes();
  }

  /** The chunks that are being written, which `hashes` can lack. */
  pendingHashes(): ChunkHash[] {
    return [...this.#pendingWrites.keys(), ...this.#pendingAppends.keys()];
  }

  /** Stores a verified chunk, replacing any existing copy. Calls `done` when the chunk is durable. */
  write(chunk: ChunkHash, data: Buffer, done: Callback): void {
    this.#enqueueWrite({ chunk, data, prefix: null }, done);
  }

  /** Stores a chunk made of a parent chunk's prefix and `data`. Fails with ENOENT if the parent is missing. */
  writeAppended(chunk: ChunkHash, prefix: ChunkPrefix, data: Buffer, done: Callback): void {
    const waiting = this.#pendingAppends.get(chunk);
    if (waiting !== undefined) {
      waiting.push(done);
      return;
    }
    this.#pendingAppends.set(chunk, [done]);
    const finish: Callback = (error) => {
      const callbacks = this.#pendingAppends.get(chunk) ?? [];
      this.#pendingAppends.delete(chunk);
      for (const callback of callbacks) callback(error);
    };
    this.has(prefix.parent, (hasParent) => {
      const location = this.#index.get(chunk);
      if (location?.isCorrupt === false) this.#scheduler.defer(() => finish(null));
      // If a corrupt copy of `chunk` is stored, its parent chunk may itself be built on that corrupt copy.
      else if (!hasParent || location !== undefined)
        this.#scheduler.defer(() => finish(missingChunkError(prefix.parent)));
      else
        this.#buildPiece(prefix, data, (piece) => {
          if (piece === null) finish(missingChunkError(prefix.parent));
          // The whole chunk may have arrived while the piece was being prepared.
          else if (this.#index.get(chunk) !== undefined) finish(null);
          else this.#enqueueWrite({ chunk, ...piece }, finish);
        });
    });
  }

  /**
   * Returns the bytes to store for a chunk that grows by `data`; null if its parent cannot be read. As in a binary
   * counter, the previous piece is merged with the new one unless it is longer. So even after 1,000 appends, a chunk
   * has few pieces, and few bytes were rewritten.
   */
  #buildPiece(
    { parent, parentBytes }: ChunkPrefix,
    data: Buffer,
    done: (piece: Omit<ChunkData, 'chunk'> | null) => void,
  ): void {
    const location = this.#index.get(parent);
    if (location === undefined) {
      this.#scheduler.defer(() => done(null));
      return;
    }
    const { prefix } = location;
    const pieceBytes = parentBytes - (prefix?.parentBytes ?? 0);
    if (prefix !== null && pieceBytes <= 0) this.#buildPiece({ parent: prefix.parent, parentBytes }, data, done);
    else if (parentBytes + data.length === CHUNK_BYTES)
      // A full chunk cannot grow further, so it is stored whole.
      this.read(parent, (_, bytes) =>
        done(bytes && { data: Buffer.concat([bytes.subarray(0, parentBytes), data]), prefix: null }),
      );
    else if (pieceBytes > data.length) done({ data, prefix: { parent, parentBytes } });
    else
      this.#readLocation(location, (bytes) => {
        const merged = bytes && Buffer.concat([bytes.subarray(0, pieceBytes), data]);
        if (merged === null || prefix === null) done(merged && { data: merged, prefix: null });
        else this.#buildPiece(prefix, merged, done);
      });
  }

  #enqueueWrite(bytes: ChunkData, done: Callback): void {
    this.#whenOpen(() => {
      if (this.#isClosed) {
        this.#scheduler.defer(() => done(closedError()));
        return;
      }
      const { chunk, prefix } = bytes;
      const pending = this.#pendingWrites.get(chunk);
      if (pending !== undefined) {
        // The pending write depends on a parent chunk that may be corrupt, so write the whole chunk afterwards.
        if (pending.prefix !== null && prefix === null) pending.callbacks.push(() => this.#enqueueWrite(bytes, done));
        else pending.callbacks.push(done);
        return;
      }
      const write = { ...bytes, callbacks: [done] };
      this.#pendingWrites.set(chunk, write);
      this.#writeQueue.push(write);
      this.#index.adjustChildCount(prefix, 1);
      if (this.#isFlushScheduled) return;
      this.#isFlushScheduled = true;
      // Defer the write, so that all chunks of one loop iteration go into one pack.
      this.#scheduler.defer(() => {
        this.#isFlushScheduled = false;
        this.#writePacks();
      });
    });
  }

  /** Reads a chunk; null if it is not stored on this node. Fails with the error code ROT if it is corrupt. */
  read(chunk: ChunkHash, done: Callback<Buffer | null>): void {
    this.#whenOpen(() => {
      if (this.#isClosed) {
        this.#scheduler.defer(() => done(closedError(), null));
        return;
      }
      const pieces = this.#index.piecesOf(chunk);
      const [lastPiece] = pieces;
      if (lastPiece === undefined) return done(null, null);
      const buffers: Buffer[] = [];
      const read = (piece: ChunkPiece, next: Callback) =>
        this.#files.read(piece.location.pack.number, piece.location.offset, piece.length, (error, data) => {
          buffers[pieces.length - 1 - pieces.indexOf(piece)] = data;
          next(error);
        });
      forEachLimited(pieces, CONCURRENT_READS_MAX, read, (error: FileError | null) => {
        const data = error === null && buffers.length > 1 ? Buffer.concat(buffers) : buffers[0];
        if (error === null && data !== undefined && matchesChunkHash(chunk, data)) done(null, data);
        // A piece may have moved to another pack during the read.
        else if (pieces.some(({ location }) => this.#index.get(location.chunk) !== location)) this.read(chunk, done);
        else if (error !== null && error.code !== 'ENOENT') done(error, null);
        else {
          this.corruptCount++;
          if (!lastPiece.location.isCorrupt) this.corruptCopyCount++;
          lastPiece.location.isCorrupt = true;
          done(fileError('ROT', `chunk ${formatChunkHash(chunk)} is corrupt`), null);
        }
      });
    });
  }

  /** Reads only the bytes stored under a chunk's own hash (all, or those appended); null if missing or corrupt. */
  readOwnPiece(chunk: ChunkHash, done: (bytes: ChunkData | null) => void): void {
    this.#whenOpen(() => {
      const location = this.#index.get(chunk);
      if (location === undefined || location.isCorrupt) done(null);
      else
        this.#readLocation(location, (data) => done(data === null ? null : { chunk, data, prefix: location.prefix }));
    });
  }

  /** Reads the bytes at one location in a pack; null if they are unreadable or corrupt. */
  #readLocation(location: ChunkLocation, done: (data: Buffer | null) => void): void {
    this.#readPack(location.pack.number, location.offset, location.length, (error, data) =>
      done(error === null && isEntryIntact(location, data) ? data : null),
    );
  }

  readonly #readPack = (pack: number, offset: number, length: number, done: Callback<Buffer>): void => {
    if (this.#isClosed) this.#scheduler.defer(() => done(closedError(), Buffer.alloc(0)));
    else this.#files.read(pack, offset, length, done);
  };

  /** True if a chunk is stored or being written. Always false until the chunk index is loaded. */
  isStoredOrPending(chunk: ChunkHash): boolean {
    return this.#index.get(chunk) !== undefined || this.#pendingWrites.has(chunk);
  }

  /** Returns the bytes of a whole chunk that is being written. */
  pendingDataOf(chunk: ChunkHash): Buffer | undefined {
    const pending = this.#pendingWrites.get(chunk);
    return pending?.prefix === null ? pending.data : undefined;
  }

  /** Checks that a chunk is durable, without reading it. A corrupt chunk counts as missing, so it is fetched again. */
  has(chunk: ChunkHash, done: (has: boolean) => void): void {
    this.#whenOpen(() => {
      const waiting = this.#pendingWrites.get(chunk)?.callbacks ?? this.#pendingAppends.get(chunk);
      const isStored = this.#index.get(chunk)?.isCorrupt === false;
      if (waiting === undefined || isStored) done(isStored);
      else waiting.push((error) => done(error === null));
    });
  }

  /** Drops a chunk; false if it is missing or others extend it. Until its pack is deleted, a restart can restore it. */
  remove(chunk: ChunkHash): boolean {
    return !this.#isClosed && !this.#index.hasChildren(chunk) && this.#index.delete(chunk);
  }

  /** Permanently removes a corrupt chunk, by moving all other chunks out of its pack. */
  discardCorrupt(chunk: ChunkHash): void {
    const pack = this.#index.get(chunk)?.pack;
    if (pack === undefined || this.#isClosed) return;
    this.#index.delete(chunk);
    this.#index.deleteOrphans();
    if (pack.liveChunks > 0) this.#moveChunksOutOf([pack], () => {});
  }

  /** Returns the size of a stored chunk in bytes, including the part that it shares with a parent chunk. */
  sizeOf(chunk: ChunkHash): number | undefined {
    const location = this.#index.get(chunk);
    return location && location.length + (location.prefix?.parentBytes ?? 0);
  }

  /** Returns the name of the pack file that holds a chunk, and the offset and length of the chunk's bytes. */
  locate(chunk: ChunkHash): { readonly file: string; readonly offset: number; readonly bytes: number } | undefined {
    const location = this.#index.get(chunk);
    return location && { file: `${location.pack.number}`, offset: location.offset, bytes: location.length };
  }

  /**
   * Moves the live chunks out of packs that are mostly garbage, and merges small packs. `sweep` runs first, while no
   * chunk is being moved, because a move would restore a chunk that is removed meanwhile.
   */
  compact(options: CompactionOptions = {}): void {
    const { sweep = (onSwept) => onSwept(), done } = options;
    if (this.#isCompacting) {
      this.#waitingCompactions.push(() => this.compact(options));
      return;
    }
    this.#isCompacting = true;
    sweep(() => {
      const { packs } = this.#index;
      this.#compactPacks(options.packs ?? [...new Set([...packs.sparse, ...packs.mergeable])], done);
    });
  }

  #mergeSmallPacks(): void {
    const { mergeable } = this.#index.packs;
    if (!this.#isCompacting && mergeable.length > 0) this.#compactPacks(mergeable);
  }

  #compactPacks(packs: readonly Pack[], done?: Callback): void {
    const finish: Callback = (error) => {
      this.#isCompacting = false;
      this.#waitingCompactions.shift()?.();
      done?.(error);
    };
    this.#isCompacting = true;
    if (packs.length === 0) finish(null);
    else this.#moveChunksOutOf(packs, finish);
  }

  /** Waits for work in progress, then closes all files. Later requests fail. */
  close(done: () => void): void {
    this.#isClosed = true;
    this.#onClosed = done;
    this.#closeIfIdle();
  }

  #whenOpen(task: () => void): void {
    if (this.#awaitingLoad === null) task();
    else this.#awaitingLoad.push(task);
  }

  #writePacks(): void {
    while (this.#writeQueue.length > 0 && this.#canStartPack()) {
      let bytes = 0;
      let count = 0;
      for (const { data } of this.#writeQueue) {
        bytes += data.length;
        if (count > 0 && (bytes > PACK_BYTES_MAX || count === PACK_CHUNKS_MAX)) break;
        count++;
      }
      const writes = this.#writeQueue.splice(0, count);
      const number = ++this.#lastPackNumber;
      this.#packsInFlight.add(number);
      this.#files.create(number, writes, (error, entries) => {
        if (error === null) this.#index.add(number, entries);
        this.#packsInFlight.delete(number);
        for (const { chunk, prefix } of writes) {
          this.#pendingWrites.delete(chunk);
          this.#index.adjustChildCount(prefix, -1);
        }
        for (const { callbacks } of writes) for (const callback of callbacks) callback(error);
        this.#mergeSmallPacks();
        this.#writePacks();
        this.#closeIfIdle();
      });
    }
  }

  #canStartPack(): boolean {
    const [oldest = this.#lastPackNumber + 1] = this.#packsInFlight;
    return this.#lastPackNumber + 1 - oldest < CONCURRENT_PACK_WRITES_MAX;
  }

  #removePack({ number }: Pack): void {
    this.#pendingRemovals++;
    this.#files.remove(number, () => {
      this.#pendingRemovals--;
      this.#closeIfIdle();
    });
  }

  /** Moves the live chunks of these packs into new, full packs. An unreadable chunk stays, for a scrub to find. */
  #moveChunksOutOf(packs: readonly Pack[], done: Callback): void {
    const locations = this.#index.liveChunksIn(packs);
    const moveFrom = (from: number) => {
      const batch = takeChunksForPack(locations, from);
      const loaded: ChunkData[] = [];
      const loadRange = (range: ChunkRange, next: Callback) =>
        readChunkRange(range, this.#readPack, (bytes) => loaded.push(bytes), next);
      forEachLimited(groupIntoRanges(batch), CONCURRENT_READS_MAX, loadRange, () => {
        const live = loaded.filter(({ chunk }) => this.#index.get(chunk) !== undefined);
        forEachLimited(
          live,
          live.length,
          (bytes, next: Callback) => this.#enqueueWrite(bytes, next),
          (error) => {
            if (error !== null || from + batch.length === locations.length) done(error);
            else moveFrom(from + batch.length);
          },
        );
      });
    };
    moveFrom(0);
  }

  #closeIfIdle(): void {
    const done = this.#onClosed;
    if (done === null || this.#awaitingLoad !== null || this.#pendingWrites.size > 0 || this.#pendingRemovals > 0)
      return;
    this.#onClosed = null;
    this.#files.close(done);
  }
}

function closedError(): FileError {
  return fileError('EBADF', 'the chunk store is closed');
}

function missingChunkError(chunk: ChunkHash): FileError {
  return fileError('ENOENT', `chunk ${formatChunkHash(chunk)} is not stored on this node`);
}

function takeChunksForPack<T extends PackEntry>(chunks: readonly T[], from: number): T[] {
  let bytes = 0;
  let count = 0;
  for (; from + count < chunks.length && count < PACK_CHUNKS_MAX; count++) {
    bytes += chunks[from + count]?.length ?? 0;
    if (count > 0 && bytes > PACK_BYTES_MAX) break;
  }
  return chunks.slice(from, from + count);
}
