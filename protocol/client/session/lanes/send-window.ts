/** A sliding window of a lane's commands that await a response. It spans up to `LIMITS.window_max` sequence numbers. */
import { LIMITS } from '../../../limits.js';
import type { Call } from '../calls/call.js';
import { ResponseBudget } from './response-budget.js';

export class SendWindow {
  readonly responses: ResponseBudget = new ResponseBudget(this);
  readonly #ring: (Call | undefined)[] = new Array<Call | undefined>(LIMITS.window_max).fill(undefined);
  #firstSequence = 1;
  #nextSequence = 1;

  /** The lowest sequence number without a response, or `next` if the window is empty. */
  get first(): number {
    return this.#firstSequence;
  }

  get next(): number {
    return this.#nextSequence;
  }

  /** The highest sequence number up to which all commands have a response. */
  get confirmedUpTo(): number {
    return this.#firstSequence - 1;
  }

  get isEmpty(): boolean {
    return this.#firstSequence === this.#nextSequence;
  }

  get isFull(): boolean {
    return this.#nextSequence - this.#firstSequence >= LIMITS.window_max;
  }

  at(sequence: number): Call | undefined {
    return sequence >= this.#firstSequence && sequence < this.#nextSequence
      ? this.#ring[sequence % LIMITS.window_max]
      : undefined;
  }

  /** Assigns the next sequence number to `call`. The window must not be full. */
  add(call: Call): void {
    call.assignSequence(this.#nextSequence++);
    this.#ring[call.sequence % LIMITS.window_max] = call;
  }

  remove(call: Call): void {
    if (this.at(call.sequence) !== call) return;
    this.#ring[call.sequence % LIMITS.window_max] = undefined;
    while (
      this.#firstSequence < this.#nextSequence &&
      this.#ring[this.#firstSequence % LIMITS.window_max] === undefined
    )
      this.#firstSequence++;
  }

  /** Frees the sequence number of a call that definitely did not run. Returns false if a later one was assigned. */
  retract(call: Call): boolean {
    if (call.sequence !== this.#nextSequence - 1) return false;
    this.remove(call);
    this.#nextSequence--;
    if (this.#firstSequence > this.#nextSequence) this.#firstSequence = this.#nextSequence;
    return true;
  }

  /** Removes all calls and returns them in order. Sequence numbers restart at 1. */
  clear(): Call[] {
    const calls: Call[] = [];
    for (let sequence = this.#firstSequence; sequence < this.#nextSequence; sequence++) {
      const call = this.at(sequence);
      if (call !== undefined) calls.push(call);
    }
    this.#ring.fill(undefined);
    this.#firstSequence = 1;
    this.#nextSequence = 1;
    return calls;
  }
}
