/** Job schedulers. Each is a cache key, which one command changes together with the next job. */

import type { IQueueBackend, JobSchedulerJobOptions } from 'bullmq';
import { isHash, unescapeText } from '../../../encoding/key-encoding.js';
import type { ArgumentOf } from '../../../schema/operations.js';
import { toPairs } from '../../../schema/primitives/named-values.js';
import {
  PAGE_MAX,
  SCHEDULED_JOB,
  SCHEDULERS_RESULT,
  type SchedulerFields,
} from '../../../schema/services/queues/bullmq.js';
import type { StoredScheduler } from '../../../schema/services/queues/bullmq-format.js';
import { INLINE_JSON_BYTES_MAX } from '../../session/chunked/value-positions.js';
import { hasCode, rethrowRefusal } from './failures.js';
import { checkSize, toMs, toPlacement } from './job-format.js';
import { type NativeQueue, resolveRange, sliceRange } from './native-queue.js';
import { toOptionsJson, toWellFormed } from './well-formed.js';

const toOptional = (value: number | undefined) => toMs(value ?? 0) || undefined;

export function createSchedulerMethods(queue: NativeQueue) {
  const read = (id: string) => queue.readUncached<StoredScheduler>(queue.keyOf('scheduler', String(id)));
  const send = (id: string, action: ArgumentOf<'bullmq.schedule'>[1], fields: SchedulerFields) =>
    queue.command('bullmq.schedule', [String(id), action, toPairs<ArgumentOf<'bullmq.schedule'>[2][number]>(fields)]);

  function describeNextJob(
    cronTime: number,
    { jobId: _id, delay, repeatJobKey: _key, ...opts }: JobSchedulerJobOptions,
  ): SchedulerFields {
    return {
      ...toPlacement(opts),
      now: Date.now(),
      next: toMs(cronTime),
      immediately: !delay,
      job_options: toOptionsJson(opts),
    };
  }

  async function toFields(id: string): Promise<[fields: [string, string][], next: string | null]> {
    const { id: _, next = null, ...fields } = (await read(id)) ?? {};
    const entries = Object.entries(fields).filter(([name, value]) => value !== '{}' || name === 'name');
    return [entries.map(([name, value]) => [name, String(value)]), next === null ? null : String(next)];
  }

  const getJobSchedulersCount = async () =>
    SCHEDULERS_RESULT.toFields(await queue.read('bullmq.schedulers', [0, 0, false])).total;

  async function toIdAndTime([suffix, next]: readonly [string, number]): Promise<string[]> {
    const id = isHash(suffix)
      ? (await queue.readUncached<StoredScheduler>(queue.keyOf('scheduler') + suffix))?.id
      : unescapeText(suffix);
    return id === undefined ? [] : [id, String(next)];
  }

  return {
    addJobScheduler: (id, cronTime, data, templateOptions, repeat, jobOptions) =>
      send(id, 'upsert', {
        ...describeNextJob(cronTime, jobOptions),
        name: toWellFormed(String(repeat.name)),
        data: checkSize(data, INLINE_JSON_BYTES_MAX, `data of the scheduler ${id}`),
        opts: toOptionsJson(templateOptions),
        pattern: repeat.pattern || undefined,
        tz: repeat.tz || undefined,
        every: toOptional(repeat.every),
        offset: toOptional(repeat.offset),
        limit: toOptional(repeat.limit),
        startDate: toOptional(repeat.startDate),
        endDate: toOptional(repeat.endDate),
      }).catch(rethrowRefusal({ command: 'addJobScheduler' })) as Promise<[string, number]>,
    updateJobSchedulerNextMillis: async (id, cronTime, _, jobOptions, producer) => {
      const next = await send(id, 'advance', { ...describeNextJob(cronTime, jobOptions), producer });
      return next && SCHEDULED_JOB.toFields(next).jobId;
    },
    removeJobScheduler: async (id) => Number((await send(id, 'remove', {})) === null),
    async isJobScheduler(id) {
      try {
        return (await read(id)) !== undefined;
      } catch (error) {
        // A worker asks before it adds the next run, and the shard then checks that the scheduler exists.
        if (queue.connection.isWorker && hasCode(error, 'FORBIDDEN')) return true;
        throw error;
      }
    },
    getJobSchedulerData: async (id) => Object.fromEntries((await toFields(id))[0]),
    async getJobScheduler(id) {
      const [fields, next] = await toFields(id);
      return [next === null ? null : fields.flat(), next];
    },
    getJobSchedulersCount,
    async getJobSchedulersRange(from, to, isAscending) {
      const [start, end] = [Number(from), Number(to)];
      const bound = start < 0 || end < -1 ? await getJobSchedulersCount() : Number.MAX_SAFE_INTEGER;
      const [offset, count] = resolveRange(start, end, bound);
      const [total, rows] = await queue.read('bullmq.schedulers', [offset, Math.min(count, PAGE_MAX), !isAscending]);
      if (rows.length >= Math.min(count, total - offset)) return (await Promise.all(rows.map(toIdAndTime))).flat();
      // Each run moves its scheduler, so several pages in the order of time could miss or repeat one.
      const all = (await queue.valuesOf<StoredScheduler>('scheduler')).sort(
        (a, b) => a.next - b.next || (a.id < b.id ? -1 : 1),
      );
      return sliceRange(isAscending ? all : all.reverse(), start, end).flatMap(({ id, next }) => [id, String(next)]);
    },
  } satisfies Partial<IQueueBackend>;
}
