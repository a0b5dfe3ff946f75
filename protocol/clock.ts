/**
 * Milliseconds that go on while the machine sleeps. Linux stops its monotonic clock for that time, and with it all that Node offers
 * cheaply; on macOS and Windows that clock goes on. The time since the start of the machine counts sleep too, but each look at it reads a
 * file. So it is asked only when the wall clock has moved against the monotonic one: the machine slept, or somebody set its time.
 */
import os from 'node:os';
// Each look at the global of that name is a call.
import { performance } from 'node:perf_hooks';

/** How far wall clock and monotonic clock come apart before somebody asks why, ms: more than their rounding, less than matters. */
const CLOCK_JUMP_MS_MIN = 50;
/** The time since the start of the machine is told in steps of this, ms. */
const UPTIME_RESOLUTION_MS = 10;

/** The clocks of a machine, all in milliseconds. */
export interface SystemClocks {
  /** Goes on evenly, but not while the machine sleeps. */
  monotonic(): number;
  /** Goes on in sleep; may be set. */
  wall(): number;
  /** Since the start of the machine, sleep included. Slow to ask. */
  uptime(): number;
}

/** A clock that goes on in sleep: never back, and never ahead of the true time. */
export function createSuspendAwareClock({ monotonic, wall, uptime }: SystemClocks): () => number {
  let suspended_ms = 0;
  let wall_offset_ms = wall() - monotonic();
  // Between two looks time may pass: their order makes what is taken for sleep too short, never too long.
  const uptime_offset_ms = -monotonic() + uptime() + UPTIME_RESOLUTION_MS;
  return () => {
    const now_ms = monotonic();
    const offset_ms = wall() - now_ms;
    if (Math.abs(offset_ms - wall_offset_ms) < CLOCK_JUMP_MS_MIN) return now_ms + suspended_ms;
    wall_offset_ms = offset_ms;
    suspended_ms = Math.max(suspended_ms, uptime() - monotonic() - uptime_offset_ms);
    return now_ms + suspended_ms;
  };
}

/** The clock of this machine. Only differences have a meaning. */
export function createMachineClock(): () => number {
  const monotonic = () => performance.now();
  // Tests of a program may replace the global.
  const wall = Date.now;
  return process.platform === 'linux'
    ? createSuspendAwareClock({ monotonic, wall, uptime: () => os.uptime() * 1000 })
    : monotonic;
}

/** Since the start of this machine, sleep included, ms, in steps of up to 10 ms: the same in all threads of a process. Slow to ask on Linux. */
export function machineUptimeMs(): number {
  return process.platform === 'linux' ? os.uptime() * 1000 : Number(process.hrtime.bigint() / 1000n) / 1000;
}

/** By so much of its rate a clock is wrong at most. */
const CLOCK_DRIFT_MAX = 0.05;

/** How long a time that another machine counts lasts at least by the clock of this one: that of the other may run fast, and this one slow. */
export function discountClockDrift(ms: number): number {
  return (ms * (1 - CLOCK_DRIFT_MAX)) / (1 + CLOCK_DRIFT_MAX);
}
