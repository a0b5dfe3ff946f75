/** Converts the BullMQ jobs of a command to native jobs, and inserts them. */

import { encode } from '../../../../protocol/encoding/codec.js';
import { escapeText, hashIfLonger } from '../../../../protocol/encoding/key-encoding.js';
import { LIMITS } from '../../../../protocol/limits.js';
import { describeTagMismatch } from '../../../../protocol/schema/flow-rules.js';
import { fromPairs } from '../../../../protocol/schema/primitives/named-values.js';
import type { BullMQJob, BullMQJobFields } from '../../../../protocol/schema/services/queues/bullmq.js';
import type { JobOptionValues } from '../../../../protocol/schema/services/queues/job-options.js';
import {
  JOB_KEY_BYTES_MAX,
  QUEUE_NAMING,
  queueOrDefault,
} from '../../../../protocol/schema/services/queues/queue-model.js';
import { FINISHED_JOBS_MAX } from '../../../../protocol/schema/services/queues/queue-settings.js';
import type { Instant, Rejection } from '../../../engine/service.js';
import { rejection } from '../../../engine/service.js';
import type { NewJob } from '../core/job-feature.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';
import { priorityOfLevel } from '../order/job-positions.js';
import { hasBullMQSettings } from '../retention/requested-retentions.js';

/** A job of a command. `now` is the client's Unix time when it sent the command. */
export interface IncomingJob extends NewJob {
  readonly wire: BullMQJob;
  readonly fields: BullMQJobFields;
}

/** A client whose clock differs from the cluster's by less than this gets its due times exactly, which keeps their order. */
const CLOCK_TOLERANCE_MS = 250;

/** Converts a due time of a client whose clock shows `now` to a delay. The job is delayed even if that time has passed. */
export function delayUntil(due: number, now: number, { wall = 0 }: Instant): number {
  return Math.max(1, Math.ceil(due - (Math.abs(wall - now) < CLOCK_TOLERANCE_MS ? wall : now)));
}

export const toUniqueKey = (dedupId: string) => hashIfLonger(escapeText(dedupId), LIMITS.name_length_max);

/** Returns the ms after which the job's deduplication id expires, or 0 if the job holds the id until it ends. */
export const dedupTtlOf = ({ ttl_ms = 0, keep_last }: BullMQJobFields) => (keep_last ? 0 : ttl_ms);

export function toIncomingJob(defaultQueue: string, wire: BullMQJob, now: number, at: Instant): IncomingJob {
  const [body, name, key, pairs] = wire;
  const fields = fromPairs(pairs);
  const options: { -readonly [N in keyof JobOptionValues]: JobOptionValues[N] } = {
    priority: priorityOfLevel(fields.priority ?? 0),
  };
  if (name !== '') options.name = name;
  if (key !== '') options.key = key;
  // The due time of an imported job does not come from the client's clock.
  const clock = (fields.history && at.wall) || now;
  if (fields.due !== undefined && !fields.children) options.delay_ms = delayUntil(fields.due, clock, at);
  // Workers of 0.4.0 send no retention, and a retained job would keep its id taken.
  if (fields.drop_completed) options.keep_completed = 0;
  if (fields.drop_failed) options.keep_dead = 0;
  return {
    queue: fields.queue === undefined ? defaultQueue : queueOrDefault(fields.queue),
    body,
    options,
    wire,
    fields,
  };
}

/** Returns an error response if a job can never be added by a command of the queue `own`. */
export function checkIncomingJob(
  own: string,
  { queue, wire, options: { key = '' }, fields: { parent, dedup, keep_last } }: IncomingJob,
): Rejection | undefined {
  for (const other of parent === undefined ? [queue] : [queue, queueOrDefault(parent[0])]) {
    const problem =
      other === own ? undefined : QUEUE_NAMING.isValid(other) ? describeTagMismatch(own, other) : QUEUE_NAMING.rule;
    if (problem !== undefined) return rejection('INVALID', problem);
  }
  if (dedup === '') return rejection('INVALID', 'a deduplication id must not be empty');
  if (keep_last && encode(wire).length > LIMITS.body_bytes_max)
    return rejection(
      'TOO_BIG',
      `a job with keepLastIfActive can have up to ${LIMITS.body_bytes_max} bytes, including its options`,
    );
  return Buffer.byteLength(key) > JOB_KEY_BYTES_MAX
    ? rejection('INVALID', `a job id can have up to ${JOB_KEY_BYTES_MAX} bytes`)
    : undefined;
}

/** Adds a job whose key is free, without checking the queue's capacity. Returns its native ID. */
export function insertJob(
  lifecycle: MessageLifecycle,
  { queue, body, options, fields }: IncomingJob,
  at: Instant,
): number {
  adoptQueue(lifecycle, queue, at);
  const id = lifecycle.add(queue, body, options, at);
  if (fields.priority) lifecycle.positions.setLevel(queue, id, fields.priority);
  else if (fields.front) lifecycle.positions.move(queue, id, 'front');
  return id;
}

/** Gives a queue the settings with which it follows BullMQ's rules. The native failure count then counts only stalls. */
export function adoptQueue({ settings }: MessageLifecycle, queue: string, at: Instant): Rejection | undefined {
  if (hasBullMQSettings(settings.get(queue))) return undefined;
  const { keep_completed, keep_completed_ms } = settings.get(queue);
  const retention = keep_completed + keep_completed_ms === 0 && { keep_completed: FINISHED_JOBS_MAX };
  return settings.update(queue, { reposition: true, max_deliver: 0, quarantine: false, ...retention }, at);
}
