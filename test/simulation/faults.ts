/** Faults of a simulated disk that tests can order: calls that fail, slow calls, a full disk, and misdirected writes. */
import type { File, FileError, FileSystem } from '../../node/world/world.js';

/** A call that can fail or be slow. */
export type DiskOperation = keyof FileSystem | keyof File;

/** The calls that a fault is about: one kind of call, on paths that contain `path` (default: on any path). */
export interface DiskCallFilter {
  readonly operation: DiskOperation;
  readonly path?: string;
}

/** A call as it is made. */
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

/** An error that the simulated system returns. */
export class SimulatedFileError extends Error implements FileError {
  override readonly name = 'SimulatedFileError';
  readonly code: string;

  constructor(code: string, path: string) {
    super(`${code}: ${path}`);
    this.code = code;
  }
}

export class DiskFaults {
  /** Bytes by which files may still grow. */
  free_bytes = Number.POSITIVE_INFINITY;
  #failures: InjectedFailure[] = [];
  #delays: InjectedDelay[] = [];
  #hooks: CallHook[] = [];
  #misdirections: { path: string; shift_bytes: number }[] = [];
  /** Successful syncs since a write was misdirected; Infinity if none was. Before the second sync nobody can notice it. */
  syncsSinceMisdirect = Number.POSITIVE_INFINITY;
  /** Called for each fault that a call meets. */
  onFault: (fault: string) => void = () => {};

  /** Lets the next `times` calls (default: 1) fail, after `skip` calls (default: 0) that succeed. */
  fail(fault: DiskCallFilter & { code: string; skip?: number; times?: number }): void {
    this.#failures.push({ ...fault, skip: fault.skip ?? 0, times: fault.times ?? 1 });
  }

  /** Lets all further calls of this kind take that long. */
  slow(fault: DiskCallFilter & { ms: number }): void {
    this.#delays.push(fault);
  }

  /** Ends all delays. */
  clearDelays(): void {
    this.#delays = [];
  }

  /** Leaves room for that many bytes. A write that needs more fails with ENOSPC after the part that fits. */
  setFreeSpace(bytes: number): void {
    this.free_bytes = bytes;
  }

  /** Runs `action` when such a call has just begun, after `skip` other ones. */
  onCall(filter: DiskCallFilter & { skip?: number }, action: () => void): void {
    this.#hooks.push({ ...filter, skip: filter.skip ?? 0, action });
  }

  /** A call has begun: returns the action that was ordered for it, or null. */
  takeHook(call: DiskCall): (() => void) | null {
    const at = this.#hooks.findIndex((hook) => matchesCall(hook, call) && hook.skip-- === 0);
    return at < 0 ? null : (this.#hooks.splice(at, 1)[0]?.action ?? null);
  }

  /** Lets the next write to `path` land `by` bytes away from its place. */
  misdirect(path: string, shift_bytes: number): void {
    this.#misdirections.push({ path, shift_bytes });
  }

  /** Ends all faults, and makes room. */
  heal(): void {
    this.#failures = [];
    this.#delays = [];
    this.#hooks = [];
    this.#misdirections = [];
    this.free_bytes = Number.POSITIVE_INFINITY;
  }

  /** The error that was ordered for this call, or null. */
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

  /** The delay that was ordered for this call, ms. */
  delayOf(call: DiskCall): number {
    return this.#delays.reduce(
      (longest, delay) => (matchesCall(delay, call) ? Math.max(longest, delay.ms) : longest),
      0,
    );
  }

  /** The number of bytes by which a file may grow, out of those that it wants. */
  allocate(bytes: number): number {
    const granted = Math.min(bytes, this.free_bytes);
    this.free_bytes -= granted;
    return granted;
  }

  /**
   * How far this write lands from its place, bytes. Zeros are never misdirected: at the end of a log they could erase what was acknowledged without a trace,
   * and only a second copy could show it.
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
