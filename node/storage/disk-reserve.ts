/**
 * Divides a node's disk between data and a reserve. The reserve holds the shortest possible write-ahead log, and the
 * pages that a checkpoint writes before it frees others, so that commands which delete data can always run. Keys and
 * files must also leave the *queue share*, so that they cannot stop the queues.
 *
 * The log is not counted as used space, because its budget shrinks with the free space. The unused pages of the state
 * store count as space for rows, but not for the log or for chunks, because the store's file never shrinks.
 */

import type { BudgetVisitor } from '../../protocol/util/budget-visitor.js';
import type { FileSystem } from '../environment/environment.js';
import type { StoreUsage } from '../environment/state-store.js';
import { DiskQuota, type DiskSize } from './disk-quota.js';
import type { ReaderLimits } from './long-readers.js';
import { SEGMENT_BYTES_MIN } from './segment-preallocator.js';

const RESERVE_DISK_FRACTION = 1 / 4;
const RESERVE_BYTES_MAX = 512 << 20;
const QUEUE_SHARE_RESERVE_FRACTION = 1 / 2;
/** Data that awaits a checkpoint can use this fraction of the queue share, which bounds a fast writer's overshoot. */
const PENDING_SHARE_FRACTION = 1 / 8;
/** Overwritten values leave gaps in the state store, so overwrites stop once this fraction of the queue share is used. */
const OVERWRITE_SHARE_FRACTION = 1 / 2;
/** Once it refuses new data, a node accepts data again only when this fraction of the reserve is available. */
const RESUME_RESERVE_FRACTION = 1 / 16;
/** The space must stay available this long, because a segment that is being created or deleted is counted twice. */
const RESUME_DELAY_MS = 200;
/** The reserve must hold the current segment, the next one and those that await a checkpoint. */
const SEGMENTS_PER_RESERVE = 16;
/** A probe for a quota succeeds if this many segments of the maximum size fit. */
const PROBED_SEGMENTS = 2;
const UNLIMITED: DiskSize = { totalBytes: Number.POSITIVE_INFINITY, freeBytes: Number.POSITIVE_INFINITY };
/** Transactions up to this size are attempted even if they may not fit, because they can be those that free space. */
const SMALL_TRANSACTION_BYTES = 16 << 10;

/** The space that is set aside for each unfinished job. It suffices if one job in ten fails with 5 KB of errors. */
const HEADROOM_BYTES_PER_JOB = 512;
const HEADROOM_DISK_FRACTION_MAX = 1 / 2;
/** Finishing jobs can use this fraction of the reserve before history is dropped. */
const HISTORY_RESERVE_FRACTION = 1 / 16;
/** The data of finishing jobs that awaits a checkpoint can use this fraction of the reserve. */
const FINISHING_RESERVE_FRACTION = 1 / 8;
/** On a full disk, long readers can take this fraction of the reserve, or of twice the log's space if that is less. */
const READER_RESERVE_FRACTION = 1 / 16;

/** `low`: new work is refused. `overdrawn`: deliveries stop too. `exhausted`: jobs in flight can store little more. */
export const PRESSURE = { none: 0, low: 1, overdrawn: 2, exhausted: 3 } as const;

/**
 * `writeThrough`: the caches' unflushed writes might not fit, so leaders must admit all growth. `backlog`: growth
 * waits for checkpoints. `noGrowth`: new keys and larger values are refused. `noWrites`: all values are refused. No
 * level applies to the keys of queues.
 */
export const KEY_PRESSURE = { none: 0, writeThrough: 1, backlog: 2, noGrowth: 3, noWrites: 4 } as const;

const MEASURE_INTERVAL_MS = 1000;
/** Interval between measurements while the node writes nothing and has plenty of space. */
const IDLE_MEASURE_INTERVAL_MS = 10_000;
/** Interval between measurements while commands wait for checkpoints. */
const BACKLOG_MEASURE_INTERVAL_MS = 20;
/** The disk is measured early once this fraction of its free space has been written. */
const MEASURE_AFTER_FREE_FRACTION = 1 / 64;

/** What a node stores, or is about to store, on its disk. */
export interface NodeUsage extends Pick<StoreUsage, 'unusedBytes' | 'pinnedBytes'> {
  /** The space that long readers hold. It counts as available, because they are aborted before it is needed. */
  readonly reclaimableBytes?: number;
  /** The messages that are not dead letters. */
  readonly unfinished: { readonly messages: number; readonly bytes: number };
  /** Size of the rows that were changed since their last flushed checkpoint. */
  readonly dirtyBytes: number;
  /** Size of the log entries that are not applied yet. */
  readonly unappliedBytes: number;
  /** True if a checkpoint cannot begin, because its rows do not fit. */
  readonly isCheckpointBlocked: boolean;
}

export interface DiskReserveHost {
  now(): number;
  usage(): NodeUsage;
  /** Returns the size of all segment files. */
  logFileBytes(): number;
  /** Returns the size of the log, the state store and the chunks. */
  storedBytes(): number;
  /** True while a write of the log or the state store waits for space. */
  isWriteBlocked(): boolean;
  /** True while a checkpoint is making progress. */
  isCheckpointing(): boolean;
  /** Returns the number of nodes, including this one, that can be proposing entries for this node's log. */
  leaderCount(): number;
  onMeasured(): void;
  onRefusalChanged(data: 'data' | 'keys', isRefusing: boolean): void;
  onQuotaFound(limitBytes: number): void;
}

export interface DiskSpace {
  /** How much data the node accepts before it refuses more. Infinity until the disk has been measured. */
  readonly availableBytes: number;
  readonly reserveBytes: number;
  /** True while the node refuses new data, so that the reserve remains. */
  readonly isRefusing: boolean;
}

/** The limits that keep the write-ahead log within the space that the data leaves. */
export interface LogLimits {
  /** Replaces the `log_budget` setting. */
  readonly budgetBytes: number;
  /** False if the space of every checkpointed segment is needed, so that none is kept for absent members. */
  readonly canRetain: boolean;
  readonly freeBytes: number;
  /** Lowers the `segment_bytes` setting under a quota. */
  readonly segmentBytesMax: number;
}

interface Margins {
  /** The space that the stored data leaves outside the reserve. Negative if it uses part of the reserve. */
  readonly storedBytes: number;
  readonly newDataBytes: number;
  readonly queueShareBytes: number;
  readonly keyBytes: number;
  readonly pendingKeyBytesMax: number;
  /** With more pending data than this, checkpoints must catch up. */
  readonly backlogBytesMax: number;
}

/** `backlog`: the command can be retried after the next checkpoints. `too large`: it would not fit even then. */
export type Admission = 'admitted' | 'backlog' | 'too large';

function reserveBytesOf(totalBytes: number): number {
  return Math.min(Math.floor(totalBytes * RESERVE_DISK_FRACTION), RESERVE_BYTES_MAX);
}

/** Completing a job copies its body before a checkpoint frees the original, so a few large jobs need headroom too. */
function headroomBytesOf(totalBytes: number, { messages, bytes }: NodeUsage['unfinished']): number {
  const copiedBytes = Math.min(bytes, reserveBytesOf(totalBytes) * FINISHING_RESERVE_FRACTION);
  return Math.min(messages * HEADROOM_BYTES_PER_JOB + copiedBytes, totalBytes * HEADROOM_DISK_FRACTION_MAX);
}

/** Lowers the `segment_bytes` setting on a small disk. `totalBytes` is 0 if the file system reports no size. */
export function segmentBytesFor(totalBytes: number, segment_bytes: number): number {
  const allowed = Math.max(SEGMENT_BYTES_MIN, Math.floor(reserveBytesOf(totalBytes) / SEGMENTS_PER_RESERVE));
  return totalBytes === 0 ? segment_bytes : Math.min(segment_bytes, allowed);
}

/** A refusal begins at once, and ends when the space has been available for `RESUME_DELAY_MS`. */
class Refusal {
  isActive = false;
  /** The monotonic time at which the refusal ends, unless a measurement until then finds too little space. */
  resumeAt = Number.POSITIVE_INFINITY;

  /** Returns true if the refusal has begun or ended. */
  update(lacksSpace: boolean, now: number): boolean {
    const wasActive = this.isActive;
    this.resumeAt = lacksSpace ? Number.POSITIVE_INFINITY : Math.min(this.resumeAt, now + RESUME_DELAY_MS);
    this.isActive = lacksSpace || (wasActive && now < this.resumeAt);
    if (!this.isActive) this.resumeAt = Number.POSITIVE_INFINITY;
    return this.isActive !== wasActive;
  }
}

export class DiskReserve {
  readonly #files: FileSystem;
  readonly #directory: string;
  readonly #log_budget: number;
  readonly #host: DiskReserveHost;
  readonly #quota: DiskQuota;
  /** True if a write has failed or resumed, and the node has not yet decided whether to probe for a quota. */
  #needsProbe = false;
  #isDecidingOnProbe = false;
  /** The quota that the figures below include. */
  #measuredQuotaBytes = Number.POSITIVE_INFINITY;
  #wasWriteBlocked = false;
  #segmentBytesMax = Number.POSITIVE_INFINITY;
  #reserveBytes = 0;
  #freeBytes = Number.POSITIVE_INFINITY;
  #logFileBytes = 0;
  #pinnedBytes = 0;
  #reclaimableBytes = 0;
  /** The space outside the reserve that new data must leave, because jobs grow when they finish. */
  #headroomBytes = 0;
  #leaderCount = 1;
  /** Every command and loop iteration reads the margins, so they are computed when the figures change. */
  #margins: Margins;
  /** Unlike the other figures, `unappliedBytes` also grows between measurements, with each admitted command. */
  #usage = { unusedBytes: 0, dirtyBytes: 0, unappliedBytes: 0, isCheckpointBlocked: false };
  #writingChunkBytes = 0;
  /** The size of the last refused chunk, or 0 if a measurement has since found space for it. */
  #refusedChunkBytes = 0;
  /** Totals since the node started. A measurement may miss what they gain while it is in progress. */
  #totals = { commandBytes: 0, chunkBytes: 0 };
  #measuredAt = Number.NEGATIVE_INFINITY;
  /** The bytes that were written since the last measurement began. */
  #writtenBytes = 0;
  #isMeasuring = false;
  readonly #refusals = { data: new Refusal(), keys: new Refusal() };

  constructor(
    files: FileSystem,
    directory: string,
    log_budget: number,
    host: DiskReserveHost,
    quotaBytes = Number.POSITIVE_INFINITY,
  ) {
    this.#files = files;
    this.#directory = directory;
    this.#log_budget = log_budget;
    this.#host = host;
    this.#margins = this.#computeMargins();
    this.#quota = new DiskQuota(files, directory, quotaBytes, {
      now: () => host.now(),
      storedBytes: () => host.storedBytes(),
      onProbed: (limitBytes, previousLimitBytes) => {
        if (Number.isFinite(limitBytes) && !Number.isFinite(previousLimitBytes)) host.onQuotaFound(limitBytes);
        // The probe itself can make other writes fail.
        this.#needsProbe = false;
        if (!this.#isMeasuring) this.#measure();
      },
    });
  }

  /** Infinity unless the node has found a quota that the file system does not report. */
  get quotaBytes(): number {
    return this.#quota.limitBytes;
  }

  /** True while the real free space is being measured, so that a checkpoint might not fit. */
  get isProbing(): boolean {
    return this.#needsProbe || this.#quota.isProbing || this.#quota.limitBytes !== this.#measuredQuotaBytes;
  }

  get space(): DiskSpace {
    const availableBytes = this.isRefusing ? 0 : Math.max(0, this.#availableBytes);
    return { availableBytes, reserveBytes: this.#reserveBytes, isRefusing: this.isRefusing };
  }

  get isRefusing(): boolean {
    return this.#refusals.data.isActive;
  }

  /** True while keys cannot grow. `isRefusing` implies it. */
  get isRefusingKeys(): boolean {
    return this.#refusals.keys.isActive;
  }

  /** The space that the stored data leaves for keys. Negative if it uses part of the queue share. */
  get keyMarginBytes(): number {
    return this.#margins.keyBytes;
  }

  /** True if a chunk was refused and would still not fit. Chunks run out of space before messages and keys do. */
  get isRefusingChunks(): boolean {
    return this.#refusedChunkBytes > 0;
  }

  /** True if the entries of other leaders have used a quarter of the reserve, or do not fit. Implies `isRefusing`. */
  get isOverdrawn(): boolean {
    return this.#margins.storedBytes < -this.#reserveBytes / 4 || this.#usage.isCheckpointBlocked;
  }

  get isExhausted(): boolean {
    return this.#margins.storedBytes < -this.#reserveBytes / 2 || this.#usage.isCheckpointBlocked;
  }

  /**
   * Returns how much job history to drop. Pages that are free but cannot be reused yet count as space, because dropping
   * more would only add to them. If all history would not help, as when another program has filled the disk, it stays.
   */
  bytesToFree(historyBytes: number): number {
    const usedBytes = this.#reserveBytes - this.#logSpaceBytes - this.#usage.unusedBytes - this.#pinnedBytes;
    // A row can take twice its size in the state store.
    if (usedBytes - 2 * historyBytes > this.#reserveBytes / 2) return 0;
    return Math.max(0, Math.min(usedBytes - this.#reserveBytes * HISTORY_RESERVE_FRACTION, this.#reserveBytes / 4));
  }

  /** True if entries arrive so much faster than they are checkpointed that their checkpoints would soon not fit. */
  get isOverrun(): boolean {
    return this.#pendingBytes > Math.max(SMALL_TRANSACTION_BYTES, this.#checkpointSpaceBytes / 3);
  }

  /** True if the node is overrun, but a running checkpoint is about to change that. */
  get isDraining(): boolean {
    return this.isOverrun && this.#host.isCheckpointing();
  }

  /**
   * True if checkpoints must catch up before more commands are admitted. Until its checkpoint is flushed, data is in
   * both the log and the state store. Each other leader may have admitted as much as this node, without its knowledge.
   */
  get hasBacklog(): boolean {
    const { dirtyBytes, unappliedBytes } = this.#usage;
    return dirtyBytes + unappliedBytes * this.#leaderCount > this.#margins.backlogBytesMax;
  }

  /** The most changed rows that one checkpoint should have. More than this implies `hasBacklog`, once it is measured. */
  get checkpointBytesMax(): number {
    return Math.max(SMALL_TRANSACTION_BYTES, this.#checkpointSpaceBytes / 4);
  }

  get logLimits(): LogLimits {
    return {
      budgetBytes: Math.min(this.#log_budget, this.#logSpaceBytes / 4),
      canRetain: this.#freeBytes >= this.#reserveBytes / 2,
      freeBytes: this.#freeBytes,
      segmentBytesMax: this.#segmentBytesMax,
    };
  }

  get readerLimits(): ReaderLimits {
    const toleratedBytes = Math.min(this.#reserveBytes, 2 * this.#logSpaceBytes) * READER_RESERVE_FRACTION;
    return { spareBytes: this.#margins.newDataBytes, toleratedBytes };
  }

  /** Returns a value of `KEY_PRESSURE`. The cache of every leader's node can flush `cache_bytes` that no leader admits. */
  keyPressure(cache_bytes: number): number {
    const { keyBytes, queueShareBytes, pendingKeyBytesMax } = this.#margins;
    const pendingBytes = this.#pendingBytes;
    if (keyBytes < -queueShareBytes * OVERWRITE_SHARE_FRACTION) return KEY_PRESSURE.noWrites;
    if (this.isRefusingKeys) return KEY_PRESSURE.noGrowth;
    if (pendingBytes > pendingKeyBytesMax && this.hasBacklog) return KEY_PRESSURE.backlog;
    const canAbsorb = keyBytes - pendingBytes >= cache_bytes * this.#leaderCount;
    return canAbsorb ? KEY_PRESSURE.none : KEY_PRESSURE.writeThrough;
  }

  /** Accounts for a command that adds data, unless it cannot be written now. Does not consider `isRefusing`. */
  admitCommand(bytes: number): Admission {
    if (this.hasBacklog) return 'backlog';
    const bytes_max = Math.min(this.#freeBytes, this.#checkpointSpaceBytes / 4);
    if (bytes > Math.max(SMALL_TRANSACTION_BYTES, bytes_max)) return 'too large';
    return this.#admit(bytes);
  }

  /** Like `admitCommand`, for the data of an accepted job, which can use the headroom and part of the reserve. */
  admitFinishing(bytes: number): Admission {
    const marginBytes = Math.max(0, this.#margins.storedBytes) + this.#reserveBytes * FINISHING_RESERVE_FRACTION;
    const mustWait = this.hasBacklog && this.#pendingBytes > Math.min(this.#freeBytes / 4, marginBytes);
    return mustWait ? 'backlog' : this.#admit(bytes);
  }

  #admit(bytes: number): Admission {
    this.#usage.unappliedBytes += bytes;
    this.#totals.commandBytes += bytes;
    this.onWritten(bytes);
    return 'admitted';
  }

  visitBudgets(visit: BudgetVisitor): void {
    visit('chunk bytes being written', this.#writingChunkBytes);
  }

  /**
   * Accounts for a chunk, and returns a function to call when its write has ended. Returns null if the chunk would use
   * the reserve or the queue share. A copy of a chunk that the cluster has already accepted can use the queue share.
   */
  admitChunk(bytes: number, isAccepted: boolean): ((hasFit: boolean) => void) | null {
    if (bytes > this.#chunkSpaceBytes(isAccepted ? 0 : this.#margins.queueShareBytes)) {
      this.#refusedChunkBytes = bytes;
      return null;
    }
    this.#writingChunkBytes += bytes;
    return (hasFit) => {
      this.#writingChunkBytes -= bytes;
      if (!hasFit) {
        this.#refusedChunkBytes = bytes;
        this.#needsProbe = true;
        return;
      }
      this.#freeBytes -= bytes;
      this.#margins = this.#computeMargins();
      this.#totals.chunkBytes += bytes;
      this.onWritten(bytes);
    };
  }

  /**
   * True if the state store has space for a transaction with this many bytes of rows, which can need twice that size.
   * A transaction that does not fit cannot be cancelled, and would block those that free space.
   */
  canStore(bytes: number, keptBytes = 0): boolean {
    return bytes <= SMALL_TRANSACTION_BYTES || 2 * bytes <= this.#checkpointSpaceBytes - keptBytes;
  }

  /** Like `canStore`, but leaves space for the log, because unlike a checkpoint, a partial snapshot frees none. */
  canStoreSnapshot(bytes: number): boolean {
    return this.canStore(bytes, this.#reserveBytes / 4);
  }

  /** Brings the next measurement forward, because this many bytes were written. */
  onWritten(bytes: number): void {
    this.#writtenBytes += bytes;
  }

  measureSoon(): void {
    this.#measuredAt = Number.NEGATIVE_INFINITY;
  }

  /** Starts a measurement if one is due. Returns the monotonic time at which to call it again. */
  poll(now: number): number {
    const isWriteBlocked = this.#host.isWriteBlocked();
    // The state store reports its growth only when a write ends, so a probe during the write finds too low a limit.
    if (isWriteBlocked !== this.#wasWriteBlocked) this.#needsProbe ||= isWriteBlocked || this.#quota.isKnown;
    this.#wasWriteBlocked = isWriteBlocked;
    // A probe would take the space of a running checkpoint.
    if (this.#needsProbe && !this.#host.isCheckpointing()) this.#probeIfUnexplained();
    if (this.#isMeasuring) return Number.POSITIVE_INFINITY;
    const { data, keys } = this.#refusals;
    const isIdle = this.#writtenBytes === 0 && this.#freeBytes > 2 * this.#reserveBytes;
    const regular_ms = isIdle ? IDLE_MEASURE_INTERVAL_MS : MEASURE_INTERVAL_MS;
    const interval_ms = this.hasBacklog ? BACKLOG_MEASURE_INTERVAL_MS : regular_ms;
    const dueAt = Math.min(this.#measuredAt + interval_ms, data.resumeAt, keys.resumeAt);
    if (now < dueAt && this.#writtenBytes <= this.#freeBytes * MEASURE_AFTER_FREE_FRACTION) return dueAt;
    this.#measure();
    return Number.POSITIVE_INFINITY;
  }

  get #pendingBytes(): number {
    return this.#usage.dirtyBytes + this.#usage.unappliedBytes;
  }

  /** Unused pages of the state store can replace `keptBytes`, and the part of the reserve that the log does not need. */
  #chunkSpaceBytes(keptBytes: number): number {
    const spareBytes = Math.min(
      this.#usage.unusedBytes - this.#pendingBytes - this.#headroomBytes - keptBytes,
      (this.#reserveBytes * 3) / 4,
    );
    return this.#freeBytes + spareBytes - this.#writingChunkBytes - this.#reserveBytes;
  }

  get #checkpointSpaceBytes(): number {
    return this.#freeBytes + this.#usage.unusedBytes;
  }

  /** The space that the log uses or could use. */
  get #logSpaceBytes(): number {
    return this.#freeBytes + this.#logFileBytes;
  }

  get #availableBytes(): number {
    return this.#margins.newDataBytes - this.#pendingBytes;
  }

  #computeMargins(): Margins {
    // A fragmented state store grows although it has unused pages. It must not take the last space of the log.
    const hasLogSpace = this.#logSpaceBytes >= Math.min(this.#reserveBytes, this.#log_budget) / SEGMENTS_PER_RESERVE;
    const storedBytes =
      this.#logSpaceBytes + (hasLogSpace ? this.#usage.unusedBytes : 0) + this.#reclaimableBytes - this.#reserveBytes;
    const newDataBytes = storedBytes - this.#headroomBytes;
    const queueShareBytes = this.#reserveBytes * QUEUE_SHARE_RESERVE_FRACTION;
    const keyBytes = newDataBytes - queueShareBytes;
    // A row can take twice its size in the state store.
    const pendingKeyBytesMax = Math.max(keyBytes / 2, queueShareBytes * PENDING_SHARE_FRACTION);
    const pendingBytesMax = Math.min(this.#freeBytes / 4, newDataBytes, pendingKeyBytesMax);
    const backlogBytesMax = Math.max(SMALL_TRANSACTION_BYTES, pendingBytesMax);
    return { storedBytes, newDataBytes, queueShareBytes, keyBytes, pendingKeyBytesMax, backlogBytesMax };
  }

  /** Reads the usage first, so that a checkpoint that ends in between is counted twice instead of not at all. */
  #measure(): void {
    this.#isMeasuring = true;
    this.#measuredAt = this.#host.now();
    this.#writtenBytes = 0;
    const { unfinished, pinnedBytes = 0, reclaimableBytes = 0, ...usage } = this.#host.usage();
    const before = { ...this.#totals };
    this.#readSize((reported) => {
      this.#isMeasuring = false;
      const { commandBytes, chunkBytes } = this.#totals;
      const { totalBytes, freeBytes } = this.#quota.apply({
        totalBytes: reported.totalBytes,
        freeBytes: Math.max(0, reported.freeBytes - (chunkBytes - before.chunkBytes)),
      });
      const isKnown = reported !== UNLIMITED || this.#quota.isKnown;
      this.#reserveBytes = isKnown ? reserveBytesOf(totalBytes) : 0;
      this.#freeBytes = freeBytes;
      this.#measuredQuotaBytes = this.#quota.limitBytes;
      this.#segmentBytesMax = segmentBytesFor(this.#quota.isKnown ? totalBytes : 0, Number.POSITIVE_INFINITY);
      this.#logFileBytes = this.#host.logFileBytes();
      this.#pinnedBytes = pinnedBytes;
      this.#reclaimableBytes = reclaimableBytes;
      this.#headroomBytes = isKnown ? headroomBytesOf(totalBytes, unfinished) : 0;
      this.#leaderCount = this.#host.leaderCount();
      this.#usage = { ...usage, unappliedBytes: usage.unappliedBytes + commandBytes - before.commandBytes };
      this.#margins = this.#computeMargins();
      if (this.#refusedChunkBytes <= this.#chunkSpaceBytes(this.#margins.queueShareBytes)) this.#refusedChunkBytes = 0;
      this.#updateRefusal('keys', this.keyMarginBytes);
      this.#updateRefusal('data', this.#margins.newDataBytes);
      if (this.#isProbeRepeatDue) this.#probeIfUnexplained();
      this.#host.onMeasured();
    });
  }

  get #isProbeRepeatDue(): boolean {
    const isLimited = this.#quota.isKnown && (this.isRefusingKeys || this.isRefusingChunks);
    return (isLimited || this.#wasWriteBlocked) && this.#quota.isProbeDue && !this.#host.isCheckpointing();
  }

  /** Probes only if the file system reports an unexplained reserve of free space, so that it never fills a disk. */
  #probeIfUnexplained(): void {
    if (this.#isDecidingOnProbe) return;
    this.#isDecidingOnProbe = true;
    this.#readSize((reported) => {
      this.#isDecidingOnProbe = false;
      this.#needsProbe = false;
      const reserveBytes = reserveBytesOf(reported.totalBytes);
      if (reported.freeBytes - (this.#quota.isKnown ? this.#freeBytes : 0) <= reserveBytes) return;
      this.#quota.probe(Math.ceil((PROBED_SEGMENTS * reserveBytes) / SEGMENTS_PER_RESERVE));
    });
  }

  /** Some file systems report no size. The node then learns of a full disk only when a write fails. */
  #readSize(done: (reported: DiskSize) => void): void {
    this.#files.totalBytes(this.#directory, (totalError, totalBytes) =>
      this.#files.freeBytes(this.#directory, (freeError, freeBytes) =>
        done(totalError === null && freeError === null && totalBytes > 0 ? { totalBytes, freeBytes } : UNLIMITED),
      ),
    );
  }

  /** Pending data delays commands (`hasBacklog`), but does not start a refusal, because its size is an estimate. */
  #updateRefusal(data: 'data' | 'keys', marginBytes: number): void {
    const refusal = this.#refusals[data];
    const neededBytes = refusal.isActive ? this.#pendingBytes + this.#reserveBytes * RESUME_RESERVE_FRACTION : 0;
    const lacksSpace = this.#usage.isCheckpointBlocked || marginBytes < neededBytes;
    if (refusal.update(lacksSpace, this.#host.now())) this.#host.onRefusalChanged(data, refusal.isActive);
  }
}
