/** A bounded FIFO queue of a lane's unsent calls, which have no sequence number yet. */
import { getOrInsert } from '../../../util/maps.js';
import type { Call, CallKind } from '../calls/call.js';
import { CallShares } from './call-shares.js';

/** Limits the unsent calls of one lane, and also a client's in-flight queries (reads, cache writes, admin requests). */
export const QUEUED_CALLS_MAX = 16_384;
export const QUEUED_BYTES_MAX = 64 << 20;
/** Each kind of call can use this fraction of the limits even if the other kinds have reached them. */
export const KIND_FRACTION_MIN = 1 / 16;
/** A shorter array is not worth compacting. */
const COMPACTED_CALLS_MIN = 64;

const createUsage = () => ({ count: 0, bytes: 0 });

export class SendQueue {
  #calls: Call[] = [];
  #head = 0;
  /** Exists from the first `peekFairly` until the queue is empty. */
  #shares: CallShares | undefined;
  readonly #usageByKind = new Map<CallKind, { count: number; bytes: number }>();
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
  isFull(kind: CallKind, bytes: number): boolean {
    const own = getOrInsert(this.#usageByKind, kind, createUsage);
    return (
      isOverLimit(this.#liveCount, this.#bytes + bytes, 1) &&
      isOverLimit(own.count, own.bytes + bytes, KIND_FRACTION_MIN)
    );
  }

  push(call: Call): void {
    this.#calls.push(call);
    this.#shares?.push(call);
    if (!call.isUrgent) this.newest = call;
    const own = getOrInsert(this.#usageByKind, call.kind, createUsage);
    own.count++;
    own.bytes += call.body.length;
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

  /** Returns the call whose turn it is in an overloaded lane. */
  peekFairly(): Call | undefined {
    if (this.#liveCount > 0) this.#shares ??= new CallShares(this.toArray());
    return this.#shares?.peek();
  }

  /** Removes a call that has got its sequence number. */
  remove(call: Call): void {
    this.#shares?.remove(call, call.body.length);
    this.#onRemoved(call, call.body.length);
  }

  drop(call: Call): void {
    const { length } = call.body;
    call.finish();
    this.#shares?.remove(call, 0);
    this.#onRemoved(call, length);
  }

  toArray(): Call[] {
    return this.#calls.slice(this.#head).filter((call) => call.stage === 'waiting');
  }

  /** Removes all calls and returns them in order. */
  clear(): Call[] {
    const calls = this.toArray();
    this.#calls = [];
    this.#shares = undefined;
    this.#usageByKind.clear();
    this.#head = 0;
    this.#liveCount = 0;
    this.#bytes = 0;
    return calls;
  }

  /** Compacts the array once half of its calls are sent or abandoned, so that each call is moved at most twice. */
  #onRemoved(call: Call, bytes: number): void {
    const own = getOrInsert(this.#usageByKind, call.kind, createUsage);
    own.count--;
    own.bytes -= bytes;
    if (--this.#liveCount === 0) this.#shares = undefined;
    this.#bytes -= bytes;
    if (this.#calls.length < COMPACTED_CALLS_MIN || this.#liveCount > this.#calls.length / 2) return;
    this.#calls = this.#calls.slice(this.#head).filter((call) => call.stage === 'waiting');
    this.#head = 0;
  }
}

function isOverLimit(count: number, bytes: number, fraction: number): boolean {
  return count >= fraction * QUEUED_CALLS_MAX || (count > 0 && bytes > fraction * QUEUED_BYTES_MAX);
}
