/** Converts a job to Concord's format, and finds what exceeds a limit of that format. */

import { DATA_BYTES_MAX } from '../../protocol/client/adapters/bullmq/job-format.js';
import { encodeValue } from '../../protocol/encoding/user-value.js';
import { LIMITS } from '../../protocol/limits.js';
import { toPairs } from '../../protocol/schema/primitives/named-values.js';
import {
  BULLMQ_JOB,
  BULLMQ_PRIORITY_MAX,
  type BullMQJob,
  type BullMQJobFields,
} from '../../protocol/schema/services/queues/bullmq.js';
import type { BullMQState, JobBody } from '../../protocol/schema/services/queues/bullmq-format.js';
import type { OpenChildPolicy } from '../../protocol/schema/services/queues/flows.js';
import { JOB_UPDATE_SERVICE } from '../../protocol/schema/services/queues/job-updates.js';
import {
  JOB_KEY_BYTES_MAX,
  QUEUE_LIMIT_DECLARATIONS,
  QUEUE_NAMING,
} from '../../protocol/schema/services/queues/queue-model.js';
import { truncateText } from '../../protocol/util/truncate-text.js';
import { bytesOfField, bytesOfResult } from './job-values.js';
import type { Hash, Job } from './queue-ends.js';
import { toCount } from './queue-ends.js';

const VALUE_BYTES_MAX = QUEUE_LIMIT_DECLARATIONS.job_value_bytes_max.value - 3;
const REASON_LENGTH_MAX = 20_000;
const { job_log_lines_max, job_log_bytes_max, job_log_line_length_max } = JOB_UPDATE_SERVICE.limits;
const POLICIES = [
  ['fpof', 'fail'],
  ['cpof', 'continue'],
  ['idof', 'ignore'],
  ['rdof', 'remove'],
] as const;

const omitUndefined = (fields: object) => Object.entries(fields).filter(([, value]) => value !== undefined);
const toLines = (log: readonly string[]) =>
  keepNewest(
    log.slice(-job_log_lines_max.value).map((line) => truncateText(line, job_log_line_length_max.value)),
    job_log_bytes_max.value,
  );

export function policyOf(job: Job | undefined): OpenChildPolicy {
  const parent = JSON.parse(job?.hash['parent'] || 'null');
  return POLICIES.find(([flag]) => parent?.[flag])?.[1] ?? 'wait';
}

/** @throws if the job is corrupt, or has a value that the cluster would reject */
export function checkJob(job: Job, prefix: string): string | { shortened: string } | undefined {
  const { id, hash, log, children } = job;
  const { progress = '', failedReason, stacktrace } = hash;
  const [dataBytes, resultBytes] = [bytesOfField(job, 'data'), bytesOfField(job, 'returnvalue')];
  const sizes: (readonly [subject: string, bytes: number, bytes_max: number])[] = [
    ['its id', Buffer.byteLength(id), JOB_KEY_BYTES_MAX],
    ['its data', dataBytes, DATA_BYTES_MAX],
    ['its return value', resultBytes, DATA_BYTES_MAX],
    ['its progress', Buffer.byteLength(progress), VALUE_BYTES_MAX],
    ...children.map((child) => [`the result of its child ${child.key}`, bytesOfResult(child), DATA_BYTES_MAX] as const),
  ];
  for (const [subject, bytes, bytes_max] of sizes)
    if (bytes > bytes_max)
      return `${subject} has ${bytes} bytes (maximum: ${bytes_max}): shrink or remove the job on Redis`;
  const foreign = children.find(({ key }) => !key.startsWith(`${prefix}:`));
  if (foreign !== undefined) return `its child ${foreign.key} has another prefix`;
  if (Number(hash['priority']) > BULLMQ_PRIORITY_MAX)
    return `its priority is above ${BULLMQ_PRIORITY_MAX}: lower it with changePriority()`;
  BULLMQ_JOB.check(toAddition(job));
  const saved = toSavedAttempts(hash);
  const shortened = [
    ...(toLines(log).join('\n') === log.join('\n') ? [] : ['log']),
    ...(saved.failedReason === failedReason ? [] : ['failedReason']),
    ...(!stacktrace || saved.stacktrace === JSON.stringify(JSON.parse(stacktrace)) ? [] : ['stack traces']),
  ];
  return shortened.length > 0 ? { shortened: shortened.join(' and ') } : undefined;
}

export function toBody({ hash: { name = '', data = '{}', timestamp, rjk }, opts }: Job): Buffer {
  const body: JobBody = { name, data, opts: JSON.stringify(opts), timestamp: toCount(timestamp) ?? 0 };
  return encodeValue({ ...body, ...(rjk && { repeatJobKey: rjk }) });
}

export const toWire = (fields: BullMQJobFields) => toPairs<BullMQJob[3][number]>(fields);

export const toAddition = (job: Job, fields?: BullMQJobFields): BullMQJob => [
  toBody(job),
  toNativeName(job),
  job.id,
  toWire({ ...toFields(job), ...fields }),
];

function toNativeName({ hash: { name = '' } }: Job): string {
  return name.length <= LIMITS.name_length_max && QUEUE_NAMING.isValid(name) ? name : '';
}

function toFields({ state, due, hash, opts, log, dedup }: Job): BullMQJobFields {
  const [timestamp = 0, started = 0, finished = 0, priority, delay] = [
    'timestamp',
    'processedOn',
    'finishedOn',
    'priority',
    'delay',
  ].map((field) => toCount(hash[field]));
  const isCompleted = state === 'completed';
  const attempts = toSavedAttempts(hash);
  // Concord adds the last attempt of a completed job to its saved counters.
  const withoutLast = (count = 0) => (count > 1 ? count - 1 : undefined);
  const saved = {
    ...attempts,
    ...(isCompleted && { attemptsMade: withoutLast(attempts.attemptsMade), starts: withoutLast(attempts.starts) }),
    // A completed job has no position, so `retry()` needs its saved priority.
    ...(((priority ?? 0) !== (opts.priority ?? 0) || (isCompleted && priority)) && { priority: priority ?? 0 }),
    ...((delay ?? 0) !== (opts.delay ?? 0) && { delay: delay ?? 0 }),
    ...((hash['parent'] ?? opts.parent) && { parent: hash['parent'] ?? 'null' }),
  };
  return {
    priority,
    due,
    history: [
      omitUndefined(saved).map(([field, value]) => [field, encodeValue(value)]),
      toLines(log),
      timestamp,
      started,
      finished,
    ],
    ...(isCompleted && { result: encodeValue(hash['returnvalue'] || 'null') }),
    ...(state === 'failed' ? { failure: saved.failedReason ?? '' } : !isCompleted && { dedup }),
    // The parent expects only its last child, which is attached after all others.
    ...(state === 'waiting-children' && { children: 1, delay_ms: delay }),
  };
}

function toSavedAttempts({ atm, attemptsMade, ats, stc, failedReason, stacktrace, progress, pb, processedOn }: Hash) {
  const stacks = (JSON.parse(stacktrace || '[]') as unknown[]).map((stack) =>
    JSON.stringify(truncateText(String(stack), REASON_LENGTH_MAX / 2)),
  );
  return {
    attemptsMade: toCount(attemptsMade ?? atm),
    starts: toCount(ats),
    stalls: toCount(stc),
    // The last start precedes all of the job's deliveries on Concord.
    retriedAfter: processedOn ? -1 : undefined,
    failedReason: failedReason && truncateText(failedReason, REASON_LENGTH_MAX),
    stacktrace: stacktrace && `[${keepNewest(stacks, VALUE_BYTES_MAX - 2).join()}]`,
    progress: progress || undefined,
    processedBy: pb,
  } satisfies { [Name in keyof BullMQState]: BullMQState[Name] | undefined };
}

function keepNewest(texts: string[], bytes_max: number): string[] {
  let bytes = 0;
  const lastDropped = texts.findLastIndex((text) => {
    bytes += Buffer.byteLength(text) + 1;
    return bytes > bytes_max;
  });
  return texts.slice(lastDropped + 1);
}
