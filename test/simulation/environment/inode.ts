/**
 * The content of a simulated file: the page cache, which readers see, and the durable copy, which survives a power
 * failure.
 */
import type { Random } from '../../../protocol/platform/env.js';

/** The largest unit that the disk writes atomically. */
export const SECTOR_BYTES = 512;

/** What a power failure does to an unsynced write. `torn` means that only some of its sectors are written. */
export type CrashOutcome = 'lost' | 'kept' | 'torn';

/** A write that is in the page cache but not yet durable. */
export interface PendingWrite {
  readonly offset: number;
  readonly data: Buffer;
  /** True once the write has completed or its process has exited. A sync need not cover the write before then. */
  finished: boolean;
  /**
   * True if a sync of this write has failed. The system then treats its pages as clean, so no later sync writes them.
   */
  syncFailed: boolean;
}

/** A growable byte buffer for a file's content. Bytes that were never written are zero. */
class FileContent {
  length = 0;
  #bytes = Buffer.alloc(0);

  read(offset: number, length: number): Buffer {
    return Buffer.from(this.#bytes.subarray(Math.min(offset, this.length), Math.min(offset + length, this.length)));
  }

  write(offset: number, data: Buffer): void {
    const end = offset + data.length;
    if (end > this.#bytes.length) {
      const grown = Buffer.alloc(Math.max(end, this.#bytes.length * 2));
      this.#bytes.copy(grown, 0, 0, this.length);
      this.#bytes = grown;
    }
    data.copy(this.#bytes, offset);
    this.length = Math.max(this.length, end);
  }

  flipBit(bit: number): void {
    const at = bit >>> 3;
    if (at >= this.length) return;
    this.#bytes[at] = (this.#bytes[at] ?? 0) ^ (1 << (bit & 7));
  }

  copy(): FileContent {
    const copy = new FileContent();
    copy.write(0, this.#bytes.subarray(0, this.length));
    return copy;
  }
}

export class Inode {
  /** The path under which the file was last opened or renamed. Injected faults match against this path. */
  path = '';
  #cachedContent = new FileContent();
  #durableContent = new FileContent();
  #pendingWrites: PendingWrite[] = [];
  #durableBytes: Buffer | null = null;

  /** The content that is certain to survive a power failure. Returns the same buffer until that content changes. */
  get durableBytes(): Buffer {
    this.#durableBytes ??= this.#durableContent.read(0, this.#durableContent.length);
    return this.#durableBytes;
  }

  get length(): number {
    return this.#cachedContent.length;
  }

  read(offset: number, length: number): Buffer {
    return this.#cachedContent.read(offset, length);
  }

  /** Adds a write that is visible immediately and durable after a sync. The caller sets `finished` on completion. */
  write(offset: number, data: Buffer): PendingWrite {
    const write = { offset, data: Buffer.from(data), finished: false, syncFailed: false };
    this.#cachedContent.write(offset, write.data);
    this.#pendingWrites.push(write);
    return write;
  }

  /** Marks all writes as finished because their process has exited, so that the next sync covers them. */
  onProcessExit(): void {
    for (const write of this.#pendingWrites) write.finished = true;
  }

  /** Returns the writes that a sync must make durable if it starts now. */
  unsyncedChanges(): PendingWrite[] {
    return this.#pendingWrites.filter((write) => write.finished && !write.syncFailed);
  }

  /**
   * Makes the writes of a successful sync durable. Skips those that a concurrent sync has already persisted, because
   * their bytes may have been overwritten since. A write whose sync had failed is lost once a later write is durable.
   */
  markSynced(covered: readonly PendingWrite[]): void {
    if (covered.length > 0) this.#durableBytes = null;
    const done = new Set(covered);
    const last = this.#pendingWrites.findLastIndex((write) => done.has(write));
    for (const write of this.#pendingWrites) if (done.has(write)) this.#durableContent.write(write.offset, write.data);
    this.#pendingWrites = this.#pendingWrites.filter((write, i) => !done.has(write) && !(write.syncFailed && i < last));
  }

  /** Records a failed sync. No later sync makes the affected writes durable. */
  markSyncFailed(): void {
    for (const write of this.unsyncedChanges()) write.syncFailed = true;
  }

  /** Simulates a power failure. `fate` decides whether each unsynced write is lost, kept or torn. */
  crash(random: Random, fate: () => CrashOutcome): void {
    for (const write of this.#pendingWrites) {
      const outcome = fate();
      if (outcome === 'kept') this.#durableContent.write(write.offset, write.data);
      if (outcome === 'torn')
        for (const [offset, piece] of survivingSectors(write, random)) this.#durableContent.write(offset, piece);
    }
    this.#pendingWrites = [];
    this.#durableBytes = null;
    this.#cachedContent = this.#durableContent.copy();
  }

  /** Flips one bit in both the durable copy and the page cache. */
  flipBit(bit: number): void {
    this.#cachedContent.flipBit(bit);
    this.#durableContent.flipBit(bit);
    this.#durableBytes = null;
  }
}

/** Yields the sectors of a torn write that reached the disk: either a random subset or a random prefix. */
function* survivingSectors(write: PendingWrite, random: Random): Generator<[number, Buffer]> {
  const end = write.offset + write.data.length;
  const isPrefix = random.uint32() % 2 === 0;
  const cutoff = write.offset + (random.uint32() % (write.data.length + 1));
  let at = write.offset;
  while (at < end) {
    const next = Math.min(end, at - (at % SECTOR_BYTES) + SECTOR_BYTES);
    const isKept = isPrefix ? next <= cutoff : random.uint32() % 2 === 0;
    if (isKept) yield [at, write.data.subarray(at - write.offset, next - write.offset)];
    at = next;
  }
}
