/** The recent deliveries of a rate-limited queue, counted in slots so that the state is bounded whatever the rate. */

/**
 * How long a delivery counts against the limit, ms. The 40 ms beyond one second absorb differences in the time that
 * deliveries take to be committed and to reach their workers.
 */
const WINDOW_MS = 1040;
/** Longer slots would lower the sustained throughput. */
const SLOT_MS = 16;
export const WINDOW_SLOTS_MAX = WINDOW_MS / SLOT_MS + 1;

/** All deliveries of a slot count as if they had happened at `last_ms` (cluster time), which errs on the safe side. */
type WindowSlot = readonly [last_ms: number, count: number];
/** Oldest slot first. */
export type RateWindow = readonly WindowSlot[];

/** The number of deliveries that count against the limit at `time`. */
export function countDeliveriesAt(window: RateWindow, time: number): number {
  let total = 0;
  for (const [last_ms, count] of window) if (last_ms + WINDOW_MS > time) total += count;
  return total;
}

/** The window after one more delivery at `time`. */
export function withDelivery(window: RateWindow, time: number): RateWindow {
  const slots = window.filter(([last_ms]) => last_ms + WINDOW_MS > time);
  const [last_ms, count] = slots.at(-1) ?? [Number.NEGATIVE_INFINITY, 0];
  if (Math.floor(last_ms / SLOT_MS) === Math.floor(time / SLOT_MS)) slots[slots.length - 1] = [time, count + 1];
  else slots.push([time, 1]);
  return slots;
}

/** The cluster time from which fewer than `rate` deliveries count; 0 if that is always so. */
export function windowFullUntil(window: RateWindow, rate: number): number {
  let total = 0;
  for (let i = window.length - 1; i >= 0; i--) {
    const [last_ms, count] = window[i] as WindowSlot;
    total += count;
    if (total >= rate) return last_ms + WINDOW_MS;
  }
  return 0;
}
