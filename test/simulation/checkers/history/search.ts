/** Searches for a linearization of the history of one object. */
import { type CandidatePool, CompletedPool, type PoolEntry, UnknownOutcomePool } from './candidates.js';
import { type HistoryOperation, isOk, type OkOperation } from './history.js';
import type { SequentialModel } from './model.js';

export interface SearchLimits {
  /** Maximum model steps per object, after which the verdict is `undecided`. Ten steps take about a microsecond. */
  readonly steps_max: number;
  /** Maximum number of memoized prefixes, about 200 bytes each, after which the verdict is `undecided`. */
  readonly visited_max: number;
}

export interface SearchResult<State, Input, Output> {
  readonly verdict: 'ok' | 'violation' | 'undecided';
  /** The number of model steps that the search tried. */
  readonly steps: number;
  /** A linearization of all completed operations, or else the longest partial one that was found. */
  readonly order: readonly HistoryOperation<Input, Output>[];
  /** The model state after the operations in `order`. */
  readonly state: State;
}

/** A prefix of a linearization: its last operation, and the search's progress in extending it. */
interface SearchPrefix<State, Op> {
  readonly state: State;
  /** The number of completed operations in the prefix. */
  readonly completedCount: number;
  readonly parent: SearchPrefix<State, Op> | undefined;
  /** The candidate pool of the prefix's last operation, which is `entry`. */
  readonly pool: CandidatePool<Op> | undefined;
  readonly entry: PoolEntry<Op> | undefined;
  /** The index of the current candidate pass. `lastTried` is the last entry tried in that pass. */
  passIndex: number;
  lastTried: PoolEntry<Op> | undefined;
}

/**
 * Why the search tries an operation: it is the remaining operation that returned first ('due'), it makes that operation
 * possible ('helps'), or it makes a read-only operation possible.
 */
type CandidateReason = 'due' | 'helps' | 'helps a read';

/** One pass over the candidates of a pool, optionally limited to those with the given reason. */
interface CandidatePass<Op> {
  readonly pool: CandidatePool<Op>;
  readonly reason?: CandidateReason;
}

/**
 * Searches for a linearization of `operations`, which must not include rejected ones. No operation can precede one that
 * returned before it was called.
 *  This is an iterative version of the depth-first search of Wing & Gong 1993, "Testing and Verifying Concurrent
 *  Objects", with Lowe's memoization of (operation set, state) pairs ("Testing for Linearizability", 2017). It differs
 *  in the order of candidates: read-only operations, then completed operations by return time, and operations with an
 *  unknown outcome only if none of those succeeds.
 *  If the model implements `canEnable`, operations that enable nothing are postponed. Unknown operations are then tried
 *  before completed ones that are not due yet, because those may be needed at their own position.
 */
export function findLinearization<State, Input, Output>(
  model: SequentialModel<State, Input, Output>,
  operations: readonly HistoryOperation<Input, Output>[],
  limits: SearchLimits,
): SearchResult<State, Input, Output> {
  return new LinearizationSearch(model, operations).run(limits);
}

class LinearizationSearch<State, Input, Output> {
  readonly #model: SequentialModel<State, Input, Output>;
  readonly #reads: CompletedPool<Input, Output>;
  readonly #writes: CompletedPool<Input, Output>;
  readonly #pools: readonly CandidatePool<HistoryOperation<Input, Output>>[];
  readonly #passes: readonly CandidatePass<HistoryOperation<Input, Output>>[];
  readonly #completedCount: number;
  readonly #visited = new Set<string>();
  #steps = 0;

  constructor(model: SequentialModel<State, Input, Output>, operations: readonly HistoryOperation<Input, Output>[]) {
    const completed = operations.filter(isOk);
    const unknown = operations.filter(
      ({ ending, input }) => ending === 'unknown' && !model.isReadOnly(input, undefined),
    );
    this.#model = model;
    this.#completedCount = completed.length;
    this.#reads = new CompletedPool(completed.filter(({ input, output }) => model.isReadOnly(input, output)));
    this.#writes = new CompletedPool(completed.filter(({ input, output }) => !model.isReadOnly(input, output)));
    const unknownPool = new UnknownOutcomePool(unknown, (input) => model.effectKey(input));
    this.#pools = [this.#reads, this.#writes, unknownPool];
    const [reads, writes] = [{ pool: this.#reads }, { pool: this.#writes }];
    const passesFor = (reason: CandidateReason) => [
      { pool: unknownPool, reason },
      { ...writes, reason },
    ];
    this.#passes =
      model.canEnable === undefined
        ? [reads, writes, { pool: unknownPool }]
        : [reads, { ...writes, reason: 'due' }, ...passesFor('helps'), ...passesFor('helps a read')];
  }

  run({ steps_max, visited_max }: SearchLimits): SearchResult<State, Input, Output> {
    const start = { state: this.#model.init, completedCount: 0, parent: undefined, pool: undefined, entry: undefined };
    let prefix: SearchPrefix<State, HistoryOperation<Input, Output>> = { ...start, passIndex: 0, lastTried: undefined };
    let longest = prefix;
    for (;;) {
      if (prefix.completedCount > longest.completedCount) longest = prefix;
      if (prefix.completedCount === this.#completedCount) return this.#toResult('ok', longest);
      if (this.#steps >= steps_max || this.#visited.size >= visited_max) return this.#toResult('undecided', longest);
      const longer = this.#extendPrefix(prefix);
      if (longer !== undefined) {
        prefix = longer;
        continue;
      }
      const { parent, pool, entry } = prefix;
      if (parent === undefined || pool === undefined || entry === undefined)
        return this.#toResult('violation', longest);
      pool.putBack(entry);
      prefix = parent;
    }
  }

  // Returns the next unvisited prefix that is one operation longer, or undefined if there is none.
  #extendPrefix(
    prefix: SearchPrefix<State, HistoryOperation<Input, Output>>,
  ): SearchPrefix<State, HistoryOperation<Input, Output>> | undefined {
    const [read, write] = [this.#reads.first, this.#writes.first];
    const goal = read !== undefined && !(write !== undefined && write.returned < read.returned) ? read : write;
    const before = goal?.returned ?? Number.POSITIVE_INFINITY;
    for (; prefix.passIndex < this.#passes.length; prefix.passIndex++, prefix.lastTried = undefined) {
      const pass = this.#passes[prefix.passIndex];
      if (pass === undefined) break;
      const { pool, reason } = pass;
      for (;;) {
        const entry = pool.next(prefix.lastTried, before);
        if (entry === undefined) break;
        prefix.lastTried = entry;
        if (reason !== undefined && reason !== this.#reasonToTry(prefix.state, entry.operation, goal)) continue;
        const state = this.#applyOperation(prefix.state, entry.operation);
        if (state === undefined) continue;
        pool.take(entry);
        // A read-only operation that is possible in this state can go first in any linearization of the rest, so the
        // search need not try alternatives.
        if (pool === this.#reads) prefix.passIndex = this.#passes.length;
        if (this.#markVisited(state)) {
          const completedCount = prefix.completedCount + (entry.operation.ending === 'ok' ? 1 : 0);
          return { state, completedCount, parent: prefix, pool, entry, passIndex: 0, lastTried: undefined };
        }
        pool.putBack(entry);
        if (pool === this.#reads) return undefined;
      }
    }
    return undefined;
  }

  #reasonToTry(
    state: State,
    operation: HistoryOperation<Input, Output>,
    due: OkOperation<Input, Output> | undefined,
  ): CandidateReason | undefined {
    if (due === undefined || operation === due) return 'due';
    if (this.#canEnable(state, operation, due)) return 'helps';
    for (let read = this.#reads.next(undefined, due.returned); read; read = this.#reads.next(read, due.returned))
      if (this.#canEnable(state, operation, read.operation)) return 'helps a read';
    return undefined;
  }

  #canEnable(state: State, operation: HistoryOperation<Input, Output>, goal: OkOperation<Input, Output>): boolean {
    const output = operation.ending === 'ok' ? operation.output : undefined;
    return this.#model.canEnable?.(state, operation.input, output, goal) === true;
  }

  #applyOperation(state: State, operation: HistoryOperation<Input, Output>): State | undefined {
    this.#steps++;
    if (operation.ending === 'ok') return this.#model.step(state, operation.input, operation.output);
    const after = this.#model.step(state, operation.input, undefined);
    return after === state ? undefined : after;
  }

  // No pool's `takenKey` is a prefix of another, so concatenating them with the model's state key is unambiguous.
  #markVisited(state: State): boolean {
    let key = '';
    for (const pool of this.#pools) key += pool.takenKey();
    key += this.#model.key(state);
    const { size } = this.#visited;
    return this.#visited.add(key).size > size;
  }

  #toResult(
    verdict: SearchResult<State, Input, Output>['verdict'],
    longest: SearchPrefix<State, HistoryOperation<Input, Output>>,
  ): SearchResult<State, Input, Output> {
    const order: HistoryOperation<Input, Output>[] = [];
    for (let at = longest; at.parent !== undefined; at = at.parent) if (at.entry) order.push(at.entry.operation);
    return { verdict, steps: this.#steps, order: order.reverse(), state: longest.state };
  }
}
