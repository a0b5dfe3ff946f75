/** Faults of a simulated disk that tests can order: calls that fail, slow calls, a full disk, and misdirected writes. */
import type { File, FileError, FileSystem } from '../../node/world/world.js';

/** A call that can fail or be slow. */
export type Operation = keyof FileSystem | keyof File;

/** The calls that a fault is about: one kind of call, on paths that contain `path` (default: on any path). */
export interface Where {
  readonly operation: Operation;
  readonly path?: string;
}

/** A call as it is made. */
export interface Call {
  readonly operation: Operation;
  readonly path: string;
}

interface Failure extends Where {
  readonly code: string;
  skip: number;
  times: number;
}

interface Delay extends Where {
  readonly ms: number;
}

interface Ambush extends Where {
  readonly action: () => void;
  skip: number;
}

/** An error that the simulated system returns. */
export class Failed extends Error implements FileError {
  override readonly name = 'SimulatedFileError';
  readonly code: string;

  constructor(code: string, path: string) {
    super(`${code}: ${path}`);
    this.code = code;
  }
}

export class Faults {
  /** Bytes by which files may still grow. */
  free_bytes = Number.POSITIVE_INFINITY;
  #failures: Failure[] = [];
  #delays: Delay[] = [];
  #ambushes: Ambush[] = [];
  #astray: { path: string; by: number }[] = [];
  /** Successful syncs since a write was misdirected; Infinity if none was. Before the second sync nobody can notice it. */
  syncsSinceStray = Number.POSITIVE_INFINITY;
  /** Called for each fault that a call meets. */
  count: (fault: string) => void = () => {};

  /** Lets the next `times` calls (default: 1) fail, after `skip` calls (default: 0) that succeed. */
  fail(fault: Where & { code: string; skip?: number; times?: number }): void {
    this.#failures.push({ ...fault, skip: fault.skip ?? 0, times: fault.times ?? 1 });
  }

  /** Lets all further calls of this kind take that long. */
  slow(fault: Where & { ms: number }): void {
    this.#delays.push(fault);
  }

  /** Ends all delays. */
  hasten(): void {
    this.#delays = [];
  }

  /** Leaves room for that many bytes. A write that needs more fails with ENOSPC after the part that fits. */
  leave(bytes: number): void {
    this.free_bytes = bytes;
  }

  /** Runs `action` when such a call has just begun, after `skip` other ones. */
  ambush(where: Where & { skip?: number }, action: () => void): void {
    this.#ambushes.push({ ...where, skip: where.skip ?? 0, action });
  }

  /** A call has begun: returns the action that was ordered for it, or null. */
  surprise(call: Call): (() => void) | null {
    const at = this.#ambushes.findIndex((ambush) => isAbout(ambush, call) && ambush.skip-- === 0);
    return at < 0 ? null : (this.#ambushes.splice(at, 1)[0]?.action ?? null);
  }

  /** Lets the next write to `path` land `by` bytes away from its place. */
  misdirect(path: string, by: number): void {
    this.#astray.push({ path, by });
  }

  /** Ends all faults, and makes room. */
  heal(): void {
    this.#failures = [];
    this.#delays = [];
    this.#ambushes = [];
    this.#astray = [];
    this.free_bytes = Number.POSITIVE_INFINITY;
  }

  /** The error that was ordered for this call, or null. */
  failureOf(call: Call): Failed | null {
    for (const failure of this.#failures) {
      if (!isAbout(failure, call) || failure.times === 0) continue;
      if (failure.skip-- > 0) continue;
      failure.times--;
      this.count(`${failure.code} on ${failure.operation}`);
      return new Failed(failure.code, call.path);
    }
    return null;
  }

  /** The delay that was ordered for this call, ms. */
  delayOf(call: Call): number {
    return this.#delays.reduce((most, delay) => (isAbout(delay, call) ? Math.max(most, delay.ms) : most), 0);
  }

  /** The number of bytes by which a file may grow, out of those that it wants. */
  grow(bytes: number): number {
    const granted = Math.min(bytes, this.free_bytes);
    this.free_bytes -= granted;
    return granted;
  }

  /**
   * How far this write lands from its place, bytes. Zeros are never misdirected: at the end of a log they could erase what was acknowledged without a trace,
   * and only a second copy could show it.
   */
  straysBy(path: string, data: Buffer): number {
    const at = this.#astray.findIndex((one) => one.path === path);
    if (at < 0 || data.every((byte) => byte === 0)) return 0;
    this.count('write gone astray');
    this.syncsSinceStray = 0;
    return this.#astray.splice(at, 1)[0]?.by ?? 0;
  }
}

function isAbout(fault: Where, call: Call): boolean {
  return fault.operation === call.operation && call.path.includes(fault.path ?? '');
}
