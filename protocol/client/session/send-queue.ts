/** A bounded FIFO queue of a lane's unsent calls, which have no sequence number yet. */
import type { Call } from './call.js';

/** Limits the unsent calls of one lane, and also a client's in-flight queries (reads, cache writes, admin requests). */
export const QUEUED_CALLS_MAX = 16_384;
export const QUEUED_BYTES_MAX = 64 << 20;

export class SendQueue {
  #calls: Call[] = [];
  #head = 0;
  /** The urgent calls, which are also in `#calls`. */
  readonly #urgent = new Set<Call>();
  #liveCount = 0;
  #bytes = 0;
  /** The newest call that is not urgent. It may have left the queue. */
  newest: Call | undefined;

  get size(): number {
    return this.#liveCount;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** True if adding a call with a body of `bytes` would exceed a limit. */
  isFull(bytes: number): boolean {
    return this.#liveCount >= QUEUED_CALLS_MAX || (this.#liveCount > 0 && this.#bytes + bytes > QUEUED_BYTES_MAX);
  }

  push(call: Call): void {
    this.#calls.push(call);
    if (call.isUrgent) this.#urgent.add(call);
    else this.newest = call;
    this.#liveCount++;
    this.#bytes += call.body.length;
  }

  /** Puts calls before all others, even if that exceeds a limit. */
  unshift(calls: readonly Call[]): void {
    const later = this.clear();
    for (const call of [...calls, ...later]) this.push(call);
  }

  /** Returns the oldest call that was not abandoned. */
  peek(): Call | undefined {
    for (; this.#head < this.#calls.length; this.#head++) {
      const call = this.#calls[this.#head];
      if (call?.stage === 'waiting') return call;
    }
    return undefined;
  }

  peekUrgent(): Call | undefined {
    return this.#urgent.values().next().value;
  }

  /** Removes a call that has got its sequence number. */
  remove(call: Call): void {
    this.#onRemoved(call, call.body.length);
  }

  drop(call: Call): void {
    const { length } = call.body;
    call.finish();
    this.#onRemoved(call, length);
  }

  toArray(): Call[] {
    return this.#calls.slice(this.#head).filter((call) => call.stage === 'waiting');
  }

  /** Removes all calls and returns them in order. */
  clear(): Call[] {
    const calls = this.toArray();
    this.#calls = [];
    this.#urgent.clear();
    this.#head = 0;
    this.#liveCount = 0;
    this.#bytes = 0;
    return calls;
  }

  /** Compacts the array once half of its calls are sent or abandoned, so that each call is moved at most twice. */
  #onRemoved(call: Call, bytes: number): void {
    if (call.isUrgent) this.#urgent.delete(call);
    this.#liveCount--;
    this.#bytes -= bytes;
    if (this.#calls.length < 64 || this.#liveCount > this.#calls.length / 2) return;
    this.#calls = this.#calls.slice(this.#head).filter((call) => call.stage === 'waiting');
    this.#head = 0;
  }
}
