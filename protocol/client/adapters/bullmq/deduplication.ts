/**
 * BullMQ's deduplication modes. An id without `ttl` is the native job's unique key. An id with `ttl` outlasts its job,
 * so it is an expiring cache key with the job's id, which is written in the job's transaction.
 */
import { randomUUID } from 'node:crypto';
import type { DeduplicationOptions, IQueueBackend, JobJson } from 'bullmq';
import type { JobInfo, JobOptions } from '../../types.js';
import { escapeText, hashIfLonger } from '../key-encoding.js';
import { ignoring } from './failures.js';
import { jobIdOf, toBody, toMs } from './job-format.js';
import type { NativeQueue } from './native-queue.js';

const KEY_KIND = 'deduplication';
const toUniqueKey = (id: string) => hashIfLonger(escapeText(String(id)), 255);
const findHolder = (queue: NativeQueue, id: string) => queue.handle.get({ unique: toUniqueKey(id) }, queue.options);

export async function addDeduplicated(queue: NativeQueue, job: JobJson, options: JobOptions): Promise<string> {
  const { jobKey } = options;
  if (jobKey !== undefined && (await queue.idOf(jobKey)) !== undefined) {
    await queue.announce({ event: 'duplicated', jobId: jobKey });
    return jobKey;
  }
  const mode = job.opts.deduplication as DeduplicationOptions;
  const hasTtl = (mode.ttl ?? 0) > 0 && !mode.keepLastIfActive;
  const [jobId, droppedId] = await (hasTtl ? addWithTtl : addUnique)(queue, job, options, mode);
  if (droppedId !== undefined)
    await queue.announce({ event: 'deduplicated', jobId, deduplicationId: mode.id, deduplicatedJobId: droppedId });
  return jobId;
}

/** The job that holds the deduplication id afterwards, and the job that gave way to it. '' is a job without an id. */
type Outcome = [jobId: string, droppedId?: string];

async function addUnique(
  queue: NativeQueue,
  job: JobJson,
  options: JobOptions,
  mode: DeduplicationOptions,
): Promise<Outcome> {
  for (;;) {
    const needsHolder = mode.replace || mode.keepLastIfActive || mode.reschedule;
    const holder = needsHolder ? await findHolder(queue, mode.id) : undefined;
    const replaces = mode.replace && holder?.state === 'delayed';
    // A blocked holder is the successor of an active job.
    const succeeds = mode.keepLastIfActive && (holder?.state === 'taken' || holder?.state === 'blocked');
    const onDuplicate = !replaces && !succeeds ? 'ignore' : options.delay_ms ? 'debounce' : 'replace';
    const unique = toUniqueKey(mode.id);
    const added = await queue.handle.produce(toBody(job), { ...options, ...queue.options, unique, onDuplicate });
    const jobId = options.jobKey ?? String(added.id);
    if (holder !== undefined && added.blockedBy !== undefined) {
      const active = holder.state === 'taken' ? holder : await queue.handle.get(added.blockedBy, queue.options);
      return [jobIdOf(active ?? holder), jobId];
    }
    if (holder !== undefined && added.replaced !== undefined) {
      // The native policy `replace` keeps the due time of the replaced job.
      if (!options.delay_ms)
        await queue.handle.promote(added.id, queue.options).catch(ignoring('WRONG_STATE', 'NOT_FOUND'));
      return [jobId, jobIdOf(holder)];
    }
    if (!added.duplicate) return [jobId];
    const existing = holder?.id === added.id ? holder : await queue.handle.get(added.id, queue.options);
    // If the holder has ended in the meantime, or appeared only after the lookup, decide again.
    if (existing === undefined || (needsHolder && existing !== holder)) continue;
    await rescheduleHolder(queue, existing, options, mode);
    return [jobIdOf(existing), options.jobKey ?? ''];
  }
}

async function addWithTtl(
  queue: NativeQueue,
  job: JobJson,
  options: JobOptions,
  mode: DeduplicationOptions,
): Promise<Outcome> {
  const { cache, shared } = queue;
  const key = queue.keyOf(KEY_KIND, String(mode.id));
  const ttl_ms = toMs(mode.ttl ?? 0);
  // The key cannot name a generated id yet, so until then it names a unique key of the job.
  const reference = options.jobKey ?? { unique: randomUUID() };
  for (;;) {
    const entry = await readExpiringId(queue, mode.id);
    const holder = entry && (mode.replace || mode.reschedule) ? await queue.get(entry.jobId) : undefined;
    if (entry !== undefined && !(mode.replace && holder?.state === 'delayed')) {
      if (mode.extend && !mode.replace) await cache.expire(key, ttl_ms, queue.writeOptions);
      await rescheduleHolder(queue, holder, options, mode);
      return [entry.jobId, options.jobKey ?? ''];
    }
    const expire_ms = entry === undefined || mode.extend ? ttl_ms : (await cache.ttl(key, queue.options)) || 1;
    const spec = {
      check: [{ key, version: entry?.version ?? 0 }],
      set: [{ key, value: reference, expire_ms }],
      produce: [{ ...options, queue: queue.name, body: toBody(job), ...(typeof reference === 'object' && reference) }],
    };
    const committed = await shared.cluster.transaction(spec, queue.options).catch(ignoring('CONFLICT'));
    if (committed === undefined) continue;
    const jobId = options.jobKey ?? String(committed.jobs[0]?.id);
    const ifVersion = committed.versions[0] ?? 0;
    if (jobId !== reference)
      await cache.set(key, jobId, { ...queue.writeOptions, expire_ms, ifVersion }).catch(ignoring('CONFLICT'));
    if (holder === undefined) return [jobId];
    // The old job is removed last, so that a crash in between leaves both jobs instead of none.
    return (await queue.remove(holder)) ? [jobId, jobIdOf(holder)] : [jobId];
  }
}

async function readExpiringId(queue: NativeQueue, id: string) {
  const entry = await queue.cache.entry<string | { unique: string }>(queue.keyOf(KEY_KIND, String(id)), queue.options);
  if (entry === undefined) return undefined;
  const { value, version } = entry;
  if (typeof value === 'string') return { jobId: value, version };
  const job = await queue.handle.get(value, queue.options);
  return { jobId: job === undefined ? value.unique : jobIdOf(job), version };
}

async function rescheduleHolder(
  queue: NativeQueue,
  holder: JobInfo | undefined,
  { delay_ms = 0 }: JobOptions,
  { reschedule, replace }: DeduplicationOptions,
): Promise<void> {
  if (!reschedule || replace || holder?.state !== 'delayed') return;
  await Promise.all([
    queue.handle.reschedule(holder.id, { delay_ms, ...queue.options }),
    queue.update({ id: holder.id }, { delay: delay_ms }),
  ]).catch(ignoring('WRONG_STATE', 'NOT_FOUND'));
}

/** Frees an id with a `ttl`. With `jobId`, only if that job holds it. */
export async function freeExpiringId(queue: NativeQueue, id: string, jobId?: string): Promise<boolean> {
  const key = queue.keyOf(KEY_KIND, String(id));
  const entry = await readExpiringId(queue, id);
  if (entry === undefined || (jobId ?? entry.jobId) !== entry.jobId) return false;
  const options = { ...queue.writeOptions, ifVersion: entry.version };
  return (await queue.cache.delete(key, options).catch(ignoring('CONFLICT'))) !== undefined;
}

export function createDeduplicationAdmin(
  queue: NativeQueue,
): Pick<IQueueBackend, 'getDeduplicationJobId' | 'removeDeduplicationKey' | 'deleteDeduplicationKey'> {
  async function findJobs(id: string): Promise<{ holder?: JobInfo | undefined; successor?: JobInfo | undefined }> {
    const newest = await findHolder(queue, id);
    const activeId = newest?.attributes['blockedBy'] as number | undefined;
    const active = activeId === undefined ? undefined : await queue.handle.get(activeId, queue.options);
    return active === undefined ? { holder: newest } : { holder: active, successor: newest };
  }
  const free = async (id: string, jobId?: string) => {
    if (await freeExpiringId(queue, id, jobId)) return 1;
    const { holder, successor } = await findJobs(id);
    if (holder === undefined || (jobId ?? jobIdOf(holder)) !== jobIdOf(holder)) return 0;
    // The successor goes first, because it would otherwise run next to the active job.
    if (successor !== undefined) await queue.remove(successor);
    await queue.update({ id: holder.id, free_unique: true }).catch(ignoring('NOT_FOUND'));
    return 1;
  };
  return {
    async getDeduplicationJobId(id) {
      const expiring = (await readExpiringId(queue, id))?.jobId;
      const { holder } = expiring === undefined ? await findJobs(id) : {};
      return expiring ?? (holder === undefined ? null : jobIdOf(holder));
    },
    removeDeduplicationKey: free,
    deleteDeduplicationKey: (id) => free(id),
  };
}
