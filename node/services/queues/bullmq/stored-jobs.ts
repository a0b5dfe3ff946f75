/** Reads and changes native jobs in BullMQ's terms. Any client can have written the bytes, so every read checks them. */

import { encode } from '../../../../protocol/encoding/codec.js';
import { clipText } from '../../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../../protocol/limits.js';
import type { BullMQJobState } from '../../../../protocol/schema/services/queues/bullmq.js';
import { GENERATED_ID, LOCK_MARGIN_MS, REFUSALS } from '../../../../protocol/schema/services/queues/bullmq.js';
import type { BullMQKeyKind, BullMQState, JobBody } from '../../../../protocol/schema/services/queues/bullmq-format.js';
import { bullMQKeyOf, SCHEDULER_JOB_ID } from '../../../../protocol/schema/services/queues/bullmq-format.js';
import type { JobUpdate } from '../../../../protocol/schema/services/queues/job-updates.js';
import { JOB_KEY_BYTES_MAX, PRIORITY } from '../../../../protocol/schema/services/queues/queue-model.js';
import { QUEUE_SERVICE } from '../../../../protocol/schema/services/queues/queues.js';
import { RULES_V7 } from '../../../engine/rules.js';
import type { Instant, Position, Rejection } from '../../../engine/service.js';
import { rejection } from '../../../engine/service.js';
import { failuresOf, STATES, stateOf } from '../../messages/state-bits.js';
import type { DirectKeys } from '../../transactions/direct-keys.js';
import { tryDecode } from '../../transactions/direct-keys.js';
import type { QueueCommandContext } from '../commands/commands.js';
import type { JobKey } from '../core/job-feature.js';
import { stateNameAt } from '../core/state-names.js';
import type { ChildRecord } from '../flows/child-records.js';
import { standingOf } from '../flows/open-flows.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';
import type { ShardQueueService } from '../queues.js';
import type { RetainedJob } from '../retention/retained-jobs.js';

export type JobReference = number | string;
type StateChanges = NonNullable<JobUpdate['state']>;

/** Larger metadata is not the backend's. It is ignored, because one command can read it once for each of its jobs. */
export const META_BYTES_MAX = 16 << 10;
const COUNTER_NAMES = ['attemptsMade', 'starts', 'stalls', 'retriedAfter', 'priority'];

const VISIBILITY_MS_MAX = QUEUE_SERVICE.limits.visibility_ms_max.value;

export const visibilityOfLock = (lock_ms: number) => Math.min(lock_ms || 1, VISIBILITY_MS_MAX) + LOCK_MARGIN_MS;

export function refuse(refusal: keyof typeof REFUSALS): Rejection {
  return rejection('WRONG_STATE', `BullMQ's rules refuse the call: ${refusal}`, { refusal: REFUSALS[refusal] });
}

export class StoredJobs {
  readonly queues: ShardQueueService;
  readonly lifecycle: MessageLifecycle;
  readonly keys: DirectKeys;

  constructor(queues: ShardQueueService, keys: DirectKeys) {
    this.queues = queues;
    this.lifecycle = queues.lifecycle;
    this.keys = keys;
  }

  /** Returns the native ID of a job that the queue has or retains. */
  find(queue: string, job: JobReference): number | undefined {
    const { identities, rules } = this.lifecycle;
    if (typeof job === 'number') return this.#keepIfStored(queue, job);
    if (GENERATED_ID.test(job)) {
      // A job with a custom id also has a native ID, which BullMQ must not see.
      const id = identities.get(queue, Number(job))?.key ? undefined : this.#keepIfStored(queue, Number(job));
      // An imported job has the id that Redis generated as its key.
      if (id !== undefined || rules.version < RULES_V7) return id;
    }
    const id = identities.findId(queue, job);
    return id === undefined ? undefined : this.#keepIfStored(queue, id);
  }

  #keepIfStored(queue: string, id: number): number | undefined {
    const location = this.lifecycle.locate(queue, id);
    const exists =
      location === undefined
        ? this.lifecycle.retention.isCompleted(queue, id)
        : location.page.stateAt(location.slot) !== STATES.reserved;
    return exists ? id : undefined;
  }

  jobIdOf(queue: string, id: number): string {
    return this.lifecycle.identities.get(queue, id)?.key || String(id);
  }

  /** The job must exist. */
  stateOf(queue: string, id: number): BullMQJobState {
    const location = this.lifecycle.locate(queue, id);
    if (location === undefined) return 'completed';
    const state = stateNameAt(location);
    if (state === 'ready') return this.isPrioritized(queue, id) ? 'prioritized' : 'waiting';
    return state === 'blocked'
      ? 'waiting-children'
      : state === 'taken'
        ? 'active'
        : state === 'dead'
          ? 'failed'
          : state;
  }

  /** True if the job is active, and its lock has not expired. */
  isLocked(queue: string, id: number, { time }: Instant): boolean {
    const location = this.lifecycle.locate(queue, id);
    if (location?.page.stateAt(location.slot) !== STATES.taken) return false;
    const left_ms = location.page.dueAt(location.slot) - time;
    return left_ms > LOCK_MARGIN_MS || left_ms <= VISIBILITY_MS_MAX;
  }

  isPrioritized(queue: string, id: number): boolean {
    return this.lifecycle.messages.find(queue)?.backlogOf(PRIORITY.highest)?.find(id) === undefined;
  }

  historyOf(queue: string, id: number): Pick<RetainedJob, 'failures' | 'deliveries' | 'started' | 'finished'> {
    const { retention, events, deliveryNumbers } = this.lifecycle;
    const location = this.lifecycle.locate(queue, id);
    if (location === undefined) {
      const job = retention.completed.get(queue, id) as RetainedJob;
      return { ...job, deliveries: deliveryNumbers.split(job.deliveries).count };
    }
    const { bits } = location.page.recordAt(location.slot);
    const { started, finished } = events.timelineOf(queue, id);
    return {
      failures: failuresOf(bits),
      deliveries: deliveryNumbers.countOf(queue, id, bits),
      started,
      finished: stateOf(bits) === STATES.dead ? finished : 0,
    };
  }

  rawBodyOf(queue: string, id: number): Buffer | null {
    const { messages, retention } = this.lifecycle;
    return messages.find(queue)?.findBody(id) ?? retention.completed.get(queue, id)?.body ?? null;
  }

  /** Returns undefined for a job that was produced with the native API, or whose encoded body lacks `required`. */
  bodyOf(queue: string, id: number, at: Instant, required?: Buffer): JobBody | undefined {
    const bytes = this.rawBodyOf(queue, id);
    at.work?.spend(1, bytes?.length);
    if (required !== undefined && !bytes?.includes(required)) return undefined;
    const body = Object(tryDecode(this.lifecycle.chunks.referenceIn(bytes)?.inline ?? bytes));
    return typeof body.data === 'string' && typeof body.opts === 'string' && typeof body.timestamp === 'number'
      ? body
      : undefined;
  }

  resultOf(queue: string, id: number): Buffer | null {
    return (
      this.queues.records.largeResultOf(queue, id) ?? this.lifecycle.retention.completed.get(queue, id)?.result ?? null
    );
  }

  savedCountersOf(queue: string, id: number): BullMQState {
    const counters: Record<string, number> = {};
    for (const field of this.queues.records.stateOf(queue, id))
      if (field[0] === 'state')
        for (const [name, value] of field[1])
          if (COUNTER_NAMES.includes(name)) counters[name] = toCount(tryDecode(value)) % 2 ** 32;
    return counters;
  }

  /** Saves entries beyond the shard's limit of job data too. Those of the backend alone cannot exceed a job's limit. */
  save(queue: string, id: number, entries: BullMQState, at: Instant, encoded: StateChanges = []): void {
    const { records } = this.queues;
    const state: StateChanges = Object.entries(entries).map(([name, value]) => [
      name,
      value === undefined ? null : encode(value),
    ]);
    const change = records.prepare(queue, id, { state: [...encoded, ...state] }, true, at);
    if (!('form' in change)) records.apply(queue, id, change);
  }

  /** Records an event that has no native counterpart. */
  announce(queue: string, fields: Readonly<Record<string, string | number>>, at: Instant): void {
    const { settings, events } = this.lifecycle;
    if (settings.get(queue).lifecycle_events) events.record(queue, 0, 'custom', encode(fields), at);
  }

  /** Returns the fields of a cache key of the queue, or undefined if it has no value. */
  readKey(queue: string, kind: BullMQKeyKind, id: string, at: Instant): Readonly<Record<string, unknown>> | undefined {
    const value = this.keys.read(bullMQKeyOf(queue, kind, id), at, kind === 'meta' ? META_BYTES_MAX : undefined);
    return value === undefined ? undefined : Object(value);
  }

  globalLimitOf(queue: string, at: Instant): readonly [max: number, period_ms: number] | undefined {
    const { max, duration } = Object(this.readKey(queue, 'meta', '', at)?.['fields']);
    return typeof max === 'string' && typeof duration === 'string'
      ? [toCount(Number(max)), toCount(Number(duration))]
      : undefined;
  }

  isNextJobOfScheduler(queue: string, id: number, at: Instant): boolean {
    const [, schedulerId, time] = SCHEDULER_JOB_ID.exec(this.jobIdOf(queue, id)) ?? [];
    return schedulerId !== undefined && this.readKey(queue, 'scheduler', schedulerId, at)?.['next'] === Number(time);
  }

  /** Returns a reader of a job's children. A flow that is not open has their job ids and policies in the parent's body. */
  childReaderOf(parent: JobKey, at: Instant): (position: number) => Required<ChildRecord> {
    const { flows } = this.queues;
    const declared = flows.open.get(...parent) ? undefined : this.bodyOf(...parent, at)?.children;
    return (position) => {
      const record = flows.children.get(parent, position) as ChildRecord;
      at.work?.spend(1, record.result?.length);
      const { 0: jobId, 1: policy } = Object(declared?.[position]);
      const key = typeof jobId === 'string' ? clipText(jobId, JOB_KEY_BYTES_MAX) : String(record.id);
      const onDead = record.status === 'dead' ? flows.policyOf(parent, record) : 'wait';
      // The native rules have no policy `remove`, so only the body can tell it from `ignore`.
      const standing = standingOf(record.status, onDead === 'ignore' && policy === 'remove' ? policy : onDead);
      return { key, standing, ...record };
    };
  }

  /** Lets a job get further children. */
  openFlow(parent: JobKey, at: Instant): void {
    const { flows } = this.queues;
    if (flows.open.get(...parent) !== undefined) return;
    const length = flows.childCountOf(...parent);
    const readChild = length === 0 ? undefined : this.childReaderOf(parent, at);
    flows.open.open(parent, readChild ? Array.from({ length }, (_, position) => readChild(position)) : []);
  }
}

export function toCount(value: unknown): number {
  return typeof value === 'number' && value > 0 ? Math.min(Math.floor(value), Number.MAX_SAFE_INTEGER) : 0;
}

export interface BullMQContext extends QueueCommandContext {
  readonly at: Position;
}

/** Encodes a value that has parts from a command and from storage, or returns an error response. */
export function tryEncode(value: unknown, bytes_max: number = LIMITS.body_bytes_max): Buffer | Rejection {
  try {
    const bytes = encode(value);
    if (bytes.length <= bytes_max) return bytes;
  } catch {
    // The codec has its own limits.
  }
  return rejection(
    'TOO_BIG',
    `the value would exceed ${bytes_max} bytes: store large data elsewhere, and pass a reference`,
  );
}
