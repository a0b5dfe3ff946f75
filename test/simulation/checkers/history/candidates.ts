/**
 * Pools of operations that the linearizability search has not ordered yet. They yield the candidates for the next
 * position.
 */
import { groupByKey, type HistoryOperation, type OkOperation } from './history.js';

/** An operation and its index in a candidate pool. */
export interface PoolEntry<Op> {
  readonly operation: Op;
  readonly index: number;
}

/** Operations that the search can choose from. Taken operations must be put back in reverse order. */
export interface CandidatePool<Op> {
  /**
   * Returns the first operation after `after` (or the first of all) that was called before the history position
   * `before`.
   */
  next(after: PoolEntry<Op> | undefined, before: number): PoolEntry<Op> | undefined;
  take(entry: PoolEntry<Op>): void;
  putBack(entry: PoolEntry<Op>): void;
  /**
   * Encodes the set of taken operations as a string. Different sets have different keys, and no key is a prefix of
   * another.
   */
  takenKey(): string;
}

class ListNode<Op> {
  readonly entry: PoolEntry<Op> | undefined;
  previous: ListNode<Op> = this;
  next: ListNode<Op> = this;
  /** The earliest call position among this node's operation and all later ones in the list. */
  earliestCall = Number.POSITIVE_INFINITY;

  constructor(entry?: PoolEntry<Op>) {
    this.entry = entry;
  }
}

/**
 * Completed operations in order of return, in a doubly linked list from which the search removes and restores them.
 * Lowe's algorithm has a node for every call and every return. In this order one node per operation is enough, because
 * the first return bounds the calls of all operations that can come next.
 */
export class CompletedPool<I, O> implements CandidatePool<OkOperation<I, O>> {
  /** Sentinel node that links to the first and the last operation. */
  readonly #sentinel = new ListNode<OkOperation<I, O>>();
  readonly #nodes: ListNode<OkOperation<I, O>>[];
  /** Bit set of taken operations: operation i is bit i % 16 of word i / 16. */
  readonly #takenBits: Uint16Array;
  /** All words of the bit set below this index are full. */
  #fullWordsEnd = 0;
  /** All words of the bit set from this index on are empty. */
  #emptyWordsStart = 0;

  constructor(operations: readonly OkOperation<I, O>[]) {
    const sorted = [...operations].sort((a, b) => a.returned - b.returned);
    this.#takenBits = new Uint16Array((sorted.length >> 4) + 1);
    this.#nodes = sorted.map((operation, index) => new ListNode({ operation, index }));
    const head = this.#sentinel;
    for (const node of this.#nodes) {
      node.previous = head.previous;
      node.next = head;
      head.previous.next = node;
      head.previous = node;
    }
    for (let node = head.previous; node.entry !== undefined; node = node.previous)
      node.earliestCall = Math.min(node.entry.operation.called, node.next.earliestCall);
  }

  /** The remaining operation that returned first. */
  get first(): OkOperation<I, O> | undefined {
    return this.#sentinel.next.entry?.operation;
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
    this.#emptyWordsStart = Math.max(this.#emptyWordsStart, word + 1);
    while (this.#wordAt(this.#fullWordsEnd) === FULL_WORD) this.#fullWordsEnd++;
  }

  putBack(entry: PoolEntry<OkOperation<I, O>>): void {
    const node = this.#nodeOf(entry);
    node.previous.next = node;
    node.next.previous = node;
    const word = entry.index >> 4;
    this.#takenBits[word] = this.#wordAt(word) & ~(1 << (entry.index & 15));
    this.#fullWordsEnd = Math.min(this.#fullWordsEnd, word);
    while (this.#emptyWordsStart > 0 && this.#wordAt(this.#emptyWordsStart - 1) === 0) this.#emptyWordsStart--;
  }

  // Encodes only the bit set's words between the full and the empty ones, as UTF-16. Their number is bounded by the
  // concurrent operations.
  takenKey(): string {
    let text = String.fromCharCode(this.#fullWordsEnd, this.#emptyWordsStart);
    for (let word = this.#fullWordsEnd; word < this.#emptyWordsStart; word++)
      text += String.fromCharCode(this.#wordAt(word));
    return text;
  }

  #nodeOf(entry: PoolEntry<OkOperation<I, O>> | undefined): ListNode<OkOperation<I, O>> {
    return (entry && this.#nodes[entry.index]) ?? this.#sentinel;
  }

  #wordAt(word: number): number {
    return this.#takenBits[word] ?? 0;
  }
}

const FULL_WORD = 0xffff;

/**
 * Operations with an unknown outcome, grouped by effect. Within a group, the search takes them in call order. This
 * excludes no solution, because they have no return time: if a linearization takes a later one first, the two can be
 * swapped, and if it takes only the later one, it can take the earlier one instead. So hundreds of them cost no more
 * than a counter.
 */
export class UnknownOutcomePool<I, O> implements CandidatePool<HistoryOperation<I, O>> {
  readonly #effectGroups: { readonly entries: PoolEntry<HistoryOperation<I, O>>[]; taken: number }[] = [];

  constructor(operations: readonly HistoryOperation<I, O>[], effectKey: (input: I) => string) {
    const byEffect = groupByKey(operations, ({ input }) => effectKey(input));
    for (const group of byEffect.values()) {
      const sorted = group.sort((a, b) => a.called - b.called);
      const index = this.#effectGroups.length;
      this.#effectGroups.push({ entries: sorted.map((operation) => ({ operation, index })), taken: 0 });
    }
  }

  next(
    after: PoolEntry<HistoryOperation<I, O>> | undefined,
    before: number,
  ): PoolEntry<HistoryOperation<I, O>> | undefined {
    for (let i = after === undefined ? 0 : after.index + 1; i < this.#effectGroups.length; i++) {
      const group = this.#effectGroups[i];
      const entry = group?.entries[group.taken];
      if (entry !== undefined && entry.operation.called < before) return entry;
    }
    return undefined;
  }

  take(entry: PoolEntry<HistoryOperation<I, O>>): void {
    const group = this.#effectGroups[entry.index];
    if (group !== undefined) group.taken++;
  }

  putBack(entry: PoolEntry<HistoryOperation<I, O>>): void {
    const group = this.#effectGroups[entry.index];
    if (group !== undefined) group.taken--;
  }

  takenKey(): string {
    let text = '';
    for (const group of this.#effectGroups) text += String.fromCharCode(group.taken);
    return text;
  }
}
