/** Converts job events from their wire format to the `JobStatus` that applications receive. */
import { decodeBody } from '../../encoding/body-value.js';
import type { ResultOf } from '../../schema/operations.js';
import { decodeResult } from './results.js';
import type { JobStatus } from './types.js';

/** Fixed `reason` texts, for applications that log the reason of every job that did not complete. */
const REASON_BY_EVENT_KIND = {
  removed: 'the job was removed',
  purged: 'the job was purged',
  expired: 'the job expired before a worker took it',
  redriven: 'the job was redriven',
  released: 'the job was returned to the queue without a failure',
} as const;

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
