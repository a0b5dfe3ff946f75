/**
 * Stores one failure per job, within the shard's limits on errors and stack traces. At a limit, a new failure displaces
 * the first one of the queue that stores the most. A failure of that queue itself is omitted.
 */
import { text, u53 } from '../../../../protocol/encoding/fields.js';
import { QUEUE_SERVICE } from '../../../../protocol/schema/services/queues/queues.js';
import type { PagedIndex, PagedRowCodec } from '../../../engine/tables/paged-table.js';
import { openPagedV5 } from '../../../engine/tables/paged-v5.js';
import { numberRow, recordRow } from '../../../engine/tables/stored-table.js';
import { tupleKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import { FirstJobs } from '../core/first-jobs.js';
import type { JobKey } from '../core/job-feature.js';
import type { QueueLimits } from '../core/limits.js';
import { type QueueTotal, QueueTotals } from '../core/queue-totals.js';
import { UsageRanking } from '../core/usage-ranking.js';

interface FailureRow {
  readonly failedAt: number;
  readonly reason: string;
  readonly stack: string;
}

const { reason_length_max, stack_length_max } = QUEUE_SERVICE.limits;
const JOB_KEY = tupleKey('string', 'number');
const FAILURE_ROW: PagedRowCodec<JobKey, FailureRow> = {
  ...recordRow({ failedAt: u53, reason: text(reason_length_max.value), stack: text(stack_length_max.value) }),
  since: 5,
  bytesOf: ([queue], { reason, stack }) => queue.length + 2 * (reason.length + stack.length),
};

export class FailureTable {
  /** The amount is the number of stack traces. */
  readonly totals: QueueTotals<JobKey, FailureRow>;
  readonly #rows: PagedIndex<JobKey, FailureRow>;
  /** The jobs whose counted failure has a stack trace. */
  readonly #withStack: PagedIndex<JobKey, number>;
  readonly #firstRows: FirstJobs<FailureRow>;
  readonly #firstStacks: FirstJobs<number>;
  readonly #rankings: Readonly<Record<keyof QueueTotal, UsageRanking>> = {
    rows: new UsageRanking((queue) => this.totals.of(queue).rows),
    amount: new UsageRanking((queue) => this.totals.of(queue).amount),
  };
  readonly #limits: QueueLimits;

  constructor(tables: Tables, name: string, limits: QueueLimits) {
    this.#limits = limits;
    this.#rows = openPagedV5(tables, name, JOB_KEY, FAILURE_ROW);
    this.#withStack = openPagedV5(tables, `${name}.stacks`, JOB_KEY, {
      ...numberRow,
      since: 8,
      bytesOf: ([queue]) => queue.length,
    });
    this.#firstRows = new FirstJobs(this.#rows);
    this.#firstStacks = new FirstJobs(this.#withStack);
    this.totals = new QueueTotals(tables, name, {
      rows: this.#rows,
      key: JOB_KEY,
      amountOf: ({ stack }) => (stack === '' ? 0 : 1),
      onCounted: (key, previous, row) => {
        if (previous?.stack) this.#withStack.delete(key, 0);
        if (row?.stack) this.#withStack.put(key, 0, true);
      },
    });
    for (const { invalidate } of Object.values(this.#rankings)) this.totals.observe(invalidate);
  }

  get size(): number {
    return this.#rows.size;
  }

  get(key: JobKey): FailureRow | undefined {
    return this.size === 0 ? undefined : this.#rows.get(key);
  }

  /** The job must have no failure yet. Omits the stack trace, or the whole failure, if there is no space for it. */
  add(key: JobKey, failure: FailureRow): void {
    const [queue] = key;
    const stack = failure.stack !== '' && this.#reserveStack(queue) ? failure.stack : '';
    if ((failure.reason !== '' || stack !== '') && this.#reserveRow(queue)) this.put(key, { ...failure, stack });
  }

  /** Ignores the limits. */
  put(key: JobKey, failure: FailureRow): void {
    const previous = this.get(key);
    this.#rows.put(key, failure, previous === undefined);
    this.totals.count(key, previous, failure);
  }

  delete(key: JobKey): void {
    const previous = this.get(key);
    if (previous === undefined) return;
    this.#rows.delete(key, previous);
    this.totals.count(key, previous, undefined);
  }

  #reserveRow(queue: string): boolean {
    if (this.size < this.#limits.reasons_max) return true;
    const displaced = this.#findDisplaced(queue, 'rows', this.#firstRows);
    if (displaced !== undefined) this.delete(displaced);
    return displaced !== undefined;
  }

  #reserveStack(queue: string): boolean {
    if ((this.totals.isComplete ? this.#withStack.size : this.size) < this.#limits.stacks_max) return true;
    const displaced = this.#findDisplaced(queue, 'amount', this.#firstStacks);
    if (displaced !== undefined) this.put(displaced, { ...(this.get(displaced) as FailureRow), stack: '' });
    return displaced !== undefined;
  }

  /** Two queues that differ by 1 would only exchange their places. */
  #findDisplaced(queue: string, measure: keyof QueueTotal, firstJobs: Pick<FirstJobs<0>, 'of'>): JobKey | undefined {
    const largest = this.totals.isComplete ? this.#rankings[measure].largest() : undefined;
    if (largest === undefined || this.totals.of(largest)[measure] <= this.totals.of(queue)[measure] + 1)
      return undefined;
    return [largest, firstJobs.of(largest) as number];
  }
}
