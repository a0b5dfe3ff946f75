/**
 * Keeps batches of writes from reaching the shard's limits on waiting commands where single writes would not. Any write
 * of a batch can have to wait, for a recall or for the work budget, and then counts until its outcome is confirmed.
 */
import { LIMITS } from '../../../limits.js';
import { KEY_BATCH } from '../../../schema/batch-kinds.js';
import { BatchCall } from '../calls/batch-call.js';
import type { Call } from '../calls/call.js';

/** Together with the writes in flight, this stays far below the waiting commands that a session can have. */
const WAITS_MAX = 2 * LIMITS.window_max;

export class BatchPacer {
  readonly #countWaits: () => number;
  readonly #writeCountByBatch = new Map<Call, number>();
  #writesInFlight = 0;

  /** `countWaits` returns the number of the lane's commands that wait, or whose outcome is unconfirmed. */
  constructor(countWaits: () => number) {
    this.#countWaits = countWaits;
  }

  /** Batches can have as many writes in flight as the send window allows for single writes. */
  hasRoomFor(call: Call): boolean {
    return this.#writesInFlight < LIMITS.window_max || !isUnsentKeyBatch(call);
  }

  /** A single write has a work budget of its own. Holding the batch back instead would let one key block the lane. */
  mustSplit(call: Call): call is BatchCall {
    return isUnsentKeyBatch(call) && this.#countWaits() >= WAITS_MAX;
  }

  /** Must be called before the call gets its sequence number. */
  onSending(call: Call): void {
    if (!isUnsentKeyBatch(call)) return;
    this.#writeCountByBatch.set(call, call.members.length);
    this.#writesInFlight += call.members.length;
  }

  onFinished(batch: BatchCall): void {
    this.#writesInFlight -= this.#writeCountByBatch.get(batch) ?? 0;
    this.#writeCountByBatch.delete(batch);
  }
}

function isUnsentKeyBatch(call: Call): call is BatchCall {
  return call.operation === KEY_BATCH.operation && call.stage === 'waiting' && call instanceof BatchCall;
}
