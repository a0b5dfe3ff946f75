/** What was set for queues. Of a queue for which nothing was, nothing is kept. */
import type { Held } from '../../../protocol/fields.js';
import type { ArgumentOf } from '../../../protocol/operations.js';
import { QUEUE_DEFAULTS, QUEUE_SETTINGS, QUEUES } from '../../../protocol/services/queues.js';
import { stringKey } from '../keys.js';
import { type Outcome, refusal } from '../machine.js';
import { FAILURES_MAX } from '../messages/states.js';
import { plainRow } from '../stored-table.js';
import type { Table } from '../table.js';
import type { Tables } from '../tables.js';

/** [concurrency, max_deliver, visibility_ms, dedup_window_ms, paused]. */
export type Settings = Held<typeof QUEUE_SETTINGS>;

const DEFAULTS: Settings = [
  QUEUE_DEFAULTS.concurrency,
  QUEUE_DEFAULTS.max_deliver,
  QUEUE_DEFAULTS.visibility_ms,
  QUEUE_DEFAULTS.dedup_window_ms,
  QUEUE_DEFAULTS.paused,
];
const VISIBILITY_MS_MAX = QUEUES.limits.visibility_ms_max.value;

/** The settings of the queues of a shard. */
export class QueueSettings {
  private readonly table: Table<string, Settings>;
  readonly queues_max: number;

  constructor(tables: Tables, queues_max: number) {
    this.table = tables.open('queues.settings', stringKey, { ...plainRow(QUEUE_SETTINGS), since: 3 });
    this.queues_max = queues_max;
  }

  of(queue: string): Settings {
    return this.table.size === 0 ? DEFAULTS : (this.table.get(queue) ?? DEFAULTS);
  }

  /** Queues with settings of their own, by name. */
  *names(): IterableIterator<string> {
    for (const [queue] of this.table.scan()) yield queue;
  }

  /** Changes what is not null: why not, or undefined. */
  change(queue: string, given: ArgumentOf<'queue.set'>): Outcome | undefined {
    const before = this.of(queue);
    const after = before.map((value, i) => given[i] ?? value) as unknown as Settings;
    const [, max_deliver, visibility_ms] = after;
    if (max_deliver > FAILURES_MAX) return refusal('INVALID', `max_deliver must be at most ${FAILURES_MAX}`);
    if (visibility_ms === 0 || visibility_ms > VISIBILITY_MS_MAX) return BAD_VISIBILITY;
    if (after.every((value, i) => value === DEFAULTS[i])) {
      this.table.delete(queue);
      return undefined;
    }
    if (before === DEFAULTS && this.table.size >= this.queues_max)
      return refusal(
        'QUEUE_LIMIT',
        `limit reached: at most ${this.queues_max} queues per shard can have custom settings`,
      );
    this.table.put(queue, after);
    return undefined;
  }
}

/** Nobody may have a message for that long. */
export const BAD_VISIBILITY = refusal(
  'INVALID',
  `the visibility timeout must be 1 ms to ${VISIBILITY_MS_MAX / 3_600_000} hours`,
);
