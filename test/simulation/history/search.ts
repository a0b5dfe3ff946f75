/** Searches for an order that explains the history of one object. */
import { type CandidatePool, CompletedPool, type PoolEntry, UnknownOutcomePool } from './candidates.js';
import { type HistoryOperation, isOk, type OkOperation } from './history.js';
import type { SequentialModel } from './model.js';

/** Limits of a search. */
export interface SearchLimits {
  /** Most steps of the model for one object; beyond that its verdict is `undecided`. Ten steps take about a microsecond. */
  readonly steps_max: number;
  /** Most prefixes of orders that are remembered, about 200 bytes each; beyond that the verdict is `undecided` too. */
  readonly visited_max: number;
}

/** The result of a search. */
export interface SearchResult<State, Input, Output> {
  readonly verdict: 'ok' | 'violation' | 'undecided';
  /** Steps of the model that were tried. */
  readonly steps: number;
  /** The order that explains all answers, or else the longest one that was found. */
  readonly order: readonly HistoryOperation<Input, Output>[];
  /** The state after that order. */
  readonly state: State;
}

/** A prefix of an order: its last operation, and how the search went on from there. */
interface SearchPrefix<State, Op> {
  readonly state: State;
  /** Number of answered operations in the prefix. */
  readonly completedCount: number;
  readonly parent: SearchPrefix<State, Op> | undefined;
  /** The last operation, and the pool that it came from. */
  readonly pool: CandidatePool<Op> | undefined;
  readonly entry: PoolEntry<Op> | undefined;
  /** The pool and the entry that were last tried as the next operation. */
  passIndex: number;
  lastTried: PoolEntry<Op> | undefined;
}

/** Why an operation is tried: its answer is due, or it helps the answer that is due, or it helps an answer that changes nothing. */
type CandidateReason = 'due' | 'helps' | 'helps a read';

/** The operations of a pool, or only those with this reason. */
interface CandidatePass<Op> {
  readonly pool: CandidatePool<Op>;
  readonly reason?: CandidateReason;
}

/**
 * Searches for an order of `operations` (none of them refused) that `model` can explain. No operation may come before one that had returned when it was called.
 * This is a depth-first search after Wing & Gong 1993, "Testing and Verifying Concurrent Objects", with Lowe's memory of (set of operations, state) pairs that
 * were reached before ("Testing for Linearizability", 2017), without recursion. It differs in what is tried first: answers that change nothing; then answered
 * operations by the time of their return; and unknown ones only where none of these fits or leads on. If the model can tell which operations help an answer,
 * all others wait. Unknown operations are tried before answered ones that are not due, because those may be needed at their place.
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
      const longer = this.#extend(prefix);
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

  // The next prefix that is longer by one operation and was not reached before; undefined when there is none.
  #extend(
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
        // In every order that goes on from here, an answer that changes nothing and fits now can be moved to the front. So nothing else has to be tried.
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

  // No mark is the beginning of another one, so marks and state can simply be joined to a key.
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
