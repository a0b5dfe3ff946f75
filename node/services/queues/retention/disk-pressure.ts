/**
 * What the queues of a shard do while disks lack space: they postpone schedules, limit or stop deliveries, and drop
 * history. A state machine cannot measure a disk, so the leader logs its decisions in `pressure` entries.
 */
import { orNull, text, u32, u53 } from '../../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../../protocol/limits.js';
import { hasBudget } from '../../../engine/entry-budget.js';
import type { PressureDecision } from '../../../engine/log-entries.js';
import type { Effects, Instant, Position } from '../../../engine/service.js';
import { numberRow, recordRow } from '../../../engine/tables/stored-table.js';
import type { Table } from '../../../engine/tables/table.js';
import { compareStrings, numberKey, stringKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import type { JobFeature, ServeWaiters } from '../core/job-feature.js';
import { STATE_MASKS } from '../core/state-names.js';

interface PressureState extends PressureDecision {
  /** The estimated size of all history that the shard has ever dropped for lack of disk space. */
  readonly droppedBytes: number;
  /** After `jobs_max` has risen, the last queue whose waiters were served. Later queues deliver nothing yet. */
  readonly servedQueue: string | null;
}

/** The part of `MessageLifecycle` that this class uses. */
interface PressureHost {
  readonly retention: { isEnabled(queue: string): boolean };
  countInStates(queue: string, stateMask: number): number;
}

const STATE_KEY = 0;
const NO_PRESSURE: PressureState = { jobs_max: null, dropTarget: 0, droppedBytes: 0, servedQueue: null };
const STATE_ROW = recordRow({
  jobs_max: orNull(u32),
  dropTarget: u53,
  droppedBytes: u53,
  servedQueue: orNull(text(LIMITS.name_length_max)),
});

export class DiskPressure implements JobFeature {
  state = NO_PRESSURE;
  readonly #table: Table<number, PressureState>;
  /** The queues in which a job has left data behind since deliveries stopped. Other plain queues only free space. */
  readonly #growingQueues: Table<string, number>;
  readonly #host: PressureHost;
  readonly #waitingQueues: () => Iterable<string>;

  constructor(tables: Tables, host: PressureHost, waitingQueues: () => Iterable<string>) {
    this.#host = host;
    this.#waitingQueues = waitingQueues;
    this.#table = tables.open('queues.pressure', numberKey, { ...STATE_ROW, since: 7 });
    this.#table.observe((_, __, state = NO_PRESSURE) => {
      this.state = state;
    });
    this.#growingQueues = tables.open('queues.pressure.growing', stringKey, { ...numberRow, since: 7 });
  }

  /** True while the leader refuses new jobs, so that timers must add none either. */
  get isRefusing(): boolean {
    return this.state.jobs_max !== null;
  }

  get isStopped(): boolean {
    return this.state.jobs_max === 0;
  }

  allowedDeliveries(queue: string): number {
    const { jobs_max, servedQueue } = this.state;
    if (jobs_max === null && servedQueue === null) return Number.POSITIVE_INFINITY;
    const isRetaining = this.#host.retention.isEnabled(queue);
    const isClosed = jobs_max === 0 || (servedQueue !== null && compareStrings(queue, servedQueue) > 0);
    if (isClosed && (isRetaining || this.#growingQueues.get(queue) !== undefined)) return 0;
    if (jobs_max === null || !isRetaining) return Number.POSITIVE_INFINITY;
    return jobs_max - this.#host.countInStates(queue, STATE_MASKS.taken);
  }

  apply({ jobs_max, dropTarget }: PressureDecision): void {
    const previous = this.state;
    const hasRisen = previous.jobs_max !== null && (jobs_max === null || jobs_max > previous.jobs_max);
    this.update({ jobs_max, dropTarget, servedQueue: hasRisen ? '' : previous.servedQueue });
  }

  update(change: Partial<PressureState>): void {
    this.#table.put(STATE_KEY, { ...this.state, ...change });
  }

  /** Call when a delivery ends and its job stays stored. */
  onJobKept(queue: string): void {
    if (this.isStopped) this.#growingQueues.put(queue, 0);
  }

  onCompleted(queue: string, _id: number, _result: Buffer | null, _at: Instant, isRetained: boolean): void {
    if (isRetained) this.onJobKept(queue);
  }

  deadline(): number {
    return this.state.servedQueue !== null || this.#hasOutdatedQueues ? 0 : Number.POSITIVE_INFINITY;
  }

  advance(at: Position, _effects: Effects, serveWaiters: ServeWaiters): void {
    const { servedQueue } = this.state;
    if (servedQueue !== null) {
      const unserved = [...this.#waitingQueues()].filter((queue) => compareStrings(queue, servedQueue) > 0);
      for (const [count, queue] of unserved.sort(compareStrings).entries()) {
        if (!hasBudget(at, count)) return;
        this.update({ servedQueue: queue });
        serveWaiters(queue);
      }
      this.update({ servedQueue: null });
    }
    for (let count = 0; this.#hasOutdatedQueues && hasBudget(at, count); count++) {
      const [queue] = this.#growingQueues.first() as [string, number];
      this.#growingQueues.delete(queue);
    }
  }

  get #hasOutdatedQueues(): boolean {
    return this.#growingQueues.size > 0 && !this.isStopped;
  }
}
