/**
 * Declares the operations that copy a queue from a backup into a running cluster. Records describe jobs in the terms of
 * the manual, with Unix times, because a shard's rows hold sequences and times that only that shard can interpret.
 */

import {
  between,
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
import { identifier, opaqueBytes, quantity, ranged } from '../../primitives/bounds.js';
import { namedFields, namedValue, namedValues, type ValuesByName } from '../../primitives/named-values.js';
import { param, params } from '../../primitives/params.js';
import { OPERATE_ACCESS } from '../../primitives/permissions.js';
import { ARCHIVE } from '../backups.js';
import { command, limit, read } from '../service.js';
import { BULLMQ_JOB } from './bullmq.js';
import { CHILD_STANDINGS, OPEN_CHILD_POLICIES } from './flows.js';
import { VALUE_ID_LENGTH } from './job-chunks.js';
import { JOB_OPTIONS } from './job-options.js';
import { LOG_LINES, SAVED_STATE } from './job-updates.js';
import { body, name, priority, reason, SCHEDULE, stackTrace } from './queue-fields.js';
import { GENERATION_COUNT, JOB_KEY_BYTES_MAX, QUEUE_NAMING, queuePrefix } from './queue-model.js';
import { SETTING_CHANGES } from './queue-settings.js';
import { SCHEDULE_TIME_MAX } from './schedules.js';

const limits = {
  restore_records_max: limit(
    1000,
    'Records in one `queue.restore`, and jobs in one `queue.merge` or `queue.merge_check`.',
  ),
};

/** Leaves half of the safe integers to the counters that a restore raises. */
const COUNTER_MAX = 2 ** 52;

const counter = (label: string) => identifier(label, between(0, COUNTER_MAX));
const id = identifier('id', u53);
const position = identifier('position', u53);
/** Unix time in ms. */
const time = identifier('time', u53);
const duration = quantity('ms', u53);
const value = opaqueBytes('value', LIMITS.body_bytes_max);
const key = ranged('key', name, 1, LIMITS.name_length_max);

/** The other options count from the time of their command, or act on other jobs, so records have fields for them. */
const { delay_ms, expire_ms, dedup, unique, on_duplicate, max_wait_ms, parent, ...LASTING_OPTIONS } = JOB_OPTIONS;

export function isLastingOption(option: string): option is keyof typeof LASTING_OPTIONS {
  return Object.hasOwn(LASTING_OPTIONS, option);
}

const JOB_FIELDS = namedFields({
  options: namedValues(LASTING_OPTIONS, 32),
  deliveries: quantity('deliveries', u32),
  failures: quantity('failures', u32),
  times: tuple(time, time, time),
  due_at: time,
  expires_at: time,
  recurrence: tuple(duration, duration, name),
  place: tuple(identifier('rank', u32), counter('id'), counter('ordinal')),
  finished_at: time,
  lacks_body: flag,
});

const CHILD_FIELDS = namedFields({
  result: value,
  error: reason,
  policy: oneOf(...OPEN_CHILD_POLICIES),
  is_awaited: flag,
  open: tuple(text(JOB_KEY_BYTES_MAX), oneOf(...CHILD_STANDINGS), flag),
});

const PARENT_FIELDS = namedFields({
  expected: quantity('expected', u32),
  waits_ms: duration,
  failed_by: position,
  must_examine: flag,
});

const scheduleTime = ranged('time', u53, 0, SCHEDULE_TIME_MAX);

const JOB = tuple(id, oneOf('waiting', 'dead', 'completed'), body, JOB_FIELDS);
const JOB_DETAILS = {
  state: tuple(id, SAVED_STATE),
  log: tuple(id, param('lines', LOG_LINES, "the job's whole log")),
  result: tuple(id, param('value', value, 'the result of the completed job')),
  failure: tuple(id, reason, stackTrace, time),
  successor: tuple(id, BULLMQ_JOB),
  dead: tuple(id, time),
  unique: tuple(id, key, orNull(time)),
};
const RESTORED_SCHEDULE = tuple(
  SCHEDULE,
  scheduleTime,
  scheduleTime,
  orNull(time),
  orNull(tuple(id, quantity('skipped', u53))),
);

/** node/docs/design/restore.md describes each kind of record. */
const RECORD = namedValue({
  job: JOB,
  ...JOB_DETAILS,
  open: tuple(id),
  child: tuple(id, name, id, oneOf('live', 'completed', 'dead', 'removed'), CHILD_FIELDS),
  parent: tuple(id, PARENT_FIELDS),
  pause: tuple(name, time),
  turn: tuple(priority, name),
  schedule: RESTORED_SCHEDULE,
});

export type RestoreRecord = FieldValue<typeof RECORD>;
export type RecordOf<K extends RestoreRecord[0]> = Extract<RestoreRecord, [K, unknown]>[1];
export type RestoredJobFields = ValuesByName<FieldValue<typeof JOB_FIELDS>[number]>;
export type RestoredChildFields = ValuesByName<FieldValue<typeof CHILD_FIELDS>[number]>;
export type RestoredParentFields = ValuesByName<FieldValue<typeof PARENT_FIELDS>[number]>;
export type NumberedRecord = readonly [position: number, record: RestoreRecord];

// The annotation keeps the compiler from repeating all kinds of records in the declaration of the operation.
const RECORDS: Field<NumberedRecord[]> = list(tuple(position, RECORD), limits.restore_records_max.value);

export const MERGED_DETAIL = namedValue(JOB_DETAILS);
const DETAILS_MAX = Object.keys(JOB_DETAILS).length;
const MERGE_ENTRY = tuple(
  namedValue({ job: JOB, schedule: RESTORED_SCHEDULE }),
  list(MERGED_DETAIL, DETAILS_MAX),
  list(text(VALUE_ID_LENGTH), DETAILS_MAX),
);
const MERGE_OUTCOME = oneOf('merged', 'present', 'expired', 'key_taken', 'queue_full', 'busy');

export type MergeEntry = FieldValue<typeof MERGE_ENTRY>;
export type MergeOutcome = FieldValue<typeof MERGE_OUTCOME>;

const MERGE_ENTRIES: Field<MergeEntry[]> = list(MERGE_ENTRY, limits.restore_records_max.value);
const IDS = list(id, limits.restore_records_max.value);
const SETTINGS = param(
  'settings',
  SETTING_CHANGES,
  "the queue's settings in the backup that differ from their defaults",
);
const RESTORES_QUEUE = { since: 10, nameRule: QUEUE_NAMING, needs: OPERATE_ACCESS } as const;

export const QUEUE_RESTORE_SERVICE = {
  home: 'shard',
  limits,
  metrics: {},
  operations: {
    'queue.restore_check': read(244, {
      ...RESTORES_QUEUE,
      audit: 'if forbidden',
      argument: params(ARCHIVE, SETTINGS),
      result: orNull(tuple(u53, flag)),
      description:
        'Checks whether a queue can be restored from a backup. Result: nil if the queue is empty, or `[cursor, has ended]` if a restore from this backup has begun. Fails with `CONFLICT` if the queue has jobs, schedules or other settings, or is being restored from another backup.',
      text: (_, queue) => `${queuePrefix(queue)}check restore`,
    }),
    'queue.restore_begin': command(245, {
      ...RESTORES_QUEUE,
      grows: true,
      argument: params(
        ARCHIVE,
        SETTINGS,
        param('last_id', counter('last_id'), 'the highest job ID that the backup can contain'),
      ),
      result: oneOf('ready', 'searching', 'waiting'),
      description:
        "Applies the settings to an empty queue, raises its ID counter, and marks it as being restored. A marked queue delivers nothing, runs no timers, and rejects other changes with `WRONG_STATE`, except for `queue.unschedule` and `queue.empty`, which removes the mark. It treats each receipt as that of a deleted job. Result: `ready`, or else the command must be repeated: immediately while it is `searching` for links to the queue's former jobs, and after a pause while it is `waiting` for their deletion or their handlers. Fails as `queue.restore_check` does.",
      text: ({ archive }, queue) => `${queuePrefix(queue)}begin restore from ${archive}`,
    }),
    'queue.restore': command(246, {
      ...RESTORES_QUEUE,
      audit: 'if forbidden',
      grows: true,
      argument: params(
        ARCHIVE,
        param('cursor', position, 'the position of the last record that the caller knows to be applied, or 0'),
        param('records', RECORDS, '`[position, [kind, fields]]`, by ascending position, with Unix times in ms'),
      ),
      result: u53,
      description:
        "Applies records to a marked queue, as far as the work budget allows, and skips those up to the queue's cursor. Result: the new cursor, which is the position of the last applied record. A record that fails is the last one that the command examines, and its error is the response if no record was applied before it. Fails with `CONFLICT` if the queue was deleted meanwhile.",
      text: ({ records }, queue) => `${queuePrefix(queue)}restore ${records.length} records`,
    }),
    'queue.restore_end': command(247, {
      ...RESTORES_QUEUE,
      audit: 'if forbidden',
      argument: params(
        ARCHIVE,
        param('cursor', position, 'the position of the last record'),
        param('forget', flag, 'also forget that the queue was restored, once all other queues have ended too'),
      ),
      result: orNull(u32),
      description:
        'Ends the restore of a queue, which then runs its timers and delivers jobs. Result: nil. Fails as `queue.restore` does.',
      text: ({ forget }, queue) => `${queuePrefix(queue)}${forget ? 'forget' : 'end'} restore`,
    }),
    'queue.skip_ids': command(229, {
      since: 11,
      needs: OPERATE_ACCESS,
      argument: params(param('last_id', counter('last_id'), 'the highest job ID that another cluster can have issued')),
      result: orNull(u32),
      description:
        'Makes every queue of the shard that receives it, including future queues, give its new jobs higher IDs. A backup does not name the queues that were empty. Result: nil.',
      text: ({ last_id }) => `skip the job IDs up to ${last_id}`,
    }),
    'queue.merge_check': read(238, {
      ...RESTORES_QUEUE,
      since: 11,
      audit: 'if forbidden',
      argument: params(param('ids', IDS, 'the IDs of jobs in the backup')),
      result: list(u53, limits.restore_records_max.value),
      description:
        'Result: the given IDs that the queue neither has nor retains, in their order. Fails with `WRONG_STATE` if the queue is being restored.',
      text: ({ ids }, queue) => `${queuePrefix(queue)}check merge of ${ids.length} jobs`,
    }),
    'queue.merge': command(239, {
      ...RESTORES_QUEUE,
      since: 11,
      audit: 'if forbidden',
      grows: true,
      argument: params(
        param(
          'generation',
          orNull(ranged('generation', u32, 0, GENERATION_COUNT - 1)),
          'the generation of delivery numbers that the first command of this merge has returned, or nil in that command',
        ),
        param(
          'entries',
          MERGE_ENTRIES,
          "`[job or schedule record, the job's other records, IDs of uploads that each contain one more of those]`",
        ),
      ),
      result: tuple(u32, list(MERGE_OUTCOME, limits.restore_records_max.value)),
      description:
        "Adds jobs and schedules from a backup of this cluster to a queue that keeps running, each with all its records or not at all, as far as the work budget allows. Result: `[generation, the outcome of each examined entry]`. `present`: the queue has or retains the ID, or has the schedule. `expired`: the queue's retention drops the finished job. `key_taken`: another job has its key, unique key or deduplication ID. `queue_full`: the entry would exceed a limit of the shard. `busy`: a handler or a deletion is still working on the former job with that ID, and the command has examined no later entry. An entry that fails ends the command too, and its error is the response if it is the first.",
      text: ({ entries }, queue) => `${queuePrefix(queue)}merge ${entries.length} jobs`,
    }),
  },
} as const;
