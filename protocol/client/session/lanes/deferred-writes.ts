/**
 * Tracks the pending writes that a closing client treats as in flight. A write of a batch can wait only because its log
 * entry's work budget is spent, and so can a later write of its key. The client cannot distinguish that from a recall.
 */
import { findBatchableWrite, isMemberSequence } from '../../../schema/services/key-batches.js';
import type { Call } from '../calls/call.js';

export class DeferredWrites {
  readonly #calls = new Set<Call>();
  readonly #onEmpty: (() => void)[] = [];

  has(call: Call): boolean {
    return this.#calls.has(call);
  }

  onPending(call: Call): void {
    const canBeBehindMember = this.#calls.size > 0 && findBatchableWrite(call.operation) !== undefined;
    if (canBeBehindMember || isMemberSequence(call.sequence)) this.#calls.add(call);
  }

  delete(call: Call): void {
    if (this.#calls.delete(call) && this.#calls.size === 0) this.clear();
  }

  clear(): void {
    this.#calls.clear();
    for (const listener of this.#onEmpty.splice(0)) listener();
  }

  whenEmpty(listener: () => void): void {
    if (this.#calls.size === 0) listener();
    else this.#onEmpty.push(listener);
  }
}
