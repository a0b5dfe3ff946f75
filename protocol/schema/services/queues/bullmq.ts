/** Declares the operations of the BullMQ backend. Each is one call of BullMQ, applied to native jobs. */

import {
  either,
  type Field,
  type FieldValue,
  flag,
  list,
  oneOf,
  orNull,
  text,
  tuple,
  u32,
  u53,
} from '../../../encoding/fields.js';
import { LIMITS } from '../../../limits.js';
import { clamped, identifier, opaqueBytes, quantity, ranged } from '../../primitives/bounds.js';
import { fromPairs, namedFields, namedParams, type ValuesByName } from '../../primitives/named-values.js';
import { param, params, soleParam } from '../../primitives/params.js';
import type { AccessRequirement } from '../../primitives/permissions.js';
import { formatCounted } from '../command-format.js';
import { command, limit, read } from '../service.js';
import { accessToAdd, accessToChange, accessToManage, accessToSchedule, adoptingAccess } from './bullmq-access.js';
import { type BullMQKeyKind, bullMQKeyOf } from './bullmq-format.js';
import { CHILD_STANDINGS, OPEN_CHILD_POLICIES } from './flows.js';
import { LOG_LINES } from './job-updates.js';
import { CONSUMES_JOBS, jobAccess, queueAccess, RESTRICTED } from './queue-access.js';
import {
  BODY,
  body,
  delay_ms,
  delivery,
  id,
  JOB_DELIVERIES,
  name,
  stackTrace,
  storedValue,
  visibility_ms,
  wait_ms,
} from './queue-fields.js';
import {
  JOB_KEY_BYTES_MAX,
  QUEUE_LIMIT_DECLARATIONS,
  queueOrDefault,
  queuePrefix,
  READS_QUEUE,
  WRITES_QUEUE,
} from './queue-model.js';

const limits = {
  bullmq_jobs_per_command_max: limit(250, 'Jobs that one command of the BullMQ backend adds, settles or fetches.'),
  bullmq_text_length_max: limit(16_384, 'Length of a BullMQ deduplication id, scheduler id or lock token.'),
  bullmq_reserved_id_max: limit(2 ** 46, 'The highest job ID that an import can reserve.'),
};

export const BULLMQ_PRIORITY_MAX = 2 ** 21;
/** The form of the job ids that BullMQ generates. It rejects custom ids of this form. */
export const GENERATED_ID = /^[1-9]\d{0,14}$/;
export const BULLMQ_STATES = [
  'waiting',
  'prioritized',
  'delayed',
  'active',
  'waiting-children',
  'completed',
  'failed',
] as const;
export type BullMQJobState = (typeof BULLMQ_STATES)[number];

/** Why BullMQ's rules refuse a call. Below 100, the negated number is BullMQ's error code. */
export const REFUSALS = {
  missingJob: 1,
  missingLock: 2,
  wrongState: 3,
  pendingChildren: 4,
  missingParent: 5,
  lockMismatch: 6,
  otherParent: 7,
  ownedByScheduler: 8,
  failedChildren: 9,
  schedulerCollision: 10,
  schedulerSlotsBusy: 11,
  noPendingChildren: 100,
  resultTooBig: 101,
  activeJobs: 102,
} as const;

const JOBS_MAX = limits.bullmq_jobs_per_command_max.value;
export const PAGE_MAX = QUEUE_LIMIT_DECLARATIONS.messages_per_command_max.value;
const longText = text(limits.bullmq_text_length_max.value);
const json = text(LIMITS.body_bytes_max);
const jobId = text(JOB_KEY_BYTES_MAX);
const time = quantity('time', u53);
const count = quantity('count', u53);
const state = oneOf(...BULLMQ_STATES);
const priority = ranged('priority', u32, 0, BULLMQ_PRIORITY_MAX);
const cursor = list(identifier('cursor', u53), PAGE_MAX);
const USAGE = tuple(u53, u53);
const upload = identifier('upload', u53);
/** A native job ID, or BullMQ's job id. Unlike `either`, the check reports the error of the value's own type. */
const job: Field<number | string> = {
  ...either(id, jobId),
  check: (value) => (typeof value === 'string' ? jobId : id).check(value),
};

export { job as JOB_REFERENCE };

const PAGE_SIZE = param('most', clamped('most', u32, PAGE_MAX), 'the page size');

const savedEntries = list(
  tuple(
    ranged('name', name, 1, LIMITS.name_length_max),
    orNull(opaqueBytes('value', QUEUE_LIMIT_DECLARATIONS.job_value_bytes_max.value)),
  ),
  12,
);

const PLACEMENT = { priority, front: flag, drop_completed: flag, drop_failed: flag };
export const HISTORY = params(
  param('state', savedEntries, 'the saved state'),
  param('log', LOG_LINES, 'the log'),
  param('created', time, 'the Unix time of the creation'),
  param('started', time, 'the Unix time of the last start'),
  param('finished', time, 'the Unix time of the end'),
);
export const PARENT = params(
  param('queue', name, 'the queue of the parent'),
  param('id', jobId, 'the job id of the parent'),
  param('policy', oneOf(...OPEN_CHILD_POLICIES), 'what happens to the parent if the child fails'),
  param('json', longText, 'the JSON text for the saved state of an existing job'),
);
const JOB_FIELDS = namedFields({
  ...PLACEMENT,
  queue: name,
  due: time,
  delay_ms,
  children: quantity('children', u32),
  parent: PARENT,
  expected: flag,
  dedup: longText,
  ttl_ms: quantity('ttl_ms', u53),
  extend: flag,
  replace: flag,
  reschedule: flag,
  keep_last: flag,
  history: HISTORY,
  failure: text(20_000),
  result: { ...opaqueBytes('result', LIMITS.body_bytes_max), since: 7 },
  record: tuple(count, oneOf('unprocessed', 'processed', 'ignored', 'failed'), flag),
  restricted: { ...flag, since: 11 },
});
export const BULLMQ_JOB = params(
  BODY,
  param('name', name, 'the name of the job'),
  param('id', jobId, 'the custom job id, or `""`'),
  param('fields', JOB_FIELDS, 'further fields of the job'),
);
const NOW = param('now', time, "the client's Unix time in ms");
const JOB = param('job', job, "a native ID, or BullMQ's job id");
const action = <const A extends string>(...choices: A[]) => param('action', oneOf(...choices), 'the call to perform');
const fields = <T>(field: Field<T>) => param('fields', field, 'the arguments of the action');
const JOBS = list(BULLMQ_JOB, JOBS_MAX);

export const SETTLEMENT = params(
  JOB,
  action('complete', 'fail', 'delay', 'retry', 'release', 'await', 'return'),
  fields(
    namedFields({
      delivery,
      token: longText,
      result: opaqueBytes('result', LIMITS.body_bytes_max),
      oversized: flag,
      keep: count,
      keep_ms: quantity('keep_ms', u53),
      keep_limit: count,
      error: tuple(text(20_000), stackTrace),
      attempts: count,
      counted: flag,
      state: savedEntries,
      due: time,
      front: flag,
      child: tuple(name, jobId),
    }),
  ),
);
const FETCH = namedFields({
  most: clamped('most', u32, JOBS_MAX),
  wait_ms,
  lock_ms: visibility_ms,
  token: longText,
  worker: name,
  limiter: tuple(count, quantity('period_ms', u53)),
  notify: { ...flag, since: 10 },
});
const CHANGE_FIELDS = namedFields({
  text: json,
  reference: { ...opaqueBytes('reference', LIMITS.name_length_max), since: 8 },
  value: count,
  priority,
  front: flag,
  state: oneOf('completed', 'failed'),
  reset_made: flag,
  reset_started: flag,
  children: flag,
  parent: tuple(name, jobId),
  delivery,
  token: longText,
  cursor,
});
const SCHEDULER_FIELDS = namedFields({
  ...PLACEMENT,
  now: time,
  next: time,
  job_options: json,

  producer: jobId,
  immediately: flag,
  name: longText,
  data: json,
  opts: json,
  every: count,
  offset: count,
  pattern: longText,
  tz: name,
  limit: count,
  startDate: time,
  endDate: time,
});

export type BullMQJob = FieldValue<typeof BULLMQ_JOB>;
export type BullMQJobFields = ValuesByName<BullMQJob[3][number]>;
export type BullMQSettlement = FieldValue<typeof SETTLEMENT>;
export type SettlementFields = ValuesByName<BullMQSettlement[2][number]>;
export type FetchFields = ValuesByName<FieldValue<typeof FETCH>[number]>;
export type ChangeFields = ValuesByName<FieldValue<typeof CHANGE_FIELDS>[number]>;
export type SchedulerFields = ValuesByName<FieldValue<typeof SCHEDULER_FIELDS>[number]>;

const toAdditions = (jobs: readonly BullMQJob[]) =>
  jobs.map(BULLMQ_JOB.toFields).map(({ id, fields }) => Object.assign(fromPairs(fields), { id }));

/** Each job carries the restriction, because a staged job is added in a later log entry. */
const restrictJobs = (jobs: readonly BullMQJob[]): BullMQJob[] =>
  jobs.map(([body, name, id, fields]) => [
    body,
    name,
    id,
    [...fields.filter(([field]) => field !== 'restricted'), ['restricted', true]],
  ]);

function accessToList(queue: string, kind: BullMQKeyKind): AccessRequirement[] {
  return [{ level: 'read', kind: 'key', name: bullMQKeyOf(queueOrDefault(queue), kind), isPrefix: true }];
}

/** The actions of `bullmq.manage` with which a client that lacks `write` sets up its queue, or slows it down. */
const CLIENT_ACTIONS = ['open', 'record_events', 'throttle'] as const;

const WRITE = { since: 6, isOrdered: true, ...WRITES_QUEUE } as const;
const READ = { since: 6, isOrdered: true, ...READS_QUEUE } as const;
const REFUSED =
  "If BullMQ's rules refuse the call, it fails with `WRONG_STATE` and the detail `refusal`, which is BullMQ's error code without its sign.";
const WAITS =
  'If caches must first relinquish one of the keys of the queue, the leader responds with `pending` and sends the result later.';

export const CHANGE_RESULT = params(
  param('value', u53, "the number that BullMQ's call returns"),
  param('cursor', cursor, 'the cursor of the next command, or empty'),
);

export const MANAGE_RESULT = params(
  param('count', u53, 'the number of jobs so far'),
  param('cursor', cursor, 'the cursor of the next command, or empty'),
  param('jobIds', list(jobId, JOBS_MAX), 'the ids of the cleaned or stalled jobs'),
);

export const LIST_RESULT = params(
  param('jobIds', list(jobId, PAGE_MAX), 'the ids of the jobs'),
  param('offset', u53, 'the part of the offset that remains'),
  param('cursor', cursor, 'the cursor of the next page, or empty'),
);

export const BULLMQ_CHILD = params(
  param('standing', oneOf(...CHILD_STANDINGS), "the child's standing"),
  param('queue', name, "the child's queue"),
  param('jobId', jobId, "the child's job id"),
  param('value', storedValue, 'the result or the failure'),
);

export const CHILDREN_RESULT = params(
  param('counts', list(u53, CHILD_STANDINGS.length), 'the number of children of each standing'),
  param('rows', list(BULLMQ_CHILD, PAGE_MAX), 'the children'),
  param('next', u53, 'the next position, or 0'),
);

export const INVENTORY_RESULT = params(
  param(
    'figures',
    namedFields({
      last_id: u53,
      issued_id: u53,
      queue_jobs: USAGE,
      queue_bytes: USAGE,
      shard_jobs: USAGE,
      shard_bytes: USAGE,
      job_data_bytes: USAGE,
      completed_jobs: USAGE,
      completed_bytes: USAGE,
    }),
    'the ids and the usage of the queue and its shard',
  ),
  param(
    'details',
    list(tuple(u53, u53, flag), JOBS_MAX),
    'the due time, the number of children and the successor flag of each job',
  ),
);

export const SCHEDULERS_RESULT = params(
  param('total', u53, 'the number of schedulers'),
  param('rows', list(tuple(name, u53), PAGE_MAX), "each scheduler's id and the time of its next run"),
);

export const SCHEDULED_JOB = params(
  param('jobId', jobId, "the id of the scheduler's next job"),
  param('delay_ms', u53, 'the delay of that job'),
);

export const BULLMQ_SERVICE = {
  home: 'shard',
  limits,
  metrics: {},
  operations: {
    'bullmq.add': command(41, {
      ...WRITE,
      addsJobs: true,
      lasting: ['wait'],
      grows: true,
      needs: ({ jobs }, queue) => accessToAdd(toAdditions(jobs), queue),
      restrict: (fields) => ({ ...fields, jobs: restrictJobs(fields.jobs) }),
      argument: params(
        NOW,
        param('jobs', JOBS, 'the jobs to add'),
        param('options', namedFields({ atomic: flag, staged: tuple(upload, count) }), 'the options of the command'),
      ),
      result: list(either(jobId, u32), JOBS_MAX),
      description: `Adds BullMQ jobs. A job with \`children\` waits until that many \`expected\` children have been attached and have ended. The fields from \`dedup\` to \`keep_last\` are BullMQ's deduplication options. An imported job has \`history\`, and starts as failed if it also has a \`failure\`, or as completed if it has a \`result\`. Its custom job id can be a number that \`bullmq.reserve\` has reserved. An item with \`record\`, which is \`[position, standing, whether the parent must fail]\`, adds no job: it appends an imported child to \`parent\`, and its body is that child's result. A \`restricted\` job is refused if its id is that of an existing job with another \`parent\` or none; the node sets this field for a user without \`write\`. \`staged\` is \`[upload, number of jobs]\`, and commits the jobs of \`bullmq.stage\` after these. Result: for each job, the job id that holds it, or the number of a refusal. Without \`atomic\`, the result can end early, and the client must resend the other jobs. ${WAITS}`,
      text: ({ jobs }, queue) => `${queuePrefix(queue)}bullmq add ${jobs.length}`,
      summary: ({ jobs }, queue) => `${queuePrefix(queue)}add ${formatCounted(jobs.length, 'BullMQ job')}`,
    }),
    'bullmq.stage': command(42, {
      ...WRITE,
      grows: true,
      needs: ({ jobs }, queue) => accessToAdd(toAdditions(jobs ?? []), queue),
      restrict: (fields) => ({ ...fields, jobs: restrictJobs(fields.jobs ?? []) }),
      argument: params(
        param('upload', upload, 'a number that the client chooses'),
        param('jobs', orNull(JOBS), 'the jobs to store'),
      ),
      result: u53,
      description:
        'Stores a part of a flow that is too large for one `bullmq.add`. The end of the session, or nil in place of the jobs, discards an upload that was not committed. Result: the number of its jobs that have not been added yet.',
      text: ({ jobs }, queue) => `${queuePrefix(queue)}bullmq stage ${jobs?.length ?? 0}`,
      summary: ({ jobs }, queue) =>
        `${queuePrefix(queue)}${jobs === null ? 'discard an unfinished upload' : `upload ${formatCounted(jobs.length, 'job')}`} of a BullMQ flow`,
    }),
    'bullmq.work': command(43, {
      ...WRITE,
      needs: { fromName: (queue) => adoptingAccess(queue, 'consume') },
      reservesMessages: true,
      isWorkLoop: true,
      needsKeepalive: true,
      lasting: ['wait', 'hold'],
      argument: params(
        NOW,
        param('settlements', list(SETTLEMENT, JOBS_MAX), 'the attempts to end'),
        param('fetch', FETCH, 'the options of the delivery'),
      ),
      result: either(JOB_DELIVERIES, u53),
      description: `Ends the attempts of BullMQ jobs, all or none, and then delivers up to \`most\` jobs as \`queue.work\` does. A job's lock is a \`delivery\` or the \`token\` of its fetch or of an extension. Without such a token, \`<worker id>:<number>\` is valid if the job's holder has the ephemeral key \`<queue>:worker:<worker id>\`, or if the job's first delivery has outlasted its session. \`keep\`, \`keep_ms\` and \`keep_limit\` trim the finished jobs. \`limiter\` is \`[jobs, period in ms]\`. The action \`return\` undoes the delivery of a job that has not started, and ignores a stale lock. With a token or a rate limit, a wait ends without a job, and each ready job ends one such wait. With \`notify\`, the command delivers the jobs that are ready, and starts such a wait only if there are none. Result: the jobs; or, at the rate limit or without \`most\`, the ms until the limiter's window ends. ${REFUSED} `,
      text: ({ settlements, fetch }, queue) =>
        `${queuePrefix(queue)}bullmq settle ${settlements.length}, fetch ${fromPairs(fetch).most ?? 0}`,
      summary: ({ settlements, fetch }, queue) =>
        `${queuePrefix(queue)}BullMQ worker ends ${formatCounted(settlements.length, 'attempt')}, and fetches up to ${formatCounted(fromPairs(fetch).most ?? 0, 'job')}`,
    }),
    'bullmq.close': command(148, {
      ...WRITE,
      needs: CONSUMES_JOBS.needs,
      since: 11,
      argument: params(),
      result: flag,
      description:
        "Announces that the client is closing. The end of its session then requeues the session's jobs in all queues of the shard, except for locked jobs that were fetched with a token. Without this command, a job of `bullmq.work` whose arrival was confirmed outlasts its session until its lock expires. Result: true.",
      text: (_, queue) => `${queuePrefix(queue)}bullmq close`,
      summary: (_, queue) => `${queuePrefix(queue)}BullMQ worker closes with unfinished jobs`,
    }),
    'bullmq.change': command(44, {
      ...WRITE,
      needs: { ...WRITES_QUEUE.needs, fromArgument: ({ job, action }, queue) => accessToChange(queue, job, action) },
      lasting: ['wait'],
      argument: params(
        JOB,
        action(
          'data',
          'progress',
          'log',
          'trim_log',
          'delay',
          'promote',
          'priority',
          'retry',
          'extend',
          'remove',
          'remove_children',
          'detach',
          'free_dedup',
        ),
        fields(CHANGE_FIELDS),
        RESTRICTED,
      ),
      result: CHANGE_RESULT,
      description: `Changes one BullMQ job. The fields \`text\` and \`value\` are the arguments of BullMQ's call. For the action \`data\`, the \`reference\` of a chunked value replaces \`text\`. Result: the removal of a large flow returns a cursor that is not empty, with which the client repeats the command. ${REFUSED} ${WAITS}`,
      text: ({ job, action }, queue) => `${queuePrefix(queue)}bullmq ${action} ${JSON.stringify(job)}`,
    }),
    'bullmq.manage': command(45, {
      audit: {
        covers: ({ action, fields }) =>
          action === 'limit'
            ? Boolean(fromPairs(fields).value)
            : action !== 'retry' && action !== 'promote' && action !== 'stalled' && action !== 'open',
        isLaterPage: ({ fields }) => Boolean(fromPairs(fields).cursor?.length),
        progress([count, next], { action, fields }) {
          // The count includes that of the cursor, except for `obliterate`, which counts each page from 0.
          const [earlier = 0] = (action !== 'obliterate' && fromPairs(fields).cursor) || [];
          const removesJobs = action === 'clean' || action === 'drain' || action === 'obliterate';
          return { jobs: removesJobs ? count - earlier : null, isLast: next.length === 0 };
        },
        details({ fields }) {
          const { state, age_ms, value, force } = fromPairs(fields);
          return { state, age_ms, value, force };
        },
      },
      ...WRITE,
      needs: { ...WRITES_QUEUE.needs, fromArgument: ({ action }, queue) => accessToManage(queue, action) },
      argumentSince: ({ action }) => (CLIENT_ACTIONS.some((newer) => newer === action) ? 11 : 0),
      lasting: ['wait'],
      argument: params(
        action(
          'clean',
          'drain',
          'retry',
          'promote',
          'stalled',
          'obliterate',
          'trim_events',
          'limit',
          ...CLIENT_ACTIONS,
        ),
        fields(
          namedFields({
            state,
            before: time,
            age_ms: quantity('age_ms', u53),
            value: count,
            force: flag,
            cursor,
            ids: { ...list(identifier('id', u53), JOBS_MAX), since: 11 },
            library: { ...tuple(name, name), since: 11 },
          }),
        ),
      ),
      result: MANAGE_RESULT,
      description: `Runs one page of a bulk call of BullMQ. \`age_ms\` selects finished jobs, and the Unix time \`before\` selects others. With \`ids\`, the call examines only these native IDs, in their order. \`value\` is the maximum number of jobs to clean, the number of events to keep, or for \`limit\` the ms for which the rate limiter stays exhausted. A job whose lock has expired stays active until \`stalled\` requeues it. Three actions cannot lift an operator's limit: \`open\` stores \`library\`, which is \`[version, maxLenEvents]\`, in the queue's metadata; \`record_events\` turns on the lifecycle events, and keeps any retention period; \`throttle\` is like \`limit\`, but pauses the queue for \`value\` ms if it would end a longer limit or the window of a global rate limit. Result: the client repeats the command with the cursor until that is empty. ${WAITS}`,
      text: ({ action }, queue) => `${queuePrefix(queue)}bullmq ${action}`,
    }),
    'bullmq.schedule': command(46, {
      audit: { covers: ({ action }) => action === 'remove', details: ({ id }) => ({ id }) },
      ...WRITE,
      lasting: ['wait'],
      needs: ({ id, action }, queue) => accessToSchedule(queue, id, action),
      argument: params(
        param('id', longText, 'the id of the scheduler'),
        action('upsert', 'advance', 'remove'),
        fields(SCHEDULER_FIELDS),
        RESTRICTED,
      ),
      result: orNull(SCHEDULED_JOB),
      description: `Changes a BullMQ job scheduler together with its next job. \`next\` is the time that the client has computed from a cron pattern. \`advance\` has an effect only if \`producer\` is the scheduler's latest job. Result: nil if nothing has changed. ${REFUSED} ${WAITS}`,
      text: ({ action }, queue) => `${queuePrefix(queue)}bullmq ${action} scheduler`,
    }),
    'bullmq.reserve': command(62, {
      ...WRITE,
      since: 7,
      argument: namedParams(
        param('last_id', ranged('last_id', u53, 0, limits.bullmq_reserved_id_max.value), 'the highest ID to reserve'),
        param('window', tuple(count, quantity('left_ms', u53)), "`[jobs in the limiter's window, ms until it ends]`"),
      ),
      result: u53,
      description:
        "Takes over what another system has used up in a BullMQ queue. New jobs get IDs above `last_id`. `window` applies unless the queue's own window has at least as many jobs. Result: the highest ID that is issued or reserved.",
      text: (_, queue) => `${queuePrefix(queue)}bullmq reserve`,
      summary: (_, queue) => `${queuePrefix(queue)}reserve the job IDs and rate limit of an imported BullMQ queue`,
    }),
    'bullmq.inventory': read(63, {
      ...READ,
      since: 7,
      argument: soleParam('references', list(job, JOBS_MAX)),
      result: INVENTORY_RESULT,
      description:
        'Returns what an import or export must know about a BullMQ queue. Argument: `[job...]`. Result: `[figures, [[Unix time in ms at which the job is due or 0, its number of children, whether it has a successor]...]]`. `last_id` is the highest ID that is issued or reserved, and `issued_id` the highest that BullMQ can have returned as a generated job id. The other figures are `[held, limit]`, for the unfinished jobs of the queue and of its shard, and for the job data and the completed jobs of the shard.',
      text: (_, queue) => `${queuePrefix(queue)}bullmq inventory`,
    }),
    'bullmq.job': read(52, {
      ...READ,
      needs: {
        ...READS_QUEUE.needs,
        fromArgument: ({ parts }, queue) =>
          parts.length > 0 && parts.every((part) => part === 'body' || part === 'saved')
            ? jobAccess(queue, 'read')
            : undefined,
      },
      argument: params(
        JOB,
        param('parts', list(oneOf('body', 'result', 'saved', 'log'), 4), 'the parts to return'),
        RESTRICTED,
      ),
      result: namedFields({
        state,
        name,
        failures: u32,
        deliveries: u53,
        started: u53,
        finished: u53,
        reason: text(20_000),
        failed_child: tuple(name, jobId),
        parts: list(storedValue, 4),
      }),
      description:
        'Returns a BullMQ job, or no fields if it does not exist. Result: `parts` has as many of the requested parts as fit one response, each encoded or nil.',
      text: ({ job }, queue) => `${queuePrefix(queue)}bullmq job ${JSON.stringify(job)}`,
    }),
    'bullmq.list': read(53, {
      ...READ,
      argument: params(
        param('state', state, 'the state of the jobs'),
        param('fields', namedFields({ offset: count, most: PAGE_SIZE, reverse: flag, cursor }), 'the page to return'),
      ),
      result: LIST_RESULT,
      description:
        'Lists the BullMQ jobs of a state, in the order in which they run or have finished. Result: the cursor is empty at the end.',
      text: ({ state }, queue) => `${queuePrefix(queue)}bullmq list ${state}`,
    }),
    'bullmq.status': read(54, {
      ...READ,
      needs: {
        ...READ.needs,
        // With `dedup`, the result has a job's id.
        fromArgument: ({ dedup }, queue) => (dedup === undefined ? queueAccess(queue, 'read', 'monitor') : undefined),
      },
      argument: namedParams(
        param('priorities', list(priority, JOBS_MAX), 'the priorities whose jobs are counted'),
        param('due_in_ms', delay_ms, 'omit the delayed jobs that are due later from `counts`'),
        param('dedup', longText, 'the deduplication id whose job is returned as `holder`'),
      ),
      result: namedFields({
        counts: list(u53, BULLMQ_STATES.length),
        priorities: list(u53, JOBS_MAX),
        paused: flag,
        concurrency: u32,
        maxed: flag,
        window: tuple(u53, u53, u53),
        holder: jobId,
      }),
      description: `Returns the figures of a BullMQ queue. \`counts\` has the states ${BULLMQ_STATES.join(', ')}. \`window\` is \`[jobs in the limiter's window, ms until it ends, global limit or 0]\`.`,
      text: (_, queue) => `${queuePrefix(queue)}bullmq status`,
    }),
    'bullmq.expiring': read(61, {
      ...READ,
      since: 7,
      isUnlogged: true,
      needs: ({ queues }) => queues.map((queue) => queueAccess(queue, 'consume', 'read')),
      argument: params(
        param('queues', list(name, JOBS_MAX), 'the queues to check, which must be in one shard'),
        param('within_ms', quantity('within_ms', u32), 'how far to look ahead'),
      ),
      result: list(flag, JOBS_MAX),
      description:
        'Finds the BullMQ queues that need a stalled check. Result: for each queue, false if none of its locks has expired or expires within `within_ms`. The read examines a limited number of active jobs, and returns true for a queue with further ones. A request with a fencing token fails with `UNKNOWN_COMMAND`.',
      text: ({ queues }) => `bullmq expiring locks of ${formatCounted(queues.length, 'queue')}`,
    }),
    'bullmq.children': read(55, {
      ...READ,
      needs: { fromName: (queue) => jobAccess(queue, 'read') },
      argument: params(
        JOB,
        param('standings', list(oneOf(...CHILD_STANDINGS), CHILD_STANDINGS.length), 'the standings to list'),
        param('from', identifier('from', u53), 'the position at which to start'),
        PAGE_SIZE,
        RESTRICTED,
      ),
      result: CHILDREN_RESULT,
      description: `Lists the children of a BullMQ job. Result: \`[the counts of ${CHILD_STANDINGS.join(', ')}, [[standing, queue, job id, result or failure]...], the next position or 0]\`.`,
      text: ({ job }, queue) => `${queuePrefix(queue)}bullmq children ${JSON.stringify(job)}`,
    }),
    'bullmq.schedulers': read(56, {
      ...READ,
      needs: (_, queue) => accessToList(queue, 'scheduler'),
      argument: params(
        param('offset', count, 'the number of schedulers to skip'),
        PAGE_SIZE,
        param('reverse', flag, 'reverse the order'),
      ),
      result: SCHEDULERS_RESULT,
      description:
        "Counts the job schedulers of a BullMQ queue, and lists them by their next run. Result: `[total, [[the escaped or hashed id that ends the scheduler's key, Unix time of the next run in ms]...]]`. Fails with `INVALID` if it has a fencing token.",
      text: (_, queue) => `${queuePrefix(queue)}bullmq schedulers`,
    }),
    'bullmq.values': read(57, {
      ...READ,
      needs: ({ kind }, queue) => accessToList(queue, kind),
      argument: params(
        param('kind', oneOf('scheduler', 'client'), 'the kind of keys'),
        param('cursor', name, 'the cursor of the previous result'),
      ),
      result: tuple(list(body, PAGE_MAX), name),
      description:
        'Returns the committed values of the cache keys that hold the schedulers or the clients of a BullMQ queue. Result: `[encoded values, cursor]`. The cursor is empty at the start and at the end.',
      text: ({ kind }, queue) => `${queuePrefix(queue)}bullmq ${kind} values`,
    }),
  },
} as const;

/**
 * A job whose lock has expired stays active until a worker's stalled check. Its visibility timeout is therefore this much
 * longer than its lock, and longer than any native one.
 */
export const LOCK_MARGIN_MS = 30 * 86_400_000;
