/** Converts between BullMQ's jobs and those of the protocol. */
import type { JobJson, JobsOptions, KeepJobs } from 'bullmq';
import { decodeBody } from '../../../encoding/body-value.js';
import { fromPairs } from '../../../schema/primitives/named-values.js';
import {
  BULLMQ_PRIORITY_MAX,
  BULLMQ_STATES,
  type BullMQJobState,
  type SettlementFields,
} from '../../../schema/services/queues/bullmq.js';
import { type BullMQState, countersOf, type JobBody } from '../../../schema/services/queues/bullmq-format.js';
import type { SavedStateField } from '../../../schema/services/queues/job-updates.js';
import { JOB_KEY_BYTES_MAX } from '../../../schema/services/queues/queue-model.js';
import { unsupported } from './failures.js';
import { toWellFormed } from './well-formed.js';

export { parseBody, toReturnValue } from '../../admin/bullmq-codec.js';

/** The limit on a job's data, and on its return value, as JSON text. */
export const DATA_BYTES_MAX = 16 << 20;
/** Native job names are not empty, and have no control characters. */
const NATIVE_NAME = /^[^\p{C}\p{Zl}\p{Zp}]{1,255}$/u;

export const toNativeName = (name: unknown) =>
  typeof name === 'string' && name.length <= 255 && NATIVE_NAME.test(name) ? name : '';

/** No job has an id that the protocol cannot carry, and none has the empty id. */
export const toReference = (jobId: unknown) =>
  String(jobId).length <= JOB_KEY_BYTES_MAX ? toWellFormed(String(jobId)) : '';

export function decodeSavedState(bytes: Buffer | null | undefined): BullMQState {
  if (!bytes) return {};
  const { state = [] } = fromPairs(decodeBody(bytes) as SavedStateField[]);
  return Object.fromEntries(state.map(([name, value]) => [name, decodeBody(value)]));
}

/** @throws ConcordError INVALID */
export function checkSize(text: string, bytes_max: number, subject: string): string {
  // A character has at most 3 bytes, so only a long text needs measuring.
  if (text.length > bytes_max / 3 && Buffer.byteLength(text) > bytes_max)
    unsupported(
      `the ${Buffer.byteLength(text)} bytes of ${subject} (maximum: ${bytes_max})`,
      'store large values elsewhere, such as in cluster.files, and pass a reference',
    );
  return text;
}

/** Rounds up to an integer that the protocol can carry. */
export function toMs(duration_ms: number): number {
  return Math.min(Math.max(0, Math.ceil(duration_ms) || 0), Number.MAX_SAFE_INTEGER);
}

/** @throws ConcordError INVALID */
export function toLevel(priority = 0): number {
  if (!priority) return 0;
  const level = Number(priority);
  if (Number.isInteger(level) && level >= 1 && level <= BULLMQ_PRIORITY_MAX) return level;
  return unsupported(`the priority ${priority}`, 'use an integer from 1 to 2097151');
}

export function toRetention(option: boolean | number | KeepJobs | undefined): SettlementFields {
  if (option === true) return { keep: 0 };
  const {
    count = -1,
    age,
    limit,
  }: { count?: number; age?: number; limit?: number } = typeof option === 'number' ? { count: option } : option || {};
  return {
    keep: count >= 0 ? toMs(count) : undefined,
    keep_ms: age === undefined ? age : toMs(age * 1000),
    keep_limit: limit && toMs(limit),
  };
}

export function toPlacement({ priority, lifo, removeOnComplete, removeOnFail }: JobsOptions) {
  return {
    priority: toLevel(priority) || undefined,
    front: lifo ? true : undefined,
    drop_completed: toRetention(removeOnComplete).keep === 0 || undefined,
    drop_failed: toRetention(removeOnFail).keep === 0 || undefined,
  };
}

export function toJobJson(
  jobId: string,
  body: JobBody,
  state: BullMQJobState,
  failures: number,
  saved: BullMQState,
): JobJson {
  const opts = JSON.parse(body.opts) as JobsOptions;
  if (saved.telemetry !== undefined) opts.telemetry = { ...opts.telemetry, metadata: saved.telemetry };
  const { attemptsMade, attemptsStarted, stalledCounter } = countersOf(state, failures, saved);
  const hasDelay = state === 'delayed' || (state === 'waiting-children' && attemptsStarted === 0);
  // The declaration requires two fields that BullMQ's own backends omit.
  const json = {
    id: jobId,
    name: typeof body.name === 'number' ? String(body.name) : body.name,
    data: body.data,
    opts,
    timestamp: body.timestamp,
    progress: saved.progress === undefined ? 0 : JSON.parse(saved.progress),
    delay: hasDelay ? Math.trunc(saved.delay ?? opts.delay ?? 0) : 0,
    priority: saved.priority ?? opts.priority ?? 0,
    attemptsMade,
    attemptsStarted,
    stalledCounter,
    failedReason: saved.failedReason,
    stacktrace: saved.stacktrace,
    processedBy: saved.processedBy,
    repeatJobKey: body.repeatJobKey,
  } as JobJson;
  const parent: JobJson['parent'] | null = saved.parent === undefined ? parentOf(opts) : JSON.parse(saved.parent);
  if (parent) Object.assign(json, { parent, parentKey: `${parent.queueKey}:${parent.id}` });
  else if (parent === null) Reflect.deleteProperty(opts, 'parent');
  return json;
}

function parentOf(opts: JobsOptions): JobJson['parent'] {
  return (
    opts.parent && {
      id: opts.parent.id,
      queueKey: opts.parent.queue,
      ...(opts.failParentOnFailure && { fpof: true }),
      ...(opts.removeDependencyOnFailure && { rdof: true }),
      ...(opts.ignoreDependencyOnFailure && { idof: true }),
      ...(opts.continueParentOnFailure && { cpof: true }),
    }
  );
}

/** Returns undefined for a type that never has jobs, such as `paused`. */
export function toJobState(type: string): BullMQJobState | undefined {
  return type === 'wait' ? 'waiting' : BULLMQ_STATES.find((state) => state === type);
}

/** A prefix and a job id can contain colons, but a queue name cannot. */
export function parseNodeKey(key: string, ownPrefix: string) {
  const prefix = key.startsWith(`${ownPrefix}:`) ? ownPrefix : key.split(':').slice(0, -2).join(':');
  const [queueName = '', ...id] = key.slice(prefix.length + 1).split(':');
  return { prefix, queueName, id: id.join(':') };
}
