/** The content of a simulated file: what a reader sees (the page cache), and what survives a power cut. */
import type { Random } from '../../protocol/env.js';

/** The smallest piece that a disk writes as a whole. */
export const SECTOR_BYTES = 512;

/** What a power cut does to a write that was not synced. `torn`: some of its sectors are written. */
export type CrashOutcome = 'lost' | 'kept' | 'torn';

/** A write that is not on the medium yet. */
export interface PendingWrite {
  readonly offset: number;
  readonly data: Buffer;
  /** True once its callback was called, or its process has ended: only from then on does a sync have to cover it. */
  finished: boolean;
  /** True when a sync of this write has failed: the system no longer knows that it has to be written, so no later sync writes it. */
  syncFailed: boolean;
}

/** The bytes of a file. Bytes that were never written are zeros. */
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

  flip(bit: number): void {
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
  /** The path under which the file was opened or renamed last. Faults refer to it. */
  path = '';
  #cached = new FileContent();
  #durable = new FileContent();
  #pending: PendingWrite[] = [];

  get length(): number {
    return this.#cached.length;
  }

  read(offset: number, length: number): Buffer {
    return this.#cached.read(offset, length);
  }

  /** Writes are visible at once, and durable after a later sync. The caller sets `finished` when it calls back. */
  write(offset: number, data: Buffer): PendingWrite {
    const write = { offset, data: Buffer.from(data), finished: false, syncFailed: false };
    this.#cached.write(offset, write.data);
    this.#pending.push(write);
    return write;
  }

  /** The process has ended: its writes are in the page cache like all others, and the next sync covers them. */
  onProcessExit(): void {
    for (const write of this.#pending) write.finished = true;
  }

  /** The writes that a sync which starts now has to make durable. */
  unsyncedChanges(): PendingWrite[] {
    return this.#pending.filter((write) => write.finished && !write.syncFailed);
  }

  /**
   * A sync has succeeded. What another sync has made durable meanwhile is not written again, because it may have changed since. A write whose sync had failed
   * is lost if a later write is durable now.
   */
  markSynced(covered: readonly PendingWrite[]): void {
    const done = new Set(covered);
    const last = this.#pending.findLastIndex((write) => done.has(write));
    for (const write of this.#pending) if (done.has(write)) this.#durable.write(write.offset, write.data);
    this.#pending = this.#pending.filter((write, i) => !done.has(write) && !(write.syncFailed && i < last));
  }

  /** A sync has failed: no later one makes these writes durable. */
  markSyncFailed(): void {
    for (const write of this.unsyncedChanges()) write.syncFailed = true;
  }

  /** The power fails: each pending write meets the fate that `fate` returns for it. */
  crash(random: Random, fate: () => CrashOutcome): void {
    for (const write of this.#pending) {
      const outcome = fate();
      if (outcome === 'kept') this.#durable.write(write.offset, write.data);
      if (outcome === 'torn')
        for (const [offset, piece] of survivingSectors(write, random)) this.#durable.write(offset, piece);
    }
    this.#pending = [];
    this.#cached = this.#durable.copy();
  }

  /** A bit rots on the medium, and so in the page cache too. */
  flip(bit: number): void {
    this.#cached.flip(bit);
    this.#durable.flip(bit);
  }
}

/** The pieces of a write that reached the medium: a random half of its sectors, or the first ones. */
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
