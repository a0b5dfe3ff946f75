/** Adds jobs with named options to the queues of a shard. `check` decides whether all of them can be added. */
import { JOB_OPTIONS, type JobOptionEntry } from '../../../protocol/schema/services/job-options.js';
import type { AddResult, AddressedJob } from '../../../protocol/schema/services/jobs.js';
import { DEFAULT_QUEUE, PRIORITY, QUEUE_NAMING } from '../../../protocol/schema/services/queues.js';
import { type Instant, type Outcome, rejection } from '../../engine/service.js';
import { findViolation } from '../../engine/validate.js';
import type { MessageVolume } from '../messages/counts.js';
import { addVolumes, queueFullError, ZERO_VOLUME } from './capacity.js';
import type { AddedJob, NewJob } from './job-feature.js';
import type { QueueLimits } from './limits.js';
import type { MessageLifecycle } from './message-lifecycle.js';
import { checkDedupCapacity, volumeOf } from './produce-handler.js';

const GROUP_WITH_DELAY = rejection('INVALID', 'a job in a message group cannot have a delay');

/** Converts jobs from the wire format. Returns an error response if a queue name or an option is invalid. */
export function parseJobs(jobs: readonly AddressedJob[]): NewJob[] | Outcome {
  const parsed: NewJob[] = [];
  for (const [queue, body, options] of jobs) {
    if (!QUEUE_NAMING.isValid(queue)) return rejection('INVALID', QUEUE_NAMING.rule);
    const invalid = checkOptionBounds(options);
    if (invalid !== undefined) return invalid;
    parsed.push({ queue: queue || DEFAULT_QUEUE, body, options: Object.fromEntries(options) });
  }
  return parsed;
}

function checkOptionBounds(options: readonly JobOptionEntry[]): Outcome | undefined {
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

  /** Returns an error response unless all jobs can be added. */
  check(jobs: readonly NewJob[], at: Instant): Outcome | undefined {
    const { capacity, features } = this.#lifecycle;
    for (const { body, options } of jobs) {
      const invalid = options.group && options.delay_ms ? GROUP_WITH_DELAY : capacity.checkBodySize(body);
      if (invalid !== undefined) return invalid;
    }
    for (const feature of features.all) {
      const invalid = feature.check?.(jobs, at);
      if (invalid !== undefined) return invalid;
    }
    return this.#checkCapacity(jobs, at);
  }

  /** Adds jobs that have passed `check`, and wakes their queues. */
  add(jobs: readonly NewJob[], at: Instant): AddResult[] {
    const lifecycle = this.#lifecycle;
    const added: AddedJob[] = [];
    const results = jobs.map((job): AddResult => {
      const existingId = this.#findDuplicate(job, at);
      if (existingId !== undefined) {
        lifecycle.counts.duplicates++;
        return [existingId, 'duplicate'];
      }
      const { queue, body, options } = job;
      const { delay_ms = 0, priority = PRIORITY.normal, expire_ms = 0, group = '' } = options;
      const id = lifecycle.produce(queue, { body, delay_ms, priority, expire_ms, every_ms: 0, group }, at);
      const dedupId = this.#dedupIdOf(job);
      if (dedupId !== '') lifecycle.dedupWindow.add(queue, dedupId, id, at.time);
      added.push({ queue, body, options, id });
      return [id, 'added'];
    });
    for (const feature of lifecycle.features.all) feature.onAdded?.(added, at);
    for (const queue of new Set(added.map((job) => job.queue))) lifecycle.wake(queue);
    return results;
  }

  #checkCapacity(jobs: readonly NewJob[], at: Instant): Outcome | undefined {
    const { capacity, features, jobTables } = this.#lifecycle;
    const volumes = new Map<string, MessageVolume>();
    const dedupIdsByQueue = new Map<string, Set<string>>();
    let rowBytes = 0;
    for (const job of jobs) {
      const { queue, body } = job;
      const dedupId = this.#dedupIdOf(job);
      if (dedupIdsByQueue.get(queue)?.has(dedupId) || this.#findDuplicate(job, at) !== undefined) continue;
      if (dedupId !== '') dedupIdsByQueue.set(queue, (dedupIdsByQueue.get(queue) ?? new Set<string>()).add(dedupId));
      volumes.set(queue, addVolumes(volumes.get(queue) ?? ZERO_VOLUME, volumeOf(body)));
      for (const feature of features.all) rowBytes += feature.rowBytesOf?.(job) ?? 0;
      if (rowBytes > 0 && !jobTables.hasCapacity(rowBytes))
        return queueFullError(
          queue,
          `the shard of queue ${queue} has reached its limit of per-job data (${jobTables.bytes_max} bytes): process or purge jobs first`,
        );
    }
    let full = capacity.checkAddAll(volumes, at);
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
