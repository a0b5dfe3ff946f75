/** Declares the operations that change a stored job, and those that read its saved state and its log. */

import { type FieldValue, flag, list, orNull, text, tuple, u32, u53 } from '../../../encoding/fields.js';
import { LIMITS } from '../../../limits.js';
import { clamped, identifier, opaqueBytes, quantity, ranged } from '../../primitives/bounds.js';
import { namedFields, namedParams, type ValuesByName } from '../../primitives/named-values.js';
import { param } from '../../primitives/params.js';
import { formatExactMs } from '../command-format.js';
import { command, limit, read } from '../service.js';
import { queueAccess } from './queue-access.js';
import { body, delay_ms, delivery, id, priority, reason, stackTrace } from './queue-fields.js';
import { QUEUE_LIMIT_DECLARATIONS, queuePrefix, READS_QUEUE, WRITES_QUEUE } from './queue-model.js';

const limits = {
  job_state_bytes_max: limit(
    256 << 10,
    'Total encoded size of the state entries, step results and sleeps of one job, with their names. One value can have up to `job_value_bytes_max`. Error: `TOO_BIG`.',
  ),
  job_state_entries_max: limit(
    1000,
    'State entries of one job. Its step results and its sleeps each have a separate limit of the same size. Error: `TOO_BIG`.',
  ),
  job_log_lines_max: limit(1000, 'Lines in the log of one job. At the limit, the oldest lines are dropped.'),
  job_log_bytes_max: limit(
    128 << 10,
    'Total size of the lines in the log of one job, in UTF-8. At the limit, the oldest lines are dropped.',
  ),
  job_log_line_length_max: limit(16_384, 'Length of one line in the log of a job.'),
};

const { value: ENTRIES_MAX } = limits.job_state_entries_max;
const { value: LINES_MAX } = limits.job_log_lines_max;
const entryName = ranged('name', text(LIMITS.name_length_max), 1, LIMITS.name_length_max);
const entryValue = opaqueBytes('value', QUEUE_LIMIT_DECLARATIONS.job_value_bytes_max.value);
const ENTRIES = list(tuple(entryName, entryValue), ENTRIES_MAX);
const ENTRY_CHANGES = list(tuple(entryName, orNull(entryValue)), ENTRIES_MAX);
export const LOG_LINES = list(text(limits.job_log_line_length_max.value), LINES_MAX);

const JOB = param('id', id, 'the ID of the job (required)');
const DELIVERY = param('delivery', delivery, 'a delivery number; if the job was redelivered since: `STALE_RECEIPT`');
const UPDATE = namedParams(
  JOB,
  DELIVERY,
  param('body', body, 'the new body'),
  param('priority', priority, 'the new priority'),
  param('free_unique', flag, 'give up the unique key, and no longer wait for or block a job with that key'),
  param('detach', flag, 'leave the flow; the parent sees the job as `removed`, and stops waiting without failing'),
  param('state', ENTRY_CHANGES, 'the state entries to set, or with nil to delete'),
  param('steps', ENTRY_CHANGES, 'the step results to set, or with nil to delete'),
  param('log', LOG_LINES, 'the lines to append to the log of the job'),
  param('keep_lines', clamped('keep_lines', u32, LINES_MAX), 'how many of the newest lines the log then keeps'),
  param('release_ms', delay_ms, 'requeue the job after this delay, without counting a failure'),
  param('sleeps', list(entryName, ENTRIES_MAX), 'with `release_ms`, the names under which its end is stored'),
  param('reject', tuple(reason, stackTrace), '`[reason, stack trace]`, to move the job to the dead-letter queue'),
);
export const SAVED_STATE = namedFields({
  state: ENTRIES,
  steps: ENTRIES,
  sleeps: list(tuple(entryName, identifier('time', u53)), ENTRIES_MAX),
});

export type JobUpdateField = FieldValue<typeof UPDATE>[number];
export type JobUpdate = ValuesByName<JobUpdateField>;
export type SavedStateField = FieldValue<typeof SAVED_STATE>[number];

export const JOB_UPDATE_SERVICE = {
  home: 'shard',
  limits,
  metrics: {},
  operations: {
    'queue.update': command(226, {
      handlesJobs: true,
      since: 5,
      ...WRITES_QUEUE,
      needs: {
        ...WRITES_QUEUE.needs,
        fromArgument: ({ delivery }, queue) => (delivery === undefined ? undefined : queueAccess(queue, 'consume')),
      },
      argument: UPDATE,
      result: namedFields({ log_lines: u32 }),
      description:
        'Changes one job, all or nothing. Argument: `release_ms`, `sleeps` and `reject` end the delivery, which must be in flight. A `keep_lines` of 0 clears the log. Result: `[[name, value]...]`, with `log_lines`, the new number of lines, if `log` or `keep_lines` was given. Fails with `NOT_FOUND` if the job is unknown, with `TOO_BIG` or `QUEUE_FULL` at a limit, and with `WRONG_STATE` if a job would become too large for a delivery that its worker has not confirmed yet. `queue.work` delivers a job that has state entries, step results or sleeps with the property `state`: the result of `queue.state` encoded as bytes, or nil if it has more than 4,096 bytes.',
      text: ({ id: jobId = 0, delivery: number, release_ms, reject, ...changes }, queue) => {
        const words = [`update ${jobId}${number === undefined ? '' : `.${number}`}`, ...Object.keys(changes)];
        if (release_ms !== undefined) words.push(`--release ${formatExactMs(release_ms)}`);
        if (reject !== undefined) words.push('--reject');
        return queuePrefix(queue) + words.join(' ');
      },
    }),
    'queue.state': read(227, {
      since: 5,
      ...READS_QUEUE,
      needs: {
        ...READS_QUEUE.needs,
        fromArgument: ({ delivery }, queue) =>
          delivery === undefined ? undefined : queueAccess(queue, 'consume', 'read'),
      },
      argument: namedParams(JOB, DELIVERY),
      result: SAVED_STATE,
      description:
        'Returns what `queue.update` has saved for a job. Result: `[[name, value]...]`, without empty lists. `state`, `steps`: `[[name, value]...]`. `sleeps`: `[[name, wake time as Unix time in ms]...]`. Fails with `NOT_FOUND` if the job is unknown.',
      text: ({ id = 0 }, queue) => `${queuePrefix(queue)}queue.state ${id}`,
    }),
    'queue.logs': read(228, {
      since: 5,
      ...READS_QUEUE,
      argument: namedParams(
        JOB,
        param('offset', quantity('offset', u32), 'how many lines to skip in the selected order (default: 0)'),
        param('most', clamped('most', u32, LINES_MAX), 'the maximum number of lines (default: all)'),
        param('reverse', flag, 'return the newest line first'),
      ),
      result: namedFields({ lines: LOG_LINES, total: u32 }),
      description:
        'Returns lines of the log of a job. Result: `[[name, value]...]` with `lines`, and `total`, the number of lines in the log. Fails with `NOT_FOUND` if the job is unknown.',
      text: ({ id = 0 }, queue) => `${queuePrefix(queue)}job-log ${id}`,
    }),
  },
} as const;
