/** Declares the operations that pause a queue or a message group for a limited time, and that report limits. */

import { flag, oneOf, text, tuple, u32, u53 } from '../../../encoding/fields.js';
import { LIMITS } from '../../../limits.js';
import { ranged } from '../../primitives/bounds.js';
import { limitedGauge } from '../../primitives/metric.js';
import { fromPairs, namedFields } from '../../primitives/named-values.js';
import { nil } from '../../primitives/nil.js';
import { param, params } from '../../primitives/params.js';
import { formatExactMs } from '../command-format.js';
import { command, limit, read, scaledLimit } from '../service.js';
import { CONSUMES_JOBS, onQueue } from './queue-access.js';
import { RECEIPT, RETURN_RESULT } from './queue-fields.js';
import { queuePrefix, READS_QUEUE, WRITES_QUEUE } from './queue-model.js';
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
const GROUP_OR_QUEUE = param('group', group, 'the message group, or `""` for the whole queue');
const PAUSE = param('pause_ms', pause_ms, 'the duration of the pause');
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
      ...CONSUMES_JOBS,
      argument: params(
        ...RECEIPT,
        PAUSE,
        param('only_group', flag, "pause only the message's group, and delay a message without a group alone"),
      ),
      result: RETURN_RESULT,
      description:
        'Atomically requeues a message at its position without counting a failure, and pauses its queue as `queue.pause` does. If the visibility timeout has already requeued the message, only the pause takes effect.',
      text: ({ id, delivery, pause_ms, only_group }, queue) =>
        `${queuePrefix(queue)}throttle ${id}.${delivery} ${formatExactMs(pause_ms)}${only_group ? ' --only-group' : ''}`,
    }),
    'queue.pause': command(217, {
      audit: 'always',
      since: 4,
      ...WRITES_QUEUE,
      argument: params(GROUP_OR_QUEUE, PAUSE),
      result: u53,
      description:
        'Stops deliveries for a time, which includes cluster downtime. Result: ms until the pause ends. An existing timed pause is never shortened. The setting `paused` does not change, but setting it to false ends the timed pauses of the queue and its message groups. Fails with `QUEUE_LIMIT` if `queues_max` other queues of the shard have a timed pause or use a `rate_period_ms`.',
      text: ({ group, pause_ms }, queue) =>
        `${queuePrefix(queue)}pause ${formatExactMs(pause_ms)}${formatGroupFlag(group)}`,
    }),
    'queue.resume_group': command(218, {
      since: 4,
      ...WRITES_QUEUE,
      argument: params(param('group', group, 'the message group')),
      result: nil,
      description: 'Ends the timed pause of one message group, if it has one. Result: nil. Rate limits still apply.',
      text: ({ group }, queue) => `${queuePrefix(queue)}resume${formatGroupFlag(group)}`,
    }),
    'queue.throttling': read(219, {
      since: 4,
      ...onQueue('read', 'monitor'),
      argument: params(GROUP_OR_QUEUE),
      result: tuple(u53, u53),
      description:
        'Returns for how long a queue or one message group is throttled. Result: `[ms until its timed pause ends, ms until its rate limit allows a delivery]`.',
      text: ({ group }, queue) => `${queuePrefix(queue)}queue.throttling${formatGroupFlag(group)}`,
    }),
    'queue.partition': read(222, {
      since: 5,
      ...READS_QUEUE,
      argument: params(
        param('fields', namedFields({ partition: text(LIMITS.name_length_max) }), 'the required name `partition`'),
      ),
      result: namedFields({ ready: u53, taken: u53, limit: oneOf(...PARTITION_LIMITS), rate_limited_ms: u53 }),
      description:
        'Returns the status of one partition of a queue. Result: the named fields `ready` and `taken` (its numbers of jobs that are ready and in flight), `limit` (`concurrency` or `rate`, absent unless it has reached that limit) and `rate_limited_ms` (the time until its rate limit allows a delivery).',
      text: ({ fields }, queue) => `${queuePrefix(queue)}queue.partition ${fromPairs(fields).partition ?? ''}`,
    }),
  },
} as const;
