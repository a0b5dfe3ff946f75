/** Converts job events from their wire format to the `JobStatus` that applications receive. */
import { decodeBody } from '../../../encoding/body-value.js';
import { decodeResult } from '../../../schema/job-results.js';
import type { ResultOf } from '../../../schema/operations.js';
import { type JobEventKind, STATUS_EVENTS, type StatusEventKind } from '../../../schema/services/queues/queue-model.js';
import type { JobStatus, LifecycleEvent } from '../types.js';

/** Fixed `reason` texts, for applications that log the reason of every job that did not complete. */
const REASON_BY_EVENT_KIND = {
  removed: 'the job was removed',
  purged: 'the job was purged',
  expired: 'the job expired before a worker took it',
  redriven: 'the job was redriven',
  released: 'the job was returned to the queue without a failure',
  added: 'the job was added',
  ready: 'the job is ready',
  delayed: 'the job is delayed',
  taken: 'the job was delivered',
  drained: 'the queue has no job that is ready or in flight',
  paused: 'the queue was paused',
  resumed: 'the queue was resumed',
  custom: 'a client emitted a value',
} as const;

/** Returns undefined for an event of a later release. */
export function decodeJobEvent(
  id: number,
  event: JobEventKind,
  ago_ms: number,
  value: Buffer | null,
): JobStatus | LifecycleEvent | undefined {
  if (STATUS_EVENTS.includes(event as StatusEventKind))
    return decodeJobStatus([id, event as StatusEventKind, ago_ms, value]);
  const kind = event as LifecycleEvent['kind'];
  if (!Object.hasOwn(REASON_BY_EVENT_KIND, kind)) return undefined;
  const fields = { id, ago_ms, reason: REASON_BY_EVENT_KIND[kind] };
  const decoded = value === null ? undefined : decodeBody(value);
  if (kind === 'delayed') return { kind, ...fields, delay_ms: Number(decoded) };
  return kind === 'custom' ? { kind, ...fields, value: decoded } : { kind, ...fields };
}

export function decodeJobStatus([id, kind, ago_ms, value]: ResultOf<'queue.events'>[2][number]): JobStatus {
  if (kind === 'completed') return { kind, id, ago_ms, ...decodeResult(value) };
  const decoded = value === null ? undefined : decodeBody(value);
  if (kind === 'progress') return { kind, id, ago_ms, value: decoded };
  if (kind === 'replaced')
    return { kind, id, ago_ms, reason: `the job was replaced by job ${decoded}`, replacedBy: Number(decoded) };
  if (kind === 'failed' || kind === 'dead')
    return { kind, id, ago_ms, reason: typeof decoded === 'string' ? decoded : '' };
  return { kind, id, ago_ms, reason: REASON_BY_EVENT_KIND[kind] };
}
