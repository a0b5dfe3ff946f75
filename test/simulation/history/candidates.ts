/** Operations that are not in the order yet, and which of them may come next. */
import { groupByKey, type HistoryOperation, type OkOperation } from './history.js';

/** An operation, and its number in the pool. */
export interface PoolEntry<Op> {
  readonly operation: Op;
  readonly index: number;
}

/** Operations to choose from. The one that was taken last has to be put back first. */
export interface CandidatePool<Op> {
  /** The first operation behind `after` (undefined: of all) that was called before the moment `before`. */
  next(after: PoolEntry<Op> | undefined, before: number): PoolEntry<Op> | undefined;
  take(entry: PoolEntry<Op>): void;
  putBack(entry: PoolEntry<Op>): void;
  /** The set of taken operations as text. Equal only for equal sets, and never the beginning of another one's text. */
  takenKey(): string;
}

class ListNode<Op> {
  readonly entry: PoolEntry<Op> | undefined;
  previous: ListNode<Op> = this;
  next: ListNode<Op> = this;
  /** The earliest call of this group and of all behind it. */
  earliestCall = Number.POSITIVE_INFINITY;

  constructor(entry?: PoolEntry<Op>) {
    this.entry = entry;
  }
}

/**
 * Answered operations by the time of their return, in a doubly linked list: operations are lifted out, and put back where they were. Lowe keeps a link for
 * every call and every return. In this order one link for each operation is enough, because the first return limits the calls of all operations that may come
 * next.
 */
export class CompletedPool<I, O> implements CandidatePool<OkOperation<I, O>> {
  /** Links to the first and the last. */
  readonly #head = new ListNode<OkOperation<I, O>>();
  readonly #nodes: ListNode<OkOperation<I, O>>[];
  /** Bit i % 16 of word i / 16 is set when operation i is taken. */
  readonly #takenBits: Uint16Array;
  /** Words before it are full. */
  #low = 0;
  /** Words from it on are empty. */
  #high = 0;

  constructor(operations: readonly OkOperation<I, O>[]) {
    const sorted = [...operations].sort((a, b) => a.returned - b.returned);
    this.#takenBits = new Uint16Array((sorted.length >> 4) + 1);
    this.#nodes = sorted.map((operation, index) => new ListNode({ operation, index }));
    const head = this.#head;
    for (const node of this.#nodes) {
      node.previous = head.previous;
      node.next = head;
      head.previous.next = node;
      head.previous = node;
    }
    for (let node = head.previous; node.entry !== undefined; node = node.previous)
      node.earliestCall = Math.min(node.entry.operation.called, node.next.earliestCall);
  }

  /** Of the remaining operations, the one that returned first. */
  get first(): OkOperation<I, O> | undefined {
    return this.#head.next.entry?.operation;
  }

  next(after: PoolEntry<OkOperation<I, O>> | undefined, before: number): PoolEntry<OkOperation<I, O>> | undefined {
    let node = this.#nodeOf(after).next;
    while (node.earliestCall < before) {
      const { entry } = node;
      if (entry === undefined || entry.operation.called < before) return entry;
      node = node.next;
    }
    return undefined;
  }

  take(entry: PoolEntry<OkOperation<I, O>>): void {
    const node = this.#nodeOf(entry);
    node.previous.next = node.next;
    node.next.previous = node.previous;
    const word = entry.index >> 4;
    this.#takenBits[word] = this.#wordAt(word) | (1 << (entry.index & 15));
    this.#high = Math.max(this.#high, word + 1);
    while (this.#wordAt(this.#low) === FULL_WORD) this.#low++;
  }

  putBack(entry: PoolEntry<OkOperation<I, O>>): void {
    const node = this.#nodeOf(entry);
    node.previous.next = node;
    node.next.previous = node;
    const word = entry.index >> 4;
    this.#takenBits[word] = this.#wordAt(word) & ~(1 << (entry.index & 15));
    this.#low = Math.min(this.#low, word);
    while (this.#high > 0 && this.#wordAt(this.#high - 1) === 0) this.#high--;
  }

  // Only the words that are neither full nor empty, as UTF-16: there are only as many as operations that ran at the same time.
  takenKey(): string {
    let text = String.fromCharCode(this.#low, this.#high);
    for (let word = this.#low; word < this.#high; word++) text += String.fromCharCode(this.#wordAt(word));
    return text;
  }

  #nodeOf(entry: PoolEntry<OkOperation<I, O>> | undefined): ListNode<OkOperation<I, O>> {
    return (entry && this.#nodes[entry.index]) ?? this.#head;
  }

  #wordAt(word: number): number {
    return this.#takenBits[word] ?? 0;
  }
}

const FULL_WORD = 0xffff;

/**
 * Unknown operations, in groups with the same effect. Within a group they are taken in the order of their calls. That excludes no solution, because no client
 * waits for their return: in any order that takes a later one first, the two can change places, and an order that takes only the later one can take the earlier
 * one instead. So a set of hundreds costs no more than a counter.
 */
export class UnknownOutcomePool<I, O> implements CandidatePool<HistoryOperation<I, O>> {
  readonly #groups: { readonly entries: PoolEntry<HistoryOperation<I, O>>[]; taken: number }[] = [];

  constructor(operations: readonly HistoryOperation<I, O>[], effectKey: (input: I) => string) {
    const byEffect = groupByKey(operations, ({ input }) => effectKey(input));
    for (const group of byEffect.values()) {
      const sorted = group.sort((a, b) => a.called - b.called);
      const index = this.#groups.length;
      this.#groups.push({ entries: sorted.map((operation) => ({ operation, index })), taken: 0 });
    }
  }

  next(
    after: PoolEntry<HistoryOperation<I, O>> | undefined,
    before: number,
  ): PoolEntry<HistoryOperation<I, O>> | undefined {
    for (let i = after === undefined ? 0 : after.index + 1; i < this.#groups.length; i++) {
      const group = this.#groups[i];
      const entry = group?.entries[group.taken];
      if (entry !== undefined && entry.operation.called < before) return entry;
    }
    return undefined;
  }

  take(entry: PoolEntry<HistoryOperation<I, O>>): void {
    const group = this.#groups[entry.index];
    if (group !== undefined) group.taken++;
  }

  putBack(entry: PoolEntry<HistoryOperation<I, O>>): void {
    const group = this.#groups[entry.index];
    if (group !== undefined) group.taken--;
  }

  takenKey(): string {
    let text = '';
    for (const group of this.#groups) text += String.fromCharCode(group.taken);
    return text;
  }
}
