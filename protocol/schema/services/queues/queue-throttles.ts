/** Declares the operations that pause a queue or a message group for a limited time, and that report limits. */

import { any, flag, named, oneOf, text, tuple, u32, u53 } from '../../../encoding/fields.js';
import { LIMITS } from '../../../limits.js';
import { ranged } from '../../primitives/bounds.js';
import { limitedGauge } from '../../primitives/metric.js';
import { fromPairs, namedFields } from '../../primitives/named-values.js';
import { param, params } from '../../primitives/params.js';
import { formatExactMs } from '../command-format.js';
import { command, limit, read, scaledLimit } from '../service.js';
import { RECEIPT, RETURN_RESULT } from './queue-fields.js';
import { QUEUE_NAMING, QUEUE_READ_ACCESS, QUEUE_WRITE_ACCESS, queuePrefix } from './queue-model.js';
import { RATE_PERIOD_MS } from './queue-settings.js';

const limits = {
  pause_ms_max: limit(RATE_PERIOD_MS.max, 'Longest timed pause of a queue or message group: 31 days.'),
  throttled_groups_max: scaledLimit(
    1_000_000,
    'Message groups of a shard that have a timed pause, or a delivery that still counts against `group_rate`. At the limit, further message groups are not rate-limited, and pausing one fails with `QUEUE_LIMIT`.',
  ),
  throttled_partitions_max: scaledLimit(
    1_000_000,
    'Partitions of a shard that have a delivery that still counts against `partition_rate`. At the limit, further partitions are not rate-limited.',
  ),
};

/** The limits that can hold back the ready jobs of a partition. */
const PARTITION_LIMITS = ['concurrency', 'rate'] as const;
export type PartitionLimit = (typeof PARTITION_LIMITS)[number];

const group = text(LIMITS.name_length_max);
const pause_ms = ranged('pause_ms', u32, 0, limits.pause_ms_max.value);
const formatGroupFlag = (name: string) => (name === '' ? '' : ` --group ${name}`);

export const QUEUE_THROTTLE_SERVICE = {
  home: 'shard',
  limits,
  metrics: {
    queue_throttled_groups: limitedGauge(
      'groups',
      ['group'],
      'Message groups in the shard that have a timed pause, or a delivery that still counts against group_rate.',
    ),
    queue_throttled_partitions: limitedGauge(
      'partitions',
      ['group'],
      'Partitions in the shard that have a delivery that still counts against partition_rate.',
    ),
  },
  operations: {
    'queue.throttle': command(216, {
      handlesJobs: true,
      returnsJob: true,
      since: 4,
      nameRule: QUEUE_NAMING,
      needs: QUEUE_WRITE_ACCESS,
      argument: params(
        ...RECEIPT,
        param('pause_ms', pause_ms, 'the duration of the pause'),
        param('only_group', flag, "pause only the message's group, and delay a message without a group alone"),
      ),
      result: RETURN_RESULT,
      description:
        'Atomically requeues a message at its position without counting a failure, and pauses its queue as `queue.pause` does. If the visibility timeout has already requeued the message, only the pause takes effect.',
      text: ({ id, delivery, pause_ms, only_group }, queue) =>
        `${queuePrefix(queue)}throttle ${id}.${delivery} ${formatExactMs(pause_ms)}${only_group ? ' --only-group' : ''}`,
    }),
    'queue.pause': command(217, {
      since: 4,
      nameRule: QUEUE_NAMING,
      needs: QUEUE_WRITE_ACCESS,
      argument: tuple(group, pause_ms),
      result: u53,
      description:
        'Stops deliveries for a time, which includes cluster downtime. Argument: `[message group, or "" for the whole queue, pause_ms]`. Result: ms until the pause ends. An existing timed pause is never shortened. The setting `paused` does not change, but setting it to false ends the timed pauses of the queue and its message groups. Fails with `QUEUE_LIMIT` if `queues_max` other queues of the shard have a timed pause or use a `rate_period_ms`.',
      text: ([name, ms], queue) => `${queuePrefix(queue)}pause ${formatExactMs(ms)}${formatGroupFlag(name)}`,
    }),
    'queue.resume_group': command(218, {
      since: 4,
      nameRule: QUEUE_NAMING,
      needs: QUEUE_WRITE_ACCESS,
      argument: tuple(group),
      result: named('nil', any),
      description:
        'Ends the timed pause of one message group, if it has one. Argument: `[message group]`. Result: nil. Rate limits still apply.',
      text: ([name], queue) => `${queuePrefix(queue)}resume${formatGroupFlag(name)}`,
    }),
    'queue.throttling': read(219, {
      since: 4,
      nameRule: QUEUE_NAMING,
      needs: QUEUE_READ_ACCESS,
      argument: tuple(group),
      result: tuple(u53, u53),
      description:
        'Returns for how long a queue or one message group is throttled. Argument: `[message group, or "" for the whole queue]`. Result: `[ms until its timed pause ends, ms until its rate limit allows a delivery]`.',
      text: ([name], queue) => `${queuePrefix(queue)}queue.throttling${formatGroupFlag(name)}`,
    }),
    'queue.partition': read(222, {
      since: 5,
      nameRule: QUEUE_NAMING,
      needs: QUEUE_READ_ACCESS,
      argument: tuple(namedFields({ partition: text(LIMITS.name_length_max) })),
      result: namedFields({ ready: u53, taken: u53, limit: oneOf(...PARTITION_LIMITS), rate_limited_ms: u53 }),
      description:
        'Returns the status of one partition of a queue. Argument: `[named fields]`, with the required name `partition`. Result: the named fields `ready` and `taken` (its numbers of jobs that are ready and in flight), `limit` (`concurrency` or `rate`, absent unless it has reached that limit) and `rate_limited_ms` (the time until its rate limit allows a delivery).',
      text: ([fields], queue) => `${queuePrefix(queue)}queue.partition ${fromPairs(fields).partition ?? ''}`,
    }),
  },
} as const;
