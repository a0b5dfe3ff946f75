/** Reads one side of a queue as items: the jobs, schedulers, limits and deduplication ids that a copy compares. */
import type { StoredScheduler } from '../../protocol/schema/services/queues/bullmq-format.js';
import { type Fingerprint, toFingerprint } from './fingerprints.js';
import { omitLargeValues } from './job-values.js';
import type { DedupId, Hash, Job, LimitName, ListedJob, OnProgress, Problems, Reasons, Source } from './queue-ends.js';
import { keyOf, LIMIT_NAMES, listJobs, toCount } from './queue-ends.js';

export const SETTING_KINDS = ['scheduler', 'limit', 'dedup'] as const;

/** Together with an id, identifies an item on either side. */
export interface ItemType {
  readonly kind: 'job' | (typeof SETTING_KINDS)[number];
  /** A job's creation time, which distinguishes it from a later job with its id. */
  readonly timestamp?: number | undefined;
}

export interface Item extends ItemType {
  readonly id: string;
  /** Changes when the application changes the item. */
  readonly fingerprint: Fingerprint;
  /** The Unix time in ms of a job's last start, or 0. */
  readonly started: number;
  readonly job?: Job;
  readonly scheduler?: StoredScheduler;
  readonly limit?: readonly [name: LimitName, fields: Hash];
  readonly dedup?: DedupId;
}

export interface Contents {
  readonly listed: readonly ListedJob[];
  /** By `identityOf`. The jobs are in the order in which they must be copied. */
  readonly items: ReadonlyMap<string, Item>;
  /** The jobs that exist but have no item, because they are active or corrupt. */
  readonly busyIds: ReadonlySet<string>;
}

export const identityOf = ({ kind, timestamp }: ItemType, id: string) => `${timestamp ?? kind} ${id}`;

export const isPending = (item: Item | undefined) => item?.fingerprint.isPending ?? false;

export function toJobItem(job: Job, now: number): Item {
  const { id, state, due = 0, hash, opts, log, children } = job;
  const [timestamp = 0, started = 0, ...counts] = ['timestamp', 'processedOn', 'priority', 'atm'].map((field) =>
    toCount(hash[field]),
  );
  const isFinished = state === 'completed' || state === 'failed';
  // A job that merely becomes due keeps its fingerprint, unlike one that is promoted.
  const delay = due > now ? hash['delay'] : !isFinished && timestamp + (opts.delay ?? 0) <= now && opts.delay;
  const links = [hash['parentKey'], children.map(({ key, standing }) => standing + key).sort()];
  const fields = [isFinished && state, started, counts, Number(delay) || 0, hash['data'], hash['progress'], log, links];
  return { kind: 'job', timestamp, id, fingerprint: toFingerprint(!isFinished, fields), started, job };
}

/** The fingerprints cover the large values, which the jobs omit. */
export function readJobItems(queue: Source, listed: readonly ListedJob[], problems: Problems, onProgress: OnProgress) {
  const convert = (job: Job) => ({ ...toJobItem(job, Date.now()), job: omitLargeValues(job, queue) });
  return queue.readJobs(listed, convert, problems, onProgress);
}

/** The fingerprint covers what an upsert sets, and not how far the scheduler has run. */
function toSchedulerItem(scheduler: StoredScheduler): Item {
  const { id, next: _next, ic: _ic, offset: _offset, opts, ...definition } = scheduler;
  const fields = [definition, JSON.parse(opts)].map((part) => Object.entries(part).sort());
  return { kind: 'scheduler', id, fingerprint: toFingerprint(true, fields), started: 0, scheduler };
}

/** Adds what it cannot read to `problems` or `leftBehind`. */
export async function readContents(
  queue: Source,
  { problems, leftBehind }: Reasons,
  onProgress: OnProgress,
): Promise<Contents> {
  const busyIds = new Set(await queue.listActiveIds());
  const { limits } = await queue.readStatus();
  const listed = await listJobs(queue);
  const schedulers = await queue.readSchedulers(problems);
  const jobItems = await readJobItems(queue, listed, problems, onProgress);
  const jobs = jobItems.map(({ job }) => job);
  const dedupIds = await queue.readDedupIds(jobs, { problems, leftBehind });
  for (const id of await queue.listActiveIds()) busyIds.add(id);
  for (const { id } of listed) if (problems.has(keyOf(queue, id))) busyIds.add(id);
  const heldIds = new Map(dedupIds.flatMap(({ id, jobId, expires }) => (expires ? [] : [[jobId, id] as const])));
  const items = new Map<string, Item>();
  const add = (item: Item) => items.set(identityOf(item, item.id), item);
  for (const item of jobItems) {
    const { job } = item;
    const isReady = job.state === 'waiting' || job.state === 'prioritized';
    const state = isReady ? (toCount(job.hash['priority']) ? 'prioritized' : 'waiting') : job.state;
    if (!busyIds.has(job.id)) add({ ...item, job: { ...job, state, dedup: heldIds.get(job.id) } });
  }
  for (const scheduler of schedulers) add(toSchedulerItem(scheduler));
  for (const dedup of dedupIds)
    if (dedup.expires)
      add({ kind: 'dedup', id: dedup.id, fingerprint: toFingerprint(false, dedup.jobId), started: 0, dedup });
  const { concurrency, ...rate } = limits;
  for (const id of LIMIT_NAMES) {
    const fields = id === 'rate' ? rate : { concurrency };
    if (Object.values(fields).every(Boolean))
      add({ kind: 'limit', id, fingerprint: toFingerprint(false, fields), started: 0, limit: [id, fields] });
  }
  return { listed, items, busyIds };
}
