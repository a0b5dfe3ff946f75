/**
 * Records the events that only queues with the setting `lifecycle_events` have. A job can pass through several states
 * within one command, such as a parent that is ready until its first child is added. The events `ready`, `delayed` and
 * `drained` are therefore recorded after the command, or before the job's next event, from the state at that time.
 */
import { encode } from '../../../../protocol/encoding/codec.js';
import type { JobEventKind } from '../../../../protocol/schema/services/queues/queue-model.js';
import { EntryBudget, TIMERS_PER_ENTRY_MAX } from '../../../engine/entry-budget.js';
import type { Instant } from '../../../engine/service.js';
import { numberRow } from '../../../engine/tables/stored-table.js';
import type { Table } from '../../../engine/tables/table.js';
import { tupleKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import type { MessageLocation } from '../../messages/backlog.js';
import { BLOCKED_STATE, STATES } from '../../messages/state-bits.js';
import type { JobFeature, JobKey } from '../core/job-feature.js';
import { STATE_MASKS, stateNameAt } from '../core/state-names.js';

/** The part of `MessageLifecycle` that these events use. */
interface LifecycleEventHost {
  readonly settings: { get(queue: string): { readonly lifecycle_events: boolean; readonly reposition: boolean } };
  readonly events: { record(queue: string, id: number, event: JobEventKind, value: Buffer | null, at: Instant): void };
  locate(queue: string, id: number): MessageLocation | undefined;
  countInStates(queue: string, stateMask: number): number;
}

/** Takes the place of a job ID for a queue that may be drained. It sorts after all jobs. */
export const WHOLE_QUEUE = Number.MAX_SAFE_INTEGER;

/** Stands for a retained completed job, which has no stored state. */
export const COMPLETED_STATE = BLOCKED_STATE + 1;
const STATE_NAMES: Readonly<Record<number, string>> = {
  [STATES.taken]: 'taken',
  [STATES.delayed]: 'delayed',
  [STATES.dead]: 'dead',
  [BLOCKED_STATE]: 'blocked',
  [COMPLETED_STATE]: 'completed',
};

export class LifecycleEvents implements JobFeature {
  readonly #host: LifecycleEventHost;
  /** The jobs whose new state has no event yet. They are stored, because a purge can change more than an entry records. */
  readonly #unreported: Table<JobKey, number>;
  readonly #budget = new EntryBudget(2 * TIMERS_PER_ENTRY_MAX);

  constructor(tables: Tables, host: LifecycleEventHost) {
    this.#host = host;
    this.#unreported = tables.open('queues.events.unreported', tupleKey('string', 'number'), {
      ...numberRow,
      since: 6,
    });
  }

  /** Records an event, if the queue has the setting. An event of the whole queue has the ID 0. */
  record(queue: string, id: number, event: 'added' | 'taken' | 'paused' | 'resumed', at: Instant): void {
    if (this.#isEnabled(queue)) this.#host.events.record(queue, id, event, null, at);
  }

  /** Call when a job has become ready or delayed. With the setting `reposition`, the event names its `previous` state. */
  onWaiting(queue: string, id: number, previous = 0): void {
    if (!this.#isEnabled(queue)) return;
    const state = previous in STATE_NAMES ? previous : (this.#unreported.get([queue, id]) ?? 0);
    this.#unreported.put([queue, id], this.#host.settings.get(queue).reposition ? state : 0);
  }

  /** Call when a job has completed or has become a dead letter. */
  onFinished(queue: string): void {
    this.onWaiting(queue, WHOLE_QUEUE);
  }

  /** Call before a job is deleted whose last state needs no event, or with `WHOLE_QUEUE` to omit `drained`. */
  forget(queue: string, id: number): void {
    if (this.#unreported.size > 0) this.#unreported.delete([queue, id]);
  }

  /** Records the job's state now, if it has no event yet. */
  flush(queue: string, id: number, at: Instant): void {
    const previous = this.#unreported.size === 0 ? undefined : this.#unreported.get([queue, id]);
    if (previous === undefined) return;
    this.#unreported.delete([queue, id]);
    const host = this.#host;
    if (id === WHOLE_QUEUE) {
      if (host.countInStates(queue, STATE_MASKS.ready | STATE_MASKS.taken) === 0)
        host.events.record(queue, 0, 'drained', null, at);
      return;
    }
    const location = host.locate(queue, id);
    const state = location && stateNameAt(location);
    if (state === 'ready')
      host.events.record(queue, id, 'ready', previous === 0 ? null : encode(STATE_NAMES[previous]), at);
    else if (state === 'delayed' && location !== undefined)
      host.events.record(queue, id, 'delayed', encode(Math.max(0, location.page.dueAt(location.slot) - at.date)), at);
  }

  deadline(): number {
    return this.#unreported.size > 0 ? 0 : Number.POSITIVE_INFINITY;
  }

  advance(at: Instant): void {
    while (this.#unreported.size > 0 && this.#budget.isAvailable(at)) {
      const [[queue, id]] = this.#unreported.first() as [JobKey, number];
      this.#budget.spend(1);
      this.flush(queue, id, at);
    }
  }

  afterCommand(at: Instant): void {
    this.advance(at);
  }

  #isEnabled(queue: string): boolean {
    return this.#host.settings.get(queue).lifecycle_events;
  }
}
