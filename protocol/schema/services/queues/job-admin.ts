/** Declares the operations that read and change one job by its ID, and the listing of completed jobs. */

import { any, type Field, flag, list, named, oneOf, orNull, text, tuple, u32, u53 } from '../../../encoding/fields.js';
import { LIMITS } from '../../../limits.js';
import { clamped, identifier, opaqueBytes, quantity } from '../../primitives/bounds.js';
import { limitedGauge } from '../../primitives/metric.js';
import { fromPairs, namedFields, namedParams } from '../../primitives/named-values.js';
import { nil } from '../../primitives/nil.js';
import { type Decoded, param, params } from '../../primitives/params.js';
import { writeAccess } from '../../primitives/permissions.js';
import { formatExactMs, formatMsFlag } from '../command-format.js';
import { command, limit, read, scaledLimit } from '../service.js';
import { CONSUMES_JOBS, jobAccess, onQueue, RESTRICTED } from './queue-access.js';
import { delay_ms, id, JOB_ID, jobKey, name, priority } from './queue-fields.js';
import { MESSAGE_STATES, QUEUE_NAMING, queueOrDefault, queuePrefix, READS_QUEUE, WRITES_QUEUE } from './queue-model.js';
import { FINISHED_JOBS_MAX } from './queue-settings.js';
import { QUEUE_SERVICE } from './queues.js';

export const JOB_STATES = [...MESSAGE_STATES, 'completed'] as const;

/** A job's state: the state of its message, or `completed` while the queue retains the acknowledged job. */
export type JobState = (typeof JOB_STATES)[number];

/** The subscription topic item for removals of jobs in flight. No job has this ID. */
export const REMOVALS_TOPIC_ITEM = 0;

const limits = {
  job_time_rows_max: scaledLimit(
    500_000,
    'Rows with the times of unfinished and dead jobs in a shard. One row covers 16 consecutive job IDs. At the limit, jobs that need another row have no times.',
  ),
  completed_jobs_max: scaledLimit(
    FINISHED_JOBS_MAX,
    'Completed jobs that a shard retains. At the limit, the queue with the most loses its oldest, which frees their keys.',
  ),
  completed_bytes_max: scaledLimit(
    256 << 20,
    'Total size of the bodies and results of the completed jobs that a shard retains. At the limit, the queue that stores the most loses its oldest jobs.',
  ),
  completed_body_bytes_max: limit(
    65_536,
    'Size of a body that is retained after its job has completed, in the replay of log entries from before release 0.4.0.',
  ),
  completed_bodies_bytes_max: limit(
    64 << 20,
    'Total size of the retained bodies of completed jobs in a shard, counting only bodies over 512 bytes, in the replay of log entries from before release 0.4.0. At the limit, the oldest of these bodies are dropped.',
  ),
  job_attributes_max: limit(64, 'Named attributes of one job in a `queue.get` response.'),
};

const { messages_per_command_max, job_value_bytes_max, reason_length_max, stack_length_max } = QUEUE_SERVICE.limits;
const jobState: Field<JobState> = named('state', oneOf(...JOB_STATES));
const jobValue = orNull(opaqueBytes('value', job_value_bytes_max.value));
const unixTime = orNull(u53);

export const JOB_STANDING = params(
  param('priority', u32, 'the priority'),
  param('group', name, 'the message group, or `""`'),
  param('deliveries', u32, 'the number of deliveries'),
  param('failures', u32, 'the number of failures'),
  param('until_ms', u53, 'the time until the state changes'),
);
export const JOB_ERROR = params(
  param('reason', text(reason_length_max.value), 'why the job failed'),
  param('stack', text(stack_length_max.value), 'the stack trace'),
  param('time', unixTime, 'when the job failed'),
);
export const JOB_ROW = params(
  JOB_ID,
  param('state', jobState, 'the state of the job'),
  param('body', orNull(opaqueBytes('body', LIMITS.body_bytes_max)), 'the body, or nil if it is omitted'),
  param('standing', JOB_STANDING, 'the position and the attempts of the job'),
  param('error', orNull(JOB_ERROR), 'the last error, or nil'),
  param('progress', jobValue, 'the progress, or nil'),
  param('result', jobValue, 'the job result, or nil'),
  param('times', tuple(unixTime, unixTime, unixTime), 'when the job was created, last delivered and finished'),
  param(
    'attributes',
    list(tuple(name, named('value', any)), limits.job_attributes_max.value),
    'further `[name, value]` pairs',
  ),
);

const CURSOR = list(identifier('cursor', u53), 3);

const PAGE_CURSOR = param('cursor', CURSOR, 'the cursor of the previous result');
const JOBS_MAX = param('most', clamped('most', u32, messages_per_command_max.value, 1), 'the page size');

const JOB_LIST = params(
  param('jobs', list(tuple(name, id), messages_per_command_max.value), '`[queue, job ID]` pairs'),
);
const jobListAccess = ({ jobs }: Decoded<typeof JOB_LIST>, queueName: string) =>
  [...new Set([queueName, ...jobs.map(([queue]) => queue)])].map((queue) =>
    writeAccess('queue', queueOrDefault(queue)),
  );

export const JOB_ADMIN_SERVICE = {
  home: 'shard',
  limits,
  metrics: {
    queue_completed_jobs: limitedGauge(
      'jobs',
      ['group'],
      'Completed jobs that the shard retains. At the limit, the queue with the most loses its oldest.',
    ),
    queue_completed_bytes: limitedGauge(
      'bytes',
      ['group'],
      'Total size of the bodies and results of the completed jobs that the shard retains. At the limit, the oldest jobs are dropped.',
    ),
  },
  operations: {
    'queue.get': read(201, {
      since: 4,
      ...READS_QUEUE,
      argument: params(JOB_ID),
      result: orNull(JOB_ROW),
      description:
        'Returns one job. Result: nil if the queue neither has nor retains the job. Times are Unix times in ms, or nil if they were not recorded. A job in flight has the attribute `running_ms` once its worker has confirmed the delivery. The body is nil if the job has completed and its body is not retained, or if the body has more than 500,000 bytes: read such a body with `queue.lookup`.',
      text: ({ id }, queue) => `${queuePrefix(queue)}job ${id}`,
    }),
    'queue.retry': command(202, {
      since: 4,
      ...WRITES_QUEUE,
      argument: params(JOB_ID),
      result: jobState,
      description:
        'Moves one dead letter back to its queue, and resets its failure count. Result: the new state of the job: `ready`, `blocked`, or `dead` for a parent with a child that cannot run. Fails with `WRONG_STATE` if the job is not a dead letter, with `NOT_FOUND` if it is unknown, and with `QUEUE_FULL` if the queue has no capacity.',
      text: ({ id }, queue) => `${queuePrefix(queue)}job ${id} retry`,
    }),
    'queue.lookup': read(211, {
      since: 5,
      // A worker reads a chunked body again if it is replaced during its download.
      ...READS_QUEUE,
      needs: {
        ...READS_QUEUE.needs,
        fromArgument: ({ id }, queue) => (id === undefined ? undefined : jobAccess(queue, 'read')),
      },
      argument: namedParams(
        JOB_ID,
        param('key', jobKey, 'the key of the job'),
        param('unique', name, 'a unique key, which selects the newest unfinished job that has it'),
        param('group', name, 'the message group of `unique`'),
        param('with_body', flag, 'also return the body, whatever its size'),
        RESTRICTED,
      ),
      result: namedFields({ id, body: opaqueBytes('body', LIMITS.body_bytes_max) }),
      description:
        'Finds a job that the queue has or retains. Argument: set one of `id`, `key` and `unique`. Result: `id` and `body`, or no fields if there is no such job.',
      text: (_, queue) => `${queuePrefix(queue)}job lookup`,
    }),
    'queue.jobs': read(212, {
      since: 5,
      ...READS_QUEUE,
      argument: namedParams(
        param('state', jobState, 'the state of the jobs (default: all except `completed`)'),
        param('priority', priority, 'the priority of the jobs'),
        param('by_finish', flag, 'list the most recently finished job first'),
        param('reverse', flag, 'reverse the order'),
        param('brief', flag, 'omit details of a job that has not completed'),
        param('offset', quantity('offset', u53), 'the number of jobs to skip'),
        JOBS_MAX,
        PAGE_CURSOR,
      ),
      result: namedFields({ jobs: list(JOB_ROW, messages_per_command_max.value), cursor: CURSOR, offset: u53 }),
      description:
        'Lists jobs in delivery order. Argument: `by_finish` is possible for `dead`, and the only order for `completed`. `brief` omits the stack trace, the progress and all attributes except `name`, `key` and `running_ms`. To start after a job, set `cursor` to `[priority, job ID]`, or with `by_finish` to `[job ID]`. Result: `jobs`: each as from `queue.get`. A page can be shorter than `most`, such as on a replica that must read the bodies from disk. If the result has a `cursor`, more jobs can follow, even after an empty page: repeat the read with that `cursor` and the returned `offset`.',
      text: (_, queue) => `${queuePrefix(queue)}peek`,
    }),
    'queue.counts': read(213, {
      since: 5,
      ...onQueue('read', 'monitor'),
      argument: namedParams(param('priority', priority, 'the only priority to count')),
      result: namedFields({
        ready: u53,
        delayed: u53,
        blocked: u53,
        taken: u53,
        dead: u53,
        completed: u53,
        oldest_ms: u53,
        workers: u53,
      }),
      description:
        'Counts the jobs of a queue. Result: the count of each state, and for the whole queue `oldest_ms` (the age of the oldest ready job) and `workers`.',
      text: (_, queue) => `${queuePrefix(queue)}counts`,
    }),
    'queue.clean': command(214, {
      audit: {
        covers: ({ id }) => id === undefined,
        isLaterPage: ({ cursor = [] }) => cursor.length > 0,
        progress(result) {
          const { count = 0, cursor } = fromPairs(result);
          return { jobs: count, isLast: cursor === undefined };
        },
      },
      since: 5,
      ...WRITES_QUEUE,
      argument: namedParams(
        param('state', jobState, 'the state of the jobs (default without `id`: all except `taken` and `completed`)'),
        param('older_than_ms', quantity('older_than_ms', u53), 'without `id`, the minimum age of the jobs'),
        param('id', id, 'the one job to remove, which can be a retained completed job'),
        PAGE_CURSOR,
        param(
          'ids',
          list(id, messages_per_command_max.value),
          'without `id`, the only jobs to examine, in this order',
          {
            since: 11,
          },
        ),
      ),
      result: namedFields({ count: u53, state: jobState, cursor: CURSOR, undated: id }),
      description:
        'Removes one job in any state, or a page of jobs by their state and age. The age counts from the end of a completed or dead job, and from the creation of another job; a job whose creation time was not recorded stays. Result: `count`; the ID of one such job as `undated`, from entry version 11 on; with `id`, the `state` that the job had; and a `cursor` if the command must be repeated. Fails with `NOT_FOUND` if the job `id` is unknown, and with `WRONG_STATE` if that job is not in the given `state`.',
      text({ id, state, older_than_ms, ids }, queue) {
        if (id !== undefined) return `${queuePrefix(queue)}job ${id} cancel --completed`;
        const flags = `${formatMsFlag('older-than', older_than_ms ?? 0)}${ids ? ' --match' : ''}`;
        return `${queuePrefix(queue)}purge${state ? ` ${state}` : ''}${flags}`;
      },
    }),
    'queue.rerun': command(215, {
      since: 5,
      ...WRITES_QUEUE,
      grows: true,
      argument: namedParams(JOB_ID),
      result: namedFields({ state: jobState }),
      description:
        'Like `queue.retry`, but also returns a retained completed job to its queue, with its ID and without its result. Result: the new `state` of the job.',
      text: ({ id = 0 }, queue) => `${queuePrefix(queue)}job ${id} retry --completed`,
    }),
    'queue.retry_many': command(209, {
      since: 5,
      nameRule: QUEUE_NAMING,
      needs: jobListAccess,
      argument: JOB_LIST,
      result: u53,
      description:
        'Redrives dead letters of any queues of one shard atomically, in the given order. Result: the number of jobs that were dead letters; the others are ignored. To retry a flow, list each child before its parent. Fails with `QUEUE_FULL`, and changes nothing, if a queue has no capacity.',
      text: ({ jobs }, queue) => `${queuePrefix(queue)}retry ${jobs.length} jobs`,
    }),
    'queue.discard_many': command(210, {
      since: 5,
      nameRule: QUEUE_NAMING,
      needs: jobListAccess,
      argument: JOB_LIST,
      result: u53,
      description:
        'Removes jobs from any queues of one shard atomically, in the given order. Result: the number of jobs that were removed; missing jobs are ignored. To cancel a flow, list each parent before its children.',
      text: ({ jobs }, queue) => `${queuePrefix(queue)}cancel ${jobs.length} jobs`,
    }),
    'queue.reschedule': command(203, {
      since: 4,
      ...WRITES_QUEUE,
      argument: params(JOB_ID, param('delay_ms', delay_ms, 'the new delay; 0 makes the job ready')),
      result: nil,
      description:
        'Replaces the remaining delay of a delayed job. Result: nil. The expiry period of the job moves with its delay. For a recurring message, the command sets the time of the next copy. Fails with `WRONG_STATE` if the job is not delayed or its message group is throttled beyond the new delay, and with `NOT_FOUND` if it is unknown.',
      text: ({ id, delay_ms }, queue) =>
        `${queuePrefix(queue)}job ${id} ${delay_ms === 0 ? 'promote' : `reschedule ${formatExactMs(delay_ms)}`}`,
    }),
    'queue.completed': read(204, {
      since: 4,
      ...READS_QUEUE,
      supersededBy: 'queue.jobs',
      argument: params(
        param('before', id, 'the job before whose completion to start, or 0'),
        param('cursor', identifier('cursor', u53), 'the cursor of the previous result, or 0'),
        JOBS_MAX,
      ),
      result: tuple(list(JOB_ROW, messages_per_command_max.value), u53),
      description:
        'Lists the completed jobs that a queue retains, most recently completed first. Result: `[[job as from queue.get...], next cursor]`. A page can be short or empty: start with the cursor 0, and repeat with each returned cursor until it is 0. Fails with `INVALID` if the queue retains no events.',
      text: (_, queue) => `${queuePrefix(queue)}completed`,
    }),
    'queue.removals': read(205, {
      since: 4,
      ...CONSUMES_JOBS,
      argument: params(param('known', orNull(identifier('count', u53)), 'the last count received, or nil')),
      result: u53,
      subscription: {
        topic: (_, queue) => ({ name: queueOrDefault(queue), item: REMOVALS_TOPIC_ITEM }),
        next: (_, count) => ({ known: count }),
        isEmpty: ({ known }, count) => count === known,
      },
      description:
        'Counts the jobs of the whole shard that were removed while in flight. As a subscription, it sends the count after each such removal from the queue, so that a worker can send `queue.missing` immediately. Result: the count.',
      text: (_, queue) => `${queuePrefix(queue)}queue.removals`,
    }),
  },
} as const;
