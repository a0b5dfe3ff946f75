/** The calls of a lane that have no number yet, in the order of the calls. Their count and bytes are bounded. */
import type { Call } from './call.js';

/** Calls that may wait in one lane. Also the questions (reads, cached writes, admin words) that one client may have under way. */
export const QUEUED_CALLS_MAX = 16_384;
/** Bytes of the bodies that may wait in one lane. */
const QUEUED_BYTES_MAX = 64 << 20;

/** A queue of calls. Calls that are given up leave it. */
export class SendQueue {
  #calls: Call[] = [];
  #head = 0;
  #liveCount = 0;
  #bytes = 0;

  /** Calls that are still wanted. */
  get size(): number {
    return this.#liveCount;
  }

  /** True when a further call with a body of `bytes` would be too much. */
  isFull(bytes: number): boolean {
    return this.#liveCount >= QUEUED_CALLS_MAX || (this.#liveCount > 0 && this.#bytes + bytes > QUEUED_BYTES_MAX);
  }

  push(call: Call): void {
    this.#calls.push(call);
    this.#liveCount++;
    this.#bytes += call.body.length;
  }

  /** The oldest call that is still wanted. */
  peek(): Call | undefined {
    for (; this.#head < this.#calls.length; this.#head++) {
      const call = this.#calls[this.#head];
      if (call?.stage === 'waiting') return call;
    }
    return undefined;
  }

  /** Takes out the call that `peek` returned. */
  shift(): void {
    const call = this.#calls[this.#head];
    if (call === undefined) return;
    this.#head++;
    this.#onRemoved(call.body.length);
  }

  /** `call` is wanted no more. */
  drop(call: Call): void {
    const { length } = call.body;
    call.finish();
    this.#onRemoved(length);
  }

  /** The calls that are still wanted, in order. */
  toArray(): Call[] {
    return this.#calls.slice(this.#head).filter((call) => call.stage === 'waiting');
  }

  /** Takes everything out, in order. */
  clear(): Call[] {
    const calls = this.toArray();
    this.#calls = [];
    this.#head = 0;
    this.#liveCount = 0;
    this.#bytes = 0;
    return calls;
  }

  /** Removes calls that are gone once they are the greater part, so that each call is moved once or twice at most. */
  #onRemoved(bytes: number): void {
    this.#liveCount--;
    this.#bytes -= bytes;
    if (this.#calls.length < 64 || this.#liveCount > this.#calls.length / 2) return;
    this.#calls = this.#calls.slice(this.#head).filter((call) => call.stage === 'waiting');
    this.#head = 0;
  }
}
