/** Measures the cost and the latency of requests that arrive at random times. */
import { LatencyHistogram } from '../../../tui/tools/bench/measurement/histogram.js';
import { callAtArrivals, type Latency } from '../bullmq/arrival-loads.js';
import type { ServerUsage } from '../bullmq/job-system.js';

/** Bounds the backlog of a system that cannot sustain the rate. Further requests are skipped. */
export const IN_FLIGHT_MAX = 500;

/** The usage is per request, and NaN if the system or the platform does not provide it. */
export interface CacheResult extends Latency, Required<ServerUsage> {
  readonly skippedPercent: number;
}

/**
 * Sends a request at each time of `plan`, and measures all but the first `leadInCount`. The servers defer work, such as
 * flushes. The deferred work of the lead-in makes up for the work that is still pending when the measurement ends.
 */
export async function measureRequests(
  send: () => Promise<unknown>,
  readUsage: () => Promise<ServerUsage>,
  plan: readonly number[],
  leadInCount: number,
): Promise<CacheResult> {
  const latencies = new LatencyHistogram();
  let sentCount = 0;
  let completedCount = 0;
  let inFlightCount = 0;
  let before: ServerUsage = {};
  const begin = async () => {
    before = await readUsage();
    completedCount = 0;
  };
  const request = async (isMeasured: boolean) => {
    if (inFlightCount === IN_FLIGHT_MAX) return;
    inFlightCount++;
    // Counting from the planned time would add the timer's delay, which is longer than a cache hit.
    const startedAt = performance.now();
    await send();
    inFlightCount--;
    completedCount++;
    if (isMeasured) latencies.record(performance.now() - startedAt);
  };
  await callAtArrivals(plan, () => {
    const index = sentCount++;
    return Promise.all([index === leadInCount && begin(), request(index >= leadInCount)]);
  });
  const after = await readUsage();
  const perRequest = (key: keyof ServerUsage) => (Number(after[key]) - Number(before[key])) / completedCount;
  return {
    cpu_ms: perRequest('cpu_ms'),
    entries: perRequest('entries'),
    p50_ms: latencies.quantile(0.5),
    p99_ms: latencies.quantile(0.99),
    skippedPercent: 100 * (1 - latencies.count / (plan.length - leadInCount)),
  };
}
