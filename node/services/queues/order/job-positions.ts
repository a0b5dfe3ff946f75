/**
 * Orders jobs independently of their IDs. An ordinary job has no row, and the position (level, its ID, 0). Any other job
 * is hidden from the order of the message pages, and is in an index while it is ready or delayed.
 *
 * Levels run in ascending order: 0 to 9 are the priorities 9 to 0, and higher levels subdivide priority 0.
 */
import { orNull, u32, u53 } from '../../../../protocol/encoding/fields.js';
import { PRIORITY } from '../../../../protocol/schema/services/queues/queue-model.js';
import type { Outcome, Rejection } from '../../../engine/service.js';
import { numberRow, recordRow } from '../../../engine/tables/stored-table.js';
import type { Table } from '../../../engine/tables/table.js';
import { numberKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import type { LocatedMessage, MessageLocation } from '../../messages/backlog.js';
import type { MessageQueue } from '../../messages/message-queue.js';
import type { MessageStore } from '../../messages/message-store.js';
import { STATES } from '../../messages/state-bits.js';
import type { AddOptions, JobFeature, JobKey, RequeueCause } from '../core/job-feature.js';
import type { JobRowCodec, JobTable, JobTables } from '../core/job-table.js';
import type { JobPosition } from './position-index.js';
import { comparePositions, DELAYED_LEVEL, POSITION_FIELD, PositionIndex } from './position-index.js';

export type QueueEnd = 'front' | 'back';

/** The part of `MessageLifecycle` that positions use. */
interface PositionHost {
  readonly messages: MessageStore;
  readonly jobTables: JobTables;
  readonly ids: { last(queue: string): number };
  readonly settings: { get(queue: string): { readonly reposition: boolean } };
  readonly partitions: { partitionOf(queue: string, id: number): string | undefined };
  locate(queue: string, id: number): MessageLocation | undefined;
}

interface Placement {
  /** By how much the job's level exceeds that of priority 0. */
  readonly rank: number;
  readonly anchor: number;
  readonly counter: number;
  readonly indexedAs: JobPosition | null;
}

const PLACEMENT_ROW: JobRowCodec<Placement> = {
  ...recordRow({ rank: u32, anchor: u53, counter: u53, indexedAs: orNull<JobPosition>(POSITION_FIELD) }),
  sizeOf: () => 64,
  isDense: true,
};

export const priorityOfLevel = (level: number) => Math.max(PRIORITY.lowest, PRIORITY.highest - level);
export const startOfLevel = (level: number): JobPosition => [level, 0, 0, 0];

export class JobPositions implements JobFeature {
  readonly index: PositionIndex;
  readonly #host: PositionHost;
  readonly #placements: JobTable<Placement>;
  readonly #counter: Table<number, number>;
  /** The job whose transitions `moveBackAfter` is running. */
  #moving: JobKey | undefined;

  constructor(tables: Tables, host: PositionHost) {
    this.#host = host;
    this.index = new PositionIndex(tables);
    this.#placements = host.jobTables.open('queues.positions', PLACEMENT_ROW, { since: 7 });
    this.#counter = tables.open('queues.positions.counter', numberKey, { ...numberRow, since: 7, isSummary: true });
  }

  /** Returns the first ready job that has no partition. */
  firstReady(messages: MessageQueue): LocatedMessage | undefined {
    const ordinary = messages.firstReady();
    const first = this.#placements.hasRowsOf(messages.name) ? this.index.first(messages.name) : undefined;
    if (first === undefined || first[0] === DELAYED_LEVEL) return ordinary;
    const isBehind =
      ordinary !== undefined &&
      comparePositions([PRIORITY.highest - messages.priorityOf(ordinary), ordinary.id, 0, ordinary.id], first) < 0;
    return isBehind ? ordinary : messages.findMessage(first[3]);
  }

  /** Moves a job to one end of its level. A job with a partition keeps its position. */
  move(queue: string, id: number, end: QueueEnd): void {
    this.#update(queue, id, this.#nextAt(queue, end));
  }

  /**
   * Runs `change`, and moves the job to the back of its level without indexing the states in between. `change` must not
   * deliver jobs. If it returns an error response, it must have left the job unchanged.
   */
  moveBackAfter(queue: string, id: number, change: () => Outcome | undefined): Rejection | undefined {
    this.#moving = [queue, id];
    const outcome = change();
    this.#moving = undefined;
    if (outcome?.form === 'rejection') return outcome;
    this.move(queue, id, 'back');
    return undefined;
  }

  /** Gives a job a row, because a queue without any rows in job tables does not report its transitions. */
  track(queue: string, id: number): void {
    if (!this.#host.jobTables.hasRowsOf(queue)) this.#update(queue, id, {});
  }

  /** The caller must have given the job the priority of this level. */
  setLevel(queue: string, id: number, level: number): void {
    const rank = Math.max(0, level - PRIORITY.highest);
    if (rank !== (this.#placements.get(queue, id)?.rank ?? 0)) this.#update(queue, id, { rank });
  }

  /** `ordinal` orders the jobs that were moved behind the same `anchor`, or with the anchor 0 to the front. */
  placeOf(queue: string, id: number): [rank: number, anchor: number, ordinal: number] | undefined {
    const { rank = 0, anchor, counter = 0 } = this.#placements.get(queue, id) ?? {};
    return anchor === undefined
      ? undefined
      : [rank, anchor, anchor === 0 ? Number.MAX_SAFE_INTEGER - counter : counter];
  }

  /** Reverses `placeOf` for a job from a backup, which can be a completed one. Later moves go beyond this place. */
  restore(queue: string, id: number, rank: number, anchor: number, ordinal: number): void {
    if (ordinal > (this.#counter.get(0) ?? 0)) this.#counter.put(0, ordinal);
    const counter = anchor === 0 ? Number.MAX_SAFE_INTEGER - ordinal : ordinal;
    if (this.#host.locate(queue, id)) this.#update(queue, id, { rank, anchor, counter });
    else this.#placements.put(queue, id, { rank, anchor, counter, indexedAs: null });
  }

  /** Returns the number of ready jobs of a level. */
  countOf(queue: string, level: number): number {
    if (level > PRIORITY.highest) return this.index.count(queue, startOfLevel(level), startOfLevel(level + 1));
    const count = this.#host.messages.find(queue)?.backlogOf(priorityOfLevel(level))?.readyCount ?? 0;
    return level < PRIORITY.highest
      ? count
      : count - this.index.count(queue, startOfLevel(level + 1), startOfLevel(DELAYED_LEVEL));
  }

  onAdded(queue: string, id: number, { delay_ms, partition }: AddOptions): void {
    // A throttled message group can have delayed the job before it joined its partition.
    if (partition !== undefined) this.onDeleted(queue, id);
    else if (delay_ms && this.#host.settings.get(queue).reposition) this.#update(queue, id, {});
  }

  onStateChanged(queue: string, { id, page, slot }: MessageLocation): void {
    if (this.#moving?.[1] === id && this.#moving[0] === queue) return;
    const placement = this.#placements.get(queue, id);
    const state = page.effectiveStateAt(slot);
    if (placement === undefined && !(state === STATES.delayed && this.#host.settings.get(queue).reposition)) return;
    const isDue = state === STATES.ready && placement?.indexedAs?.[0] === DELAYED_LEVEL;
    this.#update(queue, id, isDue ? this.#nextAt(queue, 'back') : {});
  }

  onRequeued(queue: string, id: number, cause: RequeueCause): void {
    if (cause === 'failed' && this.#host.settings.get(queue).reposition) this.move(queue, id, 'front');
  }

  onCompleted(queue: string, id: number): void {
    this.onDeleted(queue, id);
  }

  onDeleted(queue: string, id: number): void {
    const placement = this.#placements.get(queue, id);
    if (!placement?.indexedAs) return;
    this.index.delete(queue, placement.indexedAs);
    this.#placements.put(queue, id, { ...placement, indexedAs: null });
  }

  #nextAt(queue: string, end: QueueEnd): Partial<Placement> {
    const counter = (this.#counter.get(0) ?? 0) + 1;
    this.#counter.put(0, counter);
    return end === 'back'
      ? { anchor: this.#host.ids.last(queue), counter }
      : { anchor: 0, counter: Number.MAX_SAFE_INTEGER - counter };
  }

  #update(queue: string, id: number, change: Partial<Placement>): void {
    const location = this.#host.locate(queue, id);
    if (location === undefined || this.#host.partitions.partitionOf(queue, id) !== undefined) return;
    const previous = this.#placements.get(queue, id);
    const { rank = previous?.rank ?? 0, anchor = previous?.anchor ?? id, counter = previous?.counter ?? 0 } = change;
    const priority = this.#host.messages.getOrCreate(queue).priorityOf(location);
    const state = location.page.effectiveStateAt(location.slot);
    let indexedAs: JobPosition | null = null;
    if (state === STATES.delayed) indexedAs = [DELAYED_LEVEL, location.page.dueAt(location.slot), 0, id];
    if (state === STATES.ready)
      indexedAs = [PRIORITY.highest - priority + (priority === PRIORITY.lowest ? rank : 0), anchor, counter, id];
    location.backlog.markPartitioned(location);
    if (previous?.indexedAs) this.index.delete(queue, previous.indexedAs);
    if (indexedAs !== null) this.index.add(queue, indexedAs);
    this.#placements.put(queue, id, { rank, anchor, counter, indexedAs }, previous === undefined);
  }
}
