/** Reads everything that an application can see of one queue. */
import { once } from 'node:events';
import type { Job, QueueEventsListener } from 'bullmq';
import { BULLMQ_STATES } from '../../protocol/schema/services/queues/bullmq.js';
import { HOUR_MS, type ScenarioApp } from '../support/client/bullmq/scenario.js';
import { DEDUPLICATION_IDS, type JobEvent, type Label, type QueueView, SCHEDULER_START } from './steps.js';

const EVENTS = Object.keys({
  active: true,
  added: true,
  cleaned: true,
  completed: true,
  deduplicated: true,
  delayed: true,
  drained: true,
  duplicated: true,
  failed: true,
  paused: true,
  progress: true,
  removed: true,
  resumed: true,
  'retries-exhausted': true,
  stalled: true,
  waiting: true,
  'waiting-children': true,
} satisfies Record<Exclude<keyof QueueEventsListener, 'error' | 'ioredis:close'>, true>);
const JOB_FIELDS = [
  'name',
  'data',
  'priority',
  'progress',
  'attemptsMade',
  'attemptsStarted',
  'stalledCounter',
  'returnvalue',
  'failedReason',
  'deduplicationId',
  'repeatJobKey',
  'processedBy',
  'parentKey',
] as const;
const GENERATED_ID = /^\d+$/;
const MARKER_TIMEOUT_MS = 30_000;

export class QueueObserver {
  /** The job ids of the last view. */
  readonly ids = new Map<Label, string>();
  readonly queue: ScenarioApp['queue'];
  readonly listener: ReturnType<ScenarioApp['queueEvents']>;
  readonly #names = new Map<string, string>();
  readonly #events: JobEvent[] = [];

  constructor(app: ScenarioApp, queue: ScenarioApp['queue'], prefix: string) {
    this.queue = queue;
    this.listener = app.queueEvents({ prefix, lastEventId: '0-0' }, queue.name);
    this.listener.on('added', ({ jobId, name }) => this.#names.set(jobId, name));
    for (const event of EVENTS)
      this.listener.addListener(event, (fields: string | { delay?: number }) => {
        const { delay, ...rest } = typeof fields === 'string' ? { delay: 0 } : fields;
        const due = delay && { hours: Math.round((delay > SCHEDULER_START ? delay : delay - Date.now()) / HOUR_MS) };
        this.#events.push({ event, ...rest, ...due });
      });
  }

  labelOf(jobId: string): Label {
    return GENERATED_ID.test(jobId) ? (this.#names.get(jobId) ?? 'no job') : jobId;
  }

  /** Only the lists and the keys of `jobs` have labels. `parents` are the jobs whose dependencies to read. */
  async read(parents: ReadonlySet<Label>): Promise<QueueView> {
    const { queue } = this;
    const [counts, schedulers, deduplicationHolders] = await Promise.all([
      queue.getJobCounts(...BULLMQ_STATES),
      queue.getJobSchedulers(0, -1, true),
      Promise.all(DEDUPLICATION_IDS.map(async (id) => ({ jobId: await queue.getDeduplicationJobId(id) }))),
      // Events are ordered, so all events of the step precede the marker.
      once(this.listener, 'marker', { signal: AbortSignal.timeout(MARKER_TIMEOUT_MS) }),
      queue.getBackend().publishEvent({ event: 'marker' }, 10_000),
    ]);
    this.ids.clear();
    const jobs: QueueView['jobs'] = {};
    const record = async (job: Job) => {
      const label = this.labelOf(String(job.id));
      this.ids.set(label, String(job.id));
      jobs[label] = await describeJob(job, parents.has(label));
      return label;
    };
    const lists = BULLMQ_STATES.map(async (state) => {
      const listed = counts[state] ? await queue.getJobs([state], 0, -1, true) : [];
      return [state, await Promise.all(listed.map(record))];
    });
    const order = Object.fromEntries(await Promise.all(lists));
    return { order, jobs, counts, schedulers, deduplicationHolders, events: this.#events.splice(0) };
  }
}

async function describeJob(job: Job, isParent: boolean): Promise<Record<string, unknown>> {
  const { unprocessed = [], failed = [], ...results } = isParent ? await job.getDependencies() : {};
  const toSet = (keys: string[]) => Object.fromEntries(keys.map((key) => [key, true]));
  return {
    ...Object.fromEntries(JOB_FIELDS.map((field) => [field, job[field]])),
    // The delay of a scheduler's job depends on today's date.
    delay: job.repeatJobKey ? 0 : Math.round(job.delay / HOUR_MS),
    stacktraces: job.stacktrace?.length ?? 0,
    isStarted: Boolean(job.processedOn),
    isFinished: Boolean(job.finishedOn),
    children: isParent ? { ...results, unprocessed: toSet(unprocessed), failed: toSet(failed) } : undefined,
  };
}
