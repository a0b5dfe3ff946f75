/** Mutations of rate limits per period and per message group, and of timed pauses. */
import type { Mutation } from '../../mutation.js';

const SOURCE = 'Analysis of Concord: rate limits and timed pauses';

export const THROTTLE_MUTATIONS: readonly Mutation[] = [
  {
    name: 'retry-bypasses-group-rate',
    description: "A requeued job is ready immediately, so retries exceed its message group's rate limit and pause.",
    source: SOURCE,
    edits: [
      {
        file: 'node/services/queues/lifecycle/message-lifecycle.ts',
        before: 'this.groupThrottles.holdBack(queue, id, at.date);\n    this.features.onRequeued',
        after: 'this.features.onRequeued',
      },
    ],
    caughtBy: { workload: 'throttles', seed: 239 },
  },
  {
    name: 'later-pause-shortens-pause',
    description: 'A short pause replaces a longer one, so workers call an overloaded service too early.',
    source: SOURCE,
    edits: [
      {
        file: 'node/services/queues/throttling/throttle-table.ts',
        before: 'Math.max(throttle.pausedUntil, date + pause_ms)',
        after: 'date + pause_ms',
      },
    ],
    caughtBy: { workload: 'throttles', seed: 239 },
  },
  {
    name: 'rate-period-resets-at-timer',
    description: 'A timer empties the whole sliding window, so one period can contain up to twice the rate.',
    source: 'The known burst at the boundary of a fixed-window rate limiter',
    edits: [
      {
        file: 'node/services/queues/throttling/throttle-table.ts',
        before: 'const window = rate === 0 ? [] :',
        after: 'const window = rate === 0 || (throttle.closedUntil > 0 && throttle.closedUntil <= date) ? [] :',
      },
    ],
    caughtBy: { workload: 'throttles', seed: 239 },
  },
];
