/** The commands `throttle` and `queue-partition`, and the rate limits and timed pauses of `queue` and `queues`. */
import { throttle } from '../../../../protocol/client/queues/workers/settlements.js';
import type { CallOptions, Queue, QueueSettings } from '../../../../protocol/client/types.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { formatExactMs } from '../../../../protocol/schema/services/command-format.js';
import { QUEUE_THROTTLE_SERVICE } from '../../../../protocol/schema/services/queues/queue-throttles.js';
import { runAsOutcome } from '../../../connection/command-call.js';
import { formatDuration } from '../../../format/format.js';
import { AdviceError, advice, suggest } from '../../../syntax/advice.js';
import { parseDuration } from '../../../syntax/value.js';
import { defineCommand } from '../define-command.js';
import { changeDelivery } from './messages.js';

export const THROTTLE_COMMANDS = {
  throttle: defineCommand({
    section: 'queue',
    synonyms: ['ratelimit'],
    arguments: [
      {
        name: 'receipt',
        kind: 'receipt',
        help: 'the receipt that `consume` returned with the message; it identifies the delivery',
      },
      { name: 'time', kind: 'span', help: 'how long to stop deliveries (maximum: 31d)' },
    ],
    flags: [
      {
        name: 'only-group',
        kind: 'switch',
        help: "pause only the message's group, or only the message if it has no group (default: the whole queue)",
      },
    ],
    supportsFence: true,
    effect: 'changes',
    returns: '{id, state, until}',
    help: 'requeue a message and pause its queue for a time',
    details:
      'Use it if a service rejects a request because of its own rate limit. The message keeps its position, and no failure is counted. `queue <queue> resume` ends the pause early.\n`until`: milliseconds until the message can be redelivered.',
    examples: ['throttle s7.jobs.1042.1 30s', 'throttle s7.jobs.1042.1 1m --only-group'],
    format: 'record',
    run({ arguments: { receipt, time }, flags }, call) {
      const pause_ms = checkPause(time);
      return changeDelivery(receipt, call, (key) => throttle(key, pause_ms, flags['only-group'] === true));
    },
    successText: ({ id, until }) => `requeued message ${id}: it can be redelivered in ${formatDuration(until ?? 0)}`,
    settledDeliveries: ({ arguments: { receipt } }) => [receipt],
  }),
  'queue-partition': defineCommand({
    section: 'queue',
    synonyms: ['tenant'],
    arguments: [
      { name: 'queue', kind: 'queue', help: 'the queue name' },
      { name: 'partition', kind: 'text', help: 'the partition, as set by `produce --partition`' },
    ],
    effect: 'reads',
    returns: '{queue, partition, ready, taken, limit, limitedFor}',
    help: 'show the jobs and limits of one partition of a queue',
    details:
      "`ready`, `taken`: the numbers of the partition's jobs that are ready, and in flight.\n`limit`: the limit that the partition has reached (concurrency or rate), or null.\n`limitedFor`: milliseconds until its rate limit allows a delivery, or null.",
    examples: ['queue-partition jobs acme'],
    format: 'record',
    async run({ arguments: { queue, partition } }, call) {
      const cluster = await call.cluster();
      return await runAsOutcome(cluster.groupOf(queue), call.callOptions(call.node), async (options) => {
        const { ready, taken, limit, rate_limited_ms } = await cluster.queue(queue).partition(partition, options);
        return { queue, partition, ready, taken, limit, limitedFor: rate_limited_ms || null };
      });
    },
  }),
} as const;

/** Parses the arguments of `queue <name> pause`. Returns undefined for a pause without a time. */
export function parsePause(args: readonly string[], group: string | undefined): number | undefined {
  const [text] = args;
  if (text === undefined && group === undefined) return undefined;
  if (text === undefined)
    throw new ConcordError('USAGE', 'a message group can be paused only for a time: add a duration, as in `pause 30s`');
  const ms = args.length > 1 ? undefined : parseDuration(text);
  if (ms === undefined)
    throw new AdviceError('USAGE', advice`expected one duration, as in ${suggest('queue jobs pause 30s')}`);
  return checkPause(ms);
}

function checkPause(ms: number): number {
  if (ms <= QUEUE_THROTTLE_SERVICE.limits.pause_ms_max.value) return ms;
  throw new ConcordError('USAGE', 'the pause is too long (maximum: 31d)');
}

/**
 * Expands `rate=30/1m` to `rate=30` and `rate-period=1m`. A period of one unit can omit its number: `30/m`. A rate
 * without a period is per second, unless another of the command's `args` sets the period.
 */
export function expandRateSetting(arg: string, args: readonly string[]): string[] {
  const [, name, rate, period] = /^(rate|group-rate|partition-rate)=(\d+)(?:\/(.+))?$/.exec(arg) ?? [];
  if (name === undefined) return [arg];
  if (period !== undefined) return [`${name}=${rate}`, `${name}-period=${/^[a-z]+$/.test(period) ? 1 : ''}${period}`];
  return args.some((other) => other.startsWith(`${name}-period=`)) ? [arg] : [arg, `${name}-period=1s`];
}

type RateSettings = Pick<QueueSettings, 'rate' | 'rate_period_ms' | 'group_rate' | 'group_rate_period_ms'>;

/** Returns a queue's rate limits in the syntax of `queue <name> set`, such as `30/1m`. Null means no limit. */
export function formatRateLimits({ rate, rate_period_ms, group_rate, group_rate_period_ms }: RateSettings) {
  const format = (count: number, period_ms: number) => (count === 0 ? null : `${count}/${formatExactMs(period_ms)}`);
  return { rate: format(rate, rate_period_ms), groupRate: format(group_rate, group_rate_period_ms) };
}

/** Reads for how long a queue or message group is throttled. */
export async function readThrottling(queue: Queue, group: string | undefined, options: CallOptions) {
  const { paused_ms, rate_limited_ms } = await queue.throttling({ ...options, ...(group !== undefined && { group }) });
  return { pausedFor: paused_ms || null, limitedFor: rate_limited_ms || null };
}
