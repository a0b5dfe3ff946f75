/**
 * The Concord queue of an import. While it is paused, job ids prevent duplicates. Afterwards a job can run and be
 * removed, so a ledger in the queue's cache keys lists what was copied. BullMQ's `obliterate()` deletes the ledger.
 */
import { randomUUID } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import type { Cache, Cluster, Queue } from '../../../protocol/client/types.js';
import type { StoredScheduler } from '../../../protocol/schema/services/bullmq-format.js';
import { bullMQKeyOf } from '../../../protocol/schema/services/bullmq-format.js';
import { ImportError } from './import-error.js';
import { CALL_OPTIONS, JobCopier } from './job-copier.js';
import type { PlannedJob, Problems, QueuePlan } from './plan.js';
import { toImportedId } from './plan.js';
import { mapInBatches } from './redis-queues.js';

interface ImportMarker {
  readonly wasPaused: boolean;
  /** True while the queue can have imported jobs that the ledger lacks. */
  readonly isCopying: boolean;
}

const WRITE_OPTIONS = { ...CALL_OPTIONS, durability: 'quorum' } as const;
const LEDGER_ENTRIES_PER_KEY = 500;

export class TargetQueue {
  readonly name: string;
  readonly plan: QueuePlan;
  readonly copier: JobCopier;
  /** The jobs that no earlier import has finished copying. */
  jobs: readonly PlannedJob[] = [];
  readonly #queue: Queue;
  readonly #cache: Cache;
  readonly #markerKey: string;
  readonly #ledger = new Set<string>();
  #wasPaused = false;

  constructor(cluster: Cluster, plan: QueuePlan, problems: Problems) {
    this.name = plan.source.toNativeName();
    this.plan = plan;
    this.copier = new JobCopier(cluster, plan.source, problems);
    this.#queue = cluster.queue(this.name);
    this.#cache = cluster.cache();
    this.#markerKey = bullMQKeyOf(this.name, 'meta', 'import');
  }

  /** Reads what earlier imports have left. @throws ConcordError WRONG_STATE */
  async load(): Promise<void> {
    const marker = await this.#cache.get<ImportMarker>(this.#markerKey, CALL_OPTIONS);
    const { paused } = await this.#queue.settings({}, CALL_OPTIONS);
    if (marker?.isCopying && !paused)
      throw new ImportError(
        'WRONG_STATE',
        `queue ${this.name} was resumed during an unfinished import, so a job that has run and was removed would run again`,
        'To accept that, pause the queue and repeat the import.',
      );
    this.#wasPaused = paused && (marker?.wasPaused ?? true);
    for await (const key of this.#cache.keys(`${this.#markerKey}:`, CALL_OPTIONS))
      for (const entry of (await this.#cache.get<string[]>(key, CALL_OPTIONS)) ?? []) this.#ledger.add(entry);
    this.jobs = this.plan.jobs.filter(({ identity }) => !this.#ledger.has(identity));
  }

  async pause(): Promise<void> {
    const marker = { wasPaused: this.#wasPaused, isCopying: false };
    await this.#cache.update<ImportMarker>(this.#markerKey, (earlier) => earlier ?? marker, WRITE_OPTIONS);
    await this.#queue.settings({ paused: true }, CALL_OPTIONS);
    await this.#mark(true);
  }

  /** Returns the ids of the schedulers that the application has already upserted. Those keep their own next job. */
  async copySchedulers(): Promise<string[]> {
    const kept: string[] = [];
    const replaced = new Map<string, boolean>();
    await mapInBatches(this.plan.schedulers, async (scheduler) => {
      const { id, next } = scheduler;
      if (this.#ledger.has(`scheduler ${id}`)) return;
      const key = bullMQKeyOf(this.name, 'scheduler', id);
      await this.#cache.update<StoredScheduler>(key, (own) => own ?? scheduler, WRITE_OPTIONS);
      const stored = await this.#cache.get<StoredScheduler>(key, CALL_OPTIONS);
      if (isDeepStrictEqual({ ...stored }, scheduler)) return;
      kept.push(id);
      replaced.set(`repeat:${id}:${next}`, next > Date.now() || (await this.copier.has(`repeat:${id}:${next}`)));
    });
    this.jobs = this.jobs.filter(({ id }) => !replaced.get(id));
    return kept;
  }

  /** Copies the limits and the expiring deduplication ids, except those that the queue already has. */
  async copySettings(): Promise<void> {
    await mapInBatches(this.plan.dedupIds, async ({ id, jobId, expires }) => {
      if (expires === undefined || (await this.copier.isDedupIdTaken(id))) return;
      const expire_ms = expires - Date.now();
      if (expire_ms > 0)
        await this.#cache.set(bullMQKeyOf(this.name, 'deduplication', id), toImportedId(jobId), {
          ...WRITE_OPTIONS,
          expire_ms,
        });
    });
    if (this.#ledger.has('limits')) return;
    const { concurrency, max, duration } = this.plan.meta;
    if (concurrency && !(await this.#queue.settings({}, CALL_OPTIONS)).concurrency)
      await this.#queue.settings({ concurrency: Math.max(1, Number(concurrency)) }, CALL_OPTIONS);
    if (max && duration)
      await this.#cache.update<{ fields?: object }>(
        bullMQKeyOf(this.name, 'meta'),
        (meta) => ({ ...meta, fields: { max, duration, ...meta?.fields } }),
        WRITE_OPTIONS,
      );
  }

  async writeLedger(problems: Problems): Promise<void> {
    const entries = [
      ...this.plan.jobs.flatMap(({ key, identity }) => (problems.has(key) ? [] : [identity])),
      ...this.plan.schedulers.map(({ id }) => `scheduler ${id}`),
      'limits',
    ].filter((entry) => !this.#ledger.has(entry));
    for (let i = 0; i < entries.length; i += LEDGER_ENTRIES_PER_KEY)
      await this.#cache.set(
        `${this.#markerKey}:${randomUUID()}`,
        entries.slice(i, i + LEDGER_ENTRIES_PER_KEY),
        WRITE_OPTIONS,
      );
    await this.#mark(false);
  }

  /** Returns false for a queue that was paused before the import, and so stays paused. */
  async resume(): Promise<boolean> {
    await this.#queue.settings({ paused: this.#wasPaused }, CALL_OPTIONS);
    await this.#cache.delete(this.#markerKey, WRITE_OPTIONS);
    return !this.#wasPaused;
  }

  async #mark(isCopying: boolean): Promise<void> {
    await this.#cache.set(this.#markerKey, { wasPaused: this.#wasPaused, isCopying }, WRITE_OPTIONS);
  }
}
