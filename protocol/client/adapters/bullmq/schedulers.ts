/** Job schedulers. Each is a cache key, which one command changes together with the next job. */
import type { IQueueBackend, JobSchedulerJobOptions } from 'bullmq';
import type { ArgumentOf } from '../../../schema/operations.js';
import { toPairs } from '../../../schema/primitives/named-values.js';
import type { SchedulerFields } from '../../../schema/services/bullmq.js';
import type { StoredScheduler } from '../../../schema/services/bullmq-format.js';
import { rethrowRefusal } from './failures.js';
import { checkSize, DATA_BYTES_MAX, toMs, toPlacement } from './job-format.js';
import type { NativeQueue } from './native-queue.js';
import { sliceRange } from './native-queue.js';

const toOptional = (value: number | undefined) => toMs(value ?? 0) || undefined;

export function createSchedulerMethods(queue: NativeQueue) {
  const read = (id: string) => queue.cache.get<StoredScheduler>(queue.keyOf('scheduler', String(id)), queue.options);
  const send = (id: string, action: ArgumentOf<'bullmq.schedule'>[1], fields: SchedulerFields) =>
    queue.command('bullmq.schedule', [String(id), action, toPairs<ArgumentOf<'bullmq.schedule'>[2][number]>(fields)]);

  function describeNextJob(
    cronTime: number,
    { jobId: _id, delay, repeatJobKey: _key, ...opts }: JobSchedulerJobOptions,
  ): SchedulerFields {
    return {
      ...toPlacement(queue.shared, opts),
      now: Date.now(),
      next: toMs(cronTime),
      immediately: !delay,
      job_options: JSON.stringify(opts),
    };
  }

  async function toFields(id: string): Promise<[fields: [string, string][], next: string | null]> {
    const { id: _, next = null, ...fields } = (await read(id)) ?? {};
    const entries = Object.entries(fields).filter(([name, value]) => value !== '{}' || name === 'name');
    return [entries.map(([name, value]) => [name, String(value)]), next === null ? null : String(next)];
  }

  return {
    addJobScheduler: (id, cronTime, data, templateOptions, repeat, jobOptions) =>
      send(id, 'upsert', {
        ...describeNextJob(cronTime, jobOptions),
        name: String(repeat.name),
        data: checkSize(data, DATA_BYTES_MAX, `data of the scheduler ${id}`),
        opts: JSON.stringify(templateOptions),
        pattern: repeat.pattern || undefined,
        tz: repeat.tz || undefined,
        every: toOptional(repeat.every),
        offset: toOptional(repeat.offset),
        limit: toOptional(repeat.limit),
        startDate: toOptional(repeat.startDate),
        endDate: toOptional(repeat.endDate),
      }).catch(rethrowRefusal({ command: 'addJobScheduler' })) as Promise<[string, number]>,
    updateJobSchedulerNextMillis: async (id, cronTime, _, jobOptions, producer) =>
      (await send(id, 'advance', { ...describeNextJob(cronTime, jobOptions), producer }))?.[0] ?? null,
    removeJobScheduler: async (id) => Number((await send(id, 'remove', {})) === null),
    isJobScheduler: async (id) => (await read(id)) !== undefined,
    getJobSchedulerData: async (id) => Object.fromEntries((await toFields(id))[0]),
    async getJobScheduler(id) {
      const [fields, next] = await toFields(id);
      return [next === null ? null : fields.flat(), next];
    },
    getJobSchedulersCount: async () => (await queue.keysFrom(queue.keyOf('scheduler'))).length,
    async getJobSchedulersRange(start, end, isAscending) {
      const all = (await queue.valuesOf<StoredScheduler>('scheduler')).sort(
        (a, b) => a.next - b.next || (a.id < b.id ? -1 : 1),
      );
      return sliceRange(isAscending ? all : all.reverse(), start, end).flatMap(({ id, next }) => [id, String(next)]);
    },
  } satisfies Partial<IQueueBackend>;
}
