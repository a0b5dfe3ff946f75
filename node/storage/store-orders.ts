/** The messages between the main thread and the thread that writes a state store. */
import os from 'node:os';
import type { StoreFailure } from './lmdb.js';

/** The data that the writing thread is started with. */
export interface StoreWorkerData {
  readonly directory: string;
  readonly isCopyOnWrite: boolean;
  /** One 32-bit number, one of STATE. */
  readonly state: SharedArrayBuffer;
}

/**
 * Whether the writing thread may be ended. If a process exits while that thread is inside a transaction, it would wait for the thread for ever. So on exit the
 * main thread sets `stop` and waits while it stays `stop`: the transaction is undone, and no other begins.
 */
export const WRITER_STATE = { idle: 0, writing: 1, stop: 2, stopped: 3 } as const;

/** Packed rows for one space. */
export interface SpaceRows {
  readonly space: number;
  readonly packed: Uint8Array;
}

/** The memory of rows: it is transferred to the writing thread, and back. */
export function buffersOf(rows: readonly SpaceRows[]): ArrayBuffer[] {
  return rows.map(({ packed }) => packed.buffer as ArrayBuffer);
}

/** Messages to the writing thread. */
export type WriterRequest =
  | {
      readonly order: 'commit';
      readonly id: number;
      readonly rows: readonly SpaceRows[];
      readonly head: { readonly group: string; readonly bytes: Uint8Array } | null;
    }
  | { readonly order: 'drop'; readonly id: number; readonly space: number }
  /** The response to the report 'panic': the main thread has reopened the database. */
  | { readonly order: 'reopen' }
  | { readonly order: 'close' };

/** Messages from the writing thread: an order is done, or the disk has become full or has room again. `bytes`: the size of the file. `memory`: that of the rows, which comes back. */
export type WriterReport =
  | {
      readonly report: 'over';
      readonly id: number;
      readonly failure: StoreFailure | null;
      readonly bytes: number;
      readonly memory: readonly ArrayBuffer[];
    }
  | { readonly report: 'full'; readonly full: boolean }
  /** A write of the root page failed for lack of space, and the thread has closed its handle of the database. */
  | { readonly report: 'panic' };

const WRITER_NICENESS = 10;

/**
 * Lowers the priority of the checkpoint thread, because client commands are more urgent than a checkpoint.
 * An even lower priority is kept, since only root can raise a priority.
 */
export function lowerThreadPriority({
  getPriority,
  setPriority,
}: Pick<typeof os, 'getPriority' | 'setPriority'> = os): void {
  // On other systems the priority would be that of the whole process.
  if (process.platform !== 'linux') return;
  try {
    if (getPriority() < WRITER_NICENESS) setPriority(WRITER_NICENESS);
  } catch {
    // A container may forbid it. The node works without it too.
  }
}
