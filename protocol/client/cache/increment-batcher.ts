/**
 * Sends the increments of one key in one event loop iteration as one write of their sum. Each call gets the value that
 * the counter would have had after it, if the calls had run one after another.
 */
import type { ConcordError } from '../../errors.js';
import { createRejecter } from '../session/calls/async-stack.js';
import { copyError } from '../session/calls/call-errors.js';
import type { IterationEnd } from '../session/lanes/iteration-end.js';
import type { Counter, Durability } from './types.js';

/** Larger steps are sent alone, so that a sum is exact, and rarely overflows a counter if its parts would not. */
const BATCHED_STEP_MAX = 2 ** 20;

export interface IncrementSettings {
  readonly expire_ms: number;
  readonly evictable: boolean;
  readonly durability: Durability;
}

type SendIncrement = (key: string, by: number, settings: IncrementSettings) => Promise<Counter>;

interface OpenBatch {
  readonly settings: IncrementSettings;
  /** `sum` is the total of the steps up to and including the call. */
  readonly calls: { readonly sum: number; readonly resolve: (counter: unknown) => void }[];
  sum: number;
}

export class IncrementBatcher {
  readonly #iterationEnd: IterationEnd;
  readonly #send: SendIncrement;
  readonly #batchByKey = new Map<string, OpenBatch>();

  constructor(iterationEnd: IterationEnd, send: SendIncrement) {
    this.#iterationEnd = iterationEnd;
    this.#send = send;
  }

  add(key: string, by: number, settings: IncrementSettings): Promise<Counter> {
    const { settings: open = settings, sum = 0 } = this.#batchByKey.get(key) ?? {};
    const isLarge = Math.abs(by) > BATCHED_STEP_MAX;
    // If all steps have one sign, the range check of their sum also covers each call's value.
    const changesSign = by * sum < 0;
    const hasOtherSettings =
      open.expire_ms !== settings.expire_ms ||
      open.evictable !== settings.evictable ||
      open.durability !== settings.durability;
    if (isLarge || changesSign || hasOtherSettings) this.flush();
    if (isLarge) return this.#send(key, by, settings);
    if (this.#batchByKey.size === 0) this.#iterationEnd.schedule(this.flush);
    const batch = this.#batchByKey.get(key) ?? { settings, calls: [], sum: 0 };
    this.#batchByKey.set(key, batch);
    batch.sum += by;
    return new Promise((resolve) =>
      batch.calls.push({ sum: batch.sum, resolve: resolve as (counter: unknown) => void }),
    );
  }

  /** Sends the open batches. Must precede any other request for a key, so that calls take effect in call order. */
  readonly flush = (): void => {
    if (this.#batchByKey.size === 0) return;
    const batches = [...this.#batchByKey];
    this.#batchByKey.clear();
    for (const [key, { settings, calls, sum }] of batches)
      this.#send(key, sum, settings).then(
        ({ value, ttl_ms }) => {
          for (const call of calls) call.resolve({ value: value - sum + call.sum, ttl_ms });
        },
        (error: ConcordError) => {
          // Create a separate error for each call, so that its stack trace shows the caller.
          for (const { resolve } of calls) createRejecter(resolve)(copyError(error));
        },
      );
  };
}
