/** Job schedulers. Each is a cache key and its next job, which one transaction changes. BullMQ computes cron times. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { IQueueBackend, JobSchedulerJobOptions, RepeatableOptions } from 'bullmq';
import type { JobInfo } from '../../types.js';
import { hasCode, ignoring, schedulerCollision, schedulerSlotsBusy } from './failures.js';
import { parseBody, toBody, toNativeOptions } from './job-format.js';
import { type NativeQueue, sliceRange } from './native-queue.js';

interface Scheduler extends RepeatableOptions {
  readonly id: string;
  /** The time of the next job, which is part of its id. */
  readonly next: number;
  /** The iteration count. BullMQ reads these three fields by their names. */
  readonly ic: number;
  readonly data: string;
  readonly opts: string;
}

const KEY_KIND = 'scheduler';
/** How many later runs an interval scheduler tries if the id of its next job is taken. */
const SLOTS_MAX = 32;
/** If a cron run has just started, an upsert waits for its worker to add the next run, whose time only BullMQ knows. */
const ADVANCE_POLL_MS = 50;
const ADVANCE_POLLS_MAX = 40;

const jobIdAt = (schedulerId: string, time: number) => `repeat:${schedulerId}:${time}`;

export async function nextJobIdsOfSchedulers(queue: NativeQueue): Promise<Set<string>> {
  return new Set((await queue.valuesOf<Scheduler>(KEY_KIND)).map(({ id, next }) => jobIdAt(id, next)));
}

export async function isNextJobOfScheduler(queue: NativeQueue, job: JobInfo): Promise<boolean> {
  const { repeatJobKey: id } = parseBody(job.body);
  const scheduler =
    id === undefined ? undefined : await queue.cache.get<Scheduler>(queue.keyOf(KEY_KIND, id), queue.options);
  return scheduler !== undefined && job.key === jobIdAt(scheduler.id, scheduler.next);
}

/** Returns the first time after `now` that is `offset` past a multiple of `every`. */
function alignedAfter(now: number, every: number, offset: number): number {
  const time = now - (now % every) + offset;
  return time > now ? time : time + every;
}

/** A scheduler that has fallen behind skips the missed runs. */
function intervalAfter(previous: number, every: number, offset: number, now: number): number {
  return Math.floor(previous + every >= now ? previous + every : alignedAfter(now, every, offset));
}

export function createSchedulerMethods(queue: NativeQueue) {
  const { cache, options } = queue;
  const read = (id: string) => cache.entry<Scheduler>(queue.keyOf(KEY_KIND, id), options);
  const exists = async (jobId: string) => (await queue.idOf(jobId)) !== undefined;

  /** Stores the scheduler and adds its next job. Returns that job's delay, or undefined if the key has changed. */
  async function commit(
    scheduler: Scheduler,
    version: number,
    jobOptions: JobSchedulerJobOptions,
  ): Promise<number | undefined> {
    const { id, name, data, next, offset } = scheduler;
    const [timestamp, jobId, key] = [Date.now(), jobIdAt(id, next), queue.keyOf(KEY_KIND, id)];
    const delay = Math.max(0, next - timestamp);
    const { repeatJobKey: _, ...rest } = jobOptions;
    const opts = { ...rest, jobId, delay, ...(offset && { repeat: { ...rest.repeat, offset } }) };
    const job = { name, data, opts, timestamp, repeatJobKey: id };
    const produce = [{ ...toNativeOptions(queue.shared, job, jobId), queue: queue.name, body: toBody(job) }];
    const value = Object.fromEntries(
      Object.entries(scheduler).filter(([, field]) => field !== undefined && field !== null),
    );
    try {
      await queue.shared.cluster.transaction({ check: [{ key, version }], set: [{ key, value }], produce }, options);
      return delay;
    } catch (error) {
      if (hasCode(error, 'CONFLICT')) return undefined;
      throw error;
    }
  }

  async function findWaitingJob({ id, next }: Scheduler): Promise<JobInfo | undefined> {
    const job = await queue.get(jobIdAt(id, next));
    return job?.state === 'delayed' || job?.state === 'ready' ? job : undefined;
  }

  /** True if the scheduler has moved past `cronTime` since BullMQ computed it. `immediately` gives a time without a delay. */
  async function hasPassed(
    { id, next }: Scheduler,
    cronTime: number,
    { delay }: JobSchedulerJobOptions,
  ): Promise<boolean> {
    return cronTime < next && cronTime <= Date.now() && (Boolean(delay) || (await exists(jobIdAt(id, cronTime))));
  }

  async function toFields(id: string): Promise<[fields: [string, string][], next: string | null]> {
    const { id: _, next = null, ...fields } = (await read(id))?.value ?? {};
    const isSet = ([name, value]: [string, unknown]) => value !== '{}' || name === 'name';
    return [
      Object.entries(fields)
        .filter(isSet)
        .map(([name, value]) => [name, String(value)]),
      next === null ? null : String(next),
    ];
  }

  return {
    async addJobScheduler(id, cronTime, data, templateOptions, repeat, jobOptions) {
      toNativeOptions(queue.shared, { name: repeat.name, data, opts: jobOptions, timestamp: 0 });
      for (let attempts = 1; ; attempts++) {
        const { value: previous, version = 0 } = (await read(id)) ?? {};
        const waiting = previous && (await findWaitingJob(previous));
        const { every, startDate } = repeat;
        const now = Date.now();
        let [next, offset] = [cronTime, repeat.offset ?? 0];
        if (every) {
          if (previous?.every === every) {
            offset ||= previous.offset ?? 0;
            next = waiting ? previous.next : intervalAfter(previous.next, every, offset, now);
          } else if (startDate) next = Math.max(startDate, now);
          else next = offset > 0 ? alignedAfter(now, every, offset) : now;
          offset ||= next % every;
        } else if (previous && previous.pattern === repeat.pattern && (await hasPassed(previous, cronTime, jobOptions)))
          next = previous.next;
        // A job that keeps its time also keeps its id, so it must be removed before its replacement is added.
        const isKept = waiting !== undefined && previous?.next === next;
        if (!every && !isKept && (await exists(jobIdAt(id, next)))) {
          if (previous === undefined || previous.next > now || attempts >= ADVANCE_POLLS_MAX)
            throw schedulerCollision();
          await sleep(ADVANCE_POLL_MS);
          continue;
        }
        for (let slots = 0; every && !isKept && (await exists(jobIdAt(id, next))); slots++) {
          if (slots === SLOTS_MAX) throw schedulerSlotsBusy();
          next += every;
        }
        const scheduler = { ...repeat, id, next, ic: previous?.ic ?? 1, data, opts: JSON.stringify(templateOptions) };
        const stored = { ...scheduler, offset: repeat.offset ?? (waiting && previous?.offset) ?? offset };
        const isUnchanged =
          isKept &&
          (['name', 'data', 'opts', 'pattern', 'every', 'tz', 'limit', 'startDate', 'endDate'] as const).every(
            (field) => previous[field] === stored[field],
          );
        if (isUnchanged) return [jobIdAt(id, next), Math.max(0, next - now)];
        if (isKept && !(await queue.remove(waiting))) continue;
        const delay = await commit(stored, version, jobOptions);
        if (delay === undefined) continue;
        if (waiting !== undefined && !isKept) await queue.remove(waiting);
        return [jobIdAt(id, next), delay];
      }
    },

    async updateJobSchedulerNextMillis(id, cronTime, _, jobOptions, producerId) {
      for (;;) {
        const { value: previous, version = 0 } = (await read(id)) ?? {};
        // Only the scheduler's latest job adds the next one, so a retry or a stall adds no second job.
        if (previous === undefined || producerId !== jobIdAt(id, previous.next)) return null;
        const { every, offset = 0 } = previous;
        const next = every ? intervalAfter(previous.next, every, offset, Date.now()) : cronTime;
        if (await exists(jobIdAt(id, next))) {
          await queue.announce({ event: 'duplicated', jobId: jobIdAt(id, next) });
          return null;
        }
        if ((await commit({ ...previous, next, ic: previous.ic + 1 }, version, jobOptions)) !== undefined)
          return jobIdAt(id, next);
      }
    },

    async removeJobScheduler(id) {
      for (;;) {
        const entry = await read(id);
        if (entry === undefined) return 1;
        const deletion = cache.delete(queue.keyOf(KEY_KIND, id), { ...queue.writeOptions, ifVersion: entry.version });
        if ((await deletion.catch(ignoring('CONFLICT'))) === undefined) continue;
        const job = await findWaitingJob(entry.value);
        if (job?.state === 'delayed') await queue.remove(job);
        return 0;
      }
    },

    isJobScheduler: async (id) => (await read(id)) !== undefined,
    getJobSchedulerData: async (id) => Object.fromEntries((await toFields(id))[0]),
    async getJobScheduler(id) {
      const [fields, next] = await toFields(id);
      return [next === null ? null : fields.flat(), next];
    },
    getJobSchedulersCount: async () => (await queue.keysFrom(queue.keyOf(KEY_KIND))).length,
    async getJobSchedulersRange(start, end, isAscending) {
      const all = (await queue.valuesOf<Scheduler>(KEY_KIND)).sort((a, b) => a.next - b.next || (a.id < b.id ? -1 : 1));
      return sliceRange(isAscending ? all : all.reverse(), start, end).flatMap(({ id, next }) => [id, String(next)]);
    },
  } satisfies Partial<IQueueBackend>;
}
