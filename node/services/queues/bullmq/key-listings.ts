/**
 * Lists the cache keys of a BullMQ queue. Backends of 0.4.0 write schedulers as plain keys, so their order by time is not
 * stored: a replica sorts a queue's schedulers in memory when it first lists them, and then follows the writes of keys.
 */
import { unescapeText } from '../../../../protocol/encoding/key-encoding.js';
import type { FieldsOf } from '../../../../protocol/schema/operations.js';
import { bullMQKeyOf } from '../../../../protocol/schema/services/queues/bullmq-format.js';
import { QUEUE_SERVICE } from '../../../../protocol/schema/services/queues/queues.js';
import { isFencedRead, listInSteps } from '../../../engine/listing-steps.js';
import { fillPage, ResponsePage } from '../../../engine/paging.js';
import { encodeResult, type Instant, type OutcomeOf, rejection } from '../../../engine/service.js';
import { MemoryIndex } from '../../../engine/tables/table.js';
import { compareStrings } from '../../../engine/tables/table-keys.js';
import { BYTES_PER_ROW } from '../../../engine/tables/work-budget.js';
import { type DirectKeys, tryDecode } from '../../transactions/direct-keys.js';
import { toCount } from './stored-jobs.js';

/** `suffix` is the end of the scheduler's key: its escaped or hashed id. */
type Run = readonly [suffix: string, time: number];

const PAGE_MAX = QUEUE_SERVICE.limits.messages_per_command_max.value;
/** Each value can need a read of the state store. */
const VALUES_PER_STEP = 250;
const SCHEDULER_INFIX = bullMQKeyOf('', 'scheduler');

const compareRuns = (a: Run, b: Run) =>
  a[1] - b[1] || compareStrings(unescapeText(a[0]), unescapeText(b[0])) || compareStrings(a[0], b[0]);

class SchedulerOrder {
  readonly runs = new MemoryIndex<Run, Run>(compareRuns);
  /** The last key that has been loaded, or undefined once all are. */
  loadedUpTo: string | undefined = '';
  readonly #runBySuffix = new Map<string, Run>();

  update(suffix: string, value: Buffer | null): void {
    const previous = this.#runBySuffix.get(suffix);
    if (previous !== undefined) this.runs.delete(previous);
    this.#runBySuffix.delete(suffix);
    if (value === null) return;
    const run: Run = [suffix, toCount(Object(tryDecode(value)).next)];
    this.#runBySuffix.set(suffix, run);
    this.runs.put(run, run);
  }
}

export class KeyListings {
  readonly #keys: DirectKeys;
  /** Only queues with schedulers stay here, so the shard's limit of keys bounds the memory. */
  readonly #orderByQueue = new Map<string, SchedulerOrder>();

  constructor(keys: DirectKeys) {
    this.#keys = keys;
    keys.onWritten((key) => this.#onWritten(key));
  }

  listValues(queue: string, { kind, cursor: after }: FieldsOf<'bullmq.values'>): OutcomeOf<'bullmq.values'> {
    const prefix = bullMQKeyOf(queue, kind);
    const page = new ResponsePage<Buffer>(VALUES_PER_STEP);
    let [last, examined] = [after, 0];
    for (const [key, value] of this.#keys.scan(prefix, after)) {
      if (examined++ === VALUES_PER_STEP || (value !== null && !page.add(value)))
        return encodeResult([page.rows, last]);
      last = key;
    }
    return encodeResult([page.rows, '']);
  }

  listSchedulers(
    queue: string,
    { offset, most, reverse }: FieldsOf<'bullmq.schedulers'>,
    now: Instant,
  ): OutcomeOf<'bullmq.schedulers'> {
    // Replicas have loaded different queues, so they would not agree on what fits into one log entry.
    if (isFencedRead(now))
      return rejection('INVALID', 'cannot list job schedulers with a fencing token: omit the token');
    return listInSteps(now, VALUES_PER_STEP, (rows_max) => {
      const runs = this.#load(queue, rows_max)?.runs;
      if (runs === undefined) return undefined;
      const end = offset + Math.min(most, PAGE_MAX);
      const rows = reverse ? runs.slice(runs.size - end, runs.size - offset).reverse() : runs.slice(offset, end);
      return encodeResult([runs.size, fillPage(rows, PAGE_MAX).rows]);
    });
  }

  /** Returns undefined if further steps must follow. */
  #load(queue: string, rows_max: number): SchedulerOrder | undefined {
    const order = this.#orderByQueue.get(queue) ?? new SchedulerOrder();
    if (order.loadedUpTo === undefined) return order;
    this.#orderByQueue.set(queue, order);
    const prefix = queue + SCHEDULER_INFIX;
    let rows = 0;
    for (const [key, value] of this.#keys.scan(prefix, order.loadedUpTo)) {
      order.update(key.slice(prefix.length), value);
      order.loadedUpTo = key;
      rows += 1 + (value?.length ?? 0) / BYTES_PER_ROW;
      if (rows >= rows_max) return undefined;
    }
    order.loadedUpTo = undefined;
    if (order.runs.size === 0) this.#orderByQueue.delete(queue);
    return order;
  }

  #onWritten(key: string): void {
    if (this.#orderByQueue.size === 0) return;
    // A queue's prefix and a scheduler's id can both contain the infix.
    for (let i = key.indexOf(SCHEDULER_INFIX); i >= 0; i = key.indexOf(SCHEDULER_INFIX, i + 1)) {
      const queue = key.slice(0, i);
      const order = this.#orderByQueue.get(queue);
      order?.update(key.slice(i + SCHEDULER_INFIX.length), this.#keys.encodedValueOf(key));
      if (order?.runs.size === 0) this.#orderByQueue.delete(queue);
    }
  }
}
