import { JOB_OPTIONS, type JobOptionEntry } from '../../../../protocol/schema/services/queues/job-options.js';
import type { AddResult, AddressedJob } from '../../../../protocol/schema/services/queues/jobs.js';
import { DEFAULT_QUEUE, QUEUE_NAMING } from '../../../../protocol/schema/services/queues/queue-model.js';
import { RULES_V6 } from '../../../engine/rules.js';
import { type Instant, type Rejection, rejection } from '../../../engine/service.js';
import { findViolation } from '../../../engine/validate.js';
import type { MessageLocation } from '../../messages/backlog.js';
import type { MessageVolume } from '../../messages/counts.js';
import { type Admission, addVolumes, jobDataFullError, ZERO_VOLUME } from '../core/capacity.js';
import type { JobKey, NewJob } from '../core/job-feature.js';
import type { QueueLimits } from '../core/limits.js';
import { selectNewJobs } from '../deduplication/taken-keys.js';
import { type AckedJobs, chooseAction, UniqueGrowth } from '../deduplication/unique-growth.js';
import type { KeyHolder } from '../deduplication/unique-jobs.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';
import { checkDedupCapacity, volumeOf } from './produce-handler.js';

const GROUP_WITH_DELAY = rejection('INVALID', 'a job in a message group cannot have a delay');

/** `decodeAdd` returns the same list for consecutive jobs with the same options. */
let lastParsed: { entries: readonly JobOptionEntry[]; values: NewJob['options'] } = { entries: [], values: {} };

/** Converts jobs from the wire format. Returns an error response if a queue name or an option is invalid. */
export function parseJobs(jobs: readonly AddressedJob[]): NewJob[] | Rejection {
  const parsed: NewJob[] = [];
  for (const [queue, body, options] of jobs) {
    if (!QUEUE_NAMING.isValid(queue)) return rejection('INVALID', QUEUE_NAMING.rule);
    if (options !== lastParsed.entries) {
      const invalid = checkOptionBounds(options);
      if (invalid !== undefined) return invalid;
      lastParsed = { entries: options, values: Object.fromEntries(options) };
    }
    parsed.push({ queue: queue || DEFAULT_QUEUE, body, options: lastParsed.values });
  }
  return parsed;
}

function checkOptionBounds(options: readonly JobOptionEntry[]): Rejection | undefined {
  for (const [name, value] of options) {
    const violation = findViolation(JOB_OPTIONS[name], value);
    if (violation !== undefined) return rejection('INVALID', `invalid job option: ${violation.message}`);
  }
  return undefined;
}

export class JobAdder {
  readonly #lifecycle: MessageLifecycle;
  readonly #limits: QueueLimits;

  constructor(lifecycle: MessageLifecycle, limits: QueueLimits) {
    this.#lifecycle = lifecycle;
    this.#limits = limits;
  }

  /**
   * Returns an error response unless all jobs can be added. `acked`: the jobs that will be completed before `add`.
   * `freed`: the result of `volumesFreedBy` for those jobs.
   */
  check(
    jobs: readonly NewJob[],
    at: Instant,
    acked?: AckedJobs,
    freed?: ReadonlyMap<string, MessageVolume>,
    admission: Admission = 'add',
  ): Rejection | undefined {
    const { features } = this.#lifecycle;
    for (const { queue, body, options } of jobs) {
      const invalid = options.group && options.delay_ms ? GROUP_WITH_DELAY : this.#lifecycle.checkBody(queue, body);
      if (invalid !== undefined) return invalid;
    }
    const invalid = features.check(jobs, at);
    if (invalid !== undefined) return invalid;
    const newJobs = selectNewJobs(this.#lifecycle.identities, jobs, acked);
    return 'form' in newJobs ? newJobs : this.#checkCapacity(newJobs, at, acked, new Map(freed), admission);
  }

  /** Adds jobs that have passed `check`. `existing` jobs precede them as possible parents. */
  add(jobs: readonly NewJob[], at: Instant, existing: readonly JobKey[] = []): AddResult[] {
    const lifecycle = this.#lifecycle;
    /** The jobs by their position in the command. A duplicate has the ID 0. */
    const added = [...existing];
    return jobs.map((job): AddResult => {
      this.#deleteExpiredHolders(job, at);
      const holder = lifecycle.uniqueJobs.findHolder(job, at.date);
      const action = chooseAction(job, holder);
      const isInDuplicateFlow = job.options.parent !== undefined && added[job.options.parent[0]]?.[1] === 0;
      const existingId = isInDuplicateFlow
        ? 0
        : (lifecycle.identities.findId(job.queue, job.options.key) ??
          (action === 'ignore' ? holder?.id : this.#findDuplicate(job, at)));
      if (existingId !== undefined) {
        lifecycle.counts.duplicates++;
        added.push([job.queue, 0]);
        return [existingId, 'duplicate'];
      }
      const { queue, options } = job;
      const replaced = action === 'replace' ? holder : undefined;
      const id = replaced === undefined ? this.#produce(job, at, added) : this.#replace(replaced, job, at);
      added.push([queue, id]);
      const blockedBy = options.unique === undefined ? 0 : lifecycle.uniqueJobs.previousIdOf(queue, id);
      return replaced === undefined && blockedBy === 0 ? [id, 'added'] : [id, 'added', replaced?.id ?? 0, blockedBy];
    });
  }

  #deleteExpiredHolders(job: NewJob, at: Instant): void {
    for (;;) {
      const expired = this.#lifecycle.uniqueJobs.findExpired(job, at.date);
      if (expired === undefined) return;
      const { changedQueues } = this.#lifecycle;
      // Before `RULES_V6`, the command serves only the queues to which it has added a job.
      const staysUnmarked = at.rulesVersion < RULES_V6 && !changedQueues.has(job.queue);
      this.#lifecycle.expire(job.queue, expired, at);
      if (staysUnmarked) changedQueues.unmark(job.queue);
    }
  }

  #produce(job: NewJob, at: Instant, earlierJobs?: readonly JobKey[]): number {
    const { queue, body, options } = job;
    const id = this.#lifecycle.add(queue, body, options, at, earlierJobs);
    const dedupId = this.#dedupIdOf(job);
    if (dedupId !== '') this.#lifecycle.dedupWindow.add(queue, dedupId, id, at.time);
    return id;
  }

  /** The replacement is a new message, because stored bodies are immutable and ordered by priority and ID. */
  #replace(holder: KeyHolder, job: NewJob, at: Instant): number {
    const lifecycle = this.#lifecycle;
    const options = lifecycle.uniqueJobs.replacementOptions(job, holder, at);
    const location = lifecycle.locate(job.queue, holder.id) as MessageLocation;
    const recordReplacement = lifecycle.uniqueJobs.cancelForReplacement(job.queue, location, at);
    const id = this.#produce({ ...job, options }, at);
    recordReplacement(id);
    // If the holder was a redriven dead letter, it can have been waiting for a job that is not in flight.
    lifecycle.uniqueJobs.replaceIfOutdated(job.queue, lifecycle.uniqueJobs.previousIdOf(job.queue, id), at);
    return id;
  }

  #checkCapacity(
    jobs: readonly NewJob[],
    at: Instant,
    acked: AckedJobs | undefined,
    volumes: Map<string, MessageVolume>,
    admission: Admission,
  ): Rejection | undefined {
    const { capacity, features, jobTables, uniqueJobs } = this.#lifecycle;
    let uniqueGrowth: UniqueGrowth | undefined;
    const dedupIdsByQueue = new Map<string, Set<string>>();
    let rowBytes = 0;
    for (const job of jobs) {
      const { queue, body, options } = job;
      if (options.unique !== undefined) uniqueGrowth ??= new UniqueGrowth(uniqueJobs, acked);
      const growth = options.unique === undefined ? volumeOf(body) : uniqueGrowth?.plan(job, at.date);
      if (growth === undefined) continue;
      const dedupId = this.#dedupIdOf(job);
      if (dedupIdsByQueue.get(queue)?.has(dedupId) || this.#findDuplicate(job, at) !== undefined) continue;
      if (dedupId !== '') dedupIdsByQueue.set(queue, (dedupIdsByQueue.get(queue) ?? new Set<string>()).add(dedupId));
      volumes.set(queue, addVolumes(volumes.get(queue) ?? ZERO_VOLUME, growth));
      rowBytes += features.rowBytesOf(job);
      if (admission === 'add' && rowBytes > 0 && !jobTables.hasCapacity(rowBytes))
        return jobDataFullError(queue, jobTables.bytes_max);
    }
    let full = capacity.checkAddAll(volumes, at, admission);
    for (const [queue, ids] of dedupIdsByQueue)
      full ??= checkDedupCapacity(this.#lifecycle, this.#limits, queue, [...ids], 0, at);
    return full;
  }

  /** Returns the deduplication ID that the queue will remember for the job, or ''. */
  #dedupIdOf({ queue, options: { dedup } }: NewJob): string {
    return dedup !== undefined && this.#lifecycle.settings.get(queue).dedup_window_ms > 0 ? dedup : '';
  }

  #findDuplicate({ queue, options: { dedup } }: NewJob, { time }: Instant): number | undefined {
    if (dedup === undefined) return undefined;
    const { recurringDedupIds, dedupWindow } = this.#lifecycle;
    return recurringDedupIds.find(queue, dedup, time) ?? dedupWindow.find(queue, dedup, time);
  }
}
