/** The messages between the main thread and the state store's writer thread. */
import os from 'node:os';
import type { StoreFailure } from './lmdb.js';

export interface StoreWorkerData {
  readonly directory: string;
  /** The inode of the database file that the main thread has open. */
  readonly inode: bigint | undefined;
  readonly isCopyOnWrite: boolean;
  readonly platform: NodeJS.Platform;
  /** Holds one 32-bit `WRITER_STATE` value. */
  readonly state: SharedArrayBuffer;
}

/**
 * A process that exits while the writer thread is in a transaction would wait for that thread forever. On exit, the
 * main thread therefore sets `stop` and waits until the writer has rolled back. No new transaction begins.
 */
export const WRITER_STATE = { idle: 0, writing: 1, stop: 2, stopped: 3 } as const;

export interface KeySpaceRows {
  readonly space: number;
  readonly packed: Uint8Array;
}

/** Returns the rows' underlying buffers, which are transferred to the writer thread and back. */
export function rowBuffersOf(rows: readonly KeySpaceRows[]): ArrayBuffer[] {
  return rows.map(({ packed }) => packed.buffer as ArrayBuffer);
}

export type WriterRequest =
  | {
      readonly kind: 'commit';
      readonly id: number;
      readonly rows: readonly KeySpaceRows[];
      readonly metadata: { readonly group: string; readonly bytes: Uint8Array } | null;
    }
  | { readonly kind: 'drop'; readonly id: number; readonly space: number }
  | { readonly kind: 'compact'; readonly id: number }
  /** The first response to a 'replaced' report: the main thread has opened the new file, so writes can continue. */
  | { readonly kind: 'adopted' }
  /** The second response to a 'replaced' report: the main thread has closed the previous file. */
  | { readonly kind: 'released' }
  /** The response to a 'panic' report: the main thread has reopened the database. */
  | { readonly kind: 'reopen' }
  | { readonly kind: 'close' };

/**
 * Reports that a request is complete, or that the disk became full or has space again. `bytes` is the size of the
 * database file, `usedBytes` the size of its pages in use, and `memory` returns the buffers of the request's rows.
 */
export type WriterReport =
  | {
      readonly kind: 'done';
      readonly id: number;
      readonly failure: StoreFailure | null;
      readonly bytes: number;
      readonly usedBytes: number;
      readonly memory: readonly ArrayBuffer[];
    }
  | { readonly kind: 'full'; readonly full: boolean }
  /** A compaction has failed, and the store continues with its previous file. */
  | { readonly kind: 'abandoned'; readonly id: number; readonly failure: StoreFailure }
  | { readonly kind: 'progress'; readonly fraction: number }
  /** A compaction has replaced the database file. */
  | { readonly kind: 'replaced' }
  /** A write of the meta page failed for lack of space, and the writer thread has closed its database handle. */
  | { readonly kind: 'panic' };

const WRITER_NICENESS = 10;

/** Lowers this thread's priority, so that commands run before checkpoints. Never raises it, which needs root. */
export function lowerThreadPriority({
  getPriority,
  setPriority,
}: Pick<typeof os, 'getPriority' | 'setPriority'> = os): void {
  // Only Linux has per-thread priorities. Elsewhere this would affect the whole process.
  if (process.platform !== 'linux') return;
  try {
    if (getPriority() < WRITER_NICENESS) setPriority(WRITER_NICENESS);
  } catch {
    // A container can forbid changing the priority, which is only an optimization.
  }
}
