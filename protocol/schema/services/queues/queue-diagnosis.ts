/** Declares the read that reports what keeps a queue or a job from running. */

import { type FieldValue, flag, oneOf, text, tuple, u53 } from '../../../encoding/fields.js';
import { LIMITS } from '../../../limits.js';
import { identifier } from '../../primitives/bounds.js';
import { namedFields, namedParams, type ValuesByName } from '../../primitives/named-values.js';
import { param } from '../../primitives/params.js';
import { limit, read } from '../service.js';
import { JOB_STATES } from './job-admin.js';
import { queuePrefix, READS_QUEUE } from './queue-model.js';

const name = text(LIMITS.name_length_max);
const reachedRate = tuple(u53, u53, u53);

const FACTS = namedFields({
  paused: flag,
  paused_ms: u53,
  rate: reachedRate,
  concurrency: u53,
  ready: u53,
  taken: u53,
  waiters: u53,
  isolating: flag,
  id: u53,
  state: oneOf(...JOB_STATES),
  session: u53,
  delay_ms: u53,
  failures: u53,
  recurring: flag,
  sleeping: flag,
  quarantine: oneOf('delayed', 'waiting'),
  group: name,
  group_paused_ms: u53,
  group_rate: reachedRate,
  partition: name,
  partition_concurrency: u53,
  partition_rate: reachedRate,
  blocked_by: oneOf('group', 'unique', 'children'),
  blocker: tuple(name, u53),
  child_removed: flag,
  disk_full: flag,
  schedules: u53,
  other_jobs: flag,
  scheduled: flag,
  limiter: tuple(oneOf('global', 'worker', 'manual'), u53),
  lock_expired: flag,
  child_failed: flag,
  chunked: flag,
  restoring: flag,
  running_ms: u53,
  kept_lock_ms: u53,
});

/** The result of `queue.why`. A field that does not apply is absent. */
export type QueueFacts = ValuesByName<FieldValue<typeof FACTS>[number]>;

export const QUEUE_DIAGNOSIS_SERVICE = {
  home: 'shard',
  limits: {
    diagnosed_jobs_max: limit(
      256,
      'Delayed jobs, in delivery order, among which `queue.why` selects the one that is due first, and jobs in flight that it checks for an expired BullMQ lock.',
    ),
  },
  metrics: {},
  operations: {
    'queue.why': read(223, {
      since: 5,
      ...READS_QUEUE,
      argument: namedParams(
        param('id', identifier('id', u53), 'the ID of the job (default: a job that represents the queue)'),
        param('brief', flag, 'do not examine children'),
      ),
      result: FACTS,
      description:
        'Returns the facts that decide whether a job can start. Result: the named fields that apply. A limit is present only if it is reached, and a rate limit is `[rate, period_ms, ms until it allows a delivery]`. For the queue: `restoring`, `paused`, `paused_ms` (a timed pause), `rate`, `concurrency`, `disk_full` (the disks have no space for another job to finish), the job counts `ready` and `taken`, `waiters` (requests that wait for jobs) and `isolating` (all of those requests are reserved for other, quarantined jobs). For the job, if it exists: `id`, `state`, `session` (of its worker), `chunked` (its body is stored in chunks), `delay_ms` (the rest of its own delay), `failures`, `recurring`, `sleeping`, `quarantine` (`waiting` for an idle worker, or `delayed` before that), `group`, `group_paused_ms`, `group_rate`, `partition`, `partition_concurrency`, `partition_rate`, `blocked_by`, `blocker` (`[queue, job ID]`) and `child_removed` (a child that it needs is gone). For a job whose handler has started: `running_ms`. For a BullMQ job: `scheduled` (the next job of a scheduler), `limiter` (`[source, ms until its window ends]`), `lock_expired`, `kept_lock_ms` (the rest of a lock that no session holds) and `child_failed`. If no job is found: the number of `schedules`, and `other_jobs` (the queue has delayed, blocked or finished jobs).',
      text: ({ id }, queue) => `${queuePrefix(queue)}why ${id ?? ''}`.trimEnd(),
    }),
  },
} as const;
