/** Declares the commands that add jobs with named options (see `JOB_OPTIONS`). */

import { type FieldValue, list, named, oneOf, orNull, text, tuple, u32, u53 } from '../../../encoding/fields.js';
import { LIMITS } from '../../../limits.js';
import { quantity, ranged } from '../../primitives/bounds.js';
import { limitedGauge } from '../../primitives/metric.js';
import { param, params } from '../../primitives/params.js';
import { formatCounted, formatMsgpack } from '../command-format.js';
import { command, scaledLimit } from '../service.js';
import { HEADER_LIMITS } from './job-headers.js';
import { formatJobOptions, JOB_OPTION_LIST } from './job-options.js';
import { handoverAccess, PRODUCES_JOBS } from './queue-access.js';
import { WORK_ACK } from './queue-delivery.js';
import { BODY, id, RECEIPT, TARGET_QUEUE } from './queue-fields.js';
import { QUEUE_NAMING, queuePrefix } from './queue-model.js';
import { QUEUE_SERVICE } from './queues.js';

const { messages_per_command_max: batchLimit } = QUEUE_SERVICE.limits;
const OPTIONS = param('options', JOB_OPTION_LIST, 'the options of `queue.add`, as `[name, value]` pairs');
export const ADDRESSED_JOB = params(TARGET_QUEUE, BODY, OPTIONS);
export const ADDRESSED_JOBS = list(ADDRESSED_JOB, batchLimit.value);
const NEW_JOBS = param('jobs', ADDRESSED_JOBS, 'the jobs to add');
const CALL = tuple(ranged('name', text(LIMITS.name_length_max), 1, LIMITS.name_length_max), quantity('count', u32));
const status = named('status', oneOf('added', 'duplicate'));
export const ADD_RESULT = params(
  param('id', id, 'the ID of the new job, or of the job that it duplicates'),
  param('status', status, 'whether the job was added'),
  param('replaced', u53, 'the job that a unique job replaced, or 0', { default: 0, since: 4 }),
  param('awaited', u53, 'the job that a unique job waits for, or 0', { default: 0, since: 4 }),
);
export const ADD_RESULTS = list(ADD_RESULT, batchLimit.value);
export const COMMIT_RESULT = params(
  param('statuses', list(u32, batchLimit.value), 'the status of each ack'),
  param('added', ADD_RESULTS, 'the outcome of each new job'),
);

export type AddressedJob = FieldValue<typeof ADDRESSED_JOBS>[number];
export type AddResult = FieldValue<typeof ADD_RESULTS>[number];

const queuesOf = (jobs: readonly AddressedJob[]) => jobs.map(([queue]) => queue);

export const JOB_SERVICE = {
  home: 'shard',
  limits: {
    ...HEADER_LIMITS,
    job_data_bytes_max: scaledLimit(
      1 << 30,
      'Total size of the data that a shard stores next to the bodies of its jobs, such as options. At the limit, adding a job that needs such data fails with `QUEUE_FULL`, and job logs stop growing. Running jobs can exceed the limit.',
    ),
  },
  metrics: {
    queue_job_data_bytes: limitedGauge(
      'bytes',
      ['group'],
      'Total size of the data that the shard stores next to the bodies of its jobs, such as per-job options.',
    ),
  },
  operations: {
    'queue.add': command(200, {
      addsJobs: true,
      since: 4,
      ...PRODUCES_JOBS,
      grows: true,
      argument: params(param('jobs', list(params(BODY, OPTIONS), batchLimit.value), 'the jobs to add')),
      result: ADD_RESULTS,
      description:
        'Adds jobs to a queue atomically, each with its own options. Result: one row per job, which has four values only if a unique job replaced a job or waits for one.',
      text: ({ jobs }, queue) => {
        const [first] = jobs;
        if (first === undefined || jobs.length > 1) return `${queuePrefix(queue)}produce ${jobs.length} messages`;
        const [value, options] = first;
        return `${queuePrefix(queue)}produce ${formatMsgpack(value)}${formatJobOptions(options)}`;
      },
    }),
    'queue.spawn': command(47, {
      handlesJobs: true,
      since: 6,
      nameRule: QUEUE_NAMING,
      needs: ({ jobs }, name) => handoverAccess([name], queuesOf(jobs)),
      grows: true,
      argument: params(
        ...RECEIPT,
        param('calls', list(CALL, batchLimit.value), 'the name and the number of children of each call'),
        NEW_JOBS,
      ),
      result: orNull(u32),
      description:
        'Adds children to a job in flight, and blocks that job until they have ended, all or nothing. In the option `parent`, the job in flight has the position 0, and the new jobs count from 1. Each name is stored as a sleep, and as a step whose result is the `[first, end]` position of its children. Result: nil.',
      text: ({ id, jobs }, queue) => `${queuePrefix(queue)}spawn ${jobs.length} under ${id}`,
      summary: ({ id, jobs }, queue) =>
        `${queuePrefix(queue)}add ${formatCounted(jobs.length, 'child job')} to job ${id}`,
    }),
    'queue.commit': command(199, {
      handlesJobs: true,
      since: 4,
      nameRule: QUEUE_NAMING,
      needs: ({ acks, jobs }, name) =>
        acks.length > 0 ? handoverAccess([name], queuesOf(jobs)) : handoverAccess([], [name, ...queuesOf(jobs)]),
      grows: true,
      argument: params(param('acks', list(WORK_ACK, batchLimit.value), 'the finished jobs'), NEW_JOBS),
      result: COMMIT_RESULT,
      description:
        'Acknowledges messages of a queue and adds jobs to any queues of the same shard, all or nothing. Result: `[[status of each ack, as in queue.ack...], [[id, status] of each job...]]`. Fails with `STALE_RECEIPT` if a message was redelivered, with `NOT_FOUND` if it is gone, and with `INVALID` if a queue is in another shard.',
      text: ({ acks, jobs }, queue) =>
        `${queuePrefix(queue)}${acks.length === 0 ? '' : `ack ${acks.length}, `}produce ${jobs.length} messages`,
      summary: ({ acks, jobs }, queue) =>
        `${queuePrefix(queue)}${acks.length === 0 ? '' : `ack ${formatCounted(acks.length, 'message')} and `}produce ${formatCounted(jobs.length, 'message')} atomically`,
    }),
  },
} as const;
