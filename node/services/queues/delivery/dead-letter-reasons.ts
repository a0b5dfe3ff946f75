/**
 * Stores the last failure of each dead letter, and of each job that is being retried. The two kinds have separate
 * tables and limits, so that the many retries of an outage cannot displace the errors of dead letters.
 */
import { text } from '../../../../protocol/encoding/fields.js';
import { QUEUE_SERVICE } from '../../../../protocol/schema/services/queues/queues.js';
import { RULES_V4 } from '../../../engine/rules.js';
import type { Instant } from '../../../engine/service.js';
import type { PagedRowCodec } from '../../../engine/tables/paged-table.js';
import { openPagedV5 } from '../../../engine/tables/paged-v5.js';
import { plainRow } from '../../../engine/tables/stored-table.js';
import type { SortedIndex } from '../../../engine/tables/table.js';
import { type TupleKey, tupleKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import { failuresOf, STATES, stateOf } from '../../messages/state-bits.js';
import type { JobFeature } from '../core/job-feature.js';
import type { QueueLimits } from '../core/limits.js';
import { FailureTable } from './failure-table.js';

export interface FailureDetails {
  readonly reason: string;
  readonly stack: string;
}

/** `fullReason` is for the job's event and its parent, if the reason is too long to be stored with the dead letter. */
export type FinalFailure = FailureDetails & { readonly fullReason?: string };

export interface StoredFailure extends FailureDetails {
  /** The `Instant.date` of the failure. Absent if the job became a dead letter before `RULES_V4`. */
  readonly failedAt?: number;
}

const MESSAGE_KEY = tupleKey('string', 'number');
type MessageKey = TupleKey<readonly ['string', 'number']>;

const { reason_length_max, stack_length_max } = QUEUE_SERVICE.limits;
/** The limits of release 0.2.0, which apply to the entries before `RULES_V4`. */
const LIMITS_V3 = { reasons_max: 10_000, stacks_max: 2000 };
/** Stored in place of a stack trace that the job's saved state already contains. */
const IN_SAVED_STATE = '\0saved';

function createTextRowCodec(length_max: number, since: number): PagedRowCodec<MessageKey, string> {
  return { ...plainRow(text(length_max)), since, bytesOf: ([queue], value) => queue.length + 2 * value.length };
}

export class DeadLetterReasons {
  /** Returns the stack trace in a job's saved state. `createFeatures` sets it, because it creates the saved states. */
  savedStackOf: (queue: string, id: number) => string | undefined = () => undefined;
  readonly #dead: FailureTable;
  readonly #retried: FailureTable;
  /** These two tables have the failures of jobs that became dead letters before `RULES_V4`. */
  readonly #reasonsV3: SortedIndex<MessageKey, string>;
  readonly #stacksV3: SortedIndex<MessageKey, string>;
  readonly #limits: QueueLimits;

  constructor(tables: Tables, limits: QueueLimits) {
    this.#dead = new FailureTable(tables, 'queues.dead_errors', limits);
    this.#retried = new FailureTable(tables, 'queues.retry_errors', limits);
    this.#reasonsV3 = openPagedV5(
      tables,
      'queues.reasons',
      MESSAGE_KEY,
      createTextRowCodec(reason_length_max.value, 3),
    );
    this.#stacksV3 = openPagedV5(tables, 'queues.stacks', MESSAGE_KEY, createTextRowCodec(stack_length_max.value, 4));
    this.#limits = limits;
  }

  get totals(): JobFeature[] {
    return [this.#dead.totals, this.#retried.totals];
  }

  /** Stores the failure of a dead letter, in place of any earlier failure of the job. */
  record(queue: string, id: number, details: FailureDetails, at: Instant): void {
    if (at.rulesVersion < RULES_V4) {
      this.#recordV3([queue, id], details);
      return;
    }
    this.remove(queue, id);
    const isSaved = details.stack !== '' && details.stack === this.savedStackOf(queue, id);
    const { reason, stack } = details;
    this.#dead.add([queue, id], { failedAt: at.date, reason, stack: isSaved ? IN_SAVED_STATE : stack });
  }

  /** Runs `changeState`. If the job's saved state then lacks the dead letter's stack trace, stores a copy of it. */
  preserveStack(queue: string, id: number, changeState: () => void): void {
    const failure = this.#dead.get([queue, id]);
    const stack = failure?.stack === IN_SAVED_STATE ? this.savedStackOf(queue, id) : undefined;
    changeState();
    if (failure !== undefined && stack !== undefined && stack !== this.savedStackOf(queue, id))
      this.#dead.put([queue, id], { ...failure, stack });
  }

  /** Stores the failure of a job that will be retried, in place of the job's previous failure. */
  recordRetry(queue: string, id: number, { reason, stack }: FailureDetails, at: Instant): void {
    if (at.rulesVersion < RULES_V4) return;
    this.#retried.delete([queue, id]);
    this.#retried.add([queue, id], { failedAt: at.date, reason, stack });
  }

  /** Returns the job's last failure, or undefined if no error was reported or the shard's limit was reached. */
  failureOf(queue: string, id: number): StoredFailure | undefined {
    const failure = this.#rowOf(queue, id);
    if (failure?.stack !== IN_SAVED_STATE) return failure;
    return { ...failure, stack: this.savedStackOf(queue, id) ?? failure.stack };
  }

  #rowOf(queue: string, id: number): StoredFailure | undefined {
    const failure = this.#dead.get([queue, id]) ?? this.#retried.get([queue, id]);
    if (failure !== undefined) return failure;
    const reason = getRow(this.#reasonsV3, queue, id) ?? '';
    const stack = getRow(this.#stacksV3, queue, id) ?? '';
    return reason === '' && stack === '' ? undefined : { reason, stack };
  }

  reasonOf(queue: string, id: number): string {
    return this.#rowOf(queue, id)?.reason ?? '';
  }

  stackOf(queue: string, id: number): string {
    return this.failureOf(queue, id)?.stack ?? '';
  }

  /** The number of stored failures of the kind that is closer to its limit. */
  get size(): number {
    return Math.max(this.#dead.size, this.#retried.size);
  }

  /** Call when a job's failure count is reset, or `onJobDeleted` would leave its failure behind. */
  remove(queue: string, id: number): void {
    this.#retried.delete([queue, id]);
    this.#dead.delete([queue, id]);
    deleteRow(this.#reasonsV3, queue, id);
    deleteRow(this.#stacksV3, queue, id);
  }

  /** Call when a job with the state bits `bits` is deleted. A job that has never failed costs no lookup. */
  onJobDeleted(queue: string, id: number, bits: number): void {
    if (stateOf(bits) === STATES.dead || failuresOf(bits) > 0) this.remove(queue, id);
  }

  #recordV3(key: MessageKey, { reason, stack }: FailureDetails): void {
    const reasons_max = Math.min(this.#limits.reasons_max, LIMITS_V3.reasons_max);
    const stacks_max = Math.min(this.#limits.stacks_max, LIMITS_V3.stacks_max);
    if (this.#stacksV3.size > 0) this.#stacksV3.delete(key);
    if (reason !== '' && this.#reasonsV3.size < reasons_max) this.#reasonsV3.put(key, reason);
    if (stack !== '' && this.#stacksV3.size < stacks_max) this.#stacksV3.put(key, stack);
  }
}

function getRow<Row>(table: SortedIndex<MessageKey, Row>, queue: string, id: number): Row | undefined {
  return table.size === 0 ? undefined : table.get([queue, id]);
}

function deleteRow<Row>(table: SortedIndex<MessageKey, Row>, queue: string, id: number): void {
  if (table.size > 0) table.delete([queue, id]);
}
