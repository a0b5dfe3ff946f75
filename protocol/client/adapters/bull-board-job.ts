/** Presents native jobs and flows in the forms that Bull Board reads. */
import { inspect, isDeepStrictEqual } from 'node:util';
import type { JobStatus, QueueJob, QueueJobJson } from '@bull-board/api/typings/app';
import { ConcordError } from '../../errors.js';
import type { JobState } from '../../schema/services/queues/job-admin.js';
import { type AdministeredQueue, administerQueue } from '../admin/bullmq-admin.js';
import type { ChildJob } from '../queues/flows/child-job.js';
import type { JobFields } from '../queues/job-types.js';
import { NO_DOWNLOADS } from '../session/chunked/download-gate.js';
import type { Cluster } from '../types.js';
import { throwInvalid } from './key-space.js';

export interface BoardQueue {
  readonly cluster: Cluster;
  readonly name: string;
  /** The start of the queue's name on the board. */
  readonly prefix: string;
}

/** A job that has completed and is not retained has only some fields, and no state. */
interface JobSnapshot extends Partial<JobFields> {
  readonly id: number;
  readonly state?: JobState | undefined;
  readonly body?: unknown;
  readonly result?: unknown;
  readonly resultError?: string;
}

/** The part of a flow that Bull Board shows. Bull Board 9.0 asks for the whole flow, which has up to 1,000 jobs. */
export interface FlowWindow {
  readonly depth?: number;
  readonly maxChildren?: number;
}

interface FlowNode {
  readonly job: object;
  readonly children: FlowNode[];
}

/** In the order of Bull Board's tabs. */
export const STATUS_BY_STATE: Readonly<Record<JobState, JobStatus>> = {
  taken: 'active',
  ready: 'waiting',
  blocked: 'waiting-children',
  completed: 'completed',
  dead: 'failed',
  delayed: 'delayed',
};

/** The key of the placeholder that a listing shows for a chunked value. */
const NOT_LOADED = 'not loaded by Concord';

const placeholderOf = (size: unknown) => size && { [NOT_LOADED]: `${size} bytes: open the job's page` };

/** The forms "Duplicate" and "Update data" start with the displayed data, which must not be stored if it is a placeholder. */
export function checkLoaded(body: unknown): void {
  if (NOT_LOADED in Object(body))
    throwInvalid("nothing was saved: a listing has only the size of large data; repeat the action on the job's page");
}

/** Bull Board finds the adapter of a parent or child by this name, which must differ from that of a BullMQ queue. */
export function qualifyQueueName({ prefix, name }: BoardQueue): string {
  return `concord-native:${prefix}${name}`;
}

export function openQueue({ cluster, name }: BoardQueue): Promise<AdministeredQueue> {
  return administerQueue(cluster, name);
}

export class BoardJob implements QueueJob {
  // Bull Board's flow view reads these four fields, although `QueueJob` declares only `opts.delay`.
  readonly id: string;
  readonly queueName: string;
  readonly queueQualifiedName: string;
  readonly opts: QueueJob['opts'] & { readonly parent?: { readonly id: string; readonly queue: string } };
  readonly #source: BoardQueue;
  readonly #job: JobSnapshot;
  readonly #onBulkRetry: (() => void) | undefined;

  /** The jobs of a listing have `onBulkRetry`, because only "Retry all" retries those. */
  constructor(source: BoardQueue, job: JobSnapshot, onBulkRetry?: () => void) {
    const parent = job.attributes?.['parent'] as Pick<ChildJob, 'id' | 'queue'> | undefined;
    this.id = String(job.id);
    this.queueName = source.prefix + source.name;
    this.queueQualifiedName = qualifyQueueName(source);
    this.opts = parent
      ? { parent: { id: String(parent.id), queue: qualifyQueueName({ ...source, name: parent.queue }) } }
      : {};
    this.#source = source;
    this.#job = job;
    this.#onBulkRetry = onBulkRetry;
  }

  async getState(): Promise<JobStatus> {
    return STATUS_BY_STATE[this.#job.state ?? 'completed'];
  }

  toJSON(): QueueJobJson {
    const { state, name, key, priority, group, error, resultError, attributes, ...job } = this.#job;
    const timestamp = job.created_at?.getTime() ?? 0;
    // Bull Board shows `timestamp + delay` as the time of the next run, and doubts it unless `opts.delay` is the same.
    const delay = state === 'delayed' ? Date.now() + (job.until_ms ?? 0) - timestamp : 0;
    const { body_bytes, result_bytes, ...others } = attributes ?? {};
    const options = { jobId: key ?? undefined, priority, group: group ?? undefined, resultError, ...others };
    return {
      id: this.id,
      name: name ?? '',
      data: placeholderOf(body_bytes) ?? toJson(job.body),
      returnvalue: placeholderOf(result_bytes) ?? toJson(job.result),
      progress: toJson(job.progress ?? 0) as QueueJobJson['progress'],
      // A duplicate of the job gets these options, so they must not have a delay that counts from 1970.
      opts: toJson({ ...options, delay: (timestamp && delay) || undefined }),
      attemptsMade: job.deliveries ?? 0,
      failedReason: error?.reason ?? '',
      // The reason that `reject()` stores has no stack trace.
      stacktrace: error ? [error.stack || error.reason] : [],
      timestamp,
      processedOn: job.started_at?.getTime() ?? null,
      finishedOn: job.finished_at?.getTime() ?? null,
      delay,
    };
  }

  async retry(): Promise<void> {
    const { id, state } = this.#job;
    const newState = await (await openQueue(this.#source)).retry(id, { completed: state === 'completed' });
    // An error would end "Retry all" before the later jobs.
    if (this.#onBulkRetry) this.#onBulkRetry();
    else if (newState === 'dead')
      throw new ConcordError(
        'WRONG_STATE',
        `job ${id} has failed again, because one of its children is dead or was removed: retry its failed children first`,
      );
  }

  async promote(): Promise<void> {
    await (await openQueue(this.#source)).promote(this.#job.id);
  }

  async changeDelay(delay_ms: number): Promise<void> {
    await (await openQueue(this.#source)).reschedule(this.#job.id, { delay_ms: Math.ceil(delay_ms) });
  }

  async remove(): Promise<void> {
    await (await openQueue(this.#source)).cancel(this.#job.id, { completed: this.#job.state === 'completed' });
  }

  async updateData(body: unknown): Promise<void> {
    checkLoaded(body);
    if (!isDeepStrictEqual(toJson(this.#job.body), this.#job.body))
      throwInvalid(
        `Bull Board cannot edit job ${this.id}: its body has a value such as a Buffer or a Date, which would become a string; use queue.update()`,
      );
    await (await openQueue(this.#source)).update(this.#job.id, { body });
  }
}

/** Reads the tree below the job `id`. `knownState` is the state that its parent reports for it. */
export async function readFlow(
  source: BoardQueue,
  id: number,
  { depth = Number.POSITIVE_INFINITY, maxChildren = Number.POSITIVE_INFINITY }: FlowWindow,
  knownState?: ChildJob['state'],
): Promise<FlowNode> {
  const queue = source.cluster.queue(source.name);
  const job = await (await openQueue(source)).get(id, NO_DOWNLOADS);
  const children = job?.attributes['children'] === undefined ? [] : await queue.children(id, NO_DOWNLOADS);
  const state = job?.state ?? knownState ?? 'removed';
  const count = (...states: string[]) => children.filter((child) => states.includes(child.state)).length;
  const [processed, failed] = [count('completed'), count('dead', 'removed')];
  const readChild = (child: ChildJob) =>
    readFlow({ ...source, name: child.queue }, child.id, { depth: depth - 1, maxChildren }, child.state);
  return {
    job: {
      id: String(id),
      name: job?.name ?? '',
      progress: toJson(job?.progress ?? 0),
      queueName: source.prefix + source.name,
      queueQualifiedName: qualifyQueueName(source),
      getState: async () => (state === 'removed' ? 'unknown' : STATUS_BY_STATE[state]),
      getDependenciesCount: async () => ({ processed, failed, unprocessed: children.length - processed - failed }),
    },
    children: await Promise.all(children.slice(0, depth > 1 ? maxChildren : 0).map(readChild)),
  };
}

/** Replaces each value that JSON cannot represent with a description. */
function toJson(value: unknown): unknown {
  if (value instanceof Date) return value.toJSON();
  if (Array.isArray(value)) return value.map(toJson);
  if (value instanceof Map) return { Map: [...value].map(toJson) };
  if (typeof value === 'bigint' || Buffer.isBuffer(value) || (typeof value === 'number' && !Number.isFinite(value)))
    return inspect(value);
  if (typeof value !== 'object' || value === null) return value;
  return Object.fromEntries(Object.entries(value).map(([name, item]) => [name, toJson(item)]));
}
