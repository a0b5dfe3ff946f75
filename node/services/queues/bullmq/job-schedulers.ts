/** Handles `bullmq.schedule`. A scheduler is a cache key, which changes together with its next job. BullMQ computes cron times. */

import { LIMITS } from '../../../../protocol/limits.js';
import type { FieldsOf } from '../../../../protocol/schema/operations.js';
import { fromPairs, toPairs } from '../../../../protocol/schema/primitives/named-values.js';
import { CACHE_SERVICE } from '../../../../protocol/schema/services/cache.js';
import type { BullMQJob, BullMQJobState, SchedulerFields } from '../../../../protocol/schema/services/queues/bullmq.js';
import type { StoredScheduler } from '../../../../protocol/schema/services/queues/bullmq-format.js';
import { bullMQKeyOf } from '../../../../protocol/schema/services/queues/bullmq-format.js';
import { QUEUE_NAMING } from '../../../../protocol/schema/services/queues/queue-model.js';
import { NULL_VALUE } from '../../../engine/fast-codec.js';
import { changeResult, encodeResult, type OutcomeOf } from '../../../engine/service.js';
import type { BlockedKey } from '../../transactions/direct-keys.js';
import { volumeOf } from '../commands/produce-handler.js';
import type { Admission } from '../core/capacity.js';
import { checkIncomingJob, insertJob, toIncomingJob } from '../successors/new-jobs.js';
import type { BullMQContext, StoredJobs } from './stored-jobs.js';
import { refuse, toCount, tryEncode } from './stored-jobs.js';

/** How many later runs an interval scheduler tries if the id of its next job is taken. */
const SLOTS_MAX = 32;
const UNCHANGED = changeResult(NULL_VALUE, false);

const jobIdAt = (schedulerId: string, time: number) => `repeat:${schedulerId}:${time}`;

/** Returns the first time after `now` that is `offset` past a multiple of `every`. */
function alignedAfter(now: number, every: number, offset: number): number {
  const time = now - (now % every) + offset;
  return toCount(time > now ? time : time + every);
}

/** A scheduler that has fallen behind skips the missed runs. */
function intervalAfter(previous: number, every: number, offset: number, now: number): number {
  return previous + every >= now ? toCount(previous + every) : alignedAfter(now, every, offset);
}

export class JobSchedulers {
  readonly #jobs: StoredJobs;

  constructor(jobs: StoredJobs) {
    this.#jobs = jobs;
  }

  schedule(
    { id, action, fields: pairs }: FieldsOf<'bullmq.schedule'>,
    context: BullMQContext,
  ): OutcomeOf<'bullmq.schedule'> | BlockedKey {
    const { queue, at } = context;
    const key = bullMQKeyOf(queue, 'scheduler', id);
    const blocked = this.#jobs.keys.findBlock(key);
    if (blocked !== undefined) return blocked;
    const stored = this.#jobs.readKey(queue, 'scheduler', id, at);
    const previous =
      stored && ({ ...stored, id, next: toCount(stored['next']), ic: toCount(stored['ic']) } as StoredScheduler);
    const fields = fromPairs(pairs);
    if (action === 'upsert')
      return this.#jobs.keys.checkCreation(queue, key, at.rulesVersion) ?? this.#upsert(id, previous, fields, context);
    if (previous === undefined) return UNCHANGED;
    if (action === 'advance') return this.#advance(previous, fields, context);
    const next = this.#findJob(queue, previous, 'delayed');
    if (next !== undefined) this.#jobs.queues.flows.remove([queue, next], 'removed', at);
    this.#jobs.keys.write(key, null, 0, at);
    return encodeResult(['', 0]);
  }

  #upsert(
    id: string,
    previous: StoredScheduler | undefined,
    fields: SchedulerFields,
    context: BullMQContext,
  ): OutcomeOf<'bullmq.schedule'> {
    const { queue, at } = context;
    const { name = '', data = '{}', opts = '{}', every, pattern, tz, limit, startDate, endDate } = fields;
    // As on Redis, a run that is due in a paused queue stays.
    const due = this.#jobs.lifecycle.settings.get(queue).paused ? [] : (['waiting'] as const);
    const replaced = previous && this.#findJob(queue, previous, 'delayed', 'prioritized', ...due);
    const isTaken = (time: number) => (this.#jobs.find(queue, jobIdAt(id, time)) ?? replaced) !== replaced;
    let next = every ? firstInterval(previous, replaced !== undefined, every, fields) : (fields.next ?? 0);
    const offset = fields.offset ?? (replaced === undefined ? next % (every || 1) : previous?.offset);
    for (let slots = 0; every && isTaken(next); slots++) {
      if (slots === SLOTS_MAX) return refuse('schedulerSlotsBusy');
      next = toCount(next + every);
    }
    if (!every && previous !== undefined) {
      // The run can have started since the client computed its time, or have been promoted. It must not run again.
      const hasPassed =
        previous.pattern === pattern && !fields.immediately && next <= Math.min(previous.next, at.wall ?? 0);
      const isRunning = this.#findJob(queue, previous, 'active', 'waiting') !== undefined;
      if (replaced === undefined ? hasPassed && isRunning : hasPassed || isTaken(next)) next = previous.next;
      else if (isTaken(next)) return refuse('schedulerCollision');
    } else if (isTaken(next)) return refuse('schedulerCollision');
    const scheduler = {
      id,
      name,
      data,
      opts,
      every,
      pattern,
      tz,
      limit,
      startDate,
      endDate,
      offset,
      next,
      ic: previous?.ic ?? 1,
    };
    return this.#commit(scheduler, replaced, previous === undefined ? 'add' : 'handover', fields, context);
  }

  /** Only the scheduler's latest job adds the next one, so a retry or a stall adds no second job. */
  #advance(previous: StoredScheduler, fields: SchedulerFields, context: BullMQContext): OutcomeOf<'bullmq.schedule'> {
    const { queue, at } = context;
    if (fields.producer !== jobIdAt(previous.id, previous.next)) return UNCHANGED;
    const every = toCount(previous.every);
    const next = every
      ? intervalAfter(previous.next, every, toCount(previous.offset), fields.now ?? 0)
      : (fields.next ?? 0);
    const jobId = jobIdAt(previous.id, next);
    if (this.#jobs.find(queue, jobId) === undefined)
      return this.#commit({ ...previous, next, ic: toCount(previous.ic + 1) }, undefined, 'handover', fields, context);
    this.#jobs.announce(queue, { event: 'duplicated', jobId }, at);
    return UNCHANGED;
  }

  /** Stores the scheduler, and adds its next job in place of the job `replaced`, unless that next job is running. */
  #commit(
    scheduler: StoredScheduler,
    replaced: number | undefined,
    admission: Admission,
    fields: SchedulerFields,
    { queue, at }: BullMQContext,
  ): OutcomeOf<'bullmq.schedule'> {
    const { lifecycle, keys, queues } = this.#jobs;
    const { id, name, data, next } = scheduler;
    const { now = 0, job_options = '{}', priority, front, drop_completed, drop_failed } = fields;
    const [jobId, delay] = [jobIdAt(id, next), Math.max(0, next - now)];
    const opts = `${JSON.stringify({ jobId, delay }).slice(0, -1)}${job_options === '{}' ? '' : ','}${job_options.slice(1)}`;
    const body = tryEncode({ name, data, opts, timestamp: now, repeatJobKey: id });
    const value = tryEncode(
      Object.fromEntries(Object.entries(scheduler).filter(([, field]) => field !== undefined)),
      CACHE_SERVICE.limits.value_bytes_max.value,
    );
    if ('form' in body) return body;
    if ('form' in value) return value;
    const pairs: BullMQJob[3] = toPairs<BullMQJob[3][number]>({
      priority,
      front,
      drop_completed,
      drop_failed,
      due: delay > 0 ? next : undefined,
    });
    const job = toIncomingJob(
      queue,
      [
        body,
        typeof name === 'string' && name.length <= LIMITS.name_length_max && QUEUE_NAMING.isValid(name) ? name : '',
        jobId,
        pairs,
      ],
      now,
      at,
    );
    const refused = checkIncomingJob(queue, job) ?? lifecycle.capacity.checkAdd(queue, volumeOf(body), at, admission);
    if (refused !== undefined) return refused;
    if (replaced !== undefined) queues.flows.remove([queue, replaced], 'purged', at);
    if (lifecycle.identities.findId(queue, jobId) === undefined) insertJob(lifecycle, job, at);
    keys.write(bullMQKeyOf(queue, 'scheduler', id), value, 0, at);
    return encodeResult([jobId, delay]);
  }

  #findJob(queue: string, { id, next }: StoredScheduler, ...states: BullMQJobState[]): number | undefined {
    const job = this.#jobs.find(queue, jobIdAt(id, next));
    return job !== undefined && states.includes(this.#jobs.stateOf(queue, job)) ? job : undefined;
  }
}

function firstInterval(
  previous: StoredScheduler | undefined,
  hasNextJob: boolean,
  every: number,
  { now = 0, offset = 0, startDate }: SchedulerFields,
): number {
  if (previous?.every === every) return hasNextJob ? previous.next : intervalAfter(previous.next, every, offset, now);
  if (startDate) return Math.max(startDate, now);
  return offset > 0 ? alignedAfter(now, every, offset) : now;
}
