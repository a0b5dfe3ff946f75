/** How BullMQ's jobs, schedulers and metadata are stored. Release 0.4.0 wrote the same format. */

import { escapeText, hashIfLonger } from '../../../encoding/key-encoding.js';
import { LIMITS } from '../../../limits.js';

/** The body of a native job. Data and options stay JSON text, so that values behave as they do on Redis. */
export interface JobBody {
  readonly name: string;
  readonly data: string;
  readonly opts: string;
  readonly timestamp: number;
  readonly repeatJobKey?: string;
  /** The job id and policy of each child, in parents that the backend of 0.4.0 has stored. */
  readonly children?: readonly (readonly [jobId: string, policy: string])[];
}

export function isJobBody(body: unknown): body is JobBody {
  const { data, opts } = (body ?? {}) as Partial<JobBody>;
  return typeof data === 'string' && typeof opts === 'string';
}

/** The entries of a job's saved state. */
export interface BullMQState {
  readonly attemptsMade?: number;
  /** The starts that the native failure count does not cover. That count has the stalls since the last retry. */
  readonly starts?: number;
  /** The stalls before the last retry of the finished job. */
  readonly stalls?: number;
  /** The native failure count at the end of the last attempt. */
  readonly failuresSeen?: number;
  /** The number of deliveries before the last retry of the finished job. */
  readonly retriedAfter?: number;
  /** The last delivery that a stalled check has ended, and whose worker has emitted `stalled`. */
  readonly stallReported?: number;
  readonly failedReason?: string | undefined;
  /** A JSON array. */
  readonly stacktrace?: string;
  /** JSON text. */
  readonly progress?: string;
  readonly delay?: number;
  readonly priority?: number;
  readonly processedBy?: string | undefined;
  readonly telemetry?: string | undefined;
  /** Replaces the parent in the job's options: JSON text, which is `null` for a detached job. */
  readonly parent?: string;
}

/** The value of a scheduler's cache key. It also has the other repeat options. */
export interface StoredScheduler {
  readonly id: string;
  readonly name: string;
  /** The time of the next job, which is part of its id. */
  readonly next: number;
  /** The iteration count. BullMQ reads the fields by their names. */
  readonly ic: number;
  readonly data: string;
  readonly opts: string;
  readonly every?: number | undefined;
  readonly offset?: number | undefined;
  readonly pattern?: string | undefined;
  readonly tz?: string | undefined;
  readonly startDate?: number | undefined;
  readonly endDate?: number | undefined;
}

const KEY_KINDS = ['scheduler', 'deduplication', 'meta', 'metrics', 'client', 'worker'] as const;
export type BullMQKeyKind = (typeof KEY_KINDS)[number];

export interface BullMQKey {
  readonly queue: string;
  readonly kind: BullMQKeyKind;
  /** The escaped or hashed id. */
  readonly suffix: string;
}

/** A prefix can contain braces and colons. BullMQ allows no colon in a queue's own name. */
const QUEUE_PATTERN = /^(\{.+?\})[^:]+$/;
const KEY_PATTERN = new RegExp(`^(\\{.+?\\}[^:]+):(${KEY_KINDS.join('|')}):`);
const DEFAULT_TAG_PATTERN = /^\{bull(?:@\d+)?\}$/;

/** Returns the start of the native names of the queues with a prefix, in the Redis database `db`. */
export function bullMQTagOf(prefix: string, db: number): string {
  return db === 0 ? `{${prefix}}` : `{${prefix}@${db}}`;
}

/** Returns undefined if no BullMQ queue can have this native name. A native queue can have any name. */
export function parseBullMQQueue(
  queue: string,
): { readonly tag: string; readonly hasDefaultPrefix: boolean } | undefined {
  const tag = QUEUE_PATTERN.exec(queue)?.[1];
  return tag === undefined ? undefined : { tag, hasDefaultPrefix: DEFAULT_TAG_PATTERN.test(tag) };
}

/** The id of a scheduler's job, with the scheduler's id and the time of the run. */
export const SCHEDULER_JOB_ID = /^repeat:(.*):(\d+)$/s;

/** Reverses `bullMQKeyOf`. An application's key can have the same form, so the caller must check the queue. */
export function parseBullMQKey(key: string): BullMQKey | undefined {
  const [start, queue = '', kind] = KEY_PATTERN.exec(key) ?? [];
  return start === undefined ? undefined : { queue, kind: kind as BullMQKeyKind, suffix: key.slice(start.length) };
}

/** Returns a cache key of a queue. Without `id`, the result is the start of all keys of that kind. */
export function bullMQKeyOf(queue: string, kind: BullMQKeyKind, id = ''): string {
  const start = `${queue}:${kind}:`;
  return id === '' && start.length <= LIMITS.name_length_max
    ? start
    : start + hashIfLonger(escapeText(id), LIMITS.name_length_max - start.length);
}

/** How long a listener can resume with `lastEventId`, unless the queue has its own `keep_ms`. */
export const EVENT_RETENTION_MS = 3_600_000;

export const ORDER_LOCK = 'concord.bullmq-order';

/**
 * Sends a read through the log, which orders it with the commands of its session and keeps its result for a retry. The
 * token is never stale, and its lock cannot be acquired.
 */
export const ORDER_FENCE = `${ORDER_LOCK}:${Number.MAX_SAFE_INTEGER}`;

/** Returns the id of the worker that has generated a lock token, or undefined for a token of the application. */
export function workerIdOf(token: string): string | undefined {
  return /^[0-9a-f-]{36}:\d{1,16}$/.test(token) ? token.slice(0, 36) : undefined;
}

/**
 * Returns the job's counters. Only a failed attempt writes them, so that a job that succeeds needs no further write.
 * A failed job has saved its final values.
 */
export function countersOf(state: string, failures: number, saved: BullMQState) {
  const { attemptsMade = 0, starts = 0, stalls = 0 } = saved;
  const newStalls = state === 'failed' ? 0 : failures;
  return {
    attemptsMade: attemptsMade + Number(state === 'completed'),
    attemptsStarted: starts + newStalls + Number(state === 'active' || state === 'completed'),
    stalledCounter: stalls + newStalls,
  };
}
