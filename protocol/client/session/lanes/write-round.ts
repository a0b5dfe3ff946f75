/**
 * Makes the lanes of a client send their batches of writes together. Keys are spread over the shards, which respond at
 * different times, so the next writes of each response's callers would otherwise form ever smaller batches, each with
 * its own Raft round. After the lanes have sent many writes at once, the next ones therefore wait for their responses.
 */
import { CallbackTimer, type TimerHeap } from '../../../platform/timer-heap.js';
import type { BatchCall } from '../calls/batch-call.js';
import type { IterationEnd } from './iteration-end.js';

/** With fewer batched writes in a round, the load is light, and waiting would only add latency. */
export const ROUND_WRITES_MIN = 12;
/** Limits the delay that a slow link, or a shard without a quorum, causes for the other writes. */
export const ROUND_WAIT_MS_MAX = 4;

/** Sends a lane's open batch, and returns its command unless its calls were sent alone. */
type SendBatch = () => BatchCall | undefined;

export class WriteRound {
  readonly #timers: TimerHeap;
  readonly #iterationEnd: IterationEnd;
  readonly #due = new Set<SendBatch>();
  readonly #unanswered = new Set<BatchCall>();
  readonly #timer = new CallbackTimer(() => this.#scheduleRound());

  constructor(timers: TimerHeap, iterationEnd: IterationEnd) {
    this.#timers = timers;
    this.#iterationEnd = iterationEnd;
  }

  /** Calls `send` at the end of this event loop iteration, or with the next round if one is in flight. */
  schedule(send: SendBatch): void {
    const isFirst = this.#due.size === 0;
    this.#due.add(send);
    if (!isFirst) return;
    if (this.#unanswered.size === 0) this.#scheduleRound();
    else this.#timers.set(this.#timer, ROUND_WAIT_MS_MAX);
  }

  onFinished(batch: BatchCall): void {
    if (!this.#unanswered.delete(batch) || this.#unanswered.size > 0 || this.#due.size === 0) return;
    this.#timers.clear(this.#timer);
    // The callers of this batch get one iteration to join the next round.
    this.#timers.defer(this.#scheduleRound);
  }

  readonly #scheduleRound = (): void => {
    this.#unanswered.clear();
    this.#iterationEnd.schedule(this.#sendRound);
  };

  readonly #sendRound = (): void => {
    const due = [...this.#due];
    this.#due.clear();
    const batches = due.flatMap((send) => send() ?? []);
    if (batches.reduce((sum, { members }) => sum + members.length, 0) < ROUND_WRITES_MIN) return;
    for (const batch of batches) this.#unanswered.add(batch);
  };
}
