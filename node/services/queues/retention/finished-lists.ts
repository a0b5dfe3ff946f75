/**
 * Orders the completed jobs and the dead letters of each queue by the time at which they finished. Each job is in two
 * doubly linked lists: that of its queue and state, for listings, and that of its retention class, whose oldest job is
 * always the next to be dropped. Links need only point reads, and can be followed in both directions.
 */
import { list, oneOf, u32, u53 } from '../../../../protocol/encoding/fields.js';
import { PRIORITY } from '../../../../protocol/schema/services/queues/queue-model.js';
import type { PagedIndex } from '../../../engine/tables/paged-table.js';
import { openPagedV5 } from '../../../engine/tables/paged-v5.js';
import { recordRow } from '../../../engine/tables/stored-table.js';
import type { Table } from '../../../engine/tables/table.js';
import { stringKey, tupleKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import type { JobKey } from '../core/job-feature.js';
import { ListSegments } from './list-segments.js';

export type FinishedState = 'completed' | 'dead';

/** The ends of a list, which are also the directions in it. */
export const OLDEST = 0;
export const NEWEST = 1;
export type ListEnd = typeof OLDEST | typeof NEWEST;

/** The finished jobs of one queue and state that have the same retention options. `countCode`: see `JobRetention`. */
export type RetentionClass = readonly [queue: string, state: string, countCode: number, age_ms: number];
export const CLASS_KEY_ELEMENTS = ['string', 'string', 'number', 'number'] as const;

export interface FinishedJob {
  readonly state: FinishedState;
  readonly countCode: number;
  readonly age_ms: number;
  /** Increases from the oldest to the newest finished job of a queue, and is unique in the shard. */
  readonly sequence: number;
  /** The `Instant.date` at which the job finished. */
  readonly finishedAt: number;
  readonly priority: number;
}

interface LinkedJob extends FinishedJob {
  /** The IDs of the older and the newer neighbour in the queue's list, and then in the class's list. 0: none. */
  readonly links: readonly number[];
}

interface QueueList {
  readonly ends: readonly number[];
  readonly sizeByPriority: readonly number[];
}

interface ClassList {
  readonly ends: readonly number[];
  readonly size: number;
}

/** The position in `links` of each list's first neighbour. */
const QUEUE_LINKS = 0;
const CLASS_LINKS = 2;
const EMPTY_QUEUE_LIST: QueueList = { ends: [0, 0], sizeByPriority: new Array(PRIORITY.highest + 1).fill(0) };
const EMPTY_CLASS_LIST: ClassList = { ends: [0, 0], size: 0 };
const ENDS = list(u53, 2);

export class FinishedLists {
  readonly #jobs: PagedIndex<JobKey, LinkedJob>;
  readonly #queueLists: Readonly<Record<FinishedState, Table<string, QueueList>>>;
  readonly #classLists: PagedIndex<RetentionClass, ClassList>;
  readonly #segments: Readonly<Record<FinishedState, ListSegments>>;

  constructor(tables: Tables) {
    this.#jobs = openPagedV5(tables, 'queues.finished', tupleKey('string', 'number'), {
      ...recordRow({
        state: oneOf('completed', 'dead'),
        countCode: u53,
        age_ms: u53,
        sequence: u53,
        finishedAt: u53,
        priority: u32,
        links: list(u53, 4),
      }),
      since: 6,
      bytesOf: ([queue]) => 180 + queue.length,
    });
    const row = {
      ...recordRow({ ends: ENDS, sizeByPriority: list(u53, PRIORITY.highest + 1) }),
      since: 6,
      isSummary: true,
    };
    this.#queueLists = {
      completed: tables.open('queues.finished.completed', stringKey, row),
      dead: tables.open('queues.finished.dead', stringKey, row),
    };
    this.#classLists = openPagedV5(tables, 'queues.finished.classes', tupleKey(...CLASS_KEY_ELEMENTS), {
      ...recordRow({ ends: ENDS, size: u53 }),
      since: 6,
      bytesOf: ([queue]) => 120 + queue.length,
    });
    this.#segments = {
      completed: new ListSegments(tables, 'queues.finished.completed.segments'),
      dead: new ListSegments(tables, 'queues.finished.dead.segments'),
    };
  }

  get(queue: string, id: number): FinishedJob | undefined {
    return this.#jobs.size === 0 ? undefined : this.#jobs.get([queue, id]);
  }

  /** The queues that have jobs in this state. */
  queuesWith(state: FinishedState): Pick<Table<string, unknown>, 'size' | 'scan' | 'get'> {
    return this.#queueLists[state];
  }

  countOf(queue: string, state: FinishedState, priority?: number): number {
    const { sizeByPriority } = this.#queueLists[state].get(queue) ?? EMPTY_QUEUE_LIST;
    return priority === undefined ? sizeByPriority.reduce((a, b) => a + b) : (sizeByPriority[priority] ?? 0);
  }

  /** Returns the ID of the queue's oldest or newest job in this state, or 0. */
  idAt(queue: string, state: FinishedState, end: ListEnd): number {
    return this.#queueLists[state].get(queue)?.ends[end] ?? 0;
  }

  /** Returns the ID of the next older or newer job of the same queue and state, or 0. */
  neighbourOf(queue: string, id: number, direction: ListEnd): number {
    return this.#jobs.get([queue, id])?.links[QUEUE_LINKS + direction] ?? 0;
  }

  /**
   * Finds a job among the first `count` jobs from one end of a list, as far from that end as is possible without following
   * links. Returns its ID and the number of jobs up to and including it, or undefined.
   */
  seek(queue: string, state: FinishedState, end: ListEnd, count: number): [id: number, count: number] | undefined {
    const size = this.countOf(queue, state);
    let found: [id: number, count: number] | undefined;
    for (const [id, olderCount] of this.#segments[state].landmarksOf(queue)) {
      if (end === NEWEST && size - olderCount <= count) return [id, size - olderCount];
      if (end === OLDEST && olderCount >= count) break;
      if (end === OLDEST) found = [id, olderCount + 1];
    }
    return found;
  }

  summaryOf(retentionClass: RetentionClass): { readonly oldestId: number; readonly size: number } {
    const { ends, size } = this.#classLists.get(retentionClass) ?? EMPTY_CLASS_LIST;
    return { oldestId: ends[OLDEST] as number, size };
  }

  add(queue: string, id: number, job: FinishedJob, end: ListEnd): void {
    const links = [0, 0, 0, 0];
    this.#changeLists(queue, job, 1, (ends, offset) => {
      const neighbour = ends[end] as number;
      if (neighbour === 0) return [id, id];
      links[offset + 1 - end] = neighbour;
      return ends.with(end, id);
    });
    this.#relinkNeighbours(queue, links, end === NEWEST ? OLDEST : NEWEST, [id, id, id, id]);
    this.#jobs.put([queue, id], withLinks(job, links), true);
    if (end === OLDEST) this.#segments[job.state].onOldestAdded(queue);
    else this.#segments[job.state].onNewestAdded(queue, id, job.sequence, this.countOf(queue, job.state));
  }

  /** Returns the removed job, or undefined if it is in no list. */
  remove(queue: string, id: number): FinishedJob | undefined {
    const job = this.#jobs.size === 0 ? undefined : this.#jobs.get([queue, id]);
    if (job === undefined) return undefined;
    this.#jobs.delete([queue, id], job);
    this.#relinkNeighbours(queue, job.links, OLDEST, job.links);
    this.#relinkNeighbours(queue, job.links, NEWEST, job.links);
    this.#changeLists(queue, job, -1, (ends, offset) => {
      const older = job.links[offset + OLDEST] as number;
      const newer = job.links[offset + NEWEST] as number;
      return [older === 0 ? newer : (ends[OLDEST] as number), newer === 0 ? older : (ends[NEWEST] as number)];
    });
    const olderId = job.links[QUEUE_LINKS + OLDEST] as number;
    this.#segments[job.state].onRemoved(queue, id, job.sequence, olderId, this.countOf(queue, job.state));
    return job;
  }

  /** `relink` is called for each of the job's two lists, and returns that list's new ends. */
  #changeLists(
    queue: string,
    job: FinishedJob,
    delta: 1 | -1,
    relink: (ends: readonly number[], linksOffset: number) => readonly number[],
  ): void {
    const queueLists = this.#queueLists[job.state];
    const { ends, sizeByPriority } = queueLists.get(queue) ?? EMPTY_QUEUE_LIST;
    const queueEnds = relink(ends, QUEUE_LINKS);
    const sizes = sizeByPriority.with(job.priority, (sizeByPriority[job.priority] as number) + delta);
    if (queueEnds[OLDEST] === 0) queueLists.delete(queue);
    else queueLists.put(queue, { ends: queueEnds, sizeByPriority: sizes });

    const key = classOf(queue, job);
    const classList = this.#classLists.get(key) ?? EMPTY_CLASS_LIST;
    const size = classList.size + delta;
    const classEnds = relink(classList.ends, CLASS_LINKS);
    if (size === 0) this.#classLists.delete(key);
    else this.#classLists.put(key, { ends: classEnds, size }, classList.size === 0);
  }

  /**
   * Makes a job's neighbours on one `side` link back to `targets`, which has the layout of `links`. Both lists usually
   * have the same neighbour, whose row is then written once.
   */
  #relinkNeighbours(queue: string, links: readonly number[], side: ListEnd, targets: readonly number[]): void {
    const inQueue = links[QUEUE_LINKS + side] as number;
    const inClass = links[CLASS_LINKS + side] as number;
    const back = 1 - side;
    for (const id of inQueue === inClass ? [inQueue] : [inQueue, inClass]) {
      if (id === 0) continue;
      const key: JobKey = [queue, id];
      const job = this.#jobs.get(key) as LinkedJob;
      const changed = job.links.slice();
      if (id === inQueue) changed[QUEUE_LINKS + back] = targets[QUEUE_LINKS + back] as number;
      if (id === inClass) changed[CLASS_LINKS + back] = targets[CLASS_LINKS + back] as number;
      this.#jobs.put(key, withLinks(job, changed));
    }
  }
}

/** Names each field, because a spread is several times slower. */
function withLinks(job: FinishedJob, links: readonly number[]): LinkedJob {
  const { state, countCode, age_ms, sequence, finishedAt, priority } = job;
  return { state, countCode, age_ms, sequence, finishedAt, priority, links };
}

export function classOf(queue: string, { state, countCode, age_ms }: FinishedJob): RetentionClass {
  return [queue, state, countCode, age_ms];
}
