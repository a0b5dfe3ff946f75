/** A sliding window of rate-limited deliveries, counted in time slots to bound its size at any rate and period. */

export interface WindowShape {
  /** How long a delivery counts against the rate limit. */
  readonly length_ms: number;
  /** Duration of one slot. Longer slots would lower the sustained throughput. */
  readonly slot_ms: number;
}

/** A window is 4 % longer than its period, and at most 40 ms, to absorb jitter in commit and network latency. */
const MARGIN = { divisor: 25, ms_max: 40 };
const SLOTS_PER_WINDOW = 65;
export const WINDOW_SLOTS_MAX = SLOTS_PER_WINDOW + 1;

export function windowShapeOf(period_ms: number): WindowShape {
  const length_ms = period_ms + Math.min(MARGIN.ms_max, Math.ceil(period_ms / MARGIN.divisor));
  return { length_ms, slot_ms: Math.ceil(length_ms / SLOTS_PER_WINDOW) };
}

const ONE_SECOND = windowShapeOf(1000);

/** All deliveries in a slot count as made at `last_ms`, so the rate limit is never exceeded. */
type WindowSlot = readonly [last_ms: number, count: number];
/** Recent deliveries per time slot, oldest slot first. */
export type RateWindow = readonly WindowSlot[];

export function countDeliveriesAt(window: RateWindow, time: number, { length_ms } = ONE_SECOND): number {
  let total = 0;
  for (const [last_ms, count] of window) if (last_ms + length_ms > time) total += count;
  return total;
}

export function withoutExpiredSlots(window: RateWindow, time: number, { length_ms }: WindowShape): WindowSlot[] {
  return window.filter(([last_ms]) => last_ms + length_ms > time);
}

/** Makes the deliveries `ms` older. Those that would precede the start of cluster time no longer count. */
export function withSkippedTime(window: RateWindow, ms: number): RateWindow {
  return window.filter(([last_ms]) => last_ms >= ms).map(([last_ms, count]) => [last_ms - ms, count]);
}

export function withDelivery(window: RateWindow, time: number, shape = ONE_SECOND): RateWindow {
  const slots = withoutExpiredSlots(window, time, shape);
  const [last_ms, count] = slots.at(-1) ?? [Number.NEGATIVE_INFINITY, 0];
  const isSameSlot = Math.floor(last_ms / shape.slot_ms) === Math.floor(time / shape.slot_ms);
  if (isSameSlot) slots[slots.length - 1] = [time, count + 1];
  else slots.push([time, 1]);
  if (slots.length <= WINDOW_SLOTS_MAX) return slots;
  // After the period was lengthened, the shorter slots of the previous period can fill the window.
  const [[, oldestCount], [next_ms, nextCount]] = slots as [WindowSlot, WindowSlot];
  return [[next_ms, oldestCount + nextCount], ...slots.slice(2)];
}

/** Returns the time from which the window has fewer than `rate` deliveries, or 0 if it always has. */
export function windowFullUntil(window: RateWindow, rate: number, { length_ms } = ONE_SECOND): number {
  let total = 0;
  for (let i = window.length - 1; i >= 0; i--) {
    const [last_ms, count] = window[i] as WindowSlot;
    total += count;
    if (total >= rate) return last_ms + length_ms;
  }
  return 0;
}
