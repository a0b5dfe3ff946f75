/** Stores the failure reason and stack trace of each dead letter, for inspection. */
import { text } from '../../../protocol/encoding/fields.js';
import { QUEUE_SERVICE } from '../../../protocol/schema/services/queues.js';
import type { PagedRowCodec } from '../../engine/tables/paged-table.js';
import { openPagedV5 } from '../../engine/tables/paged-v5.js';
import { plainRow } from '../../engine/tables/stored-table.js';
import type { SortedIndex } from '../../engine/tables/table.js';
import { type TupleKey, tupleKey } from '../../engine/tables/table-keys.js';
import type { Tables } from '../../engine/tables/tables.js';
import type { QueueLimits } from './limits.js';

export interface FailureDetails {
  readonly reason: string;
  readonly stack: string;
}

const MESSAGE_KEY = tupleKey('string', 'number');
type DeadLetterKey = TupleKey<readonly ['string', 'number']>;

const { reason_length_max, stack_length_max } = QUEUE_SERVICE.limits;

function createTextRowCodec(length_max: number, since: number): PagedRowCodec<DeadLetterKey, string> {
  return { ...plainRow(text(length_max)), since, bytesOf: ([queue], value) => queue.length + 2 * value.length };
}

export class DeadLetterReasons {
  readonly #reasons: SortedIndex<DeadLetterKey, string>;
  readonly #stacks: SortedIndex<DeadLetterKey, string>;
  readonly #limits: QueueLimits;

  constructor(tables: Tables, limits: QueueLimits) {
    this.#reasons = openPagedV5(tables, 'queues.reasons', MESSAGE_KEY, createTextRowCodec(reason_length_max.value, 3));
    this.#stacks = openPagedV5(tables, 'queues.stacks', MESSAGE_KEY, createTextRowCodec(stack_length_max.value, 4));
    this.#limits = limits;
  }

  /** Stores the failure of a dead letter. Omits the reason or the stack trace if the shard's limit is reached. */
  record(queue: string, id: number, { reason, stack }: FailureDetails): void {
    if (this.#stacks.size > 0) this.#stacks.delete([queue, id]);
    if (reason !== '' && this.#reasons.size < this.#limits.reasons_max) this.#reasons.put([queue, id], reason);
    if (stack !== '' && this.#stacks.size < this.#limits.stacks_max) this.#stacks.put([queue, id], stack);
  }

  reasonOf(queue: string, id: number): string {
    return this.#reasons.size === 0 ? '' : (this.#reasons.get([queue, id]) ?? '');
  }

  stackOf(queue: string, id: number): string {
    return this.#stacks.size === 0 ? '' : (this.#stacks.get([queue, id]) ?? '');
  }

  remove(queue: string, id: number): void {
    if (this.#reasons.size > 0) this.#reasons.delete([queue, id]);
    if (this.#stacks.size > 0) this.#stacks.delete([queue, id]);
  }
}
