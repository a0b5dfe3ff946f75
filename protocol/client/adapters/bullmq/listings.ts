/** Counts and lists the jobs of a state, and changes them in bulk. */

import type { IQueueBackend } from 'bullmq';
import type { ArgumentOf } from '../../../schema/operations.js';
import { toPairs } from '../../../schema/primitives/named-values.js';
import {
  BULLMQ_STATES,
  type BullMQJobState,
  LIST_RESULT,
  PAGE_MAX,
  REFUSALS,
} from '../../../schema/services/queues/bullmq.js';
import { rethrowRefusal, toRefusalError } from './failures.js';
import { toJobState, toLevel, toMs } from './job-format.js';
import { type NativeQueue, nextChunk, resolveRange } from './native-queue.js';

export const isOnFirstPage = (start: number, end: number) => start >= 0 && end >= 0 && end < PAGE_MAX;

export function createListingMethods(queue: NativeQueue) {
  async function getCounts(types: readonly string[], delayedBefore?: number): Promise<number[]> {
    const { counts = [] } = await queue.status({
      due_in_ms: delayedBefore === undefined ? undefined : toMs(delayedBefore - Date.now()),
    });
    return types.map((type) => counts[BULLMQ_STATES.indexOf(toJobState(type) as BullMQJobState)] ?? 0);
  }

  async function listRange(state: BullMQJobState, start: number, end: number, isAscending: boolean): Promise<string[]> {
    const needsTotal = !(start === 0 && end >= -1) && !isOnFirstPage(start, end);
    const [total = Number.MAX_SAFE_INTEGER] = needsTotal ? await getCounts([state]) : [];
    const [first, count] = resolveRange(start, end, total);
    // A range is read from the nearer end.
    const isMirrored = first > total - first - count;
    const reverse = isAscending === isMirrored;
    const jobIds: string[] = [];
    for (let offset = isMirrored ? total - first - count : first, cursor: number[] = []; jobIds.length < count;) {
      const fields = toPairs<ArgumentOf<'bullmq.list'>[1][number]>({
        offset,
        cursor,
        reverse,
        most: Math.min(count - jobIds.length, PAGE_MAX),
      });
      const page = LIST_RESULT.toFields(await queue.read('bullmq.list', [state, fields]));
      jobIds.push(...page.jobIds);
      ({ offset, cursor } = page);
      if (cursor.length === 0) break;
    }
    // BullMQ expects these two states newest first, even if it has asked for the ascending order.
    return isMirrored === (isAscending && (state === 'waiting' || state === 'active')) ? jobIds : jobIds.reverse();
  }

  return {
    getCounts,
    async getCountsPerPriority(priorities) {
      const levels = priorities.map((priority) => toLevel(priority));
      const counts: number[] = [];
      while (counts.length < levels.length)
        counts.push(
          ...((await queue.status({ priorities: nextChunk(levels, counts.length, () => 0) })).priorities ?? []),
        );
      return counts;
    },
    getRanges: (types, start = 0, end = 1, isAscending = false) =>
      Promise.all(
        types
          .map(toJobState)
          .map((state) => (state ? listRange(state, Number(start), Number(end), Boolean(isAscending)) : [])),
      ) as Promise<[string][]>,
  } satisfies Partial<IQueueBackend>;
}

/** Each method finishes in one call, so that a job that fails again at once is not retried twice. */
export function createBulkMethods(queue: NativeQueue) {
  return {
    async retryFinishedJobs(state = 'failed', _, before = Date.now()) {
      await queue.manage('retry', { state, age_ms: toMs(Date.now() - before) });
      return 0;
    },
    async promoteJobs() {
      await queue.manage('promote', {});
      return 0;
    },
    async cleanJobsByState(type, before, limit = 0) {
      if (toJobState(type) === undefined) return [];
      const fields = {
        state: toJobState(type),
        before: toMs(before),
        age_ms: toMs(Date.now() - before),
        value: toMs(limit),
      };
      return (await queue.manage('clean', fields)).jobIds;
    },
    async drain(includesDelayed) {
      for (const state of ['waiting', 'delayed', 'prioritized'] as const)
        if (includesDelayed || state !== 'delayed') await queue.manage('drain', { state });
    },
    async obliterate({ force }) {
      const { counts = [] } = await queue.status();
      if (!force && counts[BULLMQ_STATES.indexOf('active')])
        throw toRefusalError(REFUSALS.activeJobs, { command: 'obliterate' });
      // The schedulers go first, so that none adds a job to the deleted queue. Connected clients stay registered.
      const keys = (await queue.keysFrom(`${queue.name}:`)).filter(
        (key) => !key.startsWith(queue.keyOf('client')) && !key.startsWith(queue.keyOf('worker')),
      );
      await queue.cache.deleteMany(keys, queue.options);
      await queue.manage('obliterate', { force: Boolean(force) }).catch(rethrowRefusal({ command: 'obliterate' }));
      return 0;
    },
    trimEvents: async (kept) => (await queue.manage('trim_events', { value: toMs(kept) })).count,
  } satisfies Partial<IQueueBackend>;
}
