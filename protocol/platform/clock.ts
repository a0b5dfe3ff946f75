/**
 * A monotonic clock that advances while the machine is suspended. On macOS and Windows the system's monotonic clock
 * does so. On Linux it stops, like every cheap clock in Node.js. The uptime includes suspension, but each reading reads
 * a file, so it is read only if the wall clock has moved relative to the monotonic clock: after a suspend or a time
 * change.
 */
import os from 'node:os';
// `performance` is imported because every access to the global calls a getter.
import { performance } from 'node:perf_hooks';

/** A wall-clock jump of this size triggers a suspend check. It exceeds rounding errors, but is still harmless. */
const SUSPEND_CHECK_JUMP_MS = 50;
const UPTIME_RESOLUTION_MS = 10;

/** The clocks of a machine, all in ms. */
export interface SystemClocks {
  /** Advances steadily, but not while the machine is suspended. */
  monotonic(): number;
  /** Advances while the machine is suspended, but can be set to any time. */
  wall(): number;
  /** The time since boot, including suspension. Slow to read. */
  uptime(): number;
}

/** Returns a clock that includes suspension, never goes backwards, and never runs ahead of real time. */
export function createSuspendAwareClock({ monotonic, wall, uptime }: SystemClocks): () => number {
  let suspended_ms = 0;
  let wall_offset_ms = wall() - monotonic();
  // Time can pass between the two clock readings. In this order, the time spent suspended is never overestimated.
  const uptime_offset_ms = -monotonic() + uptime() + UPTIME_RESOLUTION_MS;
  return () => {
    const now_ms = monotonic();
    const offset_ms = wall() - now_ms;
    if (Math.abs(offset_ms - wall_offset_ms) < SUSPEND_CHECK_JUMP_MS) return now_ms + suspended_ms;
    wall_offset_ms = offset_ms;
    suspended_ms = Math.max(suspended_ms, uptime() - monotonic() - uptime_offset_ms);
    return now_ms + suspended_ms;
  };
}

/** Returns this machine's suspend-aware clock, in ms. Only differences between readings are meaningful. */
export function createMachineClock(): () => number {
  // Captured now, because an application's tests may replace the clocks.
  const monotonic = performance.now.bind(performance);
  const wall = Date.now;
  return process.platform === 'linux'
    ? createSuspendAwareClock({ monotonic, wall, uptime: () => os.uptime() * 1000 })
    : monotonic;
}

/** Time since boot in ms, including suspension, in steps of up to 10 ms. Equal in all threads. Slow on Linux. */
export function machineUptimeMs(): number {
  return process.platform === 'linux' ? os.uptime() * 1000 : Number(process.hrtime.bigint() / 1000n) / 1000;
}

/** The maximum error of a clock's rate, as a fraction. */
const CLOCK_DRIFT_MAX = 0.05;

/** The minimum local duration of `ms` on another machine, whose clock may run fast while the local one runs slow. */
export function discountClockDrift(ms: number): number {
  return (ms * (1 - CLOCK_DRIFT_MAX)) / (1 + CLOCK_DRIFT_MAX);
}
