/** A sliding window of a rate-limited queue's deliveries, counted in time slots to bound its size at any rate. */

/** How long a delivery counts against the rate limit. The extra 40 ms absorb jitter in commit and network latency. */
const WINDOW_MS = 1040;
/** Duration of one slot of the rate window. Longer slots would lower the sustained throughput. */
const SLOT_MS = 16;
export const WINDOW_SLOTS_MAX = WINDOW_MS / SLOT_MS + 1;

/** All deliveries in a slot count as made at `last_ms` (cluster time), so the rate limit is never exceeded. */
type WindowSlot = readonly [last_ms: number, count: number];
/** A queue's recent deliveries per time slot, oldest slot first. */
export type RateWindow = readonly WindowSlot[];

export function countDeliveriesAt(window: RateWindow, time: number): number {
  let total = 0;
  for (const [last_ms, count] of window) if (last_ms + WINDOW_MS > time) total += count;
  return total;
}

export function withDelivery(window: RateWindow, time: number): RateWindow {
  const slots = window.filter(([last_ms]) => last_ms + WINDOW_MS > time);
  const [last_ms, count] = slots.at(-1) ?? [Number.NEGATIVE_INFINITY, 0];
  if (Math.floor(last_ms / SLOT_MS) === Math.floor(time / SLOT_MS)) slots[slots.length - 1] = [time, count + 1];
  else slots.push([time, 1]);
  return slots;
}

/** Returns the cluster time from which the window has fewer than `rate` deliveries, or 0 if it always has. */
export function windowFullUntil(window: RateWindow, rate: number): number {
  let total = 0;
  for (let i = window.length - 1; i >= 0; i--) {
    const [last_ms, count] = window[i] as WindowSlot;
    total += count;
    if (total >= rate) return last_ms + WINDOW_MS;
  }
  return 0;
}
