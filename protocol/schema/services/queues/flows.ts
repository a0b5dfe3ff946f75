/**
 * Declares flows: trees of jobs in which a parent is blocked until its children have ended. `queue.commit` creates a flow,
 * with the job option `parent` on each child.
 */

import { list, named, oneOf, orNull, text, tuple, u32 } from '../../../encoding/fields.js';
import { LIMITS } from '../../../limits.js';
import { clamped, identifier } from '../../primitives/bounds.js';
import { limitedGauge } from '../../primitives/metric.js';
import { param, params } from '../../primitives/params.js';
import { limit, read, scaledLimit } from '../service.js';
import { jobAccess, RESTRICTED } from './queue-access.js';
import { id, JOB_ID, storedValue } from './queue-fields.js';
import { DEFAULT_QUEUE, MESSAGE_STATES, READS_QUEUE } from './queue-model.js';
import { QUEUE_SERVICE } from './queues.js';

const { messages_per_command_max, reason_length_max } = QUEUE_SERVICE.limits;

const limits = {
  flow_jobs_max: limit(messages_per_command_max.value, 'Jobs in one flow, including its root.'),
  flow_depth_max: limit(16, 'Levels of one flow, including its root.'),
  flow_children_max: scaledLimit(
    1_000_000,
    'Children of all the parent jobs that exist in a shard, including children that have ended. At the limit, a new flow fails with `QUEUE_FULL`.',
  ),
  parent_result_bytes_max: limit(
    16 << 20,
    'Total size of the results of the children of one parent job. The acknowledgement of a child whose result does not fit fails with `TOO_BIG`.',
  ),
  flow_result_bytes_max: scaledLimit(
    1 << 30,
    'Total size of the results that a shard stores for parent jobs. The acknowledgement of a child whose result does not fit fails with `QUEUE_FULL`.',
  ),
};

/** What the death of a child means for its parent. Stored rows contain the name. */
export const DEAD_CHILD_POLICIES = ['fail', 'ignore', 'wait'] as const;
export type DeadChildPolicy = (typeof DEAD_CHILD_POLICIES)[number];

/** In an open flow, a dead child can also release its parent at once (`continue`), or stop counting (`remove`). */
export const OPEN_CHILD_POLICIES = [...DEAD_CHILD_POLICIES, 'continue', 'remove'] as const;
export type OpenChildPolicy = (typeof OPEN_CHILD_POLICIES)[number];

/** How a child counts for its parent in an open flow. */
export const CHILD_STANDINGS = ['unprocessed', 'processed', 'ignored', 'failed', 'none'] as const;
export type ChildStanding = (typeof CHILD_STANDINGS)[number];

/** The value of the job option `parent`: [position of the parent among the command's jobs, policy]. */
export const PARENT_OPTION = tuple(identifier('parent', u32), oneOf(...DEAD_CHILD_POLICIES));

/** The states of a child as its parent sees them. */
export const CHILD_STATES = [...MESSAGE_STATES, 'completed', 'removed'] as const;

const PAGE_ROWS_MAX = messages_per_command_max.value;
export const CHILD_ROW = params(
  param('queue', text(LIMITS.name_length_max), 'the queue of the child'),
  param('id', id, 'the ID of the child'),
  param('state', named('state', oneOf(...CHILD_STATES)), 'the state of the child'),
  param('result', storedValue, 'the job result, or nil'),
  param('error', text(reason_length_max.value), 'the error, or `""`'),
);

export const CHILD_PAGE = params(
  param('total', u32, 'the number of children'),
  param('rows', list(CHILD_ROW, PAGE_ROWS_MAX), 'the children that fit the response'),
);

export const FLOW_SERVICE = {
  home: 'shard',
  limits,
  metrics: {
    queue_flow_children: limitedGauge(
      'jobs',
      ['group'],
      'Children of all the parent jobs that exist in the shard, including children that have ended.',
    ),
    queue_flow_result_bytes: limitedGauge(
      'bytes',
      ['group'],
      'Total size of the results of children that the shard stores for their parent jobs.',
    ),
  },
  operations: {
    'queue.children': read(225, {
      since: 4,
      ...READS_QUEUE,
      needs: { fromName: (queue) => jobAccess(queue, 'read') },
      argument: params(
        JOB_ID,
        param('from', identifier('from', u32), 'the position of the first child, counted from 0'),
        param('most', clamped('most', u32, PAGE_ROWS_MAX), 'the page size'),
        RESTRICTED,
      ),
      result: orNull(CHILD_PAGE),
      description:
        'Lists the children of a job in the order in which its flow declared them. Result: nil if the queue has no such job. `error` is the reason of a `dead` child, or the reason why the result of a `completed` child was not stored, and otherwise `""`. A `removed` child was removed, purged or expired. Once the parent is no longer waiting, the rows do not change.',
      text: ({ id }, queue) => `children ${queue || DEFAULT_QUEUE} ${id}`,
    }),
  },
} as const;
