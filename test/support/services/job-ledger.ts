/** Follows each job of a shard through its deliveries and events, and checks the guarantees between job features. */
import { decode } from '../../../protocol/encoding/codec.js';
import { decodeIdBitmap, hasIdBitmap } from '../../../protocol/schema/job-ids.js';
import type { ResultOf } from '../../../protocol/schema/operations.js';
import type { JobOptionValues } from '../../../protocol/schema/services/queues/job-options.js';
import type { JobEventKind } from '../../../protocol/schema/services/queues/queue-model.js';
import { readEvents } from './queue-shard-fixture.js';
import type { TestReplica } from './test-replica.js';

const FINAL_EVENTS: readonly JobEventKind[] = ['completed', 'removed', 'purged', 'expired', 'replaced'];

export interface TrackedJob {
  readonly queue: string;
  readonly id: number;
  readonly options: JobOptionValues;
  readonly children: TrackedJob[];
  /** The wall-clock time after which the job must not be delivered. Infinity once a handler has started it. */
  expiresAt: number;
  /** The wall-clock time by which debouncing must let the job become due. */
  latestDue: number;
  deliveries: number;
  /** `dead` stands for a dead letter that retention has dropped, which has no event. */
  endings: JobEventKind[];
  isDead?: boolean;
  /** True once the job has completed, even if it runs again. */
  hasCompleted?: boolean;
  /** The log index at which the job ended. A timer of that entry can still have delivered it. */
  endedAt?: number;
  /** For a parent: the dead child that failed it, until that child is redriven. */
  failedBy?: TrackedJob | undefined;
}

interface JobReport {
  readonly state: string;
  readonly until_ms: number;
  readonly blockedBy?: number;
  readonly expires_in_ms?: number;
}

export class JobLedger {
  /** Each violation starts with its kind, followed by a colon. */
  readonly violations: string[] = [];
  readonly #replica: TestReplica;
  readonly #jobs = new Map<string, TrackedJob>();
  readonly #lastEventByQueue: Map<string, number>;
  /** Several checks inspect every job after each step, and only a log entry can change a report. */
  readonly #lastReports = new Map<TrackedJob, { readonly index: number; readonly report: JobReport }>();

  constructor(replica: TestReplica, queues: readonly string[]) {
    this.#replica = replica;
    this.#lastEventByQueue = new Map(queues.map((queue) => [queue, 0]));
  }

  get jobs(): TrackedJob[] {
    return [...this.#jobs.values()];
  }

  get unfinished(): TrackedJob[] {
    return this.jobs.filter(({ endings }) => endings.length === 0);
  }

  get retained(): TrackedJob[] {
    return this.jobs.filter((job) => job.endings[0] === 'completed' && this.inspect(job).state === 'completed');
  }

  get #date(): number {
    return this.#replica.machine.timeline.dateAt(this.#replica.time);
  }

  find(queue: string, id: number): TrackedJob {
    return this.#jobs.get(`${queue} ${id}`) as TrackedJob;
  }

  /** Returns what the shard reports about an unfinished job. */
  inspect(job: TrackedJob): JobReport {
    const { index } = this.#replica;
    const last = this.#lastReports.get(job);
    if (last?.index === index) return last.report;
    const report = this.#readReport(job);
    this.#lastReports.set(job, { index, report });
    return report;
  }

  #readReport({ queue, id }: TrackedJob): JobReport {
    const row = this.#replica.query('queue.get', [id], queue) as ResultOf<'queue.get'>;
    const [, state = 'missing', , [, , , , until_ms = 0] = [], , , , , attributes = []] = row ?? [];
    return { state, until_ms, ...(Object.fromEntries(attributes) as { blockedBy?: number; expires_in_ms?: number }) };
  }

  violate(kind: string, { queue, id }: TrackedJob, text: string): void {
    this.violations.push(`${kind}: job ${id} of ${queue} ${text}`);
  }

  onAdded(queue: string, id: number, options: JobOptionValues, replacedId: number): TrackedJob {
    const { delay_ms = 0, expire_ms = Number.POSITIVE_INFINITY, max_wait_ms = Number.POSITIVE_INFINITY } = options;
    const replaced = replacedId === 0 ? undefined : this.find(queue, replacedId);
    const continued = replaced?.deliveries === 0 ? replaced : undefined;
    const latestDue = Math.min(this.#date + max_wait_ms, continued?.latestDue ?? Number.POSITIVE_INFINITY);
    const expiresAt = this.#date + delay_ms + expire_ms;
    const job = { queue, id, options, children: [], expiresAt, latestDue, deliveries: 0, endings: [] };
    this.#jobs.set(`${queue} ${id}`, job);
    // A replacement can take over the due time of the job that it replaces, which moves its expiry.
    if (continued !== undefined) this.onRescheduled(job);
    const { state, until_ms } = this.inspect(job);
    if (state !== 'delayed' || options.group !== undefined) return job;
    if (continued === undefined && until_ms > delay_ms) this.violate('replacement', job, `inherited ${until_ms} ms`);
    if (options.on_duplicate === 'debounce' && this.#date + until_ms > Math.max(this.#date, latestDue))
      this.violate('debounce', job, 'is postponed beyond its maximum wait');
    return job;
  }

  onRescheduled(job: TrackedJob): void {
    const { expires_in_ms } = this.inspect(job);
    if (expires_in_ms !== undefined && job.expiresAt < Number.POSITIVE_INFINITY)
      job.expiresAt = this.#date + expires_in_ms;
  }

  onRerun(job: TrackedJob): void {
    job.endings = [];
    delete job.endedAt;
  }

  onDelivered(job: TrackedJob): void {
    job.deliveries++;
    if (job.endedAt !== undefined && job.endedAt < this.#replica.index)
      this.violate('ending', job, `was delivered after it was ${job.endings}`);
    if (job.expiresAt <= this.#date) this.violate('expiry', job, 'was delivered after its expiry');
    const missing = job.children.find(({ options, hasCompleted }) => options.parent?.[1] !== 'ignore' && !hasCompleted);
    if (missing !== undefined) this.violate('flow', job, `was delivered without its child ${missing.id}`);
  }

  /** Reads the new events of all queues, and returns them. */
  readEvents(): (readonly [TrackedJob, JobEventKind])[] {
    const events: (readonly [TrackedJob, JobEventKind])[] = [];
    const deaths: (readonly [TrackedJob, string])[] = [];
    for (const [queue, after] of this.#lastEventByQueue) {
      const [last, , rows] = readEvents(this.#replica, after, queue);
      this.#lastEventByQueue.set(queue, last);
      for (const [firstId, event, , value] of rows)
        for (const id of hasIdBitmap(event, value) ? decodeIdBitmap(firstId, value) : [firstId]) {
          const job = this.find(queue, id);
          events.push([job, event]);
          if (event === 'dead' || event === 'redriven') job.isDead = event === 'dead';
          if (event === 'dead') deaths.push([job, decode(value as Buffer) as string]);
          else if (event === 'redriven') this.#onRedriven(job);
          else if (FINAL_EVENTS.includes(event)) this.#onEnded(job, event);
        }
    }
    // In one command, deaths follow redrives, also across queues.
    for (const [job, reason] of deaths)
      job.failedBy = job.children.find(({ queue, id }) => reason.startsWith(`child ${id} of queue ${queue} is dead`));
    for (const job of this.unfinished)
      if (
        job.isDead &&
        (job.options.keep_dead ?? job.options.keep_dead_ms) !== undefined &&
        this.inspect(job).state === 'missing'
      )
        this.#onEnded(job, 'dead');
    return events;
  }

  /** Checks that each blocked job waits for something that can happen, and that no job has vanished. */
  checkWaits(): void {
    for (const job of this.unfinished) {
      const { state, blockedBy, expires_in_ms } = this.inspect(job);
      if (state === 'missing' || state === 'completed') this.violate('ending', job, 'is gone without an event');
      if (state !== 'blocked') continue;
      for (const child of job.children) {
        if (child.hasCompleted) continue;
        const policy = child.options.parent?.[1];
        const isLost = child.endings.length > 0 && policy !== 'ignore';
        const isDead = policy === 'fail' && child !== job.failedBy && this.inspect(child).state === 'dead';
        if (isLost || isDead) this.violate('flow', job, `waits for its child ${child.id}, which cannot run`);
      }
      const earlier = blockedBy === undefined ? undefined : this.find(job.queue, blockedBy);
      const isNewValue = job.deliveries === 0 && expires_in_ms !== 0;
      if (isNewValue && earlier?.deliveries && this.inspect(earlier).state === 'delayed')
        this.violate('replacement', job, `waits for the retry of job ${earlier.id}`);
    }
  }

  checkPartitions(concurrency: number): void {
    const inFlight = new Map<string, number>();
    for (const job of this.unfinished) {
      if (job.options.partition === undefined || this.inspect(job).state !== 'taken') continue;
      const key = `${job.queue} ${job.options.partition}`;
      const count = (inFlight.get(key) ?? 0) + 1;
      inFlight.set(key, count);
      if (count > concurrency) this.violate('partition', job, `is in a partition with ${count} jobs in flight`);
    }
  }

  /** Checks that each key belongs to one job, and that no retention class exceeds its count. */
  checkRetention(): void {
    const seen = new Map<string, number>();
    const exceeds = (name: string, limit: number) => seen.set(name, (seen.get(name) ?? 0) + 1).get(name) === limit + 1;
    for (const job of [...this.unfinished, ...this.retained]) {
      const { key, keep_completed, keep_completed_ms, keep_dead, keep_dead_ms } = job.options;
      const { state } = this.inspect(job);
      if (key !== undefined && exceeds(`${job.queue} key ${key}`, 1)) this.violate('key', job, `shares the key ${key}`);
      const [count, age_ms] = state === 'dead' ? [keep_dead, keep_dead_ms] : [keep_completed, keep_completed_ms];
      if (
        count !== undefined &&
        (state === 'dead' || state === 'completed') &&
        exceeds(`${job.queue} ${state} ${count} ${age_ms}`, count)
      )
        this.violate('retention', job, `is ${state} beyond its count of ${count}`);
    }
  }

  #onEnded(job: TrackedJob, event: JobEventKind): void {
    job.hasCompleted ||= event === 'completed';
    job.endedAt = this.#replica.index;
    if (job.endings.push(event) > 1) this.violate('ending', job, `ended twice: ${job.endings}`);
  }

  #onRedriven(job: TrackedJob): void {
    for (const parent of this.#jobs.values()) if (parent.failedBy === job) parent.failedBy = undefined;
  }
}
