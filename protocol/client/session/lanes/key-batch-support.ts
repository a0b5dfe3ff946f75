/**
 * Finds out whether a shard runs `line.batch`, which it refuses during a rolling upgrade. A refused batch of real writes
 * could not be repeated as single writes in their order, so an empty batch goes first. Once that is in the shard's log,
 * the shard's rules have switched for good.
 */
import { OPERATIONS } from '../../../schema/operations.js';
import { encodeBatch } from '../../../schema/services/queues/queue-batches.js';
import { type CommandSpec, INTERNAL_COMMAND_DEADLINE_MS } from '../calls/call.js';
import type { Queries } from '../calls/query.js';

const { number: operation, since } = OPERATIONS['line.batch'];
const EMPTY_BATCH: CommandSpec = { operation, name: '', body: encodeBatch([]), fence: '', toResult: () => null };
/** The client cannot see the release of a member to which it has no connection, and so has to ask again. */
export const KEY_BATCH_RECHECK_MS = 10_000;

export type SubmitInternal = (spec: CommandSpec, timeout_ms: number, done: (executed: boolean) => void) => void;

export class KeyBatchSupport {
  isConfirmed = false;
  readonly #queries: Pick<Queries, 'links' | 'timers'>;
  readonly #submit: SubmitInternal;
  #nextCheck_ms = Number.NEGATIVE_INFINITY;

  constructor(queries: Pick<Queries, 'links' | 'timers'>, submit: SubmitInternal) {
    this.#queries = queries;
    this.#submit = submit;
  }

  check(): void {
    const { links, timers } = this.#queries;
    if (this.isConfirmed || timers.now() < this.#nextCheck_ms) return;
    if (links.all.some(({ isUp, entryVersion }) => isUp && entryVersion < since)) return;
    this.#nextCheck_ms = timers.now() + KEY_BATCH_RECHECK_MS;
    this.#submit(EMPTY_BATCH, INTERNAL_COMMAND_DEADLINE_MS, (executed) => {
      this.isConfirmed = executed;
    });
  }
}
