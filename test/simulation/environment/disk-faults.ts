/**
 * Faults that tests can inject into a simulated disk: failing calls, slow calls, a full disk and misdirected writes.
 */
import type { File, FileError, FileSystem } from '../../../node/environment/environment.js';

/** The name of a file system operation that can be made to fail or be slow. */
export type DiskOperation = keyof FileSystem | keyof File;

/** Selects the calls that a fault affects: one operation, on paths that contain `path` (default: any path). */
export interface DiskCallFilter {
  readonly operation: DiskOperation;
  readonly path?: string;
}

/** One call to the simulated file system. */
export interface DiskCall {
  readonly operation: DiskOperation;
  readonly path: string;
}

interface InjectedFailure extends DiskCallFilter {
  readonly code: string;
  skip: number;
  times: number;
}

interface InjectedDelay extends DiskCallFilter {
  readonly ms: number;
}

interface CallHook extends DiskCallFilter {
  readonly action: () => void;
  skip: number;
}

/** An error of the simulated file system, with a code such as EIO. */
export class SimulatedFileError extends Error implements FileError {
  override readonly name = 'SimulatedFileError';
  readonly code: string;

  constructor(code: string, path: string) {
    super(`${code}: ${path}`);
    this.code = code;
  }
}

export class DiskFaults {
  free_bytes = Number.POSITIVE_INFINITY;
  /** The size that the disk reports, from which a node derives its reserve. It does not limit `free_bytes`. */
  total_bytes = Number.POSITIVE_INFINITY;
  /** Free space that the disk reports in addition, but that writes cannot use, as under a user quota. */
  beyond_quota_bytes = 0;
  /** The space that `setFreeSpace` has taken from a disk with a capacity, or null if the disk has no capacity. */
  #withheld_bytes: number | null = null;
  #failures: InjectedFailure[] = [];
  #delays: InjectedDelay[] = [];
  #hooks: CallHook[] = [];
  #misdirections: { path: string; shift_bytes: number }[] = [];
  /**
   * Number of successful log syncs since a write was misdirected, or Infinity if none was. A node cannot detect the
   * misdirected write before the second sync.
   */
  syncsSinceMisdirect = Number.POSITIVE_INFINITY;
  /** Called with the fault's name whenever a fault affects a call. */
  onFault: (fault: string) => void = () => {};

  /** Makes `times` matching calls fail (default: 1), after `skip` matching calls have succeeded (default: 0). */
  fail(fault: DiskCallFilter & { code: string; skip?: number; times?: number }): void {
    this.#failures.push({ ...fault, skip: fault.skip ?? 0, times: fault.times ?? 1 });
  }

  /** Makes all further matching calls take `ms` milliseconds. */
  slow(fault: DiskCallFilter & { ms: number }): void {
    this.#delays.push(fault);
  }

  clearDelays(): void {
    this.#delays = [];
  }

  /** Gives an empty disk a fixed size, beyond which neither `setFreeSpace` nor `heal` can add space. */
  setCapacity(bytes: number): void {
    this.total_bytes = bytes;
    this.free_bytes = bytes;
    this.#withheld_bytes = 0;
  }

  /** Sets the free disk space. A write that needs more stores the part that fits, and fails with ENOSPC. */
  setFreeSpace(bytes: number): void {
    if (this.#withheld_bytes === null) {
      this.free_bytes = bytes;
      return;
    }
    const unused_bytes = this.free_bytes + this.#withheld_bytes;
    this.free_bytes = Math.min(bytes, unused_bytes);
    this.#withheld_bytes = unused_bytes - this.free_bytes;
  }

  /** Runs `action` once, just after a matching call has started. The first `skip` matching calls are ignored. */
  onCall(filter: DiskCallFilter & { skip?: number }, action: () => void): void {
    this.#hooks.push({ ...filter, skip: filter.skip ?? 0, action });
  }

  /** Removes and returns the action that `onCall` registered for this call, or returns null. */
  takeHook(call: DiskCall): (() => void) | null {
    const at = this.#hooks.findIndex((hook) => matchesCall(hook, call) && hook.skip-- === 0);
    return at < 0 ? null : (this.#hooks.splice(at, 1)[0]?.action ?? null);
  }

  /** Makes the next write to `path` land `shift_bytes` away from its intended offset. */
  misdirect(path: string, shift_bytes: number): void {
    this.#misdirections.push({ path, shift_bytes });
  }

  /** Clears all injected faults, and makes the free space unlimited unless the disk has a capacity. */
  heal(): void {
    this.#failures = [];
    this.#delays = [];
    this.#hooks = [];
    this.#misdirections = [];
    this.setFreeSpace(Number.POSITIVE_INFINITY);
  }

  /** Returns the error to inject into this call, or null. */
  failureOf(call: DiskCall): SimulatedFileError | null {
    for (const failure of this.#failures) {
      if (!matchesCall(failure, call) || failure.times === 0) continue;
      if (failure.skip-- > 0) continue;
      failure.times--;
      this.onFault(`${failure.code} on ${failure.operation}`);
      return new SimulatedFileError(failure.code, call.path);
    }
    return null;
  }

  /** Returns the delay to inject into this call, in ms. */
  delayOf(call: DiskCall): number {
    return this.#delays.reduce(
      (longest, delay) => (matchesCall(delay, call) ? Math.max(longest, delay.ms) : longest),
      0,
    );
  }

  /** Allocates up to `bytes` of the free space, and returns the number of bytes granted. */
  allocate(bytes: number): number {
    const granted = Math.min(bytes, this.free_bytes);
    this.free_bytes -= granted;
    return granted;
  }

  /**
   * Returns how far this write lands from its intended offset, in bytes. All-zero writes are never misdirected: at the
   * end of a log they could erase acknowledged data without a trace, which only another replica could detect.
   */
  takeMisdirection(path: string, data: Buffer): number {
    const at = this.#misdirections.findIndex((misdirection) => misdirection.path === path);
    if (at < 0 || data.every((byte) => byte === 0)) return 0;
    this.onFault('write gone astray');
    this.syncsSinceMisdirect = 0;
    return this.#misdirections.splice(at, 1)[0]?.shift_bytes ?? 0;
  }
}

function matchesCall(fault: DiskCallFilter, call: DiskCall): boolean {
  return fault.operation === call.operation && call.path.includes(fault.path ?? '');
}
