/** Why messages are dead, for people who look at them. */
import { text } from '../../../protocol/fields.js';
import { QUEUE_SERVICE } from '../../../protocol/services/queues.js';
import { type TupleKey, tupleKey } from '../keys.js';
import type { PagedRowCodec } from '../paged-table.js';
import { openPagedV5 } from '../paged-v5.js';
import { plainRow } from '../stored-table.js';
import type { SortedIndex } from '../table.js';
import type { Tables } from '../tables.js';
import type { QueueLimits } from './limits.js';

/** What somebody has said of the end of a message; '' for nothing. */
export interface End {
  readonly reason: string;
  /** Where the error arose. */
  readonly stack: string;
}

/** (queue, id). */
const MESSAGE = tupleKey('string', 'number');
type Message = TupleKey<readonly ['string', 'number']>;

const { reason_length_max, stack_length_max } = QUEUE_SERVICE.limits;

function textRow(length_max: number, since: number): PagedRowCodec<Message, string> {
  return { ...plainRow(text(length_max)), since, bytesOf: ([queue], value) => queue.length + 2 * value.length };
}

export class Ends {
  readonly #reasons: SortedIndex<Message, string>;
  readonly #stacks: SortedIndex<Message, string>;
  readonly #limits: QueueLimits;

  constructor(tables: Tables, limits: QueueLimits) {
    this.#reasons = openPagedV5(tables, 'queues.reasons', MESSAGE, textRow(reason_length_max.value, 3));
    this.#stacks = openPagedV5(tables, 'queues.stacks', MESSAGE, textRow(stack_length_max.value, 4));
    this.#limits = limits;
  }

  /** A message is dead, for this reason. */
  keep(queue: string, id: number, { reason, stack }: End): void {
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

  /** A message is gone, or tried again. */
  forget(queue: string, id: number): void {
    if (this.#reasons.size > 0) this.#reasons.delete([queue, id]);
    if (this.#stacks.size > 0) this.#stacks.delete([queue, id]);
  }
}
